"""These tests run on a real Kubernetes, each in its own namespace. A Writer detects lost writes."""
import http.server
import os
import shutil
import socket
import textwrap
import threading

import pytest
import yaml

from programs import CHART, HERE, MACHINE, output
import guide
from release import LIMIT_S, Release, slowly
from steps import GUIDE, example, follow, issue_certificate
from kit import where
from kit.wire import Refused

pytestmark = [pytest.mark.long, pytest.mark.timeout(3600)]
APPLICATION = """\
apiVersion: v1
kind: Pod
metadata: {name: application, annotations: {helm.sh/hook: test}}
spec:
  restartPolicy: Never
  securityContext: {{ toJson .Values.loomcache.podSecurityContext }}
  containers:
    - name: application
      image: loomcache:1.0
      securityContext: {{ toJson .Values.loomcache.containerSecurityContext }}
      command: [env, LOOMCTL_PASSWORD=$(REDIS_PASSWORD), loomctl, -h, $(REDIS_HOST), -p, "6379", status]
"""


def leader(release):
    """Returns the name of the pod that leads the last Raft group, which is a data group."""
    return release.status()["groups"][-1]["leader"]


def test_guide(scene):
    release = scene.release
    printed = follow("Install")
    secrets = release.get("secret", "loomcache")["data"]
    assert printed.endswith(release.secret("password")) and len(release.secret("password")) == 32, printed
    assert len({pod["spec"]["nodeName"] for pod in release.pods().values()}) == 3
    assert all(f"zone-{n}" in printed for n in (1, 2, 3)), printed
    writer = scene.writer()
    with writer.during():
        before = release.uids()
        follow("Change the configuration")
        assert not set(before.values()) & set(release.uids().values())
        assert release.ask("CONFIG", "GET", "eviction.policy")[1] == b"sieve"
    for options in (), ("--force", "--grace-period=0"):
        with writer.during(is_planned=not options):
            release.kubectl("delete", "pod", leader(release), *options)
            release.settle(3)
    before = release.uids()
    for heading, n in (("Scale up", 5), ("Scale down", 3)) * 2:  # The second round finds the old claims.
        with writer.during():
            follow(heading)
            release.settle(n)
    assert release.uids() == before, "scaling restarted a pod"
    with writer.during():
        claim = release.get("pvc", "wal-data-loomcache-1")["metadata"]["uid"]
        follow("Replace a lost volume")
        release.settle(3)
        assert release.get("pvc", "wal-data-loomcache-1")["metadata"]["uid"] != claim
    with writer.during():
        saved = writer.acknowledged.copy()
        assert "backup stored and verified" in follow("Backups")
        check_download(scene)
        assert "backup verified and restored" in follow("Restore into a new release")
    assert release.get("secret", "loomcache")["data"] == secrets
    writer.stopped.set()
    follow("Uninstall")
    check_restored(scene, Release(scene.namespace, "restored-loomcache"), saved)


def check_download(scene):
    directory = scene.directory()
    follow("Download a backup", cwd=directory)
    output("bash", "-c", 'cat backup.loom | "$0" restore - data', where.build() / "loomctl", cwd=directory)


def check_restored(scene, restored, saved):
    """The first pod must not restore the backup again when it loses its volume."""
    restored.settle(3)
    restored.has_all(saved)
    with scene.writer(restored).during():
        restored.kubectl("delete", "pvc", f"wal-data-{restored.name}-0", "--wait=false")
        restored.kubectl("delete", "pod", f"{restored.name}-0")
        restored.settle(3)
    assert "restore skipped" in restored.kubectl("logs", f"{restored.name}-0", "-c", "restore-plan")


def test_backups_are_pruned_and_failures_are_visible(scene):
    release, remote = scene.release, f":s3:backups/{scene.namespace}/loomcache"
    output("bash", "-c", guide.commands(GUIDE, "Backups")[0])
    output("rclone", "rcat", f"{remote}/other-20200101T000000Z.loom", stdin="This belongs to another release.")
    endpoint = os.environ["S3_URL"]
    release.apply(architecture="standalone", backup={
        "enabled": True, "keep": 2, "s3": {"bucket": "missing", "endpoint": endpoint, "existingSecret": "s3"}})
    release.kubectl("patch", "cronjob", "loomcache-backup",
                    "-p", '{"spec":{"jobTemplate":{"spec":{"backoffLimit":0}}}}')
    release.run_backup("refused", "Failed")
    assert release.last_backup_ms() == 0
    release.kubectl("delete", "cronjob", "loomcache-backup")
    release.apply(backup={"s3": {"bucket": "backups"}})
    for job in "first", "second", "third":
        release.run_backup(job)
    assert release.last_backup_ms() > 0
    stored = output("rclone", "lsf", remote).split()
    assert len(stored) == 3 and stored[2].startswith("other-"), stored
    assert stored[1] in release.kubectl("logs", "job/third", "-c", "upload")


def test_a_single_node_becomes_a_cluster_through_a_volume(scene):
    old, new = scene.release, Release(scene.namespace, "new-loomcache")
    old.apply(architecture="standalone", backup={"enabled": True})
    old.helm("test", old.name)
    old.ask("SET", "kept", "1")
    old.run_backup("now")
    assert "architecture cannot change" in old.refuse_upgrade(architecture="replication")
    old.helm("uninstall", old.name)
    new.apply(restore={"enabled": True, "existingClaim": "loomcache-backup"})
    new.settle(3)
    new.has_all({"kept": b"1"})


def test_tls_users_and_plugins(scene):
    """The values are the guide's example, without the parts that need cert-manager or the Prometheus operator."""
    release = scene.release
    values = yaml.safe_load(example("tls"))
    values.update(tls={"enabled": True, "existingSecret": "loomcache-tls"}, metrics={"dashboard": {"enabled": True}})
    release.tls = issue_certificate(scene, ["loomcache", f"*.loomcache-headless.{scene.namespace}.svc.cluster.local"])
    release.apply(**values, backup={"enabled": True})
    release.helm("test", release.name)
    with scene.writer().during():
        release.apply(replicaCount=4)
        release.settle(4)
        release.run_backup("now")
    assert release.ask("GETOR", "color", "blue") == b"blue"
    with release.connector()() as wire:
        assert wire.ask("AUTH", "app", release.secret("user-app")) == "OK"
        assert wire.ask("SET", "app:1", "a") == "OK" and wire.ask("SET", "other", "a").startswith("NOPERM")
        assert isinstance(wire.ask("AUTH", "app", "wrong"), Refused)


def test_as_a_subchart_in_place_of_redis(scene):
    """The parent chart uses the guide's examples, and keeps the Service name, the port and the Secret of Redis."""
    release, parent = scene.release, scene.directory() / "shop"
    shutil.copytree(CHART, parent.with_name("loomcache"))
    (parent / "templates").mkdir(parents=True)
    (parent / "Chart.yaml").write_text("apiVersion: v2\nname: shop\nversion: 1.0.0\n" + example("dependencies"))
    (parent / "templates/application.yaml").write_text(APPLICATION + textwrap.indent(example("env"), " " * 6))
    (parent / "values.yaml").write_text(yaml.safe_dump({"loomcache": {
        "fullnameOverride": "shop-redis-master", "service": {"ports": {"redis": 6379}},
        "auth": {"existingSecret": "{{ .Release.Name }}-redis", "existingSecretPasswordKey": "redis-password"}}}))
    release.kubectl("create", "secret", "generic", "shop-redis", f"--from-literal=redis-password={os.urandom(9).hex()}")
    release.helm("dependency", "update", "--skip-refresh", parent)
    release.helm("install", "shop", parent, "--wait")
    release.helm("test", "shop")


def test_metrics_are_pushed_to_a_service(scene):
    """The exporter must work with the image's libraries and the cluster's DNS."""
    release, bodies = scene.release, []

    class Receiver(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            bodies.append(self.rfile.read(int(self.headers["Content-Length"])))
            self.send_response_only(200)
            self.end_headers()

    server = scene.enter_context(http.server.HTTPServer((MACHINE, 0), Receiver))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    scene.callback(server.shutdown)
    release.kubectl("apply", "-f", "-", stdin=yaml.safe_dump_all([
        {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "collector"}, "spec": {"ports": [{"port": 4318}]}},
        {"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4",
         "metadata": {"name": "collector", "labels": {"kubernetes.io/service-name": "collector"}},
         "ports": [{"port": server.server_port}], "endpoints": [{"addresses": [MACHINE]}]}]))
    release.apply(architecture="standalone", persistence={"enabled": False},
                  metrics={"otlp": {"endpoint": "http://collector:4318/v1/metrics"}},
                  configuration={"exporter": {"otlp": {"interval": "1s"}}})
    slowly(lambda: any(b"loomcache-0" in body for body in bodies), "the metrics of the pod", 60)


def test_cache_mode(scene):
    release = scene.release
    release.apply(architecture="cache")
    release.helm("test", release.name)
    assert not release.get("pvc")
    for n in 5, 2, 1:
        release.apply(replicaCount=n)
        release.settle(n)
        written = {f"key:{i}": b"%d" % n for i in range(200)}
        release.ask("MSET", *(word for pair in written.items() for word in pair))
        release.has_all(written)


def test_memcached_clients(scene):
    release = scene.release

    def exchange(requests):
        host = release.get("service", release.name)["spec"]["clusterIP"]
        with socket.create_connection((host, 11211), 20) as client:
            client.sendall(requests + b"quit\r\n")
            return client.makefile("rb").read()
    follow("Serve memcached clients")
    release.settle(3)
    assert b"STORED" not in exchange(b"set k 0 0 1\r\nv\r\n")
    release.apply(memcached={"user": "default"})
    release.settle(3)
    assert exchange(b"set k 0 0 1\r\nv\r\n") == b"STORED\r\n"
    assert {exchange(b"get k\r\n") for _ in range(20)} == {b"VALUE k 0 1\r\nv\r\nEND\r\n"}  # These reach all pods.


def test_scrape_targets_and_apply_after_a_scale_up(scene):
    """kubectl apply returns to three pods, after voters may have moved to the new pods."""
    release = scene.release
    follow("Plain manifests")
    for i in range(3):  # A pod finds its own name in /etc/hosts, so another pod asks.
        metrics = release.kubectl("exec", f"loomcache-{(i + 1) % 3}", "--", "curl", "--silent", "--fail", "--retry",
                                  "40", "--retry-delay", "1", "--retry-all-errors", "--write-out", "%{remote_ip}",
                                  f"http://loomcache-{i}:9090/metrics")
        assert "loomcache_raft_term" in metrics
        assert metrics.endswith("\n" + release.pods()[f"loomcache-{i}"]["status"]["podIP"])
    with scene.writer().during():
        release.kubectl("scale", "statefulset", "loomcache", "--replicas=5")
        release.settle(5)
        follow("Plain manifests")
        release.settle(3)


def test_one_upgrade_scales_down_and_restarts(scene):
    """Kubernetes restarts the remaining pods while the others leave. The rollback does the reverse."""
    release = scene.release
    release.apply(replicaCount=5, configuration={"cluster": {"groups": 4}})
    release.settle(5)
    with scene.writer().during():
        release.apply(replicaCount=3, configuration={"eviction": {"policy": "sieve"}})
        release.settle(3)
        release.helm("rollback", release.name)
        release.settle(5)


def test_five_pods_survive_the_loss_of_a_machine(scene):
    """Without zones, the replicas must be on different machines. The test's client is routed through node-1."""
    release = scene.release
    for n in 1, 2, 3:
        output("kubectl", "label", "node", f"node-{n}", "topology.kubernetes.io/zone-")
        scene.callback(output, "kubectl", "label", "node", f"node-{n}", f"topology.kubernetes.io/zone=zone-{n}")
    release.apply(replicaCount=5, configuration={"cluster": {"groups": 4}})
    release.settle(5)
    machines = {name: pod["spec"]["nodeName"] for name, pod in release.pods().items()}
    assert len(set(machines.values())) == 3, machines
    slowly(lambda: "majority in one" not in release.doctor(), "the voters to be on different machines", 120)
    lost = max("node-2", "node-3", key=list(machines.values()).count)
    survivor = next(pod for pod, machine in machines.items() if machine != lost)
    writer = scene.writer()
    # The Service sends clients to the lost pods until Kubernetes notices the failure, after about 50 s.
    with writer.during(pause_max_s=120, is_planned=False):
        output(HERE / "cluster", "stop-node", lost[-1])
        try:
            assert release.ask("MGET", *(f"key:{i}" for i in range(1, 100)), pod=survivor)
            writer.advance()
        finally:
            output(HERE / "cluster", "start-node", lost[-1])
        slowly(lambda: all(release.loomctl("ping", pod=pod).returncode == 0 for pod in machines), "all pods to return")
        release.settle(5)


def test_one_machine_gets_a_warning(scene):
    """The chart must also work on a developer's cluster, which has only one machine."""
    release = scene.release
    release.apply(nodeSelector={"kubernetes.io/hostname": "node-1"})
    release.helm("test", release.name)
    for domain in "machine node-1", "zone zone-1":
        slowly(lambda d=domain: f"half of their voters in {d}" in release.doctor(), f"a warning about {domain}", 60)


def test_the_data_outlives_the_pods(scene):
    """kubectl bypasses the chart's check of the replica count. That may cost availability, but no data."""
    release = scene.release
    release.apply(terminationGracePeriodSeconds=100)
    release.settle(3)
    writer = scene.writer()
    for n in 1, 0:
        with writer.during(pause_max_s=LIMIT_S, is_planned=False):
            release.kubectl("scale", "statefulset", "loomcache", f"--replicas={n}")
            slowly(lambda n=n: len(release.pods()) == n, f"exactly {n} pods")
            release.kubectl("scale", "statefulset", "loomcache", "--replicas=3")
            release.settle(3)
    writer.stopped.set()
    release.helm("uninstall", release.name, "--wait")
    release.apply()  # The new release has a new password and a new cluster secret.
    release.settle(3)
    release.has_all(writer.acknowledged.copy())


def test_rolling_restarts_with_old_dns_answers(scene):
    release = scene.release
    release.apply(cluster={"discovery": "dns"})
    writer = scene.writer()
    for _ in range(5):
        with writer.during(pause_max_s=5):  # Two nodes that dial each other's old addresses cause a longer pause.
            release.kubectl("rollout", "restart", "statefulset", "loomcache")
            release.settle(3)


def test_minimal_statefulset_on_volumes_of_root(scene):
    release = scene.release
    output("kubectl", "label", "namespace", scene.namespace, "--overwrite",
           "pod-security.kubernetes.io/enforce=baseline")
    release.kubectl("apply", "-f", HERE / "minimal-statefulset.yaml")
    release.settle(3)
    release.ask("SET", "kept", "1", pod="loomcache-0")
    release.kubectl("delete", "pods", "--all")  # They return in order, so the first must be ready without a quorum.
    release.settle(3)
    release.has_all({"kept": b"1"})
    status = release.kubectl("exec", "loomcache-0", "--", "cat", "/proc/1/status")
    assert "Uid:\t7654\t7654\t7654\t7654" in status and "CapPrm:\t0000000000000000" in status, status
    assert not any(pod["status"]["containerStatuses"][0]["restartCount"] for pod in release.pods().values())
