"""This suite tests that a command has all of its effects or none, with a log and in each kind of cluster."""
import pytest

from kit.cache_cluster import cache_cluster, partitions_for_tsan, pipeline, while_stable
from kit.cluster import Cluster
from kit.durable import Durable, ask_all
from kit.until import until

KEYS = [f"key:{i}" for i in range(300)]
LIBRARY = "#!lua name=lib\nredis.register_function('name', function(keys) return keys[1] end)"


def change_all_groups(nodes, is_cache=False):
    """One node must cover all groups, because the others may lead none of the rest when the client reaches them."""
    def aware(node, *commands):
        return pipeline(node, [("CLUSTER", "SLOTS"), *commands])[-1]

    def n_with_library():
        return sum(isinstance(reply, bytes) for reply in pipeline(nodes[0], [("FCALL", "name", 1, k) for k in KEYS]))

    for node, flush in zip(nodes, ([("FLUSHALL",)], [("FLUSHDB",)], [("MULTI",), ("FLUSHALL",), ("EXEC",)])):
        assert set(pipeline(node, [("SET", key, 1) for key in KEYS])) == {"OK"}
        assert aware(node, *flush) in ("OK", ["OK"])
        assert pipeline(node, [("DBSIZE",)]) == [0]
    for flush in ("FLUSHALL", "FLUSHDB"):
        script = ("EVAL", "return redis.call(ARGV[1])", 0, flush)
        assert "outside of a script" in pipeline(nodes[0], [script])[0]
        # In cache mode, the script covers its node, and a group that moves loses its keys.
        assert ("OK" if is_cache else "outside of a script") in aware(nodes[0], script)
    assert aware(nodes[0], ("FUNCTION", "LOAD", LIBRARY)) == b"lib"
    dump = aware(nodes[0], ("FUNCTION", "DUMP"))
    for words, reply, n in ((("DELETE", "lib"), "OK", 0), (("RESTORE", dump), "OK", len(KEYS)), (("FLUSH",), "OK", 0),
                            (("LOAD", LIBRARY), b"lib", len(KEYS))):
        for node in nodes:
            assert (aware(node, ("FUNCTION", *words)), n_with_library()) == (reply, n)
    assert "already exists" in aware(nodes[0], ("FUNCTION", "LOAD", LIBRARY + " "))
    assert "already exists" in pipeline(nodes[0], [("FUNCTION", "LOAD", LIBRARY)])[0]


def abort_transactions(nodes):
    local = [("CONFIG", "SET", "slowlog-max-len", 7), ("CLIENT", "SETNAME", "changed"), ("SELECT", 2)]
    state = [("CONFIG", "GET", "slowlog-max-len"), ("CLIENT", "GETNAME"), ("GET", "key")]
    for node in nodes:
        assert pipeline(node, [("CONFIG", "SET", "slowlog-max-len", 9, "server.command_timeout", "100ms")]) == ["OK"]
    for node in nodes:
        with node.wire(limit_s=60) as wire:
            for cause in ("watch", "timeout"):
                assert cause != "watch" or wire.ask("WATCH", "key") == "OK"
                assert pipeline(node, [("SET", "key", 1)]) == ["OK"]
                last = ("SET", "other", 1) if cause == "watch" else ("EVAL", "while true do end", 1, "key")
                replies = ask_all(wire, [("MULTI",), *local, ("SUBSCRIBE", "news"), last, ("EXEC",), *state])
                assert replies[-4] is None if cause == "watch" else "timed out" in replies[-4]
                assert replies[-3:] == [[b"slowlog-max-len", b"9"], None, b"1"]
    for node in nodes:
        assert pipeline(node, [("CONFIG", "SET", "server.command_timeout", "60s")]) == ["OK"]
    large = b"x" * 100_000
    for node in nodes:
        replies = pipeline(node, [("MULTI",), *local, ("SET", "key", large), ("MGET", "key", "none"), ("PING",),
                                  ("EXEC",), *state])
        assert replies[-4:] == [["OK"] * 4 + [[large, None], "PONG"], [b"slowlog-max-len", b"7"], b"changed", large]


@pytest.mark.needs_wal
def test_with_a_log(scene):
    abort_transactions([Durable(scene).start()])


@pytest.mark.needs_wal
def test_sharded(scene):
    nodes = Cluster(scene, cluster__groups=8, cluster__exec_by_group="true").start_all().calm().nodes
    change_all_groups(nodes)
    abort_transactions(nodes)


@pytest.mark.needs_wal
def test_a_cluster_client_does_not_overlook_a_group_without_a_leader(scene):
    """The slot map names a running node for such a group, so only an error shows the client that keys are missing."""
    cluster = Cluster(scene, cluster__groups=4, cluster__replicas=1, cluster__wait="200ms",
                      cluster__exec_by_group="true").start_all()
    until(lambda: set(cluster.calm().status(0)["leaders"]) == set(map(cluster.name, range(3))), "all nodes to lead", 60)
    cluster.kill(2)
    for read in ([("DBSIZE",)], [("KEYS", "*")], [("SCAN", 0)], [("MULTI",), ("DBSIZE",), ("EXEC",)]):
        until(lambda read=read: "CLUSTERDOWN" in str(pipeline(cluster.nodes[0], [("CLUSTER", "SLOTS"), *read])[-1]),
              f"{read} to fail")
    counted = [("CONFIG", "RESETSTAT"), ("CLUSTER", "SLOTS"), *read, ("INFO", "commandstats")]
    assert b"cmdstat_exec:calls=1," in pipeline(cluster.nodes[0], counted)[-1]
    pipeline(cluster.nodes[0], [("CLUSTER", "SLOTS"), ("MULTI",), ("DBSIZE",), ("GET", "a"), ("EXEC",)])
    assert cluster.nodes[0].metrics()["loomcache_cluster_cross_slot_commands_total"] == 1


@pytest.mark.slow
def test_cache_mode(scene):
    cluster = cache_cluster(scene, **partitions_for_tsan()).start_all()
    while_stable(cluster, lambda: change_all_groups(cluster.nodes, is_cache=True))
    while_stable(cluster, lambda: abort_transactions(cluster.nodes))
