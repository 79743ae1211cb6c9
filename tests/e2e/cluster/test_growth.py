"""This suite tests `loomctl cluster groups`, which splits the Raft groups of a cluster while clients keep working."""
import os
import subprocess
import threading

import pytest

from kit import where
from kit.cluster import Clients, Cluster
from kit.until import until
from kit.wire import Refused, command

ENOUGH = 100  # Number of client operations between two steps of a test.
BATCH = 200


def split(node, *words, code=0):
    """Runs loomctl cluster groups, and returns its standard output and standard error as one text."""
    done = subprocess.run([where.build() / "loomctl", "-p", str(node.port), "cluster", "groups", *map(str, words)],
                          stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == code, (done.returncode, done.stdout, done.stderr)
    return done.stdout + done.stderr


def pipeline(wire, commands):
    wire.send(b"".join(command(*words) for words in commands))
    return [wire.reply() for _ in commands]


def n_groups(cluster, i=0):
    return len(cluster.status(i)["leaders"])


class Counters(threading.Thread):
    """Counters pipelines INCR and MGET over many keys through one node, and checks every reply exactly."""

    def __init__(self, node, name):
        super().__init__()
        self.node, self.keys = node, [f"{name}:{i}" for i in range(32)]
        self.over, self.n_rounds, self.problem = threading.Event(), 0, None

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, kind, *_):
        self.over.set()
        self.join()
        assert kind is not None or self.problem is None, self.problem

    def run(self):
        try:
            with self.node.wire(limit_s=60) as wire:
                while not self.over.wait(.005):
                    n = self.n_rounds + 1
                    replies = pipeline(wire, [*(("INCR", key) for key in self.keys), ("MGET", *self.keys)])
                    assert replies == [n] * len(self.keys) + [[str(n).encode()] * len(self.keys)], (n, replies)
                    self.n_rounds = n
        except Exception as problem:  # The test's thread reports it.
            self.problem = repr(problem)

    def wait(self, more=3):
        enough = self.n_rounds + more
        until(lambda: self.n_rounds >= enough or self.problem, "the counters to advance", 60)
        assert self.problem is None, self.problem


@pytest.mark.elections
def test_requests_that_a_split_would_break(scene):
    """loomctl reports such requests from every node, and changes nothing without a confirmation."""
    cluster = Cluster(scene).start_all()
    with cluster.nodes[1].wire() as wire:
        harmless = [("MSET", "a", 1, "b", 2), ("MGET", "a", "b"), ("DBSIZE",), ("SET", "{t}a", 1),
                    ("RENAME", "{t}a", "{t}b"), ("MULTI",), ("INCR", "{t}a"), ("INCR", "{t}b"), ("EXEC",),
                    ("EVAL", "return redis.call('GET', '{t}b')", 1, "{t}a")]
        breaking = [("RENAME", "a", "b"), ("EVAL", "return redis.call('INCR', 'b')", 1, "a"),
                    ("SELECT", 3), ("MULTI",), ("INCR", "a"), ("INCR", "b"), ("EXEC",),
                    ("SELECT", 4), ("SWAPDB", 4, 5)]
        replies = pipeline(wire, harmless + breaking)
        assert not any(isinstance(reply, Refused) for reply in replies), replies
    said = split(cluster.nodes[0], 2, code=1)
    for line in ("Database 0: 2, ", "sharded = false in section [database.0]",
                 "Database 3: 1, most recently exec", "cluster.exec_by_group = true",
                 "Database 4: 1, most recently swapdb", "No setting makes SWAPDB work", "Use --yes to confirm"):
        assert line in said, said
    for impossible in (0, 3, 32):
        assert "Use --yes" not in split(cluster.nodes[0], impossible, code=1)
    assert "already has 1 group." in split(cluster.nodes[0], 1)
    assert n_groups(cluster) == 1
    assert "The cluster has 2 groups" in split(cluster.nodes[0], 2, "--yes")
    split(cluster.nodes[0], 1, code=1)
    assert n_groups(cluster) == 2
    cluster.stop_all()


@pytest.mark.elections("1s")
@pytest.mark.long
def test_a_split_waits_for_an_election(scene):
    """Each node is killed in turn, so the membership group loses its leader right before one request."""
    cluster = Cluster(scene).start_all()
    for i in range(3):
        cluster.ready().calm(90).kill(i)
        assert f"The cluster has {2 << i} groups" in split(cluster.nodes[i - 1], 2 << i, "--yes")
        cluster.start(i)
    cluster.ready().stop_all()


@pytest.mark.defaults("snapshot.entries")
@pytest.mark.long
def test_the_snapshot_after_a_split_survives_a_flush(scene):
    cluster = Cluster(scene, 1, cluster__expect=1, snapshot__rate="1MiB").start_all()
    node = cluster.nodes[0]
    with node.wire() as wire:
        # At this rate, the snapshot takes 4 s.
        assert pipeline(wire, [("SET", i, os.urandom(20_000)) for i in range(BATCH)]) == ["OK"] * BATCH
        split(node, 2)
        until(lambda: b"rdb_bgsave_in_progress:1" in wire.ask("INFO", "persistence")
              and any(path.stat().st_size > 30_000 for path in cluster.directory_of(0).rglob("*.part")),
              "the snapshot to write keys")
        assert wire.ask("FLUSHDB") == "OK"
        until(lambda: b"rdb_bgsave_in_progress:0" in wire.ask("INFO", "persistence"), "the snapshot to end", 40)
    assert "snapshot complete" in node.log() and "snapshot aborted" not in node.log()
    cluster.stop_all()


@pytest.mark.slow
@pytest.mark.defaults("snapshot.entries")
@pytest.mark.elections("1s")
@pytest.mark.timeout(180)
def test_split_under_load(scene):
    """One member misses two splits, and another is killed after the next. All nodes then restart."""
    cluster = Cluster(scene, 4)
    for i in range(3):
        cluster.start(i)
    cluster.ready()
    keys = [f"key:{i}" for i in range(BATCH)]
    with cluster.nodes[0].wire() as wire:
        assert pipeline(wire, [("SET", key, key) for key in keys]) == ["OK"] * BATCH
    with Clients(cluster) as clients, Counters(cluster.nodes[0], "counter") as counters:
        cluster.kill(2)
        counters.wait()
        assert "Node 'node-3' did not report" in split(cluster.nodes[0], 4, "--yes")
        counters.wait()
        cluster.start(2)
        cluster.start(3)
        cluster.ready().calm(90)
        assert "no application has sent" in split(cluster.nodes[3], 8)
        cluster.kill(1)
        counters.wait()
        clients.wait(ENOUGH)
    clients.check()
    for i in (0, 2, 3):
        cluster.kill(i)
    cluster.start_all()
    for i, node in enumerate(cluster.nodes):
        until(lambda i=i: n_groups(cluster, i) == 8, "the node to know all groups")
        with node.wire() as wire:
            assert wire.ask("MGET", *keys) == [key.encode() for key in keys]
            assert wire.ask("GET", "counter:0") == str(counters.n_rounds).encode()
            found, cursor = set(), None
            while cursor != b"0":
                cursor, page = wire.ask("SCAN", cursor or 0, "MATCH", "key:*", "COUNT", 50)
                found.update(page)
            assert len(found) == BATCH, len(found)
    cluster.stop_all()


def fill(node, first):
    """Writes new keys, numbered from `first`, until a fifth of a batch is refused. Returns the stored numbers."""
    stored = []
    with node.wire(limit_s=60) as wire:
        while True:
            numbers = range(first, first + BATCH)
            replies = pipeline(wire, [("SET", f"fill:{i}", f"{i:01000}") for i in numbers])
            assert all(reply == "OK" or reply.startswith("OOM") for reply in replies), set(replies)
            stored += [i for i, reply in zip(numbers, replies) if reply == "OK"]
            first += BATCH
            if replies.count("OK") < .8 * BATCH:
                return stored


def in_batches(node, name, numbers):
    """Sends a command with the keys that fill() wrote, and yields the numbers and the reply of each batch."""
    with node.wire(limit_s=60) as wire:
        for at in range(0, len(numbers), BATCH):
            batch = numbers[at:at + BATCH]
            yield batch, wire.ask(name, *(f"fill:{i}" for i in batch))


def delete(node, numbers):
    assert all(reply == len(batch) for batch, reply in in_batches(node, "DEL", numbers))


def check_values(node, numbers):
    assert all(reply == [f"{i:01000}".encode() for i in batch] for batch, reply in in_batches(node, "MGET", numbers))


def check_no_error(clients):
    clients.check()
    assert clients.n_refused == clients.n_unknown == 0, (clients.n_refused, clients.n_unknown)


@pytest.mark.defaults("snapshot.entries")
@pytest.mark.elections
@pytest.mark.long
@pytest.mark.timeout(600)
def test_three_nine_three(scene):
    """A default cluster grows to nine nodes, holds 2.5 times the keys, and shrinks again. No client sees an error."""
    cluster = Cluster(scene, 9, storage__max_memory="32MiB", eviction__policy="none")
    three = ", ".join(f"{cluster.name(i)}=localhost:{cluster.ports[i]}" for i in range(3))
    for i in range(3):
        cluster.start(i, discovery_DOT_static__nodes=three)
    first = cluster.ready().nodes[0]
    stored = fill(first, 0)
    capacity, kept = len(stored), stored[:len(stored) * 3 // 4]
    delete(first, stored[len(kept):])
    # These clients stay on the first three nodes, since a node that joins or leaves refuses commands.
    founders = Cluster(scene, 0)
    founders.nodes = cluster.nodes[:3]
    with Clients(founders, limit_s=30) as clients, Counters(cluster.nodes[1], "up") as counters:
        clients.wait(ENOUGH)
        for i in range(3, 9):
            cluster.start(i)
        cluster.ready()
        split(first, 16)
        cluster.calm(180)
        counters.wait()
        clients.wait(ENOUGH)
    check_no_error(clients)
    check_values(cluster.nodes[8], kept)
    surplus = fill(first, 1_000_000)
    print(f"three nodes held {capacity} keys, and nine hold {len(kept) + len(surplus)}")
    assert len(kept) + len(surplus) >= 2.5 * capacity, (capacity, len(kept) + len(surplus))
    delete(first, surplus)
    with first.wire() as wire:
        wire.ask("DEL", *(f"k{i}" for i in range(clients.n_keys)))  # The next history starts with empty keys.
    with Clients(founders, limit_s=30) as clients, Counters(cluster.nodes[1], "down") as counters:
        for i in range(8, 2, -1):
            cluster.remove(i, 180)
            cluster.stop(i)
        cluster.calm(180)
        counters.wait()
        clients.wait(ENOUGH)
    check_no_error(clients)
    check_values(cluster.nodes[2], kept)
    assert n_groups(cluster) == 16
    cluster.stop_all()
