"""This suite tests the host of protocol plugins, with the fixture tests/abi/fixtures/lines.c."""
import contextlib
import re

import pytest

from kit import where
from kit.cluster import Cluster
from kit.durable import Durable
from kit.pki import Authority
from kit.plugins import fixture
from kit.refusal import EXIT_CONFIG
from kit.scene import free_port
from kit.until import until
from kit.wire import Closed, Wire, command

MIB = 1 << 20


def section(port, name="lines", **keys):
    keys = {"port": port, "database": 3, **keys}
    return {"plugins__load": fixture("lines"), **{f"protocol_DOT_{name}__{key}": value for key, value in keys.items()}}


def ask(wire, *lines):
    wire.send("".join(f"{line}\n" for line in lines).encode())
    return [wire.line().decode() for _ in lines]


def in_memory(scene, port):
    return scene.node(**section(port))


def with_log(scene, port):
    return Durable(scene, **section(port)).start()


def in_cluster(scene, port, **options):
    """Only one node has the section, and it leads no more than some of the groups."""
    cluster = Cluster(scene, persistence__sync="never", cluster__routing="redirect", cluster__groups=4, **options)
    for i in range(3):
        cluster.start(i, **(section(port) if i == 2 else {}))
    return cluster.ready().calm().nodes[2]


@pytest.mark.parametrize("start_node", [in_memory, with_log, pytest.param(in_cluster, marks=pytest.mark.slow)])
def test_responses_keep_the_order_of_requests(scene, start_node):
    start_node(scene, port := free_port())
    large = "v" * 300_000
    steps = [(f"SET large {large}", "SET|+OK"), (".a", ".a"), ("GET none", "GET|_"),
             ("GET large", f"GET|${large}"), ("NOSUCH", None), ("BLPOP list 0.01", "BLPOP|_"), (".b", ".b"),
             ("MSET {t}a 1 {t}b 2", "MSET|+OK"), ("MGET large {t}a none large", f"MGET|*4|${large}|$1|_|${large}"),
             ("MULTI", "MULTI|+OK"), ("MGET {t}a {t}b", "MGET|+QUEUED"), ("EXEC", "EXEC|*1|*2|$1|$2")]
    for i in range(1, 501):
        steps += [(f"INCR n{i % 5}", f"INCR|:{(i + 4) // 5}"), (f".{i}", f".{i}"), ("PING", "PING|+PONG")][:1 + i % 3]
    with Wire(port) as wire:
        wire.send("".join(f"{line}\n" for line, _ in steps).encode() + b"INCR last\n.close\nINCR last\n")
        for line, expected in steps:
            said = wire.line().decode()
            assert said == expected or (expected is None and said.startswith("NOSUCH|-ERR unknown")), line[:40]
        assert (wire.line(), wire.line()) == (b"INCR|:1", b".close") and wire.file.read() == b""
    with Wire(port) as wire:
        for byte in b"GET last\n":
            wire.send(bytes([byte]))
        assert wire.line() == b"GET|$1"


@pytest.mark.parametrize("start_node", [in_memory, with_log, pytest.param(in_cluster, marks=pytest.mark.slow)])
def test_follow_ups_take_the_position_of_their_request(scene, start_node):
    node, large = start_node(scene, port := free_port()), "v" * 100_000
    counts, got = [f".>count|:{n}" for n in range(1, 1001)], [".>get", f"GET|${large}", ".end"]
    with Wire(port) as wire:
        assert ask(wire, f"SET large {large}") == ["SET|+OK"]
        wire.send(b".>get\nGET large\n.>get\nPING\n.>count\n.wait\n" + b"GET n\n" * 30_000 + b".>get\n.close\n")
        assert wire.file.read().decode().splitlines() == \
            [*got, got[1], *got, "PING|+PONG", ".>count", *counts, ".wait", *["GET|$1000"] * 30_000, *got, ".close"]
    with Wire(port) as wire:
        wire.send(b"PING\n.>disconnect\nPING\n.>get\n")
        assert wire.file.read() == b"PING|+PONG\r\n.>disconnect\r\n"
    node.wait_log("protocol lines cannot report an error: the reason")
    for line in ".>many", ".>monitor", ".!wait":
        with Wire(port) as wire:
            wire.send(f"{line}\n".encode())
            assert wire.file.read() in (f"{line}\r\n".encode(), b"")
    assert node.metrics()['loomcache_plugin_faults_total{kind="protocol",plugin="lines"}'] == 3


def test_each_section_has_its_database_and_options(scene):
    first, second = free_port(), free_port()
    variables = {"OTHER_SEPARATOR": ",", "OTHER_PORT": second, "OTHER_PLUGIN": "lines", "OTHER_DATABASE": 4,
                 "LINES_PORT": 1, "SERVICE_PORT": "tcp://10.0.0.1:80"}
    node = scene.node(**section(first), env={f"LOOMCACHE_PROTOCOL_{k}": str(v) for k, v in variables.items()})
    with Wire(first) as one, Wire(second) as other, node.wire() as wire:
        assert ask(one, "SET k 3") == ["SET|+OK"] and ask(other, "GET k", "SET k 4") == ["GET,_", "SET,+OK"]
        assert [(wire.ask("SELECT", db), wire.ask("GET", "k"))[1] for db in (0, 3, 4)] == [None, b"3", b"4"]
        assert wire.ask("CONFIG", "GET", "protocol.other.database")[1] == b"4"
        assert wire.ask("CLIENT", "KILL", "LADDR", f"127.0.0.1:{first}") == 1 and one.is_closed()


@pytest.mark.parametrize("options, words", [
    ({"protocol_DOT_lines__database": None}, "[protocol.lines]: the key database is missing"),
    ({"protocol_DOT_lines__port": None}, "[protocol.lines]: the key port is missing"),
    ({"protocol_DOT_lines__port": 0}, "[protocol.lines]: no client could connect"),
    ({"protocol_DOT_lines__port": 7654}, "port conflict: server.port is also 7654"),
    (section(7001, "other", plugin="lines"), "port conflict: protocol.other.port is also 7001"),
    (section(7002, "other"), "[protocol.other] needs the key plugin"),
    (section(7002, "LINES", plugin="lines"), "differs from that of another protocol only in its case"),
    ({"protocol_DOT_lines__plugin": "line"}, "[protocol.lines] plugin = line"),
    ({"protocol_DOT_lines__separatr": "x"}, "did you mean separator?"),
    ({"protocol_DOT_lines__separator": "xxxxx"}, "[protocol.lines] separator"),
    ({**section(7002, "memcached"), "plugins__disable": "memcached"}, "needs the command mc.get, which no plugin"),
    ({"plugins__disable": "protocols"}, "needs plugin protocols"),
    ({"server__port": 0, "server__bind": "*"}, "refusing to accept remote clients without a password"),
    ({"protocol_DOT_lines__user": "app", "server__bind": "*", "server__requirepass": "secret"},
     "refusing to accept remote clients without a password: user is set"),
], ids=lambda value: re.sub(r"\W+", "_", value)[-30:] if isinstance(value, str) else "")
def test_invalid_sections_are_refused(scene, options, words):
    node = scene.node("--check-config", scene.file("empty.ini", ""), wait=False,
                      **{"server__port": 7654, **section(7001), **options})
    assert node.ended() == EXIT_CONFIG and words in node.log(), node.log()


def test_a_port_that_bypasses_the_password_is_reported(scene):
    node = scene.node("--check-config", scene.file("empty.ini", ""), wait=False, server__bind="*",
                      server__requirepass="secret", server__allow_open="true", **section(7001, user="default"))
    assert node.ended() == 0 and "no password, and acts as [protocol.lines] user = default" in node.log(), node.log()


def test_a_node_may_have_no_resp_port(scene):
    ca = Authority(scene)
    node = ca.node(wait=False, server__port=0, tls__clients="optional", tls__auth_clients="yes", tls__ca_file=ca.ca,
                   **section(port := free_port()))
    node.wait_log("Ready to accept connections")
    assert f"port {port} also accepts clients without TLS" in node.log()
    for tls in None, ca.client(ca.issue("client")):
        with Wire(port, tls=tls) as wire:
            assert ask(wire, "PING") == ["PING|+PONG"]


def test_users_apply(scene):
    closed, named, unknown = free_port(), free_port(), free_port()
    node = scene.node(server__requirepass="secret",
                      **{**section(closed), **section(named, "named", plugin="lines", user="app"),
                         **section(unknown, "unknown", plugin="lines", user="nobody")})
    with node.wire() as admin:
        assert admin.ask("AUTH", "secret") == admin.ask("ACL", "SETUSER", "app", "on", "~app:*", "+get", "+set") == "OK"
    with Wire(closed) as wire:
        assert ask(wire, "GET k", ".user", "AUTH secret", ".user", "GET k") == \
            ["GET|-NOAUTH Authentication required.", "n", "AUTH|+OK", "y", "GET|_"]
    with Wire(closed) as wire, contextlib.suppress(OSError):
        wire.send(b"x" * MIB)
        assert wire.is_closed()
    with Wire(named) as wire:
        assert [said[:11] for said in ask(wire, "SET app:1 v", "SET k v", "AUTH secret", "SET k v")] == \
            ["SET|+OK", "SET|-NOPERM", "AUTH|+OK", "SET|+OK"]
    with node.wire() as admin, Wire(named) as wire:
        assert admin.ask("AUTH", "secret") == admin.ask("CONFIG", "SET", "requirepass", "") == "OK"
        with Wire(unknown) as other:  # The open default user must not take the place of a missing one.
            assert "NOAUTH" in ask(other, "GET k")[0]
        node.wait_log("user = nobody does not exist")
        assert ask(wire, "GET app:1") == ["GET|$v"] and admin.ask("ACL", "SETUSER", "app", "-get") == "OK"
        assert "NOPERM" in ask(wire, "GET app:1")[0]


def test_tls_applies(scene):
    ca = Authority(scene)
    ca.node(**section(port := free_port()))
    with Wire(port, tls=ca.client()) as wire:
        value = "v" * MIB
        assert ask(wire, f"SET k {value}", "GET k", ".a") == ["SET|+OK", f"GET|${value}", ".a"]
    with Wire(port) as wire, pytest.raises((Closed, AssertionError)):
        assert ask(wire, "PING") == ["PING|+PONG"]


def test_a_refused_client_gets_the_text_of_its_protocol(scene):
    node = scene.node(server__max_clients=1, **section(port := free_port()))
    with Wire(port) as first:
        assert ask(first, "PING") == ["PING|+PONG"]
        with Wire(port) as second, node.wire() as third:
            assert second.line() == b"full" and third.reply().startswith("ERR max number of clients")


def test_a_broken_rule_closes_the_connection_and_executes_nothing(scene):
    node = scene.node(**section(port := free_port()))
    lines = [".!note", ".!many", ".!incomplete", ".!beyond", "CLIENT REPLY OFF", "hello 3", "RESET", "MONITOR",
             "SUBSCRIBE a", "PUNSUBSCRIBE a b"]
    for line in lines:
        with Wire(port) as wire:
            wire.send(f"PING\n{line}\nINCR faults\n".encode())
            assert wire.file.read() == b"PING|+PONG\r\n", line
    with Wire(port) as wire:
        assert ask(wire, "GET faults") == ["GET|_"]
    assert node.metrics()['loomcache_plugin_faults_total{kind="protocol",plugin="lines"}'] == len(lines)
    node.wait_log("parse() of protocol lines consumed more than its input")


@pytest.mark.slow
def test_the_watchdog_names_a_parser_that_loops(scene):
    if where.sanitized():
        pytest.skip("a sanitizer takes the signals for itself")
    node = scene.node(plugins__watchdog="1s", **section(port := free_port()))
    with Wire(port) as wire:
        wire.send(b".!loop\n")
        assert node.ended(120) == 4 and "of protocol lines" in node.log()


def test_input_notes_and_output_count_as_client_memory(scene):
    node = scene.node(storage__max_memory="8MiB", server__client_memory_max="8MiB", **section(port := free_port()))
    floods = b"x" * MIB, b"BLPOP list 0\n" + b".note\n" * (MIB // 6), b"." + b"n" * 60_000 + b"\n"
    for n, flood in enumerate(floods, 1):
        with Wire(port) as wire, pytest.raises(OSError):
            for _ in range(256 * MIB // len(flood)):
                wire.send(flood)
        until(lambda n=n: node.info()["evicted_clients"] == n, "the client to be evicted")
    with Wire(port) as wire:  # A deep pipeline is slowed down instead.
        value = "v" * 20_000
        assert ask(wire, f"SET k {value}", *["GET k"] * 5000) == ["SET|+OK"] + [f"GET|${value}"] * 5000
        until(lambda: node.info()["mem_clients_charged"] == 0, "all charges to be returned")


def test_a_large_request_is_charged_little_more_than_its_size(scene):
    node = scene.node(**section(port := free_port()))
    with Wire(port) as wire:
        wire.send(b"SET k " + b"v" * MIB)
        until(lambda: node.info()["mem_clients_charged"] > MIB, "the request to be read")
        assert node.info()["mem_clients_charged"] < 1.3 * MIB
        wire.send(b"\nSTR")
        assert wire.line() == b"SET|+OK"
        until(lambda: node.info()["mem_clients_charged"] <= 1024, "the large buffer to be freed")
        assert ask(wire, "LEN k") == [f"STRLEN|:{MIB}"]


def test_a_busy_script_sends_no_resp(scene):
    node = scene.node(server__threads=1, server__script_busy_after="10ms", **section(port := free_port()))
    with Wire(port) as wire, node.wire() as looping, node.wire() as admin:
        assert ask(wire, "PING") == ["PING|+PONG"]
        looping.send(command("EVAL", "while true do end", 0))
        until(lambda: admin.ask("PING") != "PONG", "the script to be busy")
        wire.send(b"PING\n")  # This is also an inline command of RESP.
        assert all(admin.ask("PING").startswith("BUSY") for _ in range(3)) and admin.ask("SCRIPT", "KILL") == "OK"
        assert wire.line() == b"PING|+PONG"
