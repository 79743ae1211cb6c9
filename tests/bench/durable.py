"""durable: what keeping the data costs, beside peers that keep them too.

sync always   SETs that are acknowledged when they are on the disk, beside redis and valkey with
              appendfsync always; in the same rounds the disk's own rate (fdatasync.c), since a
              virtual disk's changes from minute to minute
reads         an open loop of GETs, alone and while other connections write with sync = always
interval      server CPU per SET with sync = interval, as a ratio to the same build volatile
recovery      from exec to the first PONG, files in the page cache; each server is killed before; what
              of it our own spent loading and replaying, beside what that should take
snapshot      open loops of SETs and GETs, alone and while one snapshot follows the other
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
import servers
from load import say
from measure import detail, fill, ratios, rounds_of
from report import at_least, median, table, verdict
from servers import Server

# connections, pipeline: ops/s at least, p99 at most so much of the better peer's
ALWAYS_TARGETS = {(1, 1): (1.3, None), (50, 1): (1.3, .8), (256, 1): (1.3, .8), (50, 16): (2, None)}
ALWAYS_CPU_TARGET = .9
INTERVAL_TARGETS = {1: 1.25, 16: 1.8}
RECOVERY_TARGET, STALL_TARGET, PAUSE_TARGET_MS = .5, 2, 1
REPLAY_TARGET, LOAD_TARGET = 1, 500  # M entries a second and core; MB a second
PAUSES = "lock_hold", "eventloop"
RECORD_BYTES = 100
RECOVERY_S, SAVE_S = 600, 600
FILE_SYSTEMS_IN_MEMORY = ("tmpfs", "ramfs")
SYNCS = "loomcache_wal_fsync_seconds_count"


def file_system(folder):
    done = subprocess.run(["df", "--output=fstype", folder], capture_output=True, text=True,
                          timeout=10, check=True)
    return done.stdout.split()[-1]


def open_disk(bench):
    """A folder on a real disk, gone afterwards (as bench.disk); False when there is none."""
    for parent in (bench.options.disk, tempfile.gettempdir(), "/var/tmp", bench.options.build):
        if parent and file_system(parent) not in FILE_SYSTEMS_IN_MEMORY:
            bench.disk = tempfile.mkdtemp(prefix="loomcache-bench-", dir=parent)
            return True
    return False


def close_disk(bench):
    servers.stop_all()
    shutil.rmtree(bench.disk, ignore_errors=True)


def discard(server):
    server.stop()
    shutil.rmtree(server.folder, ignore_errors=True)


def peers_of(bench):
    return [name for name in bench.peers if name in ("redis", "valkey", "valkey-1t")]


class Disk:
    """The disk itself, as if it were a server: fdatasync.c."""

    def __init__(self, bench, how):
        self.name, self.how, self.bench = f"disk, {how}", how, bench

    def run(self, seconds):
        path = os.path.join(self.bench.disk, f"probe-{self.how}")
        done = subprocess.run([self.bench.fdatasync, path, self.how, str(RECORD_BYTES), str(seconds)],
                              stdout=subprocess.PIPE, timeout=120, check=True)
        return json.loads(done.stdout)


# ---- sync = always ----

def better_peer(got, peers, field, best):
    return best(peers, key=lambda n: median([r[field] for r in got[n]]), default=None)


def run_always(bench, server, i, connections, depth):
    """One round: the load's result, with the fdatasyncs that it took."""
    o = bench.options
    if isinstance(server, Disk):
        return server.run(o.seconds)
    before = server.metrics().get(SYNCS)
    result = load.run(bench, server, "set", connections=connections, pipeline=depth, keys=o.keys,
                      threads=min(o.client_threads, connections), seconds=o.seconds, seed=i + 1)
    after = server.metrics().get(SYNCS)
    result["syncs"] = after - before if after is not None and before is not None else None
    return result


def always_row(case, got, peers, targets):
    ours, (at_least_rps, most_p99) = got["loomcache"], targets
    peer = better_peer(got, peers, "rps", max)
    row = [case, f"{median([r['rps'] for r in ours]):.0f}"]
    if not peer:
        return row + ["none", *[""] * 10]
    faster = median(ratios(got, "loomcache", peer, "rps"))
    quick = better_peer(got, peers, "p99", min)
    slower = median(ratios(got, "loomcache", quick, "p99"))
    cpu = median(ratios(got, "loomcache", better_peer(got, peers, "cpu", min), "cpu"))
    return row + [f"{peer} {median([r['rps'] for r in got[peer]]):.0f}", f"{faster:.2f}"] \
        + at_least(faster, at_least_rps) \
        + [f"{median([r['p99'] for r in ours]):.0f}", f"{slower:.2f}"] \
        + (verdict(slower, most_p99) if most_p99 else ["", ""]) \
        + [f"{cpu:.2f}", *verdict(cpu, ALWAYS_CPU_TARGET)]


def always_detail(got):
    rows = []
    for name, results in got.items():
        m = {f: median([r[f] for r in results]) for f in ("rps", "p50", "p99")}
        per_raw = ["" if name.startswith("disk") else f"{median(ratios(got, name, raw, 'rps')):.2f}"
                   for raw in ("disk, append", "disk, overwrite")]
        per_own = [r["ops"] / r["syncs"] for r in results if r.get("syncs")]
        rows.append([name, f"{m['rps']:.0f}", f"{m['p50']:.0f}", f"{m['p99']:.0f}", *per_raw,
                     f"{median(per_own):.2f}" if per_own else "",
                     "" if "cpu" not in results[0] else f"{median([r['cpu'] for r in results]):.1f}"])
    return table(["", "per second", "p50 us", "p99 us", "per raw fdatasync, appending",
                  "per raw fdatasync, preallocated", "per fdatasync of its own", "CPU s/M ops"], rows)


def always(bench):
    o, peers = bench.options, peers_of(bench)
    measured = [Server(bench, n, o.threads, o.memory_mb, sync="always")
                for n in ["loomcache"] + peers]
    runners, rows, details = measured + [Disk(bench, h) for h in ("append", "overwrite")], [], ""
    for (connections, depth), targets in ALWAYS_TARGETS.items():
        case = f"{connections} connection{'s' * (connections > 1)}, pipeline {depth}"
        say(f"sync always, {case}: {o.rounds} rounds of {o.seconds} s x {len(runners)}")
        got = rounds_of(runners, o.rounds,
                        lambda s, i: run_always(bench, s, i, connections, depth))
        rows.append(always_row(case, got, peers, targets))
        details += f"{case}:\n\n{always_detail(got)}"
    for server in measured:
        discard(server)
    head = ["SET 64 B", "loomcache per s", "best peer", "x best peer", "target", "met",
            "loomcache p99 us", "x best p99", "target", "met", "x best CPU", "target", "met"]
    return (f"### sync = always\n\n{o.rounds} rounds of {o.seconds} s; the disk's own rate is that of "
            f"{RECORD_BYTES}-byte writes, one at a time, each made durable; peers: appendonly yes, "
            "appendfsync always.\n\n" + table(head, rows) + details)


# ---- reads meanwhile ----

def run_reads(bench, server, i, writing):
    o = bench.options
    shape = {"threads": 1, "keys": o.keys, "seed": i + 1}
    if writing:
        writes = load.Started(bench, server, "set", connections=16, seconds=o.seconds + .4, **shape)
    reads = load.Started(bench, server, "get", connections=16, seconds=o.seconds, rate=o.durable_rate,
                         **shape).result()
    if writing:
        writes.result()
    return reads


def reads(bench):
    o, rows = bench.options, []
    measured = [Server(bench, n, o.threads, o.memory_mb, sync="always")
                for n in ["loomcache"] + peers_of(bench)]
    say(f"reads beside sync always: 2 x {o.rounds} rounds of {o.seconds} s x {len(measured)}")
    got = {writing: rounds_of(measured, o.rounds, lambda s, i, w=writing: run_reads(bench, s, i, w))
           for writing in (False, True)}
    for server in measured:
        cells = [f"{median([r[f] for r in got[writing][server.name]]):.0f}"
                 for f in ("p50", "p99") for writing in (False, True)]
        rows.append([server.name, *cells])
        discard(server)
    return (f"### Reads while others wait for the disk\n\n{o.durable_rate} GETs a second on 16 connections,"
            " alone and beside 16 connections that SET without pause, sync = always; microseconds.\n\n"
            + table(["server", "p50 alone", "p50 beside", "p99 alone", "p99 beside"], rows))


# ---- sync = interval ----

def interval(bench):
    o, rows, details = bench.options, [], ""
    measured = [Server(bench, "loomcache", o.threads, o.memory_mb, sync=sync, label=label)
                for sync, label in ((None, "volatile"), ("interval", "sync = interval"),
                                    ("never", "sync = never"))]
    for server in measured:
        fill(bench, server, o.keys, 16, 64)
    for depth, target in INTERVAL_TARGETS.items():
        say(f"sync interval, pipeline {depth}: {o.rounds} rounds of {o.seconds} s x {len(measured)}")
        got = rounds_of(measured, o.rounds, lambda s, i: load.run(
            bench, s, "set", connections=50, threads=o.client_threads, pipeline=depth, keys=o.keys,
            seconds=o.seconds, seed=i + 1))
        ratio = median(ratios(got, "sync = interval", "volatile", "cpu"))
        rows.append([f"SET 64 B, pipeline {depth}", f"{ratio:.2f}", *verdict(ratio, target),
                     f"{median(ratios(got, 'sync = never', 'volatile', 'cpu')):.2f}"])
        details += f"pipeline {depth}:\n\n{detail(got)}"
    for server in measured:
        discard(server)
    return ("### sync = interval\n\nServer CPU per SET, as a ratio to the same build volatile; 50 "
            "connections.\n\n" + table(["", "x volatile", "target", "met", "never, x volatile"], rows)
            + details)


# ---- recovery ----

def keep(server, how):
    """Brings what was written into the form that is to be loaded."""
    if how in ("snapshot", "RDB"):
        deadline = time.monotonic() + SAVE_S
        said = servers.ask(server.port, "SAVE", timeout=SAVE_S)
        while "in progress" in said and time.monotonic() < deadline:  # one that was due by itself
            time.sleep(.1)
            said = servers.ask(server.port, "SAVE", timeout=SAVE_S)
        if said != "OK":
            raise SystemExit(f"bench: {server.name}: SAVE: {said}")
    server.kill()


def prepared(bench, name, how, n_items):
    """A server with n_items on disk, killed."""
    o = bench.options
    say(f"recovery: {n_items} items for {name}, {how}")
    settings = ["snapshot.entries=0"] if how == "log" else []
    server = Server(bench, name, o.threads, 1024 + (n_items * 330 >> 20), settings=settings,
                    sync=None if how == "RDB" else "never", label=f"{name}, {how}")
    if how == "RDB":  # it is volatile otherwise; its folder must be on the disk all the same
        discard(server)
        server.folder = tempfile.mkdtemp(dir=bench.disk)
        server.command[server.command.index("--dir") + 1] = server.folder
        server.start()
    fill(bench, server, n_items, 16, 64)
    keep(server, how)
    return server


def run_recovery(server, n_items):
    """own: what the server itself says that it took, without the start of the process; None: peers.
    cpu: seconds that all its threads have run."""
    took = server.start(RECOVERY_S)
    found = servers.ask(server.port, "DBSIZE")
    own = re.search(r"recovery_ms:(\d+)", servers.ask(server.port, "INFO", "persistence"))
    cpu = server.cpu_seconds()
    server.kill()
    if found != str(n_items):
        raise SystemExit(f"bench: {server.name}: {found} items after the restart, not {n_items}")
    return {"seconds": took, "own": max(int(own[1]), 1) / 1e3 if own else None, "cpu": max(cpu, .01)}


def recovery_row(name, got, peer, n_items):
    took = median([r["seconds"] for r in got[name]])
    ratio = median(ratios(got, name, peer, "seconds")) if peer else None
    return [name, f"{took:.2f}", f"{n_items / took / 1e6:.2f}", f"{n_items * 80 / took / 1e6:.0f}",
            f"{ratio:.2f} x {peer}" if peer else "", *(verdict(ratio, RECOVERY_TARGET) if peer else ["", ""])]


def own_rates(got, n_items):
    """Entries are small, one item each. A core's share is by the processor time of the whole start."""
    def rate(how, unit, field):
        return median([n_items * unit / r[field] / 1e6 for r in got[f"loomcache, {how}"]])
    replayed, loaded = rate("log", 1, "cpu"), rate("snapshot", 80, "own")
    rows = [["log entries replayed, M per second and core", f"{replayed:.2f}", *at_least(replayed, REPLAY_TARGET)],
            ["snapshot loaded, MB of items per second", f"{loaded:.0f}", *at_least(loaded, LOAD_TARGET)],
            ["the same per core", f"{rate('snapshot', 80, 'cpu'):.0f}", "", ""]]
    return "Without the start of the process, by the server's own clock:\n\n" \
        + table(["", "loomcache", "target", "met"], rows)


def recovery(bench):
    o, peers = bench.options, [n for n in peers_of(bench) if n != "valkey"]  # its threads do not load
    n_items = 10000000 if o.full else o.recovery_items
    kinds = [("loomcache", "snapshot"), ("loomcache", "log")] \
        + [(name, how) for name in peers for how in ("RDB", "AOF")]
    measured = [prepared(bench, name, how, n_items) for name, how in kinds]
    n_rounds = min(o.rounds, 3)
    say(f"recovery: {n_rounds} rounds x {len(measured)}")
    got = rounds_of(measured, n_rounds, lambda s, i: run_recovery(s, n_items))
    rows = []
    for server in measured:
        like = {"loomcache, snapshot": "RDB", "loomcache, log": "AOF"}.get(server.name)
        peer = better_peer(got, [n for n in got if like and n.endswith(like)], "seconds", min)
        rows.append(recovery_row(server.name, got, peer, n_items))
        discard(server)
    return (f"### Recovery\n\nFrom exec to PONG: {n_items} items of 16 + 64 bytes, {n_rounds} rounds, "
            "files in the page cache.\n\n"
            + table(["", "seconds", "M items/s", "MB of items/s", "ratio", "target", "met"], rows)
            + own_rates(got, n_items))


# ---- snapshot ----

class Snapshots(threading.Thread):
    """One snapshot after the other; the most memory that was in use meanwhile, and the longest that
    one of them held a lock, with how much of that was work and not waiting for a processor (0 of
    servers that do not say)."""

    def __init__(self, server):
        super().__init__(daemon=True)
        self.server, self.halt, self.n, self.problem = server, False, 0, None
        self.rss_max, self.lock_hold_ms, self.lock_work_ms = 0, 0, 0

    def saving(self):
        said = servers.ask(self.server.port, "INFO", "persistence")
        if "rdb_bgsave_in_progress:1" in said:
            return True
        for name in ("lock_max", "cut") if self.n else ():  # of one partition; of all groups
            held = re.search(rf"snapshot_last_{name}_usec:([\d.]+)", said)
            work = re.search(rf"snapshot_last_{name}_cpu_usec:([\d.]+)", said)
            if held and work:
                self.lock_hold_ms = max(self.lock_hold_ms, float(held[1]) / 1e3)
                self.lock_work_ms = max(self.lock_work_ms, float(work[1]) / 1e3)
        return False

    def run(self):
        try:
            while not self.halt:
                if not self.saving():
                    said = servers.ask(self.server.port, "BGSAVE")
                    if said.startswith("-"):
                        raise SystemExit(said)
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
    """Of the server, and of the child it may have forked what is no longer shared with it."""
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
            pass  # it has just ended
    return total


def run_stall(bench, server, i, n_keys):
    """SETs and GETs at a constant rate: their p99.9 in us, pauses of the server in ms."""
    o = bench.options
    servers.ask(server.port, "CONFIG", "RESETSTAT")
    shape = {"connections": 16, "threads": 1, "keys": n_keys, "value_bytes": 1000, "rate": o.durable_rate,
             "seconds": max(o.seconds, 2), "seed": i + 1}
    both = [load.Started(bench, server, op, **shape) for op in ("set", "get")]
    sets, gets = (one.result() for one in both)
    metrics = server.metrics()
    return {"set": sets["p999"], "get": gets["p999"], **{
        name: metrics.get(f"loomcache_{name}_max_seconds", 0) * 1e3 for name in PAUSES}}


def stall_rounds(bench, server, n_keys):
    """({alone, beside: [result per round]}, the most that memory grew, snapshots)."""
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
    row = [label]
    for op in ("set", "get"):
        row += [f"{m['alone', op] / 1e3:.2f}", f"{m['beside', op] / 1e3:.2f}", f"{ratio[op]:.2f}"]
    worst = max(ratio.values())
    row += verdict(worst, STALL_TARGET) if ours else ["", ""]
    row += [f"{growth / 2**20:.0f}"]
    if not ours:
        return row + ["", "", "", "", ""]
    # the longest of all rounds, not their median
    pause = {f: [max(r[f] for r in got[when]) for when in ("alone", "beside")]
             for f in PAUSES}
    row += [f"{a:.2f} / {b:.2f}" for a, b in pause.values()]
    row.insert(-1, f"{max(r['lock_work'] for r in got['beside']):.2f}")
    return row + verdict(max(b for _, b in pause.values()), PAUSE_TARGET_MS)


def stall(bench):
    o, rows = bench.options, []
    n_keys = (o.snapshot_mb << 20) // 1016
    for name, sync in [("loomcache", "always"), ("loomcache", "interval")] \
            + [(n, "interval") for n in peers_of(bench) if n != "valkey"]:
        say(f"snapshot: {o.snapshot_mb} MiB in {name}, sync {sync}")
        server = Server(bench, name, o.threads, 4 * o.snapshot_mb + 1024, sync="never",
                        settings=["snapshot.entries=0"])
        fill(bench, server, n_keys, 16, 1000)
        configure(server, name, sync)
        got, growth, n = stall_rounds(bench, server, n_keys)
        say(f"snapshot: {n} of them in {name}")
        rows.append(stall_row(server, f"{name}, {sync}", got, growth, name == "loomcache"))
        discard(server)
    return (f"### Snapshots\n\n{o.snapshot_mb} MiB in {n_keys} items; {o.durable_rate} SETs and as many GETs "
            f"of 1000 bytes a second; {o.rounds} paired rounds, one snapshot after the other in the second of "
            "each; p99.9 and pauses in ms, memory in MiB (the most beyond what it was).\n\n"
            + table(["", "SET alone", "SET beside", "ratio", "GET alone", "GET beside", "ratio", "target",
                     "met", "memory", "lock hold alone / beside", "of it work", "loop turn alone / beside", "target",
                     "met"], rows))


def configure(server, name, sync):
    """The fill was made with sync never; from here on it is as it says."""
    names = ("persistence.sync", sync) if name == "loomcache" else ("appendfsync", servers.AOF[sync])
    said = servers.ask(server.port, "CONFIG", "SET", *names)
    if said != "OK":
        raise SystemExit(f"bench: {server.name}: CONFIG SET {names}: {said}")


PARTS = {"always": always, "reads": reads, "interval": interval, "recovery": recovery, "snapshot": stall}


def durable(bench):
    if not open_disk(bench):
        return "Skipped: no folder on a real disk; --disk names one.\n\n", ["loomcache"]
    try:
        text = f"Data on {file_system(bench.disk)}; {bench.options.threads} server threads.\n\n"
        for name in bench.options.parts or PARTS:
            text += PARTS[name](bench)
    finally:
        close_disk(bench)
    return text, ["loomcache"] + peers_of(bench)
