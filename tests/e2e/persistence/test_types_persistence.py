"""This suite tests that packed and large values of every data type are preserved.

The values are checked after a crash, after loading a snapshot that was taken while they changed, and on a cluster
member that receives a snapshot instead of the Raft log.
"""
import random

import pytest

from kit.cluster import Cluster
from kit.durable import Durable, ask_all
from kit.settle import settle
from kit.until import until
from kit.wire import Refused

SCRUBS = "loomcache_check_scrubs_total"


def changes(rng, n):
    """Yields n random writes. Keys 0 and 1 get most of them and become trees. Random picks must match on all nodes."""
    for _ in range(n):
        key, name = rng.choice((0, 0, 0, 1, rng.randrange(2, 60))), f"m{rng.randrange(5000)}"
        value = "v" * rng.choice((1, 8, 30, 30, 300, 5000 if rng.random() < .05 else 0))
        yield rng.choice((
            ("HSET", f"h{key}", name, value), ("HINCRBY", f"h{key}", "n", 3), ("RPUSH", f"l{key}", name, value),
            ("LPOP", f"l{key}"), ("SADD", f"s{key}", name, name + "x"), ("SPOP", f"s{key}"),
            ("ZADD", f"z{key}", rng.random(), name), ("XADD", f"x{key}", "*", name, value),
            ("COPY", f"{rng.choice('hlszx')}{key}", f"copy{key}", "REPLACE"), ("EXPIRE", f"h{key}", 100000),
            ("HSETEX", f"h{key}", "EX", 100000, "FIELDS", 1, name, value),
            ("HPEXPIRE", "h0", rng.choice((1, 10**8)), "FIELDS", 2, name, f"m{rng.randrange(5000)}")))


def change(node, rng, n):
    with node.wire(limit_s=60) as wire:
        assert not [said for said in ask_all(wire, list(changes(rng, n))) if isinstance(said, Refused)]
        # Expired fields count in the digest until they are removed, which happens in the order of their times.
        assert wire.ask("HSETEX", "h0", "PX", 2, "FIELDS", 1, "last", "v" * 10**6) == 1
        until(lambda: wire.ask("MEMORY", "USAGE", "h0", "SAMPLES", 0) < 10**6, "expired fields to be removed")


def digest(node):
    with node.wire() as wire:
        return wire.ask("DEBUG", "DIGEST")


@pytest.mark.timeout(180)
def test_over_a_crash(scene):
    durable, rng = Durable(scene), random.Random(1)
    node = durable.start()
    for snapshot in (False, True, True):
        change(node, rng, 4000)
        if snapshot:
            with node.wire() as wire:
                until(lambda: not isinstance(wire.ask("BGSAVE"), Refused), "a snapshot to begin")
                change(node, rng, 2000)
                settle(wire)
                assert b"rdb_last_bgsave_status:ok" in wire.ask("INFO", "persistence")
        before = digest(node)
        node = durable.restart()
        assert digest(node) == before
    with node.wire() as wire:
        assert [wire.ask("OBJECT", "ENCODING", key) for key in ("h0", "z0")] == [b"hashtable", b"skiplist"]


@pytest.mark.slow
@pytest.mark.elections("1s")
@pytest.mark.timeout(300)
def test_on_a_member_that_lags(scene):
    cluster = Cluster(scene, cluster__scrub_interval="1s")
    rng = random.Random(2)
    cluster.start_all().calm()
    away = next(i for i in range(3) if cluster.name(i) != cluster.status(0)["leaders"][0])
    others = [node for i, node in enumerate(cluster.nodes) if i != away]
    change(cluster.nodes[away], rng, 2000)
    cluster.kill(away)
    for node in others * 2:
        change(node, rng, 2000)
        for each in others:
            with each.wire() as wire:
                ask_all(wire, [("SET", "filler", "x" * 100000)] * 6)
                until(lambda wire=wire: wire.ask("SAVE") == "OK", "a snapshot")
    cluster.stop_all()  # A restarted leader has no log entries from before its snapshot.
    cluster.start_all()
    change(cluster.nodes[away], rng, 2000)
    until(lambda: len({digest(node) for node in cluster.nodes}) == 1, "equal data", 60)
    assert "installing snapshot: group" in cluster.nodes[away].log()
    for node in cluster.nodes:
        enough = node.metrics()[SCRUBS] + 2
        until(lambda node=node, enough=enough: node.metrics()[SCRUBS] >= enough, "two more scrubs", 60)
        assert node.metrics()["loomcache_check_divergences_total"] == 0
