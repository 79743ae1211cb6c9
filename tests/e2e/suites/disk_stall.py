"""This suite tests disks that stall or fill up: the fault is reported, no client hangs, and the node recovers."""
import contextlib
import json
import os

from kit.cluster import Cluster, lead
from kit.durable import Durable
from kit.preload import preloaded
from kit.runner import lasting, long
from kit.small_disk import SmallDisk
from kit.until import until
from kit.wire import command
from suites.loomctl import ctl


@contextlib.contextmanager
def hanging(*switches):
    for switch in switches:
        switch.touch()
    try:
        yield
    finally:
        for switch in switches:
            switch.unlink()


def health(node):
    status, body = node.http("/health")
    assert status == 200, body
    return json.loads(body)["status"]


def doctor(node):
    with node.wire() as wire:
        return b"\n".join(wire.ask("LOOM.CLUSTER", "DOCTOR")).decode()


def writes(node):
    with node.wire() as wire:
        until(lambda: wire.ask("SET", "after", "v") == "OK", "writes to be accepted")


def stall_one_node(scene, sync, call):
    switch = scene.directory / "hang"
    durable = Durable(scene, server__threads=1, persistence__sync=sync, env=preloaded(**{call: switch}))
    node = durable.start()
    with node.wire() as writer:
        assert writer.ask("SET", "old", "v") == "OK"
        with hanging(switch):
            writer.send(command("INCR", "n") + command("GET", "n") + command("PING"))
            with node.wire() as other:
                assert other.ask("PING") == "PONG" and other.ask("GET", "old") == b"v"
                until(lambda: health(node) == "disk_stalled", "the stall to be reported")
                assert other.ask("SET", "refused", "v").startswith("MISCONF ")
                assert other.ask("SAVE").startswith("ERR the snapshot is delayed")
            assert node.http("/livez")[0] == 200 and node.http("/readyz")[0] == 503
            assert node.metrics()["loomcache_disk_stalled"] == 1
            assert "disk stalled" in ctl(node, "status")[0]
            node.wait_log("disk stalled: ")
            assert [writer.reply().split()[0] for _ in range(3)] == ["UNCERTAIN", "TRYAGAIN", "PONG"]
        until(lambda: health(node) == "ok", "the node to recover")
        writes(node)
        assert writer.ask("MGET", "n", "refused") == [b"1", None]
    node.wait_log("disk responds again")
    durable.stop()


def test_sync_hangs(scene):
    stall_one_node(scene, "always", "sync_hangs")


def test_write_hangs(scene):
    stall_one_node(scene, "interval", "write_hangs")


def test_idle_disk_fills(scene):
    disk = SmallDisk(scene)
    node = Durable(scene, directory=disk.at / "data", persistence__reserve="8MiB").start()
    disk.fill(leave=0)
    until(lambda: health(node) == "disk_full", "the full disk to be noticed without a write")
    assert node.http("/readyz")[0] == 503 and node.metrics()["loomcache_disk_full"] == 1
    disk.clear()
    until(lambda: node.http("/readyz")[0] == 200, "the node to be ready again")


def stallable_cluster(scene, **options):
    cluster, switches = Cluster(scene, **options), [scene.directory / f"hang{i}" for i in range(3)]
    for i, switch in enumerate(switches):
        cluster.start(i, env=preloaded(sync_hangs=switch, write_hangs=switch))
    return cluster.ready().calm(), switches


@lasting(120)
def test_idle_leader_hands_over(scene):
    cluster, switches = stallable_cluster(scene)
    name = cluster.status(0)["leaders"][0]
    ill = [cluster.name(i) for i in range(3)].index(name)
    with hanging(switches[ill]):
        for node in cluster.nodes:
            until(lambda node=node: f"bad disk stalled: the disk of {name}" in doctor(node), "the doctor to report it")
            ctl(node, "cluster", "doctor", code=1)
        until(lambda: cluster.status(ill - 1)["leaders"][0] not in ("", name), "another node to lead")
        for node in cluster.nodes:
            writes(node)
            with node.wire() as wire:
                assert wire.ask("GET", "after") == b"v"
        assert cluster.status(ill - 1)["leaders"][0] != name
    for node in cluster.nodes:
        until(lambda node=node: "bad " not in doctor(node), "the report to end")
    until(lambda: cluster.status(0)["leaders"][0] == name, "the preferred leader to return")
    cluster.stop_all()


def stall_a_majority(scene, stalled):
    cluster, switches = stallable_cluster(scene)
    lead(cluster, 0)
    with contextlib.ExitStack() as stack:
        wires = [stack.enter_context(node.wire(limit_s=60)) for node in cluster.nodes]
        with hanging(*(switches[i] for i in stalled)):
            for wire in wires:
                wire.send(command("INCR", "n"))
            errors = [wire.reply().split()[0] for wire in wires]
            assert "UNCERTAIN" in errors, errors
            for wire in wires:
                assert wire.ask("SET", "refused", "v").startswith(("MISCONF ", "CLUSTERDOWN ", "UNCERTAIN "))
                assert wire.ask("PING") == "PONG"
        writes(cluster.nodes[0])
        assert int(wires[0].ask("GET", "n") or 0) <= errors.count("UNCERTAIN"), errors
    cluster.stop_all()


@lasting(120)
def test_both_followers_stall(scene):
    stall_a_majority(scene, (1, 2))


@long
@lasting(120)
def test_all_members_stall(scene):
    stall_a_majority(scene, (0, 1, 2))


def test_log_output_stalls(scene):
    """The log file is a full pipe, on which a write blocks as it does on a stalled disk."""
    path = scene.directory / "log"
    os.mkfifo(path)
    with open(os.open(path, os.O_RDWR | os.O_NONBLOCK), "r+b", buffering=0) as pipe:
        node = Durable(scene, log__file=path, server__threads=1).start()
        for size in (4096, 1):
            while pipe.write(b"\n" * size):
                pass
        with node.wire() as wire:
            assert wire.ask("SAVE") == "OK"  # The end of a snapshot is logged.
            until(lambda: node.metrics()["loomcache_log_failing"] == 1, "the stalled log to be reported")
            assert wire.ask("PING") == "PONG" and "SERVER LOG CANNOT" in ctl(node, "status")[0]
        until(lambda: b"snapshot" in (pipe.read(1 << 20) or b"").rpartition(b"\n\n")[2], "the delayed line")
        until(lambda: node.metrics()["loomcache_log_failing"] == 0, "the report to end")
        node.stop()


def test_audit_and_config_files_stall(scene):
    switch, file = scene.directory / "hang", scene.directory / "loomcache.ini"
    file.touch()
    node = scene.node("--config", file, audit__dir=scene.directory / "audit", env=preloaded(sync_hangs=switch))
    with node.wire() as wire, hanging(switch):
        assert wire.ask("CONFIG", "SET", "maxmemory", "99mb") == "OK"
        assert "cannot wait for the disk" in wire.ask("CONFIG", "REWRITE")
        node.wait_log("audit log stalled")
        assert node.metrics()["loomcache_audit_failing"] == 1
    until(lambda: node.metrics()["loomcache_audit_failing"] == 0, "the report to end")
