"""This suite tests that plugins run if built against the frozen ABI headers, or against headers with larger structs."""
import json
import re
import shutil
import subprocess

import pytest

from kit import where
from kit.plugins import FIXTURES, scales, scales_metric
from kit.scene import free_port
from kit.tier import fill, on_disk, present


def serve_with(scene, release):
    directory, port = FIXTURES, free_port()
    files = [directory / f"{release}_{name}.so" for name in ("jsonpage", "random", "tally")]
    node = scene.node(plugins__load=",".join(map(str, files)), storage__max_items=100, eviction__policy="random_c",
                      eviction_DOT_random_c__draws=3, plugins__commands="tally", command_DOT_tally__ceiling=10,
                      exporter__plugins="jsonpage", exporter_DOT_jsonpage__port=port,
                      exporter_DOT_jsonpage__prefix="loomcache_")
    with node.wire() as wire:
        assert wire.ask("TALLY.ADD", "t", 99) == 10 and wire.ask("TALLY.TAKE", "t", 3, 1) == 7
        assert wire.ask("TALLY.TAKE", "t", 8, 1) is None and wire.ask("TALLY.GET", "t") == 7
        assert wire.ask("COMMAND", "INFO", "tally.add")[0][6] == ["@keyspace", "@write", "@fast"]
        assert all(wire.ask("SET", i, "v") == "OK" for i in range(300)) and wire.ask("DBSIZE") <= 100
    page = json.loads(node.http("/metrics.json", port)[1])
    assert page["loomcache_plugin_random_c_evicted_bytes_total kind='eviction'"] > 0
    assert all(name.startswith("loomcache_") for name in page)
    if where.has_wal():
        peers = scene.file("peers", "a 127.0.0.1 1\nb 127.0.0.1 2\nc 127.0.0.1 3\n")
        node = scene.node(plugins__load=directory / f"{release}_listfile.so", discovery__plugin="listfile",
                          discovery_DOT_listfile__path=peers, **scene.lone_member())
        assert "3 peers (3 added" in node.log()


def store_with(scene, release):
    node = scene.node(plugins__load=FIXTURES / f"{release}_perfile.so",
                      **on_disk(scene.directory / "values", "perfile", storage__max_memory="1MiB"))
    with node.wire() as wire:
        fill(wire, range(600))
        assert len(present(wire, range(600))) == 600 and any((scene.directory / "values").iterdir())


def declare_with(scene, release):
    def allows(rules, *call):
        assert wire.ask("ACL", "SETUSER", "u", "reset", *rules.split()) == "OK"
        return wire.ask("ACL", "DRYRUN", "u", *call) == "OK"

    def categories(name):
        return set(wire.ask("COMMAND", "INFO", name)[0][6])

    node = scene.node(plugins__load=FIXTURES / f"{release}_probe.so", plugins__commands="probe")
    with node.wire() as wire:
        assert wire.ask("SADD", "s", "x") == 1 and wire.ask("PROBE", "IS", "s", "set") == 1
        assert wire.ask("PROBE", "IS", "s", "hash") == 0 and wire.ask("PROBE", "IS", "s", "nothing") is None
        assert "IS key type" in wire.ask("PROBE", "HELP")
        assert wire.ask("PROBE.COUNT", "n") == 0 and wire.ask("PROBE.COUNT", "n", "s", "absent") == 1
        assert wire.ask("PROBE.CLEAR", "n", "GET") == b"1" and wire.ask("EXISTS", "n") == 0

        assert categories("probe.count") == {"@keyspace", "@write", "@slow"}
        assert categories("probe.clear") == {"@string", "@write", "@slow", "@dangerous"}
        assert not allows("~* +@all -@dangerous", "PROBE.CLEAR", "k")
        assert allows("%W~* +@all", "PROBE.CLEAR", "get") and not allows("%R~* +@all", "PROBE.CLEAR", "k")
        assert allows("~* +@all", "PROBE.CLEAR", "k", "GET") and not allows("%W~* +@all", "PROBE.CLEAR", "k", "GET")
        assert allows("%W~* +@all", "PROBE", "IS", "k", "set") and not allows("+@all", "PROBE", "IS", "k", "set")
        assert allows("%W~* +@all", "PROBE.COUNT", "n", "s") and not allows("%R~* +@all", "PROBE.COUNT", "n", "s")


def weigh_with(scene, release):
    node = scene.node(**scales(release))
    with node.wire() as wire:
        assert wire.ask("SET", "k", "v") == "OK" and wire.ask("APPEND", "k", "x" * 50_000) == 50_001
        assert scales_metric(node, "bytes") == wire.ask("MEMORY", "USAGE", "k") > 50_000


def expire_with(scene, release):
    node = scene.node(plugins__load=FIXTURES / f"{release}_alarms.so", plugins__commands="alarms")
    with node.wire() as wire, node.wire() as listener:
        assert wire.ask("CONFIG", "SET", "notify-keyspace-events", "Kg") == "OK"
        listener.ask("SUBSCRIBE", "__keyspace@0__:k")
        assert wire.ask("ALARMS.ADD", "k", 9_000_000) == 1 and wire.ask("ALARMS.ADD", "k", 1) == 2
        assert listener.reply() == [b"message", b"__keyspace@0__:k", b"rang"]
        assert wire.ask("ALARMS.ADD", "k", 9_000_000) == 2 and wire.ask("TTL", "k") == -1


def use_all(scene, release):
    for use in serve_with, store_with, declare_with, weigh_with, expire_with:
        use(scene, release)


def test_as_they_were_frozen(scene):
    use_all(scene, "v1.0")


def test_with_structs_that_have_grown(scene):
    use_all(scene, "v1.0_grown")


@pytest.mark.long
@pytest.mark.timeout(1800)
def test_on_a_host_whose_structs_have_grown(scene):
    """The node is rebuilt with three more fields at the end of every extensible public struct."""
    source, build, own = scene.directory / "source", scene.directory / "source" / "build", where.build()
    shutil.copytree(where.SOURCE, source, ignore=shutil.ignore_patterns("build", ".git", "tests"))
    for header in (source / "include" / "loomcache").glob("*.h"):
        header.write_text(re.sub(r"/\* --- 1\.\d --- \*/(?=\n})", "uint64_t later[3];", header.read_text()))
    door = source / "core" / "command" / "command_api.h"  # This header requires every new field to be set.
    door.write_text(door.read_text().replace("sizeof *c == ", "sizeof *c >= "))
    for words in (["-S", source, "-B", build, "-G", "Ninja", "-DBUILD_TESTING=OFF", "-DLOOM_WERROR=OFF"],
                  ["--build", build]):
        done = subprocess.run(["cmake", *words], capture_output=True, text=True, check=False)
        assert done.returncode == 0, (done.stdout + done.stderr)[-3000:]
    where.set_build(build)
    try:
        use_all(scene, "v1.0")
    finally:
        where.set_build(own)
