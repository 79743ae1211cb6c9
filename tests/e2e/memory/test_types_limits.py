"""This suite tests the data types at the memory limits.

It uses each eviction policy, and commands that store far more data than their arguments contain.
"""
import struct

import pytest

from kit import where
from kit.cluster import Cluster
from kit.durable import Durable, ask_all
from kit.modes import at_the_leader, in_memory, on, with_a_wal, with_a_wal_in_groups
from kit.until import until
from kit.wire import Refused

LIMIT = 4 << 20
# Transactions of 30 to 60 MB and the copies of their log records do not fit in the default limit of such a small node.
LARGE_PROCESS = {"server__process_memory_max": "1GiB"}
ADDS = {"hash": lambda key, i, text: ("HSET", key, i, text), "list": lambda key, i, text: ("RPUSH", key, text),
        "set": lambda key, i, text: ("SADD", key, f"{i}{text}"),
        "zset": lambda key, i, text: ("ZADD", key, i, f"{i}{text}"),
        "stream": lambda key, i, text: ("XADD", key, "*", "f", text)}
LENGTHS = {"hash": "HLEN", "list": "LLEN", "set": "SCARD", "zset": "ZCARD", "stream": "XLEN"}


def is_oom(said):
    return isinstance(said, Refused) and said.startswith("OOM")


def fill_beyond_the_limit(wire, name, evicts):
    """Writes packed values and trees beyond the limit. Refused writes change nothing, and remaining values are intact.
    """
    wire.ask("CONFIG", "RESETSTAT")
    writes = [(f"{name}{key}", i) for key in range(500) for i in range(1 if key % 2 else 8)]
    said = ask_all(wire, [ADDS[name](key, i, "x" * 900) for key, i in writes])
    assert all(is_oom(one) for one in said if isinstance(one, Refused))
    assert any(map(is_oom, said)) != evicts and (wire.info()["evicted_keys"] > 0) == evicts
    until(lambda: wire.info()["used_memory_dataset"] <= (1 << 20) * 1.1, "the limit to hold")
    taken = {}
    for (key, _), one in zip(writes, said):
        taken[key] = taken.get(key, 0) + (not is_oom(one))
    lengths = ask_all(wire, [(LENGTHS[name], key) for key in taken])
    assert any(lengths) and all(n <= most if evicts else n == most for n, most in zip(lengths, taken.values()))
    wire.ask("FLUSHALL")


@pytest.mark.slow
@on(in_memory, with_a_wal)
def test_each_type_under_each_policy(scene, start):
    policies = sorted(path.stem.partition("_")[2] for path in (where.build() / "plugins").glob("eviction_*.so"))
    assert "none" in policies and len(policies) >= 5, policies
    for policy in policies:
        node = start(eviction__policy=policy, storage__max_memory="1MiB", storage__partitions=2,
                     persistence__sync="never")
        with node.wire(limit_s=60) as wire:
            for name in ADDS:
                fill_beyond_the_limit(wire, name, policy != "none")
        node.stop()


def sealed(body):
    crc, body = 0, body + struct.pack("<H", 9)
    table = list(range(256))
    for _ in range(8):
        table = [n >> 1 ^ (0x95AC9329AC4BC9B5 if n & 1 else 0) for n in table]
    for byte in body:
        crc = table[(crc ^ byte) & 255] ^ crc >> 8
    return body + struct.pack("<Q", crc)


def inflating_list(n_elements):
    """Returns a DUMP payload of a list whose elements each expand from 3,002 bytes of LZF to 264,001 bytes."""
    packed = b"\x00x" + b"\xe0\xff\x00" * 1000
    element = b"\xc3\x80" + struct.pack(">I", len(packed)) + b"\x80" + struct.pack(">I", 264001) + packed
    return sealed(b"\x01\x80" + struct.pack(">I", n_elements) + element * n_elements)


@on(in_memory, with_a_wal, at_the_leader)
def test_nothing_is_built_beyond_the_limit(scene, start):
    with start(storage__max_memory=LIMIT).wire(limit_s=60) as wire:
        wire.ask("SET", "bystander", "x" * 100000)
        assert wire.ask("RESTORE", "small", 0, inflating_list(2)) == "OK" and wire.ask("LLEN", "small") == 2
        large = ("RESTORE", "small", 10000, inflating_list(40))
        assert is_oom(wire.ask(*large, "REPLACE"))
        said = ask_all(wire, [("MULTI",), ("DEL", "small"), large, ("EXEC",)])[3]
        assert is_oom(said) or is_oom(said[1])
        wire.ask("RPUSH", "names", *["stander"] * 100)
        assert is_oom(wire.ask("SORT", "names", "BY", "nosort", "GET", "by*", "STORE", "sorted"))
        assert wire.ask("SORT", "names", "BY", "nosort", "LIMIT", 0, 2, "GET", "by*", "STORE", "sorted") == 2
        assert wire.ask("EXISTS", "bystander") == 1 and wire.info()["evicted_keys"] == 0


@pytest.mark.slow
@pytest.mark.defaults("snapshot.entries")
@on(in_memory, with_a_wal, with_a_wal_in_groups, at_the_leader)
def test_what_is_filled_and_multiplied_at_once_is_bounded(scene, start):
    """A dry run cannot estimate the memory of these commands, because their source is still empty."""
    members = [f"{k:01000}" for k in range(300)]
    node = start(storage__max_memory=LIMIT, **LARGE_PROCESS)
    with node.wire(limit_s=60) as wire:
        for fill, build in ((("SADD", "from", *members), lambda to: ("SUNIONSTORE", to, "from")),
                            (("SADD", "from", *members), lambda to: ("ZUNIONSTORE", to, 1, "from")),
                            (("RPUSH", "from", *members), lambda to: ("SORT", "from", "STORE", to)),
                            (("SET", "from", "".join(members)), lambda to: ("BITOP", "NOT", to, "from")),
                            (("SET", "from", "".join(members)), lambda to: ("COPY", "from", to))):
            wire.ask("FLUSHALL")
            targets = [f"to{i}" for i in range(100)]
            said = ask_all(wire, [("MULTI",), fill, *map(build, targets), ("EXISTS", *targets), ("EXEC",)])[-1]
            assert isinstance(said, list) and not any(map(is_oom, said[1:-1])), (build("to"), said)
            until(lambda: wire.info()["used_memory_dataset"] <= LIMIT, "the excess to be evicted")
            assert not is_oom(wire.ask(*build("again")))


@pytest.mark.slow
def test_replay_builds_what_was_built_whatever_the_limit_is_now(scene):
    node = Durable(scene, storage__max_memory=LIMIT, **LARGE_PROCESS)
    with node.start().wire(limit_s=60) as wire:
        said = ask_all(wire, [("MULTI",), ("SADD", "from", *(f"{k:01000}" for k in range(300))),
                              *(("SUNIONSTORE", f"to{i}", "from") for i in range(100)), ("EXEC",)])
        assert said[-1] == [300] * 101
        until(lambda: wire.info()["used_memory_dataset"] <= LIMIT, "the excess to be evicted")
        keys = sorted(wire.ask("KEYS", "*"))
    node.kill()
    with node.start(storage__max_memory=LIMIT * 100).wire() as wire:
        assert 0 < len(keys) < 100 and sorted(wire.ask("KEYS", "*")) == keys


@on(in_memory, with_a_wal)
def test_without_eviction_the_limits_hold(scene, start):
    with start(eviction__policy="none", storage__max_memory=LIMIT, storage__max_items=6,
               storage__partitions=1).wire(limit_s=60) as wire:
        for i in range(0, 1500, 100):
            wire.ask("SADD", "large", *(f"{k:01000}" for k in range(i, i + 100)))
        assert wire.ask("SUNIONSTORE", "second", "large") == 1500
        for words in (("SUNIONSTORE", "third", "large"), ("ZUNIONSTORE", "third", 1, "large")):
            assert is_oom(wire.ask(*words)), words
        assert wire.ask("SINTERSTORE", "third", "large", "absent") == 0 and wire.info()["used_memory_dataset"] <= LIMIT
        ask_all(wire, [("SADD", "set", *range(20)), ("RPUSH", "list", *range(20))])
        for i in range(10):
            ask_all(wire, [("SMOVE", "set", f"set{i}", i), ("LMOVE", "list", f"list{i}", "LEFT", "LEFT")])
        assert wire.ask("DBSIZE") == 6


@pytest.mark.elections
def test_what_is_forwarded_is_measured_too(scene):
    cluster = Cluster(scene, storage__max_memory=LIMIT).start_all().calm()
    with cluster.nodes[0].wire() as wire:
        assert wire.ask("SET", "big", "x" * 100000) == "OK" and wire.ask("RPUSH", "names", *["g"] * 100) == 100
    for node in cluster.nodes:
        with node.wire() as wire:
            assert is_oom(wire.ask("SORT", "names", "BY", "nosort", "GET", "bi*", "STORE", "sorted"))
    cluster.stop_all()


@pytest.mark.parametrize("large", (10, 9000))
def test_a_mass_removal_refunds_exactly_what_was_charged(scene, large):
    """Whole subtrees are refunded at once. A refund that was too large made the size negative."""
    wire, sizes = scene.node().wire(), []
    elements = ["x" * (10 if i % 100 else large) for i in range(30_000)]
    for _ in range(4):
        n = wire.ask("RPUSH", "list", *elements) - 1
        replies = ask_all(wire, [("MULTI",), ("LPOP", "list", n), ("EXEC",)])[-1]
        assert not is_oom(replies) and len(replies[0]) == n
        sizes.append(wire.ask("MEMORY", "USAGE", "list"))
    assert all(0 < size < 8192 for size in sizes), sizes


def test_a_shared_node_is_refunded_exactly(scene):
    wire = scene.node().wire()
    assert wire.ask("RPUSH", "list", *["x" * 10] * 600) == 600
    cycle = [("COPY", "list", "copy", "REPLACE"), ("LSET", "list", 0, "y" * 10), ("MEMORY", "USAGE", "list")]
    assert len(set(ask_all(wire, cycle * 10)[2::3])) == 1
