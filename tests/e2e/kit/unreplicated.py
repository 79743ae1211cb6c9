"""This module starts sharded clusters in which each Raft group has one replica."""
from kit.durable import NO_SYNC
from kit.modes import sharded

LIBRARY = "#!lua name=kept\nredis.register_function('fetch', function(keys) return redis.call('GET', keys[1]) end)"


def running_sharded(scene, n=None, **options):
    return sharded.cluster(scene, n, **NO_SYNC, **options).start_all().calm(60)


def holder(cluster, group):
    return int(cluster.status(0)["leaders"][group].removeprefix("node-")) - 1
