"""This suite tests the Prometheus alerts in deploy/, and the layout of the Grafana dashboard.

The alerts must pass their tests, use metrics that a node exports, and be silent while the nodes are healthy. A real
Prometheus scrapes real nodes on the loopback interface. The suite `dashboard` tests the figures of the panels.
"""
import itertools
import json
import re
import subprocess

import pytest
import yaml

from kit import modes, programs
from kit.alerting import DEPLOY, RULES, Prometheus, at
from kit.cluster import Cluster
from kit.doctor import SLOW_MACHINE, findings, healthy
from kit.pressure import MIB, fill
from kit.until import until

RULES_TEST = DEPLOY / "prometheus" / "rules.test.yml"
DASHBOARD = DEPLOY / "grafana" / "loomcache.json"


def promtool(*words):
    done = subprocess.run([programs.required("promtool"), *words], capture_output=True, text=True, timeout=120,
                          check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def alerts():
    groups = yaml.safe_load(RULES.read_text())["groups"]
    return {rule["alert"]: rule["expr"] for group in groups for rule in group["rules"]}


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


@pytest.mark.slow
@pytest.mark.defaults("snapshot.entries")
@pytest.mark.timeout(240)
@modes.on(modes.in_memory, modes.replicated, modes.sharded, modes.cache_mode, storage__max_memory="16MiB")
def test_a_healthy_cache_raises_no_alarm(scene, start_all, is_timed):
    """The nodes are idle at first, and then evict for longer than the doctor's trends of 10 seconds.

    On an idle machine, they have the default timers, and no check is excused.
    """
    if is_timed:
        scene.timers = {}
    nodes, rounds, excused = start_all(), itertools.count(), () if is_timed else SLOW_MACHINE
    for node in nodes:
        until(lambda node=node: node.metrics()["loomcache_doctor_problems"] == 0, "the findings of the start to end")
        healthy(node)
    prometheus = Prometheus(scene, *map(at, nodes))

    def is_silent():
        assert not [one for one in findings(nodes[0]) if one["check"] not in excused]
        return True

    def has_evicted():
        with nodes[0].wire() as wire:
            fill(wire, f"{next(rounds)}:", 4000, 2 * MIB)
        evictions = "sum by (job, instance) (loomcache_evictions_total)"
        return is_silent() and len(nodes) == len(prometheus.query(
            f"{evictions} > on (job, instance) loomcache_items and count_over_time(({evictions} > 0)[1h:1s]) > 12"))

    prometheus.scraped()
    assert is_silent()
    until(has_evicted, "every node to have replaced all of its keys", 180)
    moment = prometheus.scraped()
    until(lambda: prometheus.query(f"timestamp(up) > {moment} + 2"), "the rules to have been evaluated again")
    timed_out = 'max_over_time(ALERTS{alertname="LoomcacheNodeDown"}[1h]) and on (instance) ' \
                'max_over_time(scrape_duration_seconds[1h]) > 0.9'
    assert not prometheus.query("max_over_time(ALERTS[1h])" if is_timed else
                                f'max_over_time(ALERTS{{check!~"{"|".join(excused)}"}}[1h]) unless ({timed_out})')
    rules = [rule for group in prometheus.ask("rules")["groups"] for rule in group["rules"]]
    assert {rule["name"]: rule["health"] for rule in rules} == dict.fromkeys(alerts(), "ok")


@pytest.mark.slow
@pytest.mark.elections("2s")
@pytest.mark.timeout(180)
def test_alerts_follow_the_failures_of_a_cluster(scene):
    cluster = Cluster(scene, cluster__groups=16, source_DOT_s__plugin="http", source_DOT_s__prefix="s:",
                      source_DOT_s__url="http://127.0.0.1:1/{id}").start_all()
    prometheus, asked = Prometheus(scene, *map(at, cluster.nodes)), alerts()
    until(lambda: prometheus.query("count(loomcache_cluster_quorum == 1) == 3"),
          "three nodes to see every leader", 90)
    unknown = set().union(*map(names, asked.values())) - set(prometheus.ask("label/__name__/values"))
    assert not unknown, f"no node shows {sorted(unknown)}"
    until(lambda: not any(map(prometheus.query, asked.values())), "the alerts to be silent", 30)

    def raised(name, check=None):
        until(lambda: [one for one in prometheus.query(asked[name]) if one["metric"].get("check") == check],
              f"{name}: {asked[name]} for {check}", 30)

    cluster.kill(2)
    raised("LoomcacheNodeDown")
    raised("LoomcacheProblem", "node_unreachable")
    raised("LoomcacheWarning", "copies_missing")
    until(lambda: not prometheus.query(asked["LoomcacheQuorumLost"]), "two of three to be enough", 30)
    cluster.kill(1)
    raised("LoomcacheProblem", "groups_unavailable")
    raised("LoomcacheQuorumLost")
