"""The measurements throughput, light, latency, memory, connections and syscalls, on one in-memory server.

Each measurement returns its result as Markdown.
"""
import os
import shutil
import signal
import subprocess
import time

import load
import pauses
from load import progress
from report import at_most, median, table
from servers import Server

BASELINE_TARGETS = {(1, 64): 1.15, (1, 1024): 1.15, (16, 64): 1.5, (16, 1024): 2.2}
LATENCY_TARGET, CONNECTION_TARGET, SYSCALL_TARGET = 1.25, 600, 1.05
LIGHT_TARGET = 1.05
RATE_SHARE_MIN = .95  # A server that serves less of a fixed rate has not reached it.
MEMORY_TARGETS = {(16, 64): 33, (24, 512): 60}


def fill(bench, server, n_keys, key_bytes, value_bytes):
    return load.run(bench, server, "set", connections=20, threads=2, pipeline=32, keys=n_keys,
                    key_bytes=key_bytes, value_bytes=value_bytes, sequential=True, count=n_keys)


def rounds_of(servers, n_rounds, one, warm_up=False):
    """Returns {name: [result of each round]}. The order rotates, so that a disturbance affects all servers alike."""
    got, order = {s.name: [] for s in servers}, list(servers)
    for server in order if warm_up else ():
        one(server, n_rounds)
    for i in range(n_rounds):
        for server in order[i % len(order):] + order[:i % len(order)]:
            got[server.name].append(one(server, i))
    return got


def slowest_rate(series):
    return min(median([r["rps"] for r in results]) for results in series)


def paced_rounds(servers, saturated, one):
    """Repeats the rounds that gave `saturated` in an open loop, with one(server, i, rate). Returns (results, title).

    In a closed loop, a faster server receives more requests, and a stall delays only one request per connection. Such
    latencies cannot be compared. Here, all servers get half of the rate of the slowest.
    """
    n_rounds = len(saturated[servers[0].name])
    rate = int(float(f"{slowest_rate(saturated[server.name] for server in servers) / 2:.2g}")) or 1
    got = rounds_of(servers, n_rounds, lambda server, i: one(server, n_rounds + i, rate))  # These draw other keys.
    # The measured rate is no guide, because one late reply at the end of a short round lowers it. A server that falls
    # behind has half of its final backlog in the middle of the round, beyond the latency that it had in a closed loop.
    backlog = max(median([2 * (r["p50"] - closed["p50"]) / 1e6 / r["seconds"]
                          for r, closed in zip(got[name], saturated[name])]) for name in got)
    return got, f"{rate}/s" + " (not reached)" * (backlog > 1 - RATE_SHARE_MIN)


def ratios(got, name, other, field):
    return [a[field] / b[field] for a, b in zip(got[name], got[other]) if b[field] > 0]


def best_peer(got, field):
    peers = [n for n in got if n not in ("loomcache", "baseline")]
    return min(peers, key=lambda n: median([r[field] for r in got[n]]), default=None)


def detail(got, is_paced=False):
    rows, latencies = [], ("p50", "p99") if is_paced else ()
    for name, results in got.items():
        m = {f: median([r[f] for r in results]) for f in ("cpu", "user", "rps", "misses", *latencies)}
        baseline = f"{median(ratios(got, name, 'baseline', 'cpu')):.2f}" if "baseline" in got else ""
        rows.append([pauses.marked(name, results), f"{m['cpu']:.2f}", f"{m['user']:.2f}", baseline,
                     f"{m['rps'] / 1e3:.0f}", *(f"{m[f]:.0f}" for f in (*latencies, "misses"))])
    return table(["server", "CPU µs per op", "user-space share, µs", "ratio to baseline", "k ops/s",
                  *(f"{f} µs" for f in latencies), "misses"], rows)


def throughput_row(case, got, target):
    to_baseline = ratios(got, "loomcache", "baseline", "cpu")
    peer = best_peer(got, "cpu")
    row = [case, f"{median([r['cpu'] for r in got['loomcache']]):.2f}"]
    if peer:
        row += [f"{peer} {median([r['cpu'] for r in got[peer]]):.2f}",
                f"{median(ratios(got, 'loomcache', peer, 'cpu')):.2f}"]
    else:
        row += ["none", "not measured"]
    row += [f"{median(to_baseline):.2f}", f"{min(to_baseline):.2f}-{max(to_baseline):.2f}"]
    return row + at_most(median(to_baseline), target)


def throughput(bench):
    o, rows, details = bench.options, [], ""
    names = ["loomcache"] + bench.peers + ["baseline"]
    for value_bytes in o.values:
        servers = [Server(bench, n, o.threads, o.memory_mb, value_bytes=value_bytes)
                   for n in names]
        for server in servers[:-1]:
            progress(f"loading {o.keys} keys of {value_bytes} bytes into {server.name}")
            fill(bench, server, o.keys, 16, value_bytes)
        for depth in o.pipelines:
            for op in ("get", "set"):
                case = f"{op.upper()} {value_bytes} B, pipeline {depth}"
                progress(f"{case}: {o.rounds} rounds of {o.seconds} s x {len(servers)} servers")
                got = rounds_of(servers, o.rounds, lambda s, i: load.run(
                    bench, s, op, connections=50, threads=o.client_threads, pipeline=depth,
                    keys=o.keys, value_bytes=value_bytes, seconds=o.seconds, seed=i + 1))
                rows.append(throughput_row(case, got, BASELINE_TARGETS.get((depth, value_bytes))))
                details += f"{case}:\n\n{detail(got)}"
        for server in servers:
            server.stop()
    head = ["case", "loomcache CPU µs per op", "best peer", "ratio to best peer", "ratio to baseline",
            "range over rounds", "target (baseline)", "met"]
    text = (f"{o.threads} server threads, {o.client_threads} client threads, 50 connections, "
            f"16-byte keys, {o.keys} keys, limit {o.memory_mb} MiB; {o.rounds} rounds of "
            f"{o.seconds} s.\n\n")
    return text + table(head, rows) + details


def light_row(case, got, rate):
    """A server that falls behind serves several requests per wake-up, so such a run cannot decide the target."""
    peer, cpu = best_peer(got, "cpu"), {name: f"{median([r['cpu'] for r in got[name]]):.2f}" for name in got}
    if not peer:
        return [case, *cpu.values(), "none", "", *at_most(None, LIGHT_TARGET)]
    each = ratios(got, "loomcache", peer, "cpu")
    row = [case, *cpu.values(), f"{median(each):.2f} ({peer})", f"{min(each):.2f}-{max(each):.2f}",
           *at_most(median(each), LIGHT_TARGET)]
    if slowest_rate([got["loomcache"], got[peer]]) < rate * RATE_SHARE_MIN:
        row[-1] = "rate not reached"
    return row


def light(bench):
    o, rows = bench.options, []
    names = ["loomcache"] + bench.peers + ["baseline"]
    for value_bytes in o.values:
        servers = [Server(bench, n, o.threads, o.memory_mb, value_bytes=value_bytes) for n in names]
        for server in servers[:-1]:
            progress(f"loading {o.keys} keys of {value_bytes} bytes into {server.name}")
            fill(bench, server, o.keys, 16, value_bytes)
        for rate in o.rates:
            for op in ("get", "set"):
                case = f"{op.upper()} {value_bytes} B at {rate}/s"
                progress(f"{case}: {o.rounds} rounds of {o.seconds} s x {len(servers)} servers")
                rows.append(light_row(case, rounds_of(servers, o.rounds, lambda s, i: load.run(
                    bench, s, op, connections=50, threads=o.client_threads, keys=o.keys, value_bytes=value_bytes,
                    rate=rate, seconds=o.seconds, seed=i + 1)), rate))
        for server in servers:
            server.stop()
    text = f"{o.threads} server threads; {o.keys} keys; {o.rounds} rounds of {o.seconds} s. CPU µs per request:\n\n"
    return text + table(["case", *names, "ratio to best peer", "range", "target", "met"], rows)


def split_cpus():
    """Returns separate sets of cores for the server and the client, or None on a machine with one core."""
    cpus = sorted(os.sched_getaffinity(0))
    half = len(cpus) // 2
    return (set(cpus[:half]), set(cpus[half:2 * half])) if half else None


def latency(bench):
    o, split = bench.options, split_cpus()
    if split is None:
        return "Skipped: the server and the client need one core each.\n\n"
    names, rows, details = ["loomcache"] + bench.peers, [], ""
    n_rounds, threads = max(9, o.rounds), min(o.threads, len(split[0]))
    servers = [Server(bench, n, threads, o.memory_mb, cpus=split[0]) for n in names]
    for server in servers:
        fill(bench, server, o.keys, 16, 64)
    for rate in o.rates:
        for op in ("get", "set"):
            case = f"{op.upper()} 64 B at {rate}/s"
            progress(f"{case}: {n_rounds} rounds of {o.seconds} s x {len(servers)} servers")
            got = rounds_of(servers, n_rounds, lambda s, i: load.run(
                bench, s, op, cpus=split[1], connections=50, threads=len(split[1]), keys=o.keys,
                rate=rate, seconds=o.seconds, seed=i + 1))
            peer = best_peer(got, "p99")
            ratio = median(ratios(got, "loomcache", peer, "p99")) if peer else None
            rows.append([pauses.marked(case, got["loomcache"], got[peer or "loomcache"]),
                         f"{median([r['p99'] for r in got['loomcache']]):.0f}",
                         f"{peer} {median([r['p99'] for r in got[peer]]):.0f}" if peer else "none",
                         f"{ratio:.2f}" if peer else "not measured"]
                        + at_most(ratio, LATENCY_TARGET))
            details += f"{case}:\n\n{detail(got, is_paced=True)}"
    for server in servers:
        server.stop()
    text = (f"Server threads: {threads}, on cores {sorted(split[0])}. The client runs on cores "
            f"{sorted(split[1])}. {n_rounds} rounds of {o.seconds} s.\n\n")
    return text + table(["case", "loomcache p99 µs", "best peer", "ratio to best peer", "target", "met"],
                        rows) + details


def available_bytes():
    with open("/proc/meminfo", encoding="utf8") as f:
        return next(int(x.split()[1]) << 10 for x in f if x.startswith("MemAvailable:"))


def memory_row(bench, name, n_items, key_bytes, value_bytes):
    payload = key_bytes + value_bytes
    if available_bytes() < n_items * (payload + 150) * 1.5:
        return [name, f"skipped: only {available_bytes() >> 20} MiB are free"] + [""] * 5
    limit_mb = 1024 + (n_items * (payload + 250) >> 20)
    server = Server(bench, name, bench.options.threads, limit_mb)
    fill(bench, server, 2000, key_bytes, value_bytes)
    empty = server.settled_rss_bytes()
    fill(bench, server, n_items, key_bytes, value_bytes)
    full = server.settled_rss_bytes()
    shape = {"connections": 20, "pipeline": 16, "keys": n_items, "key_bytes": key_bytes,
             "value_bytes": value_bytes, "count": n_items}
    lost = load.run(bench, server, "get", sequential=True, **shape)["misses"]
    load.run(bench, server, "set", **shape)
    churned = server.settled_rss_bytes()
    server.stop()
    overhead = (full - empty) / (n_items - 2000) - payload
    ours = name == "loomcache" and n_items >= 1000000  # The targets apply from a million items.
    target = MEMORY_TARGETS.get((key_bytes, value_bytes)) if ours else None
    return [name, f"{empty / 2**20:.1f}", f"{overhead:.1f}",
            f"{(churned - empty) / (n_items - 2000) - payload:.1f}", lost] \
        + at_most(overhead, target)


def memory(bench):
    names, text = ["loomcache"] + bench.peers, ""
    for n_items in bench.options.items:
        for key_bytes, value_bytes in MEMORY_TARGETS:
            rows = []
            for name in names:
                if name == "valkey-1t" and "valkey" in names:
                    continue  # I/O threads do not change Valkey's memory layout.
                progress(f"memory: {n_items} x {key_bytes}+{value_bytes} in {name}")
                rows.append(memory_row(bench, name, n_items, key_bytes, value_bytes))
            text += f"{n_items} items, {key_bytes}-byte keys, {value_bytes}-byte values:\n\n"
            text += table(["server", "initial RSS, MiB", "overhead per item, bytes",
                           "after overwriting", "missing items", "target", "met"], rows)
    return text


def connections(bench):
    o, rows = bench.options, []
    names = ["loomcache"] + [n for n in bench.peers if n != "valkey-1t" or "valkey"
                             not in bench.peers]
    shape = {"connections": o.idle, "threads": 1, "keys": 200, "value_bytes": 16384}
    for name in names:
        progress(f"connections: {o.idle} idle in {name}")
        server = Server(bench, name, o.threads, o.memory_mb, connections=o.idle + 500)
        fill(bench, server, 200, 16, 16384)
        load.run(bench, server, "get", keys=200, value_bytes=16384, pipeline=16, count=4000)
        before = server.settled_rss_bytes(at_least=3)
        sizes = []
        for depth in (1, 16):
            with load.Held(bench, server, "get", per_connection=1, pipeline=depth, active=50,
                           **shape):
                # Redis and Valkey shrink the buffers of idle clients after 2 to 5 seconds.
                sizes.append((server.settled_rss_bytes(at_least=8) - before) / o.idle)
        target = CONNECTION_TARGET if name == "loomcache" and o.idle >= 10000 else None
        rows.append([name, f"{sizes[0]:.0f}", f"{sizes[1]:.0f}"] + at_most(max(sizes), target))
        server.stop()
    text = f"{o.idle} open connections. The burst is 16 pipelined GETs of 16 KiB on each connection.\n\n"
    return text + table(["server", "bytes per connection after one GET", "after the burst", "target", "met"],
                        rows)


def trace(bench, server, n_ops):
    """Counts the system calls during n_ops GETs. Returns {name: count} and the error message of strace, if any."""
    out = os.path.join(bench.directory, f"strace-{server.name}")
    errors_path = out + ".errors"
    with open(errors_path, "wb") as errors:
        strace = subprocess.Popen(["strace", "-f", "-c", "-o", out, "-p", str(server.process.pid)],
                                  stdin=subprocess.DEVNULL, stderr=errors)
    try:
        deadline = time.monotonic() + 10
        while time.monotonic() < deadline and strace.poll() is None:
            with open(errors_path, encoding="utf8") as f:
                if "attached" in f.read():
                    break
            time.sleep(0.02)
        if strace.poll() is not None:
            with open(errors_path, encoding="utf8") as f:
                return {}, f.read().strip()
        load.run(bench, server, "get", connections=50, threads=bench.options.client_threads,
                 keys=10000, count=n_ops)
    finally:
        if strace.poll() is None:
            strace.send_signal(signal.SIGINT)
            try:
                strace.wait(10)
            except subprocess.TimeoutExpired:
                strace.kill()
                strace.wait()
    calls = {}
    with open(out, encoding="utf8") as f:
        for line in f:
            words = line.split()
            if len(words) >= 5 and words[3].isdigit() and words[-1] != "total":
                calls[words[-1]] = int(words[3])
    return calls, ""


def syscalls(bench):
    if shutil.which("strace") is None:
        return "Skipped: strace is not installed.\n\n"
    names, rows, n_ops, n_baseline = ["baseline", "loomcache"] + bench.peers, [], 20000, None
    for name in names:
        progress(f"system calls of {name}")
        server = Server(bench, name, bench.options.threads, bench.options.memory_mb)
        if name != "baseline":
            fill(bench, server, 10000, 16, 64)
        calls, why = trace(bench, server, n_ops)
        server.stop()
        if not calls:
            return f"Skipped: strace cannot attach: {why}\n\n"
        total = sum(calls.values()) / n_ops
        n_baseline = n_baseline or total
        top = sorted(calls, key=calls.get, reverse=True)[:3]
        rows.append([name, f"{total:.3f}", f"{total / n_baseline:.3f}",
                     ", ".join(f"{c} {calls[c] / n_ops:.2f}" for c in top)]
                    + at_most(total / n_baseline, SYSCALL_TARGET if name == "loomcache" else None))
    return (f"{n_ops} GETs of 64 bytes, pipeline 1, 50 connections; connection setup is included.\n\n"
            + table(["server", "calls per operation", "ratio to baseline", "most frequent calls", "target", "met"],
                    rows))
