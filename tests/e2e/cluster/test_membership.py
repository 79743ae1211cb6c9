"""This suite tests which data survives and which nodes may join after a cluster is lost, restored or enlarged."""
import select
import shutil

import pytest

from kit.cluster import Cluster
from kit.loomctl import declined, run, rows, tool
from kit.until import until
from kit.wire import command

pytestmark = [pytest.mark.elections, pytest.mark.slow]

KEYS = 200


def fill(node, first=0, n=KEYS):
    with node.wire(limit_s=30) as wire:
        for i in range(first, first + n):
            assert wire.ask("SET", f"key{i}", f"value{i}") == "OK"


def check(node, n=KEYS):
    with node.wire(limit_s=30) as wire:
        for i in range(n):
            reply = wire.ask("GET", f"key{i}")
            assert reply == f"value{i}".encode(), (i, reply)


def members(node):
    """Returns (name, state, number of groups) for each cluster member, as this node sees it."""
    with node.wire(limit_s=30) as wire:
        found = [dict(zip(row[::2], row[1::2])) for row in wire.ask("LOOM.CLUSTER", "MEMBERS")]
    return sorted((row[b"name"].decode(), row[b"state"].decode(), row[b"groups"]) for row in found)


def settled(node, n=3):
    """Returns True if all n members are up, and each has both the data group and the membership table's group."""
    now = members(node)
    return len(now) == n and all(state in ("up", "this node") and groups == 2 for _, state, groups in now)


def check_whole(cluster, n=KEYS):
    """Checks that the cluster has three complete members, so that it tolerates the loss of any one."""
    until(lambda: settled(cluster.nodes[0]), "all groups to be on all nodes", 60)
    cluster.calm(60)  # Wait until all members are voters too.
    for node in cluster.nodes:
        check(node, n)
    cluster.kill(0)
    check(cluster.nodes[1], n)


def recovers(port):
    """Forces a new single-node cluster and returns loomctl's output, or None if the command must be retried."""
    done = run("cluster", "recover", "--unsafe", "--yes", port=port)
    assert done.returncode == 0 or "Try again in a few seconds" in done.stderr, done.stderr
    return done.stdout if done.returncode == 0 else None


@pytest.mark.timeout(180)
def test_the_last_survivor_goes_on(scene):
    cluster = Cluster(scene).start_all()
    fill(cluster.nodes[0])
    said = tool("cluster", "recover", "--unsafe", "--yes", port=cluster.ports[0], code=1)
    assert "every group has a leader" in said, said
    # The other two nodes form a majority, so writes that only they have would be lost with them.
    until(lambda: cluster.nodes[0].metrics()["loomcache_items"] == KEYS, "the first to have all of it")
    for i in (1, 2):
        cluster.kill(i)
        shutil.rmtree(scene.directory / cluster.name(i))
    last = cluster.nodes[0]
    until(lambda: last.http("/readyz")[0] == 503, "the survivor to miss the others")
    until(lambda: run("cluster", "recover", "--dry-run", port=last.port).returncode == 0, "a dry run", 60)
    effects = declined(last, "cluster", "recover", "--unsafe")
    assert "removed permanently:" in effects and all(f"'{cluster.name(i)}'" in effects for i in (1, 2)), effects
    assert "--unsafe" in tool("cluster", "recover", port=cluster.ports[0], code=2)
    assert "cannot ask for confirmation" in tool("cluster", "recover", "--unsafe", port=cluster.ports[0], code=1)
    said = until(lambda: recovers(cluster.ports[0]), "the survivor to be sure that leaders are gone")
    assert "single-node cluster after a restart" in said, said
    assert last.ended() != 0
    assert "Restart this node" in last.log(), last.log()[-2000:]
    cluster.start(0)
    cluster.ready()
    check(cluster.nodes[0])
    log = cluster.nodes[0].log()
    assert "2 former members were removed" in log, log
    fill(cluster.nodes[0], KEYS, 20)
    cluster.start(1)
    cluster.start(2)
    cluster.ready()
    check_whole(cluster, KEYS + 20)
    cluster.stop_all()


def restored(scene, file, name):
    """Restores a backup into a new directory, and starts one node from it and two empty nodes."""
    (scene.directory / name).mkdir()
    tool("restore", file, scene.directory / name / "node-1")
    new = Cluster(scene, cluster__expect=1)
    directory = {i: scene.directory / name / f"node-{i + 1}" for i in range(3)}
    new.start(0, persistence__dir=directory[0])
    new.ready()
    check(new.nodes[0])
    for i in (1, 2):
        new.start(i, persistence__dir=directory[i], cluster__expect=3)
    new.ready()
    check_whole(new)
    new.stop_all()


@pytest.mark.timeout(180)
def test_a_backup_of_a_member_founds_a_new_cluster(scene):
    cluster = Cluster(scene).start_all()
    until(lambda: settled(cluster.nodes[0]), "all groups to be on all nodes", 60)
    cluster.calm(60)  # Wait until all members are voters too.
    fill(cluster.nodes[2])
    file = scene.directory / "member.loom"
    tool("backup", file, port=cluster.ports[1])
    cluster.stop_all()
    restored(scene, file, "new")
    tool("restore", file, scene.directory / "single")
    single = scene.node(server__persistence_enabled="true", persistence__dir=scene.directory / "single")
    check(single)
    single.stop()


@pytest.mark.timeout(180)
def test_a_backup_of_a_single_node_founds_a_cluster(scene):
    single = scene.node(server__persistence_enabled="true", persistence__dir=scene.directory / "single")
    fill(single)
    file = scene.directory / "single.loom"
    tool("backup", file, port=single.port)
    single.stop()
    restored(scene, file, "new")


@pytest.mark.timeout(180)
def test_a_single_node_grows_into_a_cluster(scene):
    directory = scene.directory / "node-1"
    single = scene.node(server__persistence_enabled="true", persistence__dir=directory, node__id="node-1")
    with single.wire() as wire:
        for i in range(KEYS):  # Later writes in one group must persist, regardless of another group's Raft log.
            assert wire.ask("MSET", *(word for k in range(i, i + 20) for word in (f"key{k}", "old"))) == "OK"
            assert wire.ask("SET", f"key{i}", f"value{i}") == "OK"
    single.kill()
    cluster = Cluster(scene)
    cluster.start(0)
    cluster.ready()
    check(cluster.nodes[0])
    cluster.kill(0)  # No snapshot exists yet.
    cluster.start_all()
    check_whole(cluster)
    cluster.stop_all()
    single = scene.node(server__persistence_enabled="true", persistence__dir=directory, wait=False)
    assert single.process.wait(60) == 2 and "belongs to a member of a cluster" in single.log(), single.log()


def test_a_backup_is_of_the_whole_cluster(scene):
    cluster = Cluster(scene, cluster__replicas=1, cluster__groups=16).start_all()
    fill(cluster.nodes[0], n=50)
    [whole] = rows(cluster.nodes[0], "backup", scene.directory / "whole.loom")
    assert whole["items"] >= 50
    tool("backup", scene.directory / "a.loom", "--partial", port=cluster.ports[0])
    assert "a backup of" in tool("wal", "verify", scene.directory / "a.loom")
    cluster.stop_all()


def test_a_stopping_node_does_not_restart_to_adopt_the_number_of_groups(scene):
    cluster = Cluster(scene, 2, cluster__expect=1)
    cluster.start(0, cluster__groups=2, discovery_DOT_static__nodes=f"node-1=localhost:{cluster.ports[0]}")
    cluster.ready().pause(0)
    node = cluster.start(1, cluster__groups=4, cluster__expect=2, shutdown__drain="60s")
    until(lambda: " ready: " in node.log(), "the node to listen")
    with node.wire(receive_bytes=4096) as unread:  # Its reply holds up the shutdown.
        unread.send(command("ECHO", b"x" * 20_000_000))
        assert select.select([unread.socket], [], [], 30)[0]
        node.process.terminate()
        until(lambda: "shutdown 1/" in node.log(), "the shutdown to begin")
        cluster.resume(0)
        until(lambda: "peer connected" in node.log(), "the nodes to meet")
        began_s = cluster.nodes[0].info()["uptime_in_seconds"]
        until(lambda: cluster.nodes[0].info()["uptime_in_seconds"] > began_s + 1, "some ticks of the cluster thread")
    assert node.ended(30) == 0 and "restarting" not in node.log()
