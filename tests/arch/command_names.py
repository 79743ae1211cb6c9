#!/usr/bin/env python3
"""Usage: command_names.py BUILD_DIR

This test checks that core/ does not contain the name of any plugin's command, and that no internal
plugin decides by the name of a data command.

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
INTERNAL = SOURCE / "plugins" / "internal"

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

# These files of plugins/internal may name data commands, because they decide nothing by the names.
NAMES_DATA_COMMANDS = {
    "acl/known_names.c",  # It lists the commands of other servers.
    "admin/introspect_traits.c",  # It repeats what Valkey reports for each command.
    # These send commands, as a client would.
    "cluster/forwarding/divide.c", "cluster/forwarding/scatter.c", "console/endpoint_key_changes.c",
    "console/endpoint_keys.c", "migrate/migration.c", "protocols/flush_later.c", "sort/cmd_sort.c", "sources/cached.c",
    "sources/dead_letters.c",
}
# These are also options, events or ordinary words. They fail only next to the name of a running command.
COMMON_WORDS = {"append", "copy", "del", "digest", "dump", "expire", "get", "keys", "object", "persist", "rename",
                "restore", "scan", "set", "ttl", "type"}
NOT_DATA_GROUPS = set("Cluster Connection Pubsub Scripting Sentinel Server Transactions Unsupported".split())
DATA_COMMANDS_OF_SERVER = {"dbsize", "flushall", "flushdb", "swapdb"}

STRING = r'"(?:\\.|[^"\\])*"'
# These hold no name that the code uses: comments, characters, includes and the component of a log line.
SKIPPED = rf"/\*.*?\*/|//[^\n]*|'(?:\\.|[^'\\])+'|#include[^\n]*|\bLOG_[A-Z]+\(\s*(?:\w+, )?{STRING},"
TOKEN = re.compile(rf"{SKIPPED}|({STRING}(?:(?:[\s\\]|PRI\w+)*{STRING})*)", re.DOTALL)
REGISTERED = re.compile(r'CMD_DEF\(\s*(?:"([^"]+)"|(\w+))')


def all_commands(build, except_groups=()):
    """The names of all commands, in lower case and without their subcommands."""
    document = subprocess.check_output([build / "loomcache", "--commands"], text=True)
    return {name.lower() for section in document.split("\n## ") if section.split()[0] not in except_groups
            for name in re.findall(r"^\| \*\*([^ *]+)", section, re.MULTILINE)}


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


def plugin_findings(path, data_commands):
    """Yields the uses of data commands that the file's own plugin does not define."""
    file, text = str(path.relative_to(INTERNAL)), path.read_text()
    plugin = file.split("/")[0]
    if file in NAMES_DATA_COMMANDS or plugin == "keyspace":
        return
    for line, literal in literals(text):
        is_compared = re.search(r"\b(command|def|c)->name|argv\[0\]", text.splitlines()[line - 1])
        names = set(names_in(literal, data_commands)) - {plugin}
        for name in sorted(names if is_compared else names - COMMON_WORDS):
            yield (f"plugins/internal/{file}:{line}: '{name}' is a data command: use a property of its definition "
                   "instead (plugins/internal/common/command_properties.h)")


def main(build):
    texts = {str(path.relative_to(SOURCE)): path.read_text() for path in sorted(SOURCE.glob("core/**/*.[ch]"))}
    commands = all_commands(build) - core_commands(texts.values())
    if "get" not in commands:
        return "loomcache --commands does not list GET: its format has changed, or the plugins were not loaded"
    results = [list(findings(file, texts.get(file, ""), commands)) for file in sorted({*texts, *HOMONYMS})]
    data_commands = (all_commands(build, NOT_DATA_GROUPS) | DATA_COMMANDS_OF_SERVER) - {"migrate"}
    results += [list(plugin_findings(path, data_commands)) for path in sorted(INTERNAL.glob("**/*.[ch]"))]
    n_failed = sum(map(bool, results))
    lines = [line for result in results for line in result]
    print(*lines, f"{len(results) - n_failed} passed, {n_failed} failed", sep="\n")
    return bool(n_failed)


if __name__ == "__main__":
    sys.exit(main(pathlib.Path(sys.argv[1])) if len(sys.argv) == 2 else "usage: command_names.py BUILD_DIR")
