"""This suite tests startup recovery: loading, a torn WAL tail, corruption, a bad snapshot, and a second process."""
import hashlib
import json
import random
import re
import shutil
import subprocess

from kit import where
from kit.durable import BATCH, Durable, ask_all, picture
from kit.preload import held_replay, preloaded
from kit.until import until
from kit.wire import Closed, Refused, Wire, command

MIB = 1 << 20


def fill(wire, n, n_bytes=500, name="k"):
    """Writes n keys with incompressible values, and returns them as a dict."""
    expected = {key: hashlib.shake_128(key).digest(n_bytes)
                for key in (b"%s:%d" % (name.encode(), i) for i in range(n))}
    assert set(ask_all(wire, [("SET", key, value) for key, value in expected.items()])) == {"OK"}
    return expected


def holds(wire, expected):
    values = {key: value for key, (value, _) in picture(wire).items()}
    assert values.keys() == expected.keys(), (len(values), len(expected))
    assert values == expected


def flip(path, at):
    """Corrupts one byte of a file. A second call restores it."""
    with open(path, "r+b") as file:
        file.seek(at)
        byte = file.read(1)[0]
        file.seek(at)
        file.write(bytes([byte ^ 0x40]))


def data_end(path):
    """Returns the offset at which the trailing zeros of a partly filled WAL segment begin."""
    return len(path.read_bytes().rstrip(b"\0"))


def tool(*words):
    return subprocess.run([str(where.build() / "loomctl"), *map(str, words)], timeout=60,
                          capture_output=True, text=True, check=False, stdin=subprocess.DEVNULL)


def refuses(durable, *words, code=None):
    """Asserts that the node fails to start, and that its log contains the given words."""
    node = durable.start(wait=False)
    got = node.ended(60)
    assert got != 0 and got < 128 and (code is None or got == code), f"exit code {got}: {node.log()}"
    for word in words:
        assert word in node.log(), f"expected '{word}' in: {node.log()[-2500:]}"
    node.check_log()
    return node.log()


def load_much(durable):
    """Writes a WAL that is long enough for held_replay(), and returns the number of keys."""
    node = durable.start(persistence__sync="never", persistence__segment_size="16MiB")
    value = b"v" * 300
    batches = [command("MSET", *(word for i in range(1000) for word in (b"%d:%d" % (batch, i), value)))
               for batch in range(20)]
    with node.wire() as wire:
        for _ in range(64):  # The batches compress to almost nothing.
            assert wire.ask("SET", "0:0", random.randbytes(MIB // 16)) == "OK"
        for batch in batches * 2:
            wire.send(batch)
            assert wire.reply() == "OK"
    return 20 * 1000


def test_an_empty_node_delays_its_first_replies(scene):
    """The slow disk makes the recovery outlast the delay that applies to a node with data."""
    switch, path = scene.file("slow", ""), scene.directory / "s"
    node = Durable(scene, server__admin_socket=path).start(wait=False, env=preloaded(sync_slow=switch))
    until(lambda: node.listens(path) and node.listens(), "the listeners")
    with node.wire() as wire, Wire(path) as local:
        wire.send(command("PING"))
        local.send(command("GET", "a"))
        node.wait_log("recovery in progress")
        switch.unlink()
        assert wire.reply() == "PONG" and local.reply() is None


def test_loading(scene):
    """During recovery, clients get LOADING, /readyz returns 503, and /health reports the progress."""
    durable = Durable(scene)
    n_keys = load_much(durable)
    durable.kill()
    switch, held = held_replay(scene)
    node = durable.start(wait=False, **held)
    said = {"get": [], "set": [], "info": [], "ready": [], "health": []}

    def watch():
        assert node.process.poll() is None, node.log()
        try:
            with node.wire() as wire:
                said["get"].append(wire.ask("GET", "0:0"))
                said["set"].append(wire.ask("SET", "0:0", b"v" * 300))
                said["info"].append(wire.ask("INFO", "persistence"))
            said["ready"].append(node.http("/readyz")[0])
            said["health"].append(node.http("/health"))
        except (Closed, OSError):
            return False  # The node is not listening yet.
        switch.unlink(missing_ok=True)
        return said["get"][-1] == b"v" * 300 and said["ready"][-1] == 200
    until(watch, "the recovery to end", limit_s=60)
    loading = [reply for reply in said["get"] if isinstance(reply, Refused)]
    assert loading, "the recovery was never seen: the test needs more data"
    assert all(reply.startswith("LOADING ") for reply in loading), loading[:3]
    assert said["set"][0].startswith("LOADING ") and said["set"][-1] == "OK", said["set"][:3]
    assert b"loading:1" in said["info"][0] and b"loading:0" in said["info"][-1], said["info"][0]
    assert said["ready"][0] == 503, said["ready"][:5]
    seen = [json.loads(body) for _, body in said["health"]]
    assert seen[0]["status"] == "recovering", seen[0]
    assert re.search(r"\d+ ?(%|percent)", said["health"][0][1]) or "percent" in seen[0], said["health"][0]
    assert node.http("/livez")[0] == 200 and json.loads(node.http("/health")[1])["status"] == "ok"
    with node.wire() as wire:
        assert wire.ask("DBSIZE") == n_keys
        assert set(ask_all(wire, [("STRLEN", f"{i % 20}:{i}") for i in range(1000)])) == {300}


def test_damage_in_the_middle(scene):
    """A flipped byte in a sealed segment stops startup, with the file and offset in the error. No data is modified."""
    durable = Durable(scene, cluster__groups=16)
    with durable.start().wire() as wire:
        expected = fill(wire, 8000)
    durable.kill()
    segments = durable.segments()
    assert len(segments) >= 4, segments
    for path, at in ((segments[1], 400_000), (segments[0], 200_000)):
        flip(path, at)
        before = {each: each.read_bytes() for each in durable.segments()}
        log = refuses(durable, path.name, "offset")
        offsets = [int(word) for word in re.findall(r"offset (\d+)", log)]
        assert any(at - 200_000 <= offset <= at for offset in offsets), f"{at} is not near {offsets}: {log[-900:]}"
        assert "repair" in log, f"it does not say what can be done: {log}"
        assert before == {each: each.read_bytes() for each in durable.segments()}, "files were changed"
        flip(path, at)
    with durable.start().wire() as wire:
        holds(wire, expected)


def test_damage_before_the_snapshot(scene):
    """Corruption in the part of the WAL that the newest snapshot covers only causes a warning at startup.

    `wal verify` does not advise truncation. A startup that needs the older snapshot fails, until a new snapshot is
    taken.
    """
    durable = Durable(scene)
    with durable.start().wire() as wire:
        expected = fill(wire, 500, name="a")
        assert wire.ask("SAVE") == "OK"
        expected.update(fill(wire, 500, name="b"))
        at = data_end(durable.segments()[-1]) - 50_000
        assert wire.ask("SAVE") == "OK"
        expected.update(fill(wire, 500, name="c"))
    durable.kill()
    path, newest = durable.segments()[-1], snapshots(durable)[-1]
    for byte in (at, at + 8):  # At least one of the two bytes is not padding.
        flip(path, byte)
    for _ in range(3):
        found = tool("wal", "verify", durable.directory)
        assert found.returncode == 1 and f"{path.name}: offset " in found.stdout, found
        assert "no data is lost" in found.stderr and "BGREWRITEAOF" in found.stderr, found
        assert "repair" not in found.stdout + found.stderr, found
        with durable.start().wire() as wire:
            holds(wire, expected)
            said = [line for line in durable.node.log().splitlines() if "no data is lost" in line]
            assert len(said) == 1 and re.search(path.name + r": offset \d+: .*snapshot", said[0]), durable.node.log()
            assert wire.ask("SET", "more", "1") == "OK"
            expected[b"more"] = b"1"
        durable.kill()
    flip(newest, 100)  # The older snapshot needs the damaged part of the WAL.
    assert "--truncate-at" in refuses(durable, path.name, "offset")
    assert "--truncate-at" in tool("wal", "verify", durable.directory).stderr
    flip(newest, 100)
    with durable.start().wire() as wire:
        assert wire.ask("SAVE") == "OK"
    durable.kill()
    flip(snapshots(durable)[-1], 100)  # Now the older snapshot is also newer than the damage.
    with durable.start().wire() as wire:
        holds(wire, expected)


def test_missing_segment(scene):
    durable = Durable(scene)
    with durable.start().wire() as wire:
        expected = fill(wire, 8000)
    durable.kill()
    for victim in (durable.segments()[1], durable.segments()[0]):
        away = scene.directory / "away"
        victim.rename(away)
        refuses(durable, "missing", ".dat")
        away.rename(victim)
    with durable.start().wire() as wire:
        holds(wire, expected)


def test_repair(scene):
    """The truncation that the error message proposes keeps all earlier writes and removes all later writes."""
    durable = Durable(scene)
    with durable.start().wire() as wire:
        expected = fill(wire, 8000)
    durable.kill()
    path = durable.segments()[1]
    flip(path, 400_000)
    log = refuses(durable, path.name)
    place = re.search(r"--truncate-at (\w+:\d+)", log)
    assert place, f"it does not say where to cut: {log}"
    found = tool("wal", "verify", durable.directory)
    assert found.returncode != 0 and path.name in found.stdout + found.stderr, found
    done = tool("wal", "repair", durable.directory, "--truncate-at", place[1], "--yes")
    assert done.returncode == 0, done
    assert tool("wal", "verify", durable.directory).returncode == 0
    with durable.start().wire() as wire:
        values = {key: value for key, (value, _) in picture(wire).items()}
        assert all(value == expected[key] for key, value in values.items())
        # fill() pipelines BATCH commands, which may appear in the WAL in any order.
        whole = len(values) // BATCH * BATCH
        keys = list(expected)
        assert 0 < whole < len(keys), len(values)
        assert values.keys() >= set(keys[:whole]) and values.keys() <= set(keys[:whole + BATCH])


def torn(scene, tear):
    """Writes 100 single keys, then an MSET as the last frame. tear() then damages the end of the WAL."""
    durable = Durable(scene, cluster__groups=16)
    with durable.start().wire() as wire:
        for i in range(100):
            assert wire.ask("SET", "k", i) == "OK"
        keys = [f"m{i}" for i in range(50)]
        assert wire.ask("MSET", *(word for key in keys for word in (key, random.Random(key).randbytes(50)))) == "OK"
    durable.kill()
    path = next(path for path in reversed(durable.segments()) if data_end(path) > 4096)
    tear(path, data_end(path))
    with durable.start().wire() as wire:
        assert wire.ask("GET", "k") == b"99" and wire.ask("DBSIZE") == 1, wire.ask("KEYS", "*")[:9]
        assert re.search("torn|cut", durable.node.log()), durable.node.log()
        assert wire.ask("SET", "after", "1") == "OK"
    with durable.restart().wire() as wire:
        holds(wire, {b"k": b"99", b"after": b"1"})
        assert not re.search("torn|cut", durable.node.log()), "the same tail was cut twice"


def test_torn_tail_zeros(scene):
    """The last write reached the disk only partly, so that its end is still zeros."""
    def tear(path, end):
        with open(path, "r+b") as file:
            file.seek(end - 700)
            file.write(b"\0" * 700)
    torn(scene, tear)


def test_torn_tail_flip(scene):
    torn(scene, lambda path, end: flip(path, end - 900))


def test_torn_tail_short_file(scene):
    def tear(path, end):
        with open(path, "r+b") as file:
            file.truncate(end - 300)
    torn(scene, tear)


def snapshots(durable):
    """Returns the snapshot manifests, oldest first."""
    return sorted(durable.directory.glob("snapshot-*.manifest"))


def with_two_snapshots(scene):
    durable = Durable(scene)
    with durable.start().wire() as wire:
        expected = fill(wire, 3000, name="a")
        assert wire.ask("SAVE") == "OK"
        expected.update(fill(wire, 3000, name="b"))
        assert wire.ask("DEL", "a:7") == 1 and expected.pop(b"a:7")
        assert wire.ask("SAVE") == "OK"
        expected.update(fill(wire, 500, name="c"))
        assert wire.ask("LASTSAVE") > 1_600_000_000
    durable.kill()
    assert len(snapshots(durable)) >= 2, "the previous snapshot is not kept"
    return durable, expected


def test_snapshot_and_log(scene):
    durable, expected = with_two_snapshots(scene)
    for _ in range(2):
        with durable.start().wire() as wire:
            holds(wire, expected)
            assert wire.ask("SET", "b:1", "new") == "OK"
            expected[b"b:1"] = b"new"
            assert wire.ask("SAVE") == "OK"
        durable.kill()
    with durable.start().wire() as wire:
        holds(wire, expected)


def test_bad_newest_snapshot(scene):
    """A damaged snapshot is skipped with a warning. The previous snapshot and the WAL restore all data."""
    durable, expected = with_two_snapshots(scene)
    newest = snapshots(durable)[-1]
    part = max(durable.directory.glob(newest.stem + "-g*.snap"), key=lambda path: path.stat().st_size)
    flip(part, part.stat().st_size // 2)
    with durable.start().wire() as wire:
        holds(wire, expected)
        assert part.name in durable.node.log(), durable.node.log()
        assert (durable.directory / "quarantine" / part.name).exists() and newest not in snapshots(durable)
        assert wire.ask("SAVE") == "OK"
    durable.kill()
    flip(snapshots(durable)[-1], 100)  # The valid older snapshot and the WAL after it were kept.
    with durable.start().wire() as wire:
        holds(wire, expected)


def test_bad_manifest(scene):
    durable, expected = with_two_snapshots(scene)
    flip(snapshots(durable)[-1], 100)
    with durable.start().wire() as wire:
        holds(wire, expected)


def restored(scene):
    """Restores the backup of a node with 16 groups. Returns the restored node and its expected contents."""
    origin = Durable(scene, directory=scene.directory / "origin", cluster__groups=16, storage__partitions=16)
    backup = Durable(scene, directory=scene.directory / "restored")
    file = scene.directory / "backup.loom"
    with origin.start().wire() as wire:
        expected = fill(wire, 2000)

    def ctl(*words):
        done = subprocess.run([str(where.build() / "loomctl"), *map(str, words)], timeout=60,
                              capture_output=True, text=True, check=False)
        assert done.returncode == 0, done
    ctl("-p", origin.node.port, "backup", file)
    origin.kill()
    ctl("restore", file, backup.directory)
    return backup, expected


def test_damaged_backup(scene):
    """With a flipped byte in a restored directory, the node names the damaged file instead of starting empty."""
    durable, expected = restored(scene)
    for path in (snapshots(durable)[0], max(durable.directory.glob("*.snap"), key=lambda path: path.stat().st_size)):
        flip(path, path.stat().st_size // 2)
        for _ in range(2):
            refuses(durable, path.name, "offset", "restore a backup")
        assert not durable.segments(), "a log has begun"
        flip(path, path.stat().st_size // 2)
    with durable.start().wire() as wire:
        holds(wire, expected)


def test_backup_of_more_groups(scene):
    """With too few partitions for a backup, the node reports the required storage.partitions and writes nothing."""
    durable, expected = restored(scene)
    before = {path.name for path in durable.directory.iterdir()}
    refuses(Durable(scene, directory=durable.directory, storage__partitions=8, cluster__groups=8),
            "storage.partitions must be at least 16")
    assert {path.name for path in durable.directory.iterdir()} - {"lock"} == before
    with durable.start().wire() as wire:
        holds(wire, expected)


def test_copied_in_two_passes(scene):
    """A copy whose WAL segments are older than its snapshot is refused by the node and by `wal verify`.

    The remedy that both print restores the state of the snapshot.
    """
    durable = Durable(scene)
    with durable.start().wire() as wire:
        expected = fill(wire, 2000, name="a")
        copy = Durable(scene, directory=scene.directory / "copy")
        shutil.copytree(durable.directory, copy.directory)
        expected.update(fill(wire, 2000, name="b"))
        assert wire.ask("SAVE") == "OK"
        for path in durable.directory.glob("snapshot-*"):
            shutil.copy2(path, copy.directory)
        said = refuses(copy, "it ends at position", "before the snapshot at")
        printed = re.search(r"`loomctl (wal repair [^`]*)`", said)[1]
        verified = tool("wal", "verify", copy.directory)
        assert verified.returncode == 1 and printed in verified.stderr, verified
        assert tool(*printed.split(), "--yes").returncode == 0
        assert tool("wal", "verify", copy.directory).returncode == 0
        with copy.start().wire() as other:
            holds(other, expected)
        copy.stop()
        shutil.rmtree(copy.directory)
        shutil.copytree(durable.directory, copy.directory)
    durable.stop()
    with copy.start().wire() as wire:
        holds(wire, expected)


def test_owner_missing(scene):
    """Without the identity file `node`, startup fails with an explanation, and the directory remains usable."""
    durable, expected = with_two_snapshots(scene)
    owner = (durable.directory / "node").read_bytes()
    (durable.directory / "node").unlink()
    for _ in range(2):
        refuses(durable, f"missing state file {durable.directory}/node", "Restore it from a copy")
    verified = tool("wal", "verify", durable.directory)
    assert verified.returncode == 1 and "node: missing state file" in verified.stderr, verified
    (durable.directory / "node").write_bytes(owner)
    with durable.start().wire() as wire:
        holds(wire, expected)


def test_directory_above(scene):
    """If persistence.dir is one level too high, the node starts empty and logs where it found data."""
    above = scene.directory / "above"
    above.mkdir()
    below = Durable(scene, directory=above / "wal")
    below.start()
    below.stop()
    log = Durable(scene, directory=above).start().log()
    assert f"found a data directory at {above}/wal" in log, log


def test_leftovers(scene):
    """Files left by an interrupted snapshot are deleted."""
    durable, expected = with_two_snapshots(scene)
    sequence = int(re.search(r"\d+", snapshots(durable)[-1].name)[0])
    width = len(re.search(r"\d+", snapshots(durable)[-1].name)[0])
    for ending in ("part", "snap"):
        (durable.directory / f"snapshot-{sequence + 1:0{width}d}-g003.{ending}").write_bytes(b"half")
    with durable.start().wire() as wire:
        holds(wire, expected)
    assert not list(durable.directory.glob("*.part"))


def test_second_process(scene):
    durable = Durable(scene)
    node = durable.start()
    log = refuses(Durable(scene, directory=durable.directory), str(durable.directory), "in use by process", code=1)
    assert str(node.process.pid) in log, f"it does not say who has the folder: {log}"
    with node.wire() as wire:
        assert wire.ask("SET", "k", "v") == "OK"


def test_flush_stays_flushed(scene):
    """FLUSHALL, FLUSHDB and SWAPDB are written to the WAL like any other write."""
    durable = Durable(scene)
    with durable.start().wire() as wire:
        fill(wire, 200)
        assert wire.ask("FLUSHALL") == "OK" and wire.ask("SET", "new", "1") == "OK"
        assert wire.ask("SELECT", 3) == "OK" and wire.ask("SET", "three", "3") == "OK"
        assert wire.ask("SELECT", 4) == "OK" and wire.ask("SET", "four", "4") == "OK"
        assert wire.ask("FLUSHDB") == "OK" and wire.ask("SWAPDB", 3, 5) == "OK"
    for _ in range(2):
        with durable.restart().wire() as wire:
            holds(wire, {b"new": b"1"})
            for database, expected in ((3, {}), (4, {}), (5, {b"three": b"3"})):
                assert wire.ask("SELECT", database) == "OK"
                holds(wire, expected)
            assert wire.ask("SELECT", 0) == "OK" and wire.ask("SAVE") == "OK"


def test_other_settings(scene):
    """The number of threads and the eviction policy may change between restarts without affecting the data."""
    durable = Durable(scene)
    with durable.start().wire() as wire:
        expected = fill(wire, 2000, n_bytes=100)
    for more in ({"server__threads": 1}, {"server__threads": 4}, {"eviction__policy": "lru"},
                 {"storage__compress": "lz4"}, {"cluster__groups": 4}):
        durable.kill()
        with durable.start(**more).wire() as wire:
            holds(wire, expected)
