"""The measurement "misses": the latency of a miss with read-through, and with cache-aside on the same nodes."""
import pathlib
import statistics
import sys
import time

import load
import pauses
from report import table

sys.path.append(str(pathlib.Path(__file__).resolve().parent.parent / "e2e"))
from kit import where  # noqa: E402
from kit.durable import Durable  # noqa: E402
from kit.modes import replicated  # noqa: E402
from kit.postgres import Postgres  # noqa: E402
from kit.scene import Scene  # noqa: E402

BLOCKS_PER_ROUND, MISSES_PER_BLOCK, MGET_KEYS = 4, 50, 20
ROWS = 200000
SYNC = {"persistence__sync": "always"}
SETUPS = {"in memory": lambda scene, options: {"": scene.node(**options)},
          "with a WAL": lambda scene, options: {"": Durable(scene, **SYNC, **options).start()},
          "three nodes": lambda scene, options: dict(zip((", follower", None, ", leader"),
                                                         replicated.start_all(scene, **SYNC, **options)))}


def read_through(wire, _, ids):
    return wire.ask("GET" if len(ids) == 1 else "MGET", *(f"row:{i}" for i in ids))


def cache_aside(wire, cursor, ids):
    wire.ask("GET" if len(ids) == 1 else "MGET", *(f"aside:{i}" for i in ids))
    cursor.execute(*(("EXECUTE one(%s)", ids) if len(ids) == 1 else ("EXECUTE many(%s)", [ids])))
    rows = cursor.fetchall()
    wire.ask("MSET", *(word for i, value in rows for word in (f"aside:{i}", value)))
    return rows[0][1].encode() if len(ids) == 1 else [value.encode() for _, value in sorted(rows)]


def compare(wire, cursor, new_ids, n_keys, n_blocks):
    """Returns the median microseconds per request of each application. The blocks of the two alternate."""
    times = {read_through: [], cache_aside: []}
    for read in list(times) * n_blocks:
        for _ in range(MISSES_PER_BLOCK):
            ids = [next(new_ids) for _ in range(n_keys)]
            began = time.perf_counter()
            found = read(wire, cursor, ids)
            times[read].append((time.perf_counter() - began) * 1e6)
            if (found if n_keys > 1 else [found]) != [b"value of %d" % i for i in ids]:
                raise SystemExit(f"bench: wrong values of the rows {ids}: {found!r}")
    return [statistics.median(times[read]) for read in times], [statistics.mean(times[read]) for read in times]


def misses(bench):
    o = bench.options
    where.set_build(pathlib.Path(o.build))
    rows = []
    for name, start in SETUPS.items():
        load.progress(f"misses: {name}")
        scene = Scene()
        try:
            database = Postgres(scene)
            database.sql(f"CREATE TABLE items AS SELECT i AS id, 'value of ' || i AS value "
                         f"FROM generate_series(1, {ROWS * o.rounds}) i;"
                         "ALTER TABLE items ADD PRIMARY KEY (id); ANALYZE")
            cursor = database.connect().cursor()
            cursor.execute("PREPARE one AS SELECT id, value FROM items WHERE id = $1;"
                           "PREPARE many(int[]) AS SELECT id, value FROM items WHERE id = ANY($1)")
            section = {"plugin": "postgres", "prefix": "row:", "connection": database.conninfo,
                       "load": "SELECT value FROM items WHERE id = $1"}
            nodes = start(scene, {f"source_DOT_rows__{key}": value for key, value in section.items()})
            new_ids = iter(range(1, ROWS * o.rounds))
            for role, node in nodes.items():
                for n_keys in (1, MGET_KEYS) if role is not None else ():
                    span = pauses.Span()
                    medians, means = compare(node.wire(), cursor, new_ids, n_keys, o.rounds * BLOCKS_PER_ROUND)
                    rows.append([span.marked(name + role), n_keys, *(f"{us:.0f}" for us in medians),
                                 f"{medians[0] / medians[1]:.2f}", f"{means[0] / means[1]:.2f}"])
        finally:
            scene.kill()
    return (f"One client sends {o.rounds * BLOCKS_PER_ROUND * MISSES_PER_BLOCK} requests for missing keys in each way, "
            "one after another. The times are medians.\n\n"
            + table(["nodes", "keys", "read-through, µs", "cache-aside, µs", "ratio", "ratio of the means"], rows))
