#!/usr/bin/env python3
"""Usage: dependencies.py BUILD_DIR

This test checks the size of core/ and the dependency rules of core/README.md.

The rules are checked on the symbol tables of the built files, because an include check misses a call
that is declared in a shared header.  Each function rule_*() below states one rule and yields its violations.
The test prints each violation, then "N passed, N failed", counted in rules.
"""
import collections
import functools
import itertools
import json
import pathlib
import re
import shlex
import subprocess
import sys

SOURCE = pathlib.Path(__file__).resolve().parents[2]
CORE_LINES_MAX = 40_000  # This includes comments. Never raise it: move or delete code instead.
MODULE_HOOKS_MAX = 12
LAYERS = {"base": 0, "protocol": 1, "plugin": 1, "store": 2, "command": 3, "config": 4, "server": 5}
LOOMCTL_LAYERS = ("client", "cli", "transfer", "import", "backup", "wal", "cluster", "node")
PUBLIC_KINDS = ("command", "discovery", "eviction", "exporter", "protocol", "source", "storage")
PREFIX = "__wrap_"  # of the executable's exports: see cmake/LoomBundled.cmake
CYCLE_MAX = 21  # files
# wal.so must not define the functions of the Raft engine, the membership, the transport, forwarding or the checker.
CLUSTER_ONLY = re.compile(r"(raft(?!_config_(en|de)code)|cluster|members?|link|peer|scatter|check)_")
# These functions of the C library allocate as much as their arguments ask for. Each maps to its replacement.
ALLOCATING = dict.fromkeys(("qsort", "qsort_r"), "array_sort() of plugins/common/array_sort.h") | dict.fromkeys(
    """malloc calloc realloc reallocarray aligned_alloc posix_memalign memalign valloc pvalloc strdup strndup wcsdup
    asprintf vasprintf open_memstream open_wmemstream getline getdelim regcomp tsearch hcreate hcreate_r glob wordexp
    """.split(), "loom_temp_alloc(), the host's alloc(), core/base/mem.h or core/base/text.h")
BUILD = pathlib.Path(sys.argv[1]).resolve() if len(sys.argv) == 2 else sys.exit(__doc__)

# These map the name of a shared object to the plugin's directory, or to its only file.
PUBLIC = {f"{kind}_{path.stem}": f"plugins/{kind}/{path.name}" for kind in PUBLIC_KINDS
          for path in sorted((SOURCE / "plugins" / kind).iterdir())
          if path.suffix in ("", ".c") and path.name != "common"}
INTERNAL = {path.name: f"plugins/internal/{path.name}" for path in sorted((SOURCE / "plugins/internal").iterdir())
            if path.name != "common"}
PLUGINS = PUBLIC | INTERNAL


def output(*words):
    return subprocess.check_output(list(map(str, words)), text=True, cwd=BUILD, stderr=subprocess.DEVNULL)


def sources(*directories):
    return sorted(path for directory in directories for path in (SOURCE / directory).rglob("*.[ch]"))


def words_of(file):
    return [word for line in file.read_text().splitlines() if not line.startswith("#") for word in line.split()]


@functools.cache
def object_listings():
    """{object file: its lines from nm}. One call lists all files, because nm loads the LTO plugins at every start."""
    found = {file: [] for file in objects().values()}
    for line in output("nm", "-gPA", *found).splitlines():
        file, symbol = line.split(": ", 1)
        found[file].append(symbol)
    return found


@functools.cache
def symbols(file, *options):
    """(defined, undefined) global symbols."""
    lines = object_listings().get(file) or output("nm", "-gP", *options, file).splitlines()
    found = [line.split()[:2] for line in lines]
    # main.c only wraps the C library's functions, whose callers therefore do not depend on that file.
    found = [(name, kind) for name, kind in found if name not in ("pthread_create", "thrd_create")]
    return ({name for name, kind in found if kind not in "Uvw"}, {name for name, kind in found if kind == "U"})


def dynamic_symbols(plugin):
    return symbols(f"plugins/{plugin}.so", "-D")


def needed_plugins(plugin):
    needed = re.findall(r"\(NEEDED\).*\[(.*)\.so\]", output("readelf", "-d", f"plugins/{plugin}.so"))
    return [name for name in needed if name in PLUGINS]


@functools.cache
def objects():
    """{source: object file} of the core and of the bundled plugins."""
    found = {}
    for entry in json.loads((BUILD / "compile_commands.json").read_text()):
        words = shlex.split(entry["command"])
        file = words[words.index("-o") + 1]
        source = pathlib.Path(entry["file"]).resolve()
        if re.search(r"/(loom_(?!common_base)\w+|loomcache)\.dir/", file) and not source.is_relative_to(BUILD):
            found[source.relative_to(SOURCE).as_posix()] = file
    return {source: file for source, file in found.items() if source.startswith(("core/", "plugins/"))}


@functools.cache
def references():
    """{(source, source that it uses): symbols}"""
    home = {name: source for source, file in objects().items() for name in symbols(file)[0]}
    found = collections.defaultdict(list)
    for source, file in objects().items():
        for name in sorted(symbols(file)[1] & home.keys()):
            found[source, home[name]].append(name)
    return found


def includes(path):
    """The files of this repository that a file includes."""
    for name in re.findall(r'^#\s*include ["<]([^">]+)[">]', path.read_text(), re.M):
        for directory in (path.parent, SOURCE, SOURCE / "include"):
            if (directory / name).is_file():
                yield (directory / name).resolve().relative_to(SOURCE).as_posix()
                break


def rule_core_is_small():
    """core/ is within its budget, and the executable consists of core/ and the generated manifest and commit."""
    n_lines = sum(len(path.read_text().splitlines()) for path in sources("core"))
    print(f"core/ has {n_lines} lines of {CORE_LINES_MAX}")
    if n_lines > CORE_LINES_MAX:
        yield f"core/ has {n_lines} lines, expected at most {CORE_LINES_MAX}"
    link = output("ninja", "-t", "commands", "-s", "loomcache").split()
    linked = {word for word in link if word.endswith((".o", ".a")) and not word.startswith("/usr/")}
    generated = {"libloom_manifest.a", "CMakeFiles/loom_commit.dir/generated/commit.c.o"}
    for file in sorted(linked - generated - {objects()["core/server/main.c"], "libloom_core.a"}):
        yield f"the executable links {file}"
    for source, file in objects().items():
        if "/loom_core.dir/" in file and not source.startswith("core/"):
            yield f"the executable links {source}"


def rule_modules_have_few_hooks():
    """A feature attaches through a filter, a client table or a service, and not through a hook of its own."""
    body = re.search(r"^struct module \{.*?^};", (SOURCE / "core/server/module.h").read_text(), re.M | re.S)[0]
    hooks = re.findall(r"\(\*(\w+)", body)
    print(f"struct module has {len(hooks)} hooks of {MODULE_HOOKS_MAX}")
    if len(hooks) > MODULE_HOOKS_MAX:
        yield f"struct module has too many hooks: {', '.join(hooks)}"


def rule_core_has_layers():
    """A directory of core/ uses only itself and lower layers, and nothing of plugins/ or tools/."""
    uses = {pair: ", ".join(names) for pair, names in references().items()}
    uses |= {(path.relative_to(SOURCE).as_posix(), used): "#include" for path in sources("core")
             for used in includes(path) if not used.startswith("include/")}
    for (user, used), how in sorted(uses.items()):
        (top, here, *_), (used_top, there, *_) = user.split("/"), used.split("/")
        if top == "core" and (used_top != "core" or here != there and LAYERS[there] >= LAYERS[here]):
            yield f"{user} uses {used}: {how}"


def rule_executable_has_no_library_of_a_plugin():
    """The executable does not load Lua, OpenSSL, c-ares, LMDB, libcurl, libpq or Jansson, even indirectly."""
    loaded = output("ldd", "./loomcache")
    for library in re.findall(r"^\s*(lib(?:lua|ssl|crypto|cares|lmdb|curl|pq|jansson)\S*)", loaded, re.M):
        yield f"the executable loads {library}"


def rule_public_plugins_use_the_public_abi():
    """They use include/, the helpers in common/ and system libraries, and export their entry function only."""
    ours = {name for source, file in objects().items() for name in symbols(file)[0]}
    for plugin in PUBLIC:
        defined, undefined = dynamic_symbols(plugin)
        for name in sorted(name for name in undefined if name.removeprefix(PREFIX) in ours):
            yield f"{plugin}.so uses {name}"
        for name in sorted(name for name in defined - {"loom_plugin_entry"} if not name.startswith("_")):
            yield f"{plugin}.so exports {name}"
    for path in sources(*(f"plugins/{kind}" for kind in PUBLIC_KINDS), "plugins/common", "examples", "include"):
        parts = path.relative_to(SOURCE).parts
        allowed = ("include/", "plugins/common/", f"plugins/{parts[1]}/common/", "/".join(parts[:-1]) + "/")
        if "common" in parts:  # The helpers compile their own copy of these.
            allowed += ("core/base/bytes.h", "core/base/int_encoding.h")
        yield from (f"{'/'.join(parts)} includes {used}" for used in includes(path) if not used.startswith(allowed))


def rule_commands_allocate_only_counted_memory():
    """Code that runs commands imports no allocating function of the C library."""
    # core/base implements the counted heap, and store.c allocates the aligned partitions once, at the start.
    imports = {source: symbols(file)[1] for source, file in objects().items() if not source.startswith("core/base/")}
    imports["core/store/store.c"] = imports["core/store/store.c"] - {"aligned_alloc"}
    imports |= {f"{plugin}.so": dynamic_symbols(plugin)[1] for plugin in PUBLIC
                if plugin.startswith(("eviction_", "protocol_"))}
    for user, names in sorted(imports.items()):
        for name in sorted({re.sub(r"^__|(_chk|64)?(@.*)?$", "", name) for name in names} & ALLOCATING.keys()):
            yield (f"{user} calls {name}(), whose memory is in no account and cannot be refused, so a client could "
                   f"get the node killed. Use {ALLOCATING[name]}")


def rule_export_lists_are_exact():
    """Each file exports the symbols of its export list and no others, and every one of them is used."""
    used = {name.removeprefix(PREFIX) for plugin in INTERNAL for name in dynamic_symbols(plugin)[1]}
    ours = {name for file in objects().values() for name in symbols(file)[0]}
    exported = symbols("loomcache", "-D")[0]
    for name in sorted(exported & ours - {"malloc_conf"}):  # jemalloc reads that one.
        yield f"the executable exports {name} without the prefix"
    lists = {"core": {name.removeprefix(PREFIX) for name in exported if name.startswith(PREFIX)}}
    lists |= {INTERNAL[plugin]: dynamic_symbols(plugin)[0] & ours for plugin in INTERNAL}
    for directory, actual in lists.items():
        file = SOURCE / directory / "exports.txt"
        listed = set(words_of(file)) if file.exists() else set()
        yield from (f"{directory}/exports.txt and the built file differ in {name}" for name in sorted(listed ^ actual))
        yield from (f"{directory}/exports.txt: no plugin uses {name}" for name in sorted(listed - used))


def rule_internal_plugins_declare_their_needs():
    """An internal plugin uses only the core and the plugins that it NEEDS, and those load before it."""
    manifest = re.findall(r'"(\w+)\.so", [^"]*"([^"]*)"', (BUILD / "generated/loom_manifest.c").read_text())
    order, needs = [name for name, _ in manifest], {name: re.findall(r"\w+", text) for name, text in manifest}
    for (user, used), names in sorted(references().items()):
        (top, _, here, *_), (used_top, kind, there, *_) = user.split("/"), used.split("/")
        if top == used_top == "plugins" and kind != "common" and there not in (here, "common", *needs.get(here, [])):
            yield f"{user} uses {used} without NEEDS {there}: {', '.join(names)}"
    for plugin in INTERNAL:
        for needed in needed_plugins(plugin):
            if order.index(needed) > order.index(plugin):
                yield f"{plugin} needs {needed}, which has a higher ORDER"


def rule_plugins_keep_out_of_the_store():
    """No plugin includes a private header of the store, not even through another header."""
    private = re.compile(r"core/store/\w+_private\.h")
    for path in sources("core", "plugins"):
        name = path.relative_to(SOURCE).as_posix()
        if private.match(name) or name.startswith("core/store/") and path.suffix == ".c":
            continue
        yield from (f"{name} includes {used}. Use core/store/extension.h instead"
                    for used in includes(path) if private.match(used))


def rule_wal_needs_no_cluster_code():
    """The code of a standalone node neither includes nor calls the code that only a cluster needs."""
    for path in sources("plugins/internal/wal", "tools"):
        yield from (f"{path.relative_to(SOURCE)} includes {used}. Add a member to struct sequencer instead"
                    for used in includes(path) if used.startswith("plugins/internal/cluster/"))
    for source, file in objects().items():
        if source.startswith("plugins/internal/wal/"):
            yield from (f"{source} defines {name}" for name in sorted(symbols(file)[0]) if CLUSTER_ONLY.match(name))


def rule_tools_contain_no_server():
    """The tools link the formats and the store, but neither the server nor a plugin's shared object."""
    server = {name for source, file in objects().items() if source.startswith("core/server/")
              for name in symbols(file)[0]} - {"main"}
    for tool in ("loomctl", "loomcache-check", "loomcache-launcher"):
        yield from (f"{tool} contains {name}" for name in sorted(symbols(tool)[0] & server))


def rule_loomctl_has_layers():
    """A directory of tools/loomctl uses only itself and earlier ones. Only cli/ reads the table of commands."""
    root = BUILD / "obj/tools/CMakeFiles/loom_ctl.dir/loomctl"
    paths = [path.relative_to(SOURCE / "tools/loomctl") for path in sources("tools/loomctl") if path.suffix == ".c"]
    found = {path: symbols(f"{root / path}.o") for path in paths if path.name != "main.c"}
    height = {name: i for i, name in enumerate((*LOOMCTL_LAYERS, ""))}
    for (user, (_, needed)), (used, (defined, _)) in itertools.permutations(sorted(found.items()), 2):
        here, there = user.parent.name, used.parent.name
        if needed & defined and height[there] > height[here] and (here, there) != ("cli", ""):
            yield f"{user} uses {used}: {', '.join(sorted(needed & defined))}"


def rule_cycles_are_small():
    """A cycle of references between files has at most CYCLE_MAX files."""
    uses = collections.defaultdict(set)
    for user, used in references():
        uses[user].add(used)

    @functools.cache
    def reachable(start):
        seen, todo = set(), [start]
        while todo:
            new = uses[todo.pop()] - seen
            seen |= new
            todo += new
        return seen
    # Every plugin finds its state by the address of its table, so module.c is used by the files that it lists.
    for user in uses:
        uses[user] = {used for used in uses[user] if not re.fullmatch(r"plugins/.*/module\.c", used)}
    cycles = {tuple(sorted(other for other in reachable(file) if file in reachable(other))) for file in objects()}
    print(f"the largest cycle has {max(map(len, cycles))} files")
    for cycle in sorted(cycles):
        if len(cycle) > CYCLE_MAX:
            yield f"a cycle has {len(cycle)} files, expected at most {CYCLE_MAX}: {' '.join(cycle)}"


def rule_plugins_are_grouped_by_kind():
    """Each plugin is in the directory of its kind, and has a README.md, a CMakeLists.txt and one shared object."""
    for path in (SOURCE / "plugins").iterdir():
        if path.name not in (*PUBLIC_KINDS, "internal", "common", "README.md"):
            yield f"{path} is not the directory of a plugin kind"
    for plugin, path in PLUGINS.items():
        directory = SOURCE / ("plugins/eviction" if plugin.startswith("eviction_") else path)
        for file in directory / "README.md", directory / "CMakeLists.txt", BUILD / "plugins" / f"{plugin}.so":
            if not file.exists():
                yield f"{file} is missing"
    for file in (BUILD / "plugins").glob("*.so"):
        if file.stem not in PLUGINS:
            yield f"{file} has no source in plugins/"


def rule_unit_tests_mirror_the_tree():
    """The unit tests of a directory are in the directory with the same path below tests/unit."""
    for directory in sorted({path.parent.relative_to(SOURCE / "tests/unit") for path in sources("tests/unit")}):
        if not (SOURCE / directory).is_dir() and not (SOURCE / "tests" / directory).is_dir():
            yield f"tests/unit/{directory} has no counterpart in the tree"


@functools.cache
def build_users():
    """Maps each file to the files that ninja rebuilds when it changes. One ninja query per file would take minutes."""
    users = {}
    for outputs, inputs in re.findall(r"^build (.*?): \S+ (.*)", (BUILD / "build.ninja").read_text(), re.M):
        for file in inputs.split("||")[0].split():
            users.setdefault(file, set()).update(outputs.split("|")[0].split())
    return users


def rebuilt_after(file):
    for user in build_users().get(file, ()):
        yield user
        yield from rebuilt_after(user)


def rule_a_data_type_rebuilds_alone():
    """A change to the source of a command plugin relinks that plugin and its own unit tests only."""
    for plugin in (name for name in PUBLIC if name.startswith("command_")):
        source = next(path for path in sources(PUBLIC[plugin]) if path.suffix == ".c" and path.stem != "plugin")
        linked = {file for file in rebuilt_after(str(source)) if (BUILD / file).is_file() and file[-2:] != ".o"}
        if f"plugins/{plugin}.so" not in linked:
            yield f"a change to {source.name} does not rebuild {plugin}.so"
        yield from (f"a change to {plugin} rebuilds {file}" for file in sorted(linked) if plugin not in file)
        for path in sources("core", "plugins", "tools", "tests"):
            if f"{PUBLIC[plugin]}/" not in str(path) and f'"{PUBLIC[plugin]}/' in path.read_text():
                yield f"{path.relative_to(SOURCE)} includes a header of {plugin}"


def main():
    rules = [rule for name, rule in globals().items() if name.startswith("rule_")]
    violations = {rule.__name__: list(rule()) for rule in rules}
    for name, found in violations.items():
        for violation in found:
            print(f"FAILED: {name}: {violation}")
    n_failed = sum(map(bool, violations.values()))
    print(f"{len(rules) - n_failed} passed, {n_failed} failed")
    return bool(n_failed)


sys.exit(main())
