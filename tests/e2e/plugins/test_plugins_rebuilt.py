"""This suite tests that a running node loads a rebuilt plugin (tests/abi/fixtures/rebuilt.c)."""
import signal
import subprocess

import pytest

from kit import where
from kit.cluster import Cluster
from kit.plugins import fill, fixture
from kit.scene import free_port
from kit.until import until
from kit.wire import Refused

KINDS = {"eviction": "eviction.policy", "discovery": "discovery.plugin", "exporter": "exporter.plugins"}


class Author:
    """A node that uses the plugins of mine.so, which build() replaces."""

    def __init__(self, scene, **options):
        self.file, self.port = scene.directory / "mine.so", free_port()
        self.build("1")
        self.ini = scene.file("node.ini", "[eviction]\npolicy = mine\n[discovery]\nplugin = mine\n"
                              "[exporter]\nplugins = mine\n[plugins]\nload = mine.so\n")
        self.node = scene.node(self.ini, plugins__path=f"{scene.directory}:{where.build() / 'plugins'}",
                               exporter_DOT_mine__port=self.port, storage__partitions=1, **options)
        if "cluster__enabled" in options:
            until(lambda: Cluster.is_ready(self.node), "the cluster to form")

    def build(self, name, in_place=True, option="option_a"):
        code = fixture("rebuilt").read_bytes().replace(b"build-1", b"build-" + name.encode())
        if not in_place:
            self.file.unlink()
        self.file.write_bytes(code.replace(b"option_a", option.encode()))

    def ask(self, *words):
        with self.node.wire(limit_s=120) as wire:
            return wire.ask(*words)

    def info(self, kind):
        reply = self.ask("PLUGIN", "INFO", f"{kind}.mine")
        return dict(zip(reply[::2], reply[1::2]))

    def runs(self, kind, build, number=9):
        """Waits for the gauge that the code of this build registers."""
        until(lambda: self.info(kind)[b"counters"] == [build.encode(), number], f"build {build} of the {kind} plugin")
        assert self.info(kind)[b"version"] == b"build-" + build.encode()
        if kind == "exporter":
            assert self.node.http("/", self.port)[1] == f"build-{build}"


@pytest.mark.needs_wal
@pytest.mark.timeout(300)
@pytest.mark.parametrize("kinds", [("eviction", "exporter"), tuple(KINDS)], ids=["standalone", "member"])
def test_every_way_loads_the_new_build_of_every_kind(scene, kinds):
    author = Author(scene, storage__max_items=50, **(scene.lone_member() if "discovery" in kinds else {}))
    for build, in_place, words in (("2", True, lambda kind: ("PLUGIN", "SWAP", kind, "mine")),
                                   ("3", False, lambda kind: ("CONFIG", "SET", KINDS[kind], "mine")),
                                   ("4", True, lambda kind: ("PLUGIN", "LOAD", "mine.so"))):
        author.build(build, in_place)
        with author.node.wire() as wire:
            assert set(fill(wire, 100)) == {"OK"}, "the old build survives the change of its file"
        assert b"file-changed" in author.info(kinds[0])
        for kind in kinds:
            assert author.ask(*words(kind)) == "OK"
            author.runs(kind, build)
            assert b"file-changed" not in author.info(kind)
    author.build("1", False)
    author.node.process.send_signal(signal.SIGHUP)
    for kind in kinds:
        author.runs(kind, "1")
    assert author.ask("DBSIZE") == 50 and sum(b"mine" in row for row in author.ask("PLUGIN", "LIST")) == len(KINDS)
    assert author.ask("CONFIG", "SET", "exporter.plugins", "prometheus") == "OK"
    until(lambda: author.info("exporter")[b"instances"] == 0, "the exporter to be replaced")
    page = author.node.http("/metrics", author.node.metrics_port)[1]
    assert page.count('loomcache_plugin_slow_total{kind="eviction",plugin="mine"}') == 1


@pytest.mark.needs_wal
@pytest.mark.timeout(300)
def test_a_faulty_build_leaves_the_old_one(scene):
    author = Author(scene, **scene.lone_member())
    author.build("C", option="option_b")
    for kind in KINDS:
        assert "pre-flight check failed" in author.ask("PLUGIN", "SWAP", kind, "mine")
    author.node.process.send_signal(signal.SIGHUP)
    author.node.wait_log("the previous build of a plugin is still in use: pre-flight check failed")
    author.file.write_bytes(author.file.read_bytes()[:2000])
    assert "truncated" in author.ask("PLUGIN", "SWAP", "eviction", "mine")
    author.file.write_bytes(fixture("toy").read_bytes())
    assert "no longer provides" in author.ask("PLUGIN", "SWAP", "eviction", "mine")
    author.build("F", option="option_b")
    for kind in KINDS:
        done = subprocess.run([where.build() / "loomctl", "--port", str(author.node.port), "plugin", "swap", kind,
                               "mine"], capture_output=True, text=True, check=False)
        assert done.returncode != 0 and "not start" in done.stderr, done
        author.runs(kind, "1")
        assert author.ask("CONFIG", "GET", f"{kind}.mine.option*") == [f"{kind}.mine.option_a".encode(), b"9"]
    n_refusals = author.node.log().count("previous build of a plugin is still in use")
    author.node.process.send_signal(signal.SIGHUP)
    until(lambda: author.node.log().count("previous build of a plugin is still in use") > n_refusals, "the reload")
    assert "not start" in author.ask("PLUGIN", "LOAD", "mine.so")
    for kind in KINDS:
        author.runs(kind, "1")
    author.build("2")
    for kind in KINDS:
        assert author.ask("PLUGIN", "SWAP", kind, "mine") == "OK"
        author.runs(kind, "2")


@pytest.mark.timeout(300)
def test_options_and_databases_follow_the_build(scene):
    author = Author(scene, storage__max_memory="64MiB", database_DOT_1__max_memory="8MiB",
                    database_DOT_1__policy="mine", advisor__enabled="false")
    assert author.ask("CONFIG", "SET", "eviction.mine.option_a", 5) == "OK"
    author.build("2")
    assert author.ask("CONFIG", "SET", "maxmemory-policy", "mine") == "OK"
    author.runs("eviction", "2", 2 * 5)
    author.build("3", option="option_b")
    assert (reply := author.ask("PLUGIN", "SWAP", "eviction", "mine", "option_b", 7)) == "OK", reply
    author.runs("eviction", "3", 2 * 7)
    assert isinstance(author.ask("CONFIG", "SET", "eviction.mine.option_a", 6), Refused)
    assert author.ask("CONFIG", "REWRITE") == "OK"
    assert "option_b = 7" in author.ini.read_text() and "option_a" not in author.ini.read_text()


@pytest.mark.needs_wal
def test_a_reset_reaches_an_option_that_the_present_build_lacks(scene):
    author = Author(scene, **scene.lone_member())
    assert author.ask("CONFIG", "SET", "eviction.mine.option_a", 5) == "OK"
    author.build("2", option="option_b")
    assert author.ask("PLUGIN", "SWAP", "eviction", "mine") == "OK"
    assert author.ask("CONFIG", "SET", "eviction.mine.option_b", 6) == "OK"
    assert author.ask("CONFIG", "RESET", "eviction.mine.option_a", "eviction.mine.option_b") == "OK"
    author.build("3")
    assert author.ask("PLUGIN", "SWAP", "eviction", "mine") == "OK"
    author.runs("eviction", "3")


def test_the_number_of_builds_is_limited(scene):
    file, code = scene.directory / "other.so", fixture("v1.0_random").read_bytes()
    author, replies = Author(scene), []
    for i in range(102):
        file.write_bytes(code + bytes(i))
        replies += [author.ask("PLUGIN", "LOAD", file.name) for _ in range(2)]  # An unchanged file does not count.
    assert set(replies[:-2]) == {"OK"} and "too many new builds: the limit is 100" in replies[-1], replies[-3:]


def test_other_kinds_ask_for_a_restart(scene):
    for name in "stack", "note", "moody", "faulty_source":
        (scene.directory / f"{name}.so").write_bytes(fixture(name).read_bytes())
    author = Author(scene, plugins__load="mine.so, stack.so", plugins__commands="stack")
    for name, setting in ("note", "[plugins] commands"), ("moody", "[storage] backend"), ("faulty_source", "[source."):
        reply = author.ask("PLUGIN", "LOAD", f"{name}.so")
        assert isinstance(reply, Refused) and "restart needed" in reply and setting in reply, reply
    assert author.ask("PLUGIN", "LOAD", "stack.so") == author.ask("PLUGIN", "LOAD", "command_hashes.so") == "OK"
    (scene.directory / "stack.so").write_bytes(fixture("stack_2").read_bytes())
    assert "previous build is still in use" in author.ask("PLUGIN", "LOAD", "stack.so")
    author.node.process.send_signal(signal.SIGHUP)
    author.node.wait_log("the new build of command.stack needs a restart")
    assert author.ask("STACK.PUSH", "s", 7) == 7


def test_a_plugin_finds_its_library_through_origin(scene):
    def compile_to(name, *words):
        subprocess.run(["cc", "-shared", "-fPIC", "-o", name, *words], cwd=scene.directory, check=True)

    compile_to("libnear.so", scene.file("near.c", "int near(void) { return 0; }"))
    compile_to("linked.so", where.SOURCE / "examples/eviction_random/random.c", f"-I{where.SOURCE}/include", "-L.",
               "-Wl,--no-as-needed,-rpath,$ORIGIN", "-lnear")
    author, file = Author(scene), scene.directory / "linked.so"
    assert author.ask("PLUGIN", "LOAD", file.name) == "OK"
    code = file.read_bytes()
    file.unlink()
    file.write_bytes(code.replace(b"You\0", b"New\0"))
    assert author.ask("PLUGIN", "SWAP", "eviction", "random_c") == "OK"
    assert b"New" in author.ask("PLUGIN", "INFO", "random_c")
