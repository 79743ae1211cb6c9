"""This suite tests the limits of a persistent node: large transactions, commands with many arguments, and slow replies.
"""
import socket
import threading

import pytest

from kit.durable import Durable
from kit.until import until
from kit.wire import Refused, command

MIB = 1 << 20


def raw(node, sent):
    """Sends these bytes and returns everything that the node sends until it closes the connection."""
    with socket.create_connection(("127.0.0.1", node.port), timeout=20) as sock:
        sock.sendall(sent)
        said = b""
        while piece := sock.recv(65536):
            said += piece
        return said


@pytest.mark.slow
def test_large_transaction(scene):
    """Recovery can read every transaction that a client may queue, because large arguments do not grow in the WAL."""
    durable = Durable(scene, persistence__segment_size="64MiB")
    value = "x" * (30 * MIB)
    with durable.start().wire(limit_s=300) as wire:
        assert wire.ask("MULTI") == "OK"
        for i in range(3):
            assert wire.ask("SET", f"{{k}}{i}", value) == "QUEUED"
        assert wire.ask("EXEC") == ["OK"] * 3
    with durable.restart().wire() as wire:
        assert [wire.ask("STRLEN", f"{{k}}{i}") for i in range(3)] == [30 * MIB] * 3


@pytest.mark.slow
def test_wide_command(scene):
    """A command with a very large number of arguments, within server.args_max, survives a restart."""
    durable = Durable(scene, persistence__segment_size="64MiB", server__args_max=4000000)
    n = 600000
    with durable.start().wire(limit_s=300) as wire:
        assert wire.ask("MSET", *(word for i in range(n) for word in (f"k{i}", "v"))) == "OK"
    with durable.restart().wire() as wire:
        assert wire.ask("DBSIZE") == n


def test_error_keeps_its_place(scene):
    """A protocol error is sent after the replies to the preceding commands, and those commands are all executed."""
    node = Durable(scene).start()
    for before, said in ((b"SET a 1\r\n", b"+OK\r\n"),
                         (b"SET a 1\r\nPING\r\n", b"+OK\r\n+PONG\r\n"),
                         (b"SET a 1\r\nPING\r\nINCR n\r\n", b"+OK\r\n+PONG\r\n:1\r\n")):
        got = raw(node, before + b"*x\r\n")
        assert got.startswith(said + b"-ERR Protocol error"), got
    with node.wire() as wire:
        assert wire.ask("GET", "n") == b"1"


def test_refused_exec_ends_multi(scene):
    """EXEC ends the transaction even if it is refused because the disk is full."""
    durable = Durable(scene, persistence__reserve="1TiB")
    with durable.start().wire() as wire:
        until(lambda: isinstance(wire.ask("SET", "k", "v"), Refused), "changes to be refused")
        assert wire.ask("MULTI") == "OK" and wire.ask("SET", "q", 1) == "QUEUED"
        refused = wire.ask("EXEC")
        assert isinstance(refused, Refused) and "MISCONF" in str(refused), refused
        assert wire.ask("PING") == "PONG"


def test_pipelines_beyond_the_limits(scene):
    """A pipeline far beyond the limit of in-flight commands is read incrementally, and nothing is lost."""
    durable = Durable(scene)
    n = 50000
    with durable.start().wire(limit_s=300) as wire:  # This timeout also covers sending the whole pipeline.
        sent = b"".join(command("SET", f"k{i % 1000}", "v" * 1000) for i in range(n))
        writer = threading.Thread(target=wire.send, args=(sent,))
        writer.start()
        assert [wire.reply() for _ in range(n)] == ["OK"] * n
        writer.join()
        assert wire.ask("DBSIZE") == 1000
