"""This suite tests the memory budget of all clients, and the defaults that a node derives from its container."""
import contextlib
import os
import pathlib
import re
import resource

import pytest

from kit import cgroup, pressure, where
from kit.cluster import Cluster
from kit.pressure import MIB, send_only
from kit.until import until
from kit.wire import Closed, command


def setting(wire, name):
    return wire.ask("CONFIG", "GET", name)[1].decode()


def await_evictions(node, n):
    until(lambda: node.info()["evicted_clients"] == n, f"{n} evicted clients")


def assert_deep_pipelines_work(node):
    """Each pipeline is written completely before it is read, and its replies exceed the budget several times."""
    with node.wire() as wire:
        for size, n in ((10_000, 10_000), (6 * MIB, 16)):
            value = b"v" * size
            assert wire.ask("SET", "k", value) == "OK"
            wire.send(command("DEL", "n") + (command("GET", "k") + command("INCR", "n")) * n)
            wire.reply()
            for i in range(n):
                assert wire.reply() == value and wire.reply() == i + 1
    assert node.info()["evicted_clients"] == 0
    until(lambda: node.info()["mem_clients_charged"] == 0, "all charges to be returned")


def test_deep_pipelines_work(scene):
    assert_deep_pipelines_work(scene.node(storage__max_memory="32MiB"))


def follower_of(cluster):
    cluster.calm()
    leader = cluster.status(0)["leaders"][0]
    return next(node for i, node in enumerate(cluster.nodes) if cluster.name(i) != leader)


def wal_node(scene, **options):
    return scene.node(server__persistence_enabled="true", persistence__dir=scene.directory / "wal",
                      **{"persistence__sync": "never", **options})


def in_256_mib(scene, name="memory"):
    return cgroup.with_memory(scene, 256 * MIB, name)


@pytest.mark.slow
def test_deep_pipelines_work_in_a_cluster(scene):
    cluster = Cluster(scene, storage__max_memory="32MiB", persistence__sync="never")
    cluster.start_all()
    assert_deep_pipelines_work(follower_of(cluster))


def assert_peaks_within_limit(cluster):
    """Call this last. Under a sanitizer the test has then run, but is reported as skipped."""
    if where.sanitized():
        pytest.skip("a sanitizer adds its own memory to the peak of the process")
    for node in cluster.nodes:
        peak_kib = int(re.search(r"VmHWM:\s*(\d+)", pathlib.Path(f"/proc/{node.process.pid}/status").read_text())[1])
        assert peak_kib << 10 < node.info()["process_memory_max"], node.port


@pytest.mark.slow
def test_forwarded_dumps_stay_within_the_limit_of_the_leader(scene):
    cluster = Cluster(scene, storage__max_memory="16MiB", persistence__sync="never", server__threads=1)
    follower = follower_of(cluster.start_all())
    assert follower.wire().ask("SET", "k", os.urandom(41_000)) == "OK"
    wires = [follower.wire() for _ in range(900)]
    follower.pause()
    for wire in wires:
        wire.send(command("SET", "other", 1) + command("DUMP", "k") * 14)
    follower.resume()
    for wire in wires:
        with contextlib.suppress(Closed, OSError):
            wire.reply()
    assert_peaks_within_limit(cluster)


@pytest.mark.slow
def test_a_follower_copies_a_large_reply_only_if_it_fits(scene):
    cluster = Cluster(scene, storage__max_memory="16MiB", persistence__sync="never")
    follower = follower_of(cluster.start_all())
    wire = follower.wire(limit_s=60)
    assert wire.ask("RPUSH", "list", *[b"e" * 2500] * 100) == 100
    assert wire.ask("CONFIG", "SET", "server.process_memory_max", "96MiB") == "OK"
    wire.send(command("MULTI") + command("INCR", "n") + command("LRANGE", "list", 0, -1) * 200 + command("EXEC"))
    assert [wire.reply() for _ in range(203)][-1].startswith("ERR the command was executed but")
    assert_peaks_within_limit(cluster)


@pytest.mark.slow
def test_a_pause_of_the_leader_loses_no_reply(scene):
    """The reply is too large for the log, so the leader could not return it for a resent command."""
    cluster, value = Cluster(scene, persistence__sync="never"), b"v" * (17 * MIB)
    cluster.start_all()
    follower, name = follower_of(cluster), cluster.status(0)["leaders"][0]
    leader = next(node for i, node in enumerate(cluster.nodes) if cluster.name(i) == name)
    with follower.wire() as wire:
        assert wire.ask("SET", "k", value) == "OK"
        leader.pause()
        wire.send(command("GETDEL", "k"))
        until(lambda: follower.metrics()[f'loomcache_peer_phi{{peer="{name}"}}'] >= 1000, "a lasting suspicion")
        leader.resume()
        reply = wire.reply()
        assert reply == value, reply[:100]


def test_deep_pipelines_of_writes_get_their_replies(scene):
    node, value = wal_node(scene, storage__max_memory="32MiB"), b"v" * 15_000
    with node.wire() as wire:
        assert wire.ask("SET", "k", value) == "OK"
        wire.send(command("GETEX", "k", "PERSIST") * 5000)
        assert all(wire.reply() == value for _ in range(5000))


def test_logged_value_is_charged_once(scene):
    with wal_node(scene, storage__max_memory="32MiB").wire() as wire:
        assert wire.ask("SET", "k", b"v" * (24 * MIB)) == "OK" and len(wire.ask("GET", "k")) == 24 * MIB


@pytest.mark.slow
def test_large_logged_writes_fit_in_the_container(scene):
    node = wal_node(scene, prefix=in_256_mib(scene))
    with contextlib.ExitStack() as stack:
        wire, *others = wires = [stack.enter_context(node.wire()) for _ in range(3)]
        wire.send(command("MULTI") + command("SET", "a", b"v" * MIB) * 25 + command("EXEC"))
        assert [wire.reply() for _ in range(27)][-1] == ["OK"] * 25
        assert wire.ask("SET", "a", b"v" * (50 * MIB)) == "OK"
        assert wire.ask("SET", "a", b"w" * (55 * MIB)).startswith("OOM")
        assert wire.ask("STRLEN", "a") == 50 * MIB and wire.ask("DEL", "a") == 1
        request = command("SET", "a", b"v" * (20 * MIB))
        for part in (request[:-1], request[-1:]):
            for each in wires:
                each.send(part)
        assert [each.reply() for each in (wire, *others)] == ["OK"] * 3


def test_client_that_is_blocked_in_a_write_is_still_read(scene):
    node = scene.node(storage__max_memory="64MiB")
    with node.wire() as wire:
        assert wire.ask("SET", "k", b"v" * 10_000) == "OK"
        wire.send(command("GET", "k") * 5000 + command("SET", "other", b"w" * MIB) * 24)
        assert [len(wire.reply()) for _ in range(5024)] == [10_000] * 5000 + [2] * 24


def test_largest_client_is_evicted(scene):
    node = scene.node(server__client_memory_max="8MiB")
    queued = command("SET", "k", b"q" * 10_000)
    with node.wire() as large, node.wire() as small, node.wire() as exempt:
        assert exempt.ask("CLIENT", "NO-EVICT", "on") == "OK"
        for wire, n in ((exempt, 1000), (large, 600), (small, 300)):
            wire.send(command("MULTI") + queued * n)
            assert [wire.reply() for _ in range(n + 1)][-1] == "QUEUED"
        await_evictions(node, 1)
        assert large.is_closed() and len(small.ask("EXEC")) == 300 and len(exempt.ask("EXEC")) == 1000
    assert "client memory limit exceeded" in node.log()


def test_every_kind_of_memory_counts(scene):
    node = scene.node(storage__max_memory="16MiB", server__client_memory_max="2MiB")
    names = [b"%060000d" % i for i in range(60)]
    with node.wire() as wire:
        assert wire.ask("SET", "k", b"v" * 10_000) == "OK"
        requests = [command("MGET", *["k"] * 10_000), command("MSET", *["k", b"v" * MIB] * 50)[:-10],
                    command("WATCH", *names), command("SUBSCRIBE", *names), command("BLPOP", *names, 0)]
        for n, request in enumerate(requests):
            with send_only(node.wire(receive_bytes=4096), request):
                await_evictions(node, n + 1)
        with node.wire(receive_bytes=4096) as subscriber:
            subscriber.ask("SUBSCRIBE", "c")
            until(lambda: wire.ask("PUBLISH", "c", b"m" * MIB) == 0, "the subscriber to be evicted")
        await_evictions(node, len(requests) + 1)
    until(lambda: node.info()["mem_clients_charged"] == 0, "all charges to be returned")


@pytest.mark.slow
def test_stalled_client_is_evicted_only_if_memory_is_needed(scene):
    spare, tight = scene.node(storage__max_memory="32MiB"), scene.node(server__client_memory_max="16MiB")
    with spare.wire() as kept, tight.wire() as stalled, tight.wire() as other:
        other.send(command("MULTI") + command("SET", "k", b"q" * 100_000) * 130)
        assert [other.reply() for _ in range(131)][-1] == "QUEUED"
        for wire, n in ((kept, 20_000), (stalled, 2000)):
            assert wire.ask("SET", "k", b"v" * 10_000) == "OK"
            wire.send(command("GET", "k") * n)
        await_evictions(tight, 1)
        assert len(other.ask("EXEC")) == 130 and spare.info()["allocator_allocated"] < 64 * MIB
        assert all(len(kept.reply()) == 10_000 for _ in range(20_000))


def test_any_stored_value_can_be_read(scene):
    node = scene.node(storage__max_memory="64MiB", server__client_memory_max="4MiB")
    with node.wire() as wire:
        assert wire.ask("SET", "k", b"v" * (40 * MIB)) == "OK" and len(wire.ask("GET", "k")) == 40 * MIB
        assert wire.ask("DEL", "k") == 1
        for _ in range(40):
            wire.ask("RPUSH", "list", *[b"e" * 1000] * 1000)
        assert len(wire.ask("LRANGE", "list", 0, -1)) == 40_000


def test_soft_limit(scene):
    node = scene.node()
    with node.wire() as wire, node.wire(receive_bytes=4096) as subscriber:
        assert wire.ask("CONFIG", "SET", "client-output-buffer-limit", "pubsub 0 1mb 1") == "OK"
        subscriber.ask("SUBSCRIBE", "c")
        assert wire.ask("PUBLISH", "c", b"m" * (40 * MIB)) == 1
        node.wait_log("output buffer soft limit exceeded")


@pytest.mark.slow
def test_defaults_follow_the_container(scene):
    memory = cgroup.with_memory(scene, (1024 if where.sanitized() else 256) * MIB)
    node, fitting = scene.node(prefix=memory, server__threads=2), "849MiB" if where.sanitized() else "167MiB"
    with node.wire() as wire:
        assert setting(wire, "storage.max_memory") == fitting
        assert "derived from that limit" in node.log() and "does not fit" not in node.log()
        for value in ("0", "2GiB"):
            assert "the kernel may kill" in wire.ask("CONFIG", "SET", "server.process_memory_max", value)
        assert setting(wire, "storage.max_memory") == fitting
        assert wire.ask("CONFIG", "SET", "maxmemory", "1gb") == "OK"
        node.wait_log("memory limit does not fit in the container")
        assert setting(wire, "storage.max_memory") == fitting
    assert "memory limit does not fit in the container" in scene.node(prefix=memory, storage__max_memory="1GiB").log()


@pytest.mark.slow
def test_threads_follow_the_cpu_quota(scene):
    node = scene.node(prefix=cgroup.with_one_cpu(scene), server__threads=None)
    assert ", 1 I/O threads" in node.log() and "container CPU quota" in node.log()


def assert_survives(node):
    pressure.press(node.wire)
    assert node.info()["evicted_clients"] > 0


@pytest.mark.slow
def test_survives_in_256_mib(scene):
    assert_survives(scene.node(prefix=in_256_mib(scene)))


@pytest.mark.slow
def test_survives_short_commands_of_many_clients_in_256_mib(scene):
    """Each waiting command is a small allocation, which is ten times larger than the command."""
    node = wal_node(scene, prefix=in_256_mib(scene), server__threads=8, persistence__sync="always")
    pressure.fill(node.wire(), "k", 10_000, 120 * MIB)
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    wires = [node.wire() for _ in range(3000)]
    assert wires[0].ask("SET", "v", b"v" * 100) == "OK"
    for wire in wires:
        send_only(wire, command("GETEX", "v", "PERSIST") * 500)
    for wire in wires:
        with contextlib.suppress(Closed, OSError):
            wire.reply()
        wire.close()
    until(lambda: node.info()["mem_clients_charged"] == 0, "all charges to be returned")


@pytest.mark.long
def test_survives_in_256_mib_with_a_wal(scene):
    assert_survives(wal_node(scene, prefix=in_256_mib(scene)))


@pytest.mark.defaults("snapshot.entries")
@pytest.mark.long
def test_survives_in_256_mib_through_a_follower(scene):
    cluster = Cluster(scene, persistence__sync="never")
    for i in range(3):
        cluster.start(i, prefix=in_256_mib(scene, f"node-{i}"))
    assert_survives(follower_of(cluster.ready()))
    cluster.ready()
