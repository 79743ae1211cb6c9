"""This suite tests a full disk: writes fail with a clear error, reads continue, and writes resume once space is freed.

The tests mount a small file system, which needs root.
"""
import os

import pytest

from kit.durable import Durable, ask_all, save
from kit.loomctl import ctl
from kit.small_disk import DISK_MIB, MIB, SmallDisk
from kit.until import until
from kit.wire import Refused

pytestmark = pytest.mark.slow

RESERVE_MIB = 8


class Filler:
    """A Filler writes values until the node refuses them, and records the accepted writes."""

    def __init__(self):
        self.accepted, self.n = {}, 0

    def write(self, wire):
        """Writes one value and returns True if it was accepted."""
        self.n += 1
        key = b"k%d" % (self.n % 3000)
        value = os.urandom(2000).hex().encode()  # Random data does not compress away.
        said = wire.ask("SET", key, value)
        if said == "OK":
            self.accepted[key] = value
            return True
        assert isinstance(said, Refused) and said.startswith("MISCONF "), said
        return False

    def until_refused(self, wire):
        for _ in range(DISK_MIB * MIB // 1000):
            if not self.write(wire):
                return
        raise AssertionError("more was accepted than the disk can hold")

    def check(self, wire):
        keys = sorted(self.accepted)
        for key, value in zip(keys, ask_all(wire, [("GET", key) for key in keys])):
            assert value == self.accepted[key], f"{key}: {str(value)[:100]}"
        assert wire.ask("DBSIZE") == len(keys)


def small(scene, **options):
    disk = SmallDisk(scene)
    options = {"persistence__retain": 0, **options}
    durable = Durable(scene, directory=disk.at / "data", persistence__reserve=f"{RESERVE_MIB}MiB", **options)
    return disk, durable


def refusing(scene, **options):
    """Starts a node and fills its disk until it refuses writes."""
    disk, durable = small(scene, **options)
    node, filler = durable.start(), Filler()
    with node.wire() as wire:
        for _ in range(100):
            assert filler.write(wire)
        disk.fill(leave=(RESERVE_MIB + 2) * MIB)
        filler.until_refused(wire)
    return disk, durable, filler


def writes_again(node, filler):
    with node.wire() as wire:
        until(lambda: filler.write(wire), "writes to be accepted again")
        for _ in range(200):
            assert filler.write(wire)
        filler.check(wire)


def test_full_and_free_again(scene):
    disk, durable, filler = refusing(scene)
    node = durable.node
    with node.wire() as wire, node.wire() as other:
        for words in (("INCR", "n"), ("MSET", "a", "1", "b", "2"), ("APPEND", "k1", "x"), ("EXPIRE", "k1", 9)):
            said = other.ask(*words)
            assert isinstance(said, Refused) and said.startswith("MISCONF "), (words, said)
        assert other.ask("MULTI") == "OK"
        other.ask("SET", "k1", "lost")
        said = other.ask("EXEC")
        assert isinstance(said, Refused) and said.startswith(("MISCONF ", "EXECABORT ")), said
        filler.check(wire)  # Reads still work.
        assert wire.ask("PING") == "PONG" and node.http("/livez")[0] == 200
        assert "space" in node.http("/health")[1].lower(), node.http("/health")[1]
        assert "WRITES ARE REFUSED" in ctl(node, "status")[0], ctl(node, "status")[0]
        disk.fill(leave=0)  # Another program uses up the remaining space, including the reserve.
        assert not filler.write(wire)
        filler.check(wire)
    disk.clear()
    writes_again(node, filler)
    with durable.restart().wire() as wire:
        filler.check(wire)


def test_reserve_with_one_quiet_client(scene):
    """The reserve also holds if the only client writes little, whichever thread writes the WAL."""
    disk, durable = small(scene)
    with durable.start().wire() as wire:
        until(lambda: (durable.directory / "prepared.tmp").exists(), "the next segment to be allocated")
        for sync in "always", "interval", "never":
            assert wire.ask("CONFIG", "SET", "persistence.sync", sync) == "OK"
            disk.fill(leave=RESERVE_MIB * MIB // 2)
            until(lambda: wire.ask("SET", "k", "1") != "OK", "writes to be refused")
            disk.clear()
            until(lambda: wire.ask("SET", "k", "1") == "OK", "writes to be accepted again")


def test_killed_while_full(scene):
    disk, durable, filler = refusing(scene)
    with durable.restart().wire() as wire:
        filler.check(wire)
    disk.clear()
    writes_again(durable.node, filler)
    with durable.restart().wire() as wire:
        filler.check(wire)


def test_snapshot_while_full(scene):
    """The snapshot fails with an error message. The node keeps running, and the next snapshot succeeds."""
    disk, durable, filler = refusing(scene)
    node = durable.node
    disk.fill(leave=0)
    with node.wire() as wire:
        said = wire.ask("SAVE")
        assert isinstance(said, Refused), said
        filler.check(wire)
        disk.clear()
        until(lambda: filler.write(wire), "writes to be accepted again")
        assert wire.ask("SAVE") == "OK"
    with durable.restart().wire() as wire:
        filler.check(wire)


def test_old_snapshots_make_room(scene):
    """Snapshots retained for directory copies are deleted when a new snapshot or the WAL needs the space."""
    disk, durable = small(scene, persistence__retain="1h", snapshot__entries=1000000)
    node, filler = durable.start(), Filler()
    with node.wire() as wire:
        for _ in range(1000):  # This writes 4 MB, and LZ4 saves less than half.
            assert filler.write(wire)
        for i in range(20):
            assert save(wire) == "OK", f"snapshot {i + 1}: {node.log()[-500:]}"
            if i == 1:
                next(durable.directory.glob("*.snap")).read_bytes()  # The node takes this for a copy.
        assert len(list(durable.directory.glob("*.manifest"))) > 2
        n_refusals = node.log().count("writes are refused")
        node.pause()  # Otherwise the ballast can also take the space that the node frees.
        disk.fill(leave=RESERVE_MIB * MIB // 2)
        node.resume()
        # The node may notice the full disk and make room between two writes.
        until(lambda: not filler.write(wire) or node.log().count("writes are refused") > n_refusals,
              "writes to be refused")
        until(lambda: filler.write(wire), "writes to be accepted again")
        filler.check(wire)


@pytest.mark.timeout(120)
def test_full_by_its_own_log(scene):
    """The WAL alone can fill the disk, because overwritten values stay in it until the next snapshot."""
    _, durable = small(scene)
    node, filler = durable.start(), Filler()
    with node.wire() as wire:
        filler.until_refused(wire)
        filler.check(wire)
    with durable.restart().wire() as wire:
        filler.check(wire)
