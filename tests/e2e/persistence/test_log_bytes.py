"""This suite tests that small edits add few bytes to the WAL, and that recovery and followers get the same data."""
import statistics

import pytest

from kit.cluster import three
from kit.contents import contents
from kit.durable import Durable
from kit.settle import settle
from kit.small_edits import EDITS, LIMIT_BYTES, item, logged_bytes, run
from kit.tier import fill, on_disk

pytestmark = pytest.mark.needs_wal

ROUNDS = 6
COMPRESSED = {"storage__compress": "lz4", "storage__compress_min": 64}


def wal_size(wire):
    return lambda: wire.info()["wal_bytes"]


def set_up(wire):
    for i, edit in enumerate(EDITS.values()):
        run(wire, f"k{i}", edit.setup)


def too_large(wire, n_rounds):
    sizes = {name: logged_bytes(wire, f"k{i}", edit, n_rounds, wal_size(wire))
             for i, (name, edit) in enumerate(EDITS.items())}
    return {name: each for name, each in sizes.items() if not 0 < statistics.mean(each) <= LIMIT_BYTES}


@pytest.mark.parametrize("options", [{}, COMPRESSED], ids=["plain", "compressed"])
def test_small_edits_and_recovery(scene, options):
    durable = Durable(scene, persistence__sync="never", **options)
    wire = durable.start().wire()
    set_up(wire)
    assert too_large(wire, ROUNDS) == {}
    before = contents(wire, [], 1)
    durable.stop()
    assert contents(durable.start().wire(), [], 1) == before


def test_values_in_the_storage_tier(scene):
    durable = Durable(scene, persistence__sync="never", **on_disk(scene.directory / "values", eviction__policy="fifo"))
    wire = durable.start().wire()
    set_up(wire)
    fill(wire, range(100), 60000)
    settle(wire)
    n_reads = durable.node.metrics()["loomcache_storage_reads_total"]
    assert too_large(wire, 2) == {}
    assert durable.node.metrics()["loomcache_storage_reads_total"] - n_reads >= len(EDITS) // 2
    before = contents(wire, [], 1)
    durable.stop()
    assert contents(durable.start().wire(), [], 1) == before


def test_a_new_value_is_logged_whole_and_once(scene):
    wire = Durable(scene, persistence__sync="never").start().wire()
    sizes = []
    for i in range(2):
        before = wal_size(wire)()
        assert wire.ask("HSET", "k", "f", "".join(map(item, range(10 * i, 10 * i + 10)))) == 1 - i
        sizes.append(wal_size(wire)() - before)
    assert sizes[1] <= sizes[0]


def test_followers(scene):
    cluster, wires = three(scene, persistence__sync="never")
    set_up(wires[0])
    for i, edit in enumerate(EDITS.values()):
        run(wires[i % 2], f"k{i}", [words for k in range(ROUNDS) for words in edit.commands(k)])
    settle(*wires)
    assert contents(wires[0], [], 1) == contents(wires[1], [], 1)
    assert [node.metrics()["loomcache_check_divergences_total"] for node in cluster.nodes] == [0] * 3
