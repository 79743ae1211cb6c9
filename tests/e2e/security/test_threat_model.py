"""This suite compares the table of deployments in the threat model with the files of those deployments."""
import configparser
import re

import yaml

from kit import kustomize, manifests, where

DOCKERFILE = (where.SOURCE / "Dockerfile").read_text()


def image(stage):
    """Returns the environment of a target of the Dockerfile."""
    body = re.search(rf"^FROM runtime{stage}\n(.*?)(?=^FROM |\Z)", DOCKERFILE, re.M | re.S)[1].replace("\\\n", "")
    return dict(word.split("=", 1) for line in re.findall(r"^ENV (.*)", body, re.M) for word in line.split())


def defenses(variables):
    """Returns the cells of a row: password, cluster secret, TLS and allow_open."""
    given = {name.removeprefix("LOOMCACHE_") for name, value in variables.items() if value}
    assert not given & {"SERVER_ADMIN_SOCKET", "SERVER_ENABLE_PROTECTED_CONFIGS", "CONSOLE_ALLOW_OPEN",
                        "SERVER_SANDBOX"}
    assert not given & {"SERVER_REQUIREPASS", "CLUSTER_SECRET"}, "a secret is in the environment"
    return ["SERVER_REQUIREPASS_FILE" in given, "CLUSTER_SECRET_FILE" in given, "TLS_CERT_FILE" in given,
            variables.get("LOOMCACHE_SERVER_ALLOW_OPEN") == "true"]


def of_compose(path):
    services = yaml.safe_load((where.SOURCE / path).read_text())["services"].values()
    return [defenses({**image(""), **each["environment"]}) for each in services
            if each["image"].startswith("loomcache")]


def of_overlay(name):
    objects, ini = kustomize.render(manifests.KUBERNETES / "overlays" / name), configparser.ConfigParser()
    ini.read(manifests.KUBERNETES / "base" / "loomcache.ini")
    in_file = {f"LOOMCACHE_{section}_{key}".upper(): value for section in ini for key, value in ini[section].items()}
    in_pod = {name: entry.get("value", "from elsewhere") for name, entry in manifests.environment(objects).items()}
    rules = manifests.one(objects, "NetworkPolicy")["spec"]["ingress"]
    assert [port["port"] for rule in rules if "from" not in rule for port in rule["ports"]] == ["metrics", "health"]
    return defenses({**in_file, **image(""), **in_pod})


def of_chart():
    """The component `password` is generated from the chart, and shows what auth.enabled does to allow_open."""
    values = yaml.safe_load((manifests.DEPLOY / "helm" / "loomcache" / "values.yaml").read_text())
    assert values["networkPolicy"]["enabled"] and values["networkPolicy"]["allowExternal"]
    assert not values["configuration"] and not values["memcached"]["enabled"]
    return [values["auth"]["enabled"], values["cluster"]["secret"]["enabled"], values["tls"]["enabled"],
            not values["auth"]["enabled"] or of_overlay("secured")[3]]


def test_the_table_of_deployments_is_true():
    overlays = {path.name for path in (manifests.KUBERNETES / "overlays").iterdir()}
    assert set(re.findall(r"^FROM runtime(.*)", DOCKERFILE, re.M)) == {"", " AS redis", " AS memcached"}
    # The launcher sets allow_open for memcached, unless it has a file of logins.
    memcached = {"LOOMCACHE_SERVER_ALLOW_OPEN": "true", **image(" AS memcached")}
    found = {"The default image": [defenses(image(""))],
             "The images `redis` and `memcached`": [defenses(image(" AS redis")), defenses(memcached)],
             "`compose.yaml`": of_compose("compose.yaml"),
             "`deploy/secured/compose.node.yaml`": of_compose("deploy/secured/compose.node.yaml"),
             "`deploy/secured/compose.cluster.yaml`": of_compose("deploy/secured/compose.cluster.yaml"),
             "The Kubernetes overlay `secured`": [of_overlay("secured")],
             "The other Kubernetes overlays": [of_overlay(name) for name in overlays - {"secured"}],
             "The Helm chart": [of_chart()]}
    page = (where.SOURCE / "docs" / "concepts" / "threat-model.md").read_text()
    rows = [line.strip("| ").split(" | ") for line in page.split("## Defaults of")[1].split("\n## ")[0].splitlines()
            if line.startswith("| ")]
    stated = {name: [cell == "Yes" for cell in cells[:4]] for name, *cells in rows[1:]}
    assert stated.keys() == found.keys()
    for name, nodes in found.items():
        assert nodes and all(node == stated[name] for node in nodes), (name, nodes)
