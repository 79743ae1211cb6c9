"""This suite tests zones, machines, read replicas, a change of cluster.replicas, and a cluster of 32 nodes."""
import itertools
import os
import shutil
import statistics
import threading
import time

import pytest

from kit.cluster import Clients, Cluster, as_map
from kit.durable import ask_all
from kit.loomctl import run, tool
from kit.placement import READER, ask, doctor, is_spread, view
from kit.until import until
from kit.wire import Refused


def start_in_zones(cluster):
    for i in range(len(cluster.nodes)):
        cluster.start(i, node__zone="abc"[i % 3])
    return cluster.ready(120).calm(120)


@pytest.mark.slow
@pytest.mark.elections
def test_losing_a_zone_costs_the_other_clients_no_error(scene):
    cluster = start_in_zones(Cluster(scene, 5, cluster__expect=5, cluster__groups=8))
    until(lambda: is_spread(cluster), "every group to have one voter in each zone")
    assert as_map(ask(cluster, 1, "HELLO"))["availability_zone"] == "b"
    assert b"availability_zone:b\r\n" in ask(cluster, 1, "INFO", "server")
    assert {node["name"]: node["zone"] for node in view(cluster)["nodes"]}["node-3"] == "c"
    until(lambda: "zone" not in doctor(cluster), "the doctor to accept the zones")
    survivors = type("Survivors", (), {"nodes": [cluster.nodes[i] for i in (0, 2, 3)]})
    with Clients(survivors, n_keys=24, limit_s=60) as clients:
        clients.wait(200)
        cluster.kill(1)
        cluster.kill(4)
        cluster.ready()
        clients.wait(500)
    clients.check()
    assert clients.n_refused == clients.n_unknown == 0


@pytest.mark.elections
@pytest.mark.long
@pytest.mark.timeout(300)
def test_a_zone_falls_silent_with_default_timeouts(scene):
    """A paused process closes no connection, like a zone that has lost its network. The groups come from a split."""
    cluster = start_in_zones(Cluster(scene, 6, cluster__expect=6, cluster__groups=4))
    survivors = type("Survivors", (), {"nodes": [cluster.nodes[i] for i in (0, 2, 3, 5)]})
    with Clients(survivors, n=8, n_keys=40, limit_s=60) as clients:
        clients.wait(200)
        tool("cluster", "groups", 16, port=cluster.ports[0])
        until(lambda: is_spread(cluster.calm(120)), "every group to have one voter in each zone")
        cluster.pause(1)
        cluster.pause(4)
        until(lambda: not {"node-2", "node-5"} & set(cluster.status(0)["leaders"]), "new leaders", 60)
        clients.wait(500)
        tool("backup", scene.directory / "backup", port=cluster.ports[0])
        cluster.resume(1)
        cluster.resume(4)
        cluster.ready().calm(120)
    clients.check()
    assert clients.n_refused == clients.n_unknown == 0


def test_three_zones_get_no_warning_while_the_cluster_forms(scene):
    cluster = start_in_zones(Cluster(scene, 3))
    assert not [node for node in cluster.nodes if "two zones" in node.log()]


def test_two_zones_get_a_warning_and_machines_are_used(scene):
    cluster = Cluster(scene, 4, cluster__expect=4, cluster__groups=4)
    for i, machine in enumerate("xxyz"):
        cluster.start(i, node__zone="ab"[i % 2], node__machine=machine)
    cluster.ready().calm()
    until(lambda: all({"node-3", "node-4"} < set(voters) for voters in cluster.status(0)["voters"]),
          "every group to have one voter on each machine")
    until(lambda: "two zones" in doctor(cluster) and "in one machine" not in doctor(cluster), "the warning")
    until(lambda: "warn majority in one zone" in doctor(cluster), "the zone with a majority to be named")
    until(lambda: "two zones" in cluster.nodes[0].log(), "the warning in the log")


@pytest.mark.slow
@pytest.mark.elections
def test_a_reader_serves_reads_and_never_votes(scene):
    cluster = Cluster(scene, 4)
    cluster.start(0, **READER)  # It has the smallest name, but must not bootstrap the cluster.
    for i in (1, 2, 3):
        cluster.start(i)
    cluster.ready().calm()
    until(lambda: len(view(cluster)["groups"][0]["voters"]) == 3 and
          view(cluster)["groups"][0]["learners"] == ["node-1"], "the reader to be the only learner")
    assert "node-1" not in view(cluster)["registry"]["voters"]
    assert cluster.status(0)["nodes"]["node-1"]["role"] == "reader"
    assert "\nnode-1  r\n" in tool("cluster", "status", port=cluster.ports[0])
    until(lambda: cluster.ports[0] in [address[1] for address in ask(cluster, 1, "CLUSTER", "SLOTS")[0][3:]],
          "the reader to be listed as a replica")
    with cluster.nodes[1].wire(limit_s=60) as writer, cluster.nodes[0].wire(limit_s=60) as reader:
        values = itertools.count()

        def has_read_locally():
            for i in itertools.islice(values, 100):
                assert writer.ask("SET", "key", i) == "OK"
                assert reader.ask("GET", "key") == b"%d" % i
            return view(cluster)["reads_index"] > 0
        until(has_read_locally, "the reader to answer reads from its own data")

    def has_compared():
        assert ask(cluster, 0, "LOOM.CLUSTER", "SCRUB") == "OK"
        [line] = ask(cluster, 0, "LOOM.CLUSTER", "CHECK")
        return line.startswith(b"ok") and b" 0 scrubs" not in line
    until(has_compared, "the reader to compare its data with the voters")

    # A voter that restarts as a reader loses its vote, and the other way round.
    for i, options in ((0, {}), (3, READER)):
        cluster.stop(i)
        cluster.start(i, **options)
        cluster.ready()
    until(lambda: view(cluster)["groups"][0]["learners"] == ["node-4"] and
          cluster.status(0)["voters"] == [["node-1", "node-2", "node-3"]], "the roles to change")
    cluster.kill(3)
    assert ask(cluster, 0, "SET", "key", "without the reader") == "OK"


@pytest.mark.elections
def test_one_voter_and_two_readers_form_a_cluster(scene):
    cluster = Cluster(scene)
    cluster.start(0, **READER)
    cluster.start(1, **READER).wait_log("ready:")
    assert "every connected node has node.role = reader" in doctor(cluster, 1)
    cluster.start(2)
    assert ask(cluster.ready(), 0, "SET", "key", "value") == "OK"
    cluster.stop(2)
    cluster.start(2, **READER)
    assert ask(cluster.ready(), 1, "GET", "key") == b"value"
    until(lambda: "role not applied: node-3" in doctor(cluster), "the last voter to be reported")


@pytest.mark.long
@pytest.mark.timeout(180)
def test_a_small_reader_evicts_no_keys(scene):
    """The voters hold more than the reader can, which is the rule in a sharded cluster of equal nodes."""
    cluster = Cluster(scene, cluster__expect=2, cluster__groups=4, cluster__replicas=1,
                      storage__max_memory="16MiB", persistence__sync="never")
    cluster.start(0)
    cluster.start(1)
    with cluster.ready().nodes[0].wire(limit_s=60) as wire:
        for i in range(11):
            assert set(ask_all(wire, [("SET", f"key{i}:{k}", os.urandom(10000)) for k in range(200)])) == {"OK"}
    cluster.start(2, **READER)
    until(lambda: all("too small for all keys: node-3" in group["plan"] for group in view(cluster)["groups"]),
          "every leader to refuse the reader", 60)
    until(lambda: "read replica too small: node-3" in doctor(cluster), "the doctor to report the reader")
    assert ask(cluster.ready(), 2, "CONFIG", "SET", "storage.max_memory", "32MiB") == "OK"
    until(lambda: all(group["learners"] == ["node-3"] for group in view(cluster)["groups"]), "the reader to join", 60)
    assert "read replica" not in doctor(cluster.calm(60))
    assert ask(cluster, 2, "DBSIZE") == 2200


@pytest.mark.elections
@pytest.mark.long
@pytest.mark.timeout(300)
def test_a_reader_saves_the_groups_of_a_lost_voter(scene):
    cluster = Cluster(scene, 5, cluster__expect=5, cluster__groups=4, cluster__replicas=1)
    for i in range(5):
        cluster.start(i, **(READER if i >= 3 else {}))
    keys = [f"key{i}" for i in range(50)]
    assert ask(cluster.ready().calm(60), 0, "MSET", *(word for key in keys for word in (key, 1))) == "OK"
    tool("backup", scene.directory / "backup", port=cluster.ports[3])
    until(lambda: not any(node["lag"] for i in range(3) for node in view(cluster, i)["nodes"]), "the readers' copies")
    lost = int(cluster.status(0)["leaders"][1].removeprefix("node-")) - 1
    cluster.kill(4)
    cluster.kill(lost)
    shutil.rmtree(cluster.directory_of(lost))
    cluster.start(lost)

    def recover(i):
        return run("cluster", "recover", "--unsafe", "--yes", port=cluster.ports[i])

    def has_refused():
        done = recover(3)
        assert done.returncode != 0, "the absent reader may have applied more than this one"
        return "waiting for node 'node-5'" in done.stderr
    until(has_refused, "a refusal", 120)
    cluster.start(4, **READER)
    survivor = until(lambda: next((i for i in (3, 4) if recover(i).returncode == 0), None), "a recovery", 120)
    cluster.nodes[survivor].ended()
    cluster.start(survivor, **READER)
    until(lambda: all(sorted(group["learners"]) == ["node-4", "node-5"] and len(group["voters"]) == 1
                      for group in view(cluster)["groups"]), "both readers to be learners again", 120)
    assert [ask(cluster.ready(), i, "EXISTS", *keys) for i in range(5)] == [len(keys)] * 5


def set_replicas(cluster, n):
    tool("cluster", "replicas", n, port=cluster.ports[0])
    assert view(cluster)["replicas"] == n

    def is_done():
        said = view(cluster)
        return ({len(group["voters"]) for group in said["groups"]} == {n} and
                len(said["registry"]["voters"]) == max(n, 3))
    until(is_done, f"{n} voters in each group", 90)


@pytest.mark.slow
@pytest.mark.elections
def test_replicas_change_on_a_running_cluster(scene):
    cluster = Cluster(scene, 4, cluster__expect=4, cluster__groups=2, cluster__replicas=3)
    cluster.start_all().calm()
    refusal = ask(cluster, 0, "LOOM.CLUSTER", "REPLICAS", 5)
    assert isinstance(refusal, Refused) and "Add nodes first" in refusal
    assert "from 1 to 7" in ask(cluster, 0, "LOOM.CLUSTER", "REPLICAS", 0)
    with Clients(cluster, limit_s=60) as clients:
        for n in (1, 4):
            set_replicas(cluster, n)
            clients.wait(100)
    clients.check()
    assert clients.n_refused == clients.n_unknown == 0
    until(lambda: ask(cluster, 3, "CONFIG", "GET", "cluster.replicas")[1] == b"4", "the node to adopt the number")
    cluster.stop(3)
    cluster.start(3)  # Its configuration still says 3.
    cluster.ready()
    assert ask(cluster, 3, "CONFIG", "GET", "cluster.replicas")[1] == b"4"


@pytest.mark.timing
@pytest.mark.timeout(300)
def test_readonly_sees_a_write_within_5_ms(scene):
    """Waiting for heartbeats would give about 50 ms."""
    cluster = Cluster(scene, 4)
    for i in range(4):
        cluster.start(i, **(READER if i == 3 else {}))
    cluster.ready().calm()

    def delay_ms(value):
        threading.Event().wait(.033)
        assert writer.ask("SET", "key", value) == "OK"
        began = time.monotonic()
        while reader.ask("GET", "key") != b"%d" % value:
            assert time.monotonic() < began + 30
        return 1000 * (time.monotonic() - began)

    with cluster.nodes[0].wire() as writer, cluster.nodes[3].wire() as reader:
        assert reader.ask("READONLY") == "OK"
        assert statistics.median(map(delay_ms, range(100))) < 5


def cpu_seconds(cluster):
    return sum(node.cpu_s() for node in cluster.nodes if node is not None)


@pytest.mark.elections("2s")
@pytest.mark.long
@pytest.mark.timeout(900)
def test_32_nodes(scene):
    """Grows a cluster from 24 to 32 processes, measures it, and takes a zone away."""
    cluster = Cluster(scene, 32, cluster__expect=24, cluster__groups=64, storage__partitions=64, server__threads=1,
                      cluster__wait="60s")
    for i in range(24):
        cluster.start(i, node__zone="abc"[i % 3])
    cluster.ready(300).calm(300)
    keys = [f"key{i}" for i in range(10000)]
    assert ask(cluster, 0, "MSET", *(word for key in keys for word in (key, "v" * 1000))) == "OK"
    began = time.monotonic()
    for i in range(24, 32):
        cluster.start(i, node__zone="abc"[i % 3])
    cluster.ready(300).calm(400)
    rebalance_s = time.monotonic() - began
    until(lambda: is_spread(cluster), "every group to have one voter in each zone")
    loads = [sum(cluster.name(i) in voters for voters in cluster.status(0)["voters"]) for i in range(32)]
    began, cpu = time.monotonic(), cpu_seconds(cluster)
    threading.Event().wait(5)
    idle = (cpu_seconds(cluster) - cpu) / (time.monotonic() - began) / 32
    print(f"       rebalanced in {rebalance_s:.0f} s, {min(loads)} to {max(loads)} groups and {100 * idle:.1f} % of a "
          "core per idle node")
    assert max(loads) == 7 and min(loads) == 5
    for i in range(2, 32, 3):
        cluster.kill(i)
    cluster.ready(120)
    assert ask(cluster, 31, "EXISTS", *keys) == len(keys)
