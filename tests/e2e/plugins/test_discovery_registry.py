"""This suite tests that a plugin which registers its node stays registered (tests/abi/fixtures/registered.c)."""
import signal
import subprocess

import pytest

from kit import where
from kit.doctor import finding
from kit.plugins import fixture
from kit.until import until
from kit.wire import Refused, command

pytestmark = pytest.mark.needs_wal
OPTION = "discovery.registered."


def start(scene, **options):
    ini = scene.file("node.ini", "[discovery]\nplugin = registered\n")
    return scene.node(ini, node__id="one", **{"plugins__load": fixture("registered"), **scene.lone_member(), **options})


def entry(scene):
    try:
        return (scene.directory / "entry").read_text()
    except FileNotFoundError:
        return None


def test_a_plugin_learns_the_identity_of_its_node(scene):
    options = scene.lone_member()
    node = start(scene, **options, cluster__host="127.0.0.1", node__zone="east", exporter__plugins="registered",
                 exporter_DOT_prometheus__port=None)
    assert node.log().count(f"identity: one 127.0.0.1 {node.port} {options['cluster__port']} 'east' '' trial=0") == 2
    with node.wire() as wire:
        assert wire.ask("CONFIG", "SET", OPTION + "number", 2) == "OK" and entry(scene) == "one 2"
    assert "the node is leaving" not in node.log()
    node.stop()
    assert "the node is leaving" in node.log() and entry(scene) is None


def test_a_standalone_node_starts_no_discovery(scene):
    node = scene.node(plugins__load=fixture("registered"), discovery__plugin="registered", node__id="one",
                      exporter__plugins="registered", exporter_DOT_prometheus__port=None)
    assert f"identity: one localhost {node.port} 0 " in node.log() and entry(scene) is None
    with node.wire() as wire:
        for words in ("PLUGIN", "SWAP", "discovery", "twin"), ("CONFIG", "SET", OPTION + "number", 2):
            assert "a standalone node runs no discovery plugin" in wire.ask(*words)
        assert wire.ask("CONFIG", "SET", "exporter.plugins", "") == "OK"


def test_no_change_deregisters_the_node(scene):
    node = start(scene)
    with node.wire() as wire:
        for number, plugin in (2, "twin"), (3, "registered"), (4, "registered"):
            assert wire.ask("PLUGIN", "SWAP", "discovery", plugin, "number", number) == "OK"
            assert entry(scene) == f"one {number}"
        for behavior, error in ("refuses", "the registry is closed"), ("reports_failure", "does not answer"):
            for plugin in "registered", "twin":
                assert error in wire.ask("PLUGIN", "SWAP", "discovery", plugin, "behavior", behavior, "number", 5)
                assert entry(scene) == "one 4"
        assert wire.ask("CONFIG", "GET", OPTION + "number")[1] == b"4" and node.metrics()["loomcache_peers"] == 1


def test_a_failed_trial_does_not_deregister_the_node(scene):
    node = start(scene)
    with node.wire() as wire:
        for plugin in "registered", "twin":
            assert "pre-flight check failed" in wire.ask("PLUGIN", "SWAP", "discovery", plugin, "behavior", "crashes")
            assert entry(scene) == "one 1"
    scene.file("node.ini", "[discovery]\nplugin = registered\n[discovery.registered]\nbehavior = crashes\n")
    node.process.send_signal(signal.SIGHUP)
    node.wait_log("behavior = crashes cannot be applied")
    until(lambda: entry(scene) == "one 1", "the node to be registered again")


def test_a_refused_change_does_not_disturb_the_swap_in_progress(scene):
    node = start(scene)
    with node.wire() as wire, node.wire() as waiting:
        waiting.send(command("PLUGIN", "SWAP", "discovery", "twin", "behavior", "is_silent", "number", 2))
        until(lambda: entry(scene) == "one 2", "the new plugin to start")
        for behavior in "crashes", "refuses":
            assert isinstance(wire.ask("PLUGIN", "SWAP", "discovery", "registered", "behavior", behavior), Refused)
            assert entry(scene) == "one 2"
        assert wire.ask("PLUGIN", "SWAP", "discovery", "registered") == "OK" and entry(scene) == "one 1"
        assert "another change has replaced it" in waiting.reply()


def test_the_other_modes_of_the_program_do_not_deregister_the_node(scene):
    node = start(scene)
    for mode in "--check-config", "--describe", "--healthcheck":
        subprocess.run([where.program(), mode, "node.ini", "--set", f"plugins.load={fixture('registered')}",
                        "--set", f"health.port={node.health_port}"], cwd=scene.directory, check=mode != "--healthcheck",
                       capture_output=True, timeout=60)
        assert entry(scene) == "one 1", mode


@pytest.mark.slow
def test_an_old_plugin_that_does_not_start_again_is_retried(scene):
    node = start(scene)
    closed = scene.file("closed", "")
    with node.wire() as wire:
        assert "the registry is closed" in wire.ask("CONFIG", "SET", OPTION + "number", 2)
    finding(node, "discovery_failing", "the registry is closed")
    assert node.metrics()["loomcache_peers"] == 1
    closed.unlink()
    until(lambda: entry(scene) == "one 1", "the node to be registered again")


@pytest.mark.long
def test_a_silent_plugin_gives_way_to_the_old_one(scene):
    with start(scene).wire(limit_s=40) as wire:
        assert "its time limit has passed" in wire.ask("CONFIG", "SET", OPTION + "behavior", "is_silent",
                                                       OPTION + "number", 2)
        assert entry(scene) == "one 1"


def test_the_old_build_returns_with_its_own_options(scene):
    code = fixture("registered").read_bytes()
    file = scene.file("mine.so", code)
    with start(scene, plugins__load=file, discovery_DOT_registered__number=7).wire() as wire:
        file.write_bytes(code.replace(b"number\0", b"amount\0"))
        assert "does not answer" in wire.ask("PLUGIN", "SWAP", "discovery", "registered", "behavior", "reports_failure")
        assert entry(scene) == "one 7"
        assert b"file-changed" in wire.ask("PLUGIN", "INFO", "discovery.registered")
        assert wire.ask("CONFIG", "GET", "discovery.registered.number")[1] == b"7"
