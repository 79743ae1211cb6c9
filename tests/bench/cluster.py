"""cluster: what it costs that a majority has every write, and how long nobody serves when a node is lost.

All nodes run on this machine, on one disk; fsync is on everywhere.  Plain clients talk to one node, which
forwards: with one group (set) all of it, with 16 two thirds.
set        SETs acknowledged, beside a valkey primary with two replicas (one replica has it: WAIT 1;
           has it on disk: WAITAOF 1 1) and three nodes of etcd (its JSON gateway)
get        server CPU per GET, all nodes together, as a ratio to a node of its own: reads that ask a
           majority (ReadIndex), and with cluster.lease; at the node that leads, where cluster clients
           go, and through any node
failover   a node is killed: how long each group that it led accepts no write
transfer   a group's leadership is handed over under load: the slowest answer meanwhile
dip        what a new leader's eviction policy does not know: hit ratio before and after the leader is
           killed, beside the same requests without that
large      a value of 60 MB is written and read through each node: how long others wait meanwhile
one_group  the default at size: where GETs at a follower cost CPU; how long writes wait during a checkpoint
scale      server CPU per SET, all nodes together, with more groups and with more nodes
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
import servers
from durable import close_disk, discard, file_system, open_disk
from load import say
from measure import fill, ratios, rounds_of
from report import at_least, median, table, verdict
from servers import Server

CONNECTIONS = 50, 256
ETCD_TARGETS, WAITAOF_TARGET, WAIT_TARGET = {50: 5, 256: 6}, 1, 1.3
GET_TARGETS = {"ReadIndex, at the leader": 1.8, "lease, at the leader": 1.15}
ELECTION_MS = 300
FAILOVER_TARGETS = 1.6, 2.2  # election timeouts: the median, all
STALL_MS = 50  # less than that is no election
TRANSFER_TARGET_MS = 50
SCALE = [(3, 1), (3, 4), (3, 16), (3, 64), (5, 16), (7, 16)]  # nodes, groups
LARGE_BYTES, LARGE_TARGET_MS = 60_000_000, 100
READY_S = 60


class Group:
    """Several servers that are one service; what clients and load.py want to know of a server."""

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
    """n ports whose partners, 10000 above, are free as well."""
    found = []
    while len(found) < n:
        port = servers.free_port()
        if port + 10000 < 65536:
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


def until(what, true, seconds=READY_S):
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        found = true()
        if found:
            return found
        time.sleep(.01)
    raise SystemExit(f"bench: {what}: not within {seconds} s")


def leaders(port):
    """{node's port: [slot ranges that it leads]}, as the node at this port sees it."""
    found = {}
    for line in servers.ask(port, "CLUSTER", "NODES").splitlines():
        words = line.split()
        if len(words) > 7 and "master" in words[2]:
            found[int(re.match(r".*:(\d+)@", words[1])[1])] = [
                tuple(map(int, (word + "-" + word).split("-")[:2])) for word in words[8:]
                if word[0].isdigit()]
    return found


def to_leader(group):
    """Of a cluster with one group: clients go where it is led."""
    group.port = until(f"{group.name} to be led", lambda: next(
        (port for port, ranges in leaders(group.port).items() if ranges), None))


def await_leaders(group, n_groups=16):
    """Until everybody leads something and every node knows all leaders."""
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
    until(f"{group.name} to take a write", lambda: servers.ask(group.port, "SET", "probe", 1) == "OK")


# ---- peers ----

def valkey(bench):
    def one(label, *more):
        return Server(bench, "valkey-1t", 1, 1024, sync="always", label=label, more=more)
    primary = one("valkey, primary")
    replicas = [one(f"valkey, replica {i}", "--replicaof", "127.0.0.1", primary.port,
                    "--repl-diskless-sync-delay", "0") for i in (1, 2)]
    until("valkey's replicas to come online",
          lambda: servers.ask(primary.port, "INFO", "replication").count("state=online") == 2)
    return Group("valkey", [primary] + replicas)


def etcd(bench):
    ports = [(servers.free_port(), servers.free_port()) for _ in range(3)]
    everybody = ",".join(f"e{i}=http://127.0.0.1:{peer}" for i, (_, peer) in enumerate(ports))
    members = [Server(bench, "etcd", 1, sync="always", port=port, label=f"etcd, node {i + 1}", wait=False,
                      more=["--name", f"e{i}", "--initial-cluster", everybody,
                            "--listen-peer-urls", f"http://127.0.0.1:{peer}",
                            "--initial-advertise-peer-urls", f"http://127.0.0.1:{peer}"])
               for i, (port, peer) in enumerate(ports)]
    return Group("etcd", members, "etcd", until("etcd to elect", lambda: etcd_leader(members)) - 1)


def etcd_leader(members):
    """1 + the place of the member that leads, by its own words; None while there is none."""
    for i, member in enumerate(members):
        request = urllib.request.Request(f"http://127.0.0.1:{member.port}/v3/maintenance/status", b"{}")
        try:
            with urllib.request.urlopen(request, timeout=5) as answer:
                said = answer.read().decode()
        except (OSError, urllib.error.URLError):
            return None
        ids = {name: re.search(rf'"{name}":"(\d+)"', said) for name in ("member_id", "leader")}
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
        ways["valkey, WAIT 1"] = groups[-1], "WAIT 1 5000"
        ways["valkey, WAITAOF 1 1"] = groups[-1], "WAITAOF 1 1 5000"
    if servers.find("etcd"):
        groups.append(etcd(bench))
        ways["etcd"] = groups[-1], None
    runners = [Way(name, group, after) for name, (group, after) in ways.items()]
    for connections in CONNECTIONS:
        say(f"cluster, SET, {connections} connections: {o.rounds} rounds of {o.seconds} s x {len(runners)}")
        got = rounds_of(runners, o.rounds, lambda way, i, c=connections: load.run(
            bench, way.group, "set", connections=c, threads=o.client_threads, keys=100000,
            seconds=o.seconds, seed=i + 1, after=way.after))
        for peer, target in (("etcd", ETCD_TARGETS[connections]), ("valkey, WAITAOF 1 1", WAITAOF_TARGET),
                             ("valkey, WAIT 1", WAIT_TARGET)):
            if peer in got:
                ratio = median(ratios(got, "loomcache", peer, "rps"))
                rows.append([f"{connections} connections, x {peer}", f"{ratio:.2f}",
                             *at_least(ratio, target),
                             f"{median(ratios(got, 'loomcache', peer, 'p99')):.2f}"])
        details += f"{connections} connections:\n\n" + table(
            ["", "SETs per s", "p50 us", "p99 us", "CPU s/M ops, all nodes"],
            [[name] + [f"{median([r[f] for r in results]):.0f}" for f in ("rps", "p50", "p99", "cpu")]
             for name, results in got.items()])
    for group in groups:
        group.discard()
    return ("### Replicated SETs\n\n64-byte values, pipeline 1; three nodes each.\n\n"
            + table(["SETs per second", "ratio", "target", "met", "ratio of p99"], rows) + details)


class Way:
    def __init__(self, name, group, after):
        self.name, self.group, self.after = name, group, after


# ---- get ----

def run_get(bench, server, i):
    if "at the leader" in server.name:
        to_leader(server)  # which has gone home meanwhile
    o = bench.options
    return load.run(bench, server, "get", connections=50, threads=o.client_threads, keys=100000,
                    seconds=o.seconds, seed=i + 1)


def replicated_get(bench):
    o = bench.options
    alone = Server(bench, "loomcache", o.threads, 1024, sync="always", label="one node")
    measured = [alone] + [
        loomcache(bench, f"{how}, {where}", n_groups=n_groups, settings=[f"cluster.lease={lease}"])
        for how, lease in (("ReadIndex", "false"), ("lease", "true"))
        for where, n_groups in (("at the leader", 1), ("any node", 16))]
    for server in measured:
        fill(bench, server, 100000, 16, 64)
    say(f"cluster, GET: {o.rounds} rounds of {o.seconds} s x {len(measured)}")
    got = rounds_of(measured, o.rounds, lambda server, i: run_get(bench, server, i))
    discard(alone)
    for group in measured[1:]:
        group.discard()
    rows = []
    for name, results in got.items():
        ratio = median(ratios(got, name, "one node", "cpu"))
        rows.append([name] + [f"{median([r[f] for r in results]):.{digits}f}" for f, digits in
                              (("cpu", 2), ("rps", 0), ("p50", 0), ("p99", 0))]
                    + [f"{ratio:.2f}", *verdict(ratio, GET_TARGETS.get(name))])
    return ("### GETs\n\n50 connections, pipeline 1, 64-byte values, 100,000 keys.\n\n"
            + table(["", "CPU s/M ops, all nodes", "per second", "p50 us", "p99 us", "x one node", "target",
                     "met"], rows))


# ---- failover ----

def keys_of(port, ranges, each):
    """A key of each group whose slots lie in these ranges; a group has `each` slots."""
    wanted, found, i = {slot // each for a, b in ranges for slot in (a, b)}, {}, 0
    wanted |= {g for a, b in ranges for g in range(a // each, b // each + 1)}
    while len(found) < len(wanted):
        slot = int(servers.ask(port, "CLUSTER", "KEYSLOT", f"key{i}"))
        if slot // each in wanted:
            found.setdefault(slot // each, f"key{i}")
        i += 1
    return list(found.values())


class Writer(threading.Thread):
    """SETs of one key, one after the other, until told to end; ms of the slowest and when it began."""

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
                said = self.socket.recv(1000)
                if not said.startswith(b"+OK") and not said.startswith(b"-UNCERTAIN"):
                    self.problem = said.decode(errors="replace")
                    return
                self.slowest_ms = max(self.slowest_ms, (time.monotonic() - began) * 1e3)
                self.n += 1

    def finish(self):
        self.halt = True
        self.join(30)
        if self.problem or self.is_alive():
            raise SystemExit(f"bench: a SET during a failover: {self.problem or 'no answer in 30 s'}")
        return self.slowest_ms


def kill_once(group, victim):
    """ms without an accepted write, for each group that the victim led."""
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
    took = [ms for ms in took if ms > STALL_MS]  # the others had another leader by then
    group.members[victim].start()
    await_leaders(group)
    return took


def failover(bench):
    o, took = bench.options, []
    group = loomcache(bench)
    n = max(9, o.rounds)
    say(f"cluster: {n} nodes killed")
    for i in range(n):
        took += kill_once(group, i % 3)
    group.discard()
    took = [ms / ELECTION_MS for ms in took]
    rows = [[name, f"{value * ELECTION_MS:.0f}", f"{value:.2f}", *verdict(value, target)]
            for name, value, target in (("median", statistics.median(took), FAILOVER_TARGETS[0]),
                                        ("longest", max(took), FAILOVER_TARGETS[1]))]
    return (f"### After kill -9\n\nHow long a group accepts no write when its leader's node is killed: {n} "
            f"kills, {len(took)} groups, election timeout T = {ELECTION_MS} ms.\n\n"
            + table(["", "ms", "x T", "target", "met"], rows))


# ---- transfer ----

def transfer(bench):
    group, took = loomcache(bench), []
    n = max(9, bench.options.rounds)
    say(f"cluster: {n} transfers")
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
    group.discard()
    longest = max(took)
    return (f"### Leadership handed over\n\nThe slowest SET while it changes hands, {n} times.\n\n"
            + table(["", "ms", "target", "met"],
                    [["median", f"{median(took):.1f}", "", ""],
                     ["longest", f"{longest:.1f}", *verdict(longest, TRANSFER_TARGET_MS)]]))


# ---- dip ----

DIP_KEYS, DIP_ITEMS, DIP_WINDOW, DIP_BEFORE, DIP_AFTER = 100000, 10000, 10000, 20, 10


def zipf(n_requests, seed=1, exponent=1.0):
    """Keys as popular as words: the k-th most frequent comes 1/k as often as the first (Zipf, 1935)."""
    total, sums = 0.0, []
    for k in range(1, DIP_KEYS + 1):
        total += k ** -exponent
        sums.append(total)
    dice = random.Random(seed)
    return [bisect.bisect_left(sums, dice.random() * total) for _ in range(n_requests)]


class Aside:
    """A client with a database behind its cache: what is not there is read and put there."""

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
        """Of so many requests in a row."""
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
    """Of each window; after DIP_BEFORE of them the leader is killed, or not."""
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
    say(f"cluster: 2 x {len(requests)} requests, for the hit ratio after a failover")
    calm, killed = hit_ratios(bench, requests, False), hit_ratios(bench, requests, True)
    rows = [[f"{(i - DIP_BEFORE) * DIP_WINDOW:+}", f"{calm[i]:.4f}", f"{killed[i]:.4f}",
             f"{killed[i] - calm[i]:+.4f}"] for i in range(DIP_BEFORE - 2, len(calm))]
    return (f"### Hit ratio after a failover\n\nRequests by Zipf's law for {DIP_KEYS} keys, room for "
            f"{DIP_ITEMS}, policy {policy_of(bench)}; windows of {DIP_WINDOW} requests, counted from the moment "
            "at which the leader is killed.\n\n"
            + table(["window begins at", "no failover", "failover", "difference"], rows))


def policy_of(bench):
    given = [word.split("=")[1] for word in bench.options.set if word.startswith("eviction.policy=")]
    return given[-1] if given else "wtinylfu"


# ---- large ----

def bystander(port, slowest_ms, errors):
    """Small SETs, from a process of its own: Python's copies of the large value must not count."""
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
    """Commands of bytes; the last reply if it is a string, else its first line."""
    with socket.create_connection(("127.0.0.1", port), 60) as s, s.makefile("rb") as file:
        for words in commands:
            s.sendall(b"*%d\r\n" % len(words))
            for word in words:
                for part in b"$%d\r\n" % len(word), word, b"\r\n":
                    s.sendall(part)
            line = file.readline().strip()
        return file.read(int(line[1:])) if line[1:].isdigit() and line[:1] == b"$" else line


def large_cases(port):
    """(title, commands, the last reply)"""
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
    """On every thread of every node, once the preferred one leads.  Gives their slowest answer and their errors."""
    loomctl = [os.path.join(bench.options.build, "loomctl"), "--port", str(group.port), "--json", "cluster", "status"]
    until("the cluster to settle", lambda: not json.loads(subprocess.check_output(loomctl))["progress"])
    slowest_ms, errors = multiprocessing.Value("d"), multiprocessing.Value("i")
    others = [multiprocessing.Process(target=bystander, args=(member.port, slowest_ms, errors), daemon=True)
              for member in group.members for _ in range(bench.options.threads)]
    for other in others:
        other.start()
    yield slowest_ms, errors
    with slowest_ms.get_lock():  # none of them dies holding it
        for other in others:
            other.kill()
            other.join()


def large(bench):
    say(f"cluster: values of {LARGE_BYTES} bytes")
    group = loomcache(bench, n_groups=1)
    cases, found = large_cases(group.port), {}
    with bystanders(bench, group) as (slowest_ms, errors):
        before = terms(group)
        for member in group.members:
            for title, commands, expected in [("nothing", [(b"PING",)], b"+PONG")] + cases:
                slowest_ms.value, began = 0, time.monotonic()
                reply = ask_large(member.port, *commands)
                took_ms = (time.monotonic() - began) * 1000
                if reply != expected:
                    raise SystemExit(f"bench: {title} of a large value: {reply[:200]!r}")
                time.sleep(.3)  # part of what is measured: followers apply it up to a heartbeat later
                found.setdefault(title, []).append((took_ms, slowest_ms.value))
    moved = terms(group) != before
    group.discard()
    rows = [[title] + [", ".join(f"{pair[i]:.0f}" for pair in pairs) for i in (0, 1)]
            + ["met" if max(ms for _, ms in pairs) <= LARGE_TARGET_MS else "MISSED"]
            for title, pairs in found.items()]
    return (f"### A value of {LARGE_BYTES // 10**6} MB\n\nRandom bytes, through each of three nodes with one group, "
            f"beside small SETs at all of them: {errors.value} of those failed, and leadership "
            f"{'MOVED' if moved else 'did not move'}.\n\n"
            + table(["", "answered after ms", "slowest of the others, ms", f"at most {LARGE_TARGET_MS}"], rows))


# ---- one group ----

ONE_GROUP_KEYS, ONE_GROUP_VALUE_BYTES = 1_000_000, 500


def one_group(bench):
    say(f"cluster: one group of {ONE_GROUP_KEYS} keys")
    group = loomcache(bench, n_groups=1)
    with bystanders(bench, group) as (slowest_ms, errors):
        before = terms(group)
        to_leader(group)
        fill(bench, group, ONE_GROUP_KEYS, 16, ONE_GROUP_VALUE_BYTES)
        slowest_ms.value = 0
        for member in group.members:
            until("a snapshot", lambda member=member: servers.ask(member.port, "SAVE") == "OK")
    moved = terms(group) != before
    leader, follower, _ = sorted(group.members, key=lambda member: member.port != group.port)
    leader_s, follower_s = leader.cpu_seconds(), follower.cpu_seconds()
    run_get(bench, follower, 0)
    ratio = (leader.cpu_seconds() - leader_s) / (follower.cpu_seconds() - follower_s)
    group.discard()
    return (f"### One large group\n\n{ONE_GROUP_KEYS} values of {ONE_GROUP_VALUE_BYTES} bytes, then a snapshot on "
            f"each node, beside small SETs at all of them: {errors.value} of those\nfailed, the slowest during the "
            f"snapshots took {slowest_ms.value:.0f} ms, and leadership {'MOVED' if moved else 'did not move'}.\n"
            f"GETs at a follower cost the leader {ratio:.2f} times the follower's CPU.\n\n")


# ---- scale ----

def scale(bench):
    o, rows = bench.options, []
    for n_nodes, n_groups in SCALE:
        say(f"cluster: {n_nodes} nodes, {n_groups} groups")
        group = loomcache(bench, f"{n_nodes} nodes, {n_groups} group{'s' * (n_groups > 1)}", n_nodes, n_groups,
                          [f"storage.partitions={max(16, n_groups)}"])
        results = [load.run(bench, group, "set", connections=50, threads=o.client_threads, keys=100000,
                            seconds=o.seconds, seed=i + 1) for i in range(o.rounds)]
        before, began = group.cpu_seconds(), time.monotonic()
        time.sleep(2)
        idle = (group.cpu_seconds() - before) / (time.monotonic() - began) / n_nodes
        group.discard()
        rows.append([group.name] + [f"{median([r[f] for r in results]):.0f}" for f in ("cpu", "rps", "p99")]
                    + [f"{idle * 100:.2f} %"])
    return ("### More groups, more nodes\n\nSETs of 64 bytes, 50 connections; three members for each group.\n\n"
            + table(["", "CPU s/M SETs, all nodes", "per second", "p99 us", "CPU of an idle node"], rows))


PARTS = {"set": replicated_set, "get": replicated_get, "failover": failover, "transfer": transfer,
         "dip": dip, "large": large, "one_group": one_group, "scale": scale}


def cluster(bench):
    if not open_disk(bench):
        return "Skipped: no folder on a real disk; --disk names one.\n\n", ["loomcache"]
    try:
        text = f"Data on {file_system(bench.disk)}; {bench.options.threads} threads for each of our nodes.\n\n"
        for name in bench.options.parts or PARTS:
            text += PARTS[name](bench)
    finally:
        close_disk(bench)
    return text, ["loomcache"] + [name for name in ("valkey-1t", "etcd") if servers.find(name)]
