"""This suite tests that background expiry finds a few short-lived keys among many others, without any read.

Spring Session keeps the data of an ended session for five minutes, and needs the event `expired` within that time.
"""
import time

import pytest

from kit.cache_cluster import cache_cluster
from kit.cluster import Cluster
from kit.wire import command

N_KEYS = 1_000_000
N_SESSIONS = 64
FILL = "for i = ARGV[1], ARGV[1] + 4999 do redis.call('SET', KEYS[1] .. i, 1, 'EX', 86400) end"
MODES = {"memory": lambda scene: scene.node(),
         "persistence": lambda scene: scene.node(server__persistence_enabled="true",
                                                 persistence__dir=scene.directory / "data"),
         "cluster": lambda scene: Cluster(scene).start_all().calm().nodes[1],
         "sharded": lambda scene: Cluster(scene, cluster__groups=4).start_all().calm().nodes[1],
         "cache": lambda scene: cache_cluster(scene).start_all().nodes[1]}


@pytest.mark.long
@pytest.mark.timeout(300)
@pytest.mark.parametrize("mode", MODES)
def test_events_of_a_few_keys_among_many(scene, mode):
    node = MODES[mode](scene)
    wire, listener = node.wire(), node.wire()
    for first in range(0, N_KEYS, 5000):
        assert wire.ask("EVAL", FILL, 1, f"{{{first}}}", first) is None
    assert wire.ask("CONFIG", "SET", "notify-keyspace-events", "Ex") == "OK"
    listener.ask("SUBSCRIBE", "__keyevent@0__:expired")
    began = time.monotonic()
    wire.send(b"".join(command("SET", f"session{i}", 1, "PX", 100) for i in range(N_SESSIONS)))
    assert len({listener.reply()[2] for _ in range(N_SESSIONS)}) == N_SESSIONS
    took_s = time.monotonic() - began
    print(f"{mode}: the last event arrived after {took_s:.1f} s")
    assert took_s < 30
