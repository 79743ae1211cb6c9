"""This suite tests the hardening of the executable, the process and its files, which limits the damage of other bugs.
"""
import json
import os
import re
import select
import shutil
import signal
import socket
import stat
import subprocess

import pytest

from kit import where
from kit.cluster import Cluster
from kit.loomctl import ctl
from kit.plugins import fixture
from kit.until import until
from kit.wire import Wire

STRANGER = 54321  # No user or group has this id.


def refusal(scene, code=2, **options):
    node = scene.node(wait=False, **options)
    assert node.ended() == code, node.log()
    return node.log()


@pytest.mark.slow
def test_the_compilers_protections(scene):
    del scene
    if where.sanitized():
        pytest.skip("a sanitizer has checks of its own in their place")
    programs = [where.build() / name for name in ("loomcache", "loomctl", "loomcache-check", "loomcache-launcher")]
    done = subprocess.run([where.SOURCE / "scripts" / "check-hardening", *programs,
                           *(where.build() / "plugins").glob("*.so")], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    done = subprocess.run([where.SOURCE / "scripts" / "check-hardening", fixture("toy")], capture_output=True,
                          text=True, check=False)
    assert done.returncode == 1 and "BIND_NOW" in done.stdout, "it can fail"


def test_only_a_build_with_tests_has_pause_points():
    # The tools have no pause points of their own, but a unity build links those of the core into them.
    tools = [] if where.has_pause_points() else [where.build() / "loomctl", where.build() / "loomcache-launcher"]
    for path in where.program(), *tools, *where.build().glob("plugins/**/*.so"):
        is_expected = where.has_pause_points() and path.stem in ("loomcache", "scripting", "cluster", "wal", "rdb")
        found = re.search(rb"LOOM_PAUSE_DIR|LOOM_NEXT_PROTOCOL|pause-[a-z]+-", path.read_bytes())
        assert bool(found) == is_expected, path


def test_the_process_is_confined(scene):
    def thread_states(node):
        directory = f"/proc/{node.process.pid}/task"
        return [dict(re.findall(r"(\w+):\t(.*)", open(f"{directory}/{task}/status", encoding="ascii").read()))
                for task in os.listdir(directory)]

    def tried(**options):
        node = scene.node(plugins__load=fixture("prying"), **options)
        states = thread_states(node)
        node.stop()
        return states, json.loads(node.out())

    if where.is_emulated():
        pytest.skip("qemu-user cannot install a seccomp filter")
    states, errors = tried()
    assert errors == {"unshare": "EPERM", "process_vm_readv": "EPERM", "clone": "EPERM", "clone3": "ENOSYS",
                      "packet": "EAFNOSUPPORT", "inet": "0"}, errors
    assert len(states) > 2 and all((state["NoNewPrivs"], state["Seccomp"]) == ("1", "2") for state in states)
    kept = sum(1 << bit for bit in (0, 1, 3, 10, 24))
    assert all(int(state["CapPrm"], 16) & ~kept == 0 for state in states), states
    assert tried(server__sandbox="false")[1] != errors


def test_secrets_come_from_files(scene):
    password = scene.file("password", "hush-1\n")
    ini = scene.file("node.ini", f"[server]\nrequirepass =\nrequirepass_file = {password}\n")
    for how in ({"args": [ini]}, {"env": {"LOOMCACHE_SERVER_REQUIREPASS_FILE": str(password)}},
                {"server__requirepass_file": password}):
        password.write_text("hush-1\n")
        node = scene.node(*how.pop("args", []), **how)
        with node.wire() as wire:
            assert wire.ask("PING").startswith("NOAUTH") and wire.ask("AUTH", "hush-1") == "OK"
            assert wire.ask("CONFIG", "SET", "server.requirepass_file", "/etc/hostname").startswith("ERR")
            for text, words in (("hush-2", "requirepass = *** was applied"),
                                ("", "the file is empty. Nothing was changed")):
                password.write_text(text)
                node.process.send_signal(signal.SIGHUP)
                node.wait_log(words)
                assert wire.ask("AUTH", "hush-2") == "OK"
        assert "hush" not in node.log() and "unknown environment variable" not in node.log()
        node.stop()
    for text, words in (("hush\nhush\n", "one line of text"), ("hush" * 200, "= ***"), ("\n", "the file is empty")):
        password.write_text(text)
        assert words in (log := refusal(scene, cluster__secret_file=password)) and "hush" not in log, log
    assert "No such file" in refusal(scene, server__requirepass_file="absent")
    assert "unknown key" in refusal(scene, server__bind_file=password)
    password.write_text("!hush")  # The plugin refuses this value, which proves that it was read.
    plugin = {"plugins__load": fixture("wrong"), "eviction__policy": "wrong", "eviction_DOT_wrong__how": "nothing"}
    for how in ({"eviction_DOT_wrong__secret_file": password},
                {"env": {"LOOMCACHE_EVICTION_WRONG_SECRET_FILE": str(password)}}):
        assert "secret = ***: it must not begin" in refusal(scene, **plugin, **how)


def test_a_plugin_that_others_could_change_is_refused(scene):
    directory = scene.directory / "plugins"
    directory.mkdir(0o755)
    file = directory / "toy.so"
    shutil.copy(fixture("toy"), file)
    (link := scene.directory / "link.so").symlink_to(file)
    cases = [(file, 0o757, -1, -1, "other users can write"), (directory, 0o777, -1, -1, "other users can write")]
    if os.geteuid() == 0:
        cases += [(file, 0o755, STRANGER, -1, "belongs to user"), (directory, 0o755, STRANGER, -1, "belongs to user"),
                  (file, 0o775, -1, STRANGER, "other users can write")]
    for path, mode, user, group, words in cases:
        os.chown(path, user, group)
        path.chmod(mode)
        assert words in refusal(scene, plugins__load=file) and words in refusal(scene, plugins__load=link)
        os.chown(path, os.geteuid(), os.getegid())
        path.chmod(0o755)
    with scene.node(plugins__path=f"{where.build() / 'plugins'}:{directory}").wire() as wire:
        file.chmod(0o777)
        assert "is not trusted" in wire.ask("PLUGIN", "LOAD", "toy.so")
        file.chmod(0o755)
        assert wire.ask("PLUGIN", "LOAD", "toy.so") == "OK"


def test_the_admin_socket(scene):
    path = scene.directory / "admin.sock"
    options = {"server__admin_socket": path, "server__requirepass": "secret", "server__max_clients": 1}
    scene.node(**options, server__admin_socket_access="group").kill()
    assert stat.S_IMODE(path.stat().st_mode) == 0o660
    node = scene.node(**options, server__admin_socket_only="true")
    assert stat.S_IMODE(path.stat().st_mode) == 0o600, "in place of what was left"
    assert "Address already in use" in refusal(scene, 1, **options)
    with node.wire() as wire:
        assert wire.ask("AUTH", "secret") == "OK" and wire.ask("SET", "k", "v") == "OK"
        for words in (["CONFIG", "GET", "*"], ["SHUTDOWN"], ["DEBUG", "SLEEP", 0], ["MONITOR"]):
            assert "allowed only on server.admin_socket" in wire.ask(*words), words
        ctl(None, "-h", path, "ping", code=1)
        # This works although the node has reached its client limit.
        ctl(None, "-h", path, "-a", "secret", "config", "set", "timeout", 99)
        assert f"unix/uid={os.geteuid()}/pid=" in node.log()
    with socket.socket(socket.AF_UNIX) as local:
        local.connect(str(path))
        local.sendall(b"GET /readyz HTTP/1.0\r\n\r\n")
        assert b" 200 " in local.recv(100)
    node.stop()
    assert not path.exists()
    path.write_text("mine")
    assert "Address already in use" in refusal(scene, 1, **options) and path.read_text() == "mine"
    assert "requires a path in [server] admin_socket" in refusal(scene, server__admin_socket_only="true")


def test_a_stranger_has_its_time(scene):
    node = scene.node(server__requirepass="secret")
    with node.wire() as known, node.wire() as silent, node.wire() as dripping:
        assert known.ask("AUTH", "secret") == "OK"
        assert known.ask("CONFIG", "SET", "server.login_timeout", "300ms") == "OK"
        dripping.send(b"*2\r\n$4\r\nAUTH\r\n$16000\r\n")

        def drip():
            try:
                return dripping.is_over() or dripping.send(b"x")
            except ConnectionError:
                return True
        until(drip, "the connection that drips to be closed")
        assert silent.is_closed() and known.ask("PING") == "PONG"


@pytest.mark.slow
def test_a_stranger_cannot_have_one_node_answer_for_another(scene):
    """An attacker connects to two nodes that have never met and relays their handshakes. This must fail."""
    apart = [Cluster(scene, 1, scene.directory / name, cluster__secret="hush", node__id=name) for name in "ab"]
    for cluster in apart:
        cluster.directory.mkdir()
    nodes = [cluster.start(0, discovery_DOT_static__nodes=f"{cluster.directory.name}=localhost:{cluster.ports[0]}")
             .wait_ready() for cluster in apart]
    with Wire(nodes[0].port + 10000) as first, Wire(nodes[1].port + 10000) as second:
        other, received = {first.socket: second.socket, second.socket: first.socket}, {}
        while data := (sock := select.select(list(other), [], [], 20)[0][0]).recv(4096):
            received[sock] = received.get(sock, b"") + data
            other[sock].sendall(data)
            assert len(received[sock]) <= 8 + int.from_bytes(received[sock][:4], "little"), "more than a hello"
    assert len(received) == 2 and not any("peer connected" in node.log() for node in nodes)


@pytest.mark.elections
def test_an_open_address_is_refused(scene):
    assert "without a password" in refusal(scene, server__bind="*")
    cluster = Cluster(scene, 1, cluster__expect=1, cluster__replicas=1, cluster__bind="*", server__requirepass="secret")
    node = cluster.start(0)
    assert node.ended() == 2 and "could join this cluster" in node.log()
    assert "secret is empty" in cluster.start(0, server__allow_open="true").wait_ready().log()
    cluster.ready().stop(0)
    assert cluster.start(0).ended() == 2, "a member is refused too"
