"""These tests run nodes with few addresses: under `ulimit -v` or -d, and with the 39 bits of some arm64 kernels."""
import os
import pathlib
import re
import shutil

import pytest

from kit import launcher, where
from kit.cluster import Cluster
from kit.durable import Durable, ask_all, save
from kit.refusal import EXIT_CONFIG, assert_message
from kit.wire import Refused

MIB, GIB = 1 << 20, 1 << 30
BEYOND = "memory limit exceeds the reserved address space"
LMDB = {"storage__backend": "lmdb", "storage_DOT_lmdb__dir": "values"}
MACHINE_BYTES = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGESIZE")
GROWING_SCRIPT = "local t = {} for i = 1, ARGV[1] do t[i] = string.rep('x', 1000 + i % 9000) .. i end return #t"


@pytest.fixture(autouse=True)
def without_sanitizers():
    if where.sanitized():
        pytest.skip("a sanitizer reserves terabytes of addresses")


def limited(mib, resource="as"):
    return [shutil.which("prlimit"), f"--{resource}={mib * MIB}"]


def setting(wire, name):
    """Returns a size in bytes."""
    number, unit = re.fullmatch(r"(\d+)([KMGT]?)i?B?", wire.ask("CONFIG", "GET", name)[1].decode()).groups()
    return int(number) << 10 * " KMGT".index(unit or " ")


def mapped(node, field):
    return int(re.search(rf"{field}:\s*(\d+)", pathlib.Path(f"/proc/{node.process.pid}/status").read_text())[1]) << 10


def fill(wire, prefix, value_bytes, total_bytes):
    """Returns the set of replies."""
    value = b"v" * value_bytes
    return set(ask_all(wire, [("SET", f"{prefix}{i}", value) for i in range(total_bytes // value_bytes)]))


def test_the_reservation_follows_the_machine(scene):
    node = scene.node()
    with node.wire() as wire:
        assert wire.ask("EVAL", GROWING_SCRIPT, 0, 1000) == 1000
        assert mapped(node, "VmSize") < max(2 * MACHINE_BYTES, 32 * GIB) * 1.01 + GIB
        assert mapped(node, "VmData") < GIB / 2  # With vm.overcommit_memory = 2, the kernel charges all of it.
        assert wire.ask("CONFIG", "SET", "maxmemory", MACHINE_BYTES) == "OK"
        assert BEYOND in wire.ask("CONFIG", "SET", "storage.max_memory", "1000TiB")
        assert setting(wire, "maxmemory") == MACHINE_BYTES


def test_a_higher_limit_at_startup_reserves_more(scene):
    limit = max(2 * MACHINE_BYTES, 32 * GIB)
    with scene.node(storage__partitions=256).wire() as wire:
        assert "restart the node with at least this" in wire.ask("CONFIG", "SET", "maxmemory", limit)
    with scene.node(storage__partitions=256, storage__max_memory=limit).wire() as wire:
        assert wire.ask("SET", "a", 1) == "OK"


def test_the_partitions_follow_a_large_limit(scene):
    """Many configuration files of Redis have a limit that is never reached."""
    with scene.node(storage__max_memory="1TiB", server__threads=2).wire() as wire:
        assert wire.ask("SET", "a", 1) == "OK"


@pytest.mark.parametrize("mib", [1024, 2048, 8192, 1 << 19])  # The last is a space of 39 bits.
def test_the_default_limit_fits(scene, mib):
    with scene.node(prefix=limited(mib), server__threads=16).wire() as wire:
        assert 0 < setting(wire, "maxmemory") < setting(wire, "server.process_memory_max") <= mib * MIB / 4 + GIB
        assert setting(wire, "maxmemory") == GIB if mib > 16384 else setting(wire, "maxmemory") < mib * MIB / 4
        assert wire.ask("EVAL", "return redis.call('INCR', KEYS[1])", 1, "a") == 1


def test_the_default_limit_leaves_addresses_for_many_partitions(scene):
    """Cache mode has 64 partitions."""
    with scene.node(prefix=limited(1536), server__threads=2, storage__partitions=64).wire() as wire:
        assert 0 < setting(wire, "maxmemory") < 32 * MIB


def test_limits_beyond_the_addresses_are_refused(scene):
    with scene.node(prefix=limited(2048)).wire() as wire:
        before = setting(wire, "maxmemory")
        assert all(words in wire.ask("CONFIG", "SET", "maxmemory", "1gb") for words in (BEYOND, "ulimit -v"))
        for value in "1GiB", "0":
            assert "exceeds the address space" in wire.ask("CONFIG", "SET", "server.process_memory_max", value)
        assert setting(wire, "maxmemory") == before
        assert wire.ask("CONFIG", "SET", "maxmemory", 0) == "OK"
        assert 0 < setting(wire, "server.process_memory_max") < 512 * MIB
        assert wire.ask("CONFIG", "SET", "database.1.max_memory", "200MiB") == "OK"
        assert BEYOND in wire.ask("CONFIG", "SET", "database.2.max_memory", "200MiB")


@pytest.mark.parametrize(("mib", "options", "words"), [
    (2048, {"storage__max_memory": "1GiB"}, ["max_memory = 1GiB", BEYOND]),
    (2048, {"storage__max_memory": 0, "database_DOT_3__max_memory": "1GiB"}, ["[database.3]", BEYOND]),
    (2048, {"server__process_memory_max": "1GiB"}, ["process_memory_max = 1GiB", "ulimit -v"]),
    (1024, {"storage__partitions": 256}, [BEYOND, "ulimit -v"]),
    (400, {}, ["address space is too small", "400 MiB"]),
    (1024, {"server__threads": 64}, ["address space is too small", "server.threads"]),
    (8192, LMDB, ["address space is too small", "storage.max_stored"])])
def test_startup_refuses(scene, mib, options, words):
    assert_message(scene.node(wait=False, prefix=limited(mib), **options), EXIT_CONFIG, words)


@pytest.mark.needs_wal
def test_the_launcher_refuses(scene):
    assert BEYOND in launcher.refusal(scene, "--maxmemory", "1gb", prefix=limited(2048))


def test_lmdb_maps_its_capacity_beside_the_memory(scene):
    node = scene.node(prefix=limited(2048), storage__max_stored="1GiB", **LMDB)
    with node.wire() as wire:
        assert setting(wire, "server.process_memory_max") < 256 * MIB
        assert wire.ask("SET", "a", 1) == "OK"


@pytest.mark.slow
@pytest.mark.needs_wal
def test_one_member_refuses_for_the_cluster(scene):
    cluster = Cluster(scene, storage__max_memory=0)
    for i in range(3):
        cluster.start(i, prefix=limited(2048) if i == 2 else ())
    with cluster.ready().calm().nodes[0].wire() as wire:
        refusal = wire.ask("CONFIG", "SET", "database.1.max_memory", "1GiB")
        assert BEYOND in refusal and cluster.name(2) in refusal
        assert setting(wire, "database.1.max_memory") == 0
    cluster.stop_all()


@pytest.mark.slow
@pytest.mark.needs_wal
@pytest.mark.timeout(180)
@pytest.mark.parametrize(("mib", "resource"), [(768, "as"), (1024, "as"), (1024, "data"),
                                               pytest.param(3072, "as", marks=pytest.mark.long)])
def test_a_full_node_evicts_and_recovers(scene, mib, resource):
    """Each round fills the whole limit: one partition after another, all partitions, and then the heap."""
    durable = Durable(scene, prefix=limited(mib, resource), server__threads=4, persistence__segment_size="16MiB")
    durable.start()
    for prefix, value_bytes in ("{a}", 3000), ("{b}", 900), ("{c}", 9000), ("any", 5000), ("large", 100_000):
        with durable.node.wire() as wire:
            limit = setting(wire, "maxmemory")
            assert fill(wire, prefix, value_bytes, limit * 3 // 2) == {"OK"}
            assert prefix != "{a}" or limit / 2 < wire.ask("DBSIZE") * value_bytes < limit
            assert prefix != "any" or save(wire) == "OK"
    with durable.node.wire() as wire:
        keys = sorted(wire.ask("KEYS", "*"))
    with durable.restart().wire() as wire:
        assert sorted(wire.ask("KEYS", "*")) == keys


@pytest.mark.slow
@pytest.mark.parametrize("inline_max", ["auto", "16KiB"])
def test_values_of_all_sizes_fit_the_highest_limit(scene, inline_max):
    """Each size class takes addresses in each partition, however few values it has."""
    node = scene.node(prefix=limited(1024), server__threads=2, storage__inline_max=inline_max)
    with node.wire() as wire:
        mib = int(re.search(r"holds (\d+) MiB", wire.ask("CONFIG", "SET", "maxmemory", GIB))[1])
        assert wire.ask("CONFIG", "SET", "maxmemory", mib * MIB) == "OK"
        for first in range(0, mib * 400, 100):
            writes = [("SET", i, b"v" * (i * 7919 % 16000)) for i in range(first, first + 100)]
            assert set(ask_all(wire, writes)) == {"OK"}


@pytest.mark.slow
def test_a_node_without_a_limit_refuses_when_it_is_full(scene):
    node = scene.node(prefix=limited(1024), storage__max_memory=0)
    for prefix, value_bytes in ("{a}", 3000), ("large", 100_000), ("any", 1000):
        with node.wire() as wire:
            replies = fill(wire, prefix, value_bytes, 200 * MIB)
            assert {reply[:3] for reply in replies} == {"OK", "OOM"}
            assert wire.ask("DBSIZE") * value_bytes > 64 * MIB
            assert wire.ask("FLUSHALL", "SYNC") == "OK"


@pytest.mark.long
def test_scripts_leave_the_node_its_addresses(scene):
    node = scene.node(prefix=limited(1024), server__threads=8)
    wires = [node.wire() for _ in range(16)]
    for wire in wires:
        reply = wire.ask("EVAL", GROWING_SCRIPT, 0, 100_000)
        assert isinstance(reply, Refused) and reply.startswith("OOM")
        assert wire.ask("EVAL", GROWING_SCRIPT, 0, 3000) == 3000
        wire.close()
    assert mapped(node, "VmPeak") < 900 * MIB
