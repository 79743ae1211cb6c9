"""This suite tests that a default cluster, which has one Raft group, behaves like a single server on every node."""
import hashlib

import pytest

from kit.cluster import three
from kit.durable import ask_all

pytestmark = [pytest.mark.elections("2s"), pytest.mark.races]


@pytest.mark.slow
def test_large_values(scene):
    cluster, wires = three(scene)
    for i, wire in enumerate(wires[:2]):
        value = hashlib.shake_128(bytes(i)).digest(3_000_000)
        many = {f"m{k}": value[k:k + 1000] for k in range(2500)}
        said = ask_all(wire, [("SET", "k", "old"), ("SET", "k", value, "GET"), ("APPEND", "k", "!"), ("MULTI",),
                              ("APPEND", "k", value), ("STRLEN", "k"), ("EXEC",),
                              ("MSET", *(word for pair in many.items() for word in pair))])
        assert said == ["OK", b"old", 3_000_001, "OK", "QUEUED", "QUEUED", [6_000_001] * 2, "OK"], said
        assert wire.ask("RESTORE", "copy", 0, wire.ask("DUMP", "k")) == "OK"
        for reader in wires:
            assert reader.ask("MGET", "copy", *many) == [value + b"!" + value, *many.values()]
        assert wire.ask("GETDEL", "copy") == value + b"!" + value
    for i in range(3):
        cluster.kill(i)
    for node in cluster.start_all().nodes:
        assert node.wire(limit_s=60).ask("GET", "k") == value + b"!" + value
    cluster.stop_all()


@pytest.mark.slow
def test_a_large_part_is_written_behind_a_small_value(scene):
    cluster, wires = three(scene)
    part = hashlib.shake_128(b"part").digest(3_000_000)
    ask_all(wires[1], [("SET", "a", "old", "EX", 1000), ("APPEND", "a", part), ("MSET", "b", "old", "c", "old"),
                       ("SETRANGE", "b", 5, part), ("SETRANGE", "c", 1, part), ("SETRANGE", "d", 2, part)])
    for wire in wires:
        assert wire.ask("MGET", *"abcd") == [head + part for head in (b"old", b"old\0\0", b"o", b"\0\0")]
        assert wire.ask("TTL", "a") > 0
    cluster.stop_all()


def test_what_is_read_at_a_follower_is_not_evicted(scene):
    cluster, (leader, follower, _) = three(scene, eviction__policy="lru", storage__max_items=100,
                                           storage__partitions=1)
    assert leader.ask("MSET", "hot", 1, "cold", 1) == "OK"
    for batch in range(20):
        assert set(ask_all(leader, [("SET", f"{batch}.{i}", 1) for i in range(10)])) == {"OK"}
        assert follower.ask("GET", "hot") == b"1", batch
    assert follower.ask("GET", "cold") is None
    cluster.stop_all()


@pytest.mark.slow
def test_a_large_value_meets_the_limit(scene):
    cluster, (_, follower, _) = three(scene, eviction__policy="none", storage__max_memory="8MiB")
    value = b"v" * 5_000_000
    assert follower.ask("SET", "a", value) == "OK"
    assert follower.ask("SET", "a", value, "NX") is None
    for too_much in value, value * 2:
        assert follower.ask("SET", "b", too_much).startswith("OOM")
    assert follower.ask("MGET", "a", "b") == [value, None]
    cluster.stop_all()


@pytest.mark.slow
def test_any_slots_and_databases_at_any_node(scene):
    cluster, wires = three(scene)
    steps = [("FLUSHALL", "OK"), ("SELECT 7", "OK"), ("MSETNX a 1 b 2", 1), ("RENAME a c", "OK"),
             ("COPY b d DB 8", 1), ("MOVE c 8", 1), ("SWAPDB 7 8", "OK"), ("OBJECT ENCODING c", b"int"),
             ("MEMORY USAGE absent", None), ("WATCH c d", "OK"), ("MULTI", "OK"), ("INCR c", "QUEUED"),
             ("OBJECT REFCOUNT d", "QUEUED"), ("SELECT 8", "QUEUED"), ("DBSIZE", "QUEUED"),
             ("EXEC", [2, 1, "OK", 1]), ("GET b", b"2")]
    for wire in wires:
        said = ask_all(wire, [line.split() for line, _ in steps])
        assert said == [answer for _, answer in steps], said
    for i in range(3):
        cluster.kill(i)
    for node in cluster.start_all().nodes:
        said = ask_all(node.wire(limit_s=60), [("DBSIZE",), ("SELECT", 7), ("MGET", "b", "c", "d")])
        assert said == [0, "OK", [None, b"2", b"2"]], said
    cluster.stop_all()
