"""This suite tests swaps of exporters and discovery plugins, by PLUGIN SWAP, CONFIG SET and SIGHUP."""
import concurrent.futures
import signal
import socket

import pytest

from kit.durable import ask_all
from kit.loomctl import ctl
from kit.plugins import fixture
from kit.scene import free_port
from kit.until import until
from kit.wire import Refused, command


@pytest.fixture
def busy_port():
    with socket.create_server(("127.0.0.1", free_port())) as listener:
        yield listener.getsockname()[1]


def get(wire, name):
    return wire.ask("CONFIG", "GET", name)[1].decode()


def instances(wire, name):
    about = wire.ask("PLUGIN", "INFO", name)
    return about[about.index(b"instances") + 1]


def with_two_peers(scene):
    return {**scene.lone_member(), "discovery_DOT_static__nodes": "a:1, b:2"}


def prometheus_starts(node):
    return node.log().count("serving /metrics")


def test_a_failed_exporter_changes_nothing(scene, busy_port):
    path = scene.file("n.ini", "")
    node = scene.node(path, plugins__load=fixture("rebuilt"))
    with node.wire() as wire:
        def assert_unchanged(reply):
            assert "in use" in reply and get(wire, "exporter.plugins") == "prometheus", reply
            assert instances(wire, "exporter.mine") == 0 and node.metrics() and prometheus_starts(node) == 1

        assert_unchanged(wire.ask("PLUGIN", "SWAP", "exporter", "mine", "port", busy_port))
        change = "CONFIG", "SET", "maxclients", 77, "exporter.plugins", "statsd,mine", "exporter.mine.port", busy_port
        assert_unchanged(wire.ask(*change))
        assert wire.ask("MULTI") == "OK" and wire.ask(*change) == "QUEUED"
        assert "outside MULTI" in wire.ask("EXEC")[0]
        assert get(wire, "exporter.mine.port") == "0" and get(wire, "maxclients") != "77"
        assert instances(wire, "statsd") == 0
        path.write_text(f"[exporter]\nplugins = mine\n[exporter.mine]\nport = {busy_port}\n")
        node.process.send_signal(signal.SIGHUP)
        node.wait_log("[exporter] plugins = mine cannot be applied")
        assert_unchanged(node.log())
        port = free_port()
        assert wire.ask("PLUGIN", "SWAP", "exporter", "mine", "port", port) == "OK"
        assert node.http("/", port)[0] == 200 and get(wire, "exporter.plugins") == "prometheus,mine"
        assert wire.ask("CONFIG", "SET", "exporter.plugins", "prometheus") == "OK"
        assert instances(wire, "exporter.mine") == 0 and prometheus_starts(node) == 1


def test_a_running_exporter_moves_to_another_port_or_stays(scene, busy_port):
    first, second, third = free_port(), free_port(), free_port()
    text = "[exporter]\nplugins = prometheus, mine\n[exporter.mine]\nport = {}\n"
    path = scene.file("n.ini", text.format(first))
    node = scene.node(path, plugins__load=fixture("rebuilt"))
    with node.wire() as wire:
        for words in ("PLUGIN", "SWAP", "exporter", "mine", "port"), ("CONFIG", "SET", "exporter.mine.port"):
            assert isinstance(wire.ask(*words, busy_port), Refused)
            assert node.http("/", first)[0] == 200 and get(wire, "exporter.mine.port") == str(first)
        path.write_text(text.format(busy_port))
        node.process.send_signal(signal.SIGHUP)
        node.wait_log(f"port = {busy_port} cannot be applied")
        assert node.http("/", first)[0] == 200 and get(wire, "exporter.mine.port") == str(first)
        assert wire.ask("PLUGIN", "SWAP", "exporter", "mine", "port", second) == "OK"
        assert node.http("/", second)[0] == 200 and instances(wire, "exporter.mine") == 1
        path.write_text(text.format(third))
        node.process.send_signal(signal.SIGHUP)
        node.wait_log(f"port = {third} was applied")
        assert node.http("/", third)[0] == 200 and prometheus_starts(node) == 1


def test_concurrent_swaps_lose_no_exporter(scene):
    node = scene.node(plugins__load=fixture("rebuilt"), server__threads=3)

    def swap(name):
        with node.wire(limit_s=60) as wire:
            return wire.ask("PLUGIN", "SWAP", "exporter", name)

    with concurrent.futures.ThreadPoolExecutor(6) as pool:
        assert set(pool.map(swap, ["statsd", "mine", "prometheus"] * 4)) == {"OK"}
    with node.wire() as wire:
        assert sorted(get(wire, "exporter.plugins").split(",")) == ["mine", "prometheus", "statsd"]


@pytest.mark.needs_wal
def test_a_second_discovery_swap_corrects_the_first(scene):
    node = scene.node(**with_two_peers(scene), server__enable_protected_configs="local")
    with node.wire() as wire, socket.socket(type=socket.SOCK_DGRAM) as dns:
        dns.bind(("127.0.0.1", 0))  # This server never answers.
        dns.settimeout(30)
        swap = "PLUGIN", "SWAP", "discovery", "dns", "server", f"127.0.0.1:{dns.getsockname()[1]}", "name"
        waiting = {name: node.wire() for name in ("wrong", "right")}
        for name, other in waiting.items():
            other.send(command(*swap, f"{name}.example."))
            while name.encode() not in dns.recv(512):
                pass
            assert instances(wire, "dns") == 1 and instances(wire, "static") == 0
            assert node.metrics()["loomcache_peers"] == 2
        assert wire.ask("PLUGIN", "SWAP", "discovery", "static", "nodes", "a:1, b:2, c:3") == "OK"
        assert all("discovery swap failed" in other.reply() for other in waiting.values())
        assert node.metrics()["loomcache_peers"] == 3 and instances(wire, "dns") == 0
        assert isinstance(wire.ask("CONFIG", "SET", "discovery.static.nodes", "a:1, a:1"), Refused)
        assert wire.ask("CONFIG", "SET", "discovery.static.nodes", "a:1") == "OK"
        assert node.metrics()["loomcache_peers"] == instances(wire, "static") == 1


@pytest.mark.needs_wal
def test_a_discovery_plugin_that_finds_no_list_is_swapped_back(scene):
    path = scene.file("n.ini", "")
    node = scene.node(path, **with_two_peers(scene), env={"KUBERNETES_SERVICE_HOST": ""})
    with node.wire() as wire:
        swap = "discovery", "kubernetes", "service=cache", "namespace=default"
        assert "kubernetes found no list of peers" in ctl(node, "plugin", "swap", *swap, code=1)[1]
        assert "found no list of peers" in wire.ask("CONFIG", "SET", "discovery.plugin", "kubernetes")
        path.write_text("[discovery]\nplugin = kubernetes\n")
        for n_failures in 3, 4:
            node.process.send_signal(signal.SIGHUP)
            until(lambda n=n_failures: node.log().count("The plugin static remains in use") == n, "the failure")
            assert get(wire, "discovery.plugin") == "static" and instances(wire, "kubernetes") == 0
        assert node.metrics()["loomcache_peers"] == 2
        replies = ask_all(wire, [("MULTI",), ("CONFIG", "SET", "discovery.static.nodes", "a:1"), ("EXEC",)])
        assert "outside MULTI" in replies[-1][0]


@pytest.mark.slow
@pytest.mark.needs_wal
def test_a_silent_discovery_plugin_is_swapped_back(scene):
    node = scene.node(**with_two_peers(scene), server__enable_protected_configs="local")
    with node.wire(limit_s=40) as wire, socket.socket(type=socket.SOCK_DGRAM) as dns:
        dns.bind(("127.0.0.1", 0))
        assert "dns found no list of peers" in wire.ask("PLUGIN", "SWAP", "discovery", "dns", "name", "a.example.",
                                                        "server", f"127.0.0.1:{dns.getsockname()[1]}")
        assert get(wire, "discovery.plugin") == "static" and instances(wire, "dns") == 0


@pytest.mark.needs_wal
def test_a_failed_discovery_plugin_leaves_the_peers(scene):
    file = scene.file("mine.so", fixture("rebuilt").read_bytes().replace(b"build-1", b"build-F"))
    path = scene.file("n.ini", "")
    node = scene.node(path, plugins__load=file, **with_two_peers(scene))
    with node.wire() as wire:
        assert "does not start" in wire.ask("PLUGIN", "SWAP", "discovery", "mine", "option_a", 3)
        assert "does not start" in wire.ask("CONFIG", "SET", "discovery.plugin", "mine")
        path.write_text("[discovery]\nplugin = mine\n")
        node.process.send_signal(signal.SIGHUP)
        node.wait_log("[discovery] plugin = mine cannot be applied")
        assert get(wire, "discovery.plugin") == "static" and get(wire, "discovery.mine.option_a") == "9"
        assert node.metrics()["loomcache_peers"] == 2 and instances(wire, "static") == 1


@pytest.mark.needs_wal
def test_an_exporter_and_a_cluster_wide_setting_do_not_change_together(scene):
    node = scene.node(**scene.lone_member())
    with node.wire() as wire:
        assert "Use two commands" in wire.ask("CONFIG", "SET", "exporter.plugins", "", "eviction.policy", "lru")
        assert get(wire, "eviction.policy") == "wtinylfu" and node.metrics()
