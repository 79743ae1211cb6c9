"""This suite tests loomctl copy, which copies every key of one node or cluster to another."""
import hashlib

import pytest

from kit.cluster import Cluster, status
from kit.durable import ask_all, picture
from kit.loomctl import SECRET, ctl, rows

DAY_S = 86400


def fill(wire, n):
    commands = [("SET", b"key\0\r\n%d" % i, b"v" * i, *(("EX", DAY_S) if i % 2 else ())) for i in range(n)]
    assert set(ask_all(wire, commands)) == {"OK"}


def check_same(source, target):
    want, got = picture(source), picture(target)
    assert got.keys() == want.keys()
    for key, (value, expires_ms) in want.items():
        assert got[key][0] == value and abs(got[key][1] - expires_ms) < 60000, key


@pytest.mark.slow
@pytest.mark.elections("2s")
def test_sixteen_groups_become_one(scene):
    old = Cluster(scene, cluster__groups=16)
    new = Cluster(scene, 1, directory=scene.directory / "new", cluster__expect=1)
    new.directory.mkdir()
    new.start(0)
    source = old.start_all().calm().nodes[0].wire(limit_s=30)
    target = new.ready().nodes[0].wire(limit_s=30)
    fill(source, 1200)
    assert source.ask("SET", "large", hashlib.shake_128().digest(5 << 20)) == "OK"
    assert rows(old.nodes[1], "copy", f"127.0.0.1:{new.ports[0]}")[0]["keys"] == 1201
    check_same(source, target)
    assert len(new.status(0)["leaders"]) == 1
    old.stop_all()
    new.stop_all()


def test_all_databases_again_and_again(scene):
    old, new = scene.node(), scene.node(server__requirepass=SECRET)
    source, target = old.wire(), new.wire()
    assert target.ask("AUTH", SECRET) == "OK"
    for db in (0, 7, 15):
        assert source.ask("SELECT", db) == "OK"
        fill(source, db + 1)
    for _ in range(2):
        said = ctl(old, "copy", f"127.0.0.1:{new.port}", env={"LOOMCTL_TARGET_PASSWORD": SECRET})[0]
        assert said.startswith("25 keys"), said
    for db in range(16):
        assert source.ask("SELECT", db) == target.ask("SELECT", db) == "OK"
        check_same(source, target)


def test_what_cannot_be_copied_is_said(scene):
    old, small = scene.node(), scene.node(eviction__policy="none", storage__max_items=100)
    fill(old.wire(), 500)
    said = ctl(old, "copy", f"127.0.0.1:{small.port}", code=1)[1]
    assert "of 500 keys" in said and "OOM" in said, said
    assert "expected HOST:PORT" in ctl(old, "copy", "127.0.0.1:http", code=2)[1]
    assert "redirects" in ctl(scene.node(cluster__routing="redirect"), "copy", f"127.0.0.1:{old.port}", code=1)[1]


@pytest.mark.elections("2s")
def test_the_sizes_of_keys_are_asked_in_a_pipeline(scene):
    """loomctl copy sends MEMORY USAGE for every key, so it must not cost a quorum round trip each."""
    cluster = Cluster(scene, cluster__lease="false")
    cluster.start_all().calm()
    leader = cluster.nodes[int(cluster.status(0)["leaders"][0].removeprefix("node-")) - 1]
    with leader.wire(limit_s=30) as wire:
        fill(wire, 1)
        commands = [("MEMORY", "USAGE", b"key\0\r\n0"), ("MEMORY", "USAGE"), ("MEMORY", "NOPE", "key"),
                    ("EXISTS", "no")]
        size, short, unknown, exists = ask_all(wire, commands)
        assert size > 0 and "wrong number" in short and "unknown subcommand" in unknown and exists == 0
        before = status(wire)["reads_index"]
        assert ask_all(wire, commands[:1] * 2000) == [size] * 2000
        assert status(wire)["reads_index"] - before < 1000
    cluster.stop_all()
