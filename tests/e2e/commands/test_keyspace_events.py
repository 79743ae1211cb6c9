"""This suite tests that keyspace notifications match Valkey's, and are delivered once on every node of a cluster."""
import importlib

import pytest
from compare_redis import TYPES, as_bytes, show

from kit import valkey
from kit.cluster import Cluster
from kit.modes import in_memory, on, with_a_wal
from kit.until import until
from kit.wire import Wire, command

pytestmark = pytest.mark.races


def listen(wire, pattern="__keyevent@*"):
    assert wire.ask("PSUBSCRIBE", pattern)[0] == b"psubscribe"
    return wire


def events_until(listener, last):
    """Returns the notifications, as "event key", that precede the SET notification for the key `last`."""
    received = iter(lambda: listener.reply()[2:], [b"__keyevent@0__:set", last.encode()])
    return [f"{channel.decode().split(':', 1)[1]} {key.decode()}" for channel, key in received]


def events_of(port, commands):
    """Returns the notifications that each command produces."""
    with Wire(port) as wire, listen(Wire(port)) as listener:
        wire.ask("FLUSHALL")
        assert wire.ask("CONFIG", "SET", "notify-keyspace-events", "EA") == "OK"
        wire.send(command("CLIENT", "REPLY", "OFF"))
        found = []
        for at in range(0, len(commands), 50):
            some = commands[at:at + 50]
            wire.send(b"".join(command(*words) for each in some for words in (*each, ("SET", "next", ""))))
            found += [events_until(listener, "next") for _ in some]
        return found


def as_valkey(scene, n):
    node, peer = scene.node(), valkey.start(scene)
    with Wire(peer) as wire:
        version = tuple(map(int, wire.ask("INFO", "server").decode().split("valkey_version:")[1].split(".")[:2]))
    for name in TYPES:
        words = importlib.import_module(f"generators.{name}").Generator(n, version)
        commands = [each if isinstance(each, tuple) else [each] for each in (words.command() for _ in range(n))]
        for each, ours, theirs in zip(commands, events_of(node.port, commands), events_of(peer, commands)):
            assert ours == theirs, f"{[show(as_bytes(words)) for words in each]}: {ours}, but Valkey says {theirs}"


@pytest.mark.slow
@pytest.mark.timeout(120)
def test_as_valkey(scene):
    as_valkey(scene, 600)


@pytest.mark.long
def test_as_valkey_at_length(scene):
    as_valkey(scene, 20_000)


def test_the_setting(scene):
    node = scene.node(server__keyspace_events="Kl")
    wire, listener = node.wire(), listen(node.wire(), "__key*")
    for said, shown in (("KA", b"AK"), ("Eg$lshzxetdKKmn", b"AnKEm"), ("", b""), ("lK", b"lK")):
        assert wire.ask("CONFIG", "SET", "notify-keyspace-events", said) == "OK"
        assert wire.ask("CONFIG", "GET", "notify-keyspace-events")[1] == shown
    assert "Invalid event class" in wire.ask("CONFIG", "SET", "notify-keyspace-events", "KQ")
    key = "k" * 1000
    for words in ("SELECT", 12), ("SET", "other class", 1), ("LPUSH", key, 1):
        wire.ask(*words)
    assert listener.reply()[2:] == [b"__keyspace@12__:" + key.encode(), b"lpush"]


@on(in_memory, with_a_wal)
def test_what_no_command_names(scene, start):
    node = start(server__keyspace_events="E$xemnh", server__threads=2)
    wire, listener = node.wire(), listen(node.wire())
    for words in (("GET", "absent"), ("TTL", "absent"), ("HSETEX", "h", "EX", 99, "FIELDS", 1, "f", 1), ("INCR", "n"),
                  ("INCR", "n"), ("EVAL", "redis.call('append', 'n', '0')", 0), ("SET", "end", 1, "NX")):
        wire.ask(*words)
    assert events_until(listener, "end") == ["keymiss absent", "keymiss absent", "new h", "hset h", "hexpire h",
                                             "new n", "incrby n", "incrby n", "append n", "new end"]
    wire.ask("PEXPIRE", "n", 1)
    assert listener.reply()[2:] == [b"__keyevent@0__:expired", b"n"]
    assert wire.ask("CONFIG", "SET", "maxmemory", 1) == "OK"
    assert {b" ".join(listener.reply()[2:])[15:] for _ in range(2)} == {b"evicted end", b"evicted h"}


def has_setting(node, letters):
    with node.wire() as wire:
        return wire.ask("CONFIG", "GET", "notify-keyspace-events")[1] == letters


@pytest.mark.slow
@pytest.mark.elections("2s")
@pytest.mark.timeout(120)
def test_once_at_every_node(scene):
    """Every node delivers each notification once, including the fourth node, which has no replica."""
    cluster = Cluster(scene, n=4, server__threads=1)
    nodes = cluster.start_all().calm().nodes
    until(lambda: len(cluster.status(0)["voters"][0]) == 3 and not cluster.status(0)["progress"], "three voters")
    assert nodes[1].wire().ask("CONFIG", "SET", "notify-keyspace-events", "EAm") == "OK"
    until(lambda: all(has_setting(node, b"AEm") for node in nodes), "every node to have the setting")
    listeners = [listen(node.wire()) for node in nodes]
    for i, node in enumerate(nodes):
        wire = node.wire()
        wire.ask("GETDEL", "absent")
        wire.ask("GET", "absent")
        assert all(each.reply()[2:] == [b"__keyevent@0__:keymiss", b"absent"] for each in listeners * 2)
        for words in ("RPUSH", "l", i), ("LPOP", "l"), ("SET", "end", i):
            wire.ask(*words)
        assert [events_until(each, "end") for each in listeners] == [["rpush l", "lpop l", "del l"]] * 4
        wire.ask("PEXPIRE", "end", 50)
        assert all([each.reply()[2][15:] for _ in range(2)] == [b"expire", b"expired"] for each in listeners)

    status = cluster.status(0)
    leader = [cluster.name(i) for i in range(4)].index(status["leaders"][0])
    members = [i for i in range(4) if i != leader and cluster.name(i) in status["voters"][0]]
    wire = nodes[members[0]].wire()
    wire.ask("INCR", "n")  # The other nodes may not have learned of the commit yet.
    cluster.kill(leader)
    until(lambda: wire.ask("SET", "end", 1) == "OK", "a new leader")
    assert [events_until(listeners[i], "end") for i in members] == [["incrby n"]] * 2
    cluster.start(leader)
    cluster.ready()
    until(lambda: has_setting(nodes[leader], b"AEm"), "the node that has returned to learn the setting")
    cluster.stop_all()
