"""This suite tests that clients of the surviving nodes see no error when the leader is killed, and no write runs twice.
"""
import collections
import itertools
import threading
import time

import pytest

from kit.cluster import Cluster, kill_the_leader
from kit.survivors import Survivors, ask_well, pipeline
from kit.until import until

pytestmark = [pytest.mark.elections, pytest.mark.slow, pytest.mark.defaults("snapshot.entries")]


class Locks:
    """Locks takes one lock after another, and renews each just before it expires, while other clients read it.

    In the history, the expiry is a deletion at an unknown time, and a renewal is a read. A lock that comes back after a
    client has missed it is therefore not linearizable.
    """
    TTL_MS = 20

    def __init__(self):
        self.key = None

    @staticmethod
    def look(clients, client, wire, *command):
        began = time.monotonic_ns()
        found = ask_well(wire, command)[0]
        clients.note(client, command[1], "read", "held" if found else "nil", began, time.monotonic_ns())
        return found

    def hold(self, clients, client, rng, wire):
        key, began = f"lock{next(clients.values)}", time.monotonic_ns()
        assert ask_well(wire, ("SET", key, "held", "NX", "PX", self.TTL_MS))[0] is not None
        clients.note(client, key, "write held", "ok", began, time.monotonic_ns())
        self.key = key
        for _ in range(3):
            clients.pass_by(self.TTL_MS * rng.uniform(.7, 1) / 1000)
            if not self.look(clients, client, wire, "PEXPIRE", key, self.TTL_MS):
                break
        while self.look(clients, client, wire, "GET", key):
            pass
        clients.note(client + 100, key, "delete", 1, began, time.monotonic_ns())

    def watch(self, clients, client, _, wire):
        self.look(clients, client, wire, "GET", self.key or "lock")
        clients.pass_by(.001)


def history(scene, n_operations, n_kills):
    cluster, n_kept = Cluster(scene).start_all(), 0
    locks = Locks()
    with Survivors(cluster, [pipeline] * 6 + [locks.hold, locks.watch, locks.watch]) as clients:
        for kills in itertools.count(1):
            kill_the_leader(cluster, lambda: clients.wait(n_operations // (4 * n_kills)))
            n_kept = sum(node.metrics()["loomcache_replies_repeated_total"] for node in cluster.nodes[:2])
            if kills >= n_kills and clients.n_done >= n_operations and n_kept > 0:
                break
    clients.check()
    print(f"{clients.n_done} operations, {kills} leaders killed, {n_kept:.0f} replies came from another leader")
    cluster.stop_all()


def test_history(scene):
    history(scene, 2000, 2)


@pytest.mark.long
@pytest.mark.timeout(900)
def test_history_of_100000(scene):
    history(scene, 100_000, 15)


def queues(scene, n_kills):
    cluster, taken, n_given = Cluster(scene).start_all(), collections.defaultdict(list), 0
    listener = cluster.nodes[1].wire(limit_s=60)
    cluster.nodes[0].wire().ask("XGROUP", "CREATE", "stream", "workers", "$", "MKSTREAM")
    listener.ask("SUBSCRIBE", "news")
    until(lambda: cluster.nodes[0].wire().ask("PUBSUB", "NUMSUB", "news")[1] == 1, "the subscription to be known")
    enough = threading.Event()

    def give(clients, client, _, wire):
        nonlocal n_given
        if enough.is_set():
            taken["given"] = [n_given]
            clients.pass_by(60)
            return
        ask_well(wire, ("RPUSH", "list", n_given), ("RPUSH", "source", n_given),
                 ("XADD", "stream", "*", "job", n_given), ("PUBLISH", "news", n_given))
        taken["SUBSCRIBE"].append(int(listener.reply()[2]))
        n_given += 1
        clients.note(client, "-", "-", "ok", 0, 0)

    def pop(_clients, _client, _, wire):
        if said := ask_well(wire, ("BLPOP", "list", 1))[0]:
            taken["BLPOP"].append(int(said[1]))

    def move(_clients, client, _, wire):
        if job := ask_well(wire, ("BLMOVE", "source", f"busy{client}", "LEFT", "RIGHT", 1))[0]:
            assert ask_well(wire, ("LREM", f"busy{client}", 0, job)) == [1]
            taken["BLMOVE"].append(int(job))

    def read_group(_clients, client, _, wire):
        said = ask_well(wire, ("XREADGROUP", "GROUP", "workers", client, "BLOCK", 1000, "STREAMS", "stream", ">"))[0]
        for entry, (_, job) in said[0][1] if said else ():
            assert ask_well(wire, ("XACK", "stream", "workers", entry)) == [1]
            taken["XREADGROUP"].append(int(job))

    kinds = ("BLPOP", "BLMOVE", "XREADGROUP", "SUBSCRIBE")
    with Survivors(cluster, [give, pop, pop, move, move, read_group, read_group]) as clients:
        for _ in range(n_kills):
            kill_the_leader(cluster, lambda: clients.wait(50))
        enough.set()
        until(lambda: clients.problem or taken["given"] and all(len(taken[kind]) >= n_given for kind in kinds),
              "all jobs to be taken")
    assert clients.problem is None, clients.problem
    for kind in kinds:
        assert sorted(taken[kind]) == list(range(n_given)), kind
    listener.close()
    cluster.stop_all()


def test_queues(scene):
    queues(scene, 2)


@pytest.mark.long
@pytest.mark.timeout(600)
def test_queues_through_20_failovers(scene):
    queues(scene, 20)
