"""This module generates SORT commands for lists and sets. It requires no order where Valkey specifies none."""
from generators import Words


class Generator(Words):
    KEYS = ["list", "stored"]

    def contents(self, key):
        return ["LRANGE", key, 0, -1]

    def element(self):
        return self.one(*[str(self.random.randrange(-3, 30))] * 60, "1.5", "1e1", "inf", "x")

    def sort(self):
        # A stored element may be empty, which counts as a number only before Valkey 9.
        key = self.one("list", "list", "set", "stored" if self.version >= (9, 1) else "set", "w1", "none")
        options = self.one([], [["ALPHA"]], [["BY", self.one("w*", "h*->f", "h*", "w*->f")]],
                           [] if key == "set" else [["BY", "nosort"]])
        options += self.maybe([self.one("ASC", "DESC")]) + self.maybe(["STORE", "stored"])
        options += self.maybe(["LIMIT", self.random.randint(-2, 9), self.one(self.random.randint(-2, 9), 99, "x")])
        options += self.maybe(*self.some(lambda: ["GET", self.one("#", "w*", "h*->f", "h*->", "w1", "*")], 2))
        self.random.shuffle(options)
        return [self.one("SORT", "SORT", "SORT_RO"), key, *(word for option in options for word in option)]

    def command(self):
        element = self.element
        return self.one(*[lambda: self.spoiled(self.sort())] * 8,
                        lambda: [*self.one(["RPUSH", "list"], ["SADD", "set"]), *self.some(element, 9)],
                        lambda: ["SET", "w" + element(), element()],
                        lambda: ["HSET", "h" + element(), "f", element()],
                        lambda: ["DEL", self.one("list", "set", "stored", "stored", "w" + element())])()
