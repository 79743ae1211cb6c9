"""This suite tests the Prometheus alerts and Grafana dashboards in deploy/.

The alerts must pass their tests, and every query must use metrics that a node exports. A real Prometheus scrapes a real
node on the loopback interface.
"""
import json
import re
import subprocess

import pytest
import yaml

from kit import programs
from kit.alerting import DEPLOY, RULES, Prometheus, at
from kit.cluster import Cluster
from kit.durable import Durable, ask_all
from kit.until import until

RULES_TEST = DEPLOY / "prometheus" / "rules.test.yml"
DASHBOARD = DEPLOY / "grafana" / "loomcache.json"

# Only a cluster exports these metrics. Remove an entry if a single node exports it too, or if no query uses it any
# more. The test below checks both.
NEEDS_A_CLUSTER = {
    "loomcache_check_divergences_total",
    "loomcache_circuit_breaker_state",
    "loomcache_cluster_nodes",
    "loomcache_cluster_quorum",
    "loomcache_forwards_total",
    "loomcache_peer_phi",
    "loomcache_raft_elections_total",
    "loomcache_raft_leader",
    "loomcache_raft_reads_total",
    "loomcache_raft_replication_lag",
    "loomcache_snapshot_transfers_total",
    "loomcache_uncertain_total",
}


def promtool(*words):
    done = subprocess.run([programs.required("promtool"), *words], capture_output=True, text=True, timeout=120,
                          check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def alerts():
    groups = yaml.safe_load(RULES.read_text())["groups"]
    return {rule["alert"]: rule["expr"] for group in groups for rule in group["rules"]}


def panels():
    """Returns {panel title: [query]} for the dashboard, with values substituted for its variables."""
    found = {}
    for panel in json.loads(DASHBOARD.read_text())["panels"]:
        for target in panel.get("targets", []):
            query = target["expr"].replace("$__rate_interval", "10s")
            for name in ("job", "instance"):
                query = query.replace(f"${name}", ".*")
            assert "$" not in query, query
            found.setdefault(panel["title"], []).append(query)
    return found


def names(query):
    return set(re.findall(r"\b(?:loomcache|process)_\w+", query))


@pytest.mark.slow
def test_alerts_are_sound():
    promtool("check", "rules", str(RULES))
    promtool("check", "config", str(DEPLOY / "prometheus.yml"))


@pytest.mark.slow
def test_alerts_fire_and_stay_silent():
    files = RULES_TEST, RULES_TEST.with_name("rules.daily.test.yml")
    promtool("test", "rules", *map(str, files))
    tested = "".join(file.read_text() for file in files)
    missing = [name for name in alerts() if name not in tested]
    assert not missing, f"no test in {RULES_TEST.name} for {missing}"


def test_dashboard_is_whole():
    dashboard = json.loads(DASHBOARD.read_text())
    ids = [panel["id"] for panel in dashboard["panels"]]
    assert len(ids) == len(set(ids)), "two panels have one id"
    taken = set()
    for panel in dashboard["panels"]:
        at = panel["gridPos"]
        cells = {(x, y) for x in range(at["x"], at["x"] + at["w"])
                 for y in range(at["y"], at["y"] + at["h"])}
        assert at["x"] + at["w"] <= 24 and not cells & taken, f"{panel['title']} lies on another"
        taken |= cells
        assert panel["type"] == "row" or panel["targets"], panel["title"]


def work(node):
    """Generates some activity for every panel of the dashboard."""
    with node.wire() as wire:
        ask_all(wire, [("SET", f"k{i}", "v" * 100, "EX", 1000) for i in range(300)])
        ask_all(wire, [("GET", f"k{i}") for i in range(400)])
        ask_all(wire, [("INCR", "k1"), ("NOSUCH",), ("GET",)])


@pytest.mark.slow
@pytest.mark.timeout(120)
def test_every_question_has_an_answer(scene):
    durable = Durable(scene, storage__max_items=200, storage__partitions=4, source_DOT_s__plugin="http",
                      source_DOT_s__prefix="s:", source_DOT_s__url="http://127.0.0.1:1/{id}")
    node = durable.start()
    prometheus = Prometheus(scene, at(node))
    with node.wire() as wire:
        wire.ask("SAVE")
    questions = panels()
    questions["alerts"] = list(alerts().values())

    def answered():
        work(node)
        return prometheus.query("count_over_time(loomcache_uptime_seconds[10s]) > 3 and "
                                "loomcache_snapshot_age_seconds")

    until(answered, "Prometheus to have scraped the node a few times", 40)
    known = set(prometheus.ask("label/__name__/values"))
    asked = {name for queries in questions.values() for query in queries for name in names(query)}

    there = NEEDS_A_CLUSTER & known
    assert not there, f"a single node shows these too, take them out of the list: {sorted(there)}"
    stale = NEEDS_A_CLUSTER - asked
    assert not stale, f"nobody asks for these, take them out of the list: {sorted(stale)}"
    unknown = asked - known - NEEDS_A_CLUSTER - {"loomcache_doctor_findings"}  # A healthy node has no finding.
    assert not unknown, f"no node shows {sorted(unknown)}"

    for title, queries in questions.items():
        for query in queries:
            result = prometheus.query(query)
            if title != "alerts" and not names(query) & NEEDS_A_CLUSTER and ">" not in query:
                assert result, f"the panel '{title}' is empty: {query}"
    rules = [rule for group in prometheus.ask("rules")["groups"] for rule in group["rules"]]
    assert len(rules) == len(alerts())
    ill = [rule["name"] for rule in rules if rule["health"] != "ok"]
    assert not ill, ill


@pytest.mark.slow
@pytest.mark.elections("2s")
@pytest.mark.timeout(180)
def test_a_cluster_answers_the_rest(scene):
    cluster = Cluster(scene, cluster__groups=16).start_all()
    prometheus = Prometheus(scene, *map(at, cluster.nodes))
    until(lambda: prometheus.query("count(loomcache_cluster_quorum == 1) == 3"),
          "three nodes to see every leader", 90)
    for node in cluster.nodes:
        work(node)
    unknown = NEEDS_A_CLUSTER - set(prometheus.ask("label/__name__/values"))
    assert not unknown, f"not even a cluster shows {sorted(unknown)}"
    until(lambda: prometheus.query("count_over_time(loomcache_cluster_quorum[10s]) > 3"),
          "Prometheus to have scraped the nodes a few times", 40)
    for title, queries in panels().items():
        for query in queries:
            if names(query) & NEEDS_A_CLUSTER:
                assert prometheus.query(query), f"the panel '{title}' is empty: {query}"
    assert prometheus.query("sum(loomcache_raft_leader)")[0]["value"][1] == "16"
    check_alerts(cluster, prometheus)


def check_alerts(cluster, prometheus):
    """Checks that no alert fires in a healthy cluster, and which alerts fire after losing a node and the majority."""
    asked = {name: expr for name, expr in alerts().items()
             if names(expr) & {*NEEDS_A_CLUSTER, "loomcache_doctor_findings"}}
    until(lambda: not any(map(prometheus.query, asked.values())), "the alerts to be silent", 30)

    def raised(name, check=None):
        until(lambda: [one for one in prometheus.query(asked[name]) if one["metric"].get("check") == check],
              f"{name}: {asked[name]} for {check}", 30)

    cluster.kill(2)
    raised("LoomcacheProblem", "node_unreachable")
    raised("LoomcacheWarning", "copies_missing")
    until(lambda: not prometheus.query(asked["LoomcacheQuorumLost"]), "two of three to be enough", 30)
    cluster.kill(1)
    raised("LoomcacheProblem", "groups_unavailable")
    raised("LoomcacheQuorumLost")
