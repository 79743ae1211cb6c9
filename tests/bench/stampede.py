"""The measurement "stampede": many clients miss the same keys, with read-through and with cache-aside."""
import asyncio
import concurrent.futures
import contextlib
import functools
import pathlib
import queue
import sys
import time

import load
import pauses
from report import median, table
from servers import Server

sys.path.append(str(pathlib.Path(__file__).resolve().parent.parent / "e2e"))
from kit import where  # noqa: E402
from kit.postgres import Postgres  # noqa: E402
from kit.scene import Scene  # noqa: E402
from kit.wire import command  # noqa: E402

CLIENTS, DATABASE_CONNECTIONS, QUERY_MS, STAMPEDES_PER_ROUND = 500, 16, 10, 3
KEY_COUNTS = (1, 10)
LOCK_POLL_S = 0.005
# The sequence lets the database itself count the queries.
QUERY = f"SELECT 'value of ' || $1::text FROM nextval('queries'), pg_sleep({QUERY_MS / 1000})"


class Pool:
    """Pool is the database connection pool of the cache-aside applications."""

    def __init__(self, database):
        self.threads = concurrent.futures.ThreadPoolExecutor(DATABASE_CONNECTIONS)
        self.cursors = queue.SimpleQueue()
        for _ in range(DATABASE_CONNECTIONS):
            cursor = database.connect().cursor()
            cursor.execute(f"PREPARE load AS {QUERY}")
            self.cursors.put(cursor)

    def query(self, row_id):
        cursor = self.cursors.get()
        try:
            cursor.execute("EXECUTE load(%s)", [row_id])
            return cursor.fetchone()[0].encode()
        finally:
            self.cursors.put(cursor)


async def ask(client, *words):
    reader, writer = client
    writer.write(command(*words))
    line = await reader.readline()
    if line[:1] not in (b"$", b"+"):
        raise SystemExit(f"bench: {words[0]}: {line!r}")
    if line == b"$-1\r\n":
        return None
    return (await reader.readexactly(int(line[1:]) + 2))[:-2] if line[:1] == b"$" else line


async def read_through(client, row_id):
    return await ask(client, "GET", f"row:{row_id}")


async def cache_aside(pool, has_lock, client, row_id):
    if value := await ask(client, "GET", f"row:{row_id}"):
        return value
    if has_lock and not await ask(client, "SET", f"lock:{row_id}", 1, "NX", "EX", 60):
        while not (value := await ask(client, "GET", f"row:{row_id}")):
            await asyncio.sleep(LOCK_POLL_S)
        return value
    value = await asyncio.wrap_future(pool.threads.submit(pool.query, row_id))
    await ask(client, "SET", f"row:{row_id}", value, "EX", 60)
    return value


async def burst(clients, read, ids):
    """Lets all clients read at once, and returns the p50 and p99 of the milliseconds since their common start."""
    began = time.monotonic()

    async def latency_ms(client, row_id):
        if (value := await read(client, row_id)) != f"value of {row_id}".encode():
            raise SystemExit(f"bench: wrong value of the row {row_id}: {value!r}")
        return (time.monotonic() - began) * 1000
    times = sorted(await asyncio.gather(*(latency_ms(client, ids[i % len(ids)]) for i, client in enumerate(clients))))
    return times[len(times) // 2], times[len(times) * 99 // 100]


async def one_stampede(database, clients, read, n_keys):
    """Returns the figures of one table row. The ids are new, so every key is missing."""
    [(before,)] = database.sql("SELECT nextval('queries')")
    ids = [f"{before}-{i}" for i in range(n_keys)]
    p50, p99 = await burst(clients, read, ids)
    [(after,)] = database.sql("SELECT last_value FROM queries")
    return after - before, p50, p99, (await burst(clients, read, ids))[1]


async def compare(database, applications, n_stampedes):
    clients = {name: [await asyncio.open_connection("127.0.0.1", server.port) for _ in range(CLIENTS)]
               for name, (server, _) in applications.items()}
    for name, (_, read) in applications.items():  # This opens the source's connections, as those of the pool are open.
        await one_stampede(database, clients[name], read, 4 * DATABASE_CONNECTIONS)
    rows = []
    for n_keys in KEY_COUNTS:
        load.progress(f"stampede: {n_keys} keys")
        results, spans = ({name: [] for name in applications} for _ in range(2))
        for _ in range(n_stampedes):
            for name, (_, read) in applications.items():
                span = pauses.Span()
                results[name].append(await one_stampede(database, clients[name], read, n_keys))
                spans[name].append({"paused": span.paused()})
        rows += [[pauses.marked(name, spans[name]), n_keys,
                  *(f"{median(column):.0f}" for column in zip(*results[name]))] for name in results]
    for _, writer in sum(clients.values(), []):
        writer.close()
    return rows


def stampede(bench):
    o = bench.options
    where.set_build(pathlib.Path(o.build))
    peers = [name for name in ("valkey-1t", "valkey") if name in bench.peers][:1]
    with contextlib.ExitStack() as cleanups:
        scene = Scene()
        cleanups.callback(scene.kill)
        database = Postgres(scene)
        [(version,)] = database.sql("CREATE SEQUENCE queries; SHOW server_version")
        ini = scene.file("source.ini", f"[source.rows]\nplugin = postgres\nprefix = row:\nload = {QUERY}\n"
                         f"connection = {database.conninfo}\nthreads = {DATABASE_CONNECTIONS}\ntimeout = 30s\n")
        node = Server(bench, "loomcache", o.threads, more=[ini])
        cleanups.callback(node.stop)
        applications = {"loomcache, read-through": (node, read_through)}
        for name in peers:
            peer, pool = Server(bench, name, o.threads), Pool(database)
            cleanups.callback(peer.stop)
            cleanups.enter_context(pool.threads)
            applications[f"{name}, cache-aside"] = peer, functools.partial(cache_aside, pool, False)
            applications[f"{name}, cache-aside with a lock"] = peer, functools.partial(cache_aside, pool, True)
        rows = asyncio.run(compare(database, applications, o.rounds * STAMPEDES_PER_ROUND))
    return (f"{CLIENTS} clients each read one missing key at the same time. A query takes {QUERY_MS} ms on one of "
            f"{DATABASE_CONNECTIONS} connections to PostgreSQL {version.split()[0]}. Each figure is the median of "
            f"{o.rounds * STAMPEDES_PER_ROUND} stampedes.\n\n"
            + table(["application", "keys", "database queries", "p50, ms", "p99, ms", "p99 of hits, ms"], rows))
