"""These tests check that the launcher understands the configuration of Redis, and that its node behaves like Redis."""
import configparser
import contextlib
import hashlib
import os
import pathlib
import shlex
import signal
import socket
import stat
import subprocess

import pytest

from kit import cgroup, launcher, valkey, where
from kit.network import Network
from kit.pki import Authority
from kit.scene import free_port
from kit.tls_client import is_served
from kit.until import until
from kit.wire import Wire

pytestmark = pytest.mark.needs_wal


def translation(scene, *args, **how):
    done = launcher.run(scene, *args, "--print-ini", **how)
    assert done.returncode == 0, done.stderr
    ini = configparser.RawConfigParser(delimiters="=")
    ini.read_string(done.stdout)
    return {f"{section}.{key}": value for section in ini.sections() for key, value in ini[section].items()}


def sha256(password):
    return hashlib.sha256(password.encode()).hexdigest()


def config_get(wire, *names):
    return [wire.ask("CONFIG", "GET", name)[1].decode() for name in names]


def test_options(scene):
    on = "server.persistence_enabled"
    for line, expected in [
            ("", {"storage.track_access": "true"}),
            ("", {"server.port": "6379", "eviction.policy": "noeviction", "storage.max_memory": "0", on: "true",
                  "persistence.sync": "interval", "persistence.dir": f"{scene.directory}/loomcache-data",
                  "health.port": "0", "exporter.plugins": "", "server.allow_open": None}),
            ("--save ''", {on: None}), ("--save", {on: None}), ("--save --port 1", {on: None, "server.port": "1"}),
            ("--save '\"\"'", {on: None}), ("'--save \"\"'", {on: None}), ("--save 60 1 --save ''", {on: None}),
            ("--save '' --save '60 1'", {on: "true"}), ("--save '' --shutdown-on-sigterm save", {on: "true"}),
            ("--save '' --APPENDONLY Yes --appendfsync always", {on: "true", "persistence.sync": "always"}),
            ("'--maxmemory 2GB' '--port 1' --port 2", {"storage.max_memory": f"{2 << 30}B", "server.port": "2"}),
            ("--maxmemory 3m --timeout 5", {"storage.max_memory": "3000000B", "server.idle_timeout": "5s"}),
            ("--requirepass --port", {"server.requirepass": f"sha256:{sha256('--port')}"}),
            ("--tcp-backlog 65536 --timeout 99999999", {"server.backlog": "65535", "server.idle_timeout": "2592000s"}),
            ("--maxmemory-policy volatile-lrm", {"eviction.policy": "volatile-lru"}),
            ("--maxmemory 1gb --maxmemory ''", {"storage.max_memory": "0"}),
            (". --port 1 --supervised upstart --locale-collate C.UTF-8", {"server.port": "1"}),
            ("--protected-mode no --bind 'localhost -192.0.2.1'", {"server.bind": "127.0.0.1"}),
            ("--bind 0.0.0.0", {"server.bind": "127.0.0.1"}),
            ("--bind 0.0.0.0 --requirepass x", {"server.bind": "0.0.0.0"}),
            ("--bind 0.0.0.0 --user default on '>x'", {"server.bind": "0.0.0.0"}),
            ("--bind 0.0.0.0 --requirepass x --user default on nopass", {"server.bind": "127.0.0.1"}),
            ("--tls-cert-file a --replicaof no one --cluster-enabled no --databases 1", {"tls.cert_file": None})]:
        settings = translation(scene, *shlex.split(line))
        assert {name: settings.get(name) for name in expected} == expected, line


def test_files_and_variables(scene):
    (scene.directory / "sub").mkdir()
    scene.file("sub/1.conf", "timeout 1\nmaxclients 1")
    scene.file("sub/2.conf", "timeout 2\r\n")
    scene.file("redis.conf", "  # it's a comment\n\n\tPORT '1'\nmaxmemory 1kb\nlogfile \"a\\x41 b\"\ndir sub\n"
                             "include *.conf\ninclude none-*.conf\ntcp-backlog 1\nacllog-max-len 1\n")
    settings = translation(scene, "redis.conf", "--tcp-backlog", 3, "-", given="tcp-backlog 2\nacllog-max-len 2",
                           env={"REDIS_ARGS": "--port 4  --maxclients 4", "VALKEY_EXTRA_FLAGS": '--save ""'})
    assert settings.items() >= {"server.port": "4", "server.max_clients": "4", "server.idle_timeout": "2s",
                                "storage.max_memory": "1024B", "log.file": f"{scene.directory}/sub/aA b",
                                "server.backlog": "3", "acl.log_max": "2"}.items()
    assert "persistence.dir" not in settings
    assert translation(scene, "-", given="port 5")["server.port"] == "5"
    assert translation(scene, "--user", "a", "on", env={"REDIS_ARGS": "--user a on"})["users.a"] == "on"
    image = {"LOOMCACHE_SERVER_ALLOW_OPEN": "true"}
    assert translation(scene, "--bind", "*", env=image)["server.bind"] == "0.0.0.0"
    assert translation(scene, "--bind", "*", "--protected-mode", "yes", env=image)["server.bind"] == "127.0.0.1"
    warnings = launcher.run(scene, "--print-ini", "--hz", 1, "--lfu-log-factor", 1, "--hz", 2, env=image).stderr
    assert warnings == "redis-server: warning: these directives have no effect on LoomCache: hz lfu-log-factor\n"
    bitnami = {"REDIS_PASSWORD": "x", "REDIS_ACLFILE": "", "VALKEY_RDB_POLICY": "60#1",
               "VALKEY_EXTRA_FLAGS": "--port 1"}
    for args, names in ([], "REDIS_PASSWORD VALKEY_RDB_POLICY"), (["--requirepass", "x"], "VALKEY_RDB_POLICY"):
        assert f"have no effect: {names}. " in launcher.run(scene, "--print-ini", *args, env=bitnami).stderr
    acl = scene.file("users.acl", "user a on nopass\n")
    assert "Redis ignores that" in launcher.run(scene, "--print-ini", "--requirepass", "x", "--aclfile", acl).stderr
    for words in [launcher.program("valkey-server")], [where.build() / "loomcache-launcher", "redis-server"]:
        assert subprocess.check_output([*words, "--version"], text=True).startswith("Redis server v=7.2.4 ")


def test_a_translation_has_no_password_that_the_aclfile_overrides(scene):
    """In a cluster, that password would give a restricted or disabled default user all permissions."""
    for text, is_kept in ("user default off\n", False), ("user default", False), ("user defaults on\n", True):
        settings = translation(scene, "--requirepass", "x", "--aclfile", scene.file("users.acl", text))
        assert ("server.requirepass" in settings) == is_kept, text


def test_errors_name_the_line_and_no_password(scene):
    for line, message in [
            ("maxmemroy 1gb", "maxmemroy: unknown directive; did you mean maxmemory?"),
            ("requirepass=hunter2", "requirepass: expected a space"), ('requirepass "hunter2', "unbalanced quotes"),
            ("requirepass hunter2 # comment", "requirepass: expected one value"),
            ("hz 10 requirepass hunter2", "hz: expected one value"), ("rdbchecksum yse", "rdbchecksum: expected yes"),
            ("appendonly true", "appendonly: expected yes or no"), ("save 60", "save: expected pairs"),
            ("maxmemory 1tb", "maxmemory: expected a whole"), ("maxmemory 99999999999gb", "maxmemory: expected a"),
            ("maxmemory-policy lru", "maxmemory-policy: expected noeviction, "),
            ('user a ">hunter2" "~a +@all"', "user: rule 2 has a space"), ("user a=b", "user: expected a name"),
            ('logfile "a\\n[server]"', "logfile: unsupported value"), ("bind 192.0.2.1", "bind: protected mode"),
            ("port 65536", "port: [server] port = 65536"), ("user a >hunter2 +nosuch", "user: [users] a"),
            ("databases 0", "databases: expected at least 1"),
            ("notify-keyspace-events Q", "notify-keyspace-events: [server] keyspace_events"),
            *((line, f"{line.split()[0]}: not supported") for line in (
                "replicaof a 1", "loadmodule a.so", "loadmodule /rejson.so/a.so", "cluster-enabled yes", "sentinel",
                "preload-file a", "min-replicas-to-write 1", "tls-ca-cert-dir /a", "unixsocketgroup a"))]:
        done = launcher.run(scene, scene.file("redis.conf", f"# Line 1\n{line}\n").name)
        assert done.returncode == 1 and f"redis-server: redis.conf:2: {message}" in done.stderr, (line, done.stderr)
        assert "hunter2" not in done.stderr + done.stdout
    for args, env, message in [(["--sentinel"], {}, "command line: sentinel: not supported"),
                               (["missing.conf"], {}, "cannot open missing.conf"),
                               ([scene.file("a.conf", "include a.conf")], {}, "Check for a cycle"),
                               (["--port", 0], {}, "no client could connect"),
                               (["--dir", "missing"], {}, "cannot change to dir"),
                               ([], {"LOOMCACHE_PERSISTENCE_DIR": "a"}, "LOOMCACHE_PERSISTENCE_DIR conflicts")]:
        done = launcher.run(scene, *args, env=env)
        assert done.returncode == 1 and message in done.stderr, (args, done.stderr)
    assert not (scene.directory / "loomcache-data").exists()


def test_loomcache_points_to_the_launcher(scene):
    conf = scene.file("redis.conf", "# A comment\nbind 127.0.0.1 -::1\nrequirepass hunter2\n")
    for args in [conf], ["--check-config", conf], ["--requirepass", "hunter2"], ["--port", 1, "--save", 60, 1]:
        node = scene.bare(*args)
        assert node.ended() == 2 and "loomcache-launcher redis-server" in node.log() and "hunter2" not in node.log()


def test_a_stop_leaves_the_pid_file_of_a_successor(scene):
    pid_file = scene.directory / "pid"
    (scene.directory / "new").mkdir()
    old, new = (launcher.start(scene, "--pidfile", pid_file, "--dir", name) for name in (".", "new"))
    old.stop()
    assert pid_file.read_text() == f"{new.process.pid}\n"
    new.stop()
    assert not pid_file.exists()


def test_a_node_behaves_like_redis(scene):
    conf = scene.file("redis.conf", "save 900 1\nmaxmemory 64mb\nmaxmemory-policy volatile-lru\npidfile pid\n"
                                    'notify-keyspace-events Ex\nuser app on ">a b" ~app:* +get "(+set ~b:*)"\n')
    text, pid_file, password = conf.read_text(), scene.directory / "pid", "hunter2 ;#"
    node = launcher.start(scene, conf, "--save", 60, 1, "--requirepass", password, env={"REDIS_ARGS": "--masterauth x"})
    assert "Ready to accept connections" in node.log() and pid_file.read_text() == f"{node.process.pid}\n"
    with node.wire() as wire:
        assert wire.ask("PING").startswith("NOAUTH") and wire.ask("AUTH", "app", "a b") == "OK"
        assert wire.ask("SET", "b:1", 1) == "OK" and wire.ask("SET", "app:1", 1).startswith("NOPERM")
        assert wire.ask("AUTH", password) == "OK"
        assert config_get(wire, "save", "appendonly", "dir", "maxmemory", "maxmemory-policy", "requirepass",
                          "notify-keyspace-events") == \
            ["900 1 60 1", "no", str(scene.directory), str(64 << 20), "volatile-lru", password, "xE"]
        assert wire.ask("CONFIG", "SET", "save", "", "appendonly", "yes", "maxmemory", 0) == "OK"
        assert config_get(wire, "save", "appendonly", "snapshot.entries") == ["", "yes", "10000"]
        assert "does not write redis.conf" in wire.ask("CONFIG", "REWRITE") and conf.read_text() == text
        assert "cannot be changed" in wire.ask("CONFIG", "SET", "logfile", "other")
        assert "DEBUG command not allowed" in wire.ask("DEBUG", "SLEEP", 0)
        assert wire.ask("SAVE") == "OK" and wire.ask("BGSAVE") == "Background saving started"
        node.process.send_signal(signal.SIGHUP)
        assert wire.ask("SET", "last", 1) == "OK"
    for name in "cmdline", "environ":
        shown = pathlib.Path(f"/proc/{node.process.pid}/{name}").read_bytes()
        assert b"hunter2" not in shown and b"masterauth" not in shown
    node.stop()
    assert not pid_file.exists() and "hunter2" not in node.log()
    assert not any(b"hunter2" in path.read_bytes() for path in scene.directory.glob("loomcache-data/*"))

    password = "'\" \n\x01"  # An INI file cannot hold this password.
    node = launcher.start(scene, "--requirepass", password, "--enable-debug-command", "local")
    with node.wire() as wire:
        assert wire.ask("AUTH", password) == "OK" and wire.ask("GET", "last") == b"1"
        assert wire.ask("DEBUG", "SLEEP", 0) == "OK"
        wire.send(b"SHUTDOWN\r\n")
        assert node.ended() == 0


def test_a_chart_with_modules_and_more_databases(scene):
    conf = scene.file("redis.conf", "databases 64\nloadmodule /opt/modules/rejson.so\nloadmodule redisearch.so A 1\n")
    node = launcher.start(scene, conf)
    assert "redis.conf:1: databases: LoomCache has only the databases 0 to 15" in node.log()
    assert "redis.conf:3: loadmodule: redisearch.so is not loaded" in node.log()
    with node.wire() as wire:
        assert wire.ask("SELECT", 15) == wire.ask("JSON.SET", "a", "$", 1) == "OK"
        for words in ("SELECT", 16), ("MOVE", "a", 63), ("COPY", "a", "b", "DB", 16), ("SWAPDB", 0, 16):
            assert wire.ask(*words).startswith("ERR DB index is out of range: LoomCache has only the databases 0 to 15")
        assert config_get(wire, "databases") == ["16"]
    node.stop()
    with launcher.start(scene, conf, "--databases", 16).wire() as wire:
        assert wire.ask("SELECT", 16) == "ERR DB index is out of range"


def test_the_configuration_defines_the_users_at_every_start(scene):
    acl = scene.file("users.acl", "user app on >old\n")
    with launcher.start(scene, "--aclfile", acl).wire() as wire:
        assert wire.ask("ACL", "SETUSER", "default", ">old") == "OK"
        assert wire.ask("ACL", "SETUSER", "extra", "on", ">old") == "OK"
        assert wire.ask("CONFIG", "SET", "requirepass", "old") == "OK"
    scene.nodes[-1].stop()
    acl.write_text("user app on >new\n")
    node = launcher.start(scene, "--aclfile", acl, "--requirepass", "new")
    with node.wire() as wire:
        assert all(wire.ask("AUTH", user, "old").startswith("WRONGPASS") for user in ("default", "app", "extra"))
        assert wire.ask("AUTH", "new") == wire.ask("AUTH", "app", "new") == "OK" and "WAL ignored" not in node.log()
    node.stop()

    node = scene.node(server__persistence_enabled="true", persistence__dir=scene.directory / "loomcache-data")
    assert node.wire().ask("ACL", "SETUSER", "extra", "on") == "OK"
    node.stop()
    assert "ACL users in the WAL ignored" in launcher.start(scene).log()


def test_commands_change_the_users_of_the_directive_user(scene):
    conf = scene.file("redis.conf", "user default on >old ~* &* +@all\nuser app on >old +@all\n")
    node = launcher.start(scene, conf)
    with node.wire() as wire, node.wire() as app:
        assert wire.ask("AUTH", "old") == app.ask("AUTH", "app", "old") == "OK"
        assert wire.ask("CONFIG", "SET", "requirepass", "new") == wire.ask("ACL", "SETUSER", "app", "-get") == "OK"
        assert app.ask("GET", "a").startswith("NOPERM") and wire.ask("ACL", "DELUSER", "app") == 1
        node.process.send_signal(signal.SIGHUP)
        until(lambda: "SIGHUP" in node.log(), "the reload to begin")
        assert wire.ask("ACL", "SETUSER", "other") == "OK"  # It runs after the reload, on the same thread.
        assert all(wire.ask("AUTH", user, "old").startswith("WRONGPASS") for user in ("default", "app"))
        assert wire.ask("AUTH", "new") == "OK"


def test_acl_save_keeps_a_password_from_config_set(scene):
    acl = scene.file("users.acl", "")
    with launcher.start(scene, "--aclfile", acl, "--requirepass", "old").wire() as wire:
        assert wire.ask("AUTH", "old") == wire.ask("ACL", "SAVE") == "OK" and acl.read_text() == ""
        assert wire.ask("CONFIG", "SET", "requirepass", "new") == wire.ask("ACL", "SAVE") == "OK"
        assert acl.read_text().startswith("user default on ") and f" #{sha256('new')} ~* &* +@all" in acl.read_text()
        assert wire.ask("ACL", "LOAD") == "OK" and wire.ask("PING") == "PONG"


def test_in_memory_on_a_unix_socket(scene):
    node = launcher.bare(scene, "--save", "", "--dbfilename", "", "--port", 0, "--unixsocket", "s",
                         "--unixsocketperm", 777)
    until(lambda: "Ready to accept connections" in node.out(), "the log on standard output")
    assert stat.S_IMODE((scene.directory / "s").stat().st_mode) == 0o666
    with socket.socket(socket.AF_UNIX) as client:
        client.connect(str(scene.directory / "s"))
        client.sendall(b"SET a 1\r\nCONFIG SET appendonly yes\r\n")
        with client.makefile() as replies:
            assert replies.readline() == "+OK\n" and "cannot be turned on" in replies.readline()
    with contextlib.ExitStack() as stack:  # A connection beyond tcp-backlog would fail at once with EAGAIN.
        node.process.send_signal(signal.SIGSTOP)
        stack.callback(node.process.send_signal, signal.SIGCONT)
        for _ in range(120):
            client = stack.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK))
            client.connect(str(scene.directory / "s"))
    assert not (scene.directory / "loomcache-data").exists()


@pytest.mark.slow
def test_a_cache_evicts_before_its_container_is_full(scene):
    node = launcher.start(scene, "--maxmemory", "64mb", "--maxmemory-policy", "allkeys-lru", "--save", "",
                          prefix=cgroup.with_memory(scene, 64 << 20), env={"LOOMCACHE_SERVER_THREADS": "2"})
    assert "storage.max_memory is lowered from 64MiB to 23 MiB" in node.log()
    with node.wire() as wire:
        assert {wire.ask("SETRANGE", i, 50_000, "x") for i in range(1500)} == {50_001}


def test_tls_requires_client_certificates_by_default(scene):
    authority, port = Authority(scene), free_port()
    own = authority.issue()
    node = launcher.start(scene, "--save", "", "--tls-port", port, "--tls-key-file", own.key,
                          "--tls-cert-file", own.crt.relative_to(scene.directory), "--tls-ca-cert-file", own.ca,
                          "--tls-replication", "yes")
    node.port = port
    assert is_served(node, authority.client(authority.issue("client"))) and not is_served(node, authority.client())


def daemon_of(scene, *args):
    """Starts a daemon, and returns its port. The launcher exits only when the daemon serves clients."""
    port, pid_file = free_port(), scene.directory / "daemon.pid"
    args = [*args, "--port", port, "--pidfile", pid_file]
    done = launcher.run(scene, *args, env=os.environ)
    assert done.returncode == 0, done.stderr
    pid = int(pid_file.read_text())
    scene.cleanups += [lambda: until(lambda: not pid_file.exists(), "the daemon to stop"),
                       lambda: os.kill(pid, signal.SIGTERM)]
    second = launcher.run(scene, *args, env=os.environ)
    assert second.returncode == 1 and "in use" in second.stderr and int(pid_file.read_text()) == pid, second.stderr
    return port


def test_daemonize(scene):
    with Wire(daemon_of(scene, "--daemonize", "yes", "--save", "", "--logfile", "log")) as wire:
        assert wire.ask("PING") == "PONG"
    until(lambda: "Ready to accept" in (scene.directory / "log").read_text(), "the log file")


@pytest.mark.slow
def test_the_configuration_of_debian(scene):
    conf = where.SOURCE / "build/tools/redis-server/etc/redis/redis.conf"
    if not conf.exists():
        pytest.skip("Debian's redis.conf is missing. Run: scripts/setup ci")
    ini = scene.file("translated.ini", launcher.run(scene, conf, "--print-ini").stdout)
    assert "dir = /var/lib/redis/loomcache-data" in ini.read_text() and scene.bare("--check-config", ini).ended() == 0
    with Wire(daemon_of(scene, conf, "--dir", scene.directory, "--logfile", "log")) as wire:
        assert wire.ask("SET", "a", 1) == "OK"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(str(scene.directory / "notify"))
        systemd.settimeout(60)
        (scene.directory / "unit").mkdir()
        node = launcher.start(scene, conf, "--dir", scene.directory / "unit", "--logfile", "", "--pidfile", "",
                              "--supervised", "systemd", env={"NOTIFY_SOCKET": systemd.getsockname()})
        assert systemd.recv(100).startswith(b"READY=1") and node.process.poll() is None
        node.stop()


@pytest.mark.slow
def test_protected_mode(scene):
    network = Network(scene, 2)
    acl = scene.file("users.acl", "user defaults on nopass\nuser default on >it's ~* +@all\n")
    for args, env, reply in [([], {}, None), ([], {"LOOMCACHE_SERVER_ALLOW_OPEN": "true"}, "PONG"),
                             (["--aclfile", acl], {}, "NOAUTH Authentication required.")]:
        with network.all[0]:
            node = launcher.start(scene, "--save", "", "--enable-debug-command", "local", *args, env=env)
        try:
            with network.all[1], node.wire(host=network.host(0)) as wire:
                assert wire.ask("PING") == reply and wire.ask("DEBUG", "SLEEP", 0) != "OK"
        except ConnectionRefusedError:
            assert reply is None


@pytest.mark.parametrize("name", [pytest.param("debian", marks=pytest.mark.slow),
                                  pytest.param("redis", marks=pytest.mark.long),
                                  pytest.param("valkey", marks=pytest.mark.long)])
def test_every_directive_of_a_real_server(scene, name):
    """Every directive is accepted with its default value, and so is a file that CONFIG REWRITE has written."""
    server = None if name == "debian" else valkey.recent(name)
    conf = scene.file("rewritten.conf", "save ''\n")
    pairs, *_ = launcher.in_redis(scene.directory, [conf], ("CONFIG", "GET", "*"),
                                  ("CONFIG", "SET", "requirepass", "x"), ("CONFIG", "REWRITE"), server=server)
    defaults = dict(zip(map(bytes.decode, pairs[::2]), map(bytes.decode, pairs[1::2])))
    everything = scene.file("all.conf", "".join(f'{key} "{value}"\n' for key, value in defaults.items()))
    with launcher.start(scene, everything).wire() as wire:
        pairs = wire.ask("CONFIG", "GET", "*")
    ours = dict(zip(map(bytes.decode, pairs[::2]), map(bytes.decode, pairs[1::2])))
    for key in ("maxmemory", "maxmemory-policy", "maxmemory-clients", "save", "appendonly", "dir", "timeout",
                "loglevel", "tcp-keepalive", "lua-time-limit", "slowlog-log-slower-than", "protected-mode"):
        assert ours[key] == defaults[key], key
    with launcher.start(scene, conf).wire() as wire:
        assert wire.ask("PING").startswith("NOAUTH") and wire.ask("AUTH", "x") == "OK"
