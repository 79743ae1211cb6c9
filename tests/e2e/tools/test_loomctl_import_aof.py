"""This suite tests loomctl import of append-only files."""
import shutil
import time

import pytest

from kit import valkey
from kit.durable import Durable
from kit.launcher import rdb
from kit.loomctl import ctl, rows, tool
from kit.transfer import FAR_MS, do, rdb_payload
from kit.until import until
from kit.wire import Wire, command

PAST_MS = 1_600_000_000_000
MANIFEST = 'file "old one" seq 1 type h\n# A comment.\nfile "i\\x201" seq 1 type i\nfile base seq 2 type b\n'


def encoded(*lines):
    return b"".join(command(*(line.split() if isinstance(line, str) else line)) for line in lines)


def hash_payloads(ms):
    """Returns a hash in each format with expiry times. Its field a expires at ms, and its field b never does."""
    time_of_a = ms.to_bytes(8, "little")
    listpack = b"\x81a\2\x811\2\xf4%s\x09\x81b\2\xe0\xc8%s\1\xca\0\1\xff" % (time_of_a, b"2" * 200)
    listpack = (6 + len(listpack)).to_bytes(4, "little") + b"\6\0" + listpack
    lzf = b"".join(bytes([len(run) - 1]) + run for run in (listpack[i:i + 32] for i in range(0, len(listpack), 32)))
    return [rdb_payload(b"\x19%s\xc3\x40%c\x40%c%s" % (time_of_a, len(lzf), len(listpack), lzf), 12),
            rdb_payload(b"\x16\2\1a\x011%s\1b\x012%s" % (time_of_a, b"\xff" * 8), 80),
            rdb_payload(b"\x18%s\2\1\1a\x011\0\1b\x012" % time_of_a, 12),
            rdb_payload(b"\x19%s\x40%c%s" % (time_of_a, len(listpack), listpack), 12)]


def test_nothing_expires_during_a_replay(scene):
    socket = scene.directory / "s"
    wire, file = Durable(scene, server__admin_socket=socket).start().wire(), scene.directory / "appendonly.aof"
    restores = [words for i, payload in enumerate(hash_payloads(PAST_MS)) for words in (
        ("RESTORE", f"r{i}", 0, payload), f"HPEXPIREAT r{i} {FAR_MS} GT FIELDS 1 a", ("RESTORE", f"q{i}", 0, payload))]
    file.write_bytes(b"#TS:1600000000\r\n" + encoded(
        f"SET kept 1 PXAT {PAST_MS}", "PERSIST kept", "SET gone 5", f"PEXPIREAT gone {PAST_MS}", "INCR gone",
        "COPY gone copy", "PERSIST copy", "SET later 1 EXAT 1600000000", f"PEXPIREAT later {FAR_MS} GT",
        "SET huge 1", f"PEXPIREAT huge {2**63 - 1}", f"MSETEX 2 m 1 n 2 NX PXAT {PAST_MS}", "PERSIST m",
        f"HSETEX h FIELDS 2 pxat 1 b 2 PXAT {PAST_MS}", "HINCRBY h pxat 1", f"HPEXPIREAT h {FAR_MS} FIELDS 1 pxat XX",
        *restores, "SCRIPT LOAD return", "SETEX relative 1000 1", "XADD s IDMP p i MAXLEN = 1 LIMIT 9 1-1 limit 1",
        "XADD s IDMP p i * limit 1", "MULTI", "SELECT 2", "SET swapped 1", "SWAPDB 0 2", "SWAPDB 0 2", "EXEC"))
    before_ms = time.time() * 1000
    out, warnings = ctl(None, "-h", socket, "import", file)
    assert "0 keys and 35 commands imported" in out and "relative" in warnings and "IDMP" in warnings, out + warnings
    assert sorted(wire.ask("KEYS", "*")) == b"copy h huge kept later m q0 q1 q2 q3 r0 r1 r2 r3 relative s".split()
    assert [wire.ask("PEXPIRETIME", key) for key in ("kept", "later", "huge")] == [-1, FAR_MS, 2**63 - 1]
    assert 0 <= wire.ask("PEXPIRETIME", "relative") - before_ms - 999_000 < 60_000
    assert wire.ask("GET", "copy") == b"6" and wire.ask("HGETALL", "h") == [b"pxat", b"2"]
    for i in range(4):
        assert wire.ask("HPEXPIRETIME", f"r{i}", "FIELDS", 2, "a", "b") == [FAR_MS, -1]
        assert wire.ask("HKEYS", f"q{i}") == [b"b"]
    assert wire.ask("XRANGE", "s", "-", "+") == [[b"1-1", [b"limit", b"1"]]]
    assert wire.ask("SELECT", 2) and wire.ask("KEYS", "*") == [b"swapped"]
    assert "--yes" in ctl(None, "-h", socket, "import", file, code=1)[1], "a replay needs an empty target"


def test_truncation_damage_and_unsupported_commands(scene):
    node, file = scene.node(), scene.directory / "appendonly.aof"
    wire, good = node.wire(), encoded("INCR n")
    for rest, words in ((encoded("EVAL return 0"), 'offset 21, EVAL "return"'), (encoded("XNACK s g"), "XNACK"),
                        (encoded("SPOP s"), "not supported"), (encoded("XADD s * a 1"), "exactly"),
                        (encoded("SORT l BY w* ALPHA STORE o"), "equal weights"),
                        (encoded("RENAME n loomctl:import:{0}"), "reserves these names"),
                        (encoded("SELECT 16", "INCR n"), "above 15"),
                        (encoded("SET k 1 PXAT 30000000000000000"), "reserves"), (encoded("MULTI", "MULTI"), "no EXEC"),
                        (good.replace(b"$4", b"$3") + good, "offset 21"), (b"\0" * 9, "offset 21: expected a command"),
                        (good.replace(b"$1", b"$900") + good, "a length is damaged")):
        file.write_bytes(good + rest)
        error = ctl(node, "import", file, code=1)[1]
        assert "nothing was imported" in error and "appendonly.aof" in error and words in error, error
    assert wire.ask("DBSIZE") == 0
    file.write_bytes(good)
    assert "Then 1 commands will run" in ctl(node, "import", file, "--dry-run")[0]
    for n, (rest, words) in enumerate(((good[:-1], "incomplete command at offset 21"),
                                       (encoded("MULTI") + good, "incomplete transaction at offset 21"),
                                       (encoded("XNACK s g"), "skipped: "))):
        file.write_bytes(good + rest)
        assert words in ctl(node, "import", file, "--yes", "--partial")[1] and wire.ask("INCRBY", "n", 0) == n + 1
    file.write_bytes(encoded(f"SET k 1 PXAT {FAR_MS}", "LPUSH k 1"))
    assert 'LPUSH "k" in database 0' in ctl(node, "import", file, "--yes", code=1)[1]
    assert wire.ask("PEXPIRETIME", "k") == FAR_MS and wire.ask("DBSIZE") == 2, "a failure ends the hold"


def test_a_target_that_would_falsify_the_result(scene):
    ini = "[source.users]\nplugin = http\nprefix = user:\nurl = http://127.0.0.1:1/{id}\n"
    node = scene.node(scene.file("node.ini", ini))
    file = scene.file("appendonly.aof", encoded("INCR user:1", "SORT l BY w* GET alpha STORE o"))
    verify = ("import", "--from", f"localhost:{node.port}", "--verify")
    for args in ("import", file), verify:
        assert "Set source.users.prefix to an empty value" in ctl(node, *args, code=1)[1]
    do(node.wire(), ("CONFIG", "SET", "source.users.prefix", ""))
    assert "the same server" in ctl(node, *verify, code=1)[1]
    ctl(node, "import", file)
    file.write_bytes(rdb(**{"loomctl:import:{1}": "x"}) + encoded("INCR n"))
    assert "reserves these names" in ctl(node, "import", file, "--yes", code=1)[1]


def test_a_doubtful_command_gives_a_warning(scene):
    node, file = scene.node(), scene.directory / "appendonly.aof"
    search = "GEOSEARCHSTORE found count FROMLONLAT 0 0 BYRADIUS 1 km"
    expire = "HPEXPIREAT h 9000000000000 FIELDS 1 a"
    exact = [search, "XTRIM s MINID = 1", "ZRANGESTORE o z 0 1", "COPY h o", "HPERSIST h FIELDS 1 a", expire]
    doubtful = [[search + " COUNT 1"], ["GEORADIUS g 0 0 1 m COUNT 1 STORE o"], ["XADD s DELREF MINID = 1 1-1 a 1"],
                ["ZREMRANGEBYLEX z - +"], ["ZRANGESTORE o z - + BYLEX"], [expire, expire], [expire, "COPY h o"],
                [expire, "HPERSIST h FIELDS 1 a"]]
    for lines in exact, *doubtful:
        file.write_bytes(encoded(*lines))
        assert ("Use --verify" in ctl(node, "import", file, "--yes")[1]) == (lines is not exact), lines


def test_manifests(scene):
    node, directory = scene.node(), scene.directory / "aof"
    directory.mkdir()
    assert "no manifest" in ctl(node, "import", directory, code=1)[1]
    base, manifest = encoded("RPUSH l 1", "SELECT 1"), directory / "a.manifest"
    (directory / "i 1").write_bytes(encoded("RPUSH l 2"))
    for text, content, words in ((MANIFEST + "file lost seq 2 type i\n", base, "line 5: cannot open lost"),
                                 (MANIFEST + "file base seq 1 type i\n", base, "rising"), ("", base, "lists no file"),
                                 (MANIFEST[:-1], base, "line 4"), ("file ../x seq 1 type i\n", base, "line 1"),
                                 (MANIFEST, base[:-1], "is not the last file")):
        manifest.write_text(text)
        (directory / "base").write_bytes(content)
        assert words in ctl(node, "import", directory, code=1)[1]
    (directory / "base").write_bytes(base)
    for part in "base", "i 1":
        assert "only one part" in ctl(node, "import", directory / part, code=1)[1]
    assert rows(node, "import", manifest) == [{"keys": 0, "left_out": 0, "commands": 2}]
    assert node.wire().ask("LRANGE", "l", 0, -1) == [b"1", b"2"]


def test_a_batch_that_is_too_large_is_divided(scene):
    node, file = scene.node(server__transaction_max="1MiB"), scene.directory / "appendonly.aof"
    writes = (words for i in range(8) for words in (f"SETRANGE {i} 400000 x", "INCR n"))
    file.write_bytes(encoded("MULTI", *writes, "EXEC"))
    ctl(node, "import", file)
    assert node.wire().ask("GET", "n") == b"8" and node.wire().ask("DBSIZE") == 9
    file.write_bytes(encoded("SETRANGE alone 2000000 x"))
    assert "raise server.transaction_max" in ctl(node, "import", file, "--yes", code=1)[1]


@pytest.mark.timing
def test_a_batch_that_is_too_slow_is_divided(scene):
    node, file = scene.node(server__command_timeout="500ms"), scene.directory / "appendonly.aof"
    file.write_bytes(encoded(("SADD", "s", *range(5000)), *["SUNIONSTORE copy s s", "INCR n"] * 1500))
    ctl(node, "import", file)
    assert node.wire().ask("GET", "n") == b"1500"


@pytest.mark.slow
@pytest.mark.parametrize("preamble", ["yes", "no"])
def test_the_files_of_valkey(scene, preamble):
    port = valkey.start(scene, "--appendonly", "yes", "--appendfsync", "always", "--aof-use-rdb-preamble", preamble,
                        "--aof-timestamp-enabled", "yes")
    node, directory = scene.node(), scene.directory / "appendonlydir"
    with Wire(port) as source:
        until(lambda: source.ask("DBSIZE") == 0, "Valkey to load")
        do(source, ("FUNCTION", "LOAD", "#!lua name=l\nredis.register_function('f', function() end)"),
           ("XADD", "s", "*", "a", 1), ("XGROUP", "CREATE", "s", "g", 0), ("XGROUP", "CREATE", "e", "g", 0, "MKSTREAM"),
           ("XREADGROUP", "GROUP", "g", "c", "STREAMS", "s", ">"), ("SELECT", 3), ("SET", "k", 1, "EX", 1000),
           ("BGREWRITEAOF",), ("INCR", "k"), ("SET", "later", 1))
        until(lambda: b"aof_rewrite_in_progress:0" in source.ask("INFO", "persistence"), "the rewrite")
    (base,), (incremental,) = directory.glob("*.base.*"), directory.glob("*.incr.aof")
    assert "only one part" in ctl(node, "import", base, code=1)[1]
    single = scene.directory / "single.aof"
    single.write_bytes(base.read_bytes() + incremental.read_bytes())
    for path in directory, single:
        do(node.wire(), ("FLUSHALL",), ("FUNCTION", "FLUSH"))
        ctl(node, "import", path)
        assert "4 keys compared" in tool("import", "--from", f"127.0.0.1:{port}", "--verify", port=node.port)
    if preamble == "yes":
        assert "lacks all later writes" in ctl(node, "import", shutil.copy(base, scene.directory / "dump.rdb"))[1]
