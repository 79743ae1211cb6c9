"""This suite tests diagnosis, backup and recovery on a node that has ACL users and has lost its majority."""
import signal

import pytest

from kit.cache_cluster import cache_cluster
from kit.cluster import Cluster
from kit.console import Console
from kit.login import login
from kit.loomctl import run, tool
from kit.until import until
from kit.wire import Refused

pytestmark = [pytest.mark.elections, pytest.mark.timeout(120)]

UNSURE = "CLUSTERDOWN cannot confirm the ACL users"
REMEDY = "needs a credential from this node's own configuration"
APP = "--user", "app", "-a", "x"
BACKUP = "backup", "--partial"
RECOVER = "cluster", "recover", "--unsafe", "--yes"


def succeed(wire, *words):
    until(lambda: not isinstance(wire.ask(*words), Refused), f"{words} to succeed")


def add_users(wire):
    for words in (("ACL", "SETUSER", "gone", "on", ">x", "+@all"), ("ACL", "DELUSER", "gone"),
                  ("ACL", "SETUSER", "app", "on", ">x", "~*", "&*", "+@all"),
                  ("ACL", "SETUSER", "reader", "on", ">x", "~*", "+get"), ("SET", "private-key", "private-value")):
        succeed(wire, *words)


def isolate(cluster, survivor):
    """Kills the other nodes, and waits until the survivor has lost its lease."""
    for i, node in enumerate(cluster.nodes):
        if i != survivor and node is not None:
            cluster.kill(i)
    node = cluster.nodes[survivor]
    until(lambda: node.metrics()["loomcache_acl_users_confirmed"] == 0, "the lease to expire")
    return node


def restart(cluster, i, **options):
    cluster.kill(i)
    node = cluster.start(i, **options).wait_ready()
    until(lambda: not str(node.wire().ask("AUTH", "app", "x")).startswith("LOADING"), "the data to be loaded")
    return node


def check_diagnosis(node, is_replicated=True):
    wire = login(node, "app")
    assert wire.ask("PING") == "PONG" and wire.info()["acl_users_confirmed"] == 0
    assert not isinstance(node.wire().ask("HELLO", 2, "AUTH", "app", "x"), Refused)
    for words in (("status",), ("cluster", "status"), ("cluster", "members"), ("config", "get", "*"),
                  ("plugins",), *([("cluster", "check")] if is_replicated else [])):
        done = run(*APP, *words, port=node.port)
        assert done.stdout and "ACL users with" not in done.stdout + done.stderr, (words, done)
    until(lambda: run(*APP, "cluster", "doctor", port=node.port).stdout.count("node-") >= 2, "the lost nodes' names")
    assert "node-" in str(wire.ask("LOOM.DOCTOR"))
    console = Console(node).login("app", "x")
    for endpoint in ("overview", "doctor", "cluster", "advisor", "policies", "plugins", "settings"):
        assert "ACL users with" not in str(console.get(endpoint))
    for endpoint in ("keys", "top", "slowlog", "clients"):
        assert "error" in console.call_once("GET", endpoint)

    assert login(node, "reader").ask("INFO").startswith("NOPERM")
    for name, password in (("app", "wrong"), ("gone", "x")):
        assert "the last known users do not accept" in node.wire().ask("AUTH", name, password)
    for words in (("GET", "private-key"), ("READONLY",), ("SCAN", 0), ("SLOWLOG", "GET"), ("MONITOR",), ("LOOM.TOP",),
                  ("CLIENT", "LIST"), ("ACL", "LOG"), ("ACL", "LIST"), ("SUBSCRIBE", "c"), ("MULTI",), ("SHUTDOWN",),
                  ("CONFIG", "SET", "maxclients", 99), ("CLUSTER", "GETKEYSINSLOT", 1, 1), ("EVAL", "return 1", 0)):
        assert wire.ask(*words).startswith(UNSURE), words


@pytest.mark.slow
def test_with_a_password_in_the_file(scene):
    cluster = Cluster(scene, server__requirepass="own-password", cluster__wait="500ms").start_all()
    add_users(login(cluster.nodes[0], "default", "own-password"))
    node = isolate(cluster, 0)
    for attempt in range(2):
        check_diagnosis(node)
        assert b"own-password" not in login(node, "app").ask("CONFIG", "GET", "*")
        assert REMEDY in tool(*APP, *BACKUP, scene.directory / "refused", port=node.port, code=1)
        assert REMEDY in tool(*APP, *RECOVER, port=node.port, code=1)
        own = login(node, "default", "own-password")
        assert own.ask("CONFIG", "GET", "requirepass")[1] == b"own-password" and own.ask("SLOWLOG", "LEN") >= 0
        tool("-a", "own-password", *BACKUP, scene.directory / f"backup-{attempt}", port=node.port)
        node = restart(cluster, 0)
    until(lambda: run("-a", "own-password", *RECOVER, port=node.port).returncode == 0, "the recovery")
    node.ended()
    cluster.start(0)
    assert login(cluster.ready().nodes[0], "app").ask("GET", "private-key") == b"private-value"


@pytest.mark.slow
def test_no_command_of_a_last_known_user_shows_a_key(scene):
    """Every command that the node permits is tried, so a new entry in the table of unconfirmed.c is tested too."""
    cluster = Cluster(scene, cluster__wait="200ms", server__requirepass="private-password").start_all()
    own = login(cluster.nodes[0], "default", "private-password")
    add_users(own)
    succeed(own, "CONFIG", "SET", "slowlog-log-slower-than", 0)
    for _ in range(200):
        succeed(own, "GET", "private-key")
    names = [name.decode().split("|") for name in own.ask("COMMAND", "LIST")]
    node = isolate(cluster, 0)
    n_answered = 0
    for name in names:
        for arguments in ((), ("*",), ("everything",), (0,)):
            with login(node, "app") as wire:
                reply = wire.ask(*name, *arguments)
            n_answered += not isinstance(reply, Refused)
            assert "private-" not in str(reply), name
    assert n_answered > 30


@pytest.mark.slow
def test_an_open_configuration_needs_no_credential(scene):
    cluster = Cluster(scene, cluster__wait="60s").start_all()
    add_users(cluster.nodes[0].wire())
    node = isolate(cluster, 0)
    until(lambda: {"node-2", "node-3"} <= set(run("cluster", "doctor", port=node.port).stdout.split()), "the doctor")
    tool(*BACKUP, scene.directory / "backup", port=node.port)
    until(lambda: run(*RECOVER, port=node.port).returncode == 0, "the recovery")
    node.ended()
    cluster.start(0)
    assert login(cluster.ready().nodes[0], "app").ask("GET", "private-key") == b"private-value"


@pytest.mark.slow
def test_a_member_without_group_0_remembers_its_users(scene):
    """Only a command has closed the default user, so the node's open configuration must not admit anyone."""
    password = scene.file("password", "unused")
    cluster = Cluster(scene, 4, cluster__groups=2, cluster__expect=4, cluster__wait="500ms").start_all().calm(60)
    survivor = next(i for i in range(4) if cluster.name(i) not in cluster.status(0)["voters"][0])
    admin = cluster.nodes[survivor].wire()
    add_users(admin)
    succeed(admin, "ACL", "SETUSER", "default", ">by-command")
    isolate(cluster, survivor)
    node = restart(cluster, survivor)
    check_diagnosis(node)
    assert node.wire().ask("INFO").startswith("NOAUTH")
    backup = *BACKUP, scene.directory / "backup"
    for credential in (APP, ("-a", "by-command")):
        assert REMEDY in tool(*credential, *backup, port=node.port, code=1)

    marker = cluster.directory_of(survivor) / "users"
    marker.write_text(marker.read_text().replace("+get", "+set"))
    node = restart(cluster, survivor)
    assert f"corrupt state file {marker}" in node.log()
    assert node.wire().ask("INFO").startswith(UNSURE) and node.wire().ask("LOOM.BACKUP", "BEGIN").startswith(UNSURE)
    node = restart(cluster, survivor, server__requirepass_file=password)
    tool("-a", "unused", *backup, port=node.port)


def test_a_credential_that_a_reload_adds_is_not_given_to_earlier_clients(scene):
    ini, start = scene.file("node.ini", ""), scene.node
    scene.node = lambda **options: start(ini, **options)
    cluster = Cluster(scene, cluster__wait="200ms").start_all()
    succeed(cluster.nodes[0].wire(), "ACL", "SETUSER", "default", ">x")
    node = isolate(cluster, 0)
    earlier = login(node, "default")
    assert REMEDY in earlier.ask("LOOM.BACKUP", "BEGIN")
    ini.write_text("[server]\nrequirepass = own\n")
    node.process.send_signal(signal.SIGHUP)
    until(lambda: node.wire().ask("AUTH", "own") == "OK", "the new password")
    assert earlier.ask("LOOM.BACKUP", "BEGIN").startswith("NOAUTH")
    tool("-a", "own", *BACKUP, scene.directory / "backup", port=node.port)


@pytest.mark.slow
def test_in_cache_mode(scene):
    cluster = cache_cluster(scene, server__requirepass="own", cluster__wait="500ms").start_all()
    add_users(login(cluster.nodes[0], "default", "own"))
    node = isolate(cluster, 0)
    check_diagnosis(node, is_replicated=False)
    assert REMEDY in tool(*APP, *RECOVER, port=node.port, code=1)
    until(lambda: run("-a", "own", *RECOVER, port=node.port).returncode == 0, "the recovery")
    succeed(login(node, "default", "own"), "SET", "k", 1)
