"""This module has clients that try to make a node hold as much memory as possible."""
import contextlib
import random

from kit.wire import Closed, command

MIB = 1 << 20
NOISE = random.Random(0).randbytes(MIB)


def noise(n_bytes):
    return NOISE * (n_bytes // MIB) + NOISE[:n_bytes % MIB]


def send_only(wire, data, limit_s=20):
    """Sends data and never reads. The server may disconnect the client or stop reading at any time."""
    wire.socket.settimeout(limit_s)
    with contextlib.suppress(OSError):
        wire.send(data)
    return wire


def fill(wire, prefix, value_bytes, total_bytes):
    value, n = random.randbytes(value_bytes), max(1, MIB // value_bytes)
    for first in range(0, total_bytes // value_bytes, n):
        wire.send(b"".join(command("SET", f"{prefix}{first + i}", value) for i in range(n)))
        assert [wire.reply() for _ in range(n)] == ["OK"] * n


def press(connect):
    """Fills a node that has 256 MiB, and then holds every kind of client memory. connect() returns a Wire."""
    with contextlib.ExitStack() as stack:
        def hog(data):
            return send_only(stack.enter_context(connect()), data, limit_s=0.5)

        with connect() as wire:
            fill(wire, "small", 10_000, 120 * MIB)
            for _ in range(20):
                wire.ask("RPUSH", "list", *[b"e" * 1000] * 1000)
            wire.ask("SET", "copied", b"c" * 10_000)
            wire.ask("SET", "blob", b"b" * MIB)
        for _ in range(8):
            hog(command("GET", "copied") * 30_000)
            hog(command("LRANGE", "list", 0, -1) * 50)
            hog(command("MGET", *["copied"] * 40_000))
            hog(command("SET", "first", 1) + command("MGET", *["copied"] * 40_000))
            hog(command("GET", "blob") * 500)
            hog(command("GETEX", "copied", "PERSIST") * 10_000)
            hog(command("SUBSCRIBE", "channel"))
        for _ in range(6):
            hog(command("SET", "incomplete", b"i" * (40 * MIB))[:-10])
            hog(command("MULTI") + command("SET", "queued", b"q" * 10_000) * 4000)
        with contextlib.suppress(Closed, OSError), connect() as wire:
            for _ in range(100):
                wire.send(command("PUBLISH", "channel", b"m" * 3000) * 100)
                [wire.reply() for _ in range(100)]
        with connect() as wire:
            fill(wire, "large", 100_000, 100 * MIB)
            assert wire.ask("SET", "last", "alive") == "OK" and wire.ask("GET", "last") == b"alive"
