"""This module generates commands for strings, counters, bitmaps and expiry, and the generic key commands."""
from generators import Words

SHORT = ["s1", "s2", "never"]  # LCS uses these keys, because its cost is the product of two lengths.


class Generator(Words):
    KEYS = ["k%d" % i for i in range(6)] + ["{t}a", "absent"]

    def contents(self, key):
        return ["GET", key]

    def offset(self):
        r = self.random
        return str(r.choice([r.randint(0, 40), r.randint(0, 400), r.randint(-2, 2), 2**32]))

    def bit_range(self):
        start, end = self.integer(), self.any_integer()
        return self.one([], [start], [start, end], [start, end, self.one("BYTE", "bit", "BYTE", "bit", "x")])

    def type(self):
        return self.one("u8", "i8", "u1", "i1", "u63", "i64", "i5", "u13", "i33",
                        self.one("u64", "i65", "u0", "x3", "u"))

    def expiry(self):
        return self.one(["EX", "1000"], ["PX", "1000000"], ["EXAT", "9999999999"], ["KEEPTTL"],
                        ["PXAT", "9999999999999"], ["EX", "0"], ["PX", "-1"], ["EX", "x"], ["EX"],
                        ["EXAT", str(2**62)], ["PX", str(2**63 - 1)], ["PERSIST"],
                        ["EX", "500", "EX", "600"])

    def fields(self):
        ops = []
        for _ in range(self.random.randint(0, 4)):
            where = [self.type(), self.one("#", "") + self.offset()]
            # Avoid values near -2**63, where Redis 7.0 overflows in its check and saturates to the wrong limit.
            number = self.one(str(self.random.randint(-300, 300)), "x",
                              str(self.random.randint(-2**61, 2**61)))
            ops += self.one(["GET"] + where, ["SET"] + where + [number],
                            ["INCRBY"] + where + [number],
                            ["OVERFLOW", self.one("WRAP", "SAT", "FAIL", "NONE")])
        return ops

    def command(self):
        key = self.key
        return self.random.choice([
            lambda: ["GET", key()],
            lambda: ["SET", key(), self.value()],
            lambda: ["SET", key(), self.value()] + self.maybe(self.one("NX", "XX", "GET"))
            + self.maybe(*self.expiry()) + self.maybe("GET"),
            lambda: ["SETNX", key(), self.value()],
            lambda: ["SETEX", key(), self.one("100", "0", "x"), self.value()],
            lambda: ["PSETEX", key(), self.one("100000", "-1"), self.value()],
            lambda: ["GETSET", key(), self.value()],
            lambda: ["GETDEL", key()],
            # Valkey 9 checks the time before it looks for the key.
            lambda: ["GETEX", key()] + (self.maybe(*self.expiry()) if self.version < (9, 0) else []),
            lambda: ["MGET"] + [key() for _ in range(self.random.randint(1, 5))],
            lambda: [self.one("MSET", "MSETNX")]
            + [w for _ in range(self.random.randint(1, 3)) for w in (key(), self.value())],
            lambda: ["DELIFEQ" if self.version >= (9, 0) else "GETSET", key(), self.value()],
            lambda: ["MSETEX", self.one("2", "2", "2", "1", "3", "0"), key(), self.value(), key(), self.value()]
            + self.maybe(self.one("NX", "XX", "GET")) + self.maybe(*self.expiry())
            if self.version >= (9, 1) else ["GET", key()],
            lambda: ["APPEND", key(), self.value()],
            lambda: ["STRLEN", key()],
            lambda: [self.one("GETRANGE", "SUBSTR"), key(), self.any_integer(), self.any_integer()],
            lambda: ["SETRANGE", key(), self.offset(), self.value()],
            lambda: [self.one("INCR", "DECR"), key()],
            lambda: [self.one("INCRBY", "DECRBY"), key(), self.any_integer()],
            lambda: ["INCRBYFLOAT", key(), self.number()],
            lambda: ["SET", self.one("s1", "s2"), self.short()],
            lambda: ["LCS", self.one(*SHORT), self.one(*SHORT)] + self.maybe(self.one("LEN", "IDX"))
            + self.maybe("MINMATCHLEN", self.integer()) + self.maybe("WITHMATCHLEN"),
            lambda: ["SETBIT", key(), self.offset(), self.one("0", "1", "1", "2")],
            lambda: ["GETBIT", key(), self.offset()],
            lambda: ["BITCOUNT", key()] + self.bit_range(),
            lambda: ["BITPOS", key(), self.one("0", "1")] + self.bit_range(),
            lambda: ["BITOP", self.one("AND", "OR", "XOR", "NOT", "NO"), key()]
            + [key() for _ in range(self.random.randint(1, 3))],
            lambda: [self.one("BITFIELD", "BITFIELD", "BITFIELD_RO"), key()] + self.fields(),
            lambda: [self.one("DEL", "UNLINK", "EXISTS", "TOUCH"), key(), key()],
            lambda: [self.one("TYPE", "PERSIST", "PERSIST"), key()],
            lambda: [self.one("RENAME", "RENAMENX"), key(), key()],
            lambda: ["COPY", key(), key()] + self.maybe("REPLACE"),
            lambda: [self.one("EXPIREAT", "PEXPIREAT"), key(),
                     self.one("9999999990", "1", "x", "0")]
            + self.maybe(self.one("NX", "XX", "GT", "LT", "FOO")),
        ])()
