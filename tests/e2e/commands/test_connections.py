"""This suite tests what a connection sees after its own commands, and what remains of it after it has gone."""
import itertools
import os
import resource
import socket
import struct

import pytest

from kit.audit_log import lines
from kit.cluster import Cluster
from kit.until import until
from kit.wire import command

pytestmark = pytest.mark.races

LIBRARY = "#!lua name=library\nredis.register_function('f', function() return 1 end)"


def test_a_killed_client_is_not_listed(scene):
    node = scene.node(server__threads=2)
    with node.wire() as killer:
        for _ in range(20):
            with node.wire() as victim:
                number = victim.ask("CLIENT", "ID")
                killer.send(command("CLIENT", "KILL", "ID", number) * 2 + command("CLIENT", "LIST", "ID", number))
                assert [killer.reply() for _ in range(3)] == [1, 0, b""]


def test_a_killed_client_is_not_counted(scene):
    node = scene.node(server__threads=2)
    with node.wire() as killer:
        until(lambda: b"connected_clients:1\r" in killer.ask("INFO", "clients"), "the other connections to close")
        for _ in range(10):
            with node.wire() as first, node.wire() as second:
                first.ask("SUBSCRIBE", "news"), second.ask("SUBSCRIBE", "news")
                killer.send(command("CLIENT", "KILL", "TYPE", "pubsub") + command("PUBSUB", "NUMSUB", "news") +
                            command("INFO", "clients"))
                assert [killer.reply(), killer.reply()] == [2, [b"news", 0]]
                assert b"connected_clients:1\r" in killer.reply()


def test_client_commands_cover_the_cluster(scene):
    def listed(wire, *filters):
        """A node has two seconds to reply, which no setting can extend for a busy machine."""
        lines, = until(lambda: "TRYAGAIN" not in str(said := wire.ask("CLIENT", "LIST", *filters)) and [said], "a list")
        return {int(line.split()[0][3:]) for line in lines.splitlines()}

    cluster = Cluster(scene).start_all()
    admin, aware = cluster.nodes[0].wire(), cluster.nodes[0].wire()
    workers = [node.wire() for node in cluster.nodes]
    assert all(worker.ask("CLIENT", "SETNAME", "worker") == "OK" for worker in workers)
    ids = [worker.ask("CLIENT", "ID") for worker in workers]
    assert all(a < 2**53 and abs(a - b) > 10**6 for a, b in itertools.permutations(ids, 2))
    until(lambda: listed(admin) > set(ids), "all nodes to be linked")
    assert listed(admin, "NAME", "worker", "NOT-ID", ids[1], "DB", 0) == {ids[0], ids[2]}
    assert listed(admin, "ID", ids[2], ids[0]) == {ids[0], ids[2]} and listed(admin, "MAXAGE", 9999) == set()
    aware.ask("CLUSTER", "SLOTS")
    assert listed(admin, "LOCAL", "NAME", "worker") == listed(aware, "NAME", "worker") == {ids[0]}
    assert aware.ask("CLIENT", "KILL", "ID", ids[1]) == 0
    assert "does not exist" in admin.ask("CLIENT", "TRACKING", "ON", "REDIRECT", ids[1])
    for first in (("PING",), ("SET", "k", 1)):
        for words in (("MULTI",), first, ("CLIENT", "LIST"), ("CLIENT", "LIST", "LOCAL")):
            admin.ask(*words)
        _, refusal, own = admin.ask("EXEC")
        assert "outside MULTI" in refusal and b" name=worker " in own

    workers[1].send(command("BLPOP", "jobs", 0))
    until(lambda: admin.ask("CLIENT", "UNBLOCK", ids[1], "ERROR") == 1, "the worker to block")
    assert workers[1].reply().startswith("UNBLOCKED")
    victims = [node.wire() for node in cluster.nodes]
    doomed = [victim.ask("CLIENT", "ID") for victim in victims]
    assert admin.ask("CLIENT", "KILL", "ID", *doomed, "NAME", "other") == 0
    assert admin.ask("CLIENT", "KILL", "ID", *doomed) == 3 and all(victim.is_closed() for victim in victims)

    # The list of one node exceeds 1 MiB.
    crowd = [cluster.nodes[1].wire() for _ in range(320)]
    for wire in crowd:
        wire.send(command("CLIENT", "SETNAME", "n" * 1024) + command("CLIENT", "SETINFO", "LIB-NAME", "l" * 1024) +
                  command("CLIENT", "SETINFO", "LIB-VER", "v" * 1024))
    assert {wire.reply() for wire in crowd for _ in range(3)} == {"OK"}
    assert len(listed(admin, "LIB-VER", "v" * 1024)) == len(crowd)
    for wire in crowd:
        wire.close()
    until(lambda: not listed(admin, "LIB-VER", "v" * 1024), "the second node to be idle again")

    cluster.pause(2)
    other = cluster.nodes[0].wire()
    other.send(command("CLIENT", "KILL", "ID", ids[2]))
    assert admin.ask("CLIENT", "LIST").startswith("TRYAGAIN cannot list the clients of node-3")
    assert other.reply().startswith("UNCERTAIN no reply from node-3")
    cluster.kill(2)
    until(lambda: isinstance(admin.ask("CLIENT", "LIST"), bytes), "the link to close")
    assert listed(admin, "NAME", "worker") == set(ids[:2])


def test_client_capa(scene):
    node = scene.node()
    with node.wire() as wire, node.wire() as other:
        assert wire.ask("CLIENT", "CAPA", "unknown") == "OK" and b" capa= " in wire.ask("CLIENT", "INFO")
        assert wire.ask("CLIENT", "CAPA", "unknown", "REDIRECT") == "OK" and b" capa=r " in wire.ask("CLIENT", "INFO")
        for word, listed in (("CAPA", wire), ("NOT-CAPA", other)):
            found = other.ask("CLIENT", "LIST", word, "r").splitlines()
            assert [line.split()[0] for line in found] == [b"id=%d" % listed.ask("CLIENT", "ID")]
        assert wire.ask("CLIENT", "LIST", "CAPA", "x").startswith("ERR Unknown capa")


def test_the_address_survives_a_reset(scene):
    directory = scene.directory / "audit"
    node = scene.node(audit__dir=directory)
    with node.wire() as wire:
        assert wire.ask("PING") == "PONG"
        address = "%s:%d" % wire.socket.getsockname()
        # The node is stopped, so that it finds both the command and the reset when it continues.
        node.pause()
        try:
            os.waitid(os.P_PID, node.process.pid, os.WSTOPPED)
            wire.send(command("FLUSHALL"))
            wire.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            wire.close()
        finally:
            node.resume()

    def flushes():
        return [line for line in lines(directory) if "flushall" in line["what"].lower()]
    until(flushes, "the audit record")
    assert {line["from"] for line in flushes()} == {address}


@pytest.mark.needs_wal
def test_a_connection_sees_its_own_metadata_writes(scene):
    cluster = Cluster(scene, cluster__groups=4)
    for node in cluster.start_all().calm().nodes:
        with node.wire() as wire:
            until(lambda: wire.ask("DELEX", "k") == 0, "the newest protocol to be active")
            for _ in range(5):
                assert wire.ask("FUNCTION", "LOAD", LIBRARY) == b"library"
                assert wire.ask("FUNCTION", "STATS")[3][1][1::2] == [1, 1]
                assert wire.ask("FUNCTION", "FLUSH") == "OK"
                assert wire.ask("FUNCTION", "STATS")[3][1][1::2] == [0, 0] and wire.ask("FUNCTION", "LIST") == []
                assert wire.ask("FUNCTION", "LOAD", LIBRARY) == b"library" and wire.ask("FUNCTION", "FLUSH") == "OK"
                wire.send(command("MULTI") + command("FUNCTION", "STATS") + command("EXEC"))
                assert [wire.reply() for _ in range(3)][2][0][3][1][1::2] == [0, 0]
                sha = wire.ask("SCRIPT", "LOAD", "return 1")
                assert wire.ask("SCRIPT", "EXISTS", sha) == [1]
                assert wire.ask("SCRIPT", "FLUSH") == "OK" and wire.ask("SCRIPT", "EXISTS", sha) == [0]
                assert wire.ask("ACL", "SETUSER", "anna") == "OK" and b"anna" in wire.ask("ACL", "USERS")
                assert wire.ask("ACL", "DELUSER", "anna") == 1 and wire.ask("ACL", "GETUSER", "anna") is None
            assert [wire.ask(*words) for words in (["MULTI"], ["SET", "k", 1], ["FUNCTION", "STATS"])][2] == "QUEUED"
            assert wire.ask("EXEC")[1][3][1][1::2] == [0, 0] and wire.ask("DEL", "k") == 1


@pytest.mark.slow
@pytest.mark.pause_points
def test_commands_stay_in_order_when_a_thread_polls_twice(scene, pauses):
    """libuv polls again without ending its iteration if it gets 1,024 events. Small reads wait for that end."""
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    node = scene.node(env=pauses.env, server__threads=1, storage__expire_interval="1min")
    *others, client, script = wires = [node.wire() for _ in range(1024)]
    scene.cleanups.append(lambda: [wire.close() for wire in wires])
    assert all(wire.ask("PING") == "PONG" for wire in wires)
    full_buffer = "x" * (64 << 10)  # A read that fills the buffer is served at once.
    with pauses.at("pause-script-after-log"):
        node.pause()
        for wire in others:
            wire.send(command("PING"))
        client.send(command("RPUSH", "list", "first"))
        script.send(command("EVAL", "redis.log(redis.LOG_DEBUG, '')", 0) + command("ECHO", full_buffer))
        node.resume()
        pauses.wait("pause-script-after-log")
        client.send(command("RPUSH", "list", "second") + command("ECHO", full_buffer))
    assert [client.reply(), client.reply(), client.reply()] == [1, 2, full_buffer.encode()]
    assert client.ask("LRANGE", "list", 0, -1) == [b"first", b"second"]
