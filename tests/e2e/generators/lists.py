"""This module generates commands for lists that range from a few elements to several tree leaves."""
from generators import Words


class Generator(Words):
    KEYS = ["l%d" % i for i in range(5)]

    def contents(self, key):
        return ["LRANGE", key, 0, -1]

    def key(self):
        return "text" if self.random.random() < 0.02 else super().key()

    def element(self):
        return self.one("a", "b", "c", "", "7") if self.random.random() < 0.7 else self.value()

    def index(self):
        return self.one(self.any_integer(), self.any_integer(), self.random.randint(-600, 600), 0, -1)

    def end(self):
        return self.one("LEFT", "right") if self.random.random() < 0.97 else "up"

    def bad_timeout(self):
        return self.one("-1", "x", "", "1e30", "nan", "inf", "9223372036854775")

    def mpop(self):
        keys = self.some(self.key, 3)
        return [len(keys) if self.random.random() < 0.9 else self.any_integer(), *keys, self.end(),
                *self.maybe("COUNT", self.one(self.any_integer(), 2, 3)), *self.one(*[[]] * 9, ["COUNT", 1])]

    def waiting(self):
        """Returns a blocking command that never blocks, because it has data to pop or runs in a transaction."""
        key, timeout = super().key(), self.one("0", "0.01", "5", "0x10", self.bad_timeout())
        pop = self.one([self.one("BLPOP", "BRPOP"), self.key(), key, timeout], ["BLMPOP", timeout, *self.mpop()])
        move = self.one(["BRPOPLPUSH", key, self.key(), timeout],
                        ["BLMOVE", key, self.key(), self.end(), self.end(), timeout])
        if self.random.random() < 0.5:
            return ["MULTI"], pop, ["EXEC"]
        return ["RPUSH", key, self.element()], move if pop[0] == "BLMPOP" else pop

    def command(self):
        key, element, index = self.key, self.element, self.index
        if self.random.random() < 0.07:
            return self.one(self.waiting, self.waiting, self.on_keys, self.on_keys, lambda: ["SET", "text", "x"],
                            lambda: ["RPUSH", key(), *self.some(self.short, 600)])()
        return self.spoiled(self.random.choice([
            lambda: [self.one("LPUSH", "RPUSH"), key(), *self.some(element, 8)],
            lambda: [self.one("LPUSH", "RPUSH", "LPUSHX", "RPUSHX"), key(), *self.some(element)],
            lambda: [self.one("LPOP", "RPOP"), key(), *self.maybe(self.one(self.any_integer(), 0, 2, 3))],
            lambda: ["LMPOP", *self.mpop()],
            lambda: self.one(["RPOPLPUSH", key(), key()], ["LMOVE", key(), key(), self.end(), self.end()]),
            lambda: self.one(["LLEN", key()], ["LINDEX", key(), index()]),
            lambda: ["LRANGE", key(), index(), index()],
            # Valkey truncates this index to 32 bits.
            lambda: ["LSET", key(), self.one(self.random.randint(-9, 9), self.random.randint(-600, 600), "x"),
                     element()],
            lambda: ["LINSERT", key(), self.one("BEFORE", "after", "AFTER", "x"), element(), element()],
            lambda: ["LTRIM", key(), *self.one([index(), index()], [1, -2], [0, -3], [2, 400], [-300, -1])],
            lambda: ["LREM", key(), self.one(self.any_integer(), 0, 1, -1), element()],
            lambda: ["LPOS", key(), element(), *self.maybe("RANK", self.any_integer()),
                     *self.maybe("COUNT", self.any_integer()), *self.maybe("MAXLEN", index())],
        ])())
