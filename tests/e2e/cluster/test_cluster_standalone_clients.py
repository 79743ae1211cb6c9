"""This suite tests that five nodes, each with some of the Raft groups, appear as one server to non-cluster clients."""
import json
import time

import pytest

from kit.cluster import Cluster, status
from kit.until import until
from kit.wire import Refused, command

pytestmark = [pytest.mark.elections("1s"), pytest.mark.slow]

N_KEYS = 120


def test_any_node_answers_for_all_groups(scene):
    cluster = Cluster(scene, 5, cluster__expect=5, cluster__groups=16)
    cluster.start_all().calm()
    wires = [node.wire() for node in cluster.nodes]
    placed_alike(cluster, wires)
    read_everywhere(wires)
    delete_everywhere(wires)
    healthy_at_the_client_port(cluster)
    once_though_asked_twice(cluster, wires)
    for i in range(1, 5):
        cluster.stop(i)


def placed_alike(cluster, wires):
    """Checks that each group has three members, that no node has all groups, and that all nodes agree on this."""
    def members(wire):
        return [sorted(group["voters"]) for group in status(wire)["groups"]]
    until(lambda: all(len(names) == 3 for wire in wires for names in members(wire)),
          "nodes to know all groups' members")
    seen = members(wires[0])
    assert all(members(wire) == seen for wire in wires[1:])
    for i in range(5):
        n = sum(cluster.name(i) in names for names in seen)
        assert 0 < n < len(seen), f"{cluster.name(i)} is in {n} groups"


def read_everywhere(wires):
    pairs = {f"key{i}".encode(): f"value{i}".encode() for i in range(N_KEYS)}
    assert wires[0].ask("MSET", *(word for pair in pairs.items() for word in pair)) == "OK"
    for wire in wires:
        assert wire.ask("DBSIZE") == N_KEYS
        assert sorted(wire.ask("KEYS", "*")) == sorted(pairs)
        assert sorted(wire.ask("KEYS", "key1?")) == sorted(f"key1{i}".encode() for i in range(10))
        assert sorted(scanned(wire, "COUNT", 7)) == sorted(pairs), "SCAN is not exact"
        assert len(scanned(wire, "MATCH", "key1?")) == 10
        assert wire.ask("MGET", "absent", *pairs) == [None, *pairs.values()]
        assert wire.ask("EXISTS", *pairs, "absent", "key1", "key1") == N_KEYS + 2
        assert wire.ask("TOUCH", *pairs, "absent") == N_KEYS
        assert wire.ask("RANDOMKEY") in pairs


def scanned(wire, *how):
    found, cursor = [], b"0"
    while True:
        cursor, keys = wire.ask("SCAN", cursor, *how)
        found += keys
        if cursor == b"0":
            return found


def delete_everywhere(wires):
    for i, wire in enumerate(wires):
        mine = [f"key{k}" for k in range(i * 20, i * 20 + 20)]
        assert wire.ask("DEL" if i % 2 else "UNLINK", *mine, "absent") == 20
        assert wires[i - 1].ask("EXISTS", *mine) == 0
        assert wires[i - 1].ask("DBSIZE") == N_KEYS - 20 * (i + 1)
    assert wires[3].ask("FLUSHALL") == "OK"
    assert [wire.ask("DBSIZE") for wire in wires] == [0] * 5


def healthy_at_the_client_port(cluster):
    for i, node in enumerate(cluster.nodes):
        code, body = node.http("/health", node.port)
        said = json.loads(body)
        assert (code, said["status"], said["node"]) == (200, "ok", cluster.name(i)), (code, said)


def once_though_asked_twice(cluster, wires):
    """Checks that commands run once if a client loses its node and resends the same LOOM.ONCE tokens to another."""
    n, answered = 60, 20
    asked = [command("LOOM.ONCE", f"token{i}", "INCR", f"once{i}") for i in range(n)]
    wires[0].send(b"".join(asked))
    assert [wires[0].reply() for _ in range(answered)] == [1] * answered
    cluster.kill(0)

    def again(i):
        wire = wires[1 + i % 4]
        wire.send(asked[i])
        reply = wire.reply()
        return not isinstance(reply, Refused) and [reply]

    for i in range(n):
        assert until(lambda i=i: again(i), "an answer though a node is lost") == [1], i
    assert wires[2].ask("MGET", *(f"once{i}" for i in range(n))) == [b"1"] * n


# ---- followers ----


def led_by(wire, name):
    """Returns a key in a Raft group that the named node leads."""
    groups = status(wire)["groups"]
    for i in range(1000):
        slot = wire.ask("CLUSTER", "KEYSLOT", f"k{i}")
        if any(g["first_slot"] <= slot <= g["last_slot"] and g["leader"] == name for g in groups):
            return f"k{i}"
    raise AssertionError(f"{name} leads nothing")


def test_followers_answer_readonly_clients(scene):
    """A follower serves reads from its own data, even with its peers stopped, but only within the staleness limit."""
    stale_s = 2
    cluster = Cluster(scene, cluster__max_staleness=f"{stale_s}s", cluster__wait="1s",
                      cluster__groups=16)
    cluster.start_all().calm()
    wire, other = cluster.nodes[0].wire(), cluster.nodes[1].wire()
    key = led_by(wire, "node-2")
    assert other.ask("SET", key, "old") == "OK"
    assert wire.ask("GET", key) == b"old"  # This read is forwarded to the leader.
    assert wire.ask("READONLY") == "OK"
    until(lambda: wire.ask("GET", key) == b"old", "the follower to have it")
    assert str(wire.ask("SET", key, "new")).startswith("MOVED ")
    assert wire.ask("READWRITE") == "OK"
    assert str(wire.ask("GET", key)).startswith("MOVED "), "it is not a follower's to answer"
    assert wire.ask("READONLY") == "OK" and wire.ask("ASKING") == "OK"
    cluster.pause(1)
    cluster.pause(2)
    stopped = began = time.monotonic()
    n = 0
    while (reply := wire.ask("GET", key)) == b"old" and began < stopped + 3 * stale_s:
        last, began, n = began, time.monotonic(), n + 1
    refused = time.monotonic()
    assert n > 10 and str(reply).startswith(("MOVED ", "CLUSTERDOWN ")), (n, reply)
    assert last - stopped < stale_s + .2, f"answered for {last - stopped} s"
    assert refused - stopped > stale_s - .5, f"refused after {refused - stopped} s"
    cluster.resume(1)
    cluster.resume(2)
    until(lambda: other.ask("SET", key, "new") == "OK", "the others to go on")
    until(lambda: wire.ask("GET", key) == b"new", "the follower to hear of it")
    cluster.ready().stop_all()
