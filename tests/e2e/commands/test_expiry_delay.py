"""This suite tests that background expiry finds a few short-lived keys among many others, without any read.

Spring Session keeps the data of an ended session for five minutes, and needs the event `expired` within that time.
"""
import time

import pytest

from kit.modes import cache_mode, in_memory, on, replicated, replicated_in_groups, with_a_wal
from kit.wire import command

N_KEYS = 1_000_000
N_SESSIONS = 64
FILL = "for i = ARGV[1], ARGV[1] + 4999 do redis.call('SET', KEYS[1] .. i, 1, 'EX', 86400) end"


@pytest.mark.timeout(300)
@on(long=(in_memory, with_a_wal.variant(persistence__segment_size=None), replicated, replicated_in_groups, cache_mode))
def test_events_of_a_few_keys_among_many(scene, mode):
    node = mode.start(scene)
    wire, listener = node.wire(), node.wire()
    for first in range(0, N_KEYS, 5000):
        assert wire.ask("EVAL", FILL, 1, f"{{{first}}}", first) is None
    assert wire.ask("CONFIG", "SET", "notify-keyspace-events", "Ex") == "OK"
    listener.ask("SUBSCRIBE", "__keyevent@0__:expired")
    began = time.monotonic()
    wire.send(b"".join(command("SET", f"session{i}", 1, "PX", 100) for i in range(N_SESSIONS)))
    assert len({listener.reply()[2] for _ in range(N_SESSIONS)}) == N_SESSIONS
    took_s = time.monotonic() - began
    print(f"{mode.name}: the last event arrived after {took_s:.1f} s")
    assert took_s < 30
