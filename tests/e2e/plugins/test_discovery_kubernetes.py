"""This suite tests the discovery plugin `kubernetes`. The long tests use a real kube-apiserver."""
import json
import re
import signal
import subprocess
import threading

import pytest
import yaml

from kit import where
from kit.api_server import ApiServer, ScriptedApiServer, endpoint, endpoint_slice
from kit.cluster import Clients, Cluster, as_map
from kit.doctor import finding, report
from kit.network import Network
from kit.pki import Authority, replace
from kit.until import until

LONG_NAME = "machine-" + "x" * 80


def lone_node(scene, options):
    return Cluster(scene, 1, cluster__expect=1, cluster__replicas=1, **options)


def locations(cluster, i=0):
    return {name: (node["zone"], node["machine"]) for name, node in cluster.status(i)["nodes"].items()}


def test_it_passes_the_conformance_checks(scene):
    done = subprocess.run([where.build() / "loomcache-check", where.build() / "plugins/discovery_kubernetes.so"],
                          capture_output=True, text=True, timeout=120, check=False, cwd=scene.directory)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.elections
@pytest.mark.parametrize("timeout, seconds", [("5s", "150"), ("1min", "300")])
def test_the_duration_of_a_watch_follows_the_timeout(scene, timeout, seconds):
    api = ScriptedApiServer(scene)
    api.slices = [endpoint_slice("a", 1, endpoint("node-1", "127.0.0.1"))]
    lone_node(scene, api.options(timeout=timeout)).start(0)
    assert until(lambda: api.watch_query, "a watch")["timeoutSeconds"] == [seconds]


@pytest.mark.slow
@pytest.mark.elections
def test_a_watch_survives_every_kind_of_end(scene):
    api = ScriptedApiServer(scene)
    own = endpoint_slice("a", 1, endpoint("node-1", "127.0.0.1", zone="east", nodeName=LONG_NAME))
    api.slices = [own]
    cluster = lone_node(scene, api.options())
    node = cluster.start_all().nodes[0]
    until(lambda: locations(cluster)["node-1"][0] == "east", "the zone to be in the membership table")
    assert re.fullmatch("machine-x{46}-[0-9a-f]{8}", locations(cluster)["node-1"][1])
    with node.wire() as wire:
        assert as_map(wire.ask("HELLO"))["availability_zone"] == "east"
        assert b"availability_zone:east" in wire.ask("INFO", "server")
    node.wait_log("Add the rule {apiGroups: [apps], resources: [statefulsets], resourceNames: [node], verbs: [get]}")

    def end_watch(*events):
        n = until(lambda: api.n_watches, "a watch")
        for event in events:
            api.events.put(event)
        until(lambda: api.n_watches > n, "another watch")

    # An event may arrive in parts. Of two endpoints of a pod, the terminating one is ignored.
    other = endpoint_slice("b", 2, endpoint("other", "127.0.0.2", conditions={"terminating": True}),
                           endpoint("other", "127.0.0.3"), {"addresses": []})
    line = json.dumps({"type": "ADDED", "object": other}).encode() + b"\n"
    end_watch(line[:50], line[50:], {"type": "DELETED", "object": other}, {"type": "ERROR", "object": {"code": 410}})
    assert "peer discovered: other at 127.0.0.3 port 2" in node.log() and "127.0.0.2" not in node.log()
    assert "no longer discovered: other" in node.log() and "discovery failed" not in node.log()

    end_watch(b"[1, \n")
    assert "malformed event" in node.log()
    api.token = "second"
    api.events.put(None)
    node.wait_log("Service cache-headless: the API server rejected the token")
    n = api.n_watches
    replace(api.token_file, b"second")
    until(lambda: api.n_watches > n, "a watch with the new token")
    api.events.put(b"x" * (9 << 20))
    node.wait_log("the response is too large")

    # Without the API server, a restarted node keeps its location. A setting takes precedence.
    cluster.stop(0)
    api.token = "third"
    cluster.start(0, node__machine="configured")
    cluster.ready()
    until(lambda: locations(cluster)["node-1"] == ("east", "configured"), "only the machine to change")


@pytest.mark.elections
def test_the_doctor_reports_a_failure_until_the_next_list(scene):
    api = ScriptedApiServer(scene)
    node = lone_node(scene, api.options()).start(0).wait_ready()
    finding(node, "discovery_failing", "has no such Service", "Check the [discovery] settings")
    until(lambda: api.n_watches, "a watch")
    api.events.put({"type": "ADDED", "object": endpoint_slice("a", 1, endpoint("node-1", "127.0.0.1"))})
    until(lambda: "discovery failing" not in report(node), "the finding to end")


@pytest.mark.slow
@pytest.mark.elections
def test_mistakes_are_explained(scene):
    api = ScriptedApiServer(scene)
    for options, words in (({"token_file": "/missing"}, "Set automountServiceAccountToken: true"),
                           ({"ca_file": Authority(scene).ca}, "certificate"),
                           ({}, "namespace default has no such Service")):
        node = lone_node(scene, api.options(**options)).start(0)
        node.wait_log("discovery failed")
        assert words in node.log()
        node.kill()
    for key, value in (("service", "a/../b"), ("api_server", "http://127.0.0.1"), ("namespace", "A")):
        node = lone_node(scene, api.options(**{key: value})).start(0)
        assert node.ended() == 2 and key in node.log(), node.log()


def suggested_rules(node, n):
    def rules():
        found = set(re.findall(r"Add the rule (\{.*?\}) to a Role in namespace default", node.log()))
        return len(found) == n and list(map(yaml.safe_load, found))
    return until(rules, "the missing permissions to be reported", 60)


def stateful_set(replicas):
    """Returns a StatefulSet whose pods have the names of the nodes of a Cluster."""
    labels = {"app": "cache"}
    return {"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "node"},
            "spec": {"replicas": replicas, "selector": {"matchLabels": labels}, "ordinals": {"start": 1},
                     "template": {"metadata": {"labels": labels},
                                  "spec": {"containers": [{"name": "cache", "image": "loomcache"}]}}}}


@pytest.mark.long
def test_a_new_pod_forms_no_cluster_before_it_has_the_list_of_pods(scene):
    api = ScriptedApiServer(scene)
    api.slices, api.token = [endpoint_slice("a", 1, endpoint("node-1", "127.0.0.1"))], "second"
    cluster = lone_node(scene, api.options())
    node = cluster.start(0)
    node.wait_log("cannot bootstrap yet: discovery has not listed any node")
    assert "bootstrap started" not in node.log()
    api.token = "first"
    cluster.ready()


def scripted_cluster(scene, n, **options):
    api = ScriptedApiServer(scene)
    cluster = Cluster(scene, n, cluster__expect=n, **api.options(**options))
    api.slices = [endpoint_slice(f"slice-{i}", port, endpoint(cluster.name(i), "127.0.0.1"))
                  for i, port in enumerate(cluster.ports)]
    api.stateful_set = lambda: stateful_set(n)
    for node in cluster.start_all().nodes:
        node.wait_log("scale changed")
    return api, cluster


@pytest.mark.elections
@pytest.mark.long
def test_scaling_down_with_a_slow_api_server(scene):
    api, cluster = scripted_cluster(scene, 4)
    api.stateful_set = lambda: threading.Event().wait(3) or stateful_set(2)  # The nodes ask every 2 s.
    last = cluster.nodes[3]
    last.process.send_signal(signal.SIGTERM)
    assert last.ended(120) == 0 and "has left the cluster" in last.log(), last.log()[-2000:]
    cluster.kill(2)
    until(lambda: sorted(locations(cluster)) == ["node-1", "node-2"], "the killed node to be removed", 60)


@pytest.mark.elections
@pytest.mark.long
def test_the_deletion_of_the_stateful_set_ends_a_departure(scene):
    api, cluster = scripted_cluster(scene, 2)
    cluster.kill(0)
    api.stateful_set = lambda: stateful_set(1)
    last = cluster.nodes[1]
    last.process.send_signal(signal.SIGTERM)
    last.wait_log("leaving the cluster")
    api.stateful_set = lambda: {**stateful_set(1), "metadata": {"deletionTimestamp": "2026-01-01T00:00:00Z"}}
    assert last.ended(60) == 0


def real_cluster(scene, n, **options):
    """Returns an API server that lists n pods, and the cluster of these pods. The pods have no permissions yet."""
    # The API server refuses loopback addresses in a slice, so the rest of the test runs in a private network.
    network = Network(scene, 1)
    place = network.all[0].__enter__()
    scene.cleanups.append(place.__exit__)
    address, api = network.host(0), ApiServer(scene)
    replace(api.token_file, api.new_token())
    cluster = Cluster(scene, n, cluster__bind=address, cluster__host=address, cluster__secret="a secret of this test",
                      **api.options(**options))
    api.apply(stateful_set(n))
    api.apply(endpoint_slice("unrelated", 1, endpoint("unrelated", address), service="another"))

    def publish(i, zone):
        pod = endpoint(cluster.name(i), address, zone=zone, nodeName=f"machine-{i}")
        api.apply(endpoint_slice(f"slice-{i}", cluster.ports[i], pod))
    for i in range(n):
        publish(i, f"zone-{i % 3}")
    return api, cluster, publish


@pytest.mark.elections
@pytest.mark.long
def test_a_cluster_with_a_real_api_server(scene):
    api, cluster, publish = real_cluster(scene, 3, timeout="1s")  # A watch then lasts 30 s.
    first, *_ = [cluster.start(i) for i in range(3)]
    api.grant(*suggested_rules(first, 2))
    cluster.ready(120)
    expected = {cluster.name(i): (f"zone-{i}", f"machine-{i}") for i in range(3)}
    until(lambda: locations(cluster) == expected, "every node to have its location")
    assert "unrelated" not in first.log()

    def move(zone):
        publish(2, zone)
        expected["node-3"] = (zone, "machine-2")
        until(lambda: locations(cluster) == expected, f"the third node to be in {zone}", 90)

    def counter(name):
        return next(n for key, n in first.metrics().items() if key.startswith(f"loomcache_plugin_kubernetes_{name}"))

    with Clients(cluster) as clients:
        n_lists = counter("lists")
        until(lambda: counter("lists") >= n_lists + 2, "two watches to expire", 90)
        move("after-expiry")

        token = api.new_token()
        until(lambda: "rejected the token" in first.log(), "the next watch to be refused", 90)
        replace(api.token_file, token)
        move("after-rotation")

        api.kill()
        first.wait_log("the request to the API server failed")
        clients.wait(200)
        for i in range(3):
            cluster.stop(i)
            cluster.start(i)
            cluster.ready()
        clients.wait(200)
        assert locations(cluster) == expected
        api.start()
        move("after-outage")
    clients.check()


@pytest.mark.elections
@pytest.mark.long
def test_a_pod_leaves_only_if_the_stateful_set_has_shrunk(scene):
    api, cluster, _ = real_cluster(scene, 4)
    api.grant({"apiGroups": ["discovery.k8s.io"], "resources": ["endpointslices"], "verbs": ["list", "watch"]},
              {"apiGroups": ["apps"], "resources": ["statefulsets"], "resourceNames": ["node"], "verbs": ["get"]})
    cluster.start_all()
    cluster.stop(3)
    assert "node-4" in locations(cluster)
    last = cluster.start(3)
    cluster.ready().calm(90)
    api.apply(stateful_set(3))
    last.process.send_signal(signal.SIGTERM)
    assert last.ended(120) == 0 and "has left the cluster" in last.log(), last.log()[-2000:]
    until(lambda: sorted(locations(cluster)) == ["node-1", "node-2", "node-3"], "three members to remain")
