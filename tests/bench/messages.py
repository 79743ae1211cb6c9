"""The measurement "messages": server CPU time per delivered pub/sub message, compared with Redis and Valkey.

One publisher sends a batch of 64-byte messages. It sends the next batch when every subscriber has read the
previous one. Use --scale 0.1 for a short run.
"""
import socket

from data_types import names_of, resp, scaled
from load import progress
from measure import best_peer, ratios, rounds_of
from report import at_most, median, table
from servers import Server

TARGET = 1
MESSAGE = b"*3\r\n$7\r\nmessage\r\n$4\r\nnews\r\n$64\r\n" + b"x" * 64 + b"\r\n"
CASES = [  # Each case is (subscribers, non-matching patterns, pipeline depth, messages per round).
    (1, 0, 1, 5000), (1, 0, 16, 50000), (100, 0, 1, 500), (100, 0, 16, 3200),
    (10000, 0, 1, 5), (10000, 0, 16, 64), (1, 100000, 16, 48)]


def read(connection, n_bytes):
    while n_bytes > 0:
        got = connection.recv(min(n_bytes, 1 << 20))
        if not got:
            raise SystemExit("bench: the server closed a subscriber's connection")
        n_bytes -= len(got)


def connect(server, text=None):
    connection = socket.create_connection(("127.0.0.1", server.port), 120)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    if text:
        connection.sendall(resp(text) + resp("PING"))
        reply = b""
        while not reply.endswith(b"pong\r\n$0\r\n\r\n"):
            reply = reply[-16:] + connection.recv(1 << 20)
    return connection


def one_round(server, n_subscribers, n_patterns, depth, n_messages):
    """Runs one round. It opens and closes its own connections, to stay within the limit of open files."""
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
        progress(f"messages: {case}")
        shape = n_subscribers, n_patterns, depth, scaled(bench, n, 2)
        got = rounds_of(running, o.rounds, lambda server, _, shape=shape: one_round(server, *shape))
        peer = best_peer({name: got[name] for name in names if name != "redis"}, "cpu")
        each = ratios(got, "loomcache", peer, "cpu") if peer else None
        rows.append([case] + [f"{median([r['cpu'] for r in got[name]]):.2f}" for name in names]
                    + ([f"{median(each):.2f}", f"{min(each):.2f}-{max(each):.2f}"] if peer else ["", ""])
                    + at_most(each and median(each), TARGET))
    for server in running:
        server.kill()
    return (f"CPU microseconds per delivered message; {o.threads} LoomCache threads, {o.rounds} rounds:\n\n"
            + table(["case", *names, "ratio to Valkey", "range over rounds", "target", "met"], rows))
