#!/usr/bin/env python3
"""Checks the references in all Markdown files.

* The target of every link exists, and has the anchor that the link names.
* Every `directory/file.c` exists, and every `file.c: function` defines that function. A path may
  omit its leading directories.
* Every path that begins with a top-level directory exists, and the architecture page names every
  directory directly in core/ and plugins/.
* A page under docs/ links only into docs/, because that directory is installed alone. The index
  lists every page, and pages for users name no file in core/ or plugins/.

It prints each finding as path:line, and then "N passed, N failed".
"""
import re
import sys

from tree import ROOT, source_files

DOCS = ROOT / "docs"
FOR_DEVELOPERS = (DOCS / "development", DOCS / "bench.md")
LINK = re.compile(r"\]\((?!\w+:)([^)#\s]*)(?:#([^)\s]+))?\)")
SOURCE = re.compile(r"`(?:\.\./)*([\w/]+\.(?:c|h|py))(?::\s+(\w+))?`")
SOURCE_TREE = re.compile(r"`(?:core|plugins)/[\w/]+\.(?:c|h|md)")
ROOTED = re.compile(r"`((?:cmake|core|deploy|docs|examples|include|plugins|scripts|tests|tools)/[\w./-]*)[`: ]")
FENCED = re.compile(r"^```.*?^```", re.M | re.S)


def anchors(document):
    headings = re.findall(r"^#+ (.*)", FENCED.sub("", document.read_text()), re.M)
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


def link_findings(document, text):
    for match in LINK.finditer(text):
        target = (document.parent / match[1]).resolve() if match[1] else document
        if not target.exists():
            yield match.start(), f"dead link: {match[1]}"
        elif document.is_relative_to(DOCS) and not target.is_relative_to(DOCS):
            yield match.start(), f"link to a file that is not installed: {match[1]}"
        elif match[2] and target.suffix == ".md" and match[2] not in anchors(target):
            yield match.start(), f"dead anchor: {match[1]}#{match[2]}"


def source_findings(text, files):
    for match in SOURCE.finditer(text):
        if f'title="{match[1]}"' in text:
            continue  # The page itself contains this file, in a fenced block.
        named = [file for file in files if str(file).endswith("/" + match[1])]
        if not named:
            yield match.start(), f"no such file: {match[1]}"
        elif match[2] and not any(re.search(rf"^(\S.*)?\b{match[2]}[(\[]", file.read_text(), re.M) for file in named):
            yield match.start(), f"{match[1]} does not define {match[2]}"


def path_findings(document, text):
    for match in ROOTED.finditer(text):
        if not (ROOT / match[1]).exists() and not (document.parent / match[1]).exists():
            yield match.start(), f"no such path: {match[1]}"
    if document == DOCS / "development/architecture.md":
        for directory in sorted({"/".join(name.split("/")[:2]) for name in source_files("core/*/*", "plugins/*/*")}):
            if f"| `{directory}` |" not in text:
                yield 0, f"directory missing from the table: {directory}"


def page_findings(page, text):
    index = DOCS / "README.md"
    if page != index and f"({page.relative_to(index.parent)})" not in index.read_text():
        yield 0, f"page missing from {index.relative_to(ROOT)}"
    if not any(page.is_relative_to(path) for path in FOR_DEVELOPERS):
        for match in SOURCE_TREE.finditer(text):
            yield match.start(), f"a page for users names a source file: {match[0]}`"


def main():
    files = [ROOT / name for name in source_files()]
    passed = failed = 0
    for document in (file for file in files if file.suffix == ".md"):
        text = document.read_text()
        found = [*link_findings(document, text), *source_findings(text, files), *path_findings(document, text)]
        if document.is_relative_to(DOCS):
            found += page_findings(document, text)
        for offset, message in sorted(found):
            line = text.count("\n", 0, offset) + 1
            print(f"{document.relative_to(ROOT)}:{line}: {message}")
        passed, failed = passed + (not found), failed + bool(found)
    print(f"{passed} passed, {failed} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
