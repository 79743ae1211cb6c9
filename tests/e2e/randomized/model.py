"""This module decides which values a read may return. It uses no server, and test_randomized.py tests it."""
import collections
import contextlib
import dataclasses
import math
import time

from kit.oracle import Violation, show

now = time.monotonic_ns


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
