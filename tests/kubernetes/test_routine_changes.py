"""These tests make routine changes on a real Kubernetes. Each one works without an error reply, or is refused."""
import contextlib
import json
import os

import pytest

from programs import CHART, SOURCE, attempt, output
import guide
from release import LIMIT_S, Release, slowly
from steps import GUIDE, follow, issue_certificate
from kit.wire import Refused, Wire

pytestmark = [pytest.mark.long, pytest.mark.timeout(3600)]
USERS = {"enabled": True, "users": [{"username": "app", "keys": "~*", "commands": "+@all"}]}
UNSAFE = [
    ("is not a setting", {"configuration": {"eviction": {"polcy": "sieve"}}}),
    ("seive", {"configuration": {"eviction": {"policy": "seive"}}}),
    ("max_memory", {"extraEnvVars": [{"name": "LOOMCACHE_STORAGE_MAX_MEMORY", "value": "much"}]}),
    ("[users] app", {"auth": {"acl": {"enabled": True, "users": [{"username": "app", "commands": "+gte"}]}}}),
    ("getor", {"configuration": {"plugins": {"commands": "getor"}}}),
    ("missing.so", {"plugins": [{"image": "example/getor:1", "files": ["/plugins/missing.so"]}]}),
    ("does not start", {"configuration": {"log": {"file": "/read-only/node.log"}}}),
    ("accept the new password", {"auth": {"password": "in one step"}}),
    ("accept the new password", {"auth": {"existingSecret": "missing"}}),
    ("accept the new cluster secret", {"cluster": {"secret": {"value": "in one step"}}}),
    ("cannot work beside", {"cluster": {"secret": {"enabled": False}}}),
    ("cannot work beside", {"tls": {"enabled": True, "existingSecret": "loomcache-tls"}}),
]


def create_secret(release, name, **data):
    release.kubectl("apply", "-f", "-", stdin=json.dumps(
        {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": data}))


def check_logs(release):
    return release.kubectl("logs", "-l", "app.kubernetes.io/name=loomcache-check", "--all-containers",
                           "--ignore-errors")


def restart_pods(release, *ordinals):
    for ordinal in ordinals:
        release.kubectl("delete", "pod", f"{release.name}-{ordinal}")
        release.kubectl("wait", "--for=create", f"pod/{release.name}-{ordinal}", "--timeout=60s")
        release.settle(3)


def assert_refused_everywhere(release, password):
    for pod in release.pods():
        with release.connector(pod)() as wire:
            assert isinstance(wire.ask("AUTH", password), Refused)


def test_one_node_becomes_three(scene):
    """At first a quota keeps the new pods from starting. The first node is healthy, but `helm test` must fail."""
    release = scene.release
    release.apply(replicaCount=1, cluster={"replicas": 1})
    release.helm("test", release.name)
    writer = scene.writer()
    with writer.during():
        release.kubectl("create", "quota", "claims", "--hard=persistentvolumeclaims=1")
        release.helm("upgrade", release.name, CHART, "--set", "replicaCount=3,cluster.replicas=3")
        assert "knows 1 members, but replicaCount is 3" in release.refuse("test", release.name, "--logs")
        release.kubectl("delete", "quota", "claims")
        release.kubectl("annotate", "statefulset", release.name, "retry=now")  # The controller has backed off.
        release.settle(3)
        release.helm("test", release.name)
        restart_pods(release, 0)
    assert all(len(group["voters"]) == 3 for group in release.status()["groups"])
    with writer.during(pause_max_s=60):  # The only remaining pod restarts.
        release.helm("rollback", release.name)
        release.settle(1)
    release.helm("test", release.name)


def test_template_and_apply(scene):
    release, directory = scene.release, scene.directory()
    (directory / "deploy").symlink_to(SOURCE / "deploy")
    render, *check, apply = guide.commands(GUIDE, "Argo CD and helm template")

    def run(commands, **values):
        (directory / "values.yaml").write_text(json.dumps({"auth": {"acl": USERS}, **values}))
        return attempt("bash", "-ec", "\n".join(commands), cwd=directory)
    assert run([render, *check, apply], auth={"acl": USERS, "secondPassword": "removed later"}).returncode == 0
    release.settle(3)
    secrets = {key: release.secret(key) for key in ("password", "cluster", "user-app")}
    assert len(set(secrets.values())) == 3 and all(len(value) == 32 for value in secrets.values())
    with scene.writer().during():
        for commands in [render, *check, apply], [render, apply]:
            assert (done := run(commands)).returncode == 0, done
            release.settle(3)
        restart_pods(release, 1, 0)
        assert {key: release.secret(key) for key in secrets} == secrets

        mistake = {"configuration": {"eviction": {"policy": "seive"}}}
        before = release.uids()
        done = run([render, *(command.replace("=5m", "=30s") for command in check), apply], **mistake)
        assert done.returncode != 0 and release.uids() == before, done
        assert "seive" in check_logs(release)
    check_an_unchecked_mistake(scene, lambda: run([render, apply], **mistake), lambda: run([render, apply]))


def check_an_unchecked_mistake(scene, make, undo):
    """The mistake stops one pod. The others keep their own configuration when they restart."""
    release = scene.release

    def restarts(pod):
        return sum(one["restartCount"] for one in release.pods().get(pod, {}).get("status", {})
                   .get("containerStatuses", []))
    with scene.writer().during(pause_max_s=120, is_planned=False):
        make()
        slowly(lambda: restarts("loomcache-2"), "the last pod to fail")
        release.loomctl("shutdown", "--yes", pod="loomcache-1")
        slowly(lambda: restarts("loomcache-1"), "a container to restart", 60)
        assert release.ask("SET", "served", "1") == "OK"
        undo()
        release.settle(3)


def test_unsafe_changes_are_refused(scene):
    release = scene.release
    release.apply()
    with scene.writer().during():
        for message, values in UNSAFE:
            printed = release.refuse_upgrade(**values)
            assert message in printed or message in check_logs(release), (values, printed)
        restart_pods(release, 0)
        release.apply(configuration={"eviction": {"policy": "sieve"}})
        release.settle(3)
        release.refuse("rollback", release.name, "2")  # That revision was refused before.


def test_a_plugin_is_added_and_rolled_back(scene):
    """The plugin is that of the README. Each pod of the rollback must become ready beside pods that still have it."""
    release = scene.release
    release.apply()
    with scene.writer().during():
        release.apply(plugins=[{"image": "example/getor:1", "files": ["/plugins/getor.so"]}],
                      configuration={"plugins": {"commands": "getor"}})
        release.settle(3)
        assert [release.ask("GETOR", "color", "blue", pod=pod) for pod in release.pods()] == [b"blue"] * 3
        release.helm("rollback", release.name, "--wait", "--timeout", f"{LIMIT_S}s")
        release.settle(3)
    for pod in release.pods():
        with release.connector(pod)() as wire:
            assert "unknown command" in wire.ask("GETOR", "color", "blue")
    release.helm("test", release.name)


def test_a_scale_down_with_dns_discovery_needs_a_removal(scene):
    release = scene.release
    release.apply(replicaCount=5, cluster={"discovery": "dns"})
    release.settle(5)
    with scene.writer().during():
        assert "members loomcache-" in release.refuse_upgrade(replicaCount=3)
        for n in 4, 3:
            release.apply(replicaCount=n)
            slowly(lambda n=n: len(release.pods()) == n, f"exactly {n} pods")
            assert n == 3 or "could remove a majority" in release.refuse_upgrade(replicaCount=3)
            assert release.loomctl("cluster", "remove", f"loomcache-{n}", "--yes").returncode == 0
            release.settle(n)


def test_tls_is_switched_on_while_the_pods_are_stopped(scene):
    release = scene.release
    release.apply()
    release.ask("SET", "kept", "1")
    release.apply(replicaCount=0)
    release.kubectl("wait", "--for=delete", "pods", "-l", "app.kubernetes.io/name=loomcache", f"--timeout={LIMIT_S}s")
    release.tls = issue_certificate(scene, ["loomcache", f"*.loomcache-headless.{scene.namespace}.svc.cluster.local"])
    release.apply(replicaCount=3, tls={"enabled": True, "existingSecret": "loomcache-tls"})
    release.has_all({"kept": b"1"})


def test_the_longest_names_of_a_release_and_of_a_namespace_work_with_tls(scene):
    name = "loomcache-".ljust(45, "x")  # The chart shortens longer names to this length.
    assert len(scene.namespace) == 63
    release = Release(scene.namespace, name)
    release.tls = issue_certificate(scene, [name, f"*.{name}-headless.{scene.namespace}.svc.cluster.local"])
    release.apply(tls={"enabled": True, "existingSecret": "loomcache-tls"}, backup={"enabled": True})
    release.helm("test", name)
    with scene.writer(release).during():
        release.apply(configuration={"eviction": {"policy": "sieve"}})
        release.settle(3)
    release.run_backup("now")
    assert f"voters: {name}-" in release.loomctl("cluster", "status").stdout


def test_rotation_through_values(scene):
    release = scene.release
    release.apply()
    old = {key: release.secret(key) for key in ("password", "cluster")}
    new = {"PASSWORD": os.urandom(16).hex(), "SECRET": os.urandom(16).hex()}
    add, replace = guide.commands(GUIDE, "Change the password or the cluster secret")
    writer = scene.writer()
    with writer.during():
        output("bash", "-c", add, cwd=SOURCE, env={**os.environ, **new})
        release.password = new["PASSWORD"]
        writer.connect = release.connector()
        output("bash", "-c", replace, cwd=SOURCE, env={**os.environ, **new})
        release.settle(3)
        assert "accept the new password" in release.refuse("rollback", release.name, "1")
    assert [release.secret(key) for key in old] == list(new.values())
    assert_refused_everywhere(release, old["password"])


def test_existing_secrets_that_end_in_a_newline(scene):
    """The nodes, the users, the test, the backup, the restore and the rotation all read these Secrets."""
    release = scene.release
    create_secret(release, "own", password="old\n", cluster="s-old\n", app="for app\r\n", new="new\n", next="s-new\n")
    create_secret(release, "s3", AWS_ACCESS_KEY_ID=os.environ["ACCESS_KEY"] + "\n",
                  AWS_SECRET_ACCESS_KEY=os.environ["SECRET_KEY"] + "\n")
    s3 = {"bucket": "backups", "prefix": "newline", "endpoint": os.environ["S3_URL"], "existingSecret": "s3"}
    release.password = "old"
    release.apply(auth={"existingSecret": "own", "acl": {**USERS, "userSecret": "own"}},
                  cluster={"secret": {"existingSecret": "own"}}, backup={"enabled": True, "s3": s3})
    release.helm("test", release.name)
    assert release.ask("AUTH", "app", "for app") == "OK"
    writer = scene.writer()
    with writer.during():
        release.apply(auth={"existingSecretSecondPasswordKey": "new"},
                      cluster={"secret": {"existingSecretSecondKey": "next"}})
        release.password = "new"
        writer.connect = release.connector()
        release.apply(auth={"existingSecretPasswordKey": "new", "existingSecretSecondPasswordKey": ""},
                      cluster={"secret": {"existingSecretKey": "next", "existingSecretSecondKey": ""}})
        saved = writer.acknowledged.copy()
        release.run_backup("now")
    assert_refused_everywhere(release, "old")
    restored = Release(scene.namespace, "restored-loomcache")
    restored.apply(architecture="standalone", restore={"enabled": True, "s3": s3})
    restored.has_all(saved)


def test_recovery_after_a_change_of_users(scene):
    release = scene.release
    release.apply()
    release.ask("ACL", "SETUSER", "app", "on", ">for app", "~*", "+@all")
    release.ask("SET", "kept", "1")
    release.ask("WAIT", "2", "0")
    release.settle(3)
    release.kubectl("delete", "pvc", "wal-data-loomcache-1", "wal-data-loomcache-2", "--wait=false")
    release.kubectl("delete", "pod", "loomcache-1", "loomcache-2", "--force", "--grace-period=0")
    slowly(lambda: release.loomctl("cluster", "recover", "--unsafe", "--dry-run").returncode == 0,
           "the survivor to accept a recovery", 120)
    follow("Recover from the loss of most volumes")
    release.settle(3)
    release.has_all({"kept": b"1"})
    assert release.ask("AUTH", "app", "for app") == "OK"
    release.helm("test", release.name)


def test_the_volumes_are_enlarged(scene):
    """The test cluster resizes no volume, so this shows only that the claims ask for it and that no pod restarts."""
    release = scene.release
    output("kubectl", "patch", "storageclass", "root-owned", "-p", '{"allowVolumeExpansion": true}')
    release.apply()
    before = release.uids()
    with scene.writer().during():
        release.refuse_upgrade(persistence={"size": "20Gi"})
        follow("Enlarge the volumes")
        release.apply(replicaCount=4)
        release.settle(4)
    assert before.items() <= release.uids().items()
    assert [claim["spec"]["resources"]["requests"]["storage"] for claim in release.get("pvc")["items"]] == ["20Gi"] * 4


def test_a_sidecar_a_node_port_and_an_existing_claim(scene):
    release = scene.release
    release.kubectl("apply", "-f", "-", stdin=json.dumps({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}}))
    scene.callback(release.kubectl, "delete", "service", release.name)  # This frees the node port.
    sidecar = {"name": "sidecar", "image": "example/getor:1",
               "command": ["sh", "-c", "trap exit TERM; sleep infinity & wait"],
               "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}}
    release.apply(architecture="standalone", persistence={"existingClaim": "data"}, sidecars=[sidecar],
                  updateStrategy={"type": "OnDelete"}, service={"type": "NodePort", "nodePorts": {"redis": 30654}})
    release.kubectl("wait", "--for=condition=ready", "pod/loomcache-0", f"--timeout={LIMIT_S}s")
    release.kubectl("exec", "loomcache-0", "-c", "sidecar", "--", "true")
    pod = release.pods()["loomcache-0"]

    def answers():
        with contextlib.suppress(OSError), Wire(30654, host=pod["status"]["hostIP"]) as wire:
            return wire.ask("AUTH", release.secret("password")) == "OK"
        return False
    slowly(answers, "a reply on the node port", 60)
    assert [claim["metadata"]["name"] for claim in release.get("pvc")["items"]] == ["data"]
    release.apply(configuration={"eviction": {"policy": "sieve"}})
    assert "deletionTimestamp" not in release.pods()["loomcache-0"]["metadata"]
    assert release.uids() == {"loomcache-0": pod["metadata"]["uid"]}
