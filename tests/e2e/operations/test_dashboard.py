"""This suite compares every query of the Grafana dashboard with the figures of a known workload.

One Prometheus scrapes each kind of deployment as a job, and also itself. A figure that the workload does not determine,
such as the resident memory, is compared with INFO or the kernel.
"""
import binascii
import collections
import concurrent.futures
import dataclasses
import json
import math
import re
import time

import pytest

from kit import modes
from kit.alerting import DEPLOY, Prometheus, at
from kit.cache_cluster import balanced
from kit.doctor import SLOW_MACHINE
from kit.durable import Durable
from kit.placement import READER, view
from kit.scene import free_port
from kit.until import until
from kit.wire import Refused, command

PANELS = [panel for panel in json.loads((DEPLOY / "grafana" / "loomcache.json").read_text())["panels"]
          if panel["type"] != "row"]
MIB = 1 << 20
MAX_ITEMS = 40


@dataclasses.dataclass
class Member:
    """A Member is a node, and the figures that the test knows about it."""
    job: str
    node: object
    weight: int  # The amount of its work and its limits are multiples of this, so that no two nodes are alike.
    cluster: object = None
    name: str = ""
    has_wal: bool = True
    evicts: bool = False
    groups: list = dataclasses.field(default_factory=list)  # The groups of its cluster, as their leaders report them.
    keys: dict = dataclasses.field(default_factory=dict)  # {key: whether it has a TTL} for the keys that it holds.
    counts: collections.Counter = dataclasses.field(default_factory=collections.Counter)
    before: dict = None  # The fields of INFO before and after the workload.
    after: dict = None
    wires: list = None

    @property
    def peers(self):
        return [name for name in map(self.cluster.name, range(len(self.cluster.nodes))) if name != self.name]

    def holds(self, key):
        slot = binascii.crc_hqx(key.encode(), 0) % 16384
        return any(group["first_slot"] <= slot <= group["last_slot"] and
                   self.name in group["voters"] + group["learners"] for group in self.groups)

    def read_info(self):
        info = self.wires[0].info("everything")
        return {**info, "cpu_s": self.node.cpu_s()}


def limits(weight):
    return {"server__threads": 1, "server__max_clients": 20 + weight, "storage__max_memory": f"{weight * 32}MiB"}


def for_each(members, function):
    """Calls the function for each member. The jobs share no figures, so each has a thread."""
    jobs = {member.job for member in members}
    with concurrent.futures.ThreadPoolExecutor(len(jobs)) as pool:
        list(pool.map(lambda job: [function(member) for member in members if member.job == job], jobs))


def deploy(scene):
    """Starts all deployments at once, and returns their members."""
    members, clusters = [], {
        "replicated": modes.replicated, "with-reader": modes.replicated.variant(n_nodes=4), "cache": modes.cache_mode,
        "sharded": modes.sharded.variant(cluster__replicas=2)}
    for job, mode in clusters.items():
        (scene.directory / job).mkdir()
        cluster = clusters[job] = mode.cluster(scene, directory=scene.directory / job)
        for i in range(mode.n_nodes):
            node = cluster.start(i, **{**limits(i + 1), "storage__max_memory": "64MiB"}, **(READER if i == 3 else {}))
            members.append(Member(job, node, i + 1, cluster, cluster.name(i), mode.has_wal))
    for weight in 1, 2:
        node = Durable(scene, scene.directory / f"single-{weight}", **limits(weight)).start()
        members.append(Member("singles", node, weight))
    members.append(Member("singles", scene.node(**{**limits(3), "storage__max_memory": 0}, storage__partitions=1,
                                                storage__max_items=MAX_ITEMS, eviction__policy="fifo"),
                          3, has_wal=False, evicts=True))
    for job, cluster in clusters.items():
        balanced(cluster) if job == "cache" else cluster.ready().calm(60)
    until(lambda: view(clusters["with-reader"])["groups"][0]["learners"] == ["node-4"], "the reader to have a copy")
    for member in members:
        member.wires = [member.node.wire() for _ in range(member.weight)]
        if member.cluster:
            views = {other.name: view(other.cluster, other.weight - 1)["groups"]
                     for other in members if other.job == member.job}
            member.groups = [views[group["leader"]][i] for i, group in enumerate(views[member.name])]
    for_each([member for member in members if member.has_wal],
             lambda m: until(lambda: m.wires[0].ask("SAVE") == "OK", "a node to catch up and take a snapshot", 60))
    return members


def work(member, members, prefix):
    """Sends commands to one node, and records their effects on every node."""
    counts, wire, weight = member.counts, member.wires[0], member.weight

    def ask(*words, change=None, ttl=False):
        counts["in"] += len(command(*words))
        reply = wire.ask(*words)
        if not isinstance(reply, Refused):
            counts["out"] += 5 if reply == "OK" or reply is None else 4 if reply == 1 else len(b"$1\r\nv\r\n")
        else:
            counts["out"] += len(reply) + 3
        counts["command", words[0].lower()] += 1
        counts["writes"] += change is not None
        for other in members if change else ():
            if other is member and not member.cluster or other.job == member.job and other.holds(words[1]):
                other.counts[change] += 1
                other.keys[words[1]] = ttl
                other.counts["inserted"] += change == "expired"
                if change in ("deleted", "expired"):
                    del other.keys[words[1]]
                if other.evicts and len(other.keys) > MAX_ITEMS:
                    del other.keys[next(iter(other.keys))]
                    other.counts["evicted"] += 1
        return reply

    for i in range(0 if member.evicts else 2 * weight):
        assert ask("SET", f"brief:{prefix}:{at(member.node)}:{i}", "v", "PX", 50, change="expired") == "OK"
    for _ in range(0 if member.evicts or member.cluster else 3 * weight):
        assert ask("SETRANGE", "large", 100 * MIB, "v").startswith("OOM")
        counts["too large"] += 1
    keys = [f"{prefix}:{at(member.node)}:{i}" for i in range(18 * weight)]
    for i, key in enumerate(keys):
        assert ask("SET", key, "v", *(("EX", 10_000) if i % 3 else ()), change="inserted", ttl=i % 3 > 0) == "OK"
    for key in keys[-7 * weight:]:
        assert ask("SET", key, "v", change="overwritten") == "OK"
    for key in keys[-5 * weight:]:
        assert ask("DEL", key, change="deleted") == 1
    for _ in range(15 * weight):
        assert ask("GET", keys[-6 * weight]) == b"v"
        counts["hits"] += 1
    for _ in range(3 * weight + 5):
        assert ask("GET", keys[-1]) is None
        counts["misses"] += 1
    for _ in range(4 * weight):
        assert isinstance(ask("INCR", keys[-6 * weight]), Refused)
        counts["failed"] += 1
    for _ in range(6 * weight):
        assert isinstance(ask("GET"), Refused)
        counts["command", "get"] -= 1
        counts["refused"] += 1
    for _ in range(weight):
        with member.node.wire() as other:
            other.send(b"*x\r\n")
            counts["in"] += 4
            counts["out"] += len(other.reply()) + 3
            counts["protocol errors"] += 1
            assert other.is_closed()


def work_and_settle(members, prefix):
    for member in members:
        member.counts.clear()
    for_each(members, lambda member: work(member, members, prefix))
    for member in members:  # Prometheus counts no request for the metrics, so this does not disturb the figures.
        until(lambda m=member: m.node.metrics()["loomcache_items"] == len(m.keys), f"{member.job} {member.name}'s keys")


# ---- The expected figures. Each is {legend: value} or a Total. A value is a number or a pair of bounds. ----

@dataclasses.dataclass
class Total:
    """A Total is the sum of all series, for a figure whose division among the nodes is up to the server."""
    value: object


def between(a, b, slack=0.0):
    return min(a, b) - slack, max(a, b) + slack


def expected(members, window_s, sampled_s, slow):
    """Returns {(panel title, legend format): figures} for some members. `slow` has the findings of a busy machine."""
    def rate(least, most=None):
        """Prometheus extrapolates from the time between the first and the last sample to at most the window."""
        return 0.999 * least / window_s, 1.001 * (least if most is None else most) / sampled_s

    def total(name, some=members):
        return sum(member.counts[name] for member in some)

    def each(title, suffix, figure, some=members):
        return {(title, "{{instance}}" + suffix): {at(member.node) + suffix: figure(member) for member in some}}

    def each_peer(title, figure):
        return {(title, "{{instance}} to {{peer}}"):
                {f"{at(member.node)} to {peer}": figure for member in clustered for peer in member.peers}}

    def counted(name):
        return lambda member: rate(member.counts[name])

    def level(field, scale=1, share=0.0):
        return lambda m: between(float(m.before[field]) * scale, float(m.after[field]) * scale,
                                 share * float(m.after[field]) * scale + 1e-6)

    def growth(field):
        return lambda m: rate(m.after[field] - m.before[field])

    def none(_):
        return 0

    def seconds(_):
        return 1e-9, window_s

    clustered, durable = [m for m in members if m.cluster], [m for m in members if m.has_wal]
    limited = [m for m in members if not m.evicts]
    groups = {member.job: member.groups for member in clustered}
    commands = {name: total(("command", name)) for name in ("set", "del", "get", "incr", "setrange")
                if total(("command", name))}
    purposes = [name.removeprefix("memory_") for name in members[0].after if name.startswith("memory_")]
    hits, misses, n_large = total("hits"), total("misses"), total("too large")
    has_two_copies = "sharded" in groups

    def commits(job):
        n = total("writes", [member for member in durable if member.job == job])
        return rate(n, 1.5 * n)  # The nodes add entries for expired keys and for the replies of failed writes.

    def purpose(name):
        return between(*(sum(getattr(m, when)[f"memory_{name}"] for m in members) for when in ("before", "after")),
                       len(members) * MIB / 2)

    def snapshot_age(member):
        return between(*(info["server_time_usec"] / 1e6 - info["snapshot_last_time_ms"] / 1e3
                         for info in (member.before, member.after)))

    return {
        ("Nodes up", "up"): {"up": len(members)},
        ("Commands per second", ""): {"": rate(sum(commands.values()))},
        ("Hit ratio", ""): {"": between(*(hits / (hits + misses) * (window_s / sampled_s) ** k for k in (-1, 1)))},
        ("Keys", ""): {"": len({key for member in members for key in member.keys})},
        ("Memory usage", ""): {"": max(m.after["stored_bytes"] / m.after["maxmemory"] for m in limited)},
        ("Raft groups with a leader", ""): {"": sum(map(len, groups.values()))} if groups else {},
        ("Findings of the doctor", "{{level}}: {{check}}"):
            {**{name: (0, math.inf) for name in slow}, **({"warn: no_fault_tolerance": 1} if has_two_copies else {})},
        ("Findings of the doctor", "most on one node"):
            {"most on one node": (has_two_copies, has_two_copies + sum(slow.values()))},

        ("Commands", "{{command}}"): {name: rate(n) for name, n in commands.items()},
        ("Command latency (p99)", "{{command}}"): dict.fromkeys(commands, seconds(None)),
        ("Errors", "{{command}} failed"):
            {"incr failed": rate(total("failed")), **({"setrange failed": rate(n_large)} if n_large else {})},
        ("Errors", "{{command}} refused"): {"get refused": rate(total("refused"))},
        **each("Connections", "", lambda m: m.weight),
        **each("Connections", " limit", lambda m: 20 + m.weight),
        **each("Rejected and closed connections", " rejected", none),
        **each("Rejected and closed connections", " idle", none),
        **each("Rejected and closed connections", " output buffer overrun", none),
        **each("Rejected and closed connections", " protocol error", counted("protocol errors")),
        ("Network", "{{instance}} {{direction}}"):
            {f"{at(m.node)} {way}": rate(m.counts[way]) for m in members for way in ("in", "out")},

        ("Hits and misses", "{{instance}} hits"): Total(rate(hits)),
        ("Hits and misses", "{{instance}} misses"): Total(rate(misses)),
        **each("Key changes", " inserted", counted("inserted")),
        **each("Key changes", " overwritten", counted("overwritten")),
        **each("Key changes", " deleted", counted("deleted")),
        **each("Key changes", " expired", counted("expired")),
        ("Key changes", "{{instance}} evicted by {{policy}}"):
            {f"{at(m.node)} evicted by fifo": rate(m.counts["evicted"]) for m in members if m.evicts},
        **each("Writes rejected (out of memory)", "", counted("too large")),
        **each("Memory", " data", lambda m: m.after["stored_bytes"]),
        **each("Memory", " limit", lambda m: (64 if m.cluster else 32 * m.weight) * MIB, limited),
        **each("Memory", " resident", level("used_memory_rss", share=0.25)),
        ("Memory by purpose", "{{purpose}}"): {name: purpose(name) for name in purposes},
        **each("Keys on each node", "", lambda m: len(m.keys)),
        **each("Keys on each node", " with an expiry", lambda m: sum(m.keys.values())),

        **each("CPU", "", lambda m: rate(0.001, m.after["cpu_s"] - m.before["cpu_s"] + 0.02)),
        **each("Longest housekeeping step and lock hold", " housekeeping step", level("eventloop_max_usec", 1e-6)),
        **each("Longest housekeeping step and lock hold", " lock", level("lock_max_usec", 1e-6)),
        **each("Uptime", "", lambda m: (m.before["uptime_in_seconds"], m.after["uptime_in_seconds"] + 1)),
        **each("Audit events", "", growth("audit_events")),

        **each("Disk faults", " full", none, durable),
        **each("Disk faults", " stalled", none, durable),
        **each("Disk faults", " storage backend", none),
        **each("Disk faults", " audit log", none),
        **each("Disk faults", " server log", none),
        **each("fsync latency", " p50", seconds, durable),
        **each("fsync latency", " p99", seconds, durable),
        **each("WAL entries per fsync", "", lambda m: (0.9, 30), durable),
        **each("WAL write rate", " appended", growth("wal_bytes"), durable),
        **each("WAL size on disk", "", level("wal_disk_bytes"), durable),
        **each("Snapshots", " age", snapshot_age, durable),
        **each("Snapshots", " duration", level("snapshot_last_duration_ms", 1e-3), durable),
        **each("Size of the last snapshot", "", level("snapshot_last_bytes"), durable),
        **each("Failed snapshots in the last hour", "", none, durable),

        **each("Raft groups led", "", lambda m: sum(group["leader"] == m.name for group in m.groups), clustered),
        **each("Quorum (every Raft group has a leader)", "", lambda m: 1, clustered),
        **each("Elections", "", none, clustered),
        ("Raft term", "{{job}} group {{group}}"):
            {f"{m.job} group {group['group']}": group["term"]
             for m in durable for group in m.groups or [{"group": 0, "term": 2}]},
        ("Commits", "{{job}}"): {member.job: commits(member.job) for member in durable},
        **each_peer("Replication lag", 0),
        ("Forwarded commands", "{{instance}} to {{peer}}"):
            Total(rate(sum(m.after["loom_cluster_forwards"] - m.before["loom_cluster_forwards"] for m in clustered))),
        **each("Snapshots sent to or received from peers", "", none, clustered),
        **each_peer("Circuit breakers", 0),
        **each_peer("Failure detector (phi)", (0, 8)),
        **each("Peers found by discovery", "", lambda m: len(m.peers) + 1 if m.cluster else 0),
        ("Linearizable reads", "{{way}}"):
            {way: rate(sum(m.after[f"loom_cluster_reads_{way}"] - m.before[f"loom_cluster_reads_{way}"]
                           for m in clustered)) for way in ("index", "lease") if clustered},
        **each("UNCERTAIN replies", "", none, clustered),
        **each("Known cluster nodes", "", lambda m: len(m.peers) + 1, clustered),
    }


def shown(prometheus, target, moment, window_s=60, job=".*", instance=".*"):
    """Returns {legend: value} as Grafana shows it. The defaults of the variables are the values of "All"."""
    query = target["expr"].replace("$__rate_interval", f"{round(window_s * 1000)}ms")
    found = {}
    for one in prometheus.query(query.replace("$job", job).replace("$instance", instance), time=moment):
        legend = re.sub(r"{{(\w+)}}", lambda name, one=one: one["metric"][name[1]], target["legendFormat"])
        found[f"{legend} again" if legend in found else legend] = float(one["value"][1])
    return found


def differences(found, wanted):
    """Yields the wrong figures. A series that is not expected may exist if it has nothing to show."""
    if isinstance(wanted, Total):
        found, wanted = {"the total": sum(found.values())}, {"the total": wanted.value}
    for legend, value in found.items():
        if legend not in wanted and value != 0 and not math.isnan(value):
            yield f"'{legend}' is {value}, expected no such series"
    for legend, bounds in wanted.items():
        least, most = bounds if isinstance(bounds, tuple) else (bounds, bounds)
        if not least - 1e-9 <= found.get(legend, math.nan) <= most + 1e-9:
            yield f"'{legend}' is {found.get(legend)}, expected {bounds}"


def test_a_single_figure_describes_the_present():
    """With a range query, Grafana shows the last value in the range, even if all nodes have stopped since."""
    assert all(target.get("instant") for panel in PANELS if panel["type"] == "stat" for target in panel["targets"])


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_every_panel_shows_the_known_figures(scene):
    members, port = deploy(scene), free_port()
    jobs = {member.job: [at(other.node) for other in members if other.job == member.job] for member in members}
    itself = [f"127.0.0.1:{port}"]
    prometheus = Prometheus(scene, port=port,
                            jobs={**jobs, "prometheus": itself, "replicated": jobs["replicated"] + itself})
    work_and_settle(members, "earlier")  # A rate needs an earlier sample, and a command has none before its first use.
    for member in members:
        member.before = member.read_info()
    began = time.time()
    prometheus.scraped()
    work_and_settle(members, "measured")

    def is_well_sampled():
        moment = prometheus.scraped()
        samples = prometheus.query(f"loomcache_uptime_seconds[{round((moment - began) * 1000)}ms]", time=moment)
        sampled_s = min(one["values"][-1][0] - one["values"][0][0] for one in samples)
        return sampled_s > 0.8 * (moment - began) and (moment, round(moment - began, 3), sampled_s)
    moment, window_s, sampled_s = until(is_well_sampled, "the samples to cover the window", 120)
    for member in members:
        member.after = member.read_info()

    targets = [((panel["title"], target["legendFormat"]), target) for panel in PANELS for target in panel["targets"]]
    wrong = []
    for job in *jobs, ".*":
        slow = {"{level}: {check}".format(**one["metric"]): int(one["value"][1]) for one in prometheus.query(
            f'sum by (level, check) (loomcache_doctor_findings{{job=~"{job}",check=~"{"|".join(SLOW_MACHINE)}"}} > 0)',
            time=moment)}
        figures = expected([member for member in members if re.fullmatch(job, member.job)], window_s, sampled_s, slow)
        assert sorted(figures) == sorted(name for name, _ in targets), "every query needs one expectation"
        wrong += [f"job {job}, panel {name[0]}: {difference}" for name, target in targets
                  for difference in differences(shown(prometheus, target, moment, window_s, job), figures[name])]
    assert not wrong, "\n".join(wrong)
    check_overview(prometheus, members, dict(targets), moment)


def check_overview(prometheus, members, targets, moment):
    """Checks the overview for one selected node, and after the failures of nodes."""
    def overview(moment, **variables):
        return [shown(prometheus, targets[name], moment, **variables).get(name[1])
                for name in (("Nodes up", "up"), ("Keys", ""), ("Raft groups with a leader", ""))]

    for member in members:
        assert overview(moment, instance=at(member.node))[:2] == [1, len(member.keys)], member.job

    down = [member for member in members if member.job == "singles" or
            (member.job, member.name) in (("sharded", "node-1"), ("cache", "node-1")) or
            member.job == "replicated" and member.name == member.groups[0]["leader"]]
    for member in down:
        member.node.kill()
    moment = prometheus.scraped(len(down))
    assert overview(moment, job="singles") == [0, None, None]
    for job in "replicated", "sharded", "cache":  # Only cache mode has lost keys. The others lack leaders.
        keys = {key for member in members if member.job == job and (member.has_wal or member not in down)
                for key in member.keys}
        assert overview(moment, job=job)[:2] == [2, len(keys)], job
    findings = targets["Findings of the doctor", "{{level}}: {{check}}"]
    until(lambda: shown(prometheus, findings, time.time(), job="replicated").get("bad: node_unreachable") == 1,
          "one finding for the missing node", 60)
