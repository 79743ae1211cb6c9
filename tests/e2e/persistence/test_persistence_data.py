"""This suite tests that expiry and eviction survive a restart: WAL replay yields the same keys at any later time."""
import time

import pytest

from kit import where
from kit.durable import Durable, ask_all, picture
from kit.preload import Clock
from kit.until import until
from kit.wire import Refused


def now_ms():
    return int(time.time() * 1000)


def settled(wire, limit):
    """Returns the node's keys once the limit is met and eviction has stopped.

    Evictions are WAL entries, and some of them follow the write that exceeded the limit.
    """
    last, n_same = None, 0

    def still():
        nonlocal last, n_same
        now = wire.ask("DBSIZE")
        n_same, last = n_same + 1 if now == last else 0, now
        return n_same > 40 and (limit is None or now <= limit)
    until(still, f"the limit of {limit} items to hold")
    return picture(wire)


def same_after_restarts(durable, before, limit=None):
    """Checks the data after recovery from the WAL, from a snapshot, and from a snapshot plus later WAL entries."""
    for how in ("log", "snapshot", "log after it"):
        durable.restart()
        with durable.node.wire() as wire:
            after = picture(wire)
            lost, new = before.keys() - after.keys(), after.keys() - before.keys()
            assert not lost and not new, f"{how}: {len(lost)} of {len(before)} lost, {len(new)} new"
            assert after == before, [(k, before[k], after[k]) for k in before if before[k] != after[k]][:5]
            if how == "log":
                assert wire.ask("SAVE") == "OK"
            elif how == "snapshot":
                assert wire.ask("SET", "later", "1") == "OK"
                before = settled(wire, limit)


def test_expiry_is_kept(scene):
    durable = Durable(scene)
    at = now_ms() + 3_600_000
    with durable.start().wire() as wire:
        ask_all(wire, [("SET", "a", 1, "EX", 1000), ("SET", "b", 1), ("PEXPIREAT", "b", at),
                       ("SET", "c", 1, "PXAT", at + 1), ("SETEX", "d", 500, 1), ("PSETEX", "e", 500_000, 1),
                       ("SET", "f", 1, "EX", 1000), ("PERSIST", "f"), ("SET", "g", 1), ("EXPIRE", "g", 1000),
                       ("SET", "h", 1, "EX", 1000), ("SET", "h", 2, "KEEPTTL"), ("SET", "i", 1),
                       ("GETEX", "i", "PX", 900_000), ("SET", "j", 1, "EX", 1000), ("GETEX", "j", "PERSIST"),
                       ("SET", "k", 1, "EX", 1000), ("RENAME", "k", "l"), ("COPY", "l", "m"),
                       ("SET", "n", 1, "EX", 1000), ("APPEND", "n", 2), ("INCR", "n"),
                       ("SET", "o", 1, "EX", 1000), ("SET", "o", 2)])
        before = picture(wire)
    assert before[b"b"][1] == at and before[b"c"][1] == at + 1 and before[b"f"][1] == -1
    assert before[b"n"] == (b"13", before[b"n"][1]) and len(before) == 14
    same_after_restarts(durable, before)


def test_expiry_in_the_past(scene):
    """An expiry time in the past deletes the key, both when it is set and at every replay."""
    durable = Durable(scene)
    with durable.start().wire() as wire:
        ask_all(wire, [("SET", key, 1) for key in "abcdef"])
        replies = ask_all(wire, [("EXPIRE", "a", -1), ("PEXPIREAT", "b", 1000), ("EXPIREAT", "c", 1),
                                 ("SET", "d", 2, "PXAT", 5), ("GETEX", "e", "EXAT", 7), ("SET", "g", 1, "EXAT", 9)])
        assert not any(isinstance(reply, Refused) for reply in replies), replies
        before = picture(wire)
    assert set(before) == {b"f"}, before
    same_after_restarts(durable, before)


def test_replay_does_not_look_at_the_clock(scene):
    """During replay, a command sees a key as live or expired exactly as it did originally."""
    clock = Clock(scene, 0)
    durable = Durable(scene, env=clock.env)
    with durable.start().wire() as wire:
        until_ms = now_ms() + 3_600_000
        alive = ask_all(wire, [
            ("SET", "lock", 1, "PXAT", until_ms), ("SET", "lock", 2, "NX"), ("SETNX", "lock", 3),
            ("SET", "n", 5, "PXAT", until_ms), ("INCR", "n"), ("COPY", "n", "kept"), ("PERSIST", "kept"),
            ("SET", "x", 1, "PXAT", until_ms), ("SET", "x", "yes", "XX"), ("RENAME", "x", "moved"),
            ("MSET", "p", 1, "q", 1), ("PEXPIREAT", "p", until_ms), ("MSETNX", "p", 2, "r", 2)])
        assert alive == ["OK", None, 0, "OK", 6, 1, 1, "OK", "OK", "OK", "OK", 1, 0], alive
    durable.kill()
    clock.set(7200)  # A running node would keep the remaining TTLs.
    with durable.start().wire() as wire:
        assert wire.ask("EXISTS", "lock", "n", "p") == 0
        dead = ask_all(wire, [("INCR", "n"), ("APPEND", "p", "new"), ("SET", "lock", "mine", "NX"),
                              ("DEL", "lock")])
        assert dead == [1, 3, "OK", 1], dead
        before = picture(wire)
    assert before == {b"n": (b"1", -1), b"kept": (b"6", -1), b"moved": (b"yes", -1), b"p": (b"new", -1),
                      b"q": (b"1", -1)}, before
    same_after_restarts(durable, before)


def test_expired_stay_away(scene):
    """Keys that expire before, during or after a restart are removed, even if no client accesses them."""
    durable = Durable(scene)
    with durable.start().wire() as wire:
        ask_all(wire, [("SET", f"gone{i}", 1, "PX", 1 + i % 50) for i in range(200)])
        ask_all(wire, [("SET", f"soon{i}", 1, "PX", 700 + i) for i in range(200)])
        ask_all(wire, [("SET", f"stay{i}", 1) for i in range(50)])
        until(lambda: wire.ask("EXISTS", *(f"gone{i}" for i in range(200))) == 0, "them to expire")
    with durable.restart().wire() as wire:
        assert not any(key.startswith(b"gone") for key in picture(wire))
        until(lambda: wire.ask("DBSIZE") == 50, "the rest to be expired by itself")
        before = picture(wire)
    assert len(before) == 50
    same_after_restarts(durable, before)


def eviction(scene, policy, **limits):
    durable = Durable(scene, scene.directory / policy, eviction__policy=policy, persistence__sync="never",
                      **limits)
    with durable.start().wire() as wire:
        for start in range(0, 6000, 200):
            replies = ask_all(wire, [words for i in range(start, start + 200) for words in
                                     (("SET", f"k{i}", b"%d." % i * (i % 297)), ("GET", f"k{i // 2}"),
                                      ("APPEND", f"k{i - i % 7}", "more"), ("INCR", f"n{i % 50}"))])
            assert not any(isinstance(reply, Refused) for reply in replies)
        before = settled(wire, limits.get("storage__max_items"))
        assert len(before) < 3000, len(before)
    same_after_restarts(durable, before, limits.get("storage__max_items"))
    durable.stop()


@pytest.mark.slow
@pytest.mark.parametrize("policy", sorted(
    {plugin.stem.removeprefix("eviction_") for plugin in where.build().glob("plugins/eviction_*.so")} - {"none"}))
def test_eviction_with(scene, policy):
    """Eviction survives a restart. Reads influence it and are not logged, but the victims are."""
    eviction(scene, policy, storage__max_items=1000)


@pytest.mark.slow
def test_eviction_by_memory(scene):
    eviction(scene, "s3fifo", storage__max_memory="2MiB", storage__partitions=4)


def test_lower_limit_after_restart(scene):
    """A lowered limit is enforced after a restart, and the keys that it evicts do not reappear."""
    durable = Durable(scene)
    with durable.start().wire() as wire:
        ask_all(wire, [("SET", f"k{i}", i) for i in range(2000)])
    durable.kill()
    durable.options["storage__max_items"] = 500
    with durable.start().wire() as wire:
        assert wire.ask("SET", "new", 1) == "OK"
        before = settled(wire, 500)
    same_after_restarts(durable, before, limit=500)


def test_transactions_and_watch(scene):
    """A transaction that was aborted by WATCH is not applied during replay either."""
    durable = Durable(scene)
    node = durable.start()
    with node.wire() as wire, node.wire() as other:
        for round_ in range(50):
            assert wire.ask("WATCH", "watched") == "OK" and wire.ask("MULTI") == "OK"
            wire.ask("INCR", "done")
            wire.ask("SET", "last", round_)
            if round_ % 2:
                other.ask("SET", "watched", round_)
            said = wire.ask("EXEC")
            assert (said is None) == bool(round_ % 2), said
        before = picture(other)
    assert before[b"done"][0] == b"25" and before[b"last"][0] == b"48", before
    same_after_restarts(durable, before)
