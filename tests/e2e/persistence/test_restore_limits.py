"""This suite tests that a restore keeps every key or stops, and that a node survives a start under lower limits."""
import os
import random
import re
import subprocess

import pytest

from kit import cgroup, where
from kit.cluster import Cluster
from kit.doctor import finding, findings
from kit.durable import NO_SYNC, Durable, ask_all, save
from kit.loomctl import tool
from kit.tier import on_disk
from kit.unreplicated import LIBRARY, running_sharded
from kit.until import until

pytestmark = pytest.mark.needs_wal
MIB = 1 << 20


def durable(scene, name, **options):
    return Durable(scene, scene.directory / name, **NO_SYNC, **options)


def fill(node, n, db=0, value=b"v" * 1000, prefix="k"):
    with node.wire(limit_s=60) as wire:
        assert set(ask_all(wire, [("SELECT", db), *(("SET", f"{prefix}{i}", value) for i in range(n))])) == {"OK"}


def count(node):
    with node.wire(limit_s=60) as wire:
        return sum(ask_all(wire, [("DBSIZE",), ("SELECT", 1), ("DBSIZE",)])[::2])


def used_memory(node):
    with node.wire() as wire:
        return int(re.search(rb"used_memory:(\d+)", wire.ask("INFO", "memory"))[1])


def backup_of(scene, node):
    tool("backup", scene.directory / "backup", port=node.port)
    return scene.directory / "backup"


def refusal(node, code=2):
    assert node.ended(60) == code, node.log()
    return node.log()


def test_everything_goes_back_into_a_running_node(scene):
    old, new = durable(scene, "old", storage__compress="lz4").start(), durable(scene, "new").start()
    commands = [("SET", "", ""), ("SET", "compressed", "ab" * 5000, "EX", 9000), ("SET", "blob", os.urandom(MIB)),
                ("PFADD", "hll", 1, 2), ("BF.ADD", "bloom", 1), ("FUNCTION", "LOAD", LIBRARY)]
    for db, n in ((0, 3), (15, 3000)):
        words = [f"{i:0100}" for i in range(n)]
        pairs = [word for pair in enumerate(words) for word in pair]
        commands += [("SELECT", db), ("RPUSH", "list", *words), ("SADD", "set", *words), ("ZADD", "zset", *pairs),
                     ("HSET", "hash", *pairs), ("HEXPIRE", "hash", 9000, "FIELDS", 1, 0), ("EXPIRE", "set", 9000),
                     ("HSETEX", "ending", "EX", 9000, "FIELDS", n, *pairs), ("XADD", "stream", "*", *pairs),
                     ("XGROUP", "CREATE", "stream", "g", 0),
                     ("XREADGROUP", "GROUP", "g", "c", "STREAMS", "stream", ">")]
    wire = old.wire()
    ask_all(wire, commands)
    assert wire.ask("DBSIZE") == 6
    sha = wire.ask("SCRIPT", "LOAD", "return 7")
    assert wire.ask("ACL", "SETUSER", "app", "on", ">secret", "~*", "&*", "+@all", "(%R~other* +get)") == "OK"
    assert wire.ask("ACL", "SETUSER", "default", "-acl") == "OK"
    tool("--user", "app", "-a", "secret", "backup", scene.directory / "backup", port=old.port)  # It holds the users.
    assert "17 keys" in tool("restore", scene.directory / "backup", port=new.port)
    questions = [("AUTH", "app", "secret"), ("DEBUG", "DIGEST"), ("ACL", "LIST"), ("EVALSHA", sha, 0),
                 ("FCALL", "fetch", 1, "compressed"), ("PEXPIRETIME", "compressed"), ("BF.EXISTS", "bloom", 1),
                 ("SELECT", 15), ("PEXPIRETIME", "set"), ("PEXPIRETIME", "ending"), ("XPENDING", "stream", "g"),
                 ("HPEXPIRETIME", "hash", "FIELDS", 2, 0, 1), ("LRANGE", "list", 0, -1), ("ZRANGE", "zset", 0, -1)]
    assert ask_all(new.wire(), questions) == ask_all(old.wire(), questions)
    assert "already has 17 keys" in tool("restore", scene.directory / "backup", port=new.port, code=1)


def large_keys(scene):
    """Returns a node with keys of all types that need several parts."""
    node = durable(scene, "old").start()
    commands = [("SELECT", 1), ("BF.RESERVE", "bloom", 0.0001, 400_000), ("BF.MADD", "bloom", *range(2000))]
    for i in range(12):
        words = [f"{i * 100 + k:0500}" for k in range(100)]
        pairs = [part for word in words for part in (word, 1)]
        commands += [("RPUSH", "list", *words * 5), ("SADD", "set", *words), ("ZADD", "zset", *pairs[::-1]),
                     ("HSETEX", "hash", "EX", 9000, "FIELDS", 100, *pairs), ("XADD", "stream", "*", *pairs),
                     ("APPEND", "string", os.urandom(MIB))]
    ask_all(node.wire(), [*commands, ("EXPIRE", "set", 9000), ("EXPIRE", "string", 9000)])
    return node


def contents(node):
    keys = "bloom", "list", "set", "zset", "hash", "stream", "string"
    return ask_all(node.wire(), [("SELECT", 1), ("DEBUG", "DIGEST"), *(("PEXPIRETIME", key) for key in keys)])


@pytest.mark.slow
def test_keys_that_fit_into_no_request_go_back_in_parts(scene):
    old = large_keys(scene)
    new = durable(scene, "new", server__bulk_max="1MiB", storage__max_memory="32MiB",
                  server__process_memory_max="160MiB")
    file = backup_of(scene, old)
    new.start()
    for options in ((), ("--yes",)):
        assert "7 keys" in tool("restore", file, *options, port=new.node.port)
    assert "7 of the target's 7 keys will be replaced" in tool("restore", file, "--dry-run", port=new.node.port)
    assert contents(new.node) == contents(old)
    new.node.kill()
    assert contents(new.start()) == contents(old)


def test_a_failed_restore_leaves_no_part_of_a_key(scene):
    old, new = durable(scene, "old").start(), scene.node(storage__max_memory="2MiB")
    old.wire().ask("RPUSH", "list", *[b"v" * 1000] * 3000)
    assert "1 more keys need" in tool("restore", backup_of(scene, old), port=new.port, code=1)
    assert count(new) == 0


def test_keys_that_vanish_during_a_restore_are_reported(scene):
    """The target is full, so that loomctl is still at work when the keys vanish."""
    old, new = durable(scene, "old").start(), scene.node(storage__max_items=600)
    fill(old, 1000, value=b"v")
    words = [where.build() / "loomctl", "-p", str(new.port), "restore", backup_of(scene, old)]
    wire = new.wire()

    def is_reported():
        wire.ask("FLUSHALL")
        with subprocess.Popen(words, stderr=subprocess.PIPE) as restore:
            until(lambda: wire.ask("DBSIZE") >= 500, "the first keys")
            wire.ask("FLUSHALL")
            said = restore.communicate()[1]
        assert restore.returncode == 1
        return b"keys are missing: database 0" in said
    until(is_reported, "the flush to precede the last retry")


@pytest.mark.long
def test_a_tier_with_small_values_takes_its_own_backup_and_no_more(scene):
    def node(name, limit="2MiB"):
        return durable(scene, name, **on_disk(scene.directory / f"{name}-tier", storage__max_memory=limit,
                                              storage__max_stored="16MiB"))
    old, rng = node("old").start(), random.Random(1)
    ask_all(old.wire(), [("SET", f"k{i}", "v" * rng.randrange(200), "EX", 9000) for i in range(24800)])
    file, offline, online = backup_of(scene, old), node("offline"), node("online").start()
    tool("restore", file, offline.directory)
    tool("restore", file, port=online.port)
    assert count(offline.start()) == count(online) >= count(old)
    assert "the target is too small" in tool("restore", file, port=node("small", "1800KiB").start().port, code=1)


@pytest.mark.parametrize("db, setting, value", [(0, "storage.max_memory", "2MiB"), (0, "storage.max_items", 1000),
                                                (1, "database.1.max_memory", "1MiB")])
def test_a_node_that_is_too_small_names_the_limit_that_it_needs(scene, db, setting, value):
    old, option = durable(scene, "old").start(), "__".join(setting.rsplit(".", 1)).replace(".", "_DOT_")
    fill(old, 3000, db)
    new, evicting = (durable(scene, name, **{option: value}) for name in ("new", "evicting"))
    tool("restore", backup_of(scene, old), new.directory)
    for _ in range(2):  # A supervisor restarts the node, which must not make it evict.
        needed = re.search(rf"backup too large for this node: the keys need {setting} = (\w+)",
                           refusal(new.start(wait=False)))[1]
    assert count(new.start(**{option: needed})) == 3000
    tool("restore", scene.directory / "backup", evicting.directory, "--evict")
    evicting.start().wait_log("loaded data reduced to the limits")


def test_a_full_node_keeps_its_keys_until_clients_add_more(scene):
    """The limit is a little too low, as it is if the restored index happens to be larger."""
    old = durable(scene, "old").start()
    fill(old, 3000)
    file, limit = backup_of(scene, old), used_memory(old) * 99 // 100
    offline = durable(scene, "new", storage__max_memory=limit)
    tool("restore", file, offline.directory)
    nodes = offline.start(), scene.node(storage__max_memory=limit)
    tool("restore", file, port=nodes[1].port)
    for node in nodes:
        assert count(node) == 3000
        fill(node, 300, prefix="new")
        until(lambda node=node: used_memory(node) <= limit, "the limit to apply again")


def test_restored_keys_outlast_a_restart_until_clients_add_more(scene):
    old, new = durable(scene, "old").start(), durable(scene, "new", storage__max_items=2990)
    fill(old, 3000, value=b"v")
    tool("restore", backup_of(scene, old), port=new.start().port)
    marker = new.directory / "restored"
    until(marker.exists, "the protection to be saved")
    assert "so keys are evicted" not in new.restart().log()
    assert count(new.node) == 3000
    fill(new.node, 100, prefix="new")
    until(lambda: count(new.node) <= 2990 and not marker.exists(), "the limit to apply again")


@pytest.mark.slow
@pytest.mark.elections
def test_restored_keys_outlast_a_restart_of_all_nodes(scene):
    old, new = durable(scene, "old").start(), Cluster(scene, storage__max_items=2990, **NO_SYNC).start_all()
    fill(old, 3000, value=b"v")
    tool("restore", backup_of(scene, old), port=new.ports[0])
    until(lambda: all((new.directory_of(i) / "restored").exists() for i in range(3)), "the protection to be saved")
    new.stop_all()
    assert new.start_all().nodes[0].wire().ask("SET", "k0", "w") == "OK"
    assert count(new.nodes[0]) == 3000
    new.stop_all()


@pytest.mark.slow
@pytest.mark.elections
def test_restored_keys_outlast_new_replicas_until_clients_add_more(scene):
    old, new = durable(scene, "old").start(), running_sharded(scene, storage__max_items=2990)
    fill(old, 3000, value=b"v")
    tool("restore", backup_of(scene, old), port=new.ports[0])
    wire = new.nodes[0].wire()

    def let_two_seconds_pass():
        """A node looks for growth at each tick, from one second after the restore."""
        assert wire.ask("BLPOP", "nothing", 2) is None
    let_two_seconds_pass()
    tool("cluster", "replicas", 3, port=new.ports[0])
    until(lambda: all(len(voters) == 3 for voters in new.status(0)["voters"]), "the new replicas", 60)
    let_two_seconds_pass()
    assert count(new.nodes[0]) == 3000
    fill(new.nodes[0], 30, prefix="new")
    until(lambda: count(new.nodes[0]) <= 2990, "the limit to apply again")
    new.stop_all()


@pytest.mark.slow
@pytest.mark.elections
@pytest.mark.timeout(240)
def test_a_full_cluster_that_no_node_can_hold(scene):
    def cluster(name):
        (scene.directory / name).mkdir()
        return Cluster(scene, 4, scene.directory / name, cluster__groups=8, cluster__replicas=2,
                       storage__max_memory="4MiB", database_DOT_1__max_memory="1MiB", **NO_SYNC).start_all()
    old = cluster("old").calm(60)
    fill(old.nodes[0], 8000)
    fill(old.nodes[0], 4000, db=1)
    until(lambda: all(used_memory(node) <= 4 * MIB for node in old.nodes), "the last evictions")
    file, n_keys = backup_of(scene, old.nodes[0]), count(old.nodes[0])
    old.stop_all()
    new = cluster("new")
    n_restored = int(re.search(r"(\d+) keys", tool("restore", file, port=new.ports[1]))[1])
    assert count(new.nodes[0]) == n_restored >= n_keys > 6000
    new.stop_all()


@pytest.mark.slow
@pytest.mark.elections
@pytest.mark.parametrize("origin", ["backup", "standalone"])
def test_a_small_node_does_not_join_restored_keys(scene, origin):
    new = Cluster(scene, 2, **NO_SYNC)
    old = durable(scene, "old" if origin == "backup" else new.name(0))
    fill(old.start(), 3000)
    if origin == "backup":
        tool("restore", backup_of(scene, old.node), new.directory_of(0))
    old.stop()
    assert "need storage.max_memory = 4MiB" in refusal(new.start(0, storage__max_memory="2MiB"))
    first = new.start(0)
    small = new.ready().start(1, storage__max_memory="2MiB")
    first.wait_log("node too small for the restored keys: node-2 needs 4 MiB")
    finding(first, "node_too_small", "do not move to node-2", "Raise them")
    assert not {"leaders_unbalanced", "move_stalled"} & {one["check"] for one in findings(first)}
    until(lambda: small.wire().ask("CONFIG", "SET", "maxmemory", "4mb") == "OK", "the limit to be raised")
    until(lambda: used_memory(small) > 2 * MIB, "the keys to arrive", 60)
    assert count(new.calm(60).nodes[1]) == 3000
    new.stop_all()


@pytest.mark.slow
@pytest.mark.elections
def test_a_storage_tier_that_is_too_small_evicts_no_restored_key(scene):
    def tier(name):
        return on_disk(scene.directory / name, storage__max_memory="2MiB", storage__max_stored="16MiB")
    old, new, single = durable(scene, "old").start(), Cluster(scene, 2, **NO_SYNC), durable(scene, "new", **tier("a"))
    fill(old, 3000, value=b"v" * 8000)
    file, running = backup_of(scene, old), scene.node(**tier("b"))
    assert "the target is too small" in tool("restore", file, port=running.port, code=1)
    assert running.wire().ask("LOOM.EVICTED") == 0
    tool("restore", file, single.directory)
    assert "MiB in the storage backend" in refusal(single.start(wait=False))
    tool("restore", file, new.directory_of(0))
    first = new.start(0)
    small = new.ready().start(1, **tier("c"))
    assert "node too small for the restored keys" in refusal(small, 3)
    assert b"db0:keys=3000," in first.wire().ask("INFO", "keyspace")
    new.kill(0)


def test_a_restart_under_a_lower_limit_logs_its_evictions(scene):
    node = durable(scene, "data")
    fill(node.start(), 3000)
    node.restart(storage__max_memory="2MiB").wait_log("loaded data reduced to the limits")
    assert f"{3000 - count(node.node)} keys were evicted" in node.node.log()


@pytest.mark.slow
@pytest.mark.elections
def test_a_member_under_a_lower_limit_logs_its_evictions(scene):
    cluster = Cluster(scene, **NO_SYNC).start_all()
    fill(cluster.nodes[0], 3000)
    cluster.kill(2)
    cluster.start(2, storage__max_memory="2MiB").wait_log("loaded data reduced to the limits")
    assert 1500 < count(cluster.ready().nodes[0]) < 3000
    cluster.stop_all()


@pytest.mark.slow
@pytest.mark.parametrize("n, is_saved", [(1500, True), (1500, False),
                                         *(pytest.param(1, saved, marks=pytest.mark.long) for saved in (True, False))])
def test_a_restart_in_a_smaller_container_says_what_it_needs(scene, n, is_saved):
    node = durable(scene, "data", eviction__policy="none")
    fill(node.start(), n, value=b"v" * (100 * MIB // n))
    assert not is_saved or save(node.node.wire(limit_s=60)) == "OK"
    node.stop()
    said = refusal(node.start(wait=False, prefix=cgroup.with_memory(scene, 96 * MIB)))
    needed = int(re.search(r"the process needs about (\d+) MiB", said)[1])
    assert needed < 500
    node.start(prefix=cgroup.with_memory(scene, needed * MIB, "larger"))


@pytest.mark.slow
@pytest.mark.parametrize("is_saved", [True, False])
@pytest.mark.parametrize("commands", [
    [("BF.RESERVE", "large", 0.0001, 50_000_000)],
    [("BF.RESERVE", f"small{i}", 0.0001, 100_000) for i in range(500)],
    [("BF.RESERVE", "growing", 0.0001, 2000, "EXPANSION", 25_000), ("BF.MADD", "growing", *range(2100))],
], ids=["large", "small", "growing"])
def test_a_restart_checks_the_memory_for_values_with_small_records(scene, commands, is_saved):
    node = durable(scene, "data", eviction__policy="none")
    ask_all(node.start().wire(), commands)
    assert not is_saved or save(node.node.wire(limit_s=60)) == "OK"
    node.stop()
    assert "the process needs about" in refusal(node.start(wait=False, prefix=cgroup.with_memory(scene, 96 * MIB)))


@pytest.mark.slow
@pytest.mark.elections
def test_a_member_stops_before_a_received_snapshot_kills_it(scene):
    cluster = Cluster(scene, 2, cluster__expect=1, eviction__policy="none", **NO_SYNC)
    old = durable(scene, "old").start()
    fill(old, 1500, value=b"v" * 70_000)
    tool("restore", backup_of(scene, old), cluster.directory_of(0), "--evict")
    cluster.start(0)
    small = cluster.ready().start(1, prefix=cgroup.with_memory(scene, 96 * MIB))
    assert "the process needs about" in refusal(small, 3)
    cluster.kill(0)
