"""This suite tests what a connection sees after its own commands, and what remains of it after it has gone."""
import os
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
