"""This suite tests that an ACL change is active on every serving node of a cluster by the time it is acknowledged."""
import contextlib
import re

import pytest

from kit.cluster import Cluster, status
from kit.durable import Durable
from kit.login import NO_KEY, WRONG, login
from kit.loomctl import run, tool
from kit.network import Network
from kit.pki import Authority
from kit.until import until
from kit.wire import Closed, command

pytestmark = pytest.mark.elections

ROOT = {"users__root": "on >x ~* &* +@all"}
NOT_NOW = ("TRYAGAIN", "CLUSTERDOWN", "UNCERTAIN", "LOADING")
UNSURE = "CLUSTERDOWN cannot confirm the ACL users"


def answered(wire, *words):
    """Sends a command, retries while an election is in progress, and returns the reply."""
    return until(lambda: not str(said := wire.ask(*words)).startswith(NOT_NOW) and [said], f"{words} to work")[0]


def setuser(wire, name, rules):
    assert (said := answered(wire, "ACL", "SETUSER", name, *rules.split())) == "OK", said


def enter(node, name):
    wire = node.wire()
    assert (said := answered(wire, "AUTH", name, "x")) == "OK", said
    return wire


@pytest.mark.slow
@pytest.mark.defaults("cluster.wait")
@pytest.mark.timeout(120)
def test_in_force_everywhere_and_kept(scene):
    """With four nodes and three replicas, one node has no replica of the first group, which stores the users."""
    cluster = Cluster(scene, 4, cluster__groups=2, **ROOT)
    for i in range(3):
        cluster.start(i)
    roots = [login(node, "root") for node in cluster.ready().nodes[:3]]
    setuser(roots[0], "app", "on >x ~* &* +@all")
    apps = [enter(node, "app") for node in cluster.nodes[:3]]
    for i in range(6):
        setuser(roots[i % 3], "app", f"resetkeys ~k{i}")
        for app in apps:
            assert answered(app, "GET", f"k{i - 1}") == NO_KEY and answered(app, "GET", f"k{i}") is None
    for i, root in enumerate(roots):  # None of these concurrent changes may be lost.
        root.send(command("ACL", "SETUSER", "app", f"~of{i}"))
    said = [root.reply() for root in roots]
    for i, app in enumerate(apps):
        assert said[i] != "OK" or answered(app, "GET", f"of{i}") is None
        script = "return redis.call('set', KEYS[1], type(redis.pcall('get', '{k5}other')))"
        assert answered(app, "EVAL", script, 1, "k5") == "OK" and answered(app, "GET", "k5") == b"table"
    assert apps[1].ask("SUBSCRIBE", "c")[2] == 1
    setuser(roots[2], "app", "resetchannels")
    assert b"user=app" not in roots[1].ask("CLIENT", "LIST", "LOCAL", "TYPE", "pubsub") and apps[1].is_closed()
    setuser(roots[0], "default", "off")
    for root in roots:
        assert root.ask("SAVE") == "OK"
    setuser(roots[1], "late", "on >x +ping")
    users = answered(roots[0], "ACL", "LIST")

    cluster.start(3)  # A new member must never serve with an unrestricted default user.
    until(cluster.nodes[3].listens, "the port to open")
    early = cluster.nodes[3].wire()
    assert answered(early, "GET", "k5").startswith("NOAUTH")
    assert answered(enter(cluster.nodes[3], "app"), "GET", "k5") == b"table"
    for i in range(4):
        cluster.kill(i)
    alone = cluster.start(1).wait_ready().wire()  # Without a majority, it must not fall back to the users in its files.
    assert alone.ask("CONFIG", "GET", "port").startswith(("NOAUTH", UNSURE))
    for i in (0, 2, 3):
        cluster.start(i)
    for node in cluster.ready().nodes:
        assert answered(enter(node, "late"), "PING") == "PONG" and login(node, "root").ask("ACL", "LIST") == users
        assert "quarantine" not in node.log()


@pytest.mark.slow
@pytest.mark.timeout(120)
def test_a_node_that_is_cut_off_or_stands_still(scene):
    network = Network(scene, 3)
    cluster = Cluster(scene, network=network, cluster__wait="500ms", **ROOT).start_all()
    roots = [login(node, "root") for node in cluster.nodes]
    assert answered(roots[0], "SET", "k", 1) == "OK"
    network.cut(2)  # This node would never fetch the users, so the first change must wait for it.
    assert roots[0].ask("ACL", "SETUSER", "default", "off").startswith(("TRYAGAIN", "CLUSTERDOWN", "UNCERTAIN"))
    network.heal()
    for name in ("cut", "still"):
        setuser(roots[0], name, "on >x ~* &* +@all")
    cut, still = enter(cluster.nodes[2], "cut"), enter(cluster.nodes[1], "still")
    assert answered(cut, "READONLY") == "OK" and answered(still, "GET", "k") == b"1"
    until(lambda: answered(cut, "GET", "k") == b"1", "the node that was cut off to catch up")

    network.cut(2)
    setuser(roots[0], "cut", "resetpass -@all")
    assert cut.ask("GET", "k").startswith(UNSURE) and cut.ask("SLOWLOG", "GET").startswith(UNSURE)
    late = login(cluster.nodes[2], "cut")  # The last known users may log in, but only for diagnosis.
    assert late.ask("PING") == "PONG" and late.ask("READONLY").startswith(UNSURE)
    assert login(cluster.nodes[2], "root").info()["acl_users_confirmed"] == 0
    network.heal()
    assert answered(cut, "GET", "k").startswith("NOPERM") and late.ask("PING").startswith("NOAUTH")
    assert answered(cluster.nodes[2].wire(), "AUTH", "cut", "x") == WRONG

    assert answered(still, "PING") == "PONG"
    cluster.pause(1)  # By the time this node resumes, the name belongs to a different user.
    assert answered(roots[0], "ACL", "DELUSER", "still") in (0, 1)
    setuser(roots[0], "still", "on >other ~* &* +@all")
    still.send(command("GET", "k"))
    cluster.resume(1)
    with contextlib.suppress(Closed):
        assert still.reply().startswith((UNSURE, "NOAUTH"))
    assert still.is_closed()


@pytest.mark.slow
@pytest.mark.timeout(120)
def test_a_failover_is_waited_for_and_a_subscriber_is_not_left_behind(scene):
    network = Network(scene, 3)
    cluster = Cluster(scene, network=network, **ROOT).start_all()
    roots = [login(node, "root") for node in cluster.nodes]
    setuser(roots[0], "app", "on >x ~* &* +@all")
    old = int(until(lambda: cluster.status(0)["leaders"][0], "a leader")[-1]) - 1
    a, b = (i for i in range(3) if i != old)
    app, listener = enter(cluster.nodes[a], "app"), enter(cluster.nodes[a], "app")
    assert listener.ask("SUBSCRIBE", "c")[2] == 1
    cluster.pause(old)

    def has_failed_over():
        assert app.ask("PING") == "PONG"
        return cluster.status(a)["leaders"][0] not in ("", cluster.name(old))
    until(has_failed_over, "another leader")
    assert answered(app, "PUBLISH", "c", 1) == 1 and listener.reply()[2] == b"1"
    cluster.resume(old)

    # This node receives messages from b, but not from the leader, which is the only source of the users.
    with cluster.nodes[b].wire() as wire:
        until(lambda: wire.ask("LOOM.CLUSTER", "DRAIN", cluster.name(a), "ON") ==
              wire.ask("LOOM.CLUSTER", "DRAIN", cluster.name(b), "ON") == "OK", "the others to lead nothing")
    until(lambda: all(cluster.status(i)["leaders"] == [cluster.name(old)] for i in range(3)), "the old leader to lead")
    network.cut(a, [old])
    setuser(roots[b], "app", "resetchannels")
    assert listener.is_closed()


@pytest.mark.slow
@pytest.mark.timeout(120)
def test_through_a_backup_and_the_loss_of_a_majority(scene):
    single = Durable(scene, **ROOT).start()
    setuser(login(single, "root"), "app", "on >x +ping")
    setuser(login(single, "root"), "default", "off")
    tool("--user", "root", "-a", "x", "backup", scene.directory / "backup", port=single.port)
    cluster = Cluster(scene, **ROOT)
    tool("restore", scene.directory / "backup", cluster.directory_of(0))
    cluster.start(0, cluster__expect=1)
    cluster.ready()
    for i in (1, 2):
        cluster.start(i)
    for node in cluster.ready().nodes:
        assert answered(enter(node, "app"), "PING") == "PONG" and answered(node.wire(), "GET", "k").startswith("NOAUTH")
    last = cluster.nodes[0]
    root = login(last, "root")
    until(lambda: not (said := status(root))["progress"] and len(said["groups"][0]["voters"]) == 3, "three voters", 60)
    cluster.kill(1)
    cluster.kill(2)
    recover = "--user", "root", "-a", "x", "cluster", "recover", "--unsafe", "--yes"
    until(lambda: run(*recover, port=last.port).returncode == 0, "the survivor to go on alone")
    last.ended()
    cluster.start(0)
    assert answered(enter(cluster.ready().nodes[0], "app"), "PING") == "PONG"
    setuser(login(cluster.nodes[0], "root"), "app", "off")


@pytest.mark.slow
@pytest.mark.timeout(120)
def test_a_certificate_logs_in_once_a_new_member_knows_its_user(scene):
    ca = Authority(scene)
    cluster = Cluster(scene, 4, server__requirepass="x", **ROOT)
    for i in range(3):
        cluster.start(i)
    setuser(login(cluster.ready().nodes[0], "root"), "app", "on +acl|whoami")
    for i in range(3):
        cluster.stop(i)
    late = cluster.start(3, **ca.issue().options(), tls__clients="optional", tls__auth_clients_user="CN").wait_ready()
    with late.wire(tls=ca.client(ca.issue("app"))) as wire:
        assert wire.ask("ACL", "WHOAMI").startswith("NOAUTH")
        for i in range(3):
            cluster.start(i)
        until(lambda: wire.ask("ACL", "WHOAMI") == b"app", "the certificate to count", 25)


def test_a_member_is_not_ready_before_it_has_confirmed_its_users(scene):
    """The member reaches the leaders of other groups, but would refuse every command for them."""
    cluster = Cluster(scene, cluster__groups=16, cluster__replicas=2)
    first, second = (int(name[-1]) - 1 for name in cluster.start_all().calm(60).status(0)["voters"][0])
    cluster.kill(first)
    cluster.pause(second)
    (cluster.directory_of(first) / "users-asked").unlink(missing_ok=True)
    cluster.start(first)

    def reaches_a_leader():
        with contextlib.suppress(OSError):
            code, body = cluster.nodes[first].http("/readyz")
            leaderless = re.search(r"(\d+) of 17 Raft groups have no reachable leader", body)
            return leaderless and int(leaderless[1]) < 16 and (code, body)
    code, body = until(reaches_a_leader, "a leader of some data group", 60)
    assert code == 503 and "the ACL users are not confirmed yet" in body, body
    cluster.resume(second)
    cluster.ready()
