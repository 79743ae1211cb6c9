"""This suite tests that the recorded data directories (tests/fixtures/README.md) load with their exact contents."""
import json
import subprocess

import pytest

from kit import where
from kit.cluster import Cluster
from kit.durable import Durable, picture
from kit.keyspace_dump import lines_of, pictures
from kit.preload import preloaded
from kit.wire import Refused

FIXTURES = where.SOURCE / "tests" / "fixtures"


def fixtures(pattern):
    names = sorted(path.relative_to(FIXTURES) for path in FIXTURES.glob(pattern))
    assert names
    return names


def unpacked(scene, name):
    """Returns a copy of the fixture's data directory and the lines that describe its expected contents."""
    directory = scene.directory / name
    directory.mkdir(parents=True)
    subprocess.run(["tar", "xzf", FIXTURES / name / "data.tar.gz", "-C", directory], timeout=60, check=True)
    return directory, (FIXTURES / name / "expected.keys").read_text().splitlines()


def compare(durable, expected, what):
    with durable.node.wire() as wire:
        found = lines_of(pictures(wire))
    missing, new = sorted(set(expected) - set(found)), sorted(set(found) - set(expected))
    assert found == expected, f"{what}: {len(missing)} missing {missing[:3]}, {len(new)} new {new[:3]}"


def each(scene):
    for name in fixtures("v*/node"):
        directory, expected = unpacked(scene, name)
        yield name, Durable(scene, directory=directory), expected


def test_load(scene):
    """Each fixture loads unchanged, again after a restart, and again after a new write and a snapshot."""
    for name, durable, expected in each(scene):
        durable.start()
        compare(durable, expected, name)
        assert " ERROR " not in durable.node.log(), durable.node.log()
        durable.restart()
        compare(durable, expected, f"{name}, started again")
        with durable.node.wire() as wire:
            assert wire.ask("SET", "zzz", "new") == "OK"
            assert wire.ask("SAVE") == "OK"
        durable.restart()
        with durable.node.wire() as wire:
            assert wire.ask("DEL", "zzz") == 1
        compare(durable, expected, f"{name}, from a snapshot of today")
        durable.stop()


def test_without_the_newer_snapshot(scene):
    """The older snapshot plus the WAL after it yields the same data."""
    for name, durable, expected in each(scene):
        manifests = sorted(durable.directory.glob("snapshot-*.manifest"))
        assert len(manifests) == 2, manifests
        spoilt = bytearray(manifests[1].read_bytes())
        spoilt[len(spoilt) // 2] ^= 1
        manifests[1].write_bytes(spoilt)
        durable.start()
        compare(durable, expected, f"{name}, older snapshot")
        durable.stop()


def test_verify(scene):
    """loomctl wal verify accepts every fixture."""
    for name, durable, _ in each(scene):
        done = subprocess.run([where.build() / "loomctl", "wal", "verify", durable.directory], timeout=60,
                              capture_output=True, text=True, check=False)
        assert done.returncode == 0, f"{name}: {done.stdout} {done.stderr}"


def test_a_changed_line_is_noticed(scene):
    """The comparison must detect a missing, an extra and a changed line."""
    _, durable, expected = next(iter(each(scene)))
    durable.start()
    for wrong in (expected[1:], expected + ["0 zzz -1 1"], [expected[0] + "x", *expected[1:]]):
        try:
            compare(durable, wrong, "wrong")
        except AssertionError:
            continue
        raise AssertionError("not noticed")
    with durable.node.wire() as wire:
        assert not isinstance(wire.ask("GET", "a"), Refused)


def soon_after(name, seconds=1):
    """Returns the recorded LOOM.ONCE replies, and the environment of a node that starts `seconds` after them."""
    once = json.loads((FIXTURES / name / "once.json").read_text())
    return once["said"], preloaded(unix_ms=once["unix_ms"] + seconds * 1000)


def ask_again(wire, said):
    """Resends the LOOM.ONCE commands and expects the recorded replies, which shows that none runs twice."""
    for words, reply in said:
        again = wire.ask(*words)
        assert (again.decode() if isinstance(again, bytes) else again) == reply, (words, again)


def test_once(scene):
    """LOOM.ONCE tokens from a snapshot and from the WAL after it are remembered until they expire."""
    for name in fixtures("v*/node"):
        directory, expected = unpacked(scene, name)
        said, env = soon_after(name)
        durable = Durable(scene, directory=directory, env=env)
        with durable.start().wire() as wire:
            ask_again(wire, said)
        compare(durable, expected, f"{name}, asked again")
        with durable.restart(env=soon_after(name, 120)[1]).wire() as wire:  # The tokens have expired.
            assert wire.ask(*said[0][0]) != said[0][1]
        durable.stop()


@pytest.mark.elections
def test_clusters(scene):
    """All members of a cluster fixture restart as one cluster, at different addresses."""
    for name in fixtures("v*/cluster"):
        directory, expected = unpacked(scene, name)
        said, env = soon_after(name)
        cluster = Cluster(scene, directory=directory, env=env).start_all()
        for node in cluster.nodes:
            with node.wire(limit_s=30) as wire:
                ask_again(wire, said)
                assert lines_of({(0, key): kept for key, kept in picture(wire).items()}) == expected
        cluster.stop_all()
