"""The measurement "threads": how one LoomCache node scales with server.threads."""
import os

import durable
import load
import pauses
from measure import fill, ratios, rounds_of
from report import median, table
from servers import Server
from summary import DURABLE_KEYS, FSYNC_LENGTH

THREADS_MAX = 64  # This is the limit of loadgen.c, and of the server's automatic choice.
CONNECTIONS_MIN, CONNECTIONS_PER_THREAD = 50, 25
CASES = {None: {"GET": "get", "SET": "set"}, "always": {"SET with fsync": "set"}}  # The key is persistence.sync.


def default_counts(n_cpus):
    """Returns the powers of two below the number of CPUs, and that number."""
    most = min(n_cpus, THREADS_MAX)
    return [1 << i for i in range((most - 1).bit_length())] + [most]


def placement(cpus, n_threads):
    """Returns the CPUs of the server and of the client. They are separate if the server fits into one half."""
    half = len(cpus) // 2
    return (cpus[:half], cpus[half:]) if n_threads <= half else (cpus, cpus)


def rows_of(case, got, places):
    first = next(iter(got))
    for n, results in got.items():
        each, (server_cpus, client_cpus) = ratios(got, n, first, "rps"), places[n]
        yield [pauses.marked(case, results, got[first]), n, "shared" if server_cpus == client_cpus else "separate",
               f"{median([r['rps'] for r in results]):.0f}", f"{median(each):.2f}", f"{min(each):.2f}-{max(each):.2f}",
               f"{median([r['cpu'] for r in results]):.2f}", f"{median([r['client_busy'] for r in results]):.0%}"]


def sweep(bench, sync, places, connections):
    o, rows = bench.options, []
    keys, seconds = (min(o.keys, DURABLE_KEYS), o.seconds * FSYNC_LENGTH) if sync else (o.keys, o.seconds)
    running = [Server(bench, "loomcache", n, o.memory_mb, 2 * connections + 100, cpus, sync=sync, label=n)
               for n, (cpus, _) in places.items()]

    def one(server, i, op, depth):
        cpus = places[server.name][1]
        n_threads = min(len(cpus), 2 * server.name, THREADS_MAX)
        result = load.run(bench, server, op, cpus, connections=connections, threads=n_threads, pipeline=depth,
                          keys=keys, seconds=seconds, seed=i + 1)
        durable.await_snapshots([server])
        return {**result, "client_busy": result["client_cpu"] / result["seconds"] / n_threads}
    for server in running:
        fill(bench, server, keys, 16, 64)
    for name, op in CASES[sync].items():
        for depth in o.pipelines:
            case = f"{name}, pipeline {depth}"
            load.progress(f"threads, {case}: {o.rounds} rounds of {seconds:g} s x {len(running)}")
            got = rounds_of(running, o.rounds, lambda server, i: one(server, i, op, depth), warm_up=True)
            rows += rows_of(case, got, places)
    for server in running:
        durable.discard(server)
    return rows


def threads(bench):
    o, cpus = bench.options, sorted(os.sched_getaffinity(0))
    places = {n: placement(cpus, n) for n in sorted(o.thread_counts or default_counts(len(cpus)))}
    connections = max(CONNECTIONS_MIN, CONNECTIONS_PER_THREAD * max(places))
    durable.require_disk(bench)
    try:
        text = (f"{len(cpus)} usable CPUs, {connections} connections, data on {durable.file_system(bench.disk)}; "
                f"{o.rounds} rounds of {o.seconds:g} s, or of {o.seconds * FSYNC_LENGTH:g} s with fsync.\n\n")
        rows = [row for sync in CASES for row in sweep(bench, sync, places, connections)]
    finally:
        durable.close_disk(bench)
    if shared := [n for n, (server_cpus, client_cpus) in places.items() if server_cpus == client_cpus]:
        text += (f"**With {shared[0]} or more threads, the server and the load generator share the same CPUs.** "
                 "Those rows show the limit of this machine, not that of the server.\n\n")
    return text + table(["case", "threads", "CPUs", "ops/s", "speed-up", "range", "CPU µs per op", "client busy"],
                        rows)
