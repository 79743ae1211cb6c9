"""This module has clients that try to exhaust a node. The node may refuse or disconnect them, but must survive."""
import contextlib
import socket

from kit.pressure import MIB, noise
from kit.wire import command
from randomized import greedy
from randomized.client import failed
from randomized.comparison import drawn
from randomized.configurations import CACHE, MAIN, MODELED, OTHER_SCRATCH, SCRATCH
from randomized.workloads import any_generator

KEY, COPY = "{large}a", "{large}b"

# Each type has a command that adds element i with a value, commands with large replies, and changes.
TYPES = {
    "string": (lambda i, value: ("APPEND", KEY, value),
               [("GET", KEY), ("GETRANGE", KEY, 1, -1), ("MGET", KEY, KEY), ("GETEX", KEY, "PERSIST")],
               [("SETBIT", KEY, 9, 1), ("BITOP", "NOT", KEY, KEY), ("BITOP", "XOR", COPY, KEY, COPY),
                ("APPEND", KEY, "x"), ("LCS", KEY, KEY)]),
    "list": (lambda i, value: ("RPUSH", KEY, value), [("LRANGE", KEY, 0, -1), ("SORT", KEY, "ALPHA")],
             [("LMOVE", KEY, KEY, "LEFT", "RIGHT"), ("SORT", KEY, "ALPHA", "STORE", COPY), ("LTRIM", KEY, 1, -2)]),
    "hash": (lambda i, value: ("HSET", KEY, i, value), [("HGETALL", KEY), ("HVALS", KEY)],
             [("HINCRBY", KEY, "n", 1), ("HPEXPIRE", KEY, 50, "FIELDS", 1, 0)]),
    "set": (lambda i, value: ("SADD", KEY, b"%d" % i + value), [("SUNION", KEY, COPY), ("SMEMBERS", KEY)],
            [("SUNIONSTORE", COPY, KEY, COPY), ("SPOP", KEY, 9)]),
    "zset": (lambda i, value: ("ZADD", KEY, i, b"%d" % i + value), [("ZRANGE", KEY, 0, -1), ("ZUNION", 2, KEY, KEY)],
             [("ZUNIONSTORE", KEY, 2, KEY, COPY), ("ZRANGESTORE", COPY, KEY, 0, -1), ("ZINCRBY", KEY, 1, "m")]),
    "stream": (lambda i, value: ("XADD", KEY, "*", "f", value), [("XRANGE", KEY, "-", "+")],
               [("XADD", KEY, "*", "f", "v"), ("XTRIM", KEY, "MAXLEN", 99)]),
}
MOVES = [[], [("RENAME", KEY, COPY), ("RENAME", COPY, KEY)], [("COPY", KEY, COPY, "REPLACE")],
         [("COPY", KEY, COPY, "REPLACE"), ("UNLINK", KEY), ("RENAME", COPY, KEY)]]

# A script that ends in one of these ways is rolled back.
ABORTS = ["while true do end", "local s = 'x' while true do s = s .. s end",
          "local t, s = {}, ('x'):rep(9999) while true do t[#t + 1] = #t .. s end",
          "local t = {} while true do t = {t, {}, {}} end"]
# These scripts damage the keys of the model unless they are rolled back. A sharded database refuses KEYS and flushes.
KEPT = "local kept = redis.pcall('KEYS', 'kept:*') if kept.err then kept = {'kept:{0}:0', 'kept:{0}:1'} end"
DAMAGES = ["redis.pcall('FLUSHDB')", "redis.pcall('FLUSHALL', 'ASYNC')",
           *(f"{KEPT} for _, key in ipairs(kept) do redis.pcall({call}) end"
             for call in ("'DEL', key", "'SET', key, 'aborted'", "'PEXPIRE', key, 1", "'RENAME', key, KEYS[1]"))]


def lua(commands):
    return " ".join(f"redis.pcall({', '.join(repr(str(word)) for word in words)})" for words in commands)


def fill(client, db, total_bytes, value_bytes):
    """Writes keys until a write fails. Each name ends with the size of its value. Returns the names."""
    prefix, value, keys = f"kept:bulk:{client.rng.randrange(10**6)}", noise(value_bytes), []
    while len(keys) < min(total_bytes // value_bytes, 8000):
        batch = [f"{prefix}:{len(keys) + i}:{value_bytes}" for i in range(min(1 + MIB // value_bytes, 500))]
        keys += batch
        if any(map(failed, client.pipeline(db, [("SET", key, value) for key in batch]))):
            break
    return keys


def delete(client, db, keys):
    client.pipeline(db, [("UNLINK", *keys[i:i + 500]) for i in range(0, len(keys), 500)])


@contextlib.contextmanager
def large_value(run, client, n_bytes):
    """Creates KEY with a random type, and yields its reads and its changes."""
    kind = client.rng.choice(["string"] * 3 + list(TYPES))
    add, reads, changes = TYPES[kind]
    n = client.size(1, min(n_bytes // 1000, 3000))
    run.note(f"a {kind} of {n_bytes} bytes in {n} parts")
    if kind == "string" and n > 10:
        client.ask(MAIN, "SETRANGE", KEY, n_bytes, "x")
    else:
        value = noise(n_bytes // n)
        client.pipeline(MAIN, [add(i, value) for i in range(n)])
    yield [*reads, ("DUMP", KEY)], changes
    client.ask(MAIN, "DEL", KEY, COPY)


def crowd(run, client, n, data, meanwhile=(), port_of=lambda node: node.port):
    """Opens n connections to one node, each of which sends the data and reads nothing. Then runs commands."""
    node = client.any_node()
    run.note(f"{n} clients send {len(data)} bytes to {node.name}: {data[:90]}")
    with contextlib.ExitStack() as stack:
        with contextlib.suppress(OSError), node.place:
            for _ in range(n):
                one = stack.enter_context(socket.socket())
                # With the segments of the loopback device, the kernel would take megabytes off the node's hands.
                one.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1460)
                one.settimeout(2)
                one.connect(("127.0.0.1", port_of(node)))
                one.settimeout(1 / n)
                with contextlib.suppress(OSError):
                    one.sendall(data)
                run.count("checked", "greedy connections")
        client.pipeline(MAIN, meanwhile)
        run.sleep(client.rng.uniform(0.3, 1.5))


@greedy
def many_keys(run, client):
    """Fills a database. If that cannot evict, some space is freed afterward, so that other writes succeed again."""
    db = client.rng.choice((MAIN, MAIN, CACHE))
    keys = fill(client, db, run.max_memory, client.size(50, MIB))
    if not run.config.evicts(db):
        run.sleep(0.5)
        delete(client, db, keys)


@greedy
def unread_replies(run, client):
    n_bytes = client.size(4000, MIB)
    with large_value(run, client, n_bytes) as (reads, _):
        n = client.rng.choice((10, 300, 1000))
        crowd(run, client, n, command(*client.rng.choice(reads)) * (1 + 3 * run.deployment.limit_bytes // n // n_bytes))


@greedy
def huge_reply(run, client):
    """Requests one small value so often in one command that the reply may exceed the node's memory."""
    value = noise(client.size(4000, 100_000))
    n = client.size(run.max_memory // 2, 2 * run.deployment.limit_bytes) // len(value)
    write, read = client.rng.choice((
        (("SET", KEY, value), ("MGET", *[KEY] * n)), (("SADD", KEY, value), ("SRANDMEMBER", KEY, -n)),
        (("HSET", KEY, "f", value), ("HMGET", KEY, *"f" * n)), (("ZADD", KEY, 1, value), ("ZRANDMEMBER", KEY, -n)),
        (("SET", KEY, value),
         ("EVAL", f"local t, v = {{}}, redis.call('GET', KEYS[1]) for i = 1, {n} do t[i] = v end return t", 1, KEY))))
    commands = client.rng.choice(([read], [("MULTI",), write, read, ("EXEC",)]))
    client.ask(MAIN, *write)
    crowd(run, client, client.size(1, 4), b"".join(command(*words) for words in commands))
    client.ask(MAIN, "DEL", KEY)


@greedy
def unfinished_requests(run, client):
    n = client.size(4, 1000)
    n_bytes = run.deployment.limit_bytes * 5 // 4 // n
    write = command("SET", COPY, noise(client.size(500, 50_000)))
    data = client.rng.choice((
        lambda: command("SET", COPY, noise(n_bytes))[:-9],
        lambda: b"*%d\r\n" % n_bytes + b"$1\r\nk\r\n" * (n_bytes // 30),
        lambda: command("MULTI") + write * (n_bytes // len(write)),
        lambda: command("BLPOP", "absent", 0) + command("ECHO", noise(n_bytes))))()
    crowd(run, client, n, data)


@greedy
def many_writers(run, client):
    n, write = client.size(4, 500), command("SET", COPY, noise(client.size(2000, 4 * MIB)))
    n = min(n, 4 * run.max_memory // len(write))
    crowd(run, client, n, write * (1 + run.max_memory // n // len(write)))
    client.ask(MAIN, "DEL", COPY)


@greedy
def short_commands(run, client):
    """A node keeps many times more memory for each of these commands than the client has sent."""
    words = client.rng.choice((("DEL",), ("GETEX",), ("TTL",), ("SUBSCRIBE",), ("PSUBSCRIBE",), ("WATCH",)))
    first = client.rng.choice((b"", command("MULTI"), command("BLPOP", "absent", 0)))
    crowd(run, client, client.size(100, 1000), first + b"".join(command(*words, f"{{s}}{i}") for i in range(2000)))


@greedy
def idle_listeners(run, client):
    names = [f"{{large}}{i:0100}" for i in range(client.size(1, 200))]
    words = client.rng.choice((("SUBSCRIBE", "news", *names), ("PSUBSCRIBE", "n*"), ("MONITOR",), ("WATCH", *names),
                               ("BLPOP", *names, 0), ("CLIENT", "TRACKING", "ON", "BCAST", "PREFIX", "{large}")))
    message = noise(client.size(4000, MIB))
    crowd(run, client, client.size(5, 500), command("HELLO", 3) + command(*words),
          [("PUBLISH", "news", message), ("SET", COPY, 1)] * (2 * MIB // len(message)))
    client.ask(MAIN, "DEL", COPY)


@greedy
def huge_value(run, client):
    with large_value(run, client, int(run.max_memory * client.rng.uniform(0.1, 1.1))) as (reads, changes):
        commands = client.rng.choices(changes, k=3) + client.rng.choice(MOVES)
        run.note(commands)
        client.pipeline(MAIN, commands)
        crowd(run, client, 3, command(*client.rng.choice(reads)))


@greedy
def long_transaction(run, client):
    """Changes a large value again and again, in a script or a transaction, which has to keep the old versions."""
    rng = client.rng
    with large_value(run, client, client.size(100_000, run.max_memory // 4)) as (reads, changes):
        commands, n = [rng.choice(changes), *rng.choice(MOVES), *rng.sample(reads, rng.random() < 0.2)], 300
        run.note(commands)
        if rng.random() < 0.3:
            client.transaction(MAIN, commands * n)
        else:
            script = f"for i = 1, {n} do {lua(commands)} end {rng.choice(('', rng.choice(ABORTS)))}"
            client.ask(MAIN, "EVAL", script, 2, KEY, COPY)


@greedy
def aborted_script(run, client):
    rng = client.rng
    script = f"{rng.choice(DAMAGES)} {rng.choice(ABORTS)}"
    run.note(script)
    reply = client.ask(rng.choice((MAIN, *MODELED)), "EVAL", script, 1, f"{{{rng.randrange(30)}}}")
    run.note(reply)
    assert failed(reply), f"unexpected reply: {script}: {reply}"


@greedy
def many_scripts(run, client):
    text = "x" * client.size(10_000, MIB)
    client.pipeline(SCRATCH, [("EVAL", f"return #'{i}{text}'", 0) for i in range(min(16 * MIB // len(text), 500))])


@greedy
def extreme_arguments(run, client):
    """Replaces arguments of random commands with huge numbers and strings, or repeats them."""
    rng = client.rng
    commands = [words for words in drawn(any_generator(rng), 100)
                if words[2:] and not words[0].startswith((b"BL", b"BR", b"BZ")) and b"BLOCK" not in words]
    for words in rng.sample(commands, len(commands) // 4):
        at = rng.randrange(1, len(words))
        if words[at].lstrip(b"-").isdigit():
            words[at] = rng.choice((1, -1)) * client.size(10**5, 2**32 - 1)
        elif rng.random() < 0.5:
            words[at] = noise(client.size(1000, 2 * MIB))
        else:
            words += [word[:99] for word in words[-2:]] * client.size(10, 5000)
    crowd(run, client, 1, b"".join(command(*words) for words in [("SELECT", OTHER_SCRATCH), *commands]))
    client.ask(OTHER_SCRATCH, "FLUSHDB")
