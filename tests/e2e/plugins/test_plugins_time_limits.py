"""This suite tests that server.command_timeout ends a third party's command wherever it calls the API."""
import pytest

from kit.cluster import Cluster, lead
from kit.modes import in_every_mode
from kit.plugins import answer, fixture
from kit.until import until
from kit.wire import command

TIRELESS = {"plugins__load": fixture("tireless"), "plugins__commands": "tireless"}
TIMED_OUT = "ERR command timed out and had no effect"
READS, WRITES = ["get", "stat", "reply", "alloc", "parse", "random"], ["set", "build"]


@in_every_mode(server__command_timeout="20ms", **TIRELESS)
def test_a_command_that_never_polls_is_rolled_back(start_all):
    nodes = start_all()
    wire = nodes[0].wire()
    assert wire.ask("SET", "k", "kept") == "OK"
    until(lambda: wire.ask("TIRELESS.READ", "k", "get").startswith(TIMED_OUT), "all nodes to have the command")
    for name, how in [("READ", how) for how in READS] + [("ATTENTIVE", how) for how in READS + WRITES]:
        assert wire.ask(f"TIRELESS.{name}", "k", how).startswith(TIMED_OUT), how
    assert wire.ask("EVAL", "redis.pcall('tireless.attentive', KEYS[1], 'set')", 1, "k").startswith(TIMED_OUT)
    assert wire.ask("GET", "k") == b"kept" and not any("longjmp" in node.log() for node in nodes)


@in_every_mode(server__command_timeout="20ms", **TIRELESS)
def test_a_command_that_ignores_errors_is_left(start_all):
    nodes = start_all()
    wire = nodes[0].wire()
    assert wire.ask("SET", "k", "kept") == "OK"
    until(lambda: wire.ask("TIRELESS.READ", "k", "get").startswith(TIMED_OUT), "all nodes to have the command")
    for how in "get", "reply", "set", "build":
        assert wire.ask("TIRELESS.DEAF", "k", how).startswith(TIMED_OUT), how
    assert wire.ask("GET", "k") == b"kept"
    until(lambda: any("tireless.deaf ignored its interruption" in node.log() for node in nodes), "the log")


def start_cluster(scene, **options):
    cluster = Cluster(scene, server__threads=2, **TIRELESS, **options).start_all().calm()
    lead(cluster, 0)
    assert answer(cluster.nodes[1], "SET", "k", "kept") == "OK"
    return cluster, cluster.nodes[0]


@pytest.mark.slow
@pytest.mark.elections("2s")
def test_a_stuck_command_is_not_repeated_and_its_node_exits(scene):
    cluster, leader = start_cluster(scene, server__command_timeout="500ms")
    runner, other = (node.wire(limit_s=60) for node in cluster.nodes[1:])
    until(lambda: runner.ask("TIRELESS.READ", "k", "get").startswith(TIMED_OUT), "all nodes to have the command")
    assert runner.ask("TIRELESS.STUCK", "k").startswith("TRYAGAIN the command had no effect")
    assert other.ask("GET", "k") == b"kept"
    leader.wait_log("Handing over group 0")
    until(lambda: leader.process.poll() is not None, "the old leader to exit")
    assert "twice server.command_timeout" in leader.log() and leader.process.returncode == 4
    leader.kill()


@pytest.mark.slow
@pytest.mark.pause_points
@pytest.mark.elections("2s")
def test_a_node_that_is_stuck_in_bundled_code_neither_exits_nor_leads_again(scene, pauses):
    """The plugin is loaded, but does not run. The stuck node is the preferred leader."""
    cluster = Cluster(scene, server__threads=2, server__command_timeout="100ms", env=pauses.env, **TIRELESS)
    i = [cluster.name(k) for k in range(3)].index(cluster.start_all().calm().status(0)["leaders"][0])
    leader, origin, third = (cluster.nodes[(i + k) % 3] for k in range(3))
    runner, other = origin.wire(), third.wire()
    with pauses.at("pause-script-after-log"):
        runner.send(command("EVAL", "redis.call('set', 'k', 1) redis.log(redis.LOG_DEBUG, '') while true do end", 0))
        leader.wait_log("The node waits for it")
        assert answer(third, "SET", "other", 1) == "OK"
        assert "does not return" in other.ask("LOOM.CLUSTER", "TRANSFER", 0, cluster.name(i))
        until(lambda: "waits until the preferred leader" in str(other.ask("LOOM.CLUSTER", "STATUS")), "the plan")
        assert "elected leader of group 0" not in leader.log().partition("Handing over")[2]
    assert runner.reply().startswith("TRYAGAIN")
    until(lambda: leader.wire().ask("EXISTS", "k") == 0, "the former leader to serve")
    cluster.stop_all()
