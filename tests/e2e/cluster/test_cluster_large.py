"""This suite runs the largest cluster that the cluster guide names, in both modes."""
import pytest

from kit.cache_cluster import balanced, cache_cluster
from kit.cluster import Cluster
from kit.settings import POLICY, ask, values
from kit.until import until

N_NODES = 33
LIMIT_S = 180
SMALL = {"server__threads": 1, "storage__max_memory": "32MiB", "storage__partitions": 64, "cluster__expect": N_NODES}


def write_through_each_node(cluster, value):
    """Each node writes some keys, and its neighbor reads them. Cache mode may lose a key, so a pair is repeated."""
    running = [node for node in cluster.nodes if node is not None]
    for i, node in enumerate(running):
        with node.wire(limit_s=60) as writer, running[i - 1].wire(limit_s=60) as reader:
            for key in (f"{value}:{i}:{k}" for k in range(8)):
                until(lambda: writer.ask("SET", key, value) == "OK" and reader.ask("GET", key) == value.encode(),
                      f"a write of {key}", LIMIT_S)


def kill_a_leader(cluster):
    name = cluster.status(0)["leaders"][0]
    cluster.kill(next(i for i in range(N_NODES) if cluster.name(i) == name))


def change_a_setting(cluster):
    until(lambda: ask(cluster.nodes[-1], "CONFIG", "SET", POLICY, "sieve") == "OK", "the change", LIMIT_S)
    assert values(cluster, POLICY) == {"sieve"}


def start(cluster):
    for i in range(N_NODES):
        cluster.start(i)
    return cluster.ready(LIMIT_S)


@pytest.mark.long
@pytest.mark.elections("1s")
def test_33_replicated_nodes_survive_the_loss_of_a_leader(scene):
    cluster = start(Cluster(scene, N_NODES, cluster__groups=64, **SMALL)).calm(LIMIT_S)
    assert len({voter for voters in cluster.status(0)["voters"] for voter in voters}) == N_NODES
    write_through_each_node(cluster, "before")
    change_a_setting(cluster)
    kill_a_leader(cluster)
    write_through_each_node(cluster, "after")
    with next(node for node in cluster.nodes if node is not None).wire(limit_s=60) as wire:
        for key in (f"before:{i}:{k}" for i in range(N_NODES) for k in range(8)):
            until(lambda: wire.ask("GET", key) == b"before", f"the value of {key}")


@pytest.mark.long
def test_33_cache_nodes_survive_the_loss_of_an_owner(scene):
    cluster = start(cache_cluster(scene, N_NODES, **SMALL))
    balanced(cluster)
    write_through_each_node(cluster, "before")
    change_a_setting(cluster)
    kill_a_leader(cluster)
    write_through_each_node(cluster, "after")
    balanced(cluster)
