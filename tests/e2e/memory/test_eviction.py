"""This suite tests that eviction enforces the limit, and that traces produce exactly the expected miss ratios.

A trace is replayed in order on one connection, as a look-aside cache is used: GET, then SET after a miss. The GETs
between misses are pipelined, and the request that follows a miss is sent only after its SET. The expected ratios come
from the traces' REFERENCE.csv, or from a model in this file if that table has no matching row.
"""
import binascii
import csv
import gzip
import os
from collections import OrderedDict, deque

import pytest

from kit import where
from kit.modes import in_every_mode
from kit.wire import command

POLICIES = {"lru": "LRU", "fifo": "FIFO", "sieve": "SIEVE", "s3fifo": "S3-FIFO"}


def trace_file(name):
    if not (directory := os.environ.get("LOOMCACHE_TRACES")):
        pytest.skip("the cache traces are not in the repository: set LOOMCACHE_TRACES to their directory")
    return os.path.join(directory, name)


def keys_of(trace, limit=None):
    if "thread" in where.sanitized():
        pytest.skip("one client replays a trace: minutes under the thread sanitizer, and nothing to race with")
    with gzip.open(trace_file(f"{trace}.csv.gz"), "rt") as lines:
        keys = [line.split(",", 1)[0] for _, line in zip(range(limit or 1 << 60), lines)]
    assert len(keys) == limit or not limit and len(keys) > 50_000
    return keys


def expected(trace, fraction):
    """Returns (cache size, {policy: miss ratio}) from REFERENCE.csv."""
    with open(trace_file("REFERENCE.csv"), encoding="ascii") as table:
        rows = [row for row in csv.DictReader(table)
                if row["trace"] == trace and row["fraction_of_unique"] == fraction]
    ratios = {ours: float(row["miss_ratio"]) for row in rows for ours, theirs in POLICIES.items()
              if row["policy"] == theirs}
    assert len(ratios) == len(POLICIES), f"the table lacks rows for {trace} at {fraction}"
    return int(rows[0]["cache_size"]), ratios


class Replayer:
    """A Replayer sends GET for every key, and after a miss sends SET before any later request.

    The result of a GET decides the next request. To keep the exact order, a packet can therefore contain only the SET
    for a miss and the following GET.
    """

    def __init__(self, wire):
        self.socket, self.file, self.misses = wire.socket, wire.file, 0

    def run(self, keys):
        readline, read, sendall = self.file.readline, self.file.read, self.socket.sendall
        owed = b""
        for key in keys:
            sendall(owed + command("GET", key))
            if owed:
                line = readline()
                assert line == b"+OK\r\n", line
                owed = b""
            line = readline()
            if line == b"$-1\r\n":
                self.misses += 1
                owed = command("SET", key, "v")
            else:
                assert line == b"$1\r\n", line
                read(3)
        if owed:
            sendall(owed)
            assert readline() == b"+OK\r\n"


def miss_ratio(scene, policy, size, keys):
    node = scene.node(eviction__policy=policy, storage__max_items=size, storage__partitions=1,
                      server__threads=1)
    with node.wire() as wire:
        replayer = Replayer(wire)
        replayer.run(keys)
        n_items = wire.ask("DBSIZE")
        assert n_items <= size, f"{n_items} items, the limit is {size}"
    metrics = node.metrics()
    assert metrics["loomcache_cache_misses_total"] == replayer.misses
    assert metrics["loomcache_evict_fallback_total"] == 0
    node.stop()
    return replayer.misses / len(keys)


def compare(scene, trace, fraction, policies=tuple(POLICIES)):
    keys = keys_of(trace)
    size, ratios = expected(trace, fraction)
    wrong = []
    for policy in policies:
        got = miss_ratio(scene, policy, size, keys)
        if abs(got - ratios[policy]) >= 0.0005 + 0.00005:  # The table is rounded to four decimals.
            wrong.append(f"{policy} on {trace} with {size} items: {got:.4f}, expected {ratios[policy]}")
    assert not wrong, "; ".join(wrong)


@pytest.mark.slow
@pytest.mark.timeout(150)
def test_web07_1_percent(scene):
    compare(scene, "web07", "0.01", ("lru", "s3fifo"))


@pytest.mark.slow
@pytest.mark.timeout(150)
def test_web07_10_percent(scene):
    compare(scene, "web07", "0.1", ("fifo", "sieve"))


@pytest.mark.long
def test_web07_all(scene):
    for fraction in ("0.01", "0.1"):
        compare(scene, "web07", fraction)


@pytest.mark.long
def test_corda_1_percent(scene):
    compare(scene, "corda", "0.01")


@pytest.mark.long
def test_corda_10_percent(scene):
    compare(scene, "corda", "0.1")


# --- reference models for the start of the oltp trace, which REFERENCE.csv does not cover ---

def model_lru(size, keys):
    kept, misses = OrderedDict(), 0
    for key in keys:
        if key in kept:
            kept.move_to_end(key)
            continue
        misses += 1
        if len(kept) == size:
            kept.popitem(last=False)
        kept[key] = True
    return misses


def model_fifo(size, keys):
    kept, misses = OrderedDict(), 0
    for key in keys:
        if key not in kept:
            misses += 1
            if len(kept) == size:
                kept.popitem(last=False)
            kept[key] = True
    return misses


def model_sieve(size, keys):
    """Models SIEVE (Zhang et al., NSDI 2024) with a linked list by age, a visited bit per key, and a hand."""
    bit, newer, older, head, tail, hand, misses = {}, {}, {}, None, None, None, 0
    for key in keys:
        if key in bit:
            bit[key] = True
            continue
        misses += 1
        if len(bit) == size:
            at = hand if hand is not None else tail
            while bit[at]:
                bit[at] = False
                at = newer[at] if newer[at] is not None else tail
            hand, before, after = newer[at], older.pop(at), newer.pop(at)
            del bit[at]
            if before is not None:
                newer[before] = after
            else:
                tail = after
            if after is not None:
                older[after] = before
            else:
                head = before
        bit[key], newer[key], older[key] = False, None, head
        if head is not None:
            newer[head] = key
        head, tail = key, key if tail is None else tail
    return misses


def model_s3fifo(size, keys):
    """Models S3-FIFO (Yang et al., SOSP 2023): a 10 % small queue, a 90 % ghost queue, promotion after two hits."""
    n_small, n_ghost = size // 10, size * 9 // 10
    n_main = size - n_small
    small, main, ghost, hits, misses = deque(), deque(), OrderedDict(), {}, 0

    def evict_main():
        while True:
            key = main.popleft()
            if hits[key] == 0:
                del hits[key]
                return
            hits[key] = min(hits[key], 3) - 1
            main.append(key)

    def evict_small():
        while small:
            key = small.popleft()
            if hits[key] >= 2:
                hits[key] = 0
                main.append(key)
                continue
            del hits[key]
            if len(ghost) == n_ghost:
                ghost.popitem(last=False)
            ghost[key] = True
            return

    for key in keys:
        if key in hits:
            hits[key] += 1
            continue
        misses += 1
        known = ghost.pop(key, False)
        while len(hits) >= size:
            if len(main) > n_main or not small:
                evict_main()
            else:
                evict_small()
        hits[key] = 0
        (main if known else small).append(key)
    return misses


MODELS = {"lru": model_lru, "fifo": model_fifo, "sieve": model_sieve, "s3fifo": model_s3fifo}


def against_models(scene, size, keys, policies=tuple(MODELS)):
    wrong = []
    for policy in policies:
        want, got = MODELS[policy](size, keys) / len(keys), miss_ratio(scene, policy, size, keys)
        if abs(want - got) >= 0.0005:
            wrong.append(f"{policy} with {size} items: {got:.4f}, the model says {want:.4f}")
    assert not wrong, "; ".join(wrong)


@pytest.mark.slow
def test_models_agree_with_the_table(scene):
    """The models must match REFERENCE.csv, so that they can replace it where it has no row."""
    del scene
    for trace in ("web07", "corda"):
        keys = keys_of(trace)
        for fraction in ("0.01", "0.1"):
            size, ratios = expected(trace, fraction)
            for policy, model in MODELS.items():
                got = model(size, keys) / len(keys)
                assert abs(got - ratios[policy]) < 0.0005, (trace, size, policy, got, ratios[policy])


@pytest.mark.slow
@pytest.mark.timeout(120)
def test_oltp_beginning(scene):
    against_models(scene, 1869, keys_of("oltp", 20_000), ("lru", "s3fifo"))


@pytest.mark.long
def test_oltp_300000_small(scene):
    against_models(scene, 1869, keys_of("oltp", 300_000))


@pytest.mark.long
def test_oltp_300000_large(scene):
    against_models(scene, 18_688, keys_of("oltp", 300_000))


@pytest.mark.slow
def test_every_policy_holds_the_limit(scene):
    """Every policy enforces the limit with any number of partitions, and reads return the values written."""
    for file in sorted((where.build() / "plugins").glob("eviction_*.so")):
        policy = file.stem.split("_", 1)[1]
        if policy == "none":
            continue
        node = scene.node(eviction__policy=policy, storage__max_items=1000, storage__partitions=4)
        with node.wire() as wire:
            for start in range(0, 20_000, 500):
                batch = range(start, start + 500)
                wire.send(b"".join(command("SET", f"k{i}", i) + command("GET", f"k{i // 2}")
                                   for i in batch))
                for i in batch:
                    assert wire.reply() == "OK"
                    assert wire.reply() in (None, str(i // 2).encode())
                n = wire.ask("DBSIZE")
                assert n <= 1000, f"{policy}: {n} items"
            assert n > 900, f"{policy} keeps only {n} of 1000 items"
        node.stop()


def test_memory_limit_holds(scene):
    node = scene.node(storage__max_memory="8MiB", storage__partitions=2)
    with node.wire() as wire:
        for i in range(0, 20_000, 100):
            wire.send(b"".join(command("SET", f"k{j}", b"x" * (j * 37 % 4000)) for j in range(i, i + 100)))
            assert all(wire.reply() == "OK" for _ in range(100))
        metrics = node.metrics()
        assert metrics["loomcache_used_bytes"] <= 8 << 20, metrics["loomcache_used_bytes"]
        assert metrics["loomcache_used_bytes"] > 6 << 20 and metrics["loomcache_items"] > 2000
        assert wire.ask("CONFIG", "SET", "maxmemory", "2mb") == "OK"
        assert wire.ask("SET", "one", "more") == "OK"
        assert wire.ask("SET", "big", b"x" * (3 << 20)).startswith("OOM ")


@in_every_mode(storage__max_memory="4MiB")
def test_keys_that_are_read_outlive_a_flood_of_writes(start, mode):
    def ask_all(name, prefix, n, *more):
        replies = []
        for i in range(0, n, 50):
            wire.send(b"".join(command(name, f"{prefix}{j}", *more) for j in range(i, i + 50)))
            replies += [wire.reply() for _ in range(50)]
        return replies

    value, n_flood = b"v" * 1000, 5000 * (3 if mode.name in ("sharded", "cache_mode") else 1)
    with start().wire() as wire:
        assert set(ask_all("SET", "old", n_flood, value) + ask_all("SET", "read", 200, value)) == {"OK"}
        assert [set(ask_all("GET", "read", 200)) for _ in range(3)] == [{value}] * 3
        assert set(ask_all("SET", "new", n_flood, value)) == {"OK"}
        assert set(ask_all("GET", "old", 200)) == {None} and set(ask_all("GET", "read", 200)) == {value}


@in_every_mode(storage__max_memory="16MiB")
def test_keys_that_are_read_outlive_a_flood_of_large_values(start, mode):
    """Each value takes a quarter of a partition, so the other partitions make space for it."""
    keys, page = [f"read{i}" for i in range(1000)], b"p" * 250_000
    n_pages = 200 * (3 if mode.name in ("sharded", "cache_mode") else 1)
    with start().wire() as wire:
        assert wire.ask("MSET", *(word for key in keys for word in (key, b"v" * 500))) == "OK"
        assert None not in wire.ask("MGET", *keys)
        for i in range(n_pages):
            assert wire.ask("SET", f"page{i}", page) == "OK" and wire.ask("EXISTS", f"page{i}") == 1
        assert wire.ask("EXISTS", *(f"page{i}" for i in range(n_pages))) < n_pages / 2
        assert wire.ask("EXISTS", *keys) == len(keys)


def write_and_read_small_keys(wire, prefix, n):
    keys = [f"{prefix}{i}" for i in range(n)]
    for at in range(0, n, 100):
        assert wire.ask("MSET", *(word for key in keys[at:at + 100] for word in (key, b"v" * 500))) == "OK"
    for at in range(0, n, 100):
        assert None not in wire.ask("MGET", *keys[at:at + 100])
    return keys


def test_keys_that_are_read_outlive_values_larger_than_a_partition(scene):
    with scene.node(storage__max_memory="16MiB", storage__partitions=16).wire() as wire:
        keys = write_and_read_small_keys(wire, "read", 1000)
        for i in range(30):
            assert wire.ask("SET", f"page{i}", b"p" * 2_000_000) == "OK"
            assert wire.ask("EXISTS", f"page{max(i - 1, 0)}") == 1
        assert wire.ask("EXISTS", *keys) == len(keys)


def test_large_values_in_use_displace_small_keys_that_were_once_read(scene):
    with scene.node(storage__max_memory="16MiB", storage__partitions=16).wire() as wire:
        write_and_read_small_keys(wire, "dead", 26_000)
        for _ in range(10):
            missed = [i for i in range(32) if wire.ask("STRLEN", f"page{i}") == 0
                      and wire.ask("SET", f"page{i}", b"p" * 250_000) == "OK"]
        assert len(missed) <= 2, missed


@pytest.mark.slow
def test_small_keys_in_use_outlive_a_loop_of_large_values_in_other_partitions(scene):
    def partition_of(key):
        return binascii.crc_hqx(key.encode(), 0) % 16384 // 1024

    with scene.node(storage__max_memory="16MiB", storage__partitions=16).wire() as wire:
        crowded = {partition_of(f"page{i}") for i in range(5)}
        keys = [key for key in write_and_read_small_keys(wire, "read", 20_000) if partition_of(key) not in crowded]
        for i in range(600):
            page = f"{{page{i % 5}}}{i % 40}"
            assert wire.ask("STRLEN", page) > 0 or wire.ask("SET", page, b"p" * 250_000) == "OK"
            if i % 16 == 0:
                n_left = sum(value is not None for value in wire.ask("MGET", *keys))
        assert n_left == len(keys)


@in_every_mode(storage__max_memory="4MiB")
def test_setting_a_ttl_does_not_make_a_new_key_look_used(start, mode):
    with start().wire() as wire:
        keys = write_and_read_small_keys(wire, "read", 1000)
        for at in range(0, 8000 * (3 if mode.name in ("sharded", "cache_mode") else 1), 50):
            wire.send(b"".join(command("HSET", f"new{i}", "field", b"v" * 1000) + command("EXPIRE", f"new{i}", 1000)
                               for i in range(at, at + 50)))
            assert {wire.reply() for _ in range(100)} == {1}
        assert wire.ask("EXISTS", "new0") == 0 and wire.ask("EXISTS", *keys) == len(keys)


@pytest.mark.parametrize("sizes", [[110_000], [250_000, 110_000], [600_000, 30_000, 1000]], ids=str)
def test_keys_that_are_read_outlive_values_that_fill_a_window(scene, sizes):
    """The keys take half of the memory. A value of 110 kB is just too small for all partitions to make space for it."""
    with scene.node(storage__max_memory="16MiB", storage__partitions=16).wire() as wire:
        keys = write_and_read_small_keys(wire, "read", 15_000)
        for i in range(600):
            assert wire.ask("SET", f"page{i}", b"p" * sizes[i % len(sizes)]) == "OK"
        assert wire.ask("EXISTS", *keys) >= .99 * len(keys)


@pytest.mark.parametrize("value_bytes", [250_000, 600_000])
def test_a_new_large_value_outlives_older_ones_that_were_read(scene, value_bytes):
    with scene.node(storage__max_memory="16MiB", storage__partitions=16).wire() as wire:
        for i in range(200):
            assert wire.ask("SET", f"page{i}", b"p" * value_bytes) == "OK"
            assert wire.ask("STRLEN", f"page{max(i - 1, 0)}") == value_bytes, i


def test_a_new_key_outlives_a_large_value_in_its_partition(scene):
    """The key follows a miss, so it would lose against the keys in use as soon as it left the window."""
    with scene.node(storage__max_memory="16MiB", storage__partitions=16).wire() as wire:
        write_and_read_small_keys(wire, "read", 26_000)
        for i in range(100):
            assert wire.ask("GET", f"{{{i}}}new") is None and wire.ask("SET", f"{{{i}}}new", b"v" * 5000) == "OK"
            for page in range(5):
                assert wire.ask("SET", f"{{{i}}}page{page}", b"p" * 60_000) == "OK"
            assert wire.ask("EXISTS", f"{{{i}}}new") == 1, i


@pytest.mark.parametrize("policy", ["wtinylfu", "lru"])
def test_values_larger_than_a_partition_do_not_stay_forever(scene, policy):
    with scene.node(storage__max_memory="16MiB", storage__partitions=16, eviction__policy=policy).wire() as wire:
        for i in range(60):
            assert wire.ask("SET", f"page{i}", b"p" * 2_000_000) == "OK" and wire.ask("STRLEN", f"page{i}") > 0
        assert wire.ask("EXISTS", *(f"page{i}" for i in range(30))) == 0


@pytest.mark.parametrize("write", [("HINCRBY", "visits", 1), ("EXPIRE", 1000)], ids=lambda write: write[0])
def test_a_key_that_is_only_written_again_and_again_is_in_use(scene, write):
    keys = [f"session{i}" for i in range(50)]
    with scene.node(storage__max_memory="4MiB").wire() as wire:
        for key in keys:
            assert wire.ask("HGETALL", key) == [] and wire.ask("HSET", key, "data", b"v" * 2000) == 1
        for at in range(0, 8000, 100):
            wire.send(b"".join(command(write[0], key, *write[1:]) for key in keys) + b"".join(
                command("GET", f"row{i}") + command("SET", f"row{i}", b"v" * 1000) for i in range(at, at + 100)))
            assert [wire.reply() for _ in range(250)][-1] == "OK"
        assert [wire.ask("HSTRLEN", key, "data") for key in keys] == [2000] * 50
