"""This suite tests memcached items together with the other features of a node."""
from kit.durable import Durable, ask_all
from kit.loomctl import tool
from kit.memcached import responses_at
from kit.scene import free_port
from kit.tier import fill, on_disk, value
from kit.until import until

WRITES = [("MC.SET", "k", 1, 7, 0), ("MC.STORE", "k", 0, 0, 0, "APPEND"), ("MC.ARITH", "k", 1),
          ("MC.TOUCH", "k", "TTL", 1000), ("MC.INVALIDATE", "k", "STALE"), ("MC.TOUCH", "k", "LEASE"),
          ("MC.TOUCH", "k", "TTL", 0), ("MC.DELETE", "k")]


def test_events_rollback_and_export(scene):
    node, file = Durable(scene).start(), scene.directory / "items.rdb"
    with node.wire() as wire, node.wire() as subscriber:
        assert wire.ask("CONFIG", "SET", "notify-keyspace-events", "KA") == "OK"
        subscriber.ask("SUBSCRIBE", "__keyspace@0__:k")
        ask_all(wire, [*WRITES[:1], ("MC.STORE", "k", 0, 0, 0, "ADD"), ("MC.TOUCH", "k", "LEASE"), *WRITES[1:]])
        assert [subscriber.reply()[2].decode() for _ in WRITES] == \
            "mc.set mc.store mc.arith expire mc.invalidate mc.touch persist del".split()

        ask_all(wire, [("MC.SET", "k", "1" + " " * 9000, 70000, 0), ("MC.INVALIDATE", "k", "STALE")])
        item = wire.ask("MC.GET", "k", "FULL")
        assert wire.ask("CONFIG", "SET", "server.command_timeout", "100ms") == "OK"
        calls = " ".join(f"redis.call{tuple(map(str, write))}" for write in WRITES[1:] + WRITES[:1])
        assert "had no effect" in str(wire.ask("EVAL", calls + " while true do end", 1, "k"))
        assert wire.ask("MC.GET", "k", "FULL") == item

        assert wire.ask("RESTORE", "copy", 0, wire.ask("DUMP", "k")) == "OK"
    assert "only LoomCache can load" in tool("export", file, port=node.port)
    target = scene.node()
    assert "2 keys imported" in tool("import", file, port=target.port)
    assert ask_all(target.wire(), [("MC.GET", key, "FULL") for key in ("k", "copy")]) == [item, item]


def test_set_and_delete_read_nothing_from_a_storage_backend(scene):
    with scene.node(**on_disk(scene.directory / "values"), eviction__policy="fifo").wire() as wire:
        assert set(ask_all(wire, [("MC.SET", key, value(0), 7, 0) for key in "abcd"])) == {"OK"}
        fill(wire, range(2000))
        until(lambda: wire.info()["storage_cold_keys"] > 500, "values on the disk")
        assert wire.ask("MC.SET", "a", "new", 0, 0) == "OK" and wire.ask("MC.DELETE", "b") == "OK"
        assert wire.info()["storage_reads"] == 0
        assert wire.ask("MC.STORE", "c", "x", 0, 0, "APPEND")[0] == len(value(0)) + 1
        assert [wire.ask("MC.GET", key) for key in "cd"] == [[value(0) + b"x", 7], [value(0), 7]]
        assert wire.info()["storage_reads"] == 2 and wire.info()["storage_locked_reads"] == 0


def test_the_text_login(scene):
    login, write = b"set login 0 0 14\r\ndefault %s\r\n", b"set k 0 0 1\r\nv\r\nget login k\r\n"
    port, refused = free_port(), b"CLIENT_ERROR unauthenticated\r\n"
    scene.node(protocol_DOT_memcached__port=port, protocol_DOT_memcached__database=0, server__requirepass="secret")
    assert responses_at(port, b"get k\r\nstats\r\nflush_all\r\n") == refused * 3
    failed = responses_at(port, login % b"wrong!" + write).splitlines()
    assert [line.split()[0] for line in failed] == [b"CLIENT_ERROR"] * 3 and failed[0].endswith(b"failure")
    assert responses_at(port, login % b"secret" + b"get k\r\n" + write) == \
        b"STORED\r\nEND\r\nSTORED\r\nVALUE k 0 1\r\nv\r\nEND\r\n"


def test_a_full_node_lets_a_large_value_be_replaced(scene):
    """The allocator rounds these sizes up by a quarter, which the store does not count."""
    writes = [("MC.SET", "item", "x" * 530_000, 0, 0), ("JSON.SET", "document", "$", f'"{"x" * 530_000}"')]
    with scene.node(storage__max_memory="4MiB", eviction__policy="noeviction").wire() as wire:
        assert ask_all(wire, writes) == ["OK", "OK"]
        assert "OOM" in ask_all(wire, [("SET", i, "x" * 4000) for i in range(1000)])[-1]
        assert ask_all(wire, writes) == ["OK", "OK"]
        assert "OOM" in wire.ask("MC.SET", "item", "x" * 640_000, 0, 0)
