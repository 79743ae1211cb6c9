#!/usr/bin/env python3
"""Usage: tree.py [PATTERN ...]

This script lists the files of the source tree that .gitignore does not exclude, also in a source archive.
In a PATTERN, * matches slashes too.
"""
import fnmatch
import os
import pathlib
import re
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]


def walk(root):
    """Yields the files without the help of git. It supports the simple patterns that our .gitignore uses."""
    lines = [".git", ".pytest_cache", *(root / ".gitignore").read_text().splitlines()]
    ignored = re.compile("|".join(fnmatch.translate(("" if line[0] == "/" else "*/") + line.rstrip("/"))
                                  for line in lines if line))
    for directory, children, files in os.walk(root):
        prefix = directory.removeprefix(str(root)) + "/"
        children[:] = [name for name in children if not ignored.match(prefix + name)]
        yield from (prefix[1:] + name for name in files if not ignored.match(prefix + name))


def source_files(*patterns, root=ROOT):
    """Returns the sorted paths, relative to the root."""
    if (root / ".git").exists():  # git also knows the files that this user has excluded.
        command = ["git", "-C", root, "ls-files", "-z", "-co", "--exclude-standard"]
        names = subprocess.check_output(command, text=True).split("\0")
    else:
        names = walk(root)
    return sorted(name for name in set(names)
                  if any(fnmatch.fnmatch(name, pattern) for pattern in patterns or "*") and (root / name).is_file())


if __name__ == "__main__":
    print(*source_files(*sys.argv[1:]), sep="\n")
