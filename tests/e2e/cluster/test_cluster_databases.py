"""This suite tests unsharded databases, and transactions that span several Raft groups."""
import re
import time

import pytest

from kit.cluster import LOW_OVERHEAD, Cluster, status
from kit.durable import ask_all
from kit.until import until
from kit.wire import Refused, command

KEYS = [f"key{i}" for i in range(40)]
UNSHARDED_5 = {"database_DOT_5__sharded": "false"}
UNDECLARED = "for i = 1, 20 do redis.call('INCR', 'counter' .. i) end return redis.call('DBSIZE')"


def transaction(wire, *commands):
    replies = ask_all(wire, [("MULTI",), *commands, ("EXEC",)])
    assert replies[:-1] == ["OK"] + ["QUEUED"] * len(commands), replies
    return replies[-1]


def is_error(reply, words):
    return isinstance(reply, Refused) and words in reply


def in_db(node, db):
    wire = node.wire(limit_s=60)
    assert wire.ask("SELECT", db) == "OK"
    return wire


def scan_all(wire):
    cursor, found = wire.ask("SCAN", 0, "COUNT", 7)
    while cursor != b"0":
        cursor, more = wire.ask("SCAN", cursor, "COUNT", 7)
        found += more
    return sorted(set(found))


def check_unsharded(wire):
    assert transaction(wire, ("FLUSHDB",), *[("SET", key, key) for key in KEYS], ("DBSIZE",))[-1] == 40
    assert wire.ask("WATCH", *KEYS) == "OK"
    assert transaction(wire, ("RENAME", "key0", "key1"), ("MSETNX", "a", 1, "b", 2)) == ["OK", 1]
    assert wire.ask("EVAL", UNDECLARED, 0) == 61
    assert len(scan_all(wire)) == len(wire.ask("KEYS", "*")) == wire.ask("DBSIZE") == 61
    assert wire.ask("BLPOP", "a-list", "b-list", 0.01) is None
    assert is_error(wire.ask("MOVE", "a", 0), "database 5 is unsharded")
    assert is_error(wire.ask("COPY", "a", "a", "DB", 0), "database 5 is unsharded")


def check_without_keys(wire):
    assert wire.ask("MSET", *[word for key in KEYS for word in (key, 1)]) == "OK"
    size, pong, names, name = transaction(wire, ("DBSIZE",), ("PING",), ("KEYS", "*"), ("RANDOMKEY",))
    assert (size, pong, sorted(names)) == (40, "PONG", sorted(key.encode() for key in KEYS)) and name in names
    assert transaction(wire, ("FLUSHDB",), ("DBSIZE",)) == ["OK", 0]
    assert is_error(transaction(wire, ("SET", "a", 1), ("FLUSHDB",)), "CROSSSLOT")
    assert is_error(transaction(wire, ("SET", "a", 1), ("SET", "b", 1)), "CROSSSLOT")
    assert is_error(wire.ask("BLPOP", "a", "b", 1), "CROSSSLOT")
    assert transaction(wire, ("SELECT", 5), ("SET", "x", 1), ("RENAME", "x", "y"), ("DEL", "y"),
                       ("SELECT", 0)) == ["OK", "OK", "OK", 1, "OK"]


def check_by_group(wire):
    large = b"x" * (3 << 20)
    assert transaction(wire, ("MSET", *[word for key in KEYS for word in (key, key)]), ("ECHO", "between"),
                       *[("EXPIRE", key, 1000) for key in KEYS], ("MGET", *KEYS, "absent"), ("INCR", "key3"),
                       ("HSET", "hash", "f", "v"), ("HGETALL", "hash"), ("RPUSH", "list", 1, 2),
                       ("LRANGE", "list", 0, -1), ("DEL", *KEYS[:10]), ("DBSIZE",)) == [
        "OK", b"between", *[1] * 40, [key.encode() for key in KEYS] + [None],
        "ERR value is not an integer or out of range", 1, [b"f", b"v"], 2, [b"1", b"2"], 10, 32]
    assert transaction(wire, ("SET", "a", large), ("SET", "b", large), ("MGET", "a", "b"))[-1] == [large] * 2
    assert is_error(transaction(wire, ("SET", "c", 1), ("RENAME", "a", "b")), "CROSSSLOT")
    assert wire.ask("WATCH", "a") == wire.ask("WATCH", "b") == "OK"
    assert is_error(transaction(wire, ("SET", "c", 1), ("SET", "b", 1)), "CROSSSLOT")
    assert wire.ask("EXISTS", "c") == 0
    assert transaction(wire, ("FLUSHDB",), ("SET", "a", 1)) == ["OK", "OK"]
    assert ask_all(wire, [("MULTI",), ("DEL", "a"), ("RPUSH", "b", 1), ("EXEC",), ("RPOP", "b")])[-1] == b"1"


def check_watch(wire, other):
    assert wire.ask("WATCH", "watched") == "OK"
    assert transaction(wire, ("SET", "b", "old"), ("SET", "c", "old")) == ["OK", "OK"]
    assert wire.ask("WATCH", "watched") == other.ask("SET", "watched", 1) == "OK"
    assert transaction(wire, ("SET", "b", "new"), ("SET", "c", "new"), ("DEL", "watched")) is None
    assert wire.ask("MGET", "b", "c", "watched") == [b"old", b"old", b"1"]


def check_blocking_pop(wire, other):
    assert wire.ask("DEL", "a", "b", "c") == 2
    assert [other.ask("RPUSH", key, key) for key in "cb"] == [1, 1]
    assert [wire.ask("BRPOP", "a", "b", "c", 0.01) for _ in range(3)] == [[b"b", b"b"], [b"c", b"c"], None]
    assert is_error(wire.ask("BRPOP", "a", "b", "soon"), "timeout")
    for key in "abc":
        wire.send(command("BLPOP", "a", "b", "c", 0) + command("EXISTS", key))
        until(lambda: b"blocked_clients:1" in other.ask("INFO", "clients"), "the client to block")
        assert other.ask("RPUSH", key, "job") == 1
        assert (wire.reply(), wire.reply()) == ([key.encode(), b"job"], 0)


@pytest.mark.slow
@pytest.mark.timeout(240)
def test_transactions_with_16_groups(scene):
    cluster = Cluster(scene, 3, cluster__groups=16, **UNSHARDED_5, **LOW_OVERHEAD).start_all().calm(90)
    for node in cluster.nodes:
        with in_db(node, 5) as wire:
            check_unsharded(wire)
    assert [node.metrics()["loomcache_cluster_cross_slot_commands_total"] for node in cluster.nodes] == [0] * 3
    for node in cluster.nodes:
        with node.wire(limit_s=60) as wire, node.wire(limit_s=60) as other:
            check_without_keys(wire)
            assert wire.info("cluster")["loom_cluster_cross_slot_commands"] == 3
            assert wire.info("cluster")["loom_cluster_cross_slot_last_command"] == "blpop"
            assert abs(wire.info("cluster")["loom_cluster_cross_slot_last_time"] - time.time()) < 3600
            assert wire.ask("CONFIG", "SET", "cluster.exec_by_group", "true") == "OK"
            check_by_group(wire)
            check_watch(wire, other)
            check_blocking_pop(wire, other)
            assert wire.ask("FLUSHDB") == wire.ask("CONFIG", "SET", "cluster.exec_by_group", "false") == "OK"
        with in_db(node, 5) as wire:
            wire.ask("CLUSTER", "SLOTS")
            assert wire.ask("MGET", "a", "b") == [b"1", b"2"], "an unsharded database is never redirected"


@pytest.mark.timeout(240)
def test_a_job_is_pushed_only_after_it_was_stored(scene):
    """The groups of the keys "b" and "a" differ. A failure in the first keeps the push from running."""
    cluster = Cluster(scene, 1, cluster__expect=1, cluster__replicas=1, cluster__groups=4, **LOW_OVERHEAD,
                      cluster__exec_by_group="true", storage__max_memory="2MiB", eviction__policy="none")
    with cluster.start_all().nodes[0].wire(limit_s=60) as wire:
        too_large = ("SETRANGE", "b", 4 << 20, "x")
        assert wire.ask("HELLO", 3)[b"proto"] == 3
        assert transaction(wire, ("RPUSH", "a", 1), ("HSET", "c", "f", "v"), ("HGETALL", "c")) == [1, 1, {b"f": b"v"}]
        assert is_error(transaction(wire, ("RPUSH", "a", 2), too_large), "OOM")
        pushed, failed, stored = transaction(wire, ("RPUSH", "a", 2), too_large, ("HSET", "c", "g", "v"))
        assert is_error(pushed, "not executed") and is_error(failed, "OOM") and stored == 1
        assert wire.ask("LLEN", "a") == 1


def restart(cluster, i, **options):
    cluster.stop(i)
    cluster.start(i, **options)
    cluster.ready()


def save_when_applied(node, keyspace):
    """Takes a snapshot once the node's own copy has these numbers of keys, by database."""
    with node.wire(limit_s=60) as wire:
        until(lambda: {int(db): int(n) for db, n in re.findall(rb"db(\d+):keys=(\d+)", wire.ask("INFO", "keyspace"))}
              == keyspace, f"the node to have the keys {keyspace}")
        until(lambda: wire.ask("SAVE") == "OK", "a snapshot")


def refuses_to_start(cluster, i, **options):
    node = cluster.start(i, **options)
    assert node.ended(60) != 0
    cluster.nodes[i] = None
    return node.log()


@pytest.mark.slow
@pytest.mark.elections("2s")
@pytest.mark.timeout(240)
def test_the_setting_changes_only_for_an_empty_database(scene):
    cluster = Cluster(scene, 3, cluster__groups=4, **LOW_OVERHEAD).start_all().calm(90)
    restart(cluster, 0, **UNSHARDED_5)
    for node in cluster.nodes:
        node.wait_log("database sharding mismatch")
        with in_db(node, 5) as wire, in_db(node, 0) as other:
            assert is_error(wire.ask("SET", "a", 1), "[database.5] sharded")
            assert is_error(transaction(other, ("SELECT", 5), ("SET", "a", 1)), "[database.5] sharded")
            assert other.ask("MSET", *[word for key in KEYS for word in (key, 1)]) == "OK"
    for i in (1, 2):
        restart(cluster, i, **UNSHARDED_5)
    cluster.nodes[0].wait_log("mismatch resolved")
    cluster.nodes[1].wait_log("mismatch resolved")
    with in_db(cluster.nodes[0], 5) as wire:
        check_unsharded(wire)

    save_when_applied(cluster.nodes[0], {0: 40, 5: 61})
    cluster.stop(0)
    assert "not written with [database.5] sharded = true" in refuses_to_start(cluster, 0)
    assert "not written with [database.0] sharded = false" in refuses_to_start(
        cluster, 0, database_DOT_0__sharded="false", **UNSHARDED_5)
    cluster.start(0, **UNSHARDED_5)
    with in_db(cluster.ready().nodes[0], 5) as wire:
        assert wire.ask("DBSIZE") == 61
        for node in cluster.nodes:
            save_when_applied(node, {0: 40, 5: 61})
        assert wire.ask("FLUSHDB") == "OK"
    for node in cluster.nodes:
        save_when_applied(node, {0: 40})
    for i in range(3):
        restart(cluster, i)
    with in_db(cluster.nodes[2], 5) as wire:
        until(lambda: wire.ask("MSET", "a", 1, "b", 2) == "OK", "the database to be available")
        assert is_error(wire.ask("RENAME", "a", "b"), "CROSSSLOT")


@pytest.mark.slow
@pytest.mark.elections("2s")
@pytest.mark.timeout(240)
def test_one_group_keeps_its_keys_when_the_setting_changes(scene):
    cluster = Cluster(scene, 3, cluster__scrub_interval="1s", **LOW_OVERHEAD).start_all().calm(90)
    for i in range(3):
        with in_db(cluster.nodes[i], 5) as wire:
            assert wire.ask("EVAL", UNDECLARED, 0) == 20
        restart(cluster, i, **UNSHARDED_5)
    with in_db(cluster.nodes[0], 5) as wire:
        assert wire.ask("MGET", "counter1", "counter20") == [b"3", b"3"]
        assert is_error(wire.ask("SWAPDB", 0, 5), "database 5 is unsharded")


@pytest.mark.slow
@pytest.mark.elections("2s")
@pytest.mark.timeout(240)
def test_a_split_keeps_transactions_and_unsharded_databases(scene):
    cluster = Cluster(scene, 3, cluster__exec_by_group="true", **UNSHARDED_5, **LOW_OVERHEAD).start_all().calm(90)
    wire, worker, unsharded = in_db(cluster.nodes[0], 0), in_db(cluster.nodes[1], 0), in_db(cluster.nodes[2], 5)
    one_round = [("MULTI",), *[("INCR", key) for key in KEYS], ("RPUSH", "log", 1), ("EXEC",)]
    n_rounds = 0

    def is_split_after_more_rounds():
        nonlocal n_rounds
        for reply in ask_all(wire, one_round * 5)[len(one_round) - 1::len(one_round)]:
            n_rounds += 1
            assert reply == [n_rounds] * (len(KEYS) + 1), reply
            assert unsharded.ask("EVAL", UNDECLARED, 0) == 20
        return len(status(wire)["groups"]) == 8 and not status(wire)["progress"]
    worker.send(command("BRPOP", "a", "b", "c", 0))
    until(lambda: wire.ask("LOOM.CLUSTER", "GROUPS", 8) == "OK", "the request to be accepted")
    until(is_split_after_more_rounds, "the split to end", 120)
    assert wire.ask("RPUSH", "b", "job") == 1 and worker.reply() == [b"b", b"job"]
    assert unsharded.ask("MGET", "counter1", "counter20") == [b"%d" % n_rounds] * 2
    assert unsharded.ask("SET", "last", 1) == "OK"
    save_when_applied(cluster.nodes[2], {0: 41, 5: 21})
    cluster.kill(2)
    assert "[database.5] sharded = true" in refuses_to_start(cluster, 2, database_DOT_5__sharded="true")
