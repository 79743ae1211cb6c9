"""This suite tests the mode and the role that INFO and HELLO report, and the Sentinel port."""
import contextlib
import itertools
import select
import subprocess

import pytest
from redis.sentinel import MasterNotFoundError, Sentinel

from kit import programs, where
from kit.cache_cluster import cache_cluster
from kit.cluster import Cluster, as_map, lead
from kit.loomctl import tool
from kit.pki import Authority
from kit.placement import READER
from kit.refusal import EXIT_CONFIG, assert_message
from kit.scene import free_port
from kit.until import until
from kit.wire import Closed, Refused, Wire

pytestmark = pytest.mark.needs_wal

# StackExchange.Redis sends these commands before it asks for the slot map, whatever the kind of server is.
PROBE = ("SENTINEL", "MASTERS")
LIBRARY = ("CLIENT", "SETINFO", "LIB-NAME", "SE.Redis-aspnet")


def view(node, *earlier_commands):
    """Returns the mode and the role that a new connection sees after the commands. INFO and HELLO must agree."""
    with node.wire() as wire:
        for words in earlier_commands:
            assert not isinstance(wire.ask(*words), Refused), words
        fields, hello = wire.info(), as_map(wire.ask("HELLO"))
    assert (hello["mode"], hello["role"]) == (fields["redis_mode"], fields["role"].replace("slave", "replica"))
    assert ("master_host" in fields) == (fields["role"] == "slave")
    assert fields["cluster_enabled"] == 1 and "sentinel_masters" not in fields
    return f"{hello['mode']} {hello['role']}"


def set_view(node, value):
    with node.wire() as wire:
        assert wire.ask("CONFIG", "SET", "cluster.client_view", value) == "OK"


def leader_and_followers(cluster):
    """Returns the numbers of the running nodes, the leader's first."""
    running = [i for i, node in enumerate(cluster.nodes) if node is not None]
    leader = cluster.status(running[0])["leaders"][0]
    return sorted(running, key=lambda i: cluster.name(i) != leader)


def check_one_group(leader, follower):
    assert view(leader) == view(follower) == "standalone master"
    assert [node.wire().ask("ROLE")[0] for node in (leader, follower)] == [b"master", b"slave"]
    assert b"role:master" in follower.wire().ask("EVAL", "return redis.call('INFO', 'replication')", 0)

    # A connection that can get MOVED sees the Raft role.
    assert [view(node, ("CLUSTER", "SLOTS")) for node in (leader, follower)] == ["cluster master", "cluster replica"]
    assert view(follower, ("READONLY",)) == "standalone replica"
    assert view(follower, ("CLUSTER", "SLOTS"), ("RESET",)) == "standalone master"

    for setting, expected in ("raft", "standalone replica"), ("auto", "standalone master"):
        set_view(follower, setting)
        for words in PROBE, LIBRARY:
            assert view(follower, words) == expected
            with follower.wire() as wire:
                wire.ask(*words)
                for subcommand in "NODES", "SLOTS", "SHARDS":
                    assert wire.ask("CLUSTER", subcommand).startswith("ERR This instance has cluster support disabled")
                assert [wire.ask("SELECT", 1), wire.ask("MSET", "a", 1, "b", 2)] == ["OK", "OK"]
                assert wire.ask("MGET", "a", "b") == [b"1", b"2"]


def check_split_needs_confirmation(cluster):
    """The clients of check_one_group(), at nodes 1 and 3, would become cluster clients."""
    assert "cluster.client_view = standalone" in tool("cluster", "groups", 2, port=cluster.ports[0], code=1)
    for node in cluster.nodes[1::2]:
        set_view(node, "standalone")
    assert "no application has sent" in tool("cluster", "groups", 2, "--dry-run", port=cluster.ports[0])
    for node in cluster.nodes[1::2]:
        set_view(node, "auto")


def check_several_groups(reader):
    for setting, plain, probing in (("raft", "cluster replica", "cluster replica"),
                                    ("standalone", "standalone master", "standalone master"),
                                    ("auto", "cluster master", "cluster replica")):
        set_view(reader, setting)
        assert [view(reader), view(reader, PROBE), view(reader, LIBRARY)] == [plain, probing, probing], setting
    assert view(reader, PROBE, ("CLUSTER", "NODES")) == "cluster replica"


def check_leader_change(cluster):
    """Only the clients that would keep the old roles are disconnected, at the new leader and at a replica."""
    nodes = cluster.nodes[1::2]
    sees_master, sees_replica, plain = ([node.wire() for node in nodes] for _ in range(3))
    assert all(wire.ask(*PROBE) and wire.info()["role"] == "master" for wire in sees_master)
    for node in nodes:
        set_view(node, "raft")
    assert all(wire.ask(*PROBE) for wire in sees_replica)
    assert all(wire.info()["role"] == "slave" for wire in sees_replica + plain)
    lead(cluster, 1)
    assert all(wire.is_closed() for wire in sees_replica)
    assert all(wire.ask("PING") == "PONG" for wire in sees_master + plain)
    assert [view(node, PROBE) for node in nodes] == ["standalone master", "standalone replica"]


@pytest.mark.slow
def test_mode_and_role(scene):
    cluster = Cluster(scene, 4, server__threads=1)
    for i, options in enumerate(({}, {}, {"cluster__routing": "redirect"}, READER)):
        cluster.start(i, **options)
    lead(cluster.ready().calm(), 0)
    leader, follower, redirecting, reader = cluster.nodes
    until(lambda: all(node.wire().ask("ROLE")[0] == b"slave" for node in cluster.nodes[1:]), "three replicas")
    check_one_group(leader, follower)
    check_one_group(leader, reader)
    assert view(redirecting) == view(redirecting, PROBE, ("CLUSTER", "NODES")) == "cluster replica"
    check_leader_change(cluster)
    check_split_needs_confirmation(cluster)

    with reader.wire() as earlier, reader.wire() as sees_replica:
        assert earlier.ask(*PROBE) and isinstance(earlier.ask("CLUSTER", "NODES"), Refused)
        assert sees_replica.ask(*PROBE) and sees_replica.ask("READONLY") and sees_replica.info()["role"] == "slave"
        tool("cluster", "groups", 2, "--yes", port=leader.port)
        until(lambda: len(cluster.status(3)["leaders"]) == 2, "the split")
        assert sees_replica.is_closed()  # Until now, the node would also disconnect a new client that sees a replica.
        assert (earlier.info()["redis_mode"], earlier.info()["role"]) == ("standalone", "master")
    cluster.ready()
    check_several_groups(reader)


def test_cache_mode(scene):
    node = cache_cluster(scene, 1, cluster__expect=1).start(0)
    node.wait_ready()
    assert view(node) == view(node, PROBE, ("CLUSTER", "NODES")) == "cluster master"
    set_view(node, "standalone")
    assert view(node) == "standalone master"


# ---- the Sentinel port ----

def check_is_sentinel(wire, master_port, n_replicas, n_sentinels):
    fields, hello = wire.info(), as_map(wire.ask("HELLO"))
    assert fields["redis_mode"] == hello["mode"] == "sentinel" and "role" not in fields | hello
    assert wire.ask("ROLE") == [b"sentinel", [b"mymaster"]]
    master = wire.info("sentinel")["master0"]
    assert master.startswith("name=mymaster,status=ok,")
    assert master.endswith(f":{master_port},slaves={n_replicas},sentinels={n_sentinels}")
    assert int(wire.ask("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster")[1]) == master_port
    assert isinstance(wire.ask("CLUSTER", "NODES"), Refused)


@pytest.mark.parametrize("tls", ["off", "clients", "port"])
def test_sentinel_port_is_protected_like_the_client_port(scene, tls):
    authority, port, client_port = Authority(scene), free_port(), free_port()
    options = {"off": {"server__port": client_port},
               "clients": {"server__port": client_port, "tls__clients": "on", **authority.issue().options()},
               "port": {"server__port": 0, "tls__port": client_port, **authority.issue().options()}}[tls]
    node = scene.node(cluster__sentinel_port=port, server__requirepass="secret", **options)
    with Wire(port, tls=authority.client() if tls != "off" else None) as wire:
        assert wire.ask(*PROBE).startswith("NOAUTH") and wire.ask("AUTH", "secret") == "OK"
        check_is_sentinel(wire, client_port, 0, 1)
        assert wire.ask("RESET") == "RESET" and wire.ask("AUTH", "secret") == "OK"
        assert wire.ask("ROLE")[0] == b"sentinel"
    if tls == "off":
        with node.wire() as wire:
            assert wire.ask("AUTH", "secret") == "OK" and wire.info()["redis_mode"] == "standalone"
    else:
        with Wire(port) as wire, contextlib.suppress(Closed, ConnectionError):
            assert wire.ask("AUTH", "secret") != "OK"


def test_invalid_sentinel_port(scene):
    port = free_port()
    for options, words in (({"server__port": port}, "cluster.sentinel_port and server.port"),
                           ({"health__port": port}, "cluster.sentinel_port and health.port"),
                           ({"server__port": 0}, "no client port to advertise")):
        assert_message(scene.node(wait=False, cluster__sentinel_port=port, **options), EXIT_CONFIG, [words])


def other_sentinels(wire):
    return {int(as_map(flat)["port"]) for flat in wire.ask("SENTINEL", "SENTINELS", "mymaster")}


def check_cut_off_sentinel(cluster, port):
    """A node without a majority must send clients to the next sentinel, instead of naming itself."""
    question = "SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster"
    with Wire(port) as wire:
        cluster.pause(1)
        until(lambda: wire.ask(*question) is None, "the node to name no master")
        with pytest.raises(MasterNotFoundError):
            Sentinel([("localhost", port)], socket_timeout=20).discover_master("mymaster")
        assert wire.ask("SENTINEL", "CKQUORUM", "mymaster").startswith("NOQUORUM")
        cluster.resume(1)
        until(lambda: wire.ask(*question) is not None, "the node to name a master again")


@pytest.mark.slow
@pytest.mark.elections("1s")
def test_sentinel_port_follows_the_leader(scene):
    cluster, ports = Cluster(scene, server__threads=1), [free_port(), free_port(), 0]
    for i, port in enumerate(ports):
        cluster.start(i, cluster__sentinel_port=port)
    cluster.ready().calm()
    with Wire(ports[0]) as wire, Wire(ports[1]) as listener:
        assert listener.ask("SUBSCRIBE", "+switch-master")  # This node has not answered SENTINEL yet.
        # A node looks for a new leader periodically, and does not announce the first that it finds.
        turns = itertools.cycle((0, 1))
        until(lambda: lead(cluster, next(turns)) or select.select([listener.socket], [], [], 0.2)[0], "a message")
        lead(cluster, 2)
        while int(listener.reply()[2].split()[4]) != cluster.ports[2]:
            pass  # The message reports an earlier transfer.
        check_is_sentinel(wire, cluster.ports[2], 2, 2)
        assert other_sentinels(wire) == {ports[1]}
        assert other_sentinels(cluster.nodes[0].wire()) == set(cluster.ports[1:])
        cluster.kill(2)
        words = listener.reply()[2].decode().split()
    assert words[0] == "mymaster" and int(words[2]) == cluster.ports[2] and int(words[4]) in cluster.ports[:2]
    sentinel = Sentinel([("localhost", port) for port in ports[:2]], min_other_sentinels=1, socket_timeout=20)
    until(lambda: sentinel.discover_master("mymaster")[1] != cluster.ports[2], "all to name another master")
    assert sentinel.master_for("mymaster").set("k", 1)
    check_cut_off_sentinel(cluster, ports[0])


# ---- Valkey GLIDE ----

@contextlib.contextmanager
def glide(mode, *ports):
    """Yields a function that makes the client read the last value that it wrote, and write another."""
    folder = where.E2E / "glide"
    words = [programs.node_with_packages(folder, "libraries"), folder / "failover.mjs", mode, *map(str, ports)]
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                          text=True) as process:
        def write(value):
            print(value, file=process.stdin, flush=True)
            line = process.stdout.readline()
            assert line == "done\n", f"{mode}: {line}{process.stdout.read()}"
        try:
            yield write
        finally:
            process.kill()


@pytest.mark.long
@pytest.mark.elections("1s")
@pytest.mark.timeout(400)
def test_glide_through_a_failover(scene):
    cluster = Cluster(scene, server__threads=1).start_all().calm()
    order = leader_and_followers(cluster)
    ports = [cluster.ports[i] for i in order]
    with glide("standalone", ports[1]) as at_follower, glide("service", *ports) as behind_service, \
            glide("cluster", *ports) as cluster_client:
        clients = at_follower, behind_service, cluster_client
        for write in clients:
            write("before")
        cluster.kill(order[0])
        for write in clients:
            write("after")
        # The Service now moves to a node that is certain to be a follower.
        cluster.start(order[0])
        lead(cluster.ready().calm(), order[2])
        cluster.kill(order[1])
        behind_service("moved")


@pytest.mark.long
@pytest.mark.elections("1s")
@pytest.mark.timeout(400)
def test_glide_with_every_address(scene):
    """GLIDE keeps the master that it found first, so its writes continue only while that node runs."""
    cluster = Cluster(scene, server__threads=1, cluster__client_view="raft").start_all().calm()
    follower = leader_and_followers(cluster)[1]
    with glide("replicas", *cluster.ports) as write:
        write("before")
        lead(cluster, follower)
        write("after a transfer")
        cluster.kill(follower)
        write("after a failover")
