#!/usr/bin/env python3
"""Usage: words.py [PATH ...]

Checks the names and comments of the sources and the documentation, or only of the files under the
paths. docs/development/writing.md has the rules. This script enforces the mechanical part of them:

* No function has the name of a non-static function elsewhere, and no two functions in one
  directory have the same name. Stack traces, profiles and searches depend on unique names.
* Every loom_ or LOOM_ name in the README, the plugin guides and the public headers exists in the API.
* Every C file begins with a comment, and no comment has the form "name - fragment".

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
    """Returns the code and the comments of a C file, each with the original offsets."""
    code, comments, end = [], [], 0
    for match in COMMENT_OR_LITERAL.finditer(text):
        before, end, is_comment = text[end:match.start()], match.end(), match[0][0] == "/"
        code += [before, blank(match[0])]
        comments += [blank(before), match[0] if is_comment else blank(match[0])]
    return "".join(code) + text[end:], "".join(comments)


def source_findings(name, text):
    if not text.startswith("/*"):
        yield 0, "begin the file with a comment that describes it"
    comments = split(text)[1] if name.startswith(PRODUCT) else text[:100]
    yield from ((match.start(), "write the comment as a sentence") for match in FRAGMENT.finditer(comments))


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


def read_files(*patterns):
    return {name: (ROOT / name).read_text("utf-8") for name in source_files(*patterns) if not name.startswith(FROZEN)}


def main(paths):
    sources, documents = read_files("*.c", "*.h"), read_files("*.md")
    found = {name: list(source_findings(name, text)) for name, text in sources.items()}
    found |= {name: [] for name in documents}
    for name, offset, message in *duplicate_functions(sources), *unknown_api_names(sources | documents):
        found[name].append((offset, message))
    results = []
    for name, text in (sources | documents).items():
        if any((ROOT / name).is_relative_to(path) for path in paths):
            for offset, message in sorted(found[name]):
                print(f"{name}:{text.count(chr(10), 0, offset) + 1}: {message}")
            results.append(not found[name])
    print(f"{sum(results)} passed, {len(results) - sum(results)} failed")
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main([pathlib.Path(path).resolve() for path in sys.argv[1:]] or [ROOT]))
