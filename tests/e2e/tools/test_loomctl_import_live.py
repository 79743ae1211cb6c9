"""This suite tests that loomctl import --from is exact or fails, and that --verify finds differences."""
import contextlib
import importlib
import itertools
import random
import select
import signal
import socket
import threading

import pytest

from compare_redis import TYPES
from kit import valkey
from kit.cache_cluster import balanced, cache_cluster
from kit.cluster import Cluster, lead
from kit.durable import Durable, ask_all
from kit.loomctl import ctl, run, tool
from kit.transfer import FAR_MS, do, follow, start
from kit.until import until
from kit.wire import Wire, command

LIBRARY = "#!lua name=library\nredis.register_function('f', function() return 1 end)"
SOURCES = [pytest.param(None, id="packaged", marks=pytest.mark.slow),
           *(pytest.param(name, marks=pytest.mark.long) for name in ("valkey", "redis"))]


def start_source(scene, name=None, *options):
    port = valkey.start(scene, "--repl-diskless-sync-delay", 0, *options,
                        program=name and valkey.recent(name))
    wire = Wire(port)
    scene.cleanups.append(wire.close)
    return port, wire


def caught_up(source, log):
    assert source.ask("WAIT", 1, 50000) == 1, log.read_text()


def switch(process, log, node, port):
    process.send_signal(signal.SIGINT)
    assert process.wait(90) == 0, log.read_text()
    assert "are equal" in tool("import", "--from", f"127.0.0.1:{port}", "--verify", port=node.port)


def lag_past_expiry(scene, node, name=None, meanwhile=lambda source: None, entry=None):
    """Renews keys and fields on the source, which the target receives only after their old times."""
    port, source = start_source(scene, name)
    has_fields, keys = name is not None, [f"session{i}" for i in range(40)]

    def begin(key):
        fields = [("HPEXPIRE", key, 1500, "FIELDS", 2, "user", "gone")] if has_fields else []
        return [("HSET", key, "user", 7, "cart", 3, "gone", "x" * (1 + 99 * key.endswith("0"))),
                ("PEXPIRE", key, 1500), *fields]

    def renew(key):
        return [("HSET", key, "seen", 1), ("EXPIRE", key, 1800),
                *([("HEXPIRE", key, 900, "FIELDS", 1, "user")] if has_fields else [])]
    # The source's clock cannot be stopped, so each key is renewed at once, and only the stream is delayed.
    with Relay(port) as relay:
        relay.holds_after = b"session"
        do(source, ("SET", "session", 1), *itertools.chain(*map(begin, keys[:20])))
        process, log = start(scene, (entry or node).port, "import", "--from", f"127.0.0.1:{relay.port}")
        assert relay.is_holding.wait(60), log.read_text()
        do(source, *itertools.chain(*map(begin, keys[20:]), *map(renew, keys)), ("SET", "clock", 1, "PX", 1500))
        until(lambda: source.ask("EXISTS", "clock") == 0, "the old times to pass")
        relay.release()
        until(lambda: "following" in log.read_text() or process.poll() is not None, "the initial copy")
        meanwhile(source)
        switch(process, log, node, port)
    assert node.wire().ask("HMGET", keys[-1], "user", "cart", "seen") == [b"7", b"3", b"1"]


class Relay:
    """A Relay forwards connections to a port, and can delay or cut them."""

    def __init__(self, port):
        self.to, self.listener = port, socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        self.holds_after = None  # A reply that contains these bytes waits for release().
        self.is_holding, self.is_released = threading.Event(), threading.Event()
        self.on_request = lambda data, upstream: True  # If this returns False, the client is disconnected.
        threading.Thread(target=self.accept, daemon=True).start()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.release()
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()

    def release(self):
        self.is_released.set()

    def accept(self):
        with contextlib.suppress(OSError):
            while True:
                client = self.listener.accept()[0]
                threading.Thread(target=self.serve, args=(client,), daemon=True).start()

    def serve(self, client):
        with contextlib.suppress(OSError), client, socket.create_connection(("127.0.0.1", self.to)) as upstream:
            while ready := select.select([client, upstream], [], [])[0]:
                data = ready[0].recv(1 << 20)
                if not data or (ready[0] is client and not self.on_request(data, upstream)):
                    return
                if ready[0] is upstream and self.holds_after is not None and self.holds_after in data:
                    self.is_holding.set()
                    self.is_released.wait()
                (upstream if ready[0] is client else client).sendall(data)


def mixed_writes(source, n=300, renamed="y"):
    do(source, *(words for i in range(n) for words in (("INCR", f"n{i % 50}"), ("RPUSH", "order", i))),
       ("MSET", "a", 1, "b", 2, "c", 3), ("DEL", "a", "b"), ("SELECT", 1), ("RPUSH", "x", 1), ("RENAME", "x", renamed),
       ("MULTI",), ("SET", "t", 1, "EX", 1000), ("SELECT", 0), ("INCR", "n1"), ("INCR", "n2"), ("EXEC",))


@pytest.mark.parametrize("name", SOURCES)
def test_a_lag_loses_nothing(scene, name):
    lag_past_expiry(scene, scene.node(), name)


@pytest.mark.elections
@pytest.mark.parametrize("groups, name", [pytest.param(4, None, marks=pytest.mark.slow),
                                          pytest.param(1, "valkey", marks=pytest.mark.long)])
def test_a_failover_of_the_target(scene, groups, name):
    cluster = Cluster(scene, cluster__groups=groups, database_DOT_1__sharded="false").start_all().calm()
    survivor = cluster.nodes[0]

    def fail(source):
        do(source, ("SELECT", 2), ("SET", "flushed", 1), ("FLUSHDB",), ("SELECT", 0), ("FUNCTION", "LOAD", LIBRARY))
        for step in lambda: lead(cluster, 2), lambda: lead(cluster, 1), lambda: cluster.kill(1):
            mixed_writes(source)
            step()
        mixed_writes(source)
    lag_past_expiry(scene, survivor, name, fail, entry=cluster.nodes[1])


@pytest.mark.long
@pytest.mark.elections
def test_cache_mode(scene):
    cluster = cache_cluster(scene).start_all()
    balanced(cluster)
    lag_past_expiry(scene, cluster.nodes[0], "redis", lambda source: mixed_writes(source, renamed="{x}y"))
    port, source = start_source(scene)
    process, log = follow(scene, cluster.ports[0], port, "--yes")
    mixed_writes(source)
    assert process.wait(90) == 1 and 'RENAME "x" in database 1' in log.read_text(), log.read_text()
    process, log = follow(scene, cluster.ports[0], port, "--yes")
    cluster.kill(2)
    balanced(cluster)
    process.send_signal(signal.SIGINT)
    assert process.wait(90) == 1 and "the target has lost imported keys" in log.read_text(), log.read_text()


@pytest.mark.slow
def test_broken_connections(scene):
    (port, source), durable = start_source(scene, None, "--repl-backlog-size", "16kb"), Durable(scene)
    node, delayed = durable.start(), []
    faults = [(b"RESTORE", "lose"), (b"RPUSH", "lose"), (b"RPUSH", "run"), (b"RPUSH", "delay"), (b"PEXPIREAT", "lose")]

    def on_request(data, upstream):
        if delayed and b"RPUSH" in data:  # The old transaction arrives just before its repetition.
            with delayed[0][0] as old:
                old.sendall(delayed.pop()[1])
                old.recv(1)
        if not faults or faults[0][0] not in data:
            return True
        fault = faults.pop(0)[1]
        if fault == "run":
            upstream.sendall(data)
            upstream.recv(1)
        if fault == "delay":
            delayed.append((upstream.dup(), data))
        return False
    do(source, ("SET", "copied", 1, "EX", 1000))
    with Relay(node.port) as relay:
        relay.on_request = on_request
        process, log = follow(scene, relay.port, port)
        for _ in range(3):
            mixed_writes(source, 5)
            do(source, ("CLIENT", "KILL", "TYPE", "replica"), ("INCR", "n1"))
            caught_up(source, log)
        switch(process, log, node, port)
    assert not faults and not delayed and "reconnecting to the source" in log.read_text()
    process, log = follow(scene, node.port, port, "--yes")
    process.send_signal(signal.SIGSTOP)
    do(source, ("CLIENT", "KILL", "TYPE", "replica"), *[("SET", "large", "x" * 20000)] * 20)
    process.send_signal(signal.SIGCONT)
    assert process.wait(60) == 1 and "repl-backlog-size" in log.read_text(), log.read_text()
    assert node.wire().ask("PEXPIRETIME", "copied") == source.ask("PEXPIRETIME", "copied")


@pytest.mark.slow
def test_the_connection_that_asks_for_the_offset(scene):
    (port, source), node = start_source(scene, None, "--repl-backlog-size", "16kb"), scene.node()
    with Relay(port) as relay:  # The source closes an idle connection while the stream is far behind.
        process, log = follow(scene, node.port, relay.port)
        relay.holds_after = b"large"
        do(source, *[("SET", "large", "x" * 20000)] * 20, ("CLIENT", "KILL", "TYPE", "normal"))
        process.send_signal(signal.SIGINT)
        until(lambda: len(source.ask("CLIENT", "LIST", "TYPE", "normal").splitlines()) > 1 or process.poll(),
              "a new connection")
        relay.release()
        assert process.wait(60) == 0 and "reconnecting" not in log.read_text(), log.read_text()
    with Relay(port) as relay:  # The source starts another history, in which its offset is lower.
        process, log = follow(scene, node.port, relay.port, "--yes")
        relay.holds_after = b"late"
        do(source, ("SET", "late", 1))
        assert relay.is_holding.wait(60)
        do(source, ("REPLICAOF", "127.0.0.1", start_source(scene, None, "--dbfilename", "other.rdb")[0]))
        until(lambda: b"master_link_status:up" in source.ask("INFO", "replication"), "the other history")
        process.send_signal(signal.SIGINT)
        assert process.wait(60) == 1 and "cannot resume" in log.read_text(), log.read_text()


@pytest.mark.long
def test_a_failover_of_the_source(scene):
    (port, source), node = start_source(scene), scene.node()
    new_port, replica = start_source(scene, None, "--replicaof", "127.0.0.1", port, "--dbfilename", "replica.rdb")
    until(lambda: b"master_link_status:up" in replica.ask("INFO", "replication"), "the replica")
    do(source, ("CONFIG", "SET", "repl-ping-replica-period", 3600))
    with Relay(port) as relay:
        process, log = follow(scene, node.port, relay.port)
        mixed_writes(source)
        assert source.ask("WAIT", 2, 50000) == 2
        do(replica, ("REPLICAOF", "NO", "ONE"))
        relay.to = new_port
        for server in source, replica:  # The second time, the import must use the new replication ID.
            do(server, ("CLIENT", "KILL", "TYPE", "replica"))
            mixed_writes(replica)
            caught_up(replica, log)
        switch(process, log, node, new_port)


@pytest.mark.slow
def test_a_killed_import_and_a_lost_target_are_noticed(scene):
    (port, source), node = start_source(scene), scene.node()
    do(source, ("SET", "key", 1, "PXAT", FAR_MS))
    process, log = follow(scene, node.port, port)
    process.kill()
    process.wait()
    assert "--finish" in ctl(node, "doctor")[0]
    assert "--finish" in ctl(node, "import", "--from", f"127.0.0.1:{port}", "--verify", code=1)[1]
    assert "--finish" in ctl(node, "export", scene.directory / "held.rdb", code=1)[1]
    ctl(node, "import", "--finish")
    assert "1 keys compared" in ctl(node, "import", "--from", f"127.0.0.1:{port}", "--verify")[0]
    process, log = follow(scene, node.port, port, "--yes")
    do(node.wire(), ("FLUSHALL",))
    do(source, ("INCR", "key"))
    assert process.wait(60) == 1 and "the target has lost imported keys" in log.read_text(), log.read_text()
    process, log = follow(scene, node.port, port, "--evict")
    do(node.wire(), ("FLUSHALL",))
    process.send_signal(signal.SIGINT)
    assert process.wait(60) == 1 and "without evicting any" in log.read_text(), log.read_text()


def test_an_interrupted_replay_claims_no_cleanup(scene):
    node, file = scene.node(), scene.directory / "appendonly.aof"
    file.write_bytes(command("INCR", "n") * 5000)
    with Relay(node.port) as relay:
        relay.holds_after = b"QUEUED"
        process, log = start(scene, relay.port, "import", file)
        assert relay.is_holding.wait(60), log.read_text()
        process.send_signal(signal.SIGINT)
        relay.release()
        assert process.wait(60) == 1 and "interrupted" in log.read_text() and "removed" not in log.read_text()
    assert node.wire().ask("KEYS", "*") == [b"n"]


STREAM = [*(f"XADD K {i}-1 f v" for i in range(1, 151)), "XGROUP CREATE K a 0", "XGROUP CREATE K g 0",
          "XREADGROUP GROUP g c COUNT 140 STREAMS K >"]
MANY = " ".join(f"{i} m{i}" for i in range(400))
# Each row has the commands for both sides, a command for the target, and words of the expected report.
DIFFERENCES = [
    (["SET K 1"], "DEL K", "target lacks it"), ([], "SET K 1", "source lacks it"),
    (["SADD K 1"], "SET K 1", "its type is set"),
    ([f"SET K 1 PXAT {FAR_MS}"], f"PEXPIREAT K {FAR_MS + 1}", "PEXPIRETIME"),
    (["SETRANGE K 65535 x"], "APPEND K y", "values differ"), ([f"PFADD K {MANY}"], "PFADD K more", "values differ"),
    ([f"RPUSH K {MANY}"], "RPUSH K x", "index 800"), ([f"ZADD K {MANY}"], "ZINCRBY K 0.1 m250", "index 250"),
    ([f"SADD K {MANY}"], "SREM K m7", 'member "m7"'), ([f"SADD K {MANY}"], "SADD K x", "additional members"),
    ([f"HSET K {MANY}"], "HSET K 7 x", 'field "7"'), ([f"HSET K {MANY}"], "HSET K x x", 'source lacks the field "x"'),
    (["HSET K a 1"], "HEXPIRE K 1000 FIELDS 1 a", "expiry times of the field"), (["HSET K a 1"], "DEL K", "lacks it"),
    (STREAM, "XDEL K 145-1", "entries differ"), (STREAM, "XSETID K 999-9", "last-generated-id"),
    (STREAM, "XGROUP SETID K g 3", "last-delivered-id"), (STREAM, "XACK K g 130-1", "pending entries"),
    (STREAM, "XCLAIM K g d 0 7-1", "pending entries")]


@pytest.mark.slow
def test_verify_names_the_differences(scene):
    (port, source), node = start_source(scene, None, "--databases", 17), scene.node()
    target, verify = node.wire(), ("import", "--from", f"127.0.0.1:{port}", "--verify")

    def commands(lines, i):
        return [[f"key{i}" if word == "K" else word for word in line.split()] for line in lines]
    for wire in source, target:
        do(wire, ("FUNCTION", "LOAD", LIBRARY), ("SELECT", 9), ("PFADD", "dense", 1, 2, 3),
           *(words for i, row in enumerate(DIFFERENCES) for words in commands(row[0], i)))
    do(source, ("PFDEBUG", "TODENSE", "dense"))
    assert f"{len(DIFFERENCES)} keys compared" in ctl(node, *verify)[0]
    do(target, *(commands([row[1]], i)[0] for i, row in enumerate(DIFFERENCES)), ("FUNCTION", "FLUSH"))
    do(source, ("SELECT", 16), ("SET", "beyond", 1))
    done = run(*verify, port=node.port)
    assert done.returncode == 1 and f"{len(DIFFERENCES) + 2} differences" in done.stderr, done
    found = dict(line.split(": ", 1) for line in done.stdout.splitlines())
    assert len(found) == 20 and found['library "library"'] == found["database 16"] == "the target lacks it"
    for i, (_, change, words) in enumerate(DIFFERENCES):
        assert words in found.get(f'database 9, key "key{i}"', words * (change == "SET K 1")), (change, found)
    assert "start Redis" in ctl(node, "import", "dump.rdb", "--verify", code=2)[1]


# These commands have no generator, or times that pass during the test. A source refuses those that it lacks.
OTHERS = """SET K 1 PX 3
SET K 2 EX 900 GET|SETEX K 900 3|GETEX K PX 2|GETEX K PERSIST|PEXPIRE K 4|EXPIRE K 800 GT|INCR K
MSETEX 2 K 1 K 2 NX EX 700|MSETEX 1 K 5 KEEPTTL|DELEX K IFEQ 1|DELIFEQ K 2|INCREX K BYINT 2 EX 600|INCREX K BYFLOAT 1.5
BITOP DIFF K K K|BITOP ONE K K K|MOVE K 1|COPY K K DB 1 REPLACE|SWAPDB 0 1|HSETEX H PX 2 FIELDS 2 a 1 b 2|HINCRBY H a 1
HSETEX H FIELDS 1 a 3 EX 500|HSETEX H FXX KEEPTTL FIELDS 1 b 4|HPEXPIRE H 3 FIELDS 1 c|HEXPIRE H 400 FIELDS 2 a c LT
HGETEX H EX 300 FIELDS 2 b c|HSETNX H c 5|HINCRBYFLOAT H b 0.5|HPERSIST H FIELDS 1 a|XADD X MAXLEN ~ 3 LIMIT 200 * a 1
XADD X IDMPAUTO p * a 2|XADD X ACKED MAXLEN 4 * a 3|XTRIM X MAXLEN 6 DELREF|XTRIM X MINID ~ 5 LIMIT 1 KEEPREF
XGROUP CREATE X g 0 MKSTREAM|XREADGROUP GROUP g c COUNT 2 STREAMS X >|XREADGROUP GROUP g d CLAIM 0 STREAMS X >
XCFGSET X IDMP-MAXSIZE 9""".replace("\n", "|").split("|")


def random_commands(seed, version, n_rounds):
    """Yields lists of commands. Each ends with copies of its keys, so that later commands cannot hide a difference."""
    generators = [importlib.import_module(f"generators.{name}").Generator(seed, version) for name in TYPES]
    r, others = random.Random(seed), {"K": ["o1", "o2", "o3"], "H": ["oh"], "X": ["ox"]}
    for i in range(n_rounds):
        for words in generators:
            made = [words.command() for _ in range(40)]
            yield [*(one for some in made for one in (some if isinstance(some, tuple) else [some])),
                   *(("COPY", key, f"{key}:{i}") for key in words.KEYS)]
        yield [*([r.choice(others.get(word, [word])) for word in r.choice(OTHERS).split()] for _ in range(60)),
               *(("COPY", key, f"{key}:{i}") for keys in others.values() for key in keys)]


@pytest.mark.parametrize("name", SOURCES)
def test_random_commands(scene, name):
    port, source = start_source(scene, name, "--appendonly", "yes", "--auto-aof-rewrite-percentage", 0)
    node, replayed = scene.node(), scene.node()
    until(lambda: source.ask("DBSIZE") == 0, "the source to load")
    rounds = random_commands(1, (9, 1) if name else (8, 0), 150 if name else 8)
    for commands in itertools.islice(rounds, 30):
        ask_all(source, commands)
    process, log = follow(scene, node.port, port)
    for commands in rounds:
        ask_all(source, commands)
    switch(process, log, node, port)
    assert source.ask("WAITAOF", 1, 0, 0)[0] == 1
    tool("import", scene.directory / "appendonlydir", port=replayed.port)
    tool("import", "--from", f"127.0.0.1:{port}", "--verify", port=replayed.port)
