"""This suite tests that scripts are atomic across threads, and have the same effect after a restart and on replicas."""
import hashlib
import itertools
import select
import threading

import pytest
import redis

from kit.cluster import Cluster
from kit.durable import Durable
from kit.until import until
from kit.wire import Refused, command

pytestmark = pytest.mark.races

# This script stores every value that could differ between two runs, under a key that it has not declared.
CHANCY = """
local t, seen = {}, {math.random(1e9), tostring({}), collectgarbage('count'), os.clock(), redis.call('time')[2]}
for i = 1, 30 do t[{}] = i end
for _, i in pairs(t) do seen[#seen + 1] = i end
seen[#seen + 1] = table.concat(redis.call('keys', '*'))
seen[#seen + 1] = redis.call('pttl', 'passing') .. '/' .. redis.call('publish', 'c', ARGV[1])
redis.call('set', 'passing', 1, 'px', 3)
redis.call('set', 'chancy:' .. ARGV[1], table.concat(seen, ' '))
return redis.call('get', 'chancy:' .. ARGV[1])"""
FAILS = "redis.call('incr', KEYS[1]) error('halfway')"
MOVE = "return redis.call('decr', KEYS[1]) + redis.call('incr', 'to')"


LIBRARY = """#!lua name=%s
redis.register_function('bump', function(keys) return redis.call('incrby', keys[1], %d) end)
redis.register_function{function_name='peek', flags={'no-writes'}, callback=function(keys)
    return redis.call('get', keys[1]) end}"""


def write_chancy(wire, tag, n=10):
    """Runs CHANCY with EVALSHA, directly and in MULTI. Returns {key: value} according to the replies."""
    sha, written = wire.ask("SCRIPT", "LOAD", CHANCY), {}
    wire.send(b"".join(command("EVALSHA", sha, 0, f"{tag}{i}") for i in range(n)))
    for i in range(n):
        written[f"chancy:{tag}{i}"] = wire.reply()
    wire.send(command("MULTI") + command("EVALSHA", sha, 0, tag) + command("EVALSHA", "f" * 40, 0) + command("EXEC"))
    written[f"chancy:{tag}"], unknown = [wire.reply() for _ in range(4)][-1]
    assert unknown.startswith("NOSCRIPT")
    assert "halfway" in wire.ask("EVAL", FAILS, 1, f"n{tag}")
    written[f"n{tag}"] = wire.ask("GET", f"n{tag}")
    assert all(isinstance(value, bytes) for value in written.values()), written
    return written


def sha_of(script):
    return hashlib.sha1(script.encode()).hexdigest()


def holds(wire, written):
    return dict(zip(written, wire.ask("MGET", *written))) == written


def atomic(node):
    sums = []

    def move(k):
        script = redis.Redis(port=node.port, socket_timeout=30).register_script(MOVE)
        sums.extend(script(keys=["from"]) for _ in range(100 + k))

    threads = [threading.Thread(target=move, args=(k,)) for k in range(3)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert sums == [0] * 303 and node.wire().ask("GET", "to") == b"303"


def wakes(waiter, other):
    """Checks that BLPOP does not block in a script, and that a script's push wakes a blocked client."""
    waiter.send(command("BLPOP", "jobs", 0))
    assert other.ask("EVAL", "return redis.call('blpop', 'jobs', 0) or redis.call('rpush', 'jobs', 'one')", 0) == 1
    assert waiter.reply() == [b"jobs", b"one"]


def test_a_volatile_node(scene):
    node = scene.node(server__threads=3)
    wakes(node.wire(), node.wire())
    atomic(node)
    r = redis.Redis(port=node.port, socket_timeout=30)
    with r.lock("lock", timeout=30) as lock:
        assert lock.extend(30) and not r.lock("lock").acquire(blocking=False)
    assert not r.exists("lock") and r.eval("return redis.call('dbsize')", 0) == 2


def test_a_restart_comes_to_the_same_data(scene):
    for groups in 1, 4:
        durable = Durable(scene, directory=scene.directory / f"data{groups}", server__threads=2, cluster__groups=groups)
        wire = durable.start().wire()
        atomic(durable.node)
        written = write_chancy(wire, "a")
        saved, taught = wire.ask("SCRIPT", "LOAD", "return 1"), sha_of("return 2")
        assert wire.ask("FUNCTION", "LOAD", LIBRARY % ("lib", 1)) == b"lib" and wire.ask("SAVE") == "OK"
        assert wire.ask("FCALL", "bump", 1, "f") == 1 and wire.ask("EVAL", "return 2", 0) == 2
        assert wire.ask("FUNCTION", "LOAD", "REPLACE", LIBRARY % ("lib", 10)) == b"lib"
        written |= write_chancy(wire, "b")
        assert isinstance(wire.ask("EVAL", "return redis.call('randomkey')", 0), bytes)
        assert isinstance(wire.ask("EVAL_RO", "return redis.call('randomkey')", 0), bytes)
        wire = durable.restart(storage__partitions=32).wire()
        assert holds(wire, written) and wire.ask("GET", "to") == b"303"
        assert [wire.ask("EVALSHA", sha, 0) for sha in (saved, taught)] == [1, 2]
        assert wire.ask("FLUSHALL") == "OK" and wire.ask("DBSIZE") == 0 and wire.ask("FCALL", "bump", 1, "f") == 10
        assert wire.ask("EVAL_RO", "return 3", 0) == wire.ask("EVALSHA_RO", sha_of("return 3"), 0) == 3
        assert b"pubsub_delivered_messages:0\r" in wire.ask("INFO", "stats")
        durable.stop()


def test_a_full_node_makes_room_or_refuses(scene):
    fill = "redis.call('incr', 'n') for i = 1, 30 do redis.call('set', ARGV[1] .. ':' .. i, 1) end"
    for policy, logged in itertools.product(("lru", "none"), (False, True)):
        options = {"storage__max_items": 200, "eviction__policy": policy}
        durable = Durable(scene, directory=scene.directory / policy, **options)
        wire = (durable.start() if logged else scene.node(**options)).wire()
        sha = wire.ask("SCRIPT", "LOAD", fill)
        assert wire.ask("FUNCTION", "LOAD", LIBRARY % ("lib", 1)) == b"lib"
        replies = [wire.ask("EVAL", fill, 0, i) if i % 2 else wire.ask("EVALSHA", sha, 0, i) for i in range(20)]
        refusals = [reply for reply in replies if reply is not None]
        if policy == "lru":
            assert not refusals
            until(lambda wire=wire: wire.ask("DBSIZE") <= 200, "the limit to hold")
            assert wire.ask("FCALL", "bump", 1, "f") == 1
            continue
        assert len(refusals) == 13 and all(each.startswith("OOM") for each in refusals)
        assert wire.ask("DBSIZE") == 211, "a script was stopped half way"
        assert wire.ask("EVAL", "#!lua\nreturn 1", 0).startswith("OOM")
        assert wire.ask("FCALL", "bump", 1, "f").startswith("OOM") and wire.ask("FCALL", "peek", 1, "n") == b"7"
        assert wire.ask("EVAL", "#!lua flags=allow-oom\nreturn redis.call('incr', 'm')", 0) == 1
        assert wire.ask("EVAL", "return redis.call('del', 'n') + redis.call('incr', 'o')", 0) == 2
        if logged:
            assert durable.restart(storage__max_items=0).wire().ask("DBSIZE") == 212


def takes_scripts(node):
    wire = node.wire(limit_s=90)
    until(lambda: "not found" in wire.ask("FCALL", "none", 0), "the node to take scripts and functions")
    return wire


@pytest.mark.slow
@pytest.mark.elections("2s")
def test_replicas_agree_and_go_on_without_their_leader(scene):
    cluster = Cluster(scene, server__threads=1).start_all().calm()
    wires, written = [takes_scripts(node) for node in cluster.nodes], {}
    listeners = [node.wire() for node in cluster.nodes]
    for listener in listeners:
        listener.ask("SUBSCRIBE", "c")
    sha = wires[0].ask("SCRIPT", "LOAD", "return 7")
    assert [wire.ask("EVALSHA", sha, 0) for wire in wires] == [7] * 3
    for i, wire in enumerate(wires):
        written |= write_chancy(wire, "abc"[i])
    sent = [key.split(":")[1].encode() for key in written if ":" in key]
    for listener in listeners:
        assert [listener.reply()[2] for _ in sent] == sent
    wakes(wires[0], wires[1])
    for node in cluster.nodes:
        own = node.wire()
        assert own.ask("READONLY") == "OK"
        until(lambda own=own: own.ask("MGET", *written) == list(written.values()), "its own copy to be the same")
    leader = [cluster.name(i) for i in range(3)].index(cluster.status(0)["leaders"][0])
    cluster.kill(leader)
    wire = takes_scripts(cluster.nodes[leader - 1])
    written |= write_chancy(wire, "d")
    assert holds(wire, written)
    cluster.start(leader)
    own = takes_scripts(cluster.ready().nodes[leader])
    assert own.ask("EVALSHA", sha, 0) == 7 and holds(own, written)
    assert not any("quarantine" in node.log() for node in cluster.nodes)
    cluster.stop_all()


@pytest.mark.slow
@pytest.mark.elections("2s")
def test_a_script_stays_in_its_group(scene):
    cluster = Cluster(scene, server__threads=1, cluster__groups=2).start_all().calm()
    bump, read = "return redis.call('incr', ARGV[1])", "return redis.call('get', ARGV[1])"
    for i, node in enumerate(cluster.nodes):  # Key b is in the first group, and a and d are in the second.
        wire = takes_scripts(node)
        assert wire.ask("EVAL", bump, 1, "a", "d") == 2 * i + 1 and wire.ask("EVAL", bump, 0, "b") == i + 1
        wire.send(command("MULTI") + command("EVAL", bump, 1, "a", "d") + command("EVAL", bump, 0, "b")
                  + command("EXEC"))
        done, refused = [wire.reply() for _ in range(4)][-1]
        assert done == 2 * i + 2 and wire.ask("EVAL_RO", read, 1, "a", "d") == b"%d" % done
        for refused in refused, wire.ask("EVAL", bump, 1, "a", "b"):
            assert isinstance(refused, Refused) and "another Raft group" in refused, refused
        assert wire.ask("EVAL", bump, 2, "a", "b", "a").startswith("CROSSSLOT")
        assert "too long" in wire.ask("EVAL", bump, 1, "k" * 70_000, "b")
    one, other = cluster.nodes[0].wire(), cluster.nodes[1].wire()
    assert one.ask("FUNCTION", "LOAD", LIBRARY % ("lib", 5)) == b"lib" and one.ask("EVAL", "return 8", 1, "a") == 8
    sha = one.ask("SCRIPT", "LOAD", "return 9")
    assert other.ask("SCRIPT", "EXISTS", sha, sha_of("return 8")) == [1, 0], "EVAL teaches its own group"
    for key in "{a}f", "{b}f":
        assert other.ask("FCALL", "bump", 1, key) == 5 and other.ask("FCALL_RO", "peek", 1, key) == b"5"
        assert other.ask("EVALSHA", sha, 1, key) == 9
    one.send(command("MULTI") + command("FUNCTION", "FLUSH") + command("EXEC"))
    assert "all Raft groups" in [one.reply() for _ in range(3)][-1][0]
    assert one.ask("FUNCTION", "DELETE", "lib") == one.ask("SCRIPT", "FLUSH") == "OK"
    for key in "ab":
        assert "not found" in other.ask("FCALL", "bump", 1, key) and "NOSCRIPT" in other.ask("EVALSHA", sha, 1, key)
    cluster.stop_all()


def test_a_long_script_is_killed_and_others_are_told(scene):
    for threads in 1, 2:
        node = scene.node(server__threads=threads)
        runner, other = node.wire(), node.wire()
        assert other.ask("CONFIG", "SET", "lua-time-limit", 1) == "OK" and runner.ask("PING") == "PONG"
        assert other.ask("SCRIPT", "KILL").startswith("NOTBUSY")

        def caught(script, kill, runner=runner, other=other):
            """Returns the replies to the kill command and to the script, if the kill arrived while the script ran."""
            runner.send(command("EVAL", script, 0))
            busy = False
            while not busy and not select.select([runner.socket], [], [], 0.002)[0]:
                busy = other.ask("PING").startswith("BUSY")
            said = other.ask(kill, "KILL"), runner.reply()
            return said if busy and not said[0].startswith("NOTBUSY") else None

        assert until(lambda: caught("while true do pcall(redis.call, 'ping') end", "SCRIPT"), "a kill") == (
            "OK", "ERR Script killed by user with SCRIPT KILL...")
        assert other.ask("PING") == runner.ask("PING") == "PONG"


def test_a_transaction_that_meets_a_long_script_runs_whole_or_not_at_all(scene):
    node = scene.node(server__threads=1, server__script_busy_after="1ms")
    runner, other = node.wire(), node.wire()

    def is_refused():
        other.ask("DEL", "n")
        assert [other.ask("MULTI"), other.ask("INCR", "n")] == ["OK", "QUEUED"]
        runner.send(command("EVAL", "while true do end", 0))
        while not (busy := other.ask("INCR", "n").startswith("BUSY")) and not runner.is_over():
            pass
        said = other.ask("EXEC")
        other.ask("SCRIPT", "KILL")
        runner.reply()
        assert not busy or (said.startswith("EXECABORT") and other.ask("GET", "n") is None)
        return busy
    until(is_refused, "a command of a transaction to be refused")


def test_a_pipeline_of_scripts_cannot_outrun_the_memory_limit(scene):
    durable = Durable(scene, server__threads=1, cluster__groups=1, storage__max_memory="64MiB")
    wire = durable.start().wire()
    grow = [command("EVAL", "return redis.call('setrange', KEYS[1], 4e7, 'x')", 1, i) for i in range(50)]
    wire.send(command("MULTI") + b"".join(grow) + command("EXEC"))
    assert "server.transaction_max" in [wire.reply() for _ in range(52)][-1]
    assert wire.ask("EVAL", "redis.call('set', 'a', 1) redis.call('setbit', 'k', 1e9, 1)", 0).startswith("OOM")
    assert wire.ask("DBSIZE") == durable.restart().wire().ask("DBSIZE") == 0
