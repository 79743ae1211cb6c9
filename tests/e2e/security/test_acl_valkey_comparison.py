"""This suite compares ACL CAT and ACL DRYRUN with a real Valkey server for every command.

It uses one user per category, and users with key patterns, channel patterns and selectors. A command that DRYRUN
refuses must also be refused when it is executed.
"""
import random

import pytest

from kit import valkey, where
from kit.command_table import SHAPES, ask_all, calls_of, entries
from kit.wire import Refused, Wire

# LoomCache is deliberately stricter for these commands.
# See the section "ACL" of docs/reference/differences-from-redis.md.
OTHER_KEYS = {"hgetex", "debug|object", "debug|digest-value"}
OTHER_DATABASES = OTHER_KEYS | {"move", "copy"}
# Valkey finds no keys in these commands without a source or a key count, so SHAPES provides their calls.
NEED_SHAPES = {"pfmerge", "zdiffstore", "zinterstore", "zunionstore"}
# Valkey has changed the categories of these commands since 8.0.
CHANGED_SINCE_8 = {"wait", "waitaof"}
USERS = ["+@all %R~r %W~w ~rw &r*", "+@all -@write +set +client|id -config ~*", "-@all +select|0 +@read -@slow ~r*",
         "(+@read ~r) (+@write ~w &*) (+@all -@keyspace %W~*)", "+@all ~[^w]* -@fast +@hash -hget"]
DATABASE_USERS = ["+@all ~* &* db=1", "+@read ~* db=0,2 (+@write ~w db=1)", "+@all ~* resetdbs"]


def rows(wire):
    """Returns {name: (arity, categories)} for all commands and subcommands."""
    return {name: (entry[1], set(entry[6])) for name, entry in entries(wire).items()}


def both(scene):
    theirs = Wire(valkey.start(scene))
    return scene.node().wire(), theirs, theirs.ask("ACL", "SETUSER", "probe", "alldbs") == "OK"


@pytest.mark.slow
def test_every_command_category_and_user(scene):
    ours, theirs, has_databases = both(scene)
    own, other = rows(ours), rows(theirs)
    names = sorted(own.keys() & other.keys() - (set() if has_databases else CHANGED_SINCE_8))
    assert len(names) > (330 if where.has_wal() else 300)
    assert {name: own[name][1] for name in names if own[name][1] != other[name][1]} == {}
    categories = [each.decode() for each in ours.ask("ACL", "CAT")]
    assert [categories.pop() for _ in range(3)] == ["memcached", "json", "bloom"]  # Valkey lacks them.
    assert categories == [each.decode() for each in theirs.ask("ACL", "CAT")]
    for category in categories:
        listed = {each.decode() for each in ours.ask("ACL", "CAT", category)}
        assert listed == {name for name in own if f"@{category}" in own[name][1]}, category
    shaped = [each.split() for each in SHAPES]
    usable = [name for name in names if own[name][0] == other[name][0] and name != "debug"
              and not any(each.startswith(name + "|") for each in own)]
    calls = [words for name in usable if name not in NEED_SHAPES for words in calls_of(name, own[name][0])]
    calls += shaped
    users = [(f"{rule} ~* &*", [calls_of(name, own[name][0])[0] for name in usable])
             for category in categories for rule in (f"+@{category}", f"+@all -@{category}")]
    users += [(rules, [each for each in calls if each[0] not in OTHER_KEYS]) for rules in USERS]
    users += [(rules, [each for each in calls if each[0] not in OTHER_DATABASES]) for rules in DATABASE_USERS
              if has_databases]
    wrong, n = [], 0
    for rules, each in users:
        asked = [["ACL", "SETUSER", "u", "reset", *rules.split()], *(["ACL", "DRYRUN", "u", *words] for words in each)]
        wrong += [(rules, words[3:], a, b) for words, a, b in zip(asked, ask_all(ours, asked), ask_all(theirs, asked))
                  if a != b]
        n += len(each)
    assert not wrong and n > 15000, f"{len(wrong)} of {n} differ: " + "\n".join(map(str, wrong[:40]))


def test_what_a_dry_run_refuses_is_refused(scene):
    """The test covers all commands, including LoomCache's own, with one user per category."""
    node = scene.node()
    admin, wire = node.wire(), node.wire()
    own = rows(admin)
    assert admin.ask("ACL", "SETUSER", "u", "on", "nopass") == wire.ask("AUTH", "u", "x") == "OK"
    calls = [words for name, (arity, _) in own.items() for words in calls_of(name, arity)[-1:]
             if "|" in name or not any(each.startswith(name + "|") for each in own)]
    for rules in [f"+@{each.decode()} ~*" for each in admin.ask("ACL", "CAT")] + USERS:
        assert admin.ask("ACL", "SETUSER", "u", "reset", "on", "nopass", *rules.split()) == "OK"
        dry = ask_all(admin, [["ACL", "DRYRUN", "u", *words] for words in calls])
        refused = [words for words, said in zip(calls, dry) if said != "OK"]
        for words, said in zip(refused, ask_all(wire, refused)):
            assert isinstance(said, Refused) and said.startswith("NOPERM"), (rules, words, said)
        assert refused


@pytest.mark.needs_wal
@pytest.mark.slow
def test_rules_are_written_back_as_valkey_does(scene):
    ours, theirs, has_databases = both(scene)
    words = """on off nopass resetpass >a >b reset ~* ~a %R~a %W~a %RW~b %x~ allkeys resetkeys &* &c resetchannels
        +@all -@all nocommands +@hash -@hash +@Slow +get -GET +config -config +config|get
        -config|set +config|x +select|0 -select|0 +select +nosuch (+get ~k) () ) clearselectors
        skip-sanitize-payload""".split()
    words += ["db=1", "db=2,0", "db=", "alldbs", "resetdbs"] * has_databases
    rng = random.Random(1)
    asked = [each for _ in range(400) for each in (["ACL", "SETUSER", "u", *rng.choices(words, k=rng.randint(1, 4))],
                                                   ["ACL", "GETUSER", "u"])]
    assert ours.ask("HELLO", 3) and theirs.ask("HELLO", 3)
    for each, a, b in zip(asked, ask_all(ours, asked), ask_all(theirs, asked)):
        for part in [a, *a[b"selectors"]] if isinstance(a, dict) and not has_databases else []:
            del part[b"databases"]
        # The servers differ in which of several errors they report, and LoomCache hides passwords.
        assert a == b or (isinstance(a, Refused) and isinstance(b, Refused) and "(+get" in each), f"{each}\n{a}\n{b}"
