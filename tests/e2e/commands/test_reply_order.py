"""This suite tests that a client receives the same bytes whether or not its writes go through the WAL.

Random pipelines are sent to three nodes. The in-memory node replies to each command immediately. On the persistent
nodes (sync = always and sync = interval), replies to writes are deferred, reads may be queued with the writes, and all
other commands are held back. Each node receives the bytes in chunks of different random sizes. Commands whose replies
depend on time, randomness or the individual node are excluded.

A failure prints its seed. LOOMCACHE_SEED=N runs only that seed, and LOOMCACHE_PIPELINES sets the number of pipelines.
"""
import os
import random
import socket
import struct
import threading

import pytest

from kit import where
from kit.durable import Durable
from kit.keyspace_dump import pictures
from kit.until import until
from kit.wire import Refused, command

pytestmark = pytest.mark.races

N_PIPELINES, LONG_PIPELINES, N_CLIENTS = 150, 3000, 4
FAR = 4_000_000_000_000
BIG = 1 << 20


class Script:
    """A Script holds the bytes that one client sends, and the way in which its connection ends."""

    def __init__(self, seed, name="", alone=True):
        self.random = random.Random(seed)
        self.name, self.alone, self.depth, self.n_big = name, alone, 0, 0
        self.said = []  # The commands are kept for failure messages.
        self.pieces = []
        if name:
            self.add("SELECT", self.random.randrange(2))
        for _ in range(self.random.choice((3, 10, 40, 120))):
            self.one()
        self.half_close = self.end()
        self.bytes = b"".join(self.pieces)

    def add(self, *words):
        self.said.append(" ".join(str(word)[:40] for word in words))
        self.pieces.append(command(*words))

    def raw(self, data):
        self.said.append(repr(data[:60]))
        self.pieces.append(data)

    # --- command generators ---

    def key(self):
        return f"{self.name}k{self.random.randrange(8)}"

    def value(self):
        if self.random.random() < 0.02 and self.n_big < 3:
            self.n_big += 1
            return bytes([97 + self.random.randrange(26)]) * (BIG + self.random.randrange(3))
        if self.random.random() < 0.1:
            return b"v" * self.random.choice((0, 39, 40, 41, 4095, 4097, 16384, 70000))
        return self.random.choice(("1", "text", "-7", "9223372036854775807", "x" * self.random.randrange(60)))

    def writes(self):
        k, v, r = self.key, self.value, self.random
        return r.choice((
            lambda: ("SET", k(), v()), lambda: ("SET", k(), v(), "GET"), lambda: ("SET", k(), v(), "NX"),
            lambda: ("SET", k(), v(), "PXAT", FAR + r.randrange(5)), lambda: ("MSET", k(), v(), k(), v(), k(), v()),
            lambda: ("MSETNX", k(), v(), k(), v()), lambda: ("INCR", k()), lambda: ("INCRBY", k(), 10),
            lambda: ("DEL", k(), k()), lambda: ("DEL", k()), lambda: ("APPEND", k(), "tail"),
            lambda: ("GETDEL", k()), lambda: ("RENAME", k(), k()), lambda: ("COPY", k(), k(), "REPLACE"),
            lambda: ("SETRANGE", k(), r.randrange(50), "range"), lambda: ("SETBIT", k(), r.randrange(99), 1),
            lambda: ("PEXPIREAT", k(), FAR), lambda: ("PERSIST", k()), lambda: ("GETEX", k(), "PXAT", FAR + 9),
            lambda: ("BITOP", "NOT", k(), k()), lambda: ("SET", k()), lambda: ("MSET", k(), v(), k()),
            lambda: ("SET", k(), v(), "BAD"), lambda: ("INCRBY", k(), "text"), lambda: ("SET", "k" * 65536, "1"),
            lambda: ("DEL", k(), "k" * 65536), lambda: ("MOVE", k(), r.randrange(2)), lambda: ("SETNX", k(), v()),
        ))()

    def reads(self):
        k, r = self.key, self.random
        return r.choice((
            lambda: ("GET", k()), lambda: ("GET", k()), lambda: ("MGET", k(), k(), k()), lambda: ("EXISTS", k(), k()),
            lambda: ("STRLEN", k()), lambda: ("TYPE", k()), lambda: ("GETRANGE", k(), 2, 8),
            lambda: ("PEXPIRETIME", k()), lambda: ("BITCOUNT", k()), lambda: ("GET",), lambda: ("GET", k(), k()),
            lambda: ("GETBIT", k(), "x"), lambda: ("MGET", k()), lambda: ("LCS", k(), k(), "LEN"),
            lambda: ("OBJECT", "ENCODING", k()), lambda: ("OBJECT", "NOSUCH", k()), lambda: ("GET", "k" * 65536),
            lambda: ("TOUCH", k(), k()),
        ))()

    def asides(self):
        r = self.random
        return r.choice((
            lambda: ("PING",), lambda: ("PING", "hello"), lambda: ("ECHO", "x" * r.randrange(100)),
            lambda: ("SELECT", r.randrange(2)), lambda: ("SELECT", 99), lambda: ("NOSUCH", "a", "b"),
            lambda: ("PING", "a", "b"), lambda: ("CLIENT", "SETNAME", "me"), lambda: ("CLIENT", "GETNAME"),
            lambda: ("CLIENT", "NOSUCH"), lambda: ("CLIENT", "NO-TOUCH", "ON"), lambda: ("EXEC",),
            lambda: ("DISCARD",), lambda: ("UNWATCH",), lambda: ("WATCH", self.key(), self.key()),
            lambda: ("COMMAND", "GETKEYS", "MSET", "a", 1, "b", 2), lambda: ("AUTH", "a", "b", "c"),
        ))()

    def switches(self):
        r = self.random
        return r.choice((
            lambda: ("CLIENT", "REPLY", "SKIP"), lambda: ("CLIENT", "REPLY", "OFF"), lambda: ("CLIENT", "REPLY", "ON"),
            lambda: ("CLIENT", "REPLY", "ON"), lambda: ("CLIENT", "REPLY", "NOSUCH"), lambda: ("RESET",),
            lambda: ("HELLO", 9), lambda: ("HELLO", "x"),
        ))()

    def whole(self):
        """Returns a command that reads or changes a whole database, and so would interfere with other clients."""
        return self.random.choice((("DBSIZE",), ("FLUSHDB",), ("SWAPDB", 0, 1), ("FLUSHALL",), ("DBSIZE",)))

    def transaction(self):
        r = self.random
        if r.random() < 0.4:
            self.add("WATCH", self.key(), self.key())
            if r.random() < 0.5:
                self.add(*self.writes())
        self.add("MULTI")
        for _ in range(r.randrange(6)):
            kind = r.random()
            self.add(*(self.writes() if kind < 0.5 else self.reads() if kind < 0.7 else
                       self.switches() if kind < 0.76 else self.asides()))
        self.add(r.choice(("EXEC", "EXEC", "EXEC", "EXEC", "DISCARD")))

    def one(self):
        kind = self.random.random()
        if kind < 0.4:
            self.add(*self.writes())
        elif kind < 0.65:
            self.add(*self.reads())
        elif kind < 0.78:
            self.add(*self.asides())
        elif kind < 0.83:
            self.add(*self.switches())
        elif kind < 0.86 and self.alone:
            self.add(*self.whole())
        elif kind < 0.88:
            self.raw(self.random.choice((b"PING\r\n", b"GET " + self.key().encode() + b"\r\n", b"\r\n", b"*0\r\n",
                                         b"SET " + self.key().encode() + b" inline\r\n", b"*-1\r\n")))
        elif kind < 0.97:
            self.transaction()
        elif kind < 0.98:
            self.add("CLIENT", "REPLY", "SKIP")  # The reply to HELLO differs between nodes.
            self.add("HELLO", self.random.choice((2, 3)))
        else:
            self.add("CLIENT", "REPLY", "ON")

    def end(self):
        """Chooses how the connection ends. Returns True if the client shuts down its sending side."""
        how = self.random.random()
        if how < 0.4:
            return True
        if how < 0.6:
            self.add("QUIT")
        elif how < 0.7:
            self.raw(command("QUIT") + command("SET", self.key(), "after QUIT") + command("PING"))
        else:
            self.raw(self.random.choice((b"*x\r\n", b"*1\r\n$-5\r\n", b"*1\r\n+GET\r\n", b"*2\r\n$3\r\nGET\r\n$x\r\n",
                                         b"SET a \"unbalanced\r\n", b"*1\r\n$3\r\nGETxx", b"*99999999999\r\n")))
        return False


def talk(port, script, chunks):
    """Sends the script and reads during or after sending. Returns all bytes received until the node closes."""
    with socket.create_connection(("127.0.0.1", port), 20) as sock:
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        problem = []

        def send():
            try:
                at = 0
                while at < len(script.bytes):
                    size = chunks.choice((1, 7, 100, 1000, 20000, 300000)) * chunks.randrange(1, 5)
                    size = max(size, len(script.bytes) // 300)
                    sock.sendall(script.bytes[at:at + size])
                    at += size
                if script.half_close:
                    sock.shutdown(socket.SHUT_WR)
            except OSError as error:  # The node need not accept the bytes after QUIT.
                problem.append(error)
        thread = threading.Thread(target=send, daemon=True)
        thread.start()
        if chunks.random() < 0.3:
            thread.join(20)
        got = []
        while True:
            try:
                data = sock.recv(1 << 18)
            except ConnectionResetError:
                break
            if not data:
                break
            got.append(data)
        thread.join(20)
        return b"".join(got)


def at_once(jobs):
    """Runs each function on its own thread and returns the results."""
    results = [None] * len(jobs)

    def run(i):
        try:
            results[i] = jobs[i]()
        except OSError as error:
            results[i] = f"{type(error).__name__}: {error}".encode()
    threads = [threading.Thread(target=run, args=(i,), daemon=True) for i in range(len(jobs))]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    return results


def compare(seed, script, names, streams):
    for name, stream in zip(names[1:], streams[1:]):
        if stream == streams[0]:
            continue
        same = len(os.path.commonprefix([stream, streams[0]]))
        at = max(0, same - 60)
        raise AssertionError(
            f"seed {seed}: {name} differs at byte {same} of {len(streams[0])}: {stream[at:same + 100]!r} instead of "
            f"{streams[0][at:same + 100]!r}; {len(script.said)} commands: "
            + " | ".join(script.said)[:6000])


def open_nodes(scene):
    nodes = {"volatile": scene.node()}
    for sync in ("always", "interval"):
        durable = Durable(scene, directory=scene.directory / sync, persistence__sync=sync,
                          persistence__segment_size="8MiB")
        nodes[sync] = durable.start()
    return nodes


def seeds(default):
    given = os.environ.get("LOOMCACHE_SEED")
    n = int(os.environ.get("LOOMCACHE_PIPELINES", default // 4 if where.sanitized() else default))
    return [int(given)] if given else range(n)


def one_after_the_other(scene, n):
    nodes = open_nodes(scene)
    ports = [node.port for node in nodes.values()]
    for seed in seeds(n):
        script = Script(seed)
        streams = at_once([lambda p=port, i=i: talk(p, script, random.Random(seed * 10 + i))
                           for i, port in enumerate(ports)])
        compare(seed, script, list(nodes), streams)


def several_at_a_time(scene, n):
    """Runs concurrent clients that share the node, its threads and its WAL, but no keys."""
    nodes = open_nodes(scene)
    ports = [node.port for node in nodes.values()]
    for seed in seeds(n // N_CLIENTS):
        scripts = [Script(1_000_000 + seed * N_CLIENTS + i, name=f"client{i}:", alone=False) for i in range(N_CLIENTS)]
        streams = at_once([lambda p=port, s=script, i=i: talk(p, s, random.Random(seed * 10 + i))
                           for i, port in enumerate(ports) for script in scripts])
        for i, script in enumerate(scripts):
            compare(seed, script, list(nodes), streams[i::N_CLIENTS])


@pytest.mark.slow
@pytest.mark.timeout(120)
def test_one_client(scene):
    one_after_the_other(scene, N_PIPELINES)


@pytest.mark.slow
@pytest.mark.timeout(120)
def test_several_clients(scene):
    several_at_a_time(scene, N_PIPELINES)


@pytest.mark.defaults("snapshot.entries")
@pytest.mark.long
def test_one_client_long(scene):
    one_after_the_other(scene, LONG_PIPELINES)


@pytest.mark.defaults("snapshot.entries")
@pytest.mark.long
def test_several_clients_long(scene):
    several_at_a_time(scene, LONG_PIPELINES)


@pytest.mark.slow
@pytest.mark.timeout(120)
def test_deep_pipeline(scene):
    """A pipeline exceeds the limits on in-flight commands and bytes. The node resumes reading when it can."""
    nodes = open_nodes(scene)
    for commands in ([("SET", f"k{i}", i) if i % 3 else ("GET", f"k{i - 1}") for i in range(30000)],
                     [("SET", f"big{i % 40}", f"{i}".encode() * (BIG // 8)) for i in range(100)] + [("PING",)],
                     [("SET", "k", i) if i % 2 else ("PING",) for i in range(6000)]):
        script = Script(1)
        script.bytes, script.half_close, script.said = b"".join(command(*words) for words in commands), True, []
        streams = at_once([lambda p=node.port: talk(p, script, random.Random(1)) for node in nodes.values()])
        compare(0, script, list(nodes), streams)
        assert len(streams[0]) > 5 * len(commands) - 1000


def test_full_node(scene):
    """An error that is detected immediately is still sent after the preceding replies."""
    durable = Durable(scene, eviction__policy="none", storage__max_memory="2MiB")
    with durable.start().wire() as wire:
        for i in range(1000):
            if isinstance(wire.ask("SET", f"fill:{i}", "x" * 10000), Refused):
                break
        else:
            raise AssertionError("it never was full")
        for n in (1, 2, 5):
            for i in range(n):
                wire.send(command("DEL", "no") + command("SET", "more", "x" * 10000) + command("EXISTS", "no")
                          + command("SET", "more"))
            wire.send(command("ECHO", "end"))
            replies = [wire.reply() for _ in range(4 * n + 1)]
            assert [type(reply) for reply in replies] == [int, Refused, int, Refused] * n + [bytes], replies


def read_on(wire, more):
    """Reads until the connection closes, and sends `more` after each chunk for as long as sending succeeds."""
    got, quiet = bytearray(), not more
    while piece := wire.socket.recv(1 << 14):
        got += piece
        try:
            if not quiet:
                wire.send(more)
        except OSError:
            quiet = True
    return bytes(got)


def test_the_end_is_delivered(scene):
    """When the node closes a connection, the client receives all replies, even if it keeps sending."""
    n_bytes = 3 << 20
    whole = b"$%d\r\n" % n_bytes + b"x" * n_bytes + b"\r\n"
    nodes = scene.node(), Durable(scene).start()
    for node in nodes:
        with node.wire() as wire:
            assert wire.ask("SET", "big", b"x" * n_bytes) == "OK"
        for last, says in ((command("QUIT"), b"+OK\r\n"), (b"*x\r\n", b"-ERR Protocol error")):
            for more in (command("PING"), b""):
                with node.wire(receive_bytes=8192) as wire:
                    wire.send(command("GET", "big") + last)
                    if not more:
                        wire.socket.shutdown(socket.SHUT_WR)
                    got = read_on(wire, more)
                assert got.startswith(whole + says), f"{len(got)} bytes of {len(whole)}, then {got[-40:]!r}"


def vanish(port, script, chances):
    """Sends part of the script, may read some replies, and disconnects, often abruptly (RST)."""
    with socket.create_connection(("127.0.0.1", port), 20) as sock:
        if chances.random() < 0.5:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        try:
            sock.sendall(script.bytes[:chances.randrange(len(script.bytes)) + 1])
            if chances.random() < 0.5:
                sock.settimeout(0.05)  # There may be nothing to read.
                sock.recv(chances.randrange(1, 4000))
        except OSError:
            pass


def settled(wire):
    """Returns the node's keys once the in-flight commands of disconnected clients have completed."""
    found = [None, pictures(wire)]

    def same():
        assert wire.ask("SWAPDB", 14, 15) == "OK"  # This runs after the in-flight commands of every group.
        found.append(pictures(wire))
        return found[-1] == found[-2]
    until(same, "nothing to change any more")
    return found[-1]


@pytest.mark.slow
@pytest.mark.timeout(120)
def test_clients_vanish(scene):
    """Clients disconnect with commands in flight. The node keeps running, and has the same data after a restart."""
    n = seeds(N_PIPELINES * 4)[-1]
    for sync in ("always", "interval"):
        durable = Durable(scene, directory=scene.directory / sync, persistence__sync=sync,
                          persistence__segment_size="8MiB")
        port = durable.start().port
        with durable.node.wire() as killer:
            for first in range(0, n, 8):
                jobs = [lambda s=Script(2_000_000 + i), i=i: vanish(port, s, random.Random(i))
                        for i in range(first, first + 8)]
                if first % 32 == 0:
                    jobs.append(lambda: killer.ask("CLIENT", "KILL", "TYPE", "normal"))
                at_once(jobs)
                assert killer.ask("PING") == "PONG"
        with durable.node.wire() as wire:
            assert wire.ask("SET", "last", "word") == "OK"
            until(lambda: b"connected_clients:1\r\n" in wire.ask("INFO", "clients"), "the clients to be gone")
            before = settled(wire)
        durable.stop()
        with durable.start().wire() as wire:
            after = pictures(wire)
        assert after == before, [(key, str(before.get(key))[:100], str(after.get(key))[:100])
                                 for key in {**before, **after} if before.get(key) != after.get(key)]
        durable.stop()
