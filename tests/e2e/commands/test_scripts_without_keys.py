"""This suite tests where a script without keys runs, and that no script silently sees only a part of a database."""
import binascii
import hashlib
import threading
import uuid

import pytest

from kit.cache_cluster import balanced, cache_cluster, partitions_for_tsan, while_stable
from kit.cluster import LOW_OVERHEAD, Cluster
from kit.durable import ask_all
from kit.modes import in_memory, on, with_a_wal_in_groups
from kit.until import until
from kit.wire import Refused, command

KEYS = [b"wp:posts:%d" % i for i in range(200)]
FEW = KEYS[:12]
UNSHARDED_1 = {"database_DOT_1__sharded": "false"}
REMEDY = "sharded = false"
CALL = "return redis.call(unpack(ARGV))"
# WordPress's redis-cache plugin flushes a cache group in this way: without keys, and with the cursor as a number.
FLUSH_GROUP = """local position, n_deleted = 0, 0
    repeat
        local page = redis.call('SCAN', position, 'MATCH', 'wp:posts:*')
        position = tonumber(page[1])
        for _, name in ipairs(page[2]) do n_deleted = n_deleted + redis.call('DEL', name) end
    until position == 0
    return n_deleted"""
PORT = "tonumber(string.match(redis.call('info', 'server'), 'tcp_port:(%d+)'))"
WHERE = f"return {{redis.call('get', KEYS[1] or ARGV[1]), {PORT}}}"
LIBRARY = f"""#!lua name=lib
redis.register_function('call', function(_, words) return redis.call(unpack(words)) end)
redis.register_function{{function_name='where', flags={{'no-writes'}}, callback=function(KEYS, ARGV) {WHERE} end}}"""
COUNTER = """#!lua name=counter
local n = 0
redis.register_function('count', function(_, names) n = n + 1 redis.call('get', names[1]) return n end)
local calls = {pcall = function(f) pcall(f) end, xpcall = function(f) xpcall(f, function() end) end}
local pending = {}
redis.register_function('buffer', function(_, words)
    n = n + 1
    table.insert(pending, words[2])
    redis.call('publish', 'buffered', words[2])
    local function flush() if words[1] ~= '' then redis.call('append', words[1], table.concat(pending)) end end
    (calls[words[2]] or flush)(flush)
    pending = {}
    return n
end)"""
WHOLE_DATABASE = ("SCAN", 0), ("KEYS", "*"), ("DBSIZE",), ("RANDOMKEY",), ("FLUSHDB",), ("FLUSHALL",)


def is_error(reply, words):
    return isinstance(reply, Refused) and words in reply


def connect(node, *commands):
    wire = node.wire()
    assert not any(isinstance(reply, Refused) for reply in ask_all(wire, commands))
    return wire


def transaction(wire, *commands):
    return ask_all(wire, [("MULTI",), *commands, ("EXEC",)])[-1]


def fill(wire, keys=KEYS):
    assert wire.ask("MSET", *[word for key in keys for word in (key, 1)]) == "OK"


def sha_of(script):
    return hashlib.sha1(script.encode()).hexdigest()


def check_whole_database(wire):
    assert wire.ask("FLUSHDB") == "OK"
    fill(wire, [*KEYS, "other"])
    assert wire.ask("EVAL", CALL, 0, "DBSIZE") == wire.ask("EVAL_RO", CALL, 1, "any", "DBSIZE") == 201
    assert len(transaction(wire, ("EVAL", CALL, 0, "KEYS", "*"))[0]) == 201
    assert wire.ask("EVAL", FLUSH_GROUP, 0) == 200 and wire.ask("EVAL", CALL, 0, "RANDOMKEY") == b"other"
    assert wire.ask("EVAL", CALL, 0, "FLUSHDB") == "OK" and wire.ask("DBSIZE") == 0


@on(in_memory, with_a_wal_in_groups)
def test_one_node_has_the_whole_database(start):
    check_whole_database(start().wire())


# ---- a sharded database ----

def check_refusals(wire):
    fill(wire)
    for words in WHOLE_DATABASE:
        replies = [wire.ask("EVAL", CALL, 0, *words), wire.ask("EVAL", CALL, 1, KEYS[0], *words),
                   wire.ask("FCALL", "call", 0, *words), transaction(wire, ("EVAL", CALL, 0, *words))[0],
                   transaction(wire, ("GET", KEYS[0]), ("EVAL", CALL, 0, *words))[1],
                   wire.ask("EVAL", f"redis.call('get', '{KEYS[1].decode()}') {CALL}", 0, *words)]
        assert all(is_error(reply, REMEDY) for reply in replies), (words, replies)
    assert is_error(wire.ask("EVAL", CALL, 0, "SWAPDB", 2, 3), "SWAPDB is not supported")
    slots = [wire.ask("EVAL", CALL, 1, KEYS[0], "CLUSTER", "COUNTKEYSINSLOT", binascii.crc_hqx(key, 0) % 16384)
             for key in FEW]
    assert slots[0] == 1 and 0 not in slots and any(is_error(reply, "another Raft group") for reply in slots)
    assert is_error(wire.ask("EVAL", CALL, 0, "MGET", *FEW), "{hash tag}")
    assert is_error(wire.ask("LOOM.ONCE", "token", "EVAL", CALL, 0, "DEL", KEYS[0]), "")
    assert is_error(wire.ask("EVAL", FLUSH_GROUP, 0), REMEDY)
    assert transaction(wire, ("DBSIZE",)) == [200] and wire.ask("FLUSHDB") == "OK"


def check_patterns_with_tags(wire):
    for tag in "a", "b", "c", "d":
        fill(wire, [f"app:{{{tag}}}:{i}" for i in range(50)])
        assert len(wire.ask("EVAL", CALL, 1, tag, "KEYS", f"app:{{{tag}}}:*")) == 50
        assert wire.ask("EVAL", FLUSH_GROUP.replace("wp:posts", f"app:{{{tag}}}"), 0) == 50
    assert is_error(wire.ask("EVAL", CALL, 1, "a", "KEYS", "{b}*"), "non local key")
    for pattern in "*{a}", "?{a}", "{a*}", "{[ab]}", "\\{a}", "{}{a}", "{a":
        assert is_error(wire.ask("EVAL", CALL, 1, "a", "SCAN", 0, "MATCH", "{a}*", "MATCH", pattern), REMEDY), pattern


def check_select(node):
    """The database of each command counts, and not the database in which the script began."""
    sharded, unsharded = node.wire(), connect(node, ("SELECT", 1))
    check_whole_database(unsharded)
    fill(unsharded)
    assert sharded.ask("EVAL", f"redis.call('select', 1) {FLUSH_GROUP}", 0) == 200
    assert is_error(unsharded.ask("EVAL", f"redis.call('select', 0) {FLUSH_GROUP}", 0), REMEDY)
    assert is_error(unsharded.ask("EVAL", CALL, 0, "FLUSHALL"), "outside of a script")
    increments = [("EVAL", f"redis.call('select', 0) {CALL}", 0, "INCR", key) for key in FEW]
    assert [unsharded.ask(*words) for words in increments] == [1] * len(FEW)
    replies = ask_all(unsharded, increments)  # An unsharded database does not hold a pipeline back.
    assert all(reply == 2 or is_error(reply, "TRYAGAIN the script had no effect") for reply in replies), replies
    assert sharded.ask("MGET", *FEW) == [b"2" if reply == 2 else b"1" for reply in replies]
    assert sharded.ask("FLUSHDB") == "OK"


def check_runs_once(cluster, node, tag):
    """The script has every effect that is possible before its first key, and tries to catch the move."""
    script = """redis.log(redis.LOG_WARNING, ARGV[2] .. ' before') redis.call('publish', 'news', ARGV[1])
        local _, n = pcall(redis.pcall, 'incr', ARGV[1]) redis.log(redis.LOG_WARNING, ARGV[2] .. ' after') return n"""
    wire, listener, monitor = node.wire(), connect(node, ("SUBSCRIBE", "news")), connect(node, ("MONITOR",))
    for each in cluster.nodes:
        connect(each, ("CONFIG", "RESETSTAT"))
    keys = [b"a", b"d"]  # They are in the upper half of the slots. More keys would exceed the rate limit of the log.
    for key in keys:
        assert wire.ask("EVAL", script, 0, key, tag) == 1
        assert transaction(wire, ("PUBLISH", "news", "first"), ("EVAL", script, 0, key, tag))[1] == 2
        assert sorted(listener.reply()[2] for _ in range(3)) == [key, key, b"first"]
    n = 2 * len(keys)
    lines = [monitor.reply()]
    while sum('lua] "incr"' in line for line in lines) < n or sum('lua] "publish"' in line for line in lines) < n:
        lines.append(monitor.reply())
    assert sum('lua] "publish"' in line for line in lines) == n
    statistics = b"".join(each.wire().ask("INFO", "commandstats") for each in cluster.nodes).split(b"publish:calls=")
    assert sum(int(text.split(b",")[0]) for text in statistics[1:]) == n + len(keys)

    def count(words):
        return sum(each.log().count(f"{tag} {words}") for each in cluster.nodes)
    until(lambda: count("after") >= n, "the log lines")
    assert (count("before"), count("after"), listener.ask("PING")) == (n, n, [b"pong", b""])
    assert wire.ask("FLUSHDB") == "OK"
    monitor.close()
    listener.close()


def check_first_key(node):
    wire, append = node.wire(), "return redis.call('append', ARGV[1], ARGV[2])"
    assert wire.ask("EVAL", append, 0, "any", "") == 0  # EVALSHA must find the script in all other groups too.
    ask_all(wire, [words for key in FEW for words in (
        ("SET", key, "a"), ("EVALSHA", sha_of(append), 0, key, "b"), ("APPEND", key, "c"),
        ("FCALL", "call", 0, "APPEND", key, "d"), ("APPEND", key, "e"))])
    wire.send(command("CLIENT", "REPLY", "SKIP") + command("EVAL", append, 0, FEW[0], "f"))
    assert [wire.ask("EVAL_RO", CALL, 0, "GET", key) for key in FEW] == [b"abcdef"] + [b"abcde"] * (len(FEW) - 1)
    assert wire.ask("SCRIPT", "FLUSH") == "OK" and is_error(wire.ask("EVALSHA", sha_of(append), 0, "a", ""), "NOSCRIPT")
    assert [wire.ask("EVAL", append, 0, key, b"x" * (3 << 20)) for key in ("a", "b")] == [3 << 20] * 2
    assert wire.ask("FLUSHDB") == "OK"
    for name in "math.random(1e9)", "table.concat(redis.call('time'))":
        names = [wire.ask("EVAL", f"local name = 'k' .. {name} redis.call('incr', name) return name", 0) for _ in FEW]
        assert sorted(wire.ask("KEYS", "*")) == sorted(names) and wire.ask("DEL", *names) == len(FEW)
    assert wire.ask("EVAL", "return {err = '@' .. string.rep('x', 16)}", 0).startswith("@")


def check_users_and_tracking(node):
    wire = connect(node, ("ACL", "SETUSER", "few", "on", "nopass", "+@all", "~wp:*"))
    user, reader = connect(node, ("AUTH", "few", "any")), connect(node, ("HELLO", 3), ("CLIENT", "TRACKING", "ON"))
    for key in FEW[:4]:
        assert user.ask("EVAL", CALL, 0, "SET", key, 1) == "OK"
        beside = f"redis.call('get', '{key.decode()}') {CALL}"
        assert is_error(user.ask("EVAL", beside, 0, "SET", b"{%s}" % key, 1), "ACL failure")
        assert reader.ask("EVAL_RO", CALL, 0, "GET", key) == b"1" and wire.ask("DEL", key) == 1
        while (message := reader.reply()) != [b"invalidate", [key]]:
            assert message[0] == b"invalidate"
    reader.close()


def check_function_moves(node):
    """A move neither loads the library again, nor lets a later call see the variables of the stopped one."""
    wire, listener = connect(node, ("FUNCTION", "LOAD", "REPLACE", COUNTER)), connect(node, ("SUBSCRIBE", "buffered"))
    keys, ways = [b"{%s}" % key for key in FEW] + [""], ("plain", "pcall", "xpcall")
    for way in ways:
        counts = [wire.ask("FCALL", "buffer", 0, key, way) for key in keys * 2]
        counts += [transaction(wire, ("FCALL", "buffer", 0, key, way))[0] for key in keys]
        assert [listener.reply()[2] for _ in counts] == [way.encode()] * len(counts)
    assert listener.ask("PING") == [b"pong", b""]
    assert wire.ask("MGET", *keys[:-1]) == ["".join(way * 3 for way in ways).encode()] * len(FEW)
    assert counts[-1] > 2, counts  # A call without any key shows the count of the node at which all calls begin.
    assert wire.ask("FLUSHDB") == "OK"
    listener.close()


def check_sharded(cluster):
    node, tag = cluster.nodes[1], uuid.uuid4().hex
    wire = connect(node, ("FLUSHALL",), ("FUNCTION", "LOAD", "REPLACE", LIBRARY))
    check_refusals(wire)
    check_patterns_with_tags(wire)
    check_select(node)
    check_runs_once(cluster, node, tag)
    check_first_key(node)
    check_function_moves(node)
    check_users_and_tracking(node)


# ---- followers ----

def check_follower(leader, follower, key):
    wire, name = connect(follower, ("READONLY",)), key.decode()
    loaded = connect(leader, ("SET", key, "old")).ask("SCRIPT", "LOAD", f"{WHERE} -- {name}")
    here, moved = [b"old", follower.port], f"MOVED {binascii.crc_hqx(key, 0) % 16384} localhost:{leader.port}"
    until(lambda: wire.ask("EVALSHA", loaded, 1, key) == here, "the follower to have the script")
    reads = [(*start, n_keys, key) for n_keys in (1, 0) for start in (
        ("EVAL", WHERE), ("EVALSHA", sha_of(WHERE)), ("EVAL_RO", WHERE), ("EVALSHA_RO", loaded), ("FCALL", "where"),
        ("FCALL_RO", "where"), ("EVAL", f"#!lua flags=no-writes\n{WHERE}"))]
    assert ask_all(wire, [*reads, ("GET", key)]) == [here] * len(reads) + [b"old"]
    writes = [("EVAL", f"redis.call('get', KEYS[1]) pcall(redis.pcall, {words}) return 1", 1, key)
              for words in ("'set', KEYS[1], 'new'", "'publish', 'news', 1")]
    writes += [("EVAL", f"#!lua\n{WHERE}", 1, key), ("FCALL", "call", 1, key, "GET", key)]  # These declare writes.
    assert ask_all(wire, writes) == [moved] * len(writes)
    assert is_error(wire.ask("EVAL_RO", CALL, 1, key, "DEL", key), "Write commands are not allowed")
    assert is_error(wire.ask("EVALSHA", "0" * 40, 1, key), "NOSCRIPT") and wire.ask("GET", key) == b"old"
    assert wire.ask("EVAL", f"redis.call('append', ARGV[1], '+') {WHERE}", 0, key) == [b"old+", leader.port]
    assert follower.wire().ask("EVAL_RO", WHERE, 1, key) == [b"old+", leader.port], "READONLY is necessary"
    tracking = connect(follower, ("READONLY",), ("HELLO", 3), ("CLIENT", "TRACKING", "ON"))
    assert tracking.ask("EVAL_RO", WHERE, 1, key) == [b"old+", leader.port]
    tracking.close()
    return wire


def leader_and_follower(cluster, key):
    """The follower does not lead the first group either, in which a script without keys begins."""
    ports = [cluster.nodes[0].wire().ask("EVAL", WHERE, 1, each)[1] for each in (key, "")]
    return (next(node for node in cluster.nodes if node.port == ports[0]),
            next(node for node in cluster.nodes if node.port not in ports))


class Appender(threading.Thread):
    """An Appender sends scripts without keys, each followed by `n_after` other commands for the same key."""

    def __init__(self, node, n_after):
        super().__init__()
        self.wire, self.n_after, self.over, self.lengths = node.wire(), n_after, threading.Event(), {}
        self.problem = None
        self.start()

    def run(self):
        while not self.over.wait(.002) and self.problem is None:
            for key in [b"%d%s" % (self.n_after, key) for key in FEW[:4]]:
                commands = [("EVAL", CALL, 0, "APPEND", key, "s")] + [("APPEND", key, "c")] * self.n_after
                for reply in ask_all(self.wire, commands):
                    if reply == self.lengths.get(key, 0) + 1:
                        self.lengths[key] = reply
                    elif self.n_after == 0 or not is_error(reply, "TRYAGAIN the script had no effect"):
                        self.problem = (key, reply, self.lengths.get(key))

    def finish(self):
        self.over.set()
        self.join()
        assert self.problem is None and all(self.wire.ask("STRLEN", key) == n for key, n in self.lengths.items())


def split_under_scripts(cluster):
    clients = [Appender(node, n_after) for n_after, node in enumerate(cluster.nodes)]
    try:
        until(lambda: all(client.lengths for client in clients), "the scripts to run")
        assert cluster.nodes[0].wire().ask("LOOM.CLUSTER", "GROUPS", 4) == "OK"
        until(lambda: all(len(cluster.status(i)["leaders"]) == 4 for i in range(3)), "the splits", 60)
    finally:
        for client in clients:
            client.over.set()
    for client in clients:
        client.finish()
    cluster.ready().calm()


@pytest.mark.slow
def test_replicated_cluster(scene):
    cluster = Cluster(scene, **LOW_OVERHEAD, **UNSHARDED_1).start_all().calm()
    connect(cluster.nodes[0], ("FUNCTION", "LOAD", LIBRARY))
    leader, follower = leader_and_follower(cluster, KEYS[0])
    check_whole_database(follower.wire())
    wire = check_follower(leader, follower, KEYS[0])
    assert wire.ask("EVAL", f"return {{redis.call('dbsize'), {PORT}}}", 0) == [1, follower.port]
    split_under_scripts(cluster)
    check_sharded(cluster)
    for key in FEW[:3]:
        wire = check_follower(*leader_and_follower(cluster, key), key)
    assert is_error(wire.ask("EVAL", CALL, 0, "DBSIZE"), REMEDY)
    assert is_error(connect(leader, ("CLUSTER", "SLOTS")).ask("EVAL", FLUSH_GROUP, 0), REMEDY)
    cluster.stop_all()


@pytest.mark.long
@pytest.mark.elections("2s")
def test_the_remedy_in_the_error_makes_the_flush_work(scene):
    cluster = Cluster(scene, cluster__groups=16, **LOW_OVERHEAD).start_all().calm()
    wire = cluster.nodes[0].wire()
    fill(wire)
    assert is_error(wire.ask("EVAL", FLUSH_GROUP, 0), REMEDY) and wire.ask("FLUSHDB") == "OK"
    for node in cluster.nodes:
        until(lambda node=node: "db0:" not in node.wire().ask("INFO", "keyspace").decode(), "the flush")
        connect(node, ("SAVE",))
    cluster.stop_all()
    cluster.options["database_DOT_0__sharded"] = "false"
    for node in cluster.start_all().calm().nodes:
        check_whole_database(node.wire())
    cluster.stop_all()


# ---- cluster clients in cache mode ----

def check_every_master(cluster):
    wire, masters = cluster.nodes[0].wire(), [connect(node, ("CLUSTER", "SLOTS")) for node in cluster.nodes]
    assert wire.ask("FLUSHALL") == "OK"
    fill(wire)
    shares = [sorted(master.ask("KEYS", "*")) for master in masters]
    sha = wire.ask("SCRIPT", "LOAD", CALL)
    for master, own, foreign in zip(masters, shares, shares[1:] + shares):
        assert sorted(master.ask("EVALSHA", sha, 0, "KEYS", "*")) == own and 0 < len(own) < 200
        assert master.ask("FCALL", "call", 0, "DBSIZE") == len(own)
        assert master.ask("EVAL_RO", CALL, 0, "RANDOMKEY") in own
        assert transaction(master, ("EVAL", CALL, 0, "EXISTS", *own), ("PING",)) == [len(own), "PONG"]
        assert is_error(master.ask("EVAL", CALL, 0, "GET", foreign[0]), "non local key")
        assert is_error(master.ask("EVAL", CALL, 1, own[0], "KEYS", "*"), REMEDY)
        assert is_error(master.ask("EVAL", CALL, 0, "SWAPDB", 2, 3), "SWAPDB is not supported")
        assert ask_all(master, [("SET", own[0], 5), ("EVAL", CALL, 0, "INCR", own[0]), ("INCR", own[0])])[1:] == [6, 7]
        sort = "redis.call('rpush', ARGV[1], ARGV[2]) local r = redis.pcall('sort', ARGV[1], 'by', 'no', 'get', '*') "
        assert is_error(master.ask("EVAL", sort + "redis.call('del', ARGV[1]) return r", 0, b"{%s}" % own[0],
                                   foreign[0]), "SORT cannot access")
    assert [master.ask("EVAL", FLUSH_GROUP, 0) for master in masters] == [len(own) for own in shares]
    assert wire.ask("DBSIZE") == 0
    fill(wire)
    assert masters[0].ask("EVAL", CALL, 0, "FLUSHALL") == "OK" and wire.ask("DBSIZE") == 200 - len(shares[0])
    check_whole_database(connect(cluster.nodes[2], ("CLUSTER", "SLOTS"), ("SELECT", 1)))


def check_library_is_loaded_once(cluster):
    """Each node has one thread, on which all groups share the library. A new script does not reload it."""
    wire = connect(cluster.nodes[0], ("FUNCTION", "LOAD", "REPLACE", COUNTER))
    for key in KEYS:  # Each group gets the library at its first script.
        wire.ask("EVAL", "", 1, key)
    counts = [wire.ask("FCALL", "count", 1, key, key) for key in FEW]
    assert len(wire.ask("SCRIPT", "LOAD", f"-- {uuid.uuid4()}")) == 40
    counts += [wire.ask("FCALL", "count", 1, key, key) for key in FEW]
    assert counts.count(1) <= len(cluster.nodes), counts


@pytest.mark.slow
def test_cache_mode(scene):
    cluster = cache_cluster(scene, server__threads=1, **UNSHARDED_1, **partitions_for_tsan()).start_all()
    while_stable(cluster, lambda: check_library_is_loaded_once(cluster))
    while_stable(cluster, lambda: check_sharded(cluster))
    while_stable(cluster, lambda: check_every_master(cluster))
    cluster.stop_all()


@pytest.mark.long
def test_no_key_escapes_a_cluster_client_while_groups_move(scene):
    """With cluster.routing = redirect, a connection need not ask for the slot map. No write follows a flush."""
    cluster = cache_cluster(scene, 4, server__threads=1, cluster__routing="redirect").start_all()

    def ask_each(commands, nodes):
        replies = []
        for node in nodes:
            with node.wire() as wire:
                replies += ask_all(wire, commands)
        return replies

    def flush_after(event):
        running = [node for node in cluster.nodes if node is not None]
        until(lambda: ask_each([("SET", key, 1) for key in KEYS], running).count("OK") >= 200, "the writes")
        event()
        for _ in range(20):
            running = [node for node in cluster.nodes if node is not None]
            ports = {master[1] for _, _, master, *_ in ask_each([("CLUSTER", "SLOTS")], running[:1])[0]}
            replies = ask_each([("EVAL", FLUSH_GROUP, 0)], [node for node in running if node.port in ports])
            assert all(isinstance(reply, int) or reply.startswith(("TRYAGAIN", "CLUSTERDOWN")) for reply in replies)
            if all(isinstance(reply, int) for reply in replies):
                break
        else:
            raise AssertionError(f"the flush never succeeded: {replies}")
        balanced(cluster)
        assert 1 not in ask_each([("EXISTS", key) for key in KEYS], running)

    balanced(cluster)
    for leave in cluster.stop, cluster.kill:
        flush_after(lambda leave=leave: leave(3))
        flush_after(lambda: until(lambda node=cluster.start(3): cluster.is_ready(node), "the node to return", 60))
    cluster.stop_all()
