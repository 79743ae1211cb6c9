"""The measurement "full": the CPU time per operation of a cache that is full, so that a new key evicts another."""
import itertools
import time

import load
from capacity import items_held
from measure import best_peer, ratios, rounds_of
from report import at_most, median, table
from servers import Server, free_port

MEMORY_MB, TIMES, KEY_BYTES = 128, 4, 16  # The keys would need TIMES times the memory.
TARGET = 1
ROUND_LENGTH = .5  # This is a multiple of --seconds.
VIA_MEMCACHED = "loomcache via memcached"
# value bytes: {case: options of the load generator}
CASES = {100: {"SET 100 B, pipeline 16": {"op": "set", "pipeline": 16},
               "20% SET, 80% GET, 100 B": {"op": "get", "set_percent": 20}},
         4000: {"SET 4 kB, pipeline 16": {"op": "set", "pipeline": 16}},
         100000: {"SET 100 kB": {"op": "set"}}}
MEMCACHED_PROTOCOL_BYTES = 100000  # This size is also measured through LoomCache's memcached port.


def start_memcached_port(bench):
    port = free_port()
    server = Server(bench, "loomcache", bench.options.threads, MEMORY_MB, label=VIA_MEMCACHED,
                    settings=[f"protocol.memcached.port={port}", "protocol.memcached.database=0"])
    server.protocol, server.port = "meta", port
    return server


def overfill(bench, server, n_items, shape):
    for count in n_items, n_items * 5 // 4:
        load.run(bench, server, "set", sequential=True, count=count, pipeline=16, **shape)
        if items_held(server) < count:
            return
        time.sleep(1.5)  # pogocache compares its size with its limit only once per second.
    raise SystemExit(f"bench: {server.name} has evicted none of {count} items. It ignores its memory limit.")


def cell(results):
    n_refused = sum(r["errors"] for r in results)
    return f"{median([r['cpu'] for r in results]):.2f}" + f" ({n_refused} writes refused)" * (n_refused > 0)


def row(case, got, columns):
    cells = [cell(got[name]) if name in got else "" for name in columns]
    if not (peer := best_peer(got, "cpu")):
        return [case, *cells, "none", "not measured", "", *at_most(None, TARGET)]
    each = ratios(got, "loomcache", peer, "cpu")
    return [case, *cells, peer, f"{median(each):.2f}", f"{min(each):.2f}-{max(each):.2f}",
            *at_most(median(each), TARGET)]


def rows_of_size(bench, value_bytes, names):
    o, rows, n_fitting = bench.options, [], (MEMORY_MB << 20) // (KEY_BYTES + value_bytes)
    shape = {"connections": 50, "threads": o.client_threads, "keys": TIMES * n_fitting, "value_bytes": value_bytes}
    running = [Server(bench, name, o.threads, MEMORY_MB) for name in names]
    running += [start_memcached_port(bench)] if value_bytes == MEMCACHED_PROTOCOL_BYTES else []
    load.progress(f"full: filling {len(running)} servers with values of {value_bytes} bytes")
    for server in running:
        overfill(bench, server, n_fitting * 5 // 4, shape)
    # A repeated seed would draw keys that are still cached, and their SETs would evict nothing.
    for first_seed, (case, options) in zip(itertools.count(1, o.rounds + 1), CASES[value_bytes].items()):
        load.progress(f"full: {case}")
        got = rounds_of(running, o.rounds, lambda server, i: load.run(
            bench, server, seconds=o.seconds * ROUND_LENGTH, seed=first_seed + i, **options, **shape), warm_up=True)
        ours = got.pop(VIA_MEMCACHED, None)
        rows.append(row(case, got, names))
        if ours:
            peers = {name: results for name, results in got.items() if name == "memcached"}
            rows.append(row(f"{case}, memcached protocol", {"loomcache": ours, **peers}, names))
    for server in running:
        server.kill()
    return rows


def full(bench):
    o, has_valkey_1t = bench.options, "valkey-1t" in bench.peers  # I/O threads only add to Valkey's CPU time.
    names = ["loomcache", *(name for name in bench.peers if name != "valkey" or not has_valkey_1t)]
    rows = [row for value_bytes in CASES for row in rows_of_size(bench, value_bytes, names)]
    return (f"CPU µs per operation; {o.threads} LoomCache threads; {MEMORY_MB} MiB for {TIMES} times as much data; "
            f"{o.rounds} rounds of {o.seconds * ROUND_LENGTH:g} s.\n\n"
            + table(["case", *names, "peer", "ratio", "range", "target", "met"], rows))
