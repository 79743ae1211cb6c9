"""This suite tests MIGRATE to Valkey and to another node, from in-memory nodes, persistent nodes and followers."""
import socket

import pytest

from kit import valkey
from kit.durable import ask_all
from kit.modes import in_memory, on, replicated, with_a_wal
from kit.wire import Wire, command

FILLED = [("SET", "string", "x" * 100000, "EX", 1000), ("HSET", "hash", "f", "v"), ("RPUSH", "list", *range(500)),
          ("SADD", "set", 1), ("ZADD", "zset", 1.5, "m"), ("XADD", "stream", "1-1", "f", "v")]
READS = [("GET", "string"), ("HGETALL", "hash"), ("LRANGE", "list", 0, -1), ("SMEMBERS", "set"),
         ("ZRANGE", "zset", 0, -1, "WITHSCORES"), ("XRANGE", "stream", "-", "+")]
KEYS = [words[1] for words in FILLED]


@pytest.mark.slow
@on(in_memory, with_a_wal, replicated)
def test_to_valkey(scene, start):
    node, port = start(), valkey.start(scene)
    with node.wire(limit_s=60) as here, Wire(port) as there:
        def migrate(key, *options):
            return here.ask("MIGRATE", "127.0.0.1", port, key, 3, 30000, *options)

        ask_all(here, [("SELECT", 1), *FILLED])
        there.ask("SELECT", 3)
        before = ask_all(here, READS)
        assert migrate("absent") == "NOKEY" and migrate("hash", "COPY") == "OK"
        assert migrate("", "KEYS", *KEYS, "absent").startswith("ERR Target instance replied with error: BUSYKEY")
        assert here.ask("KEYS", "*") == [b"hash"]
        here.send(command("MIGRATE", "localhost", port, "hash", 3, 30000, "REPLACE") + command("DEL", "hash"))
        assert [here.reply(), here.reply()] == ["OK", 0]
        assert ask_all(there, READS) == before and 0 < there.ask("TTL", "string") <= 1000
        assert there.ask("TTL", "list") == -1


def test_with_passwords(scene):
    node, target = scene.node(), scene.node(server__requirepass="theirs")
    with node.wire() as here:
        ask_all(here, [("SET", "a", 1), ("SET", "b", 2), ("CONFIG", "SET", "requirepass", "ours")])
        words = ("MIGRATE", "127.0.0.1", target.port)
        assert "NOAUTH" in here.ask(*words, "a", 0, 30000)
        assert "WRONGPASS" in here.ask(*words, "a", 0, 30000, "AUTH", "ours")
        assert here.ask(*words, "a", 0, 30000, "AUTH", "theirs") == "OK"
        assert here.ask(*words, "", 0, 30000, "AUTH2", "default", "theirs", "KEYS", "b") == "OK"
        assert here.ask(*words, "a", 0, 1, "KEYS", "b").startswith("ERR When using MIGRATE KEYS option")
        assert here.ask(*words, "a", 0, 1, "AUTH") == "ERR syntax error" and here.ask("DBSIZE") == 0


def answer(target, name):
    """Acts as the MIGRATE target: reads one command with this name and returns its bytes without replying."""
    received = b""
    while not received or received.count(b"\r\n") < 1 + 2 * int(received[1:2] or 9):
        received += target.recv(4096)
    assert name in received, received
    return received


def test_others_go_on_and_no_write_is_lost(scene):
    node = scene.node(server__threads=1)
    with socket.create_server(("127.0.0.1", 0)) as listener, node.wire() as here, node.wire() as other:
        words = ("MIGRATE", "127.0.0.1", listener.getsockname()[1], "k", 0)
        listener.settimeout(60)
        for n_changes, reply, left in ((1, "OK", None), (3, "TRYAGAIN", b"value3")):
            other.ask("SET", "k", "value0")
            here.send(command(*words, 60000))
            with listener.accept()[0] as target:
                target.settimeout(60)
                answer(target, b"SELECT")
                target.sendall(b"+OK\r\n")
                for i in range(min(n_changes + 1, 3)):
                    received = answer(target, b"RESTORE")
                    assert b"value%d" % i in received and (b"REPLACE" in received) == (i > 0)
                    if i < n_changes:
                        assert other.ask("SET", "k", f"value{i + 1}") == "OK"
                    target.sendall(b"+OK\r\n")
                assert here.reply().startswith(reply) and other.ask("GET", "k") == left
        assert here.ask(*words, 50) == "IOERR error or timeout reading to target instance"
        assert other.ask("EXISTS", "k") == 1
        here.send(command(*words, 600000))
        with listener.accept()[0], listener.accept()[0]:
            node.stop()  # A migration in progress must not delay the shutdown.
