"""This module has the clients that the soak test adds to those of the randomized test.

Their key and channel names keep changing, so that any state that a node keeps for each name would grow.
"""
import contextlib
import itertools
import socket
import struct

from kit.console import API
from kit.wire import Closed, Refused, command
from randomized.client import REPLY_S, failed, is_transient
from randomized.configurations import CACHE
from randomized.greedy_clients import noise

N_KEYS = 30_000  # The working set is larger than the memory.
TCP_REPAIR = 19  # A socket in this mode sends no packet when it is closed.
INVALIDATE_ALL = [b"invalidate", None]  # A flush of any database causes this message.
PAGES = ("session", "overview", "doctor", "cluster", "advisor", "top", "keys?db=2", "plugins", "slowlog", "clients")


def expect_success(words, reply):
    for one in reply if isinstance(reply, list) else [reply]:
        assert not failed(one) or is_transient(one), f"unexpected error: {str(words)[:200]}: {one}"


def cache_commands(client, number):
    key, field, text = f"cache:{number}", client.rng.randrange(4), "v" * client.size(1, 200)
    strings = [("GET", key), ("SET", key, client.rng.randbytes(client.size(10, 12_000)))]
    kinds = [strings, strings, strings, [("HSET", key, field, text), ("HGETALL", key)],
             [("HSET", key, field, text), ("HPEXPIRE", key, 2000, "FIELDS", 1, field)],
             [("LPUSH", key, text), ("LTRIM", key, 0, 3)], [("SADD", key, field), ("SMEMBERS", key)],
             [("ZINCRBY", key, 1, field), ("ZRANGE", key, 0, -1)], [("XADD", key, "MAXLEN", 4, "*", "f", text)],
             [("JSON.SET", key, "$", f'{{"n":1,"s":"{text}"}}'), ("JSON.GET", key, "$..n")],
             [("PFADD", key, field)], [("EVAL", f"return redis.call('INCRBY', KEYS[1], {number % 100})", 1, key)]]
    return kinds[number % len(kinds)] + [("PEXPIRE", key, client.size(10, 2000))] * (client.rng.random() < 0.2)


def fill_cache(client, seconds):
    """Shortens the warm-up of a long run."""
    for first in range(0, min(50 * seconds, N_KEYS), 100):
        client.pipeline(CACHE, [words for i in range(100) for words in cache_commands(client, first + i)])


def cache_traffic(run, client):
    for step in itertools.count():
        numbers = [step // 5 + client.rng.randrange(N_KEYS) for _ in range(4 if step % 5 else 1)]
        commands = [words for number in numbers for words in cache_commands(client, number)]
        if step % 5:
            expect_success(commands, client.pipeline(CACHE, commands))
        else:
            expect_success("WATCH", client.ask(CACHE, "WATCH", f"cache:{numbers[0]}"))
            expect_success(commands, client.transaction(CACHE, commands))
        if step % 50 == 0:
            client.close()
        yield 0.02


def vanish(rng, wire):
    """Ends a connection with a FIN, with a reset or silently, perhaps in the middle of a request."""
    wire.send(command("SET", "unfinished", noise(20_000))[:rng.choice((0, 10_000))])
    if option := rng.choice((None, None, (socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0)),
                             (socket.IPPROTO_TCP, TCP_REPAIR, 1))):
        wire.socket.setsockopt(*option)


def listen(client, wire, key):
    """Waits for an event that another connection causes, or else vanishes while it waits."""
    write = ("SET", key, 1, "PX", 1000)
    *preparation, waiting, cause = client.rng.choice((
        [("SUBSCRIBE", key), None, ("PUBLISH", key, 1)], [("PSUBSCRIBE", f"{key}*"), None, ("PUBLISH", key, 1)],
        [("CLIENT", "TRACKING", "ON"), ("GET", key), None, write],
        [("CLIENT", "TRACKING", "ON", "BCAST", "PREFIX", key), None, write],
        [("BLPOP", key, 0), ("RPUSH", key, 1)], [("BZPOPMIN", key, 0), ("ZADD", key, 1, 1)],
        [("XREAD", "BLOCK", 0, "STREAMS", key, 0), ("XADD", key, "*", "f", 1)]))
    for words in ("HELLO", 3), ("SELECT", CACHE), *preparation:
        reply = wire.ask(*words)
        while reply == INVALIDATE_ALL:
            reply = wire.reply()
        if failed(reply):
            return reply
    if waiting:
        wire.send(command(*waiting))
    if client.rng.random() < 0.3:
        vanish(client.rng, wire)
        return client.ask(CACHE, *write)  # As in Redis, a key stays in the tracking table until it changes.
    if failed(reply := client.ask(CACHE, *cause)) or failed(reply := wire.reply()):
        return reply
    assert key in str(reply) or reply == INVALIDATE_ALL, f"unexpected event after {cause}: {reply}"
    return client.ask(CACHE, "DEL", key)


@contextlib.contextmanager
def surviving(client):
    """Counts a lost connection or a timeout as an error, which only a fault may cause."""
    try:
        yield
    except (Closed, OSError) as error:
        client.count(None, Refused(f"UNCERTAIN {error!r}"))


def listeners(run, client):
    for step in itertools.count():
        with surviving(client), client.any_node().wire(limit_s=REPLY_S / 3) as wire:
            expect_success("a listener", reply := listen(client, wire, f"event:{step}"))
            client.count(["listener"], reply)
        yield 0.04


def observers(run, client):
    for page in itertools.cycle(PAGES):
        node = client.any_node()
        for path, port in ("/metrics", node.metrics_port), ("/readyz", None), (API + page, None):
            with surviving(client):
                status, body = node.http(path, port)
                assert status in (200, 503), f"unexpected response: {path} at {node.name}: {status} {body[:200]}"
                client.count(["http"], body if status == 200 else Refused(f"TRYAGAIN {path}: {body}"))
        yield 0.3
