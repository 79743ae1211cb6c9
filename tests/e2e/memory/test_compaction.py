"""This suite tests that the resident memory follows the data when value sizes drift and after a mass deletion.

A sanitizer has its own allocator and shadow memory, so in those builds only the arenas are measured.
"""
import pytest

from kit import where
from kit.modes import in_memory, on, with_a_wal
from kit.until import until
from kit.wire import command

MIB = 1 << 20
LIMIT = 64 * MIB
FIELDS = [word for i in range(40) for word in (f"field{i}", "v" * 150)]


def resident(node, wire, field="VmRSS"):
    if where.sanitized():
        return wire.info()["arena_used_bytes"] + wire.info()["arena_fragmented_bytes"]
    with open(f"/proc/{node.process.pid}/status", encoding="ascii") as status:
        return int(status.read().split(field + ":")[1].split()[0]) * 1024


def for_keys(wire, numbers, name, prefix, *rest):
    """Sends one command for each key, in batches of about 256 KiB. Each reply must be one line."""
    before, after = command(name, prefix + "#" * 8, *rest).split(b"#" * 8)
    n_batch = min(2000, 1 + (256 << 10) // len(after))
    for first in range(0, len(numbers), n_batch):
        batch = numbers[first:first + n_batch]
        wire.send(b"".join(b"%s%08d%s" % (before, i, after) for i in batch))
        assert not any(wire.line().startswith(b"-") for _ in batch)


def drift(start, phases):
    """Writes 1.5 times the limit in each phase. Random eviction leaves a few old keys in every page."""
    node = start(storage__max_memory=LIMIT, eviction__policy="random")
    with node.wire() as wire:
        for phase, (name, *rest) in enumerate(phases):
            for_keys(wire, range(LIMIT * 3 // 2 // (sum(map(len, rest)) + 40)), name, f"{phase}:", *rest)
        assert wire.info()["used_memory_dataset"] > 0.9 * LIMIT
        assert resident(node, wire, "VmHWM") < 1.25 * LIMIT + 32 * MIB
        assert node.metrics()["loomcache_compaction_moves_total"] > 0


@pytest.mark.slow
def test_drifting_sizes(scene):
    drift(scene.node, [("SET", "v" * 900), ("HSET", *FIELDS), ("SET", "v" * 20000), ("SET", "v" * 3000)])


@pytest.mark.long
@on(in_memory, with_a_wal)
def test_drifting_small_and_large_sizes(start):
    drift(start, [("SET", "v" * 100), ("SET", "v" * 300000), ("RPUSH", *["v" * 3000] * 8), ("SET", "v" * 400)])


def delete_most(scene, n_keys, name, *rest, **options):
    node = scene.node(**options)
    with node.wire() as wire:
        for_keys(wire, range(n_keys), name, "k", *rest)
        kept = [f"k{i:08d}" for i in range(0, n_keys, 8)][::20]
        dumps = [wire.ask("DUMP", key) for key in kept]
        for_keys(wire, [i for i in range(n_keys) if i % 8], "DEL", "k")
        live = wire.info()["used_memory_dataset"]
        until(lambda: resident(node, wire) < 1.5 * live + 32 * MIB, "the resident memory to fall")
        assert [wire.ask("DUMP", key) for key in kept] == dumps


@pytest.mark.slow
def test_mass_deletion_of_strings(scene):
    """The eviction policy was built against the recorded headers."""
    delete_most(scene, 100000, "SET", "v" * 900, eviction__policy="random_c",
                plugins__load=where.build() / "tests" / "fixtures" / "v1.0_random.so")


@pytest.mark.slow
def test_mass_deletion_of_large_values(scene):
    """These values are small enough to share the allocator's pages."""
    delete_most(scene, 60000, "SET", "v" * 1600, storage__inline_max="1KiB")


@pytest.mark.slow
def test_mass_deletion_of_collections(scene):
    delete_most(scene, 15000, "HSET", *FIELDS)


@pytest.mark.slow
def test_timers_of_expiring_fields_move_too(scene):
    """A timer holds a copy of its key, so with long keys the timers need as much memory as the entries."""
    node = scene.node()
    prefix, n_keys = "k" * 3500, 16000
    with node.wire() as wire:
        for_keys(wire, range(n_keys), "HSETEX", prefix, "EX", 3600, "FIELDS", 1, "f", "v")
        for_keys(wire, [i for i in range(n_keys) if i % 8], "DEL", prefix)
        live = wire.info()["used_memory_dataset"]
        until(lambda: resident(node, wire) < 1.5 * live + 32 * MIB, "the resident memory to fall")
        for_keys(wire, range(0, n_keys, 8), "HSETEX", prefix, "PX", 1, "FIELDS", 1, "f", "v")
        until(lambda: wire.ask("DBSIZE") == 0, "the moved timers to fire")


def test_huge_pages_are_off_and_the_allocator_accepts_its_settings(scene):
    node = scene.node()
    with open(f"/proc/{node.process.pid}/status", encoding="ascii") as status:
        assert "THP_enabled:\t1" not in status.read()
    assert "<jemalloc>" not in node.log()


@pytest.mark.slow
def test_one_large_collection_shrinks(scene):
    node = scene.node()
    value = "v" * 1700
    with node.wire() as wire:
        for first in range(0, 60000, 200):
            wire.ask("HSET", "h", *[word for i in range(first, first + 200) for word in (i, value)])
        for first in range(0, 60000, 2000):
            wire.ask("HDEL", "h", *[i for i in range(first, first + 2000) if i % 8])
        live = wire.info()["used_memory_dataset"]
        until(lambda: resident(node, wire) < 1.5 * live + 32 * MIB, "the resident memory to fall")
        assert wire.ask("HVALS", "h") == [value.encode()] * 7500


def test_activedefrag_is_the_redis_name(scene):
    with scene.node().wire() as wire:
        assert wire.ask("CONFIG", "GET", "activedefrag") == [b"activedefrag", b"yes"]
        assert wire.ask("CONFIG", "SET", "activedefrag", "no") == "OK"
        for_keys(wire, range(20000), "SET", "k", "v" * 900)
        for_keys(wire, [i for i in range(20000) if i % 8], "DEL", "k")
        assert wire.info()["compaction_moves"] == 0 and wire.info()["arena_fragmented_bytes"] > 12 * MIB
        assert wire.ask("CONFIG", "SET", "activedefrag", "yes") == "OK"
        until(lambda: wire.info()["arena_fragmented_bytes"] < 8 * MIB, "compaction to resume")
