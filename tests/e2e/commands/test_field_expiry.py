"""This suite tests that hash fields expire in the background, on every kind of node."""
import pytest

from kit.durable import Durable
from kit.modes import in_memory, on, replicated, with_a_wal, with_a_wal_in_groups
from kit.until import until
from kit.wire import command


def wait_expired(wire, n):
    until(lambda: wire.info("stats")["expired_fields"] == n, f"{n} fields to expire")


def fields(n):
    return ["FIELDS", n, *(word for i in range(n) for word in (f"f{i}", "v" * 100))]


def pause_expiry(wire, paused):
    assert wire.ask("DEBUG", "SET-ACTIVE-EXPIRE", int(not paused)) == "OK"


@pytest.mark.timeout(120)
@on(in_memory, with_a_wal, replicated)
def test_clients_are_notified(scene, start):
    node = start(server__keyspace_events="Eghx", server__threads=2)
    wire, listener = node.wire(), node.wire()
    listener.ask("SUBSCRIBE", *(f"__keyevent@0__:{event}" for event in ("hexpired", "del", "expired")))
    listener.reply(), listener.reply()
    assert wire.ask("HSET", "some", "a", 1, "b", 2) == 2

    # The read and the WATCH must precede the expiry. The time is doubled until they do.
    for n_expired, ms in enumerate(200 << i for i in range(8)):
        tracker = node.wire()
        tracker.ask("HELLO", 3)
        assert tracker.ask("CLIENT", "TRACKING", "ON") == wire.ask("UNWATCH") == "OK"
        assert wire.ask("HSETEX", "some", "PX", ms, "FIELDS", 1, "a", 1) == 1
        assert wire.ask("WATCH", "some") == "OK"
        value = tracker.ask("HGET", "some", "a")
        assert listener.reply()[1:] == [b"__keyevent@0__:hexpired", b"some"]
        wait_expired(wire, n_expired + 1)
        if value == b"1":
            break
    assert tracker.reply() == [b"invalidate", [b"some"]]
    assert wire.ask("MULTI") == "OK" and wire.ask("HLEN", "some") == "QUEUED" and wire.ask("EXEC") is None

    assert wire.ask("HSETEX", "all", "PX", 1, "FIELDS", 2, "a", 1, "b", 2) == 1
    assert [listener.reply()[1:] for _ in range(2)] == [[b"__keyevent@0__:hexpired", b"all"],
                                                        [b"__keyevent@0__:del", b"all"]]
    wait_expired(wire, n_expired + 3)
    assert wire.info("stats")["expired_keys"] == 0


@pytest.mark.timeout(120)
@on(in_memory, with_a_wal_in_groups, replicated)
def test_memory_is_returned(scene, start):
    wire = start(server__threads=2).wire()
    keys = [f"small:{i}" for i in range(1000)]
    wire.send(b"".join(command("HSET", key, "name", "x") + command("HSETEX", key, "PX", 1, *fields(2)) for key in keys))
    assert [wire.reply() for _ in keys * 2] == [1] * 2000
    assert wire.ask("HSET", "large", "name", "x") == wire.ask("HSETEX", "large", "PX", 1, *fields(10_000)) == 1
    wait_expired(wire, 12_000)
    assert wire.ask("HLEN", "large") == 1 and wire.ask("MEMORY", "USAGE", "large") < 5000


@on(in_memory, with_a_wal)
def test_volatile_policies_keep_the_hash(scene, start):
    wire = start().wire()
    assert wire.ask("HSETEX", "hash", "EX", 900, *fields(1)) == 1 and wire.ask("SET", "string", 1, "EX", 900) == "OK"
    assert wire.info("keyspace")["db0"].startswith("keys=2,expires=1,")
    assert wire.ask("CONFIG", "SET", "maxmemory-policy", "volatile-lru", "maxmemory", 1) == "OK"
    until(lambda: wire.ask("EXISTS", "string") == 0, "the key with a TTL to be evicted")
    assert wire.ask("SET", "more", 1).startswith("OOM") and wire.ask("EXISTS", "hash") == 1


def test_after_a_restart(scene):
    """Fields expire in hashes that are loaded from a snapshot or replayed from the WAL."""
    durable = Durable(scene)
    wire = durable.start().wire()
    pause_expiry(wire, True)
    for source in "snapshot", "wal":
        assert wire.ask("HSET", source, "name", "x") == wire.ask("HSETEX", source, "PX", 1, *fields(1000)) == 1
        assert wire.ask("HSETEX", f"{source}:all", "EX", 900, *fields(1)) == 1
        if source == "snapshot":
            until(lambda: wire.ask("SAVE") == "OK", "a snapshot")
    for _ in range(2):  # The second start replays the removals.
        durable.node.stop()
        wire = durable.start().wire()
        until(lambda wire=wire: all(wire.ask("MEMORY", "USAGE", key) < 5000 for key in ("snapshot", "wal")),
              "the fields to be removed")
        wait_expired(wire, 2000)
        assert wire.info("keyspace")["db0"].startswith("keys=4,expires=0,")
