"""The measurement eviction: how often an application misses in a cache that is too small for its data.

replay.c plays a trace through each server, from an empty cache. The traces are generated, or read from --traces.
"""
import collections
import gzip
import itertools
import json
import math
import pathlib
import random
import statistics
import subprocess
import zlib

import capacity
import load
from report import table
from servers import Server

PARTS = "container", "limit"
LIMIT_MIB, CONTAINER_MIB = 32, 256
# These are the limits in MiB that an operator would choose for the container. LoomCache derives its own.
CONTAINER_LIMITS = {"loomcache": None, "valkey-1t": 192, "memcached": 225}
ARGUMENTS = {"valkey-1t": ["--maxmemory-policy", "allkeys-lfu"]}
CACHED_SHARE = .1  # The values are so large that this share of a trace's distinct keys would fill the memory.
MEAN_PER_MEDIAN = 15 / 4 / math.log(16)  # The sizes are log-uniform between 1/4 and 4 times their median.
MEDIAN_BYTES_MAX, REQUESTED_BYTES_MAX = 64000, 10 ** 10  # These bound the time for a trace with few keys.
DISTINCT_KEYS_MIN = 400  # Fewer keys of the largest median size would fit into LIMIT_MIB.

Trace = collections.namedtuple("Trace", "name keys median_bytes n_items")


def zipf(rng, n_ranks, exponent, n):
    weights = list(itertools.accumulate(rank ** -exponent for rank in range(1, n_ranks + 1)))
    return rng.choices(range(n_ranks), cum_weights=weights, k=n)


def popular_keys(rng, n):
    """Each key has a constant popularity."""
    return zipf(rng, n // 4, .9, n)


def recent_keys(rng, n):
    """Every tenth request creates a key, and the others prefer the newest keys."""
    return [i // 10 - age for i, age in enumerate(zipf(rng, n // 10, .9, n))]


def mixed_keys(rng, n):
    """Popular and recent keys are mixed, and a tenth of the requests belong to scans of keys that never return."""
    popular, recent = iter(popular_keys(rng, n * 6 // 10)), iter(recent_keys(rng, n * 3 // 10))
    return [n + i if i * 100 // n % 10 == 9 else next(popular) if i % 3 else next(recent) - n for i in range(n)]


GENERATORS = {"popular": popular_keys, "recent": recent_keys, "mixed": mixed_keys}


def sized(name, keys, memory_mib):
    n_items = max(1, int(len(set(keys)) * CACHED_SHARE))
    median_bytes = max(4, min(MEDIAN_BYTES_MAX, round((memory_mib << 20) / n_items / MEAN_PER_MEDIAN)))
    return Trace(name, keys[:int(REQUESTED_BYTES_MAX / median_bytes / MEAN_PER_MEDIAN)], median_bytes, n_items)


def generated(name, n_requests, memory_mib):
    return sized(name, [b"%d" % key for key in GENERATORS[name](random.Random(1), n_requests)], memory_mib)


def trace_paths(directory):
    return sorted(path for path in pathlib.Path(directory).iterdir()
                  if path.name.endswith((".csv", ".csv.gz")) and path.name != "REFERENCE.csv")


def name_of(path):
    return path.name.removesuffix(".gz").removesuffix(".csv")


def read(path, memory_mib):
    """Returns a Trace. It refuses a file on which every cache would miss equally often."""
    try:
        with (gzip.open if path.suffix == ".gz" else open)(path, "rb") as file:
            keys = [line.partition(b",")[0] for line in file.read().splitlines() if line]
    except (OSError, EOFError, zlib.error) as error:
        raise SystemExit(f"bench: cannot read the trace {path}: {error}") from None
    trace = sized(name_of(path), keys, memory_mib)
    n_distinct = len(set(trace.keys))
    if n_distinct < DISTINCT_KEYS_MIN:
        raise SystemExit(f"bench: too few distinct keys in {path}: {n_distinct}. At least {DISTINCT_KEYS_MIN} are "
                         "needed to fill the cache")
    if n_distinct > .95 * len(trace.keys):
        raise SystemExit(f"bench: too few repeated keys in {path}: {len(trace.keys)} requests have {n_distinct} "
                         "different keys. The key must be the first column of each line")
    return trace


def check_traces(directory):
    """Exits if a trace is unusable, so that it does not end a long run later."""
    paths = trace_paths(directory)
    for name, n in collections.Counter(map(name_of, paths)).items():
        if n > 1:
            raise SystemExit(f"bench: {directory} has both {name}.csv and {name}.csv.gz. Remove one of them")
    for path in paths:
        read(path, LIMIT_MIB)


def replay(bench, name, trace, memory_mb, cgroup=None):
    """Returns the miss ratio, the share of the requested bytes that missed, and the resident MiB at the end."""
    load.progress(f"eviction: {trace.name} in {name}")
    threads, connections = (None, None) if name == "loomcache" else (bench.options.threads, 1024)
    server = Server(bench, name, threads, memory_mb, connections, more=ARGUMENTS.get(name, ()), cgroup=cgroup)
    pipeline = max(1, min(64, trace.n_items // 500))  # A short pipeline hardly changes the order of the evictions.
    try:
        done = subprocess.run([bench.replay, server.protocol, *map(str, (server.port, trace.median_bytes, pipeline))],
                              input=b"\n".join(trace.keys), stdout=subprocess.PIPE, check=False, timeout=1200)
        if done.returncode != 0:
            raise SystemExit(f"bench: the replay of {trace.name} in {name} failed")
        counts = json.loads(done.stdout)
        return {"misses": counts["misses"] / counts["requests"], "rss": server.rss_bytes() / 2 ** 20,
                "bytes": counts["missed_bytes"] / counts["requested_bytes"]}
    finally:
        server.kill()


def names_of(bench):
    if others := [name for name in bench.peers if name not in CONTAINER_LIMITS]:
        load.progress(f"eviction: the peers are valkey-1t and memcached, so {', '.join(others)} will not be replayed")
    return [name for name in CONTAINER_LIMITS if name in ("loomcache", *bench.peers)]


def mean_ratio(each, field):
    """Returns the cell with LoomCache's ratio to the best peer, as the mean over a list of {server: result}."""
    if len(each[0]) == 1:
        return "not measured"
    best = [min(result[field] for name, result in results.items() if name != "loomcache") for results in each]
    return f"{statistics.mean(results['loomcache'][field] / low for results, low in zip(each, best)):.3f}"


def in_container(bench):
    trace, results = generated("mixed", 3000000, CONTAINER_MIB), {}
    try:
        for name in names_of(bench):
            with capacity.container(CONTAINER_MIB << 20) as (cgroup, _):
                results[name] = replay(bench, name, trace, CONTAINER_LIMITS[name], cgroup)
    except capacity.NoContainer as error:
        return f"Not measured: {error}.\n\n"
    rows = [[name, f"{limit} MiB" if (limit := CONTAINER_LIMITS[name]) else "default", f"{result['misses']:.4f}",
             f"{result['bytes']:.4f}", f"{result['rss']:.0f}"] for name, result in results.items()]
    return (f"{CONTAINER_MIB} MiB without swap; {len(trace.keys)} requests of the generated trace `{trace.name}`, with "
            f"a median size of {trace.median_bytes} bytes.\n\n"
            + table(["server", "memory limit", "miss ratio", "byte miss ratio", "RSS, MiB"], rows))


def with_same_limit(bench):
    names, every = names_of(bench), {}
    traces = ((read(path, LIMIT_MIB) for path in trace_paths(bench.options.traces)) if bench.options.traces
              else (generated(name, 1000000, LIMIT_MIB) for name in GENERATORS))
    for trace in traces:
        every[trace.name, trace.median_bytes] = {name: replay(bench, name, trace, LIMIT_MIB) for name in names}
    fields = "misses", "bytes"
    rows = [[*title, *(f"{results[name]['misses']:.4f}" for name in names),
             *(mean_ratio([results], field) for field in fields)] for title, results in every.items()]
    rows.append(["mean", "", *[""] * len(names), *(mean_ratio(list(every.values()), field) for field in fields)])
    resident = ", ".join(f"{statistics.median(r[name]['rss'] for r in every.values()):.0f} MiB for {name}"
                         for name in names)
    return (f"Miss ratios with a limit of {LIMIT_MIB} MiB. The median RSS at the end was {resident}.\n\n"
            + table(["trace", "median size", *names, "misses: ratio to best peer", "missed bytes: ratio"], rows))


def eviction(bench, part):
    return in_container(bench) if part == "container" else with_same_limit(bench)
