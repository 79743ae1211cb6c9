"""These tests check that the launcher understands the options of memcached, and the example config/memcached.ini."""
import configparser
import contextlib
import os
import pathlib
import pwd
import shlex
import signal
import socket
import struct
import subprocess

import pytest

from kit import launcher, where
from kit.node import Node
from kit.scene import free_port
from kit.until import until
from kit.wire import Wire

PORT, ITEM_MAX = "protocol.memcached.port", "protocol.memcached.max_item_size"
SET, STORED = b"set k 0 0 1\r\nv\r\n", b"STORED\r\n"


def run(scene, line, **env):
    return subprocess.run([launcher.program("memcached"), *shlex.split(line)], cwd=scene.directory, env=env, text=True,
                          capture_output=True, check=False, timeout=60)


def start(scene, line, **env):
    port = free_port()
    node = Node(scene, [*shlex.split(line), "-p", port, "-t", 2], {"program": launcher.program("memcached")}, env)
    node.port = port
    scene.nodes.append(node)
    return node.wait_ready()


def exchange(port, requests, end=b"quit\r\n"):
    with socket.create_connection(("127.0.0.1", port), 20) as client:
        client.sendall(requests + end)
        return client.makefile("rb").read()


def listening_ports(pid):
    sockets = set()
    for path in pathlib.Path(f"/proc/{pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):  # The node has just closed this descriptor.
            sockets.add(os.readlink(path))
    rows = [line.split() for name in ("tcp", "tcp6") if (table := pathlib.Path("/proc/net", name)).exists()
            for line in table.read_text().splitlines()[1:]]
    return {int(row[1].split(":")[1], 16) for row in rows if row[3] == "0A" and f"socket:[{row[9]}]" in sockets}


def test_options(scene):
    for line, expected in [
            ("", {PORT: "11211", "server.port": "0", "server.bind": "*", "storage.max_memory": "64MiB",
                  "eviction.policy": None, "server.max_clients": "1024", "server.persistence_enabled": None}),
            ("-m 2048m -c4096 -t 8 -I 5m -U 0 -v -p 1", {
                "storage.max_memory": "2048MiB", "server.max_clients": "4096", "server.threads": "8", ITEM_MAX: "5MiB",
                PORT: "1", "log.level": None}),
            ("--memory-limit=9 --conn-limit 7 --threads=1 --max-item-size=2048 --port=2 --disable-evictions -vv", {
                "storage.max_memory": "9MiB", "server.max_clients": "7", "server.threads": "1", ITEM_MAX: "2048B",
                PORT: "2", "eviction.policy": "noeviction", "log.level": "debug"}),
            ("'-m 8192' '-I 512K' '-l 0.0.0.0' -B auto", {
                "storage.max_memory": "8192MiB", ITEM_MAX: "512KiB", "server.bind": "0.0.0.0"}),
            ("-l 127.0.0.1,127.0.0.2 --listen=127.0.0.3", {"server.bind": "127.0.0.1,127.0.0.2,127.0.0.3"}),
            ("-l 127.0.0.1:5,[127.0.0.2]:5 -p 6", {"server.bind": "127.0.0.1,127.0.0.2", PORT: "5"}),
            ("-o idle_timeout=60", {"server.idle_timeout": "60s"})]:
        done = run(scene, f"{line} --print-ini")
        assert (done.returncode, done.stderr) == (0, ""), line
        ini = configparser.RawConfigParser(delimiters="=")
        ini.read_string(done.stdout)
        assert {name: ini.get(*name.rsplit(".", 1), fallback=None) for name in expected} == expected, line
    done = run(scene, "-f 1.1 -n 72 --extended=modern,track_sizes,no_lru_crawler,hashpower=20 -k memcached --print-ini")
    assert done.stderr == ("memcached: warning: these options have no effect on LoomCache: -f -n -o modern "
                           "-o track_sizes -o no_lru_crawler -o hashpower -k memcached\n")
    subprocess.run([where.program(), "--check-config", scene.file("printed.ini", done.stdout)], check=True)
    assert "--print-ini" in run(scene, "-h").stdout


def test_refusals(scene):
    scene.file("empty", "\n"), scene.file("bad", "a:b\nsecret\n")
    for line, message in {
            "-U 11211": "UDP is not supported", "-s socket -a 8": "invalid socket_mode", "-Z": "[tls]",
            "-e file": "warm restart",
            "-S": "MEMCACHED_SASL_PWDB", "-Y absent": "cannot open absent", "-Y empty": "at least one line",
            "-Y bad": "bad:2: expected USER:PASSWORD", "-B binary": "-B", "-m": "needs a value",
            "-o ssl_key=secret": "-o ssl_key: unsupported", "-o modern,ext_path=f:1G": "-o ext_path",
            "-m 1g": "-m: invalid", "-m 0": "-m: invalid",
            "'-m 64 -S'": "-m: invalid", "-q": "-q: unknown", "--sasl": "--sasl: unknown", "-p 70000": "-p: ",
            "-p 0": "no client could connect", "-I 9999m": "-I: ",
            "-l 127.0.0.1:1,127.0.0.2": "different ports", "-l ''": "-l: "}.items():
        done = run(scene, line)
        assert done.returncode == 1 and message in done.stderr and "secret" not in done.stderr, (line, done.stderr)


def test_the_node_is_a_cache_with_one_port(scene):
    node = start(scene, "-l 127.0.0.1 -m 8 -I 200k -F -X")
    item = b"set %d 0 0 100000\r\n" + b"x" * 100000 + b"\r\n"
    assert exchange(node.port, b"".join(item % i for i in range(120))) == STORED * 120
    assert exchange(node.port, b"get 0\r\n") == b"END\r\n"
    assert b"too large" in exchange(node.port, b"set k 0 0 300000\r\n" + bytes(300000) + b"\r\n")
    assert b"_ERROR" in exchange(node.port, b"flush_all\r\n") and b"VALUE" in exchange(node.port, b"get 119\r\n")
    assert b"NOPERM" in exchange(node.port, b"lru_crawler metadump all\r\n")
    assert b"NOPERM" in exchange(node.port, b"flush_all 1\r\n")
    assert exchange(node.port, b"version\r\n").decode().split()[1] == run(scene, "-V").stdout.split()[1]
    assert listening_ports(node.process.pid) == {node.port}
    node.stop()
    assert {path.stem for path in scene.directory.iterdir()} == {"out", "err"}


def test_a_unix_socket_replaces_the_port(scene):
    path = scene.directory / "socket"
    for line, mode in ("", 0o700), ("-a 0770", 0o770):
        node = start(scene, f"-s {path} {line}", LOOMCACHE_SERVER_ADMIN_SOCKET=str(scene.directory / "admin"),
                     LOOMCACHE_SERVER_ADMIN_SOCKET_ONLY="true")
        assert path.stat().st_mode & 0o777 == mode and listening_ports(node.process.pid) == set()
        with Wire(path) as wire, Wire(scene.directory / "admin") as admin:
            wire.send(SET + b"cache_memlimit 9\r\n")  # The socket has none of the privileges of the admin socket.
            assert wire.line() == b"STORED" and b"only on server.admin_socket" in wire.line()
            assert admin.ask("DBSIZE") == 1
        node.stop()
        assert not path.exists()


def test_sessions_outlive_large_pages(scene):
    node = start(scene, "-l 127.0.0.1 -m 16")
    read_sessions = b"".join(b"mg session%d\r\n" % i for i in range(500))
    exchange(node.port, b"".join(b"ms session%d 300 q\r\n%s\r\n" % (i, bytes(300)) for i in range(500)))
    assert exchange(node.port, read_sessions * 3) == b"HD\r\n" * 1500
    assert exchange(node.port, b"".join(b"mg page%d q\r\nms page%d 30000 q\r\n%s\r\n" % (i, i, bytes(30000))
                                        for i in range(1000))) == b""
    assert exchange(node.port, read_sessions) == b"HD\r\n" * 500


def test_logins(scene):
    def frame(opcode, key=b"", value=b""):
        return struct.pack(">BBHIIIQ", 0x80, opcode, len(key), 0, len(key + value), 0, 0) + key + value

    def sasl_status(name, password):
        return exchange(node.port, frame(0x21, b"PLAIN", b"\0%s\0%s" % (name, password)), frame(0x07))[7]

    path = scene.file("logins", f"zulip@{socket.gethostname()}:one\r\nzulip@localhost:one\napp:a:b\n")
    assert "need no password" in run(scene, "--print-ini", MEMCACHED_PASSWORD="x").stderr
    assert "a:b" not in run(scene, f"-Y {path} --print-ini").stdout
    node = start(scene, "-S -l 127.0.0.1", MEMCACHED_SASL_PWDB=str(path))
    assert STORED not in exchange(node.port, SET)
    assert exchange(node.port, b"set login 0 0 7\r\napp a:b\r\n" + SET) == STORED * 2
    assert [sasl_status(*login) for login in ((b"zulip", b"one"), (b"zulip@localhost", b"one"), (b"app", b"one"),
                                              (b"default", b"one"))] == [0, 0, 0x20, 0x20]


def test_the_environment_can_make_it_a_member(scene):
    port, peer_port = free_port(), free_port()
    node = start(scene, "-l 127.0.0.1", LOOMCACHE_NODE_ID="a", LOOMCACHE_CLUSTER_MODE="cache",
                 LOOMCACHE_CLUSTER_EXPECT="1", LOOMCACHE_SERVER_PORT=str(port), LOOMCACHE_CLUSTER_PORT=str(peer_port),
                 LOOMCACHE_NODES=f"a=127.0.0.1:{port}")
    until(lambda: exchange(node.port, SET) == STORED, "the cluster to form")
    assert peer_port in listening_ports(node.process.pid)


def test_the_options_of_debian(scene):
    """These are the lines of /etc/memcached.conf, with another user. Only root can change its user."""
    user = pwd.getpwnam("nobody") if os.getuid() == 0 else pwd.getpwuid(os.getuid())
    if user.pw_uid != os.getuid() and subprocess.call(["test", "-x", where.program()], user=user.pw_uid) != 0:
        pytest.skip("the user nobody cannot read the build directory")
    scene.directory.chmod(0o777)
    port, pid_file = free_port(), scene.directory / "pid"
    done = run(scene, f"-d -m 64 -p {port} -u {user.pw_name} -l 127.0.0.1 -l ::1 -P {pid_file}")
    assert done.returncode == 0, done.stderr
    pid = int(pid_file.read_text())
    try:
        assert exchange(port, SET) == STORED
        assert "Uid:" + f"\t{user.pw_uid}" * 4 in pathlib.Path(f"/proc/{pid}/status").read_text()
    finally:
        os.kill(pid, signal.SIGTERM)
    until(lambda: not pid_file.exists(), "the daemon to stop")


def test_the_example_configuration(scene):
    port = free_port()
    node = scene.node(where.SOURCE / "config/memcached.ini", protocol_DOT_memcached__port=port)
    with node.wire() as wire:
        assert wire.ask("SET", "k", "redis") == "OK"
        assert exchange(port, SET + b"flush_all\r\nget k\r\n") == STORED + b"OK\r\nEND\r\n"
        assert wire.ask("GET", "k") == b"redis"
