"""This suite tests that the recorded data directories, backups and configuration files load.

See tests/fixtures/README.md. Every data type, script, function library and ACL user must be preserved.
"""
import itertools
import pathlib
import re
import subprocess

import pytest

from kit import where
from kit.cluster import Cluster
from kit.contents import ask, contents
from kit.durable import Durable
from kit.wire import Refused


def fixtures():
    found = sorted((where.SOURCE / "tests" / "fixtures").glob("v*/all-types"))
    assert found
    return found


def run(*words, cwd=None):
    done = subprocess.run(words, capture_output=True, text=True, timeout=60, check=False, cwd=cwd)
    assert done.returncode == 0, f"{words}: {done.stdout} {done.stderr}"
    return done.stdout


def unpack(scene, archive):
    directory = scene.directory / archive.parents[1].name
    directory.mkdir()
    run("tar", "xzf", archive, "-C", directory)
    return directory


def compare(node, file, n_databases):
    expected = file.read_text().splitlines()
    scripts = [line.split()[1] for line in expected if line.startswith("script ")]
    with node.wire(limit_s=30) as wire:
        found = contents(wire, scripts, n_databases)
        missing, new = sorted(set(expected) - set(found)), sorted(set(found) - set(expected))
        assert found == expected, f"{file.name}: {len(missing)} missing {missing[:3]}, {len(new)} new {new[:3]}"
        for phase in ("snapshot", "wal"):  # The functions run, and the users' permissions apply.
            assert ask(wire, "FCALL", f"add_{phase}", 1, f"{{{phase}}}by-fcall", "x") == 0
        assert ask(wire, "AUTH", "user-wal", "password") == "OK"
        assert ask(wire, "SCARD", "{wal}by-fcall") == 1
        assert isinstance(wire.ask("HLEN", "{wal}by-eval"), Refused)
    assert "quarantine" not in node.log(), node.log()


def test_every_data_type_is_recorded():
    """A version that adds a type must record it in the snapshot and in the WAL, of a node and of a cluster."""
    lists = [path.read_text() for path in where.SOURCE.glob("plugins/command/*/CMakeLists.txt")]
    types = {"string", *re.findall(r"\bTYPE ([\w-]+)", "".join(lists))}
    assert len(types) > 5, types
    for kind, phase in itertools.product(("node", "cluster"), ("snapshot", "wal")):
        lines = "".join((fixture / f"{kind}.expected").read_text() for fixture in fixtures())
        assert types <= set(re.findall(rf"^key 0 '{{{phase}\S* (\S+)", lines, re.M)), (kind, phase)


@pytest.mark.needs_wal
def test_node_directory(scene):
    """The recorded snapshot and WAL load, and so does a new snapshot of them."""
    for fixture in fixtures():
        durable = Durable(scene, directory=unpack(scene, fixture / "node.tar.gz"))
        run(where.build() / "loomctl", "wal", "verify", durable.directory)
        compare(durable.start(), fixture / "node.expected", 16)
        assert " ERROR " not in durable.node.log(), durable.node.log()
        with durable.node.wire() as wire:
            assert wire.ask("SAVE") == "OK"
        compare(durable.restart(), fixture / "node.expected", 16)
        durable.stop()


@pytest.mark.needs_wal
def test_node_backup(scene):
    for fixture in fixtures():
        durable = Durable(scene, directory=scene.directory / fixture.parent.name)
        run(where.build() / "loomctl", "restore", fixture / "node.loom", durable.directory)
        compare(durable.start(), fixture / "node.expected", 16)
        durable.stop()


@pytest.mark.slow
@pytest.mark.elections("2s")
@pytest.mark.needs_wal
@pytest.mark.timeout(120)
def test_cluster_directories(scene):
    for fixture in fixtures():
        cluster = Cluster(scene, directory=unpack(scene, fixture / "cluster.tar.gz"))
        for node in cluster.start_all().calm().nodes:
            compare(node, fixture / "cluster.expected", 1)
        cluster.stop_all()


@pytest.mark.slow
@pytest.mark.elections("2s")
@pytest.mark.needs_wal
@pytest.mark.timeout(120)
def test_cluster_backup(scene):
    """The first node starts from the backup, and two empty nodes join it."""
    for fixture in fixtures():
        cluster = Cluster(scene, directory=scene.directory / fixture.parent.name)
        cluster.directory.mkdir()
        run(where.build() / "loomctl", "restore", fixture / "cluster.loom", cluster.directory_of(0))
        cluster.start(0)
        cluster.ready()
        cluster.start(1)
        cluster.start(2)
        for node in cluster.ready().calm().nodes:
            compare(node, fixture / "cluster.expected", 1)
        cluster.stop_all()


@pytest.mark.slow
@pytest.mark.needs_wal
def test_without_the_cluster_plugin(scene):
    """The backups of a node and of a cluster load although the cluster plugin is not mapped."""
    for fixture in fixtures():
        for kind, n_databases in ("node", 16), ("cluster", 1):
            durable = Durable(scene, directory=scene.directory / f"{fixture.parent.name}-{kind}",
                              plugins__disable="cluster")
            run(where.build() / "loomctl", "restore", fixture / f"{kind}.loom", durable.directory)
            compare(durable.start(), fixture / f"{kind}.expected", n_databases)
            mapped = pathlib.Path(f"/proc/{durable.node.process.pid}/maps").read_text()
            assert "/wal.so" in mapped and "/cluster.so" not in mapped
            durable.stop()


@pytest.mark.needs_wal
def test_configuration_files(scene):
    for fixture in fixtures():
        files = sorted(fixture.glob("config/*.ini"))
        assert files
        for file in files:
            run(where.program(), "--check-config", file, cwd=scene.directory)
