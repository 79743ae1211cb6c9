"""Nodes with our consensus engine and with libraft are one cluster, and a folder opens with either."""
from kit.cluster import Cluster, Clients


def test_each_node_changes_its_engine_under_load(scene):
    cluster = Cluster(scene, cluster__groups=4)
    engines = ["libraft", "own", "libraft"]
    for i, engine in enumerate(engines):
        cluster.start(i, env={"LOOM_RAFT_ENGINE": engine})
    with Clients(cluster.ready()) as clients:
        for i, engine in enumerate(engines):
            cluster.kill(i)
            cluster.start(i, env={"LOOM_RAFT_ENGINE": "own" if engine == "libraft" else "libraft"})
            cluster.ready()
            clients.wait(150)
    clients.check()
    cluster.stop_all()


def test_an_unknown_engine_is_refused(scene):
    node = Cluster(scene).start(0, env={"LOOM_RAFT_ENGINE": "paxos"})
    assert node.ended() != 0 and "LOOM_RAFT_ENGINE=paxos: expected own or libraft" in node.log(), node.log()
