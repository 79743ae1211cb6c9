"""This module describes the ACL categories and the required permissions of commands, as the lines of RECORD."""
import re

from kit import where
from kit.command_examples import EXAMPLES
from kit.command_table import entries, pairs, text
from kit.scene import Scene

RECORD = where.SOURCE / "tests" / "fixtures" / "acl-permissions.txt"

# These calls probe how options are told from values. Numbers serve as the names of keys, channels and databases.
CALLS_WITH_OPTIONS = {
    "set": ["3 4 get", "3 4 nx GET", "3 get"],
    "bitfield": ["3 get u8 4", "3 set u8 4 5", "3 get u8 4 INCRBY u8 5 6", "set get u8 4"],
    "sort": ["3 store 4", "3 by 4* store 5", "3 by 4", "3 get 4", "3 by store 4", "3 limit store 4 store 5 store 6"],
    "sort_ro": ["3 by 4*", "3 get 4"],
    "migrate": ["3 4 _ 5 6 keys 7 8", "3 4 _ 5 6 auth keys keys 7", "3 4 _ 5 6 auth2 7 keys keys 8",
                "3 4 5 6 7 keys 8"],
    "copy": ["3 4 db 5", "3 4 replace DB 5"],
    "loom.once": ["3 set 4 5", "3 set 4 5 get", "3 incr 4", "3 move 4 5"],
}


def plain_call(name, arity, key_specs):
    """Returns a call with distinct arguments, and with two keys wherever a count or a keyword introduces them."""
    words = name.split("|")
    words += [str(i + 2) for i in range(len(words), arity if arity > 0 else 2 - arity)]
    for spec in map(pairs, key_specs):
        begin, find = pairs(spec["begin_search"]), pairs(spec["find_keys"])
        if text(begin["type"]) == "keyword" and name != "migrate":  # CALLS_WITH_OPTIONS covers its KEYS option.
            words += [text(pairs(begin["spec"])["keyword"]).lower()] + [str(len(words) + 20 + i) for i in range(4)]
        elif text(begin["type"]) == "unknown" and "OW" in spec["flags"]:  # This is the destination of SORT.
            words += ["store"] + [str(len(words) + 20 + i) for i in range(4)]
        elif text(find["type"]) == "keynum":
            words[pairs(begin["spec"])["index"]] = "2"
    return words


def permissions(wire, call):
    """Returns 'argument=permission' for each argument that needs a permission."""
    def result(*rules):
        assert wire.ask("ACL", "SETUSER", "probe", "reset", "on", "+@all", *rules) == "OK"
        return text(wire.ask("ACL", "DRYRUN", "probe", *call))

    found, words = [], [word for word in dict.fromkeys(call[1:]) if word]
    if result("&*") != "OK":
        for word in words:
            others = [f"~{other}" for other in words if other != word]
            if f"'{word}' key" in result("&*", *others):
                enough = [right for right in "RW" if "' key" not in result("&*", *others, f"%{right}~{word}")]
                found.append(f"{word}={'|'.join(enough) or 'RW'}")
        if result("&*", *(f"~{word}" for word in words)) != "OK":
            found.append("patterns=" + ("R" if result("&*", "%R~*", *(f"~{w}" for w in words)) == "OK" else "RW"))
    if result("~*") != "OK":
        kind = "channel" if result("~*", "&?*") == "OK" else "channel-pattern"
        found += [f"{word}={kind}" for word in words
                  if result("~*", *(f"&{other}" for other in words if other != word)) != "OK"]
    databases = ["0"] + [word for word in words if word.isdigit() and int(word) < 16]
    if result("~*", "&*", "db=" + ",".join(databases)) != "OK":
        return found + ["db=all"]
    if result("~*", "&*", "db=1") != "OK":
        found += [f"db={db}" for db in databases
                  if result("~*", "&*", "db=" + ",".join(["1", *(d for d in databases if d != db)])) != "OK"]
    return found


def calls_with_keywords(wire, name, plain):
    """Yields the plain call with each keyword of the command's examples that changes its permissions."""
    texts = [example.commands[-1] for example in EXAMPLES if name in example.names]
    keywords = sorted({word.lower() for text in texts for word in re.findall(r" ([A-Z]+)\b", text)} - set(plain))
    needed = permissions(wire, plain)
    for keyword in keywords:
        changes = set(needed) ^ set(permissions(wire, [*plain, keyword]))
        if any(not change.startswith(f"{keyword}=") for change in changes):  # It may also be taken for a key.
            yield [*plain, keyword]


def describe(wire, info):
    name, arity, categories, key_specs, subcommands = text(info[0]), info[1], info[6], info[8], info[9]
    yield f"{name}: {' '.join(map(text, categories))}"
    calls = [] if subcommands else [plain_call(name, arity, key_specs)]
    if calls and arity < 0:
        calls += list(calls_with_keywords(wire, name, calls[0]))
    calls += [[name, *(word.strip("_") for word in call.split())] for call in CALLS_WITH_OPTIONS.get(name, [])]
    for call in calls:
        if needed := permissions(wire, call):
            yield f"{name}: {' '.join(word or '_' for word in call)} -> {' '.join(needed)}"


def lines_of(wire, recorded=()):
    """Returns the recorded lines, and among them the lines of every command that has none."""
    known = {line.partition(":")[0] for line in recorded}
    new = [line for name, info in entries(wire).items() if name not in known for line in describe(wire, info)]
    return sorted([*recorded, *new], key=lambda line: line.partition(":")[0].split("|"))


def read_record():
    """Returns the comments and the other lines."""
    lines = RECORD.read_text().splitlines()
    return [line for line in lines if line[0] == "#"], [line for line in lines if line[0] != "#"]


def completed_record(build):
    """Returns the text of RECORD with the new commands of a build. It changes no line, so it cannot hide a mistake."""
    where.set_build(build)
    scene, (comments, recorded) = Scene(), read_record()
    try:
        with scene.node().wire() as wire:
            return "".join(f"{line}\n" for line in comments + lines_of(wire, recorded))
    finally:
        scene.kill()
