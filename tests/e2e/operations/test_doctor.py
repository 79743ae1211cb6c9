"""This suite causes real faults. The doctor must name each with its remedy, and stop naming it when it has ended."""
import http.server
import os
import re
import socket
import threading
import time

import pytest

from kit import where
from kit.cache_cluster import cache_cluster
from kit.cluster import Cluster, lead
from kit.console import Console
from kit.doctor import finding, findings, healthy
from kit.durable import NO_SYNC, Durable, ask_all, save
from kit.loomctl import ctl, rows, run
from kit.modes import on, replicated, with_a_wal
from kit.plugins import fill, fixture
from kit.preload import preloaded
from kit.scene import free_port
from kit.source_table import UPSERT, Table
from kit.traffic import Traffic
from kit.until import until
from kit.wire import command


def metric(node, check, level):
    return node.metrics().get(f'loomcache_doctor_findings{{check="{check}",level="{level}"}}')


def percentile_us(wire, name):
    return float(re.search(rf"usec_{name}:p50=[\d.]+,p99=([\d.]+)", wire.ask("INFO", "latencystats").decode())[1])


def test_every_check_is_documented():
    table = (where.SOURCE / "docs/guides/monitoring.md").read_text().partition("## Health checks")[2].split("\n## ")[0]
    documented = {name for row in re.findall(r"^\| (`.*?) \|", table, re.M) for name in re.findall(r"`(\w+)`", row)}
    code = "".join(path.read_text() for path in (where.SOURCE / "plugins/internal").rglob("*.c"))
    tables = "".join(re.findall(r"struct doctor_check \w*\[\][ )=]*\{(.*?)\{0\}", code, re.S))
    documented.add("election")  # It adds events to the history, and has no findings.
    assert documented == set(re.findall(r'\{\s*"(\w+)"', tables))
    assert documented >= set(re.findall(r'run_select\(&?run, "(\w+)"', code)), "the metric needs it in a table"


def test_a_full_database_is_named_by_every_tool(scene):
    node = scene.node(storage__max_memory="64MiB", database_DOT_1__max_memory="2MiB", database_DOT_1__policy="none")
    assert ctl(node, "doctor")[0] == ctl(node, "cluster", "doctor")[0] == "ok    no problems found\n"
    assert [row["level"] for row in rows(node, "doctor")] == ["ok"]
    with node.wire() as wire:
        assert wire.ask("LOOM.DOCTOR", "ALL").startswith("ERR syntax error")
        assert ask_all(wire, [("SELECT", 1), *(("SET", i, "v" * 4000) for i in range(700))])[-1].startswith("OOM")
        full, = findings(node)
        assert (full["level"], full["check"]) == ("bad", "database_full")
        assert re.match(r"database full: database 1 .* database.1.max_memory.* raise the limit", full["text"])
        assert ctl(node, "doctor", code=1)[0] == f"bad   {full['text']}\n"
        assert rows(node, "doctor", code=1) == rows(node, "status")[0]["findings"] == [full]
        assert full["text"] in ctl(node, "status")[0]
        assert Console(node).get("doctor")["findings"] == [full]
        assert metric(node, "database_full", "bad") == 1
        wire.ask("FLUSHDB", "SYNC")
    healthy(node)
    assert metric(node, "database_full", "bad") == 0 and node.metrics()["loomcache_doctor_problems"] == 0


@pytest.mark.slow
def test_only_the_errors_of_the_server_are_findings(scene):
    node = scene.node(storage__max_items=1, storage__partitions=1, eviction__policy="none")
    with node.wire() as wire:
        # The statistics have no space for so many codes.
        ask_all(wire, [("EVAL", f"return {{err='{a}{b} x'}}", 0) for a in "ABCDEFGHIJ" for b in "ABCDEFGHIJ"])

        def refused():
            replies = ask_all(wire, [("SET", "a", 1), ("SET", "b", 1), ("LPUSH", "a", 1), ("EVALSHA", "0" * 40, 0)])
            assert replies[1].startswith("OOM") and replies[3].startswith("NOSCRIPT")
            return [one for one in findings(node) if one["check"] == "error_replies"]
        errors, = until(refused, "a finding")
        assert errors["level"] == "bad" and "-OOM" in errors["text"] and "Raise it" in errors["text"]
        wire.ask("CONFIG", "SET", "storage.max_items", 100)
        until(lambda: wire.ask("LPUSH", "a", 1).startswith("WRONGTYPE") and not findings(node), "no finding")


# --- latency ---

@pytest.mark.slow
@pytest.mark.needs_wal
def test_a_slow_disk_shows_in_the_latency(scene):
    slow = scene.directory / "slow"
    node = Durable(scene, env=preloaded(sync_slow=slow)).start()
    with Traffic(node):
        slow.touch()
        assert "Check the disks" in finding(node, "slow_replies", "writes took over 100 ms")["text"]
        finding(node, "disk_slow", "Check the disk of persistence.dir")
        until(lambda: rows(node, "status")[0]["latency_p99_us"] >= 500_000, "the latency in loomctl status")
        until(lambda: any(us and us >= 500_000 for us in Console(node).get("overview")["history"]["latency_p99_us"]),
              "the latency in the console")
        metrics = node.metrics()
        assert (metrics['loomcache_command_duration_seconds_bucket{command="set",le="0.25"}']
                < metrics['loomcache_command_duration_seconds_count{command="set"}'])
        slow.unlink()
        healthy(node)
        until(lambda: rows(node, "status")[0]["latency_p99_us"] < 500_000, "the latency to fall")


@pytest.mark.slow
@pytest.mark.needs_wal
def test_latency_includes_forwarding_and_the_quorum(scene):
    """The asked node has a fast disk, and the fastest majority has not."""
    slow, cluster = scene.directory / "slow", Cluster(scene)
    for i in range(3):
        cluster.start(i, env=preloaded(sync_slow=slow) if i > 0 else None)
    lead(cluster.ready().calm(), 1)
    with cluster.nodes[0].wire() as wire:
        slow.touch()
        assert ask_all(wire, [("SET", "a", 1), ("ECHO", "held"), ("MULTI",), ("INCR", "a"), ("EXEC",)])[-1] == [2]
        slow.unlink()
        assert min(percentile_us(wire, name) for name in ("set", "echo", "incr")) >= 500_000
        # The slow log and the command statistics count only the execution, as in Redis.
        assert int(re.search(r"cmdstat_set:calls=1,usec=(\d+)", wire.ask("INFO", "commandstats").decode())[1]) < 500_000


@pytest.mark.slow
@pytest.mark.parametrize("mode", ["memory", pytest.param("wal", marks=pytest.mark.needs_wal),
                                  pytest.param("cluster", marks=pytest.mark.needs_wal)])
def test_an_intended_wait_is_no_latency(scene, mode):
    node = (scene.node() if mode == "memory" else Durable(scene).start() if mode == "wal"
            else Cluster(scene).start_all().calm().nodes[0])
    with node.wire() as wire:
        wire.send(command("BLPOP", "nothing", 3) + command("GET", "a"))
        assert [wire.reply(), wire.reply()] == [None, None]
        assert max(percentile_us(wire, name) for name in ("blpop", "get")) < 2_500_000


@pytest.mark.slow
def test_a_paused_write_counts_as_latency(scene):
    """A command that a plugin holds is measured from its arrival, also without a WAL."""
    with scene.node().wire() as wire:
        assert ask_all(wire, [("CLIENT", "PAUSE", 600, "WRITE"), ("SET", "a", 1)]) == ["OK", "OK"]
        assert percentile_us(wire, "set") >= 300_000


@pytest.mark.slow
@pytest.mark.needs_wal
@on(with_a_wal, replicated, **NO_SYNC)
def test_write_through_counts_in_the_latency_and_the_errors(scene, start):
    table = Table(scene)
    store = UPSERT.format("$2 || pg_sleep(0.3)::text", "$3")
    node = start(**table.section(write="through", store=store))
    with node.wire() as wire:
        assert ask_all(wire, [("SET", "t:a", 1), ("MULTI",), ("APPEND", "t:a", 1), ("EXEC",)])[-1] == [2]
        assert min(percentile_us(wire, name) for name in ("set", "append")) >= 250_000
        assert wire.ask("SET", "t:a", "bad").startswith("IOERR")
        info = wire.ask("INFO", "errorstats", "commandstats").decode()
        assert "errorstat_IOERR:count=1\r" in info and "cmdstat_set:calls=2," in info, info


@pytest.mark.slow
def test_a_pause_that_does_not_end(scene):
    node = scene.node()
    with node.wire() as wire:
        assert wire.ask("CLIENT", "PAUSE", 10**8, "WRITE") == "OK" and not findings(node)
        assert finding(node, "clients_blocked", "CLIENT UNPAUSE")["level"] == "bad"
        assert wire.ask("CLIENT", "UNPAUSE") == "OK" and not findings(node)


@pytest.mark.slow
def test_a_script_that_does_not_end(scene):
    node = scene.node(server__script_busy_after="1s", server__command_timeout="2min")
    with node.wire() as wire:
        wire.send(command("EVAL", "while true do end", 1, "a"))
        until(lambda: metric(node, "clients_blocked", "bad"), "the metric")
        assert "SCRIPT KILL" in "".join(ctl(node, "doctor", code=1))
        assert node.wire().ask("SCRIPT", "KILL") == "OK" and "killed" in wire.reply()
    healthy(node)


@pytest.mark.slow
@pytest.mark.needs_wal
def test_a_setting_that_waits_for_a_script_blocks_no_probe(scene):
    follower, _, leader = replicated.start_all(scene, **NO_SYNC, server__command_timeout="2min",
                                               server__script_busy_after="1s")
    with leader.wire() as running, follower.wire() as wire:
        running.send(command("EVAL", "redis.log(redis.LOG_WARNING, 'looping') while true do end", 1, "a"))
        leader.wait_log("looping")  # A write in the script's own batch would wait for it.
        until(lambda: leader.http("/livez")[0] == 200 and str(wire.ask("SET", "a", 1)).startswith("BUSY"), "the script")
        wire.send(command("CONFIG", "SET", "eviction.policy", "lru"))
        follower.wait_log("cluster-wide setting applied: eviction.policy")
        until(lambda: leader.http("/livez")[0] == 200 and metric(leader, "clients_blocked", "bad"), "the metric")
        assert follower.wire().ask("SCRIPT", "KILL") == "OK"
        leader.wait_log("cluster-wide setting applied: eviction.policy")


# --- members and copies ---

@pytest.mark.slow
@pytest.mark.needs_wal
@pytest.mark.parametrize("mode, options, reason", [
    ("replicated", {"cluster__secret": "another secret of 32 characters."}, "has a different cluster.secret"),
    ("replicated", {"node__id": "node-2"}, "duplicate node name 'node-2'"),
    ("replicated", {"storage__partitions": 2}, "node not joining: node-4"),
    ("cache", {"cluster__secret": None}, "cluster.secret mismatch")])
def test_a_refused_node(scene, mode, options, reason):
    secret = {"cluster__secret": "the secret of the other 3 nodes."}
    cluster = cache_cluster(scene, **secret) if mode == "cache" else Cluster(scene, cluster__groups=4, **secret)
    first = cluster.start_all().nodes[0]
    healthy(first)
    cluster.nodes.append(None)
    cluster.ports.append(scene.port_with_peer())
    new = cluster.start(3, **{"cluster__groups": None, **options})
    refused = finding(first, "node_refused", reason)
    assert refused["level"] == "bad" and re.search("stop that node|run loomctl doctor at", refused["text"])
    if "storage__partitions" in options:
        finding(new, "node_refused", "storage.partitions allows only 2")
    assert not [one for one in findings(new) + findings(first) if one["check"] == "node_silent"]
    assert reason in ctl(first, "doctor", code=1)[0]
    cluster.kill(3)
    healthy(first)


@pytest.mark.slow
@pytest.mark.needs_wal
@pytest.mark.elections
def test_one_copy_of_three(scene):
    """After a forced recovery, no member is unreachable and every group has a leader."""
    cluster = Cluster(scene).start_all().calm()
    first = cluster.nodes[0]
    healthy(first)
    cluster.kill(2)
    assert finding(first, "node_unreachable")["node"] == "node-3"
    assert finding(first, "copies_missing", "group 0 has only 2 of 3 copies")["level"] == "warn"
    cluster.kill(1)
    until(lambda: run("cluster", "recover", "--unsafe", "--yes", port=first.port).returncode == 0, "the recovery")
    first.ended()
    cluster.start(0)
    first = cluster.ready().nodes[0]
    until(lambda: [one["check"] for one in findings(first)] == ["copies_missing"], lambda: findings(first))
    assert finding(first, "copies_missing", "1 of 3 copies", "add nodes")["level"] == "bad"
    for i in 1, 2:
        cluster.start(i, persistence__dir=scene.directory / f"empty-{i}")
    healthy(first)


@pytest.mark.slow
@pytest.mark.needs_wal
def test_the_findings_of_all_members_and_a_member_that_does_not_answer(scene):
    cluster = Cluster(scene).start_all().calm()
    first, second, third = cluster.nodes
    with second.wire() as wire:
        wire.ask("CONFIG", "SET", "server.max_clients", 1)
        assert finding(first, "connections_full", "(on node-2)")["node"] == "node-2"
        assert not [one for one in findings(first, "LOCAL") if one["check"] == "connections_full"]
        with third.wire() as other:
            other.ask("CONFIG", "SET", "server.max_clients", 1)
            until(lambda: run("doctor", port=first.port).stdout.count("server.max_clients") == 1 and re.search(
                r"\(on node-[23], node-[23]\)\n", run("doctor", port=first.port).stdout), "one line for both members")
            other.ask("CONFIG", "SET", "server.max_clients", 100)
        wire.ask("CONFIG", "SET", "server.max_clients", 100)
    cluster.pause(2)
    assert finding(first, "node_silent", "has not answered within 2 s")["node"] == "node-3"
    until(lambda: metric(first, "node_silent", "bad"), "the metric")
    cluster.resume(2)
    healthy(first)
    until(lambda: not metric(first, "node_silent", "bad"), "the end of the metric")


@pytest.mark.slow
@pytest.mark.needs_wal
def test_a_cache_cluster_that_cannot_lose_a_node_yet(scene):
    """A forced cluster begins with one voter, and gains one per lease."""
    cluster = cache_cluster(scene, 4, cluster__cache_lease="2s")
    for i in range(3):
        cluster.start(i)
    first = cluster.nodes[0]
    until(lambda: "waits for node-4" in run("doctor", port=first.port).stdout, "the nodes to wait for the fourth")
    ctl(first, "cluster", "recover", "--unsafe", "--yes")
    finding(first, "no_fault_tolerance", "of the 3 nodes vote")
    cluster.start(3)
    healthy(first)
    cluster.kill(0)
    until(lambda: cluster.is_ready(cluster.nodes[1]), "the cluster to survive the loss of a node")


# --- progress ---

def needing_a_snapshot(scene, env, n_keys=10, **options):
    """Returns a cluster whose third node is paused, and needs a snapshot of 100 kB per key from the first."""
    cluster = Cluster(scene, snapshot__wal_size="1MiB", cluster__election_timeout="1s", persistence__sync="interval",
                      **options)
    for i in range(3):
        cluster.start(i, env=env if i == 2 else None)
    lead(cluster.ready().calm(), 0)
    cluster.pause(2)
    finding(cluster.nodes[0], "node_unreachable", "node-3")
    for node in 2 * cluster.nodes[:2]:
        with node.wire(limit_s=60) as wire:
            ask_all(wire, [("SET", i % n_keys, os.urandom(100_000)) for i in range(40)])
            save(wire)
    return cluster


@pytest.mark.slow
@pytest.mark.needs_wal
@pytest.mark.timeout(180)
def test_a_transfer_that_keeps_starting_over(scene):
    fails = scene.file("fails", "")
    cluster = needing_a_snapshot(scene, preloaded(transfer_fails=fails), 40, cluster__transfer_rate="1MiB")
    cluster.resume(2)
    assert finding(cluster.nodes[0], "transfer_stalled", "to node-3 has broken off", limit_s=30)["level"] == "bad"
    fails.unlink()
    healthy(cluster.nodes[0])


@pytest.mark.slow
@pytest.mark.needs_wal
@pytest.mark.timeout(180)
def test_a_transfer_that_stands_at_0_percent(scene):
    """The third node cannot create the file for the snapshot."""
    fails = scene.directory / "fails"
    cluster = needing_a_snapshot(scene, preloaded(open_fails=fails))
    first = cluster.nodes[0]
    fails.touch()
    cluster.resume(2)
    stalled = finding(first, "transfer_stalled", "to node-3 has stood at 0 %", "Check the disks")
    assert (stalled["level"], stalled["node"]) == ("bad", "node-3")
    fails.unlink()
    healthy(first)


@pytest.mark.slow
@pytest.mark.needs_wal
def test_a_snapshot_that_hangs_or_fails(scene):
    hangs, fails = scene.directory / "hangs", scene.directory / "fails"
    node = Durable(scene, env=preloaded(snapshot_hangs=hangs, open_fails=fails)).start()
    with node.wire() as wire:
        wire.ask("SET", "a", 1)
        hangs.touch()
        wire.ask("BGSAVE")
        finding(node, "snapshot_failing", "snapshot stalled: it has stood at 0 %", "Check the disk")
        fails.touch()
        hangs.unlink()
        finding(node, "snapshot_failing", "snapshot failed", "run BGREWRITEAOF")
        fails.unlink()
        assert save(wire) == "OK"
    healthy(node)


@pytest.mark.slow
@pytest.mark.needs_wal
@pytest.mark.elections
def test_a_move_that_waits_for_a_lost_node(scene):
    cluster = Cluster(scene, 4).start_all().calm()
    outside, = (i for i in range(4) if cluster.name(i) not in cluster.status(0)["voters"][0])
    asked = cluster.nodes[outside - 1]
    cluster.kill(outside)
    until(lambda: "UNCERTAIN" in run("config", "set", "cluster.replicas", 4, "--force", port=asked.port).stderr,
          "the change")
    assert finding(asked, "move_stalled", "waits for an unreachable node")["node"] == cluster.name(outside)
    cluster.start(outside)
    until(lambda: [one["check"] for one in findings(asked)] == ["settings_overridden"], "the move to end", 60)


@pytest.mark.slow
@pytest.mark.needs_wal
@pytest.mark.timeout(180)
def test_a_disk_that_stalls_during_a_transfer(scene):
    """The node falls silent, because its cluster thread writes the snapshot. Only it can name the disk."""
    hangs = scene.directory / "hangs"
    cluster = needing_a_snapshot(scene, preloaded(write_hangs=hangs), 40, cluster__transfer_rate="1MiB",
                                 persistence__stall_timeout="5s")
    cluster.resume(2)
    cluster.nodes[2].wait_log("receiving snapshot")
    hangs.touch()
    finding(cluster.nodes[0], "node_unreachable", "node-3", "run loomctl doctor there")
    assert finding(cluster.nodes[2], "disk_stalled")["node"] == "node-3"
    hangs.unlink()
    healthy(cluster.nodes[0])


@pytest.mark.slow
def test_a_restore_whose_client_has_gone(scene):
    node = scene.node()
    with node.wire() as wire:
        began = time.monotonic()
        wire.ask("LOOM.RESTORING", "BEGIN")
        finding(node, "restore_stalled", "run it again")
        assert time.monotonic() > began + 9
        wire.ask("LOOM.RESTORING", "END")
    healthy(node)


# --- plugins ---

class Receiver(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(200)
        self.end_headers()

    def log_message(self, *_):
        pass


@pytest.mark.slow
def test_an_exporter_that_cannot_send(scene):
    port = free_port()
    node = scene.node(exporter__plugins="prometheus,otlp", exporter_DOT_otlp__interval="1s",
                      exporter_DOT_otlp__endpoint=f"http://127.0.0.1:{port}/v1/metrics")
    finding(node, "plugin_failing", "the exporter plugin otlp", "See the log")
    with http.server.HTTPServer(("127.0.0.1", port), Receiver) as receiver:
        threading.Thread(target=receiver.serve_forever, daemon=True).start()
        healthy(node)
        receiver.shutdown()


def test_a_statsd_server_that_is_down(scene):
    with socket.socket(type=socket.SOCK_DGRAM) as server:
        port = free_port()
        node = scene.node(exporter__plugins="statsd", exporter_DOT_statsd__interval="100ms",
                          exporter_DOT_statsd__port=port)
        finding(node, "plugin_failing", "the exporter plugin statsd")
        server.bind(("127.0.0.1", port))
        healthy(node)


def test_a_policy_that_was_disabled_for_its_faults(scene):
    """A disabled policy is not called again, so its number of faults stands still."""
    node = scene.node(plugins__load=fixture("wrong"), eviction__policy="wrong", eviction_DOT_wrong__how="nonsense",
                      storage__max_items=10, storage__partitions=1)
    with node.wire() as wire:
        assert set(fill(wire, 300)) == {"OK"}
        finding(node, "plugin_failing", "policy wrong is disabled", limit_s=15)
        assert wire.ask("PLUGIN", "SWAP", "eviction", "lru") == "OK"
    healthy(node)
