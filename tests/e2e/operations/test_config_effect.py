"""This suite tests that a setting is never accepted, shown and then ignored."""
import signal

import pytest

from kit.cluster import Cluster
from kit.durable import Durable
from kit.until import until


def shown(node, name):
    with node.wire() as wire:
        return wire.ask("CONFIG", "GET", name)[1].decode()


def changed(node, name, value):
    with node.wire() as wire:
        return wire.ask("CONFIG", "SET", name, value)


@pytest.mark.elections
@pytest.mark.timeout(120)
def test_replicas(scene):
    cluster = Cluster(scene, 1, cluster__expect=1)
    node = cluster.start(0, cluster__replicas=1)
    cluster.ready()
    assert "need as many voting nodes" in changed(node, "cluster.replicas", 3)
    cluster.stop(0)
    node = cluster.start(0, cluster__replicas=3)
    node.wait_log("edit of cluster-wide settings postponed: node-1 cannot apply it: cannot change the number of")
    assert shown(node, "cluster.replicas") == "1"
    # The edit takes effect with the third node, because it needs the files of all members but one.
    for i, in_file, in_effect in (1, 5, "1"), (2, 3, "3"):
        cluster.nodes.append(None)
        cluster.ports.append(scene.port_with_peer())
        cluster.start(i, cluster__replicas=in_file)
        cluster.ready()
        until(lambda value=in_effect: all(shown(node, "cluster.replicas") == value for node in cluster.nodes),
              f"all members to show {in_effect}")
    cluster.stop(1)
    cluster.start(1, cluster__replicas=3)
    until(lambda: len(cluster.status(0)["voters"][0]) == 3, "three voters", 60)


def test_reload_of_permanent_settings(scene):
    path = scene.file("node.ini", "[cluster]\ngroups = 1\n")
    node = scene.node(path)
    path.write_text("[cluster]\ngroups = 4\n")
    node.process.send_signal(signal.SIGHUP)
    node.wait_log("groups = 4 cannot be applied: the first start has fixed this setting")
    assert shown(node, "cluster.groups") == "1"


def test_groups_of_the_directory(scene):
    durable = Durable(scene)
    durable.start(cluster__groups=4)
    node = durable.restart(cluster__groups=8)
    assert shown(node, "cluster.groups") == "4" and "cluster.groups ignored" in node.log()


def test_settings_of_unused_features(scene):
    node = scene.node(persistence__sync="never", cluster__lease="true", storage__readers=2, snapshot__entries=10000,
                      audit__keep=3)
    for name in "[persistence] sync", "[cluster] lease", "[storage] readers", "[audit] keep":
        assert f"setting without effect: {name} is ignored" in node.log(), node.log()
    assert "[snapshot] entries" not in node.log()  # It has its default value.
    assert "has no effect, because [server] persistence_enabled is false" in changed(node, "snapshot.entries", 5)


def test_clients_that_the_file_limit_allows(scene):
    node = scene.node(prefix=("prlimit", "--nofile=1000:1000"))
    assert f"allows {shown(node, 'maxclients')} clients instead of 10000" in node.log()


def test_output_limit_of_each_class(scene):
    node, name = scene.node(), "client-output-buffer-limit"
    assert changed(node, name, "normal 2097152 0 0 pubsub 1048576 0 0") == "OK"
    assert changed(node, name, "pubsub 3145728 0 0") == "OK"
    assert shown(node, name) == "normal 2097152 0 0 slave 0 0 0 pubsub 3145728 0 0"
    assert changed(node, name, "normal 0 0 0 slave 268435456 67108864 60 pubsub 33554432 8388608 60") == "OK"
    assert shown(node, name) == "normal 0 0 0 slave 0 0 0 pubsub 33554432 8388608 60"
    node.wait_log("replicas are not clients")


def test_encoding_thresholds(scene):
    """CONFIG SET succeeds, because test suites of clients need that. CONFIG GET and the log show the real value."""
    node = scene.node()
    assert changed(node, "set-max-intset-entries", 7) == "OK"
    node.wait_log("CONFIG SET has no effect: set-max-intset-entries is always 512")
    with node.wire() as wire:
        for name, command, words in (("set-max-intset-entries", "SADD", lambda i: [i]),
                                     ("set-max-listpack-entries", "SADD", lambda i: [f"m{i}"]),
                                     ("hash-max-listpack-entries", "HSET", lambda i: [f"f{i}", 1]),
                                     ("zset-max-listpack-entries", "ZADD", lambda i: [i, f"m{i}"]),
                                     ("list-max-listpack-size", "RPUSH", lambda i: [i])):
            n = int(shown(node, name))
            wire.ask(command, name, *(word for i in range(n) for word in words(i)))
            assert wire.ask("OBJECT", "ENCODING", name) in (b"intset", b"listpack"), name
            wire.ask(command, name, *words(n))
            assert wire.ask("OBJECT", "ENCODING", name) not in (b"intset", b"listpack"), name
