"""This suite tests that a data directory that needs a disabled plugin is refused and left unmodified.

A data directory that does not need the disabled plugin must load normally.
"""

import pytest

from kit import where
from kit.cluster import Cluster, lead
from kit.durable import Durable, ask_all
from kit.loomctl import outputs
from kit.plugins import answer, stack
from kit.refusal import EXIT_CONFIG, assert_message, assert_recovery_refused, assert_refused, fingerprint, stored_data
from kit.tier import BACKENDS, on_disk
from kit.until import until
from kit.wire import Refused

NO_SCRIPTS = "lua,scripting"
NO_HASHES = f"hashes,{NO_SCRIPTS}"
ONLY_STRINGS = "bitmaps,bloom,hyperloglog,json,lists,memcached,sets,sorted_sets,streams,sort,pubsub,migrate,cluster,"
ONLY_STRINGS += NO_HASHES
REPLACED_HASHES = {"plugins__commands": "hashes", "plugins__load": where.build() / "plugins" / "command_hashes.so"}
HASHES = "plugin hashes (command_hashes.so)"
LIBRARY = "#!lua name=library\nredis.register_function('one', function() return 1 end)"


def run(life, commands, **options):
    """Starts the node, returns the replies to the commands, and kills the node."""
    with life.start(**options).wire() as wire:
        # The commands are not pipelined, because the writes after a SAVE could then get into its snapshot.
        replies = [ask_all(wire, [command])[0] for command in commands]
    life.kill()
    return replies


def written(scene, name, commands, **options):
    """Returns a persistent node that was killed after running these commands."""
    life = Durable(scene, scene.directory / name, **options)
    replies = run(life, commands)
    assert not any(isinstance(reply, Refused) for reply in replies), replies
    return life


def hash_payload(scene):
    with scene.node().wire() as wire:
        return ask_all(wire, [("HSET", "h", "f", "v"), ("DUMP", "h")])[1]


def hash_writes(scene):
    """Returns {name: commands} for every way in which the WAL can contain a hash."""
    restore = ("RESTORE", "h", 0, hash_payload(scene))
    return {"command": [("HSET", "h", "f", "v")],
            "transaction": [("WATCH", "s"), ("MULTI",), ("SET", "s", 1), ("HSET", "h", "f", "v"), ("EXEC",)],
            "once": [("LOOM.ONCE", "token", "HSET", "h", "f", "v")],
            "script": [("EVAL", "return redis.call('HSET', 'h', 'f', 'v')", 0), ("SCRIPT", "FLUSH")],
            "restore": [restore],
            "restore-in-transaction": [("MULTI",), restore, ("EXEC",)],
            "restore-once": [("LOOM.ONCE", "token", *restore)]}


@pytest.mark.slow
@pytest.mark.timeout(120)
def test_a_log_with_a_disabled_type(scene):
    for name, commands in hash_writes(scene).items():
        life = written(scene, name, commands)
        assert_recovery_refused(life, HASHES, "cannot replay", "Remove hashes from [plugins] disable",
                                plugins__disable="hashes")
        assert run(life, [("HGET", "h", "f")]) == [b"v"]


def test_the_message_names_the_needed_plugin_among_many(scene):
    life = written(scene, "data", [("SET", "s", 1), ("XGROUP", "CREATE", "x", "g", "$", "MKSTREAM")], cluster__groups=4)
    assert_recovery_refused(life, "plugin streams (command_streams.so)", "type stream", plugins__disable=ONLY_STRINGS)
    assert_recovery_refused(life, "plugin streams (command_streams.so)", plugins__disable="streams")


def test_a_snapshot_with_a_disabled_type(scene):
    large = [word for i in range(2000) for word in (i, "v" * 100)]
    for groups, fields in ((1, ["f", "v"]), (2, large)):
        life = written(scene, f"groups-{groups}", [("HSET", "a", *fields), ("EXPIRE", "a", 9999), ("SAVE",)],
                       cluster__groups=groups)
        assert_recovery_refused(life, HASHES, "cannot load snapshot", "type hash", plugins__disable=ONLY_STRINGS)


def test_a_torn_log_is_not_repaired_before_the_refusal(scene):
    life = written(scene, "data", [("HSET", "h", "f", "v")])
    with open(life.segments()[-1], "r+b") as segment:
        segment.seek(4096)
        segment.write(b"an interrupted write")
    assert_recovery_refused(life, HASHES, plugins__disable=NO_HASHES)
    assert run(life, [("DBSIZE",)], plugins__disable=NO_SCRIPTS) == [1]


def test_the_older_snapshot_counts_when_the_newest_is_damaged(scene):
    life = written(scene, "data", [("HSET", "h", "f", "v"), ("SAVE",), ("DEL", "h"), ("SET", "s", 1), ("SAVE",)])
    max(life.directory.glob("*.snap")).write_bytes(b"damaged")
    assert_recovery_refused(life, HASHES, plugins__disable=NO_HASHES)


def test_functions_are_kept_while_scripting_is_disabled(scene):
    life = written(scene, "data", [("FUNCTION", "LOAD", LIBRARY)])
    for _ in "from the WAL", "from a snapshot":
        assert run(life, [("SET", "s", 1), ("SAVE",)], plugins__disable=NO_SCRIPTS) == ["OK"] * 2
    assert run(life, [("FCALL", "one", 0)]) == [1]


def test_a_missing_third_party_type(scene):
    life = Durable(scene)
    for command in ("STACK.PUSH", "s", 1), ("SAVE",):
        run(life, [command], **stack("stack_version"))
        assert_recovery_refused(life, "type stack@Tests", "[plugins] commands")
    assert_recovery_refused(life, "type stack has version 2", **stack())
    assert run(life, [("STACK.ALL", "s")], **stack("stack_version")) == [[1]]


def test_an_edit_records_its_epoch(scene):
    life = written(scene, "data", [("STACK.PUSH", "s", 1), ("SAVE",), ("STACK.PUSH", "s", 2)], **stack("stack_patch_2"))
    assert_recovery_refused(life, "written in epoch 2", "plugin stack", **stack("stack_patch"))


def test_a_plugin_that_was_merely_loaded_is_not_needed(scene):
    life, rolled_back = Durable(scene), ("EVAL", "while true do redis.call('stack.push', 's', 1) end", 0)
    assert "rolled back" in run(life, [("INCR", "n"), ("STACK.ALL", "s"), rolled_back], **stack(),
                                server__transaction_max="64KiB")[2]
    assert run(life, [("INCR", "n")]) == [2]
    assert run(life, [("INCR", "n"), ("SAVE",)], **stack()) == [3, "OK"]
    assert run(life, [("INCR", "n")]) == [4]
    outputs("backup", scene.directory / "backup", port=life.start(**stack()).port)
    outputs("restore", scene.directory / "backup", scene.directory / "restored")
    assert run(Durable(scene, scene.directory / "restored"), [("INCR", "n")]) == [5]


@pytest.mark.slow
@pytest.mark.elections
@pytest.mark.timeout(120)
def test_a_cluster_restarts_without_a_plugin_that_it_merely_loaded(scene):
    cluster = Cluster(scene, cluster__groups=2, **stack()).start_all()
    for i, node in enumerate(cluster.nodes):
        assert answer(node, "STACK.ALL", "s") == [] and answer(node, "SET", i, i) == "OK"
    answer(cluster.nodes[0], "SAVE")
    cluster.stop_all()
    cluster.options = {"cluster__groups": 2}
    for node in cluster.start_all().nodes:
        assert answer(node, "MGET", 0, 1, 2) == [b"0", b"1", b"2"]
    # The plugin is no longer active, so it can be added again node by node.
    cluster.stop(0)
    cluster.start(0, **stack())
    assert answer(cluster.ready().nodes[0], "GET", 1) == b"1"
    cluster.stop_all()


@pytest.mark.slow
@pytest.mark.elections
@pytest.mark.timeout(120)
@pytest.mark.parametrize("save", ["SAVE", "BGSAVE"])
def test_the_snapshot_of_a_follower_has_the_acknowledged_deletions(scene, save):
    cluster = Cluster(scene, cluster__groups=2).start_all().calm()
    for key in range(8):
        answer(cluster.nodes[0], "HSET", key, "f", "v")
    wires = [node.wire(limit_s=30) for node in cluster.nodes]
    answer(cluster.nodes[0], "DEL", *range(8))
    for wire in wires:
        assert not isinstance(wire.ask(save), Refused)
    until(lambda: all(b"rdb_bgsave_in_progress:0" in wire.ask("INFO", "persistence") for wire in wires), "snapshots")
    cluster.stop_all()
    cluster.options["plugins__disable"] = "hashes"
    assert answer(cluster.start_all().nodes[0], "DBSIZE") == 0
    cluster.stop_all()


@pytest.mark.slow
@pytest.mark.elections
@pytest.mark.timeout(120)
def test_a_member_without_a_quorum_saves_but_does_not_reply_ok(scene):
    cluster = Cluster(scene, cluster__groups=1).start_all()
    cluster.kill(1)
    cluster.kill(2)
    with cluster.nodes[0].wire(limit_s=30) as wire:
        assert wire.ask("SAVE").startswith("ERR the snapshot was written but may lack acknowledged writes")
        assert list(cluster.directory_of(0).glob("*.manifest"))
        cluster.start(1)
        assert answer(cluster.ready().nodes[0], "SAVE") == "OK"
        cluster.kill(1)
        assert wire.ask("BGSAVE") == "Background saving started"
    cluster.stop(0)


@pytest.mark.slow
@pytest.mark.elections
@pytest.mark.timeout(120)
def test_a_member_checks_the_types_in_an_entry_of_several_parts(scene):
    cluster = Cluster(scene, cluster__groups=1, **stack()).start_all().calm()
    answer(cluster.nodes[0], "STACK.ALL", "s")
    cluster.stop(2)  # Both other members must now store the entry.
    answer(cluster.nodes[0], "SET", "a", 1)
    with cluster.nodes[0].wire(limit_s=30) as wire:
        # A script creates the values, because large arguments would be logged in entries of their own.
        large = [("EVAL", "return redis.call('SET', KEYS[1], string.rep('x', 3e6))", 1, key) for key in "ab"]
        assert ask_all(wire, [("MULTI",), large[0], ("STACK.PUSH", "s", 1), large[1], ("EXEC",)])[-1] == ["OK", 1, "OK"]
    cluster.kill(0)
    cluster.kill(1)
    before = stored_data(cluster.directory_of(0))
    assert_message(cluster.start(0, **dict.fromkeys(stack(), "")), EXIT_CONFIG, ("cannot replay", "type stack@Tests"))
    assert stored_data(cluster.directory_of(0)) == before
    assert answer(cluster.start_all().nodes[0], "STACK.ALL", "s") == [1]
    cluster.stop_all()


def test_the_remedy_for_an_expired_key_of_a_disabled_type(scene):
    life = Durable(scene)
    with life.start().wire() as wire:
        assert wire.ask("DEBUG", "SET-ACTIVE-EXPIRE", 0) == "OK"
        ask_all(wire, [("HSET", "h", "f", "v"), ("PEXPIRE", "h", 1)])
        until(lambda: wire.ask("EXISTS", "h") == 0, "the key to expire")
        assert wire.ask("SAVE") == "OK"
    life.kill()
    assert_recovery_refused(life, HASHES, "wait until expired keys", "SAVE on every node", plugins__disable="hashes")
    with life.start().wire() as wire:
        until(lambda: b"db0" not in wire.ask("INFO", "keyspace"), "the key to be removed")
        assert wire.ask("SAVE") == "OK"
    life.kill()
    assert run(life, [("DBSIZE",)], plugins__disable="hashes") == [0]


def test_a_type_is_replaced_with_or_without_a_snapshot(scene):
    life = written(scene, "data", [("EVAL", "return redis.call('HSET', 'h', 'f', 'v')", 0)])
    assert run(life, [("HLEN", "h")], **REPLACED_HASHES) == [1]
    assert run(life, [("SAVE",)]) == ["OK"]
    assert run(life, [("HSET", "h", "g", "w"), ("EVAL", "return redis.call('HSET', 'h', 'i', 'x')", 0),
                      ("RESTORE", "copy", 0, hash_payload(scene))], **REPLACED_HASHES) == [1, 1, "OK"]
    assert run(life, [("HLEN", "h"), ("HLEN", "copy")], **REPLACED_HASHES) == [3, 1]


def test_a_directory_that_no_longer_needs_the_plugin(scene):
    life = written(scene, "data", [("HSET", "h", "f", "v"), ("SET", "s", 1), ("DEL", "h"), ("SAVE",), ("INCR", "s")])
    assert run(life, [("GET", "s")], plugins__disable=ONLY_STRINGS) == [b"2"]


def test_a_durable_cache_of_strings_and_its_backup(scene):
    life = written(scene, "data", [("SET", "s", 1), ("SAVE",), ("MULTI",), ("INCR", "s"), ("EXEC",),
                                   ("LOOM.ONCE", "token", "INCR", "s")], plugins__disable=ONLY_STRINGS)
    outputs("backup", scene.directory / "backup", port=life.start().port)
    outputs("restore", scene.directory / "backup", scene.directory / "restored")
    restored = Durable(scene, scene.directory / "restored", plugins__disable=ONLY_STRINGS)
    assert run(restored, [("INCR", "s")]) == [4]
    assert run(restored, [("GET", "s")]) == [b"4"]


def test_a_backup_with_a_disabled_type(scene):
    life = written(scene, "data", [("HSET", "h", "f", "v")])
    outputs("backup", scene.directory / "backup", port=life.start().port)
    outputs("restore", scene.directory / "backup", scene.directory / "restored")
    restored = Durable(scene, scene.directory / "restored")
    assert_recovery_refused(restored, HASHES, plugins__disable=NO_HASHES)
    assert run(restored, [("HGET", "h", "f")]) == [b"v"]


def test_a_restore_that_failed_also_fails_after_the_type_is_enabled(scene):
    restore = ("RESTORE", "s", 0, hash_payload(scene), "REPLACE")
    life = Durable(scene)
    replies = run(life, [("SET", "s", 1), restore, ("LOOM.ONCE", "token", *restore), ("MULTI",), restore, ("EXEC",)],
                  plugins__disable=NO_HASHES)
    for reply in (replies[1], replies[2], replies[5][0]):
        assert isinstance(reply, Refused) and "Bad data format" in str(reply), replies
    assert run(life, [("GET", "s")], plugins__disable=NO_HASHES) == [b"1"]
    assert run(life, [("GET", "s")]) == [b"1"]


def test_a_restore_of_each_type_names_its_plugin(scene):
    with scene.node().wire() as wire:
        ask_all(wire, [("RPUSH", "lists", 1), ("SADD", "sets", 1), ("ZADD", "sorted_sets", 1, 1),
                       ("XADD", "streams", "*", "f", "v"), ("HSET", "hashes", "f", "v"),
                       ("HEXPIRE", "hashes", 9999, "FIELDS", 1, "f")])
        payloads = {name.decode(): wire.ask("DUMP", name) for name in wire.ask("KEYS", "*")}
    assert len(payloads) == 5
    for name, payload in payloads.items():
        life = written(scene, name, [("RESTORE", "key", 0, payload)])
        assert_recovery_refused(life, f"plugin {name} (command_{name}.so)", plugins__disable=ONLY_STRINGS)


def assert_invalid(life, *words, **options):
    """Both --check-config and a start refuse these settings, and the directory is not created."""
    for arguments in (["--check-config", life.scene.file("empty.ini", "")], []):
        node = life.scene.node(*arguments, wait=False, **life.options, **options)
        assert_message(node, EXIT_CONFIG, words)
    assert not life.directory.exists()


def test_recovery_needs_no_plugin_that_only_provides_commands(scene):
    life = written(scene, "data", [("EVAL", "redis.call('WAIT', 0, 0) return redis.call('SETBIT', 's', 1, 1)", 0),
                                   ("RPUSH", "l", 2, 1), ("SORT", "l", "STORE", "l"), ("PFADD", "p", 1)])
    for disabled in ("lua", "bitmaps,hyperloglog,sort,cluster,hashes,pubsub,migrate,tracking"):
        assert run(life, [("GET", "s"), ("LINDEX", "l", 0), ("DBSIZE",)], plugins__disable=disabled) == [b"@", b"1", 3]
    replies = run(Durable(scene, scene.directory / "sets"),
                  [("SADD", "s", 1), ("SORT", "s", "STORE", "l"), ("DBSIZE",)], plugins__disable="lists")
    assert isinstance(replies[1], Refused) and replies[2] == 1, replies


def test_persistence_needs_the_wal_plugin(scene):
    life = written(scene, "data", [("SET", "s", 1)])
    before = fingerprint(life.directory)
    node = scene.node(wait=False, server__persistence_enabled="true", plugins__disable="wal,cluster")
    assert_message(node, EXIT_CONFIG, ("persistence_enabled", "plugin wal (wal.so)", "[plugins] disable"))
    assert fingerprint(life.directory) == before


def test_a_cluster_member_delivers_all_notifications(scene):
    life = Durable(scene, cluster__enabled="true")
    assert_invalid(life, "[cluster] enabled", "plugin pubsub (pubsub.so)", plugins__disable="pubsub,tracking")
    assert_invalid(life, "[cluster] enabled", "plugin tracking (tracking.so)", plugins__disable="tracking")


@pytest.mark.slow
@pytest.mark.elections
@pytest.mark.timeout(120)
def test_a_member_follows_commands_that_it_lacks(scene):
    # A member that lacks a cluster-wide setting does not lead, even if it is the preferred leader.
    cluster = Cluster(scene, cluster__groups=1, server__script_busy_after=None)
    fewer = f"bitmaps,hyperloglog,sort,migrate,{NO_SCRIPTS}"
    cluster.start(0)
    cluster.start(1)
    cluster.start(2, plugins__disable=fewer)
    lead(cluster.ready().calm(), 0)
    with cluster.nodes[0].wire(limit_s=30) as wire:
        until(lambda: wire.ask("FUNCTION", "LOAD", "REPLACE", LIBRARY) in ("library", b"library"), "a leader with Lua")
        until(lambda: not isinstance(wire.ask("EVAL", "redis.call('SETBIT', KEYS[1], 1, 1)", 1, "s"), Refused), "EVAL")
    for _ in range(2):
        with cluster.nodes[2].wire(limit_s=30) as wire:
            assert wire.ask("READONLY") == "OK"
            until(lambda wire=wire: wire.ask("GET", "s") == b"@", "the member to apply the script's write")
            assert wire.ask("SAVE") == "OK"
        cluster.kill(2)
        cluster.start(2, plugins__disable=fewer)
        cluster.ready()
    cluster.stop_all()


@pytest.mark.slow
@pytest.mark.elections
@pytest.mark.timeout(120)
def test_the_directory_and_the_backup_of_a_cluster_member(scene):
    for groups in (1, 2):
        cluster = Cluster(scene, n=1, directory=scene.directory / f"groups-{groups}", cluster__expect=1,
                          cluster__replicas=1,
                          cluster__groups=groups, plugins__disable="audit")
        cluster.directory.mkdir()
        node = cluster.start_all().nodes[0]
        with node.wire() as wire:
            assert ask_all(wire, [("SET", "s", 1), ("HSET", "h", "f", "v")]) == ["OK", 1]
        outputs("backup", cluster.directory / "backup", port=node.port)
        node.stop()
        assert_refused(Durable(scene, cluster.directory_of(0)), "plugin cluster (cluster.so)",
                       "Remove cluster from [plugins] disable", plugins__disable="cluster")
        outputs("restore", cluster.directory / "backup", cluster.directory / "restored")
        restored = Durable(scene, cluster.directory / "restored")
        assert_recovery_refused(restored, HASHES, plugins__disable=NO_HASHES)
        for _ in range(2):
            assert run(restored, [("HGET", "h", "f")], plugins__disable=f"cluster,{NO_SCRIPTS}") == [b"v"]


@pytest.mark.timeout(120)
def test_a_warm_start_with_a_disabled_type(scene):
    for backend in BACKENDS:
        directory = scene.directory / backend
        options = on_disk(directory, backend)

        def ask_and_stop(commands, options=options, **more):
            node = scene.node(**options, **more)
            with node.wire() as wire:
                replies = ask_all(wire, commands)
            node.stop()
            return replies

        assert ask_and_stop([("SET", "s", 1), ("HSET", "h", "f", "v")]) == ["OK", 1]
        before = fingerprint(directory, ignored=["loom.mdb-lock"])  # LMDB resets it at every opening.
        for more in ({"plugins__disable": "hashes"}, REPLACED_HASHES):
            assert_message(scene.node(wait=False, **options, **more), EXIT_CONFIG,
                           (directory, "hashes (command_hashes.so)", "[plugins] disable"))
            assert fingerprint(directory, ignored=["loom.mdb-lock"]) == before
        assert ask_and_stop([("HGET", "h", "f"), ("DEL", "h")], plugins__disable=NO_SCRIPTS) == [b"v", 1]
        assert ask_and_stop([("GET", "s")], plugins__disable=ONLY_STRINGS) == [b"1"]


@pytest.mark.parametrize("backend", BACKENDS)
def test_a_warm_start_needs_only_the_types_that_it_has_stored(scene, backend):
    options = on_disk(scene.directory / "values", backend)
    for n, plugins in enumerate((stack(), {}, {**stack(), "plugins__disable": "bloom,streams"}), 1):
        node = scene.node(**options, **plugins)
        assert answer(node, "HINCRBY", "h", "f", 1) == n
        node.stop()
