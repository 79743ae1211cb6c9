"""This suite tests a rolling upgrade from the previous release under load, and the upgrade that needs a full stop."""
import os
import pathlib
import subprocess

import pytest

from kit import where
from kit.cluster import Clients, Cluster, kill_the_leader, lead
from kit.durable import Durable, ask_all
from kit.loomctl import tool
from kit.placement import READER, doctor, is_spread
from kit.plugins import answer
from kit.refusal import REFUSAL, assert_refused
from kit.survivors import Survivors, pipeline
from kit.until import until

pytestmark = [pytest.mark.upgrade, pytest.mark.elections("2s")]

PREVIOUS_RELEASE = where.SOURCE / "tests" / "fixtures" / "previous-release"
LAST_WITH_COMMANDS = "560a489755c1b87c0575286657acd8c79b5011d5"  # The last release that replicated commands.
LIBRARY = "#!lua name=kept\nredis.register_function('size', function(keys) return redis.call('HLEN', keys[1]) end)"


def previous_commit():
    """Returns the hash in PREVIOUS_RELEASE, which is its only line that is not a comment."""
    [commit] = [line for line in PREVIOUS_RELEASE.read_text().splitlines() if line and not line.startswith("#")]
    return commit


def previous_program():
    """Returns the program from which a rolling upgrade starts."""
    return program_of(previous_commit())


def program_of(commit):
    """Returns a build from the repository's history, or LOOMCACHE_PREVIOUS if commit is the previous release."""
    if "LOOMCACHE_PREVIOUS" in os.environ and commit == previous_commit():
        return pathlib.Path(os.environ["LOOMCACHE_PREVIOUS"])
    if subprocess.run(["git", "cat-file", "-e", commit], cwd=where.SOURCE, capture_output=True, check=False).returncode:
        pytest.skip(f"this checkout lacks commit {commit}: fetch the whole history, or name the previous release's "
                    "program in LOOMCACHE_PREVIOUS")
    # Each commit needs its own directory, because the build globs for sources.
    source = where.work() / f"previous-{commit[:12]}"
    source.mkdir(exist_ok=True)
    archive = subprocess.check_output(["git", "archive", commit], cwd=where.SOURCE)
    subprocess.run(["tar", "x"], input=archive, cwd=source, check=True)
    for words in (["--preset", "dev", "-DBUILD_TESTING=OFF"], ["--build", "build/dev"]):
        done = subprocess.run(["cmake", *words], cwd=source, capture_output=True, text=True, check=False)
        assert done.returncode == 0, (done.stdout + done.stderr)[-2000:]
    return source / "build" / "dev" / "loomcache"


def write_expiring_fields(cluster):
    """Writes hashes whose fields expire. Both releases must compute the same checksums for them."""
    with cluster.calm().nodes[0].wire() as wire:
        assert wire.ask("HSETEX", "brief", "PX", 1, "FIELDS", 1, "a", 1) == 1
        assert wire.ask("HSETEX", "lasting", "EX", 9000, "FIELDS", 1, "a", 1) == 1
        assert wire.ask("EXPIRE", "lasting", 9999) == wire.ask("PERSIST", "lasting") == 1
        assert wire.ask("HSETEX", "kept", "PX", 1, "FIELDS", 1, "c", "v" * 50000) == 1


@pytest.mark.timeout(900)
def test_node_by_node(scene):
    previous, cluster = previous_program(), Cluster(scene)
    for i in range(3):
        cluster.start(i, program=previous)
    with cluster.ready().nodes[0].wire() as wire:
        assert wire.ask("HSET", "kept", "a", 1, "b", 2) == 2
        assert wire.ask("EVAL", "return redis.call('RPUSH', KEYS[1], 'x', 'y')", 1, "list") == 2
        assert wire.ask("ZADD", "ranks", 1, "a") == wire.ask("SADD", "set", "a") == 1
        wire.ask("XADD", "stream", "1-1", "a", 1)
    with Clients(cluster) as clients:
        # The first node is rolled back once.
        for i, program in ((0, None), (0, previous), (0, None), (1, None), (2, None)):
            cluster.stop(i)
            cluster.start(i, program=program or where.program(), cluster__scrub_interval=None if program else "1s")
            cluster.ready()
            if i < 2:
                write_expiring_fields(cluster)
            clients.wait(500)
            if i < 2:  # Kill a leader of each release while the cluster has members of both.
                for victim, its_program in ((0, program or where.program()), (2, previous)):
                    lead(cluster, victim)
                    clients.wait(100)
                    cluster.kill(victim)
                    clients.wait(100)
                    cluster.start(victim, program=its_program)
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
    with Survivors(cluster, [pipeline] * 2) as clients:  # An ACL change must survive the loss of its leader.
        kill_the_leader(cluster, lambda: clients.wait(100))
    assert not any("quarantin" in node.log() for node in cluster.nodes)
    cluster.stop_all()


@pytest.mark.timeout(900)
def test_reads_and_expiry_beside_the_previous_release(scene):
    """Each release leads in turn, while the other one serves reads and receives the reports of this release."""
    cluster = Cluster(scene, cluster__scrub_interval="1s",
                      storage__max_items=2000)
    for i, program in enumerate((previous_program(), where.program(), where.program())):
        cluster.start(i, program=program)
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


@pytest.mark.timeout(900)
def test_zones_and_readers_wait_for_the_last_node(scene):
    previous, cluster = previous_program(), Cluster(scene, 6, cluster__expect=5, cluster__groups=8)
    for i in range(5):
        cluster.start(i, program=previous)
    cluster.ready().calm(60)

    def upgrade(i):
        cluster.stop(i)
        cluster.start(i, node__zone="abc"[i % 3])
        cluster.ready().calm(60)
    with Clients(cluster, n_keys=24, limit_s=60) as clients:
        for i in range(4):
            upgrade(i)
        for words in (("replicas", 5), ("groups", 16)):
            assert "Upgrade all nodes first" in tool("cluster", *words, port=cluster.ports[0], code=1)
        tool("backup", scene.directory / "backup", port=cluster.ports[0])
        reader = cluster.start(5, node__zone="c", **READER)
        reader.wait_log("node.role = reader needs peer protocol 8")
        cluster.nodes[5] = None  # It cannot become ready yet.
        upgrade(4)
        cluster.nodes[5] = reader
        until(lambda: cluster.status(0)["nodes"]["node-6"]["groups"] == 8 and is_spread(cluster), "the placement", 120)
        clients.wait(200)
    clients.check()
    assert "zone" not in doctor(cluster.calm(60))
    cluster.stop_all()


@pytest.mark.timeout(900)
def test_bloom_filters_wait_for_the_last_node(scene):
    with scene.node().wire() as wire:
        assert wire.ask("BF.ADD", "k", "a") == 1
        calls = [("BF.ADD", "k", "a"), ("RESTORE", "copy", 0, wire.ask("DUMP", "k"), "REPLACE"),
                 ("ACL", "SETUSER", "app", "+@bloom")]
    previous, cluster = previous_program(), Cluster(scene, cluster__groups=1)
    for i in range(3):
        cluster.start(i, program=previous)
    for i in range(3):
        cluster.ready().stop(i)
        cluster.start(i, program=where.program())
        lead(cluster.ready(), i)
        if i < 2:
            with cluster.nodes[i].wire(limit_s=60) as wire:
                assert all("to be upgraded" in reply for reply in ask_all(wire, calls))
                assert "Unknown" in wire.ask("EVAL", "return redis.call('bf.add', 'k', 'a')", 0)
    assert [answer(cluster.nodes[0], *call) for call in calls] == [1, "OK", "OK"]
    assert all(answer(node, "BF.EXISTS", "copy", "a") == 1 for node in cluster.nodes)
    cluster.stop_all()


def write_and_save(nodes):
    """Follows the procedure of docs/guides/upgrading.md, while keys keep expiring."""
    with nodes[0].wire(limit_s=60) as wire:
        assert wire.ask("HSET", "kept", "a", 1) == 1
        assert set(ask_all(wire, [("SET", i, 1, "PX", 1 + 10 * i) for i in range(2000)])) == {"OK"}
    for node in nodes:
        assert node.wire().ask("DEBUG", "SET-ACTIVE-EXPIRE", 0) == "OK"
    for node in nodes:  # These writes follow the last removals in every group, and the reads wait for them.
        assert node.wire(limit_s=60).ask("DEL", *(f"absent{i}" for i in range(32))) == 0
    for node in nodes:
        assert node.wire(limit_s=60).ask("EXISTS", *(f"absent{i}" for i in range(32))) == 0
    for node in nodes:
        assert node.wire(limit_s=60).ask("SAVE") == "OK"
    for node in nodes:
        node.stop()


@pytest.mark.timeout(900)
def test_a_node_that_logged_commands(scene):
    old, durable = program_of(LAST_WITH_COMMANDS), Durable(scene, cluster__groups=2)
    assert durable.start(program=old).wire().ask("SET", "s", 1) == "OK"
    durable.stop()  # An ordinary shutdown takes no snapshot.
    assert_refused(durable, *REFUSAL)
    write_and_save([durable.start(program=old)])
    with durable.start().wire() as wire:
        assert wire.ask("GET", "s") == wire.ask("HGET", "kept", "a") == b"1"


@pytest.mark.timeout(900)
def test_a_cluster_that_replicated_commands(scene):
    old, cluster = program_of(LAST_WITH_COMMANDS), Cluster(scene, cluster__groups=2)
    for i in range(3):
        cluster.start(i, program=old)
    write_and_save(cluster.ready().calm().nodes)
    cluster.start(0)
    cluster.start(1)
    cluster.start(2, program=old)
    until(lambda: any("Stop all nodes and upgrade them together" in node.log() for node in cluster.nodes[:2]),
          "the old peer to be refused", 30)
    cluster.kill(2)
    cluster.start(2)
    for i, node in enumerate(cluster.ready().nodes):
        assert node.wire(limit_s=60).ask("HINCRBY", "kept", "a", 1) == 2 + i
    cluster.stop_all()
