#!/usr/bin/env python3
"""Usage: command_names.py BUILD_DIR

This test checks that core/ does not contain the name of any plugin's command.

The commands come from `loomcache --commands`. A string literal in core/ fails if it is the name of
a command that the core does not register itself, or a list that consists mostly of such names.
Comments and sentences may mention commands, because no behaviour can depend on them.

HOMONYMS lists the words that only look like a command. The list may only shrink: an entry that no
longer occurs fails too. The test prints each finding, then "N passed, N failed", counted in files.
"""
import pathlib
import re
import subprocess
import sys

SOURCE = pathlib.Path(__file__).resolve().parents[2]

HOMONYMS = {  # file: its words that do not name a command there
    "core/base/buffer_poison.c": "memory",  # a clobber of inline assembly
    "core/base/cgroup.c": "memory",  # a controller of cgroups
    "core/base/log.c": "debug info",  # log levels
    "core/base/mem.c": "config",  # a purpose of allocations
    "core/command/blocking.c": "cluster",  # a group in the documentation
    "core/command/command_api.c": "module",  # a group in the documentation
    "core/command/command_api_call.c": "del",  # a keyspace event
    "core/store/object.c": "del",  # the same event
    "core/command/command_api_plugin.c": "command",  # a kind of name in an error message
    "core/config/config_plugins.c": "memory",  # a storage backend
    "core/plugin/descriptor.c": "command plugin",  # a kind of plugin
    "core/plugin/options.c": "time",  # a kind of option
    "core/server/audit.c": "command config plugin",  # kinds of audit events
    "core/server/config_core.c": "debug info memory plugin pubsub shutdown",  # settings and their values
}

STRING = r'"(?:\\.|[^"\\])*"'
# These hold no name that the code uses: comments, characters, includes and the component of a log line.
SKIPPED = rf"/\*.*?\*/|//[^\n]*|'(?:\\.|[^'\\])+'|#include[^\n]*|\bLOG_[A-Z]+\(\s*(?:\w+, )?{STRING},"
TOKEN = re.compile(rf"{SKIPPED}|({STRING}(?:(?:[\s\\]|PRI\w+)*{STRING})*)", re.DOTALL)
REGISTERED = re.compile(r'CMD_DEF\(\s*(?:"([^"]+)"|(\w+))')


def all_commands(build):
    """The names of all commands, in lower case and without their subcommands."""
    document = subprocess.check_output([build / "loomcache", "--commands"], text=True)
    return {name.lower() for name in re.findall(r"^\| \*\*([^ *]+)", document, re.MULTILINE)}


def core_commands(texts):
    """The names in the core's own command tables, written there as a literal or as a macro."""
    everything = "".join(texts)
    macros = dict(re.findall(r'#define (\w+) +"([^"]+)"', everything))
    return {literal or macros.get(macro) for literal, macro in REGISTERED.findall(everything)}


def literals(text):
    """Yields (line, content) for each string literal. Adjacent literals are joined, as in C."""
    for token in TOKEN.finditer(text):
        if token[1]:
            yield text.count("\n", 0, token.start()) + 1, "".join(part[1:-1] for part in re.findall(STRING, token[1]))


def names_in(literal, commands):
    """The commands that a literal is or lists. In a list, unlike a sentence, most words are names."""
    words = [word.split("|")[0] for word in re.split(r"[\s,]+", literal.lower()) if word]
    names = [word for word in words if word in commands]
    return names if 2 * len(names) > len(words) else []


def findings(file, text, commands):
    allowed = set(HOMONYMS.get(file, "").split())
    found = [(line, name) for line, literal in literals(text) for name in names_in(literal, commands)]
    for line, name in found:
        if name not in allowed:
            yield f"{file}:{line}: '{name}' is a plugin's command: use a flag or field of its table entry instead"
    for name in sorted(allowed - {name for _, name in found}):
        yield f"{file}: '{name}' no longer occurs: remove it from HOMONYMS"


def main(build):
    texts = {str(path.relative_to(SOURCE)): path.read_text() for path in sorted(SOURCE.glob("core/**/*.[ch]"))}
    commands = all_commands(build) - core_commands(texts.values())
    if "get" not in commands:
        return "loomcache --commands does not list GET: its format has changed, or the plugins were not loaded"
    results = [list(findings(file, texts.get(file, ""), commands)) for file in sorted({*texts, *HOMONYMS})]
    n_failed = sum(map(bool, results))
    lines = [line for result in results for line in result]
    print(*lines, f"{len(results) - n_failed} passed, {n_failed} failed", sep="\n")
    return bool(n_failed)


if __name__ == "__main__":
    sys.exit(main(pathlib.Path(sys.argv[1])) if len(sys.argv) == 2 else "usage: command_names.py BUILD_DIR")
