"""This suite tests disks that stall or fill up: the fault is reported, no client hangs, and the node recovers."""
import contextlib
import json
import os
import pathlib
import select

import pytest

from kit.cluster import Cluster, lead, status
from kit.doctor import report
from kit.durable import Durable
from kit.loomctl import ctl
from kit.preload import preloaded
from kit.small_disk import SmallDisk
from kit.until import until
from kit.wire import Refused, command

pytestmark = pytest.mark.defaults("persistence.stall_timeout", "cluster.wait")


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
    code, body = node.http("/health")
    assert code == 200, body
    return json.loads(body)["status"]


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


def test_only_uncommitted_keys_are_hidden_while_the_batches_are_at_their_limit(scene):
    switch = scene.directory / "hang"
    node = Durable(scene, server__threads=1, persistence__sync="always", storage__max_memory="16MiB",
                   env=preloaded(sync_hangs=switch)).start()
    writer, reader, debugger = node.wire(), node.wire(), node.wire()
    assert writer.ask("SET", "old", "v") == "OK"
    with hanging(switch):
        writer.send(command("SET", "new", "x" * 3_000_000))
        until(lambda: b"db0:keys=2" in reader.ask("INFO", "keyspace"), "the write to be executed")
        debugger.send(command("DEBUG", "DIGEST-VALUE", "new"))
        assert reader.ask("GET", "old") == b"v" and reader.ask("MGET", "old", "old") == [b"v", b"v"]
        assert not select.select([debugger.socket], [], [], 0)[0]
    assert len(debugger.reply()) == 1


def test_replies_that_depend_on_all_earlier_writes_wait(scene):
    switch = scene.directory / "hang"
    node = Durable(scene, server__threads=1, persistence__sync="always", persistence__stall_timeout="60s",
                   env=preloaded(sync_hangs=switch)).start()
    writer, other, subscriber = node.wire(), node.wire(), node.wire()
    assert writer.ask("CONFIG", "SET", "notify-keyspace-events", "KA") == "OK"
    assert subscriber.ask("SUBSCRIBE", "__keyspace@0__:new")[2] == 1
    whole_database = [("SCAN", 0), ("KEYS", "*"), ("DBSIZE",), ("RANDOMKEY",), ("SETNX", "new", "w"),
                      ("EVAL_RO", "return redis.call('GET', 'old')", 0)]
    for write, sign, waiting in ((("SET", "new", "v"), b"db0:keys=2", whole_database),
                                 (("SWAPDB", 0, 1), b"db1:keys=2", [("GET", "old")]),
                                 (("FLUSHDB",), b"# Keyspace\r\ndb1", [("GET", "old")])):
        wires = [node.wire() for _ in waiting]
        assert writer.ask("SET", "old", "v") == "OK" and all(wire.ask("PING") == "PONG" for wire in wires)
        with hanging(switch):
            writer.send(command(*write))
            until(lambda sign=sign: sign in other.ask("INFO", "keyspace"), f"{write} to be executed")
            for wire, words in zip(wires, waiting):
                wire.send(command(*words))
            assert other.ask("PING") == other.ask("PING") == "PONG"  # The only I/O thread has now read all of them.
            assert not select.select([wire.socket for wire in wires + [subscriber]], [], [], 0)[0], write
        assert writer.reply() == "OK" and not any(isinstance(wire.reply(), Refused) for wire in wires)
        assert write[0] != "SET" or subscriber.reply()[2] == b"set"


def test_inspections_wait_for_the_commit(scene):
    """The commands that describe a node's own data wait like other reads, also inside a transaction."""
    switch = scene.directory / "hang"
    node = Cluster(scene, n=1, cluster__expect=1, server__threads=1, persistence__sync="always",
                   persistence__stall_timeout="60s", cluster__wait="60s",
                   env=preloaded(sync_hangs=switch)).start_all().nodes[0]
    writer, other = node.wire(), node.wire()
    slot = other.ask("CLUSTER", "KEYSLOT", "new")
    inspections = [("CLUSTER", "COUNTKEYSINSLOT", slot), ("CLUSTER", "GETKEYSINSLOT", slot, 9), ("DEBUG", "DIGEST"),
                   ("DEBUG", "DIGEST-VALUE", "new"), ("DEBUG", "OBJECT", "new"), ("MEMORY", "STATS")]
    alone, queued = [node.wire() for _ in inspections], [node.wire() for _ in inspections]
    for wire, words in zip(queued, inspections):
        assert wire.ask("MULTI") == "OK" and wire.ask(*words) == "QUEUED"
    assert writer.ask("SET", "old", "v") == "OK" and all(wire.ask("PING") == "PONG" for wire in alone)
    with hanging(switch):
        writer.send(command("SET", "new", "v"))
        until(lambda: b"db0:keys=2" in other.ask("INFO", "keyspace"), "the write to be executed")
        for wire, words in zip(alone + queued, inspections + [("EXEC",)] * len(queued)):
            wire.send(command(*words))
        assert other.ask("PING") == other.ask("PING") == "PONG"  # The only I/O thread has now read all of them.
        assert not select.select([wire.socket for wire in alone + queued], [], [], 0)[0]
    for replies in [wire.reply() for wire in alone], [wire.reply()[0] for wire in queued]:
        assert replies[:5] == [1, [b"new"]] + [other.ask(*words) for words in inspections[2:5]]
        assert replies[5][replies[5].index(b"keys.count") + 1] == 2


@pytest.mark.slow
def test_sync_hangs(scene):
    stall_one_node(scene, "always", "sync_hangs")


@pytest.mark.slow
def test_write_hangs(scene):
    stall_one_node(scene, "interval", "write_hangs")


@pytest.mark.slow
def test_internal_and_blocking_writes(scene):
    """An ACL update and a blocking command reach the WAL by paths of their own."""
    switch = scene.directory / "hang"
    node = Durable(scene, server__threads=1, env=preloaded(sync_hangs=switch)).start()
    with node.wire() as admin, node.wire() as popper, node.wire() as batch:
        assert admin.ask("ACL", "SETUSER", "first", "on") == "OK" and popper.ask("RPUSH", "list", "a") == 1
        with hanging(switch):
            admin.send(command("ACL", "SETUSER", "second", "on") + command("PING"))
            popper.send(command("BLPOP", "list", 0) + command("PING"))
            batch.send(command("MULTI") + command("SET", "k", "v") + command("EXEC") + command("PING"))
            assert [batch.reply(), batch.reply()] == ["OK", "QUEUED"]
            for wire in (admin, popper, batch):
                assert wire.reply().startswith(("UNCERTAIN ", "MISCONF ")) and wire.reply() == "PONG"
            assert b"second" not in admin.ask("ACL", "USERS"), "a user is active before it is durable"
        writes(node)
        assert admin.ask("ACL", "SETUSER", "third", "on") == "OK"
    node.stop()


def stall_recovery(scene, call):
    switch = scene.directory / "hang"
    durable = Durable(scene, persistence__stall_timeout="1s", env=preloaded(**{call: switch}))
    writes(durable.start())
    with durable.node.wire() as wire:
        assert wire.ask("SAVE") == "OK"
    durable.kill()
    with hanging(switch):
        node = durable.start(wait=False)
        node.wait_log("disk stalled: ")
        assert health(node) == "recovering" and "disk stalled" in node.http("/health")[1]
        assert node.http("/livez")[0] == 200 and node.http("/readyz")[0] == 503
        with node.wire() as wire:
            assert wire.ask("PING").startswith("LOADING ")
            assert wire.ask("MULTI") == "OK" and wire.ask("DEBUG", "DIGEST") == "QUEUED"
            assert wire.ask("EXEC").startswith("LOADING ") and wire.ask("EXEC") == "ERR EXEC without MULTI"
    until(lambda: node.http("/readyz")[0] == 200, "the recovery to end")


def test_snapshot_read_hangs_in_recovery(scene):
    stall_recovery(scene, "read_hangs")


def test_sync_hangs_in_recovery(scene):
    stall_recovery(scene, "sync_hangs")


@pytest.mark.slow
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


@pytest.mark.long
def test_a_membership_change_before_the_stall_is_noticed(scene):
    cluster = Cluster(scene, persistence__sync="never", persistence__stall_timeout="10min")
    switch = scene.directory / "hang"
    for i in range(3):
        ill = cluster.start(i, env=preloaded(sync_hangs=switch) if i == 2 else None)
    lead(cluster.ready().calm(), 0)
    file = cluster.directory_of(2) / "members"
    with hanging(switch):
        cluster.stop(1)
        cluster.start(1, node__zone="other")
        ill.wait_log("cannot write membership file")
        until(lambda: ill.wire().ask("GET", "k") is None, "the node to reach its leader")
    until(lambda: b"other" in file.read_bytes(), "the file to be written")


@pytest.mark.slow
@pytest.mark.elections
@pytest.mark.timeout(120)
def test_idle_leader_hands_over(scene):
    cluster, switches = stallable_cluster(scene)
    name = cluster.status(0)["leaders"][0]
    ill = [cluster.name(i) for i in range(3)].index(name)
    with hanging(switches[ill]):
        for node in cluster.nodes:
            until(lambda node=node: f"bad disk stalled: the disk of {name}" in report(node), "the doctor to report it")
            ctl(node, "cluster", "doctor", code=1)
        until(lambda: cluster.status(ill - 1)["leaders"][0] not in ("", name), "another node to lead")
        for node in cluster.nodes:
            writes(node)
            with node.wire() as wire:
                assert wire.ask("GET", "after") == b"v"
        assert cluster.status(ill - 1)["leaders"][0] != name
    for node in cluster.nodes:
        until(lambda node=node: "bad " not in report(node), "the report to end")
    until(lambda: cluster.status(0)["leaders"][0] == name, "the preferred leader to return")
    cluster.stop_all()


@pytest.mark.slow
@pytest.mark.elections
@pytest.mark.timeout(120)
def test_writes_outlast_the_handover(scene):
    cluster, switches = stallable_cluster(scene, persistence__stall_timeout="2s")
    lead(cluster, 0)
    with cluster.nodes[1].wire(limit_s=60) as wire, hanging(switches[0]):
        while status(wire)["groups"][0]["leader"] in ("", cluster.name(0)):
            replies = [wire.ask("SET", "k", "v") for _ in range(20)]
            assert not any(reply.startswith("MISCONF ") for reply in replies), replies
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


@pytest.mark.slow
@pytest.mark.elections
@pytest.mark.timeout(120)
def test_both_followers_stall(scene):
    stall_a_majority(scene, (1, 2))


@pytest.mark.elections
@pytest.mark.long
@pytest.mark.timeout(120)
def test_all_members_stall(scene):
    stall_a_majority(scene, (0, 1, 2))


@pytest.mark.slow
@pytest.mark.elections
@pytest.mark.timeout(120)
def test_two_of_three_disks_fill(scene):
    disk, cluster = SmallDisk(scene), Cluster(scene, persistence__reserve="8MiB")
    for i in range(3):
        cluster.start(i, **({"persistence__dir": disk.at / cluster.name(i)} if i < 2 else {}))
    lead(cluster.ready().calm(), 0)
    writes(cluster.nodes[0])
    disk.fill(leave=0)
    for node in cluster.nodes:
        until(lambda node=node: report(node).count("bad disk full") == 2, "the doctor to report both disks")
    until(lambda: cluster.status(2)["leaders"][0] == cluster.name(2), "the node with free space to lead")
    # The doctor asks the nodes directly, so the leader may hear of the second disk a moment later.
    until(lambda: cluster.nodes[2].wire().ask("SET", "late", "v").startswith("MISCONF "), "the leader to refuse writes")
    for node in cluster.nodes[:2]:
        assert health(node) == "disk_full" and node.http("/readyz")[0] == 503
    for node in cluster.nodes:
        with node.wire(limit_s=60) as wire:
            assert wire.ask("SET", "refused", "v").startswith("MISCONF ") and wire.ask("GET", "after") == b"v"
    disk.clear()
    writes(cluster.nodes[0])
    cluster.stop_all()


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


@pytest.mark.slow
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


@pytest.mark.slow
@pytest.mark.needs_wal
@pytest.mark.pause_points
def test_a_follower_that_must_read_entries_back_notices_a_stall(scene, pauses):
    """The write exceeds the follower's cache of entries. It is applied after the stall has begun, but is not known."""
    switch = scene.directory / "hang"
    cluster = Cluster(scene, cluster__groups=1, persistence__sync="interval", server__process_memory_max="256MiB")
    for i in range(3):
        cluster.start(i, server__threads=1, env={**preloaded(write_hangs=switch), **pauses.env} if i == 2 else None)
    lead(cluster.ready().calm(), 0)
    cluster.stop(1)
    wire, follower = cluster.nodes[0].wire(), cluster.nodes[2]
    reader, tasks = follower.wire(), pathlib.Path(f"/proc/{follower.process.pid}/task")
    with contextlib.ExitStack() as stall:
        with pauses.at("pause-local-read"):
            reader.send(command("GET", "other"))
            pauses.wait("pause-local-read")
            assert wire.ask("RPUSH", "k", *[os.urandom(10_000) for _ in range(2000)]) == 2000
            stall.enter_context(hanging(switch))
            wire.send(command("SET", "stuck", 1))
            until(lambda: any((task / "comm").read_text() in ("log\n", "log-writer\n")
                              and "nanosleep" in (task / "wchan").read_text() for task in tasks.iterdir()),
                  "a write to hang")
        follower.wait_log("disk stalled: ")
        assert follower.wire(limit_s=10).ask("PING") == "PONG"
    until(lambda: follower.wire().ask("LLEN", "k") == 2000, "the follower to go on")
