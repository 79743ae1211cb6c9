"""This suite forms a three-node cluster and kills, pauses and restarts nodes. Every history must be linearizable."""
import hashlib
import re
import subprocess

import pytest

from kit import where
from kit.cluster import Clients, Cluster, as_map
from kit.durable import ask_all
from kit.until import until
from kit.wire import Refused, command

pytestmark = pytest.mark.races

ENOUGH = 150  # Number of client operations between two fault events.


@pytest.mark.slow
@pytest.mark.elections("2s")
def test_any_node_serves_every_key(scene):
    cluster = Cluster(scene, cluster__groups=16).start_all()
    wires = [node.wire(limit_s=30) for node in cluster.nodes]
    for i in range(60):
        assert wires[i % 3].ask("SET", f"key{i}", f"value{i}") == "OK"
    for i in range(60):
        assert wires[(i + 1) % 3].ask("GET", f"key{i}") == f"value{i}".encode()
    assert wires[0].ask("DBSIZE") == 60
    assert sorted(wires[1].ask("KEYS", "*")) == sorted(f"key{i}".encode() for i in range(60))
    assert wires[2].ask("MGET", "key1", "key2", "nothing") == [b"value1", b"value2", None]
    assert wires[0].ask("DEL", *(f"key{i}" for i in range(60))) == 60
    big = "x" * 3000000
    reply = wires[1].ask("SET", "big", big)
    assert reply == "OK", reply
    assert all(wire.ask("GET", "big") == big.encode() for wire in wires)
    for wire in wires:
        assert wire.ask("MULTI") == "OK"
        for words in (("INCR", "{t}n"), ("GET", "{t}n"), ("SET", "{t}m", "1")):
            assert wire.ask(*words) == "QUEUED"
        assert wire.ask("EXEC")[2] == "OK"
        assert isinstance(wire.ask("MSETNX", "a", "1", "b", "2"), Refused)
    assert wires[0].ask("GET", "{t}n") == b"3"
    assert b"cluster_state:ok" in wires[2].ask("CLUSTER", "INFO")
    cluster.stop_all()


@pytest.mark.elections
def test_the_groups_of_the_first_start_stay(scene):
    """The number of Raft groups persists without the setting, on a restarted node and on an empty node that joins."""
    cluster = Cluster(scene, 2, cluster__expect=1)
    cluster.start(0, cluster__groups=16, discovery_DOT_static__nodes=f"node-1=localhost:{cluster.ports[0]}")
    with cluster.ready().nodes[0].wire(limit_s=30) as wire:
        assert wire.ask("SET", "key", "value") == "OK"
    cluster.stop(0)
    cluster.start_all()
    for i, node in enumerate(cluster.nodes):
        assert len(cluster.status(i)["leaders"]) == 16
        with node.wire(limit_s=30) as wire:
            until(lambda wire=wire: wire.ask("GET", "key") == b"value", "the key to be served", 30)
    cluster.stop_all()


@pytest.mark.elections
def test_kill_and_return(scene):
    cluster = Cluster(scene).start_all()
    with Clients(cluster) as clients:
        clients.wait(ENOUGH)
        for i in range(3):
            cluster.kill(i)
            clients.wait(ENOUGH)
            cluster.start(i)
            cluster.ready()
            clients.wait(ENOUGH)
    clients.check()
    cluster.stop_all()


@pytest.mark.slow
@pytest.mark.elections
def test_a_paused_leader_serves_nothing_stale(scene):
    cluster = Cluster(scene).start_all()
    with Clients(cluster) as clients:
        clients.wait(ENOUGH)
        for i in range(3):
            cluster.pause(i)
            clients.wait(ENOUGH)  # The other two nodes serve the clients after electing new leaders.
            cluster.resume(i)
            clients.wait(ENOUGH)
    clients.check()
    cluster.ready()
    cluster.stop_all()


@pytest.mark.slow
@pytest.mark.elections("1s")
def test_rolling_restart(scene):
    """No request fails: a stopping node transfers its leadership, and replies before it closes connections."""
    cluster = Cluster(scene, shutdown__drain="2s").start_all().calm()
    with Clients(cluster, n=12, limit_s=30, moves=.1) as clients:
        for i in range(3):
            clients.wait(ENOUGH)
            cluster.stop(i)
            cluster.start(i)
            cluster.ready()
    clients.check()
    failed = [line for line in clients.lines if line.split()[-3] in ("fail", "?")]
    assert clients.n_refused == 0 and clients.n_unknown == clients.n_late, failed
    cluster.stop_all()


@pytest.mark.slow
@pytest.mark.elections
def test_all_at_once_with_new_addresses(scene):
    cluster = Cluster(scene).start_all()
    with Clients(cluster) as clients:
        clients.wait(ENOUGH)
        for i in range(3):
            cluster.kill(i)
        cluster.place()
        cluster.start_all()
        clients.wait(ENOUGH)
    clients.check()
    cluster.stop_all()


def spoil_before_snapshot(directory):
    """Corrupts sixteen bytes of the WAL, 20,000 bytes before the position at which recovery starts to read."""
    said = subprocess.run([str(where.build() / "loomctl"), "wal", "verify", str(directory)], timeout=60,
                          capture_output=True, text=True, check=True).stdout
    position = int(re.search(r"snapshot-.* position (\d+)", said)[1])
    with open(directory / f"{1:016x}.dat", "r+b") as file:
        file.seek(64 + position - 20_000)
        file.write(b"spoilt for a try")


@pytest.mark.slow
@pytest.mark.elections
def test_a_member_with_damage_before_its_snapshot(scene):
    """The member starts, and can still supply the data of its damaged WAL range to a node that lacks it."""
    cluster = Cluster(scene, cluster__groups=16).start_all()
    expected = {}

    def fill(name):
        some = {f"{name}{i}": hashlib.shake_128(b"%d" % i).digest(1000) for i in range(200)}
        changes = [("SET", key, value) for key, value in some.items()]
        with cluster.nodes[0].wire(limit_s=30) as wire:  # An election may be in progress.
            until(lambda: set(ask_all(wire, changes)) == {"OK"}, "every write to be acknowledged", 30)
        expected.update(some)

    def commit_indexes(node):
        with node.wire() as wire:
            said = wire.ask("LOOM.CLUSTER", "STATUS")
        groups = [group for name in (b"groups", b"registry") for group in said[said.index(name) + 1]]
        return tuple(as_map(group)["commit"] for group in groups)
    fill("a")
    # An entry that the first node has not applied would make its recovery start too early in the WAL.
    until(lambda: len(set(map(commit_indexes, cluster.nodes))) == 1, "all nodes to know the commit indexes")
    cluster.kill(2)
    fill("b")
    with cluster.nodes[0].wire(limit_s=30) as wire:
        assert wire.ask("SAVE") == "OK"
    fill("c")
    cluster.kill(0)
    spoil_before_snapshot(cluster.directory_of(0))
    cluster.start(0)
    cluster.ready()
    assert "no data is lost" in cluster.nodes[0].log(), cluster.nodes[0].log()
    cluster.kill(1)
    cluster.start(2)  # This node has only "a", and can catch up only from the damaged node.
    cluster.ready()
    for node in (cluster.nodes[0], cluster.nodes[2]):
        with node.wire(limit_s=30) as wire:
            assert {key: wire.ask("GET", key) for key in expected} == expected
    cluster.stop_all()


@pytest.mark.slow
@pytest.mark.elections
def test_no_majority_no_answer(scene):
    cluster = Cluster(scene, cluster__wait="1s").start_all()
    with cluster.nodes[2].wire(limit_s=30) as wire:
        assert wire.ask("SET", "a", 1) == "OK"
        cluster.kill(0)
        cluster.kill(1)
        reply = until(lambda: refused(wire.ask("GET", "a")), "the last node to refuse")
        assert str(reply).startswith("CLUSTERDOWN"), reply
        assert cluster.nodes[2].http("/livez")[0] == 200
        assert cluster.nodes[2].http("/readyz")[0] == 503
        cluster.start(0)
        until(lambda: wire.ask("GET", "a") == b"1", "a majority to serve again", 30)
    cluster.start(1)
    cluster.ready()
    cluster.stop_all()


def refused(reply):
    return reply if isinstance(reply, Refused) else None


def test_without_persistence_it_does_not_start(scene):
    node = scene.node(wait=False, cluster__enabled="true", server__persistence_enabled="false")
    assert node.ended() != 0
    assert "persistence" in node.log(), node.log()


@pytest.mark.long
@pytest.mark.elections("2s")
@pytest.mark.timeout(180)
def test_local_snapshots_do_not_keep_a_received_one_waiting(scene):
    cluster = Cluster(scene, persistence__retain=0)
    cluster.start_all()
    cluster.ready()
    cluster.stop(0)
    cluster.ready()
    for i in range(2):
        for node in cluster.nodes[1:]:
            with node.wire(limit_s=60) as wire:
                assert wire.ask("SET", "k", i) == "OK" and wire.ask("SAVE") == "OK"
    cluster.stop_all()  # A restarted leader has no log entries from before its snapshot.
    cluster.start(0)
    cluster.nodes[0].wait_log("recovery complete")
    with cluster.nodes[0].wire(limit_s=60) as wire:
        def is_installed():
            wire.send(command("BGSAVE") * 2000)
            assert all(wire.reply() for _ in range(2000))
            return "snapshot installed: group" in cluster.nodes[0].log()

        until(lambda: wire.ask("BGSAVE") == "Background saving started", "the first snapshot", 60)
        cluster.start(1)
        cluster.start(2)
        while not is_installed():  # A pause would let the installation begin.
            assert cluster.nodes[0].log().count("snapshot complete") < 6
