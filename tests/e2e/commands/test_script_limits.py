"""This suite tests that scripts, transactions and slow commands are interrupted and rolled back, and that scripts get
true replies. Most tests run the same checks in memory, with a WAL, and through a follower."""
import os
import select
import time

import pytest

from kit.cluster import Cluster
from kit.durable import Durable
from kit.until import until
from kit.wire import Refused, command, on_each_thread

WRITES = """redis.call('incr', 'n') redis.call('del', 'old') redis.call('rpush', 'list', 'x')
redis.call('publish', 'news', 'undone') """
ENDLESS = WRITES + "redis.call('flushall') while true do end"
SPINS = "redis.log(redis.LOG_WARNING, 'spinning ' .. %s) " + ENDLESS
GROWS = WRITES + "for i = 1, 1e9 do redis.call('set', 'new' .. i, string.rep('x', 1000)) end"
LIBRARY = "#!lua name=l\nredis.register_function('spin', function() " + SPINS % "'FUNCTION'" + " end)"
TIMED_OUT, TOO_LARGE = "ERR command timed out", "OOM the command was rolled back"


def leader_first(cluster):
    leader = [cluster.name(i) for i in range(3)].index(cluster.calm().status(0)["leaders"][0])
    return [cluster.nodes[(leader + i) % 3] for i in range(3)]


def start_cluster(scene, **options):
    """Returns the cluster, and its nodes with the leader first."""
    cluster = Cluster(scene, server__threads=2, **options).start_all()
    return cluster, leader_first(cluster)


def configure(nodes, name, value):
    for node in nodes:
        with node.wire() as wire:
            assert wire.ask("CONFIG", "SET", name, value) == "OK"


def transaction(wire, *commands):
    wire.send(b"".join(command(*each) for each in (["MULTI"], *commands, ["EXEC"])))
    return [wire.reply() for _ in range(len(commands) + 2)][-1]


def is_unchanged(wire):
    return wire.ask("MGET", "n", "old", "new1", "out") == [b"1", b"kept", None, None] and wire.ask("LLEN", "list") == 1


def check_rollbacks(nodes):
    n = 50_000
    slow_bitop = ("BITOP", "XOR", "out", *["wide"] * 2 * n)
    wire, listener = nodes[-1].wire(), nodes[-1].wire()
    assert listener.ask("SUBSCRIBE", "news") and wire.ask("MSET", "n", 1, "old", "kept") == "OK"
    assert wire.ask("RPUSH", "list", "a") == 1 and wire.ask("SETRANGE", "wide", 80 * n, "x")
    configure(nodes, "server.transaction_max", "1MiB")
    assert wire.ask("EVAL", GROWS, 0).startswith(TOO_LARGE) and is_unchanged(wire)
    for last in ("SETRANGE", "new1", 2_000_000, "x"), ("EVAL", GROWS, 0):
        said = transaction(wire, ("INCR", "n"), ("PUBLISH", "news", "undone"), last, ("SELECT", 1))
        assert said.startswith(TOO_LARGE) and is_unchanged(wire), said
    configure(nodes, "server.transaction_max", "auto")
    assert "script aborted" in wire.ask("EVAL", WRITES + "string.rep('x', 3e8)", 0) and is_unchanged(wire)
    assert wire.ask("SADD", "set", *range(5000)) == wire.ask("ZUNIONSTORE", "zset", 1, "set") == 5000
    assert wire.ask("PFADD", "sketch", *range(5000)) == wire.ask("SADD", "long", "a" * 400_000) == 1
    configure(nodes, "server.command_timeout", "50ms")
    for words in (("EVAL", ENDLESS, 0), ("EVAL_RO", "while true do end", 0), slow_bitop,
                  ("SSCAN", "long", 0, "MATCH", "*" + "?" * 200_000 + "b*"), ("PFMERGE", "out", *["sketch"] * 2 * n),
                  ("SUNIONSTORE", "out", *["set"] * n), ("ZINTERSTORE", "out", n, *["zset"] * n),
                  ("SORT", "set", *["GET", "k*"] * 20_000, "STORE", "out")):
        said = wire.ask(*words)
        assert str(said).startswith(TIMED_OUT) and is_unchanged(wire), (words[0], said)
    assert transaction(wire, ("INCR", "n"), slow_bitop).startswith(TIMED_OUT) and is_unchanged(wire)
    assert transaction(wire, ("PUBLISH", "news", "undone"), ("EVAL_RO", "while true do end", 0)).startswith(TIMED_OUT)
    nodes[0].wait_log(f"command exceeded server.command_timeout: bitop of client {wire.ask('CLIENT', 'ID')} ")
    configure(nodes, "server.command_timeout", "30s")
    assert "oops" in wire.ask("EVAL", "redis.call('incr', 'm') redis.call('publish', 'news', 'sent') error('oops')", 0)
    assert wire.ask("GET", "m") == b"1" and listener.reply()[2] == b"sent"


def check_kills(nodes):
    runner, others = nodes[-1].wire(), [node.wire() for node in reversed(nodes)]
    configure(nodes, "server.script_busy_after", "20ms")
    assert runner.ask("FUNCTION", "LOAD", LIBRARY) == b"l" and all(other.ask("PING") == "PONG" for other in others)
    killer = others[len(others) // 2]
    for words, kind in (("EVAL", SPINS % "'SCRIPT'", 0), "SCRIPT"), (("FCALL", "spin", 0), "FUNCTION"):
        runner.send(command(*words))
        nodes[0].wait_log(f"spinning {kind}")
        until(lambda: others[-1].ask("PING").startswith("BUSY"), "-BUSY at the node that runs the script")
        for other in others:
            assert f"{kind} KILL" in other.ask("INCR", "n")
            assert (said := other.ask("GET", "n")) == b"1" or said.startswith("BUSY")
        until(lambda kind=kind: killer.ask(kind, "KILL") == "OK", "the kill")
        assert runner.reply() == f"ERR Script killed by user with {kind} KILL..." and is_unchanged(runner)
    runner.send(command("EVAL", SPINS % "'AGAIN'", 0))
    nodes[0].wait_log("spinning AGAIN")
    for newcomer in [node.wire() for node in nodes[:1] * 3]:
        until(lambda wire=newcomer: wire.ask("PING").startswith("BUSY"), "-BUSY on a new connection")
    assert nodes[0].wire().ask("SCRIPT", "KILL") == "OK" and "killed by user" in runner.reply()
    until(lambda: killer.ask("SCRIPT", "KILL").startswith("NOTBUSY"), "the end to be known")
    configure(nodes, "server.script_busy_after", "5s")


def check_replies(nodes):
    wire, listener, reader = (nodes[-1].wire() for _ in range(3))

    def call(*words):
        return wire.ask("EVAL", "redis.call('set', 'w', 1) return redis.call(unpack(ARGV))", 0, *words)

    assert listener.ask("SUBSCRIBE", "c")
    until(lambda: call("PUBLISH", "c", "m") == 1, "the subscriber to be counted")
    assert call("DBSIZE") == wire.ask("DBSIZE") and wire.ask("EXISTS", call("RANDOMKEY")) == 1
    assert call("SCAN", 0, "MATCH", "w", "COUNT", 1000)[1] == [b"w"] and call("MEMORY", "USAGE", "w") > 0
    assert abs(int(call("TIME")[0]) - time.time()) < 600 and call("PUBSUB", "NUMSUB", "c") == [b"c", 1]
    assert b"cmdstat_randomkey:calls=1," in call("INFO", "everything")
    for words in "MEMORY STATS", "COMMAND COUNT", "SLOWLOG LEN", "LASTSAVE", "OBJECT ENCODING w", "SWAPDB 1 2":
        assert not isinstance(call(*words.split()), Refused), words
    for words in ("CLUSTER INFO", "CLUSTER NODES", "CLUSTER SLOTS", "CLUSTER SHARDS") if len(nodes) > 1 else ():
        assert not isinstance(call(*words.split()), Refused), words
    assert reader.ask("HELLO", 3) and reader.ask("CLIENT", "TRACKING", "ON") == "OK"
    assert reader.ask("EVAL_RO", "return redis.call('get', 'w')", 0) == b"1" and wire.ask("SET", "w", 2) == "OK"
    while (said := reader.reply()) != [b"invalidate", [b"w"]]:
        assert said == [b"invalidate", None], said


def check_watches(nodes):
    """A rollback leaves a WATCH intact, and a change that lasts still aborts the transaction."""
    wire, watcher = nodes[-1].wire(), nodes[-1].wire()
    too_large = "redis.call('setrange', 'new1', 2000000, 'x')"
    configure(nodes, "server.transaction_max", "1MiB")
    for script in WRITES + WRITES + too_large, "redis.call('swapdb', 0, 1) " + WRITES + too_large:
        for changes in False, True:
            assert watcher.ask("WATCH", "n", "old", "list", "new1") == "OK"
            assert not changes or wire.ask("SET", "n", 1) == "OK"
            assert wire.ask("EVAL", script, 0).startswith(TOO_LARGE)
            assert transaction(wire, ("INCR", "n"), ("EVAL", script, 0)).startswith(TOO_LARGE)
            assert transaction(watcher, ("GET", "n")) == (None if changes else [b"1"])
    assert watcher.ask("WATCH", "n") == "OK" and wire.ask("EVAL", WRITES + too_large, 0).startswith(TOO_LARGE)
    assert wire.ask("SET", "n", 1) == "OK" and transaction(watcher, ("GET", "n")) is None
    configure(nodes, "server.transaction_max", "auto")


def check_monitor(nodes):
    wire, monitor = nodes[-1].wire(), nodes[-1].wire()
    script = "return redis.call('get', 'n')"
    assert monitor.ask("MONITOR") == "OK"
    for name in "EVAL", "EVAL_RO":
        assert wire.ask(name, script, 0) == b"1" and f'"{name}"' in monitor.reply()
        assert monitor.reply().endswith('[0 lua] "get" "n"')
    assert transaction(wire, ("EVAL", script, 0)) == [b"1"]
    assert [monitor.reply() for _ in range(4)][-1].endswith('[0 lua] "get" "n"')
    monitor.close()


CHECKS = check_rollbacks, check_watches, check_kills, check_replies, check_monitor


def check_all(nodes):
    for check in CHECKS:
        check(nodes)


@pytest.mark.needs_wal  # LASTSAVE is a command of the wal plugin.
@pytest.mark.slow
def test_in_memory(scene):
    check_all([scene.node(server__threads=1)])


@pytest.mark.slow
def test_with_a_wal(scene):
    durable = Durable(scene, server__threads=1)
    check_all([durable.start()])
    assert is_unchanged(durable.restart().wire())


@pytest.mark.slow
@pytest.mark.elections("2s")
def test_through_a_follower(scene):
    cluster, nodes = start_cluster(scene)
    for check in CHECKS:  # On a slow machine, a command that times out can cost its node the leadership.
        check(leader_first(cluster))
    assert not any("quarantin" in node.log() for node in nodes)
    cluster.stop_all()


@pytest.mark.pause_points
def test_counts_of_keys_do_not_show_a_running_script(scene, pauses):
    node = scene.node(server__threads=2, server__transaction_max="1MiB", env=pauses.env)
    runner = node.wire()
    assert runner.ask("SET", "old", "kept") == "OK"
    reader = node.wire()
    assert (b"io-thread=0" in runner.ask("CLIENT", "INFO")) != (b"io-thread=0" in reader.ask("CLIENT", "INFO"))
    for words, expected in (["DBSIZE"], 1), (["KEYS", "*"], [b"old"]), (["RANDOMKEY"], b"old"):
        with pauses.at("pause-script-after-log"):
            runner.send(command("EVAL", "redis.call('del', 'old') redis.log(redis.LOG_DEBUG, '') "
                                        "redis.call('setrange', 'large', 2000000, 'x')", 0))
            pauses.wait("pause-script-after-log")
            reader.send(command(*words))
            select.select([reader.socket], [], [], .2)  # Only a wrong reply can arrive in this time.
        assert reader.reply() == expected and runner.reply().startswith(TOO_LARGE)


def test_a_killed_script_does_not_end_its_transaction(scene):
    node = scene.node(server__threads=1, server__script_busy_after="1ms")
    runner, other = node.wire(), node.wire()
    assert other.ask("PING") == "PONG"
    runner.send(command("MULTI") + command("INCR", "n") + command("EVAL", SPINS % "1", 0) + command("INCR", "n")
                + command("EXEC"))
    node.wait_log("spinning")
    until(lambda: other.ask("SCRIPT", "KILL") == "OK", "the kill")
    assert [runner.reply() for _ in range(5)][-1] == [1, "ERR Script killed by user with SCRIPT KILL...", 2]


def test_a_new_connection_can_log_in_and_kill_a_script(scene):
    node = scene.node(server__threads=1, server__script_busy_after="1ms")
    runner = node.wire()
    assert runner.ask("CONFIG", "SET", "requirepass", "secret") == runner.ask("AUTH", "secret") == "OK"
    runner.send(command("EVAL", SPINS % "1", 0))
    node.wait_log("spinning")
    intruder, killer = node.wire(), node.wire()
    intruder.send(command("SCRIPT", "KILL"))
    assert killer.ask("AUTH", "wrong").startswith("WRONGPASS") and killer.ask("HELLO", 2, "AUTH", "default", "secret")
    assert killer.ask("CLIENT", "SETINFO", "LIB-NAME", "x") == killer.ask("SCRIPT", "KILL") == "OK"
    assert "killed by user" in runner.reply() and intruder.reply().startswith("NOAUTH")


def test_a_command_that_is_read_together_with_a_script_is_answered(scene):
    node = scene.node(server__threads=1, server__script_busy_after="1ms")
    runner, other = node.wire(), node.wire()
    assert runner.ask("PING") == other.ask("PING") == "PONG"
    node.pause()
    os.waitid(os.P_PID, node.process.pid, os.WSTOPPED)
    runner.send(command("EVAL", "while true do end", 0))
    other.send(command("PING"))
    node.resume()
    assert other.reply().split()[0] in ("BUSY", "PONG")
    until(lambda: other.ask("SCRIPT", "KILL") == "OK", "the kill")
    assert "killed by user" in runner.reply() and other.ask("PING") == "PONG"


@pytest.mark.slow
@pytest.mark.pause_points
@pytest.mark.elections("2s")
def test_a_leader_outlasts_a_bundled_command_that_it_cannot_interrupt(scene, pauses):
    cluster, (leader, origin, _) = start_cluster(scene, server__command_timeout="100ms", env=pauses.env)
    runner = origin.wire()
    with pauses.at("pause-script-after-log"):
        runner.send(command("EVAL", "redis.call('set', 'k', 1) redis.log(redis.LOG_DEBUG, '') while true do end", 0))
        leader.wait_log("The node waits for it")
    assert isinstance(runner.reply(), Refused)
    until(lambda: leader.wire().ask("EXISTS", "k") == 0, "the former leader to serve")
    cluster.stop_all()


@pytest.mark.defaults("cluster.wait")
@pytest.mark.elections("2s")
@pytest.mark.long
def test_a_slow_script_causes_no_election_and_no_error(scene):
    """The script runs for longer than cluster.wait and the timeout for forwarded commands."""
    cluster, nodes = start_cluster(scene, server__command_timeout="15s", server__script_busy_after="0")
    runner, wires = nodes[1].wire(limit_s=60), [node.wire(limit_s=60) for node in nodes * 2]
    before = [node.log() for node in nodes]
    runner.send(command("EVAL", "redis.log(redis.LOG_WARNING, 'begun') " + ENDLESS, 0))
    nodes[0].wait_log("begun")
    for i, wire in enumerate(wires):
        wire.send(command("INCR", f"k{i}") if i < 3 else command("EXISTS", "n"))
    assert [wire.reply() for wire in wires] == [1, 1, 1, 0, 0, 0] and runner.reply().startswith(TIMED_OUT)
    news = [node.log()[len(old):] for node, old in zip(nodes, before)]
    assert sum(each.count("begun") for each in news) == 1 and not any(" term " in each for each in news), news
    cluster.stop_all()


@pytest.mark.slow
@pytest.mark.elections("2s")
def test_a_script_that_outlasts_the_lease_of_the_users_can_be_killed(scene):
    cluster, nodes = start_cluster(scene, server__script_busy_after="4s", cluster__wait="500ms")
    runner = nodes[1].wire()
    assert runner.ask("ACL", "SETUSER", "admin", "on", ">secret", "+@all", "~*") == "OK"
    assert runner.ask("ACL", "SETUSER", "reader", "on", ">secret", "+get", "~*") == "OK"
    runner.send(command("EVAL", ENDLESS, 0))
    with nodes[2].wire() as wire:
        until(lambda: wire.ask("ACL", "WHOAMI") != b"default", "the lease to expire")
        assert wire.ask("GET", "n").startswith("BUSY")
    with nodes[2].wire() as wire:
        assert wire.ask("AUTH", "reader", "secret") == "OK" and wire.ask("SCRIPT", "KILL").startswith("NOPERM")
        assert wire.ask("AUTH", "admin", "secret") == "OK" and wire.ask("SCRIPT", "KILL") == "OK"
        assert runner.reply().startswith("ERR Script killed")
        until(lambda: wire.ask("GET", "n") is None, "the lease to be renewed")
    cluster.stop_all()


@pytest.mark.pause_points
def test_the_wait_for_a_lock_does_not_count_for_a_transaction(scene, pauses):
    """A node with a memory limit first measures the transaction in a dry run."""
    node = scene.node(server__threads=2, server__command_timeout="500ms", env=pauses.env)
    holder, wire = on_each_thread(node, 2)
    with pauses.at("pause-script-after-log"):
        holder.send(command("EVAL", "redis.log(redis.LOG_DEBUG, '')", 1, "k"))
        pauses.wait("pause-script-after-log")
        wire.send(command("MULTI") + command("SET", "k", 1) * 20 + command("EXEC"))
        time.sleep(1)  # This is the duration of the script, and does not wait for anything.
    assert [wire.reply() for _ in range(22)][-1] == ["OK"] * 20
