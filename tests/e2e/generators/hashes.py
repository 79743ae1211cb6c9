"""Hashes, packed and as trees."""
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

    def command(self):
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
