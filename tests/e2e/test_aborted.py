"""This suite tests that a command that is rolled back costs no keys and no memory."""
import hashlib

import pytest

from kit import kinds
from kit.wire import command

ROLLED_BACK = "OOM the command was rolled back"


def fill(wire, n, value):
    for first in range(0, n, 100):
        wire.send(b"".join(command("SET", f"k{i}", value) for i in range(first, first + 100)))
        assert [wire.reply() for _ in range(100)] == ["OK"] * 100


def test_commands_without_undo_run_only_if_their_transaction_lasts(scene):
    wire = scene.node(server__transaction_max="1MiB").wire()
    sha = hashlib.sha1(b"return 7").hexdigest()
    library = "#!lua name=l\nredis.register_function('f', function() end)"

    def run(offset):
        queued = [("CONFIG", "SET", "slowlog-max-len", 7), ("SELECT", 1), ("SCRIPT", "LOAD", "return 7"),
                  ("EVALSHA", sha, 0), ("FUNCTION", "LOAD", library), ("CLIENT", "SETNAME", "new"),
                  ("SETRANGE", "k", offset, "x"), ("GET", "k"), ("PING",), ("DEL", "k")]
        wire.send(b"".join(command(*each) for each in (["MULTI"], *queued, ["EXEC"])))
        return [wire.reply() for _ in range(len(queued) + 2)][-1]

    def effects():
        return {wire.ask("CONFIG", "GET", "slowlog-max-len")[1] == b"7", b" db=1 " in wire.ask("CLIENT", "INFO"),
                wire.ask("SCRIPT", "EXISTS", sha) == [1], wire.ask("FUNCTION", "LIST") != [],
                wire.ask("CLIENT", "GETNAME") == b"new"}

    assert run(2_000_000).startswith(ROLLED_BACK) and effects() == {False}
    assert run(99_999) == ["OK", "OK", sha.encode(), 7, b"l", "OK", 100_000, bytes(99_999) + b"x", "PONG", 1]
    assert effects() == {True}


@kinds.on(kinds.in_memory, slow=[kinds.durable])
def test_the_index_of_a_rolled_back_script_evicts_nothing(start):
    wire = start(storage__max_memory="8MiB", server__transaction_max="16MiB").wire()
    fill(wire, 6000, "v" * 1000)
    assert wire.ask("EVAL", "for i = 1, 1e9 do redis.call('set', i, '') end", 0).startswith(ROLLED_BACK)
    assert wire.ask("DBSIZE") == 6000


@kinds.on(kinds.in_memory, slow=[kinds.durable])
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
@kinds.on(kinds.in_memory, kinds.durable)
def test_offloaded_values_survive_a_rollback(start, tmp_path):
    wire = start(storage__backend="file", storage_DOT_file__dir=tmp_path, storage__max_memory="8MiB",
                 storage__max_stored="256MiB", server__transaction_max="8MiB").wire()
    fill(wire, 300, "v" * 100_000)
    for change in "'del', k", "'set', k, 1", "'append', k, 1", "'rename', k, i", "'expire', k, 1000":
        script = f"for i = 0, 299 do local k = 'k' .. i redis.call({change}) end redis.call('setrange', 'x', 9e6, 1)"
        assert wire.ask("EVAL", script, 0).startswith(ROLLED_BACK)
    assert wire.ask("DBSIZE") == 300 and all(wire.ask("GET", f"k{i}") == b"v" * 100_000 for i in range(300))
