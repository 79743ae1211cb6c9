"""This module generates geospatial commands for points near a few towns, the date line, 0/0 and a pole."""
from generators import Words

TOWNS = [(13.4, 38.1), (179.9, -16.5), (-0.01, 0.01), (20, 84.5), (-70, -70)]
LATITUDE_MAX = 85.05112878


class Generator(Words):
    KEYS = ["few", "many", "found"]

    def __init__(self, *args, **kwargs):
        super().__init__(*args, **kwargs)
        self.owners = {}

    def contents(self, key):
        return ["ZRANGE", key, 0, -1, "WITHSCORES"]

    def canonical(self, command, reply):
        if isinstance(reply, bytes) and self.version < (9, 0):  # Valkey 9 names the member in its error.
            return b"no member" if reply.startswith((b"-ERR could not decode", b"-ERR member ")) else reply
        return reply

    def key(self):
        return self.one("few", "many") if self.random.random() < 0.94 else self.one("absent", "text")

    def member(self):
        return "p%d" % self.random.randrange(self.one(20, 300))

    def place(self):
        r = self.random
        if r.random() < 0.01:
            return self.one([181, 0], [0, 86], ["x", 0], [0, "nan"], [180, LATITUDE_MAX], [-180, -LATITUDE_MAX])
        (x, y), spread = self.one(*TOWNS), self.one(0.01, 0.5, 0.5, 30)
        x, y = x + r.uniform(-spread, spread), y + r.uniform(-spread, spread)
        return [repr((x + 180) % 360 - 180), repr(max(-85, min(85, y)))]

    def placed(self):
        """Returns a point and its member. A cell always has the same member, because Redis orders ties arbitrarily."""
        x, y = self.place()
        cell = (x, y) if "x" in (x, y) or y == "nan" else (
            (float(x) + 180) / 360 * 2**26 // 1, (float(y) + LATITUDE_MAX) / (2 * LATITUDE_MAX) * 2**26 // 1)
        return [x, y, self.owners.setdefault(cell, self.member())]

    def length(self):
        return self.one(0, 1, 20, 60, 500, 4000, 30000) if self.random.random() < 0.97 else self.one(-1, "x", "inf")

    def unit(self):
        return self.one("km", "km", "KM", "mi", "m", "ft") if self.random.random() < 0.98 else "yd"

    def searching(self):
        key, radius, options = self.key(), [self.length(), self.unit()], self.options
        center = self.one(["FROMMEMBER", self.member()], ["FROMLONLAT", *self.place()])
        area = self.one(["BYRADIUS", *radius], ["BYBOX", self.length(), *radius])
        order = options("ASC", "DESC", ["COUNT", self.one(1, 3, 50, 50, 0), *self.maybe("ANY")])
        extras = options("WITHDIST", "WITHHASH", "WITHCOORD")
        store = options([self.one("STORE", "STOREDIST"), "found"], chance=0.05 if extras else 0.6)
        old = ("GEORADIUSBYMEMBER" if center[0] == "FROMMEMBER" else "GEORADIUS") + self.one("", "", "_RO")
        return self.one(["GEOSEARCH", key, *center, *area, *order, *extras],
                        ["GEOSEARCHSTORE", "found", key, *area, *center, *order, *self.maybe("STOREDIST")],
                        [old, key, *center[1:], *radius, *order, *extras, *store])

    def adding(self):
        key = self.key()
        places = self.some(self.placed, 40 if key == "many" else 1)
        return ["GEOADD", key, *self.options("NX", "XX", "CH", chance=0.15), *sum(places, [])]

    def single(self):
        return self.one([self.one("GEOPOS", "GEOHASH"), self.key(), *self.some(self.member)],
                        ["GEODIST", self.key(), self.member(), self.member(), *self.maybe(self.unit())],
                        self.one(self.contents("found"), ["SET", "text", "x"], ["ZPOPMIN", "few"]))

    def command(self):
        return self.spoiled(self.one(self.searching, self.searching, self.adding, self.single)())
