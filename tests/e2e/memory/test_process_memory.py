"""This suite tests server.process_memory_max, the limit that all accounts of memory share."""
import contextlib
import os
import pathlib
import re
import socket

import pytest

from kit import where
from kit.cache_cluster import balanced, cache_cluster
from kit.cluster import Cluster
from kit.console import API, Console
from kit.containers import full_node
from kit.pki import Authority
from kit.pressure import MIB, fill, send_only
from kit.until import until
from kit.wire import Closed, command

HOLD_MIB = "local t = {} for i = 1, ARGV[1] * 4 do t[i] = i .. string.rep('x', 260000) end return #t / 4"


def resident_bytes(node, field):
    return int(re.search(rf"{field}:\s*(\d+)", pathlib.Path(f"/proc/{node.process.pid}/status").read_text())[1]) << 10


@pytest.fixture
def full(scene):
    """Yields a node of 128 MiB whose data is at its limit, and a connection."""
    if where.sanitized():
        pytest.skip("a sanitizer has its own allocator")
    node = scene.node(server__process_memory_max="128MiB")
    with node.wire() as wire:
        fill(wire, "small", 1000, 36 * MIB)
        fill(wire, "large", 50_000, 36 * MIB)
        assert wire.ask("SET", "k", b"v" * 10_000) == "OK"
        yield node, wire


def has_kept_its_limit(node):
    return resident_bytes(node, "VmHWM") <= 128 * MIB


def test_accounts_add_up_to_the_resident_memory(full):
    node, wire = full
    with node.wire() as other:
        other.send(command("MULTI") + command("SET", "k", b"q" * 1000) * 10_000)
        assert [other.reply() for _ in range(10_001)][-1] == "QUEUED"
        assert wire.ask("CONFIG", "SET", "advisor.enabled", "no") == "OK"  # Its tables are mostly unwritten.

        def is_close():
            wire.ask("MEMORY", "PURGE")
            total = sum(n for name, n in wire.info().items() if name.startswith("mem_account_"))
            return abs(resident_bytes(node, "RssAnon") - total) < total / 8
        until(is_close, "the accounts to match the resident memory")
        now = wire.info()
    assert 0.9 * now["maxmemory"] < now["used_memory"] <= now["maxmemory"] and now["mem_account_clients"] > 9 * MIB


def test_script_borrows_free_memory_and_evicts_nothing(full):
    node, wire = full
    keys = wire.ask("DBSIZE")
    assert wire.ask("EVAL", HOLD_MIB, 0, 8) == 8
    refusal = wire.ask("EVAL", "redis.call('DEL', 'k') " + HOLD_MIB, 0, 200)
    assert refusal.startswith("OOM") and "server.process_memory_max" in refusal
    assert wire.ask("DBSIZE") == keys and wire.info()["mem_account_scripts"] < 4 * MIB and has_kept_its_limit(node)


def test_many_exempt_clients_that_do_not_read(full):
    node, wire = full
    keys = wire.ask("DBSIZE")
    with contextlib.ExitStack() as stack:
        for _ in range(60):
            send_only(stack.enter_context(node.wire(receive_bytes=4096)),
                      command("CLIENT", "NO-EVICT", "ON") + command("MGET", *["k"] * 700))
        until(lambda: wire.info()["evicted_clients"] >= 45, "most clients to be evicted")
    assert wire.ask("DBSIZE") == keys and has_kept_its_limit(node)


def test_data_without_a_limit_is_evicted(full):
    node, wire = full
    limit_bytes = wire.info()["maxmemory"]
    for setting in (0, "1gb"):
        assert wire.ask("CONFIG", "SET", "maxmemory", setting) == "OK" and wire.info()["maxmemory"] == limit_bytes
        fill(wire, setting, 10_000, 60 * MIB)
    assert "lowered from 1GiB" in node.log() and has_kept_its_limit(node)
    assert "lowered from 1GiB" in str(wire.ask("LOOM.DOCTOR"))


def test_a_value_of_any_size_gets_a_reply(scene):
    if where.sanitized():
        pytest.skip("a sanitizer has its own allocator")
    node = scene.node(server__process_memory_max="128MiB")
    for mib in range(65, 110, 10):
        with send_only(node.wire(), command("SET", "k", b"v" * (mib * MIB))) as wire:
            assert wire.reply().startswith("OOM"), mib


def test_a_client_that_reads_only_after_sending_gets_the_error(scene):
    with full_node(scene, 64).wire() as wire:
        assert "enlarge the container" in wire.ask("SET", "k", b"v" * (60 * MIB))


def test_the_doctor_names_a_limit_that_is_too_low_for_any_node(scene):
    node = scene.node(server__process_memory_max="40MiB")
    with node.wire() as wire:
        assert "limit is too low" in node.log() and "limit is too low" in str(wire.ask("LOOM.DOCTOR"))


def test_data_without_a_limit_is_refused_and_stays_readable(full):
    node, wire = full
    assert wire.ask("FLUSHALL") == wire.ask("CONFIG", "SET", "maxmemory", 0, "maxmemory-policy", "noeviction") == "OK"
    value = b"v" * 10_000
    n = next(i for i in range(20_000) if wire.ask("SET", i, value) != "OK")
    assert n > 4000 and wire.ask("MGET", *range(100)) == [value] * 100
    assert wire.ask("DEL", *range(n)) == n and has_kept_its_limit(node)
    until(lambda: wire.ask("SET", "k", "v") == "OK", "writes to be accepted again")


def test_derived_limit_waits_for_the_data_to_shrink(scene):
    with scene.node(storage__max_memory="256MiB", eviction__policy="none").wire() as wire:
        fill(wire, "k", 10_000, 100 * MIB)
        assert wire.ask("CONFIG", "SET", "maxmemory", "1mb") == "OK"
        assert len(wire.ask("MGET", *[f"k{i}" for i in range(1000)])) == 1000


SMALL = {"server__process_memory_max": "32MiB", "server__threads": 1, "advisor__enabled": "false"}


@contextlib.contextmanager
def within_small_limit(node):
    """Yields a function that opens a connection to a node with the settings SMALL, and checks the peak afterwards."""
    if where.sanitized():
        pytest.skip("a sanitizer has its own allocator")
    with contextlib.ExitStack() as stack:
        yield lambda: stack.enter_context(node.wire())
    code_bytes = resident_bytes(node, "VmRSS") - resident_bytes(node, "RssAnon")
    assert resident_bytes(node, "VmHWM") - code_bytes <= 32 * MIB


def test_one_write_with_many_tracking_clients(scene):
    with within_small_limit(scene.node(**SMALL)) as connect:
        readers, key = [connect() for _ in range(700)], b"k" * 60_000
        for reader in readers:
            reader.ask("HELLO", 3)
            assert reader.ask("CLIENT", "TRACKING", "ON", "BCAST") == "OK"
        assert connect().ask("HSET", key, "f", "v") == 1
        for reader in readers:
            with contextlib.suppress(Closed, ConnectionError):
                assert reader.reply()[1] in ([key], None)


def test_one_event_with_many_subscribers(scene):
    node = scene.node(**SMALL)
    with within_small_limit(node) as connect:
        wire, subscribers = connect(), [connect() for _ in range(700)]
        assert wire.ask("CONFIG", "SET", "notify-keyspace-events", "KA") == "OK"
        for subscriber in subscribers:
            subscriber.ask("PSUBSCRIBE", "*")
        assert wire.ask("HSET", b"k" * 60_000, "f", "v") == 1
        for subscriber in subscribers:
            with contextlib.suppress(Closed, ConnectionError):
                assert subscriber.reply()[3] == b"hset"
    sizes = re.findall(r"disconnecting client \d+, which held (\d+) bytes", node.log())
    assert sizes and min(map(int, sizes)) > 50_000


def test_exempt_client_gives_way_when_the_process_has_no_memory(scene):
    node = scene.node(**{**SMALL, "server__process_memory_max": "128MiB"})
    with node.wire() as wire, node.wire() as exempt:
        exempt.send(command("CLIENT", "NO-EVICT", "ON") + command("MULTI") + command("SET", "k", b"q" * 3000) * 10_000)
        assert [exempt.reply() for _ in range(10_002)][-1] == "QUEUED"
        assert wire.ask("CONFIG", "SET", "server.process_memory_max", "32MiB") == "OK"
        until(lambda: wire.ask("SET", "k", "v") == "OK", "writes to be accepted again")


@pytest.mark.slow
def test_tls_sessions_with_incomplete_records(scene):
    with within_small_limit(Authority(scene).node(**SMALL)) as connect:
        wire, others = connect(), []
        with contextlib.suppress(Closed, OSError):
            while len(others) < 900:
                others.append(connect())
        assert 200 < len(others) < 900 and wire.ask("SET", "k", b"v" * 100_000) == "OK"
        for other in others:
            os.write(other.socket.fileno(), b"\x17\3\3\x40\0" + b"x" * 16_000)
        # INFO may be refused until the evictions have freed memory.
        until(lambda: re.search(r"evicted_clients:[1-9]", str(wire.ask("INFO"))), "clients to be evicted")


def test_longer_names_are_data(scene):
    with within_small_limit(scene.node(**SMALL, eviction__policy="none")) as connect:
        wire = connect()
        assert wire.ask("MSET", *[word for i in range(2000) for word in (i, "v")]) == "OK"
        replies = [wire.ask("RENAME", i, f"{i:020000}") for i in range(2000)]
        assert replies[0] == "OK" and replies[-1].startswith("OOM") and wire.ask("DBSIZE") == 2000


def test_expiry_times_are_data(scene):
    wire = scene.node().wire()
    assert wire.ask("SET", "lasting", "v") == wire.ask("SET", "expiring", "v", "EX", 1000) == "OK"
    assert wire.ask("CONFIG", "SET", "server.process_memory_max", "1MiB") == "OK"
    assert str(wire.ask("EXPIRE", "lasting", 1000)).startswith("OOM") and wire.ask("TTL", "lasting") == -1
    assert wire.ask("GETEX", "lasting", "EX", 1000).startswith("OOM")
    assert wire.ask("EXPIRE", "expiring", 2000) == wire.ask("EXPIRE", "lasting", 0) == 1


def test_consumers_of_a_stream_are_data(scene):
    with within_small_limit(scene.node(**SMALL, eviction__policy="none")) as connect:
        wire = connect()
        assert wire.ask("XGROUP", "CREATE", "s", "g", "$", "MKSTREAM") == "OK"
        replies = [wire.ask("XREADGROUP", "GROUP", "g", f"{i:015000}", "STREAMS", "s", ">") for i in range(2500)]
        assert replies[0] is None and replies[-1].startswith("OOM") and wire.ask("DEL", "s") == 1
        until(lambda: wire.ask("SET", "k", "v") == "OK", "writes to be accepted again")


@contextlib.contextmanager
def nearly_full(scene, filler_mib=20):
    """Yields a connection to a node that cannot evict. It has space for 48 MiB of data, but not for a copy of them."""
    if where.sanitized():
        pytest.skip("a sanitizer has its own allocator")
    node = scene.node(server__process_memory_max="128MiB", eviction__policy="none")
    with node.wire() as wire:
        fill(wire, "filler", 10_000, filler_mib * MIB)
        yield wire
    assert has_kept_its_limit(node)


def test_removal_that_copies_a_sorted_set_for_its_undo(scene):
    with nearly_full(scene, filler_mib=0) as wire:
        n = 0
        while wire.ask("ZADD", "z", *[word for j in range(500) for word in (0, os.urandom(900))]) == 500:
            n += 500
        refusal = wire.ask("EVAL", "return redis.call('ZREMRANGEBYRANK', 'z', 1, -2)", 0)
        assert str(refusal).startswith("OOM") and wire.ask("ZCARD", "z") == n > 22_000


def repeat(wire, requests):
    """Sends the requests in pipelines, and returns the replies."""
    replies = []
    for first in range(0, len(requests), 100):
        wire.send(b"".join(requests[first:first + 100]))
        replies += [wire.reply() for _ in requests[first:first + 100]]
    return replies


def test_long_slow_log(scene):
    with within_small_limit(scene.node(**SMALL, server__slowlog_len=100_000, server__slowlog_threshold=0)) as connect:
        wire = connect()
        repeat(wire, [command("EXISTS", *[b"k" * 128] * 31)] * 8000)
        assert wire.ask("SLOWLOG", "LEN") > 128 and wire.ask("SET", "k", "v") == "OK"


def test_long_acl_log(scene):
    with within_small_limit(scene.node(**SMALL, acl__log_max=100_000)) as connect:
        wire, denied = connect(), connect()
        assert wire.ask("ACL", "SETUSER", "u", "on", "nopass", "+get") == denied.ask("AUTH", "u", "any") == "OK"
        repeat(denied, [command("GET", i) for i in range(26_000)])
        assert len(wire.ask("ACL", "LOG", 200)) == 200 and wire.ask("SET", "k", "v") == "OK"


@pytest.mark.slow
def test_users_with_many_short_rules(scene):
    selectors = ["(" + " ".join(f"~{i}" for i in range(33)) + ")"] * 256
    with within_small_limit(scene.node(**SMALL)) as connect:
        wire = connect()
        replies = [wire.ask("ACL", "SETUSER", i, *selectors) for i in range(50)]
        assert replies[0] == "OK" and replies[-1].startswith("OOM")
        assert wire.ask("SET", "k", "v") == "OK" and wire.ask("ACL", "DELUSER", 0) == 1


def test_command_with_many_keys_returns_its_memory(scene):
    wire = scene.node().wire()
    assert wire.ask("EXISTS", *["k"] * 200_000) == 0
    until(lambda: wire.info()["mem_account_clients"] < 4 * MIB, "the memory for the keys to be freed")


def library(name, n_bytes):
    return f"#!lua name={name}\nredis.register_function('{name}', function() return 1 end) --" + "x" * n_bytes


def test_cached_scripts_leave_memory_to_run_scripts(scene):
    with within_small_limit(scene.node(**SMALL)) as connect:
        wire = connect()
        shas = [wire.ask("SCRIPT", "LOAD", f"return {i} --" + "x" * 100_000) for i in range(170)]
        loaded = [wire.ask("FUNCTION", "LOAD", library(f"f{i}", 100_000)) for i in range(170)]
        assert loaded[0] == b"f0" and "library size limit exceeded" in loaded[-1]
        assert wire.ask("EVALSHA", shas[-1], 0) == 169 and wire.ask("EVAL", HOLD_MIB, 0, 4) == 4
        assert wire.ask("SCRIPT", "FLUSH") == wire.ask("FUNCTION", "FLUSH") == "OK"


@pytest.mark.slow
@pytest.mark.needs_wal
def test_script_caches_of_all_groups_share_one_limit(scene):
    cluster = Cluster(scene, cluster__groups=16, server__process_memory_max="128MiB", persistence__sync="never")
    wire = cluster.start_all().nodes[0].wire()
    assert [wire.ask("EVAL", f"return {i} --" + "x" * 300_000, 1, i) for i in range(400)] == list(range(400))
    assert max(node.wire().info()["mem_account_scripts"] for node in cluster.nodes) < 32 * MIB


@pytest.mark.slow
def test_cache_mode_limits_what_it_copies_into_each_group(scene):
    cluster = cache_cluster(scene, server__process_memory_max="128MiB").start_all()
    balanced(cluster)
    wire = cluster.nodes[0].wire()
    assert "library size limit exceeded" in wire.ask("FUNCTION", "LOAD", library("f", 8 * MIB))
    for i in range(15):
        wire.ask("SCRIPT", "LOAD", f"return {i} --" + "x" * 150_000)
        repeat(wire, [command("EVAL", "return 1", 1, key) for key in range(200)])
    assert max(node.wire().info()["mem_account_scripts"] for node in cluster.nodes) < 20 * MIB


@pytest.fixture
def large_and_small(scene):
    """Yields two nodes of a cluster. The first has the memory for many clients, and the second has not."""
    if where.sanitized():
        pytest.skip("a sanitizer has its own allocator")
    cluster = Cluster(scene, storage__max_memory="8MiB", persistence__sync="never")
    for i, limit in enumerate(("1GiB", "1GiB", "128MiB")):
        cluster.start(i, server__process_memory_max=limit)
    yield cluster.ready().nodes[0], cluster.nodes[2]


@pytest.mark.slow
@pytest.mark.needs_wal
def test_subscriptions_at_another_node(large_and_small):
    large, small = large_and_small
    subscribers, wire = [large.wire() for _ in range(4)], small.wire()
    assert subscribers[0].ask("SUBSCRIBE", "first")[2] == 1
    until(lambda: wire.ask("PUBSUB", "NUMSUB", "first")[1] == 1, "the subscription to be known")
    for i in range(300):
        subscribers[i % 4].ask("PSUBSCRIBE", f"{i}*" + "a?" * 20_000)
    assert subscribers[0].ask("UNSUBSCRIBE", "first")[0] == b"unsubscribe"
    until(lambda: small.wire().ask("PUBSUB", "NUMSUB", "first")[1] == 0, "all counts to arrive")
    assert has_kept_its_limit(small)


@pytest.mark.slow
@pytest.mark.needs_wal
def test_blocked_clients_at_another_node(large_and_small):
    large, small = large_and_small
    wire, blocked = large.wire(), [large.wire() for _ in range(100)]
    for i, other in enumerate(blocked):
        other.send(command("BLPOP", *[f"{{{i}}}{j:060000}" for j in range(15)], 0))
        until(lambda i=i: wire.info()["blocked_clients"] > i, "the client to block")
    assert small.wire().ask("SET", "k", "v") == "OK" and small.wire().info()["mem_account_clients"] < 48 * MIB


@pytest.mark.slow
def test_console_responses_that_are_not_read(scene):
    node = scene.node(**SMALL)
    with within_small_limit(node) as connect, contextlib.ExitStack() as stack:
        wire = connect()
        assert wire.ask("RPUSH", "list", *[b"\1" * 1000] * 200) == 200
        for _ in range(50):
            browser = stack.enter_context(socket.socket())
            browser.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1460)  # Otherwise the kernel takes it all.
            browser.connect(("127.0.0.1", node.health_port))
            browser.sendall(f"GET {API}key?key=list&count=200 HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n".encode())
            with contextlib.suppress(ConnectionError):
                assert browser.recv(12) in (b"HTTP/1.1 200", b"HTTP/1.1 503", b"")


def test_console_page_that_does_not_fit(scene):
    """The stream has 3 MB, but Jansson needs 20 MB for its 12,800 fields with their escapes."""
    node = scene.node(**SMALL)
    with within_small_limit(node) as connect:
        wire, console = connect(), Console(node)
        repeat(wire, [command("XADD", "stream", "*", *["f", b"\1" * 250] * 64)] * 200)
        assert console.call_once("GET", "key", key="stream", count=200)["error"]["message"] == "out of memory"
        until(lambda: wire.info()["mem_account_clients"] < MIB, "the request to return its memory")
        assert console.get("key", key="stream", count=10)


@pytest.mark.slow
def test_largest_sort_that_is_not_refused(scene):
    """The items of that SORT take nearly all free memory, so there is none for a copy of them."""
    if where.sanitized():
        pytest.skip("a sanitizer has its own allocator")
    node = scene.node(server__process_memory_max="256MiB")
    with node.wire() as wire:
        assert repeat(wire, [command("RPUSH", "list", *list(range(10)) * 1000)] * 540)[-1] == 5_400_000
        assert wire.ask("SORT", "list", "LIMIT", 0, 1).startswith("OOM")
        while (reply := wire.ask("SORT", "list", "LIMIT", 0, 1)) != [b"0"]:
            assert reply.startswith("OOM") and wire.ask("LTRIM", "list", 200_000, -1) == "OK"
        assert wire.ask("LLEN", "list") > 3_000_000
    assert resident_bytes(node, "VmHWM") - resident_bytes(node, "RssFile") <= 256 * MIB


def test_members_that_share_the_scores_of_long_members_are_added_together(scene):
    with nearly_full(scene) as wire:
        assert set(repeat(wire, [command("ZADD", "z", i, os.urandom(1000)) for i in range(30_000)])) == {1}
        reply = wire.ask("ZADD", "z", *[word for i in range(30_000) for word in (i, i)])
        assert wire.ask("ZCARD", "z") == (60_000 if reply == 30_000 else 30_000)


def test_a_write_that_needs_far_more_than_its_arguments_is_rolled_back(scene):
    """Each new member makes the set store a second copy of the long member that has the same score."""
    with nearly_full(scene) as wire:
        assert repeat(wire, [command("ZADD", "z", i, os.urandom(100_000)) for i in range(400)]) == [1] * 400
        reply = wire.ask("ZADD", "z", *[word for i in range(400) for word in (i, i)])
        assert "not enough free memory" in reply and wire.ask("ZCARD", "z") == 400
        assert wire.ask("ZADD", "z", 1000, "a", 1001, "b") == 2


def test_overwriting_large_fields_needs_no_memory_for_undo(scene):
    with nearly_full(scene) as wire:
        for field in "ab":
            assert wire.ask("HSET", "h", field, os.urandom(20 * MIB)) == 1
        assert next(i for i in range(300) if wire.ask("SET", i, os.urandom(100_000)) != "OK") > 10
        assert wire.ask("DEL", *range(10)) == 10
        assert wire.ask("HSET", "h", "a", "x", "b", "y") == 0 and wire.ask("HGET", "h", "a") == b"x"


@pytest.mark.parametrize("compacts", ["true", "false"])
def test_values_of_changing_sizes_are_never_refused(scene, compacts):
    """Reads make scattered keys survive, and those keep their pages resident."""
    node = full_node(scene, 128, storage__compact=compacts)
    with node.wire() as wire:
        for size in (3000, 17_000, 500, 30_000):
            for part in range(8):
                fill(wire, f"{size}:{part}:", size, 6 * MIB)
                wire.ask("TOUCH", *[f"{size}:{part}:{i}" for i in range(0, 6 * MIB // size, 5)])
        assert wire.info()["used_memory"] > 62 * MIB and has_kept_its_limit(node)


def test_large_values_work_with_a_preloaded_allocator(scene):
    if where.sanitized():
        pytest.skip("a sanitizer must be the first library")
    with scene.node(env={"LD_PRELOAD": "libc.so.6"}).wire() as wire:
        assert wire.ask("SET", "k", b"v" * 100_000) == "OK" and wire.ask("DEL", "k") == 1 and wire.ask("PING") == "PONG"
