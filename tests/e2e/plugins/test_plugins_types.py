"""This suite tests what the host provides for every plugin's data type: storage, export, MODULE LIST and categories."""
import itertools

from kit import where
from kit.durable import Durable, ask_all
from kit.loomctl import tool
from kit.plugins import stack
from kit.refusal import EXIT_CONFIG, assert_message
from kit.tier import on_disk
from kit.transfer import CRC, FAR_MS, do

TYPES = [f"t{i}" for i in range(15)]
MANY = {"plugins__load": where.build() / "tests" / "fixtures" / "many_types.so", "plugins__commands": ",".join(TYPES)}
SIZES = (0, 7, 8, 28, 300, 40000)  # The value part has the size of a pointer, of a locator, or is a blob.


def sealed(body):
    crc = 0
    for byte in body:
        crc = CRC[(crc ^ byte) & 255] ^ crc >> 8
    return body + crc.to_bytes(8, "little")


def write_all(wire):
    for (i, name), size in itertools.product(enumerate(TYPES), SIZES):
        do(wire, (f"{TYPES[i - 1]}.set", "new", "y" * size),
           (f"{name}.set", "new", ("y" + "x" * size)[:size]),
           (f"{name}.set", "new", "x" * size), ("PEXPIREAT", "new", FAR_MS), ("RENAME", "new", f"{name}:{size}"))


def check_all(wire):
    for name, size in itertools.product(TYPES, SIZES):
        replies = ask_all(wire, [(word, f"{name}:{size}") for word in ("TYPE", f"{name}.get", "PEXPIRETIME")])
        assert replies == [name, b"x" * size, FAR_MS], (name, size)


def test_fifteen_types_in_the_wal_and_in_a_backup(scene):
    durable = Durable(scene, **MANY)
    write_all(durable.start().wire())
    check_all(durable.node.wire())
    check_all(durable.restart(plugins__commands=",".join(reversed(TYPES))).wire())
    tool("backup", scene.directory / "backup", port=durable.node.port)
    tool("restore", scene.directory / "backup", scene.directory / "restored")
    check_all(Durable(scene, scene.directory / "restored", **MANY).start().wire())


def test_a_warm_start_keeps_fifteen_types_when_bloom_filters_are_added(scene):
    options = {**on_disk(scene.directory / "values", "file"), **MANY}
    node = scene.node(**options, plugins__disable="bloom")
    write_all(node.wire())
    node.stop()
    assert_message(scene.node(wait=False, **on_disk(scene.directory / "values", "file")), EXIT_CONFIG,
                   ("warm start refused", "@Tests"))
    check_all(scene.node(**options).wire())


def test_export_and_import(scene):
    source, target, bare, file = scene.node(**MANY), scene.node(**MANY), scene.node(), scene.directory / "all.rdb"
    do(source.wire(), *((f"{name}.set", name, name) for name in TYPES), ("t0.alloc", "object", 5000), ("SET", "s", 1),
       ("PEXPIREAT", "t14", FAR_MS))
    assert 'key "t0": cannot dump a value of type t0' in tool("export", file, port=source.port, code=1)
    output = tool("export", file, "--partial", port=source.port)
    assert 'skipped: database 0, key "t0"' in output and "only LoomCache can load" in output and "16 keys" in output
    assert "16 keys imported" in tool("import", file, port=target.port)
    with target.wire() as wire:
        assert [wire.ask(f"{name}.get", name).decode() for name in TYPES[1:]] == TYPES[1:]
        assert wire.ask("DBSIZE") == 16 and wire.ask("PEXPIRETIME", "t14") == FAR_MS
        assert wire.ask("MEMORY", "USAGE", "object") > 5000
    assert "15 of its records are unsupported" in tool("import", file, port=bare.port, code=1)
    assert bare.wire().ask("DBSIZE") == 0
    assert "15 skipped" in tool("import", file, "--partial", port=bare.port)


def test_restore_validates_the_value(scene):
    with scene.node(**MANY).wire() as wire:
        do(wire, ("t2.set", "k", "value"))
        body = wire.ask("DUMP", "k")[:-8]
        t2 = b"\10t2@Tests"
        edits = [(b"value", b"!alue"), (b"t2@", b"t0@"), (b"t2@", b"no@"), (b"@Tests", b"@Other"), (t2, b"\4hash"),
                 (t2, b"\5bloom"), (b"\5\n\1", b"\5\n\2"), (b"\5\n\1\0", b"\5\n\1\1"), (b"value", b"value\0")]
        for bad in [body.replace(*edit) for edit in edits] + [body[:n] + body[-2:] for n in range(1, len(body) - 2)]:
            assert "Bad data format" in wire.ask("RESTORE", "k", 0, sealed(bad), "REPLACE"), bad
        assert wire.ask("t2.get", "k") == b"value" and wire.ask("RESTORE", "copy", 0, sealed(body)) == "OK"


def test_an_object_of_several_chunks_is_restored(scene):
    with scene.node(**stack()).wire() as wire:
        wire.ask("EVAL", "for i = 1, 5000 do redis.call('stack.push', 's', i) end", 0)
        assert wire.ask("RESTORE", "t", 0, wire.ask("DUMP", "s")) == "OK"
        assert wire.ask("STACK.ALL", "t") == list(range(5000, 0, -1))


def test_an_object_above_the_limit_is_refused_without_reserve(scene):
    with scene.node(**MANY, storage__max_memory="32MiB").wire() as wire:
        do(wire, *(("SET", i, i) for i in range(1000)))
        assert str(wire.ask("t2.alloc", "k", 90 << 20)).startswith("OOM") and wire.ask("DBSIZE") == 1000


def test_modules_and_categories(scene):
    durable = Durable(scene, **MANY, users__local="on nopass ~* +@t3")
    with durable.start().wire() as wire:
        assert [module[1].decode() for module in wire.ask("MODULE", "LIST")] == ["bf", "ReJSON", *TYPES]
        assert [name.decode() for name in wire.ask("ACL", "CAT")[21:]] == ["bloom", "json", "memcached", *TYPES]
        for words in "ACL CAT", "COMMAND LIST FILTERBY MODULE", "COMMAND LIST FILTERBY ACLCAT":
            assert wire.ask(*words.split(), "T14") == [b"t14.set", b"t14.alloc", b"t14.get"]
        assert wire.ask("COMMAND", "INFO", "t14.get")[0][6] == ["@read", "@slow", "@t14"]
        assert "Unknown" in wire.ask("ACL", "SETUSER", "app", "+@t15")
        do(wire, ("ACL", "SETUSER", "app", "on", "nopass", "~*", "+@t14", "+@t2"), ("SAVE",))
        for user, allowed in ("app", ["t2", "t14"]), ("local", ["t3"]):
            assert [name for name in TYPES if wire.ask("ACL", "DRYRUN", user, f"{name}.get", "k") == "OK"] == allowed
    durable.stop()
    with durable.start(plugins__commands="t14,t3").wire() as wire:  # The stored rule +@t2 has lost its plugin.
        assert wire.ask("AUTH", "app", "x") == "OK" and wire.ask("t14.get", "k") is None
        assert "NOPERM" in wire.ask("t3.get", "k")
