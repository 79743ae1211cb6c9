"""This package generates random valid and invalid commands for compare_redis.py.

Each data type has a module with a class Generator. A Generator is a subclass of Words that defines command() and may
override other methods. A reply is represented by its raw bytes or, for an array, map or set, by the pair (first line,
[replies]).
"""
import random


def unordered(reply, per=1):
    """With its elements sorted, so many together."""
    if isinstance(reply, bytes):
        return reply
    head, items = reply
    return head, sorted((items[i:i + per] for i in range(0, len(items), per)), key=repr)


def shape(reply):
    """Without the texts of its strings: of what is drawn at random."""
    if isinstance(reply, bytes):
        return b"$" if reply[:1] == b"$" and reply != b"$-1\r\n" else reply
    return reply[0], [shape(item) for item in reply[1]]


def scanned(reply, per=1):
    """Of a scan that was done in one step."""
    return reply if isinstance(reply, bytes) else (reply[1][0], unordered(reply[1][1], per))


class Words:
    """Arguments drawn at random; most are good, some are not."""

    KEYS = []  # these are also dumped by each server and restored by the other
    SCAN = None  # ("HSCAN", 2): walks a key in steps, with so many replies for an element

    def __init__(self, seed, version):
        self.random = random.Random(seed)
        self.version = version  # of the Valkey that is compared with: (8, 0)

    def command(self):
        """A list of str and bytes; or a tuple of such lists, which are sent one after the other."""
        raise NotImplementedError

    def contents(self, key):
        """The command that reads all of a key."""
        raise NotImplementedError

    def canonical(self, command, reply):
        """What of the reply must be the same; command[0] is in capitals, all are bytes."""
        del command
        return reply

    def is_mended_since(self, reply):
        """Valkey's reply to a read is a fault of this version, which later ones do not have."""
        del reply
        return False

    def element(self, *replies):
        """What must be the same of one element of a scan."""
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
        """Each word or list of words with that chance, in any order."""
        chosen = [option for option in options if self.random.random() < chance]
        self.random.shuffle(chosen)
        return [word for option in chosen for word in (option if isinstance(option, list) else [option])]

    def spoiled(self, command):
        """Now and then with an argument less, or one more."""
        chance = self.random.random()
        return command if chance < 0.97 else command[:-1] if chance < 0.985 else command + ["x"]

    def unstalled(self, command):
        """Valkey 9.1 does not go on with a pipeline after a timeout; in a transaction it does not wait."""
        waits = command[0].startswith("BZ") or "BLOCK" in command
        return (["MULTI"], command, ["EXEC"]) if waits and self.version >= (9, 0) else command

    def on_keys(self):
        """What may happen to a key of any type."""
        return self.one(["DEL", self.key()], ["TYPE", self.key()], ["EXISTS", self.key()],
                        ["RENAME", self.key(), self.key()], ["COPY", self.key(), self.key(), "REPLACE"],
                        ["EXPIREAT", self.key(), "9999999990"], ["EXPIRETIME", self.key()],
                        ["EXPIRETIME", self.key()], ["GET", self.key()])
