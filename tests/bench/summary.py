"""The measurement "summary": the figures for which the project has an aim, and from which the chart is drawn.

Every row is always printed. A row without a peer says "not measured". docs/bench.md describes the methods.

strings     CPU time per GET and SET.
types       CPU time per command on hashes, lists, sets and sorted sets.
fsync       Highest rate of SETs that are acknowledged after fsync, and their p99 at a rate that all servers reach.
replicated  The same on three nodes.
disk        The same for GETs, when most values are on disk.
"""
import cluster
import data_types
import durable
import load
import pauses
import servers
import storage
from load import progress
from measure import fill, paced_rounds, ratios, rounds_of
from report import at_least, at_most, median, table
from servers import Server

HEAD = ["case", "unit", "loomcache", "peer", "peer's figure", "ratio", "range", "target", "met"]
UNITS = {"cpu": ("CPU µs", 2), "rps": ("ops/s", 0), "p99": ("p99 µs", 0)}  # field: (name, decimal places)
ROUNDS_MIN = 5
# The duration of a round, in multiples of --seconds.
STRINGS_LENGTH, FSYNC_LENGTH, REPLICATED_LENGTH = .5, 3.75, 5
# Snapshots of a larger data set are longer but rarer. They would fall into few rounds, which the median ignores.
DURABLE_KEYS = 100000
SNAPSHOTS = "loomcache_snapshots_total"
TYPE_CASES = {1: ("HGET", "HSET", "HGETALL of 10", "LPUSH with RPOP", "SADD", "SISMEMBER"),
              16: ("SISMEMBER", "SADD", "ZADD", "ZINCRBY")}


def row(case, got, field, aim, peers, ours="loomcache"):
    """Returns the row that compares `ours` with the best of those `peers` that have results in `got`."""
    unit, digits = UNITS[field]
    best, compare = (max, at_least) if field == "rps" else (min, at_most)
    figures = {name: f"{median([r[field] for r in results]):.{digits}f}" for name, results in got.items()}
    peer = durable.better_peer(got, [name for name in peers if name in got], field, best)
    case = pauses.marked(case, got[ours], got[peer or ours])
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
    """Runs one round of SETs. For LoomCache, the result includes the snapshots of the first of `nodes`."""
    before = nodes[0].metrics().get(SNAPSHOTS)
    result = load.run(bench, server, "set", threads=bench.options.client_threads, keys=DURABLE_KEYS, seed=i + 1,
                      **shape)
    durable.await_snapshots(nodes)
    if before is not None:
        result["snapshots"] = nodes[0].metrics()[SNAPSHOTS] - before
    return result


def warm_up(bench, server, nodes, after=None):
    fill(bench, server, DURABLE_KEYS, 16, 64)
    durable_round(bench, server, nodes, -1, seconds=bench.options.seconds, after=after)


def background_work(results):
    return (f"LoomCache took a snapshot in {sum(r['snapshots'] > 0 for r in results)} of its {len(results)} rounds at "
            "the fixed rate.\n\n")


def fsync(bench):
    o, peers = bench.options, durable.peers_of(bench)
    seconds = o.seconds * FSYNC_LENGTH
    running = [Server(bench, name, o.threads, o.memory_mb, sync="always") for name in ["loomcache", *peers]]
    for server in running:
        warm_up(bench, server, [server])

    def one(server, i, rate=None, connections=50):
        return durable_round(bench, server, [server], i, connections=connections, seconds=seconds, rate=rate)
    progress("summary: SET with fsync")
    few = rounds_of(running, o.rounds, one)
    many = rounds_of(running, o.rounds, lambda server, i: one(server, i, connections=256))
    paced, rate = paced_rounds(running, few, one)
    rows = [row("SET, 50 connections", few, "rps", 1.3, peers), row("SET, 256 connections", many, "rps", 1.3, peers),
            row(f"SET, {rate}", paced, "p99", 1, peers)]
    return f"{o.rounds} rounds of {seconds:g} s.\n\n" + table(HEAD, rows) + background_work(paced["loomcache"])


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

    def one(way, i, rate=None):
        cluster.to_leader(group)  # Leadership may have moved to the preferred node.
        if way.name == "follower":
            group.port = next(member.port for member in group.members if member.port != group.port)
        return durable_round(bench, way.group, way.group.members, i, connections=50, seconds=seconds, after=way.after,
                             rate=rate)
    progress("summary: replicated SET")
    saturated = rounds_of(ways, o.rounds, one)
    paced, rate = paced_rounds(ways, saturated, one)
    rows = [row("SET at a follower", saturated, "rps", cluster.WAIT_TARGET, [wait, waitaof], "follower"),
            row(f"SET at the leader, {rate}", paced, "p99", 1, [wait, waitaof], "leader"),
            row(f"SET at a follower, {rate}", paced, "p99", 1, [wait, waitaof], "follower")]
    return (f"{o.rounds} rounds of {seconds:g} s.\n\n" + table(HEAD, rows)
            + background_work(paced["leader"] + paced["follower"]))


def disk(bench):
    o, rows = bench.options, []
    progress("summary: values on disk")
    tiers = storage.Tiers(bench, 1024, ["file", storage.DIRECT])
    for is_cached, cases in (True, {"file": "GET, page cache"}), (False, {"file": "GET, disk",
                                                                          storage.DIRECT: "GET, O_DIRECT"}):
        saturated, paced, rate = tiers.gets([s for s in tiers.servers if s.name in (*cases, "memcached")], is_cached)
        for name, case in cases.items():
            rows += [row(case, saturated, "rps", 1, ["memcached"], name),
                     row(f"{case}, {rate}", paced, "p99", 1, ["memcached"], name)]
    return f"{tiers.title}; {o.rounds} rounds of {o.seconds:g} s.\n\n{table(HEAD, rows)}"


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
