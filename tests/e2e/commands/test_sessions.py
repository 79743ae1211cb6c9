"""This suite tests CLIENT PAUSE, CLIENT KILL, MONITOR, WAIT and SENTINEL."""
import re
import subprocess

import pytest
from redis.sentinel import Sentinel

from kit import node_js
from kit.cluster import Cluster
from kit.durable import Durable
from kit.modes import in_memory, on, with_a_wal
from kit.until import until
from kit.wire import command


def named(node, name):
    wire = node.wire()
    assert wire.ask("CLIENT", "SETNAME", name) == "OK"
    return wire


@on(in_memory, with_a_wal)
def test_pause(scene, start):
    node = start()
    admin, writer, queuer = node.wire(), named(node, "writer"), node.wire()
    assert [queuer.ask(*words) for words in (["MULTI"], ["INCR", "m"])] == ["OK", "QUEUED"]
    assert admin.ask("CLIENT", "PAUSE", 600_000, "WRITE") == admin.ask("CLIENT", "PAUSE", 1, "WRITE") == "OK"
    writer.send(command("GET", "n") + command("INCR", "n") + command("GET", "n"))
    queuer.send(command("EXEC"))
    assert writer.reply() is None
    until(lambda: b"blocked_clients:2" in admin.ask("INFO"), "the commands to wait")
    assert admin.ask("MGET", "n", "m") == [None, None] and not writer.is_over() and not queuer.is_over()
    assert admin.ask("CLIENT", "UNPAUSE") == "OK"
    assert [writer.reply(), writer.reply(), queuer.reply()] == [1, b"1", [1]]

    before_s, _ = map(int, admin.ask("TIME"))
    assert admin.ask("CLIENT", "PAUSE", 1100) == "OK" and int(writer.ask("TIME")[0]) > before_s
    assert admin.ask("CLIENT", "PAUSE", 600_000) == "OK"
    writer.send(command("PING"))
    node.stop()


@on(in_memory, with_a_wal)
def test_reads_during_a_pause_of_writes(scene, start):
    node = start()
    admin, wire, reads = node.wire(), node.wire(limit_s=20), "#!lua flags=allow-oom,no-writes\nreturn 1"
    library = ("#!lua name=l\nredis.register_function('writes', function() return 1 end)\nredis.register_function"
               "{function_name='reads', callback=function() return 1 end, flags={'no-writes'}}")
    assert admin.ask("FUNCTION", "LOAD", library) == b"l"
    assert [admin.ask(*words) for words in (["MULTI"], ["SET", "brief", 1, "PX", 200],
                                            ["CLIENT", "PAUSE", 600_000, "WRITE"], ["EXEC"])][-1] == ["OK", "OK"]
    sha, other = wire.ask("SCRIPT", "LOAD", reads), wire.ask("SCRIPT", "LOAD", "return 1 -- no-writes")
    assert wire.ask("EVAL", reads, 0) == wire.ask("EVALSHA", sha, 0) == wire.ask("FCALL", "reads", 0) == 1
    assert [wire.ask(*words) for words in (["MULTI"], ["EVALSHA", sha, 0], ["EXEC"])][-1] == [1]
    expired = admin.info()["expired_keys"]
    until(lambda: wire.ask("GET", "brief") is None, "the key to be hidden")
    assert admin.info()["expired_keys"] == expired
    held = [("EVAL", "#!lua\nreturn 1", 0), ("EVALSHA", other, 0), ("FCALL", "writes", 0), ("PFCOUNT", "h")]
    waiting = [node.wire() for _ in held]
    for each, words in zip(waiting, held):
        each.send(command(*words))
    until(lambda: admin.info()["blocked_clients"] == len(held), "the commands to wait")
    assert admin.ask("CLIENT", "UNPAUSE") == "OK" and [each.reply() for each in waiting] == [1, 1, 1, 0]
    until(lambda: admin.info()["expired_keys"] == 1, "the key to be removed")


@on(in_memory, with_a_wal)
def test_fields_of_client_list(scene, start):
    node = start()
    admin, wire, sent = node.wire(), node.wire(), [("CLIENT", "SETNAME", "x"), ("WATCH", "a", "b")]

    def fields(*names):
        line = dict(pair.split("=") for pair in admin.ask("CLIENT", "LIST", "NAME", "x").decode().split())
        return [line[name] for name in names]
    assert [wire.ask(*words) for words in sent] == ["OK", "OK"]
    expected = ["N", "-1", "2", str(sum(len(command(*words)) for words in sent)), "10", "2"]
    until(lambda: fields("flags", "multi", "watch", "tot-net-in", "tot-net-out", "tot-cmds") == expected, "the counts")
    assert [wire.ask("MULTI"), wire.ask("BLMOVE", "a", "b", "LEFT", "LEFT", 0), wire.ask("OBJECT", "FREQ", "a")]
    assert fields("flags", "multi", "watch", "cmd") == ["x", "2", "2", "object|freq"]
    wire.send(command("EXEC"))
    assert [wire.line().rstrip() for _ in range(3)] == [b"*2", b"$-1", b"$-1"]
    assert fields("flags", "multi", "watch") == ["N", "-1", "0"] and b" cmd=client|info " in wire.ask("CLIENT", "INFO")


def test_quit_ends_subscriptions_and_tracking_before_its_reply(scene):
    node = scene.node()
    admin = node.wire()
    for _ in range(10):
        wire = node.wire()
        assert wire.ask("CLIENT", "TRACKING", "ON") == "OK" and wire.ask("SUBSCRIBE", "news")[2] == 1
        assert wire.ask("QUIT") == "OK"
        assert (admin.ask("PUBLISH", "news", "x"), admin.info()["tracking_clients"]) == (0, 0)


def test_kill_and_list_by_filters(scene):
    node = scene.node()
    admin, a, b = node.wire(), named(node, "a"), named(node, "b")
    b.ask("SELECT", 3)
    b.ask("CLIENT", "NO-TOUCH", "ON")

    def names(*filters):
        return re.findall(rb" name=(\S*)", admin.ask("CLIENT", "LIST", *filters))
    assert names("DB", 3) == names("FLAGS", "T") == names("NOT-NAME", "a", "SKIPME", "yes") == [b"b"]
    assert names("IP", "127.0.0.1", "NOT-ID", b.ask("CLIENT", "ID"), admin.ask("CLIENT", "ID")) == [b"a"]
    assert admin.ask("CLIENT", "KILL", "NAME", "a", "IDLE", 999) == 0
    assert admin.ask("CLIENT", "KILL", "NOT-DB", 3) == 1 and a.is_closed() and b.ask("PING") == "PONG"


@pytest.mark.slow
def test_a_kill_whose_reply_waits_for_a_long_pause_happens_once(scene):
    node = scene.node(server__threads=1)
    killer, victim, pauser = (named(node, name) for name in ("killer", "victim", "pauser"))
    node.pause()  # Both commands then arrive in one iteration of the event loop.
    killer.send(command("CLIENT", "KILL", "%s:%d" % victim.socket.getsockname()))
    pauser.send(command("CLIENT", "PAUSE", 5500, "ALL"))
    node.resume()
    assert pauser.reply() == killer.reply() == "OK" and victim.is_closed()


def test_monitor(scene):
    node = scene.node(server__requirepass="sesame", server__subscriber_buffer_max="256KiB")
    monitor, slow, wire = node.wire(), node.wire(receive_bytes=4096), node.wire()
    for each in slow, monitor:
        assert each.ask("AUTH", "sesame") == each.ask("MONITOR") == "OK"
    for words in (("AUTH", "sesame"), ("HELLO", 2, "AUTH", "default", "sesame"), ("CONFIG", "SET", "requirepass", "x"),
                  ("SELECT", 2), ("SET", "k", b'"\n\xff'), ("EVAL", "redis.call('get', 'k')", 0),
                  ("ECHO", "x" * 20_000)):
        wire.ask(*words)
    peer = "%s:%d" % wire.socket.getsockname()
    assert [monitor.reply().split(" ", 1)[1].replace(peer, "c").replace("x" * 16_379, "x") for _ in range(7)] == [
        '[0 c] "AUTH" "(redacted)"', '[0 c] "HELLO" "2" "AUTH" "(redacted)" "(redacted)"', '[0 c] "SELECT" "2"',
        r'[2 c] "SET" "k" "\"\n\xff"', '[2 c] "EVAL" "redis.call(\'get\', \'k\')" "0"', '[2 lua] "get" "k"',
        '[2 c] "ECHO" "x" "... (3621 more bytes)"']

    def is_cut_off():
        assert all(wire.ask("SET", "k", "x" * 10_000) == "OK" and "SET" in monitor.reply() for _ in range(50))
        return wire.ask("CLIENT", "LIST", "FLAGS", "O").count(b"\n") == 1
    until(is_cut_off, "the slow monitor to be closed")
    assert slow.is_closed() and monitor.ask("RESET") == "RESET" and wire.ask("CLIENT", "LIST", "FLAGS", "O") == b""


def test_waitaof_syncs(scene):
    wire = Durable(scene, persistence__sync="never").start().wire()
    wire.send(b"SET k 1\r\nWAITAOF 0 0 0\r\nWAITAOF 1 0 0\r\nWAIT 1 0\r\n")
    assert [wire.reply() for _ in range(4)] == ["OK", [0, 0], [1, 0], 0]


@pytest.mark.slow
@pytest.mark.elections
@pytest.mark.timeout(120)
def test_wait_counts_replicas(scene):
    cluster = Cluster(scene, server__threads=1, persistence__sync="never", cluster__groups=2)
    wire = cluster.start_all().calm().nodes[0].wire()
    until(lambda: wire.ask("SET", "k", 1) == "OK", "a leader")
    assert wire.ask("WAIT", 1, 0) == 1 and wire.ask("WAITAOF", 0, 0, 0) == [0, 0]
    assert wire.ask("WAIT", 2, 0) == 2 and wire.ask("WAITAOF", 1, 2, 0) == [1, 2] and wire.ask("WAIT", 3, 50) in (1, 2)
    cluster.kill(2)
    until(lambda: wire.ask("SET", "k", 2) == "OK", "a leader")
    assert wire.ask("WAIT", 2, 200) == 1 and wire.ask("WAITAOF", 1, 1, 0) == [1, 1]
    wire.send(command("WAIT", 2, 0) + command("PING"))
    cluster.start(2)
    assert [wire.reply(), wire.reply()] == [2, "PONG"]
    wire.send(command("WAIT", 3, 0))
    cluster.stop_all()


def by_ioredis(ports):
    done = subprocess.run([node_js.packages(), "sentinel.mjs", *map(str, ports)], cwd=node_js.FOLDER,
                          capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.slow
@pytest.mark.timeout(300)
@pytest.mark.needs_wal
def test_sentinel_on_one_node(scene):
    node = scene.node()
    sentinel = Sentinel([("127.0.0.1", node.port)], socket_timeout=20)
    assert sentinel.discover_master("mymaster") == ("127.0.0.1", node.port)
    assert sentinel.master_for("mymaster").set("k", 1) and sentinel.slave_for("mymaster").get("k") == b"1"
    assert node.wire().ask("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "other") is None
    assert node.wire().ask("SENTINEL", "REPLICAS", "other") == "ERR No such master with that name"
    by_ioredis([node.port])


@pytest.mark.slow
@pytest.mark.elections("1s")
@pytest.mark.timeout(300)
def test_sentinel_follows_the_leader(scene):
    # ioredis reads from a replica only if INFO confirms that role.
    cluster = Cluster(scene, server__threads=1, cluster__client_view="raft").start_all().calm()
    sentinel = Sentinel([("localhost", port) for port in cluster.ports], min_other_sentinels=2, socket_timeout=20)
    leader = cluster.ports.index(sentinel.discover_master("mymaster")[1])
    assert cluster.name(leader) == cluster.status(0)["leaders"][0]
    assert {port for _, port in sentinel.discover_slaves("mymaster")} == set(cluster.ports) - {cluster.ports[leader]}
    assert sentinel.master_for("mymaster").set("k", 1) and sentinel.slave_for("mymaster").get("k") == b"1"
    by_ioredis(cluster.ports)
    listener = cluster.nodes[leader - 1].wire()
    assert len(listener.ask("SENTINEL", "SENTINELS", "mymaster")) == 2 and listener.ask("SUBSCRIBE", "+switch-master")
    cluster.kill(leader)
    name, _, old_port, _, new_port = listener.reply()[2].decode().split()
    assert (name, int(old_port)) == ("mymaster", cluster.ports[leader]) and new_port != old_port
    until(lambda: sentinel.discover_master("mymaster")[1] != int(old_port), "all to name another master")
    assert sentinel.master_for("mymaster").get("k") == b"1"
    cluster.stop_all()
