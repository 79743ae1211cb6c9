"""This suite sweeps the command table with hostile calls: no command may run much longer than server.command_timeout.

The calls of a data command are made from its examples in tests/command-examples.txt, and the others from its arity.
They repeat keys and other arguments, and use long members, long patterns and huge counts. Without the timeout, the
worst of them take hours. The sweep measures CPU time in user space, which depends neither on the load of the
machine nor on the cost of its page faults.
"""
import functools
import re
import select
import time

import pytest

from kit import modes, where
from kit.command_examples import ALL_EXAMPLES, EXAMPLES, Values, large_values, with_reply
from kit.command_table import ask_all, entries
from kit.until import until
from kit.wire import Refused, command

TIMEOUT = "20ms"
CPU_S_MAX = 1  # This includes reading the request, and the rollback.
REPEATS, N_ELEMENTS, HUGE = 50_000, 20_000, 2 ** 62
TAG = "{t}"
WORDS = {"$long": b"a" * 2_000_000, "$name": b"a" * 65_000, "$huge": b"%d" % HUGE,
         "$rule": b"a" * 1000 + b"b", "$part": b"a" * 250,  # An ACL rule may have 1 KiB, and a user 64 KiB.
         "$pattern": b"*" + b"?" * 30_000 + b"b*"}  # It takes 50 ms to find that this does not match $name.

# In a call, <words> are repeated REPEATS times, and <<words>> 200 times. $i is the number of the repetition. The last
# call of a line is measured. The others prepare for it, on other connections that stay open.
CALLS = """
MSET <<{t}$name$i v>>; KEYS $pattern
MSET <<{t}$name$i v>>; SCAN 0 COUNT $huge MATCH $pattern
HSET {t}k <<$name$i v>>; HSCAN {t}k 0 COUNT $huge MATCH $pattern
HSET {t}k $long v; HSCAN {t}k 0 MATCH $pattern
SADD {t}k <<$name$i>>; SSCAN {t}k 0 COUNT $huge MATCH $pattern
ZADD {t}k <<1 $name$i>>; ZSCAN {t}k 0 COUNT $huge MATCH $pattern
RPUSH {t}k <$i>; SORT {t}k BY nosort <GET {t}*->f>
RPUSH {t}k <v>; SET {t}v $long; SORT_RO {t}k ALPHA BY {t}*
RPUSH {t}k <v>; SORT_RO {t}k ALPHA <<GET {t}$name*>>
XADD {t}k 1 <$i v>; XGROUP CREATE {t}k g 0; XREADGROUP GROUP g c STREAMS {t}k >; XCLAIM {t}k g d 0 <1> JUSTID
XADD {t}k 1 <$i v>; XADD {t}k 2 f v; XDEL {t}k <1-1>
MSET <{t}$i v>; WATCH <{t}$i>
WATCH <{t}$i>; MSET <{t}$i v>
BLPOP <{t}$i> 0.01
BLPOP <{t}k> 0.01
DEBUG STRINGMATCH-LEN 1000000 $pattern
COMMAND LIST FILTERBY PATTERN $pattern
COMMAND DOCS <set>
COMMAND INFO <client>
COMMAND GETKEYS MSET <$i v>
CONFIG GET <*$i*>
CONFIG GET <*>
CONFIG SET <slowlog-max-len 9>
INFO <everything>
LATENCY HISTOGRAM <ping>
CLIENT LIST ID <1$i>
CLIENT KILL <ID 1$i>
CLIENT TRACKING ON BCAST <PREFIX p$i:>
CLIENT TRACKING ON BCAST <<PREFIX $name$i:>>
CLIENT TRACKING ON BCAST <<PREFIX {t}$i:>>; MSET <{t}$i:k v>
ACL SETUSER u <~k$i>
ACL SETUSER u <&c$i>
ACL SETUSER u <>$i>
ACL SETUSER u <+@all -get>
ACL SETUSER u <(~$i)>
ACL SETUSER u reset +@all ~*$rule; ACL DRYRUN u GET $long
ACL SETUSER u reset +@all &*$rule*; ACL DRYRUN u PUBLISH $long v
ACL SETUSER u reset +@all ~*?$rule* ~a*; ACL DRYRUN u MGET <<$name>>
ACL SETUSER u reset +@all <<~*?$part$i*>> ~a*; ACL DRYRUN u MGET <<$name>>
ACL SETUSER u reset +@all <<&*?$part$i*>> &a*; ACL DRYRUN u SUBSCRIBE <<$name>>
SUBSCRIBE <<$name$i>>; PUBSUB CHANNELS $pattern
SSUBSCRIBE <<{t}$name$i>>; PUBSUB SHARDCHANNELS $pattern
PSUBSCRIBE <<$pattern$i*>>; PUBLISH $name v
PSUBSCRIBE <*$i*>; PUBLISH $name v
PSUBSCRIBE <*$i>; EVAL "for i = 1, 1e5 do redis.call('publish', 'c', 'v') end" 0
PSUBSCRIBE <*$i>; CONFIG SET notify-keyspace-events KA; MSET <{t}k$i: v>
PSUBSCRIBE <<$pattern$i*>>; CONFIG SET notify-keyspace-events KA; MSET <<{t}$name$i v>>
PSUBSCRIBE <*$i>; PUNSUBSCRIBE <*$i>
SET {t}k $long; DEBUG DIGEST-VALUE <{t}k>
SET {t}k $long; MIGRATE 127.0.0.1 1 "" 0 10 KEYS <{t}k>
"""
NOT_SWEPT = {
    "shutdown": "It stops the node.",
    **dict.fromkeys(("debug|sleep", "client|pause"), "An operator uses it to hold the node up."),
    **dict.fromkeys(("wait", "waitaof"), "It waits as long as the client asks, and holds up only that client."),
}


def word_of(text):
    parts = re.split(r"(\$(?:long|name|huge|pattern|rule|part))", text)
    return b"".join(WORDS.get(part) or part.encode() for part in parts)


@functools.lru_cache(8)
def repetition_of(text, n):
    words = [word_of(word) for word in text.split()]
    return [word.replace(b"$i", b"%d" % i) for i in range(n) for word in words]


def call_of(text):
    words = []
    for bracket, inside, quoted, plain in re.findall(r'(<<?)(>?[^<>]+)>>?|"([^"]*)"|([^ "]+)', text):
        words += repetition_of(inside, 200 if bracket == "<<" else REPEATS) if bracket else [word_of(quoted or plain)]
    return words


def names_of(words):
    return words[0].lower().decode(), b"|".join(words[:2]).lower().decode(errors="replace")


class Sweep:
    def __init__(self, mode, scene):
        self.mode, self.scene, self.slow = mode, scene, []
        self.start()

    def start(self):
        self.nodes = self.mode.start_all(self.scene, persistence__sync="never", storage__max_memory="1GiB")
        self.wire, self.timeout = self.nodes[0].wire(), None

    def set_timeout(self, value):
        if value != self.timeout:
            until(lambda: self.wire.ask("CONFIG", "SET", "server.command_timeout", value) == "OK", "the timeout")
        self.timeout = value

    def prepare(self, calls):
        failed = [(call[:2], reply) for call, reply in zip(calls, ask_all(self.wire, calls))
                  if isinstance(reply, Refused)]
        assert not failed, failed[0]

    def run(self, wire, words, text, last=("QUIT",)):
        """Sends a call, and discards its reply. If that takes too long, it restarts the nodes and returns False."""
        limit_s = CPU_S_MAX * (5 if where.sanitized() else 1)
        start_s, end = [node.cpu_s(with_kernel=False) for node in self.nodes], time.monotonic() + 120
        request, tail = memoryview(command(*words) + command(*last)), b""
        while b"prepared" not in tail:
            assert time.monotonic() < end, f"{text} gets no reply"
            if any(node.cpu_s(with_kernel=False) > at_s + limit_s for node, at_s in zip(self.nodes, start_s)):
                self.slow.append(text)
                for node in self.nodes:
                    node.kill()
                self.start()
                return False
            readable, writable, _ = select.select([wire.socket], [wire.socket] * bool(request), [], 0.05)
            try:
                request = request[wire.socket.send(request[:1 << 18]):] if writable else request
                data = wire.socket.recv(1 << 20) if readable else None
            except ConnectionError:
                data = b""  # A client may be disconnected for a large reply.
            if data == b"":
                break
            tail = tail[-20:] + (data or b"")[-100:]
        return True

    def measure(self, text, words):
        self.set_timeout(TIMEOUT)
        with self.nodes[0].wire() as wire:
            return self.run(wire, words, text)

    def finish(self):
        assert not self.slow, "these calls ignore server.command_timeout:\n" + "\n".join(self.slow)
        assert self.wire.ask("SET", "last", 1) == "OK"


# ---- data commands

def repeated(words, first, width, n):
    """Repeats some arguments n more times. An earlier argument that counts them grows too."""
    return words[:first] + words[first:first + width] * n + words[first:]


def with_count(words, at, n):
    return words[:at] + [b"%d" % (int(words[at]) + n)] + words[at + 1:]


def repetitions(words):
    """Yields the functions that turn a call into one with n more of some arguments."""
    counts = [at for at, word in enumerate(words) if word.isdigit() and len(word) == 1]
    for first in range(1, min(len(words), 9)):
        for width in range(1, min(4, len(words) - first + 1)):
            yield first, width, lambda w, n, f=first, k=width: repeated(w, f, k, n)
            for at in (at for at in counts if at < first):
                yield first, width, lambda w, n, f=first, k=width, a=at: repeated(with_count(w, a, n), f, k, n)
    if b"STREAMS" in words[:-2] and words[-3] == b"STREAMS":
        yield len(words) - 2, 0, lambda w, n: w[:-2] + w[-2:-1] * (n + 1) + w[-1:] * (n + 1)


def shape_of(word):
    return re.sub(rb"[-\d.]+", b"0", word[:24]) if word.isupper() or word.startswith(TAG.encode()) else b""


def hostile_changes(wire):
    """Returns (example, description, function) for each way to repeat arguments that a command accepts."""
    found, values = {}, Values(4, TAG)
    for example in EXAMPLES:
        if re.search(r"MULTI|SELECT|SWAPDB|FLUSH|BGSAVE|WATCH|FUNCTION|SCRIPT|MIGRATE| DB |^MOVE", example.text):
            continue  # CALLS or the arity cover these, which would change the state of the sweep.
        *before, words = values.calls(example)
        found[example.text] = example, "", lambda w, n: w
        for first, width, change in repetitions(words) if b"$reply" not in words else ():
            key = names_of(words)[0], example.data, first, width, *map(shape_of, words)
            replies = [] if key in found else ask_all(wire, [["FLUSHALL"], *before, change(words, 6)])
            if replies and not isinstance(replies[-1], Refused):
                found[key] = example, f" with arguments {first} to {first + width - 1} repeated", change
    return list(found.values())


def huge_counts(example):
    return [Values(4, TAG, count=count, most=count, few=2, bits=2 ** 28, capacity=10 ** 8).expand(
        example.commands[-1])[-1] for count in (HUGE, 2 ** 24) if re.search(r"\$(count|most|bits|cap)", example.text)]


def long_members():
    return Values(4, TAG, value="a" * 1_000_000, member="$value$i", string=WORDS["$long"] * 4, newcas="",
                  text=WORDS["$name"][:30_000])


def many_members():
    values = large_values(N_ELEMENTS)
    values.prefix, values.placeholders["few"] = TAG, 2000
    return values


def sweep_data(sweep, make_values, changes):
    values, made, nodes = make_values(), set(), None
    small = make_values()
    small.n, small.shuffled, small.placeholders["few"] = 4, range(4), 2
    for example, how, change in changes:
        if nodes is not sweep.nodes:
            made, nodes = set(), sweep.nodes
        if set(example.data) - made or len(example.commands) > 1:
            sweep.set_timeout(0)
        for key in set(example.data) - made:
            sweep.prepare([["DEL", TAG + key], *values.create(key)])
            if key != "keys":
                sweep.prepare([["RENAME", TAG + key, f"{TAG}saved:{key}"]])
            made.add(key)
        sweep.prepare([["UNLINK", f"{TAG}new", f"{TAG}new2"]] + [
            ["COPY", f"{TAG}saved:{key}", TAG + key, "REPLACE"] for key in example.data if key != "keys"])
        reply = None
        *before, words = (call for text in example.commands for call in (small if how else values).expand(text))
        for call in before:
            reply = sweep.wire.ask(*with_reply(call, reply))
        words = [word if isinstance(word, bytes) else str(word).encode() for word in with_reply(words, reply)]
        n = min(REPEATS, (8 << 20) // max(1, sum(map(len, change(words, 1))) - sum(map(len, words))))
        for call in [change(words, n)] + ([] if how else huge_counts(example)):
            if not sweep.measure(example.text + how, call):
                break


def all_modes(slow=()):
    return modes.on(slow=slow, long=[mode for mode in modes.MODES if mode not in slow])


@pytest.mark.elections("2s")
@pytest.mark.parametrize("make_values", [long_members, many_members])
@all_modes()
def test_data_commands(scene, mode, make_values):
    changes = hostile_changes(scene.node().wire())
    sweep = Sweep(mode, scene)
    sweep_data(sweep, make_values, changes)
    sweep.finish()


# ---- other commands

def calls_by_arity(name, arity):
    words, n = name.upper().replace("|", " "), abs(arity) - len(name.split("|"))
    return [f"{words}{f' {filler}' * n}" for filler in ("$long", "$huge")[:1 + (n > 0)]] + \
        [f"{words}{' {t}' * n} <{{t}}$i>"] * (arity < 0)


def has_pattern(arguments):
    return any(each[b"type"] == b"pattern" or has_pattern(each.get(b"arguments", [])) for each in arguments)


def test_the_sweep_covers_every_command(scene):
    """A command without a key is swept by its arity. Any other needs an example, and a pattern a line in CALLS."""
    wire, written = scene.node().wire(), set()
    for line in CALLS.strip().splitlines():
        for call in line.split("; "):
            written.update(names_of(call.encode().split()))
    examples, table = {name for example in ALL_EXAMPLES for name in example.names}, entries(wire)
    wire.ask("HELLO", 3)
    docs = {name: next(iter(wire.ask("COMMAND", "DOCS", name).values())) for name in table}
    missing = [name for name in table if name not in written and has_pattern(docs[name].get(b"arguments", []))]
    assert not missing, f"add a call with $pattern to CALLS for {missing}"
    missing = [name for name, entry in table.items() if entry[3] and name not in examples | written and
               "@pubsub" not in entry[6] and not name.startswith(("loom.", "debug|"))]
    assert not missing and set(NOT_SWEPT) <= set(table), f"add an example for {missing}"


@pytest.mark.elections("2s")
@all_modes(slow=[modes.in_memory])
@pytest.mark.timeout(600)
def test_patterns_and_other_commands(scene, mode):
    sweep = Sweep(mode, scene)
    lines = CALLS.strip().splitlines()
    lines += [call for name, entry in entries(sweep.wire).items() if not entry[9] and name not in NOT_SWEPT
              for call in calls_by_arity(name, entry[1])]
    for line in lines:
        *before, words = map(call_of, line.split("; "))
        wires = [sweep.nodes[-1].wire() for _ in before]
        sweep.set_timeout(0 if before else TIMEOUT)
        if all(sweep.run(wire, call, line, ("PING", "prepared")) for wire, call in zip(wires, before)):
            sweep.measure(line, words)
        for wire in wires:
            wire.close()
        if before or words[0] in (b"ACL", b"CONFIG"):
            sweep.timeout = None  # CONFIG RESET may have changed it.
            sweep.prepare([["FLUSHALL"], ["CONFIG", "SET", "notify-keyspace-events", ""], ["ACL", "DELUSER", "u"]])
    sweep.finish()


@pytest.mark.elections("2s")
@modes.on(modes.in_memory, slow=[modes.replicated])
def test_blocked_clients_that_repeat_a_key(scene, mode):
    sweep = Sweep(mode, scene)
    for blocked, text in (("XREAD BLOCK 0 STREAMS <k> <0>", "MSET <k v>"), ("BLPOP <l> 0", "BLPOP <l> 0.01")):
        wires = [node.wire() for node in sweep.nodes]
        sweep.set_timeout(0)
        for wire in wires:
            wire.send(command(*call_of(blocked)))
        for node in sweep.nodes:
            with node.wire() as wire:
                until(lambda: b"total_blocking_keys:1\r" in wire.ask("INFO", "clients"), "the client to block")
        with sweep.nodes[0].wire() as wire:
            sweep.run(wire, call_of(text), text)
        for wire in wires:
            wire.close()
        for node in sweep.nodes:
            with node.wire() as wire:
                until(lambda: b"blocked_clients:0\r" in wire.ask("INFO", "clients"), "the client to leave")
    sweep.finish()


def test_a_slow_check_of_permissions_times_out(scene):
    node = scene.node()
    admin, wire, keys = node.wire(), node.wire(), call_of("<<$name>>")[:20]
    assert admin.ask(*call_of("ACL SETUSER u on nopass +@all <<~*?$part$i*>> ~a*")) == "OK"
    assert wire.ask("AUTH", "u", "any") == "OK" and wire.ask("MULTI") == "OK"
    assert wire.ask("SET", keys[0], 1) == wire.ask("GET", keys[0]) == "QUEUED"
    assert admin.ask("CONFIG", "SET", "server.command_timeout", "1ms") == "OK"
    assert "timed out and had no effect" in str(wire.ask("EXEC"))
    assert "ERR command timed out and had no effect" in str(wire.ask("MGET", *keys))
    assert admin.ask("CONFIG", "SET", "server.command_timeout", 0) == "OK"
    assert wire.ask("GET", keys[0]) is None and admin.ask("ACL", "LOG") == []
