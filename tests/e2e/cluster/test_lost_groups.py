"""This suite tests loomctl cluster restart-lost, which restarts without keys the groups whose replicas are all lost."""
import json
import re
import shutil

import pytest

from kit.cluster import Cluster
from kit.durable import ask_all, save
from kit.loomctl import declined, run, tool
from kit.unreplicated import LIBRARY, holder, running_sharded
from kit.until import until
from kit.wire import Refused

pytestmark = pytest.mark.elections("500ms")

KEYS = [f"key{i}" for i in range(200)]
RESTART = ("cluster", "restart-lost", "--unsafe", "--yes")


def write(node, value):
    with node.wire(limit_s=60) as wire:
        assert set(ask_all(wire, [("SET", key, value) for key in KEYS])) == {"OK"}


def read(node):
    with node.wire(limit_s=60) as wire:
        return ask_all(wire, [("FCALL", "fetch", 1, key) for key in KEYS])


def fill(node):
    with node.wire(limit_s=60) as wire:
        assert wire.ask("FUNCTION", "LOAD", LIBRARY) == b"kept"
    write(node, "old")


def wait_for_deleted_replicas(cluster):
    """Waits until the nodes have deleted the replicas that moved away, because such a copy prevents a restart."""
    def count(i):
        with cluster.nodes[i].wire(limit_s=60) as wire:
            assert save(wire) == "OK"
        manifest = max(cluster.directory_of(i).glob("*.manifest")).read_text()
        return len(re.findall(r"^group \d+ .*?(?<!_)index [1-9]", manifest, re.MULTILINE))
    cluster.ready().calm(60)
    until(lambda: sum(map(count, range(3))) == 8 + 3, "one replica of each data group", 120)


def restart(cluster, i):
    """Repeats the command until the node has learned that the lost member is leaving, and returns the groups."""
    def attempt():
        done = run(*RESTART, "--json", port=cluster.ports[i])
        assert done.returncode == 0 or "is unreachable" in done.stderr, done
        return done.returncode == 0 and json.loads(done.stdout)["groups"]
    return until(attempt, "the groups to restart", 120)


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_an_emptied_node_and_the_return_of_its_disk(scene):
    cluster = running_sharded(scene)
    fill(cluster.nodes[0])
    wait_for_deleted_replicas(cluster)
    kept = holder(cluster, 0)
    lost, other = (kept + 1) % 3, (kept + 2) % 3
    groups = [i for i in range(8) if holder(cluster, i) == lost]
    assert "every group has a leader" in tool(*RESTART, port=cluster.ports[kept], code=1)
    cluster.stop(lost)
    until(lambda: "is unreachable and may have their data" in tool(*RESTART, port=cluster.ports[kept], code=1),
          "a refusal", 120)
    cluster.directory_of(lost).rename(scene.directory / "disk")
    cluster.start(lost)
    until(lambda: "loomctl cluster restart-lost" in run("cluster", "doctor", port=cluster.ports[kept]).stdout,
          "the doctor to name the command", 60)
    until(lambda: run("cluster", "restart-lost", "--dry-run", port=cluster.ports[other]).returncode == 0,
          "a dry run", 120)
    effects = declined(cluster.nodes[other], *RESTART[:3])
    assert f"of 8 groups will restart without keys: {', '.join(map(str, groups))}.\n" in effects, effects
    assert restart(cluster, other) == groups
    assert set(read(cluster.ready().nodes[kept])) == {b"old", None}
    write(cluster.nodes[other], "new")
    cluster.calm(60).stop_all()

    # The old disk has the only voter of its groups, but must not serve them, either alone or with the cluster.
    def is_refused(reason):
        with cluster.nodes[lost].wire(limit_s=60) as wire:
            replies = [wire.ask("SET", key, "stale") for key in KEYS[:20]]
        assert all(isinstance(reply, Refused) for reply in replies), replies
        return all(reason in reply for reply in replies)
    cluster.start(lost, persistence__dir=scene.directory / "disk", cluster__wait="100ms")
    until(lambda: "WAL replay complete" in cluster.nodes[lost].log(), "the old disk to be loaded", 60)
    until(lambda: is_refused("has not confirmed"), "a refusal", 60)
    cluster.start(kept)
    cluster.start(other)
    until(lambda: is_refused("removed"), "the node to learn of its removal", 60)
    cluster.kill(lost)
    cluster.start(lost)
    assert set(read(cluster.ready().nodes[lost])) == {b"new"}
    cluster.stop_all()


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_the_group_with_the_acl_users_is_lost(scene):
    cluster = running_sharded(scene)
    wait_for_deleted_replicas(cluster)
    assert cluster.nodes[0].wire().ask("ACL", "SETUSER", "app", "on") == "OK"
    lost = holder(cluster, 0)
    cluster.kill(lost)
    shutil.rmtree(cluster.directory_of(lost))
    cluster.start(lost)
    assert 0 in restart(cluster, (lost + 1) % 3)
    for node in cluster.ready().nodes:
        until(lambda node=node: node.wire().ask("ACL", "USERS") == [b"default"], "the users of the files")


@pytest.mark.long
@pytest.mark.timeout(300)
def test_every_node_in_turn(scene):
    """The oldest member and group 0 can be lost too, and a group can be lost again after its restart."""
    cluster = running_sharded(scene)
    for lost in (0, 1, 2, 0):
        write(cluster.nodes[0], "old")
        wait_for_deleted_replicas(cluster)
        cluster.kill(lost)
        shutil.rmtree(cluster.directory_of(lost))
        cluster.start(lost)
        restart(cluster, (lost + 1) % 3)
        cluster.ready().calm(60)
    write(cluster.nodes[0], "new")
    cluster.stop_all()


@pytest.mark.long
@pytest.mark.timeout(300)
def test_a_surviving_replica_is_not_discarded(scene):
    cluster = Cluster(scene, 5, cluster__groups=16, cluster__replicas=2)
    cluster.start_all().calm(60).kill(4)
    tool("cluster", "remove", "node-5", port=cluster.ports[0])
    until(lambda: "still has its data" in tool(*RESTART, port=cluster.ports[0], code=1), "a refusal", 120)
    cluster.stop_all()


@pytest.mark.long
@pytest.mark.timeout(300)
def test_after_a_split(scene):
    cluster = running_sharded(scene, cluster__groups=2)

    def has_split():
        with cluster.nodes[0].wire(limit_s=60) as wire:
            wire.ask("LOOM.CLUSTER", "GROUPS", 8)
        return all(len(cluster.status(i)["leaders"]) == 8 for i in range(3))
    until(has_split, "eight groups", 120)
    for lost in (1, 0):
        write(cluster.ready().calm(60).nodes[0], "old")
        wait_for_deleted_replicas(cluster)
        cluster.kill(lost)
        shutil.rmtree(cluster.directory_of(lost))
        cluster.start(lost)
        restart(cluster, 2)
    fill(cluster.ready().calm(60).nodes[0])
    cluster.stop_all()
    assert set(read(cluster.start_all().nodes[1])) == {b"old"}
    cluster.stop_all()


@pytest.mark.long
@pytest.mark.timeout(300)
def test_the_group_with_the_acl_users(scene):
    cluster = running_sharded(scene, users__default="on nopass ~* &* +@all")
    with cluster.nodes[0].wire(limit_s=60) as wire:
        assert wire.ask("ACL", "SETUSER", "app", "on", ">secret", "~*", "+@all") == "OK"
    wait_for_deleted_replicas(cluster)
    lost = holder(cluster, 0)
    cluster.kill(lost)
    shutil.rmtree(cluster.directory_of(lost))
    cluster.start(lost)
    assert 0 in restart(cluster, (lost + 1) % 3)
    for i, node in enumerate(cluster.ready().calm(60).nodes):
        with node.wire(limit_s=60) as wire:
            until(lambda wire=wire: wire.ask("ACL", "GETUSER", "app") is None, "the lost user to be gone", 60)
            assert wire.ask("ACL", "SETUSER", f"new{i}", "on", ">secret", "~*", "+@all") == "OK"
    for node in cluster.nodes:
        with node.wire(limit_s=60) as wire:
            until(lambda wire=wire: wire.ask("AUTH", "new2", "secret") == "OK", "the new user", 60)
            assert wire.ask("SET", "key", "value") == "OK"
    cluster.stop_all()
