"""This suite tests that the state of sources is private and durable, and that old data never replace a row."""
import os
import shutil
import signal
import struct
import subprocess
import threading

import pytest

from kit.cache_cluster import pipeline
from kit.cluster import Cluster, lead
from kit.durable import NO_SYNC, Durable, ask_all
from kit.loomctl import ctl, rows
from kit.modes import cache_mode, in_memory, on, replicated, with_a_wal
from kit.row_service import RowService
from kit.settings import ask
from kit.settle import settle
from kit.source_plugin import dead_letters
from kit.source_table import total
from kit.transfer import rdb_payload
from kit.until import until
from kit.wire import Refused

pytestmark = pytest.mark.needs_wal
RESERVED = "ERR database 15 is reserved"
LETTERS = "loom:dead-letter"
SEAL = "loom:{loom:dead-letter}"


def assert_unreachable(node):
    lines = ["GET k", "SET k v", f"DEL {LETTERS}", f"XADD {LETTERS} * f v", f"XTRIM {LETTERS} MAXLEN 0", "KEYS *",
             f"XGROUP CREATE {LETTERS} g $", "SCAN 0", "RANDOMKEY", "DBSIZE", "FLUSHDB", "WATCH k", "SORT k BY *",
             "MEMORY USAGE k", "OBJECT ENCODING k", "DEBUG OBJECT k", "EVAL return(1) 0", "XLEN other", "MOVE k 1",
             "COPY k k DB 1", "SWAPDB 1 15", "BLPOP k 1", "MIGRATE 127.0.0.1 1 k 0 1"]
    replies = pipeline(node, [("SELECT", 15), *(line.split() for line in lines)])[1:]
    assert not [(line, reply) for line, reply in zip(lines, replies) if not str(reply).startswith(RESERVED)]
    lines = ["MOVE k 15", "COPY k k DB 15", "SWAPDB 15 1", "EVAL return(redis.pcall('select',15)) 0"]
    replies = pipeline(node, [("SET", "k", 1), *(line.split() for line in lines), ("MULTI",), ("SELECT", 15)])
    assert [str(reply).startswith(RESERVED) for reply in replies[1:]] == [True] * 4 + [False, True], replies


def fill_cache(node):
    before = total([node], "evicted_keys")
    ask_all(node.wire(), [words for i in range(400) for words in (("SET", i, "x" * 30000), ("STRLEN", i))])
    assert total([node], "evicted_keys") > before


@on(in_memory, slow=[replicated], long=[cache_mode], **NO_SYNC)
def test_no_command_reaches_the_state(scene, start_all):
    nodes = start_all(**RowService(scene).section())
    assert_unreachable(nodes[0])
    for node in nodes:
        assert ask(node, "CONFIG", "SET", "notify-keyspace-events", "Kn") == "OK"
    with nodes[0].wire() as wire:
        wire.ask("PSUBSCRIBE", "__keyspace@*")
        assert pipeline(nodes[0], [("GET", "t:absent"), ("SET", "{t:absent}", 1)]) == [None, "OK"]
        assert wire.reply()[2] == b"__keyspace@0__:{t:absent}"


def test_tracking_does_not_reveal_the_state(scene):
    node = scene.node(**RowService(scene).section())
    with node.wire() as wire:
        wire.ask("HELLO", 3)
        assert wire.ask("CLIENT", "TRACKING", "ON", "BCAST") == "OK"
        assert pipeline(node, [("GET", "t:absent"), ("SET", "plain", 1)]) == [None, "OK"]
        assert wire.reply() == [b"invalidate", [b"plain"]]


def test_an_application_keeps_its_database(scene):
    service = RowService(scene, a="row")
    setup = Durable(scene, persistence__sync="never", storage__max_memory="16MiB")
    keys = [f"session:{i}" for i in range(200)]
    ask_all(setup.start().wire(), [("SELECT", 15), *(("SET", key, "x" * 10000, "EX", 3600) for key in keys)])
    setup.stop()
    node = setup.start(**service.section(write="behind"))
    for words in (("GET", "t:a"), ("SET", "t:a", 1)):
        assert "database 15, which holds keys of an application" in ask(node, *words)
    assert "holds keys of an application" in str(ask(node, "LOOM.DOCTOR"))
    replies = pipeline(node, [("SELECT", 15), ("SET", "new", "x" * 10000), ("EXISTS", *keys),
                              ("XADD", LETTERS, "*", 1, 1)])
    assert replies[:3] == ["OK", "OK", len(keys)] and replies[3].startswith(RESERVED)
    assert ask(node, "CONFIG", "SET", "source.t.prefix", "") == "OK"
    assert "holds keys of an application" in ask(node, "CONFIG", "SET", "source.t.prefix", "t:")
    assert pipeline(node, [("SELECT", 15), ("FLUSHDB",)]) == ["OK", "OK"]
    until(lambda: ask(node, "CONFIG", "SET", "source.t.prefix", "t:") == "OK", "the source to be accepted")
    assert ask(node, "GET", "t:a") == b"row"
    assert_unreachable(node)


def make_state(scene, service):
    """Returns a stopped setup with a dead letter and a pending write, and the record of the letter."""
    setup = Durable(scene, persistence__sync="never", source__drain="0")
    node = setup.start(**service.section(write="behind"))
    service.statuses["PUT", "waiting"] = 503
    assert ask(node, "MSET", "t:rejected", -1, "t:waiting", 1) == "OK"
    letter, = until(lambda: total([node], "source_t_backlog_keys") == 1 and dead_letters(node.wire()), "the letter")
    setup.stop()
    return setup, letter["record"]


def test_no_key_of_a_client_becomes_state(scene):
    """A former state database shows a client the real names and values, which it then uses in every way."""
    service = RowService(scene)
    setup, record = make_state(scene, service)
    wire = setup.start(source__state_database=14).wire()
    assert wire.ask("SELECT", 15) == "OK"
    state = [key for key in wire.ask("KEYS", "*") if wire.ask("TYPE", key) == "source-state"]
    assert len(state) == 2
    value = struct.pack("<BBBQ15sI", 2, 0, 1, 1, b"", 0) + b"forged"  # This is a valid pending write.
    dump = rdb_payload(b"\x07\x81\x96\x8a\x26\x71\xa7\x21\x78\x00" + b"".join(
        b"\5%c%s" % (len(part), part) for part in (b"source-state", b"\1" + bytes(9), value)) + b"\0", 9)
    for key in state:
        for words in (("DUMP", key), ("RENAME", key, record), ("RENAMENX", key, record), ("COPY", key, record),
                      ("MOVE", key, 1), ("RESTORE", record, 0, dump), ("LOOM.RESTORE", record, 0, dump),
                      ("LOOM.RESTORE", key, 0, dump, "REPLACE"),
                      ("EVAL", "return redis.call('restore', KEYS[1], 0, ARGV[1])", 1, record, dump)):
            assert "belong to sources" in wire.ask(*words), words
        assert wire.ask("APPEND", key, "x").startswith("WRONGTYPE")
    setup.stop()

    setup = Durable(scene, scene.directory / "plain", persistence__sync="never", storage__max_memory="8MiB")
    node = setup.start()
    for db in 15, 3:
        writes = [("SET", name, value) for name in (*state, record)] + [("XADD", LETTERS, "*", "record", record)]
        assert not any(isinstance(reply, Refused) for reply in pipeline(node, [("SELECT", db), *writes]))
    assert ask(node, "SWAPDB", 3, 15) == "OK"
    node = setup.restart()
    assert pipeline(node, [("SELECT", 15), ("DBSIZE",), ("SET", "mine", 1), ("DEL", "mine")])[1:] == [4, "OK", 1]
    assert "source" not in node.http("/health")[1] and "pending writes" not in node.log()
    setup.stop()
    service.statuses.clear()
    node = setup.start(**service.section(write="behind"))
    assert "holds keys of an application" in ask(node, "GET", "t:waiting")
    assert total([node], "source_t_backlog_keys") == total([node], "source_dead_letters_exist") == 0
    assert ask(node, "FLUSHALL") == "OK" and pipeline(node, [("SELECT", 3), ("DBSIZE",)])[1] == 0 and not service.rows


def test_the_stream_of_a_client_holds_no_dead_letters(scene):
    service = RowService(scene)
    record = make_state(scene, service)[1]
    setup = Durable(scene, scene.directory / "plain", persistence__sync="never")
    forged = ("XADD", LETTERS, "1-1", "source", "t", "key", "t:rejected", "version", 1, "record", record, "value", "v")
    assert pipeline(setup.start(), [("SELECT", 15), forged])[1] == b"1-1"
    setup.stop()
    node = setup.start(**service.section(write="behind"))
    assert rows(node, "source", "list") == []
    assert rows(node, "source", "retry", "--all") == [{"stored": 0, "failed": 0, "refused": 0}]
    assert "no dead letter has the id" in ctl(node, "source", "retry", "1-1", code=1)[1]
    replies = pipeline(node, [("SELECT", 15), ("LOOM.REQUEUE", record, 1, "v"), ("XLEN", LETTERS)])
    assert "holds keys of an application" in replies[1] and replies[2] == 1
    assert ask(node, "CONFIG", "SET", "source.t.prefix", "") == "OK"
    replies = pipeline(node, [("SELECT", 15), ("LOOM.DISCARD", LETTERS, "1-1"), ("XLEN", LETTERS)])
    assert "holds keys of an application" in replies[1] and replies[2] == 1 and not service.rows


def adopt_letters(wire, *words):
    """Makes the value that the command creates in the key `made` of database 0 the dead letters of database 15."""
    assert not isinstance(wire.ask(*words), Refused)
    dump = wire.ask("DUMP", "made")
    assert wire.ask("SELECT", 15) == "OK"
    until(lambda: wire.ask("LOOM.ADOPT", LETTERS, dump) == "OK", "the adoption")


@pytest.mark.parametrize("words", [("SET", "made", 1), ("XADD", "made", "*", "f", "v"),
                                   ("XADD", "made", "*", "key", "t:a", "version", 1, "record", "loom:{abcd}w0:t:b")])
def test_an_operator_can_free_the_database(scene, words):
    node = with_a_wal.start(scene, **NO_SYNC)
    wire = node.wire()
    adopt_letters(wire, *words)
    assert wire.ask("SET", LETTERS, "x").startswith(RESERVED), "the guards are in place from the first moment"
    why = "WRONGTYPE" if words[0] == "SET" else "is not a dead letter"
    assert why in ctl(node, "source", "retry", "--all", code=1)[1]
    ctl(node, "source", "discard", "--all", "--yes")
    until(lambda: wire.ask("DBSIZE") == 0, "the database to be free")


@on(replicated)
def test_every_member_finds_letters_among_other_keys(start_all):
    nodes = start_all(source__state_database=14)
    wire = nodes[0].wire()
    ask_all(wire, [("SELECT", 15), *(("SET", i, 1) for i in range(500)), ("SELECT", 0)])
    adopt_letters(wire, "XADD", "made", "*", "f", "v")
    until(lambda: all("[source] state_database" in node.log() for node in nodes), "each member to protect them")


@pytest.mark.parametrize("state_db", [15, 14])
def test_a_client_cannot_change_the_letters_of_a_restore(scene, state_db):
    service, backup = RowService(scene), scene.directory / "backup"
    setup, record = make_state(scene, service)
    ctl(setup.start(), "backup", backup)
    node = Durable(scene, scene.directory / "target", persistence__sync="never").start(source__state_database=state_db)
    wire, is_over = node.wire(), threading.Event()

    def forge():
        wire.ask("SELECT", 15)
        while not is_over.is_set():
            if wire.ask("XLEN", LETTERS) == 1:
                wire.ask("XADD", LETTERS, "*", "record", "forged")
    thread = threading.Thread(target=forge)
    thread.start()
    try:
        ctl(node, "restore", backup, "--yes")
    finally:
        is_over.set()
        thread.join()
    assert isinstance(wire.ask("XADD", LETTERS, "*", "record", "forged"), Refused)
    assert [letter["record"] for letter in dead_letters(node.wire())] == [record]
    assert wire.ask("TYPE", SEAL) == "source-state" and isinstance(wire.ask("LOOM.ADOPT", SEAL, ""), Refused)


@pytest.mark.slow
def test_a_restore_adopts_a_large_stream_in_parts(scene):
    service, backup = RowService(scene), scene.directory / "backup"
    node = Durable(scene, **NO_SYNC).start(storage__max_memory="1GiB", **service.section(write="behind"))
    ask_all(node.wire(), [("SET", f"t:{i}", "-" + os.urandom(50000).hex()) for i in range(100)])
    until(lambda: total([node], "source_t_dead_letters") == 100, "the letters")
    settle(node)
    ctl(node, "backup", backup)
    target = Durable(scene, scene.directory / "target", persistence__sync="never").start(storage__max_memory="1GiB")
    ctl(target, "restore", backup, "--yes")
    assert dead_letters(target.wire()) == dead_letters(node.wire()) and len(rows(target, "source", "list")) == 100


@pytest.mark.parametrize("has_section", [False, True])
def test_a_former_state_database_is_read_only(scene, has_section):
    service = RowService(scene)
    setup, record = make_state(scene, service)
    section = service.section(write="behind")
    node = setup.start(source__state_database=14, **(section if has_section else {}))
    lines = [f"SET {LETTERS} x", f"XADD {LETTERS} * f v", f"DEL {LETTERS} {SEAL}", "SET app 1", "FLUSHDB",
             "SWAPDB 15 14", "SWAPDB 3 15", f"EVAL return(redis.call('del',KEYS[1])) 1 {LETTERS}"]
    replies = pipeline(node, [("SET", "k", 1), ("COPY", "k", LETTERS, "DB", 15, "REPLACE"), ("SELECT", 15),
                              *(line.split() for line in lines)])
    assert [isinstance(reply, Refused) for reply in replies] == [False, True, False] + [True] * len(lines), replies
    assert ask(node, "FLUSHALL") == "OK" and ask(node, "DBSIZE") == 0
    setup.stop()
    service.statuses.clear()
    node = setup.start(**section)
    settle(node)
    assert service.rows == {"waiting": "1"} and [letter["record"] for letter in dead_letters(node.wire())] == [record]


def test_swapped_marks_do_not_occupy_the_database_forever(scene):
    service = RowService(scene, a="row")
    setup = Durable(scene, persistence__sync="never")
    node = setup.start(**service.section(absent_ttl="1h"))
    assert ask(node, "GET", "t:absent") is None
    until(lambda: b"db15" in ask(node, "INFO", "keyspace"), "the mark")
    setup.stop()
    node = setup.start(source__state_database=14)
    mark, = pipeline(node, [("SELECT", 15), ("KEYS", "*")])[1]
    assert pipeline(node, [("SWAPDB", 14, 15), ("SELECT", 14), ("DEL", mark)]) == ["OK", "OK", 1]
    setup.stop()
    assert ask(setup.start(source__state_database=14, **service.section()), "GET", "t:a") == b"row"


def test_a_record_needs_the_permission_for_all_keys(scene):
    """A record contains the name of a row, which a key pattern for the record does not restrict."""
    service = RowService(scene)
    setup, record = make_state(scene, service)
    node = setup.start(**service.section(write="behind"))
    for rules, is_allowed in (("~loom:*", False), ("~* db=15", False), ("~*", True)):
        assert ask(node, "ACL", "SETUSER", "app", "reset", "on", "nopass", "+@all", *rules.split()) == "OK"
        replies = pipeline(node, [("AUTH", "app", "any"), ("SELECT", 15), ("LOOM.QUEUED", record),
                                  ("LOOM.ADOPT", record, "v"), ("LOOM.REQUEUE", record, 1, "v")])[2:]
        assert [str(reply).startswith("NOPERM") for reply in replies] == [not is_allowed] * 3, replies
    assert replies[1].startswith(RESERVED)
    until(lambda: service.rows == {"rejected": "v"}, "the row to be written")


def test_writes_outlast_their_section(scene):
    service = RowService(scene)
    section = service.section(write="behind")
    setup = Durable(scene, persistence__sync="never", storage__max_memory="8MiB", eviction__policy="fifo",
                    source__drain="0")
    node = setup.start(**section)
    service.statuses["PUT", "waiting"] = 503
    assert ask(node, "MSET", "t:rejected", -1, "t:waiting", 1) == "OK"
    until(lambda: dead_letters(node.wire()) and total([node], "source_t_backlog_keys") == 1, "the dead letter")
    fill_cache(node)
    assert ask(node, "FLUSHALL") == "OK" and ask(node, "DBSIZE") == 0 and ask(node, "GET", "t:waiting") == b"1"
    setup.stop()
    assert "backlog not drained: source t has 1 pending writes" in node.log()

    node = setup.start()
    assert "pending writes are not stored: 1 writes" in node.log() and "are not stored" in node.http("/health")[1]
    fill_cache(node)
    assert ask(node, "FLUSHALL") == "OK"
    assert_unreachable(node)
    setup.stop()

    node = setup.start(source__state_database=14)
    until(lambda: "database 15 holds the writes" in node.http("/health")[1], "the former state to be found", 10)
    fill_cache(node)
    setup.stop()

    service.statuses.clear()
    node = setup.start(**section)
    settle(node)
    assert service.rows == {"waiting": "1"} and [letter["value"] for letter in dead_letters(node.wire())] == [b"-1"]
    assert "run loomctl source list" in str(ask(node, "LOOM.DOCTOR"))


@pytest.mark.long
@pytest.mark.elections("1s")
@pytest.mark.timeout(180)
def test_a_node_without_state_forwards_no_command_to_it(scene):
    service = RowService(scene)
    cluster = Cluster(scene, persistence__sync="never", cluster__groups=4, cluster__replicas=1)
    for i in range(3):
        cluster.start(i, **service.section(write="behind"))
    assert ask(cluster.ready().calm().nodes[0], "SET", "t:a", -1) == "OK"
    settle(*cluster.nodes)
    until(lambda: ask(cluster.nodes[0], "CONFIG", "SET", "source.t.prefix", "") == "OK", "the source to be off")
    cluster.stop_all()
    for node in cluster.start_all().nodes:
        replies = pipeline(node, [("SELECT", 15), ("DEL", LETTERS), ("KEYS", "*"), ("FLUSHDB",), ("XLEN", LETTERS),
                                  ("EVAL", "return redis.call('del', KEYS[1])", 1, LETTERS)])
        assert [str(reply).startswith(RESERVED) for reply in replies[1:]] == [True, True, True, False, True], replies
        assert replies[4] == 1


def test_a_full_stream_refuses_writes(scene):
    service = RowService(scene)
    node = with_a_wal.start(scene, **NO_SYNC, storage__max_memory="8MiB", **service.section(write="behind"),
                            **service.section("u", write="behind"))
    acknowledged = []

    def is_refused():
        key = f"t:{len(acknowledged)}"
        reply = ask(node, "SET", key, "-" * 20000)
        acknowledged.extend([key.encode()] if reply == "OK" else [])
        return "does not fit in the dead-letter stream" in reply
    until(is_refused, "the stream to be full")
    assert ask(node, "SET", "u:other", 1) == "OK"
    found = set()

    def discard_all():
        wire = node.wire()
        wire.ask("SELECT", 15)
        for letter, fields in wire.ask("XRANGE", LETTERS, "-", "+"):
            found.add(fields[fields.index(b"key") + 1])
            assert wire.ask("LOOM.DISCARD", LETTERS, letter) == 1
        wire.close()
        return found == set(acknowledged)
    until(discard_all, "every acknowledged write to have had a letter", 30)
    until(lambda: ask(node, "SET", "t:good", 1) == "OK", "writes to be accepted again")


def test_the_limit_of_the_state_follows_that_of_the_node(scene):
    node = with_a_wal.start(scene, **NO_SYNC, storage__max_memory="1GiB", **RowService(scene).section(write="behind"))
    name = "database.15.max_memory"
    assert ask(node, "SET", "t:rejected", -1) == "OK"
    until(lambda: dead_letters(node.wire()), "the dead letter")
    for settings, limit in ((("storage.max_memory", "256MiB"), b"32MiB"), ((name, "10MiB"), b"10MiB"),
                            ((name, 0, "database.15.policy", ""), b"32MiB")):
        assert ask(node, "CONFIG", "SET", *settings) == "OK"
        until(lambda: ask(node, "CONFIG", "GET", name)[1] == limit, f"the limit to be {limit}", 10)


def test_a_shutdown_drains_the_backlog(scene):
    service = RowService(scene)
    node = with_a_wal.start(scene, **NO_SYNC, source__drain="60s", **service.section(write="behind", batch_max=4))
    service.hold("0")
    assert ask(node, "MSET", *(word for i in range(100) for word in (f"t:{i}", 1))) == "OK"
    service.await_request("PUT", "0")
    assert ask(node, "SET", "t:0", "replaced in flight") == "OK"
    node.process.send_signal(signal.SIGTERM)
    until(lambda: "drain" in node.log().rsplit("shutdown", 1)[-1], "the shutdown to reach the backlog")
    first = service.held["0"]
    service.hold("0")
    first.set()
    service.await_request("PUT", "0", 2)
    with pytest.raises(subprocess.TimeoutExpired):
        node.process.wait(.2)
    service.release()
    assert node.process.wait(60) == 0 and len(service.rows) == 100 and "pending writes left: 0" in node.log()
    assert service.rows["0"] == "replaced in flight"


@pytest.mark.parametrize("write", ["behind", "through"])
def test_an_old_copy_of_the_directory_replaces_no_row(scene, write):
    """The copy has a cached row, an absent row and a pending write, each of which is outdated afterwards."""
    service = RowService(scene)
    setup = Durable(scene, **service.section(write=write, ttl="1h", absent_ttl="1h"))
    node = setup.start()
    assert ask(node, "SET", "t:cached", 100) == "OK" and ask(node, "GET", "t:absent") is None
    settle(node)
    service.hold("pending")
    with node.wire() as wire:
        wire.send(b"SET t:pending 100\r\n")
        service.await_request("PUT", "pending")
        node.process.send_signal(signal.SIGSTOP)
        shutil.copytree(setup.directory, scene.directory / "copy")
        node.process.send_signal(signal.SIGCONT)
        service.release()
        assert wire.reply() == "OK"
    names = ("cached", "absent", "pending")
    assert pipeline(node, [("SET", f"t:{name}", 500) for name in names]) == ["OK"] * 3
    settle(node)
    setup.kill()
    service.hold("pending")
    node = setup.start(persistence__dir=scene.directory / "copy")
    with node.wire() as wire:
        wire.send(b"INCR t:pending\r\n")
        assert pipeline(node, [("INCR", "t:cached"), ("INCR", "t:absent")]) == [501, 501]
        service.release()
        assert wire.reply() == 501
    settle(node)
    assert service.rows == dict.fromkeys(names, "501")


def await_verified_rows(cluster):
    """A node that leads before it has asked the previous leader must drop the rows."""
    until(lambda: total(cluster.nodes, "source_t_rows_unverified") == 0, "all nodes to know that the rows are current")


@pytest.mark.slow
@pytest.mark.elections("1s")
def test_only_a_restart_of_all_members_drops_the_rows(scene):
    service = RowService(scene, a="1")
    cluster = Cluster(scene, persistence__sync="never", **service.section(write="through", ttl="1h")).start_all()
    assert ask(cluster.nodes[0], "GET", "t:a") == b"1"
    settle(*cluster.nodes)  # The reply precedes the caching of the row.
    for i in range(3):
        await_verified_rows(cluster)
        cluster.stop(i)
        cluster.start(i)
        assert ask(cluster.ready().nodes[i], "GET", "t:a") == b"1"
        await_verified_rows(cluster)
        lead(cluster, i)
    assert ask(cluster.nodes[2], "GET", "t:a") == b"1"
    assert len(service.requests) == 1
    cluster.stop_all()
    service.rows["a"] = "41"
    alone = cluster.start(0).wait_ready()
    until(lambda: total([alone], "source_t_rows_unverified") == 1, "a node without a leader to doubt its rows")
    for i in (1, 2):
        cluster.start(i)
    cluster.ready()
    assert until(lambda: not isinstance(reply := ask(cluster.nodes[0], "INCR", "t:a"), Refused) and reply, "INCR") == 42


def test_no_command_turns_an_invalidation_or_an_expiry_into_a_row(scene):
    service = RowService(scene, n="41")
    node = with_a_wal.start(scene, **NO_SYNC, **service.section(write="behind"),
                            **service.section("d", write="behind", delete_rows="true"))
    dump = pipeline(node, [("SET", "timed", 1, "EX", 100), ("DUMP", "timed")])[1]
    for lines, why in ((["MULTI", "SET plain 1", "DEL t:n", "INCR t:n", "EXEC"], "that it has removed"),
                       (["MULTI", "EXPIRE t:n 0", "SETNX t:n 1", "EXEC"], "that it has removed"),
                       (["EVAL redis.call('del',KEYS[1])redis.pcall('append',KEYS[1],1) 1 t:n"], "that it has removed"),
                       (["MULTI", "SETNX t:lock 1", "EXPIRE t:lock 10", "EXEC"], "would not expire"),
                       *(([line], "would not expire") for line in (
                           "SET t:lock 1 NX EX 10", "SET t:lock 1 PXAT 1", "SETEX t:lock 10 1", "GETEX t:n EX 10",
                           "PEXPIRE t:uncached 10", "EXPIREAT t:n 99999999999", "COPY timed t:lock",
                           "MSETEX 1 t:lock 1 EX 10", "INCREX t:n PXAT 1", "INCREX t:n ENX EX 10")),
                       (["BITOP AND t:n missing"], "would remove the key")):
        assert why in pipeline(node, [line.split() for line in lines])[-1], lines
    assert "does not restore keys" in ask(node, "RESTORE", "t:n", 0, dump, "REPLACE")
    settle(node)
    assert service.rows == {"n": "41"} and ask(node, "EXISTS", "plain", "t:lock") == 0
    assert pipeline(node, [("MULTI",), ("DEL", "d:n"), ("INCR", "d:n"), ("EXEC",)])[-1] == [1, 1]
    assert pipeline(node, [("MSET", "t:a", 1, "t:a", 2), ("MSETEX", 2, "t:b", 3, "t:a", 4, "KEEPTTL"),
                           ("MIGRATE", "127.0.0.1", scene.node().port, "d:n", 0, 30000)]) == ["OK", 1, "OK"]
    settle(node)
    assert service.rows == {"n": "1", "a": "4", "b": "3"}
