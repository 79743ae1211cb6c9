"""This module records a writer's operations and checks that the data found after a crash is consistent with them.

Each writer has its own keys and numbers its steps. A step is one command or one MULTI ... EXEC, and its effect on each
key is known before it is sent. After a crash, these rules must hold:
- Each key has the state left by the last acknowledged step, or by a step sent after that.
- A step that writes several keys is applied to all of them or to none.
- If a step is applied, all earlier steps on its keys are applied too.

Any other state raises Violation: a lost write, a deleted key that reappears, a torn value or a partial transaction. The
module does not use a server. test_oracle.py tests that it detects these errors.
"""
import re
import zlib
from collections import namedtuple

SLACK_MS = 200  # A node reads its clock only once per event-loop iteration.
PIECE = re.compile(rb"\[(\d+)\.(\d+)\.([a-z]*)\.([0-9a-f]{8})\]")

# In a State, value is bytes, or None if the key does not exist. expires is None, or the earliest and the latest
# possible expiry time in Unix ms.
State = namedtuple("State", "value expires", defaults=(None,))
ABSENT = State(None)
Seen = namedtuple("Seen", "value expires_ms", defaults=(None,))  # expires_ms is None if the key has no expiry.


class Violation(AssertionError):
    """The data found is inconsistent with the recorded history."""


def piece(writer, sequence, n_bytes=20):
    """Returns a value, or a chunk of a value, that contains the writer, the sequence number and a checksum."""
    body = b"%d.%d.%s" % (writer, sequence, (b"%c" % (97 + sequence % 26)) * n_bytes)
    return b"[%s.%08x]" % (body, zlib.crc32(body))


def pieces_of(value):
    """Returns [(writer, sequence)] for a value made of piece() chunks, or None if the value is torn."""
    found, at = [], 0
    while at < len(value):
        match = PIECE.match(value, at)
        if not match or zlib.crc32(value[at + 1:match.end() - 10]) != int(match[4], 16):
            return None
        found.append((int(match[1]), int(match[2])))
        at = match.end()
    return found


def show(value):
    if value is None:
        return "no such key"
    if value.lstrip(b"-").isdigit():
        return value.decode()
    found = pieces_of(value)
    if found is None:
        return f"a torn value ({len(value)} bytes: {value[:80]!r})"
    return "+".join(f"step {sequence} of writer {writer}" for writer, sequence in found)


def may_be(state, seen, asked_ms, answered_ms):
    """Returns True if a read between asked_ms and answered_ms may return `seen` for a key in this state."""
    if state.value is None or state.expires is None:
        return seen == Seen(state.value)
    earliest, latest = state.expires
    if seen.value is None:
        return answered_ms + SLACK_MS >= earliest
    return (seen.value == state.value and seen.expires_ms is not None
            and earliest <= seen.expires_ms <= latest and asked_ms - SLACK_MS <= seen.expires_ms)


class Step:
    """A Step is one command or transaction, with its arguments, its effect on each key and its expected replies."""

    def __init__(self, sequence):
        self.sequence, self.commands, self.replies, self.effects = sequence, [], [], {}


class History:
    """A History records the steps of one writer."""

    def __init__(self, writer):
        self.writer, self.sequence = writer, 0
        self.settled = {}  # The State of each key after the last acknowledged step.
        self.pending = []  # The steps that were sent but not acknowledged.
        self.view = {}     # The State of each key if all sent steps are applied.

    def state(self, key):
        return self.view.get(key, ABSENT)

    def new_step(self):
        self.sequence += 1
        return Step(self.sequence)

    def change(self, step, key, state):
        step.effects[key] = self.view[key] = state

    def sent(self, step):
        self.pending.append(step)

    def acknowledged(self):
        step = self.pending.pop(0)
        self.settled.update(step.effects)
        return step

    def keys(self):
        return sorted(self.settled.keys() | {key for step in self.pending for key in step.effects})

    def check(self, seen, asked_ms, answered_ms):
        """Checks `seen`, which is {key: Seen} for all keys(). Raises Violation, or adopts it as the current state."""
        allowed = {}
        for key in self.keys():
            chain = [self.settled.get(key, ABSENT)]
            chain += [step.effects[key] for step in self.pending if key in step.effects]
            fits = {i for i, state in enumerate(chain)
                    if may_be(state, seen[key], asked_ms, answered_ms)}
            if not fits:
                raise Violation(self.complaint(key, chain, seen[key]))
            allowed[key] = fits
        if not self.explained(allowed, {}, set(), 0):
            raise Violation(
                f"writer {self.writer}: part of a step is there and part of it is not: "
                + "; ".join(f"step {step.sequence} on {', '.join(map(repr, step.effects))}"
                            for step in self.pending)
                + "; found: " + "; ".join(f"{key!r}: {show(seen[key].value)}" for key in
                                          {k: 0 for step in self.pending for k in step.effects}))
        exact = {key: State(one.value, one.expires_ms and (one.expires_ms,) * 2)
                 for key, one in seen.items()}
        self.settled, self.view, self.pending = exact, dict(exact), []

    def explained(self, allowed, depth, closed, at):
        """Returns True if applying some subset of the pending steps explains the state of every key.

        depth counts the steps applied to each key so far. closed holds the keys on which a step was skipped, so that no
        later step can apply to them.
        """
        if at == len(self.pending):
            return all(depth.get(key, 0) in fits for key, fits in allowed.items())
        effects = self.pending[at].effects
        if not closed & effects.keys():
            done = {**depth, **{key: depth.get(key, 0) + 1 for key in effects}}
            if self.explained(allowed, done, closed, at + 1):
                return True
        if all(depth.get(key, 0) in allowed[key] for key in effects):
            return self.explained(allowed, depth, closed | effects.keys(), at + 1)
        return False

    def complaint(self, key, chain, seen):
        last = chain[0]
        if seen.value is not None and last.value is None and len(chain) == 1:
            what = "a deleted key is back"
        elif seen.value is None:
            what = "an acknowledged write is lost"
        elif not seen.value.lstrip(b"-").isdigit() and pieces_of(seen.value) is None:
            what = "a value is torn"
        elif any(seen.value == state.value for state in chain):
            what = f"the expiry is wrong ({seen.expires_ms}, expected {last.expires})"
        else:
            what = "an acknowledged write is lost, or a value was never written"
        return (f"writer {self.writer}, key {key!r}: {what}: found {show(seen.value)}; acknowledged: "
                f"{show(last.value)}, sent after it: {[show(s.value) for s in chain[1:]]}")


class Tally:
    """A Tally tracks a counter that several writers increment. It counts sent and acknowledged increments per writer.
    """

    def __init__(self):
        self.base, self.sent, self.answered, self.highest = 0, {}, {}, 0

    def check(self, value):
        least = max(self.base + sum(self.answered.values()), self.highest)
        most = self.base + sum(self.sent.values())
        if not least <= value <= most:
            raise Violation(f"the shared counter is {value}; {least} to {most} is possible")
        self.base, self.highest = value, value
        self.sent, self.answered = {}, {}
