"""These tests check the RDB files that a node writes under the launcher, and what the next start makes of them."""
import itertools
import random
import re
import shutil
import subprocess
import threading

import pytest

from kit import doctor, launcher, programs, redis_cli, round_trip, valkey, where
from kit.durable import ask_all
from kit.launcher import rdb
from kit.pki import Authority
from kit.preload import Clock
from kit.scene import free_port
from kit.small_disk import MIB, SmallDisk
from kit.transfer import FAR_MS, do
from kit.until import until
from kit.wire import Wire, command

pytestmark = pytest.mark.needs_wal
AOF = ("--appendonly", "yes")
IN_MEMORY = ("--save", "")
MODES = pytest.mark.parametrize("args", [(), IN_MEMORY], ids=["wal", "in_memory"])
COPIES = itertools.count()


def started_with(scene, content, **how):
    """Returns a connection to a new node that has imported this RDB file."""
    directory = scene.directory / f"copy{next(COPIES)}"
    directory.mkdir()
    (directory / "dump.rdb").write_bytes(content)
    return launcher.start(scene, "--dir", directory, **how).wire()


def dump_of(scene):
    return (scene.directory / "dump.rdb").read_bytes()


def field(wire, name):
    return wire.info("persistence")[name]


def wait_for_dump(wire):
    until(lambda: field(wire, "rdb_bgsave_in_progress") == 0, "the end of the dump")
    return field(wire, "rdb_last_bgsave_status")


def run_remedy(message):
    subprocess.run(re.search("run `(.*?)`", message)[1], shell=True, check=True, timeout=60)


def begin_download(wire):
    """Returns the first line of the reply to SYNC."""
    wire.send(command("SYNC"))
    return next(line for line in wire.file if line != b"\n")


# ---- writing


@MODES
def test_a_dump_has_all_data(scene, args):
    wire = launcher.start(scene, *args, env={"LOOMCACHE_STORAGE_COMPRESS": "lz4"}).wire()
    round_trip.write_stage(wire, 1, expiring_fields=True)
    do(wire, ("JSON.SET", "json", "$", '{"a":[1]}'), ("SET", "expired", 1, "PXAT", 1), ("SWAPDB", 3, 4),
       ("SET", "noise", random.Random(1).randbytes(2 * MIB)))
    assert field(wire, "rdb_changes_since_last_save") > 60
    assert wire.ask("SAVE") == "OK"
    assert [field(wire, f"rdb_{name}") for name in ("changes_since_last_save", "saves")] == [0, 1]
    assert wire.ask("CONFIG", "GET", "dbfilename") == [b"dbfilename", b"dump.rdb"]
    assert round_trip.read_all(started_with(scene, dump_of(scene)), True) == round_trip.read_all(wire, True)
    assert not list(scene.directory.glob("temp-*")) and not (scene.directory / "appendonly.aof").exists()


def test_the_oldest_version_and_the_format_of_the_replaced_server(scene):
    def header_after(wire, *words):
        do(wire, words, ("SAVE",))
        return dump_of(scene)[:9]
    expire = "HSETEX", "h", "PXAT", FAR_MS, "FIELDS", 1, "a", 1
    node = launcher.start(scene)
    assert header_after(node.wire(), "HSET", "h", "b", 1) == b"REDIS0009"
    library = "#!lua name=l\nredis.register_function('f', function() end)"
    assert header_after(node.wire(), "FUNCTION", "LOAD", library) == b"REDIS0010"
    assert header_after(node.wire(), *expire) == b"REDIS0012"
    node.stop()
    scene.file("dump.rdb", b"REDIS0011\xfa\x0avalkey-ver\x058.1.0" + rdb(a="1")[9:])
    for _ in "the file of Valkey", "the node's own dump":
        node = launcher.start(scene)
        assert header_after(node.wire(), *expire) == b"VALKEY080"
        node.stop()


def test_expiry_times_are_those_of_the_system_clock(scene):
    clock = Clock(scene, 0)
    node = launcher.start(scene, env=clock.env)
    wire = node.wire()
    clock.set(-86400)
    node.wait_log("clock change detected")
    do(wire, ("SET", "a", 1, "PXAT", FAR_MS), ("HSETEX", "h", "PXAT", FAR_MS, "FIELDS", 1, "a", 1), ("SAVE",))
    copy = started_with(scene, dump_of(scene))
    assert ask_all(copy, [("PEXPIRETIME", "a"), ("HPEXPIRETIME", "h", "FIELDS", 1, "a"), ("TTL", "h")]) == [
        FAR_MS, [FAR_MS], -1]


def test_values_without_a_redis_encoding_are_saved_and_named(scene):
    plugins = {"LOOMCACHE_PLUGINS_LOAD": str(where.build() / "tests/fixtures/many_types.so"),
               "LOOMCACHE_PLUGINS_COMMANDS": "t0,t1"}
    node = launcher.start(scene, env=plugins)
    wire = node.wire()
    do(wire, ("BF.ADD", "seen", "x"), ("t1.set", "own", "value"), ("SAVE",))
    assert 'key "seen" of type bloom' in node.log()
    doctor.finding(node, "dump_not_portable", 'key "seen" of type bloom')
    assert b"value" in dump_of(scene)
    do(wire, ("DEL", "own"), ("SAVE",))
    assert started_with(scene, dump_of(scene)).ask("BF.EXISTS", "seen", "x") == 1
    do(wire, ("t0.set", "unchecked", "value"))
    assert 'cannot encode key "unchecked"' in wire.ask("SAVE")
    do(wire, ("DEL", "seen", "unchecked"), ("SAVE",))
    assert "dump" not in doctor.report(node)
    do(wire, ("JSON.SET", "document", "$", "1"), ("SAVE",))
    assert doctor.finding(node, "dump_not_portable", "needs a module", '"document"')["level"] == "note"


@MODES
def test_a_dump_during_transfers_keeps_their_sum(scene, args):
    node, n_keys, done = launcher.start(scene, *args), 3000, threading.Event()
    wire = node.wire()
    do(wire, *(("HSET", f"a{i}", "n", 10, "padding", "x" * 300 * (i % 7)) for i in range(n_keys)))

    def transfer(seed):
        own, pick = node.wire(), random.Random(seed)
        while not done.is_set():
            ask_all(own, [words for _ in range(20) for words in (
                ("MULTI",), ("HINCRBY", f"a{pick.randrange(n_keys)}", "n", -seed),
                ("HINCRBY", f"a{pick.randrange(n_keys)}", "n", seed), ("EXEC",))])
    threads = [threading.Thread(target=transfer, args=(seed,)) for seed in (1, 1000)]
    dumps = []
    for thread in threads:
        thread.start()
    try:
        for _ in range(3):
            do(wire, ("SAVE",))
            dumps.append(dump_of(scene))
    finally:
        done.set()
        for thread in threads:
            thread.join()
    for content in dumps:
        values = ask_all(started_with(scene, content), [("HGET", f"a{i}", "n") for i in range(n_keys)])
        assert sum(map(int, values)) == 10 * n_keys
    assert set(values) != {b"10"}


@MODES
@pytest.mark.pause_points
def test_writes_during_a_dump_are_not_in_it(scene, pauses, args):
    wire = launcher.start(scene, *args, env=pauses.env).wire()
    round_trip.write_stage(wire, 1)
    do(wire, *(("RPUSH", "huge", *[random.Random(i).randbytes(60_000)] * 20) for i in range(15)))
    expected = round_trip.read_all(wire)
    with pauses.at("pause-dump-write"):
        do(wire, ("BGSAVE",))
        pauses.wait("pause-dump-write")
        assert [wire.ask(name) for name in ("SAVE", "BGSAVE")] == ["ERR Background save already in progress"] * 2
        round_trip.write_stage(wire, 2)
        do(wire, ("LPOP", "huge", 100), ("SWAPDB", 0, 1), ("FLUSHDB",), ("FUNCTION", "FLUSH"))
    assert wait_for_dump(wire) == "ok" and field(wire, "rdb_changes_since_last_save") > 0
    assert round_trip.read_all(started_with(scene, dump_of(scene))) == expected


@pytest.mark.parametrize("name", ["SAVE", "BGSAVE", "BGREWRITEAOF"])
def test_a_flush_after_the_command_does_not_empty_the_dump(scene, name):
    wire = launcher.start(scene).wire()
    do(wire, ("SET", "a", "before"), (name,), ("FLUSHALL",))
    assert wait_for_dump(wire) == "ok" and b"before" in dump_of(scene)
    assert ask_all(wire, [("MULTI",), ("BGSAVE",), ("EXEC",)])[2] == ["Background saving scheduled"]


def test_the_rules_and_a_stop_write_a_dump(scene):
    node = launcher.start(scene, "--save", 1, 2)
    wire = node.wire()
    began = wire.ask("LASTSAVE")
    do(wire, ("SET", "a", "scheduled"), ("CONFIG", "RESETSTAT"), ("SET", "b", 1), ("SET", "c", 1))
    until(lambda: wire.ask("LASTSAVE") > began, "the scheduled dump")
    assert b"scheduled" in dump_of(scene)
    node.kill()
    for i, (args, words, saves) in enumerate([
            ((), None, True), (IN_MEMORY, None, False), ((*IN_MEMORY, *AOF), None, True),
            (("--shutdown-on-sigterm", "nosave"), None, False), ((), ["SHUTDOWN"], True),
            ((), ["SHUTDOWN", "NOSAVE"], False), (IN_MEMORY, ["SHUTDOWN", "SAVE"], True)]):
        node = launcher.start(scene, *args)
        with node.wire() as wire:
            do(wire, ("SET", "a", f"stage {i}"))
            if words is not None:
                wire.send(command(*words))
                assert wire.is_closed()
        if words is None:
            node.stop()
        # With SHUTDOWN, the file must be complete when the connection ends.
        assert (b"stage %d" % i in dump_of(scene)) == saves, i
        assert node.ended() == 0


def test_loomctl_stops_with_a_dump_and_finds_a_renamed_config(scene):
    node = launcher.start(scene, "--rename-command", "CONFIG", "hidden")
    do(node.wire(), ("SET", "a", "current"))

    def loomctl(*words, **env):
        return subprocess.run([where.build() / "loomctl", "-p", str(node.port), *words], env=env, text=True,
                              capture_output=True, check=False, timeout=60)
    export = "export", scene.directory / "export"
    assert "set LOOMCTL_CONFIG_COMMAND" in loomctl(*export).stderr
    assert loomctl(*export, LOOMCTL_CONFIG_COMMAND="hidden").returncode == 0
    assert loomctl("shutdown").returncode == 0 and b"current" in dump_of(scene)


@pytest.mark.pause_points
def test_shutdown_keeps_the_connection_until_the_dump_is_done(scene, pauses):
    node = launcher.start(scene, env=pauses.env)
    wire = node.wire()
    with pauses.at("pause-dump-before-names"):
        wire.send(command("SET", "a", 1) + command("SHUTDOWN", "SAVE"))
        assert wire.reply() == "OK"
        pauses.wait("pause-dump-before-names")
        assert not wire.is_over()
        (scene.directory / "dump.rdb").mkdir()
    assert wire.reply() == "ERR Errors trying to SHUTDOWN. Check logs." and node.ended() == 4


@pytest.mark.pause_points
def test_shutdown_keeps_a_tls_connection_too(scene, pauses):
    authority, port = Authority(scene), free_port()
    own = authority.issue()
    node = launcher.start(scene, "--tls-port", port, "--tls-key-file", own.key, "--tls-cert-file", own.crt,
                          "--tls-auth-clients", "no", env=pauses.env)
    wire = Wire(port, tls=authority.client())
    assert wire.ask("PING") == "PONG"
    with pauses.at("pause-dump-before-names"):
        wire.send(command("SHUTDOWN"))
        pauses.wait("pause-dump-before-names")
        assert not wire.is_over()
    assert node.ended() == 0


def test_a_node_without_a_wal_stays_up_if_it_cannot_save(scene):
    node = launcher.start(scene, *IN_MEMORY)
    wire = node.wire()
    (scene.directory / "dump.rdb").mkdir()
    do(wire, ("SET", "a", 1))
    assert wire.ask("SHUTDOWN", "SAVE") == "ERR Errors trying to SHUTDOWN. Check logs."
    (scene.directory / "dump.rdb").rmdir()
    do(wire, ("CONFIG", "SET", "save", "3600 1"))
    node.stop()
    assert launcher.start(scene).wire().ask("GET", "a") == b"1"


@MODES
def test_sync_sends_a_finished_file(scene, args):
    node = launcher.start(scene, *args)
    wire = node.wire()
    round_trip.write_stage(wire, 1)
    do(wire, ("SET", "noise", random.Random(1).randbytes(8 * MIB)))
    expected = round_trip.read_all(wire)
    do(wire, ("REPLCONF", "capa", "eof"), ("REPLCONF", "rdb-only", 1))
    head, content = begin_download(wire), wire.file.read()
    assert head == b"$%d\r\n" % len(content) and round_trip.read_all(started_with(scene, content)) == expected
    assert (scene.directory / "dump.rdb").exists() == (args != IN_MEMORY)

    def begins_and_leaves():
        with node.wire() as gone:
            return begin_download(gone)[:1] == b"$"
    for _ in range(5):  # A client that has left no longer counts toward the limit.
        until(begins_and_leaves, "a download to begin")
    replica = node.wire()
    assert "replication is not supported" in replica.ask("REPLCONF", "listening-port", 1) and replica.is_closed()
    assert "loomctl backup" in scene.node().wire().ask("SYNC")


# ---- the WAL comes first


@MODES
@pytest.mark.pause_points
def test_a_stalled_dump_fails_instead_of_stopping_writes(scene, pauses, args):
    node = launcher.start(scene, *args, env={**pauses.env, "LOOMCACHE_SNAPSHOT_MEMORY": "1MiB"})
    wire = node.wire()
    writes = [("SET", f"k{i}", "x" * 10_000) for i in range(800)]
    do(wire, *writes)
    saved = wire.ask("LASTSAVE")
    with pauses.at("pause-dump-write"):
        do(wire, ("BGSAVE",))
        pauses.wait("pause-dump-write")
        do(wire, *writes)
    assert wait_for_dump(wire) == "err" and wire.ask("LASTSAVE") == saved
    doctor.finding(node, "dump_failing", "writes had to wait")
    do(wire, ("SAVE",))
    assert field(wire, "rdb_last_bgsave_status") == "ok" and "dump" not in doctor.report(node)


@pytest.mark.pause_points
def test_dumps_and_snapshots_take_turns(scene, pauses):
    node = launcher.start(scene, env={**pauses.env, "LOOMCACHE_SNAPSHOT_WAL_SIZE": "1MiB"})
    wire = node.wire(limit_s=8)  # After 10 s, writes would stop waiting for a snapshot anyway.
    do(wire, *(("SET", f"k{i}", "x" * 10_000) for i in range(300)))
    with pauses.at("pause-dump-write"):
        do(wire, ("BGSAVE",))
        pauses.wait("pause-dump-write")
        do(wire, *(("SET", "new", random.Random(i).randbytes(40_000)) for i in range(200)))
        assert wire.ask("BGREWRITEAOF").endswith("scheduled")
        n_logged = len(node.log())
    assert wait_for_dump(wire) == "ok"
    log = node.log()[n_logged:]
    assert log.count("DB saved") == 2 and "snapshot complete" in log[:log.rindex("DB saved")]


def test_a_dump_waits_until_the_wal_has_its_data(scene):
    wire = launcher.start(scene, "--appendfsync", "no").wire()
    do(wire, ("SET", "a", 1))
    n_syncs = field(wire, "wal_fsyncs")
    do(wire, ("SAVE",))
    assert field(wire, "wal_fsyncs") > n_syncs


@pytest.mark.slow
def test_a_dump_leaves_the_disk_space_of_the_wal(scene):
    disk = SmallDisk(scene)
    # A snapshot that begins by itself would take some of the space that the test leaves.
    node = launcher.start(scene, "--dir", disk.at, env={"LOOMCACHE_SNAPSHOT_ENTRIES": "0"})
    wire = node.wire()
    do(wire, ("SET", "a", 1), ("SAVE",), ("SETRANGE", "sparse", 45 * MIB, "x"))
    content = (disk.at / "dump.rdb").read_bytes()
    assert "not enough disk space" in wire.ask("SAVE") and field(wire, "rdb_last_bgsave_status") == "err"
    assert (disk.at / "dump.rdb").read_bytes() == content and not list(disk.at.glob("temp-*"))
    assert wire.ask("DEL", "sparse") == 1 and wire.ask("SAVE") == "OK" and "disk is full" not in node.log()
    do(wire, ("SET", "noise", random.Random(1).randbytes(4 * MIB)))
    disk.fill(leave=11 * MIB)  # That suffices for the dump, but not for a snapshot too.
    assert "not enough disk space" in wire.ask("SAVE")
    node.stop()
    assert (disk.at / "dump.rdb").stat().st_size > 4 * MIB


# ---- the next start


def write_originals(scene):
    (scene.directory / "appendonlydir").mkdir(exist_ok=True)
    files = {"dump.rdb": rdb(a="older"), "appendonlydir/appendonly.aof.1.incr.aof": command("SET", "a", "old"),
             "appendonlydir/appendonly.aof.manifest": b"file appendonly.aof.1.incr.aof seq 1 type i\n"}
    for name, content in files.items():
        scene.file(name, content)
    return files


def kept_originals(scene):
    return {path.read_bytes() for path in (scene.directory / "redis-originals").rglob("*") if path.is_file()}


@pytest.mark.parametrize("point", ["write", "before-record", "before-names", "between-names", "moving-parts",
                                   "after-names"])
@pytest.mark.pause_points
def test_a_kill_during_a_save_loses_nothing(scene, pauses, point):
    originals = write_originals(scene)
    for value in "first", "second":
        node = launcher.start(scene, *AOF, env=pauses.env)
        if value == "second" and point == "moving-parts":
            break
        with pauses.at(f"pause-dump-{point}"):
            do(node.wire(), ("SET", "a", "in the dump"), ("BGSAVE",))
            pauses.wait(f"pause-dump-{point}")
            do(node.wire(), ("SET", "a", value))
            node.kill()
        node = launcher.start(scene, *AOF)
        assert node.wire().ask("GET", "a") == value.encode() and not list(scene.directory.glob("temp-*"))
        node.stop()
        assert kept_originals(scene) == set(originals.values()) and not (scene.directory / "appendonlydir").exists()
        assert (scene.directory / "appendonly.aof").read_bytes() == dump_of(scene) and value.encode() in dump_of(scene)


@pytest.mark.parametrize("args", [(), AOF], ids=["rdb", "aof"])
def test_an_older_dump_is_never_ignored(scene, args):
    def put_back(content):
        scene.file("new", content).rename(scene.directory / "dump.rdb")

    def serve(expected, value):
        node = launcher.start(scene, *args)
        assert node.wire().ask("SET", "a", value, "GET") == expected
        return node
    scene.file("dump.rdb", rdb(a="original"))
    if args:
        run_remedy(launcher.refusal(scene, *args))
    node = serve(b"original", "monday")
    assert dump_of(scene) == rdb(a="original") and not kept_originals(scene)
    do(node.wire(), ("SAVE",), ("SET", "a", "tuesday"))
    monday = dump_of(scene)
    node.stop()

    put_back(monday)  # After a stop with a dump, that is all.
    serve(b"monday", "wednesday").stop()
    assert (scene.directory / "loomcache-data.replaced/node").exists()
    put_back(rdb(a="original"))
    node = serve(b"original", "thursday")

    put_back(monday)  # A running node does not overwrite the file.
    refusal = node.wire().ask("SAVE")
    assert "another program has written dump.rdb" in refusal and "`touch loomcache-data/replaceable`" in refusal
    assert begin_download(node.wire())[:1] == b"$"
    node.stop(expect=4)
    run_remedy(launcher.refusal(scene, *args))
    node = serve(b"monday", "friday")

    do(node.wire(), ("SAVE",), ("SET", "a", "mistake"))
    node.kill()
    copy = scene.directory / "copy"
    shutil.copytree(scene.directory, copy, copy_function=shutil.copyfile)
    assert launcher.start(scene, *args, "--dir", copy).wire().ask("GET", "a") == b"mistake"
    put_back(dump_of(scene))  # Even the last dump is a restore if someone has written it again.
    run_remedy(launcher.refusal(scene, *args))
    serve(b"friday", "saturday").stop()

    shutil.rmtree(scene.directory / "loomcache-data")
    put_back(monday)
    if args:
        run_remedy(launcher.refusal(scene, *args))
    serve(b"monday", "sunday")
    assert rdb(a="original") in kept_originals(scene)


@pytest.mark.parametrize("origin", ["import", "download", "copied_volume", "request"])
def test_the_same_content_can_be_restored(scene, origin):
    scene.file("dump.rdb", rdb(a="good"))
    node = launcher.start(scene)
    if origin == "download":
        assert begin_download(node.wire())[:1] == b"$"
    if origin == "copied_volume":
        node.kill()
        (scene.directory / "loomcache-data").rename(scene.directory / "moved")
        shutil.copytree(scene.directory / "moved", scene.directory / "loomcache-data")
        node = launcher.start(scene)
    node.wire().send(command("SET", "a", "bad") + command("SHUTDOWN", "NOSAVE"))
    assert node.ended() == 0
    if origin == "request":
        node = launcher.start(scene)
        node.kill()
        run_remedy(node.log())
    else:
        shutil.copy2(scene.directory / "dump.rdb", scene.directory / "copy")  # Only the inode changes.
        (scene.directory / "copy").rename(scene.directory / "dump.rdb")
        run_remedy(launcher.refusal(scene))
    assert launcher.start(scene).wire().ask("GET", "a") == b"good"


def test_other_names_and_an_empty_file_replace_nothing(scene):
    write_originals(scene)
    node = launcher.start(scene, *AOF)
    do(node.wire(), ("SET", "a", "current"))
    node.stop()
    for option in "--dbfilename", "--appendfilename":
        assert "give each server its own dir" in launcher.refusal(scene, *AOF, option, "other")
    scene.file("dump.rdb", b"")
    assert b"current" in (scene.directory / "appendonly.aof").read_bytes()
    scene.file("appendonly.aof", b"")
    assert ask_all(launcher.start(scene, *AOF).wire(), [("GET", "a"), ("SAVE",)]) == [b"current", "OK"]


def test_a_damaged_file_replaces_nothing(scene):
    node = launcher.start(scene)
    do(node.wire(), ("SET", "a", "current"))
    node.stop()
    scene.file("dump.rdb", dump_of(scene).replace(b"current", b"damaged"))
    assert "The data of LoomCache are unchanged" in launcher.refusal(scene)
    (scene.directory / "dump.rdb").unlink()
    assert launcher.start(scene).wire().ask("GET", "a") == b"current"


def test_bgrewriteaof_replaces_the_imported_files(scene):
    write_originals(scene)
    wire = launcher.start(scene, *AOF).wire()
    do(wire, ("SET", "a", "new"), ("BGREWRITEAOF",))
    until(lambda: field(wire, "aof_rewrite_in_progress") == 0, "the end of the rewrite")
    assert b"new" in (scene.directory / "appendonly.aof").read_bytes()
    assert not (scene.directory / "appendonlydir").exists()
    until(lambda: field(wire, "snapshot_last_time_ms") != 0, "the snapshot")


# ---- the real servers


def assert_round_trip(scene, args, server=None, expiring_fields=False):
    expected = []
    for stage in range(1, 5):
        in_redis = stage % 2 == 1
        node = None if in_redis else launcher.start(scene, *args)
        with launcher.real_redis(scene.directory, args, server) if in_redis else node.wire() as wire:
            assert round_trip.read_all(wire, expiring_fields) == expected, stage
            round_trip.write_stage(wire, stage, expiring_fields)
            expected = round_trip.read_all(wire, expiring_fields)
            wire.send(command("SHUTDOWN", "SAVE"))
            assert wire.is_closed()


@pytest.mark.slow
@pytest.mark.parametrize("args", [("--save", 60, 1), (*AOF, "--appenddirname", "log")], ids=["rdb", "aof"])
def test_from_redis_and_back(scene, args):
    assert_round_trip(scene, args)


@pytest.mark.long
@pytest.mark.parametrize("args", [(), AOF], ids=["rdb", "aof"])
@pytest.mark.parametrize("name", ["redis", "valkey"])
def test_from_the_newest_servers_and_back(scene, name, args):
    assert_round_trip(scene, args, valkey.recent(name), expiring_fields=True)


@pytest.mark.slow
def test_redis_cli_downloads_a_file_and_a_replica_gets_none(scene):
    node = launcher.start(scene)
    do(node.wire(), ("SET", "a", "first"))
    for name in "copy.rdb", "dump.rdb":  # Some jobs write to the server's own file.
        assert "Transfer finished with success" in redis_cli.cli(node, "--rdb", scene.directory / name)
        subprocess.run([programs.required("redis-check-rdb"), scene.directory / name], check=True, timeout=60)
    do(node.wire(), ("SET", "a", "second"), ("SAVE",))
    (scene.directory / "replica").mkdir()
    log = scene.directory / "replica/log"
    with launcher.real_redis(log.parent, ("--replicaof", "127.0.0.1", node.port, "--logfile", log)) as replica:
        until(lambda: log.read_text().count("replication is not supported") > 1, "the replica to try twice")
        assert replica.ask("DBSIZE") == 0
