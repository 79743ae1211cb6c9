"""This suite tests configuration through files, the environment and the command line, and its reload and rewrite."""
import json
import re
import runpy
import signal
import time

import pytest

from kit import where
from kit.until import until
from kit.wire import Refused

QUIET = ("--set", "health.port=0", "--set", "exporter.prometheus.port=0")


def said(scene, *args, env=None, limit_s=20):
    """Runs loomcache until it exits, and returns (exit code, output)."""
    node = scene.bare(*args, env=env)
    return node.ended(limit_s), node.out() + node.log()


def refused(scene, text, *words):
    path = scene.file("bad.ini", text)
    code, sentence = said(scene, "--check-config", path)
    assert code == 2, f"exit code {code} for {text!r}: {sentence}"
    for word in words:
        assert word in sentence, f"expected '{word}' in: {sentence}"
    assert len(sentence.strip().splitlines()) == 1, f"more than one sentence: {sentence}"
    assert said(scene, path, *QUIET)[0] == 2, f"a start with {text!r} was not refused"


def test_check_config_good(scene):
    good = scene.file("good.ini", "[server]\nport = 7777\nidle_timeout = 5min\n[storage]\n"
                                  "max_memory = 64MiB\n[eviction]\npolicy = sieve\n")
    code, sentence = said(scene, "--check-config", good)
    assert code == 0 and "good.ini" in sentence and "sieve" in sentence, sentence
    for shipped in ("loomcache.ini", "memcached.ini", "minimal.ini", "reference.ini"):
        code, sentence = said(scene, "--check-config", where.SOURCE / "config" / shipped)
        assert code == 0, sentence


@pytest.mark.needs_wal
def test_the_installed_file_is_short_and_states_true_defaults(scene):
    rows = map(json.loads, said(scene, "--describe", "--json")[1].splitlines())
    defaults = {(row["section"], row["key"]): row["default"] for row in rows if row["type"] == "option"}
    text = (where.SOURCE / "config/loomcache.ini").read_text()
    settings = [(section, *found) for section, body in re.findall(r"(?ms)^\[(.*?)\]\n(.*?)(?=^\[|\Z)", text)
                for found in re.findall(r"(?m)^((?:#.*\n)*)(;?)(\w+) = ?(.*)", body)]
    assert 20 <= len(settings) <= 30
    for section, comment, is_example, key, value in settings:
        if not is_example:
            assert value == defaults[section, key], f"{section}.{key}"
        if "The default is" in comment:
            assert comment.endswith(f"The default is {defaults[section, key]}.\n"), f"{section}.{key}"


def test_the_examples_of_the_installed_file_are_valid(scene):
    text = (where.SOURCE / "config/loomcache.ini").read_text()
    text = text.replace("\n;", "\n").replace("/var/lib/loomcache", str(scene.directory))
    code, message = said(scene, "--check-config", scene.file("examples.ini", text))
    assert code == 0 and "warning" not in message.lower(), message


def test_settings_for_tests_exist_but_are_not_described(scene):
    described = said(scene, "--describe")[1]
    with scene.node().wire() as wire:
        for name in "server.args_max", "server.inline_max", "storage.inline_max", "server.blocked_priority_grace":
            assert wire.ask("CONFIG", "GET", name) and name.split(".")[1] not in described, name


@pytest.mark.parametrize("name", ["loomcache.ini", "reference.ini"])
def test_the_shipped_file_allows_disabling_any_plugin(scene, name):
    optional = runpy.run_path(str(where.SOURCE / "scripts/generate"))["optional_plugins"]()
    assert {"cluster", "monitoring", "strings", "tls", "wal"} <= set(optional), optional
    shipped = (where.SOURCE / "config" / name).read_text()
    assert shipped.count("\ndisable =\n") == 1
    for names in "cluster", "monitoring", ", ".join(optional):
        path = scene.file("small.ini", shipped.replace("\ndisable =\n", f"\ndisable = {names}\n"))
        code, message = said(scene, "--check-config", path)
        assert code == 0, f"disable = {names}: {message}"


def test_check_config_bad(scene):
    refused(scene, "[server]\n\nprot = 1\n", "bad.ini:3", "prot", "port")
    refused(scene, "[sever]\nport = 1\n", "bad.ini:2", "sever")
    refused(scene, "[server]\nport = 70000\n", "bad.ini:2", "70000", "65535")
    refused(scene, "[server]\nport = many\n", "bad.ini:2", "many")
    refused(scene, "[storage]\nmax_memory = 5 parsecs\n", "bad.ini:2", "parsecs")
    refused(scene, "[server]\nidle_timeout = 5 fortnights\n", "bad.ini:2", "fortnights")
    refused(scene, "[server]\nenabled = perhaps\n", "bad.ini:2", "perhaps")
    refused(scene, "[storage]\npartitions = 3\n", "bad.ini:2", "power of two")
    refused(scene, "[server]\npersistence_enabled = durable\n", "bad.ini:2", "true or false")
    refused(scene, "[server]\npersistence_enabled = true\n[persistence]\nretain_size = 1MiB\n",
            "retain_size", "segment_size")
    refused(scene, "port = 1\n", "bad.ini:1")
    refused(scene, "[server\nport = 1\n", "bad.ini:1")
    refused(scene, "[eviction]\npolicy = s3fido\n", "s3fido")
    refused(scene, "[eviction.s3fifo]\nsmall_ration = 0.1\n", "bad.ini:2", "small_ratio")
    refused(scene, "[log]\nlevel = loud\n", "bad.ini:2", "debug, info, warn or error")
    code, sentence = said(scene, "--check-config", scene.directory / "absent.ini")
    assert code == 2 and "absent.ini" in sentence and "No such file" in sentence, sentence


def test_command_line(scene):
    code, text = said(scene, "--help")
    assert code == 0 and "--check-config" in text and "LOOMCACHE_SERVER_PORT" in text
    code, text = said(scene, "--version")
    assert code == 0 and text.startswith("loomcache ")
    for args in (("--prot", "1"), ("--set", "server.port"), ("--port",), ("--port", "x"),
                 ("one.ini", "two.ini"), ("--set", "server.nosuch=1")):
        code, text = said(scene, *args)
        assert code == 2 and text.startswith("loomcache: "), (args, code, text)


def test_describe(scene):
    code, text = said(scene, "--describe")
    assert code == 0
    for words in ("[server] port = 7654", "[eviction.s3fifo] small_ratio", "LOOMCACHE_NODE_ID",
                  "loomcache_cache_hits_total", "[exporter.statsd] ", "plugin eviction lfu"):
        assert words in text, f"--describe does not say '{words}'"
    code, text = said(scene, "--describe", "--json")
    assert code == 0 and all(isinstance(json.loads(line), dict) for line in text.splitlines())


def test_precedence(scene):
    path = scene.file("a.ini", "[node]\nid = file\n[server]\nmax_clients = 11\nbacklog = 12\n"
                               "slowlog_len = 13\n")
    env = {"LOOMCACHE_SERVER_MAX_CLIENTS": "21", "LOOMCACHE_SERVER_BACKLOG": "22",
           "LOOMCACHE_EXPORTER_PROMETHEUS_PATH": "/m", "LOOMCACHE_EVICTION_POLICY": "fifo"}
    node = scene.node(path, env=env, server__max_clients=31)
    with node.wire() as wire:
        def get(key):
            return wire.ask("CONFIG", "GET", key)[1]
        assert (get("maxclients"), get("tcp-backlog"), get("slowlog-max-len")) == (b"31", b"22", b"13")
    assert node.http("/m", node.metrics_port)[0] == 200
    assert '"node":"file"' in node.http("/health")[1]
    assert "policy fifo" in node.log()


def test_environment(scene):
    env = {"LOOMCACHE_SERVER_PROT": "1", "LOOMCACHE_SERVICE_HOST": "10.0.0.1",
           "LOOMCACHE_SERVICE_PORT": "7654", "LOOMCACHE_PORT": "tcp://10.0.0.1:7654",
           "LOOMCACHE_PORT_7654_TCP_ADDR": "10.0.0.1"}
    log = scene.node(env=env).log()
    warnings = [line for line in log.splitlines() if "WARN" in line]
    assert len(warnings) == 1, warnings
    assert "LOOMCACHE_SERVER_PROT" in warnings[0] and "LOOMCACHE_SERVER_PORT" in warnings[0]
    code, sentence = said(scene, *QUIET, env={"LOOMCACHE_SERVER_PORT": "many"})
    assert code == 2 and "LOOMCACHE_SERVER_PORT" in sentence and "many" in sentence, sentence
    code, sentence = said(scene, *QUIET, env={"LOOMCACHE_EVICTION_S3FIFO_SMALL_RATIO": "7"})
    assert code == 2 and "LOOMCACHE_EVICTION_S3FIFO_SMALL_RATIO" in sentence, sentence


def test_reload(scene):
    path = scene.file("r.ini", "[server]\nmax_clients = 50\n[log]\nlevel = info\n")
    node = scene.node(path)
    with node.wire() as wire:
        def clients():
            return wire.ask("CONFIG", "GET", "maxclients")[1]
        assert clients() == b"50"
        path.write_text("[server]\nmax_clients = 60\nbacklog = 77\n")
        node.process.send_signal(signal.SIGHUP)
        until(lambda: clients() == b"60", "SIGHUP to change max_clients")
        node.wait_log("backlog")  # The log reports that this setting needs a restart.
        path.write_text("[server]\nmax_clients = none at all\n")
        node.process.send_signal(signal.SIGHUP)
        node.wait_log("Nothing was changed")
        assert "r.ini:2" in node.log() and clients() == b"60" and wire.ask("PING") == "PONG"


def test_config_rewrite(scene):
    path = scene.file("w.ini", "# my own words\n[server]\nmax_clients = 50 ; many\n")
    node = scene.node(path)
    with node.wire() as wire:
        assert wire.ask("CONFIG", "SET", "maxclients", 70, "maxmemory", "77mb") == "OK"
        assert wire.ask("CONFIG", "REWRITE") == "OK"
    text = path.read_text()
    assert "# my own words" in text and "max_clients = 70" in text, text
    node.stop()
    again = scene.node(path)
    with again.wire() as wire:
        assert wire.ask("CONFIG", "GET", "maxmemory")[1] == str(77 << 20).encode()
        assert wire.ask("CONFIG", "GET", "maxclients")[1] == b"70"
    with scene.node().wire() as wire:
        answer = wire.ask("CONFIG", "REWRITE")
        assert isinstance(answer, Refused) and "without a config file" in answer, answer


def test_config_rewrite_of_a_key_that_is_commented_out(scene):
    shipped = (where.SOURCE / "config/reference.ini").read_text()
    path = scene.file("shipped.ini", shipped)
    with scene.node(path).wire() as wire:
        for length in 5, 7:
            assert wire.ask("CONFIG", "SET", "slowlog-max-len", length) == "OK"
            assert wire.ask("CONFIG", "REWRITE") == "OK"
    expected, n = re.subn(r"(?m)^;slowlog_len = .*\n", r"\g<0>slowlog_len = 7\n", shipped)
    assert n == 1 and path.read_text() == expected, path.read_text()


def test_config_set_is_all_or_nothing(scene):
    with scene.node().wire() as wire:
        before = wire.ask("CONFIG", "GET", "maxclients")
        answer = wire.ask("CONFIG", "SET", "maxclients", 5, "maxmemory", "much")
        assert isinstance(answer, Refused) and wire.ask("CONFIG", "GET", "maxclients") == before
        answer = wire.ask("CONFIG", "SET", "port", 5)
        assert isinstance(answer, Refused), answer
        assert wire.ask("CONFIG", "SET", "storage.max_items", 100) == "OK"
        assert wire.ask("CONFIG", "GET", "storage.max_items") == [b"storage.max_items", b"100"]


def test_log_json_and_file(scene):
    log_file = scene.directory / "log.json"
    node = scene.bare("--port", 0, *QUIET, "--set", "log.format=json", "--set", f"log.file={log_file}")
    until(lambda: log_file.exists() and "ready" in log_file.read_text(), "the log file's last line")
    moved = log_file.rename(scene.directory / "log.old")
    node.process.send_signal(signal.SIGHUP)
    until(log_file.exists, "SIGHUP to open the log file again")
    until(lambda: "reload" in log_file.read_text(), "the reload")
    log_file.unlink()  # The rules that rotate the log of Redis send no signal.
    node.stop()
    assert "shutdown" in log_file.read_text()
    for line in (moved.read_text() + log_file.read_text()).splitlines():
        assert "level" in json.loads(line), line


@pytest.mark.timing
def test_starts_within_two_seconds(scene):
    began = time.monotonic()
    assert scene.node().wire().ask("PING") == "PONG"
    assert time.monotonic() - began < (8 if where.sanitized() else 2)


@pytest.mark.needs_wal
def test_settings_that_programs_read_and_restore(scene):
    wire = scene.node(server__enable_protected_configs="local").wire()
    pairs = wire.ask("CONFIG", "GET", "*")
    settings = dict(zip(pairs[::2], pairs[1::2]))
    assert settings[b"replicaof"] == settings[b"slaveof"] == b""
    assert [name for name, value in settings.items() if wire.ask("CONFIG", "SET", name, value) != "OK"] == []
    assert wire.ask("CONFIG", "SET", "stop-writes-on-bgsave-error", "no", "save", "") == "OK"
    for words, error in ((("stop-writes-on-bgsave-error", "yes"), "can't set immutable config"),
                         (("timeout", 1, "timeout", 2), "duplicate parameter"),
                         (("maxmemory-clients", "200%"), "percentage argument must be less or equal to 100"),
                         (("server.second_password", "x"), "set it in the configuration")):
        assert f"') - {error}" in wire.ask("CONFIG", "SET", *words)
