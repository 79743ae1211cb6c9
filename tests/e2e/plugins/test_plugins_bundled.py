"""This suite tests the bundled plugins: [plugins] disable, file validation, and data types as third-party plugins."""
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess

import pytest
from compare_redis import TYPES, Comparison

from kit import valkey, where
from kit.command_table import pairs, text
from kit.plugins import COMMAND_PLUGINS, INTERNAL_PLUGINS, OPTIONAL, REQUIRED, WITHOUT_MONITORING

pytestmark = pytest.mark.needs_wal  # These tests choose the disabled plugins themselves.

NEEDED_BY = {"wal": "cluster", "scripting": "lua"}


def file_of(name):
    return f"command_{name}.so" if name in COMMAND_PLUGINS else f"{name}.so"


def with_dependents(name):
    return f"{name}, {NEEDED_BY.get(name, '')}"


def listed(node):
    with node.wire() as wire:
        return {text(plugin["name"]): {key: text(value) for key, value in plugin.items()}
                for plugin in map(pairs, wire.ask("PLUGIN", "LIST"))}


def mapped(node):
    return pathlib.Path(f"/proc/{node.process.pid}/maps").read_text()


def refusal(scene, *args, **options):
    """Asserts that startup fails with exit code 2, and returns the single line of the log."""
    node = scene.node(*args, wait=False, **WITHOUT_MONITORING, **options)
    assert node.ended() == 2, node.log()
    assert len(node.log().splitlines()) == 1, node.log()
    return node.log()


def installed_copy(scene):
    """Returns a copy of the programs and their plugins that a test may damage."""
    directory = scene.directory / "installed"
    shutil.copytree(where.build() / "plugins", directory / "plugins")
    for program in ("loomcache", "loomcache-check"):
        shutil.copy(where.build() / program, directory)
    return directory


def test_all_load_by_default_and_are_listed(scene):
    node = scene.node()
    plugins = listed(node)
    table = subprocess.check_output([where.build() / "loomctl", "--port", str(node.port), "plugins"], text=True)
    for name in COMMAND_PLUGINS + INTERNAL_PLUGINS:
        kind, file = "command" if name in COMMAND_PLUGINS else "internal", where.build() / "plugins" / file_of(name)
        assert (plugins[name]["kind"], plugins[name]["file"]) == (kind, str(file.resolve())), plugins[name]
        assert re.search(rf"^{kind} +{name} +{plugins[name]['version']} .* \S+/{file.name} ", table, re.M), table
        assert file.name in mapped(node)
    assert not re.search("lmdb|cares|statsd|eviction_arc", mapped(node)), "others load only when they are named"


def test_strings_only(scene):
    node = scene.node(where.SOURCE / "config" / "strings-only.ini")
    assert {name for name, plugin in listed(node).items() if plugin["kind"] in ("command", "internal")} == {
        "strings", "monitoring", "doctor", *REQUIRED}
    with node.wire() as wire:
        assert wire.ask("SET", "a", 1, "EX", 100) == "OK" and wire.ask("INCR", "a") == 2 and wire.ask("TTL", "a") > 0
        assert wire.ask("RESTORE", "b", 0, wire.ask("DUMP", "a")) == "OK" and wire.ask("DEL", "a", "b") == 2
        for unknown in (["HSET", "h", "a", 1], ["EVAL", "return 1", 0], ["SAVE"], ["CLUSTER", "INFO"]):
            assert "unknown command" in str(wire.ask(*unknown))
        assert b"used_memory:" in wire.ask("INFO", "everything")
    assert node.http("/readyz")[0] == 200 and node.metrics()
    assert not re.findall(r"\S*(?:lua\.so|liblua|libssl|/wal\.so|/cluster\.so)\S*", mapped(node))


@pytest.mark.slow
@pytest.mark.timeout(180)
def test_each_can_be_disabled(scene):
    """The commands that remain are called with arbitrary arguments: none may rely on the disabled plugin."""
    harmful = ("shutdown", "debug", "quit", "monitor", "subscribe", "psubscribe", "ssubscribe", "multi", "hello",
               "client|reply", "client|pause", "client|kill", "wait", "waitaof", "loom.")
    for disabled in [with_dependents(name) for name in OPTIONAL] + [",".join(OPTIONAL)]:
        node = scene.node(plugins__disable=disabled, **WITHOUT_MONITORING if "monitoring" in disabled else {})
        names = re.findall(r"\w+", disabled)
        assert not listed(node).keys() & names and not any(f"/{file_of(name)}" in mapped(node) for name in names)
        with node.wire() as wire:
            for parent in wire.ask("COMMAND"):
                for name, arity, flags, *_ in parent[9] or [parent]:
                    words = text(name).split("|")
                    if not text(name).startswith(harmful) and "blocking" not in map(text, flags):
                        wire.ask(*words, *[1] * (abs(arity) - len(words)))
            wire.ask("CONFIG", "GET", "*")
            wire.ask("INFO", "everything")
            assert wire.ask("PING") == "PONG"
        node.process.send_signal(signal.SIGHUP)
        node.stop()


def test_wrong_names_are_refused(scene):
    def refused(names):
        return refusal(scene, scene.file("node.ini", f"[plugins]\ndisable = {names}\n"))
    assert re.search(r'node.ini:2: .*unknown bundled plugin "hashs"; did you mean hashes\?', refused("hashs"))
    for name in REQUIRED:
        assert f"plugin {name} ({name}.so): it is required by every node. Remove it" in refused(name)
    for needed, name in NEEDED_BY.items():
        assert (f"plugin {name} ({file_of(name)}) needs plugin {needed} ({needed}.so), which is disabled. "
                f"Disable {name} too") in refused(needed)


@pytest.mark.slow
@pytest.mark.timeout(180)
def test_settings_of_a_disabled_plugin_are_refused(scene):
    """The settings are taken from the plugins' own tables, so this also checks SETTINGS in their CMakeLists.txt."""
    def settings(disabled):
        lines = subprocess.check_output([where.program(), "--describe", "--json", "--set",
                                         f"plugins.disable={disabled}"], text=True).splitlines()
        return {(row["section"], row["key"]) for row in map(json.loads, lines) if row["type"] == "option"}

    required = {"file": ("--set", "storage.file.dir=values")}  # Its absence would be a second error.

    def check(name, section, key, value):
        expected = f"needs plugin {name} ({file_of(name)}), which is disabled. Remove the setting, or remove {name} "
        file = scene.file("node.ini", f"[plugins]\ndisable = {with_dependents(name)}\n[{section}]\n{key} = {value}\n")
        said = refusal(scene, file, *required.get(value, ()))
        assert expected in said and f"node.ini:4: [{section}] {key}" in said and "hunter2" not in said, said
        variable = f"LOOMCACHE_{section}_{key}".upper().replace(".", "_")
        said = refusal(scene, "--set", f"plugins.disable={with_dependents(name)}", *required.get(value, ()),
                       env={variable: value})
        assert expected in said and variable in said, said
    for name in (name for name in INTERNAL_PLUGINS if name not in REQUIRED):
        for section, key in settings(NEEDED_BY.get(name, "")) - settings(with_dependents(name)):
            check(name, section, key, "hunter2")
    for name, section, key, value in [
            ("wal", "server", "persistence_enabled", "true"), ("tiering", "storage", "backend", "file"),
            ("cluster", "discovery", "plugin", "env"), ("cluster", "discovery.dns", "name", "peers"),
            ("monitoring", "exporter", "plugins", "prometheus"), ("monitoring", "exporter.prometheus", "port", "1")]:
        check(name, section, key, value)
    assert "needs plugin cluster" in refusal(scene, "--set", "plugins.disable=cluster", env={"LOOMCACHE_NODES": "a"})


def test_settings_of_a_disabled_plugin_at_run_time(scene):
    ini = "[plugins]\ndisable = wal, cluster, monitoring\noptional_variables = LOOMCACHE_PERSISTENCE_DIR\n"
    node = scene.node(scene.file("node.ini", ini), env={"LOOMCACHE_PERSISTENCE_DIR": "data"}, **WITHOUT_MONITORING)
    assert "LOOMCACHE_PERSISTENCE_DIR" not in node.log()
    with node.wire() as wire:
        assert "needs plugin monitoring" in str(wire.ask("CONFIG", "SET", "exporter.plugins", "statsd"))
        assert "can be loaded only at startup" in str(wire.ask("PLUGIN", "LOAD", "cluster.so"))
    scene.file("node.ini", ini + "[persistence]\nsync = never\n")
    node.process.send_signal(signal.SIGHUP)
    node.wait_log("[persistence] sync: this setting needs plugin wal")


def with_other_build_id(scene, data):
    """Returns a plugin file with a valid checksum but a different build id."""
    at = re.search(rb"LoomCache\0{3}[0-9a-f]{16}", data).end()
    file = scene.file("other.so", data[:at - 16] + b"0123456789abcdef" + data[at:])
    subprocess.check_call([where.build() / "loomcache-stamp", file])
    return file.read_bytes()


def test_bad_files_are_refused(scene):
    directory = installed_copy(scene)
    for name in ("wal", "hashes", "acl"):
        file = directory / "plugins" / file_of(name)
        good = file.read_bytes()
        for data, reason in [
                (None, "is missing"), (b"", "is empty"), (b"text" * 100, "is not a shared object"),
                (good[:len(good) // 2], "is truncated"),
                (good[:1500] + bytes([good[1500] ^ 1]) + good[1501:], "is damaged: its checksum"),
                (with_other_build_id(scene, good), "has build id 0123456789abcdef, but this program has build id "),
                ((where.build() / "tests" / "fixtures" / "toy.so").read_bytes(), "has no build id"),
                ((file.parent / "sort.so").read_bytes(), "contains a different plugin, sort")]:
            file.unlink(missing_ok=True)
            if data is not None:
                file.write_bytes(data)
            said = refusal(scene, program=directory / "loomcache")
            cause = f"the file {file}" if reason.startswith(("is missing", "contains")) else f"{file}: the file"
            assert f"cannot load plugin {name}: {cause} {reason}" in said and "Reinstall" in said, said
            remedy = f"add {with_dependents(name).rstrip(', ')} to [plugins] disable"
            assert (remedy in said) == (name not in REQUIRED), said
        if name not in REQUIRED:  # The remedy works.
            scene.node(program=directory / "loomcache", plugins__disable=with_dependents(name)).stop()
        file.write_bytes(good)


def test_other_plugins_of_ours_have_a_checksum_too(scene):
    directory = installed_copy(scene)
    node = scene.node(program=directory / "loomcache")
    for name in ("eviction_arc.so", "eviction_wtinylfu.so"):
        good = (directory / "plugins" / name).read_bytes()
        os.rename(scene.file("new", good[:4096] + bytes(4000) + good[8096:]), directory / "plugins" / name)
    with node.wire() as wire:
        assert "eviction_arc.so: the file is damaged" in str(wire.ask("CONFIG", "SET", "eviction.policy", "arc"))
    assert "eviction_wtinylfu.so: the file is damaged" in refusal(scene, program=directory / "loomcache")


def test_errors_point_to_disabled_plugins(scene):
    with scene.node(plugins__disable="lua").wire() as wire:
        assert "needs plugin lua" in str(wire.ask("EVAL", "return 1", 0))


def test_stripped_files_load(scene):
    directory = installed_copy(scene)
    subprocess.check_call(["strip", "--remove-section=.comment", "--strip-unneeded", *directory.glob("plugins/*.so")])
    assert "wal" in listed(scene.node(program=directory / "loomcache"))


def test_files_may_be_replaced_under_a_running_node(scene):
    directory = installed_copy(scene)
    node = scene.node(program=directory / "loomcache", server__persistence_enabled="true", persistence__dir="data")
    before = listed(node)
    for file in [directory / "loomcache", *(directory / "plugins" / file_of(name) for name in OPTIONAL + REQUIRED)]:
        os.rename(scene.file("new", b"not even a shared object"), file)
    node.process.send_signal(signal.SIGHUP)
    with node.wire() as wire:
        assert wire.ask("EVAL", "return redis.call('HSET', KEYS[1], 'a', 1)", 1, "hash") == 1
        assert wire.ask("SAVE") == "OK" and wire.ask("PUBLISH", "channel", 1) == 0
        assert wire.ask("PLUGIN", "SWAP", "eviction", "arc") == "OK"
    assert before.items() <= listed(node).items() and node.http("/readyz")[0] == 200
    assert not re.search("WARN|ERROR", node.log()), node.log()


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_command_plugins_load_as_third_party(scene):
    """As third-party plugins, all their tables and calls are validated. Alone and together, they must match Valkey."""
    peer = valkey.start(scene)
    for names, n_commands in [([name], 40) for name in COMMAND_PLUGINS] + [(COMMAND_PLUGINS, 500)]:
        node = scene.node(plugins__commands=",".join(names))
        for kind in TYPES:
            with Comparison(node.port, peer, kind, 1, 3) as comparison:
                comparison.run(n_commands)
        with node.wire() as wire:
            assert wire.ask("EVAL", "return redis.call('ZADD', KEYS[1], 1, 'a')", 1, "from a script") == 1
            for name in names:
                info = pairs(wire.ask("PLUGIN", "INFO", f"command.{name}"))
                assert (info["instances"], info["faults"]) == (1, 0), info  # A bundled plugin has no instance.
        node.stop()
