"""This suite tests that a command has all of its effects or none, with a log and in each kind of cluster."""
import pytest

from kit.cache_cluster import cache_cluster, pipeline, while_stable
from kit.cluster import Cluster
from kit.durable import Durable, ask_all

KEYS = [f"key:{i}" for i in range(300)]
LIBRARY = "#!lua name=lib\nredis.register_function('name', function(keys) return keys[1] end)"


def change_all_groups(nodes):
    """One node must cover all groups, because the others may lead none of the rest when the client reaches them."""
    def aware(node, *commands):
        return pipeline(node, [("CLUSTER", "SLOTS"), *commands])[-1]

    def n_with_library():
        return sum(isinstance(reply, bytes) for reply in pipeline(nodes[0], [("FCALL", "name", 1, k) for k in KEYS]))

    for node, flush in zip(nodes, ([("FLUSHALL",)], [("FLUSHDB",)], [("MULTI",), ("FLUSHALL",), ("EXEC",)])):
        assert set(pipeline(node, [("SET", key, 1) for key in KEYS])) == {"OK"}
        assert aware(node, *flush) in ("OK", ["OK"])
        assert pipeline(node, [("DBSIZE",)]) == [0]
    assert aware(nodes[0], ("FUNCTION", "LOAD", LIBRARY)) == b"lib"
    dump = aware(nodes[0], ("FUNCTION", "DUMP"))
    for words, reply, n in ((("DELETE", "lib"), "OK", 0), (("RESTORE", dump), "OK", len(KEYS)), (("FLUSH",), "OK", 0),
                            (("LOAD", LIBRARY), b"lib", len(KEYS))):
        for node in nodes:
            assert (aware(node, ("FUNCTION", *words)), n_with_library()) == (reply, n)
    assert "already exists" in aware(nodes[0], ("FUNCTION", "LOAD", LIBRARY + " "))
    assert "already exists" in pipeline(nodes[0], [("FUNCTION", "LOAD", LIBRARY)])[0]


@pytest.mark.needs_wal
def test_sharded(scene):
    nodes = Cluster(scene, cluster__groups=8, cluster__exec_by_group="true").start_all().calm().nodes
    change_all_groups(nodes)


@pytest.mark.slow
def test_cache_mode(scene):
    cluster = cache_cluster(scene).start_all()
    while_stable(cluster, lambda: change_all_groups(cluster.nodes))
