"""This suite tests loomctl backup, restore and wal against persistent nodes under write load."""
import json
import os
import re
import shutil
import signal
import subprocess
import threading

import pytest

from kit import where
from kit.loomctl import declined, outputs
from kit.until import until
from kit.wire import Refused, command


def keeper(scene, name="data", **options):
    """Starts a persistent node with its data in a subdirectory of the test's directory."""
    options.setdefault("persistence__segment_size", "1MiB")
    return scene.node(server__persistence_enabled="true", persistence__dir=str(scene.directory / name), **options)


class Writer(threading.Thread):
    """This thread writes n = 1, 2, ... to two keys with a single command, until it is stopped."""

    def __init__(self, node, name):
        super().__init__(daemon=True)
        self.wire, self.name = node.wire(), name
        self.acknowledged = self.sent = 0
        self.wanted, self.failed = True, None

    def run(self):
        while self.wanted:
            self.sent += 1
            said = self.wire.ask("MSET", f"{self.name}-a", self.sent, f"{self.name}-b", self.sent,
                                 f"{self.name}-{self.sent}", b"x" * 200)
            if said != "OK":
                self.failed = said
                return
            self.acknowledged = self.sent

    def stop(self):
        self.wanted = False
        self.join(20)
        assert self.failed is None and not self.is_alive(), self.failed


def check_restored(node, before, writers):
    """Checks that the node has all writes acknowledged before the backup, no unsent write, and no partial write."""
    wire = node.wire()
    for writer, least in zip(writers, before):
        a, b = (int(wire.ask("GET", f"{writer.name}-{key}")) for key in "ab")
        assert a == b, f"{writer.name}: half a command: {a} and {b}"
        assert least <= a <= writer.sent, (least, a, writer.sent)
        for n in {1, least, a}:
            assert wire.ask("GET", f"{writer.name}-{n}") == b"x" * 200, (writer.name, n, a)
        assert wire.ask("GET", f"{writer.name}-{a + 1}") is None, "a key without its counter"


@pytest.mark.timeout(180)
def test_backup_live(scene):
    """Each of several backups taken under write load starts on its own and contains a point-in-time state."""
    node = keeper(scene)
    writers = [Writer(node, f"w{i}") for i in range(4)]
    for writer in writers:
        writer.start()
    until(lambda: min(w.acknowledged for w in writers) > 50, "the writers to write")
    for i in range(3):
        before = [writer.acknowledged for writer in writers]
        file, directory = scene.directory / f"{i}.loom", scene.directory / f"restored{i}"
        out, err = outputs("backup", file, "--json", port=node.port)
        said = json.loads(out)
        assert said["bytes"] == file.stat().st_size and said["members"] >= 2 and err == "", (said, err)
        assert "a backup of" in outputs("wal", "verify", file)[0]
        restored = json.loads(outputs("restore", file, directory, "--json")[0])
        assert restored["items"] >= sum(before) + 8, (restored, before)
        outputs("wal", "verify", directory)
        assert not (directory / "restore.part").exists() and not (directory / "lock").exists()
        copy = keeper(scene, f"restored{i}")
        check_restored(copy, before, writers)
        copy.wire().ask("SET", "new", "write")
        copy.kill()  # The restored node must survive a crash like any other.
        again = keeper(scene, f"restored{i}")
        check_restored(again, before, writers)
        assert again.wire().ask("GET", "new") == b"write"
        again.stop()
    for writer in writers:
        writer.stop()
    assert sorted(path.name for path in scene.directory.glob("*.part")) == []


def test_backup_refused(scene):
    node = keeper(scene)
    file = scene.file("there.loom", "precious")
    assert "exists" in outputs("backup", file, code=1, port=node.port)[1]
    assert file.read_text() == "precious"
    assert "Another loomctl" in outputs("backup", scene.file("x.part", "").with_suffix(""), code=1,
                                    port=node.port)[1]
    assert "No such file" in outputs("backup", scene.directory / "no/where.loom", code=1, port=node.port)[1]
    in_memory = scene.node()
    _, said = outputs("backup", scene.directory / "v.loom", code=1, port=in_memory.port)
    assert "persistence is off" in said, said
    assert not list(scene.directory.glob("v.loom*"))


def begun(wire):
    """Returns the reply to LOOM.BACKUP BEGIN if the snapshot is ready, or None."""
    said = wire.ask("LOOM.BACKUP", "BEGIN")
    assert not isinstance(said, Refused), said
    said = dict(zip(said[::2], said[1::2]))
    return said if said[b"state"] == b"ready" else None


def test_backup_protocol(scene):
    """LOOM.BACKUP serves only the pinned files, only after BEGIN, and only on the same connection."""
    node = keeper(scene, persistence__retain="0")
    wire = node.wire()
    wire.ask("SET", "k", "v")
    assert "run LOOM.BACKUP BEGIN first" in wire.ask("LOOM.BACKUP", "READ", "identity", 0, 10)
    assert wire.ask("LOOM.BACKUP", "END") == "OK"

    said = until(lambda: begun(wire), "the snapshot")
    names = [name for name, _ in said[b"files"]]
    assert names[-1].endswith(b".manifest") and len(names) > 1, names
    for name, size in said[b"files"]:
        data = wire.ask("LOOM.BACKUP", "READ", name, 0, size + 100)
        assert data == (scene.directory / "data" / name.decode()).read_bytes()[:1 << 20] and len(data) == size
        assert wire.ask("LOOM.BACKUP", "READ", name, 3, 2) == data[3:5]
        assert wire.ask("LOOM.BACKUP", "READ", name, size, 5) == b""
        assert wire.ask("LOOM.BACKUP", "READ", name, 1 << 60, 5) == b""
    stem = names[-1].split(b".")[0]
    for name in ("lock", "../data/lock", stem + b"/../lock", stem + b".part", stem + b"0.manifest", stem, b"",
                 b"/etc/passwd", stem + b"-g" + b"9" * 500):
        assert isinstance(wire.ask("LOOM.BACKUP", "READ", name, 0, 5), Refused), name
    assert isinstance(wire.ask("LOOM.BACKUP", "READ", names[0], -1, 5), Refused)
    assert "run LOOM.BACKUP BEGIN first" in node.wire().ask("LOOM.BACKUP", "READ", names[0], 0, 5)
    for _ in range(3):  # Newer snapshots must not delete the pinned one.
        wire.ask("SET", "k", "w")
        assert wire.ask("SAVE") == "OK"
    assert len(wire.ask("LOOM.BACKUP", "READ", names[0], 0, 10)) == 10
    assert wire.ask("LOOM.BACKUP", "END") == "OK"
    assert "run LOOM.BACKUP BEGIN first" in wire.ask("LOOM.BACKUP", "READ", names[0], 0, 10)
    wire.ask("SET", "k", "x")
    assert wire.ask("SAVE") == "OK"
    until(lambda: not (scene.directory / "data" / names[-1].decode()).exists(), "the old snapshot to be deleted")
    wire.ask("MULTI")
    assert isinstance(wire.ask("LOOM.BACKUP", "BEGIN"), Refused)
    wires = [node.wire() for _ in range(5)]  # At most four backups may run concurrently.
    said = [w.ask("LOOM.BACKUP", "BEGIN") for w in wires]
    assert [isinstance(s, Refused) for s in said] == [False] * 4 + [True] and "too many backups" in said[4], said
    wires[0].close()
    until(lambda: not isinstance(wires[4].ask("LOOM.BACKUP", "BEGIN"), Refused), "a place to become free")


def test_a_backup_does_not_need_a_pause_between_snapshots(scene):
    wire = keeper(scene, snapshot__rate="1MiB").wire()
    assert wire.ask("SET", "k", os.urandom(200_000)) == "OK"
    states = []
    for _ in range(3):
        until(lambda: b"rdb_bgsave_in_progress:0" in wire.ask("INFO", "persistence"), "the end of the snapshot")
        wire.send(command("BGSAVE") + command("LOOM.BACKUP", "BEGIN"))
        assert wire.reply() == "Background saving started"
        states.append(wire.reply()[1])
    # The first snapshot began before the backup, and is too old for it.
    assert states == [b"pending", b"pending", b"ready"]


@pytest.mark.slow
def test_restore_refused(scene):
    node = keeper(scene)
    node.wire().ask("SET", "k", "v" * 1000)
    good = scene.directory / "good.loom"
    outputs("backup", good, port=node.port)
    data = good.read_bytes()
    full = scene.directory / "full"
    full.mkdir()
    (full / "precious").write_text("data")
    assert "not empty" in outputs("restore", good, full, code=1)[1]
    assert [path.name for path in full.iterdir()] == ["precious"]
    step = max(1, len(data) // 40)
    for at in range(0, len(data), step):
        bad = scene.file("bad.loom", data[:at] + bytes([data[at] ^ 0x10]) + data[at + 1:])
        assert "bad.loom" in outputs("wal", "verify", bad, code=1)[1], at
        outputs("restore", bad, scene.directory / "to", code=1)
        assert not (scene.directory / "to").exists(), f"something is left, offset {at}"
    for n in (0, 1, len(data) // 2, len(data) - 1):
        outputs("restore", scene.file("bad.loom", data[:n]), scene.directory / "to", code=1)
    outputs("restore", scene.file("bad.loom", data + b"\0"), scene.directory / "to", code=1)
    assert not (scene.directory / "to").exists()
    (scene.directory / "to" / "lost+found").mkdir(parents=True)
    outputs("restore", scene.directory / "bad.loom", scene.directory / "to", code=1)
    outputs("restore", good, scene.directory / "to")
    copy = keeper(scene, "to")
    assert copy.wire().ask("GET", "k") == b"v" * 1000


def flip(path, at):
    with open(path, "r+b") as file:
        file.seek(at)
        byte = file.read(1)[0]
        file.seek(at)
        file.write(bytes([byte ^ 0x40]))


@pytest.mark.slow
def test_wal_verify_repair(scene):
    """A flipped bit in the WAL is detected and prevents startup. The suggested command truncates the WAL there."""
    node = keeper(scene)
    wire, directory = node.wire(), scene.directory / "data"
    for i in range(1500):  # Sequential writes appear in the WAL in this order.
        assert wire.ask("SET", f"k{i}", os.urandom(2000)) == "OK"
    _, said = outputs("wal", "repair", directory, "--truncate-at", "1:4096", "--yes", code=1)
    assert str(node.process.pid) in said, said
    node.stop()
    out, _ = outputs("wal", "verify", directory)
    segments = sorted(directory.glob("*.dat"))
    assert len(segments) > 2 and all(path.name in out for path in segments), out
    kept = scene.directory / "kept"
    shutil.copytree(directory, kept)
    flip(segments[1], segments[1].stat().st_size // 2)
    out, err = outputs("wal", "verify", directory, code=1)
    printed = [line for line in (out + err).splitlines() if "loomctl wal repair" in line]
    assert printed and segments[1].name in printed[0], out + err
    refused = keeper(scene, wait=False)
    assert refused.ended() != 0 and segments[1].name in refused.log(), refused.log()
    assert f"wal repair {directory} --truncate-at" in printed[0], printed
    place = printed[0].split("--truncate-at")[1].split()[0].strip("'\"`.,;")
    _, said = outputs("wal", "repair", directory, "--truncate-at", place, code=1)
    assert "--yes" in said, said
    before = {path: path.read_bytes() for path in directory.rglob("*") if path.name != "lock"}
    effects = declined(None, "wal", "repair", directory, "--truncate-at", place)
    assert before == {path: path.read_bytes() for path in directory.rglob("*") if path.name != "lock"}
    out, _ = outputs("wal", "repair", directory, "--truncate-at", place, "--yes")
    assert effects.startswith(out.split("Repair complete")[0]), (effects, out)
    lost = int(re.search(r"will be lost: (\d+) readable frames", out)[1])
    assert (directory / "quarantine").exists(), out
    outputs("wal", "verify", directory)
    repaired = keeper(scene).wire()
    there = [repaired.ask("EXISTS", f"k{i}") for i in range(1500)]
    n = sum(there)
    assert 400 < n < 1200 and there == [1] * n + [0] * (1500 - n), "not a prefix of what was written"
    assert lost >= 1500 - n - 1, "frames behind the damage, in the same segment, are lost too"


def test_wal_show(scene):
    node = keeper(scene, cluster__groups=16)
    wire = node.wire()
    for i in range(300):
        wire.ask("SET", f"secret-key-{i}", "secret-value")
    out, _ = outputs("wal", "show", scene.directory / "data")
    assert len(out.splitlines()) == 101 and "secret" not in out and "SET" in out.upper(), out
    rows = [json.loads(line) for line in outputs("wal", "show", scene.directory / "data", "--json", "--limit", 5000)[0]
            .splitlines()]
    entries = [row for row in rows if row["kind"] == "entry"]
    assert len(entries) >= 300, len(entries)
    group = entries[-1]["group"]
    mine = [json.loads(line) for line in
            outputs("wal", "show", scene.directory / "data", "--json", "--limit", 5000,
                    "--group", group)[0].splitlines()]
    assert mine and all(row["group"] == group for row in mine) and len(mine) < len(rows)
    middle = rows[len(rows) // 2]["position"]
    rest = outputs("wal", "show", scene.directory / "data", "--json", "--limit", 1, "--start", middle)[0]
    assert json.loads(rest)["position"] == middle, rest


def test_backup_client_gone(scene):
    """If the client of a backup disconnects, its snapshot is released."""
    node = keeper(scene, persistence__retain="0")
    wire, other = node.wire(), node.wire()
    wire.ask("SET", "k", "v")
    said = until(lambda: begun(wire), "the snapshot")
    names = [name.decode() for name, _ in said[b"files"]]
    wire.close()
    until(lambda: len(other.ask("CLIENT", "LIST").splitlines()) == 1, "the connection to be gone")
    for i in range(3):
        other.ask("SET", "k", i)
        assert other.ask("SAVE") == "OK"
    assert not (scene.directory / "data" / names[0]).exists()


def test_backup_interrupted(scene):
    """After Ctrl-C or the loss of the node, loomctl backup prints an error and leaves no file behind."""
    node = keeper(scene, snapshot__rate="1MiB", storage__partitions=1, cluster__groups=1)
    wire = node.wire()
    wire.send(b"".join(command("SET", f"k{i}", os.urandom(100_000)) for i in range(100)))
    assert [wire.reply() for _ in range(100)] == ["OK"] * 100
    for end in ("control-C", "node"):
        file = scene.directory / f"{end}.loom"
        process = subprocess.Popen([str(where.build() / "loomctl"), "-p", str(node.port), "backup", str(file)],
                                   stderr=subprocess.PIPE, stdout=subprocess.PIPE)
        part = file.with_name(file.name + ".part")
        until(lambda: part.exists() and b"rdb_bgsave_in_progress:1" in wire.ask("INFO", "persistence") and
              f"BEGIN by client {2 if end == 'control-C' else 3}" in node.log(), "the backup to wait")
        if end == "node":
            node.kill()
        else:
            process.send_signal(signal.SIGINT)
        out, err = process.communicate(timeout=20)
        assert process.returncode == 1 and out == b"", (out, err)
        assert (b"interrupted" if end == "control-C" else b"node closed") in err, err
        assert not list(scene.directory.glob(f"{end}.loom*"))
