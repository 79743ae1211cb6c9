"""This module provides a client that writes continuously and tracks the expected state of its keys.

Each writer has its own keys (kit/oracle.py explains why), selects a database by its number, and keeps up to `depth`
steps in flight. run() returns when the connection is lost or `stop` is set.
"""
import random
import threading
import time

from kit.durable import ask_all
from kit.oracle import ABSENT, History, Seen, State, Violation, piece
from kit.wire import Closed, Refused, Wire, command

N_TEXTS, N_COUNTERS, N_BRIEF, N_ROW = 10, 4, 4, 300
FAR_S = 10_000_000   # This time to live is longer than any test.
EXPIRE_WINDOW_MS = 60_000
BIG = (900, 20_000, 70_000, 300_000)  # These sizes fit in a page, exceed inline_max, or exceed one block.
KINDS = {"text": 14, "big": 1, "append": 6, "delete": 6, "expire_at": 4, "expire": 3, "persist": 2,
         "count": 10, "mset": 8, "transaction": 8, "rename": 3, "brief": 3, "row": 12, "shared": 6}


def now_ms():
    return int(time.time() * 1000)


class Writer:
    def __init__(self, number, seed, depth=1, tally=None):
        self.number, self.depth, self.tally = number, depth, tally
        self.database = number % 3
        self.random = random.Random(seed * 1000 + number)
        self.history = History(number)
        self.stop = threading.Event()
        self.n_acknowledged, self.problem, self.thread = 0, None, None

    # --- keys ---

    def key(self, kind, n):
        return f"w{self.number}:{kind}{self.random.randrange(n)}"

    def text_key(self):
        return self.key("t", N_TEXTS)

    # --- step builders: each adds a command, its expected reply and its effect ---

    def put(self, step, key, n_bytes=20):
        value = piece(self.number, step.sequence, n_bytes)
        self.add(step, ("SET", key, value), "OK", {key: State(value)})

    def add(self, step, words, reply, effects):
        step.commands.append(words)
        step.replies.append(reply)
        for key, state in effects.items():
            self.history.change(step, key, state)

    def text(self, step):
        self.put(step, self.text_key(), self.random.randrange(200))

    def big(self, step):
        self.put(step, self.text_key(), self.random.choice(BIG))

    def row(self, step):
        self.put(step, self.key("r", N_ROW))

    def append(self, step):
        key = self.text_key()
        old, more = self.history.state(key), piece(self.number, step.sequence)
        if len(old.value or b"") > 400_000:
            self.delete(step)
            return
        new = (old.value or b"") + more
        self.add(step, ("APPEND", key, more), len(new), {key: State(new, old.expires)})

    def delete(self, step):
        keys = [self.text_key(), self.key("r", N_ROW), self.key("c", N_COUNTERS)]
        keys = list(dict.fromkeys(self.random.sample(keys, self.random.randint(1, 3))))
        n = sum(self.history.state(key).value is not None for key in keys)
        self.add(step, ("DEL", *keys), n, {key: ABSENT for key in keys})

    def expiring(self, step, words, key, expires):
        old = self.history.state(key)
        there = old.value is not None
        self.add(step, words, int(there), {key: State(old.value, expires)} if there else {})

    def expire_at(self, step):
        key, at_ms = self.text_key(), now_ms() + FAR_S * 1000 + step.sequence
        self.expiring(step, ("PEXPIREAT", key, at_ms), key, (at_ms, at_ms))

    def expire(self, step):
        key, seconds = self.text_key(), FAR_S + step.sequence * 100
        from_ms = now_ms() + seconds * 1000 - 200
        self.expiring(step, ("EXPIRE", key, seconds), key, (from_ms, from_ms + EXPIRE_WINDOW_MS))

    def persist(self, step):
        key = self.text_key()
        old = self.history.state(key)
        self.add(step, ("PERSIST", key), int(old.expires is not None), {key: State(old.value)})

    def count(self, step):
        key, by = self.key("c", N_COUNTERS), self.random.choice((1, 1, 7, -3))
        new = int(self.history.state(key).value or b"0") + by
        words = ("INCR", key) if by == 1 else ("INCRBY", key, by)
        self.add(step, words, new, {key: State(b"%d" % new)})

    def mset(self, step):
        keys = list(dict.fromkeys(self.text_key() for _ in range(4)))
        value = piece(self.number, step.sequence)
        self.add(step, ("MSET", *(word for key in keys for word in (key, value))), "OK",
                 {key: State(value) for key in keys})

    def transaction(self, step):
        for make in self.random.choices((self.text, self.count, self.delete, self.append, self.row,
                                         self.mset, self.expire_at), k=self.random.randint(2, 6)):
            make(step)
        queued = step.replies
        step.commands = [("MULTI",), *step.commands, ("EXEC",)]
        step.replies = ["OK", *["QUEUED"] * len(queued), queued]

    def rename(self, step):
        key, to = self.text_key(), self.text_key()
        old = self.history.state(key)
        if key == to or old.value is None:
            self.text(step)
            return
        self.add(step, ("RENAME", key, to), "OK", {key: ABSENT, to: old})

    def brief(self, step):
        """Sets or deletes a key that expires during the test. No other command touches such a key."""
        key, value, ms = self.key("b", N_BRIEF), piece(self.number, step.sequence), 400
        if self.random.random() < 0.3:
            self.add(step, ("DEL", key), int, {key: ABSENT})
            return
        from_ms = now_ms() + ms - 200
        self.add(step, ("SET", key, value, "PX", ms), "OK",
                 {key: State(value, (from_ms, from_ms + EXPIRE_WINDOW_MS))})

    def shared(self, step):
        self.add(step, ("INCR", "shared"), self.counted, {})
        if self.tally:
            self.tally.sent[self.number] = self.tally.sent.get(self.number, 0) + 1

    def counted(self, reply):
        if not self.tally:
            return True
        self.tally.answered[self.number] = self.tally.answered.get(self.number, 0) + 1
        rises = reply > self.tally.base
        self.tally.highest = max(self.tally.highest, reply)
        return rises

    # --- writing ---

    def next_step(self):
        step = self.history.new_step()
        kind = self.random.choices(list(KINDS), KINDS.values())[0]
        getattr(self, kind)(step)
        return step

    def start(self, port):
        self.stop.clear()
        self.thread = threading.Thread(target=self.run, args=(port,), daemon=True)
        self.thread.start()

    def join(self, limit_s=30):
        self.thread.join(limit_s)
        if self.thread.is_alive():
            raise AssertionError(f"writer {self.number} hangs")
        if self.problem:
            raise Violation(self.problem)

    def run(self, port):
        try:
            with Wire(port) as wire:
                if wire.ask("SELECT", self.database) == "OK":
                    while not self.stop.is_set() and not self.problem:
                        self.write_some(wire)
        except (Closed, OSError):
            pass

    def write_some(self, wire):
        steps = [self.next_step() for _ in range(self.random.randint(1, self.depth))]
        for step in steps:
            self.history.sent(step)
        wire.send(b"".join(command(*words) for step in steps for words in step.commands))
        for step in steps:
            for words, expected in zip(step.commands, step.replies):
                self.compare(step, words, expected, wire.reply())
            self.history.acknowledged()
            self.n_acknowledged += 1

    def compare(self, step, words, expected, got):
        if callable(expected):
            fine = isinstance(got, int) and (expected is int or expected(got))
        elif isinstance(expected, list):
            fine = isinstance(got, list) and len(got) == len(expected) and all(
                one == other for one, other in zip(expected, got))
        else:
            fine = expected == got
        if not fine or isinstance(got, Refused):
            self.problem = self.problem or (
                f"writer {self.number}, step {step.sequence}, {str(words)[:200]}: {str(got)[:200]!r}, "
                f"expected {str(expected)[:200]!r}")

    # --- verification ---

    def check(self, wire):
        """Checks the server's data against the history, and adopts it as the state for further writes."""
        assert wire.ask("SELECT", self.database) == "OK"
        keys, asked = self.history.keys(), now_ms()
        replies = ask_all(wire, [words for key in keys for words in
                                 (("MULTI",), ("GET", key), ("PEXPIRETIME", key), ("EXEC",))])[3::4]
        seen = {key: Seen(value, at_ms if value is not None and at_ms >= 0 else None)
                for key, (value, at_ms) in zip(keys, replies)}
        self.history.check(seen, asked, now_ms())


class Saver:
    """A Saver requests snapshots continuously, so that a crash or a copy can occur in every phase of a snapshot."""

    def __init__(self):
        self.stop, self.n, self.problem, self.thread = threading.Event(), 0, None, None

    def start(self, port):
        self.stop.clear()
        self.thread = threading.Thread(target=self.run, args=(port,), daemon=True)
        self.thread.start()

    def join(self, limit_s=30):
        self.stop.set()
        self.thread.join(limit_s)
        if self.thread.is_alive() or self.problem:
            raise Violation(f"BGSAVE: {self.problem or 'hangs'}")

    def run(self, port):
        try:
            with Wire(port) as wire:
                while not self.stop.wait(0.01) and not self.problem:
                    said = wire.ask("BGSAVE")
                    if not isinstance(said, Refused):
                        self.n += 1
                    elif "in progress" not in said:
                        self.problem = said
        except (Closed, OSError):
            pass


def check_all(wire, writers, tallies=()):
    """Checks the keys of every writer and the shared counters, and that no unexpected key exists."""
    for writer in writers:
        writer.check(wire)
    for database, tally in tallies:
        assert wire.ask("SELECT", database) == "OK"
        tally.check(int(wire.ask("GET", "shared") or b"0"))
    for database in {writer.database for writer in writers}:
        assert wire.ask("SELECT", database) == "OK"
        known = {key for writer in writers for key in writer.history.settled} | {"shared"}
        strange = {key.decode() for key in wire.ask("KEYS", "*")} - known
        if strange:
            raise Violation(f"nobody wrote these keys of database {database}: {sorted(strange)[:10]}")
