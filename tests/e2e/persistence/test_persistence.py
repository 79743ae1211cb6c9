"""This suite tests a persistent node from the operator's point of view.

It covers recovery, commands, INFO, metrics, runtime settings, a locked or unreadable data directory, and shutdown.
"""
import json
import os
import pathlib
import signal
import subprocess
import time

import pytest

from kit.loomctl import ctl
from kit.preload import held_replay, preloaded
from kit.shutdown_log import check_phases, said
from kit.until import until
from kit.wire import Closed, Refused, command

pytestmark = pytest.mark.races

DISK_METRICS = (
    "loomcache_wal_bytes_total", "loomcache_wal_fsync_seconds_count",
    "loomcache_wal_fsync_seconds_sum", "loomcache_wal_batch_entries_count",
    "loomcache_wal_disk_bytes", "loomcache_wal_accepts_writes",
    "loomcache_snapshots_total", "loomcache_snapshot_failures_total",
    "loomcache_recovery_progress_ratio", "loomcache_recovery_seconds",
    'loomcache_raft_term{group="0"}', 'loomcache_raft_commit_index{group="15"}')
SNAPSHOT_METRICS = ("loomcache_snapshot_duration_seconds", "loomcache_snapshot_age_seconds",
                    "loomcache_snapshot_bytes")
LOADING = "LOADING LoomCache is loading the dataset in memory"


def durable(scene, wait=True, **options):
    options.setdefault("persistence__dir", scene.directory / "data")
    options.setdefault("persistence__segment_size", "4MiB")
    options.setdefault("persistence__reserve", "1MiB")
    return scene.node(wait=wait, server__persistence_enabled="true", **options)


def fill(wire, n, value=b"x" * 20):
    """Performs n acknowledged writes. Keys repeat, so that the WAL is long and the data set is small."""
    at = 0
    while at < n:
        batch = min(10_000, n - at)
        wire.send(b"".join(command("SET", f"k{(at + i) % 1000}", value) for i in range(batch)))
        for _ in range(batch):
            assert wire.line() == b"+OK"
        at += batch


def test_how_long_a_snapshot_has_been_running(scene):
    hang = scene.directory / "hang"
    node = durable(scene, env=preloaded(snapshot_hangs=hang))
    names = "rdb_current_bgsave_time_sec", "aof_current_rewrite_time_sec"
    with node.wire() as wire:
        assert wire.ask("SET", "k", "v") == "OK"
        hang.touch()
        assert all(wire.info("persistence")[name] == -1 for name in names)
        began = time.monotonic()
        assert wire.ask("BGSAVE") == "Background saving started"

        def has_run_a_second():
            seconds = [wire.info("persistence")[name] for name in names]
            assert all(0 <= each <= time.monotonic() - began + .1 for each in seconds), seconds
            return min(seconds) >= 1
        until(has_run_a_second, "a second of it")
        hang.unlink()
        until(lambda: wire.info("persistence")["rdb_saves"] == 1, "the snapshot")
        said = wire.info("persistence")
        assert all(said[name] == -1 for name in names)
        assert 0 < float(said["snapshot_last_cut_usec"]) < 1e6 * (time.monotonic() - began), said


def test_commands(scene):
    began = int(time.time())
    node = durable(scene)
    with node.wire() as wire, node.wire() as other:
        assert began <= wire.ask("LASTSAVE") <= time.time(), "none yet: when the node started"
        assert wire.info("persistence")["rdb_saves"] == 0 and wire.info("persistence")["rdb_last_bgsave_time_sec"] == -1
        fill(wire, 1000)
        until(lambda: wire.info("persistence")["rdb_changes_since_last_save"] != 0, "changes to be counted")
        assert wire.ask("BGSAVE") == "Background saving started"
        until(lambda: wire.info("persistence")["rdb_saves"] == 1, "the snapshot")
        assert wire.ask("SAVE") == "OK" and wire.info("persistence")["rdb_saves"] == 2
        assert began <= wire.ask("LASTSAVE") <= time.time()
        assert wire.ask("BGSAVE", "SCHEDULE") == "Background saving started"
        until(lambda: wire.info("persistence")["rdb_saves"] == 3, "the snapshot")
        assert wire.ask("BGREWRITEAOF") == "Background append only file rewriting started"
        until(lambda: wire.info("persistence")["rdb_saves"] == 4, "the snapshot")
        assert wire.ask("BGSAVE", "LATER") == "ERR syntax error"
        assert wire.ask("WAITAOF", 1, 0, 0) == [1, 0]
        assert "restart the node" in wire.ask("DEBUG", "RELOAD")
        assert wire.ask("MULTI") == "OK" and "not allowed" in wire.ask("SAVE")
        assert wire.ask("EXEC").startswith("EXECABORT")
        # Of two concurrent requests, one saves and the other is refused. Both get a reply.
        wire.send(command("SAVE"))
        other.send(command("SAVE"))
        replies = sorted([wire.reply(), other.reply()])
        assert replies in (["ERR Background save already in progress", "OK"], ["OK", "OK"]), replies


def test_save_keeps_the_order(scene):
    """Commands that are pipelined with SAVE get their replies in order, and other clients do not wait."""
    node = durable(scene)
    with node.wire() as wire:
        wire.send(command("SET", "a", 1) + command("GET", "a") + command("SAVE")
                  + command("GET", "a") + command("PING") + command("INCR", "a")
                  + command("MULTI") + command("GET", "a") + command("EXEC") + command("ECHO", "z"))
        replies = [wire.reply() for _ in range(10)]
    assert replies == ["OK", b"1", "OK", b"1", "PONG", 2, "OK", "QUEUED", [b"2"], b"z"], replies
    with node.wire() as wire:
        wire.send(command("CLIENT", "REPLY", "SKIP") + command("SAVE") + command("ECHO", "y"))
        assert wire.reply() == b"y"
        wire.send(command("SAVE"))  # The client then disconnects.
    with node.wire() as wire:
        until(lambda: wire.info("persistence")["rdb_saves"] == 3, "the snapshot nobody waits for")
        assert wire.ask("PING") == "PONG"


def test_info_and_metrics(scene):
    node = durable(scene, cluster__groups=16)
    with node.wire() as wire:
        fill_noise(wire, 1)
        fields = wire.info("persistence")
        assert fields["loading"] == 0 and fields["aof_enabled"] == 1, fields
        assert fields["wal_sync"] == "always" and fields["wal_accepts_writes"] == 1, fields
        assert fields["aof_last_write_status"] == "ok" and fields["persistence_phase"] == "ready"
        assert fields["wal_bytes"] > 1 << 20 and fields["wal_fsyncs"] > 0, fields
        assert float(fields["wal_fsync_p50_usec"]) > 0, fields
        assert float(fields["wal_fsync_p50_usec"]) <= float(fields["wal_fsync_p99.9_usec"]), fields
        assert fields["raft_groups"] == 16 and "loading_start_time" not in fields, fields
        metrics = node.metrics()
        for name in DISK_METRICS:
            assert name in metrics, f"no {name} in {sorted(metrics)}"
        assert metrics["loomcache_wal_bytes_total"] >= fields["wal_bytes"]
        assert metrics["loomcache_wal_fsync_seconds_sum"] > 0
        assert metrics["loomcache_wal_accepts_writes"] == 1
        assert metrics["loomcache_recovery_progress_ratio"] == 1
        assert metrics['loomcache_raft_term{group="3"}'] >= 1
        assert metrics["loomcache_snapshots_total"] == 0
        assert not any(name in metrics for name in SNAPSHOT_METRICS), "there was no snapshot"
        assert wire.ask("SAVE") == "OK"
        metrics = node.metrics()
        assert metrics["loomcache_snapshots_total"] == 1
        assert metrics["loomcache_snapshot_bytes"] > 0
        assert 0 <= metrics["loomcache_snapshot_age_seconds"] < 60
        assert 0 <= metrics["loomcache_snapshot_duration_seconds"] < 60
        assert wire.info("persistence")["rdb_changes_since_last_save"] == 0
    in_memory = scene.node()
    metrics = in_memory.metrics()
    for name in DISK_METRICS + SNAPSHOT_METRICS:
        assert name not in metrics, f"{name} without a disk"


def test_info_inside_exec_does_not_wait_for_config_set(scene):
    """This could deadlock: EXEC holds partitions, and CONFIG SET waits for them while it holds the config lock."""
    node = durable(scene, server__threads=2)
    transaction = [("MULTI",), ("GET", "k"), *[("INFO", "persistence")] * 50, ("EXEC",)]
    with node.wire() as reader, node.wire() as setter:
        for _ in range(20):
            reader.send(b"".join(command(*words) for words in transaction))
            for i in range(20):
                assert setter.ask("CONFIG", "SET", "maxmemory", (1 << 30) + i) == "OK"
            assert b"wal_sync:always" in [reader.reply() for _ in transaction][-1][-1]


@pytest.mark.defaults("snapshot.entries")
def test_live_settings(scene):
    node = durable(scene)
    with node.wire() as wire:
        assert wire.ask("CONFIG", "GET", "appendonly") == [b"appendonly", b"yes"]
        assert wire.ask("CONFIG", "GET", "dir") == [b"dir", str(scene.directory / "data").encode()]
        for ours, redis in (("interval", b"everysec"), ("never", b"no"), ("always", b"always")):
            assert wire.ask("CONFIG", "SET", "persistence.sync", ours) == "OK"
            assert wire.ask("CONFIG", "GET", "appendfsync")[1] == redis
            assert wire.info("persistence")["wal_sync"] == ours
            fill(wire, 100)
            assert wire.ask("GET", "k1") == b"x" * 20
        assert wire.ask("CONFIG", "SET", "appendfsync", "everysec") == "OK"
        assert wire.ask("WAITAOF", 1, 0, 0) == [1, 0]
        assert wire.ask("CONFIG", "SET", "snapshot.entries", 50) == "OK"
        assert wire.ask("CONFIG", "GET", "save")[1] == b"1 50"
        for i in range(200):  # Sequential writes produce one WAL entry each.
            assert wire.ask("SET", "k", i) == "OK"
        until(lambda: wire.info("persistence")["rdb_saves"] != 0, "a snapshot that is due")
        assert isinstance(wire.ask("CONFIG", "SET", "persistence.dir", "/tmp"), Refused)


def test_data_come_back(scene):
    node = durable(scene)
    with node.wire() as wire:
        fill(wire, 3000)
        assert wire.ask("SET", "t", "v", "EX", 1000) == "OK"
        assert wire.ask("SAVE") == "OK"
        assert wire.ask("SET", "late", "v") == "OK" and wire.ask("DEL", "k1") == 1
        wire.send(command("SHUTDOWN"))
        assert wire.is_closed()
    assert node.ended() == 0
    lines = check_phases(node)
    assert lines[4][1] == "all writes are on disk" and lines[6][1] == "stopped 1 Raft group", lines
    node = durable(scene)
    with node.wire() as wire:
        assert wire.ask("DBSIZE") == 1001 and wire.ask("GET", "late") == b"v"
        assert wire.ask("EXISTS", "k1") == 0 and wire.ask("GET", "k2") == b"x" * 20
        assert 900 < wire.ask("TTL", "t") <= 1000
    assert "recovery complete: 1001 keys" in node.log(), node.log()


def test_shutdown_save(scene):
    for words, snapshots in ((("SAVE",), 1), (("NOSAVE",), 0)):
        directory = scene.directory / words[0]
        node = durable(scene, persistence__dir=directory)
        with node.wire() as wire:
            fill(wire, 100)
            wire.send(command("SHUTDOWN", *words))
            assert wire.is_closed()
        assert node.ended() == 0
        check_phases(node)
        assert len(list(directory.glob("*.manifest"))) == snapshots, list(directory.iterdir())


def fill_noise(wire, megabytes):
    """Writes random values, which the WAL cannot compress."""
    for i in range(megabytes * 16):
        assert wire.ask("SET", f"noise{i % 16}", os.urandom(64 << 10)) == "OK"


def long_log(scene):
    """Creates a data directory with 1000 keys, whose WAL is long enough for held_replay()."""
    node = durable(scene, persistence__sync="never")
    with node.wire() as wire:
        fill_noise(wire, 8)
        assert wire.ask("FLUSHALL") == "OK"
        fill(wire, 10_000)
    node.stop()


def is_loading(node):
    """Returns True if the node replies with LOADING, False if it serves, and None if it cannot be reached."""
    try:
        with node.wire() as wire:
            return wire.ask("GET", "k1") == LOADING
    except (ConnectionError, Closed):
        return None


def while_recovering(scene, look):
    """Returns a node, the result of look(node) during its recovery, and a function that lets the recovery continue."""
    switch, held = held_replay(scene)
    node = durable(scene, wait=False, **held)
    until(lambda: is_loading(node) is not None, "the port to answer")
    seen = look(node)
    assert is_loading(node), "the WAL is too short to hold the recovery"
    return node, seen, switch.unlink


def test_recovery_is_visible(scene):
    def look(node):
        with node.wire() as wire:
            return (wire.ask("PING"), wire.info("persistence"), node.http("/health"), node.metrics(),
                    ctl(node, "status")[0], (node.http("/readyz")[0], node.http("/livez")[0]))

    long_log(scene)
    node, (pong, fields, (status, body), metrics, shown, probes), resume = while_recovering(scene, look)
    assert pong == LOADING and probes == (503, 200), (pong, probes)
    assert fields["loading"] == 1 and "loading_loaded_perc" in fields, fields
    health = json.loads(body)
    assert status == 200 and health["status"] == "recovering", body
    assert 0 <= health["percent"] <= 100 and "recovery in progress" in health["reasons"][0], body
    assert 0 <= metrics["loomcache_recovery_progress_ratio"] <= 1
    assert "loading data" in shown, shown
    with node.wire() as wire:
        assert wire.ask("CONFIG", "SET", "snapshot.entries", 77) == "OK"
        resume()
        node.wait_ready()
        assert wire.ask("GET", "k1") == b"x" * 20 and wire.ask("PING") == "PONG"
        assert wire.info("persistence")["loading"] == 0 and wire.info("persistence")["recovery_replayed_entries"] > 0
    assert node.http("/readyz")[0] == 200 and json.loads(node.http("/health")[1])["status"] == "ok"


def test_stop_while_recovering(scene, is_timed):
    """SIGTERM aborts recovery promptly, with all shutdown phases and exit code 0. No data is lost."""
    long_log(scene)
    node, health, resume = while_recovering(scene, lambda node: json.loads(node.http("/health")[1]))
    node.process.send_signal(signal.SIGTERM)
    node.wait_log("shutdown 1/")
    resume()
    began = time.monotonic()
    assert node.ended() == 0, node.log()
    assert not is_timed or time.monotonic() - began < 10
    lines = check_phases(node)
    assert health["percent"] < 75, f"it was nearly done, nothing is proven: {health}"
    assert "WAL replay complete" not in node.log() and "ready:" not in node.log(), "it was not given up"
    assert "recovery was not complete" in lines[4][1] and "never in use" in lines[6][1], lines
    node = durable(scene)
    with node.wire() as wire:
        assert wire.ask("DBSIZE") == 1000


def damage(path):
    body = bytearray(path.read_bytes())
    at = len(body.rstrip(b"\0")) // 2
    body[at] ^= 0xFF
    path.write_bytes(body)


def test_damage_stops_the_start(scene):
    """Corruption stops startup with exit code 1 and one message that names the file and offset. No file changes."""
    node = durable(scene, persistence__segment_size="1MiB")
    with node.wire() as wire:
        fill_noise(wire, 4)
    node.stop()
    segments = sorted((scene.directory / "data").glob("*.dat"))
    assert len(segments) > 2, segments
    damage(segments[0])
    before = {path.name: path.read_bytes() for path in (scene.directory / "data").glob("*.dat")}
    node = durable(scene, wait=False, persistence__segment_size="1MiB")
    assert node.ended() == 1, node.log()
    log = node.log()
    assert segments[0].name in log and "offset" in log and "loomctl wal" in log, log
    assert "loomcache: " in log, "for people, on standard error"
    assert [line[0] for line in said(node)] == list(range(1, 9)), log
    after = {path.name: path.read_bytes() for path in (scene.directory / "data").glob("*.dat")}
    assert before == after, "a start that is refused must not touch the data"


def test_directory_that_cannot_be_made(scene):
    scene.file("plain", "a file")
    node = durable(scene, wait=False, persistence__dir=scene.directory / "plain" / "data")
    assert node.ended() == 1
    assert "plain/data" in node.log(), node.log()


def test_writers_while_stopping(scene):
    """Every write that was acknowledged during shutdown is present after a restart."""
    node = durable(scene, shutdown__drain="2s")
    acknowledged = 0
    with node.wire() as wire:
        for _ in range(200):
            assert wire.ask("INCR", "n") == acknowledged + 1
            acknowledged += 1
        wire.send(command("INCR", "n") * 500)
        node.process.send_signal(signal.SIGTERM)
        try:
            while True:
                assert wire.reply() == acknowledged + 1
                acknowledged += 1
        except Closed:
            pass
    assert node.ended() == 0, node.log()
    check_phases(node)
    node = durable(scene)
    with node.wire() as wire:
        assert int(wire.ask("GET", "n")) >= acknowledged >= 200


def in_small_disk(scene):
    """Runs a node in its own mount namespace, in which `disk` is a 24 MB file system."""
    disk = scene.directory / "disk"
    disk.mkdir()
    done = subprocess.run(["unshare", "-rm", "mount", "-t", "tmpfs", "x", str(disk)], timeout=20,
                          capture_output=True, text=True, check=False)
    if done.returncode != 0:
        pytest.skip(f"no file system of its own for a test here: {done.stderr.strip()}")
    script = f'mount -t tmpfs -o size=24m x {disk} && head -c 8M /dev/zero >{disk}/ballast && exec "$@"'
    node = durable(scene, prefix=("unshare", "-rm", "sh", "-c", script, "sh"),
                   persistence__dir=disk / "data", persistence__segment_size="1MiB")
    return node, pathlib.Path(f"/proc/{node.process.pid}/root{disk}")


@pytest.mark.slow
def test_full_disk(scene):
    """On a full disk, writes fail with an error message and reads are served. Writes resume once space is freed."""
    node, disk = in_small_disk(scene)
    with node.wire() as wire:
        assert wire.ask("SET", "first", "v") == "OK"
        until(lambda: str(wire.ask("SET", "noise", os.urandom(64 << 10))) != "OK", "a full disk", 30)
        refused = wire.ask("SET", "k", "v")
        assert refused.startswith("MISCONF ") and "space" in refused, refused
        assert wire.ask("DEL", "first").startswith("MISCONF ")
        assert wire.ask("GET", "first") == b"v" and wire.ask("PING") == "PONG"
        fields = wire.info("persistence")
        assert fields["wal_accepts_writes"] == 0 and fields["aof_last_write_status"] == "err", fields
        assert "space" in fields["wal_refusal"], fields
        assert node.metrics()["loomcache_wal_accepts_writes"] == 0
        status, body = node.http("/health")
        assert status == 200 and "space" in json.loads(body)["reasons"][0], body
        (disk / "ballast").unlink()
        until(lambda: wire.ask("SET", "k", "v") == "OK", "writes to be taken again")
        assert node.metrics()["loomcache_wal_accepts_writes"] == 1
        assert json.loads(node.http("/health")[1])["reasons"] == []
        assert wire.info("persistence")["aof_last_write_status"] == "ok"
        assert "wal_refusal" not in wire.info("persistence")
        assert wire.ask("GET", "first") == b"v" and wire.ask("GET", "k") == b"v"
    node.stop()
    check_phases(node)
