"""This module describes all data of a node as text lines that can be compared with a fixture."""
import hashlib

from kit.wire import Refused

# READ maps each data type to the command that reads a whole value. The key is the command's first argument.
READ = {"string": ("GET",), "list": ("LRANGE", 0, -1), "set": ("SMEMBERS",), "hash": ("HKEYS",),
        "zset": ("ZRANGE", 0, -1, "WITHSCORES"), "stream": ("XRANGE", "-", "+"), "ReJSON-RL": ("JSON.GET",),
        "bloom": ("BF.INFO",), "memcached": ("MC.GET", "FULL")}
LONG_BYTES = 400  # A longer description is replaced by its length and hash.


def ask(wire, *words):
    reply = wire.ask(*words)
    assert not isinstance(reply, Refused), (words, reply)
    return reply


def text_of(value):
    if isinstance(value, list):
        return "[" + " ".join(map(text_of, value)) + "]"
    return repr(value)[1:] if isinstance(value, bytes) else str(value)


def fields_of(flat, *names):
    """Returns the named values from a flat list of names and values. Later versions may add other names."""
    pairs = dict(zip(flat[::2], flat[1::2]))
    return [pairs[name.encode()] for name in names]


def stream_state(wire, key):
    state = fields_of(ask(wire, "XINFO", "STREAM", key), "last-generated-id", "entries-added", "max-deleted-entry-id")
    for group in ask(wire, "XINFO", "GROUPS", key):
        name, *position = fields_of(group, "name", "consumers", "last-delivered-id")
        pending = ask(wire, "XPENDING", key, name, "-", "+", 1000)
        state.append([name, *position, [[entry, consumer, n] for entry, consumer, _idle_ms, n in pending]])
    return state


def key_line(wire, db, key):
    kind = ask(wire, "TYPE", key)
    value = ask(wire, READ[kind][0], key, *READ[kind][1:])
    if kind == "set":
        value.sort()
    elif kind == "hash":
        value = [[field, ask(wire, "HGET", key, field), *ask(wire, "HPEXPIRETIME", key, "FIELDS", 1, field)]
                 for field in sorted(value)]
    elif kind == "stream":
        value = [stream_state(wire, key), value]
    elif kind == "memcached":
        del value[3]  # This is the remaining time to live.
    elif kind == "bloom":  # The false positives among the items that were never added also depend on the bits.
        found = ask(wire, "BF.MEXISTS", key, *(f"item-{i}" for i in range(1000)))
        value = [*(ask(wire, "BF.INFO", key, name) for name in ("CAPACITY", "FILTERS", "ITEMS", "EXPANSION")), found]
    text = text_of(value)
    if len(text) > LONG_BYTES:
        text = f"{len(text)}:sha256:{hashlib.sha256(text.encode()).hexdigest()}"
    return f"key {db} {text_of(key)} {kind} {ask(wire, 'PEXPIRETIME', key)} {text}"


def contents(wire, scripts, n_databases):
    """Returns sorted lines for the keys, the function libraries, the ACL users and the given scripts."""
    lines = []
    for db in reversed(range(n_databases)):
        ask(wire, "SELECT", db)
        lines += [key_line(wire, db, key) for key in ask(wire, "KEYS", "*")]
    lines += [f"library {text_of(fields_of(library, 'library_name', 'library_code'))}"
              for library in ask(wire, "FUNCTION", "LIST", "WITHCODE")]
    lines += [f"user {text_of(user)}" for user in ask(wire, "ACL", "LIST")]
    lines += [f"script {sha} {text_of(ask(wire, 'SCRIPT', 'SHOW', sha))}" for sha in scripts]
    return sorted(lines)
