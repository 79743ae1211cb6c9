"""This suite tests blocking commands in memory, with persistence, through any cluster node, and across a failover."""
import collections
import threading

import pytest

from kit.cluster import Cluster
from kit.durable import ask_all
from kit.modes import at_the_leader, in_memory, on, with_a_wal
from kit.until import until
from kit.wire import Refused, command

pytestmark = pytest.mark.races

# On a busy machine, serving blocked clients can take longer than the default.
PATIENT = {"server__blocked_priority_max": "30s"}


def n_blocked(node, field="blocked_clients"):
    with node.wire() as wire:
        lines = wire.ask("INFO", "clients").decode().split()
    return next(int(line.split(":")[1]) for line in lines if line.startswith(field + ":"))


def blocked(node, *words, then=b""):
    """Returns a new connection that is blocked in this command."""
    wire, before = node.wire(limit_s=60), n_blocked(node)
    wire.send(command(*words) + then)
    until(lambda: n_blocked(node) > before, f"{words} to block")
    return wire


def served_in_order(node, pusher):
    waiting = [blocked(node, "BLPOP", "other", "q", 0) for _ in range(5)]
    waiting.pop(1).close()
    until(lambda: n_blocked(node) == 4, "the client that left to be forgotten")
    assert pusher.ask("RPUSH", "q", *"abcde") == 5
    assert [wire.reply() for wire in waiting] == [[b"q", letter] for letter in (b"a", b"b", b"c", b"d")]
    assert pusher.ask("LPOP", "q", 9) == [b"e"] and n_blocked(node) == 0


def nobody_overtakes(node, pusher):
    for newcomer, answer in ((("LPOP", "q"), None), (("BLPOP", "q", 0.01), None), (("LLEN", "q"), 0),
                             (("DEL", "q"), 0)):
        wire = blocked(node, "BLPOP", "q", 0)
        assert ask_all(pusher, [("RPUSH", "q", "x"), newcomer]) == [1, answer]
        assert wire.reply() == [b"q", b"x"]
    wire = blocked(node, "BLPOP", "q", 0)
    pusher.ask("RPUSH", "q", "x")
    assert ask_all(pusher, [("MULTI",), ("LPOP", "q"), ("EXEC",)])[2] == [None] and wire.reply() == [b"q", b"x"]
    wire = blocked(node, "BLPOP", "q", 0)
    pusher.ask("RPUSH", "q", "x")
    assert pusher.ask("EVAL", "return redis.call('lpop', KEYS[1])", 1, "q") is None and wire.reply() == [b"q", b"x"]


def nor_by_way_of_another_key(node, pusher):
    for _ in range(5):
        earlier, later = blocked(node, "BLPOP", "a", 0), blocked(node, "BLPOP", "a", "b", 0)
        ask_all(pusher, [("MULTI",), ("RPUSH", "b", 2), ("RPUSH", "a", 1), ("EXEC",)])
        assert [later.reply(), earlier.reply()] == [[b"b", b"2"], [b"a", b"1"]]


def keys_are_counted(node, pusher):
    pusher.ask("XGROUP", "CREATE", "counted", "g", "$", "MKSTREAM")
    wires = [blocked(node, *words) for words in (("BLPOP", "a", "b", 0), ("BZPOPMIN", "a", 0),
             ("XREADGROUP", "GROUP", "g", "c", "BLOCK", 0, "STREAMS", "counted", ">"))]
    fields = ("total_blocking_keys", "total_blocking_keys_on_nokey")
    until(lambda: [n_blocked(node, field) for field in fields] == [3, 1], "their keys to be counted")
    for wire in wires:
        wire.close()
    until(lambda: not any(n_blocked(node, field) for field in (*fields, "blocked_clients")), "them to be forgotten")


def what_follows_waits(node, pusher):
    wire = blocked(node, "BRPOP", "q", 0, then=command("INCR", "after") + command("BLPOP", "q", 0.01) + command("PING"))
    assert pusher.ask("GET", "after") is None
    ask_all(pusher, [("MULTI",), ("LPUSH", "q", "gone"), ("SET", "q", "a string ends no wait"), ("EXEC",)])
    ask_all(pusher, [("SET", "some time", "passes")] * 3)
    pusher.ask("DEL", "q")
    pusher.ask("LPUSH", "q", "x")
    assert [wire.reply() for _ in range(4)] == [[b"q", b"x"], 1, None, "PONG"]


def destination_is_not_waited_for(node, pusher):
    mover, taker = blocked(node, "BLMOVE", "from", "to", "LEFT", "LEFT", 0), blocked(node, "BLPOP", "to", 0)
    pusher.ask("LPUSH", "to", "first")
    assert taker.reply() == [b"to", b"first"]
    pusher.ask("LPUSH", "from", "second")
    assert mover.reply() == b"second"


def streams_serve_every_reader(node, pusher):
    pusher.ask("XADD", "s", "1-1", "old", "v")
    for group in "gh":
        pusher.ask("XGROUP", "CREATE", "s", group, "$")
    readers = [blocked(node, "XREAD", "BLOCK", 0, "STREAMS", "s", "$") for _ in range(2)]
    first, second, other = (blocked(node, "XREADGROUP", "GROUP", group, "c", "BLOCK", 0, "STREAMS", "s", ">")
                            for group in "ggh")
    pusher.ask("XADD", "s", "2-1", "f", "v")
    for wire in (*readers, first, other):
        assert wire.reply() == [[b"s", [[b"2-1", [b"f", b"v"]]]]]
    pusher.ask("DEL", "s")
    assert isinstance(second.reply(), Refused)


def operators_end_it(node, pusher):
    wire = blocked(node, "BZPOPMIN", "z", 0)
    with node.wire() as operator:
        line = next(line for line in operator.ask("CLIENT", "LIST").decode().splitlines() if " flags=b " in line)
        assert operator.ask("CLIENT", "UNBLOCK", line.split()[0][3:], "ERROR") == 1
    assert wire.reply().startswith("UNBLOCKED")
    wire = blocked(node, "BLPOP", "swapped", 0)
    for words in (("SWAPDB", 0, 1), ("SWAPDB", 0, 2), ("RPUSH", "swapped", "x")):
        assert not isinstance(pusher.ask(*words), Refused)
    assert wire.reply() == [b"swapped", b"x"]


def it_follows_a_swap_to_another_type(node, pusher):
    wire = blocked(node, "BLPOP", "typed", 0)
    ask_all(pusher, [("SELECT", 3), ("SET", "typed", "a string"), ("SELECT", 0), ("SWAPDB", 0, 3)])
    with node.wire() as witness:
        assert witness.ask("BLPOP", "nothing", 0.05) is None  # By now, the blocked client has usually seen the string.
    ask_all(pusher, [("DEL", "typed"), ("RPUSH", "typed", "x")])
    assert wire.reply() == [b"typed", b"x"]


def swaps_and_flushes_keep_the_order(node, pusher):
    push = ("RPUSH", "q", *"abcd")
    for commands in ([("SELECT", 4), push, ("SELECT", 0), ("SWAPDB", 0, 4)], [("SWAPDB", 0, 4), push],
                     [("FLUSHALL",), push]) * 3:
        waiting = [blocked(node, "BLPOP", "q", 0) for _ in range(4)]
        ask_all(pusher, commands)
        assert [wire.reply()[1] for wire in waiting] == [b"a", b"b", b"c", b"d"], commands


def everything(node, pusher):
    for check in (served_in_order, keys_are_counted, what_follows_waits, destination_is_not_waited_for,
                  streams_serve_every_reader, operators_end_it, it_follows_a_swap_to_another_type,
                  swaps_and_flushes_keep_the_order):
        check(node, pusher)


@pytest.mark.elections("2s")
@on(in_memory, with_a_wal, slow=[at_the_leader])
def test_waits(scene, start):
    node = start(server__threads=2, **PATIENT)
    with node.wire() as pusher:
        nobody_overtakes(node, pusher)
        nor_by_way_of_another_key(node, pusher)
        everything(node, pusher)
    wire = blocked(node, "BLPOP", "never", 0)
    node.stop()  # A client that blocks forever must not delay the shutdown.
    assert wire.is_closed()


def test_a_wait_is_not_idleness(scene):
    """Blocked time is not idle time. Otherwise server.idle_timeout would close a worker that just got a job."""
    node = scene.node()
    with node.wire() as worker, node.wire() as operator:
        number = worker.ask("CLIENT", "ID")
        assert worker.ask("BLPOP", "q", 2.2) is None
        said = dict(word.split("=") for word in operator.ask("CLIENT", "LIST", "ID", number).decode().split())
        assert int(said["age"]) - int(said["idle"]) >= 2, said


@pytest.mark.slow
def test_at_a_node_without_the_data(scene):
    cluster = Cluster(scene, n=4, cluster__expect=4, **PATIENT).start_all().calm()
    voters = cluster.status(0)["voters"][0]
    outside = next(i for i in range(4) if cluster.name(i) not in voters)
    with cluster.nodes[(outside + 1) % 4].wire() as pusher:
        wire = blocked(cluster.nodes[outside], "BLPOP", "q", 0)
        pusher.ask("RPUSH", "q", "x")
        assert wire.reply() == [b"q", b"x"]


@pytest.mark.slow
@pytest.mark.elections("1s")
@pytest.mark.timeout(180)
def test_at_a_follower_through_a_failover(scene):
    cluster = Cluster(scene, **PATIENT).start_all().calm()
    leader = next(i for i in range(3) if cluster.name(i) == cluster.status(0)["leaders"][0])
    here, there = cluster.nodes[(leader + 1) % 3], cluster.nodes[(leader + 2) % 3]
    with there.wire() as pusher:
        everything(here, pusher)
        waiting = [blocked(here, "BLPOP", "jobs", 0) for _ in range(2)]
        cluster.kill(leader)
        until(lambda: pusher.ask("SET", "elected", 1) == "OK", "a new leader")
        assert pusher.ask("RPUSH", "jobs", "a", "b") == 2
    assert [wire.reply() for wire in waiting] == [[b"jobs", b"a"], [b"jobs", b"b"]]


@pytest.mark.elections("1s")
@pytest.mark.timeout(180)
def test_one_order_over_all_nodes(scene):
    cluster = Cluster(scene, server__blocked_priority_grace="30s", **PATIENT).start_all().calm()
    leader = next(i for i in range(3) if cluster.name(i) == cluster.status(0)["leaders"][0])
    # A client of the leader would be the fastest.
    first, second, third = (cluster.nodes[(leader + i) % 3] for i in (1, 2, 0))
    with third.wire() as pusher:
        until(lambda: pusher.ask("DELIFEQ", "q", "") == 0, "the newest protocol to be in force")
        for node in (first, second):
            with node.wire() as wire:
                until(lambda wire=wire: wire.ask("DELIFEQ", "q", "") == 0, "the newest protocol to be in force")
        waiting = [blocked(node, "BLPOP", "q", 0) for node in (first, second, first, third, third, second, first)]
        waiting.pop(2).close()
        until(lambda: n_blocked(first) == 2, "the client that left to be forgotten")
        assert pusher.ask("SWAPDB", 0, 1) == "OK"
        assert pusher.ask("RPUSH", "q", 0) == 1 and pusher.ask("RPUSH", "q", 1, 2, 3, 4, 5) >= 5
        assert [int(wire.reply()[1]) for wire in waiting] == list(range(6))
        # The clients of a dead node delay the queue only once, and no element is lost to them.
        waiting = [blocked(node, "BLPOP", "q", 0) for node in (first, first, first, third)]
        cluster.kill((leader + 1) % 3)
        assert pusher.ask("CONFIG", "SET", "server.blocked_priority_grace", "200ms") == "OK"
        pusher.ask("RPUSH", "q", "x")
        assert waiting[-1].reply() == [b"q", b"x"]


@pytest.mark.slow
@pytest.mark.timeout(180)
def test_each_job_is_done_once(scene):
    """No wake-up is lost, although workers on three nodes connect and disconnect between jobs."""
    cluster, done, n_jobs = Cluster(scene, **PATIENT).start_all().calm(), [], 600

    def work(node):
        with node.wire(limit_s=60) as wire:
            while (job := wire.ask("BLPOP", "jobs", 0)[1]) != b"end":
                done.append(int(job))

    workers = [threading.Thread(target=work, args=(cluster.nodes[i % 3],)) for i in range(9)]
    for worker in workers:
        worker.start()
    with cluster.nodes[0].wire() as wire:
        for job in [*range(n_jobs), *["end"] * len(workers)]:
            wire.ask("RPUSH", "jobs", job)
    for worker in workers:
        worker.join()
    assert collections.Counter(done) == collections.Counter(range(n_jobs))
