"""This suite tests that a data directory stays within the formula of docs/guides/sizing.md, however much is written."""
import contextlib
import os
import subprocess

import pytest

from kit.cluster import Cluster
from kit.durable import Durable, ask_all
from kit.loomctl import ctl
from kit.preload import preloaded
from kit.small_disk import MIB, SmallDisk
from kit.until import until
from kit.wire import Refused

pytestmark = [pytest.mark.defaults("snapshot.entries"), pytest.mark.slow]

N_KEYS = 40
VALUES = [os.urandom(50000) for _ in range(N_KEYS)]  # Equal values in one log entry would compress away.
DATA_BYTES = sum(map(len, VALUES))
INTERVAL_BYTES = 2 * MIB
SMALL = {"snapshot__wal_size": "2MiB", "persistence__sync": "interval"}
BOUND_BYTES = 3 * DATA_BYTES + 6 * INTERVAL_BYTES + 3 * MIB  # The segments have 1 MiB.
# A follower that falls behind a fast writer needs a snapshot, which can happen at any time.
MEMBER_BYTES = BOUND_BYTES + DATA_BYTES + 4 * INTERVAL_BYTES
COPY_BYTES = 2 * DATA_BYTES + 4 * INTERVAL_BYTES + 2 * MIB


def size_of(directory):
    total = 0
    for path in directory.iterdir():
        with contextlib.suppress(FileNotFoundError):
            total += path.stat().st_size
    return total


def overwrite(wire, n_rounds, directories=(), tag="", first=0):
    """Overwrites all keys n_rounds times, and returns the largest size that any of the directories had."""
    most = 0
    for i in range(first, first + n_rounds):
        for at in range(0, N_KEYS, 10):
            replies = ask_all(wire, [("SET", f"{tag}k{k}", b"%06d" % i + VALUES[k]) for k in range(at, at + 10)])
            assert set(replies) == {"OK"}, set(replies)
            most = max([most, *map(size_of, directories)])
    return most


def rounds_of(node, tag=""):
    """Returns the round in which each key was last written."""
    with node.wire() as wire:
        return [int(wire.ask("GETRANGE", f"{tag}k{k}", 0, 5)) for k in range(N_KEYS)]


def test_slow_snapshots(scene):
    """The WAL is bounded although few entries are written, and although snapshots are slower than the writer."""
    durable = Durable(scene, snapshot__rate="1MiB", **SMALL)
    with durable.start().wire(limit_s=60) as wire:
        most = overwrite(wire, 40, [durable.directory])
    assert most <= BOUND_BYTES, f"{most / MIB:.1f} MiB"
    assert rounds_of(durable.restart()) == [39] * N_KEYS


@pytest.mark.timeout(120)
def test_hanging_snapshot(scene):
    """Writes do not wait forever for a snapshot, and the WAL shrinks again when snapshots continue."""
    switch = scene.file("hang", "")
    durable = Durable(scene, env=preloaded(snapshot_hangs=switch), **SMALL)
    with durable.start().wire(limit_s=60) as wire:
        try:
            assert overwrite(wire, 14, [durable.directory]) > BOUND_BYTES
        finally:
            switch.unlink()
        assert "snapshot makes no progress" in durable.node.log()
        until(lambda: overwrite(wire, 1, [durable.directory]) <= BOUND_BYTES, "the WAL to shrink", 60)


def small_volume(scene, mib, n_rounds):
    disk = SmallDisk(scene, mib)
    durable = Durable(scene, directory=disk.at / "data", persistence__segment_size=None)
    value = os.urandom(500000)
    with durable.start().wire(limit_s=60) as wire:
        for i in range(2 * n_rounds):
            replies = ask_all(wire, [("SET", f"k{i % 2}.{k}", value) for k in range(10)])
            assert set(replies) == {"OK"}, (i, set(replies))
    assert "writes are refused" not in durable.node.log() and "snapshot failed" not in durable.node.log()
    with durable.restart().wire() as wire:
        assert wire.ask("DBSIZE") == 20
        return wire.ask("CONFIG", "GET", "persistence.segment_size")[1]


@pytest.mark.timeout(120)
def test_small_volume(scene):
    """With default settings, 10 MB of data never fill a volume of 128 MiB."""
    assert small_volume(scene, 128, 25) in (b"2MiB", b"4MiB")


@pytest.mark.long
@pytest.mark.timeout(600)
def test_volume_of_1_gib(scene):
    small_volume(scene, 1024, 300)


def prepared_first(durable):
    """Lists the data directory with the preallocated segment first. Returns None while the files are changing."""
    names = sorted(os.listdir(durable.directory), key=lambda name: name != "prepared.tmp")
    with durable.node.wire() as wire:
        idle = b"rdb_bgsave_in_progress:0" in wire.ask("INFO", "persistence")
    prepared = names[0] == "prepared.tmp" and (durable.directory / names[0]).stat().st_size >= MIB
    return names if idle and prepared else None


@pytest.mark.timeout(120)
def test_slow_tar(scene):
    """Several times the bound is written while tar runs. Each copy restores, whichever file it reads first."""
    durable = Durable(scene, **SMALL)
    with durable.start().wire(limit_s=60) as wire:
        n = 8
        overwrite(wire, n)
        for name in "unfinished", "usual":
            began, other = n - 1, Durable(scene, directory=scene.directory / name)
            files = ["."] if name == "usual" else until(lambda: prepared_first(durable), "the node to be idle", 60)
            with subprocess.Popen(["tar", "cf", "-", "--ignore-failed-read", "-C", durable.directory, *files],
                                  stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as tar:
                archive = tar.stdout.read(200000)  # tar now waits in its first large file.
                most = overwrite(wire, 25, [durable.directory], first=n)
                n += 25
                archive += tar.stdout.read()
            assert tar.returncode in (0, 1) and most <= BOUND_BYTES + COPY_BYTES, (tar.returncode, most / MIB)
            other.directory.mkdir()
            subprocess.run(["tar", "xf", "-", "-C", other.directory], input=archive, timeout=60, check=True)
            assert min(rounds_of(other.start())) >= began
            other.kill()
    durable.kill()  # The directory now has a gap after the segments that were kept for the copy.
    ctl(None, "wal", "verify", durable.directory)
    assert rounds_of(durable.start()) == [n - 1] * N_KEYS


@pytest.mark.elections("2s")
@pytest.mark.timeout(180)
def test_cluster_with_idle_groups(scene):
    """One of four groups gets all writes. No member keeps its WAL for the idle groups or for a member that is down."""
    cluster = Cluster(scene, cluster__groups=4, **SMALL).start_all().calm(60)
    directories = [cluster.directory_of(i) for i in range(3)]
    with cluster.nodes[0].wire(limit_s=60) as wire:
        assert set(ask_all(wire, [("SET", f"idle{k}", "1") for k in range(40)])) == {"OK"}
        most = overwrite(wire, 20, directories, "{a}")
        cluster.stop(2)
        most = max(most, overwrite(wire, 20, directories, "{a}", first=20))
    assert most <= MEMBER_BYTES, f"{most / MIB:.1f} MiB"
    cluster.start(2)
    cluster.ready()
    assert rounds_of(cluster.nodes[2], "{a}") == [39] * N_KEYS


@pytest.mark.elections("2s")
@pytest.mark.timeout(180)
def test_group_without_quorum(scene):
    """An entry that its group cannot commit does not keep the WAL of the other groups, and survives a restart."""
    cluster = Cluster(scene, cluster__groups=16, cluster__replicas=2, **SMALL)
    said = cluster.start_all().calm(60).status(0)
    with cluster.nodes[0].wire(limit_s=60) as wire, cluster.nodes[0].wire(limit_s=60) as waiting:
        tags = {wire.ask("CLUSTER", "KEYSLOT", k) * 16 // 16384: f"{{{k}}}" for k in range(200)}
        led = {tuple(said["voters"][g]): tags[g] for g in range(16) if said["leaders"][g] == "node-1"}
        lost, alive = led["node-1", "node-3"], led["node-1", "node-2"]
        cluster.pause(2)
        waiting.send(b"SET %sx 1\r\n" % lost.encode())
        most = overwrite(wire, 30, [cluster.directory_of(0)], alive)
    assert most <= MEMBER_BYTES, f"{most / MIB:.1f} MiB"
    cluster.kill(0)
    cluster.resume(2)
    cluster.start(0)
    cluster.ready()
    with cluster.nodes[0].wire(limit_s=60) as wire:
        until(lambda: not isinstance(wire.ask("GET", lost + "x"), Refused), "the group to serve again", 60)
    assert rounds_of(cluster.nodes[0], alive) == [29] * N_KEYS
