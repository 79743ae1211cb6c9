"""This suite tests HOTKEYS, LOOM.TOP and loomctl top: in memory, with a write-ahead log and in a cluster."""
import fcntl
import json
import os
import pty
import random
import struct
import subprocess
import termios

import pytest

from kit import where
from kit.cluster import NOT_DONE, Cluster
from kit.loomctl import ctl, rows
from kit.until import until
from kit.wire import Refused, command

HOSTILE = b"\x1b[2J\"<b>\\\xff\x00:x"
HOSTILE_SHOWN = "\\x1b[2J\"<b>\\x5c\\xff\\x00:x"
SLOW_DECAY = {"hotkeys__half_life": "10h"}
# These are the replies of Redis 8.8 to HOTKEYS START.
START_ERRORS = {
    "": "METRICS parameter is required",
    "COUNT 1 METRICS 1 CPU": "METRICS parameter is required",
    "METRICS 0": "METRICS count must be > 0 and <= 2",
    "METRICS 3 CPU NET CPU": "METRICS count must be > 0 and <= 2",
    "METRICS 2 CPU": "METRICS count does not match number of metric types provided",
    "METRICS 2 NET net": "METRICS NET defined more than once!",
    "METRICS 1 DISK": "METRICS no valid metrics passed. Supported: CPU|NET",
    "METRICS 1 CPU COUNT 65": "COUNT must be between 1 and 64",
    "METRICS 1 CPU COUNT": "syntax error",
    "METRICS 1 CPU DURATION 0": "DURATION must be between 1 and 1000000",
    "METRICS 1 CPU SAMPLE 0": "SAMPLE ratio must be positive",
    "METRICS 1 CPU SLOTS 1 5": "SLOTS parameter cannot be used in non-cluster mode",
    "METRICS 1 CPU OTHER 1": "syntax error"}
SLOT_ERRORS = {"0": "SLOTS count must be between 1 and 16384", "2 1": "not enough slot numbers provided",
               "1 16384": "Invalid or out of range slot", "2 7 7": "duplicate slot number",
               "1 7 SLOTS 1 8": "SLOTS parameter already specified"}


def with_wal(scene, **more):
    return scene.node(server__persistence_enabled="true", persistence__dir=scene.directory / "data",
                      persistence__sync="never", **more)


def ask_all(wire, commands):
    replies = []
    for first in range(0, len(commands), 500):
        batch = commands[first:first + 500]
        wire.send(b"".join(command(*words) for words in batch))
        replies += [wire.reply() for _ in batch]
    return replies


def as_dict(flat):
    return dict(zip(flat[::2], flat[1::2]))


def collected(wire):
    flat, = wire.ask("HOTKEYS", "GET")
    return {name.decode(): value for name, value in as_dict(flat).items()}


def top(wire, *words):
    return json.loads(wire.ask("LOOM.TOP", *words))


def names(report, table):
    return [row["prefix" if table == "prefixes" else "key"] for row in report[table]]


def check_collection(node):
    with node.wire() as wire:
        assert [wire.ask("HOTKEYS", word) for word in ("GET", "STOP", "RESET")] == [None, None, "OK"]
        assert wire.ask("HOTKEYS", "START", "METRICS", 2, "CPU", "NET", "COUNT", 4) == "OK"
        assert wire.ask("HOTKEYS", "START") == "ERR hotkey tracking session already in progress"
        assert wire.ask("HOTKEYS", "RESET") == "ERR hotkey tracking session in progress, stop tracking first"
        assert b"hotkeys-tracking-active:1" in wire.ask("INFO", "hotkeys")
        ask_all(wire, [("SET", "a", 1), ("MGET", "a", "b", "c"), ("PING",), ("SET", "large", "v" * 100000),
                       ("MULTI",), ("GET", "large"), ("INCR", "a"), ("EXEC",),
                       ("EVAL", "return(redis.call('get','zz'))", 1, "yy")])
        assert wire.ask("HOTKEYS", "STOP") == "OK" and wire.ask("GET", "a") == b"2"
        result = collected(wire)
        assert list(result) == [
            "tracking-active", "sample-ratio", "selected-slots", "all-commands-all-slots-us",
            "net-bytes-all-commands-all-slots", "collection-start-time-unix-ms", "collection-duration-ms",
            "total-cpu-time-user-ms", "total-cpu-time-sys-ms", "total-net-bytes", "by-cpu-time-us", "by-net-bytes"]
        assert (result["tracking-active"], result["sample-ratio"], result["selected-slots"]) == (0, 1, [[0, 16383]])
        assert result["by-net-bytes"] == [b"large", 200075, b"a", 75, b"yy", 71, b"b", 18], result
        assert (result["total-net-bytes"], result["net-bytes-all-commands-all-slots"]) == (200257, 200259), result
        assert len(result["by-cpu-time-us"]) == 8 and min(result["by-cpu-time-us"][1::2]) > 0
        assert wire.ask("HOTKEYS", "START", "METRICS", 1, "NET", "DURATION", 1) == "OK"
        until(lambda: collected(wire)["tracking-active"] == 0, "the duration to pass")
        assert wire.ask("HELLO", 3)
        result, = wire.ask("HOTKEYS", "GET")
        assert result[b"collection-duration-ms"] == 1000 and result[b"by-net-bytes"] == []
        assert b"by-cpu-time-us" not in result and b"total-cpu-time-sys-ms" not in result
        assert wire.ask("HOTKEYS", "RESET") == "OK" and wire.ask("HOTKEYS", "GET") is None


def test_hotkeys_in_memory(scene):
    node = scene.node(hotkeys__sketches="false")
    with node.wire() as wire:
        assert {words: wire.ask("HOTKEYS", "START", *words.split())[4:] for words in START_ERRORS} == START_ERRORS
        assert "set [hotkeys] sketches = true" in wire.ask("LOOM.TOP")
        assert wire.ask("HOTKEYS", "START", "METRICS", 1, "NET", "SAMPLE", 10) == "OK"
        ask_all(wire, [("GET", "k")] * 5000)
        result = collected(wire)
        # The mean is 500 commands of 25 bytes, and the margin exceeds ten standard deviations.
        assert result["net-bytes-all-commands-all-slots"] == 125000 and 6000 < result["total-net-bytes"] < 20000
        assert ask_all(wire, [("MULTI",), ("HOTKEYS", "STOP"), ("HOTKEYS", "RESET"), ("EXEC",)])[3] == ["OK", "OK"]
    check_collection(node)


@pytest.mark.needs_wal
def test_hotkeys_with_a_wal(scene):
    check_collection(with_wal(scene))


def check_zipf(wires, report):
    """Sends rounds of requests in which the key of rank r occurs 3000 / r times, until their order is found.

    Further rounds outweigh the earlier requests of the test. A unit test checks the accuracy, with fixed seeds.
    """
    keys = [f"z:{rank}" for rank in range(1, 3001) for _ in range(3000 // rank)]
    rng = random.Random(1)

    def is_ordered():
        rng.shuffle(keys)
        for i, wire in enumerate(wires):
            ask_all(wire, [("GET", key) for key in keys[i::len(wires)]])
        return names(report(), "hot_keys") == [f"z:{rank}" for rank in range(1, 11)]
    until(is_ordered, "the ten hottest keys", 60)


def check_sketches(node):
    with node.wire() as wire:
        assert top(wire)["hot_keys"] == top(wire)["big_keys"] == top(wire)["prefixes"] == []
        ask_all(wire, [("SET", f"user:{i}", "v") for i in range(300)] + [
            ("SET", "blob", os.urandom(300000)), ("RPUSH", "c:list", *range(900)),
            ("SADD", "c:set", "name", *range(799)), ("ZADD", "c:zset", *(i // 2 for i in range(1400))),
            ("HSET", "c:hash", *range(1200)), *[("XADD", "c:stream", "*", "f", "v")] * 500,
            ("SADD", "c:small", 1, 2, 3), ("HSET", "c:tiny", "f", "v"), ("SET", "n" * 300, "v"),
            ("SELECT", 2), ("SET", "user:1", "v"), ("SWAPDB", 2, 5), ("SELECT", 0)])
        report = top(wire)
        assert [(row["key"], row["type"], row["elements"]) for row in report["long_keys"]] == [
            ("c:list", "list", 900), ("c:set", "set", 800), ("c:zset", "zset", 700), ("c:hash", "hash", 600),
            ("c:stream", "stream", 500), ("c:small", "set", 3), ("c:tiny", "hash", 1)], report["long_keys"]
        assert names(report, "big_keys")[0] == "blob" and report["big_keys"][0]["bytes"] > 300000
        assert [row["key"] for row in report["big_keys"] if row["truncated"]] == ["n" * 256]
        assert {(row["prefix"], row["db"]): row["keys"] for row in report["prefixes"]} == {
            ("", 0): 2, ("c:", 0): 7, ("user:", 0): 300, ("user:", 5): 1}
        assert (report["total"]["keys"], report["total"]["scan_complete"]) == (310, True)
        assert top(wire, "COUNT", 1)["other_prefixes"]["keys"] > 0
        ask_all(wire, [("DEL", "blob", "c:list"), ("SREM", "c:set", "name")] +
                [("GET", f"user:{i}") for i in range(400)])
        report = top(wire)
        assert "blob" not in names(report, "big_keys") and report["long_keys"][0]["elements"] == 799
        assert abs(report["total"]["hit_ratio"] - .75) < .01
        user, = (row for row in report["prefixes"] if (row["prefix"], row["db"]) == ("user:", 0))
        assert abs(user["hit_ratio"] - .75) < .01, user
        check_zipf([wire], lambda: top(wire))


def test_sketches_in_memory(scene):
    check_sketches(scene.node(**SLOW_DECAY))


@pytest.mark.needs_wal
def test_sketches_with_a_wal(scene):
    check_sketches(with_wal(scene, **SLOW_DECAY))


def test_old_accesses_are_forgotten_and_large_stores_take_several_steps(scene):
    with scene.node(hotkeys__half_life="100ms", hotkeys__prefix_depth=2, hotkeys__separators=":/").wire() as wire:
        ask_all(wire, [("MSET", *(f"a/b:{i}:{k // 2}" for k in range(200))) for i in range(400)])
        assert wire.ask("SET", "blob", os.urandom(50000)) == "OK"

        def is_scanned():
            report = top(wire)
            return report["total"]["scan_complete"] and report["total"]["keys"] == 40001 and report
        report = until(is_scanned, "a whole pass")
        assert [(row["prefix"], row["keys"]) for row in report["prefixes"]] == [("a/b:", 40000), ("", 1)]
        assert names(report, "big_keys")[0] == "blob" and wire.ask("DEL", "blob") == 1
        assert "blob" not in names(top(wire), "big_keys")
        until(lambda: top(wire)["hot_keys"] == [], "the accesses to decay")
        for words in ("COUNT",), ("COUNT", 0), ("COUNT", 101), ("ALL",):
            assert "expected" in wire.ask("LOOM.TOP", *words)


@pytest.mark.long
def test_the_scan_runs_without_requests(scene):
    """A report alone scans too few keys to complete a pass, so this one must have run in the background."""
    def is_scanned_after(seconds):
        with scene.node().wire() as wire:
            ask_all(wire, [("MSET", *(f"k:{i}:{k // 2}" for k in range(200))) for i in range(400)])
            until(lambda: int(wire.ask("INFO", "server").split(b"uptime_in_seconds:")[1].split()[0]) >= seconds,
                  "the pause before the first pass", 2 * seconds)
            return top(wire)["total"]["scan_complete"]
    assert any(is_scanned_after(seconds) for seconds in (15, 30))


def test_names_are_subject_to_the_acl(scene):
    node = scene.node(**SLOW_DECAY)
    keys = ["pub:1", "own:7:a", "own:8:a", "secret:1", "written:1", "plain", "pub:" + "x" * 2000, "e" * 2000]
    with node.wire() as admin, node.wire() as wire:
        assert admin.ask("ACL", "SETUSER", "u", "on", ">pw", "+@all", "~pub:*", "%R~own:7:*", "%W~written:*",
                         "~" + "e" * 256, "~secret:", "db=0") == "OK"
        assert wire.ask("AUTH", "u", "pw") == admin.ask("HOTKEYS", "START", "METRICS", 1, "NET") == "OK"
        ask_all(admin, [("RPUSH", key, 1) for key in keys] + [("SELECT", 1), ("RPUSH", "pub:elsewhere", 1)])
        assert len(top(admin)["big_keys"]) == len(collected(admin)["by-net-bytes"]) // 2 == 9
        report = top(wire)
        for table in "hot_keys", "big_keys", "long_keys":
            assert sorted(names(report, table)) == ["own:7:a", "pub:1", "pub:" + "x" * 252], table
        assert [(row["prefix"], row["db"]) for row in report["prefixes"]] == [("pub:", 0)]
        assert report["other_prefixes"]["keys"] == 7
        assert sorted(collected(wire)["by-net-bytes"][::2]) == [b"own:7:a", b"pub:1", b"pub:" + b"x" * 1020]
        assert admin.ask("ACL", "SETUSER", "u", "-@all", "+loom.top", "+hotkeys", "+exists", "allkeys",
                         "(+lrange ~plain)") == "OK"
        report = top(wire)
        assert names(report, "hot_keys") == names(report, "big_keys") == ["plain"] and report["prefixes"] == []
        assert collected(wire)["by-net-bytes"][::2] == [b"plain"]


def on_terminal(node, *args):
    """Runs loomctl on a terminal of 80 columns and 24 lines, and returns its output."""
    master, slave = pty.openpty()
    fcntl.ioctl(slave, termios.TIOCSWINSZ, struct.pack("HHHH", 24, 80, 0, 0))
    with subprocess.Popen([where.build() / "loomctl", "-p", str(node.port), *args], stdout=slave) as process:
        os.close(slave)
        with open(master, "rb", buffering=0) as screen:
            output = b""
            try:
                while part := screen.read(65536):
                    output += part
            except OSError:  # Linux reports the end of a terminal's output as an error.
                pass
    assert process.returncode == 0
    return output.decode("ascii")


def test_loomctl_top(scene):
    node = scene.node(**SLOW_DECAY)
    with node.wire() as wire:
        ask_all(wire, [("RPUSH", f"p{i}:" + "k" * 100, 1) for i in range(30)] + [("RPUSH", HOSTILE, *range(300))] * 20)
    report, = rows(node, "top", "--local", "--limit", 3)
    assert names(report, "long_keys")[0] == HOSTILE_SHOWN and len(report["hot_keys"]) == 3
    text, _ = ctl(node, "top")
    assert text.startswith("31 keys, ") and text.count(HOSTILE_SHOWN) == 3 and "\x1b" not in text, text
    assert " 6000  list " in text and "(other prefixes)" in text, text
    _, first, second = on_terminal(node, "top", "--interval", "100ms", "--count", "2").split("\x1b[H\x1b[2J")
    lines = second.replace("\x1b[1m", "").replace("\x1b[0m", "").split("\r\n")
    assert HOSTILE_SHOWN in first and len(lines) <= 24 and max(map(len, lines)) <= 80 and "\x1b" not in "".join(lines)
    assert "at most 100 rows" in ctl(node, "top", "--limit", 101, code=2)[1]


class Patient:
    """A connection whose ask() repeats a command that the cluster refuses for a moment, as during an election."""

    def __init__(self, node):
        self.wire = node.wire()
        self.send, self.reply = self.wire.send, self.wire.reply

    def ask(self, *words):
        def is_answered():
            reply = self.wire.ask(*words)
            return not (isinstance(reply, Refused) and reply.startswith((*NOT_DONE, "UNCERTAIN"))) and [reply]
        return until(is_answered, f"{words[0]} to be accepted")[0]


@pytest.mark.needs_wal
def test_a_collection_covers_all_nodes(scene):
    cluster = Cluster(scene, cluster__groups=4, persistence__sync="never").start_all().calm()
    wires = [node.wire() for node in cluster.nodes]
    slot = wires[0].ask("CLUSTER", "KEYSLOT", "a")

    def of_all_nodes(is_active):
        result = wires[2].ask("HOTKEYS", "GET") and collected(wires[2])
        return result and "missing-nodes" not in result and result["tracking-active"] == is_active and result

    for words, error in SLOT_ERRORS.items():
        assert wires[0].ask("HOTKEYS", "START", "METRICS", 1, "NET", "SLOTS", *words.split()) == f"ERR {error}"
    assert wires[0].ask("HOTKEYS", "START", "METRICS", 1, "NET", "SLOTS", 3, slot, 2, 1) == "OK"
    until(lambda: of_all_nodes(1), "all nodes to start")
    assert "already in progress" in wires[1].ask("HOTKEYS", "START", "METRICS", 1, "CPU")
    assert "stop tracking first" in wires[2].ask("HOTKEYS", "RESET")
    assert [wire.ask("SET", key, 1) for wire in wires for key in "ab"] == ["OK"] * 6
    assert wires[1].ask("HOTKEYS", "STOP") == "OK"
    result = until(lambda: of_all_nodes(0), "all nodes to stop")
    assert result["selected-slots"] == [[1, 2], [slot]]
    assert (result["by-net-bytes"], result["net-bytes-all-commands-selected-slots"],
            result["net-bytes-all-commands-all-slots"]) == ([b"a", 96], 96, 192)
    assert wires[0].ask("HOTKEYS", "RESET") == "OK"
    until(lambda: wires[1].ask("HOTKEYS", "GET") is None, "the reset")
    assert "outside MULTI" in ask_all(wires[0], [("MULTI",), ("HOTKEYS", "GET"), ("EXEC",)])[2][0]


@pytest.mark.slow
@pytest.mark.elections
@pytest.mark.needs_wal
def test_a_cluster_counts_everything_once(scene):
    cluster = Cluster(scene, cluster__groups=4, persistence__sync="never", **SLOW_DECAY).start_all()
    wires = [Patient(node) for node in cluster.nodes]

    def shows_all_keys(wire, *words, n_missing=0):
        report = top(wire, *words)
        return (report["total"]["keys"] == 102 and report["total"]["coverage"] == 1 and
                sum(not node["answered"] for node in report["nodes"]) == n_missing and report)
    for key in "a", "b", *(f"user:{i}" for i in range(100)):
        assert wires[0].ask("SET", key, "v") == "OK"
    for wire in wires:
        report = until(lambda: shows_all_keys(wire), "the keys of all leaders")
        assert [(row["prefix"], row["keys"]) for row in report["prefixes"]] == [("user:", 100), ("", 2)]
        assert len(set(names(report, "big_keys"))) == 10
        assert len(until(lambda: shows_all_keys(wire, "LOCAL"), "the node's copies")["nodes"]) == 1
    check_zipf(wires, lambda: top(wires[1]))
    for _ in range(100):
        assert wires[0].ask("SET", "both:1", "v") == "OK" and wires[1].ask("GET", "both:1") == b"v"
    assert wires[0].ask("DEL", "both:1") in (0, 1)
    report = until(lambda: shows_all_keys(wires[2]), "the figures of all nodes")
    row, = (row for row in report["prefixes"] if row["prefix"] == "both:")
    assert .5 < row["writes_per_s"] / row["hits_per_s"] < 2, f"replicas were counted: {row}"

    cluster.pause(2)
    until(lambda: {"name": "node-3", "answered": False} in (
        {"name": node["name"], "answered": node["answered"]} for node in top(wires[0])["nodes"]), "a silent node")
    cluster.kill(2)
    until(lambda: shows_all_keys(wires[0], n_missing=1), "the new leaders")
    assert "Node node-3 did not answer" in ctl(cluster.nodes[1], "top")[0]
    assert wires[0].ask("HOTKEYS", "START", "METRICS", 1, "CPU") == "OK"
    assert b"node-3" in collected(wires[0])["missing-nodes"]
