"""This suite tests commands that are in flight while their Raft group is split."""
import threading

import pytest

from kit.cluster import Cluster
from kit.until import until
from kit.wire import Refused, command

KEYS = [f"key:{i}" for i in range(24)]
LARGE_BYTES = 2200000  # A value of this size is uploaded in chunks.


def pipeline(wire, commands):
    wire.send(b"".join(command(*words) for words in commands))
    return [wire.reply() for _ in commands]


def scan_all(wire):
    found, cursor = set(), None
    while cursor != b"0":
        cursor, page = wire.ask("SCAN", cursor or 0, "MATCH", "key:*", "COUNT", 5)
        found.update(page)
    return found


def ordered_round(wire, n):
    """Each reply shows exactly the commands before it. The database belongs to this client."""
    new, old = [str(n).encode()] * len(KEYS), [str(-n).encode()] * len(KEYS)
    steps = [(("SELECT", 1), "OK"), (("FLUSHDB",), "OK"), (("DBSIZE",), 0),
             (("MSET", *(word for key in KEYS for word in (key, n - 1))), "OK"),
             *((("INCR", key), n) for key in KEYS), (("MGET", *KEYS), new),
             *((("SET", key, -n), "OK") for key in KEYS), (("MGET", *KEYS), old),
             (("MULTI",), "OK"), (("INCR", KEYS[n % len(KEYS)]), "QUEUED"), (("EXEC",), [1 - n]),
             (("DBSIZE",), len(KEYS)), (("EXISTS", *KEYS), len(KEYS))]
    assert pipeline(wire, [words for words, _ in steps]) == [reply for _, reply in steps]


def scan_round(wire, _):
    assert len(scan_all(wire)) == len(KEYS)


def large_round(wire, n):
    key, value = f"large:{n % 4}", str(n % 10).encode() * LARGE_BYTES
    replies = pipeline(wire, [("SET", key, value), ("GETRANGE", key, -3, -1), ("STRLEN", key)])
    assert replies == ["OK", value[-3:], LARGE_BYTES], replies


class Rounds(threading.Thread):
    """Rounds repeats a function on one connection."""

    def __init__(self, node, one_round):
        super().__init__(daemon=True)
        self.node, self.one_round = node, one_round
        self.over, self.n, self.problem = threading.Event(), 0, None
        self.start()

    def run(self):
        try:
            with self.node.wire(limit_s=60) as wire:
                while not self.over.is_set():
                    self.one_round(wire, self.n + 1)
                    self.n += 1
        except Exception as problem:  # The test's thread reports it.
            self.problem = f"{self.one_round.__name__}: {problem!r}"[:2000]

    def wait(self):
        enough = self.n + 2
        until(lambda: self.n >= enough or self.problem, "the client to advance", 60)
        assert self.problem is None, self.problem


@pytest.mark.slow
@pytest.mark.defaults("snapshot.entries")
@pytest.mark.elections("2s")
@pytest.mark.timeout(180)
def test_commands_in_flight(scene):
    """Pipelines, multi-key commands, SCAN and uploads get exact replies, and a blocked client is served."""
    cluster = Cluster(scene).start_all()
    with cluster.nodes[0].wire(limit_s=60) as wire, cluster.nodes[1].wire(limit_s=60) as blocked:
        assert wire.ask("MSET", *(word for key in KEYS for word in (key, 1))) == "OK"
        blocked.send(command("BLPOP", "a", 0))  # The slot of this key moves to a new group.
        clients = [Rounds(*pair) for pair in zip(cluster.nodes, (scan_round, ordered_round, large_round))]
        try:
            for client in clients:
                client.wait()
            until(lambda: wire.ask("LOOM.CLUSTER", "GROUPS", 8) == "OK"
                  and all(len(cluster.status(i)["leaders"]) == 8 for i in range(3)), "all splits", 90)
            for client in clients:
                client.wait()
        finally:
            for client in clients:
                client.over.set()
        for client in clients:
            client.join()
            assert client.problem is None, client.problem
        assert wire.ask("RPUSH", "a", "x") == 1
        assert blocked.reply() == [b"a", b"x"]
        for count, text in ((4, "never merged"), (12, "power of two"), (32, "too few partitions")):
            reply, = pipeline(wire, [("LOOM.CLUSTER", "GROUPS", count)])
            assert isinstance(reply, Refused) and text in str(reply), reply
    cluster.stop_all()
