"""This suite tests that a command that is rolled back costs no keys and no memory."""
import hashlib
import os
import threading

import pytest

from kit import where
from kit.cache_cluster import cache_cluster
from kit.cluster import Cluster
from kit.modes import at_the_leader, in_memory, on, with_a_wal
from kit.pressure import MIB
from kit.until import until
from kit.wire import command

ROLLED_BACK = "OOM the command was rolled back"


def fill(wire, n, value):
    for first in range(0, n, 100):
        wire.send(b"".join(command("SET", f"k{i}", value) for i in range(first, first + 100)))
        assert [wire.reply() for _ in range(100)] == ["OK"] * 100


def transact(wire, *queued):
    wire.send(b"".join(command(*each) for each in (["MULTI"], *queued, ["EXEC"])))
    return [wire.reply() for _ in range(len(queued) + 2)][-1]


def test_commands_without_undo_run_only_if_their_transaction_lasts(scene):
    wire = scene.node(server__transaction_max="1MiB").wire()
    sha = hashlib.sha1(b"return 7").hexdigest()
    library = "#!lua name=l\nredis.register_function('f', function() end)"

    def run(offset):
        queued = [("CONFIG", "SET", "slowlog-max-len", 7), ("SELECT", 1), ("SCRIPT", "LOAD", "return 7"),
                  ("EVALSHA", sha, 0), ("FUNCTION", "LOAD", library), ("CLIENT", "SETNAME", "new"),
                  ("SETRANGE", "k", offset, "x"), ("GET", "k"), ("PING",), ("DEL", "k")]
        return transact(wire, *queued)

    def effects():
        return {wire.ask("CONFIG", "GET", "slowlog-max-len")[1] == b"7", b" db=1 " in wire.ask("CLIENT", "INFO"),
                wire.ask("SCRIPT", "EXISTS", sha) == [1], wire.ask("FUNCTION", "LIST") != [],
                wire.ask("CLIENT", "GETNAME") == b"new"}

    assert run(2_000_000).startswith(ROLLED_BACK) and effects() == {False}
    assert run(99_999) == ["OK", "OK", sha.encode(), 7, b"l", "OK", 100_000, bytes(99_999) + b"x", "PONG", 1]
    assert effects() == {True}


def test_a_transaction_of_reads_that_times_out_leaves_its_connection_unchanged(scene):
    wire = scene.node().wire()
    assert wire.ask("SETRANGE", "k", 8_000_000, "x") == 8_000_001
    assert wire.ask("CONFIG", "SET", "server.command_timeout", "20ms") == "OK"
    assert "had no effect" in transact(wire, ("CLIENT", "SETNAME", "new"), ("SUBSCRIBE", "news"),
                                       *[("BITCOUNT", "k")] * 2000)
    assert wire.ask("CLIENT", "GETNAME") is None


@on(in_memory, slow=[with_a_wal])
def test_the_index_of_a_rolled_back_script_evicts_nothing(start):
    wire = start(storage__max_memory="8MiB", server__transaction_max="16MiB",
                 server__command_timeout="5min").wire()  # Under ThreadSanitizer, the script needs over 30 s.
    fill(wire, 6000, "v" * 1000)
    assert wire.ask("EVAL", "for i = 1, 1e9 do redis.call('set', i, '') end", 0).startswith(ROLLED_BACK)
    assert wire.ask("DBSIZE") == 6000


@on(in_memory, slow=[with_a_wal])
def test_a_rollback_frees_the_space_into_which_a_string_has_grown(start):
    wire = start(storage__max_memory="8MiB", server__transaction_max="4MiB").wire()
    fill(wire, 300, "v" * 20_000)
    script = "for i = 0, 299 do redis.call('setrange', 'k' .. i, 1e5, 'x') end"
    assert wire.ask("EVAL", script, 0).startswith(ROLLED_BACK)
    assert wire.ask("SET", "k0", "v" * 20_000) == "OK" and wire.ask("DBSIZE") == 300
    assert {wire.ask("MEMORY", "USAGE", f"k{i}") for i in range(10)} == {wire.ask("MEMORY", "USAGE", "k0")}
    assert wire.ask("GET", "k1") == b"v" * 20_000


def test_a_rollback_shrinks_the_index_again(scene):
    wire = scene.node(server__transaction_max="4MiB", storage__partitions=1).wire()
    fill(wire, 6000, "v")
    before = wire.info()["used_memory_dataset"]
    assert wire.ask("EVAL", "for i = 1, 1e9 do redis.call('set', i, '') end", 0).startswith(ROLLED_BACK)
    assert wire.info()["used_memory_dataset"] < before * 1.05


@on(in_memory, slow=[with_a_wal])
def test_a_value_above_the_limit_is_restored(start):
    wire = start(eviction__policy="none").wire()
    assert wire.ask("RPUSH", "list", *["v" * 1000] * 3000) == 3000
    assert wire.ask("CONFIG", "SET", "maxmemory", "2mb") == "OK"
    assert "aborted" in wire.ask("EVAL", "redis.call('LTRIM', 'list', 0, 999) return #string.rep('x', 4e8)", 0)
    assert wire.ask("LLEN", "list") == 3000


def test_a_write_that_needs_more_than_the_volatile_keys_evicts_none(scene):
    wire = scene.node(storage__max_memory="8MiB").wire()
    assert wire.ask("CONFIG", "SET", "maxmemory-policy", "volatile-lru") == "OK"
    fill(wire, 5000, "v" * 1000)
    assert wire.ask("SETEX", "volatile", 1000, "v" * 2_000_000) == "OK"
    assert wire.ask("SETRANGE", "new", 5_000_000, "x").startswith("OOM") and wire.ask("DBSIZE") == 5001
    assert wire.ask("SETRANGE", "new", 1_500_000, "x") == 1_500_001 and wire.ask("EXISTS", "volatile") == 0


@pytest.mark.slow
@on(in_memory, with_a_wal)
def test_offloaded_values_survive_a_rollback(start, tmp_path):
    wire = start(storage__backend="file", storage_DOT_file__dir=tmp_path, storage__max_memory="8MiB",
                 storage__max_stored="256MiB", server__transaction_max="8MiB").wire()
    fill(wire, 300, "v" * 100_000)
    for change in "'del', k", "'set', k, 1", "'append', k, 1", "'rename', k, i", "'expire', k, 1000":
        script = f"for i = 0, 299 do local k = 'k' .. i redis.call({change}) end redis.call('setrange', 'x', 9e6, 1)"
        assert wire.ask("EVAL", script, 0).startswith(ROLLED_BACK)
    assert wire.ask("DBSIZE") == 300 and all(wire.ask("GET", f"k{i}") == b"v" * 100_000 for i in range(300))


@on(in_memory, slow=[with_a_wal])
def test_a_full_tier_evicts_nothing_for_a_script_that_is_still_running(start, tmp_path):
    wire = start(storage__backend="lmdb", storage_DOT_lmdb__dir=tmp_path, storage__max_memory="8MiB",
                 storage__max_stored="16MiB", server__transaction_max="4MiB", server__threads=2,
                 server__command_timeout="300ms").wire()
    fill(wire, 1200, os.urandom(27_000))
    until(lambda: wire.info()["used_memory"] <= 15 << 19 and wire.info()["storage_failing"] == 0
          and wire.info()["storage_bytes"] <= wire.info()["storage_capacity"] * 15 // 16, "the tier to settle")
    before = wire.ask("DBSIZE")
    script = "for i = 1, 8 do redis.call('setrange', i, 4e5, 'x') end while true do end"
    assert before < 1200 and all("had no effect" in wire.ask("EVAL", script, 0) for _ in range(3))
    assert wire.ask("DBSIZE") == before


@pytest.mark.slow
@pytest.mark.parametrize("form", [Cluster, cache_cluster])
def test_no_other_group_evicts_for_a_script_that_is_still_running(scene, form):
    cluster = form(scene, cluster__groups=8, storage__max_memory="8MiB", server__threads=2,
                   server__command_timeout="300ms").start_all().calm()
    wire = cluster.nodes[0].wire()
    assert all(wire.ask("SET", f"{{full}}{i}", "v" * 20_000) == "OK" for i in range(500))
    wire.ask("DEL", *(f"{{full}}{i}" for i in range(495, 500)))  # The replicas may differ a little in size.
    # These keys lie in all groups, so the leader of the full group also runs a script for another one.
    keys = {wire.ask("CLUSTER", "KEYSLOT", i) // 2048: i for i in range(100)}.values()
    script = "redis.call('setrange', KEYS[1], 1e6, 'x') while true do end"
    before = wire.ask("DBSIZE")
    assert before < 495 and all("had no effect" in wire.ask("EVAL", script, 1, key) for key in keys)
    assert wire.ask("DBSIZE") == before


def test_overwritten_large_fields_count_toward_the_limit_and_return(scene):
    wire, old = scene.node(server__transaction_max="8MiB").wire(), os.urandom(2 << 20)
    assert wire.ask("HSET", "h", "small", 1, "large", old) == 2
    script = ("redis.call('hset', 'h', 'small', 2) "
              "for i = 1, 9 do redis.call('hset', 'h', 'large', string.rep(i, 2^21)) end")
    assert wire.ask("EVAL", script, 0).startswith(ROLLED_BACK)
    assert wire.ask("HMGET", "h", "small", "large") == [b"1", old]


def test_info_reports_on_its_position_in_a_transaction(scene):
    wire = scene.node().wire()
    assert b"db0:keys=1," in transact(wire, ("SET", "a", 1), ("INFO", "keyspace"), ("SET", "b", 1))[1]
    assert b"maxmemory:9000000" in transact(wire, ("CONFIG", "SET", "maxmemory", 9_000_000), ("INFO", "memory"))[1]


@on(in_memory, with_a_wal)
def test_a_deferred_command_has_its_own_database(start):
    wire = start(storage__max_memory="16MiB", database_DOT_1__max_memory="4MiB").wire()
    queued = ("SELECT", 1), ("CONFIG", "SET", "maxmemory", "8mb"), ("SELECT", 2), ("SET", "k", 1)
    assert transact(wire, *queued) == ["OK"] * 4 and wire.ask("GET", "k") == b"1"
    assert int(wire.ask("CONFIG", "GET", "maxmemory")[1]) == 16 << 20


def test_no_message_arrives_inside_the_reply_of_exec(scene):
    wire = scene.node().wire()
    wire.ask("HELLO", 3)
    wire.ask("SUBSCRIBE", "news")
    for last in ("SET", "k", 1), ("CONFIG", "RESETSTAT"):
        reply = transact(wire, ("PUBLISH", "news", "x"), ("UNSUBSCRIBE", "other"), last)
        assert reply == [1, [b"unsubscribe", b"other", 1], "OK"] and wire.reply() == [b"message", b"news", b"x"]


@on(in_memory, slow=[with_a_wal])
def test_copies_of_a_new_key_evict_nothing(start):
    node = start(storage__max_memory="16MiB", server__transaction_max="12MiB", server__threads=2)
    wire, other, done = node.wire(), node.wire(), threading.Event()
    fill(wire, 13500, "v" * 1000)

    def overwrite():
        while not done.is_set():
            other.ask("SET", "k1", "v" * 1000)

    # The reads give the other thread time to notice that the node is above its limit.
    queued = [("SETRANGE", "{a}", 400_000, "x"), *[("COPY", "{a}", "{a}%d" % i) for i in range(20)],
              *[("BITCOUNT", "{a}")] * 500, *[("COPY", "{a}", "{a}%d" % i) for i in range(20, 40)]]
    writer = threading.Thread(target=overwrite)
    writer.start()
    try:
        assert all(transact(wire, *queued).startswith(ROLLED_BACK) for _ in range(3))
    finally:
        done.set()
        writer.join()
    assert wire.ask("DBSIZE") == 13500
    assert b"evicted_keys:0" in wire.ask("INFO", "stats")


def without_eviction(start, limit):
    if where.sanitized():
        pytest.skip("a sanitizer has its own allocator")
    return start(eviction__policy="none", storage__max_memory="90MiB", server__process_memory_max=limit)


def leave_available(wire, n_bytes):
    """Lowers the limit of the process until about this much memory is available."""
    limit_bytes = wire.info()["process_memory_max"] - wire.info()["mem_available"] + n_bytes
    assert wire.ask("CONFIG", "SET", "server.process_memory_max", limit_bytes) == "OK"


@on(in_memory, slow=[with_a_wal])
def test_a_refused_hdel_removes_no_field(start):
    """The hash has a copy, so HDEL must copy nearly all of its pages."""
    wire = without_eviction(start, "256MiB").wire()
    for first in range(0, 40_000, 500):
        assert wire.ask("HSET", "k", *[word for i in range(first, first + 500) for word in (i, "v" * 800)]) == 500
    assert wire.ask("COPY", "k", "copy") == 1
    leave_available(wire, 8 * MIB)
    assert wire.ask("HDEL", "k", *range(0, 40_000, 4)).startswith("OOM") and wire.ask("HLEN", "k") == 40_000
    assert wire.ask("DEL", "copy") == 1 and wire.ask("HDEL", "k", 0, 4) == 2


@on(in_memory, with_a_wal, slow=[at_the_leader])
def test_a_pop_whose_reply_does_not_fit_keeps_its_elements(start):
    wire = start(server__output_buffer_max="2MiB").wire()
    for _ in range(6):
        wire.ask("RPUSH", "jobs", *["v" * 1000] * 500)
    assert wire.ask("LPOP", "jobs", 3000).startswith("OOM") and wire.ask("LLEN", "jobs") == 3000
    assert transact(wire, ("LPOP", "jobs"), ("LRANGE", "jobs", 0, -1)).startswith("OOM")
    assert len(wire.ask("LPOP", "jobs", 1000)) == 1000 and wire.ask("LLEN", "jobs") == 2000


@pytest.mark.slow
@on(with_a_wal)
def test_a_pop_whose_reply_exceeds_the_free_memory_keeps_its_elements(start):
    wire = without_eviction(start, "128MiB").wire()
    for _ in range(120):
        wire.ask("RPUSH", "jobs", *["v" * 1000] * 500)
    assert wire.ask("LPOP", "jobs", 60_000).startswith("OOM") and wire.ask("LLEN", "jobs") == 60_000
    assert len(wire.ask("LPOP", "jobs", 2)) == 2


def test_a_script_that_returns_the_memory_error_has_no_effect(scene):
    """A client, or the node itself, repeats a command after this error."""
    wire = scene.node(server__output_buffer_max="2MiB").wire()
    assert wire.ask("SETRANGE", "k", 3 * MIB, "x") > 0
    error = wire.ask("GETDEL", "k")
    assert error.startswith("OOM")
    assert wire.ask("EVAL", "redis.call('del', 'k') return {err = ARGV[1]}", 0, str(error)) == error
    assert wire.ask("EXISTS", "k") == 1
