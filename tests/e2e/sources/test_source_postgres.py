"""Tests the source postgres and examples/postgres against a real PostgreSQL server."""
import contextlib
import os
import re
import select
import shlex
import shutil
import socket
import struct
import subprocess
import threading
import time

import pytest
import yaml

from kit import source_plugin, where
from kit.loomctl import ctl
from kit.pki import Authority
from kit.postgres import Postgres
from kit.source_plugin import configuration_error, load_error, rejected_ids, write
from kit.source_table import await_cached
from kit.until import until
from kit.wire import Refused, command

EXAMPLE = where.SOURCE / "examples/postgres"
LOAD = "SELECT value FROM items WHERE id = $1"
WRITES = {"write": "behind",
          "store": "INSERT INTO items VALUES ($1, $2, $3) ON CONFLICT (id) DO UPDATE SET value = $2, version = $3"
                   " WHERE items.version < $3"}
SESSIONS = "FROM pg_stat_activity WHERE application_name = 'loomcache'"


def with_table(scene, id_type="text", value_type="text"):
    database = Postgres(scene)
    database.sql("CREATE DOMAIN blob AS bytea;"
                 f"CREATE TABLE items (id {id_type} PRIMARY KEY, value {value_type}, version bigint)")
    return database


def connect(scene, database, **options):
    return source_plugin.connect(scene, plugin="postgres", **{"connection": database.conninfo, "load": LOAD, **options})


def await_rows(database, rows):
    until(lambda: dict(database.sql("SELECT id, value FROM items")) == rows, "the rows to be stored")


def with_sections(scene, database, **sections):
    """Starts a node with one source for each keyword, which serves the keys that begin with that word and a colon."""
    text = ""
    for name, options in sections.items():
        options = {"plugin": "postgres", "prefix": f"{name}:", "connection": database.conninfo, "load": LOAD,
                   "timeout": "15s", "threads": 1, **options}
        text += f"[source.{name}]\n" + "".join(f"{key} = {value}\n" for key, value in options.items())
    if any("write" in options for options in sections.values()):
        text += "[server]\npersistence_enabled = true\n[persistence]\ndir = wal\nsync = never\n"
    node = scene.node(scene.file("sections.ini", text))
    wire = node.wire()
    scene.cleanups.append(wire.close)
    return node, wire


def assert_refused(reply, *words):
    assert isinstance(reply, Refused) and all(word in reply for word in words), (reply, words)


class Relay:
    """Relay forwards connections to the server. It can lose the reply to a commit, or pose as another server."""

    def __init__(self, scene, database, changes_pid=False):
        self.server_port, self.changes_pid, self.loses_commit, self.n_syncs = database.port, changes_pid, False, 0
        self.is_standby = False
        listener = socket.create_server(("127.0.0.1", 0))
        self.conninfo = f"{database.conninfo} port={listener.getsockname()[1]} sslmode=disable gssencmode=disable"
        scene.cleanups += [lambda: (listener.shutdown(socket.SHUT_RDWR), listener.close())]
        threading.Thread(target=self._accept, args=(listener,), daemon=True).start()

    def _accept(self, listener):
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self._forward, args=(listener.accept()[0],), daemon=True).start()

    def _forward(self, client):
        with contextlib.suppress(OSError), client, socket.create_connection(("127.0.0.1", self.server_port)) as server:
            while data := (source := select.select([client, server], [], [])[0][0]).recv(1 << 16):
                if source is client:
                    self.n_syncs += data.count(b"S\0\0\0\4")
                elif self.loses_commit and b"COMMIT\0" in data:
                    self.loses_commit = False
                    return
                elif self.changes_pid:
                    data = re.sub(rb"K\0\0\0\x0c....", b"K" + struct.pack(">II", 12, 1), data, flags=re.S)
                elif self.is_standby:
                    data = data.replace(b"\x17in_hot_standby\0off\0", b"\x16in_hot_standby\0on\0")
                (server if source is client else client).sendall(data)


@pytest.mark.slow
def test_an_id_addresses_only_its_own_row(scene):
    database = with_table(scene)
    database.sql(r"INSERT INTO items VALUES ('a', 'one'), ('', ''), ('null', NULL), ('''ü\', '\xü'), ('z', 'last')")
    wire = connect(scene, database)
    assert wire.ask("MGET", "r:a", "r:", "r:null", "r:'ü\\") == [b"one", b"", None, "\\xü".encode()]
    assert wire.ask("GET", "r:' OR ''='") is None
    assert "NUL byte" in load_error(wire, b"r:a\0b")
    assert "SQLSTATE 22021" in load_error(wire, b"r:\xff")
    wire.ask("MGET", *(b"r:\xff%d" % i for i in range(20)), "r:z")
    assert wire.ask("GET", "r:z") == b"last"


@pytest.mark.slow
def test_columns_rows_and_spellings(scene):
    database, uuid = Postgres(scene), "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"
    database.sql(r"""CREATE DOMAIN blob AS bytea;
                      CREATE TABLE t (id int, name text, data blob, note text);
                      INSERT INTO t VALUES (7, 'Ada', '\x005c', NULL), (0, '', NULL, NULL), (-1, NULL, NULL, NULL),
                                           (2, 'one', NULL, NULL), (2, 'two', NULL, NULL)""")
    relay, columns = Relay(scene, database), "SELECT {} FROM t WHERE id = $1".format
    _, wire = with_sections(
        scene, database, hash={"type": "hash", "load": columns("name, data, note")},
        blob={"type": "hash", "load": columns("data")}, wide={"load": columns("name, note")},
        name={"load": columns("name"), "connection": relay.conninfo},
        uuid={"load": "SELECT $1::uuid"}, char={"load": "SELECT $1::bpchar"})
    assert wire.ask("HMGET", "hash:7", "name", "data", "note") == [b"Ada", b"\0\\", None]
    assert wire.ask("HGETALL", "blob:7") == [b"data", b"\0\\"]
    assert [wire.ask("HLEN", f"hash:{i}") for i in (7, 0, -1, 1)] == [2, 1, 0, 0]
    assert_refused(wire.ask("HLEN", "hash:2"), "returns 2 rows")
    assert "returns 2 rows" in load_error(wire, "name:2")
    assert "returns 2 columns" in load_error(wire, "wide:7")
    assert wire.ask("GET", f"uuid:{uuid}") == uuid.encode()
    for key in ("name:007", "name:+7", "name: 7", "name:7 ", "name:-0", "name:", f"uuid:{uuid.upper()}",
                f"uuid:{uuid.replace('-', '')}", f"uuid:{uuid} ", "char:a "):
        assert "misspelled" in load_error(wire, key), key
    relay.n_syncs = 0
    assert wire.ask("MGET", "name:7", *(f"name:{i}" for i in range(10, 40))) == [b"Ada"] + [None] * 30
    assert relay.n_syncs == 1


@pytest.mark.slow
@pytest.mark.needs_wal
def test_a_write_is_stored_only_if_it_changes_a_row(scene):
    database, upsert = with_table(scene), WRITES["store"]
    database.sql(f"""
        CREATE FUNCTION put(text, text, bigint) RETURNS boolean LANGUAGE sql AS $$ {upsert} RETURNING true $$;
        CREATE FUNCTION mute(text, text, bigint) RETURNS void LANGUAGE sql AS $$ {upsert} $$;
        CREATE PROCEDURE mute_call(text, text, bigint) LANGUAGE sql AS $$ {upsert} $$;
        CREATE PROCEDURE put_call(text, text, bigint, OUT done boolean) LANGUAGE plpgsql AS
            $$ BEGIN {upsert}; done := FOUND; END $$""")
    reporting = {"insert": f"/* a comment */ {upsert}", "returning": f"{upsert} RETURNING NULL",
                 "function": "SELECT put($1, $2, $3)", "call": "CALL put_call($1, $2, $3, NULL)",
                 "with": f"WITH changed AS ({upsert} RETURNING id) SELECT id FROM changed"}
    mute = {"void": "SELECT mute($1, $2, $3)", "procedure": "CALL mute_call($1, $2, $3)",
            "count": f"WITH changed AS ({upsert} RETURNING id) SELECT count(*) FROM changed"}
    update = {"write": "behind", "store": "UPDATE items SET value = $2, version = $3 WHERE id = $1 AND version < $3",
              "delete_rows": "true", "delete": "CALL mute_call($1, NULL, $2)"}
    node, wire = with_sections(scene, database, update={"write": "through", "store": update["store"]}, mixed=update,
                               **{name: {"write": "through", "store": sql} for name, sql in reporting.items()},
                               **{name: {"write": "behind", "store": sql} for name, sql in mute.items()})
    database.sql("INSERT INTO items VALUES ('newer', 'kept', %s)", 2**63 - 1)
    for name in reporting:
        assert wire.ask("SET", f"{name}:{name}", "new") == "OK", name
        assert_refused(wire.ask("SET", f"{name}:newer", "lost"), "IOERR", "has not stored")
    assert_refused(wire.ask("SET", "update:missing", "lost"), "IOERR", "has not stored")
    for name in mute:
        assert wire.ask("SET", f"{name}:{name}", "never run") == "OK"
        node.wait_log(f"source {name}: the statement 'store' cannot report whether it has changed a row. Use INSERT")
    assert wire.ask("GET", "mixed:call") == b"new"
    assert [wire.ask("DEL", "mixed:call"), wire.ask("SET", "mixed:insert", "updated")] == [1, "OK"]
    node.wait_log("source mixed: the statement 'delete' cannot report")
    await_rows(database, dict.fromkeys(reporting, "new") | {"newer": "kept", "insert": "updated"})


@pytest.mark.slow
@pytest.mark.needs_wal
def test_only_a_lost_commit_is_uncertain(scene):
    database = with_table(scene, value_type="text CHECK (value <> 'bad')")
    database.sql("""
        ALTER DATABASE postgres SET synchronous_commit = off;
        CREATE FUNCTION at_commit() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
            ASSERT current_setting('synchronous_commit') = 'on';
            IF NEW.value = 'late' THEN RAISE check_violation; END IF;
            RETURN NULL;
        END $$;
        CREATE CONSTRAINT TRIGGER at_commit AFTER INSERT ON items INITIALLY DEFERRED
            FOR EACH ROW EXECUTE FUNCTION at_commit()""")
    relay, holder = Relay(scene, database), database.connect()
    _, wire = with_sections(scene, database, r={**WRITES, "write": "through", "connection": relay.conninfo})
    assert wire.ask("SET", "r:a", "durable") == "OK"
    for value in ("bad", "late"):
        assert_refused(wire.ask("SET", "r:b", value), "IOERR", "has rejected", "SQLSTATE 23514")

    # The session ends while it is idle, and then while a statement runs.
    assert database.sql(f"SELECT bool_and(pg_terminate_backend(pid, 30000)) {SESSIONS}") == [(True,)]
    assert wire.ask("SET", "r:c", "after idle") == "OK"
    holder.cursor().execute("BEGIN; INSERT INTO items VALUES ('d')")
    wire.send(command("SET", "r:d", "after running"))
    until(lambda: database.sql(f"SELECT pg_terminate_backend(pid) {SESSIONS} AND wait_event_type = 'Lock'"), "a wait")
    holder.close()
    stored = {"a": "durable", "c": "after idle"}
    if (reply := wire.reply()) == "OK":
        stored["d"] = "after running"
    else:
        assert_refused(reply, "IOERR", "has not stored")

    # A repetition finds the row at its own version, which must not be taken for a write that was not applied.
    relay.loses_commit = True
    assert_refused(wire.ask("SET", "r:e", "unconfirmed"), "UNCERTAIN")
    assert dict(database.sql("SELECT id, value FROM items")) == stored | {"e": "unconfirmed"}


@pytest.mark.slow
@pytest.mark.needs_wal
def test_locked_and_rejected_rows_do_not_harm_the_others(scene, is_timed):
    database = with_table(scene, value_type="text CHECK (value <> 'bad')")
    node, wire = with_sections(scene, database, r={**WRITES, "write": "through"})
    assert wire.ask("SET", "r:first", "v") == "OK"
    holder, clients = database.connect(), [node.wire() for _ in range(120)]
    scene.cleanups += [client.close for client in clients]
    holder.cursor().execute("BEGIN; INSERT INTO items SELECT i FROM generate_series(0, 119) i WHERE i % 6 > 0")
    began = time.monotonic()
    for i, client in enumerate(clients):
        client.send(command("SET", f"r:{i}", "bad" if i % 24 == 0 else "v"))
    for i in range(0, 120, 6):
        reply = clients[i].reply()
        assert "has rejected" in reply if i % 24 == 0 else reply == "OK", (i, reply)
    assert not is_timed or time.monotonic() - began < 1
    holder.close()
    replies = {str(i): clients[i].reply() for i in range(120) if i % 6 > 0}
    assert all(reply == "OK" or "has not stored" in reply for reply in replies.values()), replies
    stored = {name for name, reply in replies.items() if reply == "OK"} | {str(i) for i in range(0, 120, 6) if i % 24}
    assert {name for name, in database.sql("SELECT id FROM items")} == stored | {"first"}


@pytest.mark.slow
@pytest.mark.needs_wal
def test_bytea_keeps_every_byte(scene):
    database = with_table(scene, "bytea", "blob")
    rows = {"a": b"\\x41", "a\0": b"", "\\x61": bytes(range(256)) * 2000}
    write(connect(scene, database, **WRITES), rows)
    await_rows(database, {name.encode(): value for name, value in rows.items()})
    assert connect(scene, database).ask("MGET", *(f"r:{name}" for name in rows)) == list(rows.values())


@pytest.mark.slow
@pytest.mark.needs_wal
def test_rows_share_a_commit_and_are_rejected_individually(scene):
    database = with_table(scene, value_type="text CHECK (value <> 'bad') UNIQUE DEFERRABLE INITIALLY DEFERRED")
    database.sql("ALTER TABLE items ADD written_in bigint DEFAULT txid_current()")
    wire, stored, rejected = connect(scene, database, **WRITES), {}, set()
    for is_shared, bad in ((True, {}), (True, {"check": "bad", "nul": "a\0b", "0\0": "nul in id"}),
                           (False, {"at commit": "0"}),
                           (False, {"encoding": b"\xff", "again": "bad",
                                    "long": os.urandom(2000).hex(), "longer": os.urandom(5000).hex()})):
        good = {str(i): str(i) for i in range(len(stored), len(stored) + 40)}
        write(wire, dict(list(good.items())[:20]) | bad | good)
        stored |= good
        rejected |= set(bad)
        await_rows(database, stored)
        until(lambda: rejected_ids(wire) == rejected, "the dead letters")
        [(n_commits,)] = database.sql("SELECT count(DISTINCT written_in) FROM items WHERE id IN %s", tuple(good))
        assert n_commits <= 4 or not is_shared, n_commits


@pytest.mark.slow
@pytest.mark.needs_wal
def test_other_errors_are_retried(scene):
    database = with_table(scene)
    database.sql("""CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS
                        $$ BEGIN RAISE WARNING 'from the trigger'; RAISE USING ERRCODE = NEW.id; END $$;
                    CREATE TRIGGER fail BEFORE INSERT ON items FOR EACH ROW WHEN (NEW.value = 'fails')
                        EXECUTE FUNCTION fail()""")
    wire, states = connect(scene, database, **WRITES), ("40P01", "42501", "53100", "54000", "2200H", "P0001",
                                                    "42883")
    rows = dict.fromkeys(states, "fails") | {"good": "works"}
    write(wire, rows)
    await_rows(database, {"good": "works"})
    until(lambda: all(f"ERROR:  {state}" in database.log() for state in states), "every error")
    database.sql("DROP TRIGGER fail ON items")
    await_rows(database, rows)
    assert not rejected_ids(wire) and "from the trigger" not in scene.nodes[0].log()


@pytest.mark.slow
@pytest.mark.needs_wal
def test_a_locked_row_or_a_slow_batch_does_not_stop_the_writes(scene):
    database = with_table(scene)
    store = WRITES["store"] + " RETURNING pg_sleep(CASE value WHEN 'slow' THEN 0.1 WHEN 'slower' THEN 0.2 ELSE 0 END)"
    wire, holder = connect(scene, database, write="behind", store=store, timeout="1s"), database.connect()
    holder.cursor().execute("BEGIN; INSERT INTO items VALUES ('locked')")
    rows = dict.fromkeys(map(str, range(15)), "fast")
    write(wire, {"locked": "fast"} | rows)
    await_rows(database, rows)
    holder.close()
    rows = dict.fromkeys(rows, "slow") | dict.fromkeys("ab", "slower")  # These two exceed their share of a batch.
    write(wire, rows)
    until(lambda: b"source_rows_backlog_keys:0\r" in wire.ask("INFO", "loomcache"), "an empty backlog")
    await_rows(database, {"locked": "fast"} | rows)


@pytest.mark.slow
def test_an_unusable_session_is_replaced_without_an_error(scene):
    database = with_table(scene, "integer")
    database.sql("INSERT INTO items SELECT i, i FROM generate_series(1, 9) i")
    wire = connect(scene, database)
    assert wire.ask("GET", "r:1") == b"1"
    assert database.sql(f"SELECT pg_terminate_backend(pid, 30000) {SESSIONS}") == [(True,)]
    assert wire.ask("GET", "r:2") == b"2"
    database.stop(crash=True)
    database.start()
    assert wire.ask("GET", "r:3") == b"3"
    database.sql("ALTER TABLE items ALTER value TYPE bytea USING value::bytea")
    assert wire.ask("GET", "r:4") == b"4"
    database.sql("ALTER TABLE items ALTER id TYPE bigint; INSERT INTO items VALUES (5000000000, 'wide')")
    until(lambda: wire.ask("GET", "r:5000000000") == b"wide", "the new type of the id")


@pytest.mark.slow
def test_a_paused_server_does_not_hold_a_thread(scene):
    """The host has its own timeout for clients, so only the move to the second server proves that the call returns."""
    first, second = with_table(scene), with_table(scene)
    second.sql("INSERT INTO items VALUES ('b', 'second')")
    hosts = f"host=127.0.0.1,127.0.0.1 port={first.port},{second.port}"
    wire = connect(scene, first, timeout="1s", connection=f"{hosts} user=postgres connect_timeout=3")
    until(lambda: wire.ask("GET", "r:a") is None, "the first load")
    first.pause()
    until(lambda: wire.ask("GET", "r:b") == b"second", "a load from the second server")


def test_connecting_does_not_hold_a_thread(scene):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        wire = source_plugin.connect(scene, plugin="postgres", load=LOAD, timeout="200ms",
                                     connection=f"host=127.0.0.1 port={silent.getsockname()[1]} connect_timeout=0")
        load_error(wire, "r:a")
        scene.nodes[0].wait_log("cannot connect to PostgreSQL within the timeout")
        scene.nodes[0].stop()


@pytest.mark.long
def test_the_server_ends_an_abandoned_statement(scene):
    database = with_table(scene)
    wire, holder = connect(scene, database, timeout="1s"), database.connect()
    until(lambda: wire.ask("GET", "r:a") is None, "the first load")
    holder.cursor().execute("BEGIN; LOCK items")
    load_error(wire, "r:b")
    until(lambda: not database.sql(f"SELECT 1 {SESSIONS} AND state = 'active'"), "the statement to end")


@pytest.mark.slow
def test_tls_a_password_and_invalid_statements(scene):
    database, certificate = Postgres(scene), Authority(scene).issue()
    database.sql("CREATE ROLE cache LOGIN PASSWORD 'hunter2'")
    database.stop()
    shutil.copy(certificate.crt, database.data / "server.crt")
    os.chmod(shutil.copy(certificate.key, database.data / "server.key"), 0o600)
    (database.data / "pg_hba.conf").write_text("host all postgres all trust\nhostssl all cache all scram-sha-256\n")
    database.settings["ssl"] = "on"
    database.start()
    uri = (f"postgresql://cache:hunter2@localhost:{database.port}/postgres"
           f"?sslmode=verify-full&sslrootcert={certificate.ca}")
    wire = source_plugin.connect(scene, plugin="postgres", connection_file=scene.file("uri", uri),
                                 load="SELECT repeat($1, 500000)")
    assert wire.ask("GET", "r:a") == b"a" * 500000
    for options, expected in (({"connection": uri.replace("hunter2", "hunter3")}, "password authentication failed"),
                              ({}, "cannot prepare 'load' in PostgreSQL: SQLSTATE 42P01"),
                              ({"load": "SELECT WHERE $1 = ''"}, "returns no column")):
        wire = connect(scene, database, **options)
        error = load_error(wire, "r:a")
        assert expected in error, error
        assert "hunter" not in f"{error} {wire.ask('CONFIG', 'GET', '*')} {scene.nodes[-1].log()}"


@pytest.mark.needs_wal
def test_invalid_options(scene):
    for options, expected in (({"connection": "password=a hunter2"}, "expected a connection string"),
                              ({"connection": "postgresql://cache:a@hunter2@db/app"}, "percent-encode"),
                              ({"connection": "postgresql://cache:hunter2/a@db/app"}, "percent-encode"),
                              ({"load": "SELECT 1"}, "uses $1"), ({"store": "SELECT $1"}, "uses $2"),
                              ({"store": "SELECT f($1, $2, $30, '$3', E'\\'$3', $a$ $3 $a$) /* /**/ $3 */ -- $3"},
                               "uses $3 as the version"),
                              ({"delete": "DELETE FROM items WHERE id = $1"}, "uses $2 as the version"),
                              ({"channel": "c" * 64}, "at most 63 bytes"),
                              ({"write": "behind"}, "'store' is missing"),
                              ({**WRITES, "delete_rows": "true"}, "'delete' is missing")):
        error = configuration_error(scene, plugin="postgres", **{"connection": "host=db", "load": LOAD, **options})
        assert expected in error and "hunter2" not in error, error


LISTENS = {"listen": "true", "max_staleness": "1s", "ttl": "1h", "absent_ttl": "1h"}


def triggers(table, channel="loomcache_r"):
    return ctl(None, "source", "trigger", "r", table, "id", "--channel", channel)[0]


def await_value(wire, key, value):
    until(lambda: wire.ask("GET", key) == value, f"{key} to become {value}")


@pytest.mark.slow
def test_notifications_invalidate_rows(scene):
    database = with_table(scene)
    database.sql(f"""{triggers("items")} CREATE TABLE blobs (id bytea, value text); {triggers("blobs", 'Other "one"')}
                     INSERT INTO items VALUES ('a', 'old'); INSERT INTO blobs VALUES ('a', 'old')""")
    patient = {**LISTENS, "max_staleness": "1h"}
    node, wire = with_sections(scene, database, r=patient,
                               blob={**patient, "load": LOAD.replace("items", "blobs"), "channel": 'Other "one"'})
    await_cached([node], "r", "r:a")
    for change, value in (("INSERT INTO items VALUES ('b', 'new')", b"new"),
                          ("DELETE FROM items WHERE id = 'b'", None)):
        assert wire.ask("GET", "r:b") != value
        database.sql(change)
        await_value(wire, "r:b", value)
    database.sql("NOTIFY loomcache_r, ''")
    until(lambda: node.info()["source_r_dropped_rows"], "the rows to be dropped")
    await_cached([node], "r", "r:a")
    database.sql("TRUNCATE items")
    await_value(wire, "r:a", None)
    await_cached([node], "blob", "blob:a")
    database.sql("UPDATE blobs SET value = 'new'")
    await_value(wire, "blob:a", b"new")


@pytest.mark.slow
def test_a_lower_max_staleness_applies_at_once(scene):
    database = with_table(scene)
    database.sql(f"{triggers('items')} INSERT INTO items VALUES ('a', 'old')")
    patient = {**LISTENS, "max_staleness": "1d"}
    node, wire = with_sections(scene, database, r=patient, deaf=patient)
    node.wait_log("notifications started: source r")
    await_value(wire, "deaf:b", None)
    database.sql("INSERT INTO items VALUES ('b', 'new')")
    for name in ("r", "deaf"):
        assert wire.ask("CONFIG", "SET", f"source.{name}.max_staleness", "1s") == "OK"
    await_value(wire, "deaf:b", b"new")
    [(now,)] = database.sql("SELECT now()")
    until(lambda: database.sql(f"SELECT 1 {SESSIONS} AND query ~ '^PREPARE heartbeat' AND query_start > %s "
                               "AND backend_start < %s", now, now), "a heartbeat")
    await_cached([node], "r", "r:a")


@pytest.mark.slow
def test_a_new_row_reaches_a_client_that_has_cached_its_absence(scene):
    database = with_table(scene)
    database.sql(triggers("items"))
    node, wire = with_sections(scene, database, r={**LISTENS, "absent_ttl": "100ms", "max_staleness": "1h"})
    node.wait_log("notifications started")
    await_value(wire, "r:b", None)
    messages = node.wire()
    assert wire.ask("CLIENT", "TRACKING", "ON", "REDIRECT", messages.ask("CLIENT", "ID")) == "OK"
    messages.ask("SUBSCRIBE", "__redis__:invalidate")
    for change, keys in (("INSERT INTO items VALUES ('a', 'new')", [b"r:a"]), ("NOTIFY loomcache_r, ''", None)):
        assert wire.ask("GET", "r:b" if keys is None else "r:a") is None
        until(lambda: b"db15" not in node.wire().ask("INFO", "keyspace"), "the absence to expire")
        database.sql(change)
        while messages.reply()[2] != keys:
            pass


@pytest.mark.slow
def test_a_pooler_and_a_standby_are_refused(scene):
    database = with_table(scene)
    database.sql(triggers("items"))
    pooler = Relay(scene, database, changes_pid=True)
    with_sections(scene, database, r={**LISTENS, "connection": pooler.conninfo})[0].wait_log("connection pooler")
    balancer = Relay(scene, database)
    node, wire = with_sections(scene, database, r={**LISTENS, "connection": balancer.conninfo})
    node.wait_log("notifications started")
    balancer.is_standby = True
    assert "cannot use a standby" in load_error(wire, "r:a")
    database.stop()
    (database.data / "standby.signal").touch()
    database.start()
    with_sections(scene, database, r=LISTENS)[0].wait_log("cannot listen on a standby")


@pytest.mark.long
def test_a_paused_server_and_a_million_notifications(scene):
    database = with_table(scene)
    database.sql(f"""CREATE TABLE parts (LIKE items) PARTITION BY LIST (id);
                     CREATE TABLE part PARTITION OF parts DEFAULT; {triggers("parts")}
                     INSERT INTO parts VALUES ('a')""")
    node, wire = with_sections(scene, database, r={**LISTENS, "timeout": "1s", "load": LOAD.replace("items", "parts")})

    def peak_kib():
        with open(f"/proc/{node.process.pid}/status", encoding="ascii") as status:
            return int(re.search(r"VmHWM:\s*(\d+)", status.read())[1])
    await_cached([node], "r", "r:a")
    database.pause()
    until(lambda: isinstance(wire.ask("GET", "r:a"), Refused), "the node to distrust the row")
    database.resume()
    await_cached([node], "r", "r:a")
    before_kib = peak_kib()
    database.sql("SELECT count(pg_notify('loomcache_r', lpad(i::text, 50))) FROM generate_series(1, 1000000) i;"
                 "UPDATE parts SET value = 'last'")
    await_value(wire, "r:a", b"last")
    await_cached([node], "r", "r:a")
    assert where.sanitized() or peak_kib() - before_kib < 32 << 10


def run_example_command(node, database, line, expected):
    """Runs one command of the example's README. The local servers take the place of the containers."""
    match shlex.split(line):
        case ["redis-cli", "-p", "7654", *words]:
            assert subprocess.check_output(["redis-cli", "-p", str(node.port), *words], text=True) == expected, line
        case ["docker", "compose", "exec", "postgres", "psql", "-U", "postgres", "-Atc", query]:
            as_text = f"SELECT profile || E'\\n' FROM ({query}) result"
            until(lambda: "".join(text for text, in database.sql(as_text)) == expected, line)
        case ["docker", "compose", "stop" | "start" as action, "postgres"]:
            getattr(database, action)()
        case _:
            assert line in ("docker compose up -d --wait", "docker compose down -v"), line


@pytest.mark.slow
@pytest.mark.needs_wal
def test_the_example(scene):
    services = yaml.safe_load((EXAMPLE / "compose.yaml").read_text())["services"]
    mounts = {volume.split(":")[1]: EXAMPLE / volume.split(":")[0]
              for each in services.values() for volume in each["volumes"]}
    schema, ini = mounts["/docker-entrypoint-initdb.d/schema.sql"], mounts[services["loomcache"]["command"][0]]
    database = Postgres(scene)
    (database.data / "pg_hba.conf").write_text("host all postgres all trust\nhost all cache all scram-sha-256\n")
    database.sql(schema.read_text() + "SELECT pg_reload_conf()")
    # These variables of libpq replace the network of Compose, so the INI file needs no change.
    node = scene.node(ini, persistence__dir="wal", source_DOT_users__timeout="15s",
                      env={"PGHOSTADDR": "127.0.0.1", "PGPORT": str(database.port)})
    until(lambda: node.wire().ask("GET", "user:0") is None, "the first load")
    for line, expected in re.findall(r"^\$ (.*)\n((?:[^$`].*\n)*)", (EXAMPLE / "README.md").read_text(), re.M):
        run_example_command(node, database, line, expected)

    [(version,)] = database.sql("SELECT version FROM users WHERE id = '3'")
    database.sql("SELECT store_user('3', '\"a late write\"', %s)", version - 1)
    assert database.sql("SELECT profile FROM users WHERE id = '3'") == [(None,)]
    assert node.wire().ask("GET", "user:3") is None

    guide = (where.SOURCE / "docs/guides/source-postgres.md").read_text()
    shown = "".join(re.findall(r"```(?:ini|sql)\n(.*?)```", guide, re.S)).splitlines()
    assert shown and set(shown) <= set((schema.read_text() + ini.read_text()).splitlines())


@pytest.mark.slow
def test_a_row_that_does_not_fit_into_memory(scene):
    """libpq receives the whole row before the host can compare it with value_max."""
    if where.sanitized():
        pytest.skip("a sanitizer has its own allocator")
    wire = connect(scene, Postgres(scene), load="SELECT repeat('x', $1::int)",
                   settings={"server__process_memory_max": "64MiB"})
    assert "out of memory" in wire.ask("EXISTS", "r:1", "r:60000000", "r:2", "r:60000001", "r:3")
    until(lambda: wire.ask("DBSIZE") == 3, "the other rows of the batch to be cached")
    assert wire.ask("STRLEN", "r:1000000") == 1_000_000 and source_plugin.peak_mib(scene) < 64
