"""This suite tests that exceeding any limit produces a clear error and does not affect other clients."""
import contextlib
import os
import socket
import time

import pytest

from kit import where
from kit.durable import Durable
from kit.until import until
from kit.wire import Closed, Refused, Wire, command

MIB = 1 << 20
FEW_DESCRIPTORS = {"prefix": ("prlimit", "--nofile=64:64"), "server__threads": 2}  # Each thread needs several.


def healthy(wire):
    assert wire.ask("SET", "other", "fine") == "OK" and wire.ask("GET", "other") == b"fine"


def log_tails(wire, words):
    """Asserts that the server replies with an error that contains `words` and closes the connection."""
    try:
        answer = wire.reply()
    except Closed:
        raise AssertionError(f"closed without a word; expected '{words}'") from None
    assert isinstance(answer, Refused) and words in answer, f"expected '{words}', got: {answer!r}"
    assert wire.is_closed(), f"not closed after: {answer}"


def test_max_clients(scene):
    node = scene.node(server__max_clients=5)
    wires = [node.wire() for _ in range(5)]
    for wire in wires:
        healthy(wire)
    log_tails(node.wire(), "max number of clients reached")
    wires.pop().close()

    def admitted():
        with node.wire() as wire:
            try:
                return wire.ask("PING") == "PONG"
            except (Closed, OSError):
                return False
    until(admitted, "room for another client")
    assert node.metrics()["loomcache_connections_rejected_total"] >= 1
    assert wires[0].ask("CONFIG", "SET", "maxclients", 100) == "OK"
    more = [node.wire() for _ in range(50)]
    assert all(wire.ask("PING") == "PONG" for wire in more)


def test_fewer_descriptors_than_clients(scene):
    """The client limit is lowered to reserve descriptors for the node itself, and the log explains this."""
    node = scene.node(**FEW_DESCRIPTORS)
    assert "the limit on open files is 64, which allows 32 clients instead of 10000" in node.log(), node.log()
    wires = [node.wire() for _ in range(32)]
    for wire in wires:
        healthy(wire)
    log_tails(node.wire(), "max number of clients reached")
    wire = wires.pop()
    assert b"maxclients:32" in wire.ask("INFO", "clients")
    assert "open files is 64" in str(wire.ask("CONFIG", "SET", "maxclients", 100))
    assert wire.ask("CONFIG", "GET", "maxclients") == [b"maxclients", b"32"]
    assert wire.ask("CONFIG", "SET", "maxclients", 10) == "OK"
    assert b"maxclients:10" in wire.ask("INFO", "clients")


def test_many_threads_leave_descriptors_for_files(scene):
    node = scene.node(prefix=("prlimit", "--nofile=2000:2000"), server__threads=64)
    with node.wire() as wire:
        n_clients = int(wire.ask("CONFIG", "GET", "maxclients")[1])
    assert 2000 - n_clients - len(os.listdir(f"/proc/{node.process.pid}/fd")) > 200


def test_few_descriptors_and_many_threads(scene):
    node = scene.node(prefix=("prlimit", "--nofile=80:80"), server__threads=8)
    assert "which allows 12 clients" in node.log()
    for wire in [node.wire() for _ in range(12)]:
        healthy(wire)
    node = scene.node(prefix=("prlimit", "--nofile=64:64"), server__threads=8, wait=False)
    assert node.ended() == 1 and "cannot accept any client" in node.log()


def takes_all_descriptors(node):
    """Exhausts the node's file descriptors, until a client gets an error that reports this.

    It opens clients, and incomplete requests to the health port, which do not count toward the client limit.
    """
    wires, others = [], []
    for _ in range(200):
        others.append(socket.create_connection(("127.0.0.1", node.health_port), 20))
        with contextlib.suppress(ConnectionError):
            others[-1].sendall(b"GET /livez HTTP/1.1\r\nHost: x")  # A silent one is not accepted.
        wire = node.wire()
        try:
            answer = wire.ask("PING")
        except (Closed, ConnectionError):
            raise AssertionError("a client was dropped without a word") from None
        if "out of file descriptors" in str(answer):
            return wires, others
        if answer == "PONG":
            wires.append(wire)
    raise AssertionError(f"{len(wires)} clients, and still descriptors")


def run_out_of_descriptors(node, write):
    """Exhausts the node's file descriptors. write(wires) performs the clients' work during that time."""
    wires, others = takes_all_descriptors(node)
    assert len(wires) > 10, len(wires)
    began = node.cpu_s()
    for _ in range(20):
        try:
            node.wire().ask("PING")  # This may succeed, because incomplete requests time out after a few seconds.
        except (Closed, ConnectionError):
            pass
    assert node.cpu_s() - began < 1, "it spins"
    write(wires)
    for one in [*wires[5:], *others]:
        one.close()

    def recovered():
        try:
            with node.wire() as wire:
                return wire.ask("PING") == "PONG"
        except (Closed, ConnectionError):
            return False
    until(recovered, "the server to accept again")
    assert "out of file descriptors" in node.log() and node.log().count("\n") < 200
    return wires[0]


def test_out_of_descriptors(scene):
    node = scene.node(**FEW_DESCRIPTORS)
    run_out_of_descriptors(node, lambda wires: [healthy(wire) for wire in wires])


@pytest.mark.timeout(60)
def test_out_of_descriptors_with_a_log(scene):
    """Writes may have to wait when the WAL needs a new file and no descriptor is free, but the node keeps running."""
    durable = Durable(scene, **FEW_DESCRIPTORS)
    node, kept = durable.start(), {}

    def write(wires):
        for i in range(12 * 16):  # This fills twelve segments.
            key, value = f"k{i}", bytes([i]) * 100 + os.urandom(1 << 16)
            said = wires[i % len(wires)].ask("SET", key, value)
            if said == "OK":
                kept[key] = value
            else:
                assert "MISCONF" in said and "no file descriptor" in said, said
    wire = run_out_of_descriptors(node, write)
    until(lambda: wire.ask("SET", "again", "1") == "OK", "changes to be accepted")
    assert len(kept) > 16
    durable.restart(prefix=())
    with durable.node.wire() as wire:
        assert all(wire.ask("GET", key) == value for key, value in kept.items())


def test_argument_limits(scene):
    node = scene.node(server__args_max=1024, server__bulk_max="1MiB", server__query_buffer_max="2MiB")
    with node.wire() as other:
        with node.wire() as wire:
            assert wire.ask("MGET", *["k"] * 1023) == [None] * 1023
            wire.send(b"*1025\r\n")
            log_tails(wire, "Protocol error: invalid multibulk length")
        with node.wire() as wire:
            assert wire.ask("SET", "k", b"x" * MIB) == "OK"
            wire.send(b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$%d\r\n" % (MIB + 1))
            log_tails(wire, "Protocol error: invalid bulk length")
        with node.wire() as wire:
            wire.send(b"*1000\r\n$4\r\nMSET\r\n")
            try:
                for i in range(10):
                    wire.send(b"$%d\r\n%s\r\n" % (500_000, b"x" * 500_000))
            except ConnectionError:
                pass  # The server closed while the client was sending, so the reply may be lost.
            assert wire.is_closed(), "the query buffer grew beyond its limit"
        with node.wire() as wire:  # Repeat the test, but stop sending at the line that exceeds the limit.
            wire.send(b"*1000\r\n$4\r\nMSET\r\n" + (b"$500000\r\n%s\r\n" % (b"x" * 500_000)) * 4)
            wire.send(b"$500000\r\n")
            log_tails(wire, "Protocol error: command exceeds the maximum size")
        healthy(other)
    assert node.metrics()["loomcache_protocol_errors_total"] == 4


def test_inline_limit(scene):
    node = scene.node(server__inline_max="1KiB")
    with node.wire() as wire:
        wire.send(b"ECHO " + b"x" * 1000 + b"\r\n")
        assert wire.reply() == b"x" * 1000
        wire.send(b"x" * 1200)
        log_tails(wire, "Protocol error: too big inline request")


@pytest.mark.timeout(90)
def test_slow_reader(scene, is_timed):
    node = scene.node(server__output_buffer_max="4MiB", server__threads=1, storage__inline_max="1KiB")
    with node.wire() as other, node.wire(receive_bytes=4096) as slow:
        for size in (500_000, 900):  # The large value is borrowed from the store, and the small one is copied.
            assert other.ask("SET", "big", b"x" * size) == "OK"
            before = node.metrics()["loomcache_output_overruns_total"]
            with node.wire(receive_bytes=4096) as slow:
                slow.socket.settimeout(0.2)
                worst = 0
                try:
                    for _ in range(2000):
                        slow.send(command("GET", "big") * 20)
                        began = time.monotonic()
                        healthy(other)
                        worst = max(worst, time.monotonic() - began)
                        if node.process.poll() is not None or "reads too slowly" in node.log():
                            break
                except (ConnectionError, TimeoutError):
                    pass
                until(lambda: node.metrics()["loomcache_output_overruns_total"] == before + 1,
                      "the slow reader to be cut")
                assert not is_timed or worst < 5, f"another client waited {worst:.2f} s"
            healthy(other)
        until(lambda: node.metrics()["loomcache_connections"] <= 2, "the slow clients to be gone")
        assert node.metrics()["loomcache_rss_bytes"] < (900 if where.sanitized() else 120) * MIB


def test_fast_reader_is_not_cut(scene):
    """The total size of the replies may exceed the output buffer limit if the client keeps reading."""
    node = scene.node(server__output_buffer_max="4MiB")
    with node.wire() as wire:
        assert wire.ask("SET", "big", b"x" * MIB) == "OK"
        for _ in range(40):
            assert len(wire.ask("GET", "big")) == MIB


def test_idle_timeout(scene):
    node = scene.node(server__idle_timeout="1s")
    began = active = time.monotonic()
    with node.wire() as idle, node.wire() as busy:
        def keep_busy():
            nonlocal active
            now = time.monotonic()
            try:
                assert busy.ask("PING") == "PONG"
                active = now
            except (Closed, ConnectionError):  # This is correct only if the machine has stalled.
                assert time.monotonic() - active >= 0.99, "an active client was closed"
        until(lambda: keep_busy() or idle.is_over(), "the idle client to be closed")
        assert idle.is_closed() and time.monotonic() - began >= 0.99
        keep_busy()
    assert node.metrics()["loomcache_connections_idle_closed_total"] >= 1


@pytest.mark.slow
def test_half_open_http(scene):
    """An incomplete request on the health port gets status 408 and is closed. Other requests are served meanwhile."""
    node = scene.node()
    with socket.create_connection(("127.0.0.1", node.health_port), 20) as half:
        half.sendall(b"GET /health HT")
        assert node.http("/livez")[0] == 200
        answer = b""
        while piece := half.recv(4096):
            answer += piece
        assert answer.startswith(b"HTTP/1.1 408 "), answer[:100]
    crowd = [socket.create_connection(("127.0.0.1", node.health_port), 20) for _ in range(64)]
    for one in crowd:
        one.sendall(b"GET /")
    with socket.create_connection(("127.0.0.1", node.health_port), 20) as late:
        late.sendall(b"GET /livez HTTP/1.1\r\nHost: x\r\n\r\n")
        assert late.recv(100).startswith(b"HTTP/1.1 200 "), "the slowest makes way"
    for one in crowd:
        one.close()
    with socket.create_connection(("127.0.0.1", node.health_port), 20) as long_line:
        long_line.sendall(b"GET /" + b"x" * 20_000 + b" HTTP/1.1\r\n\r\n")
        assert long_line.recv(100).startswith((b"HTTP/1.1 414 ", b"HTTP/1.1 431 ", b"HTTP/1.1 400 "))


def test_out_of_memory(scene):
    node = scene.node(eviction__policy="none", storage__max_memory="4MiB", storage__partitions=1)
    with node.wire() as wire:
        n = 0
        while (answer := wire.ask("SET", f"k{n}", b"x" * 1000)) == "OK":
            n += 1
            assert n < 10_000, "the limit never came"
        assert isinstance(answer, Refused) and answer.startswith("OOM "), answer
        assert n > 3000, f"only {n} KiB of 4 MiB could be used"
        assert wire.ask("DBSIZE") == n and wire.ask("GET", "k0") == b"x" * 1000
        assert str(wire.ask("APPEND", "k1", b"y" * 100_000)).startswith("OOM ")
        assert wire.ask("STRLEN", "k1") == 1000, "a refused APPEND left something behind"
        assert wire.ask("DEL", *[f"k{i}" for i in range(100)]) == 100
        assert wire.ask("SET", "again", b"x" * 1000) == "OK"
    assert node.metrics()["loomcache_oom_total"] >= 2


def test_full_process_refuses_writes(scene):
    node = scene.node(server__process_memory_max="1MiB")
    with node.wire() as wire:
        answer = until(lambda: wire.ask("SET", "k", "v") != "OK" and wire.ask("SET", "k", "v"),
                       "the guard to refuse a write")
        assert answer.startswith("OOM "), answer
        assert wire.ask("GET", "absent") is None and wire.ask("DEL", "k") in (0, 1)
        assert "process_memory_max" in node.http("/health")[1]
        assert wire.ask("CONFIG", "SET", "server.process_memory_max", 0) == "OK"
        until(lambda: wire.ask("SET", "k", "v") == "OK", "writes to be allowed again")


def test_many_idle_clients(scene):
    node = scene.node()
    wires = [Wire(node.port) for _ in range(400)]
    until(lambda: node.metrics()["loomcache_connections"] == 400, "400 connections to be counted")
    assert all(wire.ask("PING") == "PONG" for wire in wires)
