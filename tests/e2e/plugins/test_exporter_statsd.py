"""This suite tests what a StatsD server, which keeps the last value of each gauge, learns from real nodes."""
import collections
import contextlib
import re
import socket

import pytest

from kit.durable import ask_all
from kit.until import until


class Receiver:
    def __init__(self, scene, tags):
        self.scene, self.tags, self.gauges, self.counters = scene, tags, {}, collections.Counter()
        self.socket = socket.socket(type=socket.SOCK_DGRAM)
        scene.cleanups.append(self.socket.close)
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 22)
        self.socket.bind(("127.0.0.1", 0))
        self.socket.setblocking(False)

    def node(self, **options):
        return self.scene.node(exporter__plugins="statsd", exporter_DOT_statsd__interval="200ms",
                               exporter_DOT_statsd__port=self.socket.getsockname()[1],
                               exporter_DOT_statsd__tags=self.tags, **options)

    def values(self, pattern):
        """Returns the values of the matching gauges and counters that are not 0, in ascending order."""
        with contextlib.suppress(BlockingIOError):
            while True:
                for line in self.socket.recv(65_536).decode().splitlines():
                    name, value, kind, tags = re.fullmatch(r"([^:|]+):([^:|]+)\|([gc])(\|#.*|)", line).groups()
                    if kind == "g":
                        self.gauges[name + tags] = float(value)
                    else:
                        self.counters[name + tags] += float(value)
        return sorted(n for name, n in {**self.gauges, **self.counters}.items() if n and re.search(pattern, name))

    def wait(self, pattern, values):
        until(lambda: self.values(pattern) == values, lambda: f"{values}, not {self.values(pattern)}, in {pattern}")


@pytest.fixture(params=[None, "dogstatsd"], ids=["default", "dogstatsd"])
def receiver(request, scene):
    return Receiver(scene, request.param)


def full_node(receiver):
    node = receiver.node(node__id="first", eviction__policy="none", storage__max_memory="4MiB")
    with node.wire() as wire:
        ask_all(wire, [("SET", f"k{i}", "v" * 1000) for i in range(5000)])
    receiver.wait("database_full", [1])
    return node


def test_counters_add_up(receiver):
    with receiver.node().wire() as wire:
        ask_all(wire, [("GET", "absent")] * 7)
    receiver.wait("cache_misses", [7])


@pytest.mark.parametrize("names", [("first", "second"), (None, None)], ids=["named", "unnamed"])
def test_each_node_has_its_own_gauges(receiver, names):
    for name, n_keys in zip(names, (3, 5)):
        with receiver.node(node__id=name).wire() as wire:
            ask_all(wire, [("SET", f"k{i}", "v") for i in range(n_keys)])
    receiver.wait(r"\.items($|\|)", [3, 5])


def test_a_gauge_ends_with_its_series(receiver):
    with full_node(receiver).wire() as wire:
        assert wire.ask("FLUSHALL") == "OK"
        receiver.wait("database_full", [])
        assert wire.ask("CONFIG", "SET", "eviction.policy", "fifo") == "OK"
        receiver.wait(r"\.info\b.*fifo", [1])
        receiver.wait(r"\.info\b", [1])
        assert wire.ask("CONFIG", "SET", "exporter.statsd.prefix", "other.") == "OK"
        receiver.wait(r"^loomcache\..*max_bytes", [])


def test_the_gauges_end_with_their_node(receiver):
    node = full_node(receiver)
    node.process.terminate()
    until(lambda: receiver.values("") and not any(receiver.gauges.values()), "all gauges to be 0")
    assert node.ended() == 0


def test_a_restart_clears_the_findings_from_before_a_crash(receiver):
    full_node(receiver).kill()
    receiver.node(node__id="first")
    receiver.wait("database_full", [])
