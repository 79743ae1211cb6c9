"""This suite tests the confirmation and --dry-run of loomctl. The suites of recovery and repair test their commands."""
import pytest

from kit.cluster import Cluster
from kit.durable import Durable, ask_all
from kit.loomctl import answering, ctl, declined, rows, tool
from kit.tier import on_disk
from kit.unreplicated import LIBRARY
from kit.until import until
from kit.wire import command

QUESTION = "cannot be undone"


def test_shutdown(scene):
    node, empty = scene.node(), scene.node()
    ask_all(node.wire(), [("MSET", "a", 1, "b", 2), ("ACL", "SETUSER", "guest", "on", "nopass", "+info")])
    assert "no persistence, so its 2 keys will be lost." in declined(node, "shutdown")
    assert "NOPERM" in ctl(node, "--user", "guest", "shutdown", "--dry-run", code=1)[1]
    assert QUESTION in answering("", node, "shutdown", code=1) and node.wire().ask("DBSIZE") == 2
    assert QUESTION in answering("y", node, "shutdown") and node.ended() == 0
    assert "warm restart" in ctl(scene.node(**on_disk(scene.directory / "tier")), "shutdown", "--dry-run")[0]
    assert QUESTION not in answering("no", empty, "shutdown") and empty.ended() == 0


def test_shutdown_during_a_busy_script(scene):
    node = scene.node(server__script_busy_after="1ms")
    runner, observer = node.wire(), node.wire()
    runner.send(command("EVAL", "while true do end", 0))
    until(lambda: observer.ask("PING").startswith("BUSY"), "the script to be reported")
    assert "shutting down" in ctl(node, "shutdown", "--yes")[0] and node.ended() == 0


@pytest.mark.needs_wal
def test_shutdown_with_persistence(scene):
    node = Durable(scene).start()
    assert node.wire().ask("SET", "a", 1) == "OK"
    assert "its 1 keys will be kept" in ctl(node, "shutdown", "--dry-run")[0]
    assert QUESTION not in answering("no", node, "shutdown") and node.ended() == 0


def test_a_limit_that_evicts(scene):
    node = scene.node(database_DOT_1__max_memory="8MiB")
    writes = [("SET", i, "v" * 2000) for i in range(1000)]
    ask_all(node.wire(), [*writes, ("SELECT", 1), *writes])
    for key, value in (("storage.max_memory", "3MiB"), ("maxmemory", 3000000), ("storage.max_items", 100),
                       ("database.0.max_memory", "1MiB"), ("database.1.max_memory", "1Mi")):
        assert "Keys may be evicted" in declined(node, "config", "set", key, value)
    assert "hunter2" not in ctl(node, "config", "set", "requirepass", "hunter2", "--dry-run")[0]
    assert node.wire().ask("DBSIZE") == 1000
    for change in ("database.1.max_memory", "3MiB"), ("database.2.max_memory", "1MiB"), ("maxclients", 50):
        assert QUESTION not in answering("no", node, "config", "set", *change)
    assert QUESTION in answering("y", node, "config", "set", "storage.max_items", 100)
    until(lambda: node.wire().ask("DBSIZE") <= 100, "the evictions")


def contents(node):
    return ask_all(node.wire(), [("MGET", "a", "b", "own"), ("FUNCTION", "LIST"), ("ACL", "USERS"), ("SELECT", 3),
                                 ("STRLEN", "a"), ("DBSIZE",)])


@pytest.mark.needs_wal
@pytest.mark.parametrize("command", ["copy", "import", "restore"])
@pytest.mark.parametrize("sharded", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_replacing_keys(scene, command, sharded):
    source = Durable(scene, scene.directory / "source").start()
    target = Cluster(scene, cluster__groups=4).start_all().calm(60).nodes[1] if sharded else scene.node()
    ask_all(source.wire(), [("MSET", "a", "new", "b", "new"), ("FUNCTION", "LOAD", LIBRARY), ("ACL", "SETUSER", "anna"),
                            ("SELECT", 3), ("SET", "a", "x" * 1000), ("RPUSH", "list", *["x" * 100] * 6000)])
    ask_all(target.wire(), [("SET", "a", "old"), ("SET", "own", "old"), ("SELECT", 3), ("SET", "list", "old")])
    file, before = scene.directory / "file", contents(target)
    if command != "copy":
        ctl(source, "export" if command == "import" else "backup", file)
    words = (source, "copy", f"127.0.0.1:{target.port}") if command == "copy" else (target, command, file)
    effects = ctl(*words, "--dry-run")[0]
    for text in ("4 keys will be written", "2 of the target's 3 keys will be replaced", 'database 0, key "a"',
                 'database 3, key "list"', "librar"):
        assert text in effects, effects
    assert ('ACL user "anna"' in effects) == ("will need --yes" in effects) == (command == "restore"), effects
    assert "has 3 keys" in answering("no", *words, code=1)
    assert contents(target) == before
    assert QUESTION in answering("yes", *words) and contents(target)[0] == [b"new", b"new", b"old"]
    assert QUESTION not in answering("no", *words, "--yes")


def test_an_empty_target_needs_no_confirmation(scene):
    source, target = scene.node(), scene.node()
    assert source.wire().ask("SET", "a", 1) == "OK"
    assert QUESTION not in answering("no", source, "copy", f"127.0.0.1:{target.port}")
    assert target.wire().ask("DBSIZE") == 1


@pytest.mark.needs_wal
def test_dry_restore_into_a_directory(scene):
    node, file, directory = Durable(scene).start(), scene.directory / "file", scene.directory / "new"
    assert node.wire().ask("SET", "a", 1) == "OK"
    ctl(node, "backup", file)
    assert "records in 4 groups" in tool("restore", file, directory, "--groups", 4, "--dry-run")
    assert "not empty" in tool("restore", file, scene.directory, "--dry-run", code=1)
    assert "cannot write" in tool("restore", file, directory / "below", "--dry-run", code=1)
    file.write_bytes(file.read_bytes()[:-1])
    tool("restore", file, directory, "--dry-run", code=1)
    assert not directory.exists()


@pytest.mark.needs_wal
@pytest.mark.elections("2s")
@pytest.mark.slow
def test_changes_of_a_cluster(scene):
    cluster = Cluster(scene, cluster__groups=1).start_all().calm(60)
    node = cluster.nodes[1]

    def shape():
        status, = rows(node, "cluster", "status")
        return status["replicas"], status["groups_wished"], sum(row["state"] != "leaving" for row in status["nodes"])

    effects = declined(node, "cluster", "remove", "node-3")
    assert "'node-3' will be removed" in effects and "votes in 1 of 1 groups" in effects and "from 3 to 2" in effects
    assert "from 3 to 1 in each of 1 groups" in declined(node, "cluster", "replicas", 1)
    assert "from 1 to 2" in declined(node, "cluster", "groups", 2)
    for words, refusal in ((("remove", "nobody"), "unknown node"), (("replicas", 5), "Add nodes first"),
                           (("groups", 3), "power of two"), (("reinstall", 0, "node-1"), "neither quarantined"),
                           (("recover",), "every group has a leader"), (("restart-lost",), "every group has a leader")):
        assert refusal in tool("cluster", *words, "--dry-run", port=node.port, code=1)
    assert QUESTION not in answering("no", node, "cluster", "replicas", 3)
    assert cluster.calm(60) and shape() == (3, 1, 3)
    answering("y", node, "cluster", "groups", 2, code=1)
    answering("split", node, "cluster", "groups", 2)
    answering("y", node, "cluster", "remove", "node-3")
    until(lambda: shape() == (3, 2, 2), "the removal to begin", 60)
