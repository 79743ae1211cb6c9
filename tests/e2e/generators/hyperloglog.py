"""HyperLogLogs, sparse and dense.  Their bytes may differ; what each server counts in the other's may not."""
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
        return self.random.choice([
            lambda: ["PFADD", key(), *self.some(self.short)[1:]],
            lambda: ["PFADD", key(), *self.some(self.integer, 20)],
            lambda: ["PFCOUNT", key()],
            lambda: [self.one("PFCOUNT", "PFCOUNT", "PFCOUNT", "PFMERGE"), *self.some(key, 2)],
        ])()
