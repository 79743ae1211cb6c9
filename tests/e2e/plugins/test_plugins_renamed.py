"""This suite tests that the server knows a data command only by its definition, and never by its name.

The plugin `renamed` is the strings plugin with "x." before each name (tests/e2e.cmake). Every test gives the same
calls to the original and to the copy, each with its own keys, and compares what happens."""
import re

import pytest

from kit import tier, where
from kit.cache_cluster import partitions_for_tsan
from kit.command_examples import EXAMPLES, Values
from kit.console import Console
from kit.durable import NO_SYNC, ask_all
from kit.modes import in_every_mode, on, replicated, sharded, with_a_wal
from kit.plugins import answer, fixture
from kit.preload import Clock
from kit.row_service import RowService
from kit.until import until
from kit.wire import Refused

RENAMED = {"plugins__load": fixture("renamed_command_strings"), "plugins__commands": "renamed"}
# K and L are keys, and AT is a Unix time in seconds. Some values have the name of an option.
CALLS = [line.strip().split() for line in """
    GET K; MGET K L; STRLEN K; GETRANGE K 0 0; SUBSTR K 0 0; DIGEST K; LCS K L LEN;
    SET K 2; SET K get; SET K 2 NX; SET K 2 XX; SET K 2 GET; SET K 2 KEEPTTL; SET K 2 EX 1000; SET K 2 EXAT AT;
    SET K 2 IFEQ 1; SET K 2 IFNE ex; SET K 2 IFNE exat EXAT AT; SET K 2 bogus;
    SETNX K 2; SETEX K 1000 2; PSETEX K 1000000 2; SETRANGE K 0 2;
    MSET K 2; MSET K 2 L 3; MSET K 2 L; MSETNX K 2; MSETNX K 2 L 3;
    MSETEX 1 K nx; MSETEX 1 K 2 NX; MSETEX 2 K 2 L 3 KEEPTTL; MSETEX 2 K exat L 3 EXAT AT;
    GETDEL K; DELEX K; DELEX K IFEQ 1; DELIFEQ K 1; GETEX K; GETEX K PERSIST; GETEX K EXAT AT; GETEX K EXAT 1;
    INCR K; DECR K; INCRBY K 2; DECRBY K 1; INCRBYFLOAT K 2; INCREX K; INCREX K BYINT 2 EXAT AT""".split(";")]


def calls_of_other_commands():
    """Yields the examples of the plugin's commands that CALLS omits, so that a new command needs no entry there."""
    table = (where.SOURCE / "plugins/command/strings/table.c").read_text()
    names = set(re.findall(r'{\.name = "([^"]+)"', table)) - {words[0].lower() for words in CALLS}
    for example in EXAMPLES:
        if example.names[0] in names:
            words = Values(prefix="@", long="2").expand(example.commands[-1])[-1]
            yield ["K" if word.startswith(b"@") else word.decode() for word in words]


CALLS += list(calls_of_other_commands())


def call(prefix, words, key, at=2**32):
    names = {"K": key, "L": f"{key}.other", "AT": at}
    return [prefix + words[0], *(names.get(word, word) for word in words[1:])]


def unnamed(reply):
    """Removes the name of the command and of the key from an error."""
    return re.sub(r"x\.|\S*\{[^}]*\}\S*", "", reply) if isinstance(reply, Refused) else reply


def compare(observe, calls=CALLS):
    """Calls observe(prefix, words, key) for the original and the copy, and returns the results by the call."""
    results = [{" ".join(words): observe(prefix, words, f"{{{i}}}{len(prefix)}") for i, words in enumerate(calls)}
               for prefix in ("", "x.")]
    assert results[1] == results[0]
    return results[0]


def test_the_calls_cover_the_plugin(scene):
    names = scene.node(**RENAMED).wire().ask("COMMAND", "LIST", "FILTERBY", "PATTERN", "x.*")
    assert {name.decode()[2:].upper() for name in names} == {words[0] for words in CALLS}


@in_every_mode(**RENAMED, **NO_SYNC, **partitions_for_tsan())
@pytest.mark.parametrize("state", ["cached", "only_a_row", "absent"])
def test_with_a_source(scene, start, mode, state):
    service = RowService(scene)
    writes = {"write": "through", "delete_rows": "true"} if mode.has_wal else {}
    node = start(**service.section(ttl="1h", **writes))
    answer(node, "X.GET", "ready")
    wire = node.wire()

    def observe(prefix, words, row):
        if state != "absent":
            service.rows[row] = service.rows[f"{row}.other"] = "1"
        if state == "cached":
            assert wire.ask("MGET", f"t:{row}", f"t:{row}.other") == [b"1", b"1"]
        service.requests.clear()
        reply = unnamed(wire.ask(*call(prefix, words, f"t:{row}")))
        methods = {method for method, name, _ in service.requests if name == row}
        return reply, methods, service.rows.get(row), wire.ask("MGET", f"t:{row}")

    results = compare(observe)
    if state == "only_a_row":
        assert "GET" not in results["SET K 2"][1] and results["SET K 2 NX"] == (None, {"GET"}, "1", [b"1"])
        assert not mode.has_wal or results["GETDEL K"] == (b"1", {"GET", "DELETE"}, None, [None])
        assert not mode.has_wal or "would not expire" in results["SETEX K 1000 2"][0]


def test_a_row_that_is_too_large_to_be_cached(scene):
    service = RowService(scene, large="x" * 3 * 2**20)
    wire = scene.node(**RENAMED, **service.section(value_max="4MiB"), storage__max_memory="2MiB").wire()
    assert wire.ask("GET", "t:large") == wire.ask("X.GET", "t:large") == service.rows["large"].encode()


@on(with_a_wal, **RENAMED, **NO_SYNC)
def test_several_keys_keep_the_expiry_of_their_rows(scene, start):
    service = RowService(scene, a="1", b="1")
    wire = start(**service.section(ttl="1h", write="behind")).wire()
    assert wire.ask("MGET", "t:b") == [b"1"]
    assert wire.ask("X.MSETEX", 3, "t:a", 3, "t:b", 2, "t:a", 2, "KEEPTTL") == 1
    until(lambda: service.rows == {"a": "2", "b": "2"}, "the rows")


def test_with_a_tier(scene):
    wire = scene.node(**RENAMED, **tier.on_disk(scene.directory / "tier", eviction__policy="fifo")).wire()
    keys = [f"{{{i}}}{n}{suffix}" for i in range(len(CALLS)) for n in (0, 2) for suffix in ("", ".other")]
    assert set(ask_all(wire, [("SET", key, tier.value(0)) for key in keys])) == {"OK"}
    tier.fill(wire, range(3000))

    def observe(prefix, words, key):
        before = wire.info("all")["storage_reads"]
        return unnamed(wire.ask(*call(prefix, words, key))), wire.info("all")["storage_reads"] - before

    results = compare(observe)
    assert [results[name][1] for name in ("SET K 2", "SET K get", "SET K 2 GET", "SET K 2 IFEQ 1")] == [0, 0, 1, 1]
    assert wire.info("all")["storage_locked_reads"] == 0


@on(replicated, **RENAMED, **NO_SYNC)
@pytest.mark.parametrize("selects", [[], [("SELECT", 1), ("SELECT", 0)]], ids=["alone", "after_select"])
def test_at_a_follower(start, selects):
    node = start()
    answer(node, "X.GET", "ready")
    wire = node.wire()

    def observe(prefix, words, key):
        def is_local():
            before = wire.info("all")["loom_cluster_forwards"]
            ask_all(wire, [*selects[:1], call(prefix, words, key), *selects[1:]])
            return wire.info("all")["loom_cluster_forwards"] == before

        # A busy follower may forward any read.
        return until(is_local, f"{prefix}{words[0]} to run at the follower")

    compare(observe, CALLS[:6])


@on(slow=[sharded], **RENAMED)
def test_across_raft_groups(start):
    node = start()
    keys = [f"key{i}" for i in range(20)]
    assert answer(node, "X.MSET", *(word for key in keys for word in (key, key))) == "OK"
    assert node.wire().ask("X.MGET", *keys) == [key.encode() for key in keys]


def test_after_a_step_of_the_clock(scene):
    clock = Clock(scene, 0)
    wire = scene.node(env=clock.env, **RENAMED).wire()
    clock.set(5 * 3600)

    def observe(prefix, words, key):
        wire.ask("SET", key, 1)
        wire.ask(*call(prefix, words, key, clock.now_s() + 1000))
        return 800 < wire.ask("TTL", key) <= 1001

    assert all(compare(observe, [words for words in CALLS if "AT" in words]).values())


def test_under_acl_rules(scene):
    wire = scene.node(**RENAMED).wire()
    users = {"reads": "+@all %R~*", "writes": "+@all %W~*", "read_commands": "+@read ~*", "fast": "+@fast ~*",
             "no_strings": "+@all -@string ~*"}
    for name, rules in users.items():
        assert wire.ask("ACL", "SETUSER", name, *rules.split()) == "OK"

    def observe(prefix, words, key):
        return {name for name in users if wire.ask("ACL", "DRYRUN", name, *call(prefix, words, key)) == "OK"}

    results = compare(observe)
    assert "writes" in results["SET K get"] - results["SET K 2 GET"]


def test_in_the_console(scene):
    node = scene.node(**RENAMED)
    wire = node.wire()
    assert ask_all(wire, [("SET", "text", 1), ("JSON.SET", "document", "$", "{}")]) == ["OK", "OK"]

    def sees_keys(prefix, words, user):
        rules = "on", ">pw", "~*", "+scan", "+type", "+pttl", f"+{prefix}{words[0]}"
        assert wire.ask("ACL", "SETUSER", user, *rules) == "OK"
        return set(Console(node).login(user, "pw").keys()) == {"text", "document"}

    results = compare(sees_keys, sorted({(words[0],) for words in CALLS}))
    assert results["GET"] and results["MGET"] and not results["STRLEN"] and not results["SET"]
    assert sees_keys("", ["json.get"], "json")
