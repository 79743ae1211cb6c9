"""This suite tests that Unix timestamps follow a change of the system clock, while times to live do not."""
import time

import pytest

from kit.cluster import Cluster
from kit.durable import Durable
from kit.modes import at_the_leader, in_memory, on, with_a_wal
from kit.preload import Clock
from kit.source_table import Table
from kit.until import until

HOUR_S = 3600


def has_1000_s(wire, key):
    return 800 < wire.ask("TTL", key) <= 1001


@on(in_memory, with_a_wal, at_the_leader)
def test_unix_times_follow(scene, start):
    clock = Clock(scene, -HOUR_S)
    with start(env=clock.env).wire() as wire:
        wire.ask("SET", "relative", "v", "EX", 1000)
        dumped = wire.ask("DUMP", "relative")
        for ahead_s in (0, 5 * HOUR_S, -24 * HOUR_S):
            clock.set(ahead_s)
            at = clock.now_s() + 1000
            for commands in ([("SET", "k", "v", "EXAT", at)], [("SET", "k", "v", "IFEQ", "exat", "PXAT", at * 1000)],
                             [("GETEX", "k", "EXAT", at)], [("EXPIREAT", "k", at)], [("PEXPIREAT", "k", at * 1000)],
                             [("RESTORE", "k", at * 1000, dumped, "REPLACE", "ABSTTL")],
                             [("DEL", "k"), ("INCREX", "k", "UBOUND", 5, "EXAT", at)],
                             [("MULTI",), ("EXPIREAT", "k", at), ("EXEC",)]):
                wire.ask("SET", "k", "exat")
                said = [wire.ask(*words) for words in commands]
                assert has_1000_s(wire, "k"), (ahead_s, commands, said)
                assert (wire.ask("EXPIRETIME", "k"), wire.ask("PEXPIRETIME", "k")) == (at, at * 1000)
            for words in (("HSETEX", "h", "EXAT", at, "FIELDS", 1, "pxat", 5),
                          ("HEXPIREAT", "h", at, "FIELDS", 1, "pxat"),
                          ("HPEXPIREAT", "h", at * 1000, "FIELDS", 1, "pxat"),
                          ("HGETEX", "h", "PXAT", at * 1000, "FIELDS", 2, "pxat", "f")):
                wire.ask("HSET", "h", "pxat", 1)
                said = wire.ask(*words)
                assert 800 < wire.ask("HTTL", "h", "FIELDS", 1, "pxat")[0] <= 1001, (ahead_s, words, said)
                assert wire.ask("HEXPIRETIME", "h", "FIELDS", 1, "pxat") == [at]
            assert abs(int(wire.ask("TIME")[0]) - clock.now_s()) < 100
            assert wire.ask("EXPIREAT", "k", clock.now_s() - 10) == 1 and wire.ask("EXISTS", "k") == 0
            assert has_1000_s(wire, "relative")


@pytest.mark.slow
def test_a_command_that_waits_is_converted_once(scene):
    clock = Clock(scene, -HOUR_S)
    wire = with_a_wal.start(scene, env=clock.env, **Table(scene, k="v").section(ttl="24h")).wire()
    clock.set(-2 * HOUR_S)
    assert wire.ask("GETEX", "t:k", "EXAT", clock.now_s() + 1000) == b"v" and has_1000_s(wire, "t:k")


def test_a_restart_changes_no_time(scene):
    clock = Clock(scene, -HOUR_S)
    node = Durable(scene, env=clock.env)
    with node.start().wire() as wire:
        wire.ask("SET", "relative", "v", "EX", 1000)
        clock.set(0)
        at = clock.now_s() + 1000
        assert wire.ask("LOOM.ONCE", "token", "SET", "absolute", "v", "EXAT", at) == "OK"
        assert wire.ask("LOOM.ONCE", "other", "HSETEX", "h", "EXAT", at, "FIELDS", 1, "f", "v") == 1
    until((node.directory / "clock").exists, "the skew to be saved")
    with node.restart().wire() as wire:
        assert has_1000_s(wire, "relative") and wire.ask("EXPIRETIME", "absolute") == at
        assert wire.ask("HEXPIRETIME", "h", "FIELDS", 1, "f") == [at]


@pytest.mark.elections
def test_nodes_whose_clocks_differ_agree(scene):
    cluster, aheads_s = Cluster(scene), (-HOUR_S, 0, HOUR_S)
    envs = [Clock(scene, ahead_s).env for ahead_s in aheads_s]
    for i, env in enumerate(envs):
        cluster.start(i, env=env)
    cluster.ready().calm()

    def time_of_data_s(i):
        """Returns how many seconds node i's data clock is ahead of the real time."""
        saved = cluster.directory_of(i) / "clock"
        return aheads_s[i] + (int(saved.read_text().split("skew_s")[1].split()[0]) if saved.exists() else 0)

    until(lambda: all(abs(time_of_data_s(i) - time_of_data_s(0)) < 100 for i in (1, 2)), "the nodes to agree")
    for i, node in enumerate(cluster.nodes):
        with node.wire() as wire:
            until(lambda i=i, wire=wire: wire.ask("SET", i, "v", "EXAT", int(time.time()) + aheads_s[i] + 1000) == "OK",
                  "a write")
    leader = [cluster.name(i) for i in range(3)].index(until(lambda: cluster.status(0)["leaders"][0], "a leader"))
    cluster.stop(leader)
    with cluster.nodes[leader - 1].wire() as wire:
        until(lambda: wire.ask("SET", "k", "v") == "OK", "the next leader")
        assert all(has_1000_s(wire, i) for i in range(3))
