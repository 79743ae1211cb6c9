"""The measurement "memcached": CPU time and memory of LoomCache's memcached port, compared with memcached itself."""
import itertools

import load
from load import progress
from measure import ratios, rounds_of
from report import at_most, median, table
from servers import Server, find, free_port

NAMES = ["loomcache", "memcached"]
CPU_TARGET, MEMORY_TARGET = 1, 0.8
VALUE_BYTES, KEY_BYTES = (100, 1000, 32000), 16
REQUESTS = {"set": ("set", 1), "get": ("get", 1), "get of 10 keys": ("get", 10), "get of 100 keys": ("get", 100)}
# These bounds override --keys. With less data, memcached's slab pages of 1 MiB would distort its overhead.
DATA_BYTES_MIN, DATA_BYTES_MAX = 32 << 20, 256 << 20
BATCH_BYTES_MAX = 8 << 20  # A case is left out if the replies to one pipeline would be larger.
N_CONNECTIONS, N_FIRST_ITEMS = 20, 200


def start(bench, name):
    o, port = bench.options, free_port()
    server = Server(bench, name, o.threads, o.memory_mb,
                    settings=[f"protocol.memcached.port={port}", "protocol.memcached.database=0"])
    server.protocol = "text"
    if name == "loomcache":
        server.port = port
    return server


def keys_for(bench, value_bytes):
    return min(max(bench.options.keys, DATA_BYTES_MIN // value_bytes), DATA_BYTES_MAX // value_bytes)


def run(bench, server, op, n_keys, value_bytes, **options):
    result = load.run(bench, server, op, connections=N_CONNECTIONS, threads=bench.options.client_threads, keys=n_keys,
                      key_bytes=KEY_BYTES, value_bytes=value_bytes, **options)
    if result["misses"]:
        raise SystemExit(f"bench: {server.name}: {result['misses']} items are missing. Raise --memory-mb")
    return result


def for_each_key(bench, server, op, n_keys, value_bytes, **options):
    run(bench, server, op, n_keys, value_bytes, pipeline=8, sequential=True, count=n_keys, **options)


def cpu(bench):
    o, rows = bench.options, []
    for value_bytes in VALUE_BYTES:
        servers, n_keys = [start(bench, name) for name in NAMES], keys_for(bench, value_bytes)
        for server in servers:
            for_each_key(bench, server, "set", n_keys, value_bytes)
        for depth, (request, (op, keys_per_get)) in itertools.product(o.pipelines, REQUESTS.items()):
            if depth * keys_per_get * value_bytes > BATCH_BYTES_MAX:
                continue
            case = f"{request}, {value_bytes} B, pipeline {depth}"
            progress(f"memcached: {case}")
            got = rounds_of(servers, o.rounds, lambda server, i: run(
                bench, server, op, n_keys, value_bytes, pipeline=depth, keys_per_get=keys_per_get,
                seconds=o.seconds / 2, seed=i + 1))
            each = ratios(got, *NAMES, "cpu")
            rows.append([case, *(f"{median([r['cpu'] for r in got[name]]):.2f}" for name in NAMES),
                         f"{median(each):.2f}", f"{min(each):.2f}-{max(each):.2f}", *at_most(median(each), CPU_TARGET)])
        for server in servers:
            server.kill()
    return (f"CPU µs per request; {o.threads} server threads, {N_CONNECTIONS} connections, {o.rounds} rounds of "
            f"{o.seconds / 2} s:\n\n" + table(["case", *NAMES, "ratio", "range over rounds", "target", "met"], rows))


def overhead_bytes(bench, name, n_items, value_bytes, ttl):
    """The first items make the server allocate its buffers. The final gets prove that it has kept every item."""
    server, sizes = start(bench, name), []
    for n in N_FIRST_ITEMS, n_items:
        for_each_key(bench, server, "set", n, value_bytes, ttl=ttl)
        sizes.append(server.settled_rss_bytes())
    for_each_key(bench, server, "get", n_items, value_bytes)
    server.kill()
    return (sizes[1] - sizes[0]) / (n_items - N_FIRST_ITEMS) - KEY_BYTES - value_bytes


def memory(bench):
    rows = []
    for value_bytes, ttl in itertools.product(VALUE_BYTES, (0, 86400)):
        case, n_items = f"{value_bytes} B, {'with' if ttl else 'no'} TTL", keys_for(bench, value_bytes)
        progress(f"memcached: memory for {case}")
        ours, theirs = (overhead_bytes(bench, name, n_items, value_bytes, ttl) for name in NAMES)
        rows.append([case, n_items, f"{ours:.1f}", f"{theirs:.1f}", f"{ours / theirs:.2f}",
                     *at_most(ours / theirs, MEMORY_TARGET)])
    return (f"Bytes of overhead per item, with keys of {KEY_BYTES} bytes:\n\n"
            + table(["value", "items", *NAMES, "ratio", "target", "met"], rows))


PARTS = {"cpu": cpu, "memory": memory}


def memcached(bench, part):
    if not find("memcached"):
        raise SystemExit("bench: the measurement memcached needs memcached. Run: scripts/setup bench")
    return PARTS[part](bench)
