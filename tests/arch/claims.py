#!/usr/bin/env python3
"""Checks docs/development/claims.md: each quotation is in its page, and each test exists.

It prints each finding, and then "N passed, N failed".
"""
import re
import sys

from tree import ROOT, source_files

CLAIMS = ROOT / "docs/development/claims.md"


def plain(text):
    return " ".join(re.sub(r"\]\(.*?\)|[\[`*]", "", text).split())


def test_names():
    for path in (ROOT / name for name in source_files("tests/*.py", "tests/*.c")):
        text = path.read_text()
        for name in re.findall(r"^def test_(\w+)", text, re.M):
            yield f"{path.stem.removeprefix('test_')}.{name}"
        for suite, name in re.findall(r"^Test\((\w+),\s*(\w+)", text, re.M):
            yield f"{suite}/{name}"


def findings(page, quotation, proof, tests):
    if plain(quotation) not in plain((ROOT / page).read_text()):
        yield f'{page} no longer contains "{quotation}"'
    for name in re.findall(r"`(\w+[./]\w+)`", proof):
        if name not in tests and not (ROOT / name).exists():
            yield f"no such test: {name}"


def main():
    tests, passed, failed = set(test_names()), 0, 0
    for page, section in re.findall(r"^## `(.*?)`(.*?)(?=^## |\Z)", CLAIMS.read_text(), re.M | re.S):
        for quotation, proof in re.findall(r"^\| (.*) \| (.*) \|$", section, re.M)[1:]:
            found = list(findings(page, quotation, proof, tests))
            for message in found:
                print(f"{CLAIMS.relative_to(ROOT)}: {message}")
            passed, failed = passed + (not found), failed + bool(found)
    print(f"{passed} passed, {failed} failed")
    return 1 if failed or not passed else 0


if __name__ == "__main__":
    sys.exit(main())
