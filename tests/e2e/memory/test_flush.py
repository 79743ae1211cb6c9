"""This suite tests when the memory of flushed keys is freed."""
import os
import re

import pytest

from kit.modes import at_the_leader, in_memory, on, with_a_wal
from kit.until import until
from kit.wire import command

VALUE = b"x" * 2000


def unfreed(info):
    return int(re.search(rb"lazyfree_pending_objects:(\d+)", info)[1])


@on(in_memory, with_a_wal, slow=(at_the_leader,))
def test_a_full_node_is_refilled_at_once(start):
    wire = start(storage__max_memory="4MiB", eviction__policy="none").wire()
    refill = [("SET", i, VALUE) for i in range(1400)]
    for words in ("FLUSHALL", "ASYNC"), ("FLUSHDB", "ASYNC"), ("FLUSHALL", "ASYNC"), ("FLUSHDB",):
        wire.send(b"".join(command(*each) for each in (words, *refill)))
        assert {wire.reply() for _ in range(len(refill) + 1)} == {"OK"} and wire.ask("DBSIZE") == len(refill)
    assert wire.ask("FLUSHALL", "ASYNC") == "OK" and wire.ask("DBSIZE") == 0
    until(lambda: unfreed(wire.ask("INFO", "memory")) == 0, "the keys to be freed in the background")


@on(in_memory, with_a_wal, slow=(at_the_leader,))
def test_a_synchronous_flush_has_freed_its_keys(start):
    wire = start().wire()
    wire.ask("EVAL", "for i = 1, 20000 do redis.call('set', i, i) end", 0)
    assert wire.ask("DBSIZE") == 20000
    assert wire.ask("FLUSHALL") == "OK" and unfreed(wire.ask("INFO", "memory")) == 0


def test_fields_expire_after_their_flush_was_rolled_back(scene):
    wire = scene.node(server__transaction_max="1MiB").wire()
    for key in "flushed", "restored":
        assert wire.ask("FLUSHDB", "ASYNC") == "OK" and wire.ask("HSET", key, *range(2000)) == 1000
        assert wire.ask("HPEXPIRE", key, 100, "FIELDS", 1, 0) == [1]
    script = """redis.call('flushall') redis.call('hset', 'restored', unpack(ARGV))
                redis.call('setrange', 'large', 2e6, 'x')"""
    assert "rolled back" in wire.ask("EVAL", script, 0, *range(2000))
    until(lambda: b"expired_fields:0" not in wire.ask("INFO", "everything"), "the field to be removed")
    until(lambda: wire.ask("HLEN", "restored") == 999, "the other fields to remain")


@pytest.mark.slow
@on(with_a_wal)
def test_a_snapshot_does_not_keep_the_tier_full(start, tmp_path):
    wire = start(storage__backend="file", storage_DOT_file__dir=tmp_path, storage__max_memory="8MiB",
                 storage__max_stored="64MiB", storage__timeout="60s", eviction__policy="none", snapshot__rate="1MiB",
                 persistence__sync="never").wire()
    value = os.urandom(10_000)

    def fill():
        for first in range(0, 4000, 20):
            wire.send(b"".join(command("SET", i, value) for i in range(first, first + 20)))
            assert {wire.reply() for _ in range(20)} == {"OK"}

    fill()
    wire.ask("BGSAVE")
    until(lambda: b"storage_reads:0" not in wire.ask("INFO", "everything"), "the snapshot to read the tier")
    assert wire.ask("FLUSHALL", "ASYNC") == "OK"
    fill()


@pytest.mark.timing
@pytest.mark.parametrize("name", ["FLUSHALL", "FLUSHDB"])
@on(in_memory, with_a_wal)
def test_five_million_keys_are_flushed_within_five_milliseconds(start, name):
    wire = start(storage__max_memory="1GiB", persistence__sync="never").wire(limit_s=60)
    for first in range(0, 5_000_000, 100_000):
        wire.ask("EVAL", "for i = ARGV[1] + 1, ARGV[1] + 1e5 do redis.call('set', i, i) end", 0, first)
    assert wire.ask("DBSIZE") == 5_000_000 and wire.ask("CONFIG", "RESETSTAT") == "OK"
    assert wire.ask(name, "ASYNC") == "OK" and wire.ask("DBSIZE") == 0
    until(lambda: unfreed(wire.ask("INFO", "memory")) == 0, "the keys to be freed in the background", 60)
    assert int(re.search(rb"cmdstat_flush\w+:calls=1,usec=(\d+)", wire.ask("INFO", "commandstats"))[1]) < 5000


def test_applications_may_set_lazy_freeing(scene):
    wire = scene.node().wire()
    before = wire.ask("CONFIG", "GET", "lazyfree-*")
    assert len(before) == 10
    for name in before[::2]:
        assert [wire.ask("CONFIG", "SET", name, value) for value in ("yes", "no")] == ["OK", "OK"]
    assert wire.ask("CONFIG", "GET", "lazyfree-*") == before
