"""Hashes, lists, sets, sorted sets, streams and scripts, beside Redis and Valkey.

Every server gets the very same commands, from a file, by play.c.  --scale 0.02 is a short run.

memory  growth of the resident size per element, beyond the bytes of keys, fields, members and values;
        a score or an integer counts as 8 bytes, a stream's ID as 16, its field's name not at all
cpu     the server's own CPU clock per command, 50 connections, rounds interleaved and rotated
sizes   the representation: memory and cpu, at pipeline 16 on one thread, of values of 10, 1,000 and 10
        million elements.  The peers pack small ones, and keep hash tables, skip lists and lists of chunks
stall   the slowest GET of another client, on a server with one thread, during a command on a very large
        value and the second after it; beside it the same while nothing happens
checkpoint  the same during a snapshot of a very large hash that is being changed, and how far memory rises
queue   messages per second through three durable nodes with one group; producers and consumers
        wait for each reply, and are spread over all nodes
"""
import concurrent.futures
import hashlib
import itertools
import os
import random
import socket
import struct
import subprocess
import time

import cluster
import durable
import servers
from load import say
from measure import available_bytes, best_peer, ratios, rounds_of
from report import median, table, verdict
from servers import Server

CONNECTIONS, QUEUE_PAIRS, LIMIT_MB = 50, 24, 8192
MEMORY_TARGET, CPU_TARGETS, STALL_TARGET_MS = 0.8, {16: 0.8, 1: 1.0}, 1
COMMANDS_PER_ROUND = {16: 64000, 1: 8000}


def resp(text):
    words = text.encode().split()
    return b"*%d\r\n" % len(words) + b"".join([b"$%d\r\n%s\r\n" % (len(word), word) for word in words])


def scaled(bench, n, least=1000):
    return max(least, int(n * bench.options.scale))


class Script:
    """A file for play.c: for each connection its commands in RESP, so many to a batch."""

    def __init__(self, bench, connections, depth, name="script"):
        self.bench, self.path, self.n_commands = bench, os.path.join(bench.folder, name), 0
        with open(self.path, "wb") as file:
            for i, commands in enumerate(map(iter, connections)):
                while batch := list(itertools.islice(commands, depth)):
                    data = b"".join(batch)
                    file.write(struct.pack("III", i, len(batch), len(data)) + data)
                    self.n_commands += len(batch)

    def play(self, server, ports=None):
        before = server.cpu_seconds()
        done = subprocess.run([self.bench.play, self.path, *map(str, ports or [server.port])],
                              stdout=subprocess.PIPE, check=False)
        if done.returncode:
            raise SystemExit(f"bench: {server.name}: the load failed")
        return {"cpu": (server.cpu_seconds() - before) * 1e6 / self.n_commands, "seconds": float(done.stdout)}


def names_of(bench):
    """Valkey's I/O threads change no layout, and only add to its CPU."""
    peers = [n for n in bench.peers if n in ("redis", "valkey-1t")]
    return ["loomcache"] + peers + ["valkey"] * ("valkey" in bench.peers and "valkey-1t" not in peers)


def numbered(text, numbers, wide=1):
    """The command once for each number, which stands in each of its {} with 8 digits.  wide: what
    follows a | is there so many times, for the numbers that follow."""
    head, _, tail = text.partition("|")
    template = resp((head + (" " + tail) * wide).replace("{}", "########")).replace(b"########", b"%08d")
    n_head, n_tail = head.count("{}"), tail.count("{}")
    for i in numbers:
        yield template % ((i,) * n_head + tuple(k for k in range(i, i + wide) for _ in range(n_tail)))


# ---- memory ----

def shapes(bench):
    """(name, elements, bytes of payload for each, commands)"""
    n, few = scaled(bench, 1000000), scaled(bench, 100000)
    mixed = random.Random(1).sample(range(10**7, 10**8), n)
    fields = " ".join(f"field{k} {k}-{{}}" for k in range(10))
    return [(f"{n} hashes of 10 fields", n, 13 + 10 * 16, numbered("HSET user:{} " + fields, range(n))),
            (f"a hash of {n}", n, 28, numbered("HSET key field:{} value:{}", mixed)),
            (f"a set of {n}", n, 15, numbered("SADD key member:{}", mixed)),
            (f"a set of {n} integers", n, 8, numbered("SADD key {}", mixed)),
            (f"a sorted set of {n}", n, 23, numbered("ZADD key {} member:{}", mixed)),
            (f"a list of {n}", n, 14, numbered("RPUSH key entry:{}", mixed)),
            (f"a stream of {n}", n, 30, numbered("XADD key * field value:{}", mixed)),
            (f"{few} queues of 5", few, 14 + 5 * 14, numbered("RPUSH queue:{}" + " entry:{}" * 5, range(few)))]


def memory(bench):
    names, rows = names_of(bench), []
    warm_up = Script(bench, [[resp("SET key value"), resp("DEL key")] * 1000], 200, "warm-up")
    for shape, n, payload, commands in shapes(bench):
        say(f"types, memory: {shape}")
        script, beyond = Script(bench, [commands], 200), {}
        running = [Server(bench, name, bench.options.threads, LIMIT_MB) for name in names]
        for server in running:
            warm_up.play(server)
            beyond[server.name] = -server.rss_bytes() / n - payload
            script.play(server)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            for server, full in zip(running, pool.map(Server.settled_rss_bytes, running)):
                beyond[server.name] += full / n
                server.kill()
        ours, best = beyond["loomcache"], min((beyond[name] for name in names[1:]), default=None)
        row = [shape, payload] + [f"{beyond[name]:.1f}" for name in names]
        if best is None:
            rows.append(row + ["", ""] + verdict(None, MEMORY_TARGET))
        else:  # a peer that packs its numbers may need less than the payload: then only the total counts
            total = (ours + payload) / (best + payload)
            rows.append(row + [f"{total:.2f}", f"{ours / best:.2f}" if best > 0 else ""]
                        + (verdict(ours / best, MEMORY_TARGET) if best > 0 else verdict(total, 1)))
    return "Bytes beyond the payload, for each hash, queue or member:\n\n" + table(
        ["data", "payload", *names, "total x best peer", "beyond x best peer", "target", "met"], rows)


# ---- cpu ----

LUA = {  # as the libraries have them: rate-limiter-flexible, redis-py's lock, a reliable queue
    "limiter": """redis.call('set', KEYS[1], 0, 'EX', ARGV[2], 'NX')
local consumed = redis.call('incrby', KEYS[1], ARGV[1])
local ttl = redis.call('pttl', KEYS[1])
if ttl == -1 then redis.call('expire', KEYS[1], ARGV[2]) ttl = 1000 * ARGV[2] end
return {consumed, ttl}""",
    "release": """local token = redis.call('get', KEYS[1])
if not token or token ~= ARGV[1] then return 0 end
redis.call('del', KEYS[1])
return 1""",
    "move": """local job = redis.call('rpop', KEYS[1])
if not job then return nil end
redis.call('lpush', KEYS[2], job)
redis.call('hset', KEYS[3], job, ARGV[1])
return job"""}
SHA = {name: hashlib.sha1(text.encode()).hexdigest() for name, text in LUA.items()}
LOAD = [b"*3\r\n$6\r\nSCRIPT\r\n$4\r\nLOAD\r\n$%d\r\n%s\r\n" % (len(text), text.encode()) for text in LUA.values()]


def cases(n_keys):
    """name: (commands that set the scene once; or anew for each round, by a connection's count of
    commands; a connection's commands, by its number and random numbers)"""
    keys = range(n_keys)
    hashes = list(numbered("HSET user:{} " + " ".join(f"field{k} {k}-{{}}" for k in range(10)), keys))
    members, ranked = list(numbered("SADD set member:{}", keys)), list(numbered("ZADD zset {}.5 member:{}", keys))

    def each(text):
        return lambda _, numbers: numbered(text, numbers)

    def in_turn(*texts):
        return lambda _, numbers: itertools.chain(*zip(*(numbered(text, numbers[::2]) for text in texts)))

    def read_and_acknowledge(i, numbers):
        for k in range(1, len(numbers) // 2 + 1):
            yield from (resp(f"XREADGROUP GROUP group anna COUNT 1 STREAMS stream:{i} >"),
                        resp(f"XACK stream:{i} group {k}-1"))

    def streams(n_each):
        return [resp(text) for i in range(CONNECTIONS) for text in
                [f"XGROUP CREATE stream:{i} group 0 MKSTREAM"]
                + [f"XADD stream:{i} {k + 1}-1 field value" for k in range(n_each // 2)]]

    def locks(n_each):
        return LOAD + list(numbered("SET lock:{} token:{} EX 3600", range(CONNECTIONS * n_each)))

    def release(i, numbers):
        own = range(i * len(numbers), (i + 1) * len(numbers))
        return numbered(f"EVALSHA {SHA['release']} 1 lock:{{}} token:{{}}", own)

    def jobs(n_each):
        return LOAD + list(numbered("LPUSH waiting job:{}", range(CONNECTIONS * n_each)))

    def ten_ranks(_, numbers):
        return (resp(f"ZRANGE zset {k} {k + 9}") for k in numbers)

    # Commands that change nothing when they come again get their scene anew in each round.
    return {"HGET": (hashes, None, each("HGET user:{} field5")),
            "HSET": (hashes, None, each("HSET user:{} field5 x-{}")),
            "HGETALL of 10": (hashes, None, each("HGETALL user:{}")),
            "LPUSH with RPOP": (list(numbered("LPUSH list entry:{}", range(1000))), None,
                                in_turn("LPUSH list entry:{}", "RPOP list")),
            "SADD": (None, lambda _: [], each("SADD set member:{}")),
            "SISMEMBER": (members, None, each("SISMEMBER set member:{}")),
            "ZADD": (None, lambda _: [], each("ZADD zset {}.5 member:{}")),
            "ZRANGE of 10": (ranked, None, ten_ranks),
            "ZINCRBY": (ranked, None, each("ZINCRBY zset 1000 member:{}")),
            "XADD": ([], None, each("XADD stream * field value:{}")),
            "XREADGROUP with XACK": (None, streams, read_and_acknowledge),
            "EVALSHA of a rate limiter": (LOAD, None, each(f"EVALSHA {SHA['limiter']} 1 limit:{{}} 1 3600")),
            "EVALSHA of a lock's release": (None, locks, release),
            "EVALSHA of a queue's move": (None, jobs, each(f"EVALSHA {SHA['move']} 3 waiting active begun {{}}"))}


def cpu(bench, of_scripts=False):
    o, names, rows, n_keys = bench.options, names_of(bench), [], scaled(bench, 100000)
    running = [Server(bench, name, o.threads, LIMIT_MB) for name in names]
    dice, flush = random.Random(1), [resp("FLUSHALL SYNC")]
    for case, (once, anew, commands) in cases(n_keys).items():
        if case.startswith("EVALSHA") != of_scripts:
            continue
        say(f"types, CPU: {case}")
        if once is not None:
            scene = Script(bench, [flush + once], 200, "scene")
            for server in running:
                scene.play(server)
        for depth, target in CPU_TARGETS.items():
            n_each = scaled(bench, COMMANDS_PER_ROUND[depth], 1600) // CONNECTIONS
            scene = anew and Script(bench, [flush + anew(n_each)], 200, "scene")
            script = Script(bench, [commands(i, dice.choices(range(n_keys - 9), k=n_each))
                                    for i in range(CONNECTIONS)], depth)

            def one(server, _, scene=scene, script=script):
                if scene:
                    scene.play(server)
                return script.play(server)
            got = rounds_of(running, o.rounds, one)
            peer = best_peer(got, "cpu")
            each = ratios(got, "loomcache", peer, "cpu") if peer else None
            rows.append([f"{case}, pipeline {depth}"] + [f"{median([r['cpu'] for r in got[n]]):.2f}" for n in names]
                        + ([f"{median(each):.2f}", f"{min(each):.2f}-{max(each):.2f}"] if peer else ["", ""])
                        + verdict(each and median(each), target))
    for server in running:
        server.kill()
    return (f"CPU microseconds per command; {o.threads} threads of loomcache, {n_keys} hashes or members, "
            f"{o.rounds} rounds:\n\n" + table(["case", *names, "x best peer", "rounds", "target", "met"], rows))


# ---- sizes ----

def score_of(k):
    return k * 2654435761 % 10**8


SIZED = {  # type: (bytes of payload, the command that adds, the words of element k, {operation: commands})
    "hash": (28, "HSET", lambda k: (b"field:%08d" % k, b"value:%08d" % k),
             {"HGET": ["HGET {key} field:{k:08}"], "HSET, HDEL": ["HSET {key} other:{k:08} value:{k:08}",
                                                                  "HDEL {key} other:{k:08}"]}),
    "set": (15, "SADD", lambda k: (b"member:%08d" % k,),
            {"SISMEMBER": ["SISMEMBER {key} member:{k:08}"],
             "SADD, SREM": ["SADD {key} other:{k:08}", "SREM {key} other:{k:08}"]}),
    "zset": (23, "ZADD", lambda k: (b"%d" % score_of(k), b"member:%08d" % k),
             {"ZSCORE": ["ZSCORE {key} member:{k:08}"], "ZRANK": ["ZRANK {key} member:{k:08}"],
              "ZINCRBY": ["ZINCRBY {key} 1234567 member:{k:08}"]}),
    "list": (14, "RPUSH", lambda k: (b"entry:%08d" % k,),
             {"LPUSH, RPOP": ["LPUSH {key} entry:{k:08}", "RPOP {key}"], "LINDEX": ["LINDEX {key} {k}"]})}


def filling(adds, words_of, n_keys, size):
    """The same elements for each key, up to 100 to a command."""
    for first in range(0, size, 100):
        words = [word for k in range(first, min(first + 100, size)) for word in words_of(k)]
        tail = b"".join([b"$%d\r\n%s\r\n" % (len(word), word) for word in words])
        for key in range(n_keys):
            yield b"*%d\r\n$%d\r\n%s\r\n$10\r\nkey:%06d\r\n%s" % (len(words) + 2, len(adds), adds.encode(), key, tail)


def sizes(bench):
    names, rows, dice = names_of(bench), [], random.Random(1)

    def add_row(kind, size, what, figures):
        best = min((figures[name] for name in names[1:]), default=None)
        rows.append([kind, size, what] + [f"{figures[name]:.2f}" for name in names]
                    + [f"{figures['loomcache'] / best:.2f}" if best and best > 0 else ""])

    for (kind, (payload, adds, words_of, operations)), size in itertools.product(
            SIZED.items(), (10, 1000, scaled(bench, 10000000))):
        say(f"types, sizes: {kind} of {size}")
        n_keys = max(1, scaled(bench, 1000000) // size)
        script = Script(bench, [filling(adds, words_of, n_keys, size)], 20)
        running, beyond = [Server(bench, name, 1, LIMIT_MB) for name in names], {}
        for server in running:
            before = server.rss_bytes()
            script.play(server)
            beyond[server.name] = (server.settled_rss_bytes() - before) / (n_keys * size) - payload
        add_row(kind, size, "bytes", beyond)
        for operation, texts in operations.items():
            n_each = (320 if operation == "LINDEX" and size > 1000 else scaled(bench, 32000, 3200)) // len(texts) // 10
            drawn = [[(f"key:{dice.randrange(n_keys):06}", dice.randrange(size)) for _ in range(n_each)]
                     for _ in range(10)]
            script = Script(bench, [[resp(text.format(key=key, k=k)) for key, k in some for text in texts]
                                    for some in drawn], 16)
            got = rounds_of(running, bench.options.rounds, lambda server, _, script=script: script.play(server))
            add_row(kind, size, operation, {name: median([r["cpu"] for r in got[name]]) for name in names})
        for server in running:
            server.kill()
    return ("Bytes beyond the payload for each element, its key included, and CPU microseconds per command:\n\n"
            + table(["type", "elements", "", *names, "x best peer"], rows))


# ---- stall ----

def slowest_ms(server, work):
    """Of GETs one after the other, until a second after work() has returned."""
    slowest, end, get = 0, None, resp("GET other")
    with socket.create_connection(("127.0.0.1", server.port), 120) as other, \
            concurrent.futures.ThreadPoolExecutor() as pool:
        asked = None
        while end is None or time.monotonic() < end:
            began = time.monotonic()
            other.sendall(get)
            other.recv(100)
            if asked is None:  # the first GET also waited for the connection to be accepted
                asked = pool.submit(work)
                continue
            slowest = max(slowest, time.monotonic() - began)
            if end is None and asked.done():
                end = time.monotonic() + 1
    asked.result()
    return slowest * 1e3


def saying(server, *texts):
    def work():
        for text in texts:
            if (said := servers.ask(server.port, *text.split())) not in ("1", "OK"):
                raise SystemExit(f"bench: {server.name}: {text}: {said}")
    return work


def large_hash(bench, n):
    return Script(bench, [numbered("HSET large | f{} v{}", range(0, n, 100), 100)], 10, "hash")


def stall(bench):
    n, rows = scaled(bench, 10000000), []
    if available_bytes() < n * 200:
        return f"Stalls are left out: {available_bytes() >> 20} MiB are free.\n\n"
    fields = large_hash(bench, n)
    entries = Script(bench, [numbered("RPUSH list | entry:{}", range(0, n, 100), 100)], 10)
    more = Script(bench, [numbered("HSET large g{} v", range(n // 100))], 1, "more")
    for name in names_of(bench):
        say(f"types, stall: {n} elements in {name}")
        server = Server(bench, name, 1, LIMIT_MB)
        fields.play(server)
        entries.play(server)
        ms = [slowest_ms(server, work) for work in (
            saying(server, "EXISTS large"), lambda server=server: more.play(server), saying(server, "COPY large copy"),
            saying(server, "DEL copy", "DEL large"),  # the two may share all
            saying(server, f"LTRIM list {n // 2} -1"), saying(server, "PEXPIRE list 1"))]
        server.kill()
        rows.append([name] + [f"{one:.2f}" for one in ms]
                    + verdict(max(ms[1:]), STALL_TARGET_MS if name == "loomcache" else None))
    return (f"The slowest GET in ms, beside a hash and a list of {n} elements:\n\n"
            + table(["server", "nothing happens", "HSET of new fields", "COPY", "DEL", "LTRIM of half", "expiry",
                     "target", "met"], rows))


def checkpoint(bench):
    n = scaled(bench, 10000000)
    if available_bytes() < n * 200 or not durable.open_disk(bench):
        return "The checkpoint is left out: it needs memory, and a folder on a real disk.\n\n"
    say(f"types, checkpoint: {n} fields")
    server = Server(bench, "loomcache", 1, LIMIT_MB, sync="never", settings=["snapshot.entries=0"])
    large_hash(bench, n).play(server)
    changes = Script(bench, [numbered("HSET large f{} w", random.Random(1).choices(range(n), k=n // 10000))], 1)
    while "rdb_bgsave_in_progress:1" in servers.ask(server.port, "INFO", "persistence"):
        time.sleep(0.1)
    before = most = server.settled_rss_bytes()
    n_changes = 0

    def work():
        nonlocal most, n_changes
        servers.ask(server.port, "BGSAVE")
        while "rdb_bgsave_in_progress:1" in servers.ask(server.port, "INFO", "persistence"):
            changes.play(server)
            most, n_changes = max(most, server.rss_bytes()), n_changes + changes.n_commands
    idle, during = slowest_ms(server, lambda: changes.play(server)), slowest_ms(server, work)
    server.kill()
    durable.close_disk(bench)
    return (f"A snapshot of a hash of {n} fields, with {n_changes} HSETs meanwhile:\n\n"
            + table(["slowest GET in ms, without a snapshot", "with it", "memory x before", "target", "met"],
                    [[f"{idle:.2f}", f"{during:.2f}", f"{most / before:.2f}"] + verdict(most / before, 1.5)]))


# ---- queue ----

QUEUES = {  # what a producer says for message k, what its consumer says
    "LPUSH, BRPOP": (["LPUSH queue message:{k}"], ["BRPOP queue 0"]),
    "LPUSH, BLMOVE, LREM": (["LPUSH queue message"], ["BLMOVE queue busy:{i} RIGHT LEFT 0", "LREM busy:{i} 1 message"]),
    "XADD, XREADGROUP, XACK": (["XADD stream:{i} {k}-1 field message"],
                               ["XREADGROUP GROUP group anna COUNT 1 BLOCK 0 STREAMS stream:{i} >",
                                "XACK stream:{i} group {k}-1"])}


def queue(bench):
    if not durable.open_disk(bench):
        return "Queues are left out: no folder on a real disk; --disk names one.\n\n"
    group, n_each, rows = cluster.loomcache(bench, n_groups=1), scaled(bench, 200, 10), []
    ports, n = [member.port for member in group.members], n_each * QUEUE_PAIRS
    scene = Script(bench, [[resp("FLUSHALL")] + [resp(f"XGROUP CREATE stream:{i} group 0 MKSTREAM")
                                                 for i in range(QUEUE_PAIRS)]], 1, "scene")
    for name, sides in QUEUES.items():
        say(f"types, queue: {name}")
        script = Script(bench, [[resp(text.format(i=i, k=k + 1)) for k in range(n_each) for text in side]
                                for i in range(QUEUE_PAIRS) for side in sides], 1)
        got = [scene.play(group) and script.play(group, ports) for _ in range(min(3, bench.options.rounds))]
        rows.append([name, f"{median([n / r['seconds'] for r in got]):.0f}",
                     f"{median([r['cpu'] for r in got]) * script.n_commands / n:.0f}"])
    group.discard()
    durable.close_disk(bench)
    return (f"A queue on three nodes that sync each write; {QUEUE_PAIRS} producers, as many consumers, {n} messages "
            "a round:\n\n" + table(["commands", "messages/s", "CPU us of all nodes per message"], rows))


PARTS = {"memory": memory, "cpu": cpu, "scripts": lambda bench: cpu(bench, of_scripts=True), "sizes": sizes,
         "stall": stall, "checkpoint": checkpoint, "queue": queue}


def data_types(bench):
    return "".join(PARTS[part](bench) for part in bench.options.parts or PARTS), names_of(bench)
