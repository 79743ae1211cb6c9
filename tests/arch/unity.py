#!/usr/bin/env python3
"""This script checks that the C files of a directory keep their meaning when they are compiled as one unit.

The compiler reports most conflicts, but it accepts these two:

* Two static variables with the same name and type become one variable.
* A macro stays defined in the following files, where it replaces any identifier with its name.

The script prints each finding, and fails if there is one.
"""
import collections
import itertools
import re
import sys

from tree import ROOT, source_files
from words import COMMENT_OR_LITERAL, IDENTIFIER

STATIC = re.compile(r"^(?:thread_local |_Thread_local |__thread )?static ([^;]*);", re.M)
NESTED = re.compile(r"\{[^{}]*\}|\[[^][]*\]")
MACRO = re.compile(r"^#define (\w+)(.*)", re.M)


def variables(code):
    """Yields the names of the static variables at file scope."""
    code = re.sub(r"(?:__attribute__|_Alignas)\(.*?\)+|\(\*(\w+)\)\([^()]*\)", r" \1", code)
    code, n_nested = re.sub(r"\)\s*\{", ");{", code), 1
    while n_nested:
        code, n_nested = NESTED.subn("", code)
    for declaration in STATIC.findall(code):
        if "(" not in declaration.partition("=")[0]:
            for declarator in declaration.partition("(")[0].split(","):
                yield from IDENTIFIER.findall(declarator.partition("=")[0])[-1:]


class Source:
    def __init__(self, name):
        text = (ROOT / name).read_text("utf-8")
        code = COMMENT_OR_LITERAL.sub("", text)
        self.name, self.variables, self.identifiers = name, set(variables(code)), set(IDENTIFIER.findall(code))
        self.macros = {macro: value.partition("/*")[0].split() for macro, value in MACRO.findall(text)}
        self.lasting = self.macros.keys() - re.findall(r"^#undef (\w+)", code, re.M)


def findings():
    directories = collections.defaultdict(list)
    for name in source_files("core/*.c", "plugins/*.c", "tools/*.c"):
        directories[name.rpartition("/")[0]].append(Source(name))
    del directories["plugins/eviction"]  # Each of its files is a plugin.
    for sources in directories.values():
        for one, other in itertools.permutations(sources, 2):
            for variable in one.variables & other.variables:
                yield f"{one.name}: the variable {variable} is also defined in {other.name}. Rename it"
            for macro in one.lasting & other.identifiers:
                if one.macros[macro] != other.macros.get(macro):
                    yield f"{one.name}: the macro {macro} has another meaning in {other.name}. Rename or #undef it"


sys.exit("\n".join(sorted(findings())) or 0)
