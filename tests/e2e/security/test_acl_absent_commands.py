"""This suite tests ACL rules that name commands and categories which the node lacks."""
import pytest

from kit import valkey
from kit.cluster import three
from kit.login import login
from kit.plugins import OPTIONAL, WITHOUT_MONITORING
from kit.until import until
from kit.wire import Wire

RULES = ("+ping +psync +replconf +failover -module|load +sentinel +sentinel|monitor +cluster|meet +sync|x +json.get "
         "+ft.search -ft.config|set +ts.add +cf.add +vadd +arset +@json -@search +@timeseries +@array +post -host:")
TYPOS = ["+psynch", "+psyn", "-module|lod", "+module|lod", "+commandlog|x", "-psync|x", "+json.gett", "+json.", "+@jsn",
         "+@psync", "+json", "+", "+|", "+module|", "+commandlog|get|x"]


def rules_of(wire, name):
    return next((line.decode() for line in wire.ask("ACL", "LIST") if line.split()[1] == name.encode()), "")


def refused_names(wire, source):
    """Returns the commands and categories of the server `source` that `wire` does not accept in a rule."""
    names = source.ask("COMMAND", "LIST") + [b"@" + name for name in source.ask("ACL", "CAT")]
    assert b"get" in names
    return [name for name in names if wire.ask("ACL", "SETUSER", "u", "reset", b"-" + name, b"+" + name) != "OK"]


def test_rules_are_kept_and_typos_are_refused(scene):
    file = scene.file("users.acl", f"user filed on >x {RULES}\n")
    options = {"acl__file": file, "users__local": f"on >x {RULES}"}
    node = scene.node(**options)
    wire = node.wire()
    assert wire.ask("ACL", "SETUSER", "set", "on", ">x", *RULES.split(), "(+PSYNC -@JSON)") == "OK"
    for typo in TYPOS:
        assert wire.ask("ACL", "SETUSER", "set", typo).startswith("ERR Error in ACL SETUSER modifier"), typo
    assert wire.ask("ACL", "SAVE") == "OK"
    node.stop()
    node = scene.node(**options)
    for name in "filed", "local", "set":
        assert RULES in rules_of(node.wire(), name)
        user = login(node, name)
        assert user.ask("PING") == "PONG" and user.ask("PSYNC", "?", -1).startswith("ERR unknown command")
        assert user.ask("GET", "k").startswith("NOPERM") and user.ask("MODULE", "LIST").startswith("NOPERM")


@pytest.mark.needs_wal
def test_a_denial_covers_the_command_that_does_the_same_here(scene):
    wire = scene.node().wire()

    def allowed(rules, command):
        assert wire.ask("ACL", "SETUSER", "u", "reset", *rules.split()) == "OK"
        return wire.ask("ACL", "DRYRUN", "u", *command.split()) == "OK"

    for name, command in [("sync", "LOOM.BACKUP BEGIN"), ("PSYNC", "LOOM.BACKUP READ a 0 1"),
                          ("module", "PLUGIN LOAD x"), ("module|load", "PLUGIN LOAD x"),
                          ("module|loadex", "PLUGIN LOAD x"), ("failover", "LOOM.CLUSTER TRANSFER 0 x")]:
        assert not allowed(f"+@all -{name}", command) and not allowed(f"+{name}", command), name
        assert allowed(f"+@all -{name} +{name}", command) and allowed(f"+@all -{name}", "PLUGIN SWAP a b"), name
        assert allowed(f"+@all -{name} +{command.split()[0]}", command), name


@pytest.mark.needs_wal
def test_commands_of_disabled_plugins(scene):
    bare = scene.node(plugins__disable=",".join(OPTIONAL), **WITHOUT_MONITORING)
    assert refused_names(bare.wire(), scene.node().wire()) == [], (
        "run scripts/generate and build again, or add the category to plugins/internal/acl/known_names.c")


@pytest.mark.slow
def test_rules_are_replicated(scene):
    cluster, wires = three(scene)
    assert wires[1].ask("ACL", "SETUSER", "replica", "on", ">x", *RULES.split()) == "OK"
    cluster.kill(0)
    cluster.start(0)
    for node in cluster.ready().nodes:
        until(lambda: RULES in rules_of(node.wire(), "replica"), "the rules")


@pytest.mark.long
@pytest.mark.parametrize("name", ["redis", "valkey"])
def test_commands_of_real_servers(scene, name):
    assert refused_names(scene.node().wire(), Wire(valkey.start(scene, program=valkey.recent(name)))) == []
