"""This suite tests nodes that join, leave, lose their disk or run out of disk space while clients keep working."""
import contextlib
import os
import re
import shutil
import subprocess

import pytest

from kit import where
from kit.cluster import Clients, Cluster
from kit.small_disk import MIB, SmallDisk
from kit.until import until

pytestmark = pytest.mark.slow

ENOUGH = 100  # Number of client operations between two fault events.
GROUPS = 16


def ring(names):
    """Returns the member names of each Raft group, as the hash ring assigns them."""
    done = subprocess.run([where.build() / "tests" / "ringplace", str(GROUPS), "3", *names],
                          capture_output=True, text=True, timeout=20, check=True)
    return [sorted(line.split()) for line in done.stdout.splitlines()]


def placement(cluster):
    """Returns the member names of each Raft group as its leader reports them, or None for a group without a leader."""
    found = [None] * GROUPS
    for i, node in enumerate(cluster.nodes):
        if node is None or not cluster.is_ready(node):
            continue
        said = cluster.status(i)
        for group, leader in enumerate(said["leaders"]):
            if leader == cluster.name(i):
                found[group] = said["voters"][group]
    return found


def moved(before, after):
    """Returns the number of group replicas that moved to another node."""
    return sum(len(set(new) - set(old)) for old, new in zip(before, after))


def copies(cluster):
    """Returns how many times a node has joined a data group, according to the leaders' logs."""
    return sum(int(group) < GROUPS for node in cluster.scene.nodes
               for group in re.findall(r"group (\d+) adds a learner", node.log()))


def is_whole(cluster, lost):
    """Returns True if a new node has replaced the lost one in every group, and no operation is in progress."""
    said = cluster.status(0)
    node = said["nodes"].get("node-2", {"id": lost})
    return (node["id"] != lost and node["state"] == "up" and node["groups"] == GROUPS + 1
            and len(said["nodes"]) == 3 and said["progress"] == "")


@contextlib.contextmanager
def resized(cluster, n, clients):
    """After the `with` block, checks that the groups match the ring of the first n nodes, with no needless copy."""
    want = ring([cluster.name(i) for i in range(n)])
    before = until(lambda: None not in (found := placement(cluster)) and found, "every group to be led")
    had = copies(cluster)
    yield
    until(lambda: placement(cluster) == want, f"the groups to be on {n} nodes as the ring says", 60)
    assert copies(cluster) - had == moved(before, want), (copies(cluster), had, before, want)
    clients.wait(ENOUGH)


@pytest.mark.elections("1s")
@pytest.mark.timeout(180)
def test_three_five_three(scene):
    cluster = Cluster(scene, 5, log__level="debug", cluster__groups=GROUPS)
    for i in range(3):
        cluster.start(i)
    cluster.ready()
    with Clients(cluster) as clients:
        clients.wait(ENOUGH)
        for i in (3, 4):
            with resized(cluster, i + 1, clients):
                cluster.start(i)
        for i in (4, 3):
            with resized(cluster, i, clients):
                cluster.remove(i)
            cluster.stop(i)
            clients.wait(ENOUGH)
    clients.check()
    cluster.stop_all()


@pytest.mark.elections
def test_wiped_disk(scene):
    """A node with a wiped disk rejoins as a new member. After another node is lost, the remaining two have all data."""
    cluster = Cluster(scene, cluster__groups=GROUPS).start_all()
    with Clients(cluster) as clients:
        clients.wait(ENOUGH)
        lost = cluster.status(0)["nodes"]["node-2"]["id"]
        cluster.kill(1)
        shutil.rmtree(cluster.directory_of(1))
        clients.wait(ENOUGH)
        cluster.start(1)
        cluster.ready()
        until(lambda: is_whole(cluster, lost), "the new one to be in every group", 30)
        cluster.kill(0)
        clients.wait(ENOUGH)
    clients.check()
    cluster.start(0)
    cluster.ready()
    cluster.stop_all()


@pytest.mark.elections
def test_removed_while_down(scene):
    """A removed node that restarts with its old disk learns of its removal. After that, no node keeps logging it."""
    cluster = Cluster(scene, 4, cluster__groups=GROUPS).start_all()
    until(lambda: "node-4" in cluster.status(0)["nodes"], "it to be a member")
    cluster.kill(3)
    cluster.remove(3)
    node = cluster.start(3)
    until(lambda: "this node was removed" in node.log(), "it to know", 30)
    status, said = node.http("/health")
    assert status == 503 and "empty its data directory to join again" in said, (status, said)
    with node.wire() as wire:
        said = wire.ask("GET", "key")
    assert said.startswith("CLUSTERDOWN this node was removed"), said
    until(lambda: "was removed from this cluster" in cluster.nodes[0].log(), "it not to be let in again", 30)
    cluster.stop(3)
    met = cluster.nodes[0].log().count("'node-4'")
    assert met < 20, (met, cluster.nodes[0].log()[-4000:])
    cluster.stop_all()


def with_small_disk(scene, mib):
    """Starts three nodes, the first of them on a small separate disk."""
    disk, cluster = SmallDisk(scene, mib), Cluster(scene, cluster__groups=GROUPS)
    cluster.start(0, persistence__dir=disk.at / "data", persistence__reserve="8MiB")
    cluster.start(1)
    cluster.start(2)
    return disk, cluster.ready()


def write_much(cluster, n):
    """Writes n incompressible values of 128 KiB through the first node."""
    with cluster.nodes[0].wire(limit_s=30) as wire:
        for i in range(n):
            until(lambda i=i: wire.ask("SET", f"key{i % 40}", os.urandom(MIB // 16).hex()) == "OK",
                  "a value to be written")


@pytest.mark.defaults("snapshot.entries")
@pytest.mark.elections
def test_disk_full_on_one_node(scene):
    """Other nodes take over the groups of a node with a full disk. It works normally again once space is freed."""
    disk, cluster = with_small_disk(scene, 48)
    with Clients(cluster) as clients:
        clients.wait(ENOUGH)
        disk.fill(leave=0)
        until(lambda: cluster.name(0) not in cluster.status(1)["leaders"], "others to lead", 30)
        # The node forwards its requests to the others. They resend all its missing entries every few seconds. Under
        # ThreadSanitizer, resending megabytes takes longer than an election timeout.
        write_much(cluster, 5 if "thread" in where.sanitized() else 100)
        clients.wait(ENOUGH)
        disk.clear()
        until(lambda: cluster.name(0) in cluster.status(1)["leaders"], "it to lead again", 30)
        cluster.ready()
        cluster.kill(1)  # Now the first node is needed for a majority.
        clients.wait(ENOUGH)
    clients.check()
    cluster.start(1)
    cluster.ready()
    cluster.stop_all()


def resident_mib(node):
    with open(f"/proc/{node.process.pid}/status", encoding="ascii") as file:
        return int(next(line for line in file if line.startswith("VmRSS")).split()[1]) // 1024


@pytest.mark.defaults("snapshot.entries")
@pytest.mark.elections
@pytest.mark.long
def test_disk_full_for_long(scene):
    """The writes of the other nodes do not accumulate in the memory of the node whose disk is full."""
    disk, cluster = with_small_disk(scene, 400)
    disk.fill(leave=0)
    with cluster.nodes[0].wire(limit_s=30) as wire:  # A node checks its disk only when it writes.
        until(lambda: wire.ask("SET", "key", "value") and cluster.name(0) not in cluster.status(1)["leaders"],
              "others to lead", 30)
    write_much(cluster, 1200)  # 150 MiB
    assert resident_mib(cluster.nodes[0]) < 130, [resident_mib(node) for node in cluster.nodes]
    disk.clear()
    until(lambda: cluster.name(0) in cluster.status(1)["leaders"], "it to lead again", 60)
    cluster.ready()
    cluster.stop_all()
