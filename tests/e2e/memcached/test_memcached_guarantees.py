"""This suite tests the guarantees that memcached itself lacks: replication, persistence and cluster-wide leases."""
import concurrent.futures
import contextlib
import itertools
import re
import threading

import pytest

from kit.durable import NO_SYNC, Durable, ask_all, save
from kit.loomctl import tool
from kit.memcached import DATABASE, PORT, ServerError, connect, leader_of, packet, responses_at, section
from kit.modes import cache_mode, in_memory, on, replicated, sharded, with_a_wal
from kit.tier import BACKENDS, on_disk
from kit.until import until
from kit.wire import Closed

NOT_FOUND_STATUS = 1


# ---- failovers ----

class Counter:
    """A Counter has clients that increment one item with gets and cas. Each client keeps to one node."""

    def __init__(self, cluster):
        self.cluster, self.has_ended = cluster, threading.Event()
        self.acknowledged, self.unknown = [], []  # These are the values that the clients have written.

    def increment(self, connection):
        item = connection.gets("counter")
        assert item and item.flags == 7, item
        value = b"%d" % (int(item.data) + 1)
        try:
            line = connection.request(f"cas counter 7 0 {len(value)} {item.cas}", value).line
        except (ServerError, Closed, OSError):
            self.unknown.append(value)
            raise
        assert line in (b"STORED", b"EXISTS"), line
        if line == b"STORED":
            self.acknowledged.append(value)

    def run(self, i):
        while not self.has_ended.wait(0.05):
            if node := self.cluster.nodes[i]:
                with contextlib.suppress(ServerError, Closed, OSError), connect(node) as connection:
                    while not self.has_ended.wait(0.005):
                        self.increment(connection)


@pytest.mark.elections("500ms")
@pytest.mark.parametrize("n_rounds", [pytest.param(1, marks=[pytest.mark.slow, pytest.mark.timeout(120)]),
                                      pytest.param(10, marks=pytest.mark.long)])
def test_a_cas_counter_loses_no_update(scene, n_rounds):
    cluster = replicated.start_all(scene, **PORT, **NO_SYNC).cluster
    counter = Counter(cluster)
    with connect(cluster.nodes[0]) as connection:
        assert connection.request("set counter 7 0 1", b"0").line == b"STORED"

    def advance():
        enough = len(counter.acknowledged) + 30
        until(lambda: len(counter.acknowledged) >= enough or [one.result() for one in clients if one.done()],
              "more increments", 60)
    with concurrent.futures.ThreadPoolExecutor(6) as pool:
        clients = [pool.submit(counter.run, i % 3) for i in range(6)]
        try:
            for fail, recover in [(cluster.kill, cluster.start), (cluster.pause, cluster.resume)] * n_rounds:
                advance()
                fail(leader := leader_of(cluster))
                try:
                    advance()
                finally:
                    recover(leader)
                cluster.ready()
            advance()
        finally:
            counter.has_ended.set()
        assert [one.result() for one in clients] == [None] * 6
    n_acknowledged = len(counter.acknowledged)
    assert len(set(counter.acknowledged)) == n_acknowledged, "two clients have won the same increment"
    for node in cluster.nodes:
        final = int(until(lambda node=node: item_at(node, "counter"), "the counter").data)
        assert n_acknowledged <= final <= n_acknowledged + len(counter.unknown)
        assert {b"%d" % i for i in range(1, final + 1)} <= {*counter.acknowledged, *counter.unknown}


def item_at(node, key):
    with contextlib.suppress(ServerError), connect(node) as connection:
        return connection.gets(key)


@pytest.mark.slow
@pytest.mark.elections("500ms")
def test_no_quorum_is_an_error_and_not_a_miss(scene):
    cluster = replicated.start_all(scene, **PORT, **NO_SYNC, cluster__wait="200ms").cluster
    survivor = (leader_of(cluster) + 1) % 3
    for i in {0, 1, 2} - {survivor}:
        cluster.kill(i)
    node = cluster.nodes[survivor]
    for request in ("get a", "gets a b", "gat 9 a", "mg a v", "mg a v q", "mg a N9", "md a q", "ma a q", "incr a 1",
                    "touch a 9", "delete a", "add a 0 0 1\r\n1", "ms a 1 q\r\n1", "flush_all",
                    "lru_crawler metadump all"):
        with connect(node) as connection:
            connection.send(request.encode() + b"\r\nmn\r\n")
            lines = list(iter(connection.line, b"MN"))
            assert len(lines) == 1 and lines[0].startswith(b"SERVER_ERROR "), (request, lines)
    with connect(node) as connection:
        connection.send(b"set a 0 0 1 noreply\r\n1\r\nmn\r\n")
        assert connection.is_closed()
    with connect(node) as connection:
        for name in "get", "getkq", "deleteq":
            connection.send(packet(name, b"a", opaque=1) + packet("noop", opaque=2))
            response = connection.packet()
            assert response.opaque == 1 and response.status > NOT_FOUND_STATUS, (name, response)
            assert connection.packet().opaque == 2


# ---- leases ----

def contend(connections, request):
    """Sends a request on all connections at once. Returns the winner's connection and CAS number, and the data."""
    for connection in connections:
        connection.send(f"{request} c v\r\n".encode())
    responses = [connection.text() for connection in connections]
    flags = [response.line.split()[2:] for response in responses]
    assert sorted((b"W" in one, b"Z" in one) for one in flags) \
        == [(False, True)] * (len(connections) - 1) + [(True, False)], (request, responses)
    assert len({(one[0], b"X" in one, response.data) for one, response in zip(flags, responses)}) == 1, responses
    winner = next(i for i, one in enumerate(flags) if b"W" in one)
    return connections[winner], int(flags[winner][0][1:]), responses[winner].data, b"X" in flags[winner]


@on(in_memory, slow=(replicated, sharded, cache_mode), **PORT, **NO_SYNC)
def test_one_client_wins_a_lease(start_all):
    with contextlib.ExitStack() as stack:
        nodes = itertools.cycle(start_all())
        connections = [stack.enter_context(connect(node)) for node in itertools.islice(nodes, 12)]
        for key in range(12):
            connections.append(connections.pop(0))
            for flag, old, value in ("N1000", b"", b"first"), ("R2000", b"first", b"again"), ("", b"again", b"fresh"):
                if value == b"fresh":
                    assert connections[0].request(f"md {key} I").line == b"HD"
                winner, cas, data, is_stale = contend(connections, f"mg {key} {flag}")
                assert (data, is_stale) == (old, value == b"fresh")
                assert winner.request(f"ms {key} 5 C{cas} T1000", value).line == b"HD"
                assert {one.request(f"mg {key} N1000 R30 v") for one in connections[:3]} == {(b"VA 5", value)}


@on(in_memory, with_a_wal, long=(replicated, sharded, cache_mode), **PORT, **NO_SYNC)
def test_a_plain_mg_writes_only_to_take_a_lease(start_all):
    nodes, keys = start_all(), range(20)

    def n_writes():
        return sum(int(calls) for node in nodes
                   for calls in re.findall(rb"cmdstat_mc.touch:calls=(\d+)", node.wire().ask("INFO", "commandstats")))
    reads = "".join(f"mg {key} c v k q\r\n" for key in keys).encode()
    port = nodes[0].memcached_port
    assert responses_at(port, "".join(f"ms {key} 3 q\r\nold\r\n" for key in keys).encode() + reads).count(b"VA") == 20
    assert n_writes() == 0
    # Each response keeps its position, and no later request of the pipeline overtakes the lease.
    lines = responses_at(port, b"".join(b"md %d I q\r\n" % key for key in keys[::2]) + reads + b"mg 0\r\n" +
                         b"md 1 I q\r\nmg 1 v\r\nms 1 3\r\nnew\r\nmg 1 v\r\n").splitlines()
    assert [line.split()[3:] for line in lines[:40:2]] == [[b"k%d" % key, b"X", b"W"][:3 - key % 2 * 2] for key in keys]
    assert lines[40:] == [b"HD Z X", b"VA 3 X W", b"old", b"HD", b"VA 3", b"new"]
    before = n_writes()
    assert responses_at(port, reads).count(b" Z X") == 10 and n_writes() == before > 0


def test_a_user_who_may_only_read_gets_a_stale_item_without_its_lease(scene):
    node = scene.node(**section(), protocol_DOT_memcached__user="app", users__app="on nopass %R~* +@memcached")
    with node.wire() as wire:
        ask_all(wire, [("SELECT", DATABASE), ("MC.SET", "k", "v", 0, 0), ("MC.INVALIDATE", "k", "STALE")])
    assert responses_at(node.memcached_port, b"mg k v\r\n") == b"VA 1 X\r\nv\r\n"


# ---- restarts ----

N_ITEMS = 60


def fill(node):
    """Stores items of all sizes, and changes some in every way. Key 0 is stale, and its lease has been won."""
    with connect(node) as connection:
        for i in range(N_ITEMS):
            data = b"%d" % i * (1 if i % 10 else 100_000)
            assert connection.request(f"set {i} {i * 70_000_000} {i % 2 * 100_000} {len(data)}", data).line == b"STORED"
        assert [connection.request(*request).line for request in (
            ("md 0 I",), ("incr 1 99",), ("append 2 0 0 1", b"x"), ("touch 4 200000",), ("touch 5 0",), ("delete 6",),
        )] == [b"HD", b"100", b"STORED", b"TOUCHED", b"TOUCHED", b"DELETED"]
        assert b"W" in connection.request("mg 0 c").line.split()
    return picture(node)


def picture(node):
    """Returns the data, flags, CAS number, lease and expiry time of each item."""
    with connect(node) as connection, node.wire() as wire:
        assert wire.ask("SELECT", DATABASE) == "OK"
        return [(connection.request(f"mg {i} f c v"), wire.ask("PEXPIRETIME", i)) for i in range(N_ITEMS)]


def check(node, before):
    """A client that has waited for the node can still use its CAS number, and no later item gets an old one."""
    assert picture(node) == before
    with connect(node) as connection:
        old = connection.gets("3")
        assert [connection.request(f"cas 3 1 0 1 {old.cas}", b"3").line for _ in range(2)] == [b"STORED", b"EXISTS"]
        assert [connection.request("delete 3").line, connection.request("add 3 1 0 1", b"3").line] \
            == [b"DELETED", b"STORED"]
        assert connection.gets("3").cas > old.cas
    return picture(node)


@pytest.mark.needs_wal
def test_items_survive_a_crash_a_snapshot_and_a_restore(scene):
    life = Durable(scene, persistence__sync="never", **section())
    items = fill(life.start())
    items = check(life.restart(), items)
    with life.node.wire() as wire:
        assert save(wire) == "OK"
    items = check(life.restart(), items)
    tool("backup", scene.directory / "backup", port=life.node.port)
    tool("restore", scene.directory / "backup", scene.directory / "restored")
    check(Durable(scene, scene.directory / "restored", **section()).start(), items)
    empty = scene.node(**section())
    tool("restore", scene.directory / "backup", port=empty.port)
    check(empty, items)


@pytest.mark.parametrize("backend", BACKENDS)
def test_items_survive_a_warm_restart(scene, backend):
    life = Durable(scene, **on_disk(scene.directory / backend, backend), **section(),
                   server__persistence_enabled="false")
    items = fill(life.start())
    life.stop()
    check(life.start(), items)
