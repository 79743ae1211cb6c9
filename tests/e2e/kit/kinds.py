"""kinds.py - the kinds of node, as a parameter of one test."""
from kit.cluster import Cluster
from kit.durable import Durable


def volatile(scene, **options):
    return scene.node(**options)


def durable(scene, **options):
    return Durable(scene, **options).start()


def durable_in_groups(scene, **options):
    return durable(scene, cluster__groups=16, **options)


def clustered(scene, **options):
    """The leader of three: it is the one that enforces the limits."""
    # A busy machine must neither depose it nor have a command refused.
    options = {"cluster__election_timeout": "2s", "cluster__wait": "15s", **options}
    cluster = Cluster(scene, **options).start_all().calm()
    leader = cluster.status(0)["leaders"][0]
    return next(node for i, node in enumerate(cluster.nodes) if cluster.name(i) == leader)


def on(*kinds, mark=lambda test: test):
    """check(scene, start) becomes the tests test_CHECK_KIND of its suite."""
    def define(check):
        for kind in kinds:
            def test(scene, kind=kind):
                check(scene, lambda **options: kind(scene, **options))
            name = f"test_{check.__name__}_{kind.__name__}"
            test.__module__, test.__qualname__ = check.__module__, name  # how a worker process finds it
            check.__globals__[name] = mark(test)
    return define
