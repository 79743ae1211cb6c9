"""This module lists small edits of all data types, for test_log_bytes.py and for `make bench ARGS=log-bytes`.

The data are random, so that the compression of the WAL hides nothing.
"""
import hashlib
import typing

from kit.wire import Refused, command

LIMIT_BYTES = 300
KEY, OTHER = "{}", "{}:other"  # run() puts the key in place of the braces.
CAP = "redis.call('lpush',KEYS[1],ARGV[1]) redis.call('ltrim',KEYS[1],0,99)"
COPY = "redis.call('copy',KEYS[1],KEYS[1]..':other','replace')"


class Edit(typing.NamedTuple):
    setup: list
    commands: typing.Callable  # This function returns the commands of round i.
    is_pipelined: bool = False


def text(n_bytes, *seed):
    return hashlib.shake_128(repr(seed).encode()).hexdigest(n_bytes // 2)


def item(i):
    return text(36, i)


def member(i):
    return text(16, "member", i)


def similar(i):
    """Returns elements that differ in only a few bytes, so that a wrong place looks almost right."""
    return '{"event":"login","user":%06d}' % i


def filled(name, n, words):
    return [(name, KEY, *(word for i in range(n) for word in words(i)))]


def capped(value):
    return [("LPUSH", KEY, value), ("LTRIM", KEY, 0, 99)]


def stream(n):
    return [("XADD", KEY, f"{i + 1}-0", "f", item(i)) for i in range(n)]


LIST = filled("RPUSH", 100, lambda i: [item(i)])
SIMILAR = filled("RPUSH", 100, lambda i: [similar(i)])
HASH = filled("HSET", 95, lambda i: [f"f{i}", item(i)])
SET = filled("SADD", 100, lambda i: [member(i)])
SORTED = filled("ZADD", 100, lambda i: [i, member(i)])
SPARSE, DENSE = (filled("PFADD", n, lambda i: [i]) for n in (500, 5000))
STRING = [("SET", KEY, text(8192))]
GROUP = [("XGROUP", "CREATE", KEY, "g", 0)]
READ = ("XREADGROUP", "GROUP", "g", "c", "COUNT", 1, "STREAMS", KEY, ">")
NEW, FAR_MS = 1000, 4 * 10**12  # No setup uses a number from NEW on. FAR_MS is a time in 2096.

EDITS = {
    "LPUSH and LTRIM, list of 100": Edit(LIST, lambda i: capped(item(NEW + i))),
    "the same in a pipeline": Edit(LIST, lambda i: capped(item(NEW + i)), True),
    "the same in MULTI": Edit(LIST, lambda i: [("MULTI",), *capped(item(NEW + i)), ("EXEC",)]),
    "the same in a script": Edit(LIST, lambda i: [("EVAL", CAP, 1, KEY, item(NEW + i))]),
    "the same with similar elements": Edit(SIMILAR, lambda i: capped(similar(NEW + i))),
    "RPUSH and LPOP": Edit(LIST, lambda i: [("RPUSH", KEY, text(20 + i % 9 * 2, i)), ("LPOP", KEY)]),
    "LINSERT and LREM": Edit(LIST, lambda i: [("LINSERT", KEY, "BEFORE", item(90), item(NEW + i)),
                                              ("LREM", KEY, 1, item(5 + i))]),
    "LMOVE within a list": Edit(LIST, lambda i: [("LMOVE", KEY, KEY, "LEFT", "RIGHT")]),
    "LMOVE of similar elements": Edit(SIMILAR, lambda i: [("LMOVE", KEY, KEY, "RIGHT", "LEFT")]),
    "HSET of two distant fields, 4 KiB": Edit(HASH, lambda i: [("HSET", KEY, "f1", text(30 + i % 2 * 2, i),
                                                                "f93", item(NEW + i))]),
    "HDEL and HSET of a new field": Edit(HASH, lambda i: [("HDEL", KEY, f"f{i}"), ("HSET", KEY, f"g{i}", item(-i))]),
    "HPEXPIREAT": Edit(HASH + [("HPEXPIREAT", KEY, FAR_MS, "FIELDS", 1, "f90")],
                       lambda i: [("HPEXPIREAT", KEY, FAR_MS + i, "FIELDS", 1, f"f{i}")]),
    "SADD and SREM, set of 100": Edit(SET, lambda i: [("SADD", KEY, member(NEW + i)), ("SREM", KEY, member(i))]),
    "the same with integers": Edit(filled("SADD", 100, lambda i: [int(member(i)[:12], 16)]),
                                   lambda i: [("SADD", KEY, int(member(NEW + i)[:12], 16)),
                                              ("SREM", KEY, int(member(i)[:12], 16))]),
    "ZADD that moves one of 100": Edit(SORTED, lambda i: [("ZADD", KEY, 100 + i, member(i))]),
    "ZINCRBY": Edit(SORTED, lambda i: [("ZINCRBY", KEY, i - 20, member(50 + i))]),
    "ZADD and ZREMRANGEBYSCORE of one": Edit(filled("ZADD", 100, lambda i: [FAR_MS + 17 * i, member(i)]),
                                             lambda i: [("ZADD", KEY, FAR_MS + 17 * (100 + i), member(NEW + i)),
                                                        ("ZREMRANGEBYSCORE", KEY, 0, FAR_MS + 17 * i)]),
    "XADD with MAXLEN 50": Edit(stream(50), lambda i: [("XADD", KEY, "MAXLEN", 50, f"{NEW + i}-0", "f", item(-i))]),
    "XDEL": Edit(stream(50), lambda i: [("XDEL", KEY, f"{i + 5}-0")]),
    "XREADGROUP": Edit(stream(50) + GROUP, lambda i: [READ]),
    "XACK": Edit(stream(50) + GROUP + [READ] * 45, lambda i: [("XACK", KEY, "g", f"{i + 1}-0")]),
    "PFADD of 3, sparse": Edit(SPARSE, lambda i: [("PFADD", KEY, *(item(3 * i + k) for k in range(3)))]),
    "PFADD of 3, dense": Edit(DENSE, lambda i: [("PFADD", KEY, *(item(3 * i + k) for k in range(3)))]),
    "APPEND, 8 KiB": Edit(STRING, lambda i: [("APPEND", KEY, item(i))]),
    "SETRANGE, 8 KiB": Edit(STRING, lambda i: [("SETRANGE", KEY, 200 * i, item(i))]),
    "RENAME, 8 KiB": Edit(STRING, lambda i: [("RENAME", *((OTHER, KEY) if i % 2 else (KEY, OTHER)))]),
    "COPY, list of 100": Edit(LIST, lambda i: [("COPY", KEY, OTHER, "REPLACE")]),
    "the same in a script with one key": Edit(LIST, lambda i: [("EVAL", COPY, 1, KEY)]),
}


def run(wire, key, commands, is_pipelined=True):
    """Sends commands for a key. Raises ValueError if the server refuses one."""
    encoded = [command(*(word.format(key) if word in (KEY, OTHER) else word for word in words)) for words in commands]
    for some in [encoded] if is_pipelined else [[one] for one in encoded]:
        wire.send(b"".join(some))
        for reply in [wire.reply() for _ in some]:
            if isinstance(reply, Refused):
                raise ValueError(reply)


def logged_bytes(wire, key, edit, n_rounds, log_size):
    """Returns the growth of log_size() in each of up to 40 rounds. The caller has run the setup."""
    sizes = [log_size()]
    for i in range(n_rounds):
        run(wire, key, edit.commands(i), edit.is_pipelined)
        sizes.append(log_size())
    return [after - before for before, after in zip(sizes, sizes[1:])]
