"""This module runs one test on several kinds of node: in-memory, persistent or clustered."""
from kit.cluster import Cluster
from kit.durable import Durable


def volatile(scene, **options):
    return scene.node(**options)


def durable(scene, **options):
    return Durable(scene, **options).start()


def durable_in_groups(scene, **options):
    return durable(scene, cluster__groups=16, **options)


def clustered(scene, **options):
    """Starts three nodes and returns the leader, because the leader enforces the limits."""
    # The long timeouts prevent a busy machine from causing an election or a refused command.
    options = {"cluster__election_timeout": "2s", "cluster__wait": "15s", **options}
    cluster = Cluster(scene, **options).start_all().calm()
    leader = cluster.status(0)["leaders"][0]
    return next(node for i, node in enumerate(cluster.nodes) if cluster.name(i) == leader)


def on(*kinds, mark=lambda test: test):
    """Returns a decorator that turns check(scene, start) into one test per kind, named test_CHECK_KIND."""
    def define(check):
        for kind in kinds:
            def test(scene, kind=kind):
                check(scene, lambda **options: kind(scene, **options))
            name = f"test_{check.__name__}_{kind.__name__}"
            # Worker processes find the test by these names.
            test.__module__, test.__qualname__ = check.__module__, name
            check.__globals__[name] = mark(test)
    return define
