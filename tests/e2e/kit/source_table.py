"""This module puts nodes of every kind in front of a PostgreSQL table whose loads a test can count and delay."""
import contextlib

from kit import doctor
from kit.postgres import Postgres
from kit.until import until
from kit.wire import Refused

# load_row() reads the row before it waits, so that a delayed load returns an old value.
SCHEMA = """
CREATE TABLE items (id text PRIMARY KEY, value text CHECK (value <> 'bad'), version bigint NOT NULL DEFAULT 0);
CREATE SEQUENCE loads;
SELECT nextval('loads');
CREATE FUNCTION load_row(wanted text) RETURNS text LANGUAGE plpgsql AS $$
DECLARE result text := (SELECT value FROM items WHERE id = wanted);
BEGIN
    PERFORM nextval('loads'), pg_advisory_xact_lock_shared(hashtext(wanted));
    RETURN result;
END $$"""
UPSERT = ("INSERT INTO items VALUES ($1, {}, {}) ON CONFLICT (id) DO UPDATE "
          "SET value = excluded.value, version = excluded.version WHERE items.version < excluded.version")


class Table(Postgres):
    def __init__(self, scene, **rows):
        super().__init__(scene)
        self.sql(SCHEMA)
        self.put(**rows)

    def section(self, name="t", **settings):
        """Returns the options of a node for the keys that begin with the name and a colon."""
        settings = {"plugin": "postgres", "prefix": f"{name}:", "connection": self.conninfo, "timeout": "30s",
                    "threads": 2, "load": "SELECT load_row($1)", "store": UPSERT.format("$2", "$3"),
                    "delete": UPSERT.format("NULL", "$2"), **settings}
        return {f"source_DOT_{name}__{key}": value for key, value in settings.items()}

    def put(self, **rows):
        self.sql("INSERT INTO items SELECT * FROM unnest(%s::text[], %s::text[]) "
                 "ON CONFLICT (id) DO UPDATE SET value = excluded.value", list(rows), list(map(str, rows.values())))

    def rows(self):
        return dict(self.sql("SELECT id, value FROM items WHERE value IS NOT NULL"))

    def n_loads(self):
        return self.sql("SELECT last_value - 1 FROM loads")[0][0]

    def is_delaying(self):
        """Returns true once a load has waited for so long that it no longer counts as quick."""
        return bool(self.sql("SELECT 1 FROM pg_locks WHERE waitstart < clock_timestamp() - interval '30 ms'"))

    @contextlib.contextmanager
    def delaying(self, name):
        """Delays the loads of one row. The value is a function that waits until such a load has read the row."""
        self.sql("SELECT pg_advisory_lock(hashtext(%s))", name)
        yield lambda: until(self.is_delaying, "the load to begin")
        self.sql("SELECT pg_advisory_unlock(hashtext(%s))", name)


def total(nodes, field):
    """Returns the sum of an INFO field over the running nodes."""
    return sum(node.info()[field] for node in nodes if node is not None)


def await_cached(nodes, name, key):
    """Waits until all nodes listen to the source, and the first returns the key without a load."""
    def is_hit():
        n_before = total(nodes, f"source_{name}_load_calls")
        return not isinstance(wire.ask("GET", key), Refused) and total(nodes, f"source_{name}_load_calls") == n_before
    until(lambda: total(nodes, f"source_{name}_listening") == len(nodes),
          lambda: f"the source {name} to listen: {doctor.report(nodes[0])}")
    with nodes[0].wire() as wire:
        until(is_hit, f"{key} to be cached")
