"""This module generates commands for streams and consumer groups.

It uses explicit entry IDs and ignores times in replies, because the clocks of the two servers differ.
"""
import re

from generators import Words

LAST = 2**64 - 1
BAD_IDS = ["", "x", "-", "+", "1-", "-1", "1-2-3", "1-x", "(", "(-", "$", ">", f"{LAST + 1}", "0-0", "01-+2", "1-2-*"]
TIME = re.compile(rb":\d{13}\r\n")


def masked(reply, labels):
    """Returns the reply with Unix times, and the values that follow the given labels, masked out."""
    if isinstance(reply, bytes):
        return b"a time" if TIME.fullmatch(reply) else reply
    head, items = reply
    return head, [None if before in labels else masked(item, labels) for before, item in zip([b""] + items, items)]


class Generator(Words):
    KEYS = ["x0", "x1", "x2"]  # The last key is rarely trimmed.

    def __init__(self, seed, version):
        super().__init__(seed, version)
        self.ms = 10
        labels = [b"radix-tree-keys", b"radix-tree-nodes", b"idle", b"inactive"]
        if version < (9, 0):  # Older versions miscount these after deleted entries.
            labels += [b"entries-read", b"lag"]
        self.labels = [b"$%d\r\n%s\r\n" % (len(label), label) for label in labels]

    def contents(self, key):
        return ["XINFO", "STREAM", key, "FULL", "COUNT", 0]

    def canonical(self, command, reply):
        if command[0] == b"XPENDING" and len(command) > 3 and not isinstance(reply, bytes):
            return [row[:2] + row[3:] for _, row in reply[1]]
        return masked(reply, self.labels) if command[0] == b"XINFO" else reply

    def is_mended_since(self, reply):
        # For XREAD with "+" on a stream that never had an entry, 8.0 returns an error. 9.1 and LoomCache return
        # nothing.
        return self.version < (9, 1) and reply == b"-ERR the stream last element ID is 0-0\r\n"

    def key(self):
        return self.one("text", "absent") if self.random.random() < 0.03 else super().key()

    def group(self):
        return self.one("g", "g", "g", "h", "streams")

    def consumer(self):
        return self.one("ann", "bob", "", "streams")

    def id(self):
        if self.random.random() < 0.03:
            return self.one(*BAD_IDS)
        ms = max(0, self.ms + 1 - self.random.randrange(self.one(4, 15, 100)))
        return self.one(f"{ms}", f"{ms}-0", f"{ms}-0", f"{ms}-{self.random.randrange(3)}")

    def bound(self, end):
        if self.random.random() < 0.02:
            return self.one("(0-0", f"({LAST}-{LAST}", f"{LAST}")
        return self.one(end, self.one("", "", "(") + self.id())

    def count(self):
        return self.one(1, 1, 2, 3, 5, 20, 200, 0, -1) if self.random.random() < 0.97 else self.one("x", 2**63 - 1)

    def trimming(self):
        by, threshold = self.one(("MAXLEN", self.one(0, 3, 30, 150, 300, 300, -1)), ("MINID", self.id()))
        return [by, *self.maybe("="), threshold, *self.options(["LIMIT", self.count()], ["MAXLEN", 1], chance=0.04)]

    def adding(self):
        self.ms += self.random.random() < 0.25
        key, values = self.key(), ["v", "", 12, -70000, "w" * 70] + ["w" * 5000] * (self.random.random() < 0.05)
        return ["XADD", key, *self.options("NOMKSTREAM", self.trimming(), chance=0.01 if key == "x2" else 0.08),
                self.one(*[f"{self.ms}-*"] * 12, f"{self.ms}-{self.random.randrange(300)}", self.id()),
                *(word for name in self.one("f", "f", "fg", ["", "7", "f"]) for word in (name, self.one(*values)))]

    def burst(self):
        """Adds enough entries for several chunks, and for more pending entries than a packed stream holds."""
        self.ms += 1
        return tuple(["XADD", "x2", f"{self.ms}-*", "f", i] for i in range(150))

    def changing(self):
        counters = self.options(["ENTRIESADDED", self.count()], ["MAXDELETEDID", self.id()])
        return self.one(["XDEL", self.key(), *self.some(self.id)], ["XDEL", self.key(), self.id()],
                        ["XTRIM", self.one("x0", "x1"), *self.trimming()], ["XSETID", self.key(), self.id(), *counters])

    def reading(self):
        keys, count = self.some(self.key, self.one(1, 5)), self.options(["COUNT", self.count()], chance=0.7)
        return self.one(
            ["XLEN", keys[0]], ["XRANGE", keys[0], self.bound("-"), self.bound("+"), *count],
            ["XREVRANGE", keys[0], self.bound("+"), self.bound("-"), *count],
            ["XREAD", *count, *self.options(["BLOCK", self.one(1, 1, -1, "x")], "NOACK", chance=0.05),
             "STREAMS", *keys, *(self.one(self.id(), self.id(), "$", "+") for _ in keys)])

    def managing(self):
        key, group = self.key(), self.group()
        place, read = [key, group, self.one("$", "0", self.id())], ["ENTRIESREAD", self.one(0, 3, 50, -1, -2)]
        return ["XGROUP", *self.one(
            ["CREATE", *place, *self.options("MKSTREAM", read)], ["CREATE", *place, "MKSTREAM"], ["CREATE", *place],
            ["SETID", *place, *self.options(read)], ["DESTROY", key, self.one("g", "h", "h", "streams")],
            [self.one("CREATECONSUMER", "DELCONSUMER"), key, group, self.consumer()])]

    def consuming(self):
        keys, options = self.some(self.key, self.one(1, 2)), self.options
        count = options(["COUNT", self.count()], chance=0.7)
        if self.random.random() < 0.5:
            return ["XREADGROUP", "GROUP", self.group(), self.consumer(), *count,
                    *options(["BLOCK", 1], "NOACK", chance=0.1),
                    "STREAMS", *keys, *(self.one(">", ">", ">", "0", self.id()) for _ in keys)]
        claimant = [keys[0], self.group(), self.consumer(), self.one(0, 0, 0, -5, 10**8, 10**8, "x")]
        return self.one(
            ["XACK", keys[0], self.group(), *self.some(self.id)],
            ["XAUTOCLAIM", *claimant, self.bound("-"), *count, *self.maybe("JUSTID")],
            ["XCLAIM", *claimant, *self.some(self.id),
             *options("FORCE", "JUSTID", ["IDLE", self.one(10**9, -5, "x")], ["TIME", 5], ["LASTID", self.id()],
                      ["RETRYCOUNT", self.random.randrange(-1, 9)], chance=0.15)])

    def describing(self):
        key, group = self.key(), self.group()
        return self.one(
            ["XPENDING", key, group], ["XINFO", "GROUPS", key], ["XINFO", "CONSUMERS", key, group],
            ["XPENDING", key, group, *self.maybe("IDLE", self.one(0, 10**8)), self.bound("-"), self.bound("+"),
             self.count(), *self.maybe(self.consumer())],
            ["XINFO", "STREAM", key, *self.maybe("FULL", *self.maybe("COUNT", self.count()))])

    def other(self):
        return self.one(self.on_keys(), ["SET", "text", "x"], ["OBJECT", "ENCODING", self.one("x2", "absent")])

    def command(self):
        if self.random.random() < 0.003:
            return self.burst()
        kinds = [self.adding, self.changing, self.reading, self.managing, self.consuming, self.describing, self.other]
        return self.unstalled(self.spoiled(self.random.choices(kinds, [30, 4, 12, 8, 25, 12, 1])[0]()))
