"""This suite tests that the console's overview shows the whole cluster, and admits what it does not know."""
import pytest

from kit.cache_cluster import cache_cluster, while_stable
from kit.cluster import Cluster
from kit.console import Console, run
from kit.durable import ask_all
from kit.loomctl import ctl
from kit.preload import Clock
from kit.until import until

pytestmark = [pytest.mark.elections, pytest.mark.needs_wal, pytest.mark.timeout(120)]

N = 600
FAST = {"console__history": "144s"}  # A point is added every 200 ms.
QUEUE = {"storage__max_memory": "32MiB", "database_DOT_1__max_memory": "1MiB", "database_DOT_1__policy": "none"}


def overview_when(console, condition, what, **parameters):
    """Returns the first overview that meets the condition. A busy node may answer too late for a moment."""
    last = None

    def is_met():
        nonlocal last
        last = console.get("overview", **parameters)
        return condition(last)

    until(is_met, lambda: f"{what}: {({**last, 'history': None})}", 60)
    return last


def whole(console):
    return overview_when(console, lambda overview: not overview["partial"], "all nodes to answer")


def states(overview):
    return {node["name"]: node.get("reason", "up") for node in overview["nodes"]}


def check_totals(cluster, n_copies):
    """Every node sends a third of the commands, so most of them are forwarded."""
    console = Console(cluster.nodes[0])
    run(cluster.nodes[0], ("FLUSHALL",))
    wires = [node.wire() for node in cluster.nodes]
    before = whole(console)["now"]
    for i, wire in enumerate(wires):
        ask_all(wire, [words for k in range(i, N, 3) for words in (
            ("SET", k, "v"), ("GET", k), ("GET", f"no:{k}"), ("LPUSH", k, "v"), ("SET", f"brief:{k}", 1, "PX", 1))])
    overview = overview_when(console, lambda one: not one["partial"] and one["history"]["keys"][-1:] == [N] and sum(
        node["now"]["keys"] for node in one["nodes"]) == n_copies * N, "every key to count once")
    now = overview["now"]
    grown = {name: now[name] - before[name] for name in ("hits", "misses", "errors", "expirations")}
    assert grown == dict.fromkeys(grown, N) and now["keys"] == N
    assert 5 * N <= now["requests"] - before["requests"] < 7 * N
    assert now["memory_bytes"] == sum(node["now"]["memory_bytes"] for node in overview["nodes"])
    assert any(overview["history"]["errors"]) and any(overview["history"]["cpu"])
    return overview


@pytest.mark.parametrize("groups, replicas", [(1, 3), pytest.param(4, 2, marks=pytest.mark.slow)])
def test_totals_count_nothing_twice(scene, groups, replicas):
    cluster = Cluster(scene, cluster__groups=groups, cluster__replicas=replicas, **FAST)
    for i in range(3):
        cluster.start(i, storage__partitions=16 if i == 1 else 32)
    history = check_totals(cluster.ready().calm(60), replicas)["history"]
    assert all(any(history[name]) for name in ("disk_written_bytes", "disk_bytes", "fsync_p99_us"))
    assert history["replication_lag"][-1] is not None
    console = Console(cluster.nodes[0])

    def counts_replicas_only_per_node():
        """Each node takes its samples at other moments, so a follower's expirations can appear later."""
        total, *of_nodes = (sum(filter(None, console.get("overview", node=name)["history"]["expirations"]))
                            for name in ("", "node-1", "node-2", "node-3"))
        return 0 < total < .99 * sum(of_nodes)
    until(counts_replicas_only_per_node, "a total without the replicas' expirations", 20)


@pytest.mark.slow
def test_totals_in_cache_mode(scene):
    cluster = cache_cluster(scene, **FAST).start_all()
    overview = while_stable(cluster, lambda: check_totals(cluster, 1))
    assert set(overview["history"]["disk_bytes"] + overview["history"]["replication_lag"]) == {None}
    assert not any(node["persistent"] for node in overview["nodes"])


@pytest.mark.slow
def test_nodes_that_do_not_answer(scene):
    cluster = Cluster(scene, **FAST).start_all().calm()
    console = Console(cluster.nodes[0])
    run(cluster.nodes[0], *(("SET", i, "v") for i in range(N)))
    own = overview_when(console, lambda one: one["history"]["keys"][-1:] == [N], "a follower's keys", node="node-3")
    assert own["now"] == own["nodes"][2]["now"] and set(own["history"]["nodes"]) == {1}
    assert console.error("GET", "overview", node="node-4") == "not_found"

    cluster.pause(2)
    overview_when(console, lambda one: one["partial"] and states(one)["node-3"] != "up", "node-3 to be silent")
    cluster.kill(2)
    run(cluster.nodes[0], ("SET", 0, "again"))
    overview = overview_when(console, lambda one: states(one)["node-3"] == "unreachable"
                             and one["history"]["replication_lag"][-1] and one["history"]["nodes"][-1] == 2, "a lag")
    assert overview["partial"] and overview["history"]["partial"][-1] and overview["now"]["keys"] == N
    assert overview["nodes"][2] == {"name": "node-3", "answered": False, "reason": "unreachable"}
    silent = console.get("overview", node="node-3")
    assert (silent["now"], silent["history"]["time_ms"], silent["partial"]) == (None, [], True)

    cluster.kill(1)
    alone = overview_when(console, lambda one: one["history"]["replication_lag"][-1] is None
                          and states(one)["node-2"] == "unreachable", "the node to be without a leader")
    assert alone["partial"] and alone["now"]["keys"] == N
    assert "error" in console.call_once("POST", "delete", key="0")

    cluster.start(1, plugins__disable="console", console__history=None)
    overview_when(console, lambda one: states(one)["node-2"] == "unsupported", "a node without the plugin")


def test_database_limits_and_the_last_backup(scene):
    """The clock of the node that serves the console is an hour behind the others."""
    cluster = Cluster(scene, **QUEUE, **FAST)
    for i in range(3):
        cluster.start(i, env=Clock(scene, -3600).env if i == 0 else None)
    console = Console(cluster.ready().calm().nodes[0])
    overview_when(console, lambda one: one["history"]["nodes"][-3:] == [3] * 3, "points of all nodes")
    assert whole(console)["last_backup"] is None
    with cluster.nodes[1].wire() as wire:
        replies = ask_all(wire, [("SELECT", 1), *(("SET", i, "v" * 4000) for i in range(300))])
    ctl(cluster.nodes[2], "backup", scene.directory / "backup")
    overview = whole(console)
    shared, queue = overview["databases"]
    assert (shared["db"], shared["max_bytes"], shared["evicts"]) == (None, 31 << 20, True)
    assert (queue["db"], queue["max_bytes"], queue["policy"], queue["evicts"]) == (1, 1 << 20, "none", False)
    assert .99 * 2 ** 20 < queue["used_bytes"] <= 2 ** 20
    assert queue["rejected_writes"] == sum(str(reply).startswith("OOM") for reply in replies) > 0
    assert 0 <= overview["time_ms"] - overview["last_backup"]["time_ms"] < 120_000
