"""This suite tests that data directories, backups and configuration files of earlier builds still load.

The fixtures are tests/fixtures/all-types-*. Every data type, script, function library and ACL user must be preserved.
"""
import pathlib
import subprocess

import pytest

from kit import where
from kit.cluster import Cluster
from kit.contents import ask, contents
from kit.durable import Durable
from kit.refusal import EXIT_CONFIG, REFUSAL, assert_message, assert_refused, fingerprint
from kit.wire import Refused

WITH_COMMANDS = where.SOURCE / "tests" / "fixtures" / "all-types-1"  # Its WALs hold commands, not effects.


def fixtures():
    found = sorted((where.SOURCE / "tests" / "fixtures").glob("all-types-*"))
    assert found
    return found


def loadable_directories():
    return [fixture for fixture in fixtures() if fixture != WITH_COMMANDS]


def run(*words, cwd=None):
    done = subprocess.run(words, capture_output=True, text=True, timeout=60, check=False, cwd=cwd)
    assert done.returncode == 0, f"{words}: {done.stdout} {done.stderr}"
    return done.stdout


def unpack(scene, archive):
    directory = scene.directory / archive.parent.name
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


@pytest.mark.needs_wal
def test_node_directory(scene):
    """The old snapshot and WAL load, and so does a new snapshot of them."""
    for fixture in loadable_directories():
        durable = Durable(scene, directory=unpack(scene, fixture / "node.tar.gz"))
        run(where.build() / "loomctl", "wal", "verify", durable.directory)
        compare(durable.start(), fixture / "node.expected", 16)
        assert " ERROR " not in durable.node.log(), durable.node.log()
        with durable.node.wire() as wire:
            assert wire.ask("SAVE") == "OK"
        compare(durable.restart(), fixture / "node.expected", 16)
        durable.stop()


@pytest.mark.needs_wal
def test_a_node_with_logged_commands_is_refused(scene):
    durable = Durable(scene, directory=unpack(scene, WITH_COMMANDS / "node.tar.gz"))
    assert_refused(durable, *REFUSAL)
    run(where.build() / "loomctl", "wal", "verify", durable.directory)
    assert "(commands of an earlier release)" in run(where.build() / "loomctl", "wal", "show", durable.directory)


@pytest.mark.needs_wal
def test_a_member_with_logged_commands_is_refused(scene):
    cluster = Cluster(scene, directory=unpack(scene, WITH_COMMANDS / "cluster.tar.gz"))
    before = fingerprint(cluster.directory)
    for i in range(3):
        assert_message(cluster.start(i), EXIT_CONFIG, REFUSAL)
    assert fingerprint(cluster.directory) == before


@pytest.mark.needs_wal
def test_node_backup(scene):
    for fixture in fixtures():
        durable = Durable(scene, directory=scene.directory / fixture.name)
        run(where.build() / "loomctl", "restore", fixture / "node.loom", durable.directory)
        compare(durable.start(), fixture / "node.expected", 16)
        durable.stop()


@pytest.mark.slow
@pytest.mark.elections("2s")
@pytest.mark.needs_wal
@pytest.mark.timeout(120)
def test_cluster_directories(scene):
    """In all-types-2, the third member lags. It must get a snapshot, and not the commands that it has missed."""
    for fixture in loadable_directories():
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
        cluster = Cluster(scene, directory=scene.directory / fixture.name)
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
            durable = Durable(scene, directory=scene.directory / f"{fixture.name}-{kind}", plugins__disable="cluster")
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
