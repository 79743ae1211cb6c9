"""This suite tests server.process_memory_max, the limit that all accounts of memory share."""
import contextlib
import pathlib
import re

import pytest

from kit import where
from kit.pressure import MIB, fill, send_only
from kit.until import until
from kit.wire import command

HOLD_MIB = "local t = {} for i = 1, ARGV[1] * 4 do t[i] = i .. string.rep('x', 260000) end return #t / 4"


def figures(wire):
    return {name: int(n) for name, n in re.findall(r"^(\w+):(\d+)\r", wire.ask("INFO").decode(), re.M)}


def resident_bytes(node, field):
    return int(re.search(rf"{field}:\s*(\d+)", pathlib.Path(f"/proc/{node.process.pid}/status").read_text())[1]) << 10


@pytest.fixture
def full(scene):
    """Yields a node of 128 MiB whose data is at its limit, and a connection."""
    if where.sanitized():
        pytest.skip("a sanitizer has its own allocator")
    node = scene.node(server__process_memory_max="128MiB")
    with node.wire() as wire:
        fill(wire, "small", 1000, 20 * MIB)
        fill(wire, "large", 50_000, 20 * MIB)
        assert wire.ask("SET", "k", b"v" * 10_000) == "OK"
        yield node, wire


def has_kept_its_limit(node):
    return resident_bytes(node, "VmHWM") <= 128 * MIB


def test_accounts_add_up_to_the_resident_memory(full):
    node, wire = full
    with node.wire() as other:
        other.send(command("MULTI") + command("SET", "k", b"q" * 1000) * 20_000)
        assert [other.reply() for _ in range(20_001)][-1] == "QUEUED"
        assert wire.ask("CONFIG", "SET", "advisor.enabled", "no") == "OK"  # Its tables are mostly unwritten.

        def is_close():
            wire.ask("MEMORY", "PURGE")
            total = sum(n for name, n in figures(wire).items() if name.startswith("mem_account_"))
            return abs(resident_bytes(node, "RssAnon") - total) < total / 8
        until(is_close, "the accounts to match the resident memory")
        now = figures(wire)
    assert 0.9 * now["maxmemory"] < now["used_memory"] <= now["maxmemory"] and now["mem_account_clients"] > 19 * MIB


def test_script_borrows_free_memory_and_evicts_nothing(full):
    node, wire = full
    keys = wire.ask("DBSIZE")
    assert wire.ask("EVAL", HOLD_MIB, 0, 40) == 40
    refusal = wire.ask("EVAL", "redis.call('DEL', 'k') " + HOLD_MIB, 0, 200)
    assert refusal.startswith("OOM") and "server.process_memory_max" in refusal
    assert wire.ask("DBSIZE") == keys and figures(wire)["mem_account_scripts"] < 4 * MIB and has_kept_its_limit(node)


@pytest.mark.parametrize("first", [("PING",), ("CLIENT", "NO-EVICT", "ON")], ids=["ordinary", "exempt"])
def test_many_clients_that_do_not_read(full, first):
    node, wire = full
    keys = wire.ask("DBSIZE")
    with contextlib.ExitStack() as stack:
        for _ in range(60):
            send_only(stack.enter_context(node.wire(receive_bytes=4096)),
                      command(*first) + command("MGET", *["k"] * 700))
        until(lambda: figures(wire)["evicted_clients"] >= 45, "most clients to be evicted")
    assert wire.ask("DBSIZE") == keys and has_kept_its_limit(node)


def test_data_without_a_limit_is_refused_and_stays_readable(full):
    node, wire = full
    assert wire.ask("CONFIG", "SET", "maxmemory", 0) == "OK"
    value = b"v" * 10_000
    n = next(i for i in range(20_000) if wire.ask("SET", i, value) != "OK")
    assert n > 4000 and wire.ask("MGET", *range(100)) == [value] * 100
    assert wire.ask("DEL", *range(n)) == n and has_kept_its_limit(node)
    until(lambda: wire.ask("SET", "k", "v") == "OK", "writes to be accepted again")


def test_derived_limit_waits_for_the_data_to_shrink(scene):
    with scene.node(storage__max_memory="256MiB", eviction__policy="none").wire() as wire:
        fill(wire, "k", 10_000, 100 * MIB)
        assert wire.ask("CONFIG", "SET", "maxmemory", "1mb") == "OK"
        assert len(wire.ask("MGET", *[f"k{i}" for i in range(1000)])) == 1000
