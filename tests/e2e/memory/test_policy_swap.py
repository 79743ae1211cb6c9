"""This suite tests replacing plugins and changing their options at run time, and Redis' eviction policy names."""
import subprocess

import pytest

from kit import where
from kit.cluster import Cluster
from kit.until import until
from kit.wire import Refused, command

pytestmark = pytest.mark.races


def fill(wire, names, *more):
    names = list(names)
    wire.send(b"".join(command("SET", name, "v", *more) for name in names))
    return [wire.reply() for _ in names]


def swap(wire, *words):
    assert wire.ask("PLUGIN", "SWAP", "eviction", *words) == "OK"
    until(lambda: wire.info()["eviction_swap_left"] == 0, "the entries to be moved")


def test_the_new_policy_begins_with_the_old_ones_order(scene):
    n = 20000
    with scene.node(eviction__policy="lru", storage__partitions=1, storage__max_items=n).wire() as wire:
        fill(wire, range(n))
        assert wire.ask("TOUCH", *range(100)) == 100
        swap(wire, "fifo")
        assert wire.ask("DBSIZE") == n and wire.info()["eviction_policy"] == "fifo"
        fill(wire, range(n, n + 100))
        assert wire.ask("EXISTS", *range(100)) == 100 and wire.ask("EXISTS", *range(100, 200)) == 0


def test_through_every_policy_under_writes(scene):
    names = [path.stem.removeprefix("eviction_") for path in (where.build() / "plugins").glob("eviction_*.so")]
    assert len(names) >= 16
    with scene.node(storage__partitions=4).wire() as wire:
        fill(wire, range(5000))
        for i, name in enumerate(names):  # The swaps follow each other without a pause.
            assert wire.ask("CONFIG", "SET", "eviction.policy", name) == "OK"
            fill(wire, range(i * 100, i * 100 + 300), "EX", 1000)
        swap(wire, "s3fifo", "small_ratio", "0.2")
        assert wire.ask("DBSIZE") == 5000 and wire.info()["evicted_keys"] == 0
        assert wire.ask("CONFIG", "GET", "eviction.s3fifo.small_ratio")[1] == b"0.2"


def test_volatile_policies_take_only_what_expires(scene):
    for name in ("volatile-lru", "volatile-lfu", "volatile-random", "volatile-ttl"):
        with scene.node(storage__partitions=4, storage__max_items=1000).wire() as wire:
            fill(wire, (f"kept{i}" for i in range(900)))
            assert wire.ask("CONFIG", "SET", "maxmemory-policy", name) == "OK"
            assert wire.ask("CONFIG", "GET", "maxmemory-policy")[1] == name.encode()
            assert wire.info()["maxmemory_policy"] == name
            assert wire.ask("SET", "saved", "v", "EX", 10) == "OK" and wire.ask("PERSIST", "saved") == 1
            assert wire.ask("SET", "doomed", "v") == "OK" and wire.ask("EXPIRE", "doomed", 1000) == 1
            assert set(fill(wire, range(1000), "EX", 5000)) == {"OK"}
            said = fill(wire, (f"more{i}" for i in range(200)))
            assert isinstance(said[-1], Refused) and said[-1].startswith("OOM") and 90 <= said.count("OK") <= 110, said
            assert wire.ask("EXISTS", "saved", *(f"kept{i}" for i in range(900))) == 901
            assert wire.ask("EXISTS", "doomed", *range(1000)) == 0


def test_redis_names_by_file_and_by_config_set(scene):
    with scene.node().wire() as running:
        for name, ours, evicts in (("allkeys-lru", "lru_sampled", True), ("allkeys-lfu", "lfu", True),
                                   ("allkeys-random", "random", True), ("noeviction", "none", False),
                                   ("volatile-ttl", "volatile-ttl", False)):
            assert running.ask("CONFIG", "SET", "maxmemory-policy", name, "storage.max_items", 100) == "OK"
            ini = scene.file("node.ini", f"[eviction]\npolicy = {name}\n[storage]\nmax_items = 100\n")
            with scene.node(ini).wire() as started:
                for wire in (running, started):
                    assert wire.info()["maxmemory_policy"] == name and wire.info()["eviction_policy"] == ours
                    assert wire.ask("FLUSHALL") == "OK" and (fill(wire, range(300))[-1] == "OK") == evicts, name


def test_a_full_node_has_what_was_written_last(scene):
    with scene.node(storage__max_items=2000).wire() as wire:
        fill(wire, range(2000))
        assert all(wire.ask("TOUCH", *range(2000)) > 1500 for _ in range(3))
        fill(wire, range(2000, 6000))
        assert wire.ask("EXISTS", *range(5800, 6000)) == 200 and wire.ask("EXISTS", *range(2000)) > 1000


def test_the_nearest_expiry_leaves_first(scene):
    with scene.node(eviction__policy="volatile-ttl", storage__partitions=1, storage__max_items=3).wire() as wire:
        for key, seconds in (("a", 3000), ("b", 1000), ("c", 2000)):
            assert wire.ask("SET", key, "v", "EX", seconds) == "OK"
        assert wire.ask("EXPIRE", "b", 4000) == 1 and wire.ask("SET", "d", "v") == "OK"
        assert sorted(wire.ask("KEYS", "*")) == [b"a", b"b", b"d"]
        assert wire.ask("SET", "b", "v", "EX", 10) == "OK" and wire.ask("SET", "e", "v") == "OK"
        assert sorted(wire.ask("KEYS", "*")) == [b"a", b"d", b"e"]


def test_refusals_change_nothing_and_the_file_follows(scene):
    ini = scene.file("node.ini", "[eviction]\npolicy = allkeys-lru\n")
    node = scene.node(ini, server__enable_protected_configs="local")
    with node.wire() as wire:
        for words, why in ((("eviction", "siev"), "did you mean sieve"), (("eviction", "lfu", "samples", 0),
                                                                          "expected"),
                           (("eviction", "../x"), "invalid name"), (("storage", "memory"), "cannot be swapped"),
                           (("discovery", "dns"), "missing required setting [discovery.dns] name")):
            assert why in wire.ask("PLUGIN", "SWAP", *words), words
        assert "invalid name" in wire.ask("PLUGIN", "LOAD", "/lib/x.so")
        assert wire.ask("PLUGIN", "LOAD", "eviction_arc.so") == "OK"
        assert "path = other" in wire.ask("CONFIG", "SET", "exporter.prometheus.path", "other")
        assert wire.info()["maxmemory_policy"] == "allkeys-lru"
        swap(wire, "lfu", "samples", 9)
        assert wire.ask("CONFIG", "SET", "eviction.lfu.samples", 11) == "OK" and wire.ask("CONFIG", "REWRITE") == "OK"
    node.stop()
    with scene.node(ini).wire() as wire:
        assert wire.info()["eviction_policy"] == "lfu" and wire.ask("CONFIG", "GET", "maxmemory-samples")[1] == b"11"


def test_a_rewritten_file_loads_what_clients_have_loaded(scene):
    directories = f"{where.build() / 'plugins'}:{where.build() / 'tests' / 'fixtures'}"
    ini = scene.file("node.ini", f"[plugins]\npath = {directories}\nload = eviction_lru.so\n")
    node = scene.node(ini)
    with node.wire() as wire:
        assert isinstance(wire.ask("PLUGIN", "LOAD", "absent.so"), Refused)
        assert wire.ask("PLUGIN", "LOAD", "v1.0_random.so") == wire.ask("PLUGIN", "LOAD", "v1.0_random.so") == "OK"
        swap(wire, "random_c", "draws", 3)
        assert wire.ask("CONFIG", "REWRITE") == "OK"
    node.stop()
    assert "\nload = eviction_lru.so, v1.0_random.so\n" in ini.read_text(), ini.read_text()
    with scene.node(ini).wire() as wire:
        assert wire.info()["eviction_policy"] == "random_c"


def swap_all(cluster, *words):
    return subprocess.run([where.build() / "loomctl", "-p", str(cluster.ports[0]), "plugin", "swap", *words],
                          capture_output=True, text=True, timeout=300, check=False)


@pytest.mark.slow
@pytest.mark.elections
def test_a_cluster_node_after_node(scene):
    cluster = Cluster(scene, storage__max_items=500, plugins__load=where.build() / "tests" / "fixtures" / "wrong.so",
                      eviction_DOT_wrong__how="nonsense").start_all()
    with cluster.calm().nodes[0].wire() as wire:
        assert set(fill(wire, range(1000))) == {"OK"}
        done = swap_all(cluster, "eviction", "wrong")
        assert done.returncode != 0 and "the policy does not hold" in done.stderr, done
        assert not any("eviction policy changed: now wrong" in node.log() for node in cluster.nodes)
        done = swap_all(cluster, "exporter", "wrong")
        assert done.returncode != 0 and "it does not like it here" in done.stderr, done
        assert sum("does not like it here" in node.log() for node in cluster.nodes) == 1
        done = swap_all(cluster, "exporter", "statsd")
        assert done.returncode == 0 and done.stdout.count("exporter statsd is running") == 3, done
        done = swap_all(cluster, "eviction", "arc")
        assert done.returncode == 0 and done.stdout.startswith("OK. The change applies to all members"), done
        assert "restart" not in done.stdout, done
        assert sum("plugin|swap eviction arc" in node.log() for node in cluster.nodes) == 1
        assert set(fill(wire, range(1000, 2000))) == {"OK"}
        until(lambda: wire.ask("DBSIZE") <= 500, "the limit to hold")
    for node in cluster.nodes:
        with node.wire() as wire:
            assert wire.info()["eviction_policy"] == "arc" and "quarantin" not in node.log()
    cluster.stop_all()
