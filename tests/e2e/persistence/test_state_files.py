"""This suite damages each state file. A node must report it and lose nothing, and the message's remedy must work."""
import os
import shutil
import subprocess

import pytest

from kit import launcher, where
from kit.cluster import Cluster
from kit.corruption import VALUE, crc32c, flip_value
from kit.durable import Durable
from kit.loomctl import tool
from kit.preload import Clock
from kit.refusal import EXIT_START, assert_message, fingerprint
from kit.until import until

pytestmark = pytest.mark.needs_wal
COVERED = []


def covers(*names):
    COVERED.extend(names)
    return lambda test: test


def damage_tool(*args):
    done = subprocess.run([where.build() / "tests/damage_state_file", *args], capture_output=True, text=True,
                          timeout=120, check=False)
    assert done.returncode == 0, done
    return done.stdout


def message_for(path):
    return f"corrupt state file {path}: "


def damage(path):
    """Checks that the reader notices every flipped bit and every truncation. Leaves one bit flipped, and returns the
    intact contents."""
    assert message_for(path) in damage_tool(path.parent, path.name)
    intact = path.read_bytes()
    path.write_bytes(intact[:-16] + bytes([intact[-16] ^ 8]) + intact[-15:])
    assert message_for(path) in tool("wal", "verify", path.parent, code=1)
    return intact


def assert_refuses(start, path, remedy):
    def files():
        return {name: state for name, state in fingerprint(path.parent, ("lock",)).items() if name.is_file()}

    before = files()
    assert_message(start(), EXIT_START, (message_for(path), remedy))
    assert files() == before


def assert_repairs(node, path, remedy):
    node.wait_log(message_for(path))
    assert remedy in node.log()
    until(lambda: (data := path.read_bytes())[-9:-1] == b"%08x" % crc32c(data[:-13]), f"{path.name} to be rewritten")


def test_every_state_file_is_covered():
    assert sorted(COVERED) == sorted(damage_tool().split())


@covers("node", "clock", "users")
def test_the_files_of_a_standalone_node(scene):
    clock = Clock(scene, 0)
    durable = Durable(scene, env=clock.env)
    with durable.start().wire() as wire:
        assert wire.ask("SET", "k", "v", "EX", 7200) == wire.ask("ACL", "SETUSER", "app", "on", ">x") == "OK"
    clock.set(-3600)
    until((durable.directory / "clock").exists, "the offset to be saved")
    durable.stop()
    for name, remedy in ("node", "Restore it from a copy"), ("clock", "Restore a copy that is newer"):
        path = durable.directory / name
        intact = damage(path)
        assert_refuses(lambda: durable.start(wait=False), path, remedy)
        path.write_bytes(intact)
    damage(durable.directory / "users")
    assert_repairs(durable.start(), durable.directory / "users", "the node writes it again")
    with durable.node.wire() as wire:
        assert 7000 < wire.ask("TTL", "k") <= 7200 and wire.ask("AUTH", "app", "x") == "OK"
    durable.stop()

    damage(durable.directory / "clock")
    assert_refuses(lambda: durable.start(wait=False), durable.directory / "clock", "Or delete it")
    (durable.directory / "clock").unlink()
    assert durable.start().wire().ask("GET", "k") == b"v"


@covers("history")
def test_a_damaged_history_is_begun_again(scene):
    durable = Durable(scene)
    durable.start().stop()
    path = durable.directory / "history"
    assert message_for(path) in damage_tool(path.parent, path.name)
    path.write_bytes(path.read_bytes()[:-20])
    tool("wal", "verify", path.parent)
    assert_repairs(durable.start(), path, "begins a new history")


def test_a_fifo_does_not_hang_the_start(scene):
    durable = Durable(scene)
    durable.start().stop()
    os.mkfifo(durable.directory / "clock")
    assert_message(durable.start(wait=False), EXIT_START, [message_for(durable.directory / "clock")])


def test_the_file_node_of_another_directory(scene):
    own, other = (Durable(scene, scene.directory / name) for name in ("own", "other"))
    for durable in own, other:
        durable.start().stop()
    shutil.copy(other.directory / "node", own.directory)
    assert "node: the file belongs to another data directory" in tool("wal", "verify", own.directory, code=1)
    assert_message(own.start(wait=False), EXIT_START, ["Restore the right file 'node'"])


@covers("restore", "restored")
def test_the_files_of_a_restore(scene):
    backup, keys = scene.directory / "backup", [f"k{i}" for i in range(3000)]
    old = Durable(scene).start()
    assert old.wire().ask("MSET", *(word for key in keys for word in (key, "v"))) == "OK"
    tool("backup", backup, port=old.port)

    offline = Durable(scene, scene.directory / "offline")
    tool("restore", backup, offline.directory, "--groups", 2)
    damage(offline.directory / "restore")
    assert_refuses(lambda: offline.start(wait=False), offline.directory / "restore", "Or delete the file")
    (offline.directory / "restore").unlink()
    assert offline.start().wire().ask("DBSIZE") == len(keys)

    online = Durable(scene, scene.directory / "online", storage__max_items=len(keys) - 10)
    tool("restore", backup, port=online.start().port)
    until((online.directory / "restored").exists, "the protection to be saved")
    online.kill()
    damage(online.directory / "restored")
    assert_repairs(online.start(), online.directory / "restored", "No action is needed")
    assert online.node.wire().ask("DBSIZE") == len(keys) and "so keys are evicted" not in online.node.log()


@covers("cluster", "members", "users-asked", "divergence", "set-aside-requested")
@pytest.mark.elections("1s")
def test_the_files_of_a_member(scene):
    cluster = Cluster(scene, cluster__scrub_interval="200ms").start_all()
    directory = cluster.directory_of(2)

    def has_the_key():
        with cluster.ready().nodes[2].wire() as wire:
            return until(lambda: wire.ask("GET", "victim") == VALUE, "the node to serve the key", 30)

    with cluster.nodes[0].wire() as wire:
        until(lambda: wire.ask("SET", "victim", VALUE) == "OK", "the key to be written")
    flip_value(cluster.nodes[2])
    until(lambda: all((directory / name).exists() for name in ("divergence", "users-asked")), "the files", 30)
    cluster.kill(2)
    others = {path.name for path in directory.iterdir() if not path.suffix} - {"lock"}
    assert others <= set(COVERED), "a small file must be a state file"

    intact = damage(directory / "cluster")
    assert_refuses(lambda: cluster.start(2), directory / "cluster", "Restore it from a copy")
    (directory / "cluster").write_bytes(intact)
    damage(directory / "divergence")
    assert_refuses(lambda: cluster.start(2), directory / "divergence", "Or delete the file")
    (directory / "divergence").unlink()
    damage(directory / "members")
    assert_repairs(cluster.start(2), directory / "members", "Start a majority")
    assert has_the_key()
    tool("cluster", "scrub", port=cluster.ports[2])

    cluster.kill(2)
    damage(directory / "users-asked")
    assert_repairs(cluster.start(2), directory / "users-asked", "No action is needed")
    assert has_the_key()

    # A node restarts itself as soon as it has written this request, so the test must write it.
    cluster.kill(2)
    request, head = directory / "set-aside-requested", b"loomcache set-aside-requested 2\n"
    request.write_bytes(head + b"crc %08x\n" % crc32c(head))
    intact = damage(request)
    assert_refuses(lambda: cluster.start(2), request, "Otherwise delete the file")
    request.write_bytes(intact)
    identity = (directory / "node").read_bytes()
    cluster.start(2)
    assert has_the_key() and (directory / "set-aside/node").read_bytes() == identity and not request.exists()


@covers("redis-files")
def test_the_record_of_an_import(scene):
    dump, record = scene.file("dump.rdb", launcher.rdb(a="old")), scene.directory / "loomcache-data/redis-files"
    node = launcher.start(scene)
    assert node.wire().ask("SET", "a", "new") == "OK"
    node.stop()
    damage(record)
    (scene.directory / "elsewhere").mkdir()
    for path in dump, record:
        said = launcher.refusal(scene)
        assert message_for(record) in said and "move this file and any files of Redis elsewhere" in said
        shutil.move(path, scene.directory / "elsewhere")
    assert launcher.start(scene).wire().ask("GET", "a") == b"new"
