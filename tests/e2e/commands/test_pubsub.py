"""This suite tests pub/sub: delivery across threads and nodes, ordering, transactions, and clients that do not read."""
import os
import pathlib
import resource
import socket
import threading

import pytest
import redis

from kit import where
from kit.cluster import Cluster, lead
from kit.durable import Durable
from kit.network import Network
from kit.until import until
from kit.wire import Refused, command

pytestmark = pytest.mark.races


def subscribed(node, *channels, **how):
    wire = node.wire(**how)
    for channel in channels:
        assert wire.ask("SUBSCRIBE", channel)[:2] == [b"subscribe", channel.encode()]
    return wire


def heard_until(wire, last):
    """Returns the messages that arrive before the message `last`."""
    return list(iter(lambda: wire.reply()[2], last))


def transaction(wire, *commands):
    wire.send(b"".join(command(*words) for words in (("MULTI",), *commands, ("EXEC",))))
    return [wire.reply() for _ in range(len(commands) + 2)][-1]


def in_order(listeners, publishers, n):
    """Checks that every subscriber receives all small and large messages of each publisher, in order."""
    def publish(k, wire):
        wire.send(b"".join(command("PUBLISH", "c", f"{k} {i} " + "x" * (70_000 if i % 100 == 7 else 0))
                           for i in range(n)))
        assert all(isinstance(wire.reply(), int) for _ in range(n))

    threads = [threading.Thread(target=publish, args=each) for each in enumerate(publishers)]
    for thread in threads:
        thread.start()
    for listener in listeners:
        received = [listener.reply()[2].split()[:2] for _ in range(n * len(publishers))]
        for k in range(len(publishers)):
            assert [int(i) for who, i in received if int(who) == k] == list(range(n))
    for thread in threads:
        thread.join()


def with_transactions(writer, other, listeners, readers):
    """Checks that a message in a transaction is delivered once, only if EXEC ran, and not before its writes."""
    for i in range(10):
        writer.send(command("MULTI") + command("PUBLISH", "c", i) + command("SETEX", "k", 100, i) + command("EXEC"))
        for listener, reader in zip(listeners, readers):
            assert listener.reply()[2] == reader.ask("GET", "k") == b"%d" % i
        assert [writer.reply() for _ in range(4)][-1][1] == "OK"
    assert writer.ask("WATCH", "k") == other.ask("SET", "k", "changed") == "OK"
    assert transaction(writer, ("PUBLISH", "c", "never"), ("SET", "k", "no")) is None
    assert transaction(writer, ("PUBLISH", "c", "never"), ("NOSUCH",)).startswith("EXECABORT")
    assert transaction(writer, ("GET", "k"), ("PUBLISH", "c", "read"))[0] == b"changed"
    transaction(writer, ("PUBLISH", "c", "end"), ("DEL", "k"))
    for listener in listeners:
        assert heard_until(listener, b"end") == [b"read"]


def test_across_threads(scene):
    node = scene.node(server__threads=3)
    listeners = [subscribed(node, "c") for _ in range(3)]
    publishers = [node.wire() for _ in range(3)]
    in_order(listeners, publishers, 500)
    with_transactions(publishers[0], publishers[1], listeners, [publishers[2]] * 3)
    for i in range(100):  # A published message must arrive before the reply to a later command.
        assert publishers[0].ask("PUBLISH", "c", i) == 3
        assert listeners[1].ask("PING")[2] == b"%d" % i and listeners[1].reply() == [b"pong", b""]


def test_what_the_publishers_thread_cannot_write_comes_first(scene):
    """The publisher's thread writes directly to an idle subscriber's socket, which accepts only part of the data."""
    node = scene.node()
    listener, publisher = subscribed(node, "c", receive_bytes=4096), node.wire()
    for size in 10, 3000, 8_000_000, 10, 10, 3000:
        texts = [b"%d" % i * size for i in range(3)]
        assert all(publisher.ask("PUBLISH", "c", text) == 1 for text in texts)
        listener.send(command("PING") * (size > 10))
        assert [listener.reply()[2] for _ in texts] == texts and (size == 10 or listener.reply()[0] == b"pong")
        assert publisher.ask("PUBLISH", "c", "lent") == 1 and listener.reply()[2] == b"lent"


def test_pushes_stand_between_replies(scene):
    node = Durable(scene, server__threads=2).start()
    both, publisher, n = node.wire(), node.wire(), 300
    both.ask("HELLO", 3)
    both.ask("SUBSCRIBE", "c")
    both.send((command("MULTI") + command("INCR", "n") + command("PUBLISH", "c", "own") + command("EXEC")) * n)
    publisher.send(b"".join(command("PUBLISH", "c", i) for i in range(n)))
    said = [both.reply() for _ in range(6 * n)]
    pushes = [each[2] for each in said if each[0] == b"message"]
    assert [each for each in said if each[0] != b"message"] == [
        each for i in range(n) for each in ("OK", "QUEUED", "QUEUED", [i + 1, 1])]
    assert [each for each in pushes if each != b"own"] == [b"%d" % i for i in range(n)]


def test_a_slow_subscriber_is_closed_and_an_idle_one_is_not(scene):
    node = scene.node(server__subscriber_buffer_max="1MiB", server__idle_timeout="1s")
    slow, quick = subscribed(node, "c", receive_bytes=4096), subscribed(node, "c")
    with node.wire() as wire:
        def is_cut_off():
            counts = [wire.ask("PUBLISH", "c", "x" * 100_000) for _ in range(5)]
            assert all(len(quick.reply()[2]) == 100_000 for _ in counts)
            return counts[-1] == 1
        until(is_cut_off, "the slow subscriber to be closed")
        assert slow.is_closed() and "server.subscriber_buffer_max" in node.log()
        assert (wire.info()["pubsub_closed_clients"], wire.info()["pubsub_clients"]) == (1, 1)
        assert wire.is_closed(), "a client that is not subscribed is closed as idle"
    with node.wire() as wire:
        assert wire.ask("PUBLISH", "c", "still") == 1 and quick.reply()[2] == b"still"
        assert wire.ask("CLIENT", "KILL", "TYPE", "pubsub") == 1 and quick.is_closed()
        until(lambda: wire.info()["pubsub_channels"] == 0, "its channel to go")
        assert "too long" in wire.ask("SUBSCRIBE", "x" * 65_536) and "too long" in wire.ask("PUBLISH", "x" * 65_536, "")


def subscribed_to_patterns(node, patterns):
    wire = node.wire()
    wire.send(command("PSUBSCRIBE", *patterns))
    assert [wire.reply() for _ in patterns][-1][2] == len(patterns)
    return wire


def test_only_the_subscriber_with_slow_patterns_is_closed(scene):
    node = scene.node()
    slow = subscribed_to_patterns(node, ["*" + "?" * 30_000 + f"b{i}*" for i in range(40)])
    modest = subscribed_to_patterns(node, ["*a?a*", "*b*"])
    assert node.wire().ask("PUBLISH", "aaa", "short") == 1 and slow.ask("PING") == [b"pong", b""]
    assert node.wire().ask("PUBLISH", "a" * 65_000, "long") == 1 and slow.is_closed()
    assert [modest.reply()[3] for _ in range(2)] == [b"short", b"long"]
    node.wait_log("subscriber patterns too slow")


def test_events_that_wait_for_many_patterns_keep_their_order(scene):
    """Together they take longer than a thread may match at once, so most go through the backlog."""
    node = scene.node(server__keyspace_events="K$")
    wire, listener = node.wire(), subscribed_to_patterns(node, ["*"] + [f"*-{i}" for i in range(1000)])

    def mset(first, end):
        return command("MSET", *(word for i in range(first, end) for word in (i, "v")))

    wire.send(mset(0, 1000))
    assert wire.reply() == "OK"
    assert [wire.ask("SET", i, "v") for i in range(1000, 1020)] == ["OK"] * 20  # The thread has time for these.
    wire.send(mset(1020, 2000) + command("PUBLISH", "last", ""))
    assert [wire.reply(), wire.reply()] == ["OK", 1]
    assert [listener.reply()[2].split(b":")[-1] for _ in range(2001)] == [b"%d" % i for i in range(2000)] + [b"last"]


def test_a_long_channel_closes_no_ordinary_subscriber(scene):
    node = scene.node()
    listeners = [subscribed_to_patterns(node, [f"*:user{i}:{k}:*" for k in range(100)]) for i in range(10)]
    assert node.wire().ask("PUBLISH", "x" * 65_000, "v") == 0
    assert [wire.ask("PING") for wire in listeners] == [[b"pong", b""]] * 10


@pytest.mark.slow
def test_writers_wait_for_a_large_backlog(scene):
    """The events are 12 MiB, and take far longer to match than to create."""
    node = scene.node(server__keyspace_events="K$", server__threads=2)
    wire, listener = node.wire(), subscribed_to_patterns(node, [f"__keyspace@*__:user:{i}:*" for i in range(150)])
    for k in range(15):
        assert wire.ask("MSET", *(word for i in range(10_000) for word in (f"other:{k}:{i}", "v"))) == "OK"
        assert wire.info()["mem_account_clients"] < 8 << 20
    assert wire.ask("SET", "user:7:name", "v") == "OK" and listener.reply()[2].endswith(b"user:7:name")


def crowd(node, n, *commands):
    wires = [node.wire() for _ in range(n)]
    for wire in wires:
        wire.send(b"".join(command(*words.split()) for words in commands))
    assert not any(isinstance(wire.reply(), Refused) for wire in wires for _ in commands)
    return wires


def cluster_thread_s(node):
    stats = (path.read_text() for path in pathlib.Path(f"/proc/{node.process.pid}/task").glob("*/stat"))
    fields = next(stat for stat in stats if "(peers)" in stat).rpartition(")")[2].split()
    return int(fields[11]) / os.sysconf("SC_CLK_TCK")


@pytest.mark.long
@pytest.mark.elections("1s")
@pytest.mark.parametrize("commands", [["PSUBSCRIBE *"], ["MONITOR"], ["HELLO 3", "CLIENT TRACKING ON BCAST"]],
                         ids=["patterns", "monitors", "tracking"])
def test_a_crowd_of_receivers_causes_no_election(scene, commands):
    """One script has 20 million messages for the clients of a follower."""
    cluster = Cluster(scene, server__threads=2, server__process_memory_max="4GiB").start_all().calm()
    lead(cluster, 0)
    terms, follower = cluster.status(1)["terms"], cluster.nodes[1]
    receivers, start_s = crowd(follower, 500, *commands), cluster_thread_s(follower)
    script = "for i = 1, 2e4 do redis.call('publish', 'c', '') redis.call('set', i, 1) end"
    assert follower.wire().ask("EVAL", script, 1, "k") is None and cluster.nodes[2].wire().ask("SET", "k", 1) == "OK"
    assert cluster_thread_s(follower) < start_s + 0.5 * (1 + 4 * bool(where.sanitized()))
    assert [cluster.status(i)["terms"] for i in range(3)] == [terms] * 3
    if "HELLO 3" in commands:
        assert any(receivers[0].reply() == [b"invalidate", None] for _ in range(20_000))
    for wire in receivers:
        wire.close()
    cluster.stop_all()


@pytest.mark.slow
@pytest.mark.elections("1s")
def test_a_flood_of_slow_messages_causes_no_election(scene):
    """Each message takes about 20 ms at the leader, and they reach it all at once when the transaction commits."""
    cluster = Cluster(scene, server__threads=2, server__command_timeout=0, server__script_busy_after=0)
    cluster.start_all().calm()
    lead(cluster, 0)
    terms = cluster.status(1)["terms"]
    n_tokens = 1000 if "thread" in where.sanitized() else 20_000  # ThreadSanitizer matches 20 times as slowly.
    listener = subscribed_to_patterns(cluster.nodes[0], ["*" + "?" * n_tokens + "b*", "end"])
    script = "for i = 1, 80 do redis.call('publish', ARGV[1], '') end redis.call('publish', 'end', '')"
    assert cluster.nodes[1].wire().ask("EVAL", script, 1, "k", "a" * 65_000) is None
    assert cluster.nodes[2].wire().ask("SET", "k", 1) == "OK"
    assert listener.reply()[2] == b"end"
    assert [cluster.status(i)["terms"] for i in range(3)] == [terms] * 3
    cluster.stop_all()


@pytest.mark.long
def test_ten_thousand_subscribers_and_a_hundred_thousand_patterns(scene):
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    if most < 11_000:
        pytest.skip(f"a process may have only {most} files here")
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    node = scene.node(server__max_clients=10_500)
    wire, patterns, crowd = node.wire(), node.wire(), []
    scene.cleanups.append(lambda: [each.close() for each in crowd])
    for _ in range(10_000):
        crowd.append(socket.create_connection(("127.0.0.1", node.port), 30))
        crowd[-1].sendall(command("SUBSCRIBE", "user:77:news"))
    patterns.send(command("PSUBSCRIBE", *(f"user:{i}:*" for i in range(100_000))))
    assert [patterns.reply() for _ in range(100_000)][-1] == [b"psubscribe", b"user:99999:*", 100_000]
    until(lambda: wire.info()["pubsub_clients"] == 10_001, "all to have subscribed")
    assert [wire.ask("PUBLISH", "user:77:news", text) for text in ("one", "two")] == [10_001] * 2
    assert [patterns.reply()[1::2] for _ in range(2)] == [[b"user:77:*", b"one"], [b"user:77:*", b"two"]]
    expected = (b"*3\r\n$9\r\nsubscribe\r\n$12\r\nuser:77:news\r\n:1\r\n"
                + command("message", "user:77:news", "one") + command("message", "user:77:news", "two"))
    for each in crowd:
        with each.makefile("rb") as file:
            assert file.read(len(expected)) == expected


def test_a_durable_node(scene):
    durable = Durable(scene, server__threads=2)
    node = durable.start()
    with_transactions(node.wire(), node.wire(), [subscribed(node, "c")], [node.wire()])
    transaction(node.wire(), ("SET", "kept", 1), ("PUBLISH", "c", "not in the log"))
    durable.kill()
    assert not any(b"not in the log" in segment.read_bytes() for segment in durable.segments())
    wire = durable.start().wire()
    assert wire.ask("GET", "kept") == b"1" and wire.info()["pubsub_delivered_messages"] == 0


def test_redis_py(scene):
    r = redis.Redis(port=scene.node().port, socket_timeout=30)
    listener = r.pubsub()
    listener.subscribe("news")
    listener.psubscribe("n*")
    messages = listener.listen()
    assert [next(messages)["type"] for _ in range(2)] == ["subscribe", "psubscribe"]
    assert r.pipeline().setex("k", 10, "v").publish("news", b"\0\r\n").execute() == [True, 2]
    assert [(each["pattern"], each["data"]) for each in (next(messages), next(messages))] == [
        (None, b"\0\r\n"), (b"n*", b"\0\r\n")]
    assert (r.pubsub_channels(), r.pubsub_numpat(), r.pubsub_numsub("news")) == ([b"news"], 1, [(b"news", 1)])


def all_hear_each_other(wires):
    """Waits until messages flow between all nodes. Connections and protocol version 2 are established gradually."""
    for wire in wires:
        for k in range(len(wires)):
            def is_heard(wire=wire, k=k):
                refused = isinstance(wire.ask("PUBLISH", "probe", ""), Refused)
                return not refused and wires[k].info()["pubsub_delivered_messages"] > before
            before = wires[k].info()["pubsub_delivered_messages"]
            until(is_heard, "a message to get through")


def listening(cluster, among):
    nodes = [cluster.nodes[i] for i in among]
    wires, probes = [node.wire() for node in nodes], [subscribed(node, "probe") for node in nodes]
    all_hear_each_other(wires)
    for probe in probes:
        probe.close()
    return wires, [subscribed(node, "c") for node in nodes]


def all_count(wires, **counts):
    want = [each for name, n in counts.items() for each in (name.encode(), n)]
    for wire in wires:
        until(lambda wire=wire: wire.ask("PUBSUB", "NUMSUB", *counts) == want, f"the counts to be {counts}")


@pytest.mark.slow
@pytest.mark.elections
def test_subscribers_are_counted_at_all_nodes(scene):
    cluster = Cluster(scene, server__threads=1).start_all()
    wires, listeners = listening(cluster, range(3))
    assert listeners[0].ask("PSUBSCRIBE", "c*") and listeners[1].ask("PSUBSCRIBE", "c*")
    assert listeners[1].ask("SSUBSCRIBE", "shard")
    names = [f"many:{i}" for i in range(10_000)]  # These are more than one resynchronization step sends.
    listeners[1].send(command("SUBSCRIBE", *names, "last"))
    assert [listeners[1].reply() for _ in range(10_001)][-1][1] == b"last"
    assert listeners[0].ask("SUBSCRIBE", "first")
    all_count(wires, c=3, first=1, last=1)
    assert wires[2].ask("PUBLISH", "c", "") == 5 and wires[2].ask("SPUBLISH", "shard", "") == 1
    assert wires[2].ask("PUBSUB", "NUMPAT") == 1 and wires[2].ask("PUBSUB", "SHARDCHANNELS") == [b"shard"]
    cluster.kill(2)
    all_count(wires[:2], c=2)
    cluster.start(2)  # This node has missed every change and must request them.
    wires[2] = cluster.ready().nodes[2].wire()
    all_count(wires, c=2, first=1, last=1)
    until(lambda: len(wires[2].ask("PUBSUB", "CHANNELS", "many:*")) == len(names), "all channels to be known")
    listeners[1].close()
    all_count(wires, c=1, last=0)
    until(lambda: sorted(wires[2].ask("PUBSUB", "CHANNELS")) == [b"c", b"first"], "the others to go")
    cluster.stop_all()


@pytest.mark.slow
@pytest.mark.elections
def test_a_cluster_with_a_killed_leader(scene):
    cluster = Cluster(scene, server__threads=1).start_all().calm()
    wires, listeners = listening(cluster, range(3))
    in_order(listeners, wires, 200)
    readers = [node.wire() for node in cluster.nodes]
    for i in range(3):
        with_transactions(wires[i], wires[i - 1], listeners, readers)
    leader = [cluster.name(i) for i in range(3)].index(cluster.status(0)["leaders"][0])
    cluster.kill(leader)
    for each in wires, listeners, readers:
        del each[leader]
    in_order(listeners, wires, 20)  # The cluster has no leader at this point.
    for wire in wires:
        until(lambda wire=wire: wire.ask("SET", "k", 1) == "OK", "a new leader")
    with_transactions(wires[0], wires[1], listeners, readers)
    cluster.start(leader)
    cluster.ready()
    _, (returned,) = listening(cluster, [leader])  # It applies the missed entries without delivering them.
    assert cluster.nodes[leader].wire().ask("GET", "k") is None
    cluster.nodes[leader].wire().ask("PUBLISH", "c", "end")
    assert heard_until(returned, b"end") == []
    cluster.stop_all()


@pytest.mark.slow
@pytest.mark.elections
def test_each_side_of_a_partition_hears_itself(scene):
    network = Network(scene, 3)
    cluster = Cluster(scene, network=network, server__threads=1).start_all()
    wires, listeners = listening(cluster, range(3))
    network.cut(2)
    wires[0].ask("PUBLISH", "c", "majority")
    wires[2].ask("PUBLISH", "c", "minority")
    assert [listener.reply()[2] for listener in listeners] == [b"majority", b"majority", b"minority"]
    all_count(wires[:2], c=2)
    all_count(wires[2:], c=1)
    network.heal()
    all_count(wires, c=3)
    listening(cluster, range(3))
    wires[0].ask("PUBLISH", "c", "end")
    assert heard_until(listeners[2], b"end") in ([], [b"majority"]), "late, if the link has lasted; never twice"
    cluster.stop_all()
