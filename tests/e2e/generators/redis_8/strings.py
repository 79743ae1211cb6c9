"""This module generates INCREX and all operators of BITOP."""
from generators import Words


class Generator(Words):
    KEYS = ["k0", "k1", "k2", "k3", "absent"]

    def contents(self, key):
        return ["GET", key]

    def increx(self):
        by, number = self.one(("BYINT", self.any_integer), ("BYFLOAT", self.number))
        time = self.one(["EXAT", 9999999990], ["PXAT", 8888888880000], ["EXAT", 1], ["PERSIST"], ["EX", 0], ["PX", "x"])
        options = self.options([by, number()], ["LBOUND", number()], ["UBOUND", number()], "SATURATE", time, chance=.45)
        unusual = self.options("ENX", "ENX", "SATURATE", ["BYINT", 1], ["LBOUND", 0], ["EXAT", 9999999991], chance=.06)
        key = self.key()
        return self.spoiled(["INCREX", key, *self.one(options + unusual, unusual + options)]), ["EXPIRETIME", key]

    def bitop(self):
        key, operator = self.key(), self.one("AND", "OR", "XOR", "NOT", "DIFF", "diff1", "ANDOR", "ONE", "DIFF2")
        return ["BITOP", operator, key, *self.some(self.key)], ["GET", key], ["SET", key, self.integer()]

    def command(self):
        return self.one(self.increx, self.increx, self.increx, self.bitop, self.on_keys,
                        lambda: ["SET", self.key(), self.one(self.integer(), self.value())])()
