"""This module defines the five modes in which an application must behave alike, and runs one test in several of them.

    @in_every_mode(storage__max_memory="8MiB")
    def test_a_value_is_stored(start):
        assert start().wire().ask("SET", "key", "value") == "OK"
"""
import dataclasses

import pytest

from kit.cache_cluster import CACHE_MODE, balanced
from kit.cluster import Cluster
from kit.durable import NO_WAL, Durable


class Nodes(list):
    """Nodes lists the running nodes of a mode. `cluster` is their Cluster, or None for a single node."""
    cluster = None


@dataclasses.dataclass(frozen=True)
class Mode:
    """A Mode is a way to deploy LoomCache. The options of its methods are those of Scene.node(), and override its own.

    A mode without a WAL ignores the options in NO_WAL, so that one test can pass the same options to every mode.
    """
    name: str
    n_nodes: int = 1
    has_wal: bool = True
    is_leader_first: bool = False
    options: dict = dataclasses.field(default_factory=dict)

    def variant(self, name=None, n_nodes=None, **options):
        """Returns this mode with other settings. The name appears in the names of tests."""
        return dataclasses.replace(self, name=name or self.name, n_nodes=n_nodes or self.n_nodes,
                                   options={**self.options, **options})

    def settings(self, **options):
        return {**self.options, **options, **({} if self.has_wal else NO_WAL)}

    def cluster(self, scene, n=None, **options):
        """Returns the Cluster of a mode with several nodes, and does not start it."""
        assert self.n_nodes > 1, f"the mode {self.name} has no cluster"
        return Cluster(scene, n or self.n_nodes, **self.settings(**options))

    def start_all(self, scene, **options):
        """Starts the nodes, and waits until every Raft group has its final leader.

        The leader of the first group is the last of the Nodes, so that the first node has to forward commands.
        """
        if self.n_nodes == 1:
            settings = self.settings(**options)
            return Nodes([Durable(scene, **settings).start() if self.has_wal else scene.node(**settings)])
        cluster = self.cluster(scene, **options).start_all()
        leader = (cluster.calm(60).status(0)["leaders"] if self.has_wal else balanced(cluster))[0]
        order = sorted(range(self.n_nodes), key=lambda i: (cluster.name(i) == leader) != self.is_leader_first)
        nodes = Nodes(cluster.nodes[i] for i in order)
        nodes.cluster = cluster
        return nodes

    def start(self, scene, **options):
        """Starts the nodes, and returns the node for a single client."""
        return self.start_all(scene, **options)[0]


in_memory = Mode("in_memory", has_wal=False)
with_a_wal = Mode("with_a_wal")
replicated = Mode("replicated", 3)  # The client uses a follower.
sharded = Mode("sharded", 3, options={"cluster__groups": 8, "cluster__replicas": 1})  # No node has all keys.
cache_mode = Mode("cache_mode", 3, has_wal=False, options=CACHE_MODE)
MODES = in_memory, with_a_wal, replicated, sharded, cache_mode

# Several suites use these variants.
with_a_wal_in_groups = with_a_wal.variant("with_a_wal_in_groups", cluster__groups=16)
at_the_leader = Mode("at_the_leader", 3, is_leader_first=True)  # The leader enforces the limits.
replicated_in_groups = replicated.variant("replicated_in_groups", cluster__groups=4)  # Every node has all keys.
sharded_on_four = replicated.variant("sharded_on_four", 4, cluster__groups=8, cluster__expect=4)  # With three replicas.


def on(*modes, slow=(), long=(), **options):
    """Returns a decorator that runs a test once in each mode, with the options added.

    The test takes the Mode as `mode`, or uses the fixture `start` or `start_all`. The modes in `slow` and `long` run in
    those stages.
    """
    cases = [pytest.param(mode.variant(**options), id=mode.name, marks=marks)
             for some, marks in ((modes, ()), (slow, pytest.mark.slow), (long, pytest.mark.long)) for mode in some]
    return pytest.mark.parametrize("mode", cases)


def in_every_mode(**options):
    """Returns a decorator that runs a test in all five modes. The three clusters run in the stage `slow`."""
    return on(*MODES[:2], slow=MODES[2:], **options)
