"""This suite tests a rolling upgrade under load, and the negotiation of the peer protocol.

By default, the build is upgraded to itself with one more version of the peer protocol (LOOM_NEXT_PROTOCOL). If
LOOMCACHE_PREVIOUS names the loomcache program of the previous release, that program is upgraded to the build instead.
"""
import os
import pathlib
import re

import pytest

from kit.cluster import Clients, Cluster, kill_the_leader, lead
from kit.durable import ask_all
from kit.refusal import EXIT_CONFIG, assert_message, fingerprint
from kit.survivors import Survivors, pipeline
from kit.until import until

pytestmark = [pytest.mark.slow, pytest.mark.elections("2s"), pytest.mark.timeout(300)]

NEXT = {"env": {"LOOM_NEXT_PROTOCOL": "1"}}
PREVIOUS = os.environ.get("LOOMCACHE_PREVIOUS")
OLD, NEW = ({"program": pathlib.Path(PREVIOUS)}, {}) if PREVIOUS else ({}, NEXT)
LIBRARY = "#!lua name=kept\nredis.register_function('size', function(keys) return redis.call('HLEN', keys[1]) end)"


def write_expiring_fields(cluster):
    """Writes hashes whose fields expire. Both releases must compute the same checksums for them."""
    with cluster.calm().nodes[0].wire() as wire:
        assert wire.ask("HSETEX", "brief", "PX", 1, "FIELDS", 1, "a", 1) == 1
        assert wire.ask("HSETEX", "lasting", "EX", 9000, "FIELDS", 1, "a", 1) == 1
        assert wire.ask("EXPIRE", "lasting", 9999) == wire.ask("PERSIST", "lasting") == 1
        assert wire.ask("HSETEX", "kept", "PX", 1, "FIELDS", 1, "c", "v" * 50000) == 1


@pytest.mark.long
def test_node_by_node(scene):
    cluster = Cluster(scene, cluster__scrub_interval="1s")
    for i in range(3):
        cluster.start(i, **OLD)
    with cluster.ready().nodes[0].wire() as wire:
        assert wire.ask("HSET", "kept", "a", 1, "b", 2) == 2
        assert wire.ask("EVAL", "return redis.call('RPUSH', KEYS[1], 'x', 'y')", 1, "list") == 2
        assert wire.ask("ZADD", "ranks", 1, "a") == wire.ask("SADD", "set", "a") == 1
        wire.ask("XADD", "stream", "1-1", "a", 1)
    with Clients(cluster) as clients:
        # The first node is rolled back once.
        for i, release in (0, NEW), (0, OLD), (0, NEW), (1, NEW), (2, NEW):
            cluster.stop(i)
            cluster.start(i, **release)
            cluster.ready()
            if i < 2:
                write_expiring_fields(cluster)
            clients.wait(500)
            if i < 2:  # Kill a leader of each release while the cluster has members of both.
                for victim, its_release in (0, release), (2, OLD):
                    lead(cluster, victim)
                    clients.wait(100)
                    cluster.kill(victim)
                    clients.wait(100)
                    cluster.start(victim, **its_release)
                    cluster.ready()
    clients.check()
    with cluster.calm().nodes[0].wire() as wire:
        assert wire.ask("DELEX", "lasting") == 1
        until(lambda: wire.ask("MEMORY", "USAGE", "kept") < 50000, "the expired field to be removed")
        assert wire.ask("FUNCTION", "LOAD", LIBRARY) in ("kept", b"kept")
        assert wire.ask("FCALL", "size", 1, "kept") == wire.ask("LLEN", "list") == 2
        assert wire.ask("ZCARD", "ranks") == wire.ask("SCARD", "set") == wire.ask("XLEN", "stream") == 1
        assert wire.ask("ACL", "SETUSER", "app", "on", "nopass", "~kept", "+@all") == "OK"
    with cluster.nodes[2].wire() as wire:
        assert wire.ask("AUTH", "app", "x") == "OK" and wire.ask("FCALL", "size", 1, "kept") == 2
    cluster.options.update(NEW)
    with Survivors(cluster, [pipeline] * 2) as clients:  # An ACL change must survive the loss of its leader.
        kill_the_leader(cluster, lambda: clients.wait(100))
    assert not any("quarantin" in node.log() for node in cluster.nodes)
    cluster.stop_all()


def test_reads_and_expiry_beside_the_previous_release(scene):
    """Each release leads in turn, while the other one serves reads and receives the reports of this release."""
    cluster = Cluster(scene, cluster__scrub_interval="1s", storage__max_items=2000)
    for i, release in enumerate((OLD, NEW, NEW)):
        cluster.start(i, **release)
    cluster.ready()
    names = [f"{i:0400}" for i in range(300)]  # These keys fill more than one read-index request.
    for leader, follower in (0, 1), (1, 0):
        lead(cluster, leader)
        with cluster.nodes[leader].wire(limit_s=60) as writer, cluster.nodes[follower].wire(limit_s=60) as reader:
            assert set(ask_all(writer, [("SET", name, leader) for name in names[::2]])) == {"OK"}
            assert writer.ask("HSET", f"h{leader}", "a", 1, "b", 2) == 2
            assert writer.ask("HPEXPIRE", f"h{leader}", 50, "FIELDS", 1, "a") == [1]
            until(lambda: reader.ask("HLEN", f"h{leader}") == 1, "the field to expire")  # noqa: B023
            for _ in "linearizable", "READONLY":
                assert ask_all(reader, [("GET", name) for name in names]) == [b"%d" % leader, None] * 150
                assert reader.ask("READONLY") == "OK"
            assert writer.ask("SET", "last", leader) == "OK"
            until(lambda: reader.ask("GET", "last") == b"%d" % leader, "the follower to apply the write")  # noqa: B023
    assert not any(word in node.log() for node in cluster.nodes for word in ("quarantin", "invalid"))
    cluster.stop_all()


def active_protocols(cluster):
    """Returns the set of versions that the first three nodes have recorded."""
    return {int(re.search(r"(?m)^protocol (\d+)", (cluster.directory_of(i) / "cluster").read_text())[1])
            for i in range(3)}


@pytest.mark.pause_points
def test_a_new_protocol_waits_for_the_last_member_and_then_excludes_the_old_release(scene):
    cluster = Cluster(scene, 4)
    for i in range(3):
        cluster.start(i)
    [version] = active_protocols(cluster.ready())
    for i in range(3):
        cluster.stop(i)  # A member that is down could return with the old release.
        assert cluster.ready().nodes[(i + 1) % 3].wire(limit_s=60).ask("INCR", "n") == i + 1
        assert active_protocols(cluster) == {version}
        cluster.start(i, **NEXT)
        cluster.ready()
    for node in cluster.nodes[:3]:
        node.wait_log("peer protocol upgraded")
    assert active_protocols(cluster) == {version + 1}

    cluster.start(3).wait_log("unsupported version of the peer protocol")
    cluster.kill(3)
    cluster.stop(0)
    before = fingerprint(cluster.directory_of(0))
    assert_message(cluster.start(0), EXIT_CONFIG, ["unsupported version of the peer protocol"])
    assert fingerprint(cluster.directory_of(0)) == before
    cluster.start(0, **NEXT)
    assert cluster.ready().nodes[0].wire(limit_s=60).ask("GET", "n") == b"3"
    cluster.stop_all()
