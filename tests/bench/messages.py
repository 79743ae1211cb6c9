"""Publish and subscribe: the server's own CPU clock per delivered message, beside Redis and Valkey.

A publisher sends so many messages of 64 bytes at once; when they are answered and every subscriber
has read them, the next.  Rounds are interleaved and rotated.  --scale 0.1 is a short run.
"""
import socket

from data_types import names_of, resp, scaled
from load import say
from measure import best_peer, ratios, rounds_of
from report import median, table, verdict
from servers import Server

TARGET = 1
MESSAGE = b"*3\r\n$7\r\nmessage\r\n$4\r\nnews\r\n$64\r\n" + b"x" * 64 + b"\r\n"
CASES = [  # subscribers, patterns that match nothing, pipeline, messages in a round
    (1, 0, 1, 5000), (1, 0, 16, 50000), (100, 0, 1, 500), (100, 0, 16, 3200),
    (10000, 0, 1, 5), (10000, 0, 16, 64), (1, 100000, 16, 48)]


def read(connection, n_bytes):
    while n_bytes > 0:
        got = connection.recv(min(n_bytes, 1 << 20))
        if not got:
            raise SystemExit("bench: a subscriber was closed")
        n_bytes -= len(got)


def connect(server, text=None):
    connection = socket.create_connection(("127.0.0.1", server.port), 120)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    if text:
        connection.sendall(resp(text) + resp("PING"))
        said = b""
        while not said.endswith(b"pong\r\n$0\r\n\r\n"):
            said = said[-16:] + connection.recv(1 << 20)
    return connection


def one_round(server, n_subscribers, n_patterns, depth, n_messages):
    """The connections are one server's at a time: a process may have only so many."""
    subscribers = [connect(server, "SUBSCRIBE news") for _ in range(n_subscribers)]
    others = [connect(server, "PSUBSCRIBE " + " ".join(f"user:{i}:*" for i in range(n_patterns)))] if n_patterns else []
    publisher, batch = connect(server), resp("PUBLISH news " + "x" * 64) * depth
    n_batches, before = max(1, n_messages // depth), server.cpu_seconds()
    for _ in range(n_batches):
        publisher.sendall(batch)
        read(publisher, depth * len(b":%d\r\n" % n_subscribers))
        for subscriber in subscribers:
            read(subscriber, depth * len(MESSAGE))
    cpu = (server.cpu_seconds() - before) * 1e6 / (n_batches * depth * n_subscribers)
    for connection in subscribers + others:
        connection.close()
    counts = None
    while counts != b"*2\r\n$4\r\nnews\r\n:0\r\n":
        publisher.sendall(resp("PUBSUB NUMSUB news"))
        counts = publisher.recv(100)
    publisher.close()
    return {"cpu": cpu}


def messages(bench):
    o, names, rows = bench.options, names_of(bench), []
    running = [Server(bench, name, o.threads, connections=12000) for name in names]
    for n_subscribers, n_patterns, depth, n in CASES:
        case = f"{n_subscribers} subscribers, " + f"{n_patterns} patterns, " * (n_patterns > 0) + f"pipeline {depth}"
        say(f"messages: {case}")
        shape = n_subscribers, n_patterns, depth, scaled(bench, n, 2)
        got = rounds_of(running, o.rounds, lambda server, _, shape=shape: one_round(server, *shape))
        peer = best_peer({name: got[name] for name in names if name != "redis"}, "cpu")
        each = ratios(got, "loomcache", peer, "cpu") if peer else None
        rows.append([case] + [f"{median([r['cpu'] for r in got[name]]):.2f}" for name in names]
                    + ([f"{median(each):.2f}", f"{min(each):.2f}-{max(each):.2f}"] if peer else ["", ""])
                    + verdict(each and median(each), TARGET))
    for server in running:
        server.kill()
    return (f"CPU microseconds per delivered message; {o.threads} threads of loomcache, {o.rounds} rounds:\n\n"
            + table(["case", *names, "x valkey", "rounds", "target", "met"], rows)), names
