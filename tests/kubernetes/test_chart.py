"""These tests check the Helm chart without a cluster."""
import json
import re
import shutil

import pytest
import yaml

from programs import CHART, HERE, SOURCE, attempt, output
from kit import where

pytestmark = pytest.mark.slow
S3 = {"bucket": "backups", "endpoint": "http://s3:9000", "region": "eu", "existingSecret": "s3"}
MONITORED = {"serviceMonitor": {"enabled": True}, "prometheusRule": {"enabled": True}, "dashboard": {"enabled": True}}
MODES = {
    "replication": {},
    "cache": {"architecture": "cache", "replicaCount": 6, "metrics": {"enabled": False}},
    "standalone": {"architecture": "standalone", "backup": {"enabled": True},
                   "restore": {"enabled": True, "existingClaim": "old-backup"}},
    "in_memory": {"architecture": "standalone", "persistence": {"enabled": False}, "auth": {"enabled": False}},
    "memcached": {"architecture": "cache", "memcached": {"enabled": True, "database": 0, "user": "default"}},
    "dns": {"cluster": {"discovery": "dns"}, "clusterDomain": "", "networkPolicy": {"allowExternal": False}},
    "usual_values": {
        "architecture": "standalone", "persistence": {"existingClaim": "{{ .Release.Name }}-data"},
        "sidecars": [{"name": "proxy", "image": "proxy:1"}], "updateStrategy": {"type": "OnDelete"},
        "memcached": {"enabled": True, "database": 1},
        "service": {"type": "LoadBalancer", "nodePorts": {"redis": 30001, "memcached": "30002"},
                    "loadBalancerSourceRanges": ["10.0.0.0/8"]},
        "extraVolumes": [{"name": "a", "secret": {"secretName": "a"}},
                         {"name": "b", "persistentVolumeClaim": {"claimName": "b"}}],
        "extraVolumeMounts": [{"name": "a", "mountPath": "/a"}],
        "extraEnvVars": [{"name": "A", "valueFrom": {"secretKeyRef": {"name": "a", "key": "a"}}},
                         {"name": "B", "value": "b"}]},
    "rotation": {"auth": {"secondPassword": "new"},
                 "cluster": {"secret": {"existingSecret": "s", "existingSecretSecondKey": "new"}}},
    "longest_names": {"fullnameOverride": "n" * 63, "clusterDomain": "d" * 60 + ".example"},
    "all_options": {
        "auth": {"existingSecret": "{{ .Release.Name }}-redis", "existingSecretPasswordKey": "redis-password",
                 "acl": {"enabled": True, "users": [{"username": "app", "keys": "~app:*", "commands": "+@all"}]}},
        "tls": {"enabled": True, "certManager": {"enabled": True}}, "memcached": {"enabled": True, "database": 1},
        "metrics": {**MONITORED, "otlp": {"endpoint": "http://collector:4318/v1/metrics"}},
        "backup": {"enabled": True, "s3": S3}, "restore": {"enabled": True, "s3": S3},
        "plugins": [{"image": "plugins:1", "files": ["/tally.so"], "libraries": ["/lib/libz.so.1"]}],
        "configuration": {"storage": {"max_items": 10000000}},
        "global": {"imagePullSecrets": ["pull"], "defaultStorageClass": "fast"},
        "commonLabels": {"team": "shop"}, "commonAnnotations": {"owner": "shop"}, "nodeSelector": {"disk": "ssd"},
        "tolerations": [{"operator": "Exists"}], "resources": {"limits": {"cpu": "2"}}},
}
# These values select an example of each kind, as docs/plugins/deploying.md describes.
THIRD_PARTY = {
    "plugins": [{"image": "plugins:1", "files": [
        f"/{name}.so" for name in "random tally perfile listfile jsonpage rowfiles linekv".split()]}],
    "cluster": {"discovery": "listfile"},
    "configuration": {
        "eviction": {"policy": "random_c", "random_c": {"draws": 5}}, "plugins": {"commands": "tally"},
        "storage": {"backend": "perfile", "perfile": {"dir": "values"}}, "discovery": {"listfile": {"path": "/peers"}},
        "exporter": {"plugins": "jsonpage", "jsonpage": {"port": 9191}},
        "source": {"users": {"plugin": "rowfiles", "prefix": "user:"}},
        "protocol": {"linekv": {"port": 7000, "database": 0, "user": "default"}}},
}
REFUSED = {
    "cluster.discovery=Not a name": "discovery",
    "plugins[0].image=a,plugins[0].files={/a/x.so,/b/x.so}": "two files with the name x.so",
    "service.ports.redis=7000,configuration.protocol.mine.port=7000": "also in service.ports",
    "replicaCount=2": "less than cluster.replicas", "persistence.enabled=false": "needs persistence.enabled",
    "architecture=cache,backup.enabled=true": "other than cache", "restore.enabled=true": "exactly one of restore",
    "tls.enabled=true": "exactly one of tls", "architecture=sentinel": "architecture",
    "persistance.size=1": "persistance",
    "auth.acl.enabled=true,auth.acl.users[0].username=default": "username", "backup.keep=0": "keep",
    "memcached.enabled=true": "needs memcached.database", "memcached.database=16": "database",
    "memcached.enabled=true,memcached.database=1,memcached.user=app": "neither default nor",
    "memcached.enabled=true,memcached.database=1,service.ports.redis=11211": "must differ",
    "configuration.eviction.polcy=lru": "eviction.polcy is not a setting",
    "configuration.evicton.policy=lru": "evicton.policy is not a setting",
    "configuration.eviction.lfu.sample=1": "lfu.sample is not a setting",
    "configuration.server.port=6379": "the chart sets it", "configuration.persistence.dir=/tmp": "the chart sets it",
    "configuration.users.default=off": "log in as that user",
    "persistence.existingClaim=data": "needs architecture=standalone",
    "updateStrategy.rollingUpdate.maxUnavailable=2": "must be 1", "service.nodePorts.redis=30001": "needs service.type",
    "service.loadBalancerSourceRanges[0]=10.0.0.0/8": "needs service.type", "rbac.create=false": "needs rbac.create",
    "auth.existingSecret=s,auth.secondPassword=p": "Use auth.existingSecretSecondPasswordKey",
    "cluster.secret.existingSecretSecondKey=k": "Use cluster.secret.existingSecretSecondKey",
}


@pytest.fixture(autouse=True)
def no_cluster(monkeypatch):
    monkeypatch.setenv("KUBECONFIG", "/dev/null")  # Helm must not contact the user's cluster.


def render(values, chart=CHART, release="shop"):
    """Returns the objects by (kind, name)."""
    text = output("helm", "template", release, chart, "--namespace", "prod", "-f", "-", stdin=json.dumps(values))
    objects = [one for one in yaml.safe_load_all(text) if one]
    by_name = {(one["kind"], one["metadata"]["name"]): one for one in objects}
    assert len(by_name) == len(objects), "two objects have the same name"
    return by_name


def validate(objects):
    return attempt("node", HERE / "schemas/validate.mjs", stdin=json.dumps(list(objects.values())))


def pod_of(objects):
    return next(one for (kind, _), one in objects.items() if kind == "StatefulSet")["spec"]["template"]


def ini_of(objects):
    configure, = (one for one in pod_of(objects)["spec"]["initContainers"] if one["name"] == "configure")
    return configure["env"][0]["value"] + "\n"


def check_configuration(objects, directory):
    """Runs --check-config with the pod's file and variables. Files in `directory` replace the mounted Secrets
    and plugins. Returns the output."""
    (directory / "secret").write_text("a long secret for the check")
    (directory / "secret").chmod(0o600)
    output("openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-days", "90", "-subj", "/CN=shop-loomcache-0",
           "-keyout", directory / "tls.key", "-out", directory / "tls.crt")
    shutil.copy(directory / "tls.crt", directory / "ca.crt")
    for name in re.findall(r"/opt/loomcache-plugins/(\w+)\.so", ini_of(objects)):
        output("cc", "-shared", "-fPIC", "-I", SOURCE / "include", *SOURCE.glob(f"examples/*/{name}.c"),
               "-o", directory / f"{name}.so")
    (directory / "node.ini").write_text(ini_of(objects).replace("/opt/loomcache-plugins", str(directory)))
    variables, fetched = {}, {"LOOMCACHE_CLUSTER_EXPECT": "3"}
    for one in pod_of(objects)["spec"]["containers"][0]["env"]:
        value = one.get("value", fetched.get(one["name"], "$(LOOMCACHE_NODE_ID)"))
        value = value.replace("$(LOOMCACHE_NODE_ID)", "shop-loomcache-0")
        value = value.replace("/etc/loomcache-tls", str(directory))
        variables[one["name"]] = re.sub("^/etc/loomcache-.*", str(directory / "secret"), value)
    done = attempt(where.program(), "--check-config", directory / "node.ini", env=variables)
    warnings = [line for line in done.stderr.splitlines() if "no password" not in line]
    assert done.returncode == 0 and not warnings, done.stderr
    return done.stdout


@pytest.mark.parametrize("values", MODES.values(), ids=list(MODES))
def test_mode(values, tmp_path):
    """The chart passes lint, its objects match their schemas, and the node accepts the configuration of a pod."""
    (tmp_path / "values.json").write_text(json.dumps(values))
    output("helm", "lint", "--strict", CHART, "-f", tmp_path / "values.json")
    objects = render(values)
    done = validate(objects)
    assert done.returncode == 0, done.stdout + done.stderr
    check_configuration(objects, tmp_path)


def test_a_third_party_plugin_of_each_kind(tmp_path):
    objects = render(THIRD_PARTY)
    assert validate(objects).returncode == 0
    summary = check_configuration(objects, tmp_path)
    assert "eviction random_c, storage perfile, discovery listfile, 2 exporters" in summary, summary
    assert "plugins = prometheus, jsonpage\n" in ini_of(objects)
    node = pod_of(objects)["spec"]["containers"][0]
    assert {"name": "port-7000", "containerPort": 7000} in node["ports"]
    assert "LOOMCACHE_NODE_MACHINE" in [one["name"] for one in node["env"]]
    assert objects["Service", "shop-loomcache"]["spec"]["ports"][1:] == [
        {"name": "port-7000", "port": 7000, "targetPort": "port-7000"}]
    rules = objects["NetworkPolicy", "shop-loomcache"]["spec"]["ingress"]
    assert {"ports": [{"port": "cache"}, {"port": "port-7000"}]} in rules


def test_libraries_are_copied_but_not_loaded_as_plugins(tmp_path):
    """The test runs the command of the init container, with a directory in place of the volume."""
    for name in "a.so", "libb.so.1.2":
        (tmp_path / name).write_text(name)
    (tmp_path / "libb.so.1").symlink_to("libb.so.1.2")
    objects = render({"plugins": [{"image": "plugins:1", "files": ["a.so"], "libraries": ["libb.so.1"]}],
                      "configuration": {"plugins": {"load": ["c.so", "d.so"]}}})
    assert "load = /opt/loomcache-plugins/a.so, c.so, d.so\n" in ini_of(objects)
    copier, node = pod_of(objects)["spec"]["initContainers"][0], pod_of(objects)["spec"]["containers"][0]
    output(*(word.replace("$$", "$").replace("/loomcache-volume", str(tmp_path))
             for word in copier["command"] + copier["args"]), cwd=tmp_path)
    assert {"name": "LD_LIBRARY_PATH", "value": "/opt/loomcache-plugins/lib"} in node["env"]
    assert [(tmp_path / "trusted" / name).read_text() for name in ("a.so", "lib/libb.so.1")] == ["a.so", "libb.so.1.2"]


def test_generated_files_are_current():
    output(SOURCE / "scripts/generate-chart", "--check")


def test_the_validator_finds_mistakes():
    objects = render(MODES["all_options"])
    objects["Certificate", "shop-loomcache-tls"]["spec"]["dnsName"] = "misspelled"
    pod_of(objects)["spec"]["terminationGracePeriodSeconds"] = "long"
    problems = validate(objects).stdout
    assert "unknown field /spec/dnsName" in problems and "terminationGracePeriodSeconds" in problems, problems


def test_invalid_values_are_refused():
    for values, message in REFUSED.items():
        done = attempt("helm", "template", CHART, "--set", values)
        assert done.returncode != 0 and message in done.stderr, (values, done.stderr)


def test_a_setting_restarts_the_pods_but_scaling_does_not():
    pod = pod_of(render({}))
    assert pod == pod_of(render({"replicaCount": 5}))
    assert pod_of(render({"architecture": "cache"})) == pod_of(render({"architecture": "cache", "replicaCount": 9}))
    assert pod != pod_of(render({"configuration": {"eviction": {"policy": "sieve"}}}))
    assert pod != pod_of(render({"auth": {"password": "new"}}))
    assert pod != pod_of(render({"cluster": {"secret": {"value": "new"}}}))


@pytest.mark.parametrize("values", MODES.values(), ids=list(MODES))
def test_two_renderings_are_equal(values):
    """Argo CD renders the chart again and again, so no secret or certificate may be generated by a template."""
    assert render(values) == render(values)


@pytest.mark.parametrize("mode", ["cache", "rotation", "all_options"])
def test_a_second_apply_changes_no_job_or_pod(mode):
    """Kubernetes refuses such a change, so an object with another content needs another name."""
    before = render({})
    for key, one in render(MODES[mode]).items():
        assert key[0] not in ("Job", "Pod") or before.get(key, one)["spec"] == one["spec"], key


def test_the_usual_values():
    objects = render(MODES["usual_values"])
    spec, service = objects["StatefulSet", "shop-loomcache"]["spec"], objects["Service", "shop-loomcache"]["spec"]
    assert [port["nodePort"] for port in service["ports"]] == [30001, 30002]
    assert service["loadBalancerSourceRanges"] == ["10.0.0.0/8"] and spec["updateStrategy"] == {"type": "OnDelete"}
    assert "volumeClaimTemplates" not in spec and "optional" not in json.dumps(spec["template"]["spec"]["volumes"])
    claim = {"name": "wal-data", "persistentVolumeClaim": {"claimName": "shop-data"}}
    assert claim in pod_of(objects)["spec"]["volumes"]


def test_the_memcached_port():
    assert "memcached" not in json.dumps(list(render({}).values()))
    values = {"memcached": {"enabled": True, "database": 2}, "service": {"ports": {"memcached": 11311}},
              "networkPolicy": {"allowExternal": False}}
    objects = render(values)
    node = pod_of(objects)["spec"]["containers"][0]
    assert {"name": "memcached", "containerPort": 11211} in node["ports"]
    assert {"name": "LOOMCACHE_SERVER_ALLOW_OPEN", "value": "false"} in node["env"]
    assert objects["Service", "shop-loomcache"]["spec"]["ports"][1] == {
        "name": "memcached", "port": 11311, "targetPort": "memcached"}
    rule, = (rule for rule in objects["NetworkPolicy", "shop-loomcache"]["spec"]["ingress"]
             if {"port": "memcached"} in rule["ports"])
    assert rule["from"] == [{"podSelector": {"matchLabels": {"shop-loomcache-client": "true"}}}]
    assert "[protocol.memcached]\ndatabase = 2\nport = 11211\nuser =\n" in ini_of(objects)
    for user, note in ("", "must log in with SASL"), ("default", "WARNING: Memcached clients need no password"):
        values["memcached"]["user"] = user
        notes = output("helm", "install", "shop", CHART, "--dry-run=client", "-f", "-", stdin=json.dumps(values))
        assert ".svc:11311" in notes and note in notes


def test_alerts_select_only_their_release(tmp_path):
    rules = render(MODES["all_options"])["PrometheusRule", "shop-loomcache"]["spec"]
    (tmp_path / "rules.yml").write_text(yaml.safe_dump(rules))
    output("promtool", "check", "rules", tmp_path / "rules.yml")
    for rule in (rule for group in rules["groups"] for rule in group["rules"]):
        selectors = re.findall(r"\b(?:up|loomcache_\w+)\b(\{[^,}]*)?", rule["expr"])
        assert set(selectors) == {'{job="loomcache/prod/shop-loomcache"'}, rule


def test_a_missing_or_old_backup_fires_an_alert(tmp_path):
    groups = render(MODES["all_options"])["PrometheusRule", "shop-loomcache"]["spec"]["groups"]
    rules = [rule for group in groups for rule in group["rules"] if "Backup" in rule.get("alert", "")]
    (tmp_path / "rules.yml").write_text(yaml.safe_dump({"groups": [{"name": "backups", "rules": rules}]}))
    series = 'loomcache_backup_last_success_timestamp_seconds{job="loomcache/prod/shop-loomcache"}'
    cases = {"0x28": ["LoomcacheBackupMissing"], "60x2 0x26": ["LoomcacheBackupOld"], "0x20 72000x8": []}
    tests = [{"interval": "1h", "input_series": [{"series": series, "values": values}], "promql_expr_test": [{
        "expr": 'count by (alertname) (ALERTS{alertstate="firing"})', "eval_time": "28h",
        "exp_samples": [{"labels": f'{{alertname="{alert}"}}', "value": 1} for alert in alerts]}]}
        for values, alerts in cases.items()]
    (tmp_path / "test.yml").write_text(yaml.safe_dump(
        {"rule_files": ["rules.yml"], "evaluation_interval": "1h", "tests": tests}))
    output("promtool", "test", "rules", tmp_path / "test.yml")


def test_as_a_subchart_twice(tmp_path):
    shutil.copytree(CHART, tmp_path / "charts/loomcache")
    (tmp_path / "Chart.yaml").write_text(yaml.safe_dump({
        "apiVersion": "v2", "name": "shop", "version": "1.0.0",
        "dependencies": [{"name": "loomcache", "version": "^1.0.0-0", "alias": alias, "condition": f"{alias}.enabled"}
                         for alias in ("redis", "pages")]}))
    values = {"global": {"imageRegistry": "registry.example"}, "redis": {"enabled": True},
              "pages": {"architecture": "cache"}}
    sets = [one["spec"] for (kind, _), one in render(values, tmp_path, "x" * 53).items() if kind == "StatefulSet"]
    assert len(sets) == 2 and sets[0]["selector"] != sets[1]["selector"]
    for spec in sets:
        assert len(spec["serviceName"]) < 64
        assert spec["template"]["spec"]["containers"][0]["image"] == "registry.example/loomcache:1.0"
