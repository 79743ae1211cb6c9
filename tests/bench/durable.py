"""The measurement "durable": the cost of persistence on one node, compared with Redis and Valkey.

always    SETs that are acknowledged after fsync, and the raw fdatasync rate of the disk (fdatasync.c).
reads     GET latency with and without concurrent durable writes.
interval  CPU time per SET with sync = interval, compared with an in-memory node.
recovery  The time from the start of the process to the first PONG, after a kill.
snapshot  SET and GET latency with and without continuous snapshots.
"""
import json
import os
import re
import shutil
import subprocess
import tempfile
import threading
import time

import load
import pauses
import servers
from load import progress
from measure import detail, fill, paced_rounds, ratios, rounds_of
from report import at_least, at_most, median, table
from servers import Server

# (connections, pipeline): (minimum throughput, maximum p99), both as ratios to the best peer.
ALWAYS_TARGETS = {(1, 1): (1.3, None), (50, 1): (1.3, .8), (256, 1): (1.3, .8), (50, 16): (2, None)}
ALWAYS_CPU_TARGET = .9
INTERVAL_TARGETS = {1: 1.25, 16: 1.8}
RECOVERY_TARGET, STALL_TARGET, PAUSE_TARGET_MS = .5, 2, 1
REPLAY_TARGET, LOAD_TARGET = 1, 500  # Million entries per second and core; MB per second.
PAUSES = "lock_hold", "loop_turn"  # Each names a metric loomcache_NAME_max_seconds.
NO_DISK = "Skipped: no directory on a disk was found. Name one with --disk.\n\n"
RECORD_BYTES = 100
RECOVERY_S, SAVE_S = 600, 600
FILE_SYSTEMS_IN_MEMORY = ("tmpfs", "ramfs")
SYNCS = "loomcache_wal_fsync_seconds_count"


def file_system(directory):
    done = subprocess.run(["df", "--output=fstype", directory], capture_output=True, text=True,
                          timeout=10, check=True)
    return done.stdout.split()[-1]


def open_disk(bench):
    """Creates a temporary directory on a disk as bench.disk. Returns False if all candidates are in memory."""
    for parent in (bench.options.disk, tempfile.gettempdir(), "/var/tmp", bench.options.build):
        if parent and file_system(parent) not in FILE_SYSTEMS_IN_MEMORY:
            bench.disk = tempfile.mkdtemp(prefix="loomcache-bench-", dir=parent)
            return True
    return False


def require_disk(bench):
    if not open_disk(bench):
        raise SystemExit("bench: no directory on a disk was found. Name one with --disk.")


def await_snapshots(nodes):
    """Waits for running snapshots, which would otherwise slow down the round of the next server."""
    deadline = time.monotonic() + SAVE_S
    for node in nodes:
        while "rdb_bgsave_in_progress:1" in servers.ask(node.port, "INFO", "persistence"):
            if time.monotonic() > deadline:
                raise SystemExit(f"bench: {node.name}: a snapshot takes more than {SAVE_S} s")
            time.sleep(.02)


def close_disk(bench):
    servers.stop_all()
    shutil.rmtree(bench.disk, ignore_errors=True)


def discard(server):
    server.stop()
    shutil.rmtree(server.directory, ignore_errors=True)


def peers_of(bench):
    return [name for name in bench.peers if name in ("redis", "valkey", "valkey-1t")]


class Disk:
    """Measures the raw disk with fdatasync.c. It takes part in the rounds like a server."""

    def __init__(self, bench, how):
        self.name, self.how, self.bench = f"disk, {how}", how, bench

    def run(self, seconds):
        path, span = os.path.join(self.bench.disk, f"probe-{self.how}"), pauses.Span()
        done = subprocess.run([self.bench.fdatasync, path, self.how, str(RECORD_BYTES), str(seconds)],
                              stdout=subprocess.PIPE, timeout=120, check=True)
        return {**json.loads(done.stdout), "paused": span.paused()}


# ---- sync = always ----

def better_peer(got, peers, field, best):
    return best(peers, key=lambda n: median([r[field] for r in got[n]]), default=None)


def run_always(bench, server, i, connections, depth, rate=None):
    """Runs one round. Returns the load generator's result, with the number of fdatasync calls added."""
    o = bench.options
    if isinstance(server, Disk):
        return server.run(o.seconds)
    before = server.metrics().get(SYNCS)
    result = load.run(bench, server, "set", connections=connections, pipeline=depth, keys=o.keys,
                      threads=min(o.client_threads, connections), seconds=o.seconds, seed=i + 1, rate=rate)
    after = server.metrics().get(SYNCS)
    result["syncs"] = after - before if after is not None and before is not None else None
    return result


def always_row(case, got, paced, peers, targets):
    ours, (at_least_rps, most_p99) = got["loomcache"], targets
    peer = better_peer(got, peers, "rps", max)
    quick = better_peer(paced, peers, "p99", min)
    shown = ours, got[peer or "loomcache"], paced["loomcache"], paced[quick or "loomcache"]
    row = [pauses.marked(case, *shown), f"{median([r['rps'] for r in ours]):.0f}"]
    if not peer:
        return row + ["none", *[""] * 10]
    faster = median(ratios(got, "loomcache", peer, "rps"))
    slower = median(ratios(paced, "loomcache", quick, "p99"))
    cpu = median(ratios(got, "loomcache", better_peer(got, peers, "cpu", min), "cpu"))
    return row + [f"{peer} {median([r['rps'] for r in got[peer]]):.0f}", f"{faster:.2f}"] \
        + at_least(faster, at_least_rps) \
        + [f"{median([r['p99'] for r in paced['loomcache']]):.0f}", f"{slower:.2f}"] \
        + (at_most(slower, most_p99) if most_p99 else ["", ""]) \
        + [f"{cpu:.2f}", *at_most(cpu, ALWAYS_CPU_TARGET)]


def always_detail(got, paced):
    """The latencies of the servers are those at the fixed rate. The disk is always busy."""
    rows = []
    for name, results in got.items():
        timed = paced.get(name, results)
        m = {f: median([r[f] for r in (results if f == "rps" else timed)]) for f in ("rps", "p50", "p99")}
        per_raw = ["" if name.startswith("disk") else f"{median(ratios(got, name, raw, 'rps')):.2f}"
                   for raw in ("disk, append", "disk, overwrite")]
        per_own = [r["ops"] / r["syncs"] for r in results if r.get("syncs")]
        rows.append([pauses.marked(name, results, timed), *(f"{figure:.0f}" for figure in m.values()), *per_raw,
                     f"{median(per_own):.2f}" if per_own else "",
                     "" if "cpu" not in results[0] else f"{median([r['cpu'] for r in results]):.1f}"])
    return table(["server", "writes/s", "p50 µs", "p99 µs", "ratio to disk, append", "ratio to disk, overwrite",
                  "writes per fdatasync", "CPU µs per op"], rows)


def always(bench):
    o, peers = bench.options, peers_of(bench)
    measured = [Server(bench, n, o.threads, o.memory_mb, sync="always")
                for n in ["loomcache"] + peers]
    runners, rows, details = measured + [Disk(bench, h) for h in ("append", "overwrite")], [], ""
    for (connections, depth), targets in ALWAYS_TARGETS.items():
        case = f"{connections} connection{'s' * (connections > 1)}, pipeline {depth}"
        progress(f"sync always, {case}: {o.rounds} rounds of {o.seconds} s x {len(runners)}")
        got = rounds_of(runners, o.rounds,
                        lambda s, i: run_always(bench, s, i, connections, depth))
        paced, rate = paced_rounds(measured, got, lambda s, i, r: run_always(bench, s, i, connections, depth, r))
        rows.append(always_row(f"{case}; p99 at {rate}", got, paced, peers, targets))
        details += f"{case}; latencies at {rate}:\n\n{always_detail(got, paced)}"
    for server in measured:
        discard(server)
    head = ["SET 64 B", "loomcache writes/s", "best peer", "throughput ratio", "target", "met",
            "loomcache p99 µs", "p99 ratio", "target", "met", "CPU ratio", "target", "met"]
    return f"{o.rounds} rounds of {o.seconds} s.\n\n" + table(head, rows) + details


# ---- reads during writes ----

def run_reads(bench, server, i, writing):
    o = bench.options
    shape = {"connections": 16, "threads": 1, "keys": o.keys, "rate": o.durable_rate, "seed": i + 1}
    if writing:
        writes = load.Started(bench, server, "set", seconds=o.seconds + .4, **shape)
    reads = load.Started(bench, server, "get", seconds=o.seconds, **shape).result()
    if writing:
        writes.result()
    return reads


def reads(bench):
    o, rows = bench.options, []
    measured = [Server(bench, n, o.threads, o.memory_mb, sync="always")
                for n in ["loomcache"] + peers_of(bench)]
    progress(f"reads during durable writes: 2 x {o.rounds} rounds of {o.seconds} s x {len(measured)}")
    got = {writing: rounds_of(measured, o.rounds, lambda s, i, w=writing: run_reads(bench, s, i, w))
           for writing in (False, True)}
    for server in measured:
        cells = [f"{median([r[f] for r in got[writing][server.name]]):.0f}"
                 for f in ("p50", "p99") for writing in (False, True)]
        rows.append([pauses.marked(server.name, *(each[server.name] for each in got.values())), *cells])
        discard(server)
    return (f"{o.durable_rate} GETs and as many SETs per second; the latency of the GETs in microseconds.\n\n"
            + table(["server", "p50 without writes", "p50 with writes", "p99 without writes", "p99 with writes"], rows))


# ---- sync = interval ----

def interval(bench):
    o, rows, details = bench.options, [], ""
    measured = [Server(bench, "loomcache", o.threads, o.memory_mb, sync=sync, label=label)
                for sync, label in ((None, "in-memory"), ("interval", "sync = interval"),
                                    ("never", "sync = never"))]
    for server in measured:
        fill(bench, server, o.keys, 16, 64)
    for depth, target in INTERVAL_TARGETS.items():
        progress(f"sync interval, pipeline {depth}: {o.rounds} rounds of {o.seconds} s x {len(measured)}")
        got = rounds_of(measured, o.rounds, lambda s, i: load.run(
            bench, s, "set", connections=50, threads=o.client_threads, pipeline=depth, keys=o.keys,
            seconds=o.seconds, seed=i + 1))
        ratio = median(ratios(got, "sync = interval", "in-memory", "cpu"))
        rows.append([f"SET 64 B, pipeline {depth}", f"{ratio:.2f}", *at_most(ratio, target),
                     f"{median(ratios(got, 'sync = never', 'in-memory', 'cpu')):.2f}"])
        details += f"pipeline {depth}:\n\n{detail(got)}"
    for server in measured:
        discard(server)
    head = ["case", "interval: CPU ratio to in-memory", "target", "met", "never: CPU ratio to in-memory"]
    return "50 connections.\n\n" + table(head, rows) + details


# ---- recovery ----

def keep(server, how):
    """Saves a snapshot if the case loads one, and then kills the server."""
    if how in ("snapshot", "RDB"):
        deadline = time.monotonic() + SAVE_S
        reply = servers.ask(server.port, "SAVE", timeout=SAVE_S)
        while "in progress" in reply and time.monotonic() < deadline:  # An automatic snapshot is running.
            time.sleep(.1)
            reply = servers.ask(server.port, "SAVE", timeout=SAVE_S)
        if reply != "OK":
            raise SystemExit(f"bench: {server.name}: SAVE: {reply}")
    server.kill()


def prepared(bench, name, how, n_items):
    """Returns a killed server with n_items in its data directory."""
    o = bench.options
    progress(f"recovery: {n_items} items for {name}, {how}")
    settings = ["snapshot.entries=0"] if how == "WAL" else []
    server = Server(bench, name, o.threads, 1024 + (n_items * 330 >> 20), settings=settings,
                    sync=None if how == "RDB" else "never", label=f"{name}, {how}")
    if how == "RDB":  # Without sync, Server uses the temporary directory, which may not be on a disk.
        discard(server)
        server.directory = tempfile.mkdtemp(dir=bench.disk)
        server.command[server.command.index("--dir") + 1] = server.directory
        server.start()
    fill(bench, server, n_items, 16, 64)
    keep(server, how)
    return server


def run_recovery(server, n_items):
    """Starts the server once and returns three durations in seconds.

    "seconds" is the time to the first PONG, "own" the recovery time in INFO (None for peers), and "cpu" the
    CPU time of all threads.
    """
    span = pauses.Span()
    took = server.start(RECOVERY_S)
    paused = span.paused()
    found = servers.ask(server.port, "DBSIZE")
    own = re.search(r"recovery_ms:(\d+)", servers.ask(server.port, "INFO", "persistence"))
    cpu = server.cpu_seconds()
    server.kill()
    if found != str(n_items):
        raise SystemExit(f"bench: {server.name}: {found} items after the restart, not {n_items}")
    return {"seconds": took, "own": max(int(own[1]), 1) / 1e3 if own else None, "cpu": max(cpu, .01), "paused": paused}


def recovery_row(name, got, peer, n_items):
    took = median([r["seconds"] for r in got[name]])
    ratio = median(ratios(got, name, peer, "seconds")) if peer else None
    return [pauses.marked(name, got[name], got[peer or name]), f"{took:.2f}", f"{n_items / took / 1e6:.2f}",
            f"{n_items * 80 / took / 1e6:.0f}",
            f"{ratio:.2f} of {peer}" if peer else "", *(at_most(ratio, RECOVERY_TARGET) if peer else ["", ""])]


def own_rates(got, n_items):
    """Returns the table of recovery rates. The rates per core use the CPU time of the whole startup."""
    def rate(how, unit, field):
        return median([n_items * unit / r[field] / 1e6 for r in got[f"loomcache, {how}"]])
    replayed, loaded = rate("WAL", 1, "cpu"), rate("snapshot", 80, "own")
    rows = [["WAL replay, million entries/s per core", f"{replayed:.2f}", *at_least(replayed, REPLAY_TARGET)],
            [pauses.marked("snapshot load, MB/s", got["loomcache, snapshot"]), f"{loaded:.0f}",
             *at_least(loaded, LOAD_TARGET)],
            ["snapshot load, MB/s per core", f"{rate('snapshot', 80, 'cpu'):.0f}", "", ""]]
    return "Rates by the server's own recovery timer and CPU time:\n\n" \
        + table(["", "loomcache", "target", "met"], rows)


def recovery(bench):
    o, peers = bench.options, [n for n in peers_of(bench) if n != "valkey"]  # I/O threads do not speed up loading.
    n_items = 10000000 if o.full else o.recovery_items
    kinds = [("loomcache", "snapshot"), ("loomcache", "WAL")] \
        + [(name, how) for name in peers for how in ("RDB", "AOF")]
    measured = [prepared(bench, name, how, n_items) for name, how in kinds]
    n_rounds = min(o.rounds, 3)
    progress(f"recovery: {n_rounds} rounds x {len(measured)}")
    got = rounds_of(measured, n_rounds, lambda s, i: run_recovery(s, n_items))
    rows = []
    for server in measured:
        like = {"loomcache, snapshot": "RDB", "loomcache, WAL": "AOF"}.get(server.name)
        peer = better_peer(got, [n for n in got if like and n.endswith(like)], "seconds", min)
        rows.append(recovery_row(server.name, got, peer, n_items))
        discard(server)
    return (f"{n_items} items with 16-byte keys and 64-byte values, {n_rounds} rounds.\n\n"
            + table(["server", "seconds", "M items/s", "MB of items/s", "ratio to best peer", "target", "met"], rows)
            + own_rates(got, n_items))


# ---- snapshot ----

class Snapshots(threading.Thread):
    """A thread that starts one snapshot after another.

    It records the peak memory, the longest lock hold, and the CPU time within a lock hold. The lock times
    are 0 for servers that do not report them.
    """

    def __init__(self, server):
        super().__init__(daemon=True)
        self.server, self.halt, self.n, self.problem = server, False, 0, None
        self.rss_max, self.lock_hold_ms, self.lock_work_ms = 0, 0, 0

    def saving(self):
        reply = servers.ask(self.server.port, "INFO", "persistence")
        if "rdb_bgsave_in_progress:1" in reply:
            return True
        for name in ("lock_max", "cut") if self.n else ():  # The lock of one partition, and of all groups.
            held = re.search(rf"snapshot_last_{name}_usec:([\d.]+)", reply)
            work = re.search(rf"snapshot_last_{name}_cpu_usec:([\d.]+)", reply)
            if held and work:
                self.lock_hold_ms = max(self.lock_hold_ms, float(held[1]) / 1e3)
                self.lock_work_ms = max(self.lock_work_ms, float(work[1]) / 1e3)
        return False

    def run(self):
        try:
            while not self.halt:
                if not self.saving():
                    reply = servers.ask(self.server.port, "BGSAVE")
                    if reply.startswith("-"):
                        raise SystemExit(reply)
                    self.n += 1
                self.rss_max = max(self.rss_max, rss_of_all(self.server))
                time.sleep(.01)
        except (OSError, SystemExit) as error:
            self.problem = f"bench: {self.server.name}: BGSAVE: {error}"

    def finish(self):
        self.halt = True
        self.join(60)
        deadline = time.monotonic() + SAVE_S
        while not self.problem and self.saving():
            if time.monotonic() > deadline:
                self.problem = f"bench: {self.server.name}: a snapshot takes more than {SAVE_S} s"
            time.sleep(.02)
        if self.problem:
            raise SystemExit(self.problem)


def rss_of_all(server):
    """Returns the RSS of the server plus the private memory of its forked children, in bytes."""
    pid = server.process.pid
    with open(f"/proc/{pid}/statm", encoding="ascii") as f:
        total = int(f.read().split()[1]) * os.sysconf("SC_PAGE_SIZE")
    with open(f"/proc/{pid}/task/{pid}/children", encoding="ascii") as f:
        children = f.read().split()
    for child in children:
        try:
            with open(f"/proc/{child}/smaps_rollup", encoding="ascii") as f:
                total += sum(int(x.split()[1]) << 10 for x in f if x.startswith("Private_"))
        except OSError:
            pass  # The child has just exited.
    return total


def run_stall(bench, server, i, n_keys):
    """Sends SETs and GETs at a constant rate. Returns their p99.9 in microseconds and the server's pauses in ms."""
    o = bench.options
    servers.ask(server.port, "CONFIG", "RESETSTAT")
    shape = {"connections": 16, "threads": 1, "keys": n_keys, "value_bytes": 1000, "rate": o.durable_rate,
             "seconds": max(o.seconds, 2), "seed": i + 1}
    both = [load.Started(bench, server, op, **shape) for op in ("set", "get")]
    sets, gets = (one.result() for one in both)
    metrics = server.metrics()
    return {"set": sets["p999"], "get": gets["p999"], "paused": sets["paused"], **{
        name: metrics.get(f"loomcache_{name}_max_seconds", 0) * 1e3 for name in PAUSES}}


def stall_rounds(bench, server, n_keys):
    """Returns ({"alone" or "beside": [result of each round]}, peak memory growth, number of snapshots)."""
    alone, beside, growth, n_snapshots = [], [], 0, 0
    for i in range(bench.options.rounds):
        alone.append(run_stall(bench, server, i, n_keys))
        before = rss_of_all(server)
        snapshots = Snapshots(server)
        snapshots.start()
        beside.append(run_stall(bench, server, i, n_keys))
        snapshots.finish()
        beside[-1]["lock_hold"] = max(beside[-1]["lock_hold"], snapshots.lock_hold_ms)
        beside[-1]["lock_work"] = snapshots.lock_work_ms
        growth = max(growth, snapshots.rss_max - before)
        n_snapshots += snapshots.n
    got = {"alone": alone, "beside": beside}
    return got, growth, n_snapshots


def stall_row(server, label, got, growth, ours):
    m = {(when, f): median([r[f] for r in results]) for when, results in got.items() for f in ("set", "get")}
    ratio = {op: median(ratios(got, "beside", "alone", op)) for op in ("set", "get")}
    row = [pauses.marked(label, *got.values(), limit=pauses.P999)]
    for op in ("set", "get"):
        row += [f"{m['alone', op] / 1e3:.2f}", f"{m['beside', op] / 1e3:.2f}", f"{ratio[op]:.2f}"]
    worst = max(ratio.values())
    row += at_most(worst, STALL_TARGET) if ours else ["", ""]
    row += [f"{growth / 2**20:.0f}"]
    if not ours:
        return row + ["", "", "", "", ""]
    # Pauses are reported as the maximum of all rounds, not as the median.
    pause = {f: [max(r[f] for r in got[when]) for when in ("alone", "beside")]
             for f in PAUSES}
    row += [f"{a:.2f} / {b:.2f}" for a, b in pause.values()]
    row.insert(-1, f"{max(r['lock_work'] for r in got['beside']):.2f}")
    return row + at_most(max(b for _, b in pause.values()), PAUSE_TARGET_MS)


def stall(bench):
    o, rows = bench.options, []
    n_keys = (o.snapshot_mb << 20) // 1016
    for name, sync in [("loomcache", "always"), ("loomcache", "interval")] \
            + [(n, "interval") for n in peers_of(bench) if n != "valkey"]:
        progress(f"snapshot: {o.snapshot_mb} MiB in {name}, sync {sync}")
        server = Server(bench, name, o.threads, 4 * o.snapshot_mb + 1024, sync="never",
                        settings=["snapshot.entries=0"])
        fill(bench, server, n_keys, 16, 1000)
        configure(server, name, sync)
        got, growth, n = stall_rounds(bench, server, n_keys)
        progress(f"snapshot: {name} wrote {n} snapshots")
        rows.append(stall_row(server, f"{name}, {sync}", got, growth, name == "loomcache"))
        discard(server)
    return (f"{o.snapshot_mb} MiB in {n_keys} items; {o.durable_rate} SETs and as many GETs of 1000 bytes per second; "
            f"{o.rounds} pairs of rounds. Latencies (p99.9) and pauses are in ms.\n\n"
            + table(["server", "SET, no snapshot", "SET, snapshot", "ratio", "GET, no snapshot", "GET, snapshot",
                     "ratio", "target", "met", "memory growth, MiB", "lock hold without / with", "CPU time in lock",
                     "event loop pause without / with", "target", "met"], rows))


def configure(server, name, sync):
    """Switches to the sync mode under test. The server was filled with sync = never."""
    names = ("persistence.sync", sync) if name == "loomcache" else ("appendfsync", servers.AOF[sync])
    reply = servers.ask(server.port, "CONFIG", "SET", *names)
    if reply != "OK":
        raise SystemExit(f"bench: {server.name}: CONFIG SET {names}: {reply}")


PARTS = {"always": always, "reads": reads, "interval": interval, "recovery": recovery, "snapshot": stall}


def durable(bench, part):
    if not open_disk(bench):
        return NO_DISK
    try:
        text = f"Data on {file_system(bench.disk)}; {bench.options.threads} server threads.\n\n"
        text += PARTS[part](bench)
    finally:
        close_disk(bench)
    return text
