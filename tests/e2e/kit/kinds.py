"""This module runs one test on several kinds of node: in-memory, persistent or clustered."""
import pytest

from kit.cluster import Cluster
from kit.durable import Durable

SHARDED = {"persistence__sync": "never", "server__threads": 1}


def in_memory(scene, **options):
    return scene.node(**options)


def durable(scene, **options):
    return Durable(scene, **options).start()


def durable_in_groups(scene, **options):
    return durable(scene, cluster__groups=16, **options)


def clustered(scene, **options):
    """Starts three nodes and returns the leader, because the leader enforces the limits."""
    cluster = Cluster(scene, **options).start_all().calm()
    leader = cluster.status(0)["leaders"][0]
    return next(node for i, node in enumerate(cluster.nodes) if cluster.name(i) == leader)


def on(*kinds, slow=(), long=()):
    """Returns a decorator that runs a test once for each kind, which the fixture `start` starts.

    The kinds in `slow` and `long` run in those stages.
    """
    cases = [pytest.param(kind, id=kind.__name__, marks=marks)
             for some, marks in ((kinds, ()), (slow, pytest.mark.slow), (long, pytest.mark.long)) for kind in some]
    return pytest.mark.parametrize("start", cases, indirect=True)
