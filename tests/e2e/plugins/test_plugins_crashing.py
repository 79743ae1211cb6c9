"""This suite tests the report of a crash, and the start after a policy has crashed (tests/abi/fixtures/life.c)."""
import contextlib
import re
import signal
import subprocess

import pytest

from kit import doctor, where
from kit.cluster import Cluster
from kit.life import install_life
from kit.plugins import answer
from kit.until import until
from kit.wire import Closed, command

pytestmark = pytest.mark.skipif(bool(where.sanitized()), reason="a sanitizer takes the signals for itself")
# A background job of a shell ignores SIGQUIT, and a node would inherit that.
NO_CORE = {"prefix": ("env", "--default-signal=QUIT", "prlimit", "--core=0")}


def ask(node, *words):
    with node.wire(limit_s=60) as wire:
        return wire.ask(*words)


def poison(node, how, *before):
    with contextlib.suppress(Closed, OSError), node.wire() as wire:
        for words in (*before, ("SET", f"poison:{how}", "hidden-value")):
            wire.ask(*words)


def durable(scene, **options):
    return scene.node(server__persistence_enabled="true", persistence__dir=scene.directory / "data",
                      plugins__load=scene.directory / "life.so", **NO_CORE, **options)


@pytest.mark.parametrize("how, cause", [("overflow", "SIGSEGV"), ("thread", "SIGSEGV"), ("jump", "killed by SIG"),
                                        ("c11", "SIGSEGV"), ("null", "(life.so+0x"), ("exit", "exit() was called")])
def test_a_crash_logs_the_stack_the_version_and_the_builds(scene, how, cause):
    file = install_life(scene.directory)
    node = scene.node(plugins__load=file, eviction__policy="life", server__requirepass="hidden-secret", **NO_CORE)
    poison(node, how, ("AUTH", "hidden-secret"))
    assert node.ended() != 0
    report = node.log().partition(" crash: ")[2]
    assert cause in report and "version: LoomCache " in report and "frame 0: " in report, report
    assert re.search(rf"loaded build: eviction.life version build-1, hash \w{{16}}, from {file}", report), report
    assert "hidden" not in report and "poison" not in report and b"poison:j"[::-1].hex() not in report
    if how in ("overflow", "thread", "c11"):
        offset = re.search(rf"frame 2: {file}\+(\w+)", report)[1]
        assert "overflow_stack" in subprocess.check_output(["addr2line", "-fe", file, offset], text=True)


@pytest.mark.needs_wal
def test_a_signal_from_outside_is_logged_and_blames_no_policy(scene):
    install_life(scene.directory)
    for number in signal.SIGSEGV, signal.SIGTRAP, signal.SIGQUIT:
        node = durable(scene, eviction__policy="life")
        assert node.info()["eviction_policy"] == "life"
        node.process.send_signal(number)
        assert node.ended() == -number and f"crashed: killed by {number.name} from process" in node.log()


@pytest.mark.needs_wal
def test_a_crash_leaves_no_marker_in_a_replaced_directory(scene):
    install_life(scene.directory)
    node, data = durable(scene, eviction__policy="life"), scene.directory / "data"
    assert ask(node, "SET", "k", "v") == "OK"
    node.process.send_signal(signal.SIGSTOP)
    data.rename(scene.directory / "away")
    data.mkdir()
    with node.wire() as wire:
        wire.send(command("SET", "poison:trap", "v"))
        node.process.send_signal(signal.SIGCONT)
        assert node.ended() != 0 and "crashed in a plugin" in node.log()
    assert not list(data.iterdir())


@pytest.mark.needs_wal
@pytest.mark.parametrize("how, policy, substitute", [
    ("trap", "life", "lru"), ("jump", "keeper", "none"), ("exit", "volatile-life", "volatile-lru"),
    pytest.param("loop", "life", "lru", marks=pytest.mark.slow),
    pytest.param("sleep", "life", "lru", marks=pytest.mark.slow)])
def test_a_policy_that_fails_on_the_stored_keys_does_so_once(scene, how, policy, substitute):
    install_life(scene.directory)
    node = durable(scene)
    assert ask(node, "SET", f"poison:{how}", "v", "EX", 1000) == ask(node, "SAVE") == "OK"
    node.stop()
    node = durable(scene, eviction__policy=policy, plugins__watchdog="1s", wait=False)
    assert node.ended(60) != 0 and "crash recorded" in node.log()
    node = durable(scene, eviction__policy=policy, advisor__policies="life")
    assert ask(node, "GET", f"poison:{how}") == b"v" and node.info()["eviction_policy"] == substitute
    doctor.finding(node, "policy_crashed", f"eviction.policy is {substitute} instead of {policy}")
    assert "has crashed the node" in ask(node, "PLUGIN", "SWAP", "eviction", policy)
    install_life(scene.directory, "2")
    assert ask(node, "PLUGIN", "SWAP", "eviction", policy) == "OK" and node.info()["eviction_policy"] == policy
    assert "policy replaced" not in doctor.report(node)
    assert ask(node, "PLUGIN", "SWAP", "eviction", "life") == "OK"  # The advisor also needs the new build.
    assert "policy_crashed" not in str(doctor.findings(node))


@pytest.mark.needs_wal
def test_a_policy_that_ends_two_starts_without_a_trace_is_replaced(scene):
    install_life(scene.directory)
    for _ in range(3):  # A kill after the start does not count.
        durable(scene, eviction__policy="life").kill()
    node = durable(scene)
    assert ask(node, "SET", "poison:vanish", "v") == "OK"
    node.stop()
    for _ in range(2):
        assert durable(scene, eviction__policy="life", wait=False).ended() == 1
    doctor.finding(durable(scene, eviction__policy="life"), "policy_crashed", "lru instead of life")


@pytest.mark.slow
@pytest.mark.needs_wal
def test_a_policy_that_hangs_in_its_init_does_so_once(scene):
    install_life(scene.directory)
    options = {"eviction__policy": "life", "eviction_DOT_life__gate": scene.file("gate", ""), "plugins__watchdog": "1s"}
    durable(scene).stop()
    assert durable(scene, **options, wait=False).ended(60) == 4
    assert durable(scene, **options).info()["eviction_policy"] == "lru"


@pytest.mark.needs_wal
@pytest.mark.parametrize("how", ["jump", pytest.param("loop", marks=pytest.mark.slow)])
def test_a_policy_that_fails_in_the_advisor_does_so_once(scene, how):
    def has_ended():
        poison(node, how, *(("SET", f"key:{i}", "v") for i in range(20)), ("DEL", f"poison:{how}"))
        return node.process.poll() is not None
    install_life(scene.directory)
    options = {"advisor__policies": "life", "storage__max_items": 100, "plugins__watchdog": "1s"}
    node = durable(scene, **options)
    until(has_ended, "the simulated policy to end the node", 60)
    node = durable(scene, **options)
    doctor.finding(node, "policy_crashed", "not simulated", "life has crashed the node")
    node.wait_log("policy not simulated")
    [marker] = (scene.directory / "data").glob("crashed-build-*")
    marker.unlink()
    until(has_ended, "the policy to be simulated again", 60)


@pytest.mark.needs_wal
def test_a_crash_elsewhere_does_not_blame_a_policy_that_has_not_run(scene):
    install_life(scene.directory)
    (scene.directory / "other").mkdir()
    other = install_life(scene.directory / "other", "2")
    other.write_bytes(other.read_bytes().replace(b"life\0", b"idle\0").replace(b"keeper\0", b"unused\0")
                      .replace(b"clock\0", b"other\0"))
    node = scene.node(server__persistence_enabled="true", persistence__dir=scene.directory / "data", **NO_CORE,
                      plugins__load=f"{scene.directory / 'life.so'}, {other}", eviction__policy="life",
                      advisor__policies="idle")
    poison(node, "stray")
    assert node.ended() != 0 and node.log().count("crash recorded") == 1


@pytest.mark.slow
def test_the_watchdog_does_not_add_up_the_calls_of_init(scene):
    node = scene.node(plugins__load=install_life(scene.directory), eviction__policy="life", plugins__watchdog="1s",
                      eviction_DOT_life__gate="slow", storage__partitions=8)
    assert ask(node, "PING") == "PONG" and "stuck" not in node.log()


@pytest.mark.parametrize("use", ["eviction__policy", "advisor__policies", None])
def test_an_option_that_crashes_the_running_build_is_refused(scene, use):
    node = scene.node(plugins__load=install_life(scene.directory), **({use: "life"} if use else {}),
                      env={"TMPDIR": str(scene.directory)})
    words = ("PLUGIN", "SWAP", "eviction", "life", "gate")
    if use:
        words = ("CONFIG", "SET", "eviction.life.gate")
        install_life(scene.directory, "2")
    assert re.search("pre-flight check failed.*SIGABRT", ask(node, *words, "poison"))
    assert ask(node, *words, "harmless") == "OK"


@pytest.mark.needs_wal
def test_the_policy_of_a_database_is_replaced_until_its_marker_is_deleted(scene):
    install_life(scene.directory)
    options = {"storage__max_memory": "64MiB", "database_DOT_1__max_memory": "8MiB", "database_DOT_1__policy": "keeper"}
    poison(node := durable(scene, **options), "trap", ("SELECT", 1))
    assert node.ended() != 0
    node = durable(scene, **options)
    doctor.finding(node, "policy_crashed", "database.1.policy is none instead of keeper")
    with node.wire() as wire:
        assert wire.ask("FLUSHALL") == "OK"
        [marker] = (scene.directory / "data").glob("crashed-build-*")
        marker.unlink()
        assert wire.ask("CONFIG", "SET", "database.1.policy", "keeper") == "OK"


@pytest.mark.slow
@pytest.mark.needs_wal
@pytest.mark.elections
def test_a_cluster_outlives_a_swapped_in_policy_and_takes_its_correction(scene):
    directories = [scene.directory / f"plugins-{i}" for i in range(3)]
    cluster = Cluster(scene, **NO_CORE)
    for i, directory in enumerate(directories):
        directory.mkdir()
        cluster.start(i, plugins__load=install_life(directory))
    assert ask(cluster.ready().nodes[0], "PLUGIN", "SWAP", "eviction", "life") == "OK"
    assert answer(cluster.nodes[0], "SET", "kept", "v") == "OK"
    n_crashes = [0, 0, 0]

    def supervise():
        for i, node in enumerate(cluster.nodes):
            if node.process.poll() is not None:
                n_crashes[i] += 1
                cluster.start(i, plugins__load=directories[i] / "life.so")
        node = cluster.nodes[n_crashes.index(min(n_crashes))]
        with contextlib.suppress(Closed, OSError), node.wire(limit_s=1) as wire:
            return wire.ask("SET", "poison:trap", "v") == "OK" and min(n_crashes) > 0
        return False
    until(supervise, lambda: f"service after the crashes {n_crashes}", 90)
    first = cluster.ready().nodes[0]
    assert n_crashes == [1, 1, 1] and answer(first, "GET", "kept") == b"v"
    doctor.finding(first, "settings_not_applied", "policy life has crashed the node", "This node uses lru")
    install_life(directories[0], "2")
    assert "has crashed the node" in ask(first, "PLUGIN", "SWAP", "eviction", "life")
    for directory, build in zip(directories, "223"):
        install_life(directory, build)
    assert ask(first, "PLUGIN", "SWAP", "eviction", "life") == "OK"
    assert [node.info()["eviction_policy"] for node in cluster.nodes] == ["life"] * 3
    doctor.finding(first, "plugin_builds_differ", "eviction.life", "build-2", "build-3", "on node-3")
    install_life(directories[2], "2")
    assert ask(first, "PLUGIN", "SWAP", "eviction", "life") == "OK"
    until(lambda: not re.search("builds differ|crashed", doctor.report(first)), lambda: doctor.report(first))


def test_a_policy_cannot_take_the_name_of_a_substitute(scene):
    file = install_life(scene.directory)
    file.write_bytes(file.read_bytes().replace(b"keeper\0", b"none\0\0\0"))
    node = scene.node(plugins__load=file, wait=False)
    assert node.ended() == 2 and "reserved name" in node.log()


def test_a_file_that_crashes_when_it_is_loaded_never_enters_the_node(scene):
    install_life(scene.directory)
    node = scene.node(scene.file("n.ini", ""), plugins__path=f"{scene.directory}:{where.build() / 'plugins'}",
                      plugins__load="life.so", eviction__policy="life")
    install_life(scene.directory, "K")
    for words in ("PLUGIN", "SWAP", "eviction", "life"), ("PLUGIN", "LOAD", "life.so"):
        assert re.search("pre-flight check failed.*SIGABRT", ask(node, *words))
    node.process.send_signal(signal.SIGHUP)
    node.wait_log("the previous build of a plugin is still in use")
    assert b"build-1" in ask(node, "PLUGIN", "INFO", "eviction.life")
