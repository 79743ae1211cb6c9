"""The measurement "summary": the figures for which the project has an aim, and from which the chart is drawn.

Every row is always printed. A row without a peer says "not measured". docs/bench.md describes the methods.

strings     CPU time per GET and SET.
types       CPU time per command on hashes, lists, sets and sorted sets.
fsync       Rate and p99 of SETs that are acknowledged after fsync.
replicated  Rate and p99 of SETs on three nodes.
disk        Rate of GETs when most values are on disk.
"""
import cluster
import data_types
import durable
import load
import servers
import storage
from load import progress
from measure import fill, ratios, rounds_of
from report import at_least, at_most, median, table
from servers import Server

HEAD = ["case", "unit", "loomcache", "peer", "peer's figure", "ratio", "range", "aim", "met"]
UNITS = {"cpu": ("CPU µs", 2), "rps": ("ops/s", 0), "p99": ("p99 µs", 0)}  # field: (name, decimal places)
ROUNDS_MIN = 5
# The duration of a round, in multiples of --seconds.
STRINGS_LENGTH, FSYNC_LENGTH, REPLICATED_LENGTH = .5, 3.75, 5
# Snapshots of a larger data set are longer but rarer. They would fall into few rounds, which the median ignores.
DURABLE_KEYS = 100000
TYPE_CASES = {1: ("HGET", "HSET", "HGETALL of 10", "LPUSH with RPOP", "SADD", "SISMEMBER"),
              16: ("SISMEMBER", "SADD", "ZADD", "ZINCRBY")}
HIT_RATIO_MIN = .99


def row(case, got, field, aim, peers, ours="loomcache"):
    """Returns the row that compares `ours` with the best of those `peers` that have results in `got`."""
    unit, digits = UNITS[field]
    best, compare = (max, at_least) if field == "rps" else (min, at_most)
    figures = {name: f"{median([r[field] for r in results]):.{digits}f}" for name, results in got.items()}
    peer = durable.better_peer(got, [name for name in peers if name in got], field, best)
    if not peer:
        return [case, unit, figures[ours], "none", "", "not measured", "", *compare(None, aim)]
    each = ratios(got, ours, peer, field)
    return [case, unit, figures[ours], peer, figures[peer], f"{median(each):.2f}", f"{min(each):.2f}-{max(each):.2f}",
            *compare(median(each), aim)]


def strings(bench):
    o, rows = bench.options, []
    seconds = o.seconds * STRINGS_LENGTH
    running = {name: Server(bench, name, o.threads, o.memory_mb) for name in ["loomcache", *bench.peers]}
    for server in running.values():
        fill(bench, server, o.keys, 16, 64)
    running["baseline"] = Server(bench, "baseline", o.threads)
    for depth, aim, peers in (16, .7, bench.peers), (1, 1, ["baseline"]):
        for op in "get", "set":
            case = f"{op.upper()}, pipeline {depth}"
            progress(f"summary: {case}")
            got = rounds_of([running[name] for name in ["loomcache", *peers]], o.rounds, lambda server, i: load.run(
                bench, server, op, connections=50, threads=o.client_threads, pipeline=depth, keys=o.keys,
                seconds=seconds, seed=i + 1), warm_up=True)
            for name, results in got.items():
                if any(r["misses"] for r in results):
                    raise SystemExit(f"bench: {name} has evicted keys. Raise --memory-mb or lower --keys.")
            rows.append(row(case, got, "cpu", aim, peers))
    return f"{o.keys} keys; {o.rounds} rounds of {seconds:g} s.\n\n" + table(HEAD, rows)


def types(bench):
    peers = data_types.names_of(bench)[1:]
    got = data_types.cpu_rounds(bench, lambda case, depth: case in TYPE_CASES[depth])
    rows = [row(f"{case}, pipeline {depth}", got[case, depth], "cpu", data_types.CPU_TARGETS[depth], peers)
            for depth, cases in TYPE_CASES.items() for case in cases]
    return f"{bench.options.rounds} rounds.\n\n" + table(HEAD, rows)


def durable_round(bench, server, nodes, i, **shape):
    """Runs one round of SETs. The result includes the snapshots and the WAL bytes of the first of `nodes`."""
    before = nodes[0].metrics()
    result = load.run(bench, server, "set", threads=bench.options.client_threads, keys=DURABLE_KEYS, seed=i + 1,
                      **shape)
    durable.await_snapshots(nodes)
    after = nodes[0].metrics()
    if after:
        for name in "snapshots", "wal_bytes":
            result[name] = after[f"loomcache_{name}_total"] - before[f"loomcache_{name}_total"]
    return result


def warm_up(bench, server, nodes, after=None):
    fill(bench, server, DURABLE_KEYS, 16, 64)
    durable_round(bench, server, nodes, -1, seconds=bench.options.seconds, after=after)


def background_work(results):
    return (f"LoomCache wrote {sum(r['wal_bytes'] for r in results) / 2**20:.0f} MiB of WAL per node, and took a "
            f"snapshot in {sum(r['snapshots'] > 0 for r in results)} of its {len(results)} rounds.\n\n")


def fsync(bench):
    o, peers, rows, ours = bench.options, durable.peers_of(bench), [], []
    seconds = o.seconds * FSYNC_LENGTH
    running = [Server(bench, name, o.threads, o.memory_mb, sync="always") for name in ["loomcache", *peers]]
    for server in running:
        warm_up(bench, server, [server])
    for connections in 50, 256:
        case = f"SET, {connections} connections"
        progress(f"summary: fsync, {case}")
        got = rounds_of(running, o.rounds, lambda server, i: durable_round(
            bench, server, [server], i, connections=connections, seconds=seconds))
        rows += [row(case, got, "rps", 1.3, peers), row(case, got, "p99", 1, peers)]
        ours += got["loomcache"]
    return f"{o.rounds} rounds of {seconds:g} s.\n\n" + table(HEAD, rows) + background_work(ours)


def replicated(bench):
    o, group = bench.options, cluster.loomcache(bench, n_groups=1)
    seconds, wait, waitaof = o.seconds * REPLICATED_LENGTH, "valkey, WAIT 1", "valkey, WAITAOF 1 1"
    peers = [name for name in bench.peers if name.startswith("valkey")]
    ways = [cluster.Way("leader", group, None), cluster.Way("follower", group, None)]
    warm_up(bench, group, group.members)
    if peers:
        valkey = cluster.valkey(bench)
        warm_up(bench, valkey, valkey.members, "WAITAOF 1 2 30000")  # Both replicas must have caught up.
        ways += [cluster.Way(wait, valkey, "WAIT 1 5000"), cluster.Way(waitaof, valkey, "WAITAOF 1 1 5000")]

    def one(way, i):
        cluster.to_leader(group)  # Leadership may have moved to the preferred node.
        if way.name == "follower":
            group.port = next(member.port for member in group.members if member.port != group.port)
        return durable_round(bench, way.group, way.group.members, i, connections=50, seconds=seconds, after=way.after)
    progress("summary: replicated SET")
    got = rounds_of(ways, o.rounds, one)
    rows = [row("SET at the leader", got, "p99", 1, [wait], "leader"),
            row("SET at a follower", got, "p99", 1, [wait], "follower"),
            row("SET at a follower", got, "p99", None, [waitaof], "follower"),
            row("SET at a follower", got, "rps", cluster.WAIT_TARGET, [wait, waitaof], "follower")]
    return (f"{o.rounds} rounds of {seconds:g} s.\n\n" + table(HEAD, rows)
            + background_work(got["leader"] + got["follower"]))


def disk(bench):
    o, rows = bench.options, []
    cases = {"file": "GET, page cache (default)", "file, direct": "GET, O_DIRECT"}
    progress("summary: values on disk")
    title, _, _, got = storage.measure_size(bench, 1024, cases)
    hits = {name: storage.hit_ratio(results) for name, results in got.items()}
    for name, case in cases.items():
        if hits[name] < HIT_RATIO_MIN:
            raise SystemExit(f"bench: the backend '{name}' has a hit ratio of {hits[name]:.3f}, expected at least "
                             f"{HIT_RATIO_MIN}. Its rate would be too high. Check the free space in {bench.disk}.")
        rows.append(row(case, got, "rps", 1, ["memcached"], name))
    note = f"LoomCache's hit ratio was {min(hits[name] for name in cases):.3f}."
    if "memcached" in hits:
        note += f" memcached reads through the page cache in both rows, and its hit ratio was {hits['memcached']:.3f}."
        note += " Its misses are cheap, and count as GETs." * (hits["memcached"] < HIT_RATIO_MIN)
    return f"{title}; {o.rounds} rounds of {o.seconds:g} s.\n\n{table(HEAD, rows)}{note}\n\n"


PARTS = {"strings": strings, "types": types, "fsync": fsync, "replicated": replicated, "disk": disk}


def summary(bench, part):
    needs_disk, setup = part not in ("strings", "types"), f"{bench.options.threads} LoomCache threads; "
    if needs_disk:
        durable.require_disk(bench)
        setup += f"data on {durable.file_system(bench.disk)}; "
    try:
        text = PARTS[part](bench)
    finally:
        servers.stop_all()
        if needs_disk:
            durable.close_disk(bench)
    return setup + text
