"""This suite sweeps the command table: no rule gives a user more through LoomCache's own commands than in Redis.

The equivalents come from the definitions, through `loomcache --commands`. A command that Redis lacks fails the sweep
unless its definition names its equivalents, or states that it has none.
"""
import re
import subprocess

import pytest

from kit import modes, valkey, where
from kit.cache_cluster import partitions_for_tsan
from kit.command_table import ask_all, calls_of, entries, text
from kit.plugins import fixture
from kit.scene import free_port
from kit.wire import Wire

EVERYTHING = {"plugins__load": fixture("options"), "plugins__commands": "options", "source_DOT_t__plugin": "http",
              "source_DOT_t__prefix": "t:", "source_DOT_t__url": "http://localhost:1/{id}",
              "protocol_DOT_memcached__port": free_port, "protocol_DOT_memcached__database": 1, **partitions_for_tsan()}
# Only Redis 8, Valkey 9, their modules or their Sentinel have these commands.
IN_OTHER_SERVERS = re.compile(r"(json|bf)\..*|(sentinel|hotkeys)(\|.*)?|delex|delifeq|digest|increx|msetex|xackdel"
                              r"|xdelex|hp?(expire|expireat|expiretime|ttl)|hpersist|hgetdel|hgetex|hsetex")
# These are the only commands of LoomCache's own that an application sends.
FOR_APPLICATIONS = re.compile(r"mc\..*|loom\.once")
# A definition must name at least these equivalents.
EXPECTED = {"plugin|swap": "config|set", "plugin|load": "module|load", "plugin|list": "module|list",
            "plugin|info": "config|get", "loom.config": "config|get", "loom.apply|set": "config|set",
            "loom.restore": "restore", "loom.backup|read": "sync psync", "loom.cluster|remove": "cluster|forget",
            "loom.advisor|tracestart": "monitor", "loom.top": "hotkeys|get", "loom.figures": "info",
            "mc.get": "get", "mc.set": "set", "mc.delete": "del unlink", "mc.invalidate": "del unlink"}


def equivalents():
    """Returns the list of equivalents of each command that declares one."""
    page = subprocess.run([where.program(), "--commands"], capture_output=True, text=True, check=True, env={},
                          timeout=60).stdout.lower()
    found = {name.replace(" ", "|"): [] if names == "none" else [each.replace(" ", "|") for each in names.split(", ")]
             for name, names in re.findall(r"^\| \*\*(.+?)\*\*.* redis equivalents: (.+)\. \|", page, re.M)}
    # The page lacks the commands that exist only with a third party's plugin or with a source.
    return {**found, "options.repair": ["hset"], "loom.source": [], "loom.source_ro": []}


def runnable(wire):
    """Returns the entries of COMMAND without the containers and their help, which do nothing."""
    return {name: entry for name, entry in entries(wire).items() if not entry[9] and not name.endswith("|help")}


def allowed(wire, table, rules, names):
    """Returns the commands that a user with these rules may run."""
    calls = [["ACL", "DRYRUN", "u", *calls_of(name, table[name][1])[0]] for name in names]
    replies = ask_all(wire, [["ACL", "SETUSER", "u", "reset", "~*", "&*", *rules.split()], *calls])
    assert replies[0] == "OK" and all(reply == "OK" or b"no permissions to run" in reply for reply in replies), replies
    return {name for name, reply in zip(names, replies[1:]) if reply == "OK"}


@pytest.mark.slow
@pytest.mark.needs_wal
def test_every_command_is_of_redis_or_declares_its_equivalents(scene):
    theirs, declared = entries(Wire(valkey.start(scene))), equivalents()
    ours = [name for name in runnable(scene.node(**EVERYTHING).wire()) if not name.startswith("debug|")]
    own = {name for name in ours if name not in theirs and not IN_OTHER_SERVERS.fullmatch(name)}
    assert own - declared.keys() == set(), "set .acl.redis_commands, which may be empty"
    assert {name for name in EXPECTED if not set(EXPECTED[name].split()) <= set(declared[name])} == set()


@modes.in_every_mode()
def test_no_rule_allows_more_than_in_redis(start):
    node = start(**EVERYTHING)
    wire = node.wire()
    table = runnable(wire)
    declared = {name: others for name, others in equivalents().items() if name in table}
    assert len(declared) > 40 and re.findall(r"unknown Redis command.*", node.log()) == []
    assert allowed(wire, table, "+@all", declared) == declared.keys()
    named = {other for others in declared.values() for other in others}
    for rule in sorted(named | {other.split("|")[0] for other in named}):
        denied = [name for name, others in declared.items() if any(rule in (o, o.split("|")[0]) for o in others)]
        assert allowed(wire, table, f"+@all -{rule}", denied) == set(), rule

    names = sorted(declared.keys() | named & table.keys())
    for category in map(text, wire.ask("ACL", "CAT")):
        left = allowed(wire, table, f"+@all -@{category}", names)
        assert [name for name in left & declared.keys() if set(declared[name]) & table.keys() - left] == [], category
        # A plugin's own category does not occur in the rules of a Redis server.
        given = allowed(wire, table, f"+@{category}", names) if category != "memcached" else set()
        gained = [name for name in given & declared.keys()
                  if (others := set(declared[name]) & table.keys()) and not others & given]
        # @admin and @dangerous make an operator, and Redis' own operators' commands are in @slow.
        assert [name for name in gained if category not in ("admin", "dangerous", "slow")
                or FOR_APPLICATIONS.fullmatch(name)] == [], category


@modes.in_every_mode()
def test_only_operators_get_the_commands_of_operators(start):
    wire = start(**EVERYTHING).wire()
    table = runnable(wire)
    own = [name for name in equivalents() if name in table and not FOR_APPLICATIONS.fullmatch(name)]
    operators = {name for name, entry in table.items() if "@admin" in entry[6]}
    assert set(own) - operators == set()
    assert [name for name in operators
            if "@dangerous" not in table[name][6] or {"@read", "@write", "@keyspace"} & set(table[name][6])] == []
    for rules in "+@read +@write +@keyspace", "+@all -@admin", "+@all -@dangerous":
        assert allowed(wire, table, rules, operators) == set(), rules
    assert allowed(wire, table, "+@fast", own) == set()
    assert allowed(wire, table, "+@admin", operators) == operators
    assert allowed(wire, table, "+@all -@write", ["loom.restore", "loom.restoring", "options.repair"]) == set()
