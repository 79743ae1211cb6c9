"""This suite sweeps all settings: no route lets an ordinary client change a path, an address or a credential.

A setting that accepts such a text fails the sweep, unless UNPROTECTED lists it.
"""
import json
import re
import socket
import subprocess

import pytest

from kit import launcher, modes, where
from kit.cache_cluster import partitions_for_tsan
from kit.command_table import ask_all, text
from kit.console import Console
from kit.plugins import fixture
from kit.scene import free_port
from kit.until import until
from kit.wire import Refused, Wire

PROTECTED = "can't set protected config"
CANARIES = "/tmp/canary", "https://canary.invalid/x", "canary.invalid:1", "canary=canary"
# None of these texts is opened as a file, or receives a credential. See docs/concepts/threat-model.md.
UNPROTECTED = re.compile("|".join([
    r"(server\.)?requirepass",  # Redis allows it too.
    r"eviction\..*|database\.\d+\.policy|advisor\.policies|discovery\.plugin|exporter\.plugins",
    r"server\.keyspace_events|source\.\w+\.prefix|tls[.-](protocols|ciphers|ciphersuites|groups)",
    r"discovery\.dns\.(name|service)|discovery\.static\.nodes",
    r"discovery\.kubernetes\.(service|namespace|statefulset|port_name|peer_port_name)",
    r"exporter\.otlp\.attributes|exporter\.statsd\.prefix|\w+\.options\.label"]))
THIRD_PARTY = {"plugins__load": fixture("options"), "plugins__commands": "options"}
THIRD_PARTY_PROTECTED = ["command.options.text", *(f"{kind}.options.{key}" for kind in ("exporter", "discovery")
                                                    for key in ("text", "token", "pin"))]


def described():
    """Returns the description of every setting of the core and the bundled plugins, by name."""
    lines = subprocess.run([where.program(), "--describe", "--json"], capture_output=True, text=True, check=True,
                           env={}, timeout=60).stdout.splitlines()
    return {f"{row['section']}.{row['key']}": row for row in map(json.loads, lines) if row["type"] == "option"}


def with_every_plugin():
    files = [path.name for kind in ("discovery", "exporter", "storage", "eviction")
             for path in sorted(where.build().glob(f"plugins/{kind}_*.so"))]
    return {**THIRD_PARTY, "plugins__load": ", ".join([*files, str(fixture("options"))]),
            "source_DOT_t__plugin": "http", "source_DOT_t__prefix": "t:",
            "source_DOT_t__url": "http://localhost:1/{id}",
            "protocol_DOT_memcached__port": free_port, "protocol_DOT_memcached__database": 1, **partitions_for_tsan()}


def settings(node):
    """Returns the values under LoomCache's names and under those of Redis."""
    with node.wire() as wire:
        flat = wire.ask("CONFIG", "GET", "*", "*.*")
    return dict(zip(map(text, flat[::2]), map(text, flat[1::2])))


def value_of(wire, name):
    return text(wire.ask("CONFIG", "GET", name)[1])


def applied(wire, name, value):
    """Returns the results and the messages of LOOM.APPLY SET, or its error."""
    reply = wire.ask("LOOM.APPLY", "SET", name, value)
    if isinstance(reply, Refused):
        return reply
    return until(lambda: "running" not in (said := str(wire.ask("LOOM.APPLY", "RESULT", reply[1]))) and said, "the job")


def assert_no_canary(nodes):
    assert [name for node in nodes for name, value in settings(node).items() if "canary" in value] == []


@modes.in_every_mode()
def test_no_setting_takes_a_path_or_an_address(start_all):
    nodes = start_all(**with_every_plugin())
    known, rows = settings(nodes[0]), described()
    assert [name for name in rows if name not in known and not re.match(r"(source|protocol)\.", name)] == []
    assert {"exporter.otlp.endpoint", "storage.file.dir", "logfile"} <= known.keys()
    in_sections = [re.sub(r"^source\.\w+", "source.t", name).replace(".NAME.", ".memcached.") for name in rows]
    calls = [("CONFIG", "SET", name, canary) for name in {*known, *in_sections} if not UNPROTECTED.fullmatch(name)
             for canary in CANARIES]
    assert ("CONFIG", "SET", "source.t.url", CANARIES[1]) in calls
    replies = ask_all(nodes[0].wire(), calls)
    accepted = {call[2] for call, reply in zip(calls, replies) if not isinstance(reply, Refused)}
    assert [name for name in accepted if "." in name] == []
    assert_no_canary(nodes)  # CONFIG SET accepts any value for some directives of Redis, but must ignore it.
    # A text whose format no canary has must be protected too.
    assert [name for name, row in rows.items() if row["accepts"].startswith("text of") and not row.get("protected")
            and not UNPROTECTED.fullmatch(name)] == []
    assert [name for name, row in rows.items() if row.get("protected") and UNPROTECTED.fullmatch(name)] == []
    assert [name for name, row in rows.items() if row.get("protected") and row["live"]
            and "cluster" in row["scope"]] == []


@modes.in_every_mode()
def test_every_route_refuses_every_protected_setting(start_all):
    nodes = start_all(**with_every_plugin())
    wire, console, known = nodes[0].wire(), Console(nodes[0]), settings(nodes[0])
    rows = {name: row for name, row in described().items() if row.get("protected") and name in known
            and (row["live"] or name.startswith("storage.file."))}
    assert {"log.file", "tls.key_file", "tls.peers", "cluster.secret", "discovery.kubernetes.token_file"} <= rows.keys()
    for name in [*rows, *THIRD_PARTY_PROTECTED]:
        change, (kind, _, rest) = (name, "canary"), name.partition(".")
        replies = ask_all(wire, [
            ("CONFIG", "SET", *change), ("CONFIG", "FORCE", "SET", *change),
            ("CONFIG", "SET", name.upper(), "canary"), ("CONFIG", "SET", name + "\0x", "canary"),
            ("CONFIG", "SET", rows.get(name, {}).get("redis", name), "canary"),
            ("CONFIG", "SET", "eviction.policy", "lru", *change)])  # The cluster plugin would take this one over.
        replies += ask_all(wire, [("MULTI",), ("CONFIG", "SET", *change), ("EXEC",)])[-1]
        replies.append(str(console.call("POST", "setting", name=name, value="canary")))
        if kind in ("discovery", "exporter"):
            replies.append(wire.ask("PLUGIN", "SWAP", kind, *rest.split("."), "canary"))
        assert [reply for reply in replies if PROTECTED not in reply and "outside MULTI" not in reply] == [], name
        assert re.search(f"{PROTECTED}|secret is not sent|CONFIG SET$", applied(wire, *change)), name
        assert "not allowed from script" in wire.ask("EVAL", "redis.call('CONFIG', 'SET', unpack(ARGV))", 0, *change)
    assert_no_canary(nodes)
    assert value_of(wire, "eviction.policy") != "lru"


def test_an_option_is_protected_in_the_command_that_loads_its_plugin(scene):
    wire = scene.node().wire()
    change = "exporter.plugins", "otlp", "exporter.otlp.endpoint", "http://a/"
    assert isinstance(wire.ask("CONFIG", "SET", *change), Refused)
    assert PROTECTED in wire.ask("PLUGIN", "SWAP", "exporter", "statsd", "host", "127.0.0.2")


def test_no_name_of_a_plugin_is_a_path(scene):
    (scene.directory / "plugins" / "eviction_").mkdir(parents=True)
    (scene.directory / "plugins" / "exporter_").mkdir()
    (scene.directory / "plugins" / "discovery_").mkdir()
    scene.file("x.so", fixture("options").read_bytes())
    wire = scene.node(plugins__path=f"{scene.directory}/plugins:{where.build()}/plugins").wire()
    for name in "eviction.policy", "advisor.policies", "discovery.plugin", "exporter.plugins":
        assert isinstance(wire.ask("CONFIG", "SET", name, "/../../x"), Refused), name
    assert "invalid name" in wire.ask("PLUGIN", "LOAD", "../x.so")
    assert b"options" not in sum(wire.ask("PLUGIN", "LIST"), [])


def test_other_options_and_present_values_are_accepted(scene):
    wire = scene.node(**{**THIRD_PARTY, "plugins__load": f"{fixture('options')}, {fixture('toy')}"},
                      exporter_DOT_options__text="kept", exporter_DOT_options__token="hush").wire()
    assert wire.ask("PLUGIN", "SWAP", "exporter", "options", "label", "mine", "number", 7) == "OK"
    if where.has_wal():
        member = scene.node(plugins__load=fixture("options"), **scene.lone_member()).wire()
        assert member.ask("PLUGIN", "SWAP", "discovery", "options", "label", "mine", "number", 7) == "OK"
    assert wire.ask("CONFIG", "SET", "command.options.label", "mine", "exporter.options.text", "kept") == "OK"
    assert wire.ask("CONFIG", "SET", "eviction.toy.name", "any text") == "OK"
    assert PROTECTED in wire.ask("CONFIG", "SET", "exporter.options.token", "hush"), "the reply confirms a guess"


@modes.in_every_mode()
def test_the_admin_socket_changes_and_resets_protected_settings(scene, start_all):
    paths = (scene.directory / f"{i}.sock" for i in range(3))
    nodes = start_all(**THIRD_PARTY, server__admin_socket=lambda: next(paths))
    wire = nodes[0].wire()
    admin = Wire(scene.directory / value_of(wire, "server.admin_socket"))
    for name in "exporter.options.text", "command.options.text":
        assert admin.ask("CONFIG", "SET", name, "path") == "OK"
        assert PROTECTED in wire.ask("CONFIG", "RESET", name) and value_of(wire, name) == "path"
    assert PROTECTED in wire.ask("CONFIG", "RESET")
    assert admin.ask("CONFIG", "RESET", "command.options.text") == "OK"
    assert admin.ask("PLUGIN", "SWAP", "exporter", "options", "token", "hush") == "OK"
    # A client may choose the members through discovery, so they do not accept each other's admin sockets.
    assert applied(admin, "exporter.options.text", "own").count(PROTECTED) == len(nodes) - 1
    assert [(settings(node)["exporter.options.text"], settings(node)["command.options.text"]) for node in nodes] == \
        [("own", "")] + [("", "")] * (len(nodes) - 1)
    swap = subprocess.run([where.build() / "loomctl", "-h", admin.socket.getpeername(), "plugin", "swap", "exporter",
                           "options", "text=swapped"], capture_output=True, text=True, timeout=60, check=False)
    assert value_of(wire, "exporter.options.text") == "swapped", swap.stderr
    assert ("other members are unchanged" in swap.stdout) == (len(nodes) > 1)


@modes.on(slow=(modes.replicated, modes.cache_mode))
def test_each_member_applies_its_own_setting(scene, mode):
    cluster = mode.cluster(scene, **THIRD_PARTY)
    for i, value in enumerate(("yes", "local", "no")):
        cluster.start(i, server__enable_protected_configs=value)
    wire = cluster.ready().nodes[0].wire()
    until(lambda: PROTECTED in wire.ask("CONFIG", "SET", "command.options.text", "path"), "the refusal of a member")
    assert PROTECTED in applied(wire, "exporter.options.text", "path")
    assert [(settings(node)["exporter.options.text"], settings(node)["command.options.text"])
            for node in cluster.nodes] == [("path", ""), ("", ""), ("", "")]


def own_address():
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        if probe.connect_ex(("192.0.2.1", 9)) != 0:
            pytest.skip("this machine has only a loopback interface")
        return probe.getsockname()[0]


@pytest.mark.parametrize("value, expected", [("no", []), ("local", ["loopback"]),
                                             ("yes", ["loopback", "remote", "console"])])
def test_the_setting_allows_more_clients(scene, value, expected):
    node = scene.node(**THIRD_PARTY, server__enable_protected_configs=value, server__bind="*",
                      server__allow_open="true")
    change = "CONFIG", "SET", "exporter.options.text"
    is_allowed = {"loopback": node.wire().ask(*change, "a") == "OK",
                  "remote": node.wire(host=own_address()).ask(*change, "b") == "OK",
                  "console": Console(node).error("POST", "setting", name=change[2], value="c") is None}
    assert [route for route in is_allowed if is_allowed[route]] == expected
    assert isinstance(node.wire().ask("CONFIG", "SET", "enable-protected-configs", "no" if value == "yes" else "yes"),
                      Refused)


@pytest.mark.parametrize("value", [None, "no", "local", "yes"])
def test_the_launcher_obeys_the_directives_of_redis(scene, value):
    """Redis' unixsocket is for applications, so it is no more than a local client."""
    path, is_enabled = scene.directory / "redis.sock", value in ("local", "yes")
    given = ("--enable-protected-configs", value, "--enable-module-command", value) if value else ()
    node = launcher.start(scene, "--save", "", "--unixsocket", path, *given)
    for i, wire in enumerate((node.wire(), Wire(path))):
        assert (wire.ask("PLUGIN", "LOAD", "exporter_statsd.so") == "OK") == is_enabled
        assert wire.ask("PLUGIN", "SWAP", "eviction", "lru") == "OK"
        reply = wire.ask("PLUGIN", "SWAP", "exporter", "statsd", "host", f"127.0.0.{2 + i}")
        assert reply == "OK" if is_enabled else PROTECTED in reply
        assert value_of(wire, "enable-protected-configs") == value_of(wire, "enable-module-command") == (value or "no")
