"""This suite tests databases that have a memory limit and a policy of their own.

In most tests, database 1 is a queue that must lose nothing, and database 2 is a cache that must evict.
"""
import signal
import threading

import pytest

from kit.cluster import LOW_OVERHEAD, Cluster, lead
from kit.durable import Durable, ask_all
from kit.loomctl import ctl
from kit.placement import view
from kit.tier import BACKENDS, on_disk
from kit.until import until
from kit.wire import Refused, command

MIB = 1 << 20
QUEUE, CACHE = 1, 2
SECTIONS = {"storage__max_memory": 4 * MIB, "database_DOT_1__max_memory": MIB, "database_DOT_1__policy": "noeviction",
            "database_DOT_2__max_memory": MIB, "database_DOT_2__policy": "lru"}
SPACIOUS = {**SECTIONS, "storage__max_memory": 6 * MIB, "server__script_busy_after": "1ms"}
VALUE = "v" * 1000
FILE = """[storage]
max_memory = {node}MiB
[database.1]
max_memory = {queue}MiB
policy = {policy}
[database.2]
max_memory = 2MiB
"""


def select(node, db):
    wire = node.wire(limit_s=40)
    assert wire.ask("SELECT", db) == "OK"
    return wire


def pool(wire, db):
    fields = (field.split("=") for field in wire.info()[f"database_{db}"].split(","))
    return {name: value if name == "policy" else int(value) for name, value in fields}


def is_empty(wire, db):
    """The instances of the policy count for an empty database too."""
    return pool(wire, db)["keys"] == 0 and pool(wire, db)["used_bytes"] < 10_000


def is_oom(reply):
    return isinstance(reply, Refused) and reply.startswith("OOM")


def ask_until_decided(wire, commands):
    """Returns the replies to idempotent commands. It repeats those that fail because a leader has changed."""
    replies = {}

    def are_decided():
        left = [words for words in commands if words not in replies]
        replies.update((words, reply) for words, reply in zip(left, ask_all(wire, left))
                       if not isinstance(reply, Refused) or is_oom(reply))
        return len(replies) == len(commands)
    until(are_decided, "a reply to each command", 60)
    return [replies[words] for words in commands]


def write(wire, prefix, n):
    """Sets n keys, and returns those that were accepted."""
    keys = [f"{prefix}{i}" for i in range(n)]
    replies = ask_until_decided(wire, [("SET", key, VALUE) for key in keys])
    return [key for key, reply in zip(keys, replies) if reply == "OK"]


def n_present(wire, keys):
    return sum(ask_until_decided(wire, [("EXISTS", key) for key in keys]))


def flood(node, prefix):
    """Writes more than their limits to the cache and to a database without a section. No write may be refused."""
    for db, n in ((CACHE, 1500), (0, 2500)):
        with select(node, db) as wire:
            assert len(write(wire, prefix, n)) == n


def check_queue_beside_cache(node):
    """Fills all databases, and returns the keys that the queue has accepted."""
    queue = select(node, QUEUE)
    jobs = write(queue, "early", 300)
    flood(node, "first")
    jobs += write(queue, "{one slot}", 400)
    assert len(jobs) == 700, "a full cache made the queue refuse writes"
    jobs += write(queue, "late", 2000)
    assert 800 < len(jobs) < 2700
    flood(node, "second")
    assert n_present(queue, jobs) == len(jobs) and pool(queue, QUEUE)["evicted_keys"] == 0
    return jobs


def test_a_queue_beside_a_cache(scene):
    node = scene.node(**SECTIONS)
    jobs = check_queue_beside_cache(node)
    queue, cache, other = (select(node, db) for db in (QUEUE, CACHE, 0))
    cached = pool(cache, CACHE)
    assert 0.9 * MIB < cached["used_bytes"] <= MIB and cached["evicted_keys"] == 3000 - cached["keys"]
    assert pool(queue, QUEUE)["used_bytes"] <= MIB and pool(other, "shared")["max_bytes"] == 2 * MIB
    assert pool(queue, QUEUE)["rejected_writes"] == 2700 - len(jobs)
    for words in (("RPUSH", "list"), ("HSET", "hash", "field"), ("XADD", "stream", "*", "field"), ("APPEND", "text")):
        assert is_oom(ask_all(queue, [(*words, VALUE)] * 100)[-1]), words
    assert len(write(other, "third", 2500)) == 2500 and pool(cache, CACHE) == cached

    for wire, limit, policy in ((queue, MIB, "noeviction"), (cache, MIB, "lru"), (other, 4 * MIB, "wtinylfu")):
        assert (wire.info()["maxmemory"], wire.info()["maxmemory_policy"]) == (limit, policy)
        assert wire.ask("CONFIG", "GET", "maxmemory", "maxmemory-policy") == [
            b"maxmemory", b"%d" % limit, b"maxmemory-policy", policy.encode()]
    metrics = node.metrics()
    assert metrics['loomcache_database_info{db="1",policy="none"}'] == 1 and metrics["loomcache_max_bytes"] == 4 * MIB
    assert metrics['loomcache_database_used_bytes{db="2"}'] == cached["used_bytes"]
    assert metrics['loomcache_database_evictions_total{db="2"}'] == cached["evicted_keys"]
    assert queue.ask("FLUSHDB") == "OK" and is_empty(queue, QUEUE) and pool(cache, CACHE) == cached
    assert len(write(queue, "again", 800)) == 800


def check_commands_across_databases(node):
    queue, cache = select(node, QUEUE), select(node, CACHE)
    large = "x" * 400_000
    assert len(write(cache, "cached", 1500)) == 1500 and queue.ask("SET", "large", large) == "OK"

    # A large value evicts only from its destination, and is kept there.
    assert is_oom(queue.ask("SET", "huge", "x" * MIB)) and is_oom(cache.ask("SET", "huge", "x" * MIB))
    assert queue.ask("COPY", "large", "copy", "DB", CACHE) == 1 and cache.ask("EXISTS", "copy") == 1
    assert queue.ask("MOVE", "large", CACHE) == 1 and cache.ask("EXISTS", "large") == 1
    assert pool(cache, CACHE)["used_bytes"] <= MIB and is_empty(queue, QUEUE)

    jobs = write(queue, "job", 1200)
    assert is_oom(cache.ask("MOVE", "large", QUEUE)) and is_oom(cache.ask("COPY", "large", "copy", "DB", QUEUE))
    assert cache.ask("EXISTS", "large") == 1
    transaction = [("MULTI",), ("SET", "also", large), ("SELECT", QUEUE), ("SET", "also", large), ("EXEC",)]
    assert "OOM" in ask_all(select(node, CACHE), transaction)[-1] and cache.ask("EXISTS", "also") == 0
    transaction = [("MULTI",), ("SELECT", CACHE), ("SET", "also", large), ("EXEC",)]
    assert ask_all(select(node, QUEUE), transaction)[-1] == ["OK", "OK"] and cache.ask("EXISTS", "also") == 1

    # A script that has written to the cache may not exceed the limit of the queue.
    script = "redis.call('set', 'a', 1) redis.call('select', 1) return redis.call('set', 'b', string.rep('x', 50000))"
    assert "OOM" in cache.ask("EVAL", script, 0) and pool(queue, QUEUE)["used_bytes"] <= MIB

    # The rollback of a killed script restores the accounts of both databases.
    before = pool(queue, QUEUE)
    script = ("redis.call('select', 1) redis.call('del', 'job0') redis.call('move', 'job1', 2) "
              "redis.call('swapdb', 1, 3) redis.log(redis.LOG_WARNING, 'spinning') while true do end")
    cache.send(command("EVAL", script, 0))
    node.wait_log("spinning")
    until(lambda: queue.ask("SCRIPT", "KILL") == "OK", "the kill")
    assert "killed" in cache.reply() and pool(queue, QUEUE) == before

    # The limits stay with the numbers of the databases.
    assert len(write(select(node, 0), "other", 1500)) == 1500 and is_oom(queue.ask("SWAPDB", 0, QUEUE))
    assert queue.ask("SWAPDB", QUEUE, 3) == "OK" and is_empty(queue, QUEUE)
    assert queue.ask("SWAPDB", 3, QUEUE) == "OK" and pool(queue, QUEUE)["keys"] == before["keys"]
    flood(node, "last")
    assert n_present(queue, jobs) == len(jobs)
    return jobs


def test_commands_across_databases(scene):
    check_commands_across_databases(scene.node(**SPACIOUS))


@pytest.mark.timeout(120)
def test_with_a_wal(scene):
    life = Durable(scene, **SPACIOUS, persistence__sync="never")
    jobs = check_commands_across_databases(life.start())
    for _ in ("from the WAL", "from a snapshot"):
        n_cached = pool(life.node.wire(), CACHE)["keys"]
        queue = select(life.restart(), QUEUE)
        assert pool(queue, QUEUE)["keys"] == len(jobs) and 0 < pool(queue, CACHE)["keys"] <= n_cached
        flood(life.node, "restarted")
        assert n_present(queue, jobs) == len(jobs) and len(write(queue, "refused", 100)) < 50
        assert queue.ask("SAVE") == "OK"
        jobs += [key for key in (f"refused{i}" for i in range(100)) if key not in jobs and queue.ask("EXISTS", key)]

    # A limit that is lower than the data refuses writes, and loses nothing.
    queue = select(life.restart(database_DOT_1__max_memory=MIB // 2), QUEUE)
    flood(life.node, "lowered")
    assert n_present(queue, jobs) == len(jobs) and is_oom(queue.ask("SET", "one more", VALUE))


@pytest.mark.timeout(120)
def test_with_a_storage_backend(scene):
    """Only the databases without a section use the backend. The others count fully after a warm start too."""
    life = Durable(scene, **{**on_disk(scene.directory / "values", BACKENDS[0]), **SECTIONS},
                   server__persistence_enabled="false", storage__save_within="60s")
    assert life.start().wire().ask("SWAPDB", 0, QUEUE) == "OK"
    jobs = check_queue_beside_cache(life.node)
    life.stop()
    queue = select(life.start(), QUEUE)
    assert pool(queue, "shared")["keys"] == 5000 and pool(queue, CACHE)["keys"] < 1100
    assert pool(queue, QUEUE)["used_bytes"] > 0.9 * MIB, pool(queue, QUEUE)
    assert len(write(queue, "refused", 100)) < 50
    assert set(ask_all(queue, [("GET", key) for key in jobs])) == {VALUE.encode()}


@pytest.mark.needs_wal
def test_invalid_sections_are_refused_with_file_and_line(scene):
    for text, expected in (
            (FILE.format(node=4, queue=3, policy="none"),
             "bad.ini:7: [database.2] max_memory = 2MiB: the limits of the databases add up to 5242880 bytes"),
            (FILE.format(node=4, queue=0, policy="none"), "bad.ini:5: [database.1] policy = none: a database needs"),
            (FILE.format(node=4, queue=1, policy="siev"), "bad.ini:5: [database.1] policy = siev: "),
            (FILE.format(node=4, queue=1, policy="auto"), "bad.ini:5: [database.1] policy = auto: there is no auto"),
            ("[database.16]\nmax_memory = 1MiB\n", "bad.ini:2: unknown section [database.16]"),
            ("[plugins]\ndisable = pools\n[database.1]\nmax_memory = 1MiB\n", "needs plugin pools")):
        path = scene.file("bad.ini", text)
        for node in (scene.bare("--check-config", path), scene.node(path, wait=False)):
            assert node.ended() == 2 and expected in node.log(), node.log()


def test_limits_that_leave_nothing_for_the_other_databases(scene):
    node = scene.node(**{**SECTIONS, "storage__max_memory": 2 * MIB}, storage__max_items=10)
    assert is_oom(node.wire().ask("SET", "key", "value")) and is_oom(node.wire().ask("RPUSH", "key", "value"))
    cache = select(node, CACHE)
    assert len(write(select(node, QUEUE), "job", 800)) == 800
    assert set(ask_all(cache, [("SET", i, 1) for i in range(40000)])) == {"OK"}
    assert pool(cache, CACHE)["keys"] > 10000 and cache.info()["used_memory_dataset"] <= 2 * MIB


def test_timers_of_hash_fields_count_for_their_own_database(scene):
    node = scene.node(**SECTIONS)
    queue = select(node, QUEUE)
    ask_all(queue, [("HSETEX", f"{i:0500}", "EX", 1000, "FIELDS", 1, "field", 1) for i in range(500)])
    used = pool(queue, QUEUE)["used_bytes"]
    assert used > 500_000 and pool(queue, "shared")["used_bytes"] < 200_000
    assert queue.ask("SWAPDB", QUEUE, 0) == "OK" and is_empty(queue, QUEUE)
    assert queue.ask("SWAPDB", QUEUE, 0) == "OK" and pool(queue, QUEUE)["used_bytes"] == used
    assert queue.ask("FLUSHALL") == "OK" and is_empty(queue, QUEUE)


def test_changes_at_run_time(scene):
    path = scene.file("node.ini", "[storage]\nmax_memory = 8MiB\n")
    node = scene.node(path)
    queue, cache, other = (select(node, db) for db in (QUEUE, CACHE, 0))
    jobs = write(queue, "job", 1500)
    assert "database_shared" not in queue.info()

    def reload(words, **values):
        path.write_text(FILE.format(**values))
        node.process.send_signal(signal.SIGHUP)
        node.wait_log(words)

    # The keys that a database already has move into its new pool.
    reload("[database.2] max_memory = 2MiB was applied", node=8, queue=4, policy="none")
    assert pool(queue, QUEUE)["keys"] == 1500 and pool(queue, "shared")["keys"] == 0
    reload("node.ini:7: [database.2] max_memory = 2MiB: the limits of the databases", node=8, queue=7, policy="none")
    reload("[storage] max_memory = 5MiB was applied", node=5, queue=2, policy="none")
    assert [pool(queue, db)["max_bytes"] for db in (QUEUE, CACHE, "shared")] == [2 * MIB, 2 * MIB, MIB]

    assert "add up to" in other.ask("CONFIG", "SET", "maxmemory", "3mb")
    assert "add up to" in queue.ask("CONFIG", "SET", "maxmemory", "4mb")
    assert "siev" in queue.ask("CONFIG", "SET", "maxmemory-policy", "siev")
    assert len(write(cache, "cached", 3000)) == 3000
    assert other.ask("CONFIG", "SET", "maxmemory-policy", "sieve") == "OK"
    assert [pool(queue, db)["policy"] for db in (QUEUE, CACHE, "shared")] == ["none", "sieve", "sieve"]
    assert cache.ask("CONFIG", "SET", "maxmemory", "1mb", "maxmemory-policy", "ALLKEYS-LFU") == "OK"
    assert other.ask("CONFIG", "SET", "eviction.lfu.samples", 7) == "OK"
    until(lambda: pool(cache, CACHE)["used_bytes"] <= MIB, "the cache to shrink")
    until(lambda: cache.info()["eviction_swap_left"] == 0, "the policy swaps to end")
    assert (cache.info()["maxmemory_policy"], other.info()["maxmemory_policy"]) == ("allkeys-lfu", "sieve")
    assert other.ask("CONFIG", "REWRITE") == "OK" and "max_memory = 1MiB\npolicy = allkeys-lfu" in path.read_text()
    assert n_present(queue, jobs) == 1500

    assert other.ask("CONFIG", "SET", "database.1.max_memory", 0, "database.1.policy", "") == "OK"
    assert "database_1" not in queue.info() and queue.info()["maxmemory_policy"] == "sieve"
    assert pool(queue, "shared")["keys"] == 1500

    assert other.ask("CONFIG", "SET", "database.0.max_memory", MIB) == "OK" and other.info()["maxmemory"] == MIB
    assert f":{5 * MIB}," in ctl(node, "status", "--json")[0]


def test_a_queue_survives_changes_of_the_node_and_its_section_together(scene):
    """The queue is over its limit and a client keeps writing, so any moment with an evicting policy would lose keys."""
    without = "[storage]\nmax_memory = 1MiB\n[eviction]\npolicy = none\n"
    within = "[storage]\nmax_memory = 1MiB\n[eviction]\npolicy = lru\n[database.1]\nmax_memory = 512KiB\npolicy = {}\n"
    path = scene.file("node.ini", without)
    node = scene.node(path)
    queue, other, writer = (select(node, db) for db in (QUEUE, 0, QUEUE))
    jobs = write(queue, "job", 1200)
    stopping = threading.Event()

    def keep_writing():
        while not stopping.is_set():
            ask_all(writer, [("SET", f"more{i}", VALUE * 3) for i in range(50)])

    def reload(text, words):
        n = node.log().count(words)
        path.write_text(text)
        node.process.send_signal(signal.SIGHUP)
        until(lambda: node.log().count(words) > n, words)

    thread = threading.Thread(target=keep_writing)
    thread.start()
    try:
        reload(within.format("noen"), "[database.1] policy = noen cannot be applied")
        assert queue.info()["maxmemory_policy"] == "noeviction"
        reload(within.format("none"), "[database.1] policy = none was applied")
        reload(without, "[eviction] policy = none was applied")
        adding = ("eviction.policy", "lru", "database.1.max_memory", "1000B", "database.1.policy")
        removing = ("database.1.max_memory", 0, "database.1.policy", "", "eviction.policy")
        for words in ((*adding, "noen"), (*adding, "none"), (*removing, "noen"), (*removing, "none")):
            assert (other.ask("CONFIG", "SET", *words) == "OK") == (words[-1] == "none")
            assert n_present(queue, jobs) == len(jobs), words
    finally:
        stopping.set()
        thread.join()
    assert queue.info()["evicted_keys"] == 0


@pytest.mark.timeout(240)
def test_a_leader_without_the_section_keeps_the_queue(scene):
    cluster = Cluster(scene, 3, cluster__groups=1, storage__max_memory=2 * MIB, eviction__policy="lru", **LOW_OVERHEAD)
    for i in range(3):
        cluster.start(i, database_DOT_1__max_memory=MIB, database_DOT_1__policy="none")
    cluster.ready().stop(0)
    leader = cluster.start(0)
    cluster.ready().calm(90)
    lead(cluster, 0)
    queue, other = select(leader, QUEUE), select(leader, 0)
    jobs = write(queue, "job", 500)
    assert len(jobs) == 500 and len(write(other, "cached", 3000)) == 3000
    assert n_present(queue, jobs) == 500 and n_present(other, [f"cached{i}" for i in range(3000)]) < 3000

    # A member that still uses the policy none protects the keys, until it has the change too.
    # The change needs the leader of the membership group, so another member is paused.
    paused = 1 if view(cluster)["registry"]["leader"] == cluster.name(2) else 2
    cluster.nodes[paused].process.send_signal(signal.SIGSTOP)
    queue.send(command("CONFIG", "FORCE", "SET", "database.1.policy", "lru"))
    leader.wait_log("eviction suspended: database 1")
    cluster.nodes[paused].process.send_signal(signal.SIGCONT)
    leader.wait_log("eviction is no longer suspended: database 1")


@pytest.mark.slow
@pytest.mark.elections("2s")
@pytest.mark.timeout(240)
def test_on_a_sharded_cluster(scene):
    cluster = Cluster(scene, 4, cluster__expect=4, cluster__groups=4, **SECTIONS, **LOW_OVERHEAD).start_all().calm(90)
    jobs = check_queue_beside_cache(cluster.nodes[0])

    def are_within_limits():
        slack = 1000  # A leader evicts by the size of its own copy, and a follower's copy can be some bytes larger.
        for node in filter(None, cluster.nodes):
            with node.wire() as wire:
                if max(pool(wire, CACHE)["used_bytes"] - MIB, pool(wire, "shared")["used_bytes"] - 2 * MIB) > slack:
                    return False
        return True
    until(are_within_limits, "the evicting databases to be within their limits on every node")

    leader = cluster.status(0)["leaders"][0]
    lost = next((i for i in range(4) if cluster.name(i) == leader), 0)
    cluster.kill(lost)
    survivor = cluster.nodes[lost - 1]
    flood(survivor, "after the failover")
    assert n_present(select(survivor, QUEUE), jobs) == len(jobs)
    until(are_within_limits, "the evicting databases to be within their limits after the failover")

    # The node returns with another policy for the queue.
    returned = cluster.start(lost, database_DOT_1__policy="volatile-lru")
    cluster.ready()
    assert pool(returned.wire(), QUEUE)["policy"] == "none"
    until(lambda: "database.1.policy = volatile-lru" in str(survivor.wire().ask("LOOM.DOCTOR")), "the doctor's finding")


def test_the_limit_of_the_process_must_leave_the_databases_their_memory(scene):
    wire = scene.node(server__process_memory_max="256MiB", database_DOT_1__max_memory=100 * MIB).wire()
    before = wire.ask("CONFIG", "GET", "maxmemory")
    assert "give the container more memory" in wire.ask("CONFIG", "SET", "server.process_memory_max", "128MiB")
    assert wire.ask("CONFIG", "GET", "maxmemory") == before and wire.ask("SET", "k", "v") == "OK"
