"""This module draws requests of memcached's text, meta and binary protocols, for test_memcached_comparison.py."""
import base64
import dataclasses
import struct
import time

from kit.memcached import HEADER, OPCODES, packet

U32_MAX, U64_MAX, DAY_S = 2**32 - 1, 2**64 - 1, 86400
TOO_LARGE_BYTES = 2**20 + 4096
KEYS = [b"a", b"b", b"c", b"{a}1", b"\xc3\xa4\x01\t", b"noreply", b"k" * 250]
BINARY_KEYS = [b"a b\r\n", b"\0", b"\xff" * 180]  # The text protocol cannot name these.
NUMBERS = [b"0", b"1", b"9", b"10", b"99", b"007", b"%d" % 2**63, b"%d" % U64_MAX]
NEARLY_NUMBERS = [b"", b"-1", b"-0", b"+5", b" 5", b"5 ", b"5 x", b"5x", b"0x10", b"1.5", b"%d" % (U64_MAX + 1)]
BAD_WORDS = [b"y", b"-", b"1x", b"1.5", b"9" * 30]
CAS = b"<cas>"  # This stands for the CAS number in a line.


@dataclasses.dataclass
class Request:
    """A Request has a form for each server, because their CAS numbers differ."""
    key: bytes
    forms: tuple
    words: list  # For the binary protocol, this is only the name.


def overwrite(key, is_binary):
    words = base64.b64encode(key) + b" 1 b" if key in BINARY_KEYS else key + b" 1"
    return Request(key, (packet("set", key, bytes(8), b"5") if is_binary else b"ms %s\r\n5\r\n" % words,) * 2, [])


class Generator:
    """known_cas(key) returns the pairs of CAS numbers that the two servers have reported for a key, oldest first."""

    def __init__(self, rng, version, known_cas):
        self.rng, self.version, self.known_cas = rng, version, known_cas

    def one_of(self, *choices):
        return self.rng.choice(choices)

    def chance(self, probability):
        return self.rng.random() < probability

    def key(self, more=()):
        return self.rng.choice(KEYS[:3] if self.chance(0.7) else [*KEYS, *more])

    def value(self):
        if self.chance(0.008):
            n = self.one_of(16_384, 65_536, 300_000, TOO_LARGE_BYTES) + self.rng.randrange(-30, 30)
            return b"v" + self.rng.randbytes(n)
        return self.rng.choice(self.one_of(NUMBERS, NUMBERS, NUMBERS, NEARLY_NUMBERS, [b"END\r\n", b"\x80\0"],
                                           [b"v" + self.rng.randbytes(self.rng.randrange(600))]))

    def flags(self):
        return self.one_of(0, 0, 1, 2**16, 2**31, U32_MAX)

    def delta(self):
        return self.one_of(0, 1, 1, 9, 1000, 2**63, U64_MAX)

    def expiry(self, past=(-1, -2**31)):
        """No item expires during a run, except at once. A number above 30 days is a Unix time."""
        now = int(time.time())
        if self.chance(0.1):
            return self.one_of(30 * DAY_S + 1, now - DAY_S, *past)
        return self.one_of(0, 0, 0, 10_000, 100_000, 30 * DAY_S, now + 10_000, now + 40 * DAY_S, 2**31 - 1)

    def cas(self, key):
        """Returns a pair of numbers that are current, outdated, or smaller or larger than any real one."""
        known = self.known_cas(key)
        if known and self.chance(0.8):
            return known[-1] if self.chance(0.8) else self.rng.choice(known)
        return (self.one_of(0, 1, U64_MAX),) * 2

    # ---- text and meta ----

    def line(self, key, words, data=None):
        words = [word if isinstance(word, bytes) else str(word).encode() for word in words]
        if words[1:] and not (key in BINARY_KEYS and b"b" in words[2:]):
            key = words[1]  # A malformed request may name another key.
        line = self.one_of(*[b" "] * 30, b"  ").join(words) + self.one_of(*[b"\r\n"] * 30, b"\n", b" \r\n")
        data = b"" if data is None else data + b"\r\n"
        return Request(key, tuple(line.replace(CAS, b"%d" % cas) + data for cas in self.cas(key)), words)

    def text_words(self, key, value):
        """Returns the words of a valid request, and its data."""
        noreply = [b"noreply"] * self.chance(0.2)
        keys = [key] + [self.key() for _ in range(self.one_of(0, 0, 0, 1, 5, 150 * self.chance(0.1)))]
        store = [key, self.flags(), self.expiry(), len(value)]
        if self.chance(0.005):
            return ["flush_all", *self.one_of([], [0]), *noreply], None
        return self.one_of(
            *[(["set", *store, *noreply], value), (["gets", *keys], None)] * 2,
            ([self.one_of("add", "replace"), *store, *noreply], value),
            ([self.one_of("append", "prepend"), *store, *noreply], value),
            (["cas", *store, CAS, *noreply], value), (["get", *keys], None),
            ([self.one_of("gat", "gats"), self.expiry(), *keys], None),
            ([self.one_of("incr", "decr"), key, self.delta(), *noreply], None),
            (["touch", key, self.expiry(), *noreply], None),
            self.one_of((["delete", key, *self.one_of([], [0]), *noreply], None), (["verbosity", 0, *noreply], None)))

    def meta_words(self, key, value):
        name = self.one_of("mg", "mg", "mg", "ms", "ms", "md", "ma")
        cas, ttl, create = b"C" + CAS, f"T{self.expiry()}", f"N{self.expiry()}"
        often, rarely = {
            "mg": ([*"cfstv"], [ttl, create, "u", f"R{self.one_of(30, 50_000, 2_000_000)}"]),
            "ms": (["c", f"F{self.flags()}", ttl], [cas, "I", "M" + self.rng.choice("EAPRS")]),
            "md": (["I"], [cas, ttl]),
            "ma": ([*"ctv", f"D{self.delta()}", "M" + self.rng.choice("I+D-")], [cas, ttl, create, f"J{self.delta()}"]),
        }[name]
        if self.version >= (1, 6, 38):
            rarely += {"ms": [create, "s"], "md": ["x"]}.get(name, [])
        rarely += ["k", "q", "O" + "o" * self.one_of(0, 3, 31), self.one_of("Ppath", "Lpath")]
        flags = [flag for flag in often if self.chance(0.6)] + [flag for flag in rarely if self.chance(0.25)]
        if key in BINARY_KEYS:
            key, flags = base64.b64encode(key), ["b", *(flag for flag in flags if (name, flag) != ("mg", "k"))]
        self.rng.shuffle(flags)
        return ([name, key, len(value), *flags], value) if name == "ms" else ([name, key, *flags], None)

    def malformed(self, key, words, data):
        """A server may take the data for a request, so the data is harmless, and never shorter than announced."""
        i, is_meta = self.rng.randrange(1, len(words) + 1), len(words[0]) == 2
        match self.rng.randrange(7):
            case 0:
                words = words[:i]
            case 1:
                words = [*words, *self.one_of(["y"], ["y", "z"])]
            case 2 if is_meta:
                words = [*words, self.one_of(words[-1], "Tx", "T", "Nx", "Cx", "C-1", "Fx", "Dx", "Jx", "M", "MZ",
                                             "MSS", "O" + "o" * 32, "!", "b", b"\xff")]
            case 2 | 3:
                words = [*words[:i], self.rng.choice(BAD_WORDS), *words[i + 1:]]
            case 4:
                words = [b"k" * 251 if word == key else word for word in words]
            case 5 if data is not None:
                data += self.one_of(b"v", b"vv", b"vvvvv")
            case _:
                words = self.one_of([], ["x"], ["mz", key], [self.one_of(words[0].upper(), words[0] + "x"), *words[1:]])
        return self.line(key, words, data)

    def text(self, is_meta):
        key, draw = self.key(BINARY_KEYS * is_meta), self.meta_words if is_meta else self.text_words
        if self.chance(0.1):
            return self.malformed(key, *draw(key, b"vvv"))
        return self.line(key, *draw(key, self.value()))

    # ---- binary ----

    def binary(self):
        key, expiry = self.key(BINARY_KEYS), self.expiry(past=())
        name, extras, value = self.one_of(
            *[(self.one_of("set", "set", "add", "replace"), struct.pack(">II", self.flags(), expiry), self.value()),
              (self.one_of("get", "getk"), b"", b"")] * 3,
            (self.one_of("append", "prepend"), b"", self.value()), ("delete", b"", b""),
            (self.one_of("incr", "decr"), struct.pack(">QQI", self.delta(), self.delta(), self.one_of(expiry, U32_MAX)),
             b""),
            (self.one_of("touch", "gat", "gatk"), struct.pack(">I", expiry), b""))
        if self.chance(0.005):
            name, key, extras, value = "flush", b"", self.one_of(b"", bytes(4)), b""
        if name != "touch" and self.chance(0.3):
            name += "q"
        pair, opaque = self.cas(key) if self.chance(0.3) else (0, 0), self.rng.randrange(2**31)
        forms = tuple(packet(name, key, extras, value, cas, opaque) for cas in pair)
        if self.chance(0.01):
            forms = (self.bad_packet(name, key, extras),) * 2
        elif self.chance(0.01):  # After an unknown command, memcached would skip a key and extras twice.
            forms = (packet(self.one_of(0x1F, 0x40, 0xFF), value=value),) * 2
        return Request(key, forms, [str(name).encode()])

    def bad_packet(self, name, key, extras):
        valid = packet(name, key, extras)
        return self.one_of(packet(name, key, extras + b"x"), packet(name, b"k" * 251, extras),
                           packet(name, b"", extras), packet("noop", key), b"\x81" + valid[1:], packet("quit"),
                           packet("quitq"),
                           HEADER.pack(0x80, OPCODES["set"], 5, 8, 0, 0, 12, 0, 0) + bytes(13))
