"""This suite tests examples/discovery_etcd against a real etcd."""
import base64
import json
import shutil
import subprocess
import urllib.request

import pytest

from kit import programs, where
from kit.cache_cluster import CACHE_MODE, balanced
from kit.cluster import Clients, Cluster
from kit.doctor import finding, report
from kit.loomctl import ctl
from kit.plugins import fixture
from kit.scene import free_port
from kit.until import until

pytestmark = pytest.mark.needs_wal
NAMES = ["node-1", "node-2", "node-3"]
PREFIX = "/loomcache/"


def encode(text):
    return base64.b64encode(text.encode()).decode()


class Etcd:
    def __init__(self, scene):
        self.program, self.scene, self.process = programs.required("etcd"), scene, None
        self.url, self.peer_url = f"http://127.0.0.1:{free_port()}", f"http://127.0.0.1:{free_port()}"
        scene.cleanups.append(self.kill)
        self.start()

    def start(self):
        """Starts etcd without any data."""
        data = self.scene.directory / "etcd"
        shutil.rmtree(data, ignore_errors=True)
        with open(self.scene.directory / "etcd.log", "ab") as log:
            self.process = subprocess.Popen(
                [self.program, "--data-dir", data, "--listen-client-urls", self.url, "--advertise-client-urls",
                 self.url, "--listen-peer-urls", self.peer_url, "--initial-advertise-peer-urls", self.peer_url,
                 "--initial-cluster", f"default={self.peer_url}", "--heartbeat-interval", "20", "--election-timeout",
                 "200"], stdout=log, stderr=log)
        until(self.answers, "etcd to start")

    def kill(self):
        if self.process is not None:
            self.process.kill()
            self.process.wait()

    def ask(self, path, **question):
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(f"{self.url}/v3/{path}", json.dumps(question).encode(), timeout=20) as answer:
            return json.load(answer)

    def answers(self):
        try:
            return self.ask("kv/range", key=encode(PREFIX))
        except OSError:
            return False

    def keys(self, field="create_revision"):
        """Returns a field of each registration. The default field changes if a key is deleted and written again."""
        found = self.ask("kv/range", key=encode(PREFIX), range_end=encode(PREFIX[:-1] + "0")).get("kvs", [])
        return {base64.b64decode(pair["key"]).decode().removeprefix(PREFIX): pair.get(field) for pair in found}

    def wait_for(self, names):
        until(lambda: list(self.keys()) == names, lambda: f"etcd to list {names} instead of {list(self.keys())}")

    def options(self):
        return {"plugins__load": fixture("etcd"), "discovery_DOT_etcd__url": self.url}


def formed_by(etcd, **options):
    return Cluster(etcd.scene, **etcd.options(), discovery__plugin="etcd", discovery_DOT_static__nodes=None,
                   **options).start_all().calm()


def wait_for_peers(cluster, n):
    until(lambda: all(node.metrics()["loomcache_peers"] == n for node in cluster.nodes if node), f"{n} peers")


@pytest.mark.slow
def test_a_cluster_forms_through_etcd_and_outlives_it(scene):
    etcd = Etcd(scene)
    cluster = formed_by(etcd)
    created, leases = etcd.keys(), etcd.keys("lease")
    assert list(created) == NAMES and cluster.status(0)["voters"][0] == NAMES
    with Clients(cluster, n=2) as clients:
        with cluster.nodes[0].wire() as wire:
            assert wire.ask("CONFIG", "SET", "discovery.etcd.ttl", "20s") == "OK"
        assert etcd.keys() == created and etcd.keys("lease")["node-1"] != leases["node-1"]
        cluster.stop(2)
        assert list(etcd.keys()) == NAMES[:2], "a clean stop revokes the lease"
        etcd.kill()
        cluster.start(2)
        cluster.ready()
        clients.wait(100)
        cluster.nodes[0].wait_log(f"discovery failed: etcd at {etcd.url}")
        etcd.start()
        etcd.wait_for(NAMES)
        wait_for_peers(cluster, 3)
    clients.check()


@pytest.mark.slow
def test_a_cluster_swaps_to_etcd_and_back_under_load(scene):
    etcd = Etcd(scene)
    cluster = Cluster(scene, **etcd.options()).start_all().calm()
    with Clients(cluster, n=2) as clients:
        for plugin in "etcd", "static":
            clients.wait(100)
            ctl(cluster.nodes[0], "plugin", "swap", "discovery", plugin)
            assert list(etcd.keys()) == NAMES
            wait_for_peers(cluster, 3)
        clients.wait(100)
    clients.check()
    assert clients.n_refused == clients.n_unknown == 0 and cluster.status(0)["voters"][0] == NAMES


@pytest.mark.long
def test_a_trial_and_a_failed_swap_change_nothing_in_etcd(scene):
    etcd = Etcd(scene)
    before = etcd.answers()["header"]["revision"]
    done = subprocess.run([where.build() / "loomcache-check", fixture("etcd"), f"url={etcd.url}"],
                          capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    assert etcd.answers()["header"]["revision"] == before and "leases" not in etcd.ask("lease/leases")
    cluster = formed_by(etcd, server__enable_protected_configs="local", discovery_DOT_etcd__ttl="5s")
    created, leases = etcd.keys(), etcd.keys("lease")
    with cluster.nodes[0].wire() as wire:
        for url, error in ((f"http://127.0.0.1:{free_port()}", "onnect"),
                           (f"http://127.0.0.1:{cluster.nodes[1].health_port}", "HTTP status"),
                           ("etcd:2379", "expected one URL")):
            assert error in wire.ask("CONFIG", "SET", "discovery.etcd.url", url)
    until(lambda: {"ID": leases["node-1"]} not in etcd.ask("lease/leases")["leases"], "the old lease to expire")
    assert etcd.keys() == created
    written = etcd.keys("mod_revision")
    cluster.kill(2)
    etcd.wait_for(NAMES[:2])
    assert etcd.keys("mod_revision").items() < written.items(), "a current registration is not written again"


@pytest.mark.long
def test_registrations_are_repaired_and_failures_are_reported(scene):
    etcd = Etcd(scene)
    cluster = formed_by(etcd, node__zone="east")
    values = etcd.keys("value")
    assert json.loads(base64.b64decode(values["node-1"])) == {
        "name": "node-1", "host": "localhost", "port": cluster.ports[0], "cluster_port": cluster.ports[0] + 10000,
        "zone": "east", "machine": ""}
    etcd.ask("kv/deleterange", key=encode(PREFIX + "node-1"))
    etcd.ask("kv/put", key=encode(PREFIX + "node-2"), value=encode("{}"), ignore_lease=True)
    etcd.ask("lease/revoke", ID=etcd.keys("lease")["node-3"])
    until(lambda: etcd.keys("value") == values, "the registrations to be repaired")
    for i, junk in enumerate(("", "[", "x" * 5000, '{"name": "a", "host": "b", "port": 65536}')):
        etcd.ask("kv/put", key=encode(f"{PREFIX}junk-{i}"), value=encode(junk))
    cluster.nodes[0].wait_log("invalid registrations ignored: 4 keys")
    wait_for_peers(cluster, 3)
    etcd.kill()
    finding(cluster.nodes[0], "discovery_failing", f"etcd at {etcd.url}")
    cluster.stop_all()
    cluster.start_all()
    etcd.start()
    etcd.wait_for(NAMES)
    until(lambda: "discovery" not in report(cluster.nodes[0]), "the finding to end")


@pytest.mark.long
def test_a_cluster_in_cache_mode_forms_through_etcd_and_outlives_it(scene):
    etcd = Etcd(scene)
    cluster = Cluster(scene, **etcd.options(), **CACHE_MODE, discovery__plugin="etcd",
                      discovery_DOT_static__nodes=None).start_all()
    balanced(cluster)
    etcd.kill()
    cluster.stop(2)
    cluster.start(2)
    balanced(cluster)
