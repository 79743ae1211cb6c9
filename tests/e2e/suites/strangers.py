"""strangers.py - connections without the password, or without a whole request, cost little and keep nobody out."""
import contextlib
import socket
import time

from kit.runner import long
from kit.until import until
from kit.wire import Closed, command


def crowd(scene, port, n, sent):
    """n connections that have sent these bytes, as far as the node took them."""
    socks = []
    for _ in range(n):
        socks.append(socket.create_connection(("127.0.0.1", port), 20))
        scene.cleanups.append(socks[-1].close)
        with contextlib.suppress(ConnectionError):
            socks[-1].sendall(sent)
    return socks


def test_refusals_come_to_an_end(scene):
    node = scene.node(server__requirepass="secret")
    for sent in (b"a\r\n", b"MULTI\r\n", b"RESET\r\n", b"HELLO 3\r\n"):
        with node.wire() as wire:
            wire.send(sent * 300)
            n_replies = 0
            with contextlib.suppress(Closed):
                while n_replies < 300 and wire.reply():
                    n_replies += 1
            assert n_replies == 256, (sent, n_replies)
    with node.wire() as wire, contextlib.suppress(ConnectionError):
        wire.send(b"\r\n" * 2_000_000)
        assert wire.is_closed()
    with node.wire() as wire:
        wire.send(command("AUTH", "secret") + b"PING\r\n" * 300)
        assert [wire.reply() for _ in range(301)] == ["OK"] + ["PONG"] * 300


def test_unfinished_commands_share_one_limit(scene):
    node = scene.node(server__requirepass="secret")
    half = command(*["x" * 16000] * 10)[:-100]
    with node.wire() as wire:
        crowd(scene, node.port, 200, half)
        assert wire.ask("AUTH", "secret") == "OK", "a connection that holds nothing stays"
        until(lambda: wire.ask("CLIENT", "LIST").count(b"\n") <= 1 + (8 << 20) // len(half), "most to be closed")


def slowest_probe_s(scene, n_rounds):
    node = scene.node(server__max_clients=50)
    slowest_s = 0
    with node.wire() as client:
        assert client.ask("PING") == "PONG"
        for port, path in ((node.health_port, "/livez"), (node.metrics_port, "/metrics"), (node.port, "/livez")):
            for sent in (b"GET /li", b"") * n_rounds:
                socks = crowd(scene, port, 300, sent)
                began = time.monotonic()
                assert node.http(path, port)[0] == 200
                slowest_s = max(slowest_s, time.monotonic() - began)
                for sock in socks:
                    sock.close()
        assert client.ask("PING") == "PONG", "a client keeps its place"
    return slowest_s


def test_a_probe_gets_past_slow_connections(scene):
    slowest_probe_s(scene, 1)


@long
def test_a_probe_is_answered_within_100_ms(scene):
    slowest_s = slowest_probe_s(scene, 5)
    assert slowest_s < 0.1, slowest_s
