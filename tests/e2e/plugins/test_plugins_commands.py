"""This suite tests a plugin's commands and data type with persistence, in a cluster, and across a plugin upgrade."""
import itertools

import pytest

from kit import where
from kit.cache_cluster import cache_cluster, while_stable
from kit.cluster import Cluster, lead
from kit.durable import Durable, ask_all
from kit.plugins import FIXTURES, answer, stack, wal_bytes
from kit.until import until
from kit.wire import command


def test_a_log_is_read_as_it_was_meant(scene):
    durable = {"server__persistence_enabled": "true", "persistence__dir": scene.directory / "data"}
    node = scene.node(**durable, **stack())
    with node.wire() as wire:
        assert wire.ask("STACK.PUSH", "s", 1) == 1 and wire.ask("SAVE") == "OK"
        assert wire.ask("EVAL", "return redis.call('stack.push', 's', 2)", 0) == 2
        assert wire.ask("COPY", "s", "t") == 1 and wire.ask("STACK.PUSH", "t", 3) == 3
        assert wire.ask("TYPE", "s") == "stack" and "WRONGTYPE" in wire.ask("GET", "s")
        assert b"Pushes a number." in wire.ask("COMMAND", "DOCS", "stack.push")[1]
    node.kill()
    for options in ({}, stack("stack_3")):
        refused = scene.node(wait=False, **durable, **options)
        assert refused.ended() != 0 and "stack" in refused.log(), refused.log()
    with scene.node(**durable, **stack("stack_2")).wire() as wire:
        assert wire.ask("STACK.PUSH", "t", 4) == 8
        assert wire.ask("STACK.ALL", "s") == [2, 1] and wire.ask("STACK.ALL", "t") == [8, 3, 2, 1]


@pytest.mark.slow
@pytest.mark.elections
def test_a_rolling_upgrade_adds_a_plugin_and_then_an_epoch(scene):
    cluster = Cluster(scene).start_all()
    script = "return redis.call('set', 'seen', type(redis.pcall('stack.depth', 's')))"

    def restart(i, **options):
        cluster.stop(i)
        cluster.start(i, **options)
        return cluster.ready().nodes[i]

    def is_too_new(node, *words):
        with node.wire() as wire:
            return until(lambda: "upgraded" in str(wire.ask(*words)), f"{words} to be refused")

    for i in range(2):
        assert is_too_new(restart(i, **stack()), "STACK.PUSH", "s", 1)
    assert answer(restart(2, **stack()), "STACK.PUSH", "s", 1) == 1
    # The new build describes its changes, but the leader must not log them while a member cannot apply them.
    for i in range(2):
        node = restart(i, **stack("stack_patch_2"))
        lead(cluster, i)
        assert is_too_new(node, "STACK.DEPTH", "s") and answer(node, "STACK.PUSH", "s", 2) == 2
        assert answer(node, "EVAL", script, 0) == "OK" and answer(cluster.nodes[2], "GET", "seen") == b"table"
    restart(2, **stack("stack_patch_2"))
    for node in cluster.nodes:
        node.wait_log("all members support epoch 2 of plugin stack")
    assert answer(node, "STACK.PUSH", "s", 3) == 6 and answer(node, "EVAL", script, 0) == "OK"
    for node in cluster.nodes:
        assert answer(node, "STACK.ALL", "s") == [6, 2, 2, 1] and answer(node, "GET", "seen") == b"number"
        assert "quarantin" not in node.log()
    cluster.stop_all()


def test_a_large_object_is_logged_as_a_whole_or_by_its_edits(scene):
    """Neither build is deterministic. The WAL compresses large entries."""
    for build, least, most, n_warnings in ("stack_counter", 160, 9000, 1), ("stack_patch", 0, 160, 0):
        options = {"server__persistence_enabled": "true", "persistence__dir": scene.directory / build, **stack(build)}
        node = scene.node(**options)
        with node.wire() as wire:
            wire.ask("EVAL", "for i = 1, 1000 do redis.call('stack.push', 's', i) end", 0)
            before = wal_bytes(node)
            for i in range(100):
                assert wire.ask("STACK.PUSH", "s", i) == i
            assert 100 * least < wal_bytes(node) - before < 100 * most
            numbers = wire.ask("STACK.ALL", "s")
        assert node.log().count("large object logged as a whole: type stack") == n_warnings
        node.kill()
        with scene.node(**options).wire() as wire:
            assert len(numbers) == 1100 and wire.ask("STACK.ALL", "s") == numbers


@pytest.mark.slow
@pytest.mark.elections
def test_replicas_follow_small_and_large_objects_and_a_newer_type_version(scene):
    cluster = Cluster(scene, **stack()).start_all()
    for newer in range(4):
        # The nodes with the newer build come to be the majority, and finally the only ones.
        assert answer(cluster.nodes[0], "STACK.PUSH", f"small{newer}", 7) == 7
        answer(cluster.nodes[1], "EVAL", "for i = 1, 600 do redis.call('stack.push', 's', i) end", 0)
        for node in cluster.nodes:
            with node.wire() as wire:
                wire.ask("READONLY")
                until(lambda: wire.ask("STACK.ALL", "s") == list(range(600, 0, -1)) * (newer + 1), "the pushes")
                assert wire.ask("STACK.ALL", f"small{newer}") == [7]
            assert "quarantin" not in node.log()
        if newer < 3:
            cluster.stop(newer)
            cluster.start(newer, **stack("stack_version"))
            cluster.ready().calm()
    cluster.stop_all()


def test_a_refused_change_to_a_large_object_is_rolled_back(scene):
    durable, pushes = Durable(scene, **stack()), "for i = 1, 1000 do redis.call('stack.push', 's', i) end"
    with durable.start().wire() as wire:
        assert wire.ask("EVAL", pushes, 0) is None
        assert wire.ask("CONFIG", "SET", "server.transaction_max", "1MiB") == "OK"
        assert "OOM the command was rolled back" in wire.ask("EVAL", pushes, 0)
        assert wire.ask("STACK.ALL", "s") == list(range(1000, 0, -1))
    assert answer(durable.restart(), "STACK.ALL", "s") == list(range(1000, 0, -1))


def test_a_log_with_a_newer_type_version_of_the_same_epoch_is_read(scene):
    durable = {"server__persistence_enabled": "true", "persistence__dir": scene.directory / "data"}
    node = scene.node(**durable, **stack("stack_version"))
    assert answer(node, "STACK.PUSH", "s", 1) == 1
    node.kill()
    assert answer(scene.node(**durable, **stack()), "STACK.ALL", "s") == [1]


@pytest.mark.elections
def test_a_command_need_not_be_deterministic(scene):
    cluster = Cluster(scene, **stack("stack_counter")).start_all()
    answer(cluster.nodes[0], "EVAL", "for i = 1, 600 do redis.call('stack.push', 's', i) end", 0)
    for i in range(6):
        answer(cluster.nodes[i % 3], "STACK.PUSH", "s", 0)
    cluster.kill(0)
    cluster.start(0)
    for node in cluster.ready().nodes:
        with node.wire() as wire:
            wire.ask("READONLY")
            until(lambda: wire.ask("STACK.ALL", "s") == answer(cluster.nodes[1], "STACK.ALL", "s"), "equal stacks")
        assert "quarantin" not in node.log()
    cluster.stop_all()


@pytest.mark.slow
@pytest.mark.elections
def test_a_node_without_a_common_epoch_is_refused(scene):
    cluster = Cluster(scene, **stack("stack_2")).start_all()
    for node in cluster.nodes:
        assert answer(node, "STACK.DEPTH", "s") == 0
    cluster.stop(2)
    for options, why in ((stack(), "supports epochs 1 to 1 of plugin stack"),
                         (stack("stack_3"), "supports epochs 3 to 3"), ({"plugins__commands": ""}, "lacks epoch 2")):
        cluster.start(2, **options)
        until(lambda why=why: any(why in node.log() for node in cluster.nodes), f"the sentence '{why}'", limit_s=90)
        cluster.kill(2)
    cluster.start(2)
    assert answer(cluster.ready().nodes[2], "STACK.PUSH", "s", 1) == 2
    cluster.stop_all()


def tally(ceiling):
    return {"plugins__load": FIXTURES / "v1.0_tally.so", "plugins__commands": "tally",
            "command_DOT_tally__ceiling": ceiling}


@pytest.mark.slow
@pytest.mark.elections("1s")
def test_the_members_agree_on_an_option(scene):
    cluster = Cluster(scene, **tally(10)).start_all()
    names = itertools.count()

    def ceiling_at(i):
        lead(cluster, i)
        return answer(cluster.nodes[i], "TALLY.ADD", next(names), 1000)
    for i, expected in enumerate((10, 10, 20)):
        cluster.stop(i)
        cluster.start(i, **tally(20))
        cluster.ready()
        until(lambda i=i, expected=expected: ceiling_at(i) == expected, f"the ceiling to be {expected}", 30)
    assert answer(cluster.nodes[0], "CONFIG", "SET", "command.tally.ceiling", 30) == "OK"
    assert [ceiling_at(i) for i in range(3)] == [30] * 3


@pytest.mark.races
def test_an_option_changes_while_commands_run(scene):
    node = scene.node(**tally(1))
    with node.wire() as busy, node.wire() as wire:
        for ceiling in range(2, 30):
            busy.send(command("TALLY.ADD", "busy", 1000) * 100)
            assert wire.ask("CONFIG", "SET", "command.tally.ceiling", ceiling) == "OK"
            assert wire.ask("TALLY.ADD", ceiling, 1000) == ceiling
            assert {busy.reply() for _ in range(100)} <= {ceiling - 1, ceiling}


def test_a_plugin_works_on_strings_as_the_own_commands_do(scene):
    options = {"server__persistence_enabled": "true", "persistence__dir": scene.directory / "data",
               "plugins__load": where.build() / "tests" / "fixtures" / "text.so", "plugins__commands": "text",
               "storage__max_memory": "4MiB"}
    large = b"ab" * 50000
    node = scene.node(**options)
    with node.wire() as wire:
        assert wire.ask("COMMAND", "GETKEYS", "TEXT.PUT", "a", "x", "b", "y") == [b"a", b"b"]
        assert wire.ask("TEXT.PUT", "a", large, "b", "xy") == large
        assert "OOM" in wire.ask("TEXT.PUT", "a", "lost", "b", b"v" * (4 << 20))
        assert wire.ask("TEXT.UPPER", "a", "cd") == large.upper()[1:] + b"cd"
        assert wire.ask("TEXT.FRONT", "b", "b") == b"xy\0\0" and wire.ask("SADD", "s", 1) == 1
        for words in (("TEXT.UPPER", "s", "x"), ("TEXT.FRONT", "b", "s")):
            assert "WRONGTYPE" in wire.ask(*words)
        assert [wire.ask("TEXT.LEASE", key) for key in ("s", "s", "b", "absent")] == [0, 1, 0, 0]
    node.kill()
    with scene.node(**options).wire() as wire:
        assert wire.ask("MGET", "a", "b", "absent") == [large.upper() + b"cd", b"xy\0\0", None]
        assert wire.ask("TTL", "a") == -1 and wire.ask("TTL", "b") > 0 and wire.ask("TTL", "s") > 0


LABELS = {"plugins__load": FIXTURES / "labels.so", "plugins__commands": "labels"}


def test_names_with_capitals_and_keys_at_every_third_argument(scene):
    durable = Durable(scene, **LABELS)
    with durable.start().wire() as wire:
        assert wire.ask("COMMAND", "GETKEYS", "LABEL.PUT", *"a-xb-y") == [b"a", b"b"]
        assert wire.ask("COMMAND", "INFO", "label.put")[0][3:6] == [1, -1, 3]
        assert wire.ask("COMMAND", "LIST", "FILTERBY", "MODULE", "labels-x") == [b"label.put", b"label.get"]
        assert b"Labels-X" in [module[1] for module in wire.ask("MODULE", "LIST")]
        for words in "a-xb", "a-xb-":
            assert "wrong number of arguments for 'label.put'" in wire.ask("LABEL.PUT", *words)
            assert "wrong number" in wire.ask("EVAL", "return redis.call('label.put', unpack(ARGV))", 0, *words)
        assert wire.ask("DBSIZE") == 0 and wire.ask("LABEL.PUT", *"a-xb-y") == wire.ask("SAVE") == "OK"
        assert wire.ask("ACL", "SETUSER", "app", "+@all", "~a", "~c") == "OK"
        assert wire.ask("ACL", "DRYRUN", "app", "LABEL.PUT", *"a-xc-z") == "OK"
        assert b"'b' key" in wire.ask("ACL", "DRYRUN", "app", "LABEL.PUT", *"a-xb-z")
        assert wire.ask("LABEL.PUT", *"c-z") == "OK"
    with durable.restart().wire() as wire:
        assert wire.ask("TYPE", "a") == wire.ask("TYPE", "c") == "Label-V1"
        assert sorted(wire.ask("SCAN", 0, "TYPE", "label-v1", "COUNT", 1000)[1]) == [b"a", b"b", b"c"]


@pytest.mark.slow
def test_a_cluster_splits_a_read_of_a_plugin_but_no_write(scene):
    cluster, keys = cache_cluster(scene, **LABELS).start_all(), [b"%d" % i for i in range(20)]

    def steps():
        with cluster.nodes[0].wire() as wire:
            assert "CROSSSLOT" in wire.ask("LABEL.PUT", *(word for key in keys for word in (key, "-", "lost")))
            assert "wrong number" in wire.ask("LABEL.PUT", *keys[:7])
            assert ask_all(wire, [("LABEL.PUT", key, "-", key) for key in keys[1:]]) == ["OK"] * 19
            for after in b">", b">" * 100000:
                read, expected = ("LABEL.GET", "<", *keys, after), [[b"<", key, after] for key in (0, *keys[1:])]
                assert wire.ask(*read) == expected and ask_all(wire, [("MULTI",), read, ("EXEC",)])[2] == [expected]
            assert wire.ask("SET", "text", 1) == "OK" and "WRONGTYPE" in wire.ask("LABEL.GET", "<", *keys, "text", ">")
    while_stable(cluster, steps)
