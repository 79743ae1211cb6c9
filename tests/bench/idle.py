"""The measurement "idle": the packets and the CPU time of an idle cluster, and its failover time.

The packets are the TCP segments on the connections between the nodes, including those that only acknowledge. A
failover lasts from SIGKILL or SIGSTOP of a group's leader until another node has written a key of that group. That
node is no member of the group if the cluster is large enough, so it depends on gossip to find the new leader.
"""
import itertools
import re
import signal
import subprocess
import time

import cluster
import pauses
import servers
from durable import close_disk, require_disk
from load import progress
from report import median, table
from servers import Server

PARTS = "replicated", "cache"
IDLE_S = 10
SETTLE_S = 3  # Nodes send more messages for a moment after each change.
FORM_S = 180


def start(bench, mode):
    o = bench.options
    ports = cluster.port_pairs(o.nodes)

    def settings(i):
        own = cluster.node_settings(i, ports, o.groups) + [f"storage.partitions={max(o.groups, 64)}"]
        unused = ("cluster.enabled", "cluster.groups", "cluster.election_timeout")
        return own if mode == "replicated" else ["cluster.mode=cache", *(s for s in own if not s.startswith(unused))]
    return cluster.Group(mode, [Server(bench, "loomcache", o.threads, 128, port=port, label=f"{mode}, node {i + 1}",
                                       sync="always" if mode == "replicated" else None, settings=settings(i))
                                for i, port in enumerate(ports)])


def await_rest(group):
    """Waits until every slot has a leader, all nodes agree on it, and no group has moved for SETTLE_S."""
    def view():
        time.sleep(SETTLE_S)
        views = [cluster.leaders(member.port) for member in group.members]
        n_slots = sum(last - first + 1 for ranges in views[0].values() for first, last in ranges)
        return n_slots == 16384 and all(each == views[0] for each in views) and views[0]
    return cluster.until(f"{group.name} to settle", lambda: (first := view()) and first == view() and first, FORM_S)


def n_packets(group):
    ports = {member.port + 10000 for member in group.members}
    text = subprocess.run(["ss", "-tinOH"], capture_output=True, text=True, check=True).stdout
    found = re.findall(r":(\d+) +\S+:(\d+) .* segs_out:(\d+)", text)
    return sum(int(n) for local, remote, n in found if {int(local), int(remote)} & ports)


def idle_cost(group):
    """Returns the packets per second and the percentage of a core that the average node uses."""
    def sample():
        return n_packets(group), group.cpu_seconds() * 100, time.monotonic()
    before = sample()
    time.sleep(IDLE_S)
    packets, cpu, seconds = (b - a for a, b in zip(before, sample()))
    return packets / seconds / len(group.members), cpu / seconds / len(group.members)


def failover_ms(group, leaders, number, how):
    ports = [port for port, ranges in leaders.items() if ranges]
    leader = next(member for member in group.members if member.port == ports[number % len(ports)])
    first, last = leaders[leader.port][0]
    key = next(k for k in itertools.count() if first <= int(servers.ask(leader.port, "CLUSTER", "KEYSLOT", k)) <= last)
    # A node that holds a copy has applied the write, and counts the key.
    servers.ask(leader.port, "SET", key, 1)
    time.sleep(SETTLE_S + number * .037)  # Each round meets the heartbeats in another phase.
    others = [member for member in group.members if member is not leader]
    client = next((m for m in others if not holds(m, key)), others[0])
    began = time.monotonic()
    leader.process.send_signal(how)
    cluster.until("a failover", lambda: servers.ask(client.port, "SET", key, 1) == "OK")
    elapsed_ms = (time.monotonic() - began) * 1000
    if how == signal.SIGKILL:
        leader.kill()
        leader.start()
    else:
        leader.process.send_signal(signal.SIGCONT)
    return elapsed_ms


def holds(member, key):
    slot = servers.ask(member.port, "CLUSTER", "KEYSLOT", key)
    return servers.ask(member.port, "CLUSTER", "COUNTKEYSINSLOT", slot) == "1"


def idle(bench, mode):
    o = bench.options
    require_disk(bench)
    group = start(bench, mode)
    await_rest(group)
    packets, cpu = idle_cost(group)
    progress(f"idle: {packets:.0f} packets per second and {cpu:.2f} % of a core; measuring failovers")
    row = [f"{packets:.0f}", f"{cpu:.2f}"]
    for how in signal.SIGKILL, signal.SIGSTOP:
        span = pauses.Span()
        times = [failover_ms(group, await_rest(group), number, how) for number in range(o.rounds)]
        row.append(span.marked(f"{median(times):.0f} ({min(times):.0f} to {max(times):.0f})"))
    for member in group.members:
        member.kill()
    close_disk(bench)
    return (f"{o.nodes} nodes{f' with {o.groups} Raft groups' * (mode == 'replicated')}. The costs are per node.\n\n"
            + table(["packets per second", "% of a core", "failover after SIGKILL, ms", "after SIGSTOP, ms"], [row]))
