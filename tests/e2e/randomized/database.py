"""This module has the PostgreSQL server behind the sources of a run, and the faults of that server.

The source `rows` writes the table `items`, and `audit` lists the values that it has stored. The source `feed` only
reads the table `feed`, which another program writes. An id that begins with "bulk" has no model.
"""
import contextlib

import psycopg2

from kit import loomctl
from kit.postgres import Postgres
from kit.source_table import UPSERT
from randomized import outage
from randomized.model import REJECTED

NAME_BYTES = 16  # This much of a value identifies it.
N_BULK_ROWS = 2000
SCHEMA = f"""
CREATE TABLE items (id text PRIMARY KEY, value text CHECK (NOT starts_with(value, '{REJECTED.decode()}')),
                    version bigint NOT NULL);
CREATE TABLE audit (id text, name text);
CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
    INSERT INTO audit VALUES (NEW.id, left(NEW.value, {NAME_BYTES}));
    RETURN NULL;
END $$;
CREATE TRIGGER audit AFTER INSERT OR UPDATE ON items FOR EACH ROW WHEN (NEW.value IS NOT NULL) EXECUTE FUNCTION audit();
CREATE TABLE feed (id text PRIMARY KEY, value text, copies int DEFAULT 1);
INSERT INTO feed SELECT 'bulk' || i, 'x', (1000 * 400 ^ (i % 10 / 9.0))::int FROM generate_series(1, {N_BULK_ROWS}) i"""


class Database(Postgres):
    def __init__(self, scene, config):
        super().__init__(scene, unix_socket_directories=".")  # Nodes in other network namespaces reach this socket.
        self.config = config
        self.sql(SCHEMA)
        for section, table in ("rows", "items"), ("feed", "feed"):
            self.sql(loomctl.run("source", "trigger", section, table, "id").stdout)

    def options(self):
        """Returns the settings of the nodes that the seed does not draw."""
        value = "repeat(value, copies)"
        columns = f"{value} AS value, id" if self.config.source_DOT_feed__type == "hash" else value
        statements = {"feed": {"load": f"SELECT {columns} FROM feed WHERE id = $1"},
                      "rows": {"load": "SELECT value FROM items WHERE id = $1", "store": UPSERT.format("$2", "$3"),
                               "delete": UPSERT.format("NULL", "$2")}}
        common = {"plugin": "postgres", "connection": f"host={self.data} port={self.port} user=postgres"}
        return {f"source_DOT_{name}__{key}": value for name in self.config.source_names
                for key, value in {**common, **statements[name]}.items()}

    @contextlib.contextmanager
    def cursor(self):
        """Opens a session for the calling thread. Its end releases its locks."""
        with contextlib.closing(self.connect()) as session:
            yield session.cursor()

    def outside_writer(self):
        """Returns a function that changes a row of `feed`, and returns False if the outcome is unknown."""
        session = None

        def write(name, value):
            nonlocal session
            try:
                session = session if session and not session.closed else self.connect()
                session.cursor().execute(
                    "INSERT INTO feed VALUES (%(id)s, %(value)s) ON CONFLICT (id) DO UPDATE SET value = excluded.value"
                    if value else "DELETE FROM feed WHERE id = %(id)s", {"id": name, "value": value and value.decode()})
            except (psycopg2.DatabaseError, psycopg2.InterfaceError):
                return False
            return True
        return write


def has_sources(config):
    return config.sources


@outage(when=has_sources)
def database_restart(run, client):
    run.deployment.database.stop(crash=client.rng.random() < 0.5)
    run.sleep(client.rng.uniform(0, 3))
    with run.deployment.starting:
        run.deployment.database.start()


@outage(when=has_sources)
def database_pause(run, client):
    run.deployment.database.pause()
    run.sleep(client.rng.uniform(0.2, 4))
    run.deployment.database.resume()


@outage(when=has_sources)
def database_disconnects(run, client):
    with run.deployment.database.cursor() as cursor:
        for _ in range(client.rng.randint(1, 10)):
            cursor.execute("SELECT pg_terminate_backend(pid) FROM pg_stat_activity "
                           "WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()")
            run.sleep(0.1)


@outage(when=has_sources)
def database_locks(run, client):
    """A locked row delays its writes, and a locked table also delays the loads."""
    some_rows = "SELECT FROM items WHERE random() < 0.3 FOR UPDATE SKIP LOCKED"
    with run.deployment.database.cursor() as cursor:
        cursor.execute("BEGIN; " + client.rng.choice((some_rows, some_rows, "LOCK items", "LOCK feed")))
        run.sleep(client.rng.uniform(0.5, 4))
