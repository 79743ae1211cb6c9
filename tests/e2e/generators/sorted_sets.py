"""This module generates commands for sorted sets in the packed and the tree encoding, with plain sets as inputs too.

It never uses the score -0, because only Valkey preserves the sign.
"""
import math
import struct

from generators import Words, scanned, shape

LEX_KEYS = ["lex0", "lex1"]  # All scores are 0, because lexicographic ranges are defined only for equal scores.
PLAIN_KEYS = ["names", "numbers"]


class Generator(Words):
    KEYS = ["z%d" % i for i in range(4)]
    SCAN = ("ZSCAN", 2)

    def contents(self, key):
        return ["ZRANGE", key, 0, -1, "WITHSCORES"]

    def element(self, *replies):
        """Compares scores as numbers, because Valkey prints 17 digits when it scans a large set."""
        return replies[0], *(float(score.split()[1]) for score in replies[1:])

    def canonical(self, command, reply):
        if command[0] == b"ZSCAN" and not isinstance(reply, bytes):
            cursor, (_, elements) = scanned(reply, 1 if b"NOSCORES" in command else 2)
            return cursor, [self.element(*element) for element in elements]
        if command[0] == b"ZRANDMEMBER":
            return without_doubles(shape(reply))
        return reply

    def key(self):
        return self.one("text", "names", "absent") if self.random.random() < 0.03 else super().key()

    def member(self):
        n = self.random.randrange(self.one(6, 30, 400))
        return f"{n}" + "long" * (n % 7 * 60) if n % 23 == 4 else [f"m{n}", str(n), f"m{n}"][n % 3] if n else ""

    def score(self):
        r, kind = self.random, self.random.random()
        if kind < 0.6:
            return r.randrange(-9, 30)
        if kind < 0.8:
            return repr(round(r.uniform(-30, 30), r.randrange(12)) or 0.5)
        if kind < 0.87:
            bits = struct.unpack("d", r.randbytes(8))[0]
            return repr(bits if math.isfinite(bits) else 1.5)
        if kind < 0.95:
            return repr(r.randrange(1, 99) * 10.0 ** r.randrange(-12, 25))
        return self.one("inf", "-inf", "+inf", "1e3") if kind < 0.995 else self.one("x", "nan", "1 ", "--1", "(")

    def rank(self, least=-6):
        return self.random.randrange(least, 12) * self.one(1, 1, 17) if self.random.random() < 0.93 else self.one(
            2**63 - 1, -2**63, 2**63, "x")

    def scores(self, step=1):
        return [self.one("", "", "(") + str(self.score() if self.random.random() < 0.8 else end)
                for end in ("-inf", "+inf")][::step]

    def names(self, step=1):
        return [self.one("[", "(") + self.member() if self.random.random() < 0.7
                else self.one(*[end] * 8, "-", "+", "", "a", "+a") for end in "-+"][::step]

    def limit(self):
        return ["LIMIT", self.one(0, 0, 1, 3, 150, "x"), self.rank(-2)]

    def pairs(self, score, most):
        return [word for pair in self.some(lambda: (score(), self.member()), most) for word in pair]

    def adding(self):
        kind = self.random.random()
        if kind < 0.04:
            return ["ZADD", self.key(), *self.pairs(lambda: self.random.randrange(-9, 30), 500)]
        if kind < 0.2:
            return ["ZADD", *self.one(["lex0", 0, self.member()], ["lex1", *self.pairs(lambda: 0, 100)])]
        if kind < 0.4:
            return ["ZINCRBY", self.key(), self.score(), self.member()]
        return ["ZADD", self.key(), *self.options("NX", "XX", "GT", "LT", "CH", "INCR", chance=0.12),
                *self.pairs(self.score, self.one(1, 1, 3, 20))]

    def single(self):
        key, member = self.key(), self.member()
        return self.one(
            [self.one("ZREM", "ZMSCORE"), key, *self.some(self.member)], ["ZCARD", key], ["ZSCORE", key, member],
            [self.one("ZRANK", "ZREVRANK"), key, member, *self.maybe("WITHSCORE")],
            ["ZRANDMEMBER", key, *self.one([], [self.rank()], [self.rank(), "WITHSCORES"])],
            ["ZSCAN", key, 0, "MATCH", self.one("m1*", "?"), "COUNT", 10**6, *self.maybe("NOSCORES")])

    def ranged(self):
        step, key, lex, options = self.one(1, -1), self.key(), self.one(*LEX_KEYS), self.options
        rev, old = ["REV"] * (step < 0), "ZREVRANGE" if step < 0 else "ZRANGE"
        modern = self.one([key, self.rank(), self.rank(), *rev, *options(self.limit(), chance=0.05)],
                          [key, *self.scores(step), "BYSCORE", *rev, *options(self.limit())],
                          [lex, *self.names(step), "BYLEX", *rev, *options(self.limit())])
        return self.one(
            ["ZRANGE", *modern, *self.maybe("WITHSCORES")], ["ZRANGESTORE", self.one(*self.KEYS[:2]), *modern],
            [old, key, self.rank(), self.rank(), *self.maybe("WITHSCORES")],
            [old + "BYSCORE", key, *self.scores(step), *options("WITHSCORES", self.limit())],
            [old + "BYLEX", lex, *self.names(step), *options(self.limit())],
            ["ZCOUNT", key, *self.scores()], ["ZLEXCOUNT", lex, *self.names()])

    def removing(self):
        keys, timeout = self.some(self.key, 3), self.one("0.001", "0.001", "0.001", "-1", "x")
        many = [self.one(*[len(keys)] * 9, self.rank()), *keys, self.one("MIN", "max"),
                *self.maybe("COUNT", self.rank(-1))]
        return self.one(
            ["ZREMRANGEBYRANK", keys[0], self.rank(), self.rank()], ["ZREMRANGEBYSCORE", keys[0], *self.scores()],
            ["ZREMRANGEBYLEX", self.one(*LEX_KEYS), *self.names()], ["ZMPOP", *many], ["BZMPOP", timeout, *many],
            [self.one("ZPOPMIN", "ZPOPMAX"), keys[0], *self.maybe(self.rank(-1))],
            [self.one("BZPOPMIN", "BZPOPMAX"), *keys, timeout])

    def combining(self):
        keys = self.some(lambda: self.one(self.key(), self.key(), self.one(*PLAIN_KEYS)), 3)
        inputs, to = [self.one(*[len(keys)] * 15, self.rank()), *keys], self.one(*self.KEYS[:2])
        weighed = inputs + self.options(["WEIGHTS", *(self.one(1, 2, 3, 1.5, 7, 2, 3, "inf", "x") for _ in keys)],
                                        ["AGGREGATE", self.one("SUM", "MIN", "max", "MAX", "x")], chance=0.4)
        name = self.one("ZUNION", "ZINTER")
        return self.one([name, *weighed, *self.options("WITHSCORES", chance=0.8)], [name + "STORE", to, *weighed],
                        ["ZDIFF", *inputs, *self.maybe("WITHSCORES")], ["ZDIFFSTORE", to, *inputs],
                        ["ZINTERCARD", *inputs, *self.maybe("LIMIT", self.rank(-1))])

    def other(self):
        return self.one(self.on_keys(), self.on_keys(), ["SET", "text", "x"], ["DEL", self.one(*PLAIN_KEYS)],
                        ["SADD", "names", *self.some(self.member, self.one(5, 200))],
                        ["SADD", "numbers", *self.some(lambda: self.random.randrange(2000), self.one(5, 2000))])

    def command(self):
        kinds = [self.adding, self.single, self.ranged, self.removing, self.combining, self.other]
        return self.unstalled(self.spoiled(self.random.choices(kinds, [30, 15, 25, 8, 12, 5])[0]()))


def without_doubles(reply):
    if isinstance(reply, bytes):
        return b"," if reply[:1] == b"," else reply
    return reply[0], [without_doubles(item) for item in reply[1]]
