"""This suite tests unauthenticated connections and connections that never complete a request.

They must use few resources and must not lock out other clients.
"""
import contextlib
import multiprocessing
import re
import resource
import socket
import ssl
import struct
import time

import pytest

from kit import where
from kit.cluster import Cluster
from kit.pki import Authority
from kit.tls_client import client_hello
from kit.until import until
from kit.wire import Closed, Wire, command


def crowd(scene, port, n, sent):
    """Opens n connections, and sends as much of these bytes on each as the node accepts."""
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


@pytest.mark.timing
def test_a_probe_is_answered_within_100_ms(scene):
    slowest_s = slowest_probe_s(scene, 5)
    assert slowest_s < 0.1, slowest_s


PASSWORD = "correct-horse-battery"
TLS_HELLO = client_hello(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))
MISDEEDS = (  # Each attack has initial bytes and bytes to send in every round. No attacker ever reads.
    (b"", b""),
    (b"*2\r\n$4\r\nAUTH\r\n$16000\r\n", b"x"),
    (b"*2147483647\r\n$536870912\r\n", b"x" * 1000),
    (b"\xff\xff\xff\x7f", b"\xff" * 1000),
    (command(*["x" * 16000] * 3)[:-100], b""),
    (b"", command("AUTH", "guess")),
    (b"", b"HELLO 3\r\n" * 20),
    (b"GET /health HTTP/1.1\r\n", b"X-Slow: 1\r\n"),
    (b"GET /metrics HTTP/1.1\r\n\r\n", b""),
    (TLS_HELLO[:100], b"\0"),
    (TLS_HELLO, b""),
    (b"\x00\x08\x00\x00", b"\0"),  # This starts a cluster bus frame.
)


class Mob:
    """A Mob keeps many connections to each port from many addresses, and reopens each one that the node closes."""

    def __init__(self, scene, counts):
        self.ports = [port for port, n in counts.items() for _ in range(n)]
        self.socks, self.n_opened = [None] * len(self.ports), 0
        scene.cleanups.append(self.close)

    def close(self):
        for sock in filter(None, self.socks):
            sock.close()

    def round(self):
        for i, port in enumerate(self.ports):
            first, always = MISDEEDS[i % len(MISDEEDS)]
            try:
                if self.socks[i] is None:
                    self.socks[i] = socket.socket()
                    self.socks[i].setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1024)
                    self.socks[i].setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                    self.socks[i].settimeout(.2)  # If the backlog is full, the next round retries.
                    self.socks[i].bind((f"127.0.2.{1 + i % 200}", 0))
                    self.socks[i].connect(("127.0.0.1", port))
                    self.socks[i].setblocking(False)
                    self.n_opened += 1
                    always = first + always
                self.socks[i].send(always)
            except BlockingIOError:
                pass
            except OSError:
                self.socks[i].close()
                self.socks[i] = None


def keep_asking(port, began, over, results):
    """Measures a legitimate client's latency. It runs in its own process, so that the attackers' work is excluded."""
    took_s = {False: [], True: []}
    with Wire(port) as wire:
        assert wire.ask("AUTH", PASSWORD) == "OK" and wire.ask("SET", "k", "v") == "OK"
        while not over.wait(.002):
            start_s = time.monotonic()
            assert wire.ask("GET", "k") == b"v"
            took_s[began.is_set()].append(time.monotonic() - start_s)
            if len(took_s[False]) == 100 and not took_s[True]:
                results.send(None)
    results.send([sorted(took_s[False]), sorted(took_s[True])])


def peak_bytes(node):
    with open(f"/proc/{node.process.pid}/status", encoding="ascii") as file:
        return int(re.search(r"VmHWM:\s*(\d+)", file.read())[1]) << 10


def besiege(scene, n, n_rounds):
    """Attacks the client port with n unauthenticated connections, and each other port with n / 10.

    Returns the latencies of a legitimate client.
    """
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if hard < 1.3 * n + 1000:
        pytest.skip(f"the limit on open files is {hard}")
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    scene.cleanups.append(lambda: resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard)))
    tls = Authority(scene).issue().options()
    # With optional TLS, every kind of attack gets past the first bytes.
    tls.update(dict.fromkeys(("tls__clients", "tls__peers", "tls__http"), "optional"))
    node = Cluster(scene, 1, **tls, cluster__expect=1, cluster__replicas=1, cluster__secret=PASSWORD,
                   server__requirepass=PASSWORD, server__max_clients=n, server__backlog=4096,
                   audit__dir=scene.directory / "audit").start_all().nodes[0]
    others = (node.port + 10000, node.health_port, node.metrics_port)
    mob = Mob(scene, {node.port: n, **dict.fromkeys(others, max(n // 10, 3 * len(MISDEEDS)))})
    began, over, (results, theirs) = multiprocessing.Event(), multiprocessing.Event(), multiprocessing.Pipe()
    known = multiprocessing.Process(target=keep_asking, args=(node.port, began, over, theirs))
    known.start()
    scene.cleanups.append(known.kill)
    theirs.close()
    results.recv()
    before, most = peak_bytes(node), 0
    began.set()
    for _ in range(n_rounds):
        mob.round()
        with node.wire() as newcomer:
            assert newcomer.ask("AUTH", PASSWORD) == "OK" and newcomer.ask("SET", "new", 1) == "OK"
            most = max(most, int(re.search(rb"connected_clients:(\d+)", newcomer.ask("INFO", "clients"))[1]))
        assert node.http("/readyz")[0] == 200 and node.metrics()
    over.set()
    calm_s, besieged_s = results.recv()
    grown = peak_bytes(node) - before
    mob.close()
    print(f"     {len(mob.ports)} strangers, {mob.n_opened} connections, {most} at once at the clients' port; memory "
          f"+{grown >> 20} MiB; GET in ms (median, 99 %, most): "
          + " -> ".join(" ".join(f"{all_[int(q * (len(all_) - 1))] * 1000:.2f}" for q in (.5, .99, 1))
                        for all_ in (calm_s, besieged_s)))
    # Most of the growth is from 1024 + 256 TLS sessions, regardless of n.
    assert where.sanitized() or grown < min(16 + n // 8, 128) << 20, grown
    assert n // 4 < most <= n + 16, most
    return besieged_s


def test_a_mob_keeps_no_client_out(scene):
    besiege(scene, 300, 4)


@pytest.mark.timing
def test_ten_thousand_keep_no_client_waiting(scene):
    took_s = besiege(scene, 10_000, 12)
    assert took_s[len(took_s) // 2] < .05 and took_s[len(took_s) * 99 // 100] < 1, "also on a busy machine"
