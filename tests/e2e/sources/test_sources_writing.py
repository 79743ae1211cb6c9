"""This suite tests write-behind and write-through with a real PostgreSQL, also while nodes and the database fail."""
import random
import threading

import pytest

from kit.cluster import NOT_DONE, Cluster
from kit.durable import NO_SYNC, Durable
from kit.modes import on, replicated, sharded_on_four, with_a_wal
from kit.settle import settle
from kit.source_plugin import dead_letters
from kit.source_table import Table, total
from kit.until import until
from kit.wire import Closed, Refused

pytestmark = pytest.mark.slow


def run(wire, *lines):
    for line in lines:
        reply = wire.ask(*line.split())
        assert not isinstance(reply, Refused), (line, reply)
    return reply


def every_write_is_stored(table, nodes):
    wire = nodes[0].wire()
    table.put(n=41, kept="k", **{"{c}1": "c"})
    run(wire, "MSET t:a 1 t:b 2 plain 3", "INCR t:n", "APPEND t:a x", "SETRANGE t:b 1 y", "COPY t:{c}1 t:{c}2",
        "SET {c}3 r", "RENAME {c}3 t:{c}3", "EVAL redis.call('set',KEYS[1],'s') 1 t:s", "MULTI", "SET t:m 1",
        "INCR t:m", "EXEC", "SET t:kept x NX", "PERSIST t:kept", "HSET {h} f v")
    assert wire.ask("RENAME", "{h}", "t:{h}").startswith("WRONGTYPE") and wire.ask("EXISTS", "t:{h}", "{h}") == 1
    assert all(0 < wire.ask("TTL", key) <= 300 for key in ("t:a", "t:kept", "t:{c}3"))
    assert "value_max" in wire.ask("SETRANGE", "t:a", 1 << 20, "x") and wire.ask("GET", "t:a") == b"1x"
    settle(*nodes)
    assert table.rows() == {"a": "1x", "b": "2y", "n": "42", "kept": "k", "{c}1": "c", "{c}2": "c", "{c}3": "r",
                            "s": "s", "m": "2"}
    assert sorted(table.sql("SELECT id FROM items WHERE version = 0")) == [("kept",), ("{c}1",)]


def only_an_enabled_del_deletes(table, nodes):
    wire, before = nodes[0].wire(), table.rows()
    run(wire, "DEL t:a", "GETDEL t:b", "MGET d:a d:b d:n d:s", "EXPIRE d:a -1", "GETEX d:b PXAT 1", "PEXPIRE d:n 0",
        "FLUSHDB", "FLUSHALL", "DEL d:m", "GETDEL d:s")
    assert table.rows() == {name: value for name, value in before.items() if name not in "ms"}


def write_through_waits(table, nodes):
    wire = nodes[0].wire()
    for i in range(30):
        run(wire, *(("MULTI", f"SET d:w {i}", "EXEC") if i % 2 else (f"SET d:w {i}",)))
        assert table.rows()["w"] == str(i)
    assert wire.ask("SET", "d:w", "bad").startswith("IOERR source d has rejected the write")
    assert wire.ask("GET", "d:w") == b"29"
    run(wire, "MSET t:x bad t:y good")
    settle(*nodes)
    [letter] = dead_letters(wire)
    assert (letter["key"], letter["value"]) == (b"t:x", b"bad") and b"check constraint" in letter["error"]
    assert wire.ask("MGET", "t:x", "t:y") == [None, b"good"]


def an_outage_loses_nothing(table, nodes):
    wire, n = nodes[0].wire(), 0
    table.stop()
    before = total(nodes, "source_t_stored_rows")
    run(wire, *(f"SET t:often {i}" for i in range(100)))
    while (reply := wire.ask("SET", f"t:f{n}", "x" * 1000)) == "OK":
        n += 1
    assert reply.startswith("TRYAGAIN the backlog of source t is full") and 50 < n < 200
    assert wire.ask("TTL", f"t:f{n}") == -2
    assert "pending writes" in wire.ask("CONFIG", "SET", "database.15.policy", "lru")
    assert total(nodes, "source_t_backlog_age_ms") > 0
    run(wire, *(f"SET plain{i} {'x' * 20000}" for i in range(800)), "FLUSHALL", "DEL t:often")
    assert total(nodes, "evicted_keys") > 0 and wire.ask("MGET", "t:often", "t:f0") == [b"99", b"x" * 1000]
    table.start()
    settle(*nodes)
    rows = table.rows()
    assert (rows["often"], sum(name[0] == "f" for name in rows)) == ("99", n)
    assert total(nodes, "source_t_stored_rows") == before + n + 1 and total(nodes, "source_t_backlog_bytes") == 0


@pytest.mark.timeout(180)
@on(with_a_wal, replicated, long=[sharded_on_four], **NO_SYNC)
def test_writes(scene, start_all):
    table = Table(scene)
    nodes = start_all(storage__max_memory="8MiB", eviction__policy="fifo",
                      **table.section(write="behind", backlog_max="100KiB"),
                      **table.section("d", write="through", delete_rows="true"))
    for check in (every_write_is_stored, only_an_enabled_del_deletes, write_through_waits, an_outage_loses_nothing):
        check(table, nodes)
    nodes[0].stop()


def test_pending_writes_survive_a_restart(scene):
    table = Table(scene, gone="row")
    setup = Durable(scene, **table.section(write="behind", delete_rows="true", value_max="8MiB"))
    table.stop()
    node = setup.start()
    run(node.wire(), "SET t:saved 1", "DEL t:gone", "SAVE", "SET t:logged " + "x" * (5 << 20))
    node.kill()
    node = setup.start(source_DOT_t__write="none", source_DOT_t__delete_rows="false", source_DOT_t__store=None)
    assert "pending writes are not stored" in node.log() and "are not stored" in node.http("/health")[1]
    node.stop()
    node = setup.start()
    assert node.wire().ask("SET", "t:saved", 2) == "OK" and node.wire().ask("GET", "t:saved") == b"2"
    table.start()
    settle(node)
    assert table.rows() == {"saved": "2", "logged": "x" * (5 << 20)}


class Owner(threading.Thread):
    """An Owner is the only writer of its keys. It moves between the nodes, and checks each value that it reads."""

    def __init__(self, cluster, prefix, number):
        super().__init__(daemon=True)
        self.cluster, self.prefix, self.rng = cluster, prefix, random.Random(number)
        self.acknowledged = {f"{number}-{i}": None for i in range(20)}
        self.unknown = {name: set() for name in self.acknowledged}  # Such a write may take effect at any time.
        self.n_done, self.problem, self.is_over = 0, None, threading.Event()

    def allows(self, name, value):
        return value == self.acknowledged[name] or value in self.unknown[name]

    def write(self, wire, name, value):
        was_unknown = value in self.unknown[name]
        self.unknown[name].add(value)
        reply = wire.ask(*(("SET", self.prefix + name, value) if value else ("DEL", self.prefix + name)))
        if not was_unknown and (not isinstance(reply, Refused) or reply.startswith((*NOT_DONE, "LOADING"))):
            self.unknown[name].remove(value)
        if not isinstance(reply, Refused):
            self.acknowledged[name] = value
            self.n_done += 1

    def step(self, wire):
        name, choice = self.rng.choice(list(self.acknowledged)), self.rng.random()
        if choice < .5:
            self.write(wire, name, str(self.rng.getrandbits(60)) if choice > .05 else None)
        if self.rng.random() < .5:
            wire.ask("EXPIRE", self.prefix + name, 0)  # The read must then find the write elsewhere.
        reply = wire.ask("GET", self.prefix + name)
        if not isinstance(reply, Refused) and not self.allows(name, reply and reply.decode()):
            self.problem = f"{name} is {reply}, not {self.acknowledged[name]}"

    def run(self):
        while not self.is_over.wait(.01):
            node = self.rng.choice(self.cluster.nodes)
            try:
                if node is not None:
                    with node.wire(limit_s=2) as wire:
                        for _ in range(10):
                            self.step(wire)
            except (Closed, OSError):
                pass


def survive(scene, n_rounds, **options):
    table, rng = Table(scene), random.Random(n_rounds)
    cluster = Cluster(scene, **options,
                      **table.section(write="behind", delete_rows="true", timeout="500ms"),
                      **table.section("d", write="through", delete_rows="true", timeout="500ms")).start_all()
    owners = [Owner(cluster, prefix, i) for i, prefix in enumerate(("t:", "t:", "t:", "d:"))]
    for owner in owners:
        scene.cleanups.append(owner.is_over.set)
        owner.start()

    def go_on():
        enough = sum(owner.n_done for owner in owners) + 60
        until(lambda: sum(owner.n_done for owner in owners) >= enough, "writes to be acknowledged", 60)

    for i in range(n_rounds):
        go_on()
        leader = int(until(lambda: rng.choice(cluster.status(0)["leaders"]), "a leader")[-1]) - 1
        if i % 2 == 0:
            table.stop(crash=i % 4 == 0)
            go_on()
        (cluster.pause if i % 3 == 2 else cluster.kill)(leader)  # A paused leader delivers its writes late.
        go_on()
        if i % 2 == 0:
            table.start()
        (cluster.resume if i % 3 == 2 else cluster.start)(leader)
        cluster.ready()
    table.stop()  # The last writes are then all stored by a node that did not execute them.
    go_on()
    for owner in owners:
        owner.is_over.set()
        owner.join()
    cluster.kill(int(until(lambda: cluster.status(0)["leaders"][0], "a leader")[-1]) - 1)
    table.start()
    settle(*cluster.nodes)
    rows = table.rows()
    for owner in owners:
        assert owner.problem is None, owner.problem
        assert not [name for name in owner.acknowledged if not owner.allows(name, rows.get(name))]
    cluster.stop_all()


@pytest.mark.elections("500ms")
@pytest.mark.timeout(180)
def test_the_database_equals_the_acknowledged_writes(scene):
    survive(scene, 2)


@pytest.mark.elections("500ms")
@pytest.mark.long
@pytest.mark.timeout(900)
def test_many_failures_in_a_sharded_cluster(scene):
    survive(scene, 24, cluster__groups=4)
