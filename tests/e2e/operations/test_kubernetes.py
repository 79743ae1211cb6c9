"""This suite runs deploy/kubernetes in an emulator (kit/kubernetes.py) and performs the documented operator procedures.

Clients write throughout. No acknowledged write may be lost, and no pod may become unready unless it was terminated.
"""
import re

import pytest

from kit import where
from kit.kubernetes import FIRST, Kubernetes, Writers, subnet
from kit.until import until

pytestmark = pytest.mark.slow


def update(kubernetes):
    kubernetes.ask("set-env", "LOOMCACHE_SERVER_SLOWLOG_LEN=64")
    kubernetes.ready()


def drain(kubernetes):
    """Simulates draining a machine with two pods. The disruption budget allows only one eviction at a time."""
    before = kubernetes.addresses()
    assert kubernetes.evict("loomcache-0")
    assert not kubernetes.evict("loomcache-1"), "two of three were evicted at once"
    until(lambda: kubernetes.evict("loomcache-1"), "the other pod's turn", 90)
    kubernetes.ready()
    after = kubernetes.addresses()
    assert before["loomcache-0"] != after["loomcache-0"]
    assert before["loomcache-1"] != after["loomcache-1"] and before["loomcache-2"] == after["loomcache-2"]


def scale(kubernetes, writers):
    kubernetes.ask("scale", "5")
    kubernetes.ready()
    kubernetes.settled(*FIRST, "loomcache-3", "loomcache-4")
    writers.wait()
    for n, left in ((4, ("loomcache-3",)), (3, ())):
        kubernetes.loomctl("cluster", "remove", f"loomcache-{n}")
        kubernetes.settled(*FIRST, *left)
        kubernetes.ask("scale", n)
        kubernetes.ready()


def operate(scene, first, quick):
    kubernetes = Kubernetes(scene, "dns", subnet(first), quick)
    kubernetes.ready()
    with Writers(kubernetes) as writers:
        for step in (update, drain, lambda k: scale(k, writers)):
            writers.wait()
            step(kubernetes)
        writers.wait()
    writers.check()
    assert not kubernetes.flapped(), kubernetes.events()
    kubernetes.finish()


@pytest.mark.timeout(300)
@pytest.mark.needs_wal
@pytest.mark.long
def test_update_drain_and_scale_while_clients_write(scene):
    operate(scene, 30, quick=True)


@pytest.mark.long
def test_the_same_with_the_waits_as_they_are(scene):
    operate(scene, 30, quick=False)


@pytest.mark.timeout(200)
@pytest.mark.needs_wal
def test_a_crash_a_lost_disk_and_one_that_was_removed(scene):
    """The environment lists only three nodes, but a fourth node can still join."""
    kubernetes = Kubernetes(scene, "env", subnet(131))
    kubernetes.ready()
    with Writers(kubernetes) as writers:
        writers.wait()
        kubernetes.ask("kill", "loomcache-2", "KILL")
        until(lambda: kubernetes.pods()["loomcache-2"]["restarts"] >= 1, "the container to be restarted", 30)
        kubernetes.ready()
        kubernetes.ask("delete-pvc", "loomcache-1")
        kubernetes.ask("delete", "loomcache-1")
        until(lambda: ["PVCDeleted", "loomcache-1"] in kubernetes.events(), "the disk to go", 30)
        kubernetes.ready()
        kubernetes.settled(*FIRST)
        kubernetes.ask("scale", "4")
        kubernetes.ready()
        kubernetes.loomctl("cluster", "remove", "loomcache-3")
        kubernetes.settled(*FIRST)
        kubernetes.ask("scale", "3")
        kubernetes.ready()
        kubernetes.ask("delete-pvc", "loomcache-3")  # A removed node cannot rejoin with its old volume.
        kubernetes.ask("scale", "4")
        kubernetes.ready()
        writers.wait()
    writers.check()
    kubernetes.finish()


def plain_manifests():
    """Returns naive manifests, with ordered pod startup and DNS records only for ready pods."""
    labels, probe = {"app": "loomcache"}, {"httpGet": {"path": "/health", "port": 8080}, "periodSeconds": 2}
    env = dict(re.findall(r"^(?:ENV)? +(LOOMCACHE_\w+)=(\S+)", (where.SOURCE / "Dockerfile").read_text(), re.M),
               LOOMCACHE_NODES=",".join(f"{pod}.loomcache-headless:7654" for pod in FIRST))
    box = {"name": "loomcache", "image": "loomcache", "readinessProbe": probe,
           "livenessProbe": {**probe, "initialDelaySeconds": 10, "periodSeconds": 10},
           "volumeMounts": [{"name": "data", "mountPath": "/var/lib/loomcache/wal"}],
           "env": [{"name": "LOOMCACHE_NODE_ID", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}},
                   *({"name": name, "value": value} for name, value in env.items())]}
    return [{"kind": "StatefulSet", "metadata": {"name": "loomcache"},
             "spec": {"serviceName": "loomcache-headless", "replicas": 3, "selector": {"matchLabels": labels},
                      "template": {"metadata": {"labels": labels}, "spec": {"containers": [box]}},
                      "volumeClaimTemplates": [{"metadata": {"name": "data"}}]}},
            {"kind": "Service", "metadata": {"name": "loomcache-headless"},
             "spec": {"clusterIP": "None", "selector": labels, "ports": [{"port": 7654, "name": "cache"}]}}]


@pytest.mark.long
def test_a_plain_statefulset_is_one_persistent_cluster(scene):
    def answers(pod, want, *words):
        with kubernetes.wire(pod) as wire:
            until(lambda: wire.ask(*words) == want, f"{pod} to answer {words}", 90)

    kubernetes = Kubernetes(scene, plain_manifests(), subnet(30), quick=False)
    kubernetes.ready()
    answers("loomcache-0", "OK", "SET", "kept", "1")
    update(kubernetes)
    for pod in FIRST:
        answers(pod, b"1", "GET", "kept")
    kubernetes.finish()
