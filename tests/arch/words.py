#!/usr/bin/env python3
"""words.py [PATH ...] - holds the language of the C sources (or of those under the paths).

* A function's name is used once in its room, which is its folder: stack traces, profiles, grep and
  editors live on names.
* A comment names the object ("the I/O thread"), never "somebody".
* Things that have a name in the field are called by it.

Says each finding as path:line, then "N passed, N failed" in files.
"""
import collections
import pathlib
import re
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
TOPS = ("core", "plugins", "tools", "include", "examples")

VAGUE = re.compile(r"\b((no|some|any|every)body|(some|any|every)one|whoever)\b", re.IGNORECASE)
# In names and in comments.
RETIRED = {
    "lanes?": "submit queue", "tasks?": "request", "gate": "raft adapter", "obey": "handle ready",
    "steer": "reconciler", "bury": "remove drained", "stir": "propose noop", "founding": "bootstrap",
    "regress": "log loss check", "takeover": "force new cluster", "poor": "under share",
    "richest": "largest", "debt": "reservation", "guests?": "plugin instance", "pictures?": "copy",
    "go_home": "transfer to preferred",
}
# In names only: in a sentence they are plain English.
RETIRED_NAMES = {"taking": "capture", "cross": "multi_group", "a?lone": "standalone, sole_voter"}

COMMENT_OR_LITERAL = re.compile(r"""/\*.*?\*/|//[^\n]*|"(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])*'""", re.DOTALL)
DEFINITION = re.compile(r"^(?=[a-zA-Z_])[^;={}#]*?\b(?!__attribute__)([a-z_][a-z0-9_]*)\([^;{}]*\)\s*\{", re.MULTILINE)


def blank(text):
    return re.sub(r"[^\n]", " ", text)


def code_and_comments(text):
    """Two texts with the offsets of the given one: only its code, and only its comments."""
    code, comments, end = [], [], 0
    for match in COMMENT_OR_LITERAL.finditer(text):
        before, end = text[end:match.start()], match.end()
        code += [before, blank(match[0])]
        comments += [blank(before), match[0] if match[0][0] == "/" else blank(match[0])]
    return "".join(code) + text[end:], "".join(comments)


def retired(text, words):
    for match in re.finditer(rf"(?<![a-z])(?:{'|'.join(f'({w})' for w in words)})(?![a-z])", text.lower()):
        yield match.start(), f'"{match[0]}" is called: {list(words.values())[match.lastindex - 1]}'


def findings(file, text, defined):
    """Every (offset, sentence) about one file. defined: the room's functions so far, name -> file."""
    code, comments = code_and_comments(text)
    for match in DEFINITION.finditer(code):
        if defined.setdefault(match[1], file) != file:
            yield match.start(1), f"{match[1]}() is also in {defined[match[1]].name}"
    for match in VAGUE.finditer(comments):
        yield match.start(), f'"{match[0]}": name the object'
    yield from retired(comments, RETIRED)
    yield from retired(code, RETIRED | RETIRED_NAMES)


def main(paths):
    rooms = collections.defaultdict(dict)
    passed = failed = 0
    for file in sorted(file for top in TOPS for file in (ROOT / top).rglob("*.[ch]")):
        if not any(file.is_relative_to(path) or file.parent == path.parent for path in paths):
            continue
        text = file.read_text("utf-8")
        found = sorted(findings(file, text, rooms[file.parent]))
        if any(file.is_relative_to(path) for path in paths):
            for offset, sentence in found:
                line = text.count("\n", 0, offset) + 1
                print(f"{file.relative_to(ROOT)}:{line}: {sentence}")
            passed, failed = passed + (not found), failed + bool(found)
    print(f"{passed} passed, {failed} failed")
    return 1 if failed or not passed else 0


if __name__ == "__main__":
    sys.exit(main([pathlib.Path(path).resolve() for path in sys.argv[1:]] or [ROOT]))
