"""This module generates commands for hashes in both the packed and the tree encoding."""
from generators import Words, scanned, shape, unordered


class Generator(Words):
    KEYS = ["h%d" % i for i in range(5)]
    SCAN = ("HSCAN", 2)

    def contents(self, key):
        return ["HGETALL", key]

    def canonical(self, command, reply):
        if command[0] in (b"HGETALL", b"HKEYS", b"HVALS"):
            return unordered(reply, 2 if command[0] == b"HGETALL" else 1)
        if command[0] == b"HSCAN":
            return scanned(reply, 1 if b"NOVALUES" in command else 2)
        return shape(reply) if command[0] == b"HRANDFIELD" else reply

    def key(self):
        return "text" if self.random.random() < 0.02 else super().key()

    def field(self):
        if self.random.random() < 0.01:
            return "long" * self.one(70, 300, 1100)
        return self.one("a", "b", "c", "", "1", "f%d" % self.random.randrange(9), "f%d" % self.random.randrange(500))

    def pairs(self, most, value):
        return [word for field in self.some(self.field, most) for word in (field, value())]

    def take(self):
        fields = self.some(self.field)
        if self.version < (9, 1):
            return ["HDEL", self.key(), *fields]
        return ["HGETDEL", self.key(), "FIELDS", self.one(*[len(fields)] * 4, self.any_integer()), *fields]

    def timed(self):
        """Returns a field expiry command. Times are far in the past or future, and only absolute times are queried."""
        r, key, fields = self.random, self.key(), self.some(self.field)
        count = ["FIELDS", self.one(*[len(fields)] * 20, self.any_integer())]
        at_s = self.one(*[r.randint(9999999990, 9999999999)] * 6, 0, 1, -1, "x", 2**63 - 1)
        at_ms = self.one(*[r.randint(9999999990000, 9999999999000)] * 6, 0, 1, -1, "x")
        past = self.one(0, 0, -1, 2**63 - 1)
        conditions = self.maybe(*self.some(lambda: self.one("NX", "XX", "GT", "LT", "LT", "EX"), 2))
        time = self.one([], ["EXAT", at_s], ["PXAT", at_ms], ["PXAT", at_ms], [self.one("EX", "PX"), past], ["PERSIST"],
                        ["KEEPTTL"]) + self.one(*[[]] * 20, ["EXAT", at_s], ["EX"])
        return self.one(
            [*self.one(["HEXPIREAT", key, at_s], ["HPEXPIREAT", key, at_ms]), *conditions, *count, *fields],
            [self.one("HEXPIRE", "HPEXPIRE"), key, past, *conditions, *count, *fields],
            [self.one("HPERSIST", "HEXPIRETIME", "HPEXPIRETIME", "HPEXPIRETIME"), key, *count, *fields],
            ["HGETEX", key, *time, *count, *fields],
            ["HSETEX", key, *self.maybe(*self.some(lambda: self.one("NX", "XX", "FNX", "FXX"), 2)), *time, *count,
             *(word for field in fields for word in (field, self.value()))])

    def command(self):
        if self.version >= (9, 1) and self.random.random() < 0.3:
            return self.spoiled(self.timed())
        key, field = self.key, self.field
        if self.random.random() < 0.06:
            return self.one(*[self.on_keys] * 6, lambda: ["SET", "text", "x"], lambda: ["DEL", key()],
                            lambda: ["HSET", key(), *self.pairs(1500, self.integer)])()
        return self.spoiled(self.random.choice([
            lambda: [self.one("HSET", "HMSET"), key(), *self.pairs(4, self.value)],
            lambda: [self.one("HSET", "HSETNX"), key(), field(), self.one(self.short(), self.integer())],
            lambda: [self.one("HGET", "HEXISTS", "HSTRLEN"), key(), field()],
            lambda: [self.one("HMGET", "HDEL"), key(), *self.some(field, 6)],
            self.take,
            lambda: [self.one("HLEN", "HLEN", "HGETALL", "HKEYS", "HVALS"), key()],
            lambda: ["HINCRBY", key(), field(), self.any_integer()],
            lambda: ["HINCRBYFLOAT", key(), field(), self.number()],
            lambda: ["HRANDFIELD", key(), *self.one(
                [], [self.one(self.random.randint(-9, 30), 2**63 - 1, -2**63, "x"), *self.maybe("WITHVALUES")],
                [self.one(2**62, 2**62 - 1), "WITHVALUES"])],
            lambda: ["HSCAN", key(), self.one(*"00000000", "x", "1x", 2**64), "COUNT", self.one(*[10**6] * 8, 0, "x"),
                     "MATCH", self.one("f1*", "?", "*9", "[ab]", "", "*"),
                     *self.maybe(self.one("NOVALUES", "NOVALUES", "NOSCORES", "TYPE"))],
        ])())
