"""This suite tests that files of an older or a newer format version are refused, and are left untouched."""
import ctypes
import re
import struct
import subprocess

import pytest

from kit import where
from kit.cluster import Cluster
from kit.corruption import crc32c
from kit.durable import Durable
from kit.loomctl import tool
from kit.refusal import EXIT_CONFIG, assert_message, assert_refused, fingerprint
from kit.tier import BACKENDS, fill, on_disk, present

pytestmark = pytest.mark.needs_wal

UNSUPPORTED = "unsupported version"
STEPS = (-1, 1)
CRC_OFFSETS = {b"LOOM-WAL": 60, b"LOOMSNAP": 40, b"LOOMBACK": 24}


def change_version(path, step, is_intact=True):
    """Adds step to the format version of a file. An intact file also gets the matching checksum."""
    data = bytearray(path.read_bytes())
    if offset := CRC_OFFSETS.get(bytes(data[:8])):
        data[8] += step
        if is_intact:
            data[offset:offset + 4] = crc32c(data[:offset]).to_bytes(4, "little")
    else:
        data[data.index(b"\n") - 1] += step
        if is_intact:
            data[-9:-1] = b"%08x" % crc32c(data[:data.rindex(b"\ncrc") + 1])
    path.write_bytes(data)


def saved_twice(scene):
    """Returns a killed node that could recover without its newest snapshot."""
    durable = Durable(scene)
    with durable.start().wire() as wire:
        for _ in range(2):
            assert wire.ask("INCR", "n") > 0 and wire.ask("SAVE") == "OK"
    durable.kill()
    return durable


@pytest.mark.parametrize("pattern", ["node", "*.dat", "*.manifest", "*.snap"])
def test_one_file_of_a_node(scene, pattern):
    durable = saved_twice(scene)
    path = max(durable.directory.glob(pattern))
    for step in STEPS:
        change_version(path, step)
        before = fingerprint(durable.directory)
        assert_refused(durable, UNSUPPORTED, path, "older" if step < 0 else "newer")
        for words in ["verify"], ["show"], ["repair", "--truncate-at", "1:64", "--yes"]:
            assert UNSUPPORTED in tool("wal", *words, durable.directory, code=1)
        assert fingerprint(durable.directory) == before
        change_version(path, -step)
    assert durable.start().wire().ask("GET", "n") == b"2"


@pytest.mark.parametrize("pattern", ["*.manifest", "*.snap"])
def test_a_damaged_version_field_is_only_damage(scene, pattern):
    durable = saved_twice(scene)
    change_version(max(durable.directory.glob(pattern)), 1, is_intact=False)
    assert durable.start().wire().ask("GET", "n") == b"2"
    assert "invalid snapshot skipped" in durable.node.log()


@pytest.mark.elections
def test_a_member_does_not_set_its_files_aside(scene):
    cluster = Cluster(scene, 1, cluster__expect=1, cluster__replicas=1, cluster__auto_rejoin="true")
    cluster.start_all().stop(0)
    directory = cluster.directory_of(0)
    (directory / "set-aside-requested").write_text("1\n")
    for step in STEPS:
        change_version(directory / "cluster", step)
        before = fingerprint(directory)
        assert_message(cluster.start(0), EXIT_CONFIG, [UNSUPPORTED, directory / "cluster"])
        assert fingerprint(directory) == before
        change_version(directory / "cluster", -step)


@pytest.mark.parametrize("step", STEPS)
def test_a_backup(scene, step):
    backup, restored = scene.directory / "backup", Durable(scene, directory=scene.directory / "restored")
    tool("backup", backup, port=Durable(scene).start().port)
    tool("restore", backup, restored.directory)
    change_version(max(restored.directory.glob("*.manifest")), step)
    assert_refused(restored, UNSUPPORTED)

    change_version(backup, step)
    before, target = fingerprint(backup), scene.directory / "target"
    assert UNSUPPORTED in tool("wal", "verify", backup, code=1)
    assert UNSUPPORTED in tool("restore", backup, target, code=1)
    piped = subprocess.run([where.build() / "loomctl", "restore", "-", target], input=backup.read_bytes(),
                           capture_output=True, timeout=50, check=False)
    assert piped.returncode == 1 and UNSUPPORTED in piped.stderr.decode()
    assert fingerprint(backup) == before and not target.exists()


@pytest.mark.parametrize("backend", BACKENDS)
def test_the_saved_values_of_a_storage_backend(scene, backend):
    directory = scene.directory / "values"
    options = on_disk(directory, backend)
    node = scene.node(**options).wait_ready()
    fill(node.wire(), range(10))
    node.stop()
    [marker] = [path for path in directory.iterdir() if re.fullmatch(r"loom\..*-\d+", path.name)]
    stem, version = marker.name.rsplit("-", 1)
    for step in STEPS:
        renamed = marker.rename(directory / f"{stem}-{int(version) + step}")
        before = fingerprint(directory)
        assert_message(scene.node(wait=False, **options), EXIT_CONFIG, [UNSUPPORTED, renamed.name])
        assert fingerprint(directory) == before
        renamed.rename(marker)
    assert len(present(scene.node(**options).wait_ready().wire(), range(10))) == 10


def with_other_seal(saved, step):
    """Returns an LMDB file in which the seal of the tier has another version, and a valid checksum."""
    xxh64 = ctypes.CDLL("libxxhash.so.0").XXH64
    xxh64.argtypes, xxh64.restype = (ctypes.c_char_p, ctypes.c_size_t, ctypes.c_uint64), ctypes.c_uint32
    start = re.search(b"\x81." + re.escape(bytes(range(16))), saved).start()  # The databases follow the version.
    check, size, _ = struct.unpack_from("III", saved, start - 12)
    seal = saved[start:start + size]
    seed = next(location << 30 for location in range(100) if xxh64(seal, size, location << 30) == check)
    other = bytes([seal[0], seal[1] + step]) + seal[2:]
    return saved[:start - 12] + struct.pack("III", xxh64(other, size, seed), size, 0) + other + saved[start + size:]


@pytest.mark.parametrize("step", STEPS)
def test_the_labels_inside_a_storage_backend(scene, step):
    options, file = on_disk(scene.directory / "values", "lmdb"), scene.directory / "values/loom.mdb"
    node = scene.node(**options)
    assert node.wire().ask("SET", "k", "v") == "OK"
    node.stop()
    saved = file.read_bytes()
    changed = with_other_seal(saved, step)
    file.write_bytes(changed)
    assert_message(scene.node(wait=False, **options), EXIT_CONFIG, (UNSUPPORTED, file.parent))
    assert file.read_bytes() == changed
    file.write_bytes(saved)
    assert scene.node(**options).wire().ask("GET", "k") == b"v"
