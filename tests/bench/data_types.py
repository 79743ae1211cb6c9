"""The measurement "types": hashes, lists, sets, sorted sets, streams and scripts, compared with Redis and Valkey.

play.c replays the same file of commands to every server. Use --scale 0.02 for a short run.

memory      Memory overhead per element.
cpu         Server CPU time per command.
scripts     Server CPU time per call of three typical Lua scripts.
sizes       Memory and CPU time for collections of 10, 1,000 and 10 million elements.
checkpoint  The slowest GET and the memory growth during a snapshot of a very large hash that is being modified.
queue       Messages per second through a queue on three durable nodes.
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
import pauses
import servers
from load import progress
from measure import available_bytes, best_peer, ratios, rounds_of
from report import at_most, median, table
from servers import Server

CONNECTIONS, QUEUE_PAIRS, LIMIT_MB = 50, 24, 8192
MEMORY_TARGET, CPU_TARGETS = 0.8, {16: 0.8, 1: 1.0}
COMMANDS_PER_ROUND = {16: 64000, 1: 8000}
CPU_KEYS = 100000


def resp(text):
    words = text.encode().split()
    return b"*%d\r\n" % len(words) + b"".join([b"$%d\r\n%s\r\n" % (len(word), word) for word in words])


def scaled(bench, n, least=1000):
    return max(least, int(n * bench.options.scale))


class Script:
    """An input file for play.c. It holds the RESP commands of each connection, in batches of `depth` commands."""

    def __init__(self, bench, connections, depth, name="script"):
        self.bench, self.path, self.n_commands = bench, os.path.join(bench.directory, name), 0
        with open(self.path, "wb") as file:
            for i, commands in enumerate(map(iter, connections)):
                while batch := list(itertools.islice(commands, depth)):
                    data = b"".join(batch)
                    file.write(struct.pack("III", i, len(batch), len(data)) + data)
                    self.n_commands += len(batch)

    def play(self, server, ports=None, wrapper=()):
        before, span = server.cpu_seconds(), pauses.Span()
        done = subprocess.run([*wrapper, self.bench.play, self.path, *map(str, ports or [server.port])],
                              stdout=subprocess.PIPE, check=False)
        if done.returncode:
            raise SystemExit(f"bench: {server.name}: the load generator failed")
        return {"cpu": (server.cpu_seconds() - before) * 1e6 / self.n_commands, "seconds": float(done.stdout),
                "paused": span.paused()}


def names_of(bench):
    """Returns the servers to run. It prefers valkey-1t, because I/O threads only add to Valkey's CPU time."""
    peers = [n for n in bench.peers if n in ("redis", "valkey-1t")]
    return ["loomcache"] + peers + ["valkey"] * ("valkey" in bench.peers and "valkey-1t" not in peers)


def numbered(text, numbers, wide=1):
    """Yields the command once for each number, with each {} replaced by the number in 8 digits.

    The text after a | is repeated `wide` times, with consecutive numbers.
    """
    head, _, tail = text.partition("|")
    template = resp((head + (" " + tail) * wide).replace("{}", "########")).replace(b"########", b"%08d")
    n_head, n_tail = head.count("{}"), tail.count("{}")
    for i in numbers:
        yield template % ((i,) * n_head + tuple(k for k in range(i, i + wide) for _ in range(n_tail)))


# ---- memory ----

def shapes(bench):
    """Returns a list of (name, number of elements, payload bytes per element, commands)."""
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
        progress(f"types, memory: {shape}")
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
            rows.append(row + ["", ""] + at_most(None, MEMORY_TARGET))
        else:  # A peer with packed numbers may need less than the payload. Then only the total is compared.
            total = (ours + payload) / (best + payload)
            rows.append(row + [f"{total:.2f}", f"{ours / best:.2f}" if best > 0 else ""]
                        + (at_most(ours / best, MEMORY_TARGET) if best > 0 else at_most(total, 1)))
    return "Bytes of overhead per hash, queue or member:\n\n" + table(
        ["data", "payload", *names, "total: ratio to best peer", "overhead: ratio to best peer", "target", "met"], rows)


# ---- cpu ----

LUA = {  # The scripts are modelled on rate-limiter-flexible, redis-py's lock and a reliable queue.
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
    """Returns {name: (setup commands, per-round setup function, command function)}. One of the setups is None.

    The per-round setup takes the number of commands per connection. The command function takes the index of a
    connection and a list of random numbers.
    """
    keys = range(n_keys)
    hashes = list(numbered("HSET user:{} " + " ".join(f"field{k} {k}-{{}}" for k in range(10)), keys))
    members, ranked = list(numbered("SADD set member:{}", keys)), list(numbered("ZADD zset {}.5 member:{}", keys))

    def each(text):
        return lambda _, numbers: numbered(text, numbers)

    def alternating(*texts):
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

    # A command that would have no effect when repeated gets a new setup in each round.
    return {"HGET": (hashes, None, each("HGET user:{} field5")),
            "HSET": (hashes, None, each("HSET user:{} field5 x-{}")),
            "HGETALL of 10": (hashes, None, each("HGETALL user:{}")),
            "LPUSH with RPOP": (list(numbered("LPUSH list entry:{}", range(1000))), None,
                                alternating("LPUSH list entry:{}", "RPOP list")),
            "SADD": (None, lambda _: [], each("SADD set member:{}")),
            "SISMEMBER": (members, None, each("SISMEMBER set member:{}")),
            "ZADD": (None, lambda _: [], each("ZADD zset {}.5 member:{}")),
            "ZRANGE of 10": (ranked, None, ten_ranks),
            "ZINCRBY": (ranked, None, each("ZINCRBY zset 1000 member:{}")),
            "XADD": ([], None, each("XADD stream * field value:{}")),
            "XREADGROUP with XACK": (None, streams, read_and_acknowledge),
            "EVALSHA of a rate limiter": (LOAD, None, each(f"EVALSHA {SHA['limiter']} 1 limit:{{}} 1 3600")),
            "EVALSHA of a lock release": (None, locks, release),
            "EVALSHA of a queue move": (None, jobs, each(f"EVALSHA {SHA['move']} 3 waiting active begun {{}}"))}


def cpu_rounds(bench, is_wanted):
    """Returns {(case, pipeline depth): rounds} for the pairs that is_wanted(case, depth) accepts."""
    o, names, found, n_keys = bench.options, names_of(bench), {}, scaled(bench, CPU_KEYS)
    running = [Server(bench, name, o.threads, LIMIT_MB) for name in names]
    rng, flush = random.Random(1), [resp("FLUSHALL SYNC")]
    for case, (once, per_round, commands) in cases(n_keys).items():
        depths = [depth for depth in CPU_TARGETS if is_wanted(case, depth)]
        if not depths:
            continue
        progress(f"types, CPU: {case}")
        if once is not None:
            setup = Script(bench, [flush + once], 200, "setup")
            for server in running:
                setup.play(server)
        for depth in depths:
            n_each = scaled(bench, COMMANDS_PER_ROUND[depth], 1600) // CONNECTIONS
            setup = per_round and Script(bench, [flush + per_round(n_each)], 200, "setup")
            script = Script(bench, [commands(i, rng.choices(range(n_keys - 9), k=n_each))
                                    for i in range(CONNECTIONS)], depth)

            def one(server, _, setup=setup, script=script):
                if setup:
                    setup.play(server)
                return script.play(server)
            found[case, depth] = rounds_of(running, o.rounds, one, warm_up=True)
    for server in running:
        server.kill()
    return found


def cpu(bench, of_scripts=False):
    o, names, rows, n_keys = bench.options, names_of(bench), [], scaled(bench, CPU_KEYS)
    for (case, depth), got in cpu_rounds(bench, lambda case, _: case.startswith("EVALSHA") == of_scripts).items():
        peer = best_peer(got, "cpu")
        each = ratios(got, "loomcache", peer, "cpu") if peer else None
        rows.append([f"{case}, pipeline {depth}"] + [f"{median([r['cpu'] for r in got[n]]):.2f}" for n in names]
                    + ([f"{median(each):.2f}", f"{min(each):.2f}-{max(each):.2f}"] if peer else ["", ""])
                    + at_most(each and median(each), CPU_TARGETS[depth]))
    return (f"CPU microseconds per command; {o.threads} LoomCache threads, {n_keys} hashes or members, "
            f"{o.rounds} rounds:\n\n"
            + table(["case", *names, "ratio to best peer", "range over rounds", "target", "met"], rows))


# ---- sizes ----

def score_of(k):
    return k * 2654435761 % 10**8


SIZED = {  # Each type has (payload bytes, insert command, arguments for element k, {operation: commands})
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
    """Yields commands that add the same elements to each key, up to 100 per command."""
    for first in range(0, size, 100):
        words = [word for k in range(first, min(first + 100, size)) for word in words_of(k)]
        tail = b"".join([b"$%d\r\n%s\r\n" % (len(word), word) for word in words])
        for key in range(n_keys):
            yield b"*%d\r\n$%d\r\n%s\r\n$10\r\nkey:%06d\r\n%s" % (len(words) + 2, len(adds), adds.encode(), key, tail)


def sizes(bench):
    names, rows, rng = names_of(bench), [], random.Random(1)

    def add_row(kind, size, quantity, figures):
        best = min((figures[name] for name in names[1:]), default=None)
        rows.append([kind, size, quantity] + [f"{figures[name]:.2f}" for name in names]
                    + [f"{figures['loomcache'] / best:.2f}" if best and best > 0 else ""])

    for (kind, (payload, adds, words_of, operations)), size in itertools.product(
            SIZED.items(), (10, 1000, scaled(bench, 10000000))):
        progress(f"types, sizes: {kind} of {size}")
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
            drawn = [[(f"key:{rng.randrange(n_keys):06}", rng.randrange(size)) for _ in range(n_each)]
                     for _ in range(10)]
            script = Script(bench, [[resp(text.format(key=key, k=k)) for key, k in some for text in texts]
                                    for some in drawn], 16)
            got = rounds_of(running, bench.options.rounds, lambda server, _, script=script: script.play(server))
            add_row(kind, size, operation, {name: median([r["cpu"] for r in got[name]]) for name in names})
        for server in running:
            server.kill()
    return ("Bytes of overhead per element, including its key, and CPU microseconds per command:\n\n"
            + table(["type", "elements", "", *names, "ratio to best peer"], rows))


# ---- checkpoint ----

def slowest_ms(server, work):
    """Sends GETs until one second after work() has returned, and returns the slowest in milliseconds."""
    slowest, end, get = 0, None, resp("GET other")
    with socket.create_connection(("127.0.0.1", server.port), 120) as other, \
            concurrent.futures.ThreadPoolExecutor() as pool:
        asked = None
        while end is None or time.monotonic() < end:
            began = time.monotonic()
            other.sendall(get)
            other.recv(100)
            if asked is None:  # The first GET is ignored, because it includes accepting the connection.
                asked = pool.submit(work)
                continue
            slowest = max(slowest, time.monotonic() - began)
            if end is None and asked.done():
                end = time.monotonic() + 1
    asked.result()
    return slowest * 1e3


def checkpoint(bench):
    n = scaled(bench, 10000000)
    if available_bytes() < n * 200 or not durable.open_disk(bench):
        return "Skipped: this part needs more free memory, or a directory on a disk.\n\n"
    progress(f"types, checkpoint: {n} fields")
    server = Server(bench, "loomcache", 1, LIMIT_MB, sync="never", settings=["snapshot.entries=0"])
    Script(bench, [numbered("HSET large | f{} v{}", range(0, n, 100), 100)], 10, "hash").play(server)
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

    def slowest(task):
        span = pauses.Span()
        return span.marked(f"{slowest_ms(server, task):.2f}", pauses.MAXIMUM)
    idle, during = slowest(lambda: changes.play(server)), slowest(work)
    server.kill()
    durable.close_disk(bench)
    return (f"A snapshot of a hash of {n} fields, with {n_changes} concurrent HSETs:\n\n"
            + table(["slowest GET without a snapshot, ms", "with a snapshot, ms", "peak memory ratio", "target", "met"],
                    [[idle, during, f"{most / before:.2f}"] + at_most(most / before, 1.5)]))


# ---- queue ----

QUEUES = {  # name: (the producer's commands for message k, the consumer's commands)
    "LPUSH, BRPOP": (["LPUSH queue message:{k}"], ["BRPOP queue 0"]),
    "LPUSH, BLMOVE, LREM": (["LPUSH queue message"], ["BLMOVE queue busy:{i} RIGHT LEFT 0", "LREM busy:{i} 1 message"]),
    "XADD, XREADGROUP, XACK": (["XADD stream:{i} {k}-1 field message"],
                               ["XREADGROUP GROUP group anna COUNT 1 BLOCK 0 STREAMS stream:{i} >",
                                "XACK stream:{i} group {k}-1"])}


def queue(bench):
    if not durable.open_disk(bench):
        return durable.NO_DISK
    group, n_each, rows = cluster.loomcache(bench, n_groups=1), scaled(bench, 200, 10), []
    ports, n = [member.port for member in group.members], n_each * QUEUE_PAIRS
    setup = Script(bench, [[resp("FLUSHALL")] + [resp(f"XGROUP CREATE stream:{i} group 0 MKSTREAM")
                                                 for i in range(QUEUE_PAIRS)]], 1, "setup")
    for name, sides in QUEUES.items():
        progress(f"types, queue: {name}")
        script = Script(bench, [[resp(text.format(i=i, k=k + 1)) for k in range(n_each) for text in side]
                                for i in range(QUEUE_PAIRS) for side in sides], 1)
        got = [setup.play(group) and script.play(group, ports) for _ in range(min(3, bench.options.rounds))]
        rows.append([pauses.marked(name, got), f"{median([n / r['seconds'] for r in got]):.0f}",
                     f"{median([r['cpu'] for r in got]) * script.n_commands / n:.0f}"])
    group.discard()
    durable.close_disk(bench)
    return (f"{QUEUE_PAIRS} producers and as many consumers, {n} messages per round:\n\n"
            + table(["commands", "messages/s", "CPU µs per message, all nodes"], rows))


PARTS = {"memory": memory, "cpu": cpu, "scripts": lambda bench: cpu(bench, of_scripts=True), "sizes": sizes,
         "checkpoint": checkpoint, "queue": queue}


def data_types(bench, part):
    return PARTS[part](bench)
