"""This suite tests that the settings of a source change on a running node and in a running cluster."""
import signal
import threading

import pytest

from kit.cache_cluster import pipeline
from kit.cluster import Cluster, lead
from kit.durable import Durable
from kit.settings import ask, lockable_cache, reload
from kit.settle import settle
from kit.source_table import Table, total
from kit.until import until
from kit.wire import Closed, Refused

pytestmark = [pytest.mark.slow, pytest.mark.timeout(240)]
REFUSAL = "TRYAGAIN this node cannot serve the keys of [source.t]"


def shown(node, key):
    reply = ask(node, "CONFIG", "GET", f"source.t.{key}")
    return reply[1].decode() if reply else None


def await_value(cluster, key, value):
    until(lambda: all(shown(node, key) in (value, None) for node in cluster.nodes), f"{key} to be {value}", 60)


def restart(cluster, i, **options):
    cluster.stop(i)
    cluster.start(i, **options)
    return cluster.ready().nodes[i]


class Load(threading.Thread):
    """Load writes new keys through all nodes, and asks the same node for a setting before and after each batch.

    A key's value is its name, so a row shows which key it has come from."""

    def __init__(self, scene, cluster, key, prefixes=("t:",)):
        super().__init__(daemon=True)
        self.cluster, self.key, self.prefixes = cluster, key, prefixes
        self.acknowledged, self.is_over = [], threading.Event()
        scene.cleanups.append(self.is_over.set)
        self.start()

    def values(self):
        """Returns the values of the running nodes that have the section."""
        found = set()
        for node in filter(None, list(self.cluster.nodes)):
            try:
                found.add(shown(node, self.key))
            except (Closed, OSError):
                pass
        return found - {None}

    def run(self):
        n = 0
        while not self.is_over.wait(.005):
            n += 1
            node = self.cluster.nodes[n % 3]
            names = [f"{prefix}{n}-{k}-{i}" for k, prefix in enumerate(self.prefixes) for i in range(5)]
            try:
                before = self.values()
                replies = pipeline(node, [("SET", name, name) for name in names]) if node else []
                values = before | self.values()
            except (Closed, OSError):
                continue
            self.acknowledged += [(name, values) for name, reply in zip(names, replies) if reply == "OK"]

    def keys(self, *values):
        """Returns the keys that were acknowledged while the setting was certain to have one of these values."""
        return [name for name, seen in list(self.acknowledged) if seen and seen <= set(values)]

    def go_on(self, *values):
        enough = len(self.keys(*values)) + 50
        until(lambda: len(self.keys(*values)) >= enough, f"writes with {values}", 60)

    def finish(self):
        self.is_over.set()
        self.join()
        settle(*self.cluster.nodes)


def missing(table, prefix, keys):
    rows = table.rows()
    return [name for name in keys if name.startswith(prefix) and rows.get(name[len(prefix):]) != name]


def three_nodes(scene, table, groups=1, **settings):
    cluster = Cluster(scene, persistence__sync="never", cluster__groups=groups)
    for i in range(3):
        cluster.start(i, **(table.section(**settings) if settings else {}))
    return cluster.ready()


@pytest.mark.elections("1s")
def test_a_rolling_restart_adds_a_source(scene):
    table = Table(scene, old="row")
    cluster = three_nodes(scene, table)
    load = Load(scene, cluster, "prefix")
    for i in range(2):
        node = restart(cluster, i, **table.section(write="behind"))
        lead(cluster, i)
        load.go_on("")
        assert ask(node, "GET", "t:old") is None
        assert "has not adopted this node's [source.t]" in ask(node, "SET", "t:new", 1)
    until(lambda: "node-3 has read other values" in str(ask(node, "LOOM.DOCTOR")), "the change to wait", 30)
    assert table.rows() == {"old": "row"}
    restart(cluster, 2, **table.section(write="behind"))
    load.go_on("t:")
    load.finish()
    assert not missing(table, "t:", load.keys("t:"))
    assert [ask(node, "GET", "t:old") for node in cluster.nodes] == [b"row"] * 3


@pytest.mark.elections("1s")
@pytest.mark.parametrize("groups", [1, 4])
def test_a_rolling_restart_changes_the_prefix(scene, groups):
    table = Table(scene)
    cluster = three_nodes(scene, table, groups, write="behind")
    load = Load(scene, cluster, "prefix", ("t:", "other:"))
    for i, prefix in enumerate(("t:", "t:", "other:")):
        restart(cluster, i, **table.section(write="behind", prefix="other:"))
        load.go_on(prefix)
    load.finish()
    assert not missing(table, "t:", load.keys("t:")) and not missing(table, "other:", load.keys("other:"))
    rows = table.rows()
    assert not [name for name, value in rows.items() if value not in ("t:" + name, "other:" + name)]
    assert not [name for name in load.keys("other:") if name.startswith("t:") and name[2:] in rows]


@pytest.mark.elections("1s")
def test_rolling_restarts_change_the_write_mode(scene):
    table = Table(scene)
    cluster = three_nodes(scene, table, write="none")
    load = Load(scene, cluster, "write")
    for old, new in (("none", "behind"), ("behind", "through"), ("through", "none")):
        for i in range(3):
            restart(cluster, i, **table.section(write=new))
            load.go_on(new if i == 2 else old)
            assert not missing(table, "t:", load.keys("through"))
    load.finish()
    assert not missing(table, "t:", load.keys("behind", "through"))
    assert len(missing(table, "t:", load.keys("none"))) == len(load.keys("none"))


@pytest.mark.elections("1s")
def test_a_rolling_restart_removes_a_source(scene):
    table = Table(scene, old="row")
    cluster = three_nodes(scene, table, write="behind")
    load = Load(scene, cluster, "prefix")
    node = restart(cluster, 0)
    load.go_on("t:")
    assert ask(node, "GET", "t:old").startswith(REFUSAL) and ask(node, "SET", "t:new", 1).startswith(REFUSAL)
    assert pipeline(node, [("MULTI",), ("SET", "t:new", 1), ("EXEC",)])[-1].startswith("EXECABORT")
    assert ask(node, "SET", "plain", 1) == "OK" and node.metrics()["loomcache_source_sections_differ"] == 1
    until(lambda: "refuses the keys of a source" in str(ask(node, "LOOM.DOCTOR")), "the doctor's finding")
    table.stop()
    load.go_on("t:")
    until(lambda: total(cluster.nodes[1:], "source_t_backlog_age_ms") > 100, "the backlog to stop")
    restart(cluster, 1)
    until(lambda: "has pending writes" in ask(cluster.nodes[2], "CONFIG", "SET", "source.t.write", "none"), "a refusal")
    table.start()
    load.go_on("t:")
    restart(cluster, 2)
    assert until(lambda: ask(node, "SET", "t:new", 1) == "OK", "the key to be an ordinary one")
    load.finish()
    assert not missing(table, "t:", load.keys("t:")) and "new" not in table.rows()
    assert [ask(node, "GET", "t:never") for node in cluster.nodes] == [None] * 3


@pytest.mark.elections("1s")
def test_an_owner_without_the_section_refuses_forwarded_commands(scene):
    table = Table(scene, **{str(i): "row" for i in range(200)})
    cluster = Cluster(scene, persistence__sync="never", cluster__groups=8, cluster__replicas=1)
    for i in range(3):
        cluster.start(i, **table.section(write="behind"))
    until(lambda: ask(cluster.ready().calm().nodes[0], "CONFIG", "SET", "source.t.ttl", "1h") == "OK", "the change")
    restart(cluster, 2)
    replies = pipeline(cluster.nodes[0], [("GET", f"t:{i}") for i in range(200)])
    assert None not in replies and any(isinstance(r, Refused) and r.startswith(REFUSAL) for r in replies)
    restart(cluster, 2, **table.section(write="behind"))
    assert pipeline(cluster.nodes[0], [("GET", f"t:{i}") for i in range(200)]) == [b"row"] * 200


def test_config_set_changes_a_source_in_cache_mode(scene):
    table = Table(scene, a="row")
    cluster = lockable_cache.cluster(scene, **table.section()).start_all()
    assert ask(cluster.nodes[0], "CONFIG", "SET", "source.t.prefix", "u:", "source.t.ttl", "1h") == "OK"
    assert [ask(node, "GET", key) for node in cluster.nodes for key in ("t:a", "u:a")] == [None, b"row"] * 3
    assert ask(cluster.nodes[1], "TTL", "u:a") > 3000
    assert "must survive a restart" in ask(cluster.nodes[1], "CONFIG", "SET", "source.t.write", "behind")


def test_pending_writes_keep_their_rows(scene):
    table = Table(scene, gone="row")
    setup = Durable(scene, **table.section(write="behind", delete_rows="true"))
    table.stop()
    node = setup.start()
    assert pipeline(node, [("SET", "t:x:1", "first"), ("DEL", "t:gone")]) == ["OK", 0]
    until(lambda: total([node], "source_t_backlog_age_ms") > 1000, "the backlog to stall")
    assert "has pending writes" in ask(node, "CONFIG", "SET", "source.t.prefix", "u:")
    node.kill()
    changed = {"source_DOT_t__prefix": "t:x:", "source_DOT_t__write": "none", "source_DOT_t__delete_rows": "false"}
    node = setup.start(**changed, source_DOT_t__timeout="100ms")
    assert "the writes with the former prefix" in ask(node, "GET", "t:x:x:1")
    node.kill()
    node = setup.start(**changed)  # The short timeout ends that wait, but a real query may take longer.
    table.start()
    settle(node)
    assert table.rows() == {"x:1": "first"} and ask(node, "GET", "t:x:x:1") == b"first"


def test_a_single_node_follows_config_set_and_its_file(scene):
    table = Table(scene, a="row")
    options = "".join(f"{key.split('__')[1]} = {value}\n" for key, value in table.section(delete="").items())
    head = "[server]\npersistence_enabled = true\n[storage]\nmax_memory = 64MiB\n"
    file = scene.file("node.ini", head + "[source.t]\n" + options)
    node = scene.node(file, persistence__dir=scene.directory / "data")
    assert ask(node, "CONFIG", "GET", "database.15.max_memory")[1] == b"2MiB"
    assert ask(node, "CONFIG", "SET", "source.t.write", "through") == "OK"
    assert ask(node, "SET", "t:b", "new") == "OK" and table.rows()["b"] == "new"
    until(lambda: ask(node, "CONFIG", "GET", "database.15.max_memory")[1] == b"8MiB", "the limit to rise")
    for key, value, why in (("delete_rows", "true", "cannot delete"), ("threads", 3, "restart the node"),
                            ("database", 15, "holds the state"), ("refresh_after", "1d", "less than ttl")):
        assert why in ask(node, "CONFIG", "SET", f"source.t.{key}", value)
    assert ask(node, "CONFIG", "REWRITE") == "OK" and "write = through" in file.read_text()

    def edit(text, key, value):
        file.write_text(text)
        node.process.send_signal(signal.SIGHUP)
        until(lambda: shown(node, key) == value, "the reload")
    edit(file.read_text().replace("prefix = t:", "prefix = u:\ndatabase = 1"), "prefix", "u:")
    assert pipeline(node, [("GET", "u:a"), ("SELECT", 1), ("GET", "t:a"), ("GET", "u:a")]) == [None, "OK", None, b"row"]
    edit(head, "prefix", "")
    assert pipeline(node, [("SELECT", 1), ("GET", "u:b"), ("SET", "u:c", 1)]) == ["OK", None, "OK"]
    assert "c" not in table.rows()


@pytest.mark.needs_wal
def test_one_reload_raises_the_memory_limit_and_uses_it_for_a_backlog(scene):
    def text(limit, write):
        return f"[storage]\nmax_memory = {limit}\n[source.t]\nbacklog_max = 32MiB\nwrite = {write}\n"
    file = scene.file("node.ini", text("32MiB", "none"))
    node = scene.node(file, server__persistence_enabled="true", persistence__dir=scene.directory / "data",
                      **Table(scene).section(write=None))
    reload(node, file, text("256MiB", "behind"))
    assert "cannot be applied" not in node.log() and shown(node, "write") == "behind"
