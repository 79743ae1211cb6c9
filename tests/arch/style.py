#!/usr/bin/env python3
"""Usage: style.py [ROOT]

This test rejects long lines, functions and files, tabs, forbidden words, searches of loomctl in error texts, and
public headers that do not compile on their own. It examines every file that git tracks or would add. It prints each
finding as path:line, then "N passed, N failed", counted in files.
"""
import os
import pathlib
import re
import subprocess
import sys

from tree import source_files

COLUMNS, FUNCTION_LINES, FILE_LINES = 100, 70, 900
TEST_COLUMNS = 120  # Tests have tables with one case per line.
COMMENT_LINE = re.compile(r" *(/\*|\*( |/|$))")
C_SUFFIXES = (".c", ".h", ".cc", ".cpp")
TEXT_SUFFIXES = C_SUFFIXES + (".py", ".js", ".mjs", ".sh", ".cmake", ".ini", ".txt", "")
TABS_ALLOWED = ("Makefile", ".gitmodules", ".csv", ".tsv")

FORBIDDEN = [  # Each entry is (pattern, reason). The patterns are split so that they do not match this file.
    (r"/ro" r"ot/|/ho" r"me/[a-z]", "a path of one machine"),
    (r"\b(TO" r"DO|FIX" r"ME|XX" r"X|HA" r"CK)\b", "unfinished work: finish it, or document the limitation"),
    (r"-----BEGIN [A-Z ]*PRIVATE K" r"EY", "a secret"),
    (r"__atomic_store_n\(.*__ATOMIC_SEQ" r"_CST", "a store that qemu-user reorders: use STORE_SEQ_CST"),
    (r"^(<<<<<<<|>>>>>>>) ", "a merge conflict marker"),
]
ERROR_CODES = "ERR|BUSY|CLUSTERDOWN|CROSSSLOT|EXECABORT|LOADING|MISCONF|MOVED|NO[A-Z]{4,}|OOM|TRYAGAIN|UNCERTAIN|WRONG"
COMPARISON = r"\b(str\w*(str|cmp)|mem(mem|cmp)|slice_(begins|take|is))\("
ERROR_SEARCH = re.compile(rf'{COMPARISON}([^,;]*(error|refusal)|[^;"]*"-?({ERROR_CODES}))|str\w*str\([^,;]*->str')
HEADER_CHECKS = [  # Each public header is compiled on its own with these commands.
    [compiler, f"-std={standard}", "-pedantic-errors", "-x", standard.rstrip("0123456789")]
    for compiler in ("cc", "clang-22")
    for standard in ("c23", "c++23", "c11", "c++17")]  # A plugin may wrap a library that needs an older one.


def functions(lines):
    """Yields (first line, length) for each function. A body lies between { and } in the first column."""
    start = None
    for number, line in enumerate(lines, 1):
        if line == "{":
            start = number
        elif line == "}" and start:
            yield start, number - start + 1
            start = None


def findings(path, text):
    """Yields (line, message) for every finding in one file."""
    lines = text.splitlines()
    columns = TEST_COLUMNS if "tests" in path.parts else COLUMNS
    is_code = path.suffix in TEXT_SUFFIXES and path.name != "LICENSE"
    for number, line in enumerate(lines, 1):
        is_ini_value = path.suffix == ".ini" and not line.startswith("#")  # It cannot be continued.
        if is_code and len(line) > columns and "://" not in line and not is_ini_value:
            yield number, f"{len(line)} columns, at most {columns}"
        if "\t" in line and is_code and not path.name.endswith(TABS_ALLOWED):
            yield number, "a tab"
        if line != line.rstrip() and is_code:
            yield number, "trailing whitespace"
    for pattern, why in FORBIDDEN:
        for match in re.finditer(pattern, text, re.M):
            yield text.count("\n", 0, match.start()) + 1, f"{why}: {match[0]}"
    if path.is_relative_to("tools/loomctl") and path.name != "refusal.c":
        for match in ERROR_SEARCH.finditer(text):
            yield text.count("\n", 0, match.start()) + 1, f"only client/refusal.c may examine errors: {match[0]}"
    if path.suffix in C_SUFFIXES:
        n_lines = sum(not COMMENT_LINE.match(line) for line in lines)
        if n_lines > FILE_LINES:
            yield FILE_LINES, f"{n_lines} lines without comments, at most {FILE_LINES}: split the file"
        for start, length in functions(lines):
            if length > FUNCTION_LINES:
                yield start, f"a function of {length} lines, at most {FUNCTION_LINES}"


def stands_alone(root, header):
    """Yields (line, message) for every compiler that rejects a public header on its own."""
    for command in HEADER_CHECKS:
        run = subprocess.run(
            command + ["-fsyntax-only", "-Wall", "-Wextra", "-Werror", "-I", root / "include", "-"],
            input=f"#include <{header.relative_to(root / 'include')}>\n#include "
                  f"<{header.relative_to(root / 'include')}>\nint loom_header_stands_alone;\n",
            capture_output=True, text=True, check=False)
        if run.returncode:
            yield 1, f"does not compile on its own ({' '.join(command[:2])}): {run.stderr.strip()}"


def main(root):
    passed = failed = 0
    for name in source_files(root=root):
        data = (root / name).read_bytes()
        if b"\0" in data:
            continue  # Skip binary files, such as fuzzer inputs.
        path = root / name
        if name.startswith("tests/fuzz/corpus/"):
            continue
        found = list(findings(pathlib.Path(name), data.decode("utf-8", "replace")))
        if name.startswith("include/loomcache/") and path.suffix == ".h":
            found += stands_alone(root, path)
        for line, sentence in found:
            print(f"{name}:{line}: {sentence}")
        passed, failed = passed + (not found), failed + bool(found)
    print(f"{passed} passed, {failed} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    os.environ["LC_ALL"] = "C.UTF-8"
    here = pathlib.Path(__file__).resolve().parent.parent.parent
    sys.exit(main(pathlib.Path(sys.argv[1]).resolve() if len(sys.argv) > 1 else here))
