"""This suite tests that data directories, backups and configuration files of earlier builds still load.

The fixtures are tests/fixtures/all-types-*. Every data type, script, function library and ACL user must be preserved.
"""
import subprocess

from kit import where
from kit.cluster import Cluster
from kit.contents import ask, contents
from kit.durable import Durable
from kit.runner import lasting, of_full_program
from kit.wire import Refused

# The long timeouts prevent a busy machine from causing an election or a refused command.
TIMEOUTS = {"cluster__election_timeout": "2s", "cluster__wait": "15s"}


def fixtures():
    found = sorted((where.SOURCE / "tests" / "fixtures").glob("all-types-*"))
    assert found
    return found


def run(*words, cwd=None):
    done = subprocess.run(words, capture_output=True, text=True, timeout=60, check=False, cwd=cwd)
    assert done.returncode == 0, f"{words}: {done.stdout} {done.stderr}"


def unpack(scene, archive):
    directory = scene.folder / archive.parent.name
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


@of_full_program
def test_node_directory(scene):
    """The old snapshot and WAL load, and so does a new snapshot of them."""
    for fixture in fixtures():
        durable = Durable(scene, folder=unpack(scene, fixture / "node.tar.gz"))
        run(where.build() / "loomctl", "wal", "verify", durable.folder)
        compare(durable.start(), fixture / "node.expected", 16)
        assert " ERROR " not in durable.node.log(), durable.node.log()
        with durable.node.wire() as wire:
            assert wire.ask("SAVE") == "OK"
        compare(durable.restart(), fixture / "node.expected", 16)
        durable.stop()


@of_full_program
def test_node_backup(scene):
    for fixture in fixtures():
        durable = Durable(scene, folder=scene.folder / fixture.name)
        run(where.build() / "loomctl", "restore", fixture / "node.loom", durable.folder)
        compare(durable.start(), fixture / "node.expected", 16)
        durable.stop()


@of_full_program
@lasting(120)
def test_cluster_directories(scene):
    for fixture in fixtures():
        cluster = Cluster(scene, folder=unpack(scene, fixture / "cluster.tar.gz"), **TIMEOUTS)
        for node in cluster.start_all().calm().nodes:
            compare(node, fixture / "cluster.expected", 1)
        cluster.stop_all()


@of_full_program
@lasting(120)
def test_cluster_backup(scene):
    """The first node starts from the backup, and two empty nodes join it."""
    for fixture in fixtures():
        cluster = Cluster(scene, folder=scene.folder / fixture.name, **TIMEOUTS)
        cluster.folder.mkdir()
        run(where.build() / "loomctl", "restore", fixture / "cluster.loom", cluster.folder_of(0))
        cluster.start(0)
        cluster.ready()
        cluster.start(1)
        cluster.start(2)
        for node in cluster.ready().calm().nodes:
            compare(node, fixture / "cluster.expected", 1)
        cluster.stop_all()


@of_full_program
def test_configuration_files(scene):
    for fixture in fixtures():
        files = sorted(fixture.glob("config/*.ini"))
        assert files
        for file in files:
            run(where.program(), "--check-config", file, cwd=scene.folder)
