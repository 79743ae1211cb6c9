"""This module reads and checks the Kubernetes manifests in deploy/."""
import re
import shutil
import subprocess

import yaml

from kit import where
from kit.kustomize import render

DEPLOY = where.SOURCE / "deploy"
KUBERNETES = DEPLOY / "kubernetes"


def of_kind(all_, kind):
    return [one for one in all_ if one["kind"] == kind]


def one(all_, kind, name=None):
    found = [x for x in of_kind(all_, kind) if name in (None, x["metadata"]["name"])]
    assert len(found) == 1, f"{len(found)} of {kind} {name or ''}"
    return found[0]


def container(all_):
    containers = one(all_, "StatefulSet")["spec"]["template"]["spec"]["containers"]
    assert len(containers) == 1
    return containers[0]


def environment(all_):
    return {x["name"]: x for x in container(all_)["env"]}


def accepted(scene, ini, variables):
    """Asserts that --check-config accepts the configuration, together with the image's environment variables."""
    path = scene.file("loomcache.ini", ini)
    image = re.search(r"^ENV ((?:.*\\\n)*.*)$", (where.SOURCE / "Dockerfile").read_text(), re.M)[1]
    image = dict(word.split("=", 1) for word in image.replace("\\\n", " ").split())
    done = subprocess.run([where.program(), "--check-config", path], capture_output=True, text=True,
                          env={"PATH": "/usr/bin:/bin", **image, **variables}, timeout=60,
                          check=False)
    assert done.returncode == 0, done.stderr
    expected = ("no password", "secret is empty")  # components/password sets both values.
    warnings = [line for line in done.stderr.splitlines()
                if not any(words in line for words in expected)]
    assert not warnings, warnings


def compare(directory):
    """Checks that render() produces the same objects as kubectl, if kubectl is installed."""
    if shutil.which("kubectl"):
        said = subprocess.run(["kubectl", "kustomize", directory], capture_output=True, text=True,
                              timeout=60, check=True).stdout
        ours, theirs = render(directory), [x for x in yaml.safe_load_all(said) if x]
        assert len(theirs) == len(ours) and all(x in ours for x in theirs), directory
