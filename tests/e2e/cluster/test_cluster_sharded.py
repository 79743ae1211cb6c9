"""This suite tests clusters that have more nodes than replicas, so that no node holds all keys."""
import json

import pytest

from kit.cluster import LOW_OVERHEAD, Cluster
from kit.durable import ask_all
from kit.redis_cli import cli
from kit.tier import on_disk, value
from kit.until import until

pytestmark = pytest.mark.slow

MIB = 1 << 20


def write(wire, prefix, n, size):
    for first in range(0, n, 100):
        writes = [("SET", f"{prefix}{i}", value(i, size)) for i in range(first, first + 100)]
        assert set(ask_all(wire, writes)) == {"OK"}


def holders(cluster, group):
    return [i for i in range(len(cluster.nodes)) if cluster.name(i) in cluster.status(0)["voters"][group]]


@pytest.mark.elections("2s")
@pytest.mark.timeout(180)
def test_memory_limit_and_readiness(scene):
    cluster = Cluster(scene, 5, cluster__expect=5, cluster__groups=16, storage__max_memory=2 * MIB, **LOW_OVERHEAD)
    cluster.start_all().calm(90)
    with cluster.nodes[0].wire(limit_s=30) as wire:
        write(wire, "old", 6000, 1000)
        write(wire, "new", 100, 1000)

        def used():
            return [node.info()["used_memory_dataset"] for node in cluster.nodes]
        until(lambda: 1.8 * MIB < max(used()) <= 2 * MIB, lambda: f"the fullest node to be at its limit: {used()}")
        assert wire.ask("EXISTS", *(f"new{i}" for i in range(100))) >= 98

    for i in holders(cluster, 1)[:2]:
        cluster.kill(i)
    survivors = [node for node in cluster.nodes if node is not None]

    def is_ready_with_warning(node):
        code, body = node.http("/readyz")
        return code == 200 and any("no reachable leader" in reason for reason in json.loads(body)["reasons"])
    for node in survivors:
        until(lambda node=node: is_ready_with_warning(node) and node.metrics()["loomcache_cluster_leaderless_groups"],
              "a survivor to be ready, with a warning")
    for i, node in enumerate(cluster.nodes):
        if node in survivors[1:]:
            cluster.kill(i)
    until(lambda: survivors[0].http("/readyz")[0] == 503, "the last node to be unready")


@pytest.mark.timeout(180)
def test_bigkeys_at_any_node(scene):
    cluster = Cluster(scene, 3, cluster__groups=2, cluster__replicas=1, **LOW_OVERHEAD).start_all().calm(90)
    assert any(i not in holders(cluster, 0) + holders(cluster, 1) for i in range(3))
    with cluster.nodes[0].wire(limit_s=30) as wire:
        write(wire, "key", 100, 10)
        assert wire.ask("SET", "biggest", "x" * 5000) == "OK"
    for node in cluster.nodes:
        for option in ("--bigkeys", "--memkeys"):
            said = cli(node, option)
            assert "Sampled 101 keys" in said and "biggest" in said, said


@pytest.mark.timeout(180)
def test_the_smallest_backend_counts(scene):
    """One node's backend is smaller than the others. It leads nothing, so the other nodes must evict for it."""
    cluster = Cluster(scene, 4, cluster__expect=4, cluster__groups=4, **LOW_OVERHEAD)
    for i in range(4):
        cluster.start(i, **on_disk(scene.directory / f"values-{i}", storage__max_stored="64MiB" if i else "8MiB"))
    small = cluster.ready().calm(90).nodes[0]
    with cluster.nodes[1].wire(limit_s=30) as wire:
        assert wire.ask("LOOM.CLUSTER", "DRAIN", cluster.name(0), "ON") == "OK"
        until(lambda: cluster.name(0) not in cluster.status(1)["leaders"], "the small node to lead nothing")
        write(wire, "old", 8000, 4000)
        write(wire, "new", 100, 4000)
        until(lambda: small.info()["used_memory_dataset"] <= 4 * MIB, "the small node to be within its limit")
        assert wire.ask("EXISTS", *(f"new{i}" for i in range(100))) >= 98
        assert small.info()["evicted_keys"] > 0
        assert wire.ask("DBSIZE") > 2000


@pytest.mark.elections("2s")
@pytest.mark.timeout(180)
def test_cold_keys_make_way_for_a_smaller_backend(scene):
    """The small node returns after the writes. The leader must evict more keys than it has in memory."""
    cluster = Cluster(scene, 3, cluster__groups=1, **LOW_OVERHEAD)
    options = [on_disk(scene.directory / f"values-{i}", storage__max_stored="64MiB" if i else "8MiB") for i in range(3)]
    for i in range(3):
        cluster.start(i, **options[i])
    cluster.ready().calm(90).stop(0)
    with cluster.nodes[1].wire(limit_s=30) as wire:
        write(wire, "old", 4000, 4000)
        write(wire, "new", 100, 4000)
        cluster.start(0, **options[0])
        small = cluster.ready().nodes[0]
        until(lambda: wire.ask("DBSIZE") < 3100, "the leader to evict what the small node cannot hold", 60)
        until(lambda: small.info()["used_memory_dataset"] <= 4 * MIB, "the small node to be within its limit")
        assert wire.ask("EXISTS", *(f"new{i}" for i in range(100))) >= 90
        assert wire.ask("DBSIZE") > 1500
