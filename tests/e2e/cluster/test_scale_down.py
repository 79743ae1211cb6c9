"""This suite tests that a cluster follows the scale that discovery reports, without any operator command.

The plugin tests/abi/fixtures/scaled.c takes the place of the orchestrator.
"""
import contextlib
import os
import shutil
import signal
import subprocess

import pytest

from kit import where
from kit.cache_cluster import CACHE_MODE
from kit.cluster import Clients, Cluster, status
from kit.loomctl import tool
from kit.durable import save
from kit.until import until
from kit.wire import Closed, command

CACHE = {**CACHE_MODE, "cluster__auto_rejoin": None}
KEYS = [f"kept:{i}" for i in range(200)]


class Filled(Cluster):
    """A Filled cluster can write and check a fixed set of keys."""

    def pipeline(self, commands, i=0):
        with self.nodes[i].wire(limit_s=60) as wire:
            wire.send(b"".join(command(*words) for words in commands))
            return [wire.reply() for _ in commands]

    def fill(self):
        until(lambda: set(self.pipeline([("SET", key, key) for key in KEYS])) == {"OK"}, "the keys to be written", 60)

    def check_keys(self, i=0):
        assert self.pipeline([("GET", key) for key in KEYS], i) == [key.encode() for key in KEYS]


class Scaled(Filled):
    """A Scaled cluster has up to five nodes, of which the first `count` are meant to run."""

    def __init__(self, scene, count, **options):
        self.file = scene.directory / "scale"
        super().__init__(scene, 5, **{
            "plugins__load": where.build() / "tests" / "fixtures" / "scaled.so", "discovery__plugin": "scaled",
            "discovery_DOT_static__nodes": None, "discovery_DOT_scaled__file": self.file, "cluster__expect": count,
            "cluster__auto_rejoin": "true", **options})
        self.grow(count)

    def declare(self, count, n_listed=5):
        self.file.with_suffix(".new").write_text(" ".join(map(str, [count, *self.ports[:n_listed]])))
        self.file.with_suffix(".new").replace(self.file)

    def grow(self, count):
        self.declare(count, count)
        for i in range(count):
            if self.nodes[i] is None:
                self.start(i)
        self.has_members(count)

    def terminate(self, *which):
        """Stops these nodes at the same time, and returns their logs."""
        nodes = [self.nodes[i] for i in which]
        for node in nodes:
            node.process.send_signal(signal.SIGTERM)
        for i, node in zip(which, nodes):
            assert node.ended(120) == 0, node.log()[-2000:]
            node.check_log()
            self.nodes[i] = None
        return [node.log() for node in nodes]

    def shrink(self, count):
        running = [i for i, node in enumerate(self.nodes) if node is not None]
        self.declare(count, len(running))
        for log in self.terminate(*running[count:]):
            assert "has left the cluster" in log and "cannot use data directory" not in log, log[-2000:]

    def ids(self):
        return {name: node["id"] for name, node in self.status(0)["nodes"].items()}

    def has_members(self, count):
        """Waits until every running node lists exactly the first nodes, and no group is moving."""
        def agrees(i):
            with contextlib.suppress(OSError, Closed):  # A node that rejoins restarts itself.
                if self.is_ready(self.nodes[i]):
                    with self.nodes[i].wire(limit_s=30) as wire:
                        said = status(wire)
                    members = sorted((node["name"], node["state"] in ("up", "this node")) for node in said["nodes"])
                    return members == [(self.name(k), True) for k in range(count)] \
                        and "changing" not in said["progress"] and "recent" not in said["progress"]
            return False
        until(lambda: all(map(agrees, range(count))), f"the cluster to have {count} members", 120)


def first_nodes(cluster, n):
    return type("FirstNodes", (), {"nodes": cluster.nodes[:n]})


@pytest.mark.slow
@pytest.mark.elections
@pytest.mark.timeout(240)
def test_two_nodes_leave_at_once_and_return_with_their_old_data(scene):
    cluster = Scaled(scene, 5, cluster__groups=2)
    cluster.fill()
    before = cluster.ids()
    with Clients(first_nodes(cluster, 3), n=2, limit_s=60) as clients:
        clients.wait(50)
        cluster.shrink(3)
        clients.wait(50)
    clients.check()
    assert clients.n_refused == 0
    cluster.has_members(3)
    cluster.grow(5)
    assert {name for name, node_id in cluster.ids().items() if node_id != before[name]} == {"node-4", "node-5"}
    assert (cluster.directory_of(4) / "set-aside" / "node").exists()
    cluster.check_keys(4)


@pytest.mark.elections
@pytest.mark.long
def test_a_restart_and_a_scale_of_zero_keep_the_replicas(scene):
    cluster = Scaled(scene, 4)
    cluster.fill()
    before = cluster.ids()
    logs = cluster.terminate(3)
    cluster.grow(4)
    cluster.file.unlink()  # The orchestrator does not answer.
    logs += cluster.terminate(3)
    assert "cannot confirm the scale" in logs[1]
    cluster.grow(4)
    cluster.declare(0)
    logs += cluster.terminate(0, 1, 2, 3)
    cluster.grow(4)
    assert cluster.ids() == before and not any("leaving the cluster" in log for log in logs)
    cluster.check_keys()


@pytest.mark.elections
@pytest.mark.long
def test_three_to_five_to_one_and_back_with_snapshots(scene):
    cluster = Scaled(scene, 3, cluster__groups=8, snapshot__entries=1000)
    cluster.fill()
    for _ in range(4):
        cluster.pipeline([("SET", f"filler:{i}", "x" * 2000) for i in range(3000)])
    with Clients(first_nodes(cluster, 1), n=2, limit_s=60) as clients:
        for step, count in ((cluster.grow, 5), (cluster.shrink, 3), (cluster.grow, 5), (cluster.shrink, 1),
                            (cluster.grow, 3)):
            step(count)
            cluster.has_members(count)
            clients.wait(100)
            cluster.check_keys()
    clients.check()
    assert clients.n_refused == 0


@pytest.mark.elections
@pytest.mark.long
def test_the_others_remove_a_node_that_was_killed(scene):
    cluster = Scaled(scene, 4, cluster__groups=4)
    cluster.fill()
    cluster.declare(3)
    cluster.kill(3)
    cluster.has_members(3)
    cluster.check_keys()
    cluster.grow(4)
    cluster.check_keys(3)


@pytest.mark.elections
@pytest.mark.long
def test_killing_a_majority_loses_no_data(scene):
    cluster = Scaled(scene, 3)
    cluster.fill()
    cluster.pause(1)
    cluster.pause(2)
    cluster.declare(1)
    cluster.kill(1)
    cluster.kill(2)
    until(lambda: "scale-down incomplete" in cluster.nodes[0].log(), "the advice to scale up again", 60)
    cluster.grow(3)
    cluster.check_keys()


@pytest.mark.elections
@pytest.mark.long
def test_nodes_stay_members_if_the_remaining_node_is_down(scene):
    cluster = Scaled(scene, 3, cluster__leave_timeout="3s")
    cluster.kill(0)
    until(lambda: set(cluster.pipeline([("SET", key, key) for key in KEYS], 1)) == {"OK"}, "the keys to be written", 60)
    cluster.declare(1)
    for log in cluster.terminate(1, 2):
        assert "cannot leave the cluster" in log, log[-2000:]
    cluster.grow(3)
    cluster.check_keys()


@pytest.mark.elections
@pytest.mark.long
def test_an_empty_and_an_old_data_directory_rejoin(scene):
    cluster = Scaled(scene, 3)
    cluster.terminate(2)
    shutil.copytree(cluster.directory_of(2), scene.directory / "old")
    cluster.grow(3)
    cluster.fill()
    for source in (scene.directory / "old", None, scene.directory / "old"):  # The last one has a replaced identity.
        cluster.calm()
        cluster.kill(2)
        shutil.rmtree(cluster.directory_of(2))
        if source is not None:
            shutil.copytree(source, cluster.directory_of(2))
        cluster.grow(3)
        cluster.check_keys(2)


@pytest.mark.elections
@pytest.mark.long
def test_a_node_that_was_removed_before_it_recorded_its_cluster_rejoins(scene):
    cluster = Scaled(scene, 3)
    cluster.fill()
    cluster.start(3, discovery_DOT_scaled__file=scene.directory / "missing").wait_log("recovery complete")
    cluster.kill(3)
    shutil.copytree(cluster.directory_of(3), scene.directory / "joining")
    cluster.grow(4)
    cluster.shrink(3)
    shutil.rmtree(cluster.directory_of(3))
    shutil.copytree(scene.directory / "joining", cluster.directory_of(3))
    cluster.grow(4)
    cluster.check_keys(3)


@pytest.mark.elections
@pytest.mark.long
def test_a_scale_down_is_undone_while_the_nodes_leave(scene):
    cluster = Scaled(scene, 5, cluster__groups=8)
    cluster.fill()
    with Clients(first_nodes(cluster, 1), n=2, limit_s=60) as clients:
        cluster.declare(1)
        for node in cluster.nodes[1:]:
            node.process.send_signal(signal.SIGTERM)
        cluster.nodes[0].wait_log("node leaving")
        cluster.declare(5)
        for i in range(1, 5):
            assert cluster.nodes[i].ended(120) == 0
            cluster.kill(i)
        cluster.grow(5)
        clients.wait(50)
    clients.check()
    cluster.check_keys()


@pytest.mark.elections
@pytest.mark.long
def test_added_nodes_do_not_form_a_cluster_without_the_first(scene):
    cluster = Scaled(scene, 1)
    cluster.fill()
    cluster.terminate(0)
    cluster.declare(3, 3)
    for i in (1, 2):
        cluster.start(i)
    until(lambda: "the node with the lowest number" in cluster.nodes[1].log(), "the new nodes to wait", 60)
    cluster.grow(3)
    cluster.check_keys(2)


@pytest.mark.elections
@pytest.mark.long
def test_cache_mode_keeps_serving_from_five_nodes_to_one(scene):
    cluster = Scaled(scene, 5, **CACHE)
    for count in (2, 1):
        cluster.shrink(count)
        cluster.has_members(count)  # Discovery still lists the stopped nodes.
        cluster.fill()
    cluster.grow(3)
    cluster.declare(1, 1)
    cluster.kill(1)
    cluster.kill(2)
    cluster.nodes[0].wait_log("this node waits for the voter")  # The killed nodes might only be cut off.
    assert cluster.pipeline([("LOOM.CLUSTER", "RECOVER", "UNSAFE")]) == ["OK"]
    cluster.has_members(1)
    cluster.fill()


@pytest.mark.elections
@pytest.mark.long
def test_the_first_nodes_survive_a_scale_down_that_discovery_does_not_report(scene):
    cluster = Scaled(scene, 3, cluster__leave_timeout=0)
    cluster.fill()
    cluster.grow(5)
    cluster.calm(60)
    cluster.terminate(3, 4)
    cluster.ready().check_keys()
    for i in (3, 4):
        cluster.remove(i)


@pytest.mark.elections
@pytest.mark.long
def test_five_nodes_on_three_machines_survive_the_loss_of_one(scene):
    def doctor():
        return b"\n".join(finding[-1] for finding in cluster.pipeline([("LOOM.DOCTOR",)])[0]).decode()

    cluster = Filled(scene, 5, cluster__groups=4)
    for i, machine in enumerate("abb"):
        cluster.start(i, node__machine=machine)
    cluster.ready()
    until(lambda: "in machine b" in doctor(), "the doctor to name the machine with a majority", 60)
    for i in (3, 4):
        cluster.start(i, node__machine="c")
    cluster.ready()
    until(lambda: "machine" not in doctor() and len(cluster.status(0)["nodes"]) == 5, "the voters to be spread", 60)
    for lost in ((1, 2), (3, 4)):
        cluster.calm(60)
        machine = "b" if 1 in lost else "c"
        for i in lost:
            cluster.kill(i)
        cluster.fill()
        for i in lost:
            cluster.start(i, node__machine=machine)
        cluster.ready()


def find_each_other(scene, **options):
    """The second and third node have an address at which nothing listens, as if DNS answers were outdated."""
    cluster = Cluster(scene, 3, server__bind="127.0.0.1", **options)
    cluster.host = lambda i: "127.0.0.1" if i == 0 else "127.0.0.9"
    cluster.start_all()
    until(lambda: cluster.status(1)["nodes"].get("node-3", {}).get("state") == "up", "the two nodes to connect", 60)


def test_addresses_are_learned_from_peers(scene):
    find_each_other(scene)


@pytest.mark.long
def test_addresses_are_learned_in_cache_mode(scene):
    find_each_other(scene, **CACHE)


@pytest.mark.slow
@pytest.mark.timeout(180)
def test_the_only_voter_stops_after_the_new_nodes_have_its_data(scene):
    """An orchestrator adds two nodes and restarts the first when they are ready, which is before the copy ends."""
    cluster = Scaled(scene, 1, cluster__replicas=1, snapshot__wal_size="1MiB", cluster__transfer_rate="1MiB")
    cluster.fill()
    with cluster.nodes[0].wire(limit_s=60) as wire:
        for _ in range(3):  # The new nodes then need a snapshot, which takes four seconds for each.
            cluster.pipeline([("SET", f"filler:{i}", os.urandom(100_000)) for i in range(40)])
            save(wire)
        cluster.declare(3, 3)
        for i in 1, 2:
            cluster.start(i, cluster__replicas=3)
        until(lambda: (said := status(wire))["replicas"] == len(said["nodes"]) == 3, "three replicas to be wanted", 60)
    log, = cluster.terminate(0)
    cluster.check_keys(1)
    assert "delaying the shutdown" in log


@pytest.mark.parametrize("options", [{}, CACHE], ids=["replicated", "cache"])
def test_the_longest_host_name_of_dns(scene, options):
    """The name of a pod includes its release and its namespace. Here the nodes connect through discovery's addresses.
    """
    hosts = [".".join([letter * 63] * 4)[:253] for letter in "abc"]
    cluster = Cluster(scene, **options)
    for i, host in enumerate(hosts):
        cluster.start(i, cluster__host=host)
    cluster.ready()
    until(lambda: sorted(node["host"] for node in cluster.status(0)["nodes"].values()) == hosts, "all host names")
    printed = tool("cluster", "members", port=cluster.ports[1])
    assert all(host in printed for host in hosts), printed


def test_the_check_of_the_configuration_finds_an_unprotected_peer_port(scene):
    ini = scene.file("node.ini", "[server]\nbind = *\nrequirepass = long enough\n[cluster]\nmode = cache\n")
    done = subprocess.run([where.program(), "--check-config", ini], capture_output=True, text=True, check=False)
    assert done.returncode == 2 and "refused to start with an unprotected peer port" in done.stderr, done
