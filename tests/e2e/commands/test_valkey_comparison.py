"""This suite tests that random commands for every data type get the same replies as from Valkey (compare_redis.py)."""
import random

import pytest
from compare_redis import TYPES, Comparison

from kit import valkey
from kit.cluster import Cluster
from kit.durable import Durable, ask_all
from kit.until import until
from kit.wire import Wire

pytestmark = [pytest.mark.slow, pytest.mark.defaults("snapshot.entries")]


def in_memory(scene, n, seed):
    node, peer = scene.node(), valkey.start(scene)
    for name in TYPES:
        for resp in (2, 3):
            with Comparison(node.port, peer, name, seed + resp, resp) as comparison:
                comparison.run(n)


def durable(scene, n, seed):
    """Compares a persistent node with Valkey, and checks its data after recovery from the WAL and from a snapshot."""
    life, peer = Durable(scene, persistence__sync="never"), valkey.start(scene)
    life.start()
    for name in TYPES:
        with Comparison(life.node.port, peer, name, seed, 3) as comparison:
            comparison.run(n)
            for _ in ("log", "snapshot"):
                life.stop()
                comparison.go_on_at(life.start().port)
                comparison.compare_contents()
                assert comparison.ours.ask("SAVE") == b"+OK\r\n"


def clustered(scene, n, seed):
    """Compares a follower, which forwards commands, with Valkey, and checks that all three nodes have the same data."""
    cluster = Cluster(scene, persistence__sync="never")
    leader, peer = cluster.start_all().calm().status(0)["leaders"][0], valkey.start(scene)
    follower = next(node for i, node in enumerate(cluster.nodes) if cluster.name(i) != leader)

    def digest(node):
        with node.wire() as wire:
            return wire.ask("DEBUG", "DIGEST")
    for i, name in enumerate(TYPES):
        with Comparison(follower.port, peer, name, seed, 2 + i % 2) as comparison:
            comparison.run(n)
            until(lambda: len({digest(node) for node in cluster.nodes}) == 1, f"equal replicas of {name}")


@pytest.mark.timeout(180)
def test_volatile(scene):
    in_memory(scene, 1000, 0)


@pytest.mark.timeout(180)
def test_durable(scene):
    durable(scene, 500, 10)


@pytest.mark.timeout(180)
def test_clustered(scene):
    clustered(scene, 500, 20)


# The long test runs each of the nine generators, with 2.7 million commands in total.


@pytest.mark.long
@pytest.mark.timeout(1800)
def test_volatile_at_length(scene):
    in_memory(scene, 80_000, random.randrange(10**6))


@pytest.mark.long
@pytest.mark.timeout(1800)
def test_durable_at_length(scene):
    durable(scene, 80_000, random.randrange(10**6))


@pytest.mark.long
@pytest.mark.timeout(1800)
def test_clustered_at_length(scene):
    clustered(scene, 60_000, random.randrange(10**6))


@pytest.mark.long
@pytest.mark.timeout(600)
@pytest.mark.parametrize("name", ["redis_8.strings", "redis_8.streams"])
def test_commands_of_redis_8(scene, name):
    """Compares the commands that Valkey lacks with Redis, in memory and through a follower."""
    peer, cluster = valkey.start(scene, program=valkey.recent("redis")), Cluster(scene, persistence__sync="never")
    leader = cluster.start_all().calm().status(0)["leaders"][0]
    follower = next(node for i, node in enumerate(cluster.nodes) if cluster.name(i) != leader)
    for node, resp, n in (scene.node(), 2, 10_000), (follower, 3, 3000):
        with Comparison(node.port, peer, name, random.randrange(10**6), resp) as comparison:
            comparison.run(n)
    until(lambda: len({node.wire().ask("DEBUG", "DIGEST") for node in cluster.nodes}) == 1, "equal replicas")


def test_approximate_trimming_keeps_the_same_entries(scene):
    """The number of entries that `MAXLEN ~` keeps depends on the sizes of the fields and on the IDs."""
    rng, commands, ms = random.Random(1), [], 0

    def word(longest):
        number = rng.choice((1, -1)) * (2 ** rng.randrange(65) - rng.randrange(2))
        return rng.choice((number, f"0{number}", "x" * rng.randrange(longest)))

    for longest in 1, 20, 70, 140, 1500:
        for i in range(1000):
            ms += rng.choice((1, 200, 40_000))
            fields = [part for name in rng.choice(("ab", "ab", "abc", "7")) for part in (name, word(longest))]
            commands += [("XADD", "s", "MAXLEN", "~", 10, f"{ms}-{rng.randrange(300)}", *fields), ("XLEN", "s")]
            if i % 300 == 299:
                commands += [("XTRIM", "s", "MINID", "~", ms), ("XTRIM", "s", "MAXLEN", 3)]
        commands += [("XADD", "s", f"{ms}-300", "large", "x" * 5000), ("XDEL", "s", f"{ms}-300"), ("DEL", "s")]
    ours, theirs = scene.node().wire(), Wire(valkey.start(scene))
    assert ask_all(ours, commands) == ask_all(theirs, commands)
