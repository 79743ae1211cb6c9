"""This suite tests that a script locks only the partitions that it uses, and stays atomic with undeclared keys."""
import binascii
import concurrent.futures
import contextlib
import itertools
import random
import threading

import pytest

from kit.cluster import Cluster, lead
from kit.durable import Durable, ask_all
from kit.plugins import stack
from kit.tier import on_disk
from kit.until import until
from kit.wire import command, on_each_thread

PAUSE, CONFLICT = "pause-script-after-log", "pause-script-after-conflict"
COMMIT = "pause-worker-after-batch"
PAUSES = "redis.log(redis.LOG_WARNING, 'at the pause') "
MODES = "memory", pytest.param("wal", marks=pytest.mark.needs_wal)


def key_in(partition):
    """Returns a key in one of 16 partitions."""
    keys = (f"k{n}" for n in itertools.count())
    return next(key for key in keys if binascii.crc_hqx(key.encode(), 0) % 16384 // 1024 == partition)


LOW, MIDDLE, HIGH = key_in(1), key_in(8), key_in(15)


def start(scene, mode, **options):
    options = {"server__threads": 3, "storage__partitions": 16, **options}
    return Durable(scene, **options).start() if mode == "wal" else scene.node(**options)


def conflicts(wire):
    return wire.info("stats")["script_lock_conflicts"]


@contextlib.contextmanager
def looping(node, runner, killer, first_step, *keys):
    n_before = node.log().count("looping")
    script = f"{first_step} redis.log(redis.LOG_WARNING, 'looping') while true do end"
    runner.send(command("EVAL", script, len(keys), *keys))
    until(lambda: node.log().count("looping") > n_before, "the loop to begin")
    yield
    until(lambda: killer.ask("SCRIPT", "KILL") == "OK", "the kill")
    assert "killed by user" in runner.reply()


@pytest.mark.parametrize("mode", MODES)
def test_other_threads_serve_other_keys_while_a_script_loops(scene, mode):
    node = start(scene, mode, server__script_busy_after="0ms", storage__expire_interval="10ms")
    runner, *others = on_each_thread(node)
    free = [key_in(i) for i in range(16) if i != 8]
    assert runner.ask("MSET", *(word for key in [*free, MIDDLE] for word in (key, 1))) == "OK"
    for keys in [MIDDLE], []:
        with looping(node, runner, others[0], f"redis.call('incr', '{MIDDLE}')", *keys):
            for other in others:
                assert other.ask("MGET", *free) == [b"1"] * 15
            if mode == "memory":
                # Each thread must survive its periodic maintenance, which the removal of these keys proves.
                expired = others[0].info("stats")["expired_keys"]
                script = "for _, key in ipairs(KEYS) do redis.call('psetex', '{' .. key .. '}', 1, 1) end return %d"
                assert others[0].ask("EVAL", script % len(keys), len(free), *free) == len(keys)
                until(lambda n=expired: others[1].info("stats")["expired_keys"] >= n + 9, "keys to expire")
                assert all(other.ask("GET", HIGH) == b"1" for other in others)
    assert runner.ask("GET", MIDDLE) == b"1" and conflicts(runner) == 0


@pytest.mark.parametrize("mode", MODES)
def test_a_transaction_on_another_thread_is_refused_once_the_script_is_busy(scene, mode):
    runner, queued, observer = on_each_thread(start(scene, mode, server__script_busy_after="1ms"))
    assert [queued.ask("MULTI"), queued.ask("INCR", HIGH)] == ["OK", "QUEUED"]
    runner.send(command("EVAL", "while true do end", 1, LOW))
    until(lambda: observer.ask("PING").startswith("BUSY"), "the script to be reported")
    assert queued.ask("EXEC").startswith("EXECABORT Transaction discarded because of: BUSY")
    assert observer.ask("SCRIPT", "KILL") == "OK" and "killed" in runner.reply()
    assert queued.ask("GET", HIGH) is None


def test_a_full_cache_evicts_around_a_looping_script(scene):
    node = start(scene, "memory", server__script_busy_after="0ms", storage__max_memory="8MiB")
    runner, writer, killer = on_each_thread(node)
    value = "v" * 2000
    ask_all(writer, [("SET", f"{{{MIDDLE}}}{i}", value) for i in range(1500)])
    with looping(node, runner, killer, "", key_in(0), MIDDLE):
        for tag in (key_in(i) for i in range(1, 16) if i != 8):
            assert set(ask_all(writer, [("SET", f"{{{tag}}}{i}", value) for i in range(300)])) == {"OK"}
        assert writer.info("stats")["evicted_keys"] > 0
        assert writer.ask("SET", HIGH, "v" * 1_000_000) == "OK" and "OOM" in writer.ask("SETRANGE", HIGH, 9 << 20, "v")


@pytest.mark.pause_points
@pytest.mark.parametrize("mode", MODES)
def test_a_script_that_runs_again_does_nothing_twice(scene, pauses, mode):
    node = start(scene, mode, env=pauses.env)
    holder, runner, other = on_each_thread(node)
    listener, monitor = node.wire(), node.wire()
    assert other.ask("CONFIG", "SET", "notify-keyspace-events", "E$m") == "OK" and other.ask("SET", LOW, 7) == "OK"
    body = f"redis.call('get', '{{{HIGH}}}absent') %s return redis.call('get', '{LOW}')"
    writes = "redis.call('incr', KEYS[1]) redis.call('publish', 'news', 'once')"
    library = f"#!lua name=l\nredis.register_function('f', function(KEYS) {body % writes} end)"
    assert other.ask("FUNCTION", "LOAD", library) == b"l"
    assert listener.ask("PSUBSCRIBE", "*") and monitor.ask("MONITOR") == "OK"
    for n, (name, script) in enumerate([("EVAL_RO", body % ""), ("EVAL", body % writes), ("FCALL", "f")]):
        with pauses.at(CONFLICT), pauses.at(PAUSE):
            holder.send(command("EVAL_RO", PAUSES + "return 1", 1, LOW))
            pauses.wait(PAUSE)
            runner.send(command(name, script, 1, HIGH))
            pauses.wait(CONFLICT)
        assert holder.reply() == 1 and runner.reply() == b"7" and conflicts(other) == n + 1
        other.ask("PUBLISH", "end", "")
        channels = [message[2] for message in itertools.takewhile(lambda m: m[2] != b"end", iter(listener.reply, None))]
        assert channels == [b"__keyevent@0__:keymiss", b"__keyevent@0__:incrby", b"news"][:3 if n else 1]
        shown = list(itertools.takewhile(lambda line: '"end"' not in line, iter(monitor.reply, None)))
        assert sum(" lua]" in line for line in shown) == (4 if n else 2), shown
    assert other.ask("GET", HIGH) == b"2" and other.info("commandstats")["cmdstat_incr"].startswith("calls=2,")


@pytest.mark.pause_points
@pytest.mark.needs_wal
def test_a_read_only_script_that_meets_an_uncommitted_write_reports_nothing_twice(scene, pauses):
    node = start(scene, "wal", env=pauses.env)
    runner, writer, other = on_each_thread(node)
    script = f"redis.call('exists', KEYS[1]) {PAUSES} return redis.call('get', '{HIGH}')"
    with pauses.at(COMMIT):
        with pauses.at(PAUSE):
            runner.send(command("EVAL_RO", script, 1, LOW))
            pauses.wait(PAUSE)
            writer.send(command("SET", HIGH, 7))
            pauses.wait(COMMIT)
        until(lambda: conflicts(other) == 1, "the conflict")
    assert writer.reply() == "OK" and runner.reply() == b"7"
    assert other.info("commandstats")["cmdstat_exists"].startswith("calls=1,")
    node.stop()
    assert node.log().count("at the pause") == 1


@pytest.mark.pause_points
def test_a_script_takes_all_locks_for_a_large_write(scene, pauses):
    node = start(scene, "memory", env=pauses.env, storage__max_memory="32MiB")
    holder, runner, _ = on_each_thread(node)
    with pauses.at(CONFLICT), pauses.at(PAUSE):
        holder.send(command("EVAL", PAUSES + "return 1", 1, LOW))
        pauses.wait(PAUSE)
        runner.send(command("EVAL", "return redis.call('append', KEYS[2], string.rep('x', 2e6))", 2, HIGH, MIDDLE))
        pauses.wait(CONFLICT)
    assert holder.reply() == 1 and runner.reply() == 2_000_000


def test_a_script_keeps_one_copy_of_an_object_for_its_rollback(scene):
    wire = start(scene, "memory", storage__max_memory="32MiB", server__command_timeout="60s", **stack()).wire()
    pushes = "for i = 1, ARGV[1] do redis.call('stack.push', KEYS[1], i) redis.call('incr', KEYS[2]) end "
    assert wire.ask("EVAL", pushes, 2, HIGH, LOW, 5000) is None
    before = wire.ask("STACK.ALL", HIGH)
    too_much = "for i = 1, 100 do redis.call('set', KEYS[2], string.rep(i, 1e6)) end"
    assert "rolled back" in wire.ask("EVAL", pushes + too_much, 2, HIGH, LOW, 10)
    assert len(before) == 5000 and wire.ask("STACK.ALL", HIGH) == before and wire.ask("GET", LOW) == b"5000"


@pytest.mark.pause_points
@pytest.mark.parametrize("mode", MODES)
def test_the_time_stands_still_for_undeclared_keys(scene, pauses, mode):
    """The declared key expires first, so a script that sees it must not miss the other key, or revive it."""
    node = start(scene, mode, env=pauses.env)
    runner, other, _ = on_each_thread(node)
    script = f"local lives = redis.call('exists', KEYS[1]) {PAUSES} return {{lives, redis.call('persist', '{HIGH}')}}"

    def saw_the_first_key():
        n_conflicts, n_lines = conflicts(other), node.log().count("at the pause")
        assert other.ask("PSETEX", LOW, 300, 1) == other.ask("PSETEX", HIGH, 301, 1) == "OK"
        with pauses.at(PAUSE):
            runner.send(command("EVAL", f"{script} -- {n_lines}", 1, LOW))
            pauses.wait(PAUSE)
            until(lambda: other.ask("GET", HIGH) is None, "the key to expire")
        assert runner.reply() == [0, 0] and other.ask("GET", HIGH) is None
        until(lambda: node.log().count("at the pause") == n_lines + 1, "one line in the log")
        return conflicts(other) > n_conflicts
    until(saw_the_first_key, "a script that begins before the expiry")


@pytest.mark.pause_points
def test_a_script_never_reads_a_later_time_than_its_own(scene, pauses):
    node = start(scene, "memory", env=pauses.env)
    runner, other, _ = on_each_thread(node)
    now = "local t = redis.call('time') t = t[1] * 1e6 + t[2] "
    with pauses.at(PAUSE):
        runner.send(command("EVAL", f"{now} {PAUSES} return t - redis.call('get', '{HIGH}')", 1, LOW))
        pauses.wait(PAUSE)
        assert other.ask("EVAL", now + "return redis.call('set', KEYS[1], string.format('%d', t))", 1, HIGH) == "OK"
    assert runner.reply() >= 0


@pytest.mark.pause_points
def test_a_killed_script_does_not_run_again(scene, pauses):
    node = start(scene, "memory", env=pauses.env)
    runner, other, _ = on_each_thread(node)
    # SCRIPT KILL sees a script that has polled twice, 2 ms apart. GETRANGE polls without waiting for a timer.
    polls = "redis.call('getrange', KEYS[1], 0, 0)"
    spins = f"{polls} local t = os.clock() while os.clock() < t + .003 do end {polls}"
    with pauses.at(PAUSE):
        runner.send(command("EVAL", f"redis.call('time') redis.call('incr', KEYS[1]) {spins} {PAUSES} "
                                    f"return redis.call('get', '{HIGH}')", 1, LOW))
        pauses.wait(PAUSE)
        assert other.ask("EVAL", "return redis.call('time')", 1, MIDDLE) and other.ask("SCRIPT", "KILL") == "OK"
    assert "killed by user" in runner.reply() and runner.ask("GET", LOW) is None


TRANSFER = """redis.call('decrby', KEYS[1] or ARGV[1], 3) redis.call('publish', 'moved', '')
redis.call('incrby', ARGV[2], 1) redis.call('incrby', ARGV[3], 2) return 1"""
SUM = "local sum = 0 for _, key in ipairs(%s) do sum = sum + redis.call('get', key) end return sum"


def check_transfers(nodes, n_transfers=400):
    accounts, is_done = [key_in(i) for i in range(0, 16, 2)], threading.Event()
    listener = nodes[0].wire()
    assert listener.ask("MSET", *(word for key in accounts for word in (key, 0))) == "OK"
    assert listener.ask("SUBSCRIBE", "moved")

    def transfer(seed):
        wire, rng = nodes[seed % len(nodes)].wire(), random.Random(seed)
        for i in range(0, n_transfers, 8):
            # A new text has had no conflict yet, so it begins with few locks.
            batch = [("EVAL", f"{TRANSFER} -- {(i + k) % 200}", k % 2, *[keys[0]] * (k % 2), *keys)
                     for k in range(8) for keys in [rng.sample(accounts, 3)]]
            assert ask_all(wire, batch) == [1] * 8

    def add_up(seed):
        wire, rng = nodes[seed % len(nodes)].wire(), random.Random(seed)
        while not is_done.is_set():
            keys, mark = rng.sample(accounts, len(accounts)), f" -- {rng.randrange(50)}"
            values, *sums = ask_all(wire, [("MGET", *keys), ("EVAL_RO", SUM % "ARGV" + mark, 1, keys[0], *keys),
                                           ("EVAL_RO", SUM % "redis.call('keys', 'k*')" + mark, 0)])
            assert [sum(map(int, values)), *sums] == [0, 0, 0]

    with concurrent.futures.ThreadPoolExecutor(6) as pool:
        readers = [pool.submit(add_up, seed) for seed in range(2)]
        try:
            list(pool.map(transfer, range(4)))
        finally:
            is_done.set()
        for reader in readers:
            reader.result()
    assert all(listener.reply()[2] == b"" for _ in range(4 * n_transfers))
    assert nodes[0].wire().ask("PUBLISH", "moved", "end") == 1 and listener.reply()[2] == b"end"


@pytest.mark.parametrize("mode", MODES)
def test_transfers_between_undeclared_keys_keep_their_sum(scene, mode):
    check_transfers([start(scene, mode)])


@pytest.mark.slow
def test_transfers_in_a_cluster(scene):
    cluster = Cluster(scene, server__threads=2).start_all()
    lead(cluster, 0)
    check_transfers(cluster.nodes, 120)
    cluster.stop_all()


def take_turns(node, n_scripts):
    """Runs slow scripts that need all locks from 12 clients, and returns the most memory that they have seen in use."""
    script = ("for i = 1, 150 do redis.call('set', KEYS[1] .. i, ARGV[1]) end "
              "local t = os.clock() while os.clock() < t + .003 do end")

    def run(client):
        wire, most = node.wire(), 0
        for i in range(n_scripts):
            assert wire.ask("EVAL", script, 1, f"{{{client}:{i}}}", random.randbytes(4000)) is None
            most = max(most, wire.info("memory")["used_memory"])
        return most
    with concurrent.futures.ThreadPoolExecutor(12) as pool:
        return max(pool.map(run, range(12)))


def test_scripts_that_take_turns_with_all_locks_do_not_starve_eviction(scene):
    """Each of the threads may have one script's data in excess."""
    node = start(scene, "memory", storage__max_memory="8MiB")
    assert take_turns(node, 8) < 11 << 20


def test_a_tier_that_finds_all_partitions_locked_refuses_no_write(scene):
    node = start(scene, "memory", **on_disk(scene.directory / "values", eviction__policy="none"))
    take_turns(node, 4)
    assert node.wire().ask("DBSIZE") == 12 * 4 * 150
