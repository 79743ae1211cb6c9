"""This suite checks every cell of the table of features in docs/guides/modes.md on a running deployment."""
import re
import socket
import subprocess

import pytest

from kit import memcached, where
from kit.cache_cluster import partitions_for_tsan
from kit.durable import Durable, ask_all
from kit.modes import cache_mode, in_memory, replicated, replicated_in_groups, with_a_wal
from kit.row_service import RowService
from kit.wire import Refused

pytestmark = [pytest.mark.slow, pytest.mark.needs_wal, pytest.mark.elections("4s")]

KEYS = [f"key{i}" for i in range(64)]
UNSHARDED_DB = 3
MODES = {"In memory": in_memory, "With a WAL": with_a_wal, "Replicated": replicated, "Sharded": replicated_in_groups,
         "Cache mode": cache_mode.variant(**partitions_for_tsan())}


class Deployment:
    """A Deployment runs one mode, with all the features that the page promises in every mode."""

    def __init__(self, scene, mode):
        self.scene, self.db, self.service = scene, 0, RowService(scene, row="value")
        options = {"storage__backend": "file", "storage__max_memory": "32MiB", "storage__max_stored": "256MiB",
                   "database_DOT_2__max_memory": "4MiB", f"database_DOT_{UNSHARDED_DB}__sharded": "false",
                   **self.service.section()}
        self.cluster = mode.cluster(scene, **options) if mode.n_nodes > 1 else None
        self.alone = Durable(scene, **mode.settings(**options))
        self.start()

    def start(self):
        def own(i):
            return {"storage_DOT_file__dir": self.scene.directory / f"values-{i}", **memcached.section()}
        if self.cluster is None:
            self.node = self.alone.start(**own(0))
            return
        self.node, _, _ = (self.cluster.start(i, **own(i)) for i in range(3))
        self.cluster.ready().calm(60)

    def ask(self, *commands):
        with self.node.wire() as wire:
            return ask_all(wire, [("SELECT", self.db), *commands])[1:]

    def runs(self, *commands):
        return not any(isinstance(reply, Refused) for reply in self.ask(*commands))

    def accepts(self, setting):
        return subprocess.run([*self.node.process.args, "--set", setting, "--check-config", "/dev/null"],
                              capture_output=True, check=False).returncode == 0

    def saves(self, verb):
        return subprocess.run([where.build() / "loomctl", "-p", str(self.node.port), verb, self.scene.directory / verb],
                              capture_output=True, check=False).returncode == 0

    def keeps_keys_through(self, fault):
        assert self.runs(*(("SET", key, 1) for key in KEYS))
        fault()
        return self.ask(("EXISTS", *KEYS)) == [len(KEYS)]


def serves_memcached(d):
    with socket.create_connection(("127.0.0.1", d.node.memcached_port), 60) as client:
        client.sendall(b"set item 0 0 1\r\nv\r\n")
        return client.recv(100) == b"STORED\r\n"


def uses_tier_and_database_limit(d):
    """Writes more than the memory holds to a database without a limit, and to one with a limit."""
    writes, count = [("SETRANGE", f"large{i}", 100_000, "x") for i in range(400)], ("DBSIZE",)
    assert d.runs(("SELECT", 4), *writes, ("SELECT", 2), *writes)
    return d.ask(("SELECT", 4), count)[1] == len(writes) and d.ask(("SELECT", 2), count)[1] < len(writes) / 2


def accepts_writes_to_a_source(d):
    through, behind = (d.accepts(f"source.t.write={how}") for how in ("through", "behind"))
    assert through == behind
    return through


def survives_the_loss_of_a_node(d):
    return d.cluster is not None and d.keeps_keys_through(lambda: d.cluster.kill(2))


def survives_a_crash(d):
    def crash():
        for node in filter(None, d.cluster.nodes if d.cluster else [d.node]):
            node.kill()
        d.start()
    return d.keeps_keys_through(crash)


PROBES = {
    "Data types, scripts, pub/sub and ACL users": lambda d: d.runs(
        ("ZADD", "z", 1, "m"), ("XADD", "x", "*", "f", "v"), ("JSON.SET", "j", "$", "{}"), ("BF.ADD", "b", "m"),
        ("EVAL", "return redis.call('INCR', KEYS[1])", 1, "n"), ("PUBLISH", "c", "m"), ("ACL", "SETUSER", "app")),
    "memcached clients": serves_memcached,
    "Tiered storage and limits per database": uses_tier_and_database_limit,
    "Read-through": lambda d: d.ask(("GET", "t:row")) == [b"value"],
    "Write-through and write-behind": accepts_writes_to_a_source,
    "The eviction policy `none`": lambda d: d.accepts("eviction.policy=none"),
    "Atomic commands with unrelated keys": lambda d: d.runs(("EVAL", "return 1", len(KEYS), *KEYS), ("SUNION", *KEYS)),
    "`SCAN` and `KEYS` in a script": lambda d: d.runs(("EVAL", "redis.call('SCAN', 0) redis.call('KEYS', 'a')", 0)),
    "`SWAPDB`": lambda d: d.runs(("SWAPDB", 5, 6)),
    "Safe retries": lambda d: d.runs(("LOOM.ONCE", "token", "INCR", "n")),
    "Backups": lambda d: d.saves("backup"),
    "Export to an RDB file": lambda d: d.runs(("DEL", "j", "b")) and d.saves("export"),
    "Keys survive the loss of one node": survives_the_loss_of_a_node,
    "Keys survive a crash of all nodes": survives_a_crash,
}


def promised(mode):
    """Returns the column of the table for one mode, by the text of each feature."""
    section = (where.SOURCE / "docs/guides/modes.md").read_text().partition("## Features")[2]
    lines = re.findall(r"^\| (.*) \|$", re.sub(r"\[(.*?)\]\(.*?\)", r"\1", section), re.M)
    head, *rows = (line.split(" | ") for line in lines)
    return {row[0]: row[head.index(mode)] for row in rows}


@pytest.mark.parametrize("mode", MODES, ids=lambda mode: mode.lower().replace(" ", "_"))
def test_the_table_is_true(scene, mode):
    deployment, found = Deployment(scene, MODES[mode]), {}
    for feature, cell in promised(mode).items():
        found[feature] = "Yes" if PROBES[feature](deployment) else "No"
        if cell.endswith("*"):
            deployment.db = UNSHARDED_DB
            found[feature] += "*" * PROBES[feature](deployment)
            deployment.db = 0
    assert found == promised(mode)
