"""These helpers change the settings of a cluster by files and by commands."""
import signal

from kit.cache_cluster import partitions_for_tsan
from kit.loomctl import rows
from kit.modes import cache_mode, replicated, replicated_in_groups
from kit.until import until

POLICY = "eviction.policy"
lockable_cache = cache_mode.variant(**partitions_for_tsan())  # A change of the settings locks all partitions.
CLUSTERS = replicated, replicated_in_groups, lockable_cache


class Files:
    """Files gives each node of a cluster a configuration file."""

    def __init__(self, cluster, *texts):
        self.cluster = cluster
        for i, text in enumerate(texts):
            self.path(i).write_text(text)

    def path(self, i):
        return self.cluster.directory / f"{self.cluster.name(i)}.ini"

    def start(self, i, **more):
        return self.cluster.start(i, self.path(i), **more)

    def start_all(self):
        for i in range(len(self.cluster.nodes)):
            self.start(i)
        self.cluster.ready()
        return self

    def restart(self, i, text=None):
        self.cluster.stop(i)
        if text is not None:
            self.path(i).write_text(text)
        self.start(i)
        self.cluster.ready()

    def reload(self, i, text):
        reload(self.cluster.nodes[i], self.path(i), text)


def reload(node, path, text):
    path.write_text(text)
    node.process.send_signal(signal.SIGHUP)
    until(lambda: "'a reload'" not in str(ask(node, "LOOM.CONFIG", "LOCAL")), "the reload")


def policy(name):
    return f"[eviction]\npolicy = {name}\n"


def ask(node, *words):
    with node.wire(limit_s=40) as wire:
        return wire.ask(*words)


def values(cluster, name):
    return {ask(node, "CONFIG", "GET", name)[1].decode() for node in cluster.nodes if node is not None}


def await_value(cluster, name, value):
    until(lambda: values(cluster, name) == {value}, f"{name} to be {value} everywhere", 30)


def settle(cluster):
    """Changes another setting, and resets it. An edit that all members have read would come first."""
    for node in filter(None, cluster.nodes):
        for words in ("SET", "lua-time-limit", 4999), ("RESET", "lua-time-limit"):
            until(lambda node=node, words=words: ask(node, "CONFIG", *words) == "OK", "a change", 30)


def setting(node, name):
    return next(row for row in rows(node, "config", "--all") if row["key"] == name)


def doctor(node):
    return str(ask(node, "LOOM.DOCTOR"))
