"""These tests check that the launcher imports the files of Redis once, completely, and before it admits clients."""
import os
import pathlib
import shutil
import signal
import socket
import time

import pytest

from kit import launcher
from kit.corruption import crc32c
from kit.launcher import rdb
from kit.preload import preloaded
from kit.scene import free_port
from kit.until import until
from kit.wire import command

pytestmark = pytest.mark.needs_wal
AOF = ("--appendonly", "yes")


def ask_and_stop(node, *commands):
    """Stops the node without a dump, so that the imported files stay in place."""
    with node.wire() as wire:
        replies = [wire.ask(*words) for words in commands]
        wire.send(command("SHUTDOWN", "NOSAVE"))
    assert node.ended() == 0
    return replies


def write_aof(scene, *commands):
    (scene.directory / "appendonlydir").mkdir(exist_ok=True)
    scene.file("appendonlydir/appendonly.aof.manifest", "file appendonly.aof.1.incr.aof seq 1 type i\n")
    return scene.file("appendonlydir/appendonly.aof.1.incr.aof", b"".join(command(*words) for words in commands))


def test_a_dump_is_imported_once_and_must_not_change(scene):
    dump = scene.file("dump.rdb", rdb(a="old", b="old"))
    write_aof(scene, ("SET", "a", "aof"))
    node = launcher.start(scene, "--requirepass", "x", env={"LOOMCACHE_STORAGE_MAX_ITEMS": "9", "LOOMCTL_USER": "a"})
    assert "append-only file" in node.log() and "is not imported" in node.log()
    assert ask_and_stop(node, ("AUTH", "x"), ("GET", "a"), ("SET", "a", "new"), ("DEL", "b")) == ["OK", b"old", "OK", 1]
    assert dump.read_bytes() == rdb(a="old", b="old")

    copy = scene.directory / "copy"
    shutil.copytree(scene.directory, copy, copy_function=shutil.copyfile, ignore=shutil.ignore_patterns("*.tmp"))
    node = launcher.start(scene, "--dir", copy, env={"LOOMCACHE_NODE_ID": "another-container"})
    assert ask_and_stop(node, ("MGET", "a", "b")) == [[b"new", None]]

    assert "give each server its own dir" in launcher.refusal(scene, "--dbfilename", "other.rdb")
    assert "is not the file that was imported" in launcher.refusal(scene, *AOF)
    dump.write_bytes(rdb(a="odd", b="old"))
    assert "dump.rdb has changed" in launcher.refusal(scene) and "touch" in launcher.refusal(scene)
    dump.unlink()
    record = scene.directory / "loomcache-data/redis-files"
    intact = record.read_bytes()
    newer = intact[:-13].replace(b"redis-files 1", b"redis-files 2")
    record.write_bytes(newer + b"crc %08x\n" % crc32c(newer))
    assert "unsupported version" in launcher.refusal(scene)
    record.write_bytes(intact)
    shutil.rmtree(scene.directory / "appendonlydir")
    assert ask_and_stop(launcher.start(scene, "--save", ""), ("MGET", "a", "b")) == [[b"new", None]]
    record.unlink()  # The directory now looks like that of a node that has started empty.
    dump.write_bytes(rdb())
    assert "dump.rdb has changed or appeared" in launcher.refusal(scene)


def test_nothing_is_imported_while_the_old_server_runs(scene):
    """The old server would save its files again when it stops, and the import would lack its last writes."""
    scene.file("dump.rdb", rdb(a="old"))
    with socket.create_server(("127.0.0.1", free_port())) as old:
        done = launcher.run(scene, "--port", old.getsockname()[1])
    assert done.returncode == 1 and "Stop Redis first" in done.stderr, done.stderr
    assert not list(scene.directory.glob("loomcache-data*"))


def test_never_empty_beside_old_data(scene):
    for name, args in [("dump.rdb", AOF), ("dump.rdb", ("--dbfilename", "other.rdb")), ("appendonly.aof", ()),
                       ("dump.rdb", ("--dbfilename", "")),
                       ("appendonlydir/appendonly.aof.manifest", ("--save", "")),
                       ("appendonlydir/appendonly.aof.1.incr.aof", AOF)]:
        (scene.directory / "appendonlydir").mkdir(exist_ok=True)
        path = scene.file(name, rdb(a="1"))
        assert f"cannot start empty beside old data: Redis would not load {name}" in launcher.refusal(scene, *args)
        path.unlink()
    (scene.directory / "dump.rdb").symlink_to("missing")
    assert "cannot access" in launcher.refusal(scene)
    scene.file("other.rdb", rdb(a="1"))
    (scene.directory / "dump.rdb").unlink()
    assert "starting empty beside" in launcher.start(scene, "--save", "").log()
    node = launcher.start(scene, "--save", "", "--dbfilename", "other.rdb")
    assert "persistence stays on" in node.log() and ask_and_stop(node, ("GET", "a")) == [b"1"]


def test_an_interrupted_import_loses_nothing(scene):
    dump, part = scene.file("dump.rdb", rdb(a="1")[:-12]), scene.directory / "loomcache-data.part"
    assert "failed for the reason above" in launcher.refusal(scene) and not part.exists()
    dump.write_bytes(b"*3")  # This would be a valid, truncated append-only file.
    assert "failed for the reason above" in launcher.refusal(scene)
    dump.write_bytes(rdb(a="1"))

    def socket_directories():
        about = scene.directory.stat()
        return list(pathlib.Path("/dev/shm").glob(f"loomcache-import.{about.st_dev}.{about.st_ino}.*"))

    def held_import():
        switch = scene.file("sync hangs", "")
        node = launcher.start(scene, "--requirepass", "hunter2", wait=False, env=preloaded(sync_hangs=switch))
        children = pathlib.Path(f"/proc/{node.process.pid}/task/{node.process.pid}/children")
        until(lambda: "importing" in node.log() and children.read_text(), "the private node to start")
        assert not node.listens() and b"hunter2" not in pathlib.Path(f"/proc/{node.process.pid}/cmdline").read_bytes()
        return node, switch
    for number in signal.SIGKILL, signal.SIGTERM:  # The next import waits until the private node has ended.
        node, switch = held_import()
        node.process.send_signal(number)
        assert node.ended() != 0 and not (scene.directory / "loomcache-data").exists()
        assert len(socket_directories()) == 1
    node, switch = held_import()
    dump.write_bytes(rdb(a="2"))
    switch.unlink()
    assert node.ended(60) == 1 and "changed during the import" in node.log()
    assert (part / "node").exists()  # A crash just before the rename leaves such a directory too.
    dump.write_bytes(rdb(b="3"))

    node = launcher.start(scene, wait=False)
    until(node.listens, "the port to open")
    with node.wire() as wire:
        until(lambda: wire.ask("PING") == "PONG", "PONG")
        assert wire.ask("MGET", "a", "b") == [None, b"3"] and not part.exists() and not socket_directories()


def test_a_killed_process_of_the_import_is_reported(scene):
    scene.file("dump.rdb", rdb(a="1"))
    node = launcher.start(scene, wait=False, env=preloaded(sync_hangs=scene.file("sync hangs", "")))
    children = pathlib.Path(f"/proc/{node.process.pid}/task/{node.process.pid}/children")
    os.kill(int(until(lambda: "importing" in node.log() and children.read_text(), "the private node").split()[0]), 9)
    assert node.ended() == 1 and "ended by signal 9, probably for lack of memory" in node.log()


def test_a_dump_of_a_server_with_unused_modules(scene):
    def with_module_data(*records):
        keys = rdb(a="1")
        scene.file("dump.rdb", keys[:-9] + b"".join(b"\xf7\x81moduleID\2\2%s\0" % data for data in records) + keys[-9:])
    with_module_data(b"\2\1")
    assert "auxiliary data of a module" in launcher.refusal(scene)
    with_module_data(b"", b"\2\0")
    assert ask_and_stop(launcher.start(scene), ("GET", "a")) == [b"1"]


def test_a_newer_dump_loads_only_if_nothing_is_lost(scene):
    records = rdb(a="1")[9:]
    for content, message in [(b"REDIS0015\0\1b\1b\x1e\1h" + records, "type 30 in version 15 (Redis)"),
                             (b"VALKEY081\xf2" + records, "opcode 242 in version 81 (Valkey)"),
                             (b"REDIS0015\xfe\x10\0\1b\1b" + records, "a database above 15")]:
        dump = scene.file("dump.rdb", content)
        assert message in launcher.refusal(scene, "--databases", 64)
        assert dump.read_bytes() == content and not (scene.directory / "loomcache-data").exists()
    write_aof(scene, ("SET", "a", 1), ("SELECT", 16), ("SET", "b", 1))
    assert "a database above 15" in launcher.refusal(scene, *AOF, "--databases", 64)
    shutil.rmtree(scene.directory / "appendonlydir")
    scene.file("appendonly.aof", b"REDIS0017" + records + command("INCR", "a"))
    assert ask_and_stop(launcher.start(scene, *AOF), ("GET", "a")) == [b"2"]


def test_data_above_maxmemory(scene):
    scene.file("dump.rdb", rdb(**{f"k{i}": "x" * 10_000 for i in range(400)}))
    assert ask_and_stop(launcher.start(scene, "--maxmemory", "2mb"), ("DBSIZE",)) == [400]
    shutil.rmtree(scene.directory / "loomcache-data")
    node = launcher.start(scene, "--maxmemory", "2mb", "--maxmemory-policy", "allkeys-lru", "--logfile", "log",
                          "--loglevel", "warning", wait=False)
    log = scene.directory / "log"
    until(lambda: log.exists() and "keys were evicted" in log.read_text(), lambda: f"a warning: {node.log()}")


def test_an_append_only_file(scene):
    scene.file("dump.rdb", rdb(a="outdated", outdated="1"))
    write_aof(scene, ("SET", "a", 1), ("TS.ADD", "t", 1, 1))
    assert "TS.ADD" in launcher.refusal(scene, *AOF).upper() and not (scene.directory / "loomcache-data").exists()
    now_ms = int(time.time() * 1000)
    aof = write_aof(scene, ("HSET", "h", "a", 1), ("PEXPIREAT", "h", now_ms - 1000), ("HSET", "h", "b", 2),
                    ("PEXPIREAT", "h", now_ms + 3_600_000), ("SET", "gone", 1, "PXAT", now_ms - 1000))
    aof.write_bytes(aof.read_bytes() + b"*3\r\n$3\r\nSET")
    assert "aof-load-truncated no" in launcher.refusal(scene, *AOF, "--aof-load-truncated", "no")
    content = aof.read_bytes()
    assert ask_and_stop(launcher.start(scene, *AOF), ("HLEN", "h"), ("KEYS", "*")) == [2, [b"h"]]
    assert aof.read_bytes() == content
    aof.write_bytes(content + b"\r\n")
    assert "manifest has changed" in launcher.refusal(scene, *AOF)

    (scene.directory / "single").mkdir()
    scene.file("single/my.aof", rdb(a="1") + command("INCR", "a"))
    node = launcher.start(scene, *AOF, "--dir", "single", "--appendfilename", "my.aof")
    assert ask_and_stop(node, ("GET", "a")) == [b"2"]
