"""This module decides which values a read may return. It uses no server, and test_randomized.py tests it."""
import collections
import contextlib
import dataclasses
import math
import time

from kit.oracle import Violation, show

now = time.monotonic_ns
REJECTED = b"!"  # The database of the sources rejects a value that begins with this.


@dataclasses.dataclass
class Loss:
    """A Loss is a period in which keys may vanish. If it is complete, all keys from before the period must vanish."""
    dbs: tuple
    began: int
    ended: float = math.inf
    is_complete: bool = False


class Model:
    def __init__(self, config):
        self.config, self.losses, self.registers = config, [], []
        self.history = []  # The lines for the linearizability checker.
        self.items = []  # The registers of the memcached port.
        self.documents, self.rows, self.dead_values = [], [], set()
        self.feed = [FeedRow(config, f"feed:{i}") for i in range(30 if config.sources else 0)]

    @contextlib.contextmanager
    def losing(self, dbs):
        self.losses.append(loss := Loss(dbs, now()))
        yield loss
        loss.ended = now()

    def was_disturbed(self, db, since):
        return any(db in loss.dbs and loss.ended >= since for loss in self.losses)

    def may_lose(self, db, since, has_ttl=False):
        return self.config.mode == "cache" or self.config.evicts(db, has_ttl) or self.was_disturbed(db, since)

    def was_flushed(self, db, after, before):
        return any(db in loss.dbs and loss.is_complete and after < loss.began and loss.ended < before
                   for loss in self.losses)


class Register:
    """A Register is a key with one client, which never writes a value twice. None stands for a missing key."""

    def __init__(self, model, db, key):
        self.model, self.db, self.key = model, db, key
        # The key had this value at some time after `began`, and got it before `ended`.
        self.value, self.began, self.ended = None, 0, 0
        self.unknown = []  # Each of these writes may still take effect, once.
        self.events = collections.deque(maxlen=6)
        model.registers.append(self)

    def wrote(self, value, began):
        self.value, self.began, self.ended = value, began, now()

    def read(self, value, began):
        """Checks the result of a read that was sent at the time `began`."""
        if value is None:
            if self.value is not None and not self.model.may_lose(self.db, self.began):
                self.use_unknown(value, "an acknowledged write is lost")
        elif value != self.value:
            self.use_unknown(value, "a value was overwritten, rolled back or never written")
        elif self.model.was_flushed(self.db, self.ended, began):
            self.use_unknown(value, "a key survived a flush")
        if value != self.value:
            self.wrote(value, began)
        self.began = began

    def use_unknown(self, value, problem):
        if value not in self.unknown:
            raise Violation("\n".join([f"{problem}: {self.key} in database {self.db}: found {show(value)}, "
                                       f"after {show(self.value)}", *self.events]))
        self.unknown.remove(value)


class Document(Register):
    """A Document is a JSON key that has its value at both ends, and a text between them that never changes."""

    def __init__(self, model, db, key, middle):
        super().__init__(model, db, key)
        self.middle = middle
        model.documents.append(model.registers.pop())

    def text(self, value):
        return b'{"ends":{"first":"%s","middle":"%s","last":"%s"}}' % (value, self.middle, value)

    def read_text(self, text, began):
        value = text and text.split(b'"')[5]
        if text and text != self.text(value):
            raise Violation("\n".join([f"a document is damaged: {self.key}: {show(text)}", *self.events]))
        self.read(value, began)


def is_rejected(value):
    return value is not None and value.startswith(REJECTED)


class Row(Register):
    """A Row is a key of a source that writes. Its database keeps it through any eviction, flush or fault."""

    def __init__(self, model, db, key):
        super().__init__(model, db, key)
        model.rows.append(model.registers.pop())
        self.is_behind = model.config.source_DOT_rows__write == "behind"
        self.acknowledged, self.sent = [], {None}

    def acknowledge(self, value, began):
        self.wrote(value, began)
        self.acknowledged.append(value)
        self.sent.add(value)

    def may_have_written(self, value):
        if self.is_behind or not is_rejected(value):
            self.unknown.append(value)
            self.sent.add(value)

    def read(self, value, began):
        """A rejected write-behind may have replaced any pending write, so the row can return to any earlier value."""
        if value != self.value and not (value in self.sent and any(map(is_rejected, [self.value, *self.unknown]))):
            self.use_unknown(value, "a row has an old value, or one that was refused")
            self.wrote(value, began)

    def check_stored(self, value, history, name_bytes):
        """Checks the database's row, and the beginnings of all values that it has had, once no write is pending."""
        self.read(value, now())
        sent, acknowledged = ({one[:name_bytes] for one in some if one} for some in (self.sent, self.acknowledged))
        problems = {"a refused write is in the database": set(history) - sent,
                    "a write was stored twice": {name for name in history if history.count(name) > 1},
                    "a write-through was not stored": not self.is_behind and acknowledged - set(history),
                    "a rejected write is no dead letter":
                        is_rejected(self.value) and not self.unknown and {self.value} - self.model.dead_values}
        for problem, values in problems.items():
            if values:
                raise Violation("\n".join([f"{problem}: {self.key}: {sorted(values)[:5]}", *self.events]))


class FeedRow:
    """A FeedRow is a key of a source whose database has another writer. A read may be late by a bounded time."""

    def __init__(self, config, key):
        self.db, self.key, self.late_ns = config.source_DOT_feed__database, key, config.feed_lateness_ms() * 10**6
        self.replaced = {None: math.inf}  # For each value, the time after which the row has certainly not had it.

    def change(self, value, write):
        """write() changes the row in the database, and returns False if the outcome is unknown."""
        self.replaced[value] = math.inf
        if write():
            self.replaced = {old: at if old == value else min(at, now()) for old, at in self.replaced.items()}

    def is_current(self, value):
        return self.replaced[value] == math.inf

    def read(self, value, began, place):
        if value not in self.replaced:
            raise Violation(f"a row never had this value: {self.key}: {show(value)}, {place}")
        if began > self.replaced[value] + self.late_ns:
            raise Violation(f"a changed row was served for too long: {self.key}: {show(value)}, {place}, "
                            f"{(began - self.replaced[value]) // 10**6} ms after the change")
