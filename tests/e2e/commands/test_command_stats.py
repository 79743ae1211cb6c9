"""This suite tests that a node counts each command of its own clients exactly once, whichever node executed it."""
import re

import pytest

from kit.cluster import Cluster
from kit.durable import Durable
from kit.until import until
from kit.wire import command, on_each_thread

LARGE = b"-" * 40_000  # This value is sent without copying, and its first byte looks like an error reply.
SCRIPT = [("SET", "{a}k", LARGE), ("GET", "{a}k"), ("INCR", "{a}k"), ("GET",), ("MGET", "a", "b", "c"),
          ("OBJECT", "ENCODING", "{a}k"), ("OBJECT", "FREQ"), ("XINFO", "STREAM", "{a}k"),
          ("MULTI",), ("GET", "{a}k"), ("ECHO", "-"), ("MGET", "{a}k", "{a}n"), ("INCR", "{a}k"),
          ("SET", "{a}n", 1), ("EXEC",),
          ("MULTI",), ("SET", "never", 1), ("NOSUCH",), ("EXEC",),
          ("WATCH", "{a}n"), ("DEL", "{a}n"), ("MULTI",), ("SET", "{a}never", 1), ("EXEC",)]
# The values are the expected numbers of calls, rejected calls and failed calls.
COUNTS = {"set": (2, 0, 0), "get": (2, 1, 0), "incr": (2, 0, 2), "mget": (2, 0, 0), "echo": (1, 0, 0),
          "del": (1, 0, 0), "watch": (1, 0, 0), "multi": (3, 0, 0), "exec": (3, 0, 1), "object|encoding": (1, 0, 0),
          "object|freq": (0, 1, 0), "xinfo|stream": (1, 0, 1)}
LOOKING = ("config", "info", "slowlog", "client", "latency")


def counts(wire):
    rows = re.findall(r"cmdstat_(\S+):calls=(\d+),.*rejected_calls=(\d+),failed_calls=(\d+)",
                      wire.ask("INFO", "commandstats").decode())
    return {name: tuple(map(int, numbers)) for name, *numbers in rows if name.split("|")[0] not in LOOKING}


def errors(wire):
    return dict(re.findall(r"errorstat_(\w+):count=(\d+)", wire.ask("INFO", "errorstats").decode()))


def slow(wire):
    return [entry for entry in wire.ask("SLOWLOG", "GET", 100) if entry[3][0].decode().lower() not in LOOKING]


def reset(wire, slower_than_us):
    assert wire.ask("CONFIG", "SET", "slowlog-log-slower-than", slower_than_us) == "OK"
    assert wire.ask("CONFIG", "RESETSTAT") == wire.ask("SLOWLOG", "RESET") == "OK"


def check(wire, others=()):
    for each in wire, *others:
        reset(each, 0)
    wire.ask("CLIENT", "SETNAME", "mine")
    wire.send(b"".join(command(*words) for words in SCRIPT))
    assert [wire.reply() for _ in SCRIPT][-1] is None
    assert counts(wire) == COUNTS, counts(wire)
    assert errors(wire) == {"ERR": "5", "EXECABORT": "1", "WRONGTYPE": "1"}, errors(wire)
    assert b"total_error_replies:7\r" in wire.ask("INFO", "stats")
    assert b"latency_percentiles_usec_del:" in wire.ask("INFO", "latencystats")
    assert wire.ask("LATENCY", "HISTOGRAM", "set")[1][:2] == [b"calls", 2]
    logged = sorted(entry[3][0].decode().lower() for entry in slow(wire))
    assert logged == sorted(name.split("|")[0] for name, (n, *_) in COUNTS.items() if name != "exec" for _ in range(n))
    assert wire.ask("LATENCY", "HISTOGRAM", "object", "xinfo|stream")[::2] == [b"object|encoding", b"xinfo|stream"]
    repeated = ["OBJECT|Encoding", "object", "object|x", "set|x", "|", "x"] * 1000
    assert wire.ask("LATENCY", "HISTOGRAM", *repeated)[::2] == [b"object|encoding"]
    assert all(entry[4].startswith(b"127.0.0.1:") and entry[5] == b"mine" for entry in slow(wire))
    for other in others:
        assert (counts(other), errors(other), slow(other)) == ({}, {}, [])
    assert wire.ask("MSET", "{a}x", "xy" * 2000, "{a}y", "yx" * 2000) == "OK"
    reset(wire, 20)
    for words in ("LCS", "{a}x", "{a}y"), ("MULTI",), ("DEL", "{a}n"), ("LCS", "{a}x", "{a}y"), ("EXEC",):
        wire.ask(*words)
    assert [entry[3][0] for entry in slow(wire)].count(b"LCS") == 2, "the time that it took did not come back"


def test_on_one_node(scene):
    for options in {}, {"server__persistence_enabled": "true", "persistence__dir": scene.directory / "data"}:
        node = scene.node(server__threads=1, **options)
        with node.wire() as wire, node.wire():
            until(lambda wire=wire: wire.ask("DBSIZE") == 0, "the node to be loaded")
            check(wire)
            until(lambda wire=wire: b" cmd=NULL " in wire.ask("CLIENT", "LIST"), "the silent client")


def test_the_commands_of_a_script_are_in_the_slow_log(scene):
    wire = scene.node().wire()
    assert wire.ask("CLIENT", "SETNAME", "mine") == "OK"
    reset(wire, 0)
    assert wire.ask("EVAL", "return redis.call('get', 'k')", 0) is None
    assert [(entry[3][0], entry[5]) for entry in slow(wire)] == [(b"EVAL", b"mine"), (b"get", b"mine")]


@pytest.mark.slow
@pytest.mark.elections("2s")
def test_at_each_node_of_a_cluster(scene):
    cluster = Cluster(scene, server__threads=1, cluster__groups=2).start_all().calm()
    wires = [node.wire() for node in cluster.nodes]
    for wire in wires:
        check(wire, [other for other in wires if other is not wire])
    reset(wires[0], -1)
    assert wires[0].ask("RENAME", "a", "b").startswith("CROSSSLOT")
    assert (counts(wires[0]), errors(wires[0])) == ({"rename": (0, 1, 0)}, {"CROSSSLOT": "1"})
    cluster.stop_all()


def test_the_commands_of_a_script_count_and_its_error_once(scene):
    node = scene.node()
    with node.wire() as wire:
        assert "WRONGTYPE" in wire.ask("EVAL", "redis.call('set', 'k', 1) redis.call('lpush', 'k', 1)", 0)
        assert wire.ask("EVAL_RO", "redis.pcall('set', 'k', 2) return 1", 0) == 1 and "ERR" in wire.ask("NOTHING")
        info = dict(line.split(":", 1) for line in wire.ask("INFO", "all").decode().splitlines() if ":" in line)
    for name, calls, rejected, failed in ("set", 1, 1, 0), ("lpush", 1, 0, 1), ("eval", 1, 0, 1), ("eval_ro", 1, 0, 0):
        said = info[f"cmdstat_{name}"]
        assert said.startswith(f"calls={calls},") and said.endswith(f"={rejected},failed_calls={failed}"), (name, said)
    assert (info["errorstat_WRONGTYPE"], info["errorstat_ERR"]) == ("count=1", "count=2")


@pytest.mark.pause_points
@pytest.mark.needs_wal
def test_resetstat_covers_a_thread_that_is_busy(scene, pauses):
    node = Durable(scene, server__threads=2, env=pauses.env).start()
    busy, other = on_each_thread(node, 2)
    assert busy.ask("GET").startswith("ERR")
    with pauses.at("pause-worker-after-batch"):
        busy.send(command("SET", "k", 1))
        pauses.wait("pause-worker-after-batch")
        assert other.ask("CONFIG", "RESETSTAT") == "OK"
        info = other.ask("INFO", "stats", "errorstats", "commandstats")
    assert b"total_error_replies:0" in info and b"errorstat_" not in info and b"cmdstat_get" not in info
