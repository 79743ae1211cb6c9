"""This suite runs the secured deployment examples in deploy/.

The Compose files and the systemd drop-in run as local processes, with their mounts in the test's directory. The
Kubernetes overlay runs in kit/kubernetes.py, and this suite takes the role of cert-manager.
"""
import re
import shutil
import ssl
import subprocess

import pytest
import yaml

from kit import kustomize, manifests, where
from kit.cluster import Cluster
from kit.kubernetes import FIRST, PORT, Kubernetes, subnet
from kit.pki import Authority
from kit.scene import free_port
from kit.tls_client import is_served, run
from kit.until import until
from kit.wire import Wire

pytestmark = pytest.mark.slow

SECURED = where.SOURCE / "deploy" / "secured"


def prepared(scene):
    subprocess.run([SECURED / "prepare", scene.directory / "secrets"], check=True, capture_output=True, timeout=60)
    return scene.directory / "secrets"


def start(scene, variables, port):
    """Starts a node with the example's settings, except that it uses loopback and free ports."""
    ports = {"SERVER_PORT": port, "HEALTH_PORT": free_port(), "EXPORTER_PROMETHEUS_PORT": free_port()}
    variables = {"PATH": "/usr/bin:/bin", **variables, **{f"LOOMCACHE_{k}": str(v) for k, v in ports.items()},
                 "LOOMCACHE_SERVER_BIND": "localhost", "LOOMCACHE_SERVER_THREADS": "1"}
    node = scene.bare(env=variables)
    node.port, node.health_port, node.metrics_port = ports.values()
    node.variables = variables
    node.tls = node.https = ssl.create_default_context(cafile=scene.directory / "secrets" / "ca.crt")
    return node


def is_secured(node, secrets):
    until(lambda: Cluster.is_ready(node), "the node to be ready", 60)
    assert "loomcache_tls_files_refused" in node.metrics() and not is_served(node, None)
    assert run(where.program(), "--healthcheck", env=node.variables) == (0, "")
    with node.wire() as wire:
        assert wire.ask("GET", "k").startswith("NOAUTH")
        assert wire.ask("AUTH", (secrets / "password").read_text().strip()) == "OK"
        until(lambda: wire.ask("SET", "k", "v") == "OK", "a write")


def compose_up(scene, file):
    compose, secrets, nodes = yaml.safe_load((SECURED / file).read_text()), prepared(scene), []
    ports = {name: scene.port_with_peer() for name in compose["services"]}
    for name, service in compose["services"].items():
        assert (SECURED / service["build"] / "Dockerfile").exists() and service["read_only"]
        mounts = {f"/run/secrets/{secret}": compose["secrets"][secret]["file"] for secret in service["secrets"]}
        mounts.update(reversed(volume.split(":")[:2]) for volume in service["volumes"])
        variables = {"LOOMCACHE_PERSISTENCE_DIR": "/var/lib/loomcache/wal", **service["environment"]}
        for key, value in variables.items():
            for inside, outside in mounts.items():
                value = value.replace(inside, str(scene.directory / outside))
            variables[key] = re.sub(r"=([\w-]+):7654", lambda found: f"=localhost:{ports[found[1]]}", value)
        nodes.append(start(scene, variables, ports[name]))
    for node in nodes:
        is_secured(node, secrets)
        code, said = run(where.build() / "loomctl", "-p", node.port, "status", env=node.variables)
        assert code == 0, said
    return nodes


def test_compose_with_one_node(scene):
    compose_up(scene, "compose.node.yaml")
    until(lambda: any('"login"' in path.read_text() for path in (scene.directory / "audit").glob("*.jsonl")),
          "a record")


@pytest.mark.timeout(120)
def test_compose_with_a_cluster(scene):
    for node in compose_up(scene, "compose.cluster.yaml"):
        assert node.metrics()['loomcache_tls_handshakes_total{port="peers"}'] >= 2
    for node in scene.nodes:
        node.kill()


def test_the_drop_in_for_systemd(scene):
    text, secrets = (SECURED / "systemd.conf").read_text(), prepared(scene)
    credentials = scene.directory / "credentials"
    credentials.mkdir()
    text = re.sub(r"^#(?=LoadCredential|Environment)", "", text, flags=re.M)  # Also enable the lines for a cluster.
    for name, path in re.findall(r"^LoadCredential=(.*):(.*)$", text, re.M):
        shutil.copy(path.replace("/etc/loomcache", str(secrets)), credentials / name)
    text = text.replace("%d", str(credentials)).replace("/etc/loomcache/tls", str(secrets / "loomcache"))
    is_secured(start(scene, dict(re.findall(r"^Environment=(\w+)=(.*)$", text, re.M)), free_port()), secrets)


def overlay():
    return kustomize.render(manifests.KUBERNETES / "overlays" / "secured")


def test_the_parts_of_the_overlay_meet(scene):
    manifests.compare(manifests.KUBERNETES / "overlays" / "secured")
    all_ = overlay()
    volume = manifests.one(all_, "StatefulSet")["spec"]["template"]["spec"]["volumes"][-1]
    spec = manifests.one(all_, "Certificate", volume["secret"]["secretName"])["spec"]
    assert spec["secretName"] == volume["secret"]["secretName"]
    assert {"server auth", "client auth"} <= set(spec["usages"])
    authority = manifests.one(all_, "Issuer", spec["issuerRef"]["name"])["spec"]["ca"]["secretName"]
    assert manifests.one(all_, "Certificate", authority)["spec"]["isCA"]
    for probe in "startupProbe", "livenessProbe", "readinessProbe":
        assert manifests.container(all_)[probe]["httpGet"]["scheme"] == "HTTPS"
    monitor, = kustomize.render(manifests.KUBERNETES / "components" / "servicemonitor-tls")
    assert monitor["spec"]["endpoints"][0]["tlsConfig"]["serverName"] in spec["dnsNames"]
    directory, mount = Authority(scene).issue().directory, manifests.container(all_)["volumeMounts"][-1]["mountPath"]
    variables = {key: one["value"].replace(mount, str(directory))
                 for key, one in manifests.environment(all_).items() if "_TLS_" in key}
    variables.update(LOOMCACHE_DISCOVERY_PLUGIN="dns", LOOMCACHE_DISCOVERY_DNS_NAME="loomcache-headless")
    manifests.accepted(scene, (manifests.KUBERNETES / "base" / "loomcache.ini").read_text(), variables)


@pytest.mark.long
def test_the_overlay_runs_grows_and_takes_a_renewed_certificate(scene):
    all_, ca = overlay(), Authority(scene)
    manifests.environment(all_)["LOOMCACHE_DISCOVERY_PLUGIN"]["value"] = "dns"  # The emulator has no API server.
    names = manifests.one(all_, "Certificate", "loomcache-tls")["spec"]["dnsNames"]
    first, second = (ca.issue("loomcache", hosts=names) for _ in range(2))
    for name, data in (("loomcache-tls", {path.name: path.read_text() for path in first.directory.iterdir()}),
                       ("loomcache-password", {"password": "for clients", "cluster": "for nodes"})):
        all_.append({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": data})
    kubernetes = Kubernetes(scene, all_, subnet(131))
    kubernetes.ready()
    kubernetes.ask("scale", "4")
    kubernetes.ready()
    kubernetes.settled(*FIRST, "loomcache-3")

    def is_renewed(pod, address):
        with Wire(PORT, host=address, tls=ca.client(), name=f"{pod}.loomcache-headless") as wire:
            assert wire.ask("GET", "k").startswith("NOAUTH") and wire.ask("AUTH", "for clients") == "OK"
            return int(wire.socket.getpeercert()["serialNumber"], 16) == second.x509.serial_number
    for pod, address in kubernetes.addresses().items():
        shutil.copytree(second.directory, kubernetes.state / "vol" / f"tls-{pod}", dirs_exist_ok=True,
                        copy_function=shutil.copyfile)
        (kubernetes.state / "vol" / f"tls-{pod}").chmod(0o755)
        until(lambda pod=pod, address=address: is_renewed(pod, address), f"{pod} to show the new certificate")
    assert not any(pod["restarts"] for pod in kubernetes.pods().values())
    kubernetes.finish()
