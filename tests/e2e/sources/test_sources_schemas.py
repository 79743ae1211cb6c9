"""Tests which schemas of PostgreSQL a source with listen accepts, and that it notices their migrations.

Each case is a source with a schema of its own, in which the table t has the value "old".
"""
import contextlib
import dataclasses

import pytest

from kit import doctor
from kit.durable import NO_SYNC
from kit.loomctl import ctl
from kit.modes import cache_mode, in_memory, on, replicated
from kit.postgres import Postgres
from kit.source_table import await_cached, total
from kit.until import until
from kit.wire import command

CASES_PER_TEST = 8
UUID = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"
NO_TRIGGER, NO_FILTER = "Run the SQL of 'loomctl source trigger ", "Add column = $1 without a cast, to ON if"
SHARED = """CREATE EXTENSION citext; CREATE DOMAIN serial_number AS int; CREATE EXTENSION file_fdw;
            CREATE SERVER files FOREIGN DATA WRAPPER file_fdw"""
PARTITIONS = """CREATE TABLE t (id int, v text) PARTITION BY LIST (id); CREATE TABLE part PARTITION OF t DEFAULT;
                INSERT INTO t VALUES (1, 'old'); {t}"""
OTHER = "CREATE TABLE u AS TABLE t;"
SWAP = "CREATE TABLE u AS SELECT id, 'new' v FROM t; ALTER TABLE t RENAME TO former; ALTER TABLE u RENAME TO t;"
RETRIGGER = ("CREATE OR REPLACE TRIGGER loomcache_{{name}}$id_row AFTER {} ON t FOR EACH ROW {} EXECUTE FUNCTION "
             "loomcache_notify('loomcache_{{name}}', '{}'); "
             "ALTER TABLE t ENABLE ALWAYS TRIGGER loomcache_{{name}}$id_row;").format
TIMES = "ALTER TABLE t ADD at timestamptz DEFAULT '2020-01-01 00:00+00', ADD today json;"
RELOAD = "COPY (SELECT 'timezone = ''{}''') TO PROGRAM 'cat >> postgresql.auto.conf'; SELECT pg_reload_conf()".format
LONG = "n" * 60
UPDATE = "UPDATE t SET v = 'new'"


@dataclasses.dataclass
class Case:
    """In SQL, {name} is the name of the source, its schema and its role. {t} and {u} install a table's triggers.

    {parent} and {long} install those of t for its columns parent and LONG.
    """
    load: str = "SELECT v FROM t WHERE id = $1"
    type: str = "int"
    id: str = "1"
    table: str = "CREATE TABLE t (id {type}, v text); INSERT INTO t VALUES ('{id}', 'old'); {t}"
    setup: str = ""
    change: str = UPDATE
    reason: str = ""
    repair: str = "{t}"


SUPPORTED = {
    "bigint": Case(type="bigint", id="-7", load="SELECT v FROM t WHERE $1::int = id; -- a comment"),
    "domain": Case(type="serial_number"),
    "varchar": Case(type="varchar(9)", id="Ü 1"),
    "padded": Case(type="char(9)", id="a"),
    "uuid": Case(type="uuid", id=UUID),
    "bytea": Case(type="bytea", id="a", change=f"SET LOCAL bytea_output = escape; {UPDATE}"),
    "whole_row": Case("SELECT row_to_json(t) FROM t WHERE id = $1", setup="ALTER TABLE t ADD at timestamptz"),
    "expressions": Case("""SELECT jsonb_build_object('today', CASE WHEN id IN (1, 2) THEN coalesce(v, '') || id END,
                        'b', ARRAY[greatest(id, 0)], 'c', nullif(v, ''))::text AS "{QUERY :x" FROM t
                        WHERE v IS NOT NULL AND (true AND id = $1) ORDER BY v LIMIT 1"""),
    "aggregate": Case("SELECT json_agg(x ORDER BY v) FROM (SELECT v FROM t WHERE id = $1) x"),
    "join": Case("SELECT u.v FROM t JOIN u USING (id) WHERE t.id = $1 AND u.id = $1", setup=OTHER + "{u}",
                 change="UPDATE u SET v = 'new'"),
    "subquery": Case("WITH w AS (SELECT v FROM u WHERE id = $1) SELECT (SELECT v FROM w) FROM t WHERE id = $1",
                     setup=OTHER + "{u}", change="UPDATE u SET v = 'new'"),
    **{name: Case(f"SELECT u.v FROM {tables}", setup=OTHER + "{u}", change="UPDATE u SET v = 'new'")
       for name, tables in {"left_join": "t LEFT JOIN u ON u.id = t.id AND u.id = $1 WHERE t.id = $1",
                            "right_join": "u RIGHT JOIN t ON u.id = $1 JOIN t x ON x.id = $1 AND t.id = $1"}.items()},
    "two_columns": Case("SELECT (SELECT min(v) FROM t c WHERE c.parent = $1) FROM t WHERE id = $1",
                        setup="ALTER TABLE t ADD parent int DEFAULT 1; {parent}",
                        change="INSERT INTO t VALUES (2, 'new', 1)"),
    "long_column": Case(f"SELECT (SELECT min(v) FROM t WHERE {LONG} = $1) FROM t WHERE id = $1",
                        setup=f"ALTER TABLE t ADD {LONG} int DEFAULT 1; {{long}}"),
    "dates": Case("""SELECT concat(v, at::date, at + interval '1 day', at::timestamp, at::time, at::timetz,
                  at > date '2020-01-01') FROM t WHERE id = $1""", setup=TIMES),
    "words": Case("""SELECT json_build_object('snow', v || '&', 'unknown', date '2020-01-01', 'known',
                  to_date(today->>'born', 'YYYY-MM-DD')) FROM t WHERE id = $1""", setup=TIMES),
    "temporary_schema": Case(setup="ALTER ROLE {name} SET search_path = {name}, pg_temp, public"),
    "escapes": Case(r"SELECT concat(v, E'\n', at < '2020-01-01') FROM t WHERE id = $1", setup=TIMES),
    "null_date": Case("SELECT concat(v, 'now', CASE WHEN id > 0 THEN at END) FROM t WHERE id = $1", setup=TIMES),
    "unparsed": Case("SELECT json_build_object('today', t) FROM t WHERE id = $1", setup=TIMES),
    "partitions": Case(table=PARTITIONS, change="UPDATE part SET v = 'new'"),
    "child": Case(setup="CREATE TABLE u () INHERITS (t); INSERT INTO u TABLE t; DELETE FROM ONLY t; {u}"),
    "replication": Case(change=f"SET LOCAL session_replication_role = replica; {UPDATE}"),
    "search_path": Case(setup="CREATE FUNCTION pg_notify(text, text) RETURNS int RETURN 0",
                        change=f"SET LOCAL search_path = search_path, pg_catalog; {UPDATE}"),
}

REFUSED = {
    **{name: Case(type=name, id=value, reason="can have several spellings") for name, value in {
        "inet": "192.0.2.1", "citext": "A", "numeric": "1.0", "float8": "1", "bool": "t", "date": "2020-01-01",
        "timestamptz": "2020-01-01"}.items()},
    "caseless": Case(type="text COLLATE caseless", reason="gives an id several spellings", table=(
        "CREATE COLLATION caseless (provider = icu, locale = 'und-u-ks-level2', deterministic = false);" + Case.table)),
    "padding": Case("SELECT v FROM t WHERE id = $1::varchar", type="char(9)", reason=NO_FILTER),
    "expression": Case("SELECT v FROM t WHERE lower(id) = $1", type="text", reason=NO_FILTER),
    "range": Case("SELECT v FROM t WHERE id >= $1", reason=NO_FILTER),
    "either": Case("SELECT v FROM t WHERE id = $1 OR id = 0", reason=NO_FILTER),
    "join": Case("SELECT u.v FROM t JOIN u USING (v) WHERE t.id = $1", setup=OTHER + "{u}", reason=NO_FILTER,
                 change=f"{UPDATE}; UPDATE u SET v = 'new'"),
    **{name: Case(f"SELECT t.v FROM {tables}", setup=OTHER + "{u}", reason=NO_FILTER) for name, tables in {
        "indirect": "t LEFT JOIN u ON u.id = t.id WHERE t.id = $1",
        "kept_left": "t LEFT JOIN u ON u.id = $1 AND t.id = $1",
        "kept_right": "u RIGHT JOIN t ON u.id = $1 AND t.id = $1",
        "full_join": "t FULL JOIN u ON u.id = t.id AND u.id = $1 AND t.id = $1"}.items()},
    "outer_row": Case("SELECT (SELECT min(v) FROM t x WHERE t.id = $1) FROM t WHERE id = $1", reason=NO_FILTER),
    "view": Case("SELECT v FROM u WHERE id = $1", setup="CREATE VIEW u AS TABLE t", reason="u is a view"),
    "materialized": Case("SELECT v FROM u WHERE id = $1", setup="CREATE MATERIALIZED VIEW u AS TABLE t",
                         change=f"{UPDATE}; REFRESH MATERIALIZED VIEW u", reason="u is a materialized view"),
    "foreign": Case(reason="u is a foreign table", change="UPDATE ONLY t SET v = 'new'",
                    setup="CREATE FOREIGN TABLE u () INHERITS (t) SERVER files OPTIONS (filename '/dev/null')"),
    "function": Case("SELECT f(id) FROM t WHERE id = $1", reason="the function f()",
                     setup="CREATE FUNCTION f(int) RETURNS text IMMUTABLE RETURN (SELECT min(v) FROM t)"),
    "operator": Case("SELECT v FROM t WHERE id = $1 AND @@ id", reason="the function f()",
                     setup="CREATE FUNCTION f(int) RETURNS bool RETURN true; "
                           "CREATE OPERATOR @@ (function = f, rightarg = int)"),
    "clock": Case("SELECT v FROM t WHERE id = $1 AND now() > '2020-01-01'", reason="the function now()"),
    "keyword": Case("SELECT v || current_date FROM t WHERE id = $1", reason="depends on the time"),
    "literal": Case("SELECT v || 'today'::date FROM t WHERE id = $1", reason="depends on the time"),
    "parsed": Case("SELECT v || 'now'::text::date FROM t WHERE id = $1", reason="depends on the time"),
    **{name: Case(f"SELECT concat(v, {value}) FROM t WHERE id = $1", reason="depends on the time") for name, value in {
        "period": "tstzrange(NULL, NULL) && '[now,)'", "parsed_period": "'[now,)'::text::tstzrange",
        "dollars": "$$now$$::text::timestamptz", "periods": "'{[2020-01-01,Tomorrow)}'::datemultirange",
        "days": "'{yesterday}'::date[]", "joined": "'today10:00'::timestamp", "zone": "'10:00'::timetz",
        "stored": "nullif(v, v)::date", "computed": "('to' || 'day')::date", "stored_period": "nullif(v, v)::tsrange",
        "stored_days": "ARRAY[nullif(v, v)]::date[]", "escaped": r"E'\x6eow'::date",
        "underscore": "'at_now'::timestamptz", "tab": r"E'\tn\ow'::date",
        "unicode": "U&'!006eow' UESCAPE '!'::date", "quoted": """'[n"o"w,)'::tsrange"""}.items()},
    "age": Case("SELECT concat(v, age(at)) FROM t WHERE id = $1", setup=TIMES, reason="the function age()"),
    "offset": Case("SELECT concat(v, at::time::timetz) FROM t WHERE id = $1", setup=TIMES, reason="function timetz()"),
    "sample": Case("SELECT v FROM t TABLESAMPLE system (100) WHERE id = $1", reason="TABLESAMPLE"),
    "writing": Case("UPDATE t SET id = id WHERE id = $1 RETURNING v", reason="changes rows"),
    "catalog": Case("SELECT to_json(t) FROM t WHERE id = $1", setup="ALTER TABLE t ADD c regclass[]",
                    reason="regclass"),
    "column": Case("SELECT v FROM t WHERE n = $1", setup="ALTER TABLE t ADD n int DEFAULT 1",
                   reason="'loomctl source trigger column column.t n'"),
    "long_column": Case(f"SELECT v FROM t WHERE {LONG} = $1", setup=f"ALTER TABLE t ADD {LONG} int DEFAULT 1",
                        reason="a trigger for t.nnn"),
    "condition": Case(setup=RETRIGGER("INSERT OR UPDATE OR DELETE", "WHEN (false)", "id"), reason=NO_TRIGGER),
    "columns": Case(setup=RETRIGGER("INSERT OR UPDATE OF id OR DELETE", "", "id"), reason=NO_TRIGGER),
    "events": Case(setup=RETRIGGER("INSERT OR DELETE", "", "id"), reason=NO_TRIGGER),
    "replica": Case(setup="ALTER TABLE t ENABLE REPLICA TRIGGER loomcache_replica$id_row", reason=NO_TRIGGER),
    "origin": Case(setup="ALTER TABLE t ENABLE TRIGGER loomcache_origin$id_row", reason=NO_TRIGGER),
    "truncate": Case(setup="DROP TRIGGER loomcache_truncate$id_truncate ON t", reason=NO_TRIGGER),
}

# Each change is one transaction, and sends no notification. With a reason, it leaves a schema that is refused.
MIGRATIONS = {
    "replaced": Case("SELECT row_to_json(t) FROM t WHERE id = $1", change=SWAP, reason=NO_TRIGGER),
    "replaced_well": Case(change=SWAP + "{t}"),
    "view": Case(change="ALTER TABLE t RENAME TO u; CREATE VIEW t AS SELECT id, 'new' v FROM u", reason="is a view",
                 repair="DROP VIEW t; ALTER TABLE u RENAME TO t; {t}"),
    "rewritten": Case(change="ALTER TABLE t ALTER v TYPE text USING 'new'"),
    "columns": Case(setup="ALTER TABLE t ADD w text DEFAULT 'new'",
                    change="ALTER TABLE t RENAME v TO x; ALTER TABLE t RENAME w TO v"),
    "label": Case("SELECT to_json(t) FROM t WHERE id = $1", change="ALTER TYPE e RENAME VALUE 'a' TO 'new'",
                  setup="CREATE TYPE e AS ENUM ('a'); ALTER TABLE t ADD e e[] DEFAULT ARRAY['a'::e]", repair=""),
    "shadowed": Case(change="CREATE TABLE {name}_first.t AS SELECT id, 'new' v FROM t", reason=NO_TRIGGER,
                     setup="CREATE SCHEMA {name}_first AUTHORIZATION {name}", repair="DROP TABLE {name}_first.t"),
    "path": Case(change="CREATE SCHEMA moved; ALTER ROLE {name} SET search_path = moved; SET search_path = moved; "
                        "CREATE TABLE t AS SELECT 1 id, 'new' v; {t}", repair=""),
    "toggled": Case(change=f"ALTER TABLE t DISABLE TRIGGER USER; {UPDATE}; "
                           "ALTER TABLE t ENABLE ALWAYS TRIGGER loomcache_toggled$id_row, "
                           "ENABLE ALWAYS TRIGGER loomcache_toggled$id_truncate"),
    "dropped": Case(change=f"DROP TRIGGER loomcache_dropped$id_row ON t; {UPDATE}", reason=NO_TRIGGER),
    "function": Case(reason=NO_TRIGGER, change="CREATE OR REPLACE FUNCTION loomcache_notify() RETURNS trigger LANGUAGE "
                     f"plpgsql SET search_path = pg_catalog, pg_temp AS 'BEGIN RETURN NULL; END'; {UPDATE}"),
    "child": Case("SELECT min(v) FROM t WHERE id = $1", reason="trigger child child.u id", repair="{u}",
                  change="CREATE TABLE u AS SELECT id, 'new' v FROM t; ALTER TABLE u INHERIT t"),
    "attached": Case(table=PARTITIONS, change="CREATE TABLE u AS SELECT id, 'new' v FROM t; "
                     "ALTER TABLE t DETACH PARTITION part; ALTER TABLE t ATTACH PARTITION u DEFAULT"),
    "emptied": Case("SELECT coalesce(min(v), 'new') FROM t WHERE id = $1", table=PARTITIONS, change="TRUNCATE part",
                    repair="INSERT INTO t VALUES (1)"),
    "policy": Case("SELECT coalesce(min(v), 'new') FROM t WHERE id = $1", reason="row-level security",
                   change="ALTER TABLE t ENABLE ROW LEVEL SECURITY", repair="ALTER ROLE {name} BYPASSRLS"),
}

# These changes affect every source, so they would hide the failure of another case in the same database.
GLOBAL_MIGRATIONS = {
    "timezone": Case("SELECT v || replace(to_char(at, 'HH24'), '09', 'new') FROM t WHERE id = $1", setup=TIMES,
                     change=RELOAD("Asia/Tokyo"), repair=""),
    "cast": Case("SELECT v || e::text FROM t WHERE id = $1", reason="the function f()", repair="DROP CAST (e AS text)",
                 setup="CREATE TYPE e AS ENUM ('a'); ALTER TABLE t ADD e e DEFAULT 'a'; "
                       "CREATE TABLE u AS SELECT 'new' v; CREATE FUNCTION f(e) RETURNS text RETURN (TABLE u)",
                 change="CREATE CAST (e AS text) WITH FUNCTION f(e)"),
}

# Each repair undoes the change, and leaves no trace in the catalog. In between, the id 2 has the value "new".
OR_OLD = "SELECT coalesce(min(v), 'old') FROM t WHERE id = $1"
UNDONE = {
    "attached": Case(OR_OLD, table=PARTITIONS.replace("DEFAULT", "FOR VALUES IN (1)"),
                     setup="CREATE TABLE u AS SELECT 2 id, 'new' v", repair="ALTER TABLE t DETACH PARTITION u",
                     change="ALTER TABLE t ATTACH PARTITION u FOR VALUES IN (2)"),
    "shadowed": Case(OR_OLD, change="CREATE SCHEMA {name}_first; CREATE TABLE {name}_first.t AS SELECT 2 id, 'new' v",
                     repair="DROP SCHEMA {name}_first CASCADE"),
    "timezone": Case("SELECT CASE to_char(at, 'HH24') WHEN '09' THEN 'new' ELSE v END FROM t WHERE id = $1",
                     setup=TIMES + "INSERT INTO t VALUES (2, 'old')", change=RELOAD("Asia/Tokyo"),
                     repair=RELOAD("UTC")),
}


class Schemas:
    """Schemas is a database and the nodes that cache it, with one source for each case."""

    def __init__(self, scene, start_all, cases, max_staleness):
        self.database, self.cases, options = Postgres(scene), cases, {}
        self.database.sql(f"{SHARED}; ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO PUBLIC; "
                          "ALTER DEFAULT PRIVILEGES GRANT ALL ON SCHEMAS TO PUBLIC")
        for name, case in cases.items():
            self.sql(name, 'CREATE SCHEMA "{name}"; CREATE ROLE "{name}" LOGIN;'
                           'ALTER ROLE "{name}" SET search_path = {name}_first, "{name}", public;'
                           f"{case.table} {case.setup}")
            section = {"plugin": "postgres", "prefix": f"{name}:", "load": " ".join(case.load.split()), "threads": 1,
                       "connection": f"{self.database.conninfo} user={name}", "timeout": "30s", "listen": "true",
                       "max_staleness": max_staleness, "ttl": "1h"}
            options |= {f"source_DOT_{name}__{key}": value for key, value in section.items()}
        self.nodes = start_all(server__threads=1, **options)

    def sql(self, name, text):
        case = self.cases[name]
        targets = {"t": ("t", "id"), "u": ("u", "id"), "parent": ("t", "parent"), "long": ("t", LONG)}
        triggers = {key: ctl(None, "source", "trigger", name, *words)[0].replace("BEGIN;", "").replace("COMMIT;", "")
                    for key, words in targets.items() if f"{{{key}}}" in text}
        self.database.sql(f'SET search_path = "{name}", public;' +
                          text.format(name=name, type=case.type, id=case.id, **triggers))

    def await_value(self, name, part):
        for node in self.nodes:
            with node.wire() as wire:
                until(lambda wire=wire: part in str(wire.ask("GET", f"{name}:{self.cases[name].id}")),
                      lambda node=node: f"the value {part} in the source {name}: {doctor.report(node)}")

    def await_cached(self, name):
        await_cached(self.nodes, name, f"{name}:{self.cases[name].id}")

    def await_refusal(self, name):
        for node in self.nodes:
            doctor.finding(node, "source_failing", f"source {name} fails to listen", self.cases[name].reason,
                           "or use ttl instead of listen", limit_s=30)


def in_groups(cases, size=CASES_PER_TEST):
    names = list(cases)
    return pytest.mark.parametrize("cases", [
        pytest.param({name: cases[name] for name in names[i:i + size]}, id=names[i])
        for i in range(0, len(names), size)])


@on(slow=(in_memory,), long=(replicated,), **NO_SYNC)
@in_groups(SUPPORTED)
def test_a_notification_reaches_the_key(scene, start_all, cases):
    schemas = Schemas(scene, start_all, cases, "1h")
    for name, case in cases.items():
        schemas.await_cached(name)
        n_dropped = total(schemas.nodes, f"source_{name}_dropped_rows")
        schemas.sql(name, case.change)
        schemas.await_value(name, "new")
        assert total(schemas.nodes, f"source_{name}_dropped_rows") == n_dropped, name


@on(slow=(in_memory,))
@in_groups(REFUSED)
def test_an_unverifiable_schema_is_refused(scene, start_all, cases):
    schemas = Schemas(scene, start_all, cases, "250ms")
    for name, case in cases.items():
        schemas.await_refusal(name)
        schemas.await_value(name, "old")
        schemas.sql(name, case.change)
    for name in cases:
        schemas.await_value(name, "new")


def run_migrations(scene, start_all, cases):
    schemas = Schemas(scene, start_all, cases, "2s")
    for name, case in cases.items():
        schemas.await_cached(name)
        schemas.sql(name, case.change)
    for name, case in cases.items():
        schemas.await_value(name, "new")
        if case.reason:
            schemas.await_refusal(name)
        schemas.sql(name, case.repair)
    for name in cases:
        schemas.await_cached(name)
        schemas.sql(name, f"UPDATE {'moved.' if name == 'path' else ''}t SET v = 'last'")
        schemas.await_value(name, "last")
    until(lambda: not any("fails to listen" in doctor.report(node) for node in schemas.nodes), "the findings to end")


@on(slow=(in_memory,), long=(replicated, cache_mode), **NO_SYNC)
@in_groups(MIGRATIONS)
def test_a_migration_is_noticed(scene, start_all, cases):
    run_migrations(scene, start_all, cases)


@on(slow=(in_memory,))
@in_groups(GLOBAL_MIGRATIONS, size=1)
def test_a_global_migration_is_noticed(scene, start_all, cases):
    run_migrations(scene, start_all, cases)


@on(slow=(in_memory,), long=(replicated, cache_mode), **NO_SYNC)
@in_groups(UNDONE, size=1)
def test_a_change_that_is_undone_between_two_heartbeats(scene, start_all, cases):
    (name, case), = cases.items()
    schemas = Schemas(scene, start_all, cases, "15s")
    schemas.await_cached(name)
    with schemas.nodes[0].wire() as wire:
        schemas.sql(name, case.change)
        until(lambda: wire.ask("GET", f"{name}:2") == b"new" or not wire.ask("DEL", f"{name}:2"), "the other value")
        schemas.sql(name, case.repair)
        until(lambda: wire.ask("GET", f"{name}:2") == b"old", "the value of the restored schema", 30)
    schemas.await_cached(name)


def with_slow_rows(scene, start_all, case):
    """Returns the Schemas of a case in which a row with an id from 3 on takes hours to load."""
    case = dataclasses.replace(case, load=case.load + """
        AND (SELECT count(*) FROM generate_series(0, id / 3 * 400000) a, generate_series(0, id / 3 * 400000) b) > 0""")
    schemas = Schemas(scene, start_all, {"s": case}, "15s")
    schemas.await_cached("s")
    return schemas


def cancel_slow_row(schemas, first):
    """Waits for the load of a slow row, calls first(), and cancels that load."""
    slow = ("FROM pg_stat_activity WHERE usename = 's' AND state = 'active' AND query ~ 'count.*400000' "
            "AND query_start < now() - interval '0.2 s'")
    (pid, began), = until(lambda: schemas.database.sql(f"SELECT pid, query_start::text {slow}"), "the slow row")
    first()
    schemas.database.sql(f"SELECT pg_cancel_backend({pid})")
    until(lambda: (pid, began) not in schemas.database.sql(f"SELECT pid, query_start::text {slow}"), "its end")


@on(slow=(in_memory,))
def test_a_change_that_is_undone_during_a_slow_load(scene, start_all):
    """The digest at the end of the batch comes too late to see the change."""
    schemas = with_slow_rows(scene, start_all, UNDONE["shadowed"])
    with schemas.nodes[0].wire() as wire:
        schemas.sql("s", UNDONE["shadowed"].change + "; INSERT INTO s_first.t VALUES (3, 'new')")
        wire.send(command("MGET", "s:2", "s:3"))
        cancel_slow_row(schemas, lambda: schemas.sql("s", "ALTER SCHEMA s_first RENAME TO away"))
        wire.reply()
        until(lambda: wire.ask("GET", "s:2") == b"old", "the value of the restored schema", 30)


@on(slow=(in_memory,))
def test_a_setting_that_changes_and_returns_within_one_batch(scene, start_all):
    """The id 2 is loaded between two slow rows, so no digest of its batch sees the other time zone."""
    case = UNDONE["timezone"]
    case = dataclasses.replace(case, setup=case.setup + "; INSERT INTO t VALUES (3, 'old'), (4, 'old')")
    schemas = with_slow_rows(scene, start_all, case)

    def apply(slow_id, zone):
        schemas.sql("s", f"DELETE FROM t WHERE id = {slow_id}; {RELOAD(zone)}")
        until(lambda: schemas.database.sql("SHOW timezone") == [(zone,)], f"the time zone {zone}")

    with schemas.nodes[0].wire() as wire:
        wire.send(command("MGET", "s:3", "s:2", "s:4"))
        cancel_slow_row(schemas, lambda: apply(3, "Asia/Tokyo"))
        cancel_slow_row(schemas, lambda: apply(4, "UTC"))
        wire.reply()
        until(lambda: wire.ask("GET", "s:2") == b"old", "the value of the restored setting", 30)


@on(slow=(in_memory,))
def test_loads_follow_a_setting_while_the_listener_is_down(scene, start_all):
    case = GLOBAL_MIGRATIONS["timezone"]
    schemas = Schemas(scene, start_all, {"s": case}, "1s")
    schemas.await_cached("s")
    schemas.database.sql("""REVOKE TEMPORARY ON DATABASE postgres FROM PUBLIC; SELECT pg_terminate_backend(pid)
                            FROM pg_stat_activity WHERE usename = 's' AND query !~ '^PREPARE transient'""")
    schemas.await_refusal("s")
    schemas.sql("s", case.change)
    schemas.await_value("s", "new")


@on(slow=(in_memory,))
def test_the_end_of_an_idle_session_drops_no_row(scene, start_all):
    schemas = Schemas(scene, start_all, {"s": Case()}, "5s")
    schemas.await_cached("s")
    n_dropped = total(schemas.nodes, "source_s_dropped_rows")
    sessions = "FROM pg_stat_activity WHERE usename = 's' AND query ~ '^PREPARE {}'".format
    assert schemas.database.sql(f"SELECT pg_terminate_backend(pid, 30000) {sessions('transient')}") == [(True,)]
    assert schemas.nodes[0].wire().ask("GET", "s:2") is None
    heartbeats = set()
    last_heartbeat = f"SELECT query_start {sessions('heartbeat')} AND state = 'idle'"
    until(lambda: heartbeats.update(schemas.database.sql(last_heartbeat)) or len(heartbeats) > 2, "two more heartbeats")
    assert total(schemas.nodes, "source_s_dropped_rows") == n_dropped


@on(slow=(in_memory,))
def test_a_node_tells_the_others_when_its_own_sessions_have_been_replaced(scene, start_all):
    """Its old sessions may have loaded rows for a node that had already noticed the new search_path."""
    schemas = Schemas(scene, start_all, {"path": MIGRATIONS["path"]}, "1s")
    schemas.await_cached("path")
    with contextlib.closing(schemas.database.connect()) as other_node:
        other_node.cursor().execute("LISTEN loomcache_path")
        schemas.sql("path", MIGRATIONS["path"].change)
        until(lambda: other_node.poll() or [one.payload for one in other_node.notifies][:1] == [""], "a notification")
    assert schemas.nodes[0].wire().ask("GET", "path:1") == b"new"


@on(slow=(replicated,), **NO_SYNC)
def test_a_cluster_notices_a_replaced_table(scene, start_all):
    run_migrations(scene, start_all, {name: MIGRATIONS[name] for name in ("replaced", "replaced_well")})


@on(slow=(in_memory,))
def test_a_role_without_temporary_objects(scene, start_all):
    case = Case(setup="REVOKE TEMPORARY ON DATABASE postgres FROM PUBLIC", reason="Grant it TEMPORARY")
    schemas = Schemas(scene, start_all, {"s": case}, "1s")
    schemas.await_refusal("s")
    schemas.sql("s", "GRANT TEMPORARY ON DATABASE postgres TO s; ALTER ROLE s SET default_transaction_read_only = on")
    schemas.await_cached("s")
    assert not schemas.database.sql("SELECT 1 FROM pg_proc WHERE proname = 'loomcache_load'")
