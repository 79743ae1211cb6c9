"""This suite tests plugin commands that call other commands, and a scripting language provided by a plugin.

Both must respect resource limits and ACL permissions, and produce the same result on every replica.
"""
import pytest

from kit import where
from kit.cluster import Cluster
from kit.until import until
from kit.wire import Refused, command

VISIT = "#!macro\nINCR $1\nEXPIRE $1 $2\nTTL $1"
LIBRARY = "#!macro name=site\nVisit:\nINCR $1\nforget:\nDEL $1"


def plugins(release="v1.0"):
    directory = where.build() / "tests" / "fixtures"
    return {"plugins__load": f"{directory / f'{release}_macro.so'},{directory / 'unruly.so'}",
            "plugins__commands": "macro,unruly,mute", "server__transaction_max": "64KiB"}


def use(wire):
    assert [wire.ask("PUSHCAP", "l", 2, word) for word in "abc"] == [[b"a"], [b"b", b"a"], [b"c", b"b"]]
    assert wire.ask("EVALSHA", wire.ask("SCRIPT", "LOAD", VISIT), 1, "n", 1000) == 1000
    assert wire.ask("FUNCTION", "LOAD", LIBRARY) == b"site" and wire.ask("FCALL", "visit", 1, "n") == 2
    assert "WRONGTYPE" in wire.ask("PUSHCAP", "n", 2, "a")
    wire.send(command("MULTI") + command("PUSHCAP", "l", 3, "d") + command("EXEC"))
    assert [wire.reply() for _ in range(3)][-1] == [[b"d", b"c", b"b"]]
    assert "server.transaction_max" in wire.ask("UNRULY.ENDLESS", "k")
    assert wire.ask("ACL", "SETUSER", "pusher", "on", "nopass", "~*", "+pushcap", "+lpush") == "OK"
    assert wire.ask("AUTH", "pusher", "any") == "OK"
    assert "no permissions to run the 'ltrim'" in wire.ask("PUSHCAP", "l", 1, "e")


def holds(wire):
    assert wire.ask("LRANGE", "l", 0, -1) == [b"e", b"d", b"c", b"b"]
    assert wire.ask("MGET", "n", "rounds") == [b"2", None]
    assert wire.ask("FUNCTION", "LIST")[0][:4] == [b"library_name", b"site", b"engine", b"MACRO"]


def test_on_one_node_as_frozen_and_with_structs_that_have_grown(scene):
    for release in "v1.0", "v1.0_grown":
        node = scene.node(**plugins(release))
        with node.wire() as wire, node.wire() as other:
            use(wire)
            holds(other)


def test_a_recovery_restores_their_effects(scene):
    durable = {"server__persistence_enabled": "true", "persistence__dir": scene.directory / "data"}
    node = scene.node(**durable, **plugins())
    with node.wire() as wire:
        use(wire)
    node.kill()
    with scene.node(**durable, **plugins()).wire() as wire:
        holds(wire)


@pytest.mark.slow
@pytest.mark.elections
def test_a_language_is_there_when_all_members_have_it(scene):
    cluster = Cluster(scene).start_all()
    for i in range(3):
        with cluster.nodes[0].wire() as wire:
            until(lambda wire=wire: "Unexpected engine" in str(wire.ask("EVAL", VISIT, 1, "n", 1)), "the refusal")
        cluster.stop(i)
        cluster.start(i, **plugins())
        cluster.ready().calm()
    for node in cluster.nodes:
        for name in "macro", "unruly":
            node.wait_log(f"all members support epoch 1 of plugin {name}")
    with cluster.nodes[1].wire() as wire:
        use(wire)
    for node in cluster.nodes:
        with node.wire() as wire:
            holds(wire)
        assert "quarantin" not in node.log()
    cluster.stop_all()


def test_what_misbehaves_is_refused_or_ended(scene):
    node = scene.node(server__script_busy_after="10ms", server__threads=1, **plugins())
    with node.wire() as wire, node.wire() as other:
        assert b"not allowed from read-only scripts" in wire.ask("UNRULY.WRITE", "k")
        assert "accessed a key that its definition does not declare" in wire.ask("UNRULY.LOOK", "k")
        assert "not allowed from script" in wire.ask("EVAL", "#!macro\nPUSHCAP l 1 a", 0)
        assert "mute: eval did not complete its reply" in wire.ask("EVAL", "#!mute\n", 0)
        assert "mute failed without an error" in wire.ask("SCRIPT", "LOAD", "#!mute\n")
        assert "can only contain letters" in wire.ask("FUNCTION", "LOAD", "#!mute name=m\n")
        assert wire.ask("DBSIZE") == 0 and other.ask("PING") == "PONG"
        wire.send(command("UNRULY.SLOW", "k"))
        node.wait_log("the slow one has begun")  # A command that is read together with it would wait for it.
        until(lambda: isinstance(other.ask("PING"), Refused), "-BUSY")
        assert other.ask("SCRIPT", "KILL") == "OK" and "killed by user" in wire.reply()


def test_a_reply_may_be_the_next_argument_and_the_protocol_is_told(scene):
    with scene.node(**plugins()).wire() as wire:
        for value in b"abc", b"0123456789" * 50_000:
            assert wire.ask("SET", "k", value) == "OK" and wire.ask("UNRULY.ECHO", "k") == value
        assert wire.ask("SET", "k", "x") == "OK" and wire.ask("UNRULY.ECHO", "k") == b"x"
        assert wire.ask("HELLO", 3) and wire.ask("UNRULY.ECHO", "k") == "OK"
