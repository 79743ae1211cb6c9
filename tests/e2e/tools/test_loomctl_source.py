"""This suite tests `loomctl source`, and how the other tools treat the state database of sources."""
import http.server
import json
import threading
import urllib.parse

import pytest

from kit.cluster import Cluster
from kit.console import Console
from kit.durable import Durable
from kit.loomctl import ctl, declined, rows
from kit.postgres import Postgres
from kit.until import until
from kit.wire import command

BINARY = b"\xff\x00\r\n"


class Request(http.server.BaseHTTPRequestHandler):
    protocol_version, wbufsize = "HTTP/1.1", -1

    def log_message(self, *_):
        pass

    def do_GET(self):
        table, name = self.server, urllib.parse.unquote_to_bytes(self.path.partition("=")[2])
        value = self.rfile.read(int(self.headers["Content-Length"])) if self.command == "PUT" else None
        version, body = table.rows.get(name, (0, None))
        if self.command == "GET":
            status = 404 if body is None else 200
        else:
            new, body = int(self.headers["LoomCache-Version"]), None
            status = table.status(value) or (200 if new > version else 412)
            if status == 200:
                table.rows[name] = new, value
        self.send_response(status)
        self.send_header("Content-Length", len(body or b""))
        self.end_headers()
        self.wfile.write(body or b"")
    do_PUT = do_DELETE = do_GET


class Table(http.server.ThreadingHTTPServer):
    """A Table keeps a version with each row. status(value) may replace the status of a write."""
    request_queue_size = 128

    def __init__(self, scene):
        super().__init__(("127.0.0.1", 0), Request)
        self.rows, self.status = {}, lambda _: 422
        threading.Thread(target=self.serve_forever, args=(.05,), daemon=True).start()
        scene.cleanups += [self.server_close, self.shutdown]

    def handle_error(self, *_):
        """The node may close a connection at any time."""

    def values(self):
        return {name: value for name, (_, value) in list(self.rows.items())}

    def section(self, name="a", **more):
        options = {"plugin": "http", "prefix": f"{name}:", "write": "behind", "delete_rows": "true", "threads": 1,
                   "timeout": "15s", "url": f"http://127.0.0.1:{self.server_port}/?id={{id}}", **more}
        return {"env": {"no_proxy": "*"}, **{f"source_DOT_{name}__{key}": value for key, value in options.items()}}


def reject(node, *writes, db=15):
    """Runs the writes, which have distinct keys, and waits for their dead letters."""
    with node.wire() as wire, node.wire() as state:
        assert state.ask("SELECT", db) == "OK"
        n = state.ask("XLEN", "loom:dead-letter")
        for words in writes:
            assert wire.ask(*words) in ("OK", 0, 1)
        until(lambda: state.ask("XLEN", "loom:dead-letter") == n + len(writes), "the dead letters")
    until(lambda: not pending(node), "the writes to leave the backlog")


def pending(node):
    with node.wire() as wire:
        lines = wire.ask("INFO", "everything").split()
    return sum(int(line.split(b":")[1]) for line in lines if b"_backlog_keys" in line)


def retry(node, *args, code=0):
    return tuple(rows(node, "source", "retry", *args, code=code)[0].values())


def test_usage():
    for words in ("retry",), ("retry", "1-1", "--all"), ("discard", "--all", "--stranded"), ("retry", "1-1", "1-1"), (
            "discard", "--stranded", "--source", "a"), ("trigger", "n" * 54, "t", "id"), ("trigger", "n", "s.", "id"):
        assert "invalid" in ctl(None, "source", *words, code=2)[1]


def test_list_retry_and_discard(scene):
    table = Table(scene)
    durable = Durable(scene, source__state_database=9, persistence__sync="never")
    node = durable.start(**{**table.section(), **table.section("b")})
    assert "no dead letters" in ctl(node, "source", "list")[0] and retry(node, "--all") == (0, 0, 0)
    reject(node, ("SET", "a:k", "old"), ("SET", b"a:" + BINARY, BINARY), ("SET", "b:other", "1"), db=9)
    reject(node, ("SET", "a:k", "new"), ("DEL", "a:gone"), ("SET", "a:empty", ""),
           *[("SET", f"a:{i}", i) for i in range(70)], db=9)
    letters = rows(node, "source", "list", "a")
    assert len(letters) == 75 and r"a:\xff\x00\x0d\x0a" in {letter["key"] for letter in letters}
    assert list(letters[0]) == ["id", "source", "key", "outcome", "error"] and letters[0]["outcome"] == "rejected"
    assert len(ctl(node, "source", "list")[0].splitlines()) == 77
    old = next(letter["id"] for letter in letters if letter["key"] == "a:k")
    assert "no dead letter has the id 1-1" in ctl(node, "source", "retry", old, "1-1", code=1)[1]
    assert retry(node, old, code=1) == (0, 1, 0), "the older letter of the key is now the last of the stream"

    table.status = lambda value: 422 if value == b"7" else None
    assert retry(node, "--all", "--source", "a", code=1) == (74, 1, 0)
    assert table.values() == {b"k": b"new", BINARY: BINARY, b"gone": None, b"empty": b"",
                              **{b"%d" % i: b"%d" % i for i in range(70) if i != 7}}
    assert node.wire().ask("GET", "a:k") == b"new"
    other, seven = rows(node, "source", "list")
    table.status = lambda _: None
    assert node.wire().ask("SET", "a:7", "later") == "OK"
    until(lambda: not pending(node), "the later write")
    assert retry(node, seven["id"], code=1) == (0, 1, 0) and table.values()[b"7"] == b"later"

    table.status = lambda _: 503
    assert "still pending" in ctl(node, "source", "retry", other["id"], "--duration", "200ms", code=1)[1]
    durable.kill()
    node = durable.start()
    assert "1 pending writes are stranded" in ctl(node, "source", "list")[1]
    assert "no section" in ctl(node, "source", "retry", "--all", code=1)[1]
    assert "1 dead letters will be removed" in declined(node, "source", "discard", "--all")
    assert "at least 1" in declined(node, "source", "discard", "--stranded")
    assert rows(node, "source", "discard", "--all", "--source", "b") == [{"discarded": 0}]
    for choice in "--all", "--stranded":
        assert "--yes" in ctl(node, "source", "discard", choice, code=1)[1]
        assert rows(node, "source", "discard", choice, "--yes") == [{"discarded": 1}]
    assert ctl(node, "source", "list") == ("There are no dead letters.\n", "")


def test_other_tools_leave_the_state_database_alone(scene):
    table, plain, backup = Table(scene), scene.node(source__state_database=3), scene.directory / "backup"
    durable = Durable(scene)
    node = durable.start(**table.section())
    reject(node, ("SET", "a:secret", "rejected"))
    table.status = lambda _: 503
    wire = node.wire()
    assert wire.ask("SET", "a:waiting", "pending") == wire.ask("SET", "k", "v") == "OK"
    ctl(node, "backup", backup)
    for words in ("export", scene.directory / "dump.rdb"), ("copy", f"127.0.0.1:{plain.port}"):
        assert "which are left out" in ctl(node, *words)[1]
    assert b"db15" not in plain.wire().ask("INFO", "keyspace")

    console = Console(node)
    for method, endpoint in ("GET", "keys"), ("GET", "key"), ("POST", "delete"), ("POST", "ttl"):
        assert "is reserved" in str(console.call(method, endpoint, db=15, key="loom:dead-letter", ttl_ms=1))
    top = until(lambda: (top := json.loads(wire.ask("LOOM.TOP")))["total"]["scan_complete"] and top, "the scan")
    assert top["big_keys"] and "loom:" not in str(top), top
    to_plain, to_node = (("MIGRATE", "127.0.0.1", target.port) for target in (plain, node))
    assert "is reserved" in plain.wire().ask(*to_node, "k", 15, 30000)
    assert wire.ask("SELECT", 15) == "OK" and "is reserved" in wire.ask(*to_plain, "loom:dead-letter", 0, 30000)

    with plain.wire() as other:
        for words in ("FLUSHALL",), ("SET", "first", 1), ("SELECT", 15), ("SET", "k", 1):
            assert other.ask(*words) == "OK"
    ctl(plain, "export", scene.directory / "15.rdb")
    aof = scene.file("15.aof", command("SET", "first", 1) + command("SELECT", 15) + command("SET", "k", 1))

    def writers():
        return [(node, "restore", backup), (node, "import", scene.directory / "15.rdb"), (node, "import", aof),
                (plain, "copy", f"127.0.0.1:{node.port}")]
    for words in writers():
        assert "Set source.a.prefix to an empty value" in ctl(*words, "--yes", code=1)[1]
    node = durable.restart()
    for words in writers():
        assert "keys for database 15" in ctl(*words, "--yes", code=1)[1]
    assert node.wire().ask("EXISTS", "first") == 0
    ctl(node, "import", scene.file("0.aof", command("SET", "first", 1, "PXAT", 9 * 10**12)), "--yes")
    assert node.wire().ask("PEXPIRETIME", "first") == 9 * 10**12
    node.kill()
    assert "source.state_database = 15" in ctl(plain, "restore", backup, "--yes")[1]

    table.status = lambda _: None
    table.rows[b"secret"] = 1, b"row"
    target = Durable(scene, scene.directory / "target", **table.section()).start()
    ctl(target, "config", "set", "source.a.prefix", "")
    ctl(target, "restore", backup)
    ctl(target, "config", "set", "source.a.prefix", "a:")
    until(lambda: table.values() == {b"secret": b"row", b"waiting": b"pending"}, "the restored write")
    assert target.wire().ask("MGET", "k", "a:secret") == [b"v", b"row"]
    assert retry(target, "--all") == (1, 0, 0) and table.values()[b"secret"] == b"rejected"


@pytest.mark.long
@pytest.mark.elections
@pytest.mark.timeout(180)
def test_through_every_node_of_a_sharded_cluster(scene):
    table = Table(scene)
    cluster = Cluster(scene, cluster__groups=4, cluster__replicas=1, persistence__sync="never", **table.section())
    nodes = cluster.start_all().calm(90).nodes
    for n, node in enumerate(nodes):
        table.status = lambda _: 422
        reject(node, *[("SET", f"a:{i}", n) for i in range(20)])
        assert "which are left out" in ctl(node, "export", scene.directory / f"{n}.rdb")[1]
        assert rows(node, "source", "discard", rows(node, "source", "list")[0]["id"]) == [{"discarded": 1}]
        table.status = lambda _: None
        assert retry(node, "--all") == (19, 0, 0) and list(table.values().values()).count(b"%d" % n) == 19
    table.status = lambda _: 422
    reject(nodes[0], ("SET", "a:letter", 1))
    table.status = lambda _: 503
    assert nodes[0].wire().ask("SET", "a:stranded", 1) == "OK"
    with_section = cluster.options
    without = {name: value for name, value in with_section.items() if not name.startswith("source")}

    def restart(options):
        for i in range(3):
            cluster.kill(i)
        cluster.options = options
        return cluster.start_all().nodes
    for node in restart(without):
        out, err = ctl(node, "source", "list")
        assert "a:letter" in out and "1 pending writes are stranded" in err
        assert "no section" in ctl(node, "source", "retry", "--all", code=1)[1]
    assert rows(nodes[0], "source", "discard", "--stranded", "--yes") == [{"discarded": 1}]
    ctl(restart(with_section)[0], "config", "set", "source.a.prefix", "")
    ctl(nodes[0], "backup", scene.directory / "backup")
    for n, node in enumerate(restart(without)):
        file = scene.directory / f"off-{n}.rdb"
        assert "which are left out" in ctl(node, "export", file)[1] and b"loom:" not in file.read_bytes()
        assert "keys for database 15" in ctl(node, "restore", scene.directory / "backup", "--yes", code=1)[1]
    assert rows(nodes[1], "source", "discard", "--all", "--yes") == [{"discarded": 1}]
    ctl(nodes[2], "restore", scene.directory / "backup", "--yes")
    assert [letter["key"] for letter in rows(nodes[0], "source", "list")] == ["a:letter"]


@pytest.mark.slow
def test_the_trigger(scene):
    postgres, table, long = Postgres(scene), '"My ""S"."t.\'$$"', "ü" * 31 + '"'
    postgres.sql(f'CREATE SCHEMA "My ""S"; CREATE TABLE {table} ("I%d\\" text, v int); CREATE TABLE plain (id int)')
    for words in [("Users", 'My "S.t.\'$$', "I%d\\"), ("n", "plain", "id", "--channel", long),
                  ("n", "plain", "id")] * 2:
        postgres.sql(ctl(None, "source", "trigger", *words)[0])
    assert postgres.sql("SELECT tgenabled FROM pg_trigger") == [("A",)] * 6
    assert postgres.sql("SELECT DISTINCT tgargs FROM pg_trigger WHERE tgname LIKE 'loomcache_U%'") == [
        (b"loomcache_Users\0I%d\\\0",)]
    with pytest.raises(Exception, match="does not exist"):
        postgres.sql(ctl(None, "source", "trigger", "n", "plain", "misspelled")[0])
    postgres.sql("ROLLBACK")
    session = postgres.connect()
    scene.cleanups.append(session.close)
    cursor = session.cursor()
    cursor.execute(f'LISTEN "loomcache_Users"; LISTEN "{long}""; SET session_replication_role = replica')
    for statement, ids in (
            (f"INSERT INTO {table} VALUES ('a'), ('b'), (NULL)", ["a", "b"]), (f"UPDATE {table} SET v = 1", ["a", "b"]),
            (f"""UPDATE {table} SET "I%d\\" = 'c' WHERE "I%d\\" = 'a'""", ["a", "c"]),
            (f"DELETE FROM {table}", ["b", "c"]), (f"INSERT INTO {table} VALUES (repeat('ü', 4000))", [""]),
            (f"INSERT INTO {table} VALUES (repeat('x', 7999))", ["x" * 7999]), (f"TRUNCATE {table}", [""]),
            ("INSERT INTO plain VALUES (42)", ["42"])):
        cursor.execute(statement)  # A session receives its own notifications before the statement ends.
        assert sorted(notification.payload for notification in session.notifies) == ids, statement
        session.notifies.clear()
