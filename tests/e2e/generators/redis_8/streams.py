"""This module generates the deletion and trimming of stream entries to which consumer groups refer."""
from generators import Words


class Generator(Words):
    KEYS = ["x0", "x1"]
    ms = 0

    def contents(self, key):
        return ["XRANGE", key, "-", "+"]

    def id(self):
        return f"{max(1, self.ms - self.random.randrange(self.one(10, 600)))}-0"

    def references(self):
        return self.some(lambda: self.one("KEEPREF", "DELREF", "delref", "ACKED", "ACKED"), self.one(*[1] * 20, 2))

    def trimming(self):
        by, threshold = self.one(("MAXLEN", self.one(0, 3, 30, 150, 300)), ("MINID", self.id()))
        how = self.one([by, threshold], [by, "~", threshold], [by, "~", threshold, "LIMIT", self.one(0, 50, 150)])
        return self.options(how, self.references(), chance=.97)

    def adding(self, key, options):
        self.ms += 1
        return ["XADD", key, *options, f"{self.ms}-0", "f", self.one("v", "w" * 100)]

    def command(self):
        key, group, ids = self.key(), self.one("g", "h"), self.some(self.id, 150)
        check = ["XLEN", key], ["XPENDING", key, "g"], ["XPENDING", key, "h"]
        return self.one(
            lambda: tuple(self.adding(key, []) for _ in range(self.one(3, 40))),
            lambda: (self.adding(key, self.trimming()), *check),
            lambda: (["XTRIM", key, *self.trimming()], *check),
            lambda: ["XGROUP", *self.one(*[["CREATE", key, group, 0, "MKSTREAM"]] * 5, ["DESTROY", key, group])],
            lambda: ["XREADGROUP", "GROUP", group, "c", "COUNT", self.one(5, 200), *self.maybe("NOACK"), "STREAMS",
                     key, ">"],
            lambda: ["XACK", key, group, *ids],
            lambda: (["XACKDEL", key, group, *self.references(), "IDS", len(ids[:3]), *ids[:3]], *check),
        )()
