"""The measurement "stalls": how long one command on large data delays another client, compared with Valkey.

--scale changes the size of the data, and --cases selects commands. docs/bench.md describes the method.
"""
import concurrent.futures
import functools
import os
import pathlib
import random
import re
import shutil
import socket
import time

import durable
import servers
from load import progress
from report import at_most, table
from servers import Server

ELEMENTS, ELEMENTS_OF_NAMED, STRING_BYTES_PER_ELEMENT, LIMIT_MB = 100000, 1000000, 128, 8192
REPEATS_MAX = 300000  # A command has at most 1,048,576 arguments.
TARGET, CUT_TARGET = 2, 1.5
ROWS_MAX = 10  # The table has the cases with the highest ratios. The progress lines show all cases.
FLOOR_MS = 5  # The kernel updates the CPU time of a running thread once per tick.
CLIENT_THREADS = re.compile(r"io\W?\d|log$|log-writer|valkey-server")  # Clients wait for these threads.

# The words between < and > are repeated MANY times, and those between [ and ] FEW times. In each repetition, # is the
# next number of a random permutation and % is the next ascending number. PAYLOAD is the DUMP of the command's key, and
# class Workload defines the other words in capitals. A command of DATA is repeated until it has used every number.
DATA = {
    "string": "SET string BIG", "string2": "SET string2 BIG", "zeros": "SETBIT zeros BITS 1",
    "text": "MSET text TEXT text2 TEXT2", "item": "MC.SET item BIG 0 0",
    "keys": "MSET <key:# value:#>", "sketch": "PFADD sketch <member:#>",
    "hash": "HSET hash <field:# value:#>", "expiring": "HSETEX expiring EX 9999 FIELDS MANY <field:# value:#>",
    "list": "RPUSH list <entry:#>", "repeats": "RPUSH repeats <same entry:#>", "numbers": "RPUSH numbers <1#>",
    "set": "SADD set <member:#>", "set2": "SADD set2 <member:#>", "others": "SADD others <other:#>",
    "integers": "SADD integers <1#>", "integers2": "SADD integers2 <2#>",
    "zset": "ZADD zset <# member:#>", "zset2": "ZADD zset2 <%.5 member:#>", "zothers": "ZADD zothers <# other:#>",
    "lex": "ZADD lex <1 member:%>", "long": "ZADD long <% a-member-whose-name-is-stored-only-once:#>",
    "bloom": "BF.RESERVE bloom 0.01 HALF", "geo": "GEOADD geo <1.#1 1.%1 member:#>",
    "json": "JSON.SET json $ DOCUMENT",
    "stream": "<XADD stream 1%-1 field value:#>", "group": "XGROUP CREATE stream group 0",
    "pending": "XREADGROUP GROUP group anna STREAMS stream >",
    "groups": "[XGROUP CREATE groups group:% 0 MKSTREAM]; [XGROUP CREATECONSUMER groups group:00000000 name:%]",
}
AREA = "FROMLONLAT 1 1 BYRADIUS 500 km"
# The keys name the DATA that the cases need. A case may be several commands, and one that writes only the key "out"
# leaves the data intact. The named cases begin with *: they use more elements.
CASES = {
    "string string2 zeros": [
        "GET string", "GETEX string EX 9999", "GETRANGE string 1 -2", "SUBSTR string 1 -2", "DIGEST string",
        "BITCOUNT string", "BITPOS zeros 1", "BITOP AND out string string2", "BITOP NOT out string", "DUMP string",
        "COPY string out", "SET out BIG", "SETNX out BIG", "SETEX out 9999 BIG", "PSETEX out 9999999 BIG",
        "SETBIT out BITS 1", "SETRANGE out 1 BIG", "PUBLISH channel BIG", "ECHO BIG",
        "BITFIELD_RO string <GET u8 1#>", "BITFIELD out [INCRBY u8 1# 1]"],
    "string": [
        "APPEND string x", "GETSET string x", "GETDEL string", "DELIFEQ string BIG", "DELEX string IFEQ BIG",
        "BITFIELD string INCRBY u8 0 1 INCRBY u8 BITS 1", "RESTORE string 0 PAYLOAD REPLACE", "RENAME string new",
        "MOVE string 1", "*BGSAVE; SETBIT string 7 1"],
    "item": ["MC.GET item", "MC.SET out BIG 0 0", "MC.STORE item x 0 0 APPEND", "MC.TOUCH item TTL 9999",
             "MC.INVALIDATE item STALE"],
    "text": ["LCS text text2", "LCS text text2 IDX"],
    "keys": [
        "MGET <key:#>", "EXISTS <key:#>", "TOUCH <key:#>", "*KEYS none*", "KEYS *", "SCAN 0 COUNT HALF",
        "MSET <key:# new>", "MSETNX <new:# new>", "MSETEX MANY <key:# new> EX 9999", "DEL <key:#>", "UNLINK <key:#>",
        "SWAPDB 0 1", "*FLUSHALL ASYNC", "FLUSHALL SYNC", "SELECT 1; SET a b; SELECT 0; FLUSHDB ASYNC",
        "BGSAVE; SET key:00000001 new", "MULTI; <SET key:# new>; EXEC",
        "EVAL LOOP MANY <key:#>"],
    "sketch": ["PFCOUNT [sketch]", "PFMERGE out [sketch]", "PFADD out <member:#>"],
    "bloom": ["BF.RESERVE out 0.001 BYTES", "BF.MEXISTS bloom <member:#>", "BF.MADD bloom <member:#>",
              "BF.INSERT bloom ITEMS <member:#>"],
    "json": [
        "JSON.GET json", "JSON.GET json $..id", "JSON.MGET json $.*.id", "JSON.RESP json", "JSON.OBJKEYS json $.*",
        "JSON.ARRINDEX json $ 0", "JSON.SET out $ DOCUMENT", "JSON.MSET json $.*.id 1", "JSON.DEL json $.*.name",
        'JSON.MERGE json $.* {"id":null}', "JSON.NUMINCRBY json $.*.id 1", "JSON.ARRAPPEND json $ 0",
        "JSON.ARRTRIM json $ 0 HALF"],
    "hash": [
        "HGETALL hash", "HKEYS hash", "HVALS hash", "HMGET hash <field:#>", "HSCAN hash 0 COUNT HALF",
        "HRANDFIELD hash HALF WITHVALUES", "HRANDFIELD hash -HALF", "DUMP hash", "MEMORY USAGE hash SAMPLES 0",
        "*COPY hash out", "HSET out <field:# value>", "HMSET hash <field:# new>", "HDEL hash <field:#>",
        "HGETDEL hash FIELDS MANY <field:#>", "HEXPIRE hash 9999 FIELDS MANY <field:#>",
        "HGETEX hash EX 9999 FIELDS MANY <field:#>", "HSETEX out EX 9999 FIELDS MANY <field:# value>",
        "RESTORE hash 0 PAYLOAD REPLACE", "*DEL hash", "SET hash x", "*PEXPIRE hash 1",
        "BGSAVE; HSET hash field:00000001 new"],
    "expiring": [
        "HGETALL expiring", "HTTL expiring FIELDS MANY <field:#>", "HRANDFIELD expiring HALF",
        "HPERSIST expiring FIELDS MANY <field:#>", "HPEXPIRE expiring 1 FIELDS MANY <field:#>",
        "RESTORE expiring 0 PAYLOAD REPLACE"],
    "list": [
        "LRANGE list 0 -1", "LINDEX list HALF", "LPOS list none", "DUMP list", "SORT_RO list ALPHA",
        "SORT list BY nosort STORE out", "RPUSH out <entry:#>", "LPUSH out <entry:#>", "LSET list HALF new",
        "LINSERT list BEFORE none new", "LPOP list HALF", "RPOP list HALF", "LMPOP 1 list LEFT COUNT HALF",
        "*LTRIM list HALF -1", "LTRIM list 0 9", "RESTORE list 0 PAYLOAD REPLACE"],
    "repeats": ["LPOS repeats same COUNT 0", "LREM repeats 0 same", "LREM repeats -HALF same"],
    "numbers": ["SORT_RO numbers", "SORT_RO numbers LIMIT 0 10", "SORT_RO numbers BY weight:* GET value:*",
                "SORT numbers STORE out"],
    "set set2 others": [
        "SINTER set set2", "SINTERCARD 2 set set2", "SUNION set others", "SDIFF set others", "SDIFF set set2",
        "SINTERSTORE out set set2", "SUNIONSTORE out set others", "SDIFFSTORE out set others",
        "ZUNIONSTORE out 2 set others"],
    "integers integers2": ["SMEMBERS integers", "SUNIONSTORE out integers integers2", "SORT_RO integers"],
    "set": [
        "SMEMBERS set", "SMISMEMBER set <member:#>", "SSCAN set 0 COUNT HALF", "SRANDMEMBER set HALF",
        "SRANDMEMBER set -HALF", "DUMP set", "SADD out <member:#>", "SREM set <member:#>", "SPOP set HALF",
        "SPOP set MOST", "RESTORE set 0 PAYLOAD REPLACE"],
    "zset zset2 zothers": [
        "ZUNION 2 zset zothers WITHSCORES", "ZINTER 2 zset zset2", "ZDIFF 2 zset zothers", "ZINTERCARD 2 zset zset2",
        "ZUNIONSTORE out 2 zset zset2", "ZINTERSTORE out 2 zset zset2", "ZDIFFSTORE out 2 zset zothers"],
    "zset": [
        "ZRANGE zset 0 -1 WITHSCORES", "ZREVRANGE zset 0 -1", "ZRANGEBYSCORE zset 0 HALF", "ZMSCORE zset <member:#>",
        "ZREVRANGEBYSCORE zset HALF 0", "ZSCAN zset 0 COUNT HALF", "ZRANDMEMBER zset HALF WITHSCORES",
        "ZRANDMEMBER zset -HALF", "DUMP zset", "ZRANGESTORE out zset 0 -1", "ZADD out <# member:#>",
        "ZADD zset <%.5 member:#>", "ZREM zset <member:#>", "*ZREMRANGEBYRANK zset 0 HALF",
        "*ZREMRANGEBYSCORE zset 0 HALF", "*ZPOPMIN zset HALF", "ZPOPMAX zset HALF", "ZMPOP 1 zset MIN COUNT HALF",
        "ZREMRANGEBYRANK zset 0 FEW", "ZREMRANGEBYRANK zset 0 MOST", "RESTORE zset 0 PAYLOAD REPLACE"],
    "lex": ["ZRANGEBYLEX lex - +", "ZREVRANGEBYLEX lex + -", "ZRANGESTORE out lex 0 -1", "ZADD out <1 member:%>",
            "*ZREMRANGEBYLEX lex - MIDDLE", "*ZREMRANGEBYRANK lex 0 HALF"],
    "long": ["ZSCAN long 0 COUNT HALF", "ZRANGESTORE out long 0 -1", "*ZREMRANGEBYRANK long 0 HALF"],
    "geo": [
        "GEOPOS geo <member:#>", "GEOHASH geo <member:#>", f"GEOSEARCH geo {AREA} ASC WITHCOORD WITHDIST",
        "GEOSEARCH geo FROMLONLAT 1 1 BYBOX 900 900 km ASC COUNT 10", "GEORADIUS_RO geo 1 1 500 km",
        f"GEOSEARCHSTORE out geo {AREA}", "GEOADD out <1.#1 1.%1 member:#>"],
    "stream group": [
        "XRANGE stream - +", "XREVRANGE stream + -", "XREAD STREAMS stream 0", "DUMP stream",
        "XREADGROUP GROUP group anna STREAMS stream >", "XDEL stream <1#-1>", "XDELEX stream IDS MANY <1#-1>",
        "XTRIM stream MAXLEN HALF", "XADD stream MAXLEN 10 * field value", "XADD out * <field:# value>",
        "RESTORE stream 0 PAYLOAD REPLACE"],
    "stream group pending": [
        "XPENDING stream group - + HALF", "XPENDING stream group IDLE 9999999 - + 1",
        "XINFO STREAM stream FULL COUNT 0", "XREADGROUP GROUP group anna STREAMS stream 0",
        "XACK stream group <1#-1>", "XACKDEL stream group IDS MANY <1#-1>", "XCLAIM stream group ben 0 <1#-1>",
        "XAUTOCLAIM stream group ben 0 0 COUNT HALF", "XGROUP DELCONSUMER stream group anna",
        "XGROUP DESTROY stream group", "RESTORE stream 9999999 PAYLOAD REPLACE"],
    "groups": ["XINFO GROUPS groups", "XINFO CONSUMERS groups group:00000000"],
}
# Valkey lacks these commands, so it runs the most similar command.
SUBSTITUTES = {
    "DIGEST string": "BITCOUNT string", "DELEX string IFEQ BIG": "DELIFEQ string BIG",
    "MC.SET item BIG 0 0": "SET item BIG", "MC.GET item": "GET item", "MC.SET out BIG 0 0": "SET out BIG",
    "MC.STORE item x 0 0 APPEND": "APPEND item x", "MC.TOUCH item TTL 9999": "GETEX item EX 9999",
    "MC.INVALIDATE item STALE": "SETRANGE item 0 BIG",
    "XDELEX stream IDS MANY <1#-1>": "XDEL stream <1#-1>",
    "XACKDEL stream group IDS MANY <1#-1>": "MULTI; XACK stream group <1#-1>; XDEL stream <1#-1>; EXEC",
    "BF.RESERVE bloom 0.01 HALF": "SADD bloom first", "BF.RESERVE out 0.001 BYTES": "SETBIT out BITS 1",
    "BF.MEXISTS bloom <member:#>": "SMISMEMBER bloom <member:#>", "BF.MADD bloom <member:#>": "SADD bloom <member:#>",
    "BF.INSERT bloom ITEMS <member:#>": "SADD bloom <member:#>",
    # Without its JSON module, Valkey keeps a document in a string, and a script parses it.
    DATA["json"]: "SET json DOCUMENT", **dict.fromkeys(CASES["json"], "EVAL DECODE 1 json"),
    "JSON.GET json": "GET json"}
# These commands run the same code as a command of CASES.
VARIANTS = """lpushx rpushx blmpop bzmpop renamenx hpexpireat hexpireat hpttl hexpiretime hpexpiretime georadius
    georadiusbymember georadiusbymember_ro expire expireat pexpireat json.forget json.clear json.toggle json.nummultby
    json.strappend json.arrinsert json.arrpop json.type json.strlen json.arrlen json.objlen json.debug|memory""".split()
# The time of these commands is constant, logarithmic, or bounded by the size of one element or chunk.
BOUNDED = """getbit strlen incr incrby incrbyfloat increx decr decrby type ttl pttl expiretime pexpiretime persist
    randomkey dbsize object|encoding object|freq object|idletime object|refcount
    bf.add bf.exists bf.card bf.info bf.debug bf.scandump bf.loadchunk geodist mc.arith mc.delete
    hget hexists hstrlen hlen hsetnx hincrby hincrbyfloat llen blpop brpop rpoplpush brpoplpush lmove blmove
    smove scard sismember zincrby zcard zscore zrank zrevrank zcount zlexcount bzpopmin bzpopmax
    xlen xsetid xgroup|create xgroup|setid xgroup|createconsumer""".split()
# These commands have no counterpart in Valkey, or do not work on the data of clients. MIGRATE works like DUMP.
UNCOMPARED = re.compile(r"loom\.|function\||lolwut|migrate|.*\|help")


def unswept(names):
    """Returns the command names that no table of this file covers."""
    commands = [command.strip("*<[ ").lower().split() for cases in CASES.values() for case in cases
                for command in case.split(";")]
    known = {"|".join(words[:n]) for words in commands for n in (1, 2)}.union(VARIANTS, BOUNDED)
    return sorted(name for name in names if name not in known and not UNCOMPARED.match(name))


def bulk(data):
    return b"$%d\r\n%s\r\n" % (len(data), data)


class Workload:
    """Encodes the commands of the tables for collections of n elements."""

    def __init__(self, n):
        rng, n_bytes, n_letters = random.Random(1), n * STRING_BYTES_PER_ELEMENT, int((20 * n) ** .5)
        self.n, self.shuffled = n, rng.sample(range(n), n)
        numbers = {"HALF": n // 2, "-HALF": -n // 2, "MOST": n * 9 // 10, "FEW": n // 100, "BYTES": n_bytes // 2,
                   "BITS": 8 * n_bytes - 8}
        self.words = {word: b"%d" % number for word, number in numbers.items()} | {
            "BIG": rng.randbytes(1 << 20) * (n_bytes >> 20 or 1), "MIDDLE": b"(member:%08d" % (n // 2),
            "TEXT": bytes(rng.choices(b"ACGT", k=n_letters)), "TEXT2": bytes(rng.choices(b"ACGT", k=n_letters)),
            "DOCUMENT": b"[%s]" % b",".join(b'{"id":%d,"name":"member:%08d"}' % (i, i) for i in self.shuffled),
            "DECODE": b"return #cjson.decode(redis.call('GET', KEYS[1]))",
            "LOOP": b"for _, key in ipairs(KEYS) do redis.call('SET', key, 'new') end"}

    def repeated(self, head, words, indexes):
        template = head + b"".join(bulk(re.sub("[#%]", r"\g<0>" * 8, word).encode()) for word in words)
        template = re.sub(b"#{8}|%{8}", lambda found: b"%%(%c)08d" % b"ab"[found[0] < b"%"], template)
        return b"".join(template % {b"a": i, b"b": self.shuffled[i]} for i in indexes)

    @functools.lru_cache(32)
    def encode(self, text, many=None, payload=b""):
        many, parts = many or range(min(self.n // 2, REPEATS_MAX)), []
        known = self.words | {"MANY": b"%d" % len(many), "PAYLOAD": payload}
        for command in text.lstrip("*").split("; "):
            head, bracket, inside, tail = re.fullmatch(r"(.*?)(?:([<[])(.*)[]>](.*))?", command).groups("")
            head, tail = ([bulk(known.get(word, word.encode())) for word in words.split()] for words in (head, tail))
            inside, indexes = inside.split(), {"<": many, "[": range(self.n // 100), "": ()}[bracket]
            if head:
                parts += [b"*%d\r\n" % (len(head) + len(inside) * len(indexes) + len(tail)), *head]
            parts += [self.repeated(b"" if head else b"*%d\r\n" % len(inside), inside, indexes), *tail]
        return b"".join(parts)

    @functools.lru_cache(4)
    def filling(self, text):
        starts = range(0, self.n if "<" in text else 1, 1000)
        return b"".join(self.encode(text, range(start, min(start + 1000, self.n))) for start in starts)


class Subject:
    """One server, with a connection for the commands and another for the probes."""

    END = b"the last reply of this request"

    def __init__(self, bench, name, sync, workload, data):
        self.server = Server(bench, name, 1, LIMIT_MB, sync=sync,
                             settings=["snapshot.entries=0", "snapshot.wal_size=1024GiB"] if sync else [])
        self.workload, self.is_intact, self.substitutes = workload, False, SUBSTITUTES if name != "loomcache" else {}
        self.data = [self.substitutes.get(DATA[key], DATA[key]) for key in data.split()]
        self.client, self.prober = (socket.create_connection(("127.0.0.1", self.server.port), 600) for _ in range(2))
        self.probe = workload.encode("MGET " + " ".join(map(str, range(64))) + "; SET probe 1")
        self.clocks = [os.open(task / "schedstat", os.O_RDONLY)
                       for task in pathlib.Path(f"/proc/{self.server.process.pid}/task").iterdir()
                       if CLIENT_THREADS.match((task / "comm").read_text())]

    def close(self):
        self.client.close()
        self.prober.close()
        for clock in self.clocks:
            os.close(clock)
        self.server.kill()
        shutil.rmtree(self.server.directory)

    def ask(self, request):
        """Sends commands, and returns their replies. An error reply ends the run."""
        replies, end = bytearray(), bulk(self.END)
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            pool.submit(self.client.sendall, request + b"*2\r\n" + bulk(b"ECHO") + end)
            while not replies.endswith(end):
                if not (more := self.client.recv(1 << 20)):
                    raise SystemExit(f"bench: {self.server.name} closed the connection after {request[:60]}")
                replies += more
        if error := re.search(rb"^-[A-Z]{3,} [ -~]*\r$", replies[:1000], re.M):
            raise SystemExit(f"bench: {self.server.name}: {request[:60]}: {error[0].decode()}")
        return bytes(replies[:-len(end)])

    def names(self, *categories):
        return {name.decode() for category in categories for name in self.ask(
            self.workload.encode(f"COMMAND LIST FILTERBY ACLCAT {category}")).split()[2::2]}

    def cpu_ms(self):
        return sum(int(os.pread(clock, 64, 0).split()[0]) for clock in self.clocks) / 1e6

    def await_idle(self):
        """Waits until the server has finished its work in the background, such as freeing a value."""
        for _ in range(500):
            before = self.server.cpu_seconds()
            time.sleep(.02)
            if self.server.cpu_seconds() - before < .004:
                return
        raise SystemExit(f"bench: {self.server.name} is still busy after 10 s, so its stall is unknown")

    def run(self, request, repeated):
        self.ask(request)
        while repeated and b"rdb_bgsave_in_progress:1" in self.ask(repeated):
            time.sleep(.005)
        self.await_idle()

    def stall_ms(self, case, writers):
        """Runs a case, and returns the most CPU time that the server used during two consecutive probes.

        A stall may begin before the client has seen the reply to a probe, so one probe could miss a part of it.
        """
        case = self.substitutes.get(case, case)
        encode, words = self.workload.encode, case.replace("*", " ").replace(";", "").replace("<", "").split()
        self.ask(encode("DEL out") if self.is_intact else
                 b"".join([encode("FLUSHALL SYNC"), *map(self.workload.filling, self.data)]))
        self.is_intact = "out" in words or not writers & {*map(str.lower, words), "|".join(words[:2]).lower()}
        payload = self.ask(encode(f"DUMP {words[1]}")).split(b"\r\n", 1)[1][:-2] if "PAYLOAD" in words else b""
        request = encode(case, payload=payload)
        repeated = words[0] == "BGSAVE" and encode(case.split("; ")[1] + "; INFO persistence")
        self.await_idle()
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            readings = [self.cpu_ms()] * 2
            running = pool.submit(self.run, request, repeated)
            while not running.done():
                self.prober.sendall(self.probe)
                replies = b""
                while not replies.endswith(b"+OK\r\n"):
                    replies += self.prober.recv(4096)
                    if not replies or b"\n-" in b"\n" + replies:
                        raise SystemExit(f"bench: {self.server.name}: a probe failed during {case}: {replies[-200:]}")
                readings.append(self.cpu_ms())
                time.sleep(.002)
            running.result()
        return max(after - before for before, after in zip(readings, readings[2:]))


def target_of(case):
    return CUT_TARGET if case.startswith(("*ZREMRANGE", "*ZPOP")) else TARGET


def ratio_of(ours, theirs):
    return max(ours, FLOOR_MS) / max(theirs, FLOOR_MS)


def sweep(bench, workload, peer, sync, data, cases):
    """Returns {case: (LoomCache's stall, the peer's stall)}. It repeats a case that misses its target."""
    if not cases:
        return {}
    ours, theirs = (Subject(bench, name, sync, workload, data) for name in ("loomcache", peer))
    if missing := unswept(ours.names("read", "write", "keyspace")):
        raise SystemExit(f"bench: stalls: no case for {', '.join(missing)}. Extend CASES or BOUNDED in {__file__}")
    writers, got = ours.names("write"), {}
    for case in cases:
        best = [float("inf")] * 2
        for i in range(min(3, bench.options.rounds)):
            best = [min(ms, subject.stall_ms(case, writers)) for ms, subject in zip(best, (ours, theirs))]
            if ratio_of(*best) <= target_of(case) * (1 if i else .75):
                break
        progress(f"stalls, {'WAL' if sync else 'memory'}: {case}: {best[0]:.0f} ms, Valkey {best[1]:.0f} ms")
        got[case] = best
    ours.close()
    theirs.close()
    return got


def stalls(bench):
    peer = next((name for name in ("valkey-1t", "valkey") if name in bench.peers), None)
    if not peer or not durable.open_disk(bench):
        return "Skipped: this measurement needs Valkey 9.1, and a directory on a disk.\n\n"
    sizes = [max(1000, int(n * bench.options.scale)) for n in (ELEMENTS_OF_NAMED, ELEMENTS)]
    rows = []
    for is_named, workload in zip((True, False), map(Workload, sizes)):
        for data, cases in CASES.items():
            cases = [case for case in cases if (case[0] == "*") == is_named and re.search(bench.options.cases, case)]
            in_memory = sweep(bench, workload, peer, None, data, [case for case in cases if "BGSAVE" not in case])
            for case, logged in sweep(bench, workload, peer, "never", data, cases).items():
                pairs = in_memory.get(case), logged
                ratio = max(ratio_of(*pair) for pair in pairs if pair)
                rows.append((ratio, [f"`{case.lstrip('*')}`", workload.n,
                                     *(f"{pair[0]:.0f}/{pair[1]:.0f}" if pair else "" for pair in pairs),
                                     f"{ratio:.2f}", *at_most(ratio, target_of(case))]))
    durable.close_disk(bench)
    highest = [row for _, row in sorted(rows, key=lambda each: -each[0])[:ROWS_MAX]]
    return (f"{sum(ratio <= TARGET for ratio, _ in rows)} of {len(rows)} cases have a ratio of at most {TARGET}. These "
            "have the highest ratios. The stalls are in ms, as LoomCache/Valkey:\n\n"
            + table(["case", "elements", "in memory", "with a WAL", "higher ratio", "target", "met"], highest))
