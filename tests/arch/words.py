#!/usr/bin/env python3
"""Usage: words.py [PATH ...]

Checks the vocabulary of the sources and the documentation, or only of the files under the paths.
docs/development/writing.md has the rules. This script enforces the mechanical part of them:

* Identifiers, file names, strings, comments and Markdown do not use the words in RETIRED.
* No function has the name of a non-static function elsewhere, and no two functions in one
  directory have the same name. Stack traces, profiles and searches depend on unique names.
* Every loom_ or LOOM_ name in the README, the plugin guides and the public headers exists in the API.
* Every C file begins with a comment, and no comment has the form "name - fragment".
* Comments and documents use nouns: the PRONOUNS occur less than PRONOUNS_PER_1000 times per
  1,000 words.

It prints each finding as path:line, and then "N passed, N failed".
"""
import collections
import functools
import pathlib
import re
import sys

from tree import ROOT, source_files

PRODUCT = ("core", "plugins", "tools", "include", "examples")
FROZEN = ("tests/abi/v1.", "tests/fuzz/corpus/")
WORD_LIST = "docs/development/writing.md"  # This page has to name the words that it forbids.

# Each pattern maps to the standard term. These words are rejected everywhere.
RETIRED = {
    "doors?": "plugin API", "rooms?": "capacity, free space, directory", "loans?|lent": "borrowed buffer",
    "strangers?": "unauthenticated connection", "founders?|founding": "bootstrap node, bootstrap",
    "folders?": "directory", "facts": "statistics", "adapters?": "Raft", "mesh": "cluster bus",
    "journal": "WAL", "ledger": "replicated ACL state", "keeper": "update queue", "errands?": "request",
    "census": "subscriber counts", "audiences?": "receiver", "allowances?": "quota", "heirs?": "transfer target",
    "vetted": "validated", "ballots?": "vote", "verdicts?": "result", "wish(?:es)?": "desired state",
    "blamed?": "attribution", "confined?": "sandbox", "forests?": "collection root", "dialogues?": "RESP client",
    "patience": "timeout", "chores": "maintenance", "anew": "again", "kin": "related", "upstairs": "higher layer",
    "in force": "active", "under way": "in progress", "for good": "permanently", "volatile nodes?": "in-memory node",
    "lanes?": "submit queue", "obey": "handle", "steer": "reconcile", "bury": "remove", "stir": "propose",
    "regress": "log loss check", "takeover": "force new cluster", "richest": "largest", "debt": "reservation",
    "guests?": "plugin instance", "pictures?": "copy", "go_home": "transfer to preferred",
    "(?:no|some|any|every)body|whoever": "a noun that names the thread, client or node",
}
# These words are ordinary English in a sentence, but a private meaning in an identifier.
RETIRED_NAMES = {
    "say|says|said": "reply, message", "tell|told": "send, notify", "hear|heard": "receive", "fact": "statistic",
    "sentences?": "message", "rights": "permissions", "judged?": "authorize", "promises?": "pending reply",
    "taking": "capture", "a?lone": "standalone, sole_voter", "sound": "valid", "what": "a noun", "tasks?": "request",
}
# Names that cannot change: names in other software.
EXEMPT = re.compile(r"Redis adapter|redis-adapter|Systems Journal")
PRONOUNS = re.compile(r"\b(what|who|whose|those|ones)\b", re.IGNORECASE)
PRONOUNS_PER_1000 = 3

COMMENT_OR_LITERAL = re.compile(r"""/\*.*?\*/|//[^\n]*|"(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])*'""", re.DOTALL)
DEFINITION = re.compile(r"^(?=[a-zA-Z_])((?:[^;={}#\n]*\n)??[^;={}#\n]*?)\b(?!__attribute__|target\()"
                        r"([a-z_][a-z0-9_]*)\([^;{}]*\)\s*\{", re.M)
STATIC = re.compile(r"\bstatic\b|INLINE\b")
FRAGMENT = re.compile(r"/\* [\w./]+(?:, \w+)* - ")
IDENTIFIER = re.compile(r"\b[A-Za-z_]\w*")
API_NAME = re.compile(r"\b(?:loom|LOOM)_\w*[^\W_]\b")


def blank(text):
    return "\n".join(" " * len(line) for line in text.split("\n"))


@functools.cache
def split(text):
    """Returns the code, the comments and the literals of a C file, each with the original offsets."""
    code, comments, literals, end = [], [], [], 0
    for match in COMMENT_OR_LITERAL.finditer(text):
        before, end, is_comment = text[end:match.start()], match.end(), match[0][0] == "/"
        code += [before, blank(match[0])]
        comments += [blank(before), match[0] if is_comment else blank(match[0])]
        literals += [blank(before), blank(match[0]) if is_comment else match[0]]
    return "".join(code) + text[end:], "".join(comments), "".join(literals)


def retired(text, words):
    """Yields (offset, message) for each use of one of the words."""
    text = EXEMPT.sub(lambda match: blank(match[0]), text).lower()
    for match in re.finditer(rf"(?<![a-z])(?=[a-z])(?:{'|'.join(words)})(?![a-z])", text):
        term = next(term for pattern, term in words.items() if re.fullmatch(pattern, match[0]))
        yield match.start(), f'instead of "{match[0]}", write: {term}'


def source_findings(name, text):
    code, comments, literals = split(text)
    if not text.startswith("/*"):
        yield 0, "begin the file with a comment that describes it"
    if not name.startswith(PRODUCT):
        yield from retired(comments[:text.find("*/")], RETIRED)
        yield from ((0, "write the comment as a sentence") for _ in FRAGMENT.finditer(text, 0, 100))
        return
    yield from ((match.start(), "write the comment as a sentence") for match in FRAGMENT.finditer(comments))
    yield from retired(comments, RETIRED)
    yield from retired(code, RETIRED | RETIRED_NAMES)
    yield from retired(literals, RETIRED)


def duplicate_functions(sources):
    """Yields (file, offset, message) for each function that reuses another function's name."""
    by_name = collections.defaultdict(list)
    for name, text in sources.items():
        for match in DEFINITION.finditer(split(text)[0]):
            if match[2] != "main" and not match[2].startswith(("__", "loom_plugin_entry")):
                by_name[match[2]].append((name, match.start(2), bool(STATIC.search(match[1]))))
    for function, definitions in by_name.items():
        for name, offset, _ in definitions:
            for other, _, is_static in definitions:
                is_neighbor = name.startswith(PRODUCT) and name.rpartition("/")[0] == other.rpartition("/")[0]
                is_neighbor &= name.rpartition("/")[0] != "plugins/eviction"  # Each of its files is a plugin.
                if other != name and (is_neighbor or (not is_static and other.startswith(PRODUCT))):
                    yield name, offset, f"{function}() is also defined in {other}"


def unknown_api_names(texts):
    """Yields (file, offset, message) for each name that plugin authors read about, but that the API does not have."""
    code = "".join(split(text)[0] for name, text in texts.items() if name.startswith("include/"))
    known = {*IDENTIFIER.findall(code), *(f"LOOM_E_{error}" for error in re.findall(r"\bX\((\w+)", code)), "loom_NAME"}
    for name, text in texts.items():
        if name.startswith(("README.md", "docs/plugins/", "include/", "examples/")):
            yield from ((name, match.start(), f"{match[0]} is not in the public headers")
                        for match in API_NAME.finditer(text) if match[0] not in known)


def pronoun_rate_is_low(label, texts):
    text = "\n".join(texts)
    rate = 1000 * len(PRONOUNS.findall(text)) / len(re.findall(r"[A-Za-z][\w']*", text))
    print(f"{label}: {rate:.2f} of 1,000 words are what, who, whose, those or ones (limit {PRONOUNS_PER_1000})")
    return rate < PRONOUNS_PER_1000


def read_files(*patterns):
    return {name: (ROOT / name).read_text("utf-8") for name in source_files(*patterns) if not name.startswith(FROZEN)}


def main(paths):
    sources, documents = read_files("*.c", "*.h"), read_files("*.md")
    found = {name: list(source_findings(name, text)) for name, text in sources.items()}
    found |= {name: [] if name == WORD_LIST else list(retired(text, RETIRED)) for name, text in documents.items()}
    for name, offset, message in *duplicate_functions(sources), *unknown_api_names(sources | documents):
        found[name].append((offset, message))
    results = []
    for name, text in (sources | documents).items():
        if any((ROOT / name).is_relative_to(path) for path in paths):
            findings = found[name] + [(0, f"file name: {message}") for _, message in retired(name, RETIRED)]
            for offset, message in sorted(findings):
                print(f"{name}:{text.count(chr(10), 0, offset) + 1}: {message}")
            results.append(not findings)
    comments = [split(text)[1] for name, text in sources.items() if name.startswith(PRODUCT)]
    results += [pronoun_rate_is_low("comments", comments), pronoun_rate_is_low("documents", documents.values())]
    print(f"{sum(results)} passed, {len(results) - sum(results)} failed")
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main([pathlib.Path(path).resolve() for path in sys.argv[1:]] or [ROOT]))
