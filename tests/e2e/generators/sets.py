"""This module generates commands for sets of integers, strings or both, in the packed and the tree encoding."""
from generators import Words, scanned, shape, unordered


class Generator(Words):
    KEYS = ["s%d" % i for i in range(6)]
    SCAN = ("SSCAN", 1)

    def contents(self, key):
        return ["SMEMBERS", key]

    def canonical(self, command, reply):
        if command[0] in (b"SMEMBERS", b"SINTER", b"SUNION", b"SDIFF"):
            return unordered(reply)
        if command[0] == b"SSCAN":
            return scanned(reply)
        return shape(reply) if command[0] in (b"SPOP", b"SRANDMEMBER") else reply

    def key(self):
        return "text" if self.random.random() < 0.01 else super().key()

    def whole(self):
        r = self.random
        return r.choice((r.randint(-9, 9), r.randint(-500, 500), r.randint(-2**63, 2**63 - 1) >> r.randrange(64)))

    def name(self):
        return self.one("a", "b", "", "01", "-0", "m%d" % self.random.randrange(600), self.whole())

    def member(self):
        chance = self.random.random()
        return self.integer() if chance < 0.7 else self.name() if chance < 0.995 else "long" * self.one(70, 1100)

    def count(self):
        return self.one(self.random.randint(0, 5), self.random.randint(-9, 150), 2**63 - 1, -2**63, "x")

    def pop(self):
        """Pops from a copy of the set, because the two servers pick different members."""
        return (["COPY", self.key(), "popped"], self.spoiled(["SPOP", "popped", *self.one([], [self.count()])]),
                ["SCARD", "popped"], ["DEL", "popped"])

    def command(self):
        key, member = self.key, self.member
        if self.random.random() < 0.1:
            return self.one(*[self.on_keys] * 3, *[self.pop] * 3, lambda: ["SET", "text", "x"],
                            lambda: ["SADD", key(), *self.some(self.one(self.whole, self.name), 900)])()
        keys = self.some(key, 3)
        return self.spoiled(self.random.choice([
            lambda: ["SADD", key(), *self.some(self.integer, 8)],
            lambda: ["SADD", key(), *self.some(member)],
            lambda: [self.one("SREM", "SMISMEMBER"), key(), *self.some(member, 6)],
            lambda: self.one(["SISMEMBER", key(), member()], ["SCARD", key()]),
            lambda: ["SMOVE", key(), key(), member()],
            lambda: self.one(["SMEMBERS", key()], [self.one("SINTER", "SUNION", "SDIFF"), *keys]),
            lambda: [self.one("SINTERSTORE", "SUNIONSTORE", "SDIFFSTORE"), key(), *keys],
            lambda: ["SINTERCARD", self.one(*[len(keys)] * 5, self.any_integer()), *keys,
                     *self.maybe("LIMIT", self.any_integer())],
            lambda: ["SRANDMEMBER", key(), *self.one([], [self.count()])],
            lambda: ["SSCAN", key(), 0, "MATCH", self.one("1*", "?", "*9", "-*"), "COUNT", 10**6,
                     *self.one(*[[]] * 9, ["NOVALUES"])] if self.random.random() < 0.3 else ["SCARD", key()],
        ])())
