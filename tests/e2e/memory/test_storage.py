"""This suite tests that a node with a storage backend holds more data than fits in memory, and survives backend errors.

The plugin tests/abi/fixtures/moody.c is the backend that fails on demand.
"""
import contextlib
import itertools
import os
import random
import time

import pytest
from compare_redis import TYPES, Comparison

from kit import valkey
from kit.cluster import Cluster, lead
from kit.durable import Durable, ask_all, save
from kit.loomctl import ctl
from kit.modes import cache_mode, in_memory, on, replicated, with_a_wal
from kit.small_disk import MIB, SmallDisk
from kit.tier import BACKENDS, MEMORY, Moody, fill, on_disk, present, value
from kit.until import until
from kit.wire import Refused, command

pytestmark = pytest.mark.races


def warnings(node):
    return str(node.http("/health")[1])


def holds_ten_times(scene, backend, policy):
    node, keys = scene.node(**on_disk(scene.directory / policy, backend, eviction__policy=policy)), range(10500)
    with node.wire() as wire:
        fill(wire, keys)
        assert len(present(wire, random.sample(keys, len(keys)))) == len(keys)
        assert wire.info()["evicted_keys"] == 0
        n_locked = wire.info()["storage_locked_reads"]  # A value may move to disk between the check and its command.
        assert n_locked < len(keys) // 100, n_locked
        until(lambda: wire.info()["used_memory_dataset"] <= MEMORY, "the limit to hold")
        assert wire.info()["storage_writes"] <= len(keys), "what was read has been written again"
    node.stop()


@pytest.mark.slow
@pytest.mark.timeout(120)
def test_ten_times_its_memory(scene):
    for backend, policy in zip(BACKENDS * 2, ("s3fifo", "none")):
        holds_ten_times(scene, backend, policy)


def test_only_readers_touch_the_disk(scene):
    with scene.node(**Moody(scene).options).wire() as wire:
        fill(wire, range(3000))
        assert ask_all(wire, [("EXISTS", 0), ("STRLEN", 1), ("TYPE", 2), ("EXPIRE", 3, 99), ("TTL", 4), ("DEL", 5),
                              ("SET", 6, "v"), ("SETNX", 7, "v"), ("MSET", 8, "v", 9, "v")]
                       ) == [1, 4000, "string", 1, -1, 1, "OK", 0, "OK"]
        assert wire.info()["storage_reads"] == 0
        assert wire.ask("SET", 10, "v", "GET") == value(10)
        assert wire.ask("MGET", 11, 12) == [value(11), value(12)]
        assert ask_all(wire, [("MULTI",), ("APPEND", 13, "x"), ("RENAME", 14, "to"), ("EXEC",)])[-1] == [4001, "OK"]
        assert wire.ask("EVAL", "return redis.call('GET', KEYS[1])", 1, 15) == value(15)
        assert ask_all(wire, [("SELECT", 1), ("MULTI",), ("SELECT", 0), ("GET", 17), ("EXEC",)])[-1][1] == value(17)
        assert wire.info()["storage_locked_reads"] == 0
        assert wire.ask("EVAL", "return redis.call('GET', '16')", 0) == value(16)
        assert wire.info()["storage_locked_reads"] > 0
        assert wire.ask("GET", 3) == value(3) and 0 < wire.ask("TTL", 3) <= 99


@pytest.mark.slow
@pytest.mark.timeout(180)
def test_every_type_as_valkey(scene):
    """A list fills the memory, so that every other value moves to the storage backend as soon as possible."""
    node, peer = scene.node(**Moody(scene, eviction__policy="none", storage__max_memory=0).options), valkey.start(scene)
    with node.wire() as wire:
        ask_all(wire, [("SELECT", 9)] + [("RPUSH", "ballast", bytes(MIB))] * 30)
        wire.ask("CONFIG", "SET", "maxmemory", wire.info()["used_memory_dataset"] + 3 * MIB // 2)
        for seed in range(40, 100):  # On a faster machine, fewer values move to the backend before their next command.
            for name in TYPES:
                with Comparison(node.port, peer, name, seed) as comparison:
                    comparison.both([["FLUSHDB"]])
                    for drawn in (comparison.words.command() for _ in range(400)):
                        comparison.both(drawn if isinstance(drawn, tuple) else [drawn])
                    comparison.compare_contents()
            if wire.info()["storage_reads"] > 200:
                return
        raise AssertionError("the values stay in memory")


def allocated_bytes(directory):
    """Returns the disk space of the directory's files. The node may delete a file after it has been listed."""
    n_blocks = 0
    for file in directory.iterdir():
        with contextlib.suppress(FileNotFoundError):
            n_blocks += file.stat().st_blocks
    return n_blocks * 512


def test_full_backend_drops_the_oldest(scene):
    directory = scene.directory / "values"
    with scene.node(**on_disk(directory, storage__max_stored="16MiB", eviction__policy="fifo")).wire() as wire:
        fill(wire, range(9000))
        assert allocated_bytes(directory) <= 16 * MIB
        assert wire.ask("EXISTS", *range(3000)) == 0 and wire.ask("EXISTS", *range(7000, 9000)) == 2000
        assert len(present(wire, range(9000))) > 2000


@pytest.mark.slow
def test_full_backend_refuses_without_eviction(scene):
    with scene.node(**Moody(scene, storage__max_stored="8MiB", eviction__policy="none").options).wire() as wire:
        said = ask_all(wire, [("SET", i, value(i)) for i in range(4000)])
        kept = [i for i in range(4000) if said[i] == "OK"]
        assert 2500 < len(kept) < 3200 and said[-1].startswith("OOM"), (len(kept), said[-1])
        assert present(wire, range(4000)) == kept
        assert wire.info()["used_memory_dataset"] < 1.5 * MEMORY, "reads have filled the memory"
        wire.ask("DEL", *range(1500))
        until(lambda: wire.ask("SET", "more", value(0)) == "OK", "room")


@pytest.mark.slow
def test_full_disk(scene):
    disk = SmallDisk(scene)
    disk.fill(leave=12 * MIB)
    node = scene.node(**on_disk(disk.at / "values", storage__save_within=0))
    with node.wire() as wire:
        fill(wire, range(8000))
        node.wait_log("(the backend is full): values stay in memory")
        until(lambda: wire.info()["storage_capacity"] < 32 * MIB or fill(wire, range(7000, 8000)), "a smaller capacity")
        assert len(present(wire, range(8000))) > 1000


@pytest.mark.long
def test_an_empty_node_reports_a_full_disk_until_it_has_space(scene):
    disk = SmallDisk(scene)
    node = scene.node(**on_disk(disk.at / "values", storage__save_within=0))
    with node.wire() as wire:
        disk.fill(leave=0)
        fill(wire, range(3000))
        until(lambda: wire.info()["storage_failing"] == 1, "the failure")
        assert wire.ask("FLUSHALL") == "OK"
        for _ in range(3):
            until(lambda: follows_a_pause(wire), "a probe")
        assert wire.info()["storage_failing"] == 1
        disk.clear()
        until(lambda: wire.info()["storage_failing"] == 0, "the failure to end")


def follows_a_pause(wire):
    """Waits for the next write error, and returns true if it came too late to be a retry of a demotion."""
    began, n_errors = time.monotonic(), wire.info()["storage_write_errors"]
    until(lambda: wire.info()["storage_write_errors"] > n_errors, "a write error")
    return time.monotonic() - began > 2


@pytest.mark.slow
@on(in_memory, with_a_wal)
def test_an_idle_node_probes_a_full_disk_without_evicting(start, scene):
    disk = SmallDisk(scene)
    wire = start(**on_disk(disk.at / "values", storage__save_within=0)).wire()
    fill(wire, range(5000))
    present(wire, random.sample(range(5000), 5000))  # Evicting the coldest keys now frees no file.
    disk.fill(leave=0)
    more = (range(i, i + 10) for i in itertools.count(5000, 10))
    until(lambda: fill(wire, next(more)) or wire.info()["storage_failing"], "the failure")
    assert wire.ask("CONFIG", "SET", "maxmemory", 16 * MEMORY) == "OK"
    until(lambda: follows_a_pause(wire), "a probe")
    n_keys = wire.ask("DBSIZE")
    assert wire.info()["storage_failing"] == 1
    disk.clear()
    until(lambda: wire.info()["storage_failing"] == 0, "the failure to end")
    assert wire.ask("DBSIZE") == n_keys > 1000


@pytest.mark.slow
def test_a_probe_needs_a_new_block_even_if_the_values_are_small(scene):
    disk = SmallDisk(scene)
    wire = scene.node(**on_disk(disk.at / "values", storage__save_within=0)).wire()
    more = (range(i, i + 500) for i in itertools.count(0, 500))
    until(lambda: fill(wire, next(more), 300) or wire.info()["storage_writes"] > 1000, "values on the disk")
    disk.fill(leave=0)
    until(lambda: fill(wire, next(more), 300) or wire.info()["storage_failing"], "the failure")
    assert wire.ask("CONFIG", "SET", "maxmemory", 16 * MEMORY) == "OK"
    until(lambda: follows_a_pause(wire), "a probe")
    assert wire.info()["storage_failing"] == 1


@pytest.mark.slow
@on(in_memory, cache_mode, long=[replicated])
def test_a_failure_ends_on_an_empty_node(start, scene, mode):
    moody = Moody(scene)
    wire = start(**moody.options).wire()
    moody.become("put_fails")
    fill(wire, range(1500 * mode.n_nodes))
    until(lambda: wire.info()["storage_failing"] == 1, "the failure")
    assert wire.ask("FLUSHALL") == "OK"
    moody.calm()
    until(lambda: wire.info()["storage_failing"] == 0, "the failure to end")


@pytest.mark.slow
def test_writes_that_fail_or_hang(scene):
    moody = Moody(scene, storage__timeout="200ms")
    node = scene.node(**moody.options)
    for mood, words in (("put_fails", "cannot store more values"), ("put_hangs", "is not responding")):
        with node.wire() as wire:
            wire.ask("FLUSHALL")
            fill(wire, range(2000))
            # All keys exist, unless a busy machine made the backend time out.
            stored = [i for i in range(500) if wire.ask("EXISTS", i)]
            moody.become(mood)
            fill(wire, range(2000, 5000))
            assert words in warnings(node) and node.metrics()["loomcache_storage_failing"] == 1
            assert wire.info()["used_memory_dataset"] < 1.5 * MEMORY
            assert stored and present(wire, range(500)) == stored, len(stored)
            moody.calm()
            until(lambda: fill(wire, range(5000, 5200)) or words not in warnings(node), "the backend to work again")


def test_slow_read_holds_up_one_client(scene):
    moody = Moody(scene, storage__timeout="2s")
    node = scene.node(**moody.options, server__threads=1, storage__partitions=1)
    with node.wire() as wire, node.wire() as other:
        fill(wire, range(2000))
        moody.become("get_hangs")
        wire.send(command("GET", 0) + command("ECHO", "next"))
        until(lambda: other.info()["blocked_clients"] == 1, "the client to wait")
        assert ask_all(other, [("SET", "hot", "v"), ("GET", "hot")]) == ["OK", b"v"]
        assert wire.reply().startswith("IOERR storage backend moody timed out") and wire.reply() == b"next"
        until(lambda: "is not responding" in warnings(node), "the warning")
        wire.send(command("GET", 1))
        moody.calm()
        assert wire.reply() == value(1)


def test_cached_value_needs_no_reader_thread(scene):
    moody = Moody(scene)
    with scene.node(**moody.options).wire() as wire:
        fill(wire, range(2000))
        wire.ask("CONFIG", "SET", "maxmemory", 2 * MEMORY)
        moody.become("only_cached")  # get() hangs.
        assert wire.ask("MGET", 0, 1) == [value(0), value(1)] and wire.info()["storage_reads"] >= 2
        moody.become("cache_lies")
        assert wire.ask("GET", 2) == value(2) and wire.info()["storage_read_errors"] == 0


def test_pipeline_behind_a_transaction_is_fetched_ahead(scene):
    moody = Moody(scene, storage__timeout="60s")
    node = scene.node(**moody.options)
    with node.wire() as wire, node.wire() as other:
        fill(wire, [0], 70000)  # Only a reader thread fetches a value of this size.
        fill(wire, range(1, 3000))
        wire.ask("CONFIG", "SET", "maxmemory", 2 * MEMORY)
        moody.become("only_cached")
        wire.send(b"".join(command("MULTI") + command("GET", i) + command("EXEC") for i in range(10)))
        until(lambda: other.info()["blocked_clients"] == 1 and other.info()["storage_reads"] >= 5,
              "the later values to be read while the first EXEC waits")
        moody.calm()
        assert [wire.reply() for _ in range(30)][2::3] == [[value(i, 4000 if i else 70000)] for i in range(10)]


def test_direct_reads(scene):
    with scene.node(**on_disk(scene.directory / "values", storage_DOT_file__direct="true")).wire() as wire:
        fill(wire, range(2000))
        assert len(present(wire, range(2000))) == 2000 and wire.info()["storage_reads"] > 500


def test_unreadable_value_is_a_miss(scene):
    moody = Moody(scene)
    node = scene.node(**moody.options)
    with node.wire() as wire:
        fill(wire, range(2000))
        for i, mood in enumerate(("get_fails", "get_lies")):
            moody.become(mood)
            assert wire.ask("GET", i) is None and wire.ask("EXISTS", i) == 0
        assert wire.info()["storage_read_errors"] >= 2 and "failed to read a value" in warnings(node)


@pytest.mark.slow
def test_recovery_does_not_outrun_a_slow_backend(scene):
    """In a container, the values that pile up in memory would end the recovery."""
    moody = Moody(scene)
    life = Durable(scene, **moody.options)
    with life.start().wire() as wire:
        assert [wire.ask("SET", i, value(i, MIB)) for i in range(20)] == ["OK"] * 20
    moody.become("put_is_slow")
    with life.restart().wire() as wire:
        assert wire.info()["used_memory"] < 2 * MEMORY
        assert present(wire, range(20), MIB) == list(range(20))


def test_unreadable_value_under_a_log(scene):
    moody = Moody(scene)
    life = Durable(scene, **moody.options)
    with life.start().wire() as wire:
        fill(wire, range(2000))
        moody.become("get_fails")
        said = ask_all(wire, [("SET", "a", "v"), ("APPEND", 0, "x"), ("GET", 1),
                              ("MULTI",), ("APPEND", 2, "x"), ("EXEC",)])
        assert [str(one).split()[0] for one in said] == ["OK", "IOERR", "IOERR", "OK", "QUEUED", "EXECABORT"], said
        assert save(wire) == "OK"  # The WAL has the values.
        moody.calm()
        assert present(wire, range(2000)) == list(range(2000))
        moody.become("get_lies")
        # A script reads values under its lock. A failed read is an error of the script, and nothing is logged.
        assert "IOERR" in wire.ask("EVAL", "return redis.call('RENAME', '0', 'to')", 0)
    moody.calm()
    with life.restart().wire() as wire:
        assert wire.ask("MGET", 0, "to") == [value(0), None]


def test_large_reads_hold_no_lock(scene):
    """The test reads a value larger than many partitions' memory, and more keys than the fetch queue can hold."""
    with scene.node(**Moody(scene, storage__max_memory="16MiB").options).wire() as wire:
        large, keys = value(0, 2 * MIB), range(1, 7001)
        assert wire.ask("SET", "large", large) == "OK"
        fill(wire, keys, 100)
        fill(wire, range(10000, 10300), 64000)
        assert wire.ask("GET", "large") == large and wire.info()["storage_reads"] > 0
        assert wire.info()["storage_locked_reads"] == 0
        assert wire.ask("MGET", *keys) == [value(i, 100) for i in keys]
        # A fetched value is not pinned, so it may leave memory again just before the command takes its lock.
        n_reads, n_locked = wire.info()["storage_reads"], wire.info()["storage_locked_reads"]
        assert n_reads > 5000 and n_locked < 10, (n_reads, n_locked)


def warm_start(scene, backend):
    life = Durable(scene, **on_disk(scene.directory / backend, backend, storage__compress="lz4"),
                   server__persistence_enabled="false")
    with life.start().wire() as wire:
        ask_all(wire, [("SET", "packed", "z" * 9000), ("HSET", "hash", "field", "v" * 60)])
        fill(wire, range(2500))
        ask_all(wire, [("DEL", 0), ("SET", 1, "new"), ("PEXPIREAT", 2, 2**42), ("SET", "empty", ""), ("SWAPDB", 0, 3)])
        digest = wire.ask("DEBUG", "DIGEST")
    for _ in range(2):
        life.stop()
        with life.start().wire() as wire:
            assert wire.ask("DEBUG", "DIGEST") == digest
            assert ask_all(wire, [("SELECT", 3), ("DBSIZE",), ("GET", 0), ("GET", 1), ("PEXPIRETIME", 2),
                                  ("STRLEN", "packed")]) == ["OK", 2502, None, b"new", 2**42, 9000]
    with life.node.wire() as wire:
        ask_all(wire, [("SELECT", 3), ("SET", 3, "overwritten")])
    with life.restart().wire() as wire:
        assert ask_all(wire, [("SELECT", 3), ("DBSIZE",), ("SELECT", 0), ("DBSIZE",)])[1::2] == [0, 0], "stale values"
        fill(wire, range(10))
    life.stop()
    with life.start().wire() as wire:
        assert len(present(wire, range(10))) == 10


@pytest.mark.slow
@pytest.mark.timeout(120)
def test_warm_start(scene):
    for backend in BACKENDS:
        warm_start(scene, backend)


@pytest.mark.slow
@pytest.mark.timeout(120)
def test_under_a_log(scene):
    """The node recovers from a snapshot and from a WAL that are each larger than its memory."""
    life = Durable(scene, persistence__sync="never", **on_disk(scene.directory / "values", BACKENDS[-1]))
    with life.start().wire() as wire:
        fill(wire, range(4000))
        assert wire.ask("SAVE") == "OK"
        fill(wire, range(4000, 8000))
        assert set(ask_all(wire, [("SETRANGE", i, 0, value(i)[:9]) for i in range(0, 8000, 9)])) == {4000}
        assert wire.info()["storage_locked_reads"] < 100
    with life.restart().wire() as wire:
        assert wire.info()["used_memory_dataset"] < 2 * MEMORY and wire.info()["evicted_keys"] == 0
        assert len(present(wire, range(8000))) == 8000


@pytest.mark.slow
@pytest.mark.timeout(120)
def test_members_fetch_before_an_edit(scene):
    """The leader fetches the values of forwarded writes, and a follower fetches the values that an entry edits."""
    cluster = Cluster(scene, persistence__sync="never", eviction__policy="fifo")
    for i in range(3):
        cluster.start(i, **on_disk(scene.directory / f"values-{i}"))
    cluster.ready().calm()
    leader = [cluster.name(i) for i in range(3)].index(cluster.status(0)["leaders"][0])
    with cluster.nodes[(leader + 1) % 3].wire() as wire:
        fill(wire, range(2500))
        for i in range(0, 2500, 25):
            assert wire.ask("SETRANGE", i, 0, "edited") == 4000
    for node in cluster.nodes:
        with node.wire() as wire:
            assert wire.ask("GETRANGE", 2475, 0, 5) == b"edited"
            assert wire.info()["storage_locked_reads"] < wire.info()["storage_reads"] / 2


def damage(directory, values):
    """Changes one byte of each of these values in the files of the backend."""
    n_found = 0
    for path in directory.iterdir():
        with open(path, "r+b") as file:
            content = file.read()
            for each in values:
                if (at := content.find(each)) >= 0:
                    n_found += os.pwrite(file.fileno(), bytes([content[at] ^ 1]), at)
    assert n_found == len(values)


def offload_all(wire):
    """With the policy fifo, these keys push all earlier values to the backend."""
    fill(wire, range(10_000, 11_500))
    until(lambda: wire.info()["used_memory_dataset"] <= MEMORY, "values to move to disk")


def test_a_snapshot_rebuilds_damaged_values(scene):
    """Each value has another history in the previous snapshot and the WAL."""
    life = Durable(scene, **on_disk(scene.directory / "values", eviction__policy="fifo", storage__compress="lz4"),
                   persistence__sync="never", cluster__groups=2)
    zeros, fields = bytes(2000), [value(-i, 60) for i in range(4)]
    expected = {0: value(0), 1: value(1) + b"x", "moved": value(2) + b"y", 3: bytes(9) + value(3), 4: value(4),
                "packed": value(5) + zeros, "packed later": value(6) + zeros, "swapped": value(7)}
    with life.start().wire() as wire:
        fill(wire, range(3))
        ask_all(wire, [("SET", 3, "old"), ("SET", "packed", expected["packed"]), ("HSET", "hash", *fields[:2]),
                       ("SET", "swapped", "other"), ("SELECT", 1), ("SET", "swapped", value(7)), ("SELECT", 0)])
        assert save(wire) == "OK"
        ask_all(wire, [("APPEND", 1, "x"), ("RENAME", 2, "via"), ("APPEND", "via", "y"), ("RENAME", "via", "moved"),
                       ("DEL", 3, "swapped"), ("SETRANGE", 3, 9, value(3)), ("HSET", "hash", *fields[2:]),
                       ("SET", "packed later", expected["packed later"]), ("SWAPDB", 1, 2), ("SELECT", 2),
                       ("MOVE", "swapped", 0), ("SET", 4, "old"), ("FLUSHDB",), ("APPEND", 4, value(4)),
                       ("MOVE", 4, 0), ("SELECT", 0)])
        offload_all(wire)
        damage(scene.directory / "values", [fields[1], *(value(i)[100:200] for i in range(8))])
        assert save(wire) == "OK"
        assert "unreadable values rebuilt: 9 values" in life.node.log()
        assert wire.ask("MGET", *expected) == [*expected.values()] and wire.ask("HGETALL", "hash") == fields
    with life.restart().wire() as wire:
        assert wire.ask("MGET", *expected) == [*expected.values()] and wire.ask("HGETALL", "hash") == fields


def test_a_failed_read_starts_the_repair(scene):
    life = Durable(scene, **on_disk(scene.directory / "values", eviction__policy="fifo"), persistence__sync="never",
                   snapshot__entries=10_000)
    with life.start().wire() as wire:
        fill(wire, [0])
        offload_all(wire)
        damage(scene.directory / "values", [value(0)])
        assert wire.ask("GET", 0).startswith("IOERR")
        until(lambda: wire.ask("GET", 0) == value(0), "the repair")


def test_a_corrupt_value_fails_the_whole_command(scene):
    life = Durable(scene, **on_disk(scene.directory / "values", eviction__policy="fifo"), persistence__sync="never")
    with life.start().wire() as wire:
        assert wire.ask("SET", "unlucky", value(0)) == "OK" and save(wire) == "OK"
        offload_all(wire)
        damage(scene.directory / "values", [value(0)])
        assert wire.ask("SET", "lucky", 1) == "OK"
        assert wire.ask("EVAL", "return redis.pcall('MGET', 'lucky', 'unlucky', 'lucky')", 0)[:5] == "IOERR"
        assert wire.ask("MGET", "lucky", "unlucky", "lucky")[:5] == "IOERR"


@pytest.mark.parametrize("groups", [1, 4])
def test_an_unreadable_value_fails_the_whole_command_at_every_node(scene, groups):
    moody = Moody(scene)
    cluster = Cluster(scene, persistence__sync="never", cluster__groups=groups, **moody.options).start_all().calm()
    with cluster.nodes[0].wire() as wire:
        assert wire.ask("SET", "{a}cold", value(-1)) == "OK"
        fill(wire, range(3000))
        assert wire.ask("MSET", "{a}hot", 1, "{b}hot", 2) == "OK"
    for node in cluster.nodes:
        with node.wire() as wire:
            until(lambda wire=wire: wire.info()["storage_values"] > 1900, "values to move to disk")
    moody.become("get_fails")
    for node in cluster.nodes:
        with node.wire() as wire:
            for hot in ("{a}hot", "{b}hot"):
                assert wire.ask("MGET", hot, "{a}cold", hot)[:5] == "IOERR"
            assert wire.ask("MGET", "{a}hot", "{b}hot") == [b"1", b"2"]


def test_a_value_without_an_intact_copy_is_named(scene):
    life = Durable(scene, **on_disk(scene.directory / "values", eviction__policy="fifo"), persistence__sync="never")
    with life.start().wire() as wire:
        assert wire.ask("SET", "unlucky", value(0)) == "OK" and save(wire) == "OK"
        offload_all(wire)
        damage(scene.directory / "values", [value(0)])
        next(life.directory.glob("*.snap")).write_bytes(b"")
        assert isinstance(save(wire), Refused)
        assert "unreadable value blocks snapshots: database 0, key 'unlucky'" in life.node.log()
        assert wire.ask("DEL", "unlucky") == 1 and save(wire) == "OK"


EDITS = [("APPEND", 0, "x"), ("RENAME", 1, "{1}to"), ("APPEND", "{1}to", "x"), ("COPY", 2, "{2}to"), ("DEL", 2),
         ("HSET", "hash", "new", 1)]
EDITED = {0: value(0) + b"x", 1: None, "{1}to": value(1) + b"x", 2: None, "{2}to": value(2)}


def start_with_damage(scene, damaged, **options):
    """Returns a cluster in which some followers have damaged copies of the first values, which were then edited."""
    cluster = Cluster(scene, persistence__sync="never", eviction__policy="fifo", **options)
    for i in range(3):
        cluster.start(i, **on_disk(scene.directory / f"values-{i}") if i in damaged else {})
    cluster.ready().calm()
    with cluster.nodes[0].wire() as wire:
        assert wire.ask("HSET", "hash", *[value(-i, 60) for i in range(4)]) == 2
        fill(wire, range(2000))
        for i in damaged:
            with cluster.nodes[i].wire() as other:
                assert other.ask("DBSIZE") == 2001
                until(lambda other=other: other.info()["storage_values"] > 900, "values to move to disk")
            damage(scene.directory / f"values-{i}", [value(-1, 60), *map(value, range(40))])
        for group in range(len(cluster.status(0)["leaders"])):
            until(lambda group=group: wire.ask("LOOM.CLUSTER", "TRANSFER", group, cluster.name(0))
                  and cluster.status(0)["leaders"][group] == cluster.name(0), "the intact node to lead")
        assert not any(isinstance(said, Refused) for said in ask_all(wire, EDITS))
    return cluster


def has_edits(node):
    """Returns true if the node serves all edited values. Until then it may fail to, but must not answer wrongly."""
    with node.wire() as wire:
        said = ask_all(wire, [(name, key) for key in EDITED for name in ("GET", "STRLEN")] + [("HLEN", "hash")])
    right = [each for edited in EDITED.values() for each in (edited, len(edited or b""))] + [3]
    assert all(isinstance(one, Refused) or one == each for one, each in zip(said, right)), said
    return said == right


@pytest.mark.slow
@pytest.mark.timeout(120)
def test_a_follower_replaces_damaged_values(scene):
    """Both groups are damaged, and the snapshot that completes the repair of one needs the values of the other."""
    cluster = start_with_damage(scene, [2], cluster__groups=2)
    node = cluster.nodes[2]
    until(lambda: has_edits(node) and node.metrics()["loomcache_check_reinstalls_total"] == 2, "the repair", 60)
    with node.wire() as wire:
        assert len(present(wire, range(3, 2000))) == 1997


@pytest.mark.slow
@pytest.mark.timeout(120)
def test_read_errors_start_the_repair_of_a_member(scene):
    moody, cluster = Moody(scene), Cluster(scene, persistence__sync="never")
    for i in range(3):
        cluster.start(i, **moody.options if i == 2 else {})
    cluster.ready().calm()
    node = cluster.nodes[2]
    with node.wire() as wire:
        fill(wire, range(2000))
        until(lambda: wire.info()["storage_values"] > 900, "values to move to disk")
        moody.become("get_fails")
        assert isinstance(save(wire), Refused) and "unreadable value blocks snapshots" in node.log()
        until(lambda: "quarantined" in node.log(), "the member to be outvoted")
        moody.calm()
        until(lambda: node.metrics()["loomcache_check_reinstalls_total"] == 1, "the repair", 60)
        assert len(present(wire, range(2000))) == 2000


@pytest.mark.timeout(120)
@pytest.mark.parametrize("is_brief", [pytest.param(True, id="brief", marks=pytest.mark.slow),
                                      pytest.param(False, id="lasting", marks=pytest.mark.long)])
def test_read_errors_on_all_members_leave_no_dispute(scene, is_brief):
    moody = Moody(scene)
    cluster = Cluster(scene, persistence__sync="never", **moody.options).start_all().calm()
    wires = [node.wire() for node in cluster.nodes]
    fill(wires[0], range(2000))
    until(lambda: all(wire.info()["storage_values"] > 900 for wire in wires), "values to move to disk")
    moody.become("get_fails")
    assert wires[0].ask("GET", 0).startswith("IOERR")
    until(lambda: all(wire.info()["storage_read_errors"] > 900 for wire in wires), "a scrub")
    until(lambda: is_brief or all("disputed" in node.log() for node in cluster.nodes), "a dispute", 30)
    moody.calm()
    until(lambda: all(node.metrics()["loomcache_check_scrubs_total"] for node in cluster.nodes), "an agreement", 30)
    assert not any(("disputed" if is_brief else "quarantined") in node.log() for node in cluster.nodes)
    assert len(present(wires[0], range(2000))) == 2000


@pytest.mark.slow
@pytest.mark.timeout(120)
def test_damaged_copies_do_not_outvote_the_intact_copy(scene):
    cluster = start_with_damage(scene, [1, 2], server__transaction_max="1MiB")
    until(lambda: cluster.nodes[0].metrics()["loomcache_check_divergences_total"] > 0, "a scrub")
    assert "quarantined" not in cluster.nodes[0].log()
    assert [has_edits(node) for node in cluster.nodes] == [True, False, False]
    lead(cluster, 2)
    with cluster.nodes[2].wire() as wire:
        script = "redis.call('del', 0) redis.call('set', '{1}to', 1) redis.call('setrange', 'large', 2e6, 'x')"
        assert "rolled back" in wire.ask("EVAL", script, 0) and not has_edits(cluster.nodes[2])
        assert wire.ask("SET", "{2}to", value(2)) == "OK" and wire.ask("GET", "{2}to") == value(2)
    lead(cluster, 0)
    cluster.stop(1)
    cluster.start(1, **on_disk(scene.directory / "values-1"))
    cluster.ready()
    until(lambda: cluster.nodes[2].metrics()["loomcache_check_reinstalls_total"] == 1, "the repair", 60)
    until(lambda: all(map(has_edits, cluster.nodes)), "every node to serve the values")


@pytest.mark.slow
@pytest.mark.elections("2s")
@pytest.mark.timeout(180)
def test_cluster(scene):
    """Each member keeps different values in memory, and one keeps all. One member is installed from a snapshot."""
    cluster = Cluster(scene, persistence__sync="never", persistence__retain=0,
                      eviction__policy="none")
    own = [on_disk(scene.directory / "values-0"), on_disk(scene.directory / "values-1", BACKENDS[-1]), {}]
    for i in range(3):
        cluster.start(i, **own[i])
    cluster.ready().calm()
    with cluster.nodes[2].wire() as wire:
        fill(wire, range(2500))
        cluster.stop(0)
        cluster.ready()
        assert set(ask_all(wire, [("SETRANGE", i, 0, value(i)[:9]) for i in range(0, 2500, 5)])) == {4000}
        for first in (2500, 3000):
            fill(wire, range(first, first + 500))
            for node in cluster.nodes[1:]:
                with node.wire() as other:
                    assert other.ask("SAVE") == "OK"
    cluster.stop_all()  # A restarted leader has no log entries from before its snapshot.
    for i in range(3):
        cluster.start(i, **own[i])
    cluster.ready()
    cluster.nodes[0].wait_log("snapshot installed: group")
    ctl(cluster.nodes[2], "cluster", "scrub")
    for node in cluster.nodes:
        with node.wire() as wire:
            assert len(present(wire, range(3500))) == 3500
        until(lambda node=node: node.metrics()["loomcache_check_scrubs_total"] > 0, "a scrub")
        assert node.metrics()["loomcache_check_divergences_total"] == 0
