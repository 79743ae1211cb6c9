"""This suite tests JSON documents together with the other features. The unit tests cover the commands themselves."""
import json
import random

import pytest

from kit import launcher
from kit.cache_cluster import cache_cluster, while_stable
from kit.cluster import Cluster, three
from kit.console import Console
from kit.durable import NO_SYNC, Durable, ask_all, save
from kit.json_application import check_redis_py
from kit.loomctl import tool
from kit.plugins import wal_bytes
from kit.redis_client import client
from kit.row_service import RowService
from kit.settle import settle
from kit.small_edits import LIMIT_BYTES
from kit.tier import BACKENDS, on_disk
from kit.transfer import FAR_MS, do, rdb_payload
from kit.until import until
from kit.wire import command



def minified(value):
    return json.dumps(value, separators=(",", ":"), ensure_ascii=False).encode()


def document(n_bytes, seed=0):
    """Returns a document of exactly this size, which neither repeats itself nor compresses well."""
    return b'{"first":0,"text":"%s","last":0}' % random.Random(seed).randbytes(n_bytes).hex()[:n_bytes - 30].encode()


def store(wire, documents):
    do(wire, *(("JSON.SET", key, "$", text) for key, text in documents.items()))


def stored(wire):
    keys = wire.ask("KEYS", "*")
    return dict(zip(map(bytes.decode, keys), ask_all(wire, [("JSON.GET", key) for key in keys])))


# ---- an application, in every mode -----------------------------------------------------------------------------------

def check_mset(wire, spans_groups):
    """A cluster splits JSON.MSET like MSET, but only if all arguments are valid."""
    keys = [f"several:{i}" for i in range(20)]
    triples = [word for i, key in enumerate(keys) for word in (key, "$", "[]", key, "$", i)]
    for last, error in (("$", "{"), "invalid JSON"), (("$[", 1), "invalid JSONPath"), (("$",), "wrong number"):
        assert error in wire.ask("JSON.MSET", *triples, "last", *last) and wire.ask("EXISTS", *keys) == 0
    if spans_groups:
        assert wire.ask("CONFIG", "SET", "cluster.exec_by_group", "true") == "OK"
        assert ask_all(wire, [("MULTI",), ("JSON.MSET", *triples, "last", "$", "{"), ("EXEC",)])[2][:9] == "EXECABORT"
        assert wire.ask("EXISTS", *keys) == 0
    assert ask_all(wire, [("MULTI",), ("JSON.MSET", *triples), ("DEL", *keys), ("EXEC",)])[3] == ["OK", 20]
    assert wire.ask("JSON.MSET", *triples) == "OK"
    assert wire.ask("JSON.MGET", *keys, ".") == [b"%d" % i for i in range(20)] and wire.ask("DEL", *keys) == 20
    for last in ("{m}b", "$", "{"), ("{m}b", "$.a", 1), ("{m}b", "$"):
        assert wire.ask("JSON.MSET", "{m}a", "$", 1, *last).startswith("ERR") and wire.ask("EXISTS", "{m}a") == 0


def check_rollback(wire):
    before = {"{r}small": document(50), "{r}large": document(40000), "{r}gone": b"1"}
    changes = ("for _, key in ipairs{KEYS[1], KEYS[2]} do redis.call('JSON.SET', key, '$.first', '[1,2,3]') end "
               "redis.call('JSON.DEL', KEYS[3]) redis.call('JSON.SET', KEYS[4], '$', '{}') while true do end")
    script = ("EVAL", changes, 4, *before, "{r}new")
    store(wire, before)
    assert wire.ask("CONFIG", "SET", "server.command_timeout", "50ms") == "OK"
    assert "command_timeout" in wire.ask(*script)
    assert "command_timeout" in ask_all(wire, [("MULTI",), ("JSON.CLEAR", "{r}large"), script, ("EXEC",)])[3]
    # The memory check first measures each write of a transaction, which would take minutes without a common timeout.
    slow = [("JSON.SET", "{r}large", '$[?@ =~ "(.?){500}y"]', 1)] * 2000
    assert "command_timeout" in ask_all(wire, [("MULTI",), ("JSON.DEL", "{r}gone"), *slow, ("EXEC",)])[-1]
    assert wire.ask("CONFIG", "SET", "server.command_timeout", "5s") == "OK"
    assert wire.ask("JSON.MGET", *before, "{r}new", ".") == [*before.values(), None]


def check_observers(node, wire):
    """Only a command that changes a document has an event, invalidates it, and aborts a transaction."""
    with node.wire() as listener, node.wire() as reader, node.wire() as watcher:
        do(wire, ("CONFIG", "SET", "notify-keyspace-events", "Kd"))
        listener.ask("SUBSCRIBE", "__keyspace@0__:seen")
        until(lambda: wire.ask("JSON.SET", "seen", "$", '{"a":[1]}') and has_message(listener), "events to arrive")
        do(reader, ("HELLO", 3), ("CLIENT", "TRACKING", "ON"), ("JSON.MGET", "absent", "seen", "$"))
        do(watcher, ("WATCH", "seen"))
        do(wire, ("JSON.SET", "seen", "$.a", 1, "NX"), ("JSON.DEL", "seen", "$.b"),
           ("JSON.NUMINCRBY", "seen", "$.a", 1))
        assert ask_all(watcher, [("MULTI",), ("JSON.TYPE", "seen"), ("EXEC",), ("WATCH", "seen")])[2] == [b"object"]
        do(wire, ("JSON.ARRAPPEND", "seen", "$.a", 2), ("JSON.DEL", "seen", "$.a"))
        assert ask_all(watcher, [("MULTI",), ("JSON.TYPE", "seen"), ("EXEC",)])[2] is None
        assert reader.reply() == [b"invalidate", [b"seen"]]
        events = iter(lambda: listener.reply()[2], b"json.del")
        assert [event for event in events if event != b"json.set"] == [b"json.arrappend"]


def has_message(listener):
    listener.send(command("PING"))
    return len(list(iter(listener.reply, [b"pong", b""]))) > 0


def check_application(node, spans_groups=False):
    with node.wire() as wire, client(node) as r:
        do(wire, ("FLUSHALL",))
        check_redis_py(r)
        check_mset(wire, spans_groups)
        check_rollback(wire)
        check_observers(node, wire)
        return stored(wire)


def test_in_memory(scene):
    check_application(scene.node(storage__compress="lz4", storage__compress_min=64))


def test_with_a_log_and_in_every_copy(scene):
    durable = Durable(scene, **NO_SYNC)
    expected = check_application(durable.start())
    durable.stop()
    with durable.start().wire() as wire:
        assert stored(wire) == expected and save(wire) == "OK" and wire.ask("JSON.SET", "{r}large", "$.last", 1) == "OK"
        expected = stored(wire)
    durable.stop()
    port, target = durable.start().port, scene.node()
    tool("backup", scene.directory / "backup", port=port)
    tool("restore", scene.directory / "backup", scene.directory / "restored")
    assert "need a module" in tool("export", scene.directory / "all.rdb", port=port)
    tool("import", scene.directory / "all.rdb", port=target.port)
    for node in durable.node, Durable(scene, scene.directory / "restored").start(), target:
        with node.wire() as wire:
            assert stored(wire) == expected and wire.ask("TTL", "user") > 0
    assert "are equal" in tool("import", "--from", f"127.0.0.1:{port}", "--verify", port=target.port)


@pytest.mark.slow
def test_through_a_follower(scene):
    cluster, wires = three(scene, cluster__groups=1, **NO_SYNC)
    follower = next(node for node in cluster.nodes if node.port == wires[1].socket.getpeername()[1])
    expected = check_application(follower)
    settle(*wires)
    for wire in wires:
        assert ask_all(wire, [("READONLY",), ("JSON.MGET", *expected, ".")])[1] == list(expected.values())
    assert [node.metrics()["loomcache_check_divergences_total"] for node in cluster.nodes] == [0] * 3
    cluster.stop_all()


@pytest.mark.long
def test_large_documents_in_every_copy(scene):
    cluster, wires = three(scene, cluster__groups=1, **NO_SYNC)
    expected, port = {"a": document(20 << 20), "b": document(3 << 20)}, cluster.nodes[0].port
    for wire in wires:
        do(wire, ("JSON.MSET", "a", "$", expected["a"], "b", "$", expected["b"]), ("JSON.NUMINCRBY", "a", ".last", 1))
    expected["a"] = expected["a"].replace(b":0}", b":1}")
    tool("backup", scene.directory / "backup", port=port)
    tool("export", scene.directory / "all.rdb", port=port)
    targets = [Durable(scene, scene.directory / str(i), **NO_SYNC).start() for i in range(3)]
    tool("restore", "--yes", scene.directory / "backup", port=targets[0].port)
    tool("import", scene.directory / "all.rdb", port=targets[1].port)
    tool("copy", f"127.0.0.1:{targets[2].port}", port=port)
    assert [stored(wire) == expected for wire in (*wires, *(node.wire() for node in targets))] == [True] * 6
    cluster.stop_all()


@pytest.mark.slow
def test_in_a_sharded_cluster(scene):
    cluster = Cluster(scene, cluster__groups=4, cluster__replicas=1, **NO_SYNC).start_all().calm(60)
    check_application(cluster.nodes[0], spans_groups=True)
    do(cluster.nodes[0].wire(), ("FLUSHALL",))
    check_replay(scene, cluster.nodes[1])
    cluster.stop_all()


@pytest.mark.slow
def test_in_cache_mode(scene):
    cluster = cache_cluster(scene, storage__partitions=8).start_all()
    while_stable(cluster, lambda: check_application(cluster.nodes[0], spans_groups=True))


# ---- memory and the WAL ----------------------------------------------------------------------------------------------

def check_sizes(wire, sizes):
    for size in sizes:
        assert size < wire.ask("MEMORY", "USAGE", f"document:{size}") <= 1.2 * size, size


def test_a_document_takes_a_fifth_more_than_its_text_at_most(scene):
    """The allocators waste most just above a size class. The heap has four classes for each doubling."""
    sizes = [1000, *(quarters << power for power in range(8, 16) for quarters in range(4, 8)), 1 << 20, 5 << 18]
    sizes += [size + 1 for size in sizes[:25]] + [(31 << 10) + 1]
    durable = Durable(scene, **NO_SYNC)
    with durable.start().wire() as wire:
        empty_bytes = wire.info()["used_memory_dataset"]
        store(wire, {f"document:{size}": b'"%s"' % (b"x" * (size - 2)) for size in sizes})
        check_sizes(wire, sizes)
        assert wire.info()["used_memory_dataset"] - empty_bytes < 1.2 * sum(sizes) and save(wire) == "OK"
    durable.stop()
    with durable.start().wire() as wire:
        check_sizes(wire, sizes)


@pytest.mark.long
@pytest.mark.parametrize("size", [1025, 4097, 16385, 20481, 32769, 40961, 65537, 1 << 20, 4 << 20])
def test_the_resident_memory_of_documents(scene, size):
    node, keys = scene.node(storage__partitions=4), range((128 << 20) // size)
    with node.wire() as wire:
        empty_bytes = wire.info()["used_memory_rss"]
        store(wire, dict.fromkeys(keys, document(size)))
        until(lambda: wire.ask("MEMORY", "PURGE") and wire.info()["used_memory_rss"] - empty_bytes < 1.2 * (128 << 20),
              lambda: f"less than {(wire.info()['used_memory_rss'] - empty_bytes) / (128 << 20)} of the text")


def test_a_small_change_logs_a_few_bytes(scene):
    durable, rng = Durable(scene, **NO_SYNC), random.Random(1)
    node = durable.start()
    with node.wire() as wire:
        for n in 20, 500, 10000:
            store(wire, {n: minified([{"id": i, "tags": [], "name": rng.randbytes(12).hex()} for i in range(n)])})
            for words in (("SET", "$[0].name", '"short"'), ("ARRINSERT", "$", 0, 7), ("DEL", f"$[{n // 2}]"),
                          ("STRAPPEND", f"$[{n // 3}].name", '"more"'), ("ARRAPPEND", "$[-1].tags", 1),
                          ("NUMMULTBY", "$[2,-2].id", 1000), ("MERGE", f"$[{n // 4}]", '{"name":null,"new":1}'),
                          ("MSET", "$[3].tags", "[1,2]", n, f"$[{n - 4}].name", 0)):
                before = wal_bytes(node)
                do(wire, (f"JSON.{words[0]}", n, *words[1:]))
                assert 0 < wal_bytes(node) - before <= LIMIT_BYTES, (n, words)
        expected = stored(wire)
    durable.stop()
    assert stored(durable.start().wire()) == expected


def lzf_document(n):
    """Returns an RDB string for the document "xx...x" with 264 * n + 1 letters, which is 88 times smaller."""
    data = b'\1"x' + b"\xe0\xff\0" * n + b'\0"'
    return b"\xc3" + rdb_length(len(data)) + rdb_length(264 * n + 3) + data


@pytest.mark.parametrize("policy", ["lru", "none"])
@pytest.mark.parametrize("options", [{"server__persistence_enabled": "false"}, NO_SYNC], ids=["memory", "log"])
def test_a_write_that_multiplies_its_argument_cannot_exceed_the_limit(scene, policy, options):
    keys, text = [f"{{k}}{i}" for i in range(4)], b'"%s"' % (b"x" * 1000)
    arrays = dict.fromkeys(keys, minified([[]] * 1500)) | {"{k}wide": minified([[]] * 5000)}
    with Durable(scene, storage__max_memory="4MiB", eviction__policy=policy, **options).start().wire() as wire:
        store(wire, arrays)
        for words in (("JSON.SET", "{k}wide", "$[*]", text), ("JSON.ARRAPPEND", "{k}wide", "$[*]", text),
                      ("JSON.MSET", *(word for key in keys for word in (key, "$[*]", text))),
                      ("RESTORE", "{k}new", 0, rdb_payload(b"\7" + module_value(lzf_document(20000), is_raw=True), 9))):
            assert "OOM" in wire.ask(*words), words[:2]
            assert "OOM" in str(ask_all(wire, [("MULTI",), words, ("EXEC",)])[2]), words[:2]
            assert "OOM" in wire.ask("EVAL", "return redis.call(unpack(ARGV))", 1, "{k}", *words), words[:2]
            assert stored(wire) == arrays
        assert wire.ask("JSON.MSET", keys[0], "$[*]", text, keys[1], "$[*]", text) == "OK"
        reply = wire.ask("JSON.SET", keys[2], "$[*]", text)
        if policy == "none":
            assert "OOM" in reply and wire.ask("JSON.ARRTRIM", keys[0], ".", 0, 9) == 10
        else:
            until(lambda: wire.ask("EXISTS", *keys[:2]) < 2, "another document to be evicted")
            assert reply == "OK" and wire.ask("JSON.STRLEN", keys[2], "[0]") == 1000


@pytest.mark.slow
def test_mset_is_atomic_when_the_process_runs_out_of_memory(scene):
    keys, outcomes = [f"{{k}}{i}" for i in range(8)], set()
    with scene.node(server__process_memory_max="64MiB", storage__max_memory=0).wire() as wire:
        for n_bytes in 1000, 2500, 4000, 5500, 9000:
            store(wire, dict.fromkeys(keys, minified([0] * 1000)))
            reply = wire.ask("JSON.MSET", *(word for key in keys for word in (key, "$[*]", b'"%s"' % (b"x" * n_bytes))))
            assert ask_all(wire, [("JSON.TYPE", key, "[0]") for key in keys]) == [
                b"string" if reply == "OK" else b"integer"] * 8, reply
            outcomes.add(reply[:3])
            do(wire, ("FLUSHALL", "SYNC"))
    assert outcomes == {"OK", "OOM"}


@pytest.mark.slow
@pytest.mark.parametrize("backend", BACKENDS)
def test_the_tier_and_a_warm_start(scene, backend):
    life = Durable(scene, **on_disk(scene.directory / "values", backend, storage__max_memory="2MiB",
                                    storage__compress="lz4"), server__persistence_enabled="false")
    documents = {str(i): document(201 + 200 * i, i) for i in range(200)}
    with life.start().wire() as wire:
        store(wire, documents)
        do(wire, *(("JSON.MSET", key, "$.first", 1, key, "$.last", 1) for key in documents))
        documents = {key: text.replace(b":0", b":1") for key, text in documents.items()}
        assert wire.ask("JSON.MGET", *documents, ".last") == [b"1"] * 200 and wire.info()["storage_reads"] > 50
        for key, text in list(documents.items())[4:40]:  # The heap rounds 1,001 bytes up most.
            assert wire.ask("JSON.GET", key) == text and wire.ask("MEMORY", "USAGE", key) <= 1.35 * len(text), key
    life.stop()
    with life.start().wire() as wire:
        assert stored(wire) == documents


# ---- the files of Redis ----------------------------------------------------------------------------------------------

def rdb_length(n):
    return b"\x80" + n.to_bytes(4, "big")


def module_value(text, version=3, is_raw=False):
    """Returns a value of the module type ReJSON-RL, without the type byte."""
    return b"\x81\x45\xe2\x52\x38\xdf\x91\x2c%c\5%s%s\0" % (version, b"" if is_raw else rdb_length(len(text)), text)


def rdb_file(**values):
    """Returns a file with the auxiliary record of a search module that has no index, as Redis Stack writes it."""
    unused_search = b"\xf7\x81\x7e\xdf\xe2\x9d\xd7\xb1\xd0\x16\2\1\2\0\0"
    return b"REDIS0011" + unused_search + b"\xfe\0" + b"".join(
        b"\7%c%s%s" % (len(key), key.encode(), value) for key, value in values.items()) + b"\xff" + bytes(8)


def check_replay(scene, node):
    """Redis and Valkey write JSON commands to an append-only file as they have received them."""
    keys = [f"several:{i}" for i in range(9)]
    commands = [line.split() for line in (
        "SELECT 0", 'JSON.SET a . {"n":1,"s":"x","b":true,"l":[],"c":[1],"d":1,"f":1}', f"PEXPIREAT a {FAR_MS}",
        "JSON.NUMINCRBY a $.n 2", "json.nummultby a $.n 2", 'JSON.STRAPPEND a $.s "y"', "JSON.TOGGLE a $.b",
        "JSON.ARRAPPEND a $.l 1 2 3", "JSON.ARRINSERT a $.l 0 0", "JSON.ARRPOP a $.l", "JSON.ARRTRIM a $.l 1 2",
        "JSON.CLEAR a $.c", "JSON.DEL a $.d", "JSON.FORGET a $.f", 'JSON.MERGE a $ {"m":1}',
        "JSON.MSET " + " ".join(f"{key} $ [] {key} $ [1]" for key in keys))]
    tool("import", scene.file("appendonly.aof", b"".join(command(*words) for words in commands)), port=node.port)
    with node.wire() as wire:
        assert wire.ask("PEXPIRETIME", "a") == FAR_MS and stored(wire) == {
            "a": b'{"n":6,"s":"xy","b":false,"l":[1,2],"c":[],"m":1}', **dict.fromkeys(keys, b"[1]")}


@pytest.mark.needs_wal
def test_the_files_of_redis(scene):
    values = {"plain": module_value(b'{"a": [1.5, "\\u00e9"]}'), "number": module_value(b"\xc1\xfe\xff", is_raw=True),
              "packed": module_value(lzf_document(1), is_raw=True)}
    expected = {"plain": '{"a":[1.5,"é"]}'.encode(), "number": b"-2", "packed": b'"%s"' % (b"x" * 265)}
    scene.file("dump.rdb", rdb_file(**values))
    source, target = launcher.start(scene), scene.node()
    assert stored(source.wire()) == expected

    newer = scene.file("newer.rdb", rdb_file(**values, binary=module_value(b"\1", version=4)))
    with target.wire() as wire:
        assert "version 4 of the type ReJSON-RL" in tool("import", newer, port=target.port, code=1)
        assert stored(wire) == {}
        assert "version 4 of the type ReJSON-RL" in tool("import", "--partial", newer, port=target.port)
        assert stored(wire) == expected

        verify = ("import", "--from", f"127.0.0.1:{source.port}", "--verify")
        store(source.wire(), {"plain": b'{"a":[2.0,100],"b":18446744073709551616}', "number": b"9007199254740993"})
        store(wire, {"plain": b'{"b":1.8446744073709552e19,"a":[2,1e2]}', "number": b"9007199254740992"})
        report = tool(*verify, port=target.port, code=1)
        assert '"number": the documents differ' in report and "plain" not in report
        do(wire, ("FLUSHALL",))
    check_replay(scene, target)


# ---- users, the console and sources ----------------------------------------------------------------------------------

def test_permissions(scene):
    calls = {"read": ("JSON.MGET", "a", "b", "$"), "debug": ("JSON.DEBUG", "MEMORY", "a"), "string": ("GET", "a"),
             "write": ("JSON.MSET", "a", "$", 1, "b", "$", 1), "pop": ("JSON.ARRPOP", "a")}
    users = {"+@json ~*": "read debug write pop", "+@read ~*": "read debug string", "+@write ~*": "write pop",
             "+@all -@json ~*": "string", "+@keyspace +@string ~*": "string", "+@json ~a": "debug pop",
             "+@json ~a ~b": "read debug write pop", "+@json %R~*": "read debug", "+@json %W~*": ""}
    with scene.node().wire() as wire:
        for rules, allowed in users.items():
            do(wire, ("ACL", "SETUSER", "app", "reset", *rules.split()))
            found = {name for name, words in calls.items() if wire.ask("ACL", "DRYRUN", "app", *words) == "OK"}
            assert found == set(allowed.split()), rules
        names = [name.decode() for name in wire.ask("ACL", "CAT", "json")]
    with scene.node(plugins__disable="json").wire() as wire:
        assert wire.ask("ACL", "SETUSER", "app", "+@json", *(f"+{name}" for name in names)) == "OK"


def test_the_console_and_the_lists_of_keys(scene):
    node = scene.node()
    console, documents = Console(node), {"small": b"[]", "long": document(40000), "large": document(3 << 20)}
    with node.wire() as wire:
        store(wire, documents)
        do(wire, ("SET", "string", 1), ("ACL", "SETUSER", "app", "on", ">secret", "~*", "+json.get", "+loom.top"))
        assert set(console.keys(type="ReJSON-RL")) == set(documents)
        for key in "small", "long":
            assert "".join(item["value"] for item in console.items(key)).encode() == documents[key]
            assert console.get("key", key=key)["length"] == len(documents[key])
        assert console.items("large") == [] and console.get("key", key="large")["bytes"] > 3 << 20
        assert console.get("key", key="small", cursor=9)["items"] == [{"value": ""}]

        def is_listed():
            do(wire, *[("JSON.GET", "small")] * 500)
            report = json.loads(wire.ask("LOOM.TOP"))
            return [[row["key"] for row in report[name][:1]] for name in ("hot_keys", "big_keys")] == [
                ["small"], ["large"]] and report["big_keys"][0]["type"] == "ReJSON-RL"
        assert wire.ask("AUTH", "app", "secret") == "OK"
        until(is_listed, "the documents to be listed")


def test_a_source_has_no_documents(scene):
    """A row is a string or a hash, so a document under a source's prefix would never reach the database."""
    rows = RowService(scene, row="[1]")
    with Durable(scene, **rows.section(write="behind"), **NO_SYNC, env={"no_proxy": "*"}).start().wire() as wire:
        store(wire, {"document": b"1"})
        for words in (("JSON.SET", "t:new", "$", 1), ("JSON.MSET", "new", "$", 1, "t:new", "$", 1),
                      ("JSON.GET", "t:row"), ("JSON.MGET", "document", "t:row", "$"), ("JSON.DEL", "t:row"),
                      ("COPY", "document", "t:new")):
            assert str(wire.ask(*words)).startswith("WRONGTYPE"), words
        assert wire.ask("KEYS", "*") == [b"document"] and wire.ask("GET", "t:row") == b"[1]"
