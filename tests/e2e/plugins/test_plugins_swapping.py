"""This suite tests that a swap stalls no other client, and that it runs the new code (tests/abi/fixtures/life.c)."""
import os
import pathlib
import re
import signal
import subprocess
import time

import pytest

from kit import where
from kit.cluster import Cluster
from kit.life import install_life
from kit.until import until
from kit.wire import command

CLASS = """#include <loomcache/exporter.h>
struct Mine {
    static int init(void *, const loom_host *host, const loom_metrics *)
    {
        host->log(host, LOOM_LOG_INFO, "code of build " BUILD);
        return 0;
    }
    static constexpr loom_exporter_ops ops = {.struct_size = sizeof(loom_exporter_ops), .init = init};
};
LOOM_PLUGIN("Tests", BUILD, "MIT", LOOM_PROVIDES_EXPORTER("mine", "Logs its build.", &Mine::ops))
"""


@pytest.mark.parametrize("kind, setting", [("eviction", "policy"), ("exporter", "plugins")])
@pytest.mark.parametrize("way", ["swap", "set", "apply", "reload"])
def test_a_pre_flight_check_stalls_nobody(scene, way, kind, setting):
    ini = scene.file("n.ini", "")
    node = scene.node(ini, plugins__load=install_life(scene.directory), server__threads=1,
                      server__enable_protected_configs="yes")
    gate = scene.file("gate", "")
    with node.wire() as wire, node.wire() as other:
        assert wire.ask("CONFIG", "SET", f"{kind}.life.gate", gate) == "OK"
        ini.write_text(f"[{kind}]\n{setting} = life\n")
        wire.send({"swap": command("PLUGIN", "SWAP", kind, "life"),
                   "set": command("CONFIG", "SET", f"{kind}.{setting}", "life"),
                   "apply": command("LOOM.APPLY", "SET", f"{kind}.{setting}", "life"),
                   "reload": command("LOOM.APPLY", "RELOAD")}[way] + command("ECHO", "next"))
        until(gate.read_text, "the check to wait")
        assert other.ask("CONFIG", "SET", "maxclients", 99) == "OK" and node.http("/livez")[0] == 200
        assert b"life" not in other.ask("CONFIG", "GET", f"{kind}.{setting}")[1]
        gate.unlink()
        assert (wire.reply() == "OK" or way in ("apply", "reload")) and wire.reply() == b"next"
        until(lambda: b"life" in other.ask("CONFIG", "GET", f"{kind}.{setting}")[1], "the swap")
    assert "failed" not in node.log() and "has not run yet" not in node.log(), node.log()


@pytest.mark.needs_wal
def test_the_check_of_a_cluster_wide_swap_stalls_nobody(scene):
    cluster = Cluster(scene, 1, cluster__expect=1, plugins__load=install_life(scene.directory), server__threads=1)
    node, gate = cluster.start_all().nodes[0], scene.file("gate", "")
    with node.wire() as wire, node.wire() as other:
        wire.send(command("PLUGIN", "SWAP", "eviction", "life", "gate", gate))
        until(gate.read_text, "the check to wait")
        assert other.ask("CONFIG", "GET", "eviction.policy")[1] == b"wtinylfu"
        gate.unlink()
        assert wire.reply() == "OK"
        gate = scene.file("other-gate", "")
        wire.send(command("CONFIG", "SET", "eviction.life.gate", gate))
        until(gate.read_text, "the check of the new option to wait")
        assert other.ask("CONFIG", "GET", "eviction.life.gate")[1].endswith(b"/gate")
        gate.unlink()
        assert wire.reply() == "OK"


def test_a_slow_fini_delays_only_the_commands_on_settings(scene):
    gate = scene.directory / "gate"
    node = scene.node(plugins__load=install_life(scene.directory), exporter__plugins="prometheus, life",
                      exporter_DOT_life__gate=gate, server__threads=1, server__enable_protected_configs="yes")
    gate.touch()
    with node.wire() as wire, node.wire() as operator, node.wire() as other:
        wire.send(command("CONFIG", "SET", "exporter.plugins", "prometheus"))
        until(gate.read_text, "fini() to wait")
        operator.send(command("CONFIG", "GET", "exporter.plugins"))
        assert node.info()["connected_clients"] == 4, "a new client is served"
        n_ticks = other.info()["server_time_usec"] // 200_000  # The postponed commands are retried at each tick.
        until(lambda: other.ask("HELLO") and other.info()["server_time_usec"] // 200_000 > n_ticks + 1, "two ticks")
        gate.unlink()
        assert wire.reply() == "OK" and operator.reply()[1] == b"prometheus"


def test_a_waiting_swap_outlives_its_client_but_not_the_node(scene):
    node = scene.node(plugins__load=install_life(scene.directory))
    for policy in "life", "keeper":
        gate = scene.file("gate", "")
        with node.wire() as wire:
            assert wire.ask("MULTI") == "OK" and wire.ask("CONFIG", "SET", "eviction.policy", policy) == "QUEUED"
            assert "outside MULTI" in wire.ask("EXEC")[0]
            wire.send(command("PLUGIN", "SWAP", "eviction", policy, "gate", gate))
            until(gate.read_text, "the check to wait")
            if policy == "keeper":
                node.process.send_signal(signal.SIGTERM)
                assert "the node is stopping" in wire.reply()
        gate.unlink()
        node.wait_log("eviction policy changed: now life")
    assert node.ended() == 0


def test_a_swap_that_has_begun_is_not_refused_by_a_new_rule(scene):
    node = scene.node(plugins__load=install_life(scene.directory))
    gate = scene.file("gate", "")
    with node.wire() as wire, node.wire() as admin:
        assert admin.ask("ACL", "SETUSER", "u", "on", "nopass", "+@all") == wire.ask("AUTH", "u", "") == "OK"
        wire.send(command("PLUGIN", "SWAP", "eviction", "life", "gate", gate) +
                  command("PLUGIN", "SWAP", "eviction", "lru"))
        until(gate.read_text, "the check to wait")
        assert admin.ask("ACL", "SETUSER", "u", "-plugin") == "OK"
        gate.unlink()
        assert wire.reply() == "OK" and "NOPERM" in wire.reply() and node.info()["eviction_policy"] == "life"


def test_a_new_build_in_cpp_runs_its_own_code_and_finds_its_library(scene):
    def compile_to(name, *words):
        subprocess.run(["c++", "-shared", "-fPIC", "-o", name, *words], cwd=scene.directory, check=True)

    compile_to("libfar.so", scene.file("far.cpp", "int far() { return 0; }"))
    node = scene.node(plugins__path=f"{scene.directory}:{where.build() / 'plugins'}",
                      env={"LD_LIBRARY_PATH": str(scene.directory)})
    for build in "12":
        compile_to("exporter_mine.so", scene.file("mine.cpp", CLASS), f"-I{where.SOURCE}/include",
                   f'-DBUILD="{build}"', "-L.", "-Wl,--no-as-needed", "-lfar")
        with node.wire() as wire:
            assert wire.ask("PLUGIN", "SWAP", "exporter", "mine") == "OK"
    assert re.findall("code of build (.)", node.log()) == ["1", "2"]
    old = (scene.directory / "libfar.so").rename(scene.directory / "libfar.so.1")
    compile_to("libfar.so", scene.file("far.cpp", "int far() { return 1; }"))
    with node.wire() as wire:
        assert re.search("restart needed.*libfar.so", wire.ask("PLUGIN", "SWAP", "exporter", "mine"))
        old.unlink()
        assert re.search("restart needed.*libfar.so", wire.ask("PLUGIN", "SWAP", "exporter", "mine"))


def test_a_copy_outlives_its_node_for_a_day(scene):
    """perf and gdb read the symbols from the path under which the code is mapped."""
    def start(build):
        node = scene.node(plugins__load=install_life(scene.directory, build), env={"TMPDIR": str(scene.directory)})
        return node, pathlib.Path(re.search(r"r-xp.* (/\S*life\.so)", open(f"/proc/{node.process.pid}/maps").read())[1])

    (first, old), (_, used) = start("1"), start("2")
    first.stop()
    assert old.parent == scene.directory / f"loomcache-{os.geteuid()}" and b"overflow_stack" in old.read_bytes()
    for copy in old, used:
        os.utime(copy, (0, time.time() - 25 * 3600))
    newest = start("3")[1]
    assert set(old.parent.iterdir()) == {used, newest}
    old.parent.chmod(0o777)
    assert start("4")[1].name.startswith("memfd:"), "another user could replace a copy"


def test_the_clock_of_a_command_plugin_advances(scene):
    with scene.node(plugins__load=install_life(scene.directory), plugins__commands="clock").wire() as wire:
        began_ms = wire.ask("NOW")
        until(lambda: wire.ask("NOW") > began_ms, "the clock to advance")
        assert abs(wire.ask("NOW") - 1000 * time.time()) < 5000
