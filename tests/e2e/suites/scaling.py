"""This suite tests nodes that join, leave, lose their disk or run out of disk space while clients keep working."""
import contextlib
import os
import re
import shutil
import subprocess

from kit import where
from kit.cluster import Cluster, Clients
from kit.runner import lasting, long
from kit.small_disk import MIB, SmallDisk
from kit.until import until

ENOUGH = 100  # operations between one event and the next
GROUPS = 16


def ring(names):
    """The members' names of each group, as the ring has it."""
    done = subprocess.run([where.build() / "tests" / "ringplace", str(GROUPS), "3", *names],
                          capture_output=True, text=True, timeout=20, check=True)
    return [sorted(line.split()) for line in done.stdout.splitlines()]


def placement(cluster):
    """The same, as each group's leader has it; None where nobody says that it leads."""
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
    """How many copies of a group were made elsewhere."""
    return sum(len(set(new) - set(old)) for old, new in zip(before, after))


def copies(cluster):
    """How many nodes have joined a group of data, by what its leaders say."""
    return sum(int(group) < GROUPS for node in cluster.scene.nodes
               for group in re.findall(r"group (\d+) adds a standby", node.log()))


def is_whole(cluster, lost):
    """Another node has the place of the one that was lost, in every group, and nothing is under way."""
    said = cluster.status(0)
    node = said["nodes"].get("node-2", {"id": lost})
    return (node["id"] != lost and node["state"] == "up" and node["groups"] == GROUPS + 1
            and len(said["nodes"]) == 3 and said["progress"] == "")


@contextlib.contextmanager
def resized(cluster, n, clients):
    """After what happens inside the groups are where the ring of the first n nodes wants them, and no
    copy was made in vain.
    """
    want = ring([cluster.name(i) for i in range(n)])
    before = until(lambda: None not in (found := placement(cluster)) and found, "every group to be led")
    had = copies(cluster)
    yield
    until(lambda: placement(cluster) == want, f"the groups to be on {n} nodes as the ring says", 60)
    assert copies(cluster) - had == moved(before, want), (copies(cluster), had, before, want)
    clients.wait(ENOUGH)


@lasting(180)
def test_three_five_three(scene):
    cluster = Cluster(scene, 5, log__level="debug", cluster__groups=GROUPS, cluster__election_timeout="1s")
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


def test_wiped_disk(scene):
    """It comes back as a new member; then it is needed: with another one lost, the two have all."""
    cluster = Cluster(scene, cluster__groups=GROUPS).start_all()
    with Clients(cluster) as clients:
        clients.wait(ENOUGH)
        lost = cluster.status(0)["nodes"]["node-2"]["id"]
        cluster.kill(1)
        shutil.rmtree(cluster.folder_of(1))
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


def test_removed_while_down(scene):
    """It comes back with its old disk, is told, and is quiet from then on; so are the others about it."""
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
    """Three nodes, the first on a disk of its own."""
    disk, cluster = SmallDisk(scene, mib), Cluster(scene, cluster__groups=GROUPS)
    cluster.start(0, persistence__dir=disk.at / "data", persistence__reserve="8MiB")
    cluster.start(1)
    cluster.start(2)
    return disk, cluster.ready()


def write_much(cluster, n):
    """So many values of 128 KiB, which do not compress, by the first node."""
    with cluster.nodes[0].wire(limit_s=30) as wire:
        for i in range(n):
            until(lambda i=i: wire.ask("SET", f"key{i % 40}", os.urandom(MIB // 16).hex()) == "OK",
                  "a value to be written")


def test_disk_full_on_one_node(scene):
    """Whatever it led is led by others; when there is room again it is a member like any other."""
    disk, cluster = with_small_disk(scene, 48)
    with Clients(cluster) as clients:
        clients.wait(ENOUGH)
        disk.fill(leave=0)
        until(lambda: cluster.name(0) not in cluster.status(1)["leaders"], "others to lead", 30)
        # What it is asked goes to them. They send it all that it lacks again every few seconds, which under
        # the thread sanitizer takes longer than an election timeout if it is megabytes.
        write_much(cluster, 5 if "thread" in where.sanitized() else 100)
        clients.wait(ENOUGH)
        disk.clear()
        until(lambda: cluster.name(0) in cluster.status(1)["leaders"], "it to lead again", 30)
        cluster.ready()
        cluster.kill(1)  # now it is needed
        clients.wait(ENOUGH)
    clients.check()
    cluster.start(1)
    cluster.ready()
    cluster.stop_all()


def resident_mib(node):
    with open(f"/proc/{node.process.pid}/status", encoding="ascii") as file:
        return int(next(line for line in file if line.startswith("VmRSS")).split()[1]) // 1024


@long
def test_disk_full_for_long(scene):
    """What the others write meanwhile does not pile up in the memory of the one without room."""
    disk, cluster = with_small_disk(scene, 400)
    disk.fill(leave=0)
    with cluster.nodes[0].wire(limit_s=30) as wire:  # a node that writes nothing does not look at its disk
        until(lambda: wire.ask("SET", "key", "value") and cluster.name(0) not in cluster.status(1)["leaders"],
              "others to lead", 30)
    write_much(cluster, 1200)  # 150 MiB
    assert resident_mib(cluster.nodes[0]) < 130, [resident_mib(node) for node in cluster.nodes]
    disk.clear()
    until(lambda: cluster.name(0) in cluster.status(1)["leaders"], "it to lead again", 60)
    cluster.ready()
    cluster.stop_all()
