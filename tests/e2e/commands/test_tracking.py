"""This suite tests every mode of client-side caching. No cached value may be older than an acknowledged write."""
import select
import threading
import time

import pytest

from kit.cluster import Cluster, status
from kit.modes import in_memory, on, with_a_wal
from kit.network import Network
from kit.preload import preloaded
from kit.settle import settle
from kit.until import until
from kit.wire import Closed, Refused, command, on_each_thread

pytestmark = pytest.mark.races

STEADY = {"server__threads": 2, "persistence__sync": "never"}


class Reader:
    """A Reader is a RESP3 client with a local cache, like those of client libraries."""

    def __init__(self, node, *options):
        self.wire, self.cache, self.received = node.wire(), {}, []
        self.wire.ask("HELLO", 3)
        until(lambda: self.wire.ask("CLIENT", "TRACKING", "ON", *options) == "OK", "tracking to begin")

    def reply(self):
        while isinstance(said := self.wire.reply(), list) and said[:1] == [b"invalidate"]:
            self.received += [None] if said[1] is None else [key.decode() for key in said[1]]
            for key in list(self.cache) if said[1] is None else said[1]:
                self.cache.pop(key, None)
        return said

    def ask(self, *words):
        self.wire.send(command(*words))
        return self.reply()

    def fetch(self, keys):
        self.wire.send(b"".join(command("GET", key) for key in keys))
        for key in keys:
            if not isinstance(value := self.reply(), Refused):
                self.cache[key] = int(value or 0)

    def news(self):
        """Returns the keys that were invalidated since the last call. None stands for all keys."""
        assert self.ask("PING") == "PONG"
        received, self.received = self.received, []
        return received


def a_read_after_an_own_write_is_tracked(node, writer):
    write, read = ("SET", "mine", 1), ("GET", "mine")
    script = "redis.call('set', KEYS[1], 1) return redis.call('get', KEYS[1])"
    reader = Reader(node, "NOLOOP")
    for commands in [("MULTI",), write, read, ("EXEC",)], [write, read], [("EVAL", script, 1, "mine")]:
        reader.wire.send(b"".join(command(*words) for words in commands))
        assert [reader.reply() for _ in commands][-1] in (b"1", ["OK", b"1"]) and reader.news() == []
        assert writer.ask("SET", "mine", 2) == "OK" and reader.news() == ["mine"], commands


def caching_applies_to_the_rest_of_its_transaction(node, writer):
    for mode, word, tracked in ("OPTIN", "YES", ["inside"]), ("OPTOUT", "NO", ["earlier", "later"]):
        reader = Reader(node, mode)
        commands = [("MULTI",), ("SET", "{t}", 1), ("GET", "{t}earlier"), ("CLIENT", "CACHING", word),
                    ("GET", "{t}inside"), ("EXEC",), ("GET", "{t}later")]
        reader.wire.send(b"".join(command(*words) for words in commands))
        assert [reader.reply() for _ in commands][-2][2] == "OK"
        for key in "earlier", "inside", "later":
            assert writer.ask("SET", "{t}" + key, 1) == "OK"
        assert reader.news() == ["{t}" + key for key in tracked]
        reader.wire.close()


def modes(node, writer):
    plain, optin, optout = Reader(node), Reader(node, "OPTIN"), Reader(node, "OPTOUT", "NOLOOP")
    bcast = Reader(node, "BCAST", "PREFIX", "a", "PREFIX", "h")
    for reader, word in (optin, "YES"), (optout, "NO"):
        assert reader.ask("CLIENT", "CACHING", word) == "OK"
    for reader in plain, optin, optout:
        reader.ask("GET", "a")
        for words in ("MULTI",), ("HGETALL", "h"), ("EXEC",), ("EVAL", "return redis.call('get', KEYS[1])", 1, "s"):
            reader.ask(*words)
    for words in ("SET", "a", 1), ("HSET", "h", "f", 1), ("SET", "s", 1), ("SET", "a", 2), ("SET", "other", 1):
        writer.ask(*words)
    assert [each.news() for each in (plain, optin, optout)] == [["a", "h", "s"], ["a"], ["h", "s"]]
    assert bcast.news() == ["a", "h", "a"]

    for reader, expected in (plain, ["own"]), (optout, []):
        reader.ask("GET", "own")
        assert reader.ask("SET", "own", 1) == "OK" and not reader.received and reader.news() == expected
    for words in ("MULTI",), ("SET", "brief", 1, "PX", 100), ("GET", "brief"):
        optout.ask(*words)
    assert optout.ask("EXEC") == ["OK", b"1"]
    until(lambda: "brief" in optout.news(), "the key that expires to be invalidated")

    a_read_after_an_own_write_is_tracked(node, writer)
    caching_applies_to_the_rest_of_its_transaction(node, writer)

    receiver, redirected = node.wire(), node.wire()
    number = receiver.ask("CLIENT", "ID")
    receiver.ask("SUBSCRIBE", "__redis__:invalidate")
    assert redirected.ask("CLIENT", "TRACKING", "ON", "REDIRECT", number) == "OK"
    assert redirected.ask("CLIENT", "GETREDIR") == number and b"flags=t" in redirected.ask("CLIENT", "INFO")
    redirected.ask("GET", "a")
    writer.ask("DEL", "a")
    assert receiver.reply() == [b"message", b"__redis__:invalidate", [b"a"]]
    assert bcast.news() == ["a"] and bcast.ask("RESET") == "RESET" and writer.ask("FLUSHALL") == "OK"
    assert receiver.reply()[2] is None and plain.news() == [None] and bcast.news() == []


@on(in_memory, with_a_wal)
def test_all_modes(scene, start):
    node = start()
    modes(node, node.wire())


def test_the_table_is_bounded(scene):
    node = scene.node(tracking__max_keys=10, tracking__max_memory="64KiB")
    reader, wire = Reader(node), node.wire()
    reader.fetch([b"%d" % i for i in range(25)])
    assert set(reader.news()) == {str(i) for i in range(15)} and wire.info()["tracking_total_keys"] == 10
    reader.fetch([b"%9999d" % i for i in range(10)])
    reader.news()
    assert wire.info()["tracking_used_memory"] <= 65536 and wire.info()["tracking_total_keys"] == len(reader.cache)
    reader.wire.close()
    until(lambda: wire.info()["tracking_used_memory"] == wire.info()["tracking_clients"] == 0, "the table to be empty")


def comes_before_the_ok(reader, writer, n):
    """Checks that invalidations precede the writer's reply. A busy kernel may reorder a few packets on loopback."""
    n_late = 0
    for i in range(n):
        reader.ask("GET", "k")
        writer.send(command("SET", "k", i) + command("PING"))
        assert writer.reply() == "OK"
        n_late += not select.select([reader.wire.socket], [], [], 0)[0]
        assert writer.reply() == "PONG" and reader.news() == ["k"]
    assert n_late <= 2, f"{n_late} of {n} invalidations came after the OK"


def test_the_invalidation_is_there_before_the_ok(scene):
    node = scene.node()
    reader, writer = Reader(node), node.wire()
    assert (b"io-thread=0" in reader.ask("CLIENT", "INFO")) != (b"io-thread=0" in writer.ask("CLIENT", "INFO"))
    comes_before_the_ok(reader, writer, 200)


@pytest.mark.pause_points
def test_a_write_waits_for_an_invalidation_of_all_keys(scene, pauses):
    """The keys times the BCAST readers exceed the time budget, while the thread of another reader is stuck."""
    node = scene.node(env=pauses.env, server__threads=2, storage__partitions=16, server__command_timeout="60s")
    stuck, writer = on_each_thread(node, 2)
    thread_of = lambda wire: wire.ask("CLIENT", "INFO").split(b"io-thread=")[1].split()[0]
    crowd = [node.wire() for _ in range(300)]
    for wire in crowd:
        if thread_of(wire) == thread_of(writer):
            assert wire.ask("HELLO", 3) and wire.ask("CLIENT", "TRACKING", "ON", "BCAST", "PREFIX", "b") == "OK"
    assert stuck.ask("HELLO", 3) and stuck.ask("CLIENT", "TRACKING", "ON") == "OK" and stuck.ask("GET", "{x}") is None
    with pauses.at("pause-script-after-log"):
        stuck.send(command("EVAL_RO", "redis.log(redis.LOG_WARNING, 'at the pause')", 1, "{y}"))
        pauses.wait("pause-script-after-log")
        assert writer.ask("MSET", *(word for i in range(40_000) for word in (f"b{{x}}{i}", 1)), "{x}", 1) == "OK"
        assert writer.info()["tracking_wait_timeouts"] > 0
    assert [b"invalidate", None] in [stuck.reply(), stuck.reply()]


class History:
    """A History increments counters on some nodes and caches them on others.

    When a PONG arrives, each cached key must reflect every write that was acknowledged before the PING was sent.
    """
    KEYS = [b"k%d" % i for i in range(3)]

    def __init__(self, writers, readers):
        self.answered, self.wrong, self.is_over = dict.fromkeys(self.KEYS, 0), [], False
        self.n_writes, self.n_hits = 0, 0
        self.threads = [threading.Thread(target=self.guarded, args=(self.write, node.wire())) for node in writers]
        self.threads += [threading.Thread(target=self.guarded, args=(self.read, Reader(node, *options), i % 2))
                         for node in readers for i, options in enumerate(([], [], ["BCAST"]))]

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.is_over = True
        for thread in self.threads:
            thread.join()
        assert not self.wrong, self.wrong[0]

    def guarded(self, run, *args):
        try:
            while not self.is_over:
                run(*args)
                time.sleep(.001)  # This limits the rate and does not wait for anything.
        except (Closed, ConnectionError):
            pass  # The client's node was killed.
        except Exception as error:  # pylint: disable=broad-except
            self.wrong.append(repr(error))

    def write(self, wire):
        key = self.KEYS[self.n_writes % len(self.KEYS)]
        if isinstance(value := wire.ask("INCR", key), int):
            self.answered[key] = max(self.answered[key], value)
            self.n_writes += 1

    def read(self, reader, writes_too):
        if writes_too:  # Its reads are then queued after a write whose reply waits for other readers.
            reader.wire.send(command("INCR", "other"))
            missing = [key for key in [b"other", *self.KEYS] if key not in reader.cache]
            reader.wire.send(b"".join(command("GET", key) for key in missing))
            reader.reply()
            reader.cache.update((key, int(value or 0)) for key in missing
                                if not isinstance(value := reader.reply(), Refused))
        else:
            reader.fetch([key for key in self.KEYS if key not in reader.cache])
        answered = dict(self.answered)
        reader.news()
        for key in answered.keys() & reader.cache.keys():
            assert reader.cache[key] >= answered[key], f"{key} is {reader.cache[key]}, not {answered[key]}"
            self.n_hits += 1

    def goes_on(self, n):
        n_writes, n_hits = self.n_writes + n, self.n_hits + n // 10
        until(lambda: self.wrong or (self.n_writes >= n_writes and self.n_hits >= n_hits), "writes and hits", 90)


@on(in_memory, with_a_wal)
def test_a_history(scene, start):
    node = start(server__threads=3)
    with History([node] * 2, [node] * 2) as history:
        history.goes_on(600)
    assert node.wire().info()["tracking_wait_timeouts"] == 0, "replies have waited for each other"


def leader_of(cluster):
    names = [cluster.name(i) for i in range(len(cluster.nodes))]
    return names.index(until(lambda: next(iter({cluster.status(0)["leaders"][0]} & set(names)), None), "a leader"))


@pytest.mark.slow
@pytest.mark.timeout(120)
def test_through_any_node(scene):
    cluster = Cluster(scene, **STEADY).start_all().calm()
    leader = leader_of(cluster)
    nodes = cluster.nodes[leader:] + cluster.nodes[:leader]
    for reader, writer in (1, 2), (0, 1):
        modes(nodes[reader], nodes[writer].wire())
        settle(*nodes)  # A follower that applies the FLUSHALL later would invalidate the next reader's keys.
    comes_before_the_ok(Reader(nodes[1]), nodes[2].wire(), 100)
    with History(nodes, nodes) as history:
        history.goes_on(300)
    cluster.stop_all()


def cache_a_key(reader):
    def is_cached():
        reader.fetch([b"k"])
        return not reader.news() and reader.cache
    until(is_cached, "the node to have a lease")


@pytest.mark.slow
@pytest.mark.elections("2s")
@pytest.mark.timeout(120)
def test_the_lease_ends_as_soon_as_another_leader_is_known(scene):
    """The node sends its reads to the new leader at once, although that leader may not know of its readers."""
    cluster = Cluster(scene, tracking__lease="8s", **STEADY).start_all().calm()
    reader, admin = Reader(cluster.nodes[0]), cluster.nodes[0].wire()
    for _ in range(4):
        cache_a_key(reader)
        leader = status(admin)["groups"][0]["leader"]
        target = cluster.name(2 if leader == cluster.name(1) else 1)
        while status(admin)["groups"][0]["leader"] == leader:  # A pause would let the node's timer run.
            admin.ask("LOOM.CLUSTER", "TRANSFER", 0, target)
        assert None in reader.news()
    cluster.stop_all()


@pytest.mark.slow
@pytest.mark.elections("2s")
@pytest.mark.timeout(120)
def test_a_leader_that_steps_down_has_no_lease_from_itself(scene):
    """Otherwise one follower could renew its lease after a partition, without the new leader."""
    cluster = Cluster(scene, tracking__lease="60s", **STEADY).start_all().calm()
    leader = leader_of(cluster)
    reader = Reader(cluster.nodes[leader])
    cache_a_key(reader)
    for i in {0, 1, 2} - {leader}:
        cluster.kill(i)
    until(lambda: None in reader.news(), "the former leader to invalidate all keys", 30)
    cluster.kill(leader)


@pytest.mark.timeout(120)
def test_the_first_reader_does_not_miss_an_uncommitted_write(scene):
    """A write that ran while the cluster had no reader sends no invalidation when it commits."""
    hang = scene.directory / "sync hangs"
    options = {**STEADY, "persistence__sync": "always"}
    cluster = Cluster(scene, env=preloaded(sync_hangs=hang), **options).start_all().calm()
    leader = leader_of(cluster)
    writer, observer = cluster.nodes[leader].wire(), cluster.nodes[leader].wire()
    hang.touch()
    writer.send(command("SET", "k", 1))
    until(lambda: b"db0" in observer.ask("INFO", "keyspace"), "the leader to execute the write")
    reader = Reader(cluster.nodes[leader - 1])
    reader.wire.send(command("GET", "k"))
    select.select([reader.wire.socket], [], [], .3)  # Only a wrong reply can arrive in this time.
    hang.unlink()
    reader.cache[b"k"] = reader.reply()
    assert writer.reply() == "OK"
    reader.news()
    assert reader.cache.get(b"k", b"1") == b"1", reader.cache
    cluster.stop_all()


def troubled(scene, n_nodes, n_rounds):
    network = Network(scene, n_nodes)
    options = {**STEADY, "server__threads": 1, "cluster__wait": "500ms"}
    cluster = Cluster(scene, n=n_nodes, network=network, **options).start_all().calm()
    with History(cluster.nodes, cluster.nodes) as history:
        for _ in range(n_rounds):
            history.goes_on(50)
            leader = leader_of(cluster)
            follower = (leader + 1) % n_nodes
            cluster.pause(follower)  # Writes continue without it after a delay.
            history.goes_on(50)
            cluster.resume(follower)
            history.goes_on(50)
            network.cut(leader)  # Its readers must not keep stale values under a new leader.
            history.goes_on(50)
            network.heal()
            cluster.ready()
        history.goes_on(50)
        cluster.kill(leader_of(cluster))
        history.goes_on(50)
    assert sum(node.wire().info()["tracking_cache_drops"] for node in cluster.nodes if node) > 0
    cluster.stop_all()


@pytest.mark.slow
@pytest.mark.elections("500ms")
@pytest.mark.timeout(180)
def test_a_pause_a_partition_and_a_failover(scene):
    troubled(scene, 3, 1)


@pytest.mark.elections("500ms")
@pytest.mark.long
def test_with_nodes_that_have_no_replica(scene):
    troubled(scene, 5, 5)


@pytest.mark.slow
def test_a_flush_leaves_a_large_table_to_the_background(scene):
    node = scene.node(tracking__max_memory="64MiB")
    reader, writer = Reader(node), node.wire()
    for first in range(0, 200_000, 10_000):
        reader.ask("EXISTS", *range(first, first + 10_000))
    writer.send(command("FLUSHALL", "ASYNC") + command("INFO", "stats"))
    assert writer.reply() == "OK" and b"tracking_total_keys:0" not in writer.reply()
    assert reader.news() == [None] and reader.ask("GET", 199_999) is None
    assert writer.ask("SET", 199_998, "v") == "OK"
    until(lambda: writer.info()["tracking_total_keys"] == 1, "the flushed keys to leave the table")
    assert writer.ask("SET", 199_999, "v") == "OK" and reader.news() == ["199999"]


@pytest.mark.timing
def test_a_reader_waits_for_a_lease_that_its_node_has_just_given_up(scene):
    """A node without readers keeps its lease for one period. The second reader arrives in the next period."""
    node = Cluster(scene, tracking__lease="2s").start_all().calm().nodes[0]
    for _ in range(2):
        reader, began = Reader(node), time.monotonic()
        reader.fetch(["k"])
        assert reader.news() == []
        reader.wire.close()
        until(lambda began=began: time.monotonic() > began + 2.5, "the next period")
