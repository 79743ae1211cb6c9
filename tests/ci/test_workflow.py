"""These tests check the GitHub Actions workflows without running them. `make test-chart` installs actionlint."""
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
