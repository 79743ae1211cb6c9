"""This suite checks deploy/kubernetes and compose.yaml without running a cluster.

Names, ports and selectors must be consistent, and the node must accept the configuration.
"""
import re
import shutil

import pytest
import yaml

from kit import where
from kit.kustomize import hash_of, render
from kit.manifests import DEPLOY, KUBERNETES, accepted, compare, container, environment, of_kind, one

OVERLAYS = ("env", "dns")


def test_every_file_is_yaml():
    files = [*KUBERNETES.rglob("*.yaml"), where.SOURCE / "compose.yaml", DEPLOY / "prometheus.yml"]
    assert len(files) > 8
    for path in files:
        assert list(yaml.safe_load_all(path.read_text())), path
    for directory in KUBERNETES.rglob("kustomization.yaml"):
        listed = yaml.safe_load(directory.read_text()).get("resources", [])
        for path in directory.parent.glob("*.yaml"):
            assert path.name == "kustomization.yaml" or path.name in listed, path
        for name in listed:
            assert (directory.parent / name).exists(), f"{directory} names {name}"


@pytest.mark.slow
def test_rendered_as_kubectl_does():
    """The expected hashes come from kustomize's own examples."""
    assert hash_of({"one": ""}) == "9g67k2htb6"
    assert hash_of({"two": "2", "one": "", "three": "3"}) == "f5h7t85m9b"
    for overlay in (*OVERLAYS, "kubernetes"):
        compare(KUBERNETES / "overlays" / overlay)


def test_the_overlays_differ_in_one_value():
    """Switching the discovery method requires changing only one line."""
    env, dns = (render(KUBERNETES / "overlays" / overlay) for overlay in ("env", "dns"))
    variable = environment(env)["LOOMCACHE_DISCOVERY_PLUGIN"]
    assert variable["value"] == "env" and env != dns
    variable["value"] = "dns"
    assert env == dns


def test_selectors_find_the_pods():
    for overlay in OVERLAYS:
        all_ = render(KUBERNETES / "overlays" / overlay)
        pod = one(all_, "StatefulSet")["spec"]["template"]
        labels = {*pod["metadata"]["labels"].items(),
                  *(("statefulset.kubernetes.io/pod-name", f"loomcache-{i}") for i in range(3))}
        selectors = [one(all_, "StatefulSet")["spec"]["selector"]["matchLabels"],
                     one(all_, "PodDisruptionBudget")["spec"]["selector"]["matchLabels"],
                     one(all_, "NetworkPolicy")["spec"]["podSelector"]["matchLabels"]]
        selectors += [service["spec"]["selector"] for service in of_kind(all_, "Service")]
        selectors += [c["labelSelector"]["matchLabels"]
                      for c in pod["spec"]["topologySpreadConstraints"]]
        for selector in selectors:
            assert selector.items() <= labels, (overlay, selector)


def test_ports_have_one_name_and_number():
    for overlay in OVERLAYS:
        all_ = render(KUBERNETES / "overlays" / overlay)
        ports = {port["name"]: port["containerPort"] for port in container(all_)["ports"]}
        assert ports == {"cache": 7654, "peer": 17654, "metrics": 9090, "health": 8080}
        for service in of_kind(all_, "Service"):
            for port in service["spec"]["ports"]:
                assert port["port"] == ports[port["targetPort"]] == ports[port["name"]], port
        for probe in ("startupProbe", "livenessProbe", "readinessProbe"):
            assert container(all_)[probe]["httpGet"]["port"] in ports, probe
        for rule in one(all_, "NetworkPolicy")["spec"]["ingress"]:
            for port in rule["ports"]:
                assert port["port"] in ports, port
        config = one(all_, "ConfigMap")["data"]["loomcache.ini"]
        numbers = {int(number) for number in re.findall(r"^port = (\d+)$", config, re.M)}
        assert numbers == set(ports.values()), numbers


def test_volumes_and_names_meet():
    for overlay in OVERLAYS:
        all_ = render(KUBERNETES / "overlays" / overlay)
        spec = one(all_, "StatefulSet")["spec"]
        claims = {claim["metadata"]["name"]: claim for claim in spec["volumeClaimTemplates"]}
        volumes = {volume["name"]: volume for volume in spec["template"]["spec"]["volumes"]}
        mounts = {m["name"]: m["mountPath"] for m in container(all_)["volumeMounts"]}
        assert set(mounts) == set(claims) | set(volumes)
        one(all_, "ConfigMap", volumes["config"]["configMap"]["name"])
        assert container(all_)["args"] == [mounts["config"] + "/loomcache.ini"]
        config = one(all_, "ConfigMap")["data"]["loomcache.ini"]
        assert f"dir = {mounts['wal-data']}\n" in config
        claim = claims["wal-data"]["spec"]
        assert claim["accessModes"] == ["ReadWriteOnce"]
        assert claim["resources"]["requests"]["storage"] == "25Gi"
        headless = one(all_, "Service", spec["serviceName"])["spec"]
        assert headless["clusterIP"] == "None" and headless["publishNotReadyAddresses"] is True
        assert all("namespace" not in x["metadata"] for x in all_), "a namespace is named"


def test_nodes_know_their_names():
    for overlay in OVERLAYS:
        all_ = render(KUBERNETES / "overlays" / overlay)
        spec, variables = one(all_, "StatefulSet")["spec"], environment(all_)
        service = spec["serviceName"]
        order = [x["name"] for x in container(all_)["env"]]
        assert variables["LOOMCACHE_NODE_ID"]["valueFrom"]["fieldRef"]["fieldPath"] == \
            "metadata.name"
        assert variables["LOOMCACHE_CLUSTER_HOST"]["value"] == f"$(LOOMCACHE_NODE_ID).{service}"
        assert order.index("LOOMCACHE_NODE_ID") < order.index("LOOMCACHE_CLUSTER_HOST")
        assert variables["LOOMCACHE_DISCOVERY_PLUGIN"]["value"] == overlay
        config = one(all_, "ConfigMap")["data"]["loomcache.ini"]
        assert f"expect = {spec['replicas']}\n" in config
        names = [f"loomcache-{i}" for i in range(spec["replicas"])]
        want = [f"{name}={name}.{service}:7654" for name in names]
        assert [x.strip() for x in variables["LOOMCACHE_NODES"]["value"].split(",")] == want
        assert variables["LOOMCACHE_DISCOVERY_DNS_NAME"]["value"] == service


def test_a_pod_may_do_little_and_lives_without_a_quorum():
    for overlay in OVERLAYS:
        all_ = render(KUBERNETES / "overlays" / overlay)
        spec = one(all_, "StatefulSet")["spec"]
        pod, box = spec["template"]["spec"], container(all_)
        assert spec["podManagementPolicy"] == "Parallel"
        assert pod["securityContext"]["runAsNonRoot"] is True
        assert pod["securityContext"]["runAsUser"] == pod["securityContext"]["fsGroup"] == 7654
        assert pod["securityContext"]["seccompProfile"] == {"type": "RuntimeDefault"}
        assert box["securityContext"] == {
            "allowPrivilegeEscalation": False, "readOnlyRootFilesystem": True,
            "capabilities": {"drop": ["ALL"]}}
        assert pod["automountServiceAccountToken"] is False and pod["enableServiceLinks"] is False
        assert box["startupProbe"]["httpGet"]["path"] == "/livez"
        assert box["livenessProbe"]["httpGet"]["path"] == "/livez"
        assert box["readinessProbe"]["httpGet"]["path"] == "/readyz"
        wait = int(box["lifecycle"]["preStop"]["exec"]["command"][1])
        # The documented time limits of the shutdown phases are 200 ms, 3, 11, 10, 10, 3 and 10 s.
        assert pod["terminationGracePeriodSeconds"] >= wait + 48
        assert one(all_, "PodDisruptionBudget")["spec"]["maxUnavailable"] == 1


@pytest.mark.slow
def test_components_fit(scene):
    for name in ("password", "servicemonitor"):
        directory = scene.directory / name
        shutil.copytree(KUBERNETES, directory)
        path = directory / "overlays" / "dns" / "kustomization.yaml"
        path.write_text(path.read_text() + f"components: [../../components/{name}]\n")
        compare(path.parent)
        all_ = render(path.parent)
        if name == "password":
            wanted = {"LOOMCACHE_SERVER_REQUIREPASS": "password", "LOOMCTL_PASSWORD": "password",
                      "LOOMCACHE_CLUSTER_SECRET": "cluster"}
            mounts = {mount["mountPath"]: mount["name"] for mount in container(all_)["volumeMounts"]}
            volumes = {x["name"]: x for x in one(all_, "StatefulSet")["spec"]["template"]["spec"]["volumes"]}
            for variable, key in wanted.items():
                mount_path, file = environment(all_)[f"{variable}_FILE"]["value"].rsplit("/", 1)
                secret = volumes[mounts[mount_path]]["secret"]
                assert secret["secretName"] == "loomcache-password" and {"key": key, "path": file} in secret["items"]
        else:
            monitor = one(all_, "ServiceMonitor")["spec"]
            wanted = monitor["selector"]["matchLabels"].items()
            services = [s for s in of_kind(all_, "Service")
                        if wanted <= s["metadata"].get("labels", {}).items()]
            assert [s["metadata"]["name"] for s in services] == ["loomcache-headless"]
            ports = [port["name"] for port in services[0]["spec"]["ports"]]
            assert monitor["endpoints"][0]["port"] in ports


def test_the_node_accepts_what_kubernetes_gives_it(scene):
    for overlay in OVERLAYS:
        all_ = render(KUBERNETES / "overlays" / overlay)
        variables = {k: x["value"] for k, x in environment(all_).items() if "value" in x}
        variables["LOOMCACHE_NODE_ID"] = "loomcache-0"
        variables["LOOMCACHE_CLUSTER_HOST"] = "loomcache-0.loomcache-headless"
        accepted(scene, one(all_, "ConfigMap")["data"]["loomcache.ini"], variables)


def test_compose(scene):
    compose = yaml.safe_load((where.SOURCE / "compose.yaml").read_text())
    nodes = {name: x for name, x in compose["services"].items() if name.startswith("loomcache-")}
    assert list(nodes) == [f"loomcache-node{i}" for i in (1, 2, 3)]
    volumes = set()
    for i, (name, node) in enumerate(nodes.items()):
        variables = node["environment"]
        assert node["ports"][:2] == [f"{7654 + i}:7654", f"{9090 + i}:9090"]
        assert variables["LOOMCACHE_NODE_ID"] == variables["LOOMCACHE_CLUSTER_HOST"] == name
        assert variables["LOOMCACHE_CLUSTER_EXPECT"] == str(len(nodes))
        alias = node["networks"]["default"]["aliases"]
        assert variables["LOOMCACHE_DISCOVERY_DNS_NAME"] in alias
        assert node["read_only"] and node["cap_drop"] == ["ALL"]
        volume, directory = node["volumes"][0].split(":")
        assert volume in compose["volumes"] and directory == "/var/lib/loomcache/wal"
        volumes.add(volume)
        accepted(scene, "", variables)
    taken = [port.split(":")[0] for x in compose["services"].values() for port in x["ports"]]
    assert len(taken) == len(set(taken)) and len(volumes) == len(nodes)
    scrape = yaml.safe_load((DEPLOY / "prometheus.yml").read_text())["scrape_configs"][0]
    assert scrape["static_configs"][0]["targets"] == [f"{name}:9090" for name in nodes]
