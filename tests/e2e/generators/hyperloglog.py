"""This module generates commands for sparse and dense HyperLogLogs.

The two servers may store different bytes, but each must compute the same count from the other's value.
"""
from generators import Words


class Generator(Words):
    KEYS = ["p%d" % i for i in range(5)]

    def contents(self, key):
        return ["PFCOUNT", key]

    def key(self):
        return self.one("text", "list") if self.random.random() < 0.02 else super().key()

    def command(self):
        key = self.key
        if self.random.random() < 0.1:
            return self.one(["DEL", key()], ["DEL", key(), key()], ["SET", "text", self.one("", "HYLL", "x" * 30)],
                            ["RPUSH", "list", "x"], ["EXPIREAT", key(), "9999999990"], ["EXPIRETIME", key()],
                            ["PFADD", key(), *range(self.random.randrange(10**6), 10**6)[:self.one(50, 400, 1500)]])
        if self.random.random() < 0.02:  # These are more elements than PFADD sorts, and they repeat.
            return ["PFADD", key(), *list(range(self.one(3, 300))) * 400][:1200]
        return self.random.choice([
            lambda: ["PFADD", key(), *self.some(self.short)[1:]],
            lambda: ["PFADD", key(), *self.some(self.integer, 20)],
            lambda: ["PFCOUNT", key()],
            lambda: [self.one("PFCOUNT", "PFCOUNT", "PFCOUNT", "PFMERGE"), *self.some(key, 2)],
        ])()
