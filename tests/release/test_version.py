"""These tests check that everything has the version in the file VERSION, and that a build finds its commit."""
import re
import shutil
import subprocess

import pytest
import yaml

from checkout import VERSION, VERSION_COMMANDS, commit_all, git
from kit import where

pytestmark = pytest.mark.slow


def test_every_program_shows_the_version_and_the_commit():
    commits = set()
    for program, *arguments in map(str.split, VERSION_COMMANDS):
        line = subprocess.check_output([where.build() / program, *arguments], text=True)
        found = re.fullmatch(rf".*[ =]{re.escape(VERSION)} \(([0-9a-f]{{12}}(-dirty)?)\)\n", line)
        assert found, line
        commits.add(found[1])
    assert len(commits) == 1, commits


def test_no_plugin_has_a_version_of_its_own():
    versions = {version for path in (where.SOURCE / "plugins").rglob("*.c")
                for version in re.findall(r"^LOOM_PLUGIN\([^,]*, ([^,]*),", path.read_text(), re.M)}
    assert versions == {"LOOM_VERSION"}


def test_the_files_that_repeat_the_version():
    series = re.match(r"\d+\.\d+", VERSION)[0]
    chart = yaml.safe_load((where.SOURCE / "deploy/helm/loomcache/Chart.yaml").read_text())
    assert (chart["version"], chart["appVersion"]) == (VERSION, series)
    assert re.search(r"^## (\S+)", (where.SOURCE / "CHANGELOG.md").read_text(), re.M)[1] == VERSION
    for path in [where.SOURCE / "compose.yaml", *(where.SOURCE / "deploy").rglob("*.yaml")]:
        assert set(re.findall(r"image: loomcache:(\S+)", path.read_text())) <= {series}, path


@pytest.fixture
def tree(tmp_path):
    """Returns a repository that has only the files with which a build finds its commit."""
    (tmp_path / "tree").mkdir()
    shutil.copy(where.SOURCE / ".gitattributes", tmp_path / "tree")
    (tmp_path / "tree/COMMIT").write_text("$Format:%H$\n")
    git(tmp_path / "tree", "init")
    commit_all(tmp_path / "tree")
    return tmp_path / "tree"


def commit_of(tree):
    output = tree.parent / "commit.c"
    subprocess.run(["cmake", "-D", f"output={output}", "-P", where.SOURCE / "cmake/LoomCommit.cmake"], cwd=tree,
                   check=True)
    return output.read_text().split('"')[1]


def test_a_checkout_knows_its_commit_and_its_changes(tree):
    head = git(tree, "rev-parse", "HEAD")[:12]
    assert commit_of(tree) == head
    written = (tree.parent / "commit.c").stat().st_mtime_ns
    assert commit_of(tree) == head and (tree.parent / "commit.c").stat().st_mtime_ns == written
    (tree / ".gitattributes").write_text("")
    assert commit_of(tree) == f"{head}-dirty"


def test_an_archive_knows_its_commit_even_inside_another_repository(tree):
    head = git(tree, "rev-parse", "HEAD")[:12]
    git(tree, "archive", "--prefix=unpacked/", "-o", "source.tar", "HEAD")
    subprocess.run(["tar", "xf", "source.tar"], cwd=tree, check=True)
    commit_all(tree)
    assert commit_of(tree / "unpacked") == head
    shutil.copy(tree / "COMMIT", tree / "unpacked")
    assert commit_of(tree / "unpacked") == "unknown"


@pytest.mark.parametrize("command", ["status", "pack-refs --all", "checkout --detach"])
def test_the_references_alone_name_the_commit(tree, command):
    """This is what the Docker build receives."""
    head = git(tree, "rev-parse", "HEAD")[:12]
    git(tree, *command.split())
    shutil.rmtree(tree / ".git/objects")
    assert commit_of(tree) == head
