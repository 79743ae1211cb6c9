"""This module starts clusters in cache mode, and repeats the steps of a test if a stalled machine moves a group."""
from kit import where
from kit.cluster import Cluster
from kit.durable import NO_WAL
from kit.until import until
from kit.wire import command

CACHE_MODE = {"cluster__mode": "cache", "cluster__enabled": None, **NO_WAL}


def partitions_for_tsan():
    """Returns the options of a test that locks all partitions. ThreadSanitizer's deadlock detector follows at most 64
    locks of a thread, so that build needs fewer partitions than the default of 64."""
    return {"storage__partitions": 32} if "thread" in where.sanitized() else {}


def cache_cluster(scene, n=3, **options):
    return Cluster(scene, n, **{**CACHE_MODE, **options})


def balanced(cluster):
    """Waits until all running nodes agree that each of them owns an equal share, and returns the owners."""
    running = [i for i, node in enumerate(cluster.nodes) if node is not None]

    def owners():
        views = [cluster.status(i)["leaders"] for i in running]
        shares = [views[0].count(cluster.name(i)) for i in running]
        return all(view == views[0] for view in views) and max(shares) - min(shares) <= 1 \
            and sum(shares) == cluster.options.get("storage__partitions", 64) and views[0]
    cluster.ready()
    until(owners, "the groups to be spread evenly", 60)
    return cluster.status(running[0])["leaders"]


def pipeline(node, commands):
    with node.wire(limit_s=60) as wire:
        wire.send(b"".join(command(*words) for words in commands))
        return [wire.reply() for _ in commands]


def generations(cluster):
    return [(cluster.status(i)["leaders"], cluster.status(i)["terms"]) for i in range(3)]


def while_stable(cluster, steps):
    """Runs the steps. A failure counts only if no group has changed its owner meanwhile."""
    for _ in range(5):
        balanced(cluster)
        before = generations(cluster)
        try:
            return steps()
        except AssertionError:
            if generations(cluster) == before:
                raise
    raise AssertionError("the groups kept changing their owners")
