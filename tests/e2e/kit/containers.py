"""This module runs the nodes of each mode in containers, with the default limits, and fills them."""
import random

import pytest

from kit import cgroup, where
from kit.cache_cluster import balanced, cache_cluster
from kit.cluster import Cluster
from kit.durable import Durable
from kit.pressure import MIB
from kit.wire import command

MODES = ("memory", "wal", "replicated", "sharded", "cache")
WAL = {"persistence__sync": "never", "persistence__segment_size": "16MiB"}
NOISE = random.Random(1).randbytes(17 * MIB)


class Containers:
    """Containers has the nodes of one of MODES."""

    def __init__(self, scene, mode, mib, n=3, **options):
        self.scene, self.mode, self.prefixes, self.n_containers = scene, mode, {}, 0
        self.cluster = self.durable = None
        if mode == "cache":
            self.cluster = cache_cluster(scene, n, **options)
        elif mode in ("replicated", "sharded"):
            self.cluster = Cluster(scene, n, **WAL, cluster__groups=4 if mode == "sharded" else 1, **options)
        else:
            self.durable = Durable(scene, **WAL, **options)
            if mode == "memory":
                self.durable.options = options
        for i in range(n if self.cluster else 1):
            self.start(i, mib)
        self.ready()
        if self.cluster:
            balanced(self.cluster) if mode == "cache" else self.cluster.calm()

    @property
    def nodes(self):
        return self.cluster.nodes if self.cluster else [self.durable.node]

    def start(self, i, mib, **more):
        """Starts node i in a new container, and does not wait for it."""
        self.n_containers += 1
        prefix = self.prefixes[i] = cgroup.with_memory(self.scene, mib * MIB, f"container-{self.n_containers}")
        return self.cluster.start(i, prefix=prefix, **more) if self.cluster else self.durable.start(
            False, prefix=prefix, **more)

    def kill(self, i):
        self.cluster.kill(i) if self.cluster else self.durable.kill()

    def ready(self):
        self.cluster.ready(180) if self.cluster else self.durable.serving(120)

    def by_role(self):
        """Returns the numbers of the nodes, beginning with the leader of the first group."""
        leader = self.cluster.status(0)["leaders"][0] if self.cluster else None
        return sorted(range(len(self.nodes)), key=lambda i: leader is not None and self.cluster.name(i) != leader)

    def fill(self):
        """Writes until every node evicts. Returns the nodes, beginning with a follower if the mode has one."""
        fill_up(self.nodes[0], 3 if self.mode == "cache" else 1)
        return [self.nodes[i] for i in reversed(self.by_role())]


def fill_up(node, n_nodes=1):
    write(node, "filler", 10_000, node.info()["maxmemory"] * n_nodes * 17 // 16)
    return node


def full_node(scene, mib, **options):
    """Starts and fills a node that limits itself to this much memory, which needs no privileges."""
    if where.sanitized():
        pytest.skip("a sanitizer has its own allocator")
    return fill_up(scene.node(server__process_memory_max=f"{mib}MiB", **options))


def write(node, prefix, value_bytes, total_bytes, *options, touches=False, pipeline_bytes=2 * MIB):
    """Pipelines writes of values that cannot be compressed, and asserts that none is refused.

    With `touches`, scattered keys survive eviction, which fragments the memory.
    """
    n, rng = min(max(1, pipeline_bytes // value_bytes), 5000), random.Random(1)
    with node.wire(limit_s=120) as wire:
        for first in range(0, total_bytes // value_bytes, n):
            wire.send(b"".join(command("SET", f"{prefix}{i}", value_of(i, value_bytes),
                                       *options) for i in range(first, first + n)))
            refused = [reply for reply in (wire.reply() for _ in range(n)) if reply != "OK"]
            assert not refused, f"{len(refused)} writes of {value_bytes} bytes were refused: {refused[0]}"
            if touches:
                assert isinstance(wire.ask("TOUCH", *(f"{prefix}{rng.randrange(first + n)}" for _ in range(n))), int)


def value_of(i, n_bytes):
    """Consecutive values are further apart than the window of LZ4, so the WAL cannot compress them either."""
    at = i * 104_729 % (len(NOISE) - n_bytes)
    return NOISE[at:at + n_bytes]
