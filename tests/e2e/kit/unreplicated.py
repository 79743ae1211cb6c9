"""This module starts sharded clusters in which each Raft group has one replica."""
from kit.cluster import Cluster

LIBRARY = "#!lua name=kept\nredis.register_function('fetch', function(keys) return redis.call('GET', keys[1]) end)"
NO_SYNC = {"persistence__sync": "never"}


def sharded(scene, n=3, **options):
    cluster = Cluster(scene, n, **{"cluster__groups": 8, "cluster__replicas": 1, **NO_SYNC, **options})
    return cluster.start_all().calm(60)


def holder(cluster, group):
    return int(cluster.status(0)["leaders"][group].removeprefix("node-")) - 1
