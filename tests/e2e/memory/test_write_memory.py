"""This suite attacks full nodes in containers with large writes and replies, and with clients that never read."""
import concurrent.futures
import contextlib
import random

import pytest

from kit import pressure
from kit.containers import MODES, Containers
from kit.pressure import MIB, send_only
from kit.until import until
from kit.wire import Closed, command

pytestmark = [pytest.mark.needs_wal, pytest.mark.defaults("snapshot.entries")]


def assert_serve(nodes):
    for i, node in enumerate(nodes):
        with node.wire() as wire:
            until(lambda: wire.ask("SET", "last", i) == "OK" and wire.ask("GET", "last") == b"%d" % i, "a write", 60)
        assert "not enough memory for replicated data" not in node.log()


def large_results(key, noise):
    return [("SETRANGE", key, 25 * MIB, "x"), ("BITOP", "NOT", key, key), ("BGSAVE",), ("BITOP", "NOT", key, key),
            ("COPY", key, key + "2", "REPLACE"), ("APPEND", key + "2", "x"), ("GETDEL", key)]


def large_values(key, noise):
    return [("SET", key, noise[:20 * MIB]), ("GET", key), ("BGSAVE",), ("HSET", key + "2", "f", noise[:12 * MIB]),
            ("HGETALL", key + "2"), ("SET", key, noise)]


def large_messages(key, noise):
    return [("EVAL", "return redis.call('set', KEYS[1], ARGV[1])", 1, key, noise[:15 * MIB]),
            ("PUBLISH", "channel", noise[:20 * MIB]), ("ZSCORE", key + "2", noise)]


def large_collections(key, noise):
    members = [noise[i * 100:][:100] for i in range(50_000)]
    return [("SADD", key, *members), *[("SUNIONSTORE", key + "2", key, key + "3")] * 2, ("SMEMBERS", key)]


def large_replies(key, noise):
    keys = [f"small{i}" for i in range(20)]
    return [*[("SET", each, noise[:10_000]) for each in keys], *[("MGET", *keys * n) for n in (5, 50, 150)] * 3]


def overwrites(key, noise):
    return [("BGSAVE",), *[("SET", f"filler{i}", noise[i * 10_000:][:10_000]) for i in range(2500)]]


def attack(node, commands):
    """Any command may be refused, and the client may be disconnected."""
    step = 1 if len(commands) < 10 else len(commands)
    for first in range(0, len(commands), step):
        with contextlib.suppress(Closed, ConnectionError), node.wire() as wire:
            wire.send(b"".join(command(*[bytes(word) if isinstance(word, memoryview) else word for word in words])
                               for words in commands[first:first + step]))
            for _ in range(step):
                wire.reply()


@pytest.mark.long
@pytest.mark.timeout(300)
@pytest.mark.xdist_group("greedy")  # One of these tests keeps two processors busy.
@pytest.mark.parametrize("mib", [256, 1024])
@pytest.mark.parametrize("mode", MODES)
def test_full_nodes_survive_greedy_clients(scene, mode, mib):
    nodes, noise = Containers(scene, mode, mib).fill(), memoryview(random.randbytes(36 * MIB))
    pressure.press(lambda: nodes[0].wire(limit_s=120))
    for workload in (large_results, large_values, large_messages, large_collections, large_replies, overwrites):
        with concurrent.futures.ThreadPoolExecutor(12) as pool:
            list(pool.map(lambda i, workload=workload: attack(nodes[i % len(nodes)], workload(f"{{{i}}}", noise)),
                          range(12)))
        assert_serve(nodes)


@pytest.mark.long
@pytest.mark.parametrize("mode, sizes_mib", [("replicated", range(16, 24)), ("cache", range(8, 16))])
def test_a_command_of_any_size_is_forwarded_or_refused(scene, mode, sizes_mib):
    """Some of the sizes leave enough memory to encode the command, but not to queue it for the peer."""
    node = Containers(scene, mode, 256).fill()[0]
    for mib in sizes_mib:
        with node.wire(limit_s=25) as wire:
            reply = wire.ask("EVAL", "return 1", 1, f"key{mib}", b"x" * (mib * MIB))
            assert reply == 1 or reply.startswith("OOM"), mib


@pytest.mark.slow
def test_large_results_on_a_half_full_node(scene):
    nodes = Containers(scene, "wal", 256).nodes
    with nodes[0].wire() as wire:
        pressure.fill(wire, "filler", 10_000, 70 * MIB)
        assert wire.ask("SETBIT", "a", 400_000_000, 1) == 0
        replies = [wire.ask("BITOP", "NOT", "a", "a") for _ in range(3)]
        assert all(reply == 50_000_001 or reply.startswith("OOM") for reply in replies)
        assert wire.ask("GETBIT", "a", 0) == replies.count(50_000_001) % 2
    assert_serve(nodes)


def leader_and_follower(cluster):
    cluster.calm()
    leader = [cluster.name(i) for i in range(3)].index(cluster.status(0)["leaders"][0])
    return leader, (leader + 1) % 3


def borrow_everything(stack, node):
    for _ in range(40):
        send_only(stack.enter_context(node.wire()), command("SET", "incomplete", b"i" * (5 * MIB))[:-10], limit_s=1)


@pytest.mark.long
def test_follower_takes_memory_back_from_its_clients(scene):
    cluster = Containers(scene, "replicated", 256).cluster
    leader, follower = (cluster.nodes[i] for i in leader_and_follower(cluster))
    with contextlib.ExitStack() as stack, leader.wire() as wire, follower.wire() as reader:
        borrow_everything(stack, follower)
        assert wire.ask("SETRANGE", "a", 30 * MIB, "x") == wire.ask("BITOP", "NOT", "a", "a") == 30 * MIB + 1
        until(lambda: reader.ask("GETBIT", "a", 0) == 1, "the follower to apply the result")
    assert_serve(cluster.nodes)


@pytest.mark.long
@pytest.mark.parametrize("kind", ["replicated", "sharded"])
def test_member_that_is_paused_and_restarted(scene, kind):
    containers = Containers(scene, kind, 256)
    cluster = containers.cluster
    leader, follower = leader_and_follower(cluster)
    value = random.randbytes(MIB)
    with contextlib.ExitStack() as stack, cluster.nodes[leader].wire() as wire:
        for i in (leader, follower):
            borrow_everything(stack, cluster.nodes[i])
        cluster.pause(follower)
        for i in range(400):
            until(lambda: wire.ask("SET", i, value) == "OK", "a write")
        cluster.resume(follower)
        assert_serve(cluster.nodes)
    cluster.kill(leader)
    containers.start(leader, 256)
    assert_serve(cluster.ready().nodes)
