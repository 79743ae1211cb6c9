"""These tests check the GitHub Actions workflows without running them. `make test-chart` installs actionlint."""
import os
import re
import subprocess

import pytest
import yaml

from kit.where import SOURCE

pytestmark = pytest.mark.slow
WORKFLOWS = SOURCE / ".github/workflows"


def test_actionlint_accepts_the_workflows():
    subprocess.run([SOURCE / "build/tools/helm/bin/actionlint", *WORKFLOWS.iterdir()], cwd=SOURCE, check=True)


@pytest.mark.parametrize("name, key, script, command", [
    ("step", "step", ".ci/run", ".ci/run ${{ matrix.step }}"),
    ("long", "part", "scripts/test-long", "make test-long PART=${{ matrix.part }}")], ids=["steps", "long"])
def test_the_jobs_match_the_script(name, key, script, command):
    job = yaml.safe_load((WORKFLOWS / "ci.yml").read_text())["jobs"][name]
    listed = subprocess.check_output([SOURCE / script, "--list"], text=True)
    assert sorted(job["strategy"]["matrix"][key]) == sorted(re.findall(r"^\S+", listed, re.M))
    assert job["with"]["command"] == command


@pytest.mark.parametrize("tag, registry, message", [
    ("v0.0.1", "registry.example/team", "the tag is v0.0.1, but the file VERSION requires"),
    ("v" + (SOURCE / "VERSION").read_text().strip(), "", "set this repository variable")], ids=["tag", "registry"])
def test_nothing_is_published_after_a_refusal(tag, registry, message):
    jobs = yaml.safe_load((WORKFLOWS / "release.yml").read_text())["jobs"]
    assert {name: job.get("needs") for name, job in jobs.items()} == {"check": None, "ci": "check", "publish": "ci"}
    done = subprocess.run(["bash", "-ec", jobs["check"]["steps"][-1]["run"]], cwd=SOURCE, capture_output=True,
                          text=True, env={**os.environ, "GITHUB_REF_NAME": tag, "REGISTRY": registry}, check=False)
    assert done.returncode != 0 and message in done.stderr, done.stderr
