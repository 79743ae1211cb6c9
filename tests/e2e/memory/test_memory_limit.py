"""This suite tests a node at its memory limit: large values, commands that change nothing, and usage above the limit.
"""
import time

import pytest

from kit import pressure, where
from kit.modes import at_the_leader, in_memory, on, with_a_wal, with_a_wal_in_groups
from kit.until import until
from kit.wire import command

MIB = 1 << 20
LIMIT = 4 * MIB
B = "{a}b"  # This key is in the same partition as "a", which is the harder case.


def write(wire, n, *rest, prefix="k"):
    one = command("SET", prefix + "#" * 8, *rest).replace(b"#" * 8, b"%08d")
    for first in range(0, n, 500):
        wire.send(b"".join(one % i for i in range(first, first + 500)))
        for _ in range(500):
            wire.line()


def within_limit(wire, limit=LIMIT):
    until(lambda: wire.info()["used_memory_dataset"] <= limit, "the limit to hold")


def fill(wire):
    write(wire, 4500, "v" * 1000)
    within_limit(wire)


@on(in_memory, with_a_wal, with_a_wal_in_groups, slow=[at_the_leader])
def test_large_values_are_kept_or_refused(start):
    """This test uses the lfu policy, for which a new entry is the preferred victim."""
    part = b"x" * (MIB - 100)
    with start(storage__max_memory=LIMIT, eviction__policy="lfu").wire() as wire:
        wire.ask("SET", "a", part * 2)
        dumped = wire.ask("DUMP", "a")
        for commands, n_parts in (([("SET", "a", part * 3)], [3, 0]),
                                  ([("SET", "a", part), ("APPEND", "a", part)], [2, 0]),
                                  ([("SETRANGE", "a", 2 * len(part) - 1, "x")], [2, 0]),
                                  ([("SETBIT", "a", 16 * len(part) - 1, 1)], [2, 0]),
                                  ([("RESTORE", "a", 0, dumped)], [2, 0]),
                                  ([("SET", "a", part), ("COPY", "a", B)], [1, 1]),
                                  ([("SET", "a", part), ("BITOP", "NOT", B, "a")], [1, 1]),
                                  ([("MSET", "a", part, B, part * 2)], [1, 2]),
                                  ([("MULTI",), ("SET", "a", part * 2), ("SET", "{a}c", 1), ("EXEC",)], [2, 0])):
            wire.ask("DEL", "a", B)
            fill(wire)
            said = [wire.ask(*words) for words in commands]
            within_limit(wire)
            assert [wire.ask("STRLEN", key) / len(part) for key in ("a", B)] == n_parts, (commands[-1][0], said)
            assert wire.ask("DBSIZE") > 500, "no more was evicted than it needs"
        for words in (("SET", B, part * 5), ("APPEND", "a", part * 2), ("COPY", "a", B),
                      ("SETRANGE", B, 60_000_000, "x"), ("MSET", B, part * 3, "{a}c", part * 3)):
            said = str(wire.ask(*words))
            assert said.startswith("OOM") and "Split it" in said, (words[0], said)
        assert wire.ask("STRLEN", "a") == 2 * len(part) and wire.ask("DBSIZE") > 500


def change_nothing(wire):
    large = b"x" * MIB
    for words, said in ((("SET", "k", large, "NX"), "None"), (("SET", "absent", large, "XX"), "None"),
                        (("SET", "k", large * 3, "IFEQ", "other"), "None"), (("SETNX", "k", large), "0"),
                        (("MSETNX", "{k}2", large, "k", large), "0"), (("COPY", "{k}2", "k"), "0"),
                        (("RESTORE", "k", 0, large), "BUSYKEY"), (("RESTORE", "absent", 0, large), "ERR DUMP"),
                        (("SET", "k", large, "EX", 0), "ERR invalid"), (("SET", "k", large, "?"), "ERR syntax"),
                        (("SETRANGE", "absent", 60_000_000, ""), "0"), (("INCR", "k"), "ERR value"),
                        (("SETRANGE", "k", 4294967295, "aaa"), "ERR string exceeds maximum"),
                        (("SETBIT", "k", 80_000_000, 2), "ERR bit"), (("SET", "k", "w"), "OK"),
                        (("MULTI",), "OK"), (("SETNX", "k", large), "QUEUED"), (("EXEC",), "[0]"),
                        (("WATCH", "k"), "OK"), (("SET", "k", "v"), "OK"),
                        (("MULTI",), "OK"), (("SET", "k", large), "QUEUED"), (("EXEC",), "None")):
        got = str(wire.ask(*words))
        assert got.startswith(said), (words[:2], got)


@on(in_memory, with_a_wal, at_the_leader)
def test_what_changes_nothing_evicts_nothing(start):
    with start(storage__max_memory=LIMIT, eviction__policy="lru").wire() as wire:
        fill(wire)
        wire.ask("SET", "k", "v")
        within_limit(wire)
        n_keys = wire.ask("DBSIZE")
        change_nothing(wire)
        assert wire.ask("DBSIZE") > n_keys - 100, "a megabyte is 1000 keys; the last debts of the filling are few"


@on(in_memory, with_a_wal)
def test_what_changes_nothing_is_not_refused(start):
    with start(storage__max_memory=LIMIT, eviction__policy="none").wire() as wire:
        wire.ask("SET", "k", "v")
        write(wire, 4500, "v" * 1000)
        change_nothing(wire)
        wire.send(command("DEL", "k") + command("SET", "k", b"x" * MIB, "NX"))
        assert wire.reply() == 1 and wire.reply().startswith("OOM"), "it does change something, behind the DEL"


@on(in_memory, with_a_wal, with_a_wal_in_groups, slow=[at_the_leader])
def test_debts_are_paid_while_idle(start):
    """An idle node catches up on expiry and eviction. A fixed amount per tick would take minutes at this interval."""
    with start(storage__expire_interval="500ms").wire() as wire:
        write(wire, 30_000, "v")
        write(wire, 30_000, "v", "PX", 300, prefix="e")
        until(lambda: wire.ask("DBSIZE") == 30_000, "keys to expire")
        assert wire.ask("CONFIG", "SET", "storage.max_items", 1000) == "OK"
        until(lambda: wire.ask("DBSIZE") <= 1000, "keys to be evicted")


@pytest.mark.timing
@on(in_memory, with_a_wal, at_the_leader)
def test_expiry_keeps_up(start):
    """At 50,000 expiring keys per second, the node never holds more than two seconds' worth."""
    with start(persistence__segment_size="64MiB").wire() as wire:
        for second in range(20):
            began = time.monotonic()
            write(wire, 50_000, "v" * 50, "PX", 1000, prefix=f"{second}:")
            assert wire.ask("DBSIZE") <= 110_000, second
            time.sleep(max(0, began + 1 - time.monotonic()))


@pytest.mark.parametrize("policy", ["wtinylfu", "lirs", *(pytest.param(name, marks=pytest.mark.long)
                                                          for name in ("s3fifo", "arc", "twoq", "gdsf"))])
def test_the_tables_shrink_with_a_lowered_limit(scene, policy):
    wire = scene.node(storage__max_memory="8MiB", eviction__policy=policy).wire(limit_s=60)
    script = "for i = ARGV[1], ARGV[1] + 999 do redis.call('GET', i) redis.call('SET', i, 1) end"
    for first in range(0, 300_000, 1000):
        assert wire.ask("EVAL", script, 0, first) is None
    assert wire.ask("CONFIG", "SET", "maxmemory", "1mb") == "OK"
    until(lambda: int(wire.ask("INFO", "memory").split(b"used_memory:")[1].split()[0]) <= 1 << 20, "the evictions")
    assert wire.ask("DBSIZE") > 7000


@pytest.mark.long
@pytest.mark.needs_wal
def test_a_growing_reply_stays_within_the_process_limit(scene):
    """The node recomputes its available memory periodically, and so also while it copies a large buffer."""
    node = with_a_wal.start(scene, storage__max_memory=64 * MIB, persistence__sync="never")
    wire, greedy = node.wire(), [node.wire(limit_s=200) for _ in range(4)]
    pressure.fill(wire, "key", 20_000, 34 * MIB)
    for one in greedy:
        one.send(command("MULTI") + command("ZADD", "z", 1, "x" * 25_000) + command("ZRANDMEMBER", "z", -16_000)
                 + command("EXEC") + command("QUIT"))
    assert all(one.is_closed(200) for one in greedy)
    with open(f"/proc/{node.process.pid}/status", encoding="ascii") as status:
        peak_bytes = int(status.read().split("VmHWM:")[1].split()[0]) * 1024
    assert where.sanitized() or peak_bytes < wire.info()["process_memory_max"] - 8 * MIB  # The reserve stays free.
