"""This suite tests that the node and loomcache-check identify misbehaving plugins (tests/abi/fixtures/wrong.c)."""
import contextlib
import re
import signal
import subprocess

import pytest

from kit import where
from kit.plugins import INTERNAL_PLUGINS, fill, fixture
from kit.until import until
from kit.wire import Closed, command


def wrong_node(scene, how, **options):
    return scene.node(plugins__load=f"{fixture('wrong')}, {fixture('dawdling')}", eviction__policy="wrong",
                      eviction_DOT_wrong__how=how, storage__max_items=10, storage__partitions=1, **options)


def check(*words):
    done = subprocess.run([where.build() / "loomcache-check", *words], capture_output=True, text=True, timeout=600,
                          check=False)
    return done.returncode, done.stdout


def without_sanitizer():
    if where.sanitized():
        pytest.skip("a sanitizer takes the signals for itself")


def test_a_crash_names_plugin_and_function(scene):
    without_sanitizer()
    for how, number in (("crash", signal.SIGSEGV), ("abort", signal.SIGABRT)):
        node = wrong_node(scene, how, prefix=("prlimit", "--core=0"))
        with node.wire() as wire, contextlib.suppress(Closed, OSError):
            fill(wire, 11)
        assert node.ended() == -number
        said = f"killed by {number.name}; on the stack: evict() of eviction policy wrong (wrong.so+0x"
        assert said in node.log(), node.log()


@pytest.mark.slow
def test_an_endless_loop_fails_the_probes_and_ends_the_node(scene):
    without_sanitizer()
    node = wrong_node(scene, "loop", plugins__watchdog="2500ms")
    with node.wire() as wire:
        wire.send(b"".join(command("SET", i, "v") for i in range(11)))
        until(lambda: node.http("/livez")[0] == 503, "/livez to fail", limit_s=60)
        status, body = node.http("/readyz")
        assert status == 503 and "evict() of eviction policy wrong" in body, body
        assert node.ended(120) == 4 and "plugin call exceeded plugins.watchdog" in node.log()


def test_slow_calls_are_counted_and_named(scene):
    without_sanitizer()
    node = wrong_node(scene, "slow", plugins__commands="slow")

    def n_slow(kind, name):
        return node.metrics().get(f'loomcache_plugin_slow_total{{kind="{kind}",plugin="{name}"}}')

    with node.wire() as wire:
        wire.send(command("WRONG.BRISK", "k") * 500)  # This is one long event-loop iteration of short calls.
        assert {wire.reply() for _ in range(500)} == {"OK"}
        n_stolen = n_slow("command", "slow")  # A virtual machine counts steal time as CPU time.
        assert n_stolen <= 2
        assert all(wire.ask("WRONG.SLOW", "k") == "OK" for _ in range(3)) and n_slow("command", "slow") == n_stolen + 3
        assert set(fill(wire, 14)) == {"OK"}
        n_evictions = n_slow("eviction", "wrong")
        # Four are expected, but timers can be late and time can be stolen on a busy machine.
        assert 3 <= n_evictions <= 5, n_evictions
        assert wire.ask("CONFIG", "SET", "exporter.plugins", "prometheus, slow") == "OK"
        node.wait_log("a callback of exporter slow (dawdling.so+0x")
        assert n_slow("exporter", "slow") == 1
        about = wire.ask("PLUGIN", "INFO", "eviction.wrong")
        assert about[about.index(b"slow-calls") + 1] == n_evictions and n_slow("command", "rude") == 0
    log = node.log()
    assert "evict() of eviction policy wrong (wrong.so+0x" in log and "CPU time limit plugins.slow" in log, log
    assert n_stolen or "wrong.slow() of command plugin slow (wrong.so+0x" in log, log
    if where.has_wal():
        node = scene.node(plugins__load=fixture("wrong"), **scene.lone_member())
        with node.wire() as wire:
            assert wire.ask("PLUGIN", "SWAP", "discovery", "slow") == "OK"
        node.wait_log("init() of discovery plugin slow (wrong.so+0x")
        assert n_slow("discovery", "slow") == 1
    assert log.count("of command plugin slow") == 1, "once a minute"


def test_nonsense_and_nothing_do_not_stop_the_node(scene):
    for how in ("nonsense", "nothing"):
        node = wrong_node(scene, how)
        with node.wire() as wire:
            assert set(fill(wire, 300)) == {"OK"} and wire.ask("DBSIZE") == 10
            faults = node.metrics()['loomcache_plugin_faults_total{kind="eviction",plugin="wrong"}']
            assert faults == (100 if how == "nonsense" else 0)
            assert ("eviction policy disabled" in node.log()) == (how == "nonsense")
            assert wire.ask("PLUGIN", "SWAP", "eviction", "lru") == "OK" and set(fill(wire, 30)) == {"OK"}


def test_a_leak_is_named(scene):
    if where.sanitized():
        pytest.skip("a sanitizer ends the node for it")
    node = wrong_node(scene, "leak")
    with node.wire() as wire:
        assert wire.ask("PLUGIN", "SWAP", "eviction", "lru") == "OK"
        until(lambda: re.search(r"eviction.wrong failed to free \d+ bytes", node.log()), "the leak to be named")
    node = scene.node(plugins__load=fixture("stack_leaky"), plugins__commands="stack")
    with node.wire() as wire:
        assert wire.ask("STACK.PUSH", "s", 7) == 7 and wire.ask("DEL", "s") == 1
        node.wait_log("a value of type stack failed to free")


def test_a_refused_newcomer_serves_its_transaction(scene):
    with wrong_node(scene, "refuse").wire() as wire:
        assert set(fill(wire, 50)) == {"OK"} and wire.ask("EXISTS", *range(10)) == wire.ask("DBSIZE") == 10
        assert wire.ask("INCR", "new") == 1 and wire.ask("GET", "new") is None
        assert wire.ask("CONFIG", "SET", "eviction.wrong.how", "nothing") == "OK"  # This option can change at run time.
        assert wire.ask("INCR", "new") == 1 and wire.ask("GET", "new") == b"1"


@pytest.mark.slow
def test_a_swap_to_what_fails_its_trial_leaves_the_old_one(scene):
    without_sanitizer()
    node = scene.node(plugins__load=fixture("wrong"), storage__max_items=100)
    with node.wire(limit_s=120) as wire:  # The limit for a looping plugin is in CPU time, not wall-clock time.
        fill(wire, 100)
        for how, why in (("crash", "SIGSEGV; stack: evict()"), ("loop", "timed out"),
                         ("nonsense", "the policy does not hold"),
                         ("leak", "still allocated after fini()")):
            assert why in (said := wire.ask("PLUGIN", "SWAP", "eviction", "wrong", "how", how)), said
        assert "missing required setting [eviction.wrong] how" in wire.ask("CONFIG", "SET", "eviction.policy", "wrong")
        assert wire.ask("CONFIG", "GET", "eviction.policy")[1] == b"wtinylfu" and set(fill(wire, 200)) == {"OK"}
        assert "SIGSEGV; stack: init() of exporter" in wire.ask("PLUGIN", "SWAP", "exporter", "dying")
        assert "it does not like it here" in wire.ask("PLUGIN", "SWAP", "exporter", "wrong")  # Only its init() fails.
        assert wire.ask("CONFIG", "GET", "exporter.plugins")[1] == b"prometheus" and node.metrics()


def test_check_config_names_file_line_and_option_but_no_secret(scene):
    start = f"[plugins]\nload = {fixture('wrong')}\n"
    for text, why in (("[eviction]\npolicy = wrong\n[eviction.wrong]\nhow = nothing\nsecret = !hush\n",
                       "node.ini:7: [eviction.wrong] secret = ***: it must not begin"),
                      ("[eviction.wrong]\nhow = well\n",
                       "node.ini:4: [eviction.wrong] how = well: expected crash, abort"),
                      ("commands = taken\n", "invalid command 'get': another command with this name already exists"),
                      ("[discovery.static]\nnodes = a=b=c\n", "node.ini:4: [discovery.static] nodes = a=b=c: ")):
        node = scene.bare("--check-config", scene.file("node.ini", start + text))
        assert node.ended() == 2 and why in node.log() and "hush" not in node.log(), node.log()
    with wrong_node(scene, "nothing", eviction_DOT_wrong__secret="hush").wire() as wire:
        assert "hush" not in str([wire.ask("PLUGIN", "INFO", "eviction.wrong"), wire.ask("CONFIG", "GET", "*")])


def test_commands_that_break_the_rules_get_one_error(scene):
    with scene.node(plugins__load=fixture("wrong"), plugins__commands="rude").wire() as wire:
        assert wire.ask("SET", "k", "v") == "OK"
        for name, why in (("twice", "more than one reply"), ("short", "did not complete its reply"),
                          ("sneak", "declares as read"), ("beyond", "does not declare"), ("after", "ERR first"),
                          ("edit", "without LOOM_CMD_STRINGS"), ("stray", "out of range"),
                          ("meddle", "inside the fill() callback")):
            assert why in wire.ask(f"WRONG.{name}", "k") and wire.ask("GET", "k") == b"v", name


@pytest.mark.slow
def test_the_checker_finds_what_is_wrong_with_a_backend():
    for how, why in (("fine", "us per get"), ("short", "differs from the one given to put()"),
                     ("zero", "the invalid location 0"),
                     ("twice", "which is already in use"), ("tight", "must include the backend's overhead"),
                     ("early", "awaiting remove()"), ("relabel", "metadata or a length that differs"), ("forget",
                                                                                                   "only 10 of the 12"),
                     ("ghost", "which is not in use"), ("stale", "after a cold start"),
                     ("deaf", "did not stop"), ("leak", "still allocated after fini()"), ("misname",
                                                                                          "allocation 1 failed")):
        code, said = check("--steps", "20000", fixture("wrong_storage"), f"how={how}")
        assert code == (how != "fine") and why in said, said


@pytest.mark.slow
def test_the_checker_finds_what_is_wrong_and_passes_what_ships():
    for only, why in (("command.rude", "violated the plugin API"),
                      ("exporter.wrong", "options that validate_options() accepted")):
        code, said = check("--steps", "2000", "--only", only, fixture("wrong"))
        assert code == 1 and why in said, said
    for path in (*map(fixture, ("stack_2", "text", "note")), *(where.build() / "plugins").glob("*.so")):
        code, said = check("--steps", "20000", path)
        if path.stem in INTERNAL_PLUGINS:
            assert code == 1 and "is an internal plugin" in said, said
        else:
            assert code == 0 and "not ok" not in said, said


def test_the_checker_does_not_demand_determinism():
    code, said = check("--steps", "2000", "--only", "command.differ", fixture("wrong"))
    assert code == 0 and "not ok" not in said, said
    code, said = check("--steps", "2000", fixture("stack_counter"))
    assert code == 0 and "not ok" not in said, said


def test_the_checker_tests_edits_and_their_inverses():
    for name, why in (("stack_no_undo", "a rollback did not restore"), ("stack_no_redo", "hold different values")):
        code, said = check("--steps", "2000", fixture(name))
        assert code == 1 and why in said, said
    code, said = check("--steps", "2000", fixture("stack_patch"))
    assert code == 0 and "not ok" not in said, said


def test_the_checker_tests_compaction_and_expiring_elements():
    for name, why in (("stack_compact", "two replicas hold different values"),
                      ("stack_expiry", "removed the wrong number of elements")):
        code, said = check("--quick", fixture(name))
        assert code == 1 and why in said, said
    for name in "v1.0_alarms", "v1.0_scales", "v1.0_random":
        code, said = check("--quick", fixture(name))
        assert code == 0 and "not ok" not in said, said
