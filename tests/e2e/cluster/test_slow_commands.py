"""This suite checks that a slow or large command in a cluster causes no election, and no error for other clients."""
import concurrent.futures
import select
import threading
import time

import pytest

from kit.cluster import Cluster, lead
from kit.until import until
from kit.wire import Wire, command

pytestmark = [pytest.mark.elections("1s"), pytest.mark.slow]

COUNT = "redis.log(redis.LOG_DEBUG, '') return redis.call('incr', KEYS[1])"
FILL = "for i = ARGV[1] + 1, ARGV[1] + 10000 do redis.call('zadd', KEYS[1], i, 'player' .. i) end"


def start(scene, **options):
    cluster = Cluster(scene, cluster__wait="60s", **options)
    cluster.start_all()
    cluster.ready().calm()
    lead(cluster, 0)
    return cluster


def connect(cluster, i):
    return Wire(cluster.ports[i], limit_s=120)


def run_beside_others(cluster, work):
    """Runs work(wire) at the leader while a client of each node writes and reads."""
    done, terms = threading.Event(), cluster.status(0)["terms"]

    def keep_busy(i):
        with connect(cluster, i) as wire:
            while not done.wait(.02):
                assert wire.ask("SET", f"other:{i}", 1) == "OK"
                assert wire.ask("GET", f"other:{i}") == b"1"

    with concurrent.futures.ThreadPoolExecutor(3) as pool, connect(cluster, 0) as wire:
        others = [pool.submit(keep_busy, i) for i in range(3)]
        try:
            work(wire)
            assert wire.ask("SET", "last", 1) == "OK"
            assert wire.ask("WAIT", 2, 100000) == 2
        finally:
            done.set()
        for other in others:
            other.result()
    assert [cluster.status(i)["terms"] for i in range(3)] == [terms] * 3
    cluster.stop_all()


@pytest.mark.pause_points
def test_three_seconds_of_scripts_during_scrubs(scene, pauses):
    def work(wire):
        """Runs scripts in a transaction, which holds its locks for three election timeouts."""
        with pauses.at("pause-script-after-log"):
            wire.send(command("MULTI") + command("EVAL", COUNT, 1, "counter") * 2 + command("EXEC"))
            pauses.wait("pause-script-after-log")
            time.sleep(3)  # This is the duration of the script, and does not wait for anything.
        assert [wire.reply() for _ in range(4)][-1] == [1, 2]
    run_beside_others(start(scene, cluster__scrub_interval="200ms", env=pauses.env), work)


def first_reply(wires, *words):
    """Sends a read on more and more connections to a node, and returns the first reply.

    Four connections include one on each thread, and the worker occupies only one thread. On a busy machine, a read can
    go to the worker because a lock or the read index was late. A follower then forwards all reads for a second.
    """
    for n in range(4, len(wires) + 1, 4):
        for wire in wires[n - 4:n]:
            wire.send(command(*words))
        ready = select.select([wire.socket for wire in wires[:n]], [], [], 60 if n == len(wires) else 1.5)[0]
        if ready:
            return next(wire for wire in wires if wire.socket in ready).reply()
    raise AssertionError(f"no reply to {words[0]}")


@pytest.mark.pause_points
def test_reads_need_no_worker(scene, pauses):
    """While the worker of a group is held with an uncommitted write, every node answers reads of the other keys."""
    cluster = Cluster(scene, cluster__wait="60s", cluster__groups=2, server__threads=2, env=pauses.env)
    cluster.start_all().calm()
    keys = ["{held}other", *range(20)]
    writer = connect(cluster, 0)
    assert writer.ask("MSET", *(word for key in keys for word in (key, 1))) == "OK"
    readers = [[connect(cluster, i) for _ in range(40)] for i in range(3)]
    assert {wire.ask("GET", "held") for wires in readers for wire in wires} == {None}
    with pauses.at("pause-worker-after-batch"):
        writer.send(command("SET", "held", 1))
        pauses.wait("pause-worker-after-batch")
        for wires in readers:
            assert first_reply(wires[:20], "GET", keys[0]) == b"1"
            assert first_reply(wires[20:], "MGET", *keys) == [b"1"] * len(keys)
    assert writer.reply() == "OK"
    cluster.stop_all()


@pytest.mark.pause_points
def test_a_read_that_does_not_return_costs_its_node_the_leadership(scene, pauses):
    """The read occupies the leader's only thread, although it does not run on the worker."""
    cluster = start(scene, server__threads=1, server__command_timeout="100ms", env=pauses.env)
    with connect(cluster, 0) as reader, connect(cluster, 1) as writer:
        with pauses.at("pause-local-read"):
            reader.send(command("GET", "missing"))
            pauses.wait("pause-local-read")
            assert writer.ask("SET", "k", 1) == "OK"
        assert reader.reply() is None
    cluster.stop_all()


def test_a_planned_transfer_waits_for_a_script(scene):
    cluster = start(scene, server__threads=2, server__script_busy_after="3s", server__command_timeout="0")
    term = cluster.status(0)["terms"][0]
    with connect(cluster, 1) as runner, connect(cluster, 2) as operator:
        runner.send(command("EVAL", "redis.log(redis.LOG_WARNING, 'spinning') while true do end", 0))
        cluster.nodes[0].wait_log("spinning")
        assert operator.ask("LOOM.CLUSTER", "TRANSFER", 0, cluster.name(2)) == "OK"
        # This reply comes after three election timeouts, unless another node has taken over.
        assert operator.ask("SET", "k", 1).startswith("BUSY")
        until(lambda: operator.ask("SCRIPT", "KILL") == "OK", "the kill")
        assert "killed by user" in runner.reply()
    until(lambda: cluster.status(0)["terms"][0] > term, "the transfer", 60)
    cluster.stop_all()


def test_a_leader_that_loses_a_flush_rolls_it_back(scene):
    cluster = start(scene)
    node = cluster.nodes[0]
    with connect(cluster, 0) as wire:
        assert wire.ask("SET", "kept", 1) == "OK"
        cluster.kill(1)
        cluster.kill(2)
        before = node.metrics()["loomcache_wal_bytes_total"]
        wire.send(command("FLUSHALL"))
        until(lambda: node.metrics()["loomcache_wal_bytes_total"] > before, "the flush to be logged")
        cluster.pause(0)
        cluster.start(1)
        cluster.start(2)
        until(lambda: cluster.is_ready(cluster.nodes[1]), "a new leader", 60)
        cluster.resume(0)
        assert wire.reply() == "OK"  # The new leader has executed the command.
    until(lambda: node.metrics()["loomcache_rolled_back_batches_total"] >= 1, "the rollback")
    cluster.stop_all()


@pytest.mark.long
def test_a_union_of_a_million_members(scene):
    cluster = start(scene, server__command_timeout="0")
    with connect(cluster, 0) as wire:
        for first in range(0, 1000000, 10000):
            assert wire.ask("EVAL", FILL, 1, "board", first) is None

    def work(wire):
        assert wire.ask("ZUNIONSTORE", "sum", 2, "board", "board") == 1000000
    run_beside_others(cluster, work)


@pytest.mark.long
def test_the_highest_bit(scene):
    def work(wire):
        assert wire.ask("SETBIT", "bits", 4294967295, 1) == 0
    run_beside_others(start(scene, storage__max_memory="2GiB"), work)


@pytest.mark.long
def test_a_pipeline_of_600_large_values(scene):
    def work(wire):
        for i in range(600):
            wire.send(command("SET", f"large:{i % 100}", b"x" * (1 << 20)))
        assert [wire.reply() for _ in range(600)] == ["OK"] * 600
    run_beside_others(start(scene), work)
