"""This suite tests Bloom filters with redis-py, the WAL, a cluster and the memory limit."""
import hashlib
import random

import pytest

from kit.cluster import Cluster
from kit.durable import Durable, ask_all, save
from kit.loomctl import tool
from kit.plugins import answer, wal_bytes
from kit.redis_client import client, raises
from kit.transfer import do
from kit.until import until
from kit.wire import command


def chunks(wire, key):
    found = [wire.ask("BF.SCANDUMP", key, 0)]
    while found[-1][0] != 0:
        found.append(wire.ask("BF.SCANDUMP", key, found[-1][0]))
    return found


def test_redis_py(scene):
    r = client(scene.node())
    bf = r.bf()
    assert [module[b"name"] for module in r.module_list()] == [b"bf", b"ReJSON"]
    assert [(module["name"], module["ver"]) for module in r.info()["modules"]] == [("bf", 20600), ("ReJSON", 20600)]
    assert bf.create("k", 0.001, 2, expansion=4) and bf.add("k", "a") == 1 and bf.madd("k", "a", "b", "c") == [0, 1, 1]
    assert bf.exists("k", "a") == 1 and bf.mexists("k", "c", "d") == [1, 0] and bf.exists("absent", "a") == 0
    info = bf.info("k")
    assert (info.capacity, info.filterNum, info.insertedNum, info.expansionRate) == (10, 2, 3, 4)
    assert bf.insert("fixed", ["a", "a"], capacity=1, error=0.001, noScale=True) == [1, 0]
    assert bf.info("fixed").expansionRate is None
    raises("non scaling filter is full", bf.add, "fixed", "b")
    raises("not found", bf.insert, "absent", ["a"], noCreate=True)
    raises("item exists", bf.create, "k", 0.1, 5)


def test_replies_in_both_protocols(scene):
    steps = [("BF.ADD k a", ":1", "#t"), ("BF.MADD k a b", "*2|:0|:1", "*2|#f|#t"), ("BF.CARD k", ":2"),
             ("BF.CARD none", ":0"), ("BF.MEXISTS none a", "*1|:0", "*1|#f"), ("TYPE k", "+bloom"),
             ("BF.INFO k capacity", "*1|:100", "%1|+Capacity|:100"), ("BF.RESERVE f 0.01 1 EXPANSION 0", "+OK"),
             ("BF.INFO f EXPANSION", "*1|$-1", "%1|+Expansion rate|_"), ("BF.SCANDUMP k 9999", "*2|:0|$0|"),
             ("BF.INSERT f ITEMS a b", *(f"*2|{yes}|-ERR non scaling filter is full" for yes in (":1", "#t"))),
             ("BF.DEBUG k", "*2|$6|size:2|$31|bytes:152 hashes:8 capacity:100")]
    with scene.node().wire() as wire:
        for protocol in 2, 3:
            do(wire, ("FLUSHALL",), ("HELLO", protocol))
            for line, *replies in steps:
                expected = replies[2 - protocol].encode().split(b"|")
                wire.send(command(*line.split()))
                assert [wire.line() for _ in expected] == expected, line


def test_invalid_arguments(scene):
    errors = {"bad error rate": ["RESERVE n x 1", "INSERT n ERROR 0.1x ITEMS a"],
              "error rate range": [f"RESERVE n {rate} 1" for rate in ("0", "1", "nan", "-0.1")],
              "capacity": ["RESERVE n 0.1 0", "RESERVE n 0.1 x", "INSERT n CAPACITY -1 ITEMS a"],
              "bad expansion": ["RESERVE n 0.1 1 EXPANSION -1", "RESERVE n 0.1 1 EXPANSION 32769"],
              "syntax": ["RESERVE n 0.1 1 EXPANSION", "RESERVE n 0.1 1 x", "INSERT n x ITEMS a"],
              "cannot expand": ["RESERVE n 0.1 1 EXPANSION 2 NONSCALING"],
              "too large": ["RESERVE n 1e-300 1", f"RESERVE n 0.1 {2**32 + 1}", f"RESERVE n 0.1 {2**32 - 1}"],
              "wrong number": ["INSERT n CAPACITY 5", "INSERT n NOCREATE ITEMS"],
              "not found": ["INFO n", "SCANDUMP n 0", "LOADCHUNK n 9 x"], "Invalid information": ["INFO k x"],
              "bad data": ["LOADCHUNK n 1 x", "LOADCHUNK k 9 x", "LOADCHUNK k 0 x"], "exists": ["LOADCHUNK k 1 x"],
              "WRONGTYPE": ["ADD s a", "MEXISTS s a b", "CARD s", "INFO s", "RESERVE s 0.1 1", "LOADCHUNK s 1 x"]}
    with scene.node().wire() as wire:
        do(wire, ("SET", "s", 1), ("BF.ADD", "k", "a"))
        for text, lines in errors.items():
            for line in lines:
                assert text in wire.ask(*f"BF.{line}".split()), line
        assert wire.ask("DBSIZE") == 2
        replies = wire.ask("BF.INSERT", "n", "CAPACITY", 1, "EXPANSION", 1, "ITEMS", *range(600))
        assert "maximum size" in replies[-1] and wire.ask("BF.CARD", "n") == replies.count(1) == 505


def test_the_error_rate_and_the_stored_format(scene):
    with scene.node().wire() as wire:
        for key, *options in ("fixed", 20000, "NONSCALING"), ("scaled", 10):
            do(wire, ("BF.RESERVE", key, 0.01, *options), ("BF.MADD", key, *(f"user:{i}" for i in range(20000))))
            assert all(wire.ask("BF.MEXISTS", key, *(f"user:{i}" for i in range(20000))))
            assert sum(wire.ask("BF.MEXISTS", key, *(f"user:{i}" for i in range(20000, 40000)))) <= 200
        # Stored filters would lose their items if the hash function or the layout changed.
        digest = hashlib.sha256(wire.ask("DUMP", "scaled")).hexdigest()[:16]
        assert digest == "b98a6e4b53e01f12", digest


def test_damaged_chunks(scene):
    rng = random.Random(1)
    with scene.node(storage__max_memory="8MiB").wire() as wire:
        do(wire, ("BF.INSERT", "k", "CAPACITY", 2, "ITEMS", *range(9)))
        good = chunks(wire, "k")[:2]
        for _ in range(300):
            pairs = [(iterator, bytearray(data)) for iterator, data in good]
            rng.choice(pairs)[1][rng.randrange(24)] = rng.choice((0, 1, 2, 128, 255))
            ask_all(wire, [("DEL", "k"), *(("BF.LOADCHUNK", "k", iterator, bytes(data)) for iterator, data in pairs)])
            assert wire.ask("BF.ADD", "k", "a") in (0, 1) and wire.ask("BF.EXISTS", "k", "a") == 1


def test_the_wal_holds_edits_and_every_copy_is_equal(scene):
    durable = Durable(scene)
    node = durable.start()
    with node.wire() as wire:
        do(wire, ("BF.RESERVE", "k", 0.001, 100, "EXPANSION", 8000), ("BF.MADD", "k", *range(50)))
        before = wal_bytes(node)
        assert [wire.ask("BF.ADD", "k", i) for i in range(50, 150)] == [1] * 100
        assert 0 < wal_bytes(node) - before < 100 * 200 and wire.ask("MEMORY", "USAGE", "k") > 1 << 20
        old = chunks(wire, "k")
        assert save(wire) == "OK" and len(old) == 4
        do(wire, ("COPY", "k", "shared"), ("BF.MADD", "k", *range(200)), *(("BF.LOADCHUNK", "loaded", *c) for c in old))
        new = chunks(wire, "k")

    def check(node):
        with node.wire() as wire:
            assert chunks(wire, "shared") == chunks(wire, "loaded") == old != new == chunks(wire, "k")
            assert all(wire.ask("BF.MEXISTS", "k", *range(200)))
            sizes = [wire.ask("MEMORY", "USAGE", key) for key in ("k", "shared", "loaded")]
            assert max(sizes) - min(sizes) <= 16, sizes
    check(node)
    check(node := durable.restart())
    tool("backup", scene.directory / "backup", port=node.port)
    tool("restore", scene.directory / "backup", scene.directory / "restored")
    check(Durable(scene, scene.directory / "restored").start())
    tool("export", scene.directory / "all.rdb", port=node.port)
    tool("import", scene.directory / "all.rdb", port=(target := scene.node()).port)
    check(target)


def test_a_rollback_takes_back_bits_layers_and_chunks(scene):
    script = "for i = 1, 40 do redis.call('bf.add', 'k', i) end redis.call('bf.loadchunk', 'k', ARGV[1], ARGV[2]) " \
             "while true do end"
    with scene.node(server__command_timeout="200ms").wire() as wire:
        do(wire, *(("BF.INSERT", key, "CAPACITY", 5, "EXPANSION", 9000, "ITEMS", key) for key in ("k", "other")))
        before = chunks(wire, "k"), wire.ask("MEMORY", "USAGE", "k")
        assert "command_timeout" in wire.ask("EVAL", script, 0, *chunks(wire, "other")[1])
        assert (chunks(wire, "k"), wire.ask("MEMORY", "USAGE", "k")) == before


def check_limit(scene, node, is_full=False):
    """The node has a limit of 8 MiB. A million items take 1.4 MB."""
    with scene.node().wire() as wire:
        do(wire, ("BF.RESERVE", "k", 0.01, 7000000))
        dump, header = wire.ask("DUMP", "k"), wire.ask("BF.SCANDUMP", "k", 0)
    with node.wire() as wire:
        do(wire, *(("SET", i, "x" * 4000) for i in range(2500 if is_full else 1000)))
        do(wire, ("BF.INSERT", "grows", "CAPACITY", 300, "ERROR", 1e-9, "EXPANSION", 30000, "ITEMS", *range(300)))
        n_keys = wire.ask("DBSIZE")
        for words in [("BF.RESERVE", "k", 0.01, 7000000), ("BF.INSERT", "k", "CAPACITY", 7000000, "ITEMS", "x" * 50000),
                      ("BF.ADD", "grows", "x" * 50000), ("BF.LOADCHUNK", "k", *header), ("RESTORE", "k", 0, dump)]:
            assert "OOM" in wire.ask(*words), words[0]
            assert "OOM" in str(ask_all(wire, [("MULTI",), words, ("EXEC",)])[2]), words[0]
        assert wire.ask("DBSIZE") == n_keys
        assert "OOM" in wire.ask("EVAL", "return redis.call('bf.reserve', KEYS[1], 0.01, 7000000)", 1, "k")
        assert wire.ask("BF.ADD", "grows", 7) == 0 and wire.ask("DBSIZE") == n_keys
        assert wire.ask("BF.RESERVE", "k", 0.01, 4000000) == "OK"
        until(lambda: wire.ask("DBSIZE") < 800, "other keys to be evicted")
        assert wire.ask("BF.INFO", "k", "CAPACITY") == [4000000]


def test_a_filter_above_the_limit_evicts_nothing(scene):
    check_limit(scene, scene.node(storage__max_memory="8MiB", eviction__policy="lru"), is_full=True)
    check_limit(scene, Durable(scene, storage__max_memory="8MiB").start())


def test_a_node_that_does_not_evict(scene):
    script = "return redis.call('bf.reserve', KEYS[1], 0.01, 3500000)"
    with scene.node(storage__max_memory="8MiB", storage__max_items=2, eviction__policy="none").wire() as wire:
        assert wire.ask("EVAL", script, 1, "a") == "OK"
        assert "OOM" in wire.ask("EVAL", script, 1, "b") and "OOM" in wire.ask("BF.RESERVE", "b", 0.01, 3500000)
        assert wire.ask("BF.ADD", "b", 1) == 1 and "OOM" in wire.ask("BF.ADD", "c", 1)
        assert "OOM" in wire.ask("BF.RESERVE", "c", 0.01, 1000000) and wire.ask("DBSIZE") == 2


@pytest.mark.slow
def test_through_every_node_of_a_cluster(scene):
    cluster = Cluster(scene, storage__max_memory="8MiB", cluster__groups=1).start_all().calm()
    for i, node in enumerate(cluster.nodes):
        answer(node, "BF.MADD", "seen", *range(300 * i, 300 * i + 300))
    assert answer(node, "ACL", "SETUSER", "app", "+@bloom") == "OK"
    dump = answer(node, "DUMP", "seen")
    assert answer(node, "RESTORE", "copy", 0, dump, "REPLACE") == "OK"
    for node in cluster.nodes:
        assert answer(node, "DUMP", "seen") == answer(node, "DUMP", "copy") == dump
        assert all(answer(node, "BF.MEXISTS", "copy", *range(900)))
    check_limit(scene, node)
    assert not any("quarantin" in node.log() for node in cluster.nodes)
    cluster.stop_all()
