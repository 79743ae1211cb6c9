"""This suite checks that the number of partitions, which follows the number of threads, shows in nothing else."""
import itertools
import random

import pytest

from kit import where
from kit.cache_cluster import balanced, cache_cluster, pipeline, while_stable
from kit.cluster import Cluster, lead
from kit.doctor import finding, findings
from kit.durable import Durable, ask_all, save
from kit.loomctl import ctl
from kit.pressure import MIB
from kit.tier import BACKENDS, fill, on_disk, present
from kit.until import until

PARTITIONS = {2: 16, 8: 32, 16: 64}


def partitions(wire):
    return int(wire.ask("CONFIG", "GET", "storage.partitions")[1])


def miss_ratio(wire, n_keys, value):
    weights = list(itertools.accumulate((i + 1) ** -0.9 for i in range(n_keys)))
    trace, n_misses = random.Random(1).choices(range(n_keys), cum_weights=weights, k=n_keys), 0
    for at in range(0, len(trace), 100):
        keys = trace[at:at + 100]
        missed = [key for key, found in zip(keys, ask_all(wire, [("GET", key) for key in keys])) if found is None]
        assert set(ask_all(wire, [("SET", key, value) for key in missed])) <= {"OK"}
        n_misses += len(missed)
    return n_misses / len(trace)


def largest_value(wire):
    return next(n for n in range(MIB // 4, 0, -MIB // 64) if wire.ask("SET", "large", bytes(n)) == "OK")


@pytest.mark.parametrize("setting, policy", [
    pytest.param("storage.max_memory", "wtinylfu", marks=pytest.mark.slow),
    pytest.param("database.0.max_memory", "s3fifo", marks=pytest.mark.long),
    *(pytest.param("storage.max_memory", policy, marks=pytest.mark.long) for policy in ("arc", "lirs", "gdsf", "lru"))])
def test_a_lowered_limit_holds_as_much_with_many_threads(scene, setting, policy):
    figures = []
    for n_threads, n_partitions in (2, 16), (64, 256):
        wire = scene.node(server__threads=n_threads, storage__max_memory="2GiB", eviction__policy=policy).wire()
        assert partitions(wire) == n_partitions and wire.ask("CONFIG", "SET", setting, "320KiB") == "OK"
        figures.append((wire.info()["used_memory"], miss_ratio(wire, 15000, "v" * 24), -wire.ask("DBSIZE"),
                        -largest_value(wire)))
    assert all(many <= few + 0.02 * abs(few) for few, many in zip(*figures)), figures


def test_the_doctor_reports_too_few_keys_for_each_partition(scene):
    node = scene.node(server__threads=8)
    with node.wire() as wire:
        def write():
            ask_all(wire, [("SET", random.random(), 1) for _ in range(200)])
            return findings(node)
        assert not write() and wire.ask("CONFIG", "SET", "storage.max_items", 100) == "OK"
        until(write, "a finding")
    finding(node, "too_many_partitions", "100 keys in 32 partitions")


def test_many_partitions_fit_in_a_small_address_space(scene):
    if where.sanitized():
        pytest.skip("a sanitizer reserves terabytes")
    wire = scene.node(prefix=("prlimit", f"--as={256 << 30}"), server__threads=16).wire()
    assert partitions(wire) == 64 and set(ask_all(wire, [("SET", i, i) for i in range(500)])) == {"OK"}


@pytest.mark.slow
@pytest.mark.needs_wal
def test_a_data_directory_starts_with_any_number_of_threads(scene):
    life, digest = Durable(scene, persistence__sync="never", cluster__groups=4), None
    for n_threads, n_partitions in (2, 16), (32, 64), (2, 16), (8, 32):
        with life.start(server__threads=n_threads).wire() as wire:
            assert partitions(wire) == n_partitions and digest in (None, wire.ask("DEBUG", "DIGEST"))
            ask_all(wire, [("HSET", f"hash{i}", n_threads, i) for i in range(300)])
            assert save(wire) == "OK"
            ask_all(wire, [("SELECT", 1), ("FLUSHDB",), *(("RPUSH", i, n_threads) for i in range(300)),
                           ("SWAPDB", 1, 2), ("MSET", "a", n_threads, "b", 1), ("RENAME", "b", "c")])
            digest = wire.ask("DEBUG", "DIGEST")
        life.kill()


@pytest.mark.long
def test_a_tier_starts_warm_with_other_partitions(scene):
    for backend in BACKENDS:
        life = Durable(scene, **on_disk(scene.directory / backend, backend), server__persistence_enabled="false")
        for n, n_partitions in enumerate((16, 128, 16)):
            with life.start(storage__partitions=n_partitions, server__threads=16).wire() as wire:
                assert len(present(wire, range(300 * n))) == 300 * n
                fill(wire, range(300 * n, 300 * n + 300))
            life.stop()


def start_unequal(cluster, numbers):
    for i in numbers:
        cluster.start(i, server__threads=list(PARTITIONS)[i % 3])
    return cluster.ready()


def scan_through_all_nodes(cluster, between=lambda n_calls: None):
    keys, cursor = set(), 0
    wires = [node.wire(limit_s=60) for node in cluster.nodes if node is not None]
    for n_calls, wire in enumerate(itertools.cycle(wires), 1):
        cursor, some = wire.ask("SCAN", cursor, "COUNT", 7)
        keys.update(some)
        if cursor == b"0":
            return keys
        between(n_calls)


KEYS = {f"key{i}".encode() for i in range(1000)}


@pytest.mark.long
@pytest.mark.needs_wal
def test_a_cluster_of_unequal_machines(scene):
    cluster = start_unequal(Cluster(scene, persistence__sync="never"), range(3)).calm()
    assert [partitions(node.wire()) for node in cluster.nodes] == list(PARTITIONS.values())
    assert set(ask_all(cluster.nodes[2].wire(), [("SET", key, 0) for key in KEYS])) == {"OK"}
    assert scan_through_all_nodes(cluster, lambda n: n % 15 == 0 and n < 100 and lead(cluster, n // 15 % 3)) == KEYS

    # The smallest and the largest node each install a snapshot, and then lead.
    for i in 0, 2:
        lead(cluster, 1)
        cluster.stop(i)
        others = [node for node in cluster.nodes if node is not None]
        for node in others * 2:
            assert node.wire().ask("SET", "key0", i) == "OK" and save(node.wire()) == "OK"
        cluster.stop_all()  # A restarted leader has no log entries from before its snapshot.
        start_unequal(cluster, range(3)).nodes[i].wait_log("snapshot installed: group")
        lead(cluster, i)
        assert cluster.nodes[i].wire().ask("DBSIZE") == len(KEYS)

    wire = cluster.nodes[2].wire(limit_s=60)
    until(lambda: wire.ask("LOOM.CLUSTER", "GROUPS", 4) == "OK"
          and all(len(cluster.status(i)["leaders"]) == 4 for i in range(3)), "the split", 90)
    assert scan_through_all_nodes(cluster.ready().calm()) == KEYS
    ctl(cluster.nodes[0], "cluster", "scrub")
    for node in cluster.nodes:
        until(lambda node=node: node.metrics()["loomcache_check_scrubs_total"] > 0, "a scrub")
        assert node.metrics()["loomcache_check_divergences_total"] == 0

    ctl(cluster.nodes[2], "backup", scene.directory / "backup")
    assert wire.ask("FLUSHALL") == "OK"
    ctl(cluster.nodes[0], "restore", scene.directory / "backup")
    assert set(wire.ask("KEYS", "*")) == KEYS
    ctl(cluster.nodes[0], "restore", scene.directory / "backup", scene.directory / "restored")
    restored = Durable(scene, scene.directory / "restored", server__threads=32).start()
    assert set(restored.wire().ask("KEYS", "*")) == KEYS


@pytest.mark.slow
@pytest.mark.needs_wal
def test_many_threads_allow_no_more_groups_and_keep_a_share(scene):
    """More groups than 16 would keep the data directory from starting on a smaller machine."""
    cluster = Cluster(scene, 1, cluster__expect=1, cluster__replicas=1, cluster__groups=2, server__threads=16,
                      persistence__sync="never", eviction__policy="lru")
    wire = cluster.start_all().calm().nodes[0].wire(limit_s=60)
    assert partitions(wire) == 64 and "allows 16" in wire.ask("LOOM.CLUSTER", "GROUPS", 32)
    for setting, limit, figure in ("storage.max_items", 4096, "items"), ("storage.max_memory", MIB // 2, "used_memory"):
        assert wire.ask("CONFIG", "SET", setting, limit) == "OK"
        assert set(ask_all(wire, [("SET", i, "v" * 100) for i in range(5000)])) == {"OK"}
        until(lambda: wire.info()[figure] <= limit, "the shares to apply")
        for first in range(0, 2000, 200):
            ask_all(wire, [("SET", f"{setting}{i}", "v" * 100) for i in range(first, first + 200)])
            assert 0.95 * limit <= wire.info()[figure] <= 1.02 * limit


@pytest.mark.long
@pytest.mark.needs_wal
def test_cache_mode_has_the_same_partitions_on_unequal_machines(scene):
    cluster = start_unequal(cache_cluster(scene), range(3))
    assert len(balanced(cluster)) == 64

    def steps():
        assert set(pipeline(cluster.nodes[0], [("SET", key, 0) for key in KEYS])) == {"OK"}
        assert scan_through_all_nodes(cluster) == KEYS
    while_stable(cluster, steps)
    refused = cache_cluster(scene, storage__partitions="auto").start(0)
    assert refused.ended() != 0 and "partitions = auto" in refused.log()
