"""This suite tests backups of clusters in which no node holds every Raft group, and restores with other numbers of
groups."""
import contextlib
import os
import pathlib
import subprocess

import pytest

from kit import where
from kit.cluster import Cluster, as_map
from kit.durable import NO_SYNC, ask_all
from kit.loomctl import run, tool
from kit.unreplicated import LIBRARY, holder, running_sharded
from kit.until import until

KEYS = 300
BACKUP_METRIC = "loomcache_backup_last_success_timestamp_seconds"


def fill(node):
    with node.wire(limit_s=60) as wire:
        assert wire.ask("FUNCTION", "LOAD", LIBRARY) == b"kept"
        assert wire.ask("ACL", "SETUSER", "app", "on", ">secret", "~*", "+@all") == "OK"
        assert set(ask_all(wire, [("SET", f"key{i}", i) for i in range(KEYS)])) == {"OK"}
        # This hash spans several records and blocks of a snapshot.
        assert wire.ask("HSET", "hash", *(word for i in range(3000) for word in (i, f"{i:0200}"))) == 3000


def check(node):
    with node.wire(limit_s=60) as wire:
        until(lambda: wire.ask("AUTH", "app", "secret") == "OK", "the restored user", 60)
        values = ask_all(wire, [("FCALL", "fetch", 1, f"key{i}") for i in range(KEYS)])
        assert values == [b"%d" % i for i in range(KEYS)], values
        assert wire.ask("HLEN", "hash") == 3000


def check_standalone(scene, directory):
    single = scene.node(server__persistence_enabled="true", persistence__dir=directory)
    check(single)
    single.stop()


def check_backup(scene, file):
    tool("restore", file, f"{file}.restored")
    check_standalone(scene, f"{file}.restored")


@pytest.mark.slow
@pytest.mark.elections
@pytest.mark.timeout(180)
def test_restore_with_other_numbers_of_groups(scene):
    old, file = running_sharded(scene), scene.directory / "backup"
    fill(old.nodes[0])
    words = [f"word{i}" for i in range(50)]
    with old.nodes[0].wire(limit_s=60) as wire:
        assert set(ask_all(wire, [("SELECT", 5), *(("SET", word, 1) for word in words)])) == {"OK"}
    assert all(node["groups"] < 8 for node in old.status(0)["nodes"].values())
    tool("backup", file, port=old.ports[1])
    old.stop_all()
    assert "expected a power of two" in tool("restore", file, scene.directory / "three", "--groups", 3, code=2)
    tool("restore", file, scene.directory / "single", "--groups", 1)
    check_standalone(scene, scene.directory / "single")
    new = Cluster(scene, 2, directory=scene.directory / "new", cluster__groups=16, cluster__replicas=1,
                  database_DOT_5__sharded="false", **NO_SYNC)
    new.directory.mkdir()
    tool("restore", file, new.directory_of(0), "--groups", 16)
    new.start(0, cluster__groups=2)
    new.ready().start(1)
    until(lambda: new.status(0)["nodes"]["node-1"]["groups"] < 16, "groups to move to the second node", 60)
    assert len(new.ready().status(1)["leaders"]) == 16
    check(new.nodes[1])
    with new.nodes[1].wire(limit_s=60) as wire:  # The database is unsharded now, so one script reaches all its keys.
        assert wire.ask("SELECT", 5) == "OK"
        assert wire.ask("EVAL", "return redis.call('EXISTS', unpack(KEYS))", len(words), *words) == len(words)
    new.stop_all()


def test_through_a_pipe(scene):
    node = scene.node(server__persistence_enabled="true", persistence__dir=scene.directory / "data")
    fill(node)

    def ctl(*words, data=b""):
        return subprocess.run([where.build() / "loomctl", *map(str, words)], input=data, capture_output=True,
                              timeout=60, check=False)
    assert ctl("-p", node.port, "backup", "--unconfirmed", "-").returncode == 0
    assert node.metrics()[BACKUP_METRIC] == 0
    done = ctl("-p", node.port, "backup", "-")
    first = node.metrics()[BACKUP_METRIC]
    assert first > 0
    until(lambda: ctl("-p", node.port, "confirm-backup").returncode == 0 and node.metrics()[BACKUP_METRIC] > first,
          "confirm-backup to advance the metric")
    assert done.returncode == 0 and b"backup written" in done.stderr, done.stderr
    assert ctl("restore", "-", scene.directory / "cut", data=done.stdout[:-1]).returncode == 1
    assert not (scene.directory / "cut").exists()
    assert ctl("restore", "-", scene.directory / "whole", "--groups", 4, data=done.stdout).returncode == 0
    check_standalone(scene, scene.directory / "whole")
    running = scene.node()
    assert ctl("-p", running.port, "restore", "-", data=done.stdout[:-1]).returncode == 1
    assert ctl("-p", running.port, "restore", "-", data=done.stdout).returncode == 0
    check(running)


@pytest.mark.long
def test_closed_and_stalled_pipes(scene):
    node = scene.node(server__persistence_enabled="true", persistence__dir=scene.directory / "data")
    with node.wire() as wire:
        assert wire.ask("SET", "large", os.urandom(2 << 20)) == "OK"
    backup = [where.build() / "loomctl", "-p", str(node.port), "backup", "-"]
    for words in ([backup[0], "restore", "-", scene.directory / "stalled"], backup):
        process = subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
        scene.cleanups.append(process.kill)
        wchan = pathlib.Path(f"/proc/{process.pid}/wchan")
        until(lambda wchan=wchan: "pipe" in wchan.read_text(), "loomctl to wait for its pipe")
        process.terminate()
        assert process.wait(20) == 1 and b"interrupted" in process.stderr.read()
    assert not (scene.directory / "stalled").exists()
    done = subprocess.run(["sh", "-c", '"$@" >&-', "sh", *backup], capture_output=True, timeout=60, check=False)
    assert done.returncode == 1 and b"standard output: cannot write" in done.stderr, done.stderr


@pytest.mark.elections
@pytest.mark.long
@pytest.mark.timeout(180)
def test_missing_slots_fail_the_backup(scene):
    cluster = running_sharded(scene)
    fill(cluster.nodes[0])
    first = holder(cluster, 0)  # Every command needs the ACL users in this group.
    cluster.kill((first + 1) % 3)
    until(lambda: any(node["state"] == "unreachable" for node in cluster.status(first)["nodes"].values()),
          "the loss to be noticed", 60)
    said = tool("backup", scene.directory / "backup", port=cluster.ports[first], code=1)
    assert "no member supplied slots" in said, said
    assert not list(scene.directory.glob("backup*"))
    cluster.stop_all()


@pytest.mark.elections
@pytest.mark.long
@pytest.mark.timeout(300)
def test_while_replicas_move(scene):
    """Every backup that succeeds is complete, and a node does not offer a group that it has not caught up in."""
    cluster = Cluster(scene, 5, cluster__groups=16, cluster__replicas=1, **NO_SYNC)
    for i in range(3):
        cluster.start(i)
    fill(cluster.ready().calm(60).nodes[0])
    files = [scene.directory / f"backup-{i}" for i in range(8)]
    for i, file in enumerate(files):
        if i % 4 == 0:
            cluster.start(3 + i // 4)
        done = run("backup", file, port=cluster.ports[i % 3])
        assert done.returncode == 0, done
    cluster.ready().calm(60)
    with cluster.nodes[0].wire(limit_s=60) as wire:
        def offered():
            return as_map(wire.ask("LOOM.BACKUP", "BEGIN")).get("groups")
        assert len(until(offered, "a snapshot", 60)) < 16
    cluster.stop_all()
    for file in files:
        check_backup(scene, file)


@pytest.mark.slow
@pytest.mark.elections
@pytest.mark.timeout(300)
def test_during_and_after_splits(scene):
    cluster = running_sharded(scene, cluster__groups=2, cluster__replicas=2)
    fill(cluster.nodes[0])
    files = []

    def has_split():
        with cluster.nodes[0].wire(limit_s=60) as wire:
            wire.ask("LOOM.CLUSTER", "GROUPS", 8)
        is_done = all(len(cluster.status(i)["leaders"]) == 8 for i in range(3))
        files.append(scene.directory / f"backup-{len(files)}")
        tool("backup", files[-1], port=cluster.ports[len(files) % 3])
        return is_done
    until(has_split, "eight groups", 120)
    cluster.stop_all()
    assert "in 8 groups" in tool("wal", "verify", files[-1])
    for file in files[:3] + files[3:][-1:]:
        check_backup(scene, file)


@pytest.mark.elections
@pytest.mark.long
@pytest.mark.timeout(300)
def test_a_source_dies(scene):
    cluster, file = running_sharded(scene, 5, cluster__expect=5, cluster__replicas=3), scene.directory / "backup"
    fill(cluster.nodes[0])
    with subprocess.Popen([where.build() / "loomctl", "-p", str(cluster.ports[0]), "backup", file]) as backup:
        scene.cleanups.append(backup.kill)
        cluster.kill(until(lambda: next((i for i in range(1, 5) if "backup started" in cluster.nodes[i].log()), None),
                           "a second source", 60))
        assert backup.wait(200) == 0
    cluster.stop_all()
    check_backup(scene, file)


def is_writing_keys(directory):
    with contextlib.suppress(FileNotFoundError):  # A snapshot is renamed when it is complete.
        return any(path.stat().st_size > 30_000 for path in directory.glob("**/snap*.part"))
    return False


@pytest.mark.slow
def test_flushdb_does_not_fail_a_backup(scene):
    cluster, file = running_sharded(scene, 1, cluster__expect=1, snapshot__rate="1MiB"), scene.directory / "backup"
    node = cluster.nodes[0]
    fill(node)
    with node.wire(limit_s=60) as wire:
        assert wire.ask("SELECT", 1) == "OK"
        # At this rate, the snapshot takes 4 s.
        assert set(ask_all(wire, [("SET", i, os.urandom(20_000)) for i in range(200)])) == {"OK"}
        with subprocess.Popen([where.build() / "loomctl", "-p", str(cluster.ports[0]), "backup", file]) as backup:
            scene.cleanups.append(backup.kill)
            until(lambda: is_writing_keys(cluster.directory_of(0)), "the snapshot to write keys", 30)
            assert wire.ask("FLUSHDB") == "OK"
            assert backup.wait(50) == 0
    assert "snapshot aborted" not in node.log()
    cluster.stop_all()
    check_backup(scene, file)
