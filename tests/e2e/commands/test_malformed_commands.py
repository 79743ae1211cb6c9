"""This suite tests that no command, however invalid, crashes a node or makes its replicas diverge.

The commands come from the generators and from COMMAND DOCS, with keys of the wrong type and corrupted arguments. They
run directly, in MULTI, in scripts and in LOOM.ONCE. They also run on values shared with a second key or a snapshot, and
while other clients block and disconnect.
"""
import importlib
import os
import random
import re

import pytest
from compare_redis import TYPES

from kit.cluster import Cluster
from kit.durable import Durable, ask_all
from kit.transfer import CRC
from kit.until import until
from kit.wire import command

pytestmark = pytest.mark.slow

ODD = ("", "0", "1", "2", "3", "-1", "-2", "200", "1000", "0.5", "nan", "inf", "-inf", "(1", "[a", "-", "+", "*", "$",
       ">", "0-0", "1-1", "streams", "store", "count", "limit", "left", "g", "m1", str(2**63 - 1), str(-2**63),
       "x" * 5000)
GROUPS = {b"string", b"bitmap", b"generic", b"hash", b"list", b"set", b"sorted-set", b"sorted_set", b"geo", b"stream",
          b"hyperloglog"}
SLOW = {b"wait", b"waitaof", b"migrate"}
SCRIPT = "redis.setresp(tonumber(ARGV[1])) local said = redis.pcall(unpack(ARGV, 2)) " \
         "redis.call('set', KEYS[1], redis.sha1hex(cmsgpack.pack(said))) return said"


def as_bytes(word):
    return word if isinstance(word, bytes) else str(word).encode()


def as_dict(flat):
    return dict(zip(flat[::2], flat[1::2]))


def damaged(rng, dumped):
    """Returns a DUMP payload with a few bytes changed and a valid checksum."""
    body, crc = bytearray(dumped[:-8]), 0
    for _ in range(rng.choice((0, 1, 1, 1, 2, 3))):
        at = rng.randrange(len(body) - 2)
        body[at] = rng.choice((0, 1, 255, body[at] + 1, body[at] - 1, rng.randrange(256))) % 256
    for byte in body:
        crc = CRC[(crc ^ byte) & 255] ^ crc >> 8
    return bytes(body) + crc.to_bytes(8, "little")


def blocks(words):
    return re.match(b"b[lrz]", words[0].lower()) or b"block" in map(bytes.lower, words)


class Mangler:
    def __init__(self, wire, seed):
        self.rng, self.n_tokens, self.seed = random.Random(seed), 0, seed
        self.generators = [importlib.import_module(f"generators.{name}").Generator(seed, (9, 0)) for name in TYPES]
        self.keys = sorted({as_bytes(key) for generator in self.generators for key in generator.KEYS})
        docs = {name: as_dict(doc) for name, doc in as_dict(wire.ask("COMMAND", "DOCS")).items()}
        self.docs = [(name, doc) for name, doc in sorted(docs.items()) if doc[b"group"] in GROUPS and name not in SLOW]

    def argument(self, flat):
        doc, rng = as_dict(flat), self.rng
        flags, kind = doc.get(b"flags", []), doc[b"type"]
        if "optional" in flags and rng.random() < .6:
            return []
        words = [doc[b"token"]] if b"token" in doc else []
        for _ in range(rng.randint(1, 3) if "multiple" in flags else 1):
            if kind == b"oneof":
                words += self.argument(rng.choice(doc[b"arguments"]))
            elif kind == b"block":
                words += [word for inner in doc[b"arguments"] for word in self.argument(inner)]
            elif kind != b"pure-token":
                words.append(rng.choice(self.keys if kind == b"key" else ODD[:9] if rng.random() < .6 else ODD))
        return words

    def documented(self):
        name, doc = self.rng.choice(self.docs)
        if b"subcommands" in doc:
            name, flat = self.rng.choice(list(as_dict(doc[b"subcommands"]).items()))
            doc = as_dict(flat)
        return name.split(b"|") + [word for flat in doc.get(b"arguments", []) for word in self.argument(flat)]

    def grown(self):
        """Grows a key into the tree encoding, or makes it share a tree with another key."""
        rng, generator = self.rng, self.rng.choice([g for g in self.generators if g.KEYS])
        key, names = generator.key(), [f"m{rng.randrange(2000)}" for _ in range(200)]
        pairs = [word for name in names for word in (rng.randrange(50), name)]
        return {"hashes": ["HSET", key, *pairs], "lists": ["RPUSH", key, *names], "sets": ["SADD", key, *names],
                "sorted_sets": ["ZADD", key, *pairs], "streams": ["XADD", key, "*", *pairs * 4]}.get(
                    generator.__module__.split(".")[1] if rng.random() < .6 else None,
                    ["COPY", key, generator.key(), "REPLACE"])

    def one(self):
        rng = self.rng
        chance = rng.random()
        words = self.grown() if chance < .03 else self.documented() if chance < .2 else \
            rng.choice(self.generators).command()
        if isinstance(words, tuple):
            words = words[len(words) // 2]
        words = [as_bytes(word) for word in words]
        while len(words) > 1 and rng.random() < .2:
            at = rng.randrange(1, len(words))
            other = rng.choice(self.keys) if words[at] in self.keys else as_bytes(rng.choice(ODD))
            words[at:at + 1] = rng.choice(([other], [other], [], [other, words[at]], [rng.choice(words)]))
        is_harmless = words[0].upper() not in (b"MULTI", b"EXEC", b"WATCH", b"SELECT", b"FLUSHALL", b"FLUSHDB")
        return words if is_harmless else self.one()

    def wrapped(self, words):
        chance = self.rng.random()
        if chance < .15:
            said = f"{{{words[1].decode('latin1')}}}" if len(words) > 1 and words[1] in self.keys else ""
            return [["EVAL", SCRIPT, 1, f"{said}said{self.rng.randrange(1000)}", self.rng.choice((2, 3)), *words]]
        if chance < .18:
            return [["EVAL_RO", "return redis.pcall(unpack(ARGV))", 0, *words]]
        if chance < .28:
            self.n_tokens += 1
            return [["LOOM.ONCE", f"{self.seed}.{self.n_tokens}", *words]]
        if chance < .4 or blocks(words):
            more = [inner for _ in range(self.rng.randrange(3)) for inner in self.wrapped(self.one())
                    if inner[0] not in ("MULTI", "EXEC", "LOOM.ONCE")]
            return [["MULTI"], words, *more, ["EXEC"]]
        return [words]


def mangle(nodes, n, seed, saves):
    seed += int(os.environ.get("LOOMCACHE_TEST_SEED", 0))
    waiting, damage = [], random.Random(seed)  # Dumps contain times, so they get a separate generator.
    with nodes[0].wire(limit_s=60) as two, nodes[-1].wire(limit_s=60) as three:
        mangler = Mangler(two, seed)
        rng = mangler.rng
        three.ask("HELLO", 3)
        for _ in range(n // 50):
            batch = [["BGSAVE"]] if saves and rng.random() < .1 else []
            for key in rng.sample(mangler.keys, 4):
                if isinstance(dumped := two.ask("DUMP", key), bytes) and len(dumped) < 10000:
                    batch += [["RESTORE", key, 0, damaged(damage, dumped), "REPLACE"] for _ in range(2)]
            for words in (mangler.one() for _ in range(50)):
                if blocks(words):
                    waiting.append(rng.choice(nodes).wire())
                    waiting[-1].send(command(*words) * 2)
                if len(waiting) > 8:
                    waiting.pop(rng.randrange(len(waiting))).close()
                batch += mangler.wrapped(words)
            ask_all(rng.choice((two, three)), batch)
        for wire in waiting:
            wire.close()
        for node in nodes:
            with node.wire() as wire:
                until(lambda wire=wire: b"connected_clients:%d\r" % (1 + (node is nodes[0]) + (node is nodes[-1]))
                      in (said := wire.ask("INFO", "clients")) and b"blocked_clients:0\r" in said, "all to have left")


def digest(node):
    with node.wire(limit_s=60) as wire:
        return wire.ask("DEBUG", "DIGEST")


def persist(node):
    """Removes all expiry times, so that no key expires between two digests."""
    with node.wire(limit_s=60) as wire:
        for db in range(16):
            wire.ask("SELECT", db)
            keys = wire.ask("KEYS", "*")
            ask_all(wire, [("PERSIST", key) for key in keys])
            for key, fields in zip(keys, ask_all(wire, [("HKEYS", key) for key in keys])):
                if isinstance(fields, list) and fields:
                    wire.ask("HPERSIST", key, "FIELDS", len(fields), *fields)


def in_memory(scene, n):
    for seed, policy in enumerate(("s3fifo", "none")):
        node = scene.node(storage__max_memory="1MiB", storage__max_items=40, eviction__policy=policy)
        mangle([node], n, seed, False)
        with node.wire() as wire:
            assert wire.ask("FLUSHALL") == "OK"


def durable(scene, n, lives, groups=1):
    life = Durable(scene, persistence__sync="never", storage__max_memory="4MiB",
                   cluster__groups=groups)
    node = life.start()
    for seed in range(lives):
        mangle([node], n, 10 + seed, seed % 2 == 1)
        persist(node)
        before = digest(node)
        life.kill()
        node = life.start(storage__inline_max=("16KiB", "1KiB")[seed % 2], storage__compress=("lz4", "none")[seed % 2])
        assert digest(node) == before


def clustered(scene, n, groups):
    cluster = Cluster(scene, persistence__sync="never",
                      cluster__groups=groups, cluster__scrub_interval="1s", storage__max_memory="8MiB")
    mangle(cluster.start_all().calm().nodes, n, 20 + groups, True)
    until(lambda: len({digest(node) for node in cluster.nodes}) == 1, "equal data", 60)
    assert not any(node.metrics()["loomcache_check_divergences_total"] for node in cluster.nodes)


@pytest.mark.timeout(180)
def test_volatile(scene):
    in_memory(scene, 3000)


@pytest.mark.timeout(180)
def test_durable(scene):
    durable(scene, 3000, 2)


@pytest.mark.long
def test_volatile_for_long(scene):
    in_memory(scene, 30000)


@pytest.mark.long
def test_durable_for_long(scene):
    durable(scene, 10000, 6)


@pytest.mark.long
def test_durable_in_groups(scene):
    durable(scene, 5000, 4, 4)


@pytest.mark.long
def test_one_group(scene):
    clustered(scene, 10000, 1)


@pytest.mark.long
def test_several_groups(scene):
    clustered(scene, 10000, 4)
