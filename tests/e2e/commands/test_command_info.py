"""This suite compares COMMAND INFO, COMMAND GETKEYS and the order of INFO's fields with a real Valkey server."""
import pytest

from kit import valkey
from kit.command_table import SHAPES, ask_all, calls_of, entries
from kit.wire import Wire

pytestmark = pytest.mark.slow

# LoomCache follows Valkey 9.1. These flags were added after Valkey 8.0.
ADDED_SINCE_8 = {
    "loading": {"memory|purge", "memory|malloc-stats"},
    "stale": {"script|show", "script|flush", "script|exists"},
    "no_multi": {"client|reply", "multi", "watch"},
    "allow_busy": {"select", *(f"client|{name}" for name in
                               "caching capa getname getredir id no-evict no-touch reply setinfo setname".split())}}
MORE_SHAPES = ["SET k v IFEQ a", "PFMERGE d a b", "EVAL s 0", "EVAL s 2 a", "ZUNION 3 a b", "SORT_RO k BY p", "PING",
               "SORT k STORE a STORE b", "SORT k BY store GET store", "MSETEX 2 a 1 b 2 NX", "OBJECT ENCODING k",
               "ZUNIONSTORE d 0 a", "ZINTERSTORE d x a", "ZDIFFSTORE d 2 a", "MIGRATE h 1 k 0 1 KEYS a"]
MIGRATIONS = [["MIGRATE", "h", 1, "", 0, 1, *rest.split()]
              for rest in ("KEYS a b", "KEYS", "COPY AUTH keys KEYS a", "AUTH2 u keys KEYS a b")]


def both(scene):
    wires = scene.node().wire(), Wire(valkey.start(scene))
    scene.cleanups.append(wires[1].close)
    return wires


def comparable(name, entry, is_old):
    """Drops the notes of the key specifications, which are prose, and what depends on Valkey's version."""
    flags = [flag.replace("skip_commandlog", "skip_slowlog") for flag in entry[2]
             if not (is_old and name in ADDED_SINCE_8.get(flag, ()))]
    specs = [spec[2:] if spec[0] == b"notes" else spec for spec in entry[8]]
    return {"arity": None if is_old and name == "cluster|replicate" else entry[1], "flags": flags,
            "range": entry[3:6], "tips": entry[7], "specs": specs}


def test_every_entry_is_as_in_valkey(scene):
    ours, theirs = both(scene)
    own, other = entries(ours), entries(theirs)
    is_old = "allow_busy" not in other["select"][2]
    assert len(own.keys() & other.keys()) > 300
    pairs = {name: (comparable(name, own[name], is_old), comparable(name, other[name], is_old))
             for name in own.keys() & other.keys()}
    different = [(name, a[part], b[part]) for name, (a, b) in pairs.items() for part in a if a[part] != b[part]]
    assert not different, f"correct the definition, or plugins/internal/admin/introspect_traits.c: {different}"


def test_every_command_has_the_keys_of_valkey(scene):
    ours, theirs = both(scene)
    own, other = entries(ours), entries(theirs)
    lines = [line.split() for line in SHAPES + MORE_SHAPES if line.split()[0].lower() in other] + MIGRATIONS
    for name in sorted(own.keys() & other.keys()):
        if not own[name][9] and name != "pfmerge":  # Valkey finds no key in a PFMERGE without a source.
            words = calls_of(name, own[name][1])[0]
            first = name.count("|") + 1
            # A generated call has no valid count or keyword, so SHAPES covers the commands that need one.
            if "movablekeys" not in own[name][2]:
                lines += [words[:first] + [f"k{i}" for i in range(len(words) - first + more)] for more in (0, 2)]
    calls = [["COMMAND", how, *line] for line in lines for how in ("GETKEYS", "GETKEYSANDFLAGS")]
    different = [each for each in zip(calls, ask_all(ours, calls), ask_all(theirs, calls)) if each[1] != each[2]]
    assert not different, different


def test_info_fields_are_found_by_their_first_occurrence(scene):
    """redis-cli and other tools take the first line that contains a field's name."""
    def fields(wire):
        return [line.split(":")[0] for line in wire.ask("INFO").decode().split("\r\n") if ":" in line]

    def found_first(names):
        return {name for name in names if next(other for other in names if name in other) == name}

    own, other = map(fields, both(scene))
    assert "used_memory" in found_first(own)
    hidden = (found_first(other) & set(own)) - found_first(own)
    assert not hidden, hidden
