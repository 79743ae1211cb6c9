"""This suite tests the section "Accidental FLUSHALL" of docs/guides/disaster-recovery.md."""
import os
import shutil

import pytest

from kit.cluster import LOW_OVERHEAD, Cluster
from kit.durable import NO_SYNC, Durable, ask_all, picture, save
from kit.loomctl import rows, run, tool
from kit.until import until

LATER = b"later"  # This key is written after the flush.


def fill(wire, name, value_bytes=10):
    """Writes 200 keys, and returns the whole database. With 8000 bytes each, they need more than one WAL segment."""
    assert set(ask_all(wire, [("SET", f"{name}{i}", os.urandom(value_bytes)) for i in range(200)])) == {"OK"}
    return picture(wire)


def flushes(directory):
    """Returns the SEGMENT:OFFSET of each flush in the WAL."""
    return [line.split()[1] for line in tool("wal", "show", directory, "--limit", 1000000).splitlines()
            if "flush" in line]


def undo(directory):
    return tool("wal", "repair", directory, "--truncate-at", flushes(directory)[0], "--yes")


def files(directory):
    return {path: path.read_bytes() for path in directory.rglob("*") if path.name != "lock"}


@pytest.mark.parametrize("n_before", [0, 1, 2])
@pytest.mark.parametrize("n_after", [0, 1])
def test_before_the_second_snapshot(scene, n_before, n_after):
    durable = Durable(scene, persistence__retain=0, **NO_SYNC)
    with durable.start().wire() as wire:
        for i in range(n_before):
            fill(wire, f"saved{i}-", 8000)
            assert save(wire) == "OK"
        expected = fill(wire, "logged", 8000)
        assert wire.ask("FLUSHALL") == "OK"
        fill(wire, "later", 8000)
        for _ in range(n_after):
            assert save(wire) == "OK"
    durable.stop()
    newest = max((int(path.stem[9:]) for path in durable.directory.glob("*.manifest")), default=0)
    assert newest == n_before + n_after, "the flush or the stop has taken a snapshot"
    assert ("Later snapshots that will be moved away: 1" in undo(durable.directory)) == (n_after == 1)
    tool("wal", "verify", durable.directory)
    with durable.start().wire() as wire:
        assert picture(wire) == expected
        assert save(wire) == "OK"
        expected = fill(wire, "new")
    with durable.restart().wire() as wire:
        assert picture(wire) == expected


@pytest.mark.parametrize("retain", ["0", "1h"])
def test_after_the_second_snapshot(scene, retain):
    """Only persistence.retain keeps the files from before the flush. Without them, the repair changes nothing."""
    durable = Durable(scene, persistence__retain=retain, **NO_SYNC)
    with durable.start().wire() as wire:
        fill(wire, "saved", 8000)
        assert save(wire) == "OK"
        expected = fill(wire, "logged")
        assert ask_all(wire, [("FLUSHALL",), ("SET", LATER, 1)]) == ["OK", "OK"]
        assert [save(wire), save(wire)] == ["OK", "OK"]
    if retain == "0":
        until(lambda: durable.segments()[0].name != f"{1:016x}.dat", "the first segment to be deleted")
    durable.stop()
    if retain == "0":
        before, (place,) = files(durable.directory), flushes(durable.directory)
        assert "cannot undo" in tool("wal", "repair", durable.directory, "--truncate-at", place, "--yes", code=1)
        assert files(durable.directory) == before
        return
    undo(durable.directory)
    with durable.start().wire() as wire:
        assert picture(wire) == expected


def force(cluster, i, *options):
    """Starts member i alone, and makes it a single-node cluster."""
    node = cluster.start(i).wait_ready()
    until(lambda: run("cluster", "recover", "--unsafe", "--yes", *options, port=node.port).returncode == 0,
          "the recovery", 60)
    node.ended()
    cluster.start(i)
    cluster.ready()


@pytest.mark.slow
@pytest.mark.parametrize("value_bytes", [10, 3_000_000])
def test_a_flush_in_the_middle_of_an_entry(scene, value_bytes):
    """A member cuts the entry with the large value into parts."""
    cluster = Cluster(scene, 1, cluster__expect=1, **LOW_OVERHEAD).start_all()
    with cluster.nodes[0].wire() as wire:
        expected = fill(wire, "key")
        script = "redis.call('SET', 'first', string.rep('x', ARGV[1])) return redis.call('FLUSHALL')"
        assert wire.ask("EVAL", script, 0, value_bytes) == "OK"
    cluster.stop_all()
    kinds = {row["kind"] for row in rows(None, "wal", "show", cluster.directory_of(0), "--limit", 1000000)}
    assert ("part" in kinds) == (value_bytes > 10)
    undo(cluster.directory_of(0))
    with cluster.start_all().nodes[0].wire() as wire:
        assert picture(wire) == expected


def flushed(cluster):
    """Flushes the cluster, takes one snapshot on each member, and stops it. Returns the data before the flush."""
    def save_all():
        for node in cluster.nodes:
            with node.wire(limit_s=60) as other:
                assert save(other) == "OK"

    with cluster.start_all().calm(60).nodes[0].wire(limit_s=60) as wire:
        fill(wire, "saved")
        save_all()
        expected = fill(wire, "logged")
        for node in cluster.nodes:  # A member that lags would log the last writes together with the flush.
            with node.wire(limit_s=60) as other:
                assert picture(other) == expected
        assert wire.ask("FLUSHALL") == "OK"
        assert wire.ask("SET", LATER, 1) == "OK"
        save_all()
    cluster.stop_all()
    return expected


def assert_holds(cluster, expected):
    for node in cluster.nodes:
        with node.wire(limit_s=60) as wire:
            assert picture(wire) == expected


@pytest.mark.slow
@pytest.mark.elections
@pytest.mark.timeout(180)
@pytest.mark.parametrize("n_groups", [1, 4])
def test_every_member_has_all_groups(scene, n_groups):
    cluster = Cluster(scene, cluster__groups=n_groups, persistence__retain=0, **LOW_OVERHEAD)
    expected = flushed(cluster)
    assert len(flushes(cluster.directory_of(1))) == n_groups
    undo(cluster.directory_of(1))
    force(cluster, 1)
    for i in (0, 2):
        shutil.rmtree(cluster.directory_of(i))
        cluster.start(i)
    assert_holds(cluster.ready().calm(60), expected)


@pytest.mark.slow
@pytest.mark.elections
@pytest.mark.timeout(300)
def test_more_nodes_than_replicas(scene):
    options = {"cluster__groups": 4, "cluster__expect": 4, "persistence__retain": 0, **LOW_OVERHEAD}
    old = Cluster(scene, 4, **options)
    expected = flushed(old)
    backups = [scene.directory / f"{i}.loom" for i in range(4)]
    for i, backup in enumerate(backups):
        assert len(flushes(old.directory_of(i))) < 4
        undo(old.directory_of(i))
        force(old, i, "--partial")
        tool("backup", backup, port=old.ports[i])
        old.stop(i)
    new = Cluster(scene, 4, directory=scene.directory / "new", **options)
    new.directory.mkdir()
    new.start_all().calm(60)
    for backup in backups:
        tool("restore", backup, "--yes", port=new.ports[0])
    assert_holds(new, expected)
