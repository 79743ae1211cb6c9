"""This suite tests the limits of a persistent node: large transactions, commands with many arguments, and slow replies.
"""
import socket
import threading

from kit.durable import Durable
from kit.until import until
from kit.wire import Refused, command

MIB = 1 << 20


def raw(node, sent):
    """Everything the node says to these bytes, until it closes."""
    with socket.create_connection(("127.0.0.1", node.port), timeout=20) as sock:
        sock.sendall(sent)
        said = b""
        while piece := sock.recv(65536):
            said += piece
        return said


def test_large_transaction(scene):
    """What a client may queue, a restart can read: large arguments are no more than they were."""
    durable = Durable(scene, persistence__segment_size="64MiB")
    value = "x" * (30 * MIB)
    with durable.start().wire(limit_s=300) as wire:
        assert wire.ask("MULTI") == "OK"
        for i in range(3):
            assert wire.ask("SET", f"{{k}}{i}", value) == "QUEUED"
        assert wire.ask("EXEC") == ["OK"] * 3
    with durable.restart().wire() as wire:
        assert [wire.ask("STRLEN", f"{{k}}{i}") for i in range(3)] == [30 * MIB] * 3


def test_wide_command(scene):
    """As many arguments as server.args_max may allow."""
    durable = Durable(scene, persistence__segment_size="64MiB", server__args_max=4000000)
    n = 600000
    with durable.start().wire(limit_s=300) as wire:
        assert wire.ask("MSET", *(word for i in range(n) for word in (f"k{i}", "v"))) == "OK"
    with durable.restart().wire() as wire:
        assert wire.ask("DBSIZE") == n


def test_error_keeps_its_place(scene):
    """A protocol error comes after the answers of what was sent before it, and that is all done."""
    node = Durable(scene).start()
    for before, said in ((b"SET a 1\r\n", b"+OK\r\n"),
                         (b"SET a 1\r\nPING\r\n", b"+OK\r\n+PONG\r\n"),
                         (b"SET a 1\r\nPING\r\nINCR n\r\n", b"+OK\r\n+PONG\r\n:1\r\n")):
        got = raw(node, before + b"*x\r\n")
        assert got.startswith(said + b"-ERR Protocol error"), got
    with node.wire() as wire:
        assert wire.ask("GET", "n") == b"1"


def test_refused_exec_ends_multi(scene):
    """Also when it is refused because the disk is full, EXEC ends the transaction."""
    durable = Durable(scene, persistence__reserve="1TiB")
    with durable.start().wire() as wire:
        until(lambda: isinstance(wire.ask("SET", "k", "v"), Refused), "changes to be refused")
        assert wire.ask("MULTI") == "OK" and wire.ask("SET", "q", 1) == "QUEUED"
        refused = wire.ask("EXEC")
        assert isinstance(refused, Refused) and "MISCONF" in str(refused), refused
        assert wire.ask("PING") == "PONG"


def test_pipelines_beyond_the_limits(scene):
    """Far more than a connection may have under way: it is read as it goes, nothing is lost."""
    durable = Durable(scene)
    n = 50000
    with durable.start().wire(limit_s=300) as wire:  # it is also the limit for all of the sending
        sent = b"".join(command("SET", f"k{i % 1000}", "v" * 1000) for i in range(n))
        writer = threading.Thread(target=wire.send, args=(sent,))
        writer.start()
        assert [wire.reply() for _ in range(n)] == ["OK"] * n
        writer.join()
        assert wire.ask("DBSIZE") == 1000
