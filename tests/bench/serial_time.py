"""The measurement "serial": the CPU time per request that cannot run in parallel. docs/bench.md describes the method.

memory  The time under locks on an in-memory node, measured by hold_times.c.
logged  The time of the worker, measured by perf, and of the WAL and cluster bus threads.
peers   The CPU time of MGET and of scripts, compared with Redis and Valkey.
"""
import collections
import hashlib
import os
import pathlib
import random
import re
import shutil
import struct
import subprocess

import cluster
import data_types
import durable
import load
import servers
from data_types import Script, resp, scaled
from measure import best_peer, fill, ratios, rounds_of
from report import at_least, at_most, median, table
from servers import Server

N_KEYS, N_SCRIPT_KEYS, CONNECTIONS, SAMPLES_PER_S = 200_000, 1000, 256, 4999
LUA = {"limiter": """local used = redis.call('incr', KEYS[1])
redis.call('pexpire', KEYS[1], 3600000)
return used""",
       "job": """local id, job, queue = redis.call('incr', KEYS[1]), KEYS[1] .. ':job', KEYS[1] .. ':queue'
redis.call('hset', job, 'payload', cjson.encode({id = id, kind = 'mail'}), 'attempts', 0)
redis.call('zadd', KEYS[1] .. ':due', id, 'next')
redis.call('lpush', queue, id)
redis.call('rpop', queue)
return redis.call('hget', job, 'payload')"""}
SHA = {name: hashlib.sha1(text.encode()).hexdigest() for name, text in LUA.items()}
KEY = " key:" + "#" * 12  # Each run of # becomes a random number. These are the keys that fill() writes.
COMMANDS = {  # name: (command, requests per round with a pipeline and without)
    "GET": ("GET" + KEY, 160_000, None),
    "SET": ("SET" + KEY + " " + "v" * 64, 120_000, None),
    "MGET of 10": ("MGET" + KEY * 10, None, 10_000),
    "MGET of 100": ("MGET" + KEY * 100, None, 4000),
    "script of 2 calls": (f"EVALSHA {SHA['limiter']} 1 {{limit:{'#' * 12}}}", 40_000, 10_000),
    "script of 6 calls": (f"EVALSHA {SHA['job']} 1 {{job:{'#' * 12}}}", 20_000, 8000)}
# A case is a command, its pipeline depth and its target.
MEMORY_CASES = [("GET", 16, None), ("SET", 16, None), ("MGET of 10", 1, 12), ("MGET of 100", 1, 4),
                ("script of 2 calls", 1, 32), ("script of 6 calls", 1, 32)]
LOGGED_CASES = {"with a WAL": [("SET", 16, None)], "at the leader": [("SET", 16, None), ("GET", 16, 8)],
                "at a follower": [("GET", 16, 8)]}
PEER_CASES = [("MGET of 100", 1, 0.7), ("script of 2 calls", 16, 1), ("script of 6 calls", 16, 1)]
SINGLE_THREADS = {"log": "WAL thread", "peers": "bus thread"}


def requests_of(bench, name, depth):
    text, n_pipelined, n_single = COMMANDS[name]
    template, rng = resp(text).replace(b"#" * 12, b"%012d"), random.Random(1)
    keys, n_numbers = range(N_SCRIPT_KEYS if "script" in name else N_KEYS), template.count(b"%")
    n_each = scaled(bench, n_pipelined if depth > 1 else n_single, CONNECTIONS * depth) // CONNECTIONS // depth * depth
    return Script(bench, ([template % tuple(rng.choices(keys, k=n_numbers)) for _ in range(n_each)]
                          for _ in range(CONNECTIONS)), depth)


def prepare(bench, server):
    fill(bench, server, N_KEYS, 16, 64)
    for text in LUA.values():
        servers.ask(server.port, "SCRIPT", "LOAD", text)


def cores_row(case, totals, serials, section, target):
    each = [total / serial for total, serial in zip(totals, serials)]
    return [case, f"{median(totals):.2f}", f"{median(serials):.3f}", section, f"{median(each):.1f}",
            f"{min(each):.1f}-{max(each):.1f}", *(at_least(median(each), target) if target else ["", ""])]


def cores_table(rows):
    return table(["case", "total CPU, µs", "serial, µs", "serial section", "cores", "range", "target", "met"], rows)


# ---- memory ----

class HoldTimes:
    """The library hold_times.c and its table."""

    def __init__(self, bench):
        self.path = pathlib.Path(bench.directory, "hold_times")
        self.path.write_bytes(b"")
        self.environment = {"HOLD_TIMES": str(self.path),
                            "LD_PRELOAD": load.compile_tool(bench.directory, "hold_times", ".so", "-shared", "-fPIC")}

    def merge(self, is_merged):
        with open(self.path, "r+b") as file:
            file.write(struct.pack("Q", is_merged))

    def rows(self):
        return list(struct.iter_unpack("4Q", self.path.read_bytes()[8:]))

    def play(self, script, server):
        """Returns the microseconds per request for which the busiest mutex was held."""
        before = self.rows()
        script.play(server)
        added = ([new - old for new, old in zip(*pair)] for pair in zip(self.rows(), before))
        return max(ns / n_timed * n_holds for _, n_holds, n_timed, ns in added if n_timed) / 1e3 / script.n_commands


def in_memory(bench):
    o, holds, rows = bench.options, HoldTimes(bench), []
    plain = Server(bench, "loomcache", 1, o.memory_mb, label="total")
    timed = Server(bench, "loomcache", 1, o.memory_mb, label="held", settings=["hotkeys.sketches=false"],
                   environment=holds.environment)
    for server in plain, timed:
        prepare(bench, server)
    n_partitions = int(re.search(r"^partitions:(\d+)", servers.ask(plain.port, "INFO", "everything"), re.M)[1])
    for name, depth, target in MEMORY_CASES:
        load.progress(f"serial, in memory: {name}")
        script, n_keys = requests_of(bench, name, depth), COMMANDS[name][0].count(KEY)
        holds.merge(n_keys > 1)
        got = rounds_of([plain, timed], o.rounds, lambda server, _, script=script: (
            holds.play(script, server) if server is timed else script.play(server)["cpu"]), warm_up=True)
        overlap = 1 - (1 - 1 / n_partitions) ** n_keys ** 2 if n_keys > 1 else 1
        rows.append(cores_row(f"{name}, pipeline {depth}", got["total"], [us * overlap for us in got["held"]],
                              f"all its locks, {overlap:.0%} overlap" if n_keys > 1 else "busiest lock", target))
    servers.stop_all()
    return f"{n_partitions} partitions, {o.rounds} rounds.\n\n" + cores_table(rows)


# ---- logged ----

def thread_cpu_us(server):
    """Returns the CPU time by thread name. The I/O threads have the name "io"."""
    found = collections.Counter()
    for task in pathlib.Path(f"/proc/{server.process.pid}/task").iterdir():
        found[(task / "comm").read_text().split()[0]] += int((task / "schedstat").read_text().split()[0]) / 1e3
    return found


def worker_share(samples, server):
    """Returns the share of the I/O threads' samples that are inside worker_run()."""
    stacks = [sample for sample in samples if re.match(rf"\s*io \d+ +{server.process.pid}\s", sample)]
    return sum(" worker_run" in stack for stack in stacks) / max(len(stacks), 1)


def profile(bench, script, nodes):
    """Sends the requests to the first of {role: node}. Returns its CPU time per request, and each serial section's."""
    data, target = os.path.join(bench.directory, "perf.data"), next(iter(nodes.values()))
    pids = ",".join(str(node.process.pid) for node in nodes.values())
    before = {role: thread_cpu_us(node) for role, node in nodes.items()}
    total = script.play(target, wrapper=[
        "perf", "record", "--quiet", "--no-buildid", "--no-bpf-event", "-g", "-e", "cpu-clock",
        "-F", str(SAMPLES_PER_S), "-o", data, "-p", pids, "--"])["cpu"]
    used = {role: thread_cpu_us(node) - before[role] for role, node in nodes.items()}
    text = subprocess.check_output(["perf", "script", "-i", data, "--no-inline", "-F", "comm,pid,ip,sym"], text=True)
    if not re.search(r"^\s+ffff[0-9a-f]{12} ", text, re.M):
        raise SystemExit("bench: perf recorded no samples in the kernel. Run: sysctl kernel.perf_event_paranoid=1")
    sections = {}
    for role, node in nodes.items():
        sections[f"{role}worker"] = used[role]["io"] * worker_share(text.split("\n\n"), node)
        sections |= {role + title: used[role][name] for name, title in SINGLE_THREADS.items()}
    return total, {name: us / script.n_commands for name, us in sections.items()}


def roles(group, where):
    """Returns {role: node}, beginning with the node that receives the requests."""
    if where == "with a WAL":
        return {"": group.members[0]}
    cluster.to_leader(group)
    leader, follower, _ = sorted(group.members, key=lambda member: member.port != group.port)
    return {"": leader} if where == "at the leader" else {"follower's ": follower, "leader's ": leader}


def logged_row(bench, group, where, name, depth, target):
    load.progress(f"serial: {name} {where}")
    script, rounds = requests_of(bench, name, depth), []
    for _ in range(2 * bench.options.rounds):
        nodes = roles(group, where)
        result = profile(bench, script, nodes)
        if nodes == roles(group, where):  # Leadership may have moved to the preferred node.
            rounds.append(result)
        if len(rounds) == bench.options.rounds:
            break
    else:
        raise SystemExit("bench: the leader changes too often. Reduce the load on the machine.")
    medians = {section: median([sections[section] for _, sections in rounds]) for section in rounds[0][1]}
    if name == "SET" and medians["worker"] == 0:
        raise SystemExit("bench: perf found no samples in worker_run(). Use a build with symbols.")
    first, second = sorted(medians, key=medians.get, reverse=True)[:2]
    return cores_row(f"{name} {where}, pipeline {depth}", [total for total, _ in rounds],
                     [sections[first] for _, sections in rounds], f"{first} ({second}: {medians[second]:.2f})", target)


def logged(bench):
    if shutil.which("perf") is None:
        raise SystemExit("bench: perf is not installed. Run: scripts/setup bench")
    settings = ["server.threads=1", "snapshot.entries=0"]
    durable.require_disk(bench)
    try:
        text = f"Data on {durable.file_system(bench.disk)}, {bench.options.rounds} rounds.\n\n"
        alone = cluster.Group("one node", [Server(bench, "loomcache", 1, sync="always", settings=settings)])
        three = cluster.loomcache(bench, n_groups=1, settings=[*settings, "cluster.election_timeout=2s"])
        for group in alone, three:
            fill(bench, group, N_KEYS, 16, 64)
        rows = [logged_row(bench, alone if where == "with a WAL" else three, where, *case)
                for where, cases in LOGGED_CASES.items() for case in cases]
    finally:
        durable.close_disk(bench)
    return text + cores_table(rows)


# ---- peers ----

def beside_peers(bench):
    o, names, rows = bench.options, data_types.names_of(bench), []
    running = [Server(bench, name, o.threads, o.memory_mb) for name in names]
    for server in running:
        prepare(bench, server)
    for name, depth, target in PEER_CASES:
        load.progress(f"serial, beside the peers: {name}")
        script = requests_of(bench, name, depth)
        got = rounds_of(running, o.rounds, lambda server, _, script=script: script.play(server), warm_up=True)
        peer = best_peer(got, "cpu")
        each = ratios(got, "loomcache", peer, "cpu") if peer else None
        rows.append([f"{name}, pipeline {depth}"] + [f"{median([r['cpu'] for r in got[n]]):.2f}" for n in names]
                    + ([f"{median(each):.2f}", f"{min(each):.2f}-{max(each):.2f}"] if peer else ["", ""])
                    + at_most(each and median(each), target))
    servers.stop_all()
    return (f"CPU microseconds per request; {o.threads} LoomCache threads, {o.rounds} rounds.\n\n"
            + table(["case", *names, "ratio to best peer", "range", "target", "met"], rows))


PARTS = {"memory": in_memory, "logged": logged, "peers": beside_peers}


def serial(bench, part):
    return PARTS[part](bench)
