"""These tests check that rename-command applies wherever a client can name a command, and nowhere else."""
import pytest

from kit import launcher, valkey
from kit.console import Console
from kit.scene import free_port
from kit.until import until
from kit.wire import Refused, Wire, command

pytestmark = pytest.mark.needs_wal
SECRET = "Hunter2-is-a-name-of-more-than-16-bytes="
LIBRARY = "#!lua name=lib\nredis.register_function('call', function(keys, args) return redis.call(unpack(args)) end)"


def renames(*pairs):
    return [word for pair in pairs for word in ("--rename-command", *pair)]


# The last four exchange two names through a third, and name a command that only Redis has.
RENAMES = renames(("FLUSHALL", ""), ("flushdb", ""), ("Config", SECRET), ("incr", "hunter2.incr"), ("blpop", "pop"),
                  ("eval", "run"), ("ping", "PING"), ("strlen", "t"), ("type", "strlen"), ("t", "type"), ("psync", ""))
SCRIPT = "return redis.call(unpack(ARGV))"


def observe(wire):
    """Returns replies that Redis has too. An error is reduced to its code, unless its whole text is the same."""
    def ask(*words):
        reply = wire.ask(*words)
        return reply.split()[0] if isinstance(reply, Refused) and "unknown command '" not in reply else reply
    listed = wire.ask("COMMAND", "LIST")
    return [
        ask("SET", "k", 1), ask("FlushAll", "async"), ask("flushdb"), ask("CONFIG", "GET", "timeout"), ask("PING"),
        ask(SECRET.upper(), "GET", "timeout"), ask(SECRET, "nosuch"), ask("INCR", "k"), ask("hunter2.INCR", "k"),
        ask("STRLEN", "k"), ask("TYPE", "k"), ask("t", "k"), ask(""), ask("pop", "list", 0.01),
        ask("MULTI"), ask("hunter2.incr", "k"), ask("EXEC"),
        ask("MULTI"), ask("hunter2.incr", "k"), ask("FLUSHDB"), ask("EXEC"),
        ask("EVAL", "return 1", 0), ask("run", SCRIPT, 0, "flushall"), ask("run", SCRIPT, 0, "incr", "k"),
        ask("run", SCRIPT, 0, "hunter2.incr", "k"), ask("run", SCRIPT, 0, "strlen", "k"),
        ask("run", "return redis.acl_check_cmd('hunter2.incr', 'k')", 0),
        ask("run", "return redis.acl_check_cmd('incr', 'k')", 0),
        ask("FUNCTION", "LOAD", LIBRARY), ask("FCALL", "call", 0, "flushdb"), ask("FCALL", "call", 0, "type", "k"),
        [info and info[0] for info in ask("COMMAND", "INFO", "flushall", "config", SECRET, f"{SECRET}|get")],
        ask("COMMAND", "DOCS", "flushall", "incr"), ask("COMMAND", "GETKEYS", "incr", "k"),
        ask("COMMAND", "GETKEYS", "hunter2.incr", "k"),
        sorted({b"flushall", b"config", b"config|get", b"incr", b"hunter2.incr"} & set(listed)),
        ask("COMMAND", "COUNT") == len(ask("COMMAND")) == len(ask("COMMAND", "DOCS")) // 2 ==
        sum(b"|" not in name for name in listed),
        ask("ACL", "SETUSER", "a", "on", "nopass", "~*", "+@all", "-incr", "+flushall"),
        ask("ACL", "SETUSER", "a", "+hunter2.incr"), ask("ACL", "DRYRUN", "a", "flushall"),
        ask("ACL", "DRYRUN", "a", SECRET, "get", "a"), ask("AUTH", "a", ""), ask("hunter2.incr", "k"), ask("FLUSHALL"),
        ask("GET", "k")]


def unknown(name, args=""):
    return f"ERR unknown command '{name}', with args beginning with: {args}"


EXPECTED = [
    "OK", unknown("FlushAll", "'async' "), unknown("flushdb"), unknown("CONFIG", "'GET' 'timeout' "), "PONG",
    [b"timeout", b"0"], "ERR", unknown("INCR", "'k' "), 2, "string", 1, unknown("t", "'k' "), unknown(""), None,
    "OK", "QUEUED", [3], "OK", "QUEUED", unknown("FLUSHDB"), "EXECABORT",
    unknown("EVAL", "'return 1' '0' "), "ERR", "ERR", 4, "string", 1, "ERR", b"lib", "ERR", 1,
    [None, None, b"config", b"config|get"], [], "ERR", [b"k"], [b"config", b"config|get", b"incr"], True,
    "OK", "ERR", "ERR", "OK", "OK", "NOPERM", unknown("FLUSHALL"), b"4"]


@pytest.mark.parametrize("save", ["", "60 1"], ids=["memory", "wal"])
def test_renamed_commands(scene, save):
    with launcher.start(scene, *RENAMES, "--save", save).wire() as wire:
        assert observe(wire) == EXPECTED


@pytest.mark.slow
def test_valkey_has_the_expected_replies(scene):
    with Wire(valkey.start(scene, *RENAMES)) as wire:
        assert observe(wire) == EXPECTED


def test_no_other_way_leads_to_a_renamed_command(scene):
    memcached, http = free_port(), free_port()
    node = launcher.start(scene, *RENAMES, *renames(("scan", ""), ("loom.config", "loom.config")),
                          env={"LOOMCACHE_PROTOCOL_MEMCACHED_PORT": str(memcached), "LOOMCACHE_HEALTH_PORT": str(http),
                               "LOOMCACHE_PROTOCOL_MEMCACHED_DATABASE": "0"})
    with node.wire() as wire, Wire(memcached) as other:
        assert "unknown command 'INCR'" in wire.ask("LOOM.ONCE", "a", "INCR", "k")
        assert [wire.ask("LOOM.ONCE", "b", "hunter2.incr", "k") for _ in range(2)] == [1, 1]
        assert wire.ask("LOOM.APPLY", "SET", "timeout", 1).startswith("ERR unknown command")
        assert wire.ask("PLUGIN", "SWAP", "eviction", "lru").startswith("ERR unknown command")
        assert " loom.apply" in node.log() and not isinstance(wire.ask("LOOM.CONFIG"), Refused)
        other.send(b"flush_all\r\n")
        assert b"ERROR" in other.line() and wire.ask("GET", "k") == b"1"
    node.health_port = http
    can = Console(node).get("session")["can"]
    assert can["clients"] and not (can["keys"] or can["settings"] or can["change_settings"])


def test_a_new_name_stays_secret(scene):
    node = launcher.start(scene, *RENAMES, *renames(("loom.config", "origins")), "--loglevel", "debug",
                          "--slowlog-log-slower-than", 0)
    with node.wire() as wire, node.wire() as monitor:
        assert monitor.ask("MONITOR") == "OK" and wire.ask(SECRET, "SET", "timeout", 100) == "OK"
        assert wire.ask("hunter2.incr", "k") == 1 and wire.ask("run", "return redis.call('hunter' .. '2.incr', 'k')", 0)
        shown = [wire.ask(*words) for words in ((SECRET, "GET", "*"), (SECRET, "GET", "launcher.renames"), ("origins",),
                                                ("SLOWLOG", "GET", 100), ("INFO", "everything"), ("CLIENT", "LIST"))]
        shown += [monitor.reply() for _ in range(3)]
    node.stop()
    printed = launcher.run(scene, *RENAMES, "--print-ini")
    assert "rename-command is omitted" in printed.stdout and "rename-command is omitted" in printed.stderr
    assert "hunter2" not in repr([shown, node.log(), printed.stdout, printed.stderr]).lower()


def test_a_busy_script_is_killed_only_by_the_new_name(scene):
    node = launcher.start(scene, *renames(("script", "s")), "--save", "", "--busy-reply-threshold", 10,
                          env={"LOOMCACHE_SERVER_THREADS": "1"})
    with node.wire() as busy, node.wire() as old, node.wire() as new:
        busy.send(command("EVAL", "while true do end", 0))
        until(lambda: new.ask("PING").startswith("BUSY"), "the script to be busy")
        old.send(command("SCRIPT", "KILL"))
        assert new.ask("PING").startswith("BUSY") and new.ask("s", "KILL") == "OK"
        assert "killed" in busy.reply() and old.reply().startswith("ERR unknown command")


def test_the_node_itself_uses_the_original_names(scene):
    """The import replays the new names of an AOF, and uses RESTORE. MIGRATE uses DUMP and DEL."""
    scene.file("appendonly.aof", launcher.rdb(a="1") + command("HUNTER2.incr", "a") + command("incr", "a"))
    args = [*renames(("incr", "x"), ("x", "hunter2.incr"), *((name, "") for name in (
        "restore", "dump", "del", "multi", "exec", "dbsize", "info", "config"))), "--appendonly", "yes"]
    node, target = launcher.start(scene, *args), scene.node()
    with node.wire() as wire, target.wire() as other:
        assert wire.ask("MIGRATE", "127.0.0.1", target.port, "a", 0, 60000) == "OK" and other.ask("GET", "a") == b"3"
        assert wire.ask("hunter2.incr", "a") == 1
    node.kill()
    with launcher.start(scene, "--appendonly", "yes").wire() as wire:
        assert wire.ask("INCR", "a") == 2


def test_invalid_directives(scene):
    for pairs, message in [([("hunter2", "a")], "number 1: no such command"), ([("config|get", "")], "no such command"),
                           ([("keys", ""), ("KEYS", "")], "number 2: no such command"), ([("", "")], "no such command"),
                           ([("keys", "GET")], "already exists"), ([("keys", "hunter2 b")], "without spaces"),
                           ([("keys", "hunter2"), ("get", "HUNTER2")], "already exists"),
                           ([("keys",)], "its new name")]:
        done = launcher.run(scene, *renames(*pairs))
        assert done.returncode == 1 and message in done.stderr and "hunter2" not in done.stderr.lower(), done.stderr
    assert not (scene.directory / "loomcache-data").exists()
