"""This suite tests an optimistic lock built on WATCH, which clients on all nodes compete for.

Each round must have exactly one owner, even while nodes are killed and paused.
"""
import itertools
import threading

import pytest

from kit.cluster import Cluster, lead
from kit.durable import ask_all
from kit.until import until
from kit.wire import Closed, Refused

pytestmark = pytest.mark.elections


def contend(cluster, client, won, over):
    """Competes for the lock, whose value is the round number. The client that increments it owns that round."""
    for at in itertools.count(client):
        node = cluster.nodes[at % 3]
        if over.wait(.02):
            return
        if node is None:
            continue
        try:
            with node.wire(limit_s=2) as wire:
                while not over.is_set():
                    _, seen = ask_all(wire, [("WATCH", "lock"), ("GET", "lock")])
                    if isinstance(seen, Refused):
                        break
                    number = int(seen or 0)
                    if ask_all(wire, [("MULTI",), ("SET", "lock", number + 1), ("EXEC",)])[2] == ["OK"]:
                        won.append(number)
        except (Closed, OSError):
            pass


def rounds(scene, n_clients, n_faults, n_between):
    cluster, won, over = Cluster(scene).start_all(), [], threading.Event()
    threads = [threading.Thread(target=contend, args=(cluster, i, won, over)) for i in range(n_clients)]

    def resume():
        enough = len(won) + n_between
        until(lambda: len(won) >= enough, f"{enough} rounds", 120)

    for thread in threads:
        thread.start()
    try:
        for fault in range(n_faults):
            begin, end = (cluster.pause, cluster.resume) if fault % 2 else (cluster.kill, cluster.start)
            resume()
            begin(fault % 3)
            resume()
            end(fault % 3)
            cluster.ready()
    finally:
        over.set()
        for thread in threads:
            thread.join()
    assert len(won) == len(set(won)), f"{len(won) - len(set(won))} of {len(won)} rounds had two owners"
    cluster.stop_all()


@pytest.mark.slow
def test_a_new_leader_aborts_a_watch_and_a_retry_succeeds(scene):
    cluster, transaction = Cluster(scene).start_all(), [("MULTI",), ("INCR", "n"), ("EXEC",)]
    lead(cluster, 0)
    wires = [node.wire() for node in cluster.nodes]
    assert all(wire.ask("WATCH", "unchanged") == "OK" for wire in wires)
    lead(cluster, 1)
    assert [ask_all(wire, transaction)[-1] for wire in wires] == [None] * 3
    for n, wire in enumerate(wires, 1):
        assert until(lambda wire=wire: ask_all(wire, [("WATCH", "unchanged"), *transaction])[-1], "a retry") == [n]


@pytest.mark.slow
def test_one_owner(scene):
    rounds(scene, 6, 2, 50)


@pytest.mark.defaults("snapshot.entries")
@pytest.mark.long
@pytest.mark.timeout(900)
def test_one_owner_10000_times(scene):
    rounds(scene, 20, 10, 500)
