"""This suite tests loomctl import and loomctl export against a real Valkey server."""
import contextlib
import hashlib
import json
import shutil
import signal
import socket
import threading

import pytest

from kit import valkey
from kit.cluster import Cluster
from kit.durable import ask_all
from kit.loomctl import ctl, rows
from kit.transfer import FAR_MS, do, follow, start
from kit.until import until
from kit.wire import Refused, Wire, command

LIBRARY = "#!lua name=library\nredis.register_function('f', function() return 1 end)"
READ = {"string": ("GET",), "list": ("LRANGE", 0, -1), "set": ("SMEMBERS",), "hash": ("HGETALL",),
        "zset": ("ZRANGE", 0, -1, "WITHSCORES"), "stream": ("XRANGE", "-", "+")}


def fill(wire):
    """Writes every data type in its small and large encoding to three databases, with more keys than one batch."""
    for db, n in ((15, 3), (7, 700), (0, 20)):
        words = [f"word{i}" * (1 + i % 3) for i in range(n)]
        do(wire, ("SELECT", db), *(("SET", b"key\0\r\n%d" % i, "v" * i) for i in range(n)),
           ("SET", -12345, 77, "PXAT", FAR_MS), ("SET", "k" * 300, "a key that is compressed"), ("SET", "", ""),
           ("RPUSH", "list", *words, *range(n)), ("PEXPIREAT", "list", FAR_MS + db),
           ("SADD", "set", *words), ("SADD", "integers", *range(n)), ("PFADD", "counted", *words),
           ("HSET", "hash", *(x for i, word in enumerate(words) for x in (word, i))),
           ("ZADD", "zset", *(x for i, word in enumerate(words) for x in (i / 4, word))),
           *(("XADD", "stream", f"{i + 1}-1", "field", word) for i, word in enumerate(words)),
           ("XGROUP", "CREATE", "stream", "group", 0), ("XDEL", "stream", "3-1"),
           ("XREADGROUP", "GROUP", "group", "anna", "COUNT", 2, "STREAMS", "stream", ">"))
    do(wire, ("SET", "large", hashlib.shake_128().digest(2 << 20)))


def contents(wire):
    found = {}
    for db in (15, 7, 3, 0):
        do(wire, ("SELECT", db))
        keys = wire.ask("KEYS", "*")
        kinds = ask_all(wire, [("TYPE", key) for key in keys])
        values = ask_all(wire, [(READ[kind][0], key, *READ[kind][1:]) for key, kind in zip(keys, kinds)])
        for key, kind, value, ends in zip(keys, kinds, values, ask_all(wire, [("PEXPIRETIME", k) for k in keys])):
            if kind in ("set", "hash"):
                value = sorted(value if kind == "set" else zip(value[::2], value[1::2]))
            if kind == "stream":
                value = value, wire.ask("XPENDING", key, "group")
            found[db, key] = kind, value, ends
    return found


def check_same(source, target):
    want, got = contents(source), contents(target)
    different = [key for key in want.keys() | got.keys() if want.get(key) != got.get(key)]
    assert want and not different, different[:5]
    return len(want)


def filled_valkey(scene):
    port = valkey.start(scene)
    wire = Wire(port)
    scene.cleanups.append(wire.close)
    do(wire, ("CONFIG", "SET", "repl-diskless-sync-delay", 0, "maxmemory-policy", "allkeys-lfu"))
    fill(wire)
    return port, wire


def saved(scene, wire):
    do(wire, ("SAVE",))
    return shutil.move(scene.directory / "dump.rdb", scene.directory / "saved.rdb")


@pytest.mark.slow
def test_in_and_out_of_a_node(scene):
    source, node = filled_valkey(scene)[1], scene.node()
    file, target = saved(scene, source), node.wire()
    do(target, ("SET", "list", "is replaced"))
    assert rows(node, "import", file) == [{"keys": check_same(source, target), "left_out": 0}]
    assert "not a point-in-time snapshot" in ctl(node, "export", scene.directory / "dump.rdb")[0]
    assert "exists" in ctl(node, "export", scene.directory / "dump.rdb", code=1)[1]
    assert not list(scene.directory.glob("*.part"))
    assert (scene.directory / "dump.rdb").read_bytes()[-8:] != bytes(8), "it has a checksum"
    with Wire(valkey.start(scene)) as loaded:
        until(lambda: loaded.ask("PING") == "PONG" and not isinstance(loaded.ask("DBSIZE"), Refused), "loading")
        check_same(source, loaded)


@pytest.mark.slow
@pytest.mark.elections
def test_into_a_cluster_without_a_leader_and_out(scene):
    source = filled_valkey(scene)[1]
    cluster = Cluster(scene, cluster__wait="100ms").start_all().ready()
    file, target = saved(scene, source), cluster.nodes[0].wire()
    cluster.kill(1)
    cluster.kill(2)
    until(lambda: str(target.ask("DEL", "nothing")).startswith("CLUSTERDOWN"), "the majority to be missed")
    before = refusals(target)
    process, said = start(scene, cluster.ports[0], "import", file)
    until(lambda: refusals(target) > before or process.poll() is not None, "a refusal")
    cluster.start(1)
    assert process.wait(60) == 0, said.read_text()
    n_keys = check_same(source, cluster.nodes[1].wire())
    assert rows(cluster.nodes[1], "export", scene.directory / "out.rdb")[0]["keys"] == n_keys


def refusals(wire):
    return int(wire.ask("INFO", "stats").split(b"total_error_replies:")[1].split()[0])


@pytest.mark.slow
def test_a_bad_file_changes_nothing(scene):
    source, node = filled_valkey(scene)[1], scene.node()
    good, bad = saved(scene, source).read_bytes(), scene.directory / "bad.rdb"
    at = good.index(b"\x05large") + 1000
    for content, words in ((good[:at], f'offset {at - 1001}, database 0, key "large": unexpected end of input'),
                           (good[:at] + bytes([good[at] ^ 1]) + good[at + 1:], "the checksum is wrong"),
                           (good + b"more", "expected a command"), (b"SET key value\r\n", "not an RDB file")):
        bad.write_bytes(content)
        said = ctl(node, "import", bad, code=1)[1]
        assert "nothing was imported" in said and words in said, said
    assert not contents(node.wire())
    assert "PATH | --from" in ctl(node, "import", code=2)[1]
    assert "HOST:PORT" in ctl(node, "import", "--from", "somewhere", code=2)[1]


@pytest.mark.slow
def test_what_cannot_be_held_is_named(scene):
    source, node = filled_valkey(scene)[1], scene.node()
    do(source, ("FUNCTION", "LOAD", LIBRARY), ("SET", "long" * 20000, 1))
    file = saved(scene, source)
    process, said = start(scene, node.port, "import", file)
    assert process.wait(30) == 1 and not contents(node.wire())
    assert 'key "longlong' in said.read_text(), said.read_text()
    out, named = ctl(node, "import", file, "--partial")
    assert "1 skipped" in out and named.count("skipped: offset ") == 1, out + named
    exported, copied, again = scene.directory / "exported.rdb", scene.node(), scene.node()
    ctl(node, "export", exported)
    ctl(again, "import", exported)
    ctl(node, "copy", f"127.0.0.1:{copied.port}")
    assert [each.wire().ask("FCALL", "f", 0) for each in (node, again, copied)] == [1] * 3
    do(source, ("DEL", "long" * 20000))
    check_same(source, node.wire())
    file.write_bytes(b"REDIS0003\x0b\x03bad\x03abc\x00\x04good\x01v\xff")  # The file contains an invalid intset.
    assert 'offset 9, database 0, key "bad"' in ctl(node, "import", file, code=1)[1]
    assert rows(node, "import", file, "--partial") == [{"keys": 1, "left_out": 1}]


def test_an_export_warns_if_redis_cannot_load_it(scene):
    node = scene.node()
    do(node.wire(), ("HSET", "hash", "a", 1))
    assert "warning" not in ctl(node, "export", scene.directory / "plain.rdb")[1]
    do(node.wire(), ("HPEXPIREAT", "hash", FAR_MS, "FIELDS", 1, "a"))
    assert 'database 0, key "hash"' in ctl(node, "export", scene.directory / "valkey.rdb")[1]


def test_a_stream_of_redis_8_8(scene):
    def rdb(consumer_has, released):
        entry = "00000000000000010000000000000001"
        return b"REDIS0014\x1b\x01s" + bytes.fromhex(
            f"0110{entry}1d1d0000000a0001010001010181610200010201000100018162020401ff 0101010101000001"
            f"01 0167 010101 01{entry}{'00' * 8}01 01 0163{'00' * 16}{consumer_has.format(entry)}"
            f"{released.format(entry)} 40644064 01 027070 01 026969 0101 0100 ff{'00' * 8}")
    node, file = scene.node(), scene.directory / "stream.rdb"
    file.write_bytes(rdb("00", "01{}"))
    assert 'key "s"' in ctl(node, "import", file, code=1)[1]
    file.write_bytes(rdb("01{}", "00"))
    ctl(node, "import", file)
    assert node.wire().ask("XPENDING", "s", "g") == [1, b"1-1", b"1-1", [[b"c", b"1"]]]


def change(source):
    do(source, *(("INCR", "counter") for _ in range(1500)), ("SPOP", "set", 3), ("EXPIRE", "hash", 86400),
       ("LMOVE", "list", "list", "LEFT", "RIGHT"), ("ZINCRBY", "zset", 1.5, "word0"), ("PUBLISH", "news", "x"),
       ("XADD", "stream", "MAXLEN", "~", 5, "*", "a", "b"), ("HINCRBYFLOAT", "hash", "word0", 0.5),
       ("XREADGROUP", "GROUP", "group", "berta", "COUNT", 2, "STREAMS", "stream", ">"),
       ("SELECT", 3), ("MULTI",), ("RPUSH", "queue", 1), ("RPUSH", "queue", 2), ("EXEC",),
       ("MULTI",), ("SET", "here", 1), ("SELECT", 7), ("DEL", "set"), ("EXEC",), ("APPEND", "there", "x"),
       ("SELECT", 0), ("EVAL", "redis.call('LPOP', KEYS[1]) redis.call('RPUSH', KEYS[1], 'x')", 1, "list"))


def follow_and_switch(scene, node, diskless):
    port, source = filled_valkey(scene)
    # With a delay, the source starts the transfer only after the replica has been idle for that long.
    do(source, ("CONFIG", "SET", "repl-diskless-sync", diskless, "repl-diskless-sync-delay", 2))
    process, said = follow(scene, node.port, port)
    change(source)
    assert source.ask("WAIT", 1, 15000) == 1, said.read_text()
    assert node.wire().ask("GET", "counter") == b"1500"
    change(source)
    process.send_signal(signal.SIGINT)
    assert process.wait(30) == 0, said.read_text()
    assert json.loads(process.stdout.read())["commands"] > 3000
    check_same(source, node.wire())


@pytest.mark.slow
def test_a_node_follows(scene):
    follow_and_switch(scene, scene.node(), "no")


@pytest.mark.slow
@pytest.mark.elections("2s")
def test_a_cluster_follows(scene):
    cluster = Cluster(scene).start_all().calm()
    follow_and_switch(scene, cluster.nodes[1], "yes")


@pytest.mark.slow
def test_following_ends_with_a_reason(scene):
    (port, source), node = filled_valkey(scene), scene.node()
    process, said = follow(scene, node.port, port)
    do(node.wire(), ("SET", "list", "another type"))
    do(source, ("RPUSH", "list", 1))
    assert process.wait(30) == 1
    for words in ("stopped, and the target lacks", 'RPUSH "list" in database 0', "WRONGTYPE"):
        assert words in said.read_text(), said.read_text()
    assert "--yes" in ctl(node, "import", "--from", f"127.0.0.1:{port}", code=1)[1]
    effects = ctl(node, "import", "--from", f"127.0.0.1:{port}", "--dry-run")[0]
    assert "keys will be replaced, such as" in effects and node.wire().ask("GET", "list") == b"another type", effects


def pretend(scene, answer):
    """Starts a fake node that replies with answer(words), or else like an empty node.

    Returns its port and the list of commands that it receives.
    """
    listener, received = socket.create_server(("127.0.0.1", 0)), []
    scene.cleanups.append(listener.close)

    def serve():
        with contextlib.suppress(OSError), listener.accept()[0] as client, client.makefile("rb") as file:
            while line := file.readline():
                received.append([file.read(int(file.readline()[1:]) + 2)[:-2] for _ in range(int(line[1:]))])
                client.sendall(answer(received[-1]) or b":0\r\n")
        received.append([b"closed"])
    threading.Thread(target=serve, daemon=True).start()
    return listener.getsockname()[1], received


def test_a_key_that_scan_brings_twice_is_exported_once(scene):
    node = scene.node()
    do(node.wire(), ("SET", "key", "value"))
    dump, keys = node.wire().ask("DUMP", "key"), [*range(1000), *range(1000)]
    answers = {b"SCAN": b"*2\r\n$1\r\n0\r\n" + command(*keys), b"PEXPIRETIME": b":-1\r\n",
               b"DUMP": b"$%d\r\n%s\r\n" % (len(dump), dump)}
    once = iter([b":1\r\n"] * 2)  # Two databases have the same keys.
    port = pretend(scene, lambda words: next(once, None) if words[0] == b"DBSIZE" else answers.get(words[0]))[0]
    assert rows(port, "export", scene.directory / "out.rdb")[0]["keys"] == 2000
    assert rows(node, "import", scene.directory / "out.rdb")[0]["keys"] == 2000
