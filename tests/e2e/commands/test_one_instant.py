"""This suite sweeps the command table for the rule that a command happens at one instant.

A script stops at a pause point while it holds its locks, and the examples of tests/command-examples.txt wait for it.
Each sweep fails for a command that it applies to and has no example of.
"""
import binascii
import itertools
import re
import select
import time

import pytest

from kit import where
from kit.command_examples import EXAMPLES, KEY, TABLE, Example, Values, with_reply
from kit.command_table import ask_all, entries, pairs
from kit.memcached import DATABASE, PORT, connect
from kit.modes import at_the_leader, cache_mode, in_memory, on, replicated, sharded, with_a_wal
from kit.until import until
from kit.wire import Refused, command, on_each_thread

pytestmark = [pytest.mark.needs_wal, pytest.mark.pause_points, pytest.mark.timeout(240)]

PAUSE, LOCK_WAIT = "pause-script-after-log", "pause-before-lock-wait"
STOP = "redis.log(redis.LOG_WARNING, 'at the pause')"
N_THREADS, N_PARTITIONS = 8, 16
OPTIONS = {"server__threads": N_THREADS, "storage__partitions": N_PARTITIONS, "storage__track_access": "true",
           "persistence__sync": "never", "server__command_timeout": "60s", "server__script_busy_after": "60s"}
TAG = "{t}"
# The keys expire LIFE_MS after the script has begun, and the wait lasts longer even if the node's clock is slewed.
LIFE_MS, WAIT_MS = 20, 26
TTL_MS = 7777000  # Only the command that waits uses this relative time.
DATA_CATEGORIES = {"@read", "@write", "@keyspace"}
# The states of sources have no clock and no second key. tests/e2e/sources covers these commands.
OF_SOURCES = {"loom.abandon", "loom.adopt", "loom.discard", "loom.queued", "loom.requeue"}
# These commands have a data category, but use no key.
WITHOUT_DATA = {"lolwut", "loom.evicted", "loom.restoring", "loom.unwait", "select", "function|delete",
                "function|flush", "function|load", "function|restore"}
MORE_EXAMPLES = [Example(text) for text in (
    "DEBUG DIGEST-VALUE @string @hash", "DEBUG OBJECT @string", "@keys; DEBUG DIGEST", "BRPOP @list @list2 0.01",
    "BLMPOP 0.01 2 @list @list2 LEFT", "BZPOPMAX @zset @zset2 0.01", "BZMPOP 0.01 2 @zset @zset2 MIN",
    "XREAD STREAMS @stream @stream2 0 0", "WATCH @string @string2", "MC.STORE @new v 0 $seconds ADD",
    "MC.ARITH @new 1 CREATE 0 TTL $seconds", "MC.INVALIDATE @item STALE TTL $seconds",
    'MIGRATE 127.0.0.1 1 "" 0 10 KEYS @new @new2', "MULTI; SET @new v PX $ms; EXEC",
    "LOOM.ONCE $token SET @new v PX $ms",
    "@keys; SORT_RO @numbers BY nosort GET @keys:0 GET @keys:* GET @string",
    "@keys; EVAL \"return {redis.call('dbsize'), redis.call('get', KEYS[1])}\" 1 @string",
    "EVAL_RO \"return redis.call('mget', KEYS[1], KEYS[2])\" 2 @string @string2",
    "$both EVALSHA $bothsha 2 @string @string2", "$both EVALSHA_RO $bothsha 2 @string @string2",
    "$function FCALL_RO both 2 @string @string2")]
BOTH = "return redis.call('mget', KEYS[1], KEYS[2])"
LIBRARY = ("#!lua name=both\nredis.register_function{function_name='both', flags={'no-writes'}, "
           "callback=function(KEYS) " + BOTH + " end}")


def table_of(wire):
    return {name: entry for name, entry in entries(wire).items() if not entry[9] and not name.endswith("|help")}


def has_keys(entry):
    """The names of shard channels have the positions of keys."""
    return (entry[3] != 0 or "movablekeys" in entry[2]) and "@pubsub" not in entry[6]


def name_of(example, table):
    return example.names[1] if example.names[1] in table else example.names[0]


def all_examples(wire):
    """Returns the examples, after it has loaded the scripts that those of this file call."""
    sha = wire.ask("SCRIPT", "LOAD", BOTH).decode()
    assert wire.ask("FUNCTION", "LOAD", LIBRARY) == b"both"
    return [Example(re.sub(r"^\$\w+ ", "", example.text).replace("$bothsha", sha))
            for example in MORE_EXAMPLES + EXAMPLES]


def assert_covered(names, covered, remedy):
    missing = sorted(names - covered - OF_SOURCES - WITHOUT_DATA)
    assert len(names) > 10 and not missing, f"{', '.join(missing)}: add {remedy} to tests/{TABLE.name}"


class Trial:
    """A Trial is one example with keys of its own. Its `subject` is the last command, or the whole transaction."""

    def __init__(self, example, prefix):
        values, waiting = Values(prefix=prefix), Values(prefix=prefix, seconds=TTL_MS // 1000, ms=TTL_MS)
        commands = example.commands
        first = commands.index("MULTI") if "MULTI" in commands else len(commands) - 1
        self.example = example
        self.data = [call for key in example.data for call in values.create(key)]
        self.preparation = [call for text in commands[:first] for call in values.expand(text)]
        self.expand = lambda: [call for text in commands[first:] for call in waiting.expand(text)]
        self.subject = self.expand()
        self.keys = sorted({word for call in self.data + self.preparation + self.subject for word in call
                            if word.startswith(prefix.encode()) and b"*" not in word})


def prepare(wire, trials):
    """Replaces all data with those of the trials."""
    assert ask_all(wire, [("SELECT", 0), ("UNWATCH",), ("FLUSHALL",)]) == ["OK"] * 3
    replies = ask_all(wire, [call for trial in trials for call in trial.data])
    assert not any(isinstance(reply, Refused) for reply in replies), replies
    for trial in trials:
        reply = None
        for call in trial.preparation:
            # A script or a function may be left from an earlier run.
            if call[:2] == [b"FUNCTION", b"LOAD"] and call[2] != b"REPLACE":
                call = [*call[:2], b"REPLACE", *call[2:]]
            reply = wire.ask(*with_reply(call, reply))
        trial.subject = [with_reply(call, reply) for call in trial.expand()]


def encoded(calls):
    return b"".join(command(*call) for call in calls)


def comparable(reply, entry):
    if isinstance(reply, list) and b"nondeterministic_output_order" in entry[7]:
        return sorted(reply, key=repr)
    return reply


# --- the time of a command ---

# The script returns its own time, as the expiry time of its first key.
BLOCKER = ("redis.call('set', KEYS[1], 1, 'px', 60000) "
           "for i = 2, #KEYS do redis.call('pexpire', KEYS[i], ARGV[1]) end "
           f"if ARGV[1] ~= '0' then {STOP} end return redis.call('pexpiretime', KEYS[1]) - 60000")


def wait_out():
    """Time itself is the condition here. A longer wait makes no check fail."""
    end = time.monotonic() + WAIT_MS / 1000
    until(lambda: time.monotonic() > end, "the time of the waiting commands to pass")


class Waits:
    """Waits runs trials behind a script: in the script's pipeline, or on other connections of the script's node."""

    def __init__(self, nodes, pauses, way):
        self.pauses, self.wire, self.way = pauses, nodes[0].wire(), way
        assert self.wire.ask("EVAL", STOP, 1, TAG) is None
        self.runner, = (node for node in nodes if "at the pause" in node.log())
        self.others = on_each_thread(self.runner, N_THREADS) if way == "lock" else None
        self.n_trials = N_THREADS if way == "lock" else 30  # The executor runs up to 64 commands as one batch.

    def run(self, trials, life_ms, expiring=()):
        """Returns the script's time, and the last reply of each trial. With no life, keys go and nothing waits."""
        script = command("EVAL", BLOCKER, 1 + len(expiring), TAG, *expiring, life_ms)
        wires = self.others or [self.wire] * len(trials)
        with self.pauses.at(PAUSE):
            self.wire.send(script + (b"" if self.others else b"".join(encoded(trial.subject) for trial in trials)))
            if life_ms:
                self.pauses.wait(PAUSE)
            else:
                time_ms = self.wire.reply()
            for wire, trial in zip(self.others or (), trials):
                wire.send(encoded(trial.subject))
            if life_ms:
                wait_out()
        if life_ms:
            time_ms = self.wire.reply()
        assert isinstance(time_ms, int), time_ms
        replies = [[wire.reply() for _ in trial.subject][-1] for wire, trial in zip(wires, trials)]
        for wire in self.others or ():
            assert wire.ask("UNWATCH") == "OK"
        return time_ms, replies

    def rounds(self, examples):
        for i in range(0, len(examples), self.n_trials):
            yield [Trial(example, f"{TAG}{k}:") for k, example in enumerate(examples[i:i + self.n_trials])]


def without_clock(reply):
    """Removes the stream ids and CAS numbers that come from the clock."""
    if isinstance(reply, list):
        return [without_clock(item) for item in reply]
    return "a time" if re.fullmatch(r"b?'?\d{13,}(-\d+)?'?", str(reply)) else reply


def numbers_in(reply):
    if isinstance(reply, list):
        return {number for item in reply for number in numbers_in(item)}
    found = re.fullmatch(r"b?'?(\d{13})(-\d+')?", str(reply))
    return {int(found[1])} if found else set()


def stored_times(wire, trials):
    """Returns the times in the keys of each trial: when keys and fields expire, stream ids and delivery times."""
    keys = [key for trial in trials for key in trial.keys]
    fields = dict(zip(keys, ask_all(wire, [("HKEYS", key) for key in keys])))
    probes = [[probe for key in trial.keys for probe in (
        ("PEXPIRETIME", key), ("XINFO", "STREAM", key, "FULL"),
        ("HPEXPIRETIME", key, "FIELDS", len(fields[key]), *fields[key][:99]))] for trial in trials]
    replies = iter(ask_all(wire, [probe for some in probes for probe in some]))
    return [numbers_in([next(replies) for _ in some]) for some in probes]


def argument_names(arguments):
    for argument in map(pairs, arguments):
        yield argument["name"].decode()
        yield from argument_names(argument.get("arguments", []))


def with_relative_time(wire, table):
    """The time of a blocking command is its timeout, which has a test of its own."""
    docs = {name: pairs(doc) for name, doc in pairs(wire.ask("COMMAND", "DOCS", *table)).items()}
    return {name for name, entry in table.items() if has_keys(entry) and "blocking" not in entry[2] and any(
        re.fullmatch("(milli)?seconds|ttl|exptime", word) for word in argument_names(docs[name].get("arguments", [])))}


def one_of_each(examples, table):
    return list({name_of(example, table): example for example in reversed(examples)}.values())


def sweep_expiry(waits, table, examples):
    """A key that expires during the wait must give the reply of a missing key."""
    # DEBUG reports on the copy of the node that it is sent to, and a follower may not have applied the script yet.
    wrong, direct = [], Waits([waits.runner], waits.pauses, "pipeline") if waits.way == "pipeline" else waits
    is_local = lambda example: example.names[0] == "debug"
    rounds = [(each, trials) for each, local in ((waits, False), (direct, True))
              for trials in each.rounds([example for example in examples if is_local(example) == local])]
    for each, trials in rounds:
        replies = []
        for life_ms in 0, LIFE_MS:
            prepare(each.wire, trials)
            replies.append(each.run(trials, life_ms, [key for trial in trials for key in trial.keys])[1])
        wrong += [f"{trial.example.text}: {late!r:.80} instead of {missing!r:.80}"
                  for trial, missing, late in zip(trials, *replies) if without_clock(missing) != without_clock(late)]
    assert not wrong, "these commands saw keys that expired while they waited:\n" + "\n".join(wrong)
    assert_covered({name for name, entry in table.items() if has_keys(entry)},
                   {name_of(example, table) for example in examples}, "an example with a key")


def sweep_stored_times(waits, table, examples):
    """No command may store a time from before the end of its wait, or count a time to live from there."""
    wrong, covered = [], set()
    for trials in waits.rounds(examples):
        prepare(waits.wire, trials)
        before = stored_times(waits.wire, trials)
        began_ms = waits.run(trials, LIFE_MS)[0]
        for trial, old, new in zip(trials, before, stored_times(waits.wire, trials)):
            ages = {time_ms - began_ms for time_ms in new - old}
            if any(-1000 < age - ttl_ms < LIFE_MS for age in ages for ttl_ms in (0, TTL_MS)):
                wrong.append(trial.example.text)
            if any(0 < age - TTL_MS < 240000 for age in ages):
                covered.add(name_of(trial.example, table))
    assert not wrong, "these commands used the time from before their wait:\n" + "\n".join(wrong)
    assert_covered(with_relative_time(waits.wire, table), covered, "an example that stores $seconds or $ms")


@pytest.mark.parametrize("way", ["pipeline", "lock"])
@on(in_memory, slow=[with_a_wal, replicated, sharded, cache_mode], **OPTIONS)
def test_a_command_takes_its_time_after_its_wait(start_all, pauses, way):
    waits = Waits(start_all(env=pauses.env), pauses, way)
    table = table_of(waits.wire)
    examples = [example for example in all_examples(waits.wire) if KEY.search(example.commands[-1]) and
                has_keys(table[name_of(example, table)]) or example.commands[-1] == "EXEC"]
    # These examples change or read more than their own keys, which the trials of one round would notice.
    examples = [example for example in examples
                if not re.search(r"BGSAVE|'keys'|'dbsize'|math\.|\$random", example.text)]
    sweep_expiry(waits, table, one_of_each(examples, table))
    sweep_stored_times(waits, table, [example for example in examples
                                      if re.search(r"\$seconds|\$ms|^X(ADD.*\*|READGROUP|\w*CLAIM)", example.text)])


@on(in_memory, slow=[with_a_wal, replicated, sharded, cache_mode], **OPTIONS, **PORT)
def test_other_requests_take_their_time_after_their_wait(start_all, pauses):
    nodes = start_all(env=pauses.env)
    waits = Waits(nodes, pauses, "lock")
    trials = [Trial(Example(text), f"{TAG}:") for text in ("@keys; KEYS *", "@keys; RANDOMKEY")]
    prepare(waits.wire, trials)
    assert waits.run(trials, LIFE_MS, trials[0].keys)[1] == [[TAG.encode()], TAG.encode()]

    blocked, memcached = waits.wire, connect(nodes[0])
    assert blocked.ask("SELECT", DATABASE) == "OK"
    with pauses.at(PAUSE):
        blocked.send(command("EVAL", BLOCKER, 1, TAG, LIFE_MS) + command("BLPOP", f"{TAG}list", 0.02))
        pauses.wait(PAUSE)
        memcached.send(f"set {TAG}item 0 {TTL_MS // 1000} 1\r\nv\r\n".encode())
        wait_out()
        released = time.monotonic()
    began_ms = blocked.reply()
    assert blocked.reply() is None and time.monotonic() - released > 0.015
    assert memcached.line() == b"STORED"
    assert blocked.ask("PEXPIRETIME", f"{TAG}item") >= began_ms + LIFE_MS + TTL_MS


def partition_of(key):
    return binascii.crc_hqx(key, 0) % 16384 * N_PARTITIONS // 16384


def key_in(partition):
    return next(key for key in (b"k%d" % n for n in itertools.count()) if partition_of(key) == partition)


@pytest.mark.parametrize("declared", [0, 1])
def test_a_script_takes_its_time_after_waiting_for_an_undeclared_key(scene, pauses, declared):
    holder, waiter = on_each_thread(scene.node(**in_memory.settings(**OPTIONS), env=pauses.env), 2)
    low, high = key_in(0), key_in(N_PARTITIONS - 1)
    with pauses.at(PAUSE):
        holder.send(command("EVAL", BLOCKER, 1, high, LIFE_MS))
        pauses.wait(PAUSE)
        with pauses.at(LOCK_WAIT):
            waiter.send(command("EVAL", "return redis.call('set', ARGV[1], 1, 'px', ARGV[2])", declared,
                                *[low][:declared], high, TTL_MS))
            pauses.wait(LOCK_WAIT)
        wait_out()
    began_ms = holder.reply()
    assert waiter.reply() == "OK" and waiter.ask("PEXPIRETIME", high) >= began_ms + LIFE_MS + TTL_MS


@on(sharded)
def test_a_transaction_does_not_wait_for_another_group(start_all, pauses):
    node = start_all(env=pauses.env, storage__max_memory="64MiB")[0]
    holder, writer = on_each_thread(node, 2)
    slots = [range(first, last + 1) for first, last, owner, *_ in writer.ask("CLUSTER", "SLOTS")
             if owner[1] == node.port]
    own = [key for key in map(key_in, range(N_PARTITIONS))
           if any(binascii.crc_hqx(key, 0) % 16384 in each for each in slots)]
    with pauses.at(PAUSE):
        holder.send(command("EVAL_RO", f"redis.call('get', KEYS[1]) {STOP}", 1, own[0]))
        pauses.wait(PAUSE)
        calls = [("MULTI",), ("SET", own[-1], 1), ("EVAL", "return 1", 1, own[-1]), ("EXEC",)]
        assert ask_all(writer, calls)[-1] == ["OK", 1]
    assert holder.reply() is None


# --- the data that a command sees ---

# The script holds only the partition of its first key at the pause. It then changes keys in lower partitions.
CHANGE = (f"redis.call('del', KEYS[1]) {STOP} redis.call('set', ARGV[1], 1) "
          "for i = 2, #ARGV do redis.call('del', ARGV[i]) end return 1")
# docs/concepts/consistency.md describes these commands, which are not atomic.
NOT_ATOMIC = {"scan"}


def spread_trial(example):
    """Returns a trial whose keys are in several partitions, or None."""
    trials = (Trial(example, f"p{n}:") for n in range(20))
    return next((trial for trial in trials if len(set(map(partition_of, trial.keys))) > 1), None)


def is_of_several_keys(entry):
    if not has_keys(entry):
        return bool(DATA_CATEGORIES & set(entry[6]))
    return "movablekeys" in entry[2] or entry[3] != entry[4]


@on(in_memory, slow=[with_a_wal, at_the_leader], **OPTIONS)
def test_no_command_sees_half_of_a_change(start, pauses):
    """The rule does not apply across Raft groups. A command must give one of the results of the two serial orders."""
    changer, wire = on_each_thread(start(env=pauses.env), 2)
    table, wrong, low = table_of(wire), [], key_in(0)
    names = {name for name, entry in table.items() if is_of_several_keys(entry)} - NOT_ATOMIC
    trials = {name: trial for example in reversed(all_examples(wire))
              if (name := name_of(example, table)) in names - WITHOUT_DATA | {"debug|digest", "exec"}
              and "random" not in example.text and len(set(KEY.findall(example.text))) + ("@keys" in example.text) > 1
              and (trial := spread_trial(example))}
    for n, (name, trial) in enumerate(trials.items()):
        *others, highest = sorted(trial.keys, key=partition_of)
        # After a conflict, the same script would lock all partitions at once.
        change = ("EVAL", f"{CHANGE} -- {n}", 1, highest, low, *others)

        def result(reply):
            assert wire.ask("SELECT", 0) == "OK"
            return comparable(reply if name != "randomkey" else reply is None, table[name]), wire.ask("DEBUG", "DIGEST")
        serial = []
        for is_first in True, False:
            prepare(wire, [trial])
            replies = ask_all(wire, [*trial.subject, change] if is_first else [change, *trial.subject])
            serial.append(result(replies[-1 - is_first]))
        prepare(wire, [trial])
        with pauses.at(PAUSE):
            changer.send(command(*change))
            pauses.wait(PAUSE)
            with pauses.at(LOCK_WAIT):
                wire.send(encoded(trial.subject))
                # A command that waits in the queue of a log reaches no pause point.
                end = time.monotonic() + WAIT_MS / 1000
                until(lambda: (pauses.directory / LOCK_WAIT).stat().st_size or time.monotonic() > end or
                      len(trial.subject) == 1 and select.select([wire.socket], [], [], 0)[0], "the command to wait")
        assert changer.reply() == 1
        if (got := result([wire.reply() for _ in trial.subject][-1])) not in serial:
            wrong.append(f"{trial.example.text}: {got!r:.150} is none of {serial!r:.300}")
    assert not wrong, "these commands saw or left half of a change:\n" + "\n".join(wrong)
    assert_covered(names, set(trials), "an example with two keys")


def test_only_known_commands_lock_single_partitions():
    """A command without keys and data category, such as MEMORY STATS, is not in the sweep above."""
    users = {str(file.relative_to(where.SOURCE / "plugins")) for file in (where.SOURCE / "plugins").rglob("*.c")
             if "call_lock(" in (text := file.read_text()) and "call_lock_all(" not in text}
    assert users == {"internal/cluster/commands/cmd_cluster.c"}, \
        "a command that reads several partitions must use call_lock_all(). The keys of one slot need only one lock"


@on(in_memory, with_a_wal)
def test_the_time_follows_fast_reads_of_a_large_value(start):
    """These commands are not timed one by one, and share a batch with the last one."""
    wire = start().wire()
    assert wire.ask("SETRANGE", "large", 30_000_000, "x") and wire.ask("SET", "first", 1, "PX", 10 ** 6) == "OK"
    wire.send(command("PTTL", "first") + command("DIGEST", "large") * 20 + command("PTTL", "first"))
    before_ms, *_, after_ms = (wire.reply() for _ in range(22))
    assert before_ms - after_ms >= 5, "reading 600 MB has taken no time"
