"""This suite tests that clients of a full node wait for memory, and that only the greedy ones are disconnected."""
import concurrent.futures
import contextlib
import hashlib
import re
import resource
import select
import socket

import pytest

from kit import where
from kit.containers import MODES, Containers, full_node, value_of
from kit.modes import at_the_leader
from kit.pki import Authority
from kit.preload import preloaded
from kit.pressure import MIB, send_only
from kit.row_service import RowService
from kit.scene import Scene
from kit.tier import on_disk
from kit.until import until
from kit.wire import Closed, Refused, command

pytestmark = pytest.mark.defaults("snapshot.entries")
VALUE = b"v" * 10_000


def allow_many_clients():
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)


def write_then_read(wire):
    assert wire.ask("SET", "ordinary", VALUE) == "OK" and wire.ask("GET", "ordinary") == VALUE


def write_and_read_at_once(wire):
    """Twenty large uploads, which take about 20 ms, can evict a new key. Only a transaction must find it."""
    assert wire.ask("SET", "ordinary", VALUE) == wire.ask("MULTI") == "OK"
    assert wire.ask("SET", "ordinary", VALUE) == wire.ask("GET", "ordinary") == "QUEUED"
    assert wire.ask("EXEC") == ["OK", VALUE]


def burst(node, n, request, n_replies=1, meanwhile=write_then_read):
    """Sends a request on each of n connections, reads only when the node has received all, and returns the replies."""
    with contextlib.ExitStack() as stack, concurrent.futures.ThreadPoolExecutor(n) as threads:
        wires = [stack.enter_context(node.wire(receive_bytes=32768)) for _ in range(n)]
        list(threads.map(lambda i: wires[i].send(request(i)), range(n)))
        with node.wire() as wire:
            meanwhile(wire)
        return list(threads.map(lambda wire: [wire.reply() for _ in range(n_replies)][-1], wires))


def copied_replies(node, wire):
    assert wire.ask("SET", "k", VALUE) == "OK"
    assert burst(node, 40, lambda i: command("MGET", *["k"] * 200)) == [[VALUE] * 200] * 40


def many_medium_replies(node, wire):
    assert wire.ask("SET", "k", VALUE) == "OK"
    assert burst(node, 200, lambda i: command("MGET", *["k"] * 30)) == [[VALUE] * 30] * 200


def pipelines(node, wire):
    assert wire.ask("SET", "k", VALUE) == "OK"
    request = command("MGET", *["k"] * 60) * 3 + command("STRLEN", "k")
    assert burst(node, 40, lambda i: command("SET", i, i) + request + command("GET", i), 6) == \
        [b"%d" % i for i in range(40)]


def at_once(node, commands_of, n=40):
    """Returns the replies to n pipelines that all arrive before the node has seen the size of any reply."""
    with contextlib.ExitStack() as stack, concurrent.futures.ThreadPoolExecutor(40) as threads:
        wires = [stack.enter_context(node.wire(receive_bytes=32768)) for _ in range(n)]
        for wire in wires:  # The small replies of an earlier pipeline must not count.
            wire.send(command("DEL", "{t}") + command("MGET", *["{t}"] * 3) + command("PING"))
            assert [wire.reply() for _ in range(3)][-1] == "PONG"
        node.pause()
        for i, wire in enumerate(wires):
            wire.send(b"".join(command(*words) for words in commands_of(i)))
        node.resume()
        return list(threads.map(lambda i: [wires[i].reply() for _ in commands_of(i)], range(n)))


def large_replies_between_writes(node, wire):
    assert wire.ask("SET", "{t}k", VALUE) == "OK"
    read, script = ("MGET", *["{t}k"] * 200), "return redis.call('MGET', unpack(KEYS))"
    for middle, expected in (([read], [VALUE] * 200), ([("MULTI",), read, ("EXEC",)], [[VALUE] * 200]),
                             ([("EVAL_RO", script, 200, *read[1:])], [VALUE] * 200)):
        replies = at_once(node, lambda i, middle=middle: [("SET", f"{{t}}{i}", i), *middle, ("INCR", f"{{t}}{i}")])
        assert [one[-2:] for one in replies] == [[expected, i + 1] for i in range(40)], middle[-1][0]


def scripts(node, wire):
    assert wire.ask("SET", "{t}k", VALUE) == wire.ask("SET", "{t}runs", 0) == "OK"
    script = "return {redis.call('INCR', KEYS[1]), redis.call('MGET', unpack(KEYS, 2))}"
    replies = at_once(node, lambda i: [("EVAL", script, 201, "{t}runs", *["{t}k"] * 200)])
    assert not [reply for reply, in replies if not isinstance(reply, list)]
    assert sorted(replies) == [[[i + 1, [VALUE] * 200]] for i in range(40)]


def transactions(node, wire):
    assert wire.ask("SET", "{t}k", VALUE) == "OK"
    request = command("MULTI") + command("INCR", "{t}n") + command("MGET", *["{t}k"] * 100) + command("EXEC")
    replies = burst(node, 40, lambda i: request, 4)
    assert not [reply for reply in replies if not isinstance(reply, list)]
    assert sorted(replies) == [[i + 1, [VALUE] * 100] for i in range(40)]


def watched_transactions(node, wire):
    assert wire.ask("SET", "{t}k", VALUE) == "OK"
    for first, expected in (("EXISTS", 0), ("INCR", 1)):
        replies = at_once(node, lambda i, first=first: [("WATCH", f"{{t}}w{i}"), ("MULTI",), (first, f"{{t}}w{i}"),
                                                        ("MGET", *["{t}k"] * 200), ("EXEC",)])
        assert [one[-1] for one in replies] == [[expected, [VALUE] * 200]] * 40, first


def transactions_with_commands_without_keys(node, wire):
    """Each command must take effect once, and in the database that was selected before it."""
    assert wire.ask("SET", "{t}k", VALUE) == "OK"
    read = ("MGET", *["{t}k"] * 200)
    with node.wire() as subscriber:
        subscriber.ask("SUBSCRIBE", "done")
        for middle, expected in ((("EXISTS", "{t}k"), 0), (("EVAL", "return 7", 1, "{t}k"), 7)):
            replies = at_once(node, lambda i, middle=middle: [
                ("MULTI",), ("CLIENT", "SETNAME", i), read, ("ECHO", i), ("SELECT", 1), middle, ("EXEC",),
                ("CLIENT", "GETNAME")])
            assert [one[-2:] for one in replies] == [[["OK", [VALUE] * 200, b"%d" % i, "OK", expected], b"%d" % i]
                                                     for i in range(40)], middle[0]
        replies = at_once(node, lambda i: [("MULTI",), ("PUBLISH", "done", i), read, ("EXEC",)])
        assert [one[-1][1:] for one in replies] == [[[VALUE] * 200]] * 40
        assert sorted(int(subscriber.reply()[2]) for _ in range(40)) == list(range(40))
        wire.ask("PUBLISH", "done", "last")
        assert subscriber.reply()[2] == b"last"


def cached_scripts_without_keys(node, wire):
    script = "local all = {} for i = 1, 200 do all[i] = ARGV[1] end return all"
    assert wire.ask("EVAL_RO", script, 0, "") == [b""] * 200
    sha = hashlib.sha1(script.encode()).hexdigest()
    replies = at_once(node, lambda i: [("SET", i, i), ("EVALSHA_RO", sha, 0, VALUE)])
    assert replies == [["OK", [VALUE] * 200]] * 40


def stream_reads(node, wire):
    entries = [[wire.ask("XADD", "events", "*", "f", VALUE), [b"f", VALUE]] for _ in range(200)]
    assert at_once(node, lambda i: [("XREAD", "STREAMS", "events", 0)]) == [[[[b"events", entries]]]] * 40


def consumer_groups(node, wire):
    entries = [[wire.ask("XADD", "tasks", "*", "f", VALUE), [b"f", VALUE]] for _ in range(200)]
    assert [wire.ask("XGROUP", "CREATE", "tasks", i, 0) for i in range(40)] == ["OK"] * 40
    replies = at_once(node, lambda i: [("XREADGROUP", "GROUP", i, "worker", "BLOCK", 0, "STREAMS", "tasks", ">")])
    assert replies == [[[[b"tasks", entries]]]] * 40


def woken_clients(node, wire):
    """One write wakes all clients. The command that has arrived behind a blocked one must still run after it."""
    def woken(command_of, *write):
        with contextlib.ExitStack() as stack, concurrent.futures.ThreadPoolExecutor(60) as threads:
            wires = [stack.enter_context(node.wire(receive_bytes=32768)) for _ in range(60)]
            for i, one in enumerate(wires):
                one.send(command(*command_of(i)) + command("ECHO", i))
            until(lambda: node.info()["blocked_clients"] == 60, "the clients to block")
            assert not isinstance(wire.ask(*write), Refused)
            replies = list(threads.map(lambda one: (one.reply(), one.reply()), wires))
        assert [echo for _, echo in replies] == [b"%d" % i for i in range(60)]
        return [reply for reply, _ in replies]

    fields = [b"f", VALUE] * 100
    assert woken(lambda i: ("XREAD", "BLOCK", 0, "STREAMS", "news", "$"), "XADD", "news", "1-1", *fields) == \
        [[[b"news", [[b"1-1", fields]]]]] * 60
    assert [wire.ask("XGROUP", "CREATE", "news", i, "$") for i in range(60)] == ["OK"] * 60
    assert woken(lambda i: ("XREADGROUP", "GROUP", i, "worker", "BLOCK", 0, "STREAMS", "news", ">"),
                 "XADD", "news", "2-1", *fields) == [[[b"news", [[b"2-1", fields]]]]] * 60
    assert wire.ask("DEL", "news") == 1


def large_values(node, wire):
    values = [b"%02d" % i * (MIB // 2) for i in range(20)]
    assert [wire.ask("SET", i, value) for i, value in enumerate(values)] == ["OK"] * 20
    assert burst(node, 20, lambda i: command("GET", i)) == values


def pops(node, wire):
    for i in range(20):
        assert wire.ask("RPUSH", f"jobs{i}", *[VALUE] * 100) == 100
    assert burst(node, 20, lambda i: command("LPOP", f"jobs{i}", 100)) == [[VALUE] * 100] * 20


def uploads(node, wire):
    assert burst(node, 40, lambda i: command("SET", i, b"u" * 2 * MIB), meanwhile=write_and_read_at_once) == ["OK"] * 40


def uploads_of_many_arguments(node, wire):
    assert burst(node, 120, lambda i: command("RPUSH", f"list{i}", *[VALUE] * 100),
                 meanwhile=write_and_read_at_once) == [100] * 120


def many_ordinary_uploads(node, wire):
    replies = at_once(node, lambda i: [("SET", i, value_of(i, 60_000))], 600)
    assert replies == [["OK"]] * 600


BURSTS = (copied_replies, many_medium_replies, pipelines, large_replies_between_writes, scripts, transactions,
          watched_transactions, transactions_with_commands_without_keys, cached_scripts_without_keys, stream_reads,
          consumer_groups, woken_clients, large_values, pops, uploads, uploads_of_many_arguments, many_ordinary_uploads)


@pytest.mark.parametrize("mode, mib", [*(pytest.param(mode, 128, marks=pytest.mark.slow) for mode in MODES[:2]),
                                       *(pytest.param(mode, 256, marks=pytest.mark.long) for mode in MODES[2:])])
def test_clients_that_read_wait_their_turn(scene, mode, mib):
    """The requests or replies of each burst exceed the work memory."""
    allow_many_clients()
    nodes = Containers(scene, mode, mib, eviction__policy="lru").fill()
    with nodes[0].wire() as wire:
        for one in BURSTS:
            one(nodes[0], wire)
            assert [node.info()["evicted_clients"] for node in nodes] == [0] * len(nodes), one.__name__
    until(lambda: nodes[0].info()["mem_clients_charged"] == 0, "all charges to be returned")


@pytest.mark.slow
def test_the_advisor_leaves_a_small_node_the_memory_for_uploads(scene):
    allow_many_clients()
    node, = Containers(scene, "wal", 88, eviction__policy="lru").fill()
    until(lambda: node.info()["advisor_memory"] > 0, "the advisor to begin")
    uploads_of_many_arguments(node, None)
    assert node.info()["evicted_clients"] == 0


@pytest.mark.slow
def test_clients_that_never_read_make_way_for_one_that_waits(scene):
    node, = Containers(scene, "memory", 128).fill()
    with contextlib.ExitStack() as stack, node.wire() as wire:
        assert wire.ask("SET", "k", VALUE) == "OK"
        n_keys = wire.ask("DBSIZE")
        for _ in range(20):
            send_only(stack.enter_context(node.wire(receive_bytes=4096)), command("MGET", *["k"] * 500))
        until(lambda: wire.ask("CLIENT", "LIST").count(b"cmd=mget") == 20, "all of them to be ahead in the queue")
        assert wire.ask("MGET", *["k"] * 10) == [VALUE] * 10 and node.info()["evicted_clients"] == 0
        assert wire.ask("MGET", *["k"] * 700) == [VALUE] * 700 and wire.ask("DBSIZE") == n_keys


@pytest.mark.timing
def test_a_slow_reader_is_not_taken_for_stalled_among_many_clients(scene):
    """The loop needs over a second to visit all connections, and sees the progress of the reader only then."""
    allow_many_clients()
    node = scene.node(**TIGHT)
    with contextlib.ExitStack() as stack, node.wire(receive_bytes=32768) as slow, node.wire() as wire:
        for _ in range(7000):
            stack.enter_context(socket.create_connection(("127.0.0.1", node.port)))
        assert slow.ask("SET", "k", VALUE) == "OK"
        slow.send(command("MGET", *["k"] * 1500))
        assert slow.line() == b"*1500"
        wire.send(command("MGET", *["k"] * 400))
        for _ in range(1500):
            assert slow.reply() == VALUE
            select.select([wire.socket], [], [], 0.012)  # This sets the pace while the other client waits.
        assert wire.reply() == [VALUE] * 400 and node.info()["evicted_clients"] == 0


@pytest.mark.timing
def test_the_waits_of_one_upload_share_their_time_limit(scene):
    """The slow reader keeps its memory for twice the limit of 30 seconds."""
    node = scene.node(server__client_memory_max="64MiB", server__threads=1)
    with node.wire() as wire, concurrent.futures.ThreadPoolExecutor(1) as thread, \
            node.wire(receive_bytes=32768) as slow:
        assert slow.ask("SET", "k", VALUE) == "OK"
        slow.send(command("MGET", *["k"] * 6000))
        assert slow.line() == b"*6000"
        upload = thread.submit(wire.ask, "SET", "large", b"x" * 4 * MIB)
        for _ in range(3000):
            assert slow.reply() == VALUE
            concurrent.futures.wait([upload], 0.012)  # This sets the pace while the upload waits.
        assert upload.done() and upload.result() == "OK"


def test_a_slow_upload_loses_its_reservation(scene):
    node = scene.node(server__client_memory_max="16MiB")
    request = command("RPUSH", "list", *[VALUE] * 1300)
    with node.wire() as slow, node.wire() as wire, concurrent.futures.ThreadPoolExecutor(1) as thread:
        slow.send(request[:MIB // 2])
        until(lambda: node.info()["mem_clients_charged"] >= MIB // 2, "the beginning of the upload")
        reply, rest = thread.submit(wire.ask, "SET", "k", b"x" * MIB), iter(request[MIB // 2:])
        until(lambda: slow.send(bytes([next(rest)])) or reply.done(), "the other upload", 7)
        assert reply.result() == "OK" and node.info()["evicted_clients"] == 0


@pytest.mark.parametrize("tls", [False, True])
@pytest.mark.parametrize("n_sent", [0, 205_000, 265_000])
def test_an_admitted_upload_waits_if_the_memory_runs_out(scene, n_sent, tls):
    """The clients stay within the smallest budget, so only the allocator can stop the upload.

    The parser allocates 128 KiB at a time. It needs more in the second or in the first read after n_sent bytes,
    or has not begun yet.
    """
    if where.sanitized():
        pytest.skip("a sanitizer has its own allocator")
    options = {"server__process_memory_max": "256MiB", "server__threads": 1, "eviction__policy": "none"}
    node = Authority(scene).node(**options) if tls else scene.node(**options)
    request, other_request = command("RPUSH", "list", *[VALUE] * 60), command("SET", "k", b"x" * (MIB // 2))
    with node.wire() as wire, node.wire() as upload, node.wire() as other:
        assert [wire.ask("SETRANGE", i, MIB, "x") for i in range(50)] == [MIB + 1] * 50
        # An upload waits only while another client is about to return memory.
        for client, begun in ((other, other_request[:-2]), (upload, request[:n_sent])):
            client.send(begun)
            until(lambda begun=begun: b"tot-net-in=%d " % len(begun) in wire.ask("CLIENT", "LIST"), "it to be read")
        assert wire.ask("CONFIG", "SET", "server.process_memory_max", "64MiB") == "OK"
        assert b"mem_available:0\r" in wire.ask("INFO", "memory")
        upload.send(request[n_sent:n_sent + 100_000])
        assert [wire.ask("PING") for _ in range(5)] == ["PONG"] * 5  # Each gives the only I/O thread a turn to read.
        assert wire.ask("CONFIG", "SET", "server.process_memory_max", "256MiB") == "OK"
        other.send(other_request[-2:])
        upload.send(request[n_sent + 100_000:])
        assert other.reply() == "OK" and upload.reply() == 60 and node.info()["evicted_clients"] == 0


def test_a_subscriber_is_not_closed_for_larger_ones(scene):
    allow_many_clients()
    node = full_node(scene, 64, server__threads=1)
    with contextlib.ExitStack() as stack, node.wire() as wire, node.wire() as small:
        small.ask("SUBSCRIBE", "news")
        for _ in range(400):
            stack.enter_context(node.wire(receive_bytes=4096)).ask("SUBSCRIBE", "bulk")
        wire.send((command("PUBLISH", "bulk", b"x" * 900) + command("PUBLISH", "news", "x")) * 60)
        assert [wire.reply() for _ in range(120)][1::2] == [1] * 60
        assert [small.reply() for _ in range(60)] == [[b"message", b"news", b"x"]] * 60
        until(lambda: node.info()["evicted_clients"] > 0, "large subscribers to be evicted")


def test_a_crowd_of_pipelines_is_evicted_when_it_exceeds_the_budget(scene):
    """All of the clients are ready in one iteration of the event loop."""
    allow_many_clients()
    node = scene.node(server__threads=1, server__client_memory_max="16MiB")
    pipeline = b"".join(command("SUBSCRIBE", i) for i in range(1000))
    with contextlib.ExitStack() as stack:
        wires = [stack.enter_context(node.wire()) for _ in range(400)]
        assert all(wire.ask("PING") == "PONG" for wire in wires)
        node.pause()
        for wire in wires:
            wire.send(pipeline)
        node.resume()
        held = until(lambda: re.search(r"All clients hold (\d+) bytes", node.log()), "an eviction")
        assert int(held[1]) < 24 * MIB


def test_growing_data_takes_memory_back_from_the_largest_client(scene):
    node = scene.node(server__process_memory_max="128MiB")
    with node.wire() as wire, node.wire() as large, node.wire() as small:
        for client, n in ((large, 5000), (small, 200)):
            client.send(command("MULTI") + command("SET", "k", VALUE) * n)
            assert [client.reply() for _ in range(n + 1)][-1] == "QUEUED"
        for first in range(0, 8000, 100):
            wire.send(b"".join(command("SET", first + i, VALUE) for i in range(100)))
            assert [wire.reply() for _ in range(100)] == ["OK"] * 100
        with pytest.raises((Closed, ConnectionError)):
            large.ask("EXEC")
        assert len(small.ask("EXEC")) == 200


@pytest.mark.slow
def test_a_new_client_is_refused_only_if_a_shortage_lasts(scene):
    node = scene.node(server__process_memory_max="256MiB", eviction__policy="none")
    with contextlib.ExitStack() as stack, node.wire() as wire:
        def ping_after_shrinking():
            assert wire.ask("CONFIG", "SET", "server.process_memory_max", "64MiB") == "OK"
            with node.wire() as new:
                return new.ask("PING")

        assert [stack.enter_context(node.wire()).ask("PING") for _ in range(70)] == ["PONG"] * 70
        for _ in range(3):
            with node.wire() as large:
                large.send(command("MULTI") + command("SET", "k", VALUE) * 5000)
                assert [large.reply() for _ in range(5001)][-1] == "QUEUED"
                assert ping_after_shrinking() == "PONG"
            assert wire.ask("CONFIG", "SET", "server.process_memory_max", "256MiB") == "OK"
        assert [wire.ask("SETRANGE", i, MIB, "x") for i in range(70)] == [MIB + 1] * 70
        assert "out of memory" in ping_after_shrinking()


# ---- waiting, together with other features ---------------------------------------------------------------------------

TIGHT = {"server__client_memory_max": "16MiB", "server__threads": 1}


@contextlib.contextmanager
def waiting(node, wire, *words, then_get=False):
    """Sends a command that has to wait for memory until the block ends. A GET may follow in its pipeline."""
    with node.wire(receive_bytes=4096) as hog, node.wire() as probe:
        assert hog.ask("SET", "k", VALUE) == "OK"
        hog.send(command("MGET", *["k"] * 1500))
        until(lambda: node.info()["mem_clients_charged"] > 8 * MIB, "the unread reply")
        assert probe.ask("CONFIG", "RESETSTAT") == "OK"
        wire.send(command(*words) + command("GET", "y") * then_get)
        if then_get:
            until(lambda: b"cmdstat_get:" in probe.ask("INFO", "commandstats"), "the GET behind it to run")
        else:
            until(lambda: f"cmd={words[0].lower()} ".encode() in
                  probe.ask("CLIENT", "LIST").replace(b"cmd=mget ", b"", 1), "the command to wait")
        yield


def with_wal(scene, tls=False, **options):
    options.update(TIGHT, server__persistence_enabled="true", persistence__sync="always",
                   persistence__dir=scene.directory / "data")
    node = Authority(scene).node(**options) if tls else scene.node(**options)
    with node.wire() as wire:
        until(lambda: wire.ask("SET", "k", VALUE) == "OK", "the end of recovery")
    return node


@pytest.mark.slow
@pytest.mark.parametrize("tls", [False, True])
def test_ordinary_uploads_wait_for_a_slow_wal_and_are_not_idle(scene, tls):
    switch = scene.directory / "slow"
    allow_many_clients()
    node = with_wal(scene, tls, env=preloaded(sync_slow=switch), server__idle_timeout="2s")
    switch.touch()
    with contextlib.ExitStack() as stack:
        wires = []
        for i in range(380):
            wires.append(stack.enter_context(node.wire()))
            wires[-1].send(command("SET", i, value_of(i, 60_000)))
        assert [wire.reply() for wire in wires] == ["OK"] * 380
    switch.unlink()


@pytest.mark.slow
def test_writers_take_turns_at_a_slow_wal(scene):
    switch = scene.directory / "slow"
    node = with_wal(scene, env=preloaded(sync_slow=switch))
    switch.touch()
    wires, pipeline = [node.wire(limit_s=20) for _ in range(40)], command("SET", "k", VALUE) * 50

    def write_until_closed(wire):
        with contextlib.suppress(OSError, Closed):
            while True:
                wire.send(pipeline)

    with concurrent.futures.ThreadPoolExecutor(40) as threads:
        threads.map(write_until_closed, wires)
        try:
            assert [wire.reply() for wire in wires for _ in range(40)] == ["OK"] * 1600
        finally:
            switch.unlink()
            for wire in wires:
                wire.socket.shutdown(socket.SHUT_RDWR)


@pytest.mark.slow
@pytest.mark.defaults("persistence.stall_timeout")
def test_no_input_waits_for_a_stalled_disk(scene):
    switch = scene.directory / "hang"
    node = with_wal(scene, env=preloaded(sync_hangs=switch))
    with contextlib.ExitStack() as stack, node.wire(limit_s=15) as wire:
        switch.touch()
        stack.callback(switch.unlink)
        for i in range(90):
            stack.enter_context(node.wire()).send(command("SET", i, value_of(i, 60_000)))
        until(lambda: node.info()["mem_clients_charged"] > 4 * MIB, "the writes to pile up")
        assert wire.ask("SET", "new", VALUE).startswith("MISCONF") and wire.ask("EXISTS", *["k"] * 1000) == 1000


def test_tls_requests_arrive_whole_while_a_client_waits(scene):
    node = Authority(scene).node(**TIGHT)
    with node.wire() as wire, node.wire(limit_s=5) as other, waiting(node, wire, "MGET", *["k"] * 400):
        assert [other.ask("SET", "a", b"x" * n) for n in (3000, 6000, 40_000)] == ["OK"] * 3


def test_a_read_that_has_waited_is_still_tracked(scene):
    node = scene.node(**TIGHT)
    with node.wire() as wire, node.wire() as other:
        wire.ask("HELLO", 3)
        assert wire.ask("CLIENT", "TRACKING", "ON", "OPTIN") == wire.ask("CLIENT", "CACHING", "YES") == "OK"
        with waiting(node, wire, "MGET", "x", *["k"] * 400):
            assert other.ask("SET", "x", "new") == "OK"
        while (reply := wire.reply())[0] == b"invalidate":
            pass
        assert reply[0] == b"new" and other.ask("SET", "x", "newer") == "OK"
        assert wire.reply() == [b"invalidate", [b"x"]]


@pytest.mark.slow
def test_a_read_that_runs_again_after_a_later_one_is_still_tracked(scene):
    node = at_the_leader.start(scene, **TIGHT)  # A member queues every read.
    with node.wire() as wire, node.wire() as other:
        wire.ask("HELLO", 3)
        assert wire.ask("CLIENT", "TRACKING", "ON", "OPTIN") == wire.ask("CLIENT", "CACHING", "YES") == "OK"
        with waiting(node, wire, "MGET", "x", *["k"] * 400, then_get=True):
            assert other.ask("SET", "x", "new") == "OK"
        while (reply := wire.reply())[0] == b"invalidate":
            pass
        assert reply[0] == b"new" and wire.reply() is None and other.ask("SET", "x", "newer") == "OK"
        assert wire.reply() == [b"invalidate", [b"x"]]


@pytest.mark.parametrize("start", [Scene.node, with_wal, pytest.param(at_the_leader.start, marks=pytest.mark.slow)],
                         ids=["in_memory", "with_a_wal", "at_the_leader"])
def test_a_transaction_that_waits_still_watches_its_keys(scene, start):
    node = start(scene, **TIGHT)
    with node.wire() as wire, node.wire() as other:
        for changed, expected in (("another", [[VALUE] * 400]), ("{k}lock", None)):
            assert wire.ask("WATCH", "{k}lock") == wire.ask("MULTI") == "OK"
            assert wire.ask("MGET", *["k"] * 400) == "QUEUED"
            with waiting(node, wire, "EXEC"):
                assert other.ask("SET", changed, 1) == "OK" and other.ask("DEL", changed) == 1
            assert wire.reply() == expected


def test_a_rewrite_of_a_watched_key_lets_no_transaction_exceed_the_limit(scene):
    node = with_wal(scene, storage__max_memory="16MiB", eviction__policy="none")
    with node.wire() as other, node.wire() as wire:
        assert wire.ask("WATCH", "k") == wire.ask("MULTI") == "OK"
        assert [wire.ask("SETRANGE", i, 100_000, "x") for i in range(400)] == ["QUEUED"] * 400
        assert other.ask("PING") == "PONG"
        node.pause()
        other.send(command("SET", "k", VALUE))
        wire.send(command("EXEC"))
        node.resume()
        assert not isinstance(wire.reply(), list) and wire.ask("DBSIZE") == 1


def test_a_stream_read_that_waits_is_answered_after_a_half_close(scene):
    node = scene.node(**TIGHT)
    with node.wire() as wire:
        entries = [[wire.ask("XADD", "events", "*", "f", VALUE), [b"f", VALUE]] for _ in range(400)]
        with waiting(node, wire, "XREAD", "STREAMS", "events", 0):
            wire.socket.shutdown(socket.SHUT_WR)
            node.info()  # The only I/O thread has now seen the end of the input.
        assert wire.reply() == [[b"events", entries]]


@pytest.mark.slow
def test_reads_of_a_source_wait_their_turn(scene):
    rows = RowService(scene, row=VALUE.decode())
    node, = Containers(scene, "wal", 128, eviction__policy="lru", **rows.section()).fill()
    for _ in ("misses", "hits"):
        replies = at_once(node, lambda i: [("SET", i, i), ("MGET", *["t:row"] * 200), ("GET", f"t:{i}"), ("INCR", i)])
        assert replies == [["OK", [VALUE] * 200, None, i + 1] for i in range(40)]


@pytest.mark.slow
def test_uploads_wait_for_a_storage_tier_that_is_behind(scene):
    node = full_node(scene, 128, **on_disk(scene.directory / "tier", storage__max_memory=None,
                                           storage__max_stored="2GiB"))

    def upload(i):
        with node.wire() as wire:
            return [wire.ask("SET", f"{i}:{k}", value_of(k, 2 * MIB)) for k in range(3)]

    with concurrent.futures.ThreadPoolExecutor(40) as threads:
        assert list(threads.map(upload, range(40))) == [["OK"] * 3] * 40


@pytest.mark.slow
def test_cached_scripts_leave_memory_for_a_large_value_and_for_their_flush(scene):
    with full_node(scene, 128).wire() as wire:
        assert [wire.ask("EVAL", f"return {i} --" + "x" * 40_000, 0) for i in range(500)] == list(range(500))
        assert wire.ask("SET", "large", value_of(0, 2 * MIB)) == wire.ask("SCRIPT", "FLUSH") == "OK"


def test_a_blocking_pop_that_waits_ends_with_its_client(scene):
    node = scene.node(**TIGHT)
    with node.wire() as wire, node.wire() as other:
        assert other.ask("RPUSH", "jobs", *[VALUE] * 400) == 400
        with waiting(node, wire, "BLMPOP", 0, 1, "jobs", "LEFT", "COUNT", 400):
            wire.close()
            until(lambda: b"cmd=blmpop" not in other.ask("CLIENT", "LIST"), "the client to be closed", 5)
        assert other.ask("LLEN", "jobs") == 400


def test_a_paused_write_gives_up_its_place_in_the_queue(scene):
    node = scene.node(**TIGHT)
    with node.wire() as wire, node.wire(limit_s=20) as other:
        assert other.ask("RPUSH", "jobs", *[VALUE] * 400) == 400
        with waiting(node, wire, "LPOP", "jobs", 400):
            assert other.ask("CLIENT", "PAUSE", 600_000, "WRITE") == "OK"
        assert other.ask("MGET", *["k"] * 300) == [VALUE] * 300 and other.ask("CLIENT", "UNPAUSE") == "OK"
        assert wire.reply() == [VALUE] * 400


def test_a_read_does_not_wait_for_paused_writes(scene):
    node = scene.node(**TIGHT)
    with contextlib.ExitStack() as stack, node.wire() as wire:
        assert wire.ask("SET", "k", VALUE) == wire.ask("CLIENT", "PAUSE", 600_000, "WRITE") == "OK"
        writers = [stack.enter_context(node.wire()) for _ in range(5)]
        for n, writer in enumerate(writers, 1):
            writer.send(command("SET", n, b"x" * 2 * MIB))
            until(lambda n=n: node.info()["blocked_clients"] == n, "the write to be paused")
        assert wire.ask("MGET", *["k"] * 400) == [VALUE] * 400 and wire.ask("CLIENT", "UNPAUSE") == "OK"
        assert [writer.reply() for writer in writers] == ["OK"] * 5


def test_a_reply_that_never_fits_neither_stalls_the_node_nor_evicts_a_smaller_client(scene):
    node = full_node(scene, 96, server__threads=1)
    with node.wire() as small:
        assert small.ask("SET", "k", VALUE) == "OK"
        small.send(command("MULTI") + command("SET", "z", VALUE) * 250)
        assert [small.reply() for _ in range(251)][-1] == "QUEUED"
        for n in range(600, 1700, 100):
            with contextlib.suppress(Closed, ConnectionError), node.wire(limit_s=20) as wire:
                wire.ask("MGET", *["k"] * n)
        assert small.ask("EXEC") == ["OK"] * 250


@pytest.mark.slow
def test_a_write_that_never_fits_runs_nothing_else_twice(scene):
    """The keys belong to three nodes. The reply of the second group is lost after its part has been executed."""
    nodes = Containers(scene, "cache", 256, eviction__policy="lru")
    nodes.fill()
    owners, tags = nodes.cluster.status(0)["leaders"], {}
    with nodes.nodes[0].wire() as wire:
        for tag in (f"{{{i}}}" for i in range(200)):
            tags[owners[wire.ask("CLUSTER", "KEYSLOT", tag) * len(owners) // 16384]] = tag
        here, first, second = (tags[nodes.cluster.name(i)] for i in range(3))
        too_large = command("SETRANGE", first, 100 * MIB, "x")
        wire.send(too_large + command("GET", here))
        assert wire.reply().startswith("OOM") and wire.reply() is None

        assert wire.ask("SET", second + "k", VALUE) == "OK"
        wire.send(command("MULTI") + too_large + command("INCR", second) + command("MGET", *[second + "k"] * 2000) +
                  command("EXEC"))
        replies = [wire.reply() for _ in range(5)][-1]
        assert wire.ask("GET", second) == b"1" and replies[0].startswith("OOM") and "was executed" in replies[1]


@pytest.mark.timing
def test_a_pipeline_of_reads_that_never_fit_is_not_repeated(scene):
    """A read is repeated only if it ran for less than half a second, which a busy machine does not ensure."""
    nodes = Containers(scene, "cache", 256, eviction__policy="lru").fill()
    with nodes[0].wire() as wire:
        for _ in range(20):
            wire.ask("RPUSH", "list", *[VALUE] * 100)
        assert wire.ask("LLEN", "list") == 2000
    other, _, owner = sorted(nodes, key=lambda node: node.info()["keyspace_hits"])
    with other.wire() as wire:
        wire.send(command("LRANGE", "list", 0, -1) * 10 + command("SET", "a", 1))
        assert all("reply" in wire.reply() for _ in range(10)) and wire.reply() == "OK"
        n_runs = owner.info()["keyspace_hits"]
        assert 10 < n_runs < 30
        assert "reply" in wire.ask("LRANGE", "list", 0, -1)
        assert owner.info()["keyspace_hits"] > n_runs + 1, "the next pipeline is retried again"
