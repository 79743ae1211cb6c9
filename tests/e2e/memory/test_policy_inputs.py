"""This suite tests that an eviction policy is notified of every change of size, and of the reads on every node."""
import random

import pytest

from kit.cluster import Cluster, three
from kit.durable import Durable, ask_all
from kit.plugins import scales, scales_metric
from kit.tier import fill, on_disk, present
from kit.until import until
from kit.wire import Wire

# ---- sizes -----------------------------------------------------------------------------------------------------------


def resizing_command(rng):
    key, other, text = f"k{rng.randrange(4)}", f"k{rng.randrange(4)}", rng.randbytes(rng.choice((3, 90, 3000, 40_000)))
    return rng.choice((
        ("SET", f"s{key}", text), ("SET", f"s{key}", text, "EX", 9000), ("APPEND", f"s{key}", text),
        ("SETRANGE", f"s{key}", 500, text), ("RPUSH", f"l{key}", text, text), ("LPOP", f"l{key}"),
        ("LMOVE", f"l{key}", f"l{other}", "LEFT", "RIGHT"), ("HSET", f"h{key}", other, text),
        ("HDEL", f"h{key}", other), ("HEXPIRE", f"h{key}", 9000, "FIELDS", 1, other), ("SADD", f"e{key}", text),
        ("SUNIONSTORE", f"e{key}", f"e{other}"), ("ZADD", f"z{key}", 1, text), ("XADD", f"x{key}", "*", "f", text),
        *((name, kind + key, *more) for kind in "sl" for name, *more in (
            ("EXPIRE", 9000), ("PERSIST",), ("COPY", kind + other, "REPLACE"), ("RENAME", kind + other), ("DEL",)))))


def check_total(node, wire, only_expiring=False):
    keys = [key for key in wire.ask("KEYS", "*") if not only_expiring or wire.ask("TTL", key) > 0]
    assert scales_metric(node, "bytes") == sum(ask_all(wire, [("MEMORY", "USAGE", key) for key in keys]))


def resize_randomly(node, only_expiring=False):
    rng, wire = random.Random(1), node.wire(limit_s=60)
    for _ in range(8):
        for _ in range(60):
            wire.ask(*resizing_command(rng))
        check_total(node, wire, only_expiring)


def test_the_sum_of_the_sizes_is_exact(scene):
    resize_randomly(scene.node(**scales("v1.0")))
    resize_randomly(scene.node(**{**scales("v1.0"), "eviction__policy": "volatile-scales"}), only_expiring=True)


def test_the_sum_of_the_sizes_is_exact_after_loading_a_snapshot(scene):
    durable = Durable(scene, persistence__sync="never", **scales("v1.0"))
    node = durable.start()
    resize_randomly(node)
    wire = node.wire(limit_s=60)
    assert wire.ask("RPUSH", "long", *[random.randbytes(1000) for _ in range(3000)]) == 3000
    assert wire.ask("SAVE") == "OK"
    node = durable.restart()
    check_total(node, node.wire(limit_s=60))


def test_the_sum_of_the_sizes_ends_at_zero_with_tiered_storage(scene):
    node = scene.node(**scales("v1.0"), **on_disk(scene.directory / "values", storage__max_memory="1MiB"))
    with node.wire(limit_s=60) as wire:
        fill(wire, range(600))
        for _ in range(2):
            assert len(present(wire, range(600))) == 600
        assert set(ask_all(wire, [("EXPIRE", i, 9000) for i in range(600)])) == {1}
        assert wire.ask("DEL", *range(600)) == 600
    assert scales_metric(node, "bytes") == 0


def test_gdsf_evicts_a_list_that_has_grown(scene):
    node = scene.node(eviction__policy="gdsf", storage__max_items=10, storage__partitions=1)
    with node.wire() as wire:
        assert wire.ask("RPUSH", "list", *["x" * 100] * 100) == 100
        assert set(ask_all(wire, [("SET", i, "x" * 30_000) for i in range(9)])) == {"OK"}
        assert wire.ask("RPUSH", "list", *["x" * 1000] * 1000) == 1100
        assert wire.ask("SET", "new", "v") == "OK"
        assert wire.ask("EXISTS", "list") == 0 and wire.ask("DBSIZE") == 10


# ---- reads -----------------------------------------------------------------------------------------------------------

CAPACITY = {"storage__max_items": 1000, "storage__partitions": 2}
LOOP = [i % 1200 for i in range(12_000)]
SKEWED = [int(20_000 ** rng.random()) for rng in [random.Random(1)] for _ in range(12_000)]


def miss_ratio(reader, writer, trace, name, pacer):
    """Replays a trace as a look-aside cache is used, in batches of distinct keys.

    No write waits for the follower that serves READONLY reads, so it could sleep through much of the trace without
    applying or reporting anything. `pacer` is an ordinary connection to the reader's node, on which a read waits for
    that node to catch up. TYPE is not an access.
    """
    n_reads = n_misses = 0
    for at in range(0, len(trace), 20):
        keys = list(dict.fromkeys(f"{name}{i}" for i in trace[at:at + 20]))
        values = ask_all(reader, [("GET", key) for key in keys])
        missed = [key for key, value in zip(keys, values) if value is None]
        assert set(ask_all(writer, [("SET", key, "v") for key in missed])) <= {"OK"}
        assert pacer.ask("TYPE", "absent") == "none"
        n_reads, n_misses = n_reads + len(keys), n_misses + len(missed)
    assert writer.ask("FLUSHALL") == "OK"
    return n_misses / n_reads


@pytest.mark.slow
@pytest.mark.elections("2s")
def test_the_miss_ratio_is_that_of_one_node(scene):
    """Without reports, the loop misses always. Each route has new nodes, because the policy's window adapts."""
    def ratios_of(reader, writer, pacer):
        return [miss_ratio(reader, writer, trace, name, pacer) for name, trace in (("loop", LOOP), ("skewed", SKEWED))]

    alone = scene.node(**CAPACITY).wire(limit_s=60)
    expected = ratios_of(alone, alone, alone)
    for mode in "READWRITE", "READONLY":
        (scene.directory / mode).mkdir()
        cluster, (leader, follower, _) = three(scene, directory=scene.directory / mode, persistence__sync="never",
                                               **CAPACITY)
        assert mode == "READWRITE" or follower.ask(mode) == "OK"
        with Wire(follower.socket.getpeername()[1], limit_s=60) as pacer:
            ratios = ratios_of(follower, leader if mode == "READONLY" else follower, pacer)
        print(mode, ratios, expected)
        assert all(ratio < one + .03 for ratio, one in zip(ratios, expected)), (mode, ratios, expected)
        cluster.stop_all()


@pytest.mark.elections("2s")
def test_readonly_hits_keep_a_key(scene):
    cluster, (leader, stale, _) = three(scene, eviction__policy="lru", storage__max_items=100, storage__partitions=1)
    assert ask_all(leader, [("SELECT", 3), ("HSET", "hot", "f", 1), ("SET", "peeked", 1)]) == ["OK", 1, "OK"]
    assert ask_all(stale, [("SELECT", 3), ("READONLY",)]) == ["OK", "OK"]
    for batch in range(40):
        assert set(ask_all(leader, [("SET", f"{batch}.{i}", 1) for i in range(4)])) == {"OK"}
        until(lambda batch=batch: stale.ask("EXISTS", f"{batch}.3") == 1, "the follower applies the writes")
        assert stale.ask("HGET", "hot", "f") == b"1" and stale.ask("TTL", "peeked") < 0
    assert leader.ask("EXISTS", "hot") == 1 and leader.ask("EXISTS", "peeked") == 0
    cluster.stop_all()


@pytest.mark.slow
@pytest.mark.elections("2s")
def test_each_miss_reaches_the_leader_of_its_group_once(scene):
    cluster = Cluster(scene, cluster__groups=4, **scales("v1.0"))
    nodes = cluster.start_all().calm().nodes
    leaders = cluster.status(0)["leaders"]
    slots = ask_all(nodes[0].wire(), [("CLUSTER", "KEYSLOT", i) for i in range(20)])
    # Each number causes ten misses. TYPE is not an access.
    n_led = [10 * sum(leaders[slot // 4096] == cluster.name(i) for slot in slots) for i in range(3)]
    reads = [read for i in range(20) for read in (
        ("GET", i), ("HGET", i, "f"), ("LRANGE", i, 0, 1), ("ZSCORE", i, "m"), ("SCARD", i), ("XLEN", i), ("TYPE", i),
        ("MGET", f"{{{i}}}a", f"{{{i}}}b"), ("SUNION", f"{{{i}}}a", f"{{{i}}}b"))]

    def misses(others):
        return [scales_metric(nodes[i], "misses_total") for i in others]

    for mode in "READWRITE", "READONLY":
        for reader in range(3):
            others, wire = [i for i in range(3) if i != reader], nodes[reader].wire(limit_s=60)
            expected = [n + n_led[i] for n, i in zip(misses(others), others)]
            assert mode == "READWRITE" or wire.ask(mode) == "OK"
            for read in reads:
                wire.ask(*read)
            until(lambda others=others, expected=expected: misses(others) == expected,
                  f"the leaders to count the {mode} misses of {cluster.name(reader)}")
    cluster.stop_all()
