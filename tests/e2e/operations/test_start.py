"""This suite tests startup: the listeners, and the message and exit code of each failure."""
import os
import shutil
import socket

from kit import where
from kit.scene import free_port
from kit.wire import Wire

QUIET = ("--set", "health.port=0", "--set", "exporter.prometheus.port=0")


def ends(scene, code, *args, words=(), env=None):
    node = scene.bare(*args, env=env)
    got = node.ended()
    log = node.log()
    assert got == code, f"exit code {got}, not {code}: {log}"
    for word in words:
        assert word in log, f"expected '{word}' in: {log}"
    node.check_log()


def test_port_in_use(scene):
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        port = taken.getsockname()[1]
        free = free_port()
        ends(scene, 1, "--port", port, *QUIET, words=[str(port), "Address already in use"])
        ends(scene, 1, "--port", free, "--set", f"health.port={port}", *QUIET[2:],
             words=[str(port), "in use"])
        ends(scene, 1, "--port", free, *QUIET[:2], "--set", f"exporter.prometheus.port={port}",
             words=[str(port), "in use"])


def test_listeners_off(scene):
    """With port 0 or LOOMCACHE_SERVER_ENABLED=false, there is no client port, but the health endpoint works."""
    for how in ({"server__port": 0}, {"server__enabled": "false"},
                {"env": {"LOOMCACHE_SERVER_ENABLED": "false"}}):
        with socket.socket() as taken:  # The node would fail to start if it tried to bind this port.
            taken.bind(("127.0.0.1", 0))
            taken.listen()
            how.setdefault("server__port", taken.getsockname()[1])
            node = scene.node(**how)
            assert node.http("/health")[0] == 200
            node.stop()
    node = scene.node(health__port=0)
    with node.wire() as wire:
        assert wire.ask("PING") == "PONG"
    node = scene.node(exporter_DOT_prometheus__port=0)
    assert node.http("/health")[0] == 200


def has_six():
    """Returns True if this machine has ::1. It may lack IPv6 entirely, or only on the loopback interface."""
    try:
        with socket.socket(socket.AF_INET6) as probe:
            probe.bind(("::1", 0))
        return True
    except OSError:
        return False


def test_dual_stack(scene):
    node = scene.node()
    with Wire(node.port, "127.0.0.1") as four:
        assert four.ask("SET", "k", "v") == "OK"
    if has_six():
        with Wire(node.port, "::1") as six:
            assert six.ask("GET", "k") == b"v"


def test_open_to_the_network(scene):
    for bind in ("*", "0.0.0.0", "localhost,0.0.0.0"):
        ends(scene, 2, "--port", free_port(), "--set", f"server.bind={bind}", *QUIET,
             words=["requirepass", "allow_open"])
    for extra in ({"server__allow_open": "true"}, {"server__requirepass": "secret"}):
        node = scene.node(server__bind="*", **extra)
        with node.wire() as wire:
            assert str(wire.ask("PING")).startswith("NOAUTH" if "server__requirepass" in extra else "PONG")
    ends(scene, 1, "--port", free_port(), "--set", "server.bind=192.0.2.7", "--set",
         "server.allow_open=true", *QUIET, words=["192.0.2.7"])


def test_plugins_refused(scene):
    fresh = scene.directory / "plugins"
    shutil.copytree(where.build() / "plugins", fresh)
    path = ("--set", f"plugins.path={fresh}")
    good = (where.build() / "plugins" / "eviction_sieve.so").read_bytes()
    cases = {
        "eviction_text.so": (b"I am not a plugin, only a text.\n", "text"),
        "eviction_short.so": (good[:len(good) // 2], "short"),
        "eviction_tiny.so": (good[:40], "tiny"),
        "eviction_empty.so": (b"", "empty"),
        "eviction_kindly.so": ((fresh / "discovery_env.so").read_bytes(), "kindly"),
    }
    for name, (body, policy) in cases.items():
        (fresh / name).write_bytes(body)
        ends(scene, 2, "--port", 0, *QUIET, *path, "--set", f"eviction.policy={policy}",
             words=["loomcache: ", name])
    libc = next(p for p in ("/lib/x86_64-linux-gnu/libm.so.6", "/lib/aarch64-linux-gnu/libm.so.6",
                            "/usr/lib/libm.so.6") if os.path.exists(p))
    shutil.copy(libc, fresh / "eviction_foreign.so")
    ends(scene, 2, "--port", 0, *QUIET, *path, "--set", "eviction.policy=foreign",
         words=["eviction_foreign.so"])
    ends(scene, 2, "--port", 0, *QUIET, *path, "--set", "eviction.policy=absent", words=["absent"])
    ends(scene, 2, "--port", 0, *QUIET, *path, "--set", "exporter.plugins=absent", words=["absent"])
    ends(scene, 2, "--port", 0, *QUIET, "--set", f"plugins.load={fresh}/eviction_text.so",
         words=["eviction_text.so"])
    ends(scene, 2, "--port", 0, *QUIET, "--set", "plugins.path=/nowhere/at/all", words=["/nowhere/at/all"])


def test_every_policy_starts(scene):
    for file in sorted((where.build() / "plugins").glob("eviction_*.so")):
        policy = file.stem.split("_", 1)[1]
        node = scene.node(eviction__policy=policy)
        with node.wire() as wire:
            assert wire.ask("SET", "k", "v") == "OK" and wire.ask("GET", "k") == b"v"
            assert policy.encode() in repr(wire.ask("PLUGIN", "LIST")).encode()
        node.stop()
