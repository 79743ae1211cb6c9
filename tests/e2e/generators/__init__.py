"""This package generates random valid and invalid commands for compare_redis.py.

Each data type has a module with a class Generator. A Generator is a subclass of Words that defines command() and may
override other methods. A reply is represented by its raw bytes or, for an array, map or set, by the pair (first line,
[replies]).
"""
import random


def unordered(reply, per=1):
    """Returns the reply with its elements sorted, in groups of `per`."""
    if isinstance(reply, bytes):
        return reply
    head, items = reply
    return head, sorted((items[i:i + per] for i in range(0, len(items), per)), key=repr)


def shape(reply):
    """Returns the reply without the contents of its strings, for commands with random results."""
    if isinstance(reply, bytes):
        return b"$" if reply[:1] == b"$" and reply != b"$-1\r\n" else reply
    return reply[0], [shape(item) for item in reply[1]]


def scanned(reply, per=1):
    """Returns the cursor and the sorted elements of a scan that completed in one call."""
    return reply if isinstance(reply, bytes) else (reply[1][0], unordered(reply[1][1], per))


class Words:
    """Words generates random arguments, most of which are valid."""

    KEYS = []  # Each server also dumps these keys, and the other restores them.
    SCAN = None  # The scan command and its number of reply items per element, such as ("HSCAN", 2).

    def __init__(self, seed, version):
        self.random = random.Random(seed)
        self.version = version  # The version of the Valkey server, such as (8, 0).

    def command(self):
        """Returns a command as a list of str and bytes, or a tuple of commands that are sent in sequence."""
        raise NotImplementedError

    def contents(self, key):
        """Returns the command that reads the whole value of a key."""
        raise NotImplementedError

    def canonical(self, command, reply):
        """Returns the part of the reply that must match. All arguments are bytes, and command[0] is uppercase."""
        del command
        return reply

    def is_mended_since(self, reply):
        """Returns True if Valkey's reply to a read is caused by a bug that later versions have fixed."""
        del reply
        return False

    def element(self, *replies):
        """Returns the part of one scanned element that must match."""
        return replies

    def one(self, *choices):
        return self.random.choice(choices)

    def maybe(self, *args):
        return list(args) if self.random.random() < 0.4 else []

    def key(self):
        return self.random.choice(self.KEYS)

    def integer(self):
        r = self.random
        return str(r.choice([r.randint(-3, 12), r.randint(-3, 12), r.randint(-70, 70),
                             r.randint(-2**63, 2**63 - 1), 2**63 - 1, -2**63]))

    def any_integer(self):
        return self.integer() if self.random.random() < 0.95 else self.one(
            "", "x", "1.5", "01", "-0", "+1", " 1", "1 ", str(2**63), "0x1")

    def number(self):
        r = self.random
        return r.choice([self.integer(), "%.3f" % r.uniform(-99, 99), "1e%d" % r.randint(-20, 25),
                         repr(r.uniform(-1, 1)), "inf", "-inf", "nan", "abc", "", "1e5000",
                         "3.0e3"])

    def value(self):
        r = self.random
        kind = r.random()
        if kind < 0.35:
            return self.integer()
        if kind < 0.5:
            return self.number()
        if kind < 0.6:
            return r.randbytes(r.randint(0, 40))
        if kind < 0.65:
            return r.randbytes(r.randint(3000, 9000))
        return self.short()

    def short(self):
        return "".join(self.random.choice("abcd") for _ in range(self.random.randint(0, 30)))

    def some(self, word, most=4):
        return [word() for _ in range(self.random.randint(1, most))]

    def options(self, *options, chance=0.3):
        """Returns a random selection of the options in random order. Each is included with probability `chance`."""
        chosen = [option for option in options if self.random.random() < chance]
        self.random.shuffle(chosen)
        return [word for option in chosen for word in (option if isinstance(option, list) else [option])]

    def spoiled(self, command):
        """Returns the command, occasionally with one argument removed or added."""
        chance = self.random.random()
        return command if chance < 0.97 else command[:-1] if chance < 0.985 else command + ["x"]

    def unstalled(self, command):
        """Wraps a blocking command in MULTI for Valkey 9, because 9.1 does not resume a pipeline after a timeout."""
        waits = command[0].startswith("BZ") or "BLOCK" in command
        return (["MULTI"], command, ["EXEC"]) if waits and self.version >= (9, 0) else command

    def on_keys(self):
        """Returns a random command that applies to a key of any type."""
        return self.one(["DEL", self.key()], ["TYPE", self.key()], ["EXISTS", self.key()],
                        ["RENAME", self.key(), self.key()], ["COPY", self.key(), self.key(), "REPLACE"],
                        ["EXPIREAT", self.key(), "9999999990"], ["EXPIRETIME", self.key()],
                        ["EXPIRETIME", self.key()], ["GET", self.key()])
