"""This suite tests that a configuration means what an operator expects, or is refused without leaking a secret."""
import signal
import subprocess

import pytest

from kit import where
from kit.pki import Authority
from kit.wire import Refused

SECRET = "hunter2"


def checked(scene, text, *args, env=None):
    """Runs --check-config, and returns the exit code and the lines of its output."""
    node = scene.bare("--check-config", scene.file("t.ini", text), *args, env=env)
    return node.ended(60), (node.log() + node.out()).splitlines()


def test_a_duration_needs_a_unit_except_under_the_names_of_redis(scene):
    for text, args, env in (("[server]\nidle_timeout = 300\n", (), None),
                            ("", ("--set", "server.idle_timeout=300"), None),
                            ("", (), {"LOOMCACHE_SERVER_IDLE_TIMEOUT": "300"}),
                            ("[exporter.statsd]\ninterval = 300\n", (), None),
                            ("[source.a]\nplugin = http\nprefix = a:\nurl = http://h/{id}\nttl = 300\n", (), None)):
        code, lines = checked(scene, text, *args, env=env)
        assert code == 2 and len(lines) == 1 and "= 300: expected a unit" in lines[0], lines
    with scene.node().wire() as wire:
        assert "expected a unit" in wire.ask("CONFIG", "SET", "server.idle_timeout", 300)
        assert "expected a unit" in wire.ask("PLUGIN", "SWAP", "exporter", "statsd", "interval", 300)
        for name, own, value in (("timeout", "server.idle_timeout", b"5min"),
                                 ("latency-monitor-threshold", "server.latency_threshold", b"300ms"),
                                 ("slowlog-log-slower-than", "server.slowlog_threshold", b"300us")):
            assert wire.ask("CONFIG", "SET", name, 300) == "OK" and wire.ask("CONFIG", "GET", own)[1] == value
            assert wire.ask("CONFIG", "SET", own, 0) == "OK"


def test_a_size_means_the_same_under_both_names(scene):
    with scene.node().wire() as wire:
        for text, n in ("512m", 512 * 10**6), ("512Mi", 512 << 20), ("1GB", 1 << 30), ("1.5GiB", 3 << 29):
            for name in "maxmemory", "storage.max_memory":
                assert wire.ask("CONFIG", "SET", name, text) == "OK"
                assert int(wire.ask("CONFIG", "GET", "maxmemory")[1]) == n, (name, text)
        assert "expected a unit" in wire.ask("CONFIG", "SET", "storage.max_memory", 512)
        assert wire.ask("CONFIG", "SET", "maxmemory", 512) == "OK"
        assert wire.ask("CONFIG", "GET", "storage.max_memory")[1] == b"512B"


MISTAKES = """[server]
max_clients = many
what is this
idle_timeout = 300
idle_timeout = 5m
maxmemory = 1gb
requirepass_file = /absent
[lag]
level = info
[eviction]
policy = siev
[exporter.statsd]
port = 70000
prefx = a
[database.2]
policy = lru
"""


def test_all_errors_are_reported_at_once(scene):
    text = MISTAKES + "[source.a]\nplugin = http\nprefix = a:\nttl = 5\nuri = x\n"
    code, lines = checked(scene, text, "--set", "log.level=loud", env={"LOOMCACHE_HEALTH_PORT": "x"})
    places = [f"t.ini:{n}:" for n in (2, 3, 4, 5, 6, 7, 9, 11, 13, 14, 16, 20, 21)] + ["command line", "HEALTH_PORT"]
    assert code == 2 and len(lines) == len(places), lines
    assert all(any(place in line for line in lines) for place in places), lines
    assert any("this setting of Redis is [storage] max_memory" in line for line in lines)
    start = scene.bare(scene.file("t.ini", text), "--set", "log.level=loud", env={"LOOMCACHE_HEALTH_PORT": "x"})
    assert start.ended() == 2 and start.log().splitlines() == lines
    code, lines = checked(scene, "[server]\n" + "nonsense\n" * 5000)
    assert code == 2 and len(lines) == 51 and "too many errors" in lines[-1], lines[-3:]


def test_a_reload_reports_all_errors_and_changes_nothing(scene):
    path = scene.file("r.ini", "[server]\nmax_clients = 50\n")
    node = scene.node(path)
    path.write_text(MISTAKES + "[shutdown]\ndrain = 1s\n")
    node.process.send_signal(signal.SIGHUP)
    node.wait_log("Nothing was changed")
    assert all(f"r.ini:{n}:" in node.log() for n in (2, 3, 4, 5, 6, 7, 9, 13, 14, 16)), node.log()
    with node.wire() as wire:
        assert wire.ask("CONFIG", "GET", "shutdown.drain")[1] == b"200ms"


def test_no_message_shows_a_secret(scene):
    text = f"""requirepass = {SECRET}
[server]
requirepas = {SECRET}
requirepass {SECRET}
requirepass {SECRET}=
requirepass = "{SECRET}
requirepass = {SECRET} ;x
requirepass = {SECRET}\x01
A{SECRET}=
{SECRET}==
port = 1 requirepass = {SECRET}
[clustr]
secret = {SECRET}
[cluster] secret = {SECRET}
[users]
app = on >{SECRET} {SECRET}
[exporter]
plugins = otlp
[exporter.otlp]
header = Authorization: Bearer {SECRET}
endpoint = ftp://me:{SECRET}@host/?token={SECRET}
[discovery.static]
nodes = redis://:{SECRET}@host:1
[source.a]
plugin = http
prefix = a:
heders = {SECRET}
"""
    code, lines = checked(scene, text, "--set", f"requirepass={SECRET}", "--set", f"tls.key_pasword={SECRET}")
    n_errors = 19 if where.has_wal() else 20  # [discovery.static] needs the plugin cluster.
    assert code == 2 and len(lines) == n_errors and SECRET not in "".join(lines), lines
    for args in (f"--requirepass={SECRET}",), (f"server.requirepass={SECRET}",), ("--set", "audit.key", SECRET):
        code, lines = checked(scene, "", *args)
        assert code == 2 and SECRET not in "".join(lines), lines
    path = scene.file("n.ini", "")
    url = f"http://127.0.0.1:1/?key={SECRET}"
    node = scene.node(path, env={"LOOMCACHE_SERVER_REQUIREPAS": SECRET}, exporter__plugins="otlp",
                      exporter_DOT_otlp__interval="100ms")
    path.write_text(f"[exporter.otlp]\nendpoint = {url}\n")
    node.process.send_signal(signal.SIGHUP)
    node.wait_log("127.0.0.1:1/?*** was applied")
    with node.wire() as wire:
        for name, value in (("requirepas", SECRET), ("requirepass", SECRET * 100),
                            ("exporter.otlp.endpoint", f"me:{SECRET}@host"), ("exporter.otlp.headers", SECRET)):
            reply = wire.ask("CONFIG", "SET", name, value)
            assert isinstance(reply, Refused) and SECRET not in reply, reply
        assert SECRET not in str(wire.ask("PLUGIN", "INFO", "otlp"))
    node.stop()
    assert SECRET not in node.log()


def test_a_secret_in_place_of_its_file_is_not_shown(scene):
    certificate = Authority(scene).issue("node")
    for text in (f"[server]\nrequirepass_file = {SECRET}\n", f"[audit]\ndir = a\nkey_file = /{SECRET}\n",
                 f"[exporter.otlp]\nheaders_file = {SECRET}\n",
                 f"[source.a]\nplugin = http\nprefix = a:\nurl = http://h/{{id}}\nheaders_file = {SECRET}\n",
                 f"[tls]\nport = 1\ncert_file = {certificate.crt}\nkey_file = {SECRET}\n"):
        code, lines = checked(scene, text)
        assert code == 2 and "Expected a path" in lines[0] and SECRET not in "".join(lines), lines
    assert "empty: the file is empty" in checked(scene, f"[server]\nrequirepass_file = {scene.file('empty', '')}")[1][0]


@pytest.mark.needs_wal
def test_settings_without_effect_are_named(scene):
    unused = {"discovery": "plugin = dns", "discovery.dns": "name = a.example.", "discovery.static": "nodes = a:1",
              "eviction.lfu": "samples = 7", "exporter.statsd": "port = 1", "storage.file": "direct = true",
              "tls": "protocols = TLSv1.3", "storage": "compress_min = 2KiB", "database.3": "sharded = false",
              "cluster": "expect = 5", "persistence": "sync = never",
              "server": "output_buffer_soft_time = 1s", "console": "history = 2h", "tracking": "lease = 2s"}
    text = "".join(f"[{section}]\n{line}\n" for section, line in unused.items())
    used = "[health]\nport = 0\n[database.1]\nmax_memory = 1MiB\npolicy = s3fifo\n[eviction.s3fifo]\nsmall_ratio=0.2\n"
    code, lines = checked(scene, text + used, env={"LOOMCACHE_SEEDS": "a"})
    warnings = [line for line in lines if "setting without effect" in line]
    assert code == 0 and len(warnings) == len(unused) + 1 and "LOOMCACHE_SEEDS" in warnings[-1], lines
    for section, line in unused.items():
        assert f"[{section}] {line.split()[0]} is ignored, because" in "".join(warnings)
    for shipped in "loomcache.ini", "reference.ini":
        assert len(checked(scene, (where.SOURCE / "config" / shipped).read_text())[1]) == 1
    path = scene.file("r.ini", "")
    node = scene.node(path)
    path.write_text("[exporter.statsd]\nport = 1\n")
    node.process.send_signal(signal.SIGHUP)
    node.wait_log("[exporter.statsd] port is ignored")


def test_a_password_that_a_user_overrides_is_named(scene):
    code, lines = checked(scene, "[server]\nrequirepass = one\n[users]\ndefault = on >two ~* +@all\n")
    assert code == 0 and "server.requirepass is ignored" in lines[0], lines


def test_rewrite_reports_what_a_restart_will_override(scene):
    path = scene.file("w.ini", "")
    node = scene.node(path, env={"LOOMCACHE_SERVER_MAX_CLIENTS": "21"}, server__idle_timeout="1h")
    with node.wire() as wire:
        assert wire.ask("CONFIG", "SET", "maxclients", 70, "timeout", 7200, "slowlog-max-len", 5) == "OK"
        reply = wire.ask("CONFIG", "REWRITE")
        assert isinstance(reply, Refused) and "slowlog" not in reply and "slowlog_len = 5" in path.read_text()
        assert "server.max_clients (environment LOOMCACHE_SERVER_MAX_CLIENTS)" in reply, reply
        done = subprocess.run([where.build() / "loomctl", "--port", str(node.port), "config", "rewrite"],
                              capture_output=True, text=True, check=False)
        assert done.returncode != 0 and "server.idle_timeout (command line)" in done.stderr, done
        assert wire.ask("CONFIG", "SET", "maxclients", 21, "timeout", 3600) == "OK"
        assert wire.ask("CONFIG", "REWRITE") == "OK"


def test_a_password_survives_quotes_comments_and_a_windows_editor(scene):
    path = scene.file("w.ini", b'\xef\xbb\xbf[server]\r\nrequirepass = "a ;b" # mine\r\n')
    password = "a ;b"
    for new in ' #c" ', "'d", "e # f", None:
        node = scene.node(path)
        with node.wire() as wire:
            assert wire.ask("AUTH", password) == "OK"
            if new is not None:
                assert wire.ask("CONFIG", "SET", "requirepass", new) == wire.ask("CONFIG", "REWRITE") == "OK"
        node.stop()
        password = new
    assert path.read_bytes() == b'\xef\xbb\xbf[server]\r\nrequirepass = "e # f" # mine\r\n'
