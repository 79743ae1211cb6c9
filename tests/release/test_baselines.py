"""This test checks that the scripts that record a baseline do not replace one."""
import subprocess

import pytest

from checkout import clone, git
from kit import where


@pytest.mark.slow
@pytest.mark.parametrize("script", ["tests/abi/record", "tests/fixtures/record"], ids=["abi", "data"])
def test_a_baseline_is_not_recorded_twice(tmp_path, script):
    tree = clone(tmp_path / "tree")
    (tree / "VERSION").write_text("1.0.1\n")
    (tree / "include/loomcache/plugin.h").write_text("#define LOOM_ABI 1000u\n")
    done = subprocess.run([tree / script, where.build()], capture_output=True, text=True, check=False)
    assert done.returncode == 1 and "a released baseline never changes" in done.stderr, done.stderr
    assert git(tree, "status", "--porcelain", "tests") == ""
