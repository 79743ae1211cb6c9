"""This suite tests the eight shutdown phases: their order, log lines and time limits, and outstanding replies."""
import contextlib
import os
import signal
import threading
import time

import pytest

from kit import where
from kit.durable import Durable
from kit.preload import preloaded
from kit.shutdown_log import check_phases, said
from kit.until import until
from kit.wire import Closed, command

pytestmark = pytest.mark.races


def owe(wire, bytes_=16 << 20):
    """Requests a large reply and leaves it unread."""
    assert wire.ask("SET", "big", b"x" * bytes_) == "OK"
    wire.send(command("GET", "big"))
    assert wire.line() == b"$%d" % bytes_


def test_eight_lines(scene, is_timed):
    for how in (signal.SIGTERM, signal.SIGINT):
        node = scene.node(shutdown__drain="10min")
        with node.wire() as wire:
            assert wire.ask("PING") == "PONG"
            node.process.send_signal(how)
            assert node.ended() == 0, node.log()
        lines = check_phases(node)
        assert lines[1][1] == "clients connected: 1" and lines[2][1] == "all replies were sent", lines
        assert lines[5][1] == "clients left: 0", lines
        if where.has_wal():
            assert all(lines[n][1] == "this node is the only voter" for n in (3, 6, 7)), lines
            assert lines[4][1] == "skipped, persistence is off", lines
        if is_timed:  # The shortest time limit is 2 s.
            assert all(ms < 1500 for ms, _ in lines.values()), f"nothing was owed, so nothing waits: {lines}"


def test_a_signal_during_startup(scene):
    os.mkfifo(path := scene.directory / "pipe.ini")
    for how in (signal.SIGTERM, signal.SIGINT):
        node = scene.bare(path)
        with open(path, "w"):  # This returns once the node has begun to read its configuration.
            node.process.send_signal(how)
            assert node.ended() == 0 and "during startup" in node.log(), node.log()


def test_command(scene):
    for words in ((), ("NOSAVE",), ("NOW",), ("NOSAVE", "FORCE")):
        node = scene.node()
        with node.wire() as wire:
            wire.send(command("SHUTDOWN", *words))
            assert wire.is_closed()
        assert node.ended() == 0
        check_phases(node)
    node = scene.node()
    with node.wire() as wire:
        assert "persistence is off" in wire.ask("SHUTDOWN", "SAVE")
        assert "in memory only" in node.log() or not where.has_wal(), node.log()
        assert wire.ask("SHUTDOWN", "ABORT") == "ERR No shutdown in progress."
        assert wire.ask("PING") == "PONG"


def test_drain_is_bounded(scene, is_timed):
    """A client that does not read is disconnected shortly after shutdown.drain."""
    node = scene.node(shutdown__drain="300ms")
    with node.wire(receive_bytes=4096) as wire:
        owe(wire)
        began = time.monotonic()
        node.process.send_signal(signal.SIGTERM)
        assert node.ended() == 0, node.log()
        assert not is_timed or time.monotonic() - began < 10
        lines = check_phases(node)
    assert 290 <= lines[2][0] and lines[2][1] == "clients still waiting: 1", lines
    assert lines[5][1] == "clients forcibly disconnected: 1", lines
    assert not is_timed or max(lines[2][0], lines[5][0]) < 3000, lines


def test_drain_ends_when_replies_are_out(scene):
    """A large reply is delivered completely, and the node exits as soon as it has been read."""
    node = scene.node(shutdown__drain="1min")
    with node.wire(receive_bytes=8192) as wire:
        value = os.urandom(8 << 20)
        assert wire.ask("SET", "big", value) == "OK"
        wire.send(command("GET", "big") + command("ECHO", "last"))
        assert wire.line() == b"$%d" % len(value)
        node.process.send_signal(signal.SIGTERM)
        node.wait_log("shutdown 1/")
        assert wire.file.read(len(value) + 2) == value + b"\r\n" and wire.reply() == b"last"
        assert wire.is_closed()
    assert node.ended() == 0
    assert check_phases(node)[2][1] == "all replies were sent"


def test_nothing_answered_is_lost(scene):
    """Clients that send requests continuously receive only complete replies, and then a clean close."""
    node = scene.node(shutdown__drain="2s")
    broken, counts = [], [0] * 8

    def ask(i):
        with node.wire() as wire:
            try:
                while True:
                    value = b"%d" % counts[i] * 100
                    assert wire.ask("SET", f"k{counts[i] % 10}", value) == "OK"
                    counts[i] += 1
            except (Closed, BrokenPipeError, ConnectionResetError):
                pass
            except AssertionError as error:
                broken.append(str(error))

    threads = [threading.Thread(target=ask, args=(i,), daemon=True) for i in range(8)]
    for thread in threads:
        thread.start()
    until(lambda: broken or min(counts) > 10, "some writes of every client")
    node.process.send_signal(signal.SIGTERM)
    assert node.ended() == 0, node.log()
    for thread in threads:
        thread.join(20)
    assert not broken and not any(thread.is_alive() for thread in threads), (broken, counts)
    check_phases(node)


def ask_through_a_stop(node):
    """Returns how many of 64 clients had a request go unanswered."""
    wires, rounds, in_vain = [node.wire() for _ in range(64)], 0, 0
    while wires:
        rounds += 1
        for i, wire in enumerate(wires):
            if rounds == 20 and i == 32:
                node.process.send_signal(signal.SIGTERM)
            wire.send(command("INCR", "n"))
        for wire in wires:
            try:
                assert isinstance(wire.reply(), int)
            except Closed:
                in_vain += 1
        over = [wire for wire in wires if wire.is_over()]
        wires = [wire for wire in wires if wire not in over]
        for wire in over:
            wire.close()
    assert rounds >= 20, node.log()
    return in_vain


@pytest.mark.pause_points
def test_nobody_asks_in_vain(scene, pauses):
    """A client that checks for a closed connection before each request gets every reply during the grace period.

    This includes requests that are in flight when the signal arrives.
    """
    node = scene.node(shutdown__drain="1min", env=pauses.env)
    with pauses.at("pause-drain-during-grace"):
        assert ask_through_a_stop(node) == 0
        pauses.wait("pause-drain-during-grace")
    assert node.ended() == 0, node.log()
    assert check_phases(node)[2][1] == "all replies were sent"


def test_second_signal_at_once(scene):
    for first, second in ((signal.SIGTERM, signal.SIGINT), (signal.SIGINT, signal.SIGTERM), (signal.SIGTERM,) * 2):
        node = scene.node(shutdown__drain="10min")
        with node.wire(receive_bytes=4096) as wire:
            owe(wire)
            node.process.send_signal(first)
            node.wait_log("shutdown 1/")
            node.process.send_signal(second)
            assert node.ended() == 130
        assert [line[0] for line in said(node)] == [1] and "exiting immediately" in node.log(), node.log()


def test_signal_after_the_command(scene):
    node = scene.node(shutdown__drain="10min")
    with node.wire(receive_bytes=4096) as wire, node.wire() as other:
        owe(wire)
        other.send(command("SHUTDOWN"))
        node.wait_log("shutdown 1/")
        node.process.send_signal(signal.SIGTERM)
        assert node.ended() == 130


def test_new_clients_are_refused(scene):
    node = scene.node(shutdown__drain="1min")
    with node.wire(receive_bytes=4096) as wire:
        owe(wire)
        node.process.send_signal(signal.SIGTERM)
        node.wait_log("shutdown 1/")
        until(lambda: not node.listens(), "the client port to be closed")
        assert node.http("/readyz")[0] == 503 and node.http("/livez")[0] == 200
        status, body = node.http("/health")
        assert status == 503 and '"status":"stopping"' in body and "shutting down" in body
        assert node.metrics()["loomcache_connections"] == 1
    assert node.ended() == 0
    check_phases(node)


@pytest.mark.pause_points
def test_no_client_connects_after_the_last_accept(scene, pauses):
    """Such a client would send a command and get a reset, so it could not know whether the command was executed."""
    node = scene.node(server__bind="127.0.0.1", env=pauses.env)
    with pauses.at("pause-before-closing-listener"):
        node.process.send_signal(signal.SIGTERM)
        pauses.wait("pause-before-closing-listener")
        assert not node.listens()
    assert node.ended() == 0


def test_a_long_backlog_is_served(scene):
    """The node accepts fewer connections at a time than the kernel queues."""
    node = scene.node(server__bind="127.0.0.1", server__backlog=1024, shutdown__drain="1min")
    with contextlib.ExitStack() as stack:
        node.pause()
        wires = [stack.enter_context(node.wire()) for _ in range(900)]
        for wire in wires:
            wire.send(command("PING"))
        node.process.send_signal(signal.SIGTERM)
        node.resume()
        assert {wire.reply() for wire in wires} == {"PONG"}
    assert node.ended() == 0


@contextlib.contextmanager
def on_one_processor(node):
    """Lets this thread share a processor with the node, so that a reply preempts the node before its next call."""
    allowed = os.sched_getaffinity(0)
    for thread in (0, *map(int, os.listdir(f"/proc/{node.process.pid}/task"))):
        with contextlib.suppress(ProcessLookupError):
            os.sched_setaffinity(thread, {min(allowed)})
    try:
        yield
    finally:
        os.sched_setaffinity(0, allowed)


@pytest.mark.needs_wal
def test_a_slow_write_ends_its_connection_with_the_reply(scene):
    """A write that outlasts the time for one more request is answered together with the end of the stream."""
    switch = scene.directory / "hang"
    node = Durable(scene, shutdown__drain="30s", server__threads=1,
                   env=preloaded(sync_hangs=switch)).start()
    with node.wire() as idle, node.wire() as writer:
        assert idle.ask("PING") == writer.ask("PING") == "PONG"
        switch.touch()
        writer.send(command("INCR", "n"))
        node.process.send_signal(signal.SIGTERM)
        assert idle.is_closed()
        with on_one_processor(node):
            switch.unlink()
            assert writer.reply() == 1 and writer.is_over()
    assert node.ended() == 0, node.log()


@pytest.mark.pause_points
def test_a_busy_thread_answers_the_commands_that_waited(scene, pauses):
    """A command is answered even if a script occupies the thread for longer than the grace period."""
    node = scene.node(shutdown__drain="30s", server__threads=1, env=pauses.env)
    with node.wire() as slow, node.wire() as other:
        assert slow.ask("PING") == other.ask("PING") == "PONG"
        with pauses.at("pause-script-after-log"), pauses.at("pause-drain-after-grace"):
            slow.send(command("EVAL", "redis.log(redis.LOG_DEBUG, '') return 1", 0))
            pauses.wait("pause-script-after-log")
            node.process.send_signal(signal.SIGTERM)
            pauses.wait("pause-drain-after-grace")
            other.send(command("PING"))
        assert slow.reply() == 1 and other.reply() == "PONG"
    assert node.ended() == 0, node.log()
