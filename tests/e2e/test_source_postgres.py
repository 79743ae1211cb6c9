"""Tests the source postgres and examples/postgres against a real PostgreSQL server."""
import os
import re
import shlex
import shutil
import socket
import subprocess

import pytest
import yaml

from kit import source_plugin, where
from kit.pki import Authority
from kit.postgres import Postgres
from kit.source_plugin import configuration_error, load_error, rejected_ids, write
from kit.until import until

EXAMPLE = where.SOURCE / "examples/postgres"
LOAD = "SELECT value FROM items WHERE id = $1"
WRITES = {"write": "behind",
          "store": "INSERT INTO items VALUES ($1, $2, $3) ON CONFLICT (id) DO UPDATE SET value = $2, version = $3"}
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
        [(n_commits,)] = database.sql("SELECT count(DISTINCT xmin::text) FROM items WHERE id IN %s", tuple(good))
        assert n_commits <= 4 or not is_shared, n_commits


@pytest.mark.slow
@pytest.mark.needs_wal
def test_other_errors_are_retried(scene):
    database = with_table(scene)
    database.sql("""CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS
                        $$ BEGIN RAISE WARNING 'from the trigger'; RAISE USING ERRCODE = NEW.id; END $$;
                    CREATE TRIGGER fail BEFORE INSERT ON items FOR EACH ROW WHEN (NEW.value = 'fails')
                        EXECUTE FUNCTION fail()""")
    wire, states = connect(scene, database, **WRITES), ("40P01", "42501", "53100", "54000", "2200H", "P0001")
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
    # A batch that has timed out may still run later, so it must not overwrite newer rows.
    store = WRITES["store"] + " WHERE items.version <= $3"
    store += " RETURNING pg_sleep(CASE value WHEN 'slow' THEN 0.1 ELSE 0 END)"
    wire, holder = connect(scene, database, write="behind", store=store, timeout="1s"), database.connect()
    holder.cursor().execute("BEGIN; INSERT INTO items VALUES ('locked')")
    rows = dict.fromkeys(map(str, range(15)), "fast")
    write(wire, {"locked": "fast"} | rows)
    await_rows(database, rows)
    holder.close()
    rows = dict.fromkeys(rows, "slow")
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
    until(lambda: not database.sql(f"SELECT {SESSIONS} AND state = 'active'"), "the statement to end")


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
                                 load="SELECT repeat($1, 500000), 'ignored' UNION ALL SELECT 'ignored', ''")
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
                              ({"write": "behind"}, "'store' is missing"),
                              ({**WRITES, "delete_rows": "true"}, "'delete' is missing")):
        error = configuration_error(scene, plugin="postgres", **{"connection": "host=db", "load": LOAD, **options})
        assert expected in error and "hunter2" not in error, error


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
    database.sql("CALL store_user('3', '\"a late write\"', %s)", version - 1)
    assert database.sql("SELECT profile FROM users WHERE id = '3'") == [(None,)]
    assert node.wire().ask("GET", "user:3") is None

    guide = (where.SOURCE / "docs/guides/source-postgres.md").read_text()
    shown = "".join(re.findall(r"```(?:ini|sql)\n(.*?)```", guide, re.S)).splitlines()
    assert shown and set(shown) <= set((schema.read_text() + ini.read_text()).splitlines())
