"""This suite tests the administration and monitoring of a live cluster: loomctl cluster, metrics and INFO."""
import json
import os
import re

import pytest

from kit.cluster import Cluster, status
from kit.durable import save
from kit.loomctl import ctl, rows
from kit.until import until
from kit.wire import command

pytestmark = pytest.mark.slow


def picture(node):
    """Returns {node name: marks} from loomctl's group table: '#' is leader, 'o' is follower, '.' is no replica."""
    lines = ctl(node, "cluster", "status")[0].split("\nGROUPS ")[1].split("\n\n")[0].splitlines()
    assert lines[0].split() == ["0", "8"], lines
    found = {line.split()[0]: "".join(line.split()[1:]) for line in lines[1:]}
    assert all(len(marks) == 16 for name, marks in found.items() if name != "down"), lines
    return found


@pytest.mark.defaults("snapshot.entries")
@pytest.mark.elections("2s")
@pytest.mark.timeout(180)
def test_loomctl_cluster(scene):
    cluster = Cluster(scene, 4, cluster__groups=16)
    for i in range(3):
        cluster.start(i)
    cluster.ready().calm()
    nodes = cluster.nodes[:3]
    look(nodes)
    refuse(scene, nodes[0])
    transfer_and_rebalance(nodes)
    add(cluster)
    remove(cluster)
    cluster.kill(2)
    sick(nodes[0])
    cluster.kill(1)
    dead(nodes[0])
    cluster.stop(0)


def plans(node):
    """Returns the lines under PLAN in the output of loomctl cluster status."""
    return ctl(node, "cluster", "status")[0].partition("\nPLAN\n")[2].splitlines()


def look(nodes):
    seen = picture(nodes[0])
    assert list(seen) == ["node-1", "node-2", "node-3"], seen
    for group in zip(*seen.values()):  # Each group has one leader and two followers.
        assert sorted(group) == ["#", "o", "o"], seen
    assert min(marks.count("#") for marks in seen.values()) >= 4, f"leaders are uneven: {seen}"
    until(lambda: all(picture(node) == dict(sorted(seen.items())) for node in nodes),
          "all nodes to show the same")
    said, = rows(nodes[1], "cluster", "status")
    assert said["formed"] == 1 and len(said["groups"]) == 16, said
    assert ctl(nodes[0], "cluster", "doctor")[0].startswith("ok    3 nodes, 16 groups"), said
    members = {row["name"]: row for row in rows(nodes[0], "cluster", "members")}
    assert members["node-1"]["state"] == "this node" and members["node-2"]["state"] == "up", members
    for i, node in enumerate(nodes):
        member = members[f"node-{i + 1}"]
        # The membership table's group is the 17th.
        assert (member["port"], member["groups"]) == (node.port, 17), member
        assert member["leads"] == seen[f"node-{i + 1}"].count("#"), member


def refuse(scene, node):
    """Checks that each invalid request is explained and exits with 1, and that a usage error exits with 2."""
    for words, sentence in ((("remove", "nobody"), "no cluster member is named 'nobody'"),
                            (("drain", "nobody"), "no cluster member is named 'nobody'"),
                            (("transfer", 0, "nobody"), "no cluster member is named 'nobody'"),
                            (("transfer", 99, "node-1"), "invalid group 99"),
                            (("transfer", "x", "node-1"), "invalid group: expected a number from 0")):
        _, err = ctl(node, "cluster", *words, code=1)
        assert sentence in err, err
    for words in (("transfer", "0"), ("remove",), ("drain", "node-1", "maybe"), ("status", "x")):
        ctl(node, "cluster", *words, code=2)
    alone = scene.node()
    for words in (("status",), ("members",), ("add",), ("rebalance",), ("remove", "a")):
        _, err = ctl(alone, "cluster", *words, code=1)
        assert "cluster mode is disabled" in err, err


def transfer_and_rebalance(nodes):
    before = picture(nodes[0])
    group = before["node-1"].index("#")
    ctl(nodes[2], "cluster", "transfer", group, "node-2")
    until(lambda: picture(nodes[0])["node-2"][group] == "#", "node-2 to lead the group")
    until(lambda: "groups not led by their preferred leader" in ctl(nodes[0], "cluster", "status")[0],
          "the status to say so")
    held = [f"group {group} keeps the leader chosen by an operator instead of the preferred leader: node-1"]
    until(lambda: all(plans(node) == held for node in nodes), "every node to say why")
    ctl(nodes[1], "cluster", "rebalance")
    until(lambda: picture(nodes[0]) == before, "the leader to go home")
    ctl(nodes[0], "cluster", "drain", "node-3")
    until(lambda: "#" not in picture(nodes[0])["node-3"], "node-3 to lead nothing")
    ctl(nodes[0], "cluster", "drain", "node-3", "off")
    ctl(nodes[0], "cluster", "rebalance")
    until(lambda: picture(nodes[0]) == before, "the leaders to go home")
    until(lambda: not plans(nodes[0]), "nothing to be planned")


def outgrow_the_log(nodes, wire):
    """Writes more than the 64 MiB of Raft log that is retained, so that new members need snapshots."""
    big = os.urandom(3_000_000)
    for _ in range(24):
        until(lambda: wire.ask("SET", "big", big) == "OK", "a large value to be written")
    assert wire.ask("DEL", "big") == 1
    for node in nodes:
        with node.wire(limit_s=60) as own:
            assert save(own) == "OK"


def add(cluster):
    first = cluster.nodes[0]
    assert "Start it with an empty data directory" in ctl(first, "cluster", "add")[0]
    with first.wire(limit_s=120) as wire:
        assert wire.ask("MSET", *(f"{word}{i}" for i in range(100) for word in "kv")) == "OK"
        outgrow_the_log(cluster.nodes[:3], wire)
        cluster.start(3)
        line = until(lambda: re.search(r"snapshot transfer of group .*", status(wire)["progress"]),
                     "a snapshot on its way")[0]
        assert re.fullmatch(r"snapshot transfer of group \d+ to node-4: [a-z ]+, \d+ % of 0.0 MiB", line), line
        cluster.ready()
        until(lambda: any(node["name"] == "node-4" for node in status(wire)["nodes"]), "the fourth")
    cluster.calm()
    assert sum(total(node, "loomcache_snapshot_transfers_total") for node in cluster.nodes[:3]) > 0
    seen = picture(first)
    assert seen["node-4"].count(".") < 16 and "#" in seen["node-4"], seen
    for group in zip(*seen.values()):
        assert sorted(group) == ["#", ".", "o", "o"], seen
    lacks = seen["node-4"].index(".")  # A node cannot lead a group of which it has no replica.
    _, err = ctl(first, "cluster", "transfer", lacks, "node-4", code=1)
    assert f"'node-4' is not a voter of group {lacks}" in err, err
    with cluster.nodes[3].wire() as wire:
        assert wire.ask("MGET", *(f"k{i}" for i in range(100))) == [b"v%d" % i for i in range(100)]


def remove(cluster):
    first = cluster.nodes[0]
    said = ctl(first, "cluster", "remove", "node-4")[0]
    assert "groups are moving to other nodes" in said and "no longer lists it" in said, said
    cluster.remove(3)
    until(lambda: "node-4" not in picture(first), "node-4 to be gone", 30)
    cluster.stop(3)
    cluster.calm()
    for group in zip(*picture(first).values()):
        assert sorted(group) == ["#", "o", "o"], picture(first)
    with first.wire() as wire:
        assert wire.ask("DBSIZE") == 100


def sick(node):
    until(lambda: any(row["state"] == "unreachable" for row in rows(node, "cluster", "members")), "it to notice")
    out, err = ctl(node, "cluster", "doctor", code=1)
    assert re.search(r"^bad   node unreachable: node-3 \(localhost:\d+\)", out, re.M), out
    assert re.search(r"problems? found", err), err
    until(lambda: "down" not in picture(node), "the others to lead what it led")
    seen = picture(node)
    assert set(seen["node-3"]) == {"o"}, seen
    waits = r"group \d+(,\d+){3,} waits for the preferred leader, .*: node-3"
    until(lambda: any(re.fullmatch(waits, line) for line in plans(node)), "the plan to name it")
    assert "warn  no fault tolerance: 16 groups" in ctl(node, "cluster", "doctor", code=1)[0]
    state = {row["name"]: row["state"] for row in rows(node, "cluster", "members")}
    assert state == {"node-1": "this node", "node-2": "up", "node-3": "unreachable"}, state


def dead(node):
    """Checks the report of one surviving node of three, which has no majority but may still consider itself leader."""
    until(lambda: picture(node).get("down") == "!" * 16, "all groups to stand still")
    report = ctl(node, "cluster", "doctor", code=1)[0]
    assert "bad   groups unavailable: 16 groups, such as group 0, have no reachable leader" in report, report
    assert "loomctl cluster recover --unsafe" in report, report


# ---- metrics and INFO ----


def lines_of(wire, *words):
    text = wire.ask(*words).decode()
    return dict(line.split(":", 1) for line in text.split("\r\n") if ":" in line)


@pytest.mark.elections("1s")
def test_metrics_of_a_cluster(scene):
    cluster = Cluster(scene, cluster__groups=16).start_all().calm()
    wires = [node.wire(limit_s=30) for node in cluster.nodes]
    agree(cluster, wires)
    forwards_are_counted(cluster, wires[0])
    a_silent_peer_shows(cluster, wires[0])
    cluster.ready().calm()
    agree(cluster, wires)
    cluster.stop_all()


def agree(cluster, wires):
    """Checks that the metrics, LOOM.CLUSTER STATUS, CLUSTER INFO and INFO replication agree."""
    led = [0] * 16
    for i, wire in enumerate(wires):
        def same(wire=wire, node=cluster.nodes[i]):
            said = status(wire)["groups"]
            info, replication = lines_of(wire, "CLUSTER", "INFO"), lines_of(wire, "INFO", "replication")
            now = node.metrics()
            return (all(now[f'loomcache_raft_term{{group="{group["group"]}"}}'] == group["term"] and
                        now[f'loomcache_raft_commit_index{{group="{group["group"]}"}}'] == group["commit"]
                        for group in said)
                    and int(info["cluster_current_epoch"]) == max(group["term"] for group in said)
                    and int(replication["master_repl_offset"]) == sum(group["commit"] for group in said)
                    and (now, info, replication))
        now, info, replication = until(same, "metrics, status and INFO to agree")
        led = [n + now[f'loomcache_raft_leader{{group="{k}"}}'] for k, n in enumerate(led)]
        assert info["cluster_state"] == "ok" and now["loomcache_cluster_quorum"] == 1
        assert int(info["cluster_known_nodes"]) == now["loomcache_cluster_nodes"] == 3
        assert int(info["cluster_slots_ok"]) == 16384 and int(info["cluster_size"]) == 3
        assert replication["role"] == "master"
        for peer in {"node-1", "node-2", "node-3"} - {cluster.name(i)}:
            lag = f'loomcache_raft_replication_lag{{peer="{peer}"}}'
            until(lambda node=cluster.nodes[i], lag=lag: node.metrics()[lag] == 0, f"{peer} to have all")
            assert now[f'loomcache_circuit_breaker_state{{peer="{peer}"}}'] == 0
            assert 0 <= now[f'loomcache_peer_phi{{peer="{peer}"}}'] < 8
    assert led == [1] * 16, led


def total(node, name):
    return sum(value for key, value in node.metrics().items() if key.startswith(name))


def forwards_are_counted(cluster, wire):
    """Checks that one forwarded command is counted for each key whose leader is another node."""
    groups, n_away = status(wire)["groups"], 0
    before = total(cluster.nodes[0], "loomcache_forwards_total")
    for i in range(50):
        slot = wire.ask("CLUSTER", "KEYSLOT", f"k{i}")
        n_away += groups[slot // 1024]["leader"] != "node-1"
        assert wire.ask("SET", f"k{i}", i) == "OK"
    now = total(cluster.nodes[0], "loomcache_forwards_total")
    assert now - before == n_away > 10, (before, now, n_away)


@pytest.mark.elections
def test_reads_in_flight_to_a_killed_node_are_retried(scene):
    cluster = Cluster(scene, cluster__groups=16).start_all().calm()
    wire = cluster.nodes[0].wire()
    assert wire.ask("MSET", *(f"{word}{i}" for i in range(100) for word in "kv")) == "OK"
    cluster.pause(2)
    wire.send(b"".join(command("GET", f"k{i}") for i in range(100)))
    until(lambda: b"cmd=get" in cluster.nodes[0].wire().ask("CLIENT", "LIST", "LOCAL"), "the reads to be on their way")
    cluster.kill(2)
    assert [wire.reply() for _ in range(100)] == [b"v%d" % i for i in range(100)]


def a_silent_peer_shows(cluster, wire):
    """Checks that a peer stopped with SIGSTOP is reported as suspected and lagging, and is replaced as leader."""
    node, peer = cluster.nodes[0], '{peer="node-3"}'

    def elections():
        return sum(total(each, "loomcache_raft_elections_total") for each in cluster.nodes[:2])
    before = elections()
    cluster.pause(2)
    try:
        until(lambda: node.metrics()["loomcache_peer_phi" + peer] >= 8, "node-3 to be suspected")
        assert "suspected" in json.dumps(rows(node, "cluster", "members"))
        until(lambda: all(group["leader"] != "node-3" for group in status(wire)["groups"]) and
              status(wire)["quorum"], "the others to lead")
        for i in range(50):
            assert wire.ask("SET", f"k{i}", i) == "OK"
        assert node.metrics()["loomcache_raft_replication_lag" + peer] > 0
        assert elections() - before >= 4, "node-3 led more groups than that"
    finally:
        cluster.resume(2)
    until(lambda: node.metrics()["loomcache_raft_replication_lag" + peer] == 0, "it to catch up")


@pytest.mark.elections
def test_a_leader_that_has_lost_its_majority_is_not_shown_as_one(scene):
    cluster = Cluster(scene).start_all().calm()
    leader, = cluster.status(0)["leaders"]
    survivor = next(i for i in range(3) if cluster.name(i) == leader)
    for i in {0, 1, 2} - {survivor}:
        cluster.kill(i)
    until(lambda: cluster.status(survivor)["leaders"] != [leader], "the node to step down")


@pytest.mark.elections("2s")
def test_a_change_of_the_membership_is_ok_only_when_it_is_committed(scene):
    cluster = Cluster(scene, cluster__wait="0")  # The commit is awaited regardless of this setting.
    cluster.start_all()
    cluster.calm()
    changes = ("LOOM.CLUSTER", "GROUPS", 4), ("LOOM.CLUSTER", "REMOVE", cluster.name(2))
    with cluster.nodes[0].wire() as wire:
        assert wire.ask("LOOM.CLUSTER", "GROUPS", 2) == "OK"
        for i in 1, 2:
            cluster.pause(i)
        for change in changes:
            assert re.match("UNCERTAIN the change was proposed|ERR cannot change the membership", wire.ask(*change))
        for i in 1, 2:
            cluster.resume(i)
        until(lambda: wire.ask(*changes[0]) == "OK", "the request to be committed")
        assert status(wire)["groups_wished"] == 4
        until(lambda: wire.ask(*changes[1]) == "OK" or cluster.name(2) not in cluster.status(0)["nodes"],
              "the removal to be committed")
        assert cluster.status(0)["nodes"].get(cluster.name(2), {"state": "leaving"})["state"] == "leaving"
    cluster.stop_all()
