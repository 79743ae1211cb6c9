"""This suite tests how loomctl import and loomctl copy report keys that do not end up in the target."""
import re

import pytest

from kit import valkey
from kit.cluster import Cluster
from kit.loomctl import ctl, rows
from kit.transfer import do, follow
from kit.until import until
from kit.wire import Wire

N_KEYS = 2000


def rdb_of_strings(scene):
    file = scene.directory / "strings.rdb"
    file.write_bytes(b"REDIS0003" + b"".join(b"\0\4%04d\1v" % i for i in range(N_KEYS)) + b"\xff")
    return file


def refused_in(message):
    return int(re.search(r"the target is too small: (\d+) more keys need about \d+ MiB", message)[1])


def test_an_import_and_a_copy_evict_only_on_request(scene):
    file, large, small = rdb_of_strings(scene), scene.node(), scene.node(storage__max_items=500)
    wire = small.wire()
    assert rows(large, "import", file) == [{"keys": N_KEYS, "left_out": 0}]
    for node, *words in ((small, "import", file), (large, "copy", f"127.0.0.1:{small.port}")):
        before = wire.ask("LOOM.EVICTED")
        assert refused_in(ctl(node, *words, code=1)[1]) == N_KEYS - wire.ask("DBSIZE")
        assert wire.ask("LOOM.EVICTED") == before
        do(wire, ("FLUSHALL",))
        assert rows(node, *words, "--evict")[0]["evicted"] == N_KEYS - wire.ask("DBSIZE")
        do(wire, ("FLUSHALL",))


@pytest.mark.slow
def test_an_import_from_a_server_does_not_evict(scene):
    port, small = valkey.start(scene), scene.node(storage__max_items=500)
    with Wire(port) as source:
        do(source, ("CONFIG", "SET", "repl-diskless-sync-delay", 0))
        process, said = follow(scene, small.port, port)
        until(lambda: "following" in said.read_text(), "the full synchronization", 60)
        do(source, *(("SET", i, "v") for i in range(N_KEYS)))
        assert process.wait(60) == 1 and "the target is too small" in said.read_text()
        assert refused_in(ctl(small, "import", "--from", f"127.0.0.1:{port}", "--yes", code=1)[1]) > 0
    assert small.wire().ask("LOOM.EVICTED") == 0


@pytest.mark.needs_wal
def test_evictions_are_prevented_or_counted_in_every_group(scene):
    cluster = Cluster(scene, cluster__groups=4, cluster__replicas=1, storage__max_items=300)
    node = cluster.start_all().ready().calm().nodes[0]
    wire = node.wire()
    until(lambda: wire.ask("LOOM.EVICTED") == 0, "the newest protocol to be active")
    assert refused_in(ctl(node, "import", rdb_of_strings(scene), code=1)[1]) == N_KEYS - wire.ask("DBSIZE")
    assert wire.ask("LOOM.EVICTED") == 0
    do(wire, ("FLUSHALL",))
    n_evicted = rows(node, "import", rdb_of_strings(scene), "--evict")[0]["evicted"]
    n_evicted_here = int(re.search(rb"evicted_keys:(\d+)", wire.ask("INFO", "stats"))[1])
    # A slow node may still evict after the import has ended.
    assert n_evicted_here < n_evicted <= N_KEYS - wire.ask("DBSIZE")


def test_empty_collections_are_skipped(scene):
    ziplist, listpack = bytes.fromhex("0b 0b0000000a0000000000ff"), bytes.fromhex("07 070000000000ff")
    empty = [(kind, b"\0") for kind in (1, 2, 3, 4, 5, 14, 18)] + [(kind, ziplist) for kind in (10, 12, 13)]
    empty += [(kind, listpack) for kind in (16, 17, 20)] + [(14, b"\2" + ziplist * 2), (18, b"\1\2" + listpack)]
    empty += [(9, b"\2\0\xff"), (11, b"\x08\2" + bytes(7))]
    # These values only resemble empty collections.
    kept = [(0, b"\0"), (0, listpack), (2, b"\1\0"), (1, b"\1" + listpack), (18, b"\1\1" + listpack)]
    node, file = scene.node(), scene.directory / "empty.rdb"
    records = (b"%c\2%02d%s" % (kind, i, value) for i, (kind, value) in enumerate(empty + kept))
    file.write_bytes(b"REDIS0011" + b"".join(records) + b"\xff" + bytes(8))
    out, err = ctl(node, "import", file)
    assert f"{len(empty)} skipped" in out and err.count("an empty collection") == len(empty), out + err
    assert node.wire().ask("DBSIZE") == len(kept)
