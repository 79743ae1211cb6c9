"""This suite tests that each write-through gets its own outcome, and that keys do not harm each other."""
import hashlib
import select
import signal
import time

import pytest

from kit.cache_cluster import pipeline
from kit.durable import NO_SYNC, Durable
from kit.modes import on, replicated, sharded_on_four, with_a_wal
from kit.row_service import RowService
from kit.settings import ask
from kit.settle import settle
from kit.source_plugin import dead_letters
from kit.source_table import total
from kit.until import until
from kit.wire import command

ONE_ROW = "ERR source t has write = through, so a command, transaction or script that writes a row must use no other"
FUTURE = time.time_ns() + 3600 * 10**9


def send(node, *words):
    wire = node.wire()
    wire.send(command(*words))
    return wire


def nothing_builds_on_a_rejected_value(service, nodes):
    service.rows["a"] = "100"
    assert ask(nodes[0], "MGET", "t:a") == [b"100"]  # Unlike GET, it replies only once the row is cached.
    service.hold("a")
    overdraft = send(nodes[0], "INCRBY", "t:a", -500)
    service.await_request("PUT", "a")
    others = [send(node, "INCR", "t:a") for node in nodes * 2]
    assert {ask(node, "GET", "t:a") for node in nodes} == {b"100"}
    until(lambda: total(nodes, "blocked_clients") > 0, "the other writes to wait")
    assert [request for request in service.requests if request[0] == "PUT"] == [("PUT", "a", "-400")]
    service.release()
    assert overdraft.reply().startswith("IOERR source t has rejected the write")
    assert sorted(wire.reply() for wire in others) == list(range(101, 101 + len(others)))
    assert service.rows["a"] == str(100 + len(others)) and not dead_letters(nodes[0].wire())


def every_form_of_write_gets_its_reply(service, nodes):
    script = "return {redis.call('incr', 't:{s}'), redis.call('get', 't:{s}')}"
    assert pipeline(nodes[0], [
        ("SET", "t:{s}", 1), ("SET", "t:{s}", 2, "GET"), ("SET", "t:{s}", 3, "NX"), ("EVAL", script, 1, "t:{s}"),
        ("MULTI",), ("INCR", "t:{s}"), ("PING",), ("INCR", "t:{s}"), ("EXEC",), ("GET", "t:{s}"),
        ("LOOM.ONCE", "token", "INCR", "t:{s}"), ("LOOM.ONCE", "token", "INCR", "t:{s}")]) == [
        "OK", b"1", None, [3, b"3"], "OK", "QUEUED", "QUEUED", "QUEUED", [4, "PONG", 5], b"5", 6, 6]
    assert ask(nodes[0], "EVAL", script, 1, "{s}") == [7, b"7"] and service.rows["{s}"] == "7"
    script = "return redis.call('set', KEYS[1], 'cached')"
    assert ask(nodes[0], "EVAL", script, 1, "t:e") == "OK"
    assert ask(nodes[0], "EVALSHA", hashlib.sha1(script.encode()).hexdigest(), 1, "t:e") == "OK"
    assert pipeline(nodes[0], [("HELLO", 3), ("LOOM.ONCE", "other", "GETSET", "t:new", 1), ("DEL", "t:new"),
                               ("GET", "t:new")])[1:] == [None, 1, None]
    assert service.rows["new"] is None


def a_write_changes_only_its_row(service, nodes):
    assert ask(nodes[0], "SET", "{x}read", 1) == "OK" and ask(nodes[0], "GET", "t:{x}") is None
    before = len(service.requests)
    for lines in (["MSET t:x 1 t:y 1"], ["MSET t:x 1 plain 1"], ["DEL t:x t:y"],
                  ["MULTI", "SET t:{x}1 1", "SET t:{x}2 1", "EXEC"], ["MULTI", "SET {x} 1", "SET t:{x} 1", "EXEC"],
                  ["MULTI", "SET t:x 1", "PUBLISH channel message", "EXEC"],
                  *(["MULTI", other, "SET t:{x} 1", "EXEC"] for other in (
                      "GET {x}", "OBJECT ENCODING {x}", "MEMORY USAGE {x}", "SORT_RO {x}", "DEL {x}")),
                  ["WATCH {x}", "MULTI", "SET t:{x} 1", "EXEC"], ["BITOP OR t:{x} t:{x} {x}read"],
                  *(["EVAL redis.call('set','t:{x}',1)redis.call(%s) 1 {x}" % other] for other in (
                      "'exists','{x}'", "'copy','t:{x}','t:{x}','db',1", "'select',1)redis.call('get','t:{x}'",
                      # In a sharded database, a script cannot use these commands at all.
                      *(("'dbsize'", "'keys','*'") if len(nodes) < 4 else ()))),
                  ["EVAL redis.pcall('set','t:{x}1',1)redis.pcall('set','t:{x}2',1) 1 {x}"],
                  ["EVAL redis.call('set','t:{x}1',1)redis.call('lpush','{x}',1) 1 {x}"]):
        assert pipeline(nodes[0], [line.split() for line in lines])[-1].startswith(ONE_ROW), lines
    settle(*nodes)
    assert len(service.requests) == before and ask(nodes[0], "EXISTS", "plain", "{x}") == 0


def events_follow_the_database(service, nodes):
    with nodes[-1].wire() as subscriber, nodes[-1].wire() as watcher:
        assert ask(nodes[-1], "CONFIG", "SET", "notify-keyspace-events", "KA") == "OK"
        subscriber.ask("SUBSCRIBE", "__keyspace@0__:t:w")
        assert watcher.ask("WATCH", "t:w") == "OK" and ask(nodes[0], "SET", "t:w", -1).startswith("IOERR")
        assert [watcher.ask(*words) for words in (["MULTI"], ["SET", "t:w", 1], ["EXEC"])][-1] == ["OK"]
        ask(nodes[0], "DEL", "t:w")
        assert [subscriber.reply()[-1] for _ in range(2)] == [b"set", b"del"]


def a_pipeline_sees_the_write_of_its_script(service, nodes):
    service.rows["{p}"] = "old"
    assert ask(nodes[0], "GET", "t:{p}") == b"old"
    assert pipeline(nodes[0], [("EVAL", "return redis.call('set', 't:{p}', 'new')", 1, "{p}"),
                               ("GET", "t:{p}")]) == ["OK", b"new"]


def no_row_is_derived_from_a_row_in_flight(service, nodes):
    service.rows.update({"{k}1": "old", "{k}2": "old"})
    with nodes[0].wire() as watcher:
        assert watcher.ask("WATCH", "t:{k}1", "t:{k}2") == "OK"
        service.hold("{k}1")
        writer = send(nodes[-1], "SET", "t:{k}1", "new")
        service.await_request("PUT", "{k}1")
        assert [watcher.ask(*words) for words in (["MULTI"], ["SET", "t:{k}2", 1], ["EXEC"])][-1] is None
    script = "return redis.call('set', KEYS[1], redis.call('get', KEYS[2]))"
    others = [send(nodes[0], "EVAL", script, 2, "t:{k}2", "t:{k}1"), send(nodes[0], "COPY", "t:{k}1", "t:{k}3")]
    assert others[0].reply().startswith(ONE_ROW)
    assert pipeline(nodes[0], [("MULTI",), ("GET", "t:{k}1"), ("EXEC",)])[-1] == [b"old"]
    service.release()
    assert writer.reply() == "OK" and others[1].reply().startswith(ONE_ROW)
    assert [service.rows.get(f"{{k}}{i}") for i in (1, 2, 3)] == ["new", "old", None]


def watch_notices_a_new_row_that_is_not_cached(service, nodes):
    """A write with an uncertain outcome is not cached, just as any write of a source that listens."""
    with nodes[0].wire() as watcher:
        assert watcher.ask("WATCH", "t:created") == "OK" and watcher.ask("GET", "t:created") is None
        service.unanswered.add("created")
        assert ask(nodes[0], "SET", "t:created", "first").startswith("UNCERTAIN")
        assert [watcher.ask(*words) for words in (["MULTI"], ["SET", "t:created", "second"], ["EXEC"])][-1] is None
    assert pipeline(nodes[0], [("SET", "other", 1), ("WATCH", "t:free"), ("MULTI",), ("SET", "t:free", 1),
                               ("EXEC",)])[-1] == ["OK"]


def an_ignored_write_is_not_stored(service, nodes):
    service.rows.update(ahead="old", behind="old")
    service.versions.update(ahead=FUTURE, behind=FUTURE)
    before = total(nodes, "source_t_stored_rows")
    assert ask(nodes[0], "SET", "t:ahead", "new").startswith("IOERR source t has not stored the write: no row has")
    assert ask(nodes[0], "GET", "t:ahead") == b"old"
    service.unanswered |= {"lost", "repeated"}
    assert ask(nodes[0], "SET", "t:lost", "new").startswith("UNCERTAIN source t may have stored the write")
    assert ask(nodes[0], "GET", "t:lost") == b"new" and total(nodes, "source_t_stored_rows") == before
    assert ask(nodes[0], "MSET", "b:behind", "new", "b:repeated", "new") == "OK"
    settle(*nodes)
    assert [(letter["key"], letter["outcome"]) for letter in dead_letters(nodes[0].wire())] == [
        (b"b:behind", b"not-applied")]
    assert ask(nodes[0], "MGET", "b:behind", "b:repeated") == [b"old", b"new"]


def a_failed_write_ends(service, nodes):
    service.statuses.update({("PUT", "denied"): 403, ("DELETE", "kept"): 401})
    for wire in [send(nodes[0], "SET", "q:denied", 1), send(nodes[0], "DEL", "q:kept")]:
        assert wire.reply().startswith("IOERR source q has not stored the write")
    settle(*nodes)


@pytest.mark.needs_wal
@pytest.mark.slow
@pytest.mark.elections
@pytest.mark.timeout(120)
@on(with_a_wal, replicated, long=[sharded_on_four], **NO_SYNC)
def test_outcomes(scene, start_all):
    service = RowService(scene)
    nodes = start_all(**service.section(write="through", delete_rows="true"), **service.section("b", write="behind"),
                      **service.section("q", write="through", delete_rows="true", timeout="2s"))
    for check in (nothing_builds_on_a_rejected_value, every_form_of_write_gets_its_reply, a_write_changes_only_its_row,
                  events_follow_the_database, a_pipeline_sees_the_write_of_its_script,
                  no_row_is_derived_from_a_row_in_flight, watch_notices_a_new_row_that_is_not_cached,
                  an_ignored_write_is_not_stored, a_failed_write_ends):
        check(service, nodes)


@pytest.mark.needs_wal
def test_a_slow_row_delays_no_other(scene):
    """Both threads are busy while the third slow row and the other writes arrive, so these share one batch."""
    service = RowService(scene)
    node = with_a_wal.start(scene, **NO_SYNC, **service.section(write="through"))
    service.hold("slow0", "slow1", "slow2")
    slow = []
    for name in ("slow0", "slow1"):
        slow.append(send(node, "SET", f"t:{name}", 1))
        service.await_request("PUT", name)
    slow.append(send(node, "SET", "t:slow2", 1))
    others = [send(node, "SET", f"t:{i}", 1) for i in range(20)]
    until(lambda: total([node], "source_t_backlog_keys") == 23, "all writes to be pending")
    service.held.pop("slow0").set()
    assert [wire.reply() for wire in others] == ["OK"] * 20 and "slow2" not in service.rows
    service.release()
    assert [wire.reply() for wire in slow] == ["OK"] * 3


@pytest.mark.needs_wal
@pytest.mark.races
def test_failing_rows_harm_no_other(scene):
    service = RowService(scene, **{str(i): "row" for i in range(3)})
    node = with_a_wal.start(scene, **NO_SYNC, **service.section(write="behind"))
    for i, status in enumerate((403, 500, 503)):
        service.statuses.update({(method, f"x{status}-{k}"): status for k in range(12) for method in ("GET", "PUT")})
        assert all(ask(node, "GET", f"t:x{status}-{k}").startswith("IOERR") for k in range(6))
        assert total([node], "source_t_breaker_open") == (status != 403)
        assert "source t fails to load" in str(ask(node, "LOOM.DOCTOR"))
        assert ask(node, "GET", f"t:{i}") == b"row" and total([node], "source_t_breaker_open") == 0
        assert ask(node, "MSET", *(word for k in range(12) for word in (f"t:x{status}-{k}", 1)), f"t:ok{i}", 1) == "OK"
        until(lambda: f"ok{i}" in service.rows, "the other write")
    until(lambda: "source t fails to store" in str(ask(node, "LOOM.DOCTOR")), "the doctor's finding")
    service.statuses.clear()
    settle(node)
    assert len(service.rows) == 3 + 3 * 13 and "source t fails" not in str(ask(node, "LOOM.DOCTOR"))


@pytest.mark.needs_wal
def test_retries_return_to_large_batches(scene):
    """Each write has failed alone, which proves nothing about the rows once the database is back."""
    service = RowService(scene)
    node = with_a_wal.start(scene, **NO_SYNC, **service.section(write="behind", timeout="2s"))
    service.statuses["PUT"] = 503
    for i in range(40):
        assert ask(node, "SET", f"t:{i}", 1) == "OK"
        service.await_request("PUT", str(i))
    service.statuses.clear()
    before = total([node], "source_t_store_calls")
    settle(node)
    assert len(service.rows) == 40 and total([node], "source_t_store_calls") - before < 20


@pytest.mark.needs_wal
@pytest.mark.slow
@pytest.mark.elections
def test_the_reply_follows_the_invalidation_of_client_caches(scene):
    service = RowService(scene, a="old")
    remote, follower, leader = replicated.start_all(scene, **NO_SYNC, tracking__lease="30s",
                                                    **service.section(write="through"))
    assert ask(remote, "MGET", "t:a") == [b"old"]
    settle(remote, follower, leader)
    reader = remote.wire()
    reader.ask("HELLO", 3)
    assert reader.ask("CLIENT", "TRACKING", "ON") == "OK"
    until(lambda: reader.ask("GET", "t:a") == b"old", "a reply that is no invalidation")
    service.hold("a")
    writer = send(follower, "SET", "t:a", "new")
    service.await_request("PUT", "a")
    remote.process.send_signal(signal.SIGSTOP)
    try:
        service.release()
        until(lambda: ask(leader, "GET", "t:a") == b"new", "the write to be stored")
        assert not select.select([writer.socket], [], [], .2)[0]
    finally:
        remote.process.send_signal(signal.SIGCONT)
    assert writer.reply() == "OK"


def test_an_outcome_lives_as_long_as_a_token(scene):
    """Only a former state database shows the outcome, from which a repeated LOOM.ONCE gets its reply for a minute."""
    setup = Durable(scene, persistence__sync="never")
    node = setup.start(**RowService(scene, n="1").section(write="through", timeout="5s"))
    began = time.time()
    assert ask(node, "LOOM.ONCE", "token", "INCR", "t:n") == 2
    setup.stop()
    wire = setup.start(source__state_database=14).wire()
    assert wire.ask("SELECT", 15) == "OK"
    outcome, = wire.ask("KEYS", "loom:{*}o*")
    assert wire.ask("EXPIRETIME", outcome) >= began + 58
