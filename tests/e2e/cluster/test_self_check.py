"""This suite flips a byte in the memory of a live node. The cluster must detect, report and repair the corruption."""
import re

import pytest

from kit.cluster import Clients, Cluster
from kit.corruption import VALUE, flip_value
from kit.doctor import finding, report
from kit.loomctl import ctl, declined
from kit.until import until

pytestmark = [pytest.mark.elections("1s"), pytest.mark.slow]

DIVERGENT = 'loomcache_check_divergent_groups{state="%s"}'


def start(scene, scrub_interval):
    """Starts three nodes, each with a different storage configuration."""
    cluster = Cluster(scene, cluster__scrub_interval=scrub_interval)
    cluster.start(0)
    cluster.start(1, storage__compress="lz4", eviction__policy="lru")
    cluster.start(2, storage__partitions=4)
    with cluster.ready().calm().nodes[0].wire() as wire:
        fillers = [word for i in range(500) for word in (f"filler:{i}", "x" * 10 * i)]
        until(lambda: wire.ask("MSET", *fillers, "victim", VALUE) == "OK", "the keys to be written", 60)
    return cluster


def leader(cluster):
    return int(until(lambda: cluster.status(0)["leaders"][0], "a leader")[-1]) - 1


def copies(cluster):
    """Returns a digest of each node's local data."""
    found = []
    for node in cluster.nodes:
        with node.wire() as wire:
            found += wire.ask("DEBUG", "DIGEST-VALUE", "victim")
    return found


def counted(node, what):
    return node.metrics()[f"loomcache_check_{what}_total"]


def await_reinstall(node, before=0):
    """Waits until the quarantined node has been reinstalled, and returns the output of loomctl cluster check."""
    until(lambda: counted(node, "reinstalls") > before and node.metrics()[DIVERGENT % "quarantined"] == 0,
          "the node to be reinstalled", 60)
    return ctl(node, "cluster", "check")[0]


def test_a_follower_and_then_a_leader_are_healed_under_load(scene):
    cluster = start(scene, "500ms")
    with Clients(cluster, n=3, limit_s=30) as clients:
        for place in 1, 0:
            clients.wait(100)
            term = cluster.status(0)["terms"][0]
            node = cluster.nodes[(leader(cluster) + place) % 3]
            before = counted(node, "reinstalls")
            flip_value(node)
            evidence = await_reinstall(node, before)
            assert "quarantined: the digest at entry" in evidence, evidence
            assert "the key that differs is 'victim'" in evidence, evidence
            assert len(set(copies(cluster))) == 1
        assert cluster.status(0)["terms"][0] > term, "the leader did not step down"
        clients.wait(100)
    clients.check()
    said = "\n".join(line for node in cluster.nodes for line in node.log().splitlines() if " check: " in line)
    assert said.count("quarantined:") == 2, said
    n_disputes = said.count("disputed (no majority of members")  # This happens if the third checksum is late.
    assert sum(counted(node, "divergences") for node in cluster.nodes) == 2 + n_disputes, said
    assert all(counted(node, "entries") > 0 for node in cluster.nodes)
    cluster.stop_all()


def test_the_key_is_named_and_the_copy_serves_nobody(scene):
    cluster = start(scene, 0)
    node = cluster.nodes[(leader(cluster) + 1) % 3]
    flip_value(node)
    with node.wire() as plain, node.wire() as readonly:
        assert readonly.ask("READONLY") == "OK"
        assert plain.ask("APPEND", "victim", "!") == len(VALUE) + 1
        node.wait_log("quarantined")

        def healed():
            assert plain.ask("GET", "victim") == VALUE + b"!"
            said = readonly.ask("GET", "victim")
            assert said == VALUE + b"!" or str(said).startswith("MOVED"), said
            return counted(node, "reinstalls")
        until(healed, "the node to be reinstalled", 60)
    assert re.search(r"the checksum of entry \d+ \(change to victim\) differs", await_reinstall(node))
    cluster.stop_all()


def test_the_key_is_not_named_to_an_unconfirmed_user(scene):
    cluster = start(scene, "500ms")
    with cluster.nodes[0].wire() as wire:
        until(lambda: wire.ask("ACL", "SETUSER", "app", "on") == "OK", "the user to be created")
    flip_value(cluster.nodes[2])
    assert "victim" in await_reinstall(cluster.nodes[2])
    cluster.kill(0)
    cluster.kill(1)
    until(lambda: cluster.nodes[2].metrics()["loomcache_acl_users_confirmed"] == 0, "the lease to expire")
    said = ctl(cluster.nodes[2], "cluster", "check")[0]
    assert "evidence withheld" in said and "victim" not in said, said


@pytest.mark.timeout(120)
def test_the_doctor_names_a_split_that_waits_for_a_dispute(scene):
    cluster = start(scene, 0)
    good, first, second = cluster.nodes
    flip_value(first, 0)
    flip_value(second, 1)
    ctl(good, "cluster", "scrub")
    until(lambda: all(node.metrics()[DIVERGENT % "disputed"] for node in cluster.nodes), "the dispute", 60)
    until(lambda: good.wire().ask("LOOM.CLUSTER", "GROUPS", 2) == "OK", "the request to be accepted")
    finding(good, "move_stalled", "split stalled", "1 of 2 groups")
    ctl(first, "cluster", "reinstall", 0, "node-1")
    until(lambda: len(cluster.status(0)["leaders"]) == 2 and "stalled" not in report(good), "the split", 60)


def test_without_a_majority_nothing_is_overwritten_until_an_operator_chooses(scene):
    cluster = start(scene, 0)
    good, first, second = cluster.nodes
    assert "neither quarantined nor disputed" in ctl(first, "cluster", "reinstall", 0, "node-1", code=1)[1]
    flip_value(first, 0)
    flip_value(second, 1)
    ctl(good, "cluster", "scrub")
    for node in cluster.nodes:
        until(lambda node=node: node.metrics()[DIVERGENT % "disputed"] == 1, "the dispute", 60)
        assert "no majority of members has the same data" in ctl(node, "cluster", "check", code=1)[0]
    assert "no majority agrees" in ctl(good, "cluster", "doctor", code=1)[0]
    before = copies(cluster)
    assert len(set(before)) == 3
    assert "no cluster member is named" in ctl(first, "cluster", "reinstall", 0, "nobody", code=1)[1]
    assert "install the copy of node 'node-1'" in declined(first, "cluster", "reinstall", 0, "node-1")
    assert first.metrics()[DIVERGENT % "disputed"] == 1
    ctl(first, "cluster", "reinstall", 0, "node-1")
    await_reinstall(first)
    await_reinstall(second)  # This is automatic, because a majority now agrees.
    until(lambda: good.metrics()[DIVERGENT % "disputed"] == 0, "the dispute to end", 60)
    assert copies(cluster) == [before[0]] * 3
    cluster.stop_all()
