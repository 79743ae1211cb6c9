"""The measurement "cluster": the cost of replication, and the duration of a failover.

All nodes run on this machine and share one disk, with fsync enabled.

set        Replicated SETs, compared with Valkey (a primary and two replicas) and three etcd nodes.
get        CPU time per GET with ReadIndex and with leases, compared with a single node.
failover   The time for which a Raft group accepts no write after its leader is killed.
transfer   The slowest SET during a leadership transfer.
dip        The hit ratio after a failover. The new leader has no access statistics for eviction.
large      The delay that a 60 MB value causes for other clients.
one_group  One large Raft group: write latency during snapshots, and the leader's share of follower reads.
scale      CPU time per SET with more Raft groups and more nodes.
"""
import bisect
import contextlib
import json
import multiprocessing
import os
import random
import re
import socket
import statistics
import subprocess
import threading
import time
import urllib.error
import urllib.request

import load
import pauses
import servers
from durable import NO_DISK, close_disk, discard, file_system, open_disk
from load import progress
from measure import fill, paced_rounds, ratios, rounds_of
from report import at_least, at_most, median, table
from servers import Server

CONNECTIONS = 50, 256
ETCD_TARGETS, WAITAOF_TARGET, WAIT_TARGET = {50: 5, 256: 6}, 1, 1.3
GET_TARGETS = {"ReadIndex, at the leader": 1.8, "lease, at the leader": 1.15}
ELECTION_MS = 300
FAILOVER_TARGETS = 1.6, 2.2  # The median and the maximum, in election timeouts.
STALL_MS = 50  # A shorter delay cannot include an election.
TRANSFER_TARGET_MS = 50
SCALE = [(3, 1), (3, 4), (3, 16), (3, 64), (5, 16), (7, 16)]  # nodes, groups
LARGE_BYTES, LARGE_TARGET_MS = 60_000_000, 100
READY_S = 60


class Group:
    """The servers of one cluster, with the part of the Server interface that load.py uses."""

    def __init__(self, name, members, protocol="resp", leader=0):
        self.name, self.members, self.protocol = name, members, protocol
        self.port = members[leader].port

    def cpu_seconds(self):
        return sum(member.cpu_seconds() for member in self.members)

    def user_share(self):
        return tuple(map(sum, zip(*(member.user_share() for member in self.members))))

    def discard(self):
        for member in self.members:
            discard(member)


# ---- loomcache ----

def port_pairs(n):
    """Returns n free ports. The cluster bus port of each, 10000 higher, is free as well."""
    found = []
    while len(found) < n:
        port = servers.free_port()
        if port + 10000 < 65536 and servers.reserve_port(port + 10000):
            try:
                with socket.socket() as partner:
                    partner.bind(("127.0.0.1", port + 10000))
                found.append(port)
            except OSError:
                pass
    return found


def node_settings(i, ports, n_groups):
    peers = ", ".join(f"node-{k + 1}=127.0.0.1:{port}" for k, port in enumerate(ports))
    return [f"node.id=node-{i + 1}", "cluster.enabled=true", f"cluster.expect={len(ports)}",
            "cluster.host=127.0.0.1", f"cluster.groups={n_groups}", "discovery.plugin=static",
            f"cluster.election_timeout={ELECTION_MS}ms", f"discovery.static.nodes={peers}"]


def loomcache(bench, label="loomcache", n_nodes=3, n_groups=16, settings=()):
    ports = port_pairs(n_nodes)
    members = [Server(bench, "loomcache", bench.options.threads, 1024, sync="always", port=port,
                      label=f"{label}, node {i + 1}",
                      settings=node_settings(i, ports, n_groups) + list(settings))
               for i, port in enumerate(ports)]
    group = Group(label, members)
    await_leaders(group, n_groups)
    if n_groups == 1:
        to_leader(group)
    return group


def until(description, condition, seconds=READY_S):
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        found = condition()
        if found:
            return found
        time.sleep(.01)
    raise SystemExit(f"bench: timed out after {seconds} s waiting for {description}")


def leaders(port):
    """Returns {port of a node: slot ranges that it leads}, according to the node at this port."""
    found = {}
    for line in servers.ask(port, "CLUSTER", "NODES").splitlines():
        words = line.split()
        if len(words) > 7 and "master" in words[2]:
            found[int(re.match(r".*:(\d+)@", words[1])[1])] = [
                tuple(map(int, (word + "-" + word).split("-")[:2])) for word in words[8:]
                if word[0].isdigit()]
    return found


def to_leader(group):
    """Directs the clients of a cluster with one Raft group to its leader."""
    group.port = until(f"{group.name} to elect a leader", lambda: next(
        (port for port, ranges in leaders(group.port).items() if ranges), None))


def await_leaders(group, n_groups=16):
    """Waits until every node leads a Raft group and all nodes report the same leaders."""
    def spread():
        try:
            views = [leaders(member.port) for member in group.members]
        except (OSError, SystemExit):
            return False
        ports = {member.port for member in group.members}
        return all(view == views[0] and sum(b - a + 1 for r in view.values() for a, b in r) == 16384
                   and {port for port, ranges in view.items() if ranges} == ports for view in views)
    if n_groups >= len(group.members):
        until(f"{group.name} to spread its leaders", spread)
    until(f"{group.name} to accept a write", lambda: servers.ask(group.port, "SET", "probe", 1) == "OK")


# ---- peers ----

def valkey(bench):
    def one(label, *more):
        return Server(bench, "valkey-1t", 1, 1024, sync="always", label=label, more=more)
    primary = one("valkey, primary", "--repl-diskless-sync-delay", "0")
    replicas = [one(f"valkey, replica {i}", "--replicaof", "127.0.0.1", primary.port) for i in (1, 2)]
    until("valkey's replicas to come online",
          lambda: servers.ask(primary.port, "INFO", "replication").count("state=online") == 2)
    return Group("valkey", [primary] + replicas)


def etcd(bench):
    ports = [(servers.free_port(), servers.free_port()) for _ in range(3)]
    initial_cluster = ",".join(f"e{i}=http://127.0.0.1:{peer}" for i, (_, peer) in enumerate(ports))
    members = [Server(bench, "etcd", 1, sync="always", port=port, label=f"etcd, node {i + 1}", wait=False,
                      more=["--name", f"e{i}", "--initial-cluster", initial_cluster,
                            "--listen-peer-urls", f"http://127.0.0.1:{peer}",
                            "--initial-advertise-peer-urls", f"http://127.0.0.1:{peer}"])
               for i, (port, peer) in enumerate(ports)]
    return Group("etcd", members, "etcd", until("etcd to elect", lambda: etcd_leader(members)) - 1)


def etcd_leader(members):
    """Returns the index of the leader plus 1, or None if there is no leader yet."""
    for i, member in enumerate(members):
        request = urllib.request.Request(f"http://127.0.0.1:{member.port}/v3/maintenance/status", b"{}")
        try:
            with urllib.request.urlopen(request, timeout=5) as answer:
                reply = answer.read().decode()
        except (OSError, urllib.error.URLError):
            return None
        ids = {name: re.search(rf'"{name}":"(\d+)"', reply) for name in ("member_id", "leader")}
        if all(ids.values()) and ids["member_id"][1] == ids["leader"][1]:
            return i + 1
    return None


# ---- set ----

def replicated_set(bench):
    o, rows, details = bench.options, [], ""
    ours = loomcache(bench, n_groups=1)
    ours.port = next(m.port for m in ours.members if m.port != ours.port)
    ways, groups = {"loomcache": (ours, None)}, [ours]
    if servers.find("valkey-1t"):
        groups.append(valkey(bench))
        # Replicas that are online acknowledge nothing for up to a second, which would lower the common rate.
        load.run(bench, groups[-1], "set", count=1000, after="WAITAOF 1 2 30000")
        ways["valkey, WAIT 1"] = groups[-1], "WAIT 1 5000"
        ways["valkey, WAITAOF 1 1"] = groups[-1], "WAITAOF 1 1 5000"
    if servers.find("etcd"):
        groups.append(etcd(bench))
        ways["etcd"] = groups[-1], None
    runners = [Way(name, group, after) for name, (group, after) in ways.items()]
    for connections in CONNECTIONS:
        progress(f"cluster, SET, {connections} connections: {o.rounds} rounds of {o.seconds} s x {len(runners)}")

        def one(way, i, rate=None, connections=connections):
            return load.run(bench, way.group, "set", connections=connections, threads=o.client_threads, keys=100000,
                            seconds=o.seconds, seed=i + 1, after=way.after, rate=rate)
        got = rounds_of(runners, o.rounds, one)
        paced, rate = paced_rounds(runners, got, one)
        for peer, target in (("etcd", ETCD_TARGETS[connections]), ("valkey, WAITAOF 1 1", WAITAOF_TARGET),
                             ("valkey, WAIT 1", WAIT_TARGET)):
            if peer in got:
                ratio = median(ratios(got, "loomcache", peer, "rps"))
                case = pauses.marked(f"{connections} connections, against {peer}; p99 at {rate}",
                                     *(each[name] for each in (got, paced) for name in ("loomcache", peer)))
                rows.append([case, f"{ratio:.2f}", *at_least(ratio, target),
                             f"{median(ratios(paced, 'loomcache', peer, 'p99')):.2f}"])
        details += f"{connections} connections; latencies at {rate}:\n\n" + table(
            ["server", "SETs/s", "CPU µs per op, all nodes", "p50 µs", "p99 µs"],
            [[pauses.marked(name, got[name], paced[name])]
             + [f"{median([r[f] for r in each[name]]):.0f}"
                for each, f in ((got, "rps"), (got, "cpu"), (paced, "p50"), (paced, "p99"))] for name in got])
    for group in groups:
        group.discard()
    return ("64-byte values, pipeline 1; three nodes of each server.\n\n"
            + table(["case", "throughput ratio", "target", "met", "p99 ratio"], rows) + details)


class Way:
    def __init__(self, name, group, after):
        self.name, self.group, self.after = name, group, after


# ---- get ----

def run_get(bench, server, i, rate=None):
    if "at the leader" in server.name:
        to_leader(server)  # Leadership may have moved to the preferred node.
    o = bench.options
    return load.run(bench, server, "get", connections=50, threads=o.client_threads, keys=100000,
                    seconds=o.seconds, seed=i + 1, rate=rate)


def replicated_get(bench):
    o = bench.options
    alone = Server(bench, "loomcache", o.threads, 1024, sync="always", label="one node")
    measured = [alone] + [
        loomcache(bench, f"{how}, {where}", n_groups=n_groups, settings=[f"cluster.lease={lease}"])
        for how, lease in (("ReadIndex", "false"), ("lease", "true"))
        for where, n_groups in (("at the leader", 1), ("any node", 16))]
    for server in measured:
        fill(bench, server, 100000, 16, 64)
    progress(f"cluster, GET: {o.rounds} rounds of {o.seconds} s x {len(measured)}")
    got = rounds_of(measured, o.rounds, lambda server, i: run_get(bench, server, i))
    paced, rate = paced_rounds(measured, got, lambda server, i, rate: run_get(bench, server, i, rate))
    discard(alone)
    for group in measured[1:]:
        group.discard()
    rows = []
    for name, results in got.items():
        ratio = median(ratios(got, name, "one node", "cpu"))
        columns = (results, "cpu", 2), (results, "rps", 0), (paced[name], "p50", 0), (paced[name], "p99", 0)
        rows.append([pauses.marked(name, results, paced[name])]
                    + [f"{median([r[f] for r in each]):.{digits}f}" for each, f, digits in columns]
                    + [f"{ratio:.2f}", *at_most(ratio, GET_TARGETS.get(name))])
    return (f"50 connections, pipeline 1, 64-byte values, 100,000 keys; latencies at {rate}.\n\n"
            + table(["case", "CPU µs per op, all nodes", "GETs/s", "p50 µs", "p99 µs", "CPU ratio to one node",
                     "target", "met"], rows))


# ---- failover ----

def keys_of(port, ranges, each):
    """Returns one key for each Raft group with slots in these ranges. Every group has `each` slots."""
    wanted, found, i = {slot // each for a, b in ranges for slot in (a, b)}, {}, 0
    wanted |= {g for a, b in ranges for g in range(a // each, b // each + 1)}
    while len(found) < len(wanted):
        slot = int(servers.ask(port, "CLUSTER", "KEYSLOT", f"key{i}"))
        if slot // each in wanted:
            found.setdefault(slot // each, f"key{i}")
        i += 1
    return list(found.values())


class Writer(threading.Thread):
    """A thread that sets one key repeatedly. finish() stops it and returns the slowest SET in milliseconds."""

    def __init__(self, port, key):
        super().__init__(daemon=True)
        self.request = "*3\r\n$3\r\nSET\r\n${}\r\n{}\r\n$1\r\n1\r\n".format(len(key), key).encode()
        self.socket = socket.create_connection(("127.0.0.1", port), 30)
        self.halt, self.slowest_ms, self.problem, self.n = False, 0.0, None, 0

    def run(self):
        with self.socket:
            while not self.halt:
                began = time.monotonic()
                self.socket.sendall(self.request)
                reply = self.socket.recv(1000)
                if not reply.startswith(b"+OK") and not reply.startswith(b"-UNCERTAIN"):
                    self.problem = reply.decode(errors="replace")
                    return
                self.slowest_ms = max(self.slowest_ms, (time.monotonic() - began) * 1e3)
                self.n += 1

    def finish(self):
        self.halt = True
        self.join(30)
        if self.problem or self.is_alive():
            raise SystemExit(f"bench: SET failed during a failover: {self.problem or 'no reply within 30 s'}")
        return self.slowest_ms


def kill_once(group, victim):
    """Kills a node. Returns the milliseconds without an accepted write for each Raft group that it led."""
    survivor = group.members[(victim + 1) % 3]
    ranges = leaders(survivor.port)[group.members[victim].port]
    writers = [Writer(survivor.port, key) for key in keys_of(survivor.port, ranges, 1024)]
    for writer in writers:
        writer.start()
    until("writes before the kill", lambda: all(w.n > 0 or w.problem for w in writers))
    for writer in writers:
        writer.slowest_ms = 0.0
    group.members[victim].kill()
    until("new leaders", lambda: not leaders(survivor.port).get(group.members[victim].port))
    marks = [writer.n for writer in writers]
    until("writes after the kill", lambda: all(w.n > n or w.problem for w, n in zip(writers, marks)))
    took = [writer.finish() for writer in writers]
    took = [ms for ms in took if ms > STALL_MS]  # The other groups had changed leader before the kill.
    group.members[victim].start()
    await_leaders(group)
    return took


def failover(bench):
    o, took = bench.options, []
    group = loomcache(bench)
    n = max(9, o.rounds)
    progress(f"cluster: killing a node {n} times")
    span = pauses.Span()
    for i in range(n):
        took += kill_once(group, i % 3)
    whole = [{"paused": span.paused()}]
    group.discard()
    took = [ms / ELECTION_MS for ms in took]
    rows = [[pauses.marked(name, whole), f"{value * ELECTION_MS:.0f}", f"{value:.2f}", *at_most(value, target)]
            for name, value, target in (("median", statistics.median(took), FAILOVER_TARGETS[0]),
                                        ("longest", max(took), FAILOVER_TARGETS[1]))]
    return (f"{n} kills, {len(took)} interrupted Raft groups, election timeout {ELECTION_MS} ms.\n\n"
            + table(["", "ms", "in election timeouts", "target", "met"], rows))


# ---- transfer ----

def transfer(bench):
    group, took = loomcache(bench), []
    n = max(9, bench.options.rounds)
    progress(f"cluster: {n} transfers")
    span = pauses.Span()
    for i in range(n):
        view = leaders(group.port)
        index = (i * 5) % 16
        at = next(port for port, ranges in view.items() if any(a <= index * 1024 <= b for a, b in ranges))
        to = next(k for k, member in enumerate(group.members) if member.port != at)
        writer = Writer(group.port, keys_of(group.port, [(index * 1024, index * 1024 + 1023)], 1024)[0])
        writer.start()
        until("writes before the transfer", lambda w=writer: w.n > 20 or w.problem)
        writer.slowest_ms = 0.0
        until("the transfer", lambda i=index, to=to: servers.ask(
            group.port, "LOOM.CLUSTER", "TRANSFER", i, f"node-{to + 1}") == "OK")
        until("the new leader", lambda i=index, p=group.members[to].port: any(
            a <= i * 1024 <= b for a, b in leaders(group.port).get(p, [])))
        took.append(writer.finish())
    titles = span.marked("median"), span.marked("longest", pauses.MAXIMUM)
    group.discard()
    longest = max(took)
    return (f"The slowest SET during each of {n} transfers.\n\n"
            + table(["", "ms", "target", "met"],
                    [[titles[0], f"{median(took):.1f}", "", ""],
                     [titles[1], f"{longest:.1f}", *at_most(longest, TRANSFER_TARGET_MS)]]))


# ---- dip ----

DIP_KEYS, DIP_ITEMS, DIP_WINDOW, DIP_BEFORE, DIP_AFTER = 100000, 10000, 10000, 20, 10


def zipf(n_requests, seed=1, exponent=1.0):
    """Returns keys with a Zipf distribution: the k-th most frequent key occurs 1/k as often as the first."""
    total, sums = 0.0, []
    for k in range(1, DIP_KEYS + 1):
        total += k ** -exponent
        sums.append(total)
    rng = random.Random(seed)
    return [bisect.bisect_left(sums, rng.random() * total) for _ in range(n_requests)]


class Aside:
    """A cache-aside client: it sets a key after each miss."""

    def __init__(self, port):
        self.socket = socket.create_connection(("127.0.0.1", port), 30)
        self.file = self.socket.makefile("rb")

    def ask(self, commands):
        self.socket.sendall(b"".join(commands))
        found = []
        for _ in commands:
            line = self.file.readline()
            if not line or line[:1] == b"-":
                raise SystemExit(f"bench: {line!r}")
            found.append(line[:1] == b"$" and line[:3] != b"$-1")
            if found[-1]:
                self.file.read(int(line[1:]) + 2)
        return found

    def hits(self, keys, batch=50):
        """Requests the keys in batches and returns the hit ratio."""
        n = 0
        for i in range(0, len(keys), batch):
            names = [b"key%06d" % key for key in dict.fromkeys(keys[i:i + batch])]
            there = self.ask([b"*2\r\n$3\r\nGET\r\n$9\r\n%s\r\n" % name for name in names])
            missing = [name for name, found in zip(names, there) if not found]
            if missing:
                self.ask([b"*3\r\n$3\r\nSET\r\n$9\r\n%s\r\n$64\r\n%s\r\n" % (name, b"v" * 64)
                          for name in missing])
            n += batch - len(missing)
        return n / len(keys)


def hit_ratios(bench, requests, killing):
    """Returns the hit ratio of each window. If killing is true, the leader is killed after DIP_BEFORE windows."""
    group = loomcache(bench, n_groups=1, settings=[f"storage.max_items={DIP_ITEMS}"])
    client, found = Aside(group.port), []
    for i in range(DIP_BEFORE + DIP_AFTER):
        if i == DIP_BEFORE and killing:
            leader = next(m for m in group.members if m.port == group.port)
            leader.kill()
            group.members.remove(leader)
            group.port = group.members[0].port
            until("another leader", lambda: servers.ask(group.port, "SET", "probe", 1) == "OK")
            client = Aside(group.port)
        found.append(client.hits(requests[i * DIP_WINDOW:(i + 1) * DIP_WINDOW]))
    group.discard()
    return found


def dip(bench):
    requests = zipf((DIP_BEFORE + DIP_AFTER) * DIP_WINDOW)
    progress(f"cluster: 2 x {len(requests)} requests, for the hit ratio after a failover")
    calm, killed = hit_ratios(bench, requests, False), hit_ratios(bench, requests, True)
    rows = [[f"{(i - DIP_BEFORE) * DIP_WINDOW:+}", f"{calm[i]:.4f}", f"{killed[i]:.4f}",
             f"{killed[i] - calm[i]:+.4f}"] for i in range(DIP_BEFORE - 2, len(calm))]
    return (f"{DIP_KEYS} keys with a Zipf distribution, capacity {DIP_ITEMS} items, policy {policy_of(bench)}. "
            f"Each window has {DIP_WINDOW} requests, counted from the moment at which the leader is killed.\n\n"
            + table(["window begins at", "no failover", "failover", "difference"], rows))


def policy_of(bench):
    given = [word.split("=")[1] for word in bench.options.set if word.startswith("eviction.policy=")]
    return given[-1] if given else "wtinylfu"


# ---- large ----

def bystander(port, slowest_ms, errors):
    """Sends small SETs. It runs in a separate process, so that copying the large value in Python does not delay it."""
    with socket.create_connection(("127.0.0.1", port)) as s, s.makefile("rb") as file:
        while True:
            began = time.monotonic()
            s.sendall(b"SET bystander 1\r\n")
            failed = file.readline() != b"+OK\r\n"
            took_ms = (time.monotonic() - began) * 1000
            with slowest_ms.get_lock():
                slowest_ms.value = max(slowest_ms.value, took_ms)
                errors.value += failed
            time.sleep(.002)


def ask_large(port, *commands):
    """Sends commands made of bytes. Returns the last reply if it is a bulk string, and otherwise its first line."""
    with socket.create_connection(("127.0.0.1", port), 60) as s, s.makefile("rb") as file:
        for words in commands:
            s.sendall(b"*%d\r\n" % len(words))
            for word in words:
                for part in b"$%d\r\n" % len(word), word, b"\r\n":
                    s.sendall(part)
            line = file.readline().strip()
        return file.read(int(line[1:])) if line[1:].isdigit() and line[:1] == b"$" else line


def large_cases(port):
    """Returns a list of (title, commands, expected last reply)."""
    value, tenth = os.urandom(LARGE_BYTES), LARGE_BYTES // 10
    ask_large(port, (b"SET", b"k", value))
    pairs = [word for i in range(10) for word in (b"m%d" % i, value[i * tenth:(i + 1) * tenth])]
    return [("SET", [(b"SET", b"k", value)], b"+OK"), ("GET", [(b"GET", b"k")], value),
            ("GETDEL", [(b"GETDEL", b"k")], value),
            ("APPEND", [(b"SET", b"k", b"x"), (b"APPEND", b"k", value)], b":%d" % (LARGE_BYTES + 1)),
            ("SET in MULTI", [(b"MULTI",), (b"SET", b"k", value), (b"EXEC",)], b"*1"),
            ("MSET of ten", [(b"MSET", *pairs)], b"+OK"),
            ("RESTORE", [(b"RESTORE", b"k", b"0", ask_large(port, (b"DUMP", b"k")), b"REPLACE")], b"+OK")]


def terms(group):
    url = f"http://127.0.0.1:{group.members[0].metrics_port}/metrics"
    with urllib.request.urlopen(url) as page:
        return re.findall(r"^loomcache_raft_term\S* (\d+)", page.read().decode(), re.MULTILINE)


@contextlib.contextmanager
def bystanders(bench, group):
    """Waits for stable leadership, then starts a client per server thread. Yields their worst latency and errors."""
    loomctl = [os.path.join(bench.options.build, "loomctl"), "--port", str(group.port), "--json", "cluster", "status"]
    until("the cluster to settle", lambda: not json.loads(subprocess.check_output(loomctl))["progress"])
    slowest_ms, errors = multiprocessing.Value("d"), multiprocessing.Value("i")
    others = [multiprocessing.Process(target=bystander, args=(member.port, slowest_ms, errors), daemon=True)
              for member in group.members for _ in range(bench.options.threads)]
    for other in others:
        other.start()
    yield slowest_ms, errors
    with slowest_ms.get_lock():  # No process may be killed while it holds the lock.
        for other in others:
            other.kill()
            other.join()


def large(bench):
    progress(f"cluster: values of {LARGE_BYTES} bytes")
    group = loomcache(bench, n_groups=1)
    cases, found = large_cases(group.port), {}
    with bystanders(bench, group) as (slowest_ms, errors):
        before = terms(group)
        for member in group.members:
            for title, commands, expected in [("PING (control)", [(b"PING",)], b"+PONG")] + cases:
                slowest_ms.value, span, began = 0, pauses.Span(), time.monotonic()
                reply = ask_large(member.port, *commands)
                took_ms = (time.monotonic() - began) * 1000
                if reply != expected:
                    raise SystemExit(f"bench: unexpected reply to {title} of a large value: {reply[:200]!r}")
                time.sleep(.3)  # Followers apply the write up to a heartbeat later, which is measured too.
                found.setdefault(title, []).append((took_ms, slowest_ms.value, span.paused()))
    moved = terms(group) != before
    group.discard()
    rows = [[pauses.marked(title, *([{"paused": paused}] for _, _, paused in nodes))]
            + [", ".join(f"{node[i]:.0f}" for node in nodes) for i in (0, 1)]
            + ["met" if max(ms for _, ms, _ in nodes) <= LARGE_TARGET_MS else "MISSED"]
            for title, nodes in found.items()]
    return (f"A value of {LARGE_BYTES // 10**6} MB. Failed small SETs: {errors.value}. "
            f"Leadership {'MOVED' if moved else 'did not move'}.\n\n"
            + table(["command", "duration at each node, ms", "slowest small SET, ms",
                     f"target: at most {LARGE_TARGET_MS} ms"], rows))


# ---- one group ----

ONE_GROUP_KEYS, ONE_GROUP_VALUE_BYTES = 1_000_000, 500


def one_group(bench):
    progress(f"cluster: one group of {ONE_GROUP_KEYS} keys")
    group = loomcache(bench, n_groups=1)
    with bystanders(bench, group) as (slowest_ms, errors):
        before = terms(group)
        to_leader(group)
        fill(bench, group, ONE_GROUP_KEYS, 16, ONE_GROUP_VALUE_BYTES)
        slowest_ms.value, span = 0, pauses.Span()
        for member in group.members:
            until("a snapshot", lambda member=member: servers.ask(member.port, "SAVE") == "OK")
        slowest = span.marked(f"{slowest_ms.value:.0f} ms", pauses.MAXIMUM)
    moved = terms(group) != before
    leader, follower, _ = sorted(group.members, key=lambda member: member.port != group.port)
    leader_s, follower_s = leader.cpu_seconds(), follower.cpu_seconds()
    run_get(bench, follower, 0)
    ratio = (leader.cpu_seconds() - leader_s) / (follower.cpu_seconds() - follower_s)
    group.discard()
    return (f"{ONE_GROUP_KEYS} values of {ONE_GROUP_VALUE_BYTES} bytes. Failed small SETs: {errors.value}. The slowest "
            f"SET during the snapshots took {slowest}. "
            f"Leadership {'MOVED' if moved else 'did not move'}. "
            f"For GETs at a follower, the leader used {ratio:.2f} times the follower's CPU time.\n\n")


# ---- scale ----

def scale(bench):
    o, rows = bench.options, []
    for n_nodes, n_groups in SCALE:
        progress(f"cluster: {n_nodes} nodes, {n_groups} groups")
        group = loomcache(bench, f"{n_nodes} nodes, {n_groups} group{'s' * (n_groups > 1)}", n_nodes, n_groups,
                          [f"storage.partitions={max(16, n_groups)}"])
        results = [load.run(bench, group, "set", connections=50, threads=o.client_threads, keys=100000,
                            seconds=o.seconds, seed=i + 1) for i in range(o.rounds)]
        before, began = group.cpu_seconds(), time.monotonic()
        time.sleep(2)
        idle = (group.cpu_seconds() - before) / (time.monotonic() - began) / n_nodes
        group.discard()
        rows.append([pauses.marked(group.name, results),
                     *(f"{median([r[f] for r in results]):.0f}" for f in ("cpu", "rps")), f"{idle * 100:.2f} %"])
    return ("SETs of 64 bytes, 50 connections; three members in each Raft group.\n\n"
            + table(["cluster", "CPU µs per op, all nodes", "SETs/s", "CPU of an idle node"], rows))


PARTS = {"set": replicated_set, "get": replicated_get, "failover": failover, "transfer": transfer,
         "dip": dip, "large": large, "one_group": one_group, "scale": scale}


def cluster(bench, part):
    if not open_disk(bench):
        return NO_DISK
    try:
        text = f"Data on {file_system(bench.disk)}; {bench.options.threads} threads per LoomCache node.\n\n"
        text += PARTS[part](bench)
    finally:
        close_disk(bench)
    if part == "set" and servers.find("etcd"):
        text += servers.version([servers.find("etcd"), "--version"]) + "\n\n"
    return text
