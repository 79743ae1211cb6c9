#!/usr/bin/env python3
"""references.py - what the documents name is there: the target of every link, every `folder/file.c`, and
the function of every `file.c: function`.  A path may leave out its first folders.

Says each finding as path:line, then "N passed, N failed" in documents.
"""
import pathlib
import re
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
LINK = re.compile(r"\]\((?!\w+:)([^)#\s]+)")
SOURCE = re.compile(r"`(?:\.\./)*([\w/]+\.(?:c|h|py))(?::\s+(\w+))?`")


def findings(document, text, files):
    for match in LINK.finditer(text):
        if not (document.parent / match[1]).exists():
            yield match.start(), f"there is no {match[1]}"
    for match in SOURCE.finditer(text):
        if f'title="{match[1]}"' in text:
            continue  # The page itself contains this file, in a fenced block.
        named = [file for file in files if str(file).endswith("/" + match[1])]
        if not named:
            yield match.start(), f"there is no {match[1]}"
        elif match[2] and not any(re.search(rf"^(\S.*)?\b{match[2]}[(\[]", file.read_text(), re.M) for file in named):
            yield match.start(), f"{match[1]} does not define {match[2]}"


def main():
    names = subprocess.check_output(["git", "-C", ROOT, "ls-files", "-co", "--exclude-standard"], text=True)
    files = [ROOT / name for name in names.splitlines() if (ROOT / name).exists()]
    passed = failed = 0
    for document in (file for file in files if file.suffix == ".md"):
        text = document.read_text()
        found = sorted(findings(document, text, files))
        for offset, sentence in found:
            line = text.count("\n", 0, offset) + 1
            print(f"{document.relative_to(ROOT)}:{line}: {sentence}")
        passed, failed = passed + (not found), failed + bool(found)
    print(f"{passed} passed, {failed} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
