"""This suite tests the findings about what has been going wrong, and the history of such events."""
import resource
import signal

import pytest

from kit import audit_log
from kit.cluster import Cluster, lead
from kit.console import Console
from kit.doctor import finding, findings, healthy
from kit.durable import Durable, ask_all
from kit.loomctl import ctl, rows
from kit.modes import cache_mode, in_every_mode, in_memory, on, replicated, with_a_wal
from kit.preload import Clock
from kit.until import until
from kit.wire import command


def history(node, *options):
    return rows(node, "history", "--limit", 500, *options)


def event(node, kind, *parts):
    """Waits for an event of the kind whose text has all parts, and returns the newest."""
    return until(lambda: [one for one in history(node) if one["kind"] == kind and all(p in one["text"] for p in parts)],
                 lambda: f"{kind} with {parts} in {history(node)}")[-1]


@in_every_mode()
def test_changes_are_in_the_history_of_every_tool(start_all):
    nodes = start_all(database_DOT_1__sharded="false")
    with nodes[0].wire() as wire:
        assert wire.ask("PLUGIN", "SWAP", "eviction", "sieve") == "OK"
        assert wire.ask("CONFIG", "SET", "server.max_clients", 77) == "OK"
        assert wire.ask("CONFIG", "SET", "server.second_password", "hunter2")
        assert wire.ask("FLUSHALL") == wire.ask("SELECT", 1) == "OK"
        assert wire.ask("EVAL", "return redis.call('flushdb')", 0) == "OK"
        assert wire.ask("LOOM.HISTORY", "ALL").startswith("ERR syntax error")
    assert event(nodes[-1], "setting", "server.max_clients = 77")["level"] == "note"
    until(lambda: len({name for one in history(nodes[-1]) if one["text"] == "eviction.policy = sieve"
                       and one["kind"] == "swap" for name in one["nodes"]}) == len(nodes), "the swap on all nodes")
    event(nodes[-1], "command", "flushall, by the user default at 127.0.0.1:")
    event(nodes[-1], "command", "in a script: flushdb")
    assert len({name for one in history(nodes[0], "--local") for name in one["nodes"]}) == 1
    assert history(nodes[0])[0]["kind"] == "start"
    printed = ctl(nodes[0], "history")[0]
    assert "server.max_clients = 77" in printed and "hunter2" not in printed
    assert "server.max_clients = 77" in [one["text"] for one in Console(nodes[0]).get("history")["events"]]


@on(in_memory, with_a_wal, slow=(replicated,))
def test_a_loop_of_flushes_has_one_event_for_each_command(start):
    """The other modes have several groups, and so refuse FLUSHALL in a script."""
    node = start()
    node.wire().ask("EVAL", "for i = 1, 9 do redis.call(i == 5 and 'flushall' or 'flushdb') end", 0)
    assert sorted(one["text"] for one in history(node) if one["kind"] == "command") == \
        ["in a script: flushall", "in a script: flushdb"]


def test_the_flush_of_a_script_is_recorded_before_it_runs(scene):
    """An event after the commit could be lost with the leader, and an earlier `done` could be rolled back."""
    node = scene.node(audit__dir=scene.directory / "audit", audit__required="true", server__transaction_max="1MiB",
                      prefix=("env", "--ignore-signal=XFSZ"))
    flush = "EVAL", "return redis.call('flushdb')", 0
    fill = "EVAL", "for i = 1, 99 do redis.call('set', i, string.rep('x', 1e5)) end", 0
    with node.wire() as wire:
        ask_all(wire, [("SET", "k", 1), ("MULTI",), flush, fill, ("EXEC",)])
        assert [line["outcome"] for line in audit_log.lines(scene.directory / "audit")
                if line["what"] == "in a script: flushdb"] == ["accepted"]
        resource.prlimit(node.process.pid, resource.RLIMIT_FSIZE, (100, resource.RLIM_INFINITY))
        assert "audit.required" in wire.ask(*flush)
        wire.ask("EVAL", "for i = 1, 9 do redis.pcall('flushall') redis.pcall('flushdb') end", 0)
        resource.prlimit(node.process.pid, resource.RLIMIT_FSIZE, (resource.RLIM_INFINITY,) * 2)
        assert wire.ask("GET", "k") == b"1"
    assert [one["text"] for one in history(node)].count("in a script: flushall") == 1


def test_a_flood_of_one_kind_displaces_no_other(scene):
    node = scene.node()
    with node.wire() as wire:
        assert wire.ask("PLUGIN", "SWAP", "eviction", "sieve") == "OK"
        ask_all(wire, [("CONFIG", "SET", "server.slowlog_len", i) for i in range(1, 301)])
    events = history(node)
    assert len(events) == 100 and [one["kind"] for one in events[:2]] == ["start", "swap"]
    assert events[-1]["text"] == "server.slowlog_len = 300"


@pytest.mark.needs_wal
def test_the_history_survives_restarts_and_counts_only_crashes(scene):
    durable = Durable(scene)
    assert durable.start().wire().ask("CONFIG", "SET", "server.max_clients", 77) == "OK"
    for _ in range(3):
        durable.stop()
        durable.start()
    for _ in range(3):
        assert findings(durable.node) == []
        durable.restart()
    finding(durable.node, "repeated_crashes", "3 times")
    kinds = [one["kind"] for one in history(durable.node) if one["kind"] != "repeated_crashes"]
    assert kinds == ["start", "setting", *["stop", "start"] * 3, *["crash", "start"] * 3]
    durable.stop()
    healthy(durable.start(env=Clock(scene, 3601).env))


@on(slow=(cache_mode,))
def test_the_members_count_the_restarts_of_a_node_without_a_disk(scene, mode):
    cluster = mode.start_all(scene).cluster
    for _ in range(3):
        healthy(cluster.nodes[0])
        cluster.kill(2)
        cluster.start(2)
        cluster.ready()
    assert finding(cluster.nodes[0], "repeated_crashes", "lost its keys")["node"] == "node-3"


@pytest.mark.slow
@pytest.mark.needs_wal
@pytest.mark.elections
def test_a_failover_is_in_the_history(scene):
    cluster = Cluster(scene).start_all()
    lead(cluster.calm(), 2)
    healthy(cluster.nodes[0])
    first, won = cluster.nodes[0], event(cluster.nodes[0], "election", "node-3 was elected leader of group 0")
    assert won["nodes"] == ["node-3"]
    cluster.kill(2)
    assert event(first, "node_unreachable", "node-3")["level"] == "bad"
    event(first, "node_silent", "the history of node-3 is missing")
    until(lambda: f"in term {cluster.status(0)['terms'][0]}" in str(history(first)), "the new leader's election")
    cluster.start(2)
    assert event(first, "crash")["nodes"] == ["node-3"]
    event(first, "node_unreachable", "ended: ", "node-3")


def test_a_failed_reload_is_a_finding_until_one_succeeds(scene):
    ini = scene.file("node.ini", "[storage]\nmax_items = 100\n")
    node = scene.node(ini)
    ini.write_text("[storage]\nmax_items = hunter2\n")
    node.process.send_signal(signal.SIGHUP)
    assert "hunter2" not in finding(node, "reload_failed", "[storage] max_items")["text"]
    ini.write_text("[storage]\nmax_items = 200\n")
    until(lambda: [one["check"] for one in findings(node)] == ["reload_failed"], "only the failed reload")
    node.process.send_signal(signal.SIGHUP)
    healthy(node)
    event(node, "reload_failed", "ended: ")
    assert "hunter2" not in str(history(node))


def test_failing_logins_and_dropped_clients(scene):
    node = scene.node(server__output_buffer_max="1MiB")
    with node.wire() as wire:
        assert wire.ask("AUTH", "hunter2", "wrong").startswith("WRONGPASS") and findings(node) == []
        ask_all(wire, [("AUTH", "hunter2", "wrong")] * 4)
        assert "hunter2" not in finding(node, "logins_failing", "5 attempts", "ACL LOG")["text"]
        with node.wire() as subscriber:
            subscriber.send(command("SUBSCRIBE", "news"))
            until(lambda: wire.ask("PUBLISH", "news", "x") == 1, "the subscription")
            until(lambda: wire.ask("PUBLISH", "news", "x" * 500_000) == 0, "the subscriber to be dropped")
        finding(node, "clients_dropped", "1 connection", "unread replies")
    assert event(node, "clients_dropped")["level"] == event(node, "logins_failing")["level"] == "warn"


@on(slow=(replicated, cache_mode))
def test_the_member_with_the_wrong_clock_is_named(scene, mode):
    clock, cluster = Clock(scene, 0), mode.cluster(scene)
    for i in range(3):
        cluster.start(i, env=clock.env if i == 2 else None)
    healthy(cluster.ready().nodes[0])
    for ahead_s, words in (3600, "ahead of"), (-30, "behind"):
        clock.set(ahead_s)
        for node in cluster.nodes[0], cluster.nodes[2]:
            assert finding(node, "clocks_differ", words)["node"] == "node-3"
    until(lambda: cluster.nodes[1].metrics()['loomcache_doctor_findings{check="clocks_differ",level="warn"}'],
          "the metric")
    assert event(cluster.nodes[0], "clocks_differ", "was set forward by 3600 s")["nodes"] == ["node-3"]
    clock.set(0)
    healthy(cluster.nodes[0])
