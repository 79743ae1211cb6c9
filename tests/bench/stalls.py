"""The measurement "stalls": how long one command on large data delays another client, compared with Valkey.

The cases are the examples of tests/command-examples.txt. --scale changes the size of the data, and --cases selects
examples. docs/bench.md describes the method.
"""
import concurrent.futures
import functools
import os
import pathlib
import re
import shutil
import socket
import sys
import time

import durable
from load import progress
from report import at_most, table
from servers import Server

sys.path.append(str(pathlib.Path(__file__).resolve().parent.parent / "e2e"))
from kit.command_examples import EXAMPLES, large_values, with_reply  # noqa: E402
from kit.wire import Wire, command  # noqa: E402

ELEMENTS, ELEMENTS_OF_NAMED, LIMIT_MB = 100000, 1000000, 8192
TARGET, CUT_TARGET = 2, 1.5
ROWS_MAX = 10  # The table has the cases with the highest ratios. The progress lines show all cases.
FLOOR_MS = 5  # The kernel updates the CPU time of a running thread once per tick.
CLIENT_THREADS = re.compile(r"io\W?\d|log$|log-writer|valkey-server")  # Clients wait for these threads.
NEEDS_WAL = re.compile("BGSAVE|LOOM.ONCE")
NEEDS_SETTING = re.compile("OBJECT IDLETIME")  # storage.track_access would slow down all other cases.

# These examples use more elements.
NAMED = {"BGSAVE; SETBIT @string 7 1", "@keys; KEYS none*", "@keys; FLUSHALL ASYNC", "COPY @hash @new", "DEL @hash",
         "PEXPIRE @hash 1", "LTRIM @list $count -1", "ZPOPMIN @zset $count", "ZREMRANGEBYSCORE @zset 0 $count",
         "ZREMRANGEBYLEX @lex - $middle", *(f"ZREMRANGEBYRANK @{key} 0 $count" for key in ("zset", "lex", "named"))}
# Valkey lacks these commands, so it runs the most similar command. Other examples that it refuses are not compared.
SUBSTITUTES = {
    "DIGEST": "BITCOUNT", r"DELEX (\S+) IFEQ": r"DELIFEQ \1", "LOOM.RESTORE": "RESTORE", r"LOOM.ONCE \S+ ": "",
    r"MC.SET (\S+ \S+).*": r"SET \1", r"MC.GET (\S+).*": r"GET \1", r"MC.STORE (\S+ \S+).*": r"APPEND \1",
    r"MC.TOUCH (\S+).*": r"GETEX \1 EX 9999", r"MC.INVALIDATE (\S+).*": r"SETRANGE \1 0 $string",
    r"XDELEX (\S+) IDS \S+": r"XDEL \1", r"XACKDEL (\S+) g IDS \S+ (.*)": r"MULTI; XACK \1 g \2; XDEL \1 \2; EXEC",
    "BF.RESERVE @new .*": "SETBIT @new $bits 1", "BF.RESERVE @ .*": "SADD @ first", "BF.MEXISTS": "SMISMEMBER",
    "BF.(?:MADD|INSERT) @filter(?: ITEMS)?": "SADD @filter",
    # Without its JSON module, Valkey keeps a document in a string, and a script parses it.
    r"JSON.SET @ \$ ": "SET @ ", "JSON.GET @documents$": "GET @documents",
    r"JSON.SET @new .*": 'EVAL "return #cjson.decode(ARGV[1])" 0 $document',
    r"JSON.\w+ @documents.*": """EVAL "return #cjson.decode(redis.call('GET', KEYS[1]))" 1 @documents"""}


def substitute(text):
    for pattern, replacement in SUBSTITUTES.items():
        text = re.sub(f"^{pattern}", replacement, text)
    return text


def encode(calls):
    return b"".join(command(*call) for call in calls)


@functools.lru_cache(8)
def filling(values, key, rewrite):
    return encode(values.create(key, rewrite))


class Refusal(Exception):
    """A server has replied with an error."""


class Subject:
    """One server, with a connection for the commands and another for the probes."""

    END = b"the last reply of this request"

    def __init__(self, bench, name, sync, values):
        self.server = Server(bench, name, 1, LIMIT_MB, sync=sync,
                             settings=["snapshot.entries=0", "snapshot.wal_size=1024GiB"] if sync else [])
        self.values, self.is_intact, self.rewrite = values, False, str if name == "loomcache" else substitute
        self.client, self.prober = (socket.create_connection(("127.0.0.1", self.server.port), 600) for _ in range(2))
        self.probe = command("MGET", *range(64)) + command("SET", "probe", 1)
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
        """Sends commands, and returns their replies. An error reply raises Refusal."""
        replies, end = bytearray(), b"$%d\r\n%s\r\n" % (len(self.END), self.END)
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            pool.submit(self.client.sendall, request + command("ECHO", self.END))
            while not replies.endswith(end):
                if not (more := self.client.recv(1 << 20)):
                    raise SystemExit(f"bench: {self.server.name} closed the connection after {request[:60]}")
                replies += more
        if error := re.search(rb"^-[A-Z]{3,} [ -~]*\r$", replies[:1000], re.M):
            raise Refusal(error[0].decode().strip())
        return bytes(replies[:-len(end)])

    def writers(self):
        return set(self.ask(command("COMMAND", "LIST", "FILTERBY", "ACLCAT", "write")).decode().split()[2::2])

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

    def stall_ms(self, example, is_write):
        """Runs an example, and returns the most CPU time that the server used during two consecutive probes.

        A stall may begin before the client has seen the reply to a probe, so one probe could miss a part of it.
        """
        calls = [call for text in example.commands for part in self.rewrite(text).split("; ")
                 for call in self.values.expand(part)]
        if not self.is_intact:
            self.ask(b"".join([encode([("SELECT", 0), ("UNWATCH",), ("FLUSHALL", "SYNC"), ("FUNCTION", "FLUSH")]),
                               *(filling(self.values, key, self.rewrite) for key in example.data)]))
        self.is_intact = not is_write
        if "$reply" in example.text:  # Only the last command is measured.
            with Wire(self.server.port) as wire:
                calls = [with_reply(calls[-1], [wire.ask(*call) for call in calls[:-1]][-1])]
        request = encode(calls)
        repeated = "BGSAVE" in example.text and encode([calls[-1], ("INFO", "persistence")])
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
                        raise SystemExit(f"bench: {self.server.name}: a probe failed: {example}: {replies[-200:]}")
                readings.append(self.cpu_ms())
                time.sleep(.002)
            running.result()
        return max(after - before for before, after in zip(readings, readings[2:]))


def target_of(example):
    return CUT_TARGET if example.text in NAMED and example.text.startswith(("ZREMRANGE", "ZPOP")) else TARGET


def ratio_of(ours, theirs):
    return max(ours, FLOOR_MS) / max(theirs, FLOOR_MS)


def sweep(bench, values, peer, sync, examples):
    """Returns {example: (LoomCache's stall, the peer's stall or None)} for examples that have the same data.

    It repeats an example that misses its target.
    """
    if not examples:
        return {}
    ours, theirs = (Subject(bench, name, sync, values) for name in ("loomcache", peer))
    writers, got = ours.writers() | {"eval", "select", "watch"}, {}
    for example in examples:
        is_write, best = len(example.commands) > 1 or bool(writers & set(example.names)), [float("inf")] * 2
        for i in range(min(3, bench.options.rounds)):
            try:
                best[0] = min(best[0], ours.stall_ms(example, is_write))
            except Refusal as error:
                raise SystemExit(f"bench: stalls: {example.text}: {error}") from None
            try:
                best[1] = min(best[1], theirs.stall_ms(example, is_write))
            except Refusal:
                best[1] = None
            if best[1] is None or ratio_of(*best) <= target_of(example) * (1 if i else .75):
                break
        progress(f"stalls, {'WAL' if sync else 'memory'}: {example.text}: {best[0]:.0f} ms, Valkey "
                 + ("refuses it" if best[1] is None else f"{best[1]:.0f} ms"))
        got[example] = best
    ours.close()
    theirs.close()
    return got


def stalls(bench):
    peer = next((name for name in ("valkey-1t", "valkey") if name in bench.peers), None)
    if not peer or not durable.open_disk(bench):
        return "Skipped: this measurement needs Valkey 9.1, and a directory on a disk.\n\n"
    if unknown := NAMED - {example.text for example in EXAMPLES}:
        raise SystemExit(f"bench: stalls: these are no longer examples, so correct NAMED in {__file__}: {unknown}")
    rows, uncompared = [], []
    for is_named, n in ((True, ELEMENTS_OF_NAMED), (False, ELEMENTS)):
        values = large_values(max(1000, int(n * bench.options.scale)))
        chosen = [each for each in EXAMPLES if (each.text in NAMED) == is_named
                  and re.search(bench.options.cases, each.text) and not NEEDS_SETTING.search(each.text)]
        for data in sorted({each.data for each in chosen}):
            examples = [each for each in chosen if each.data == data]
            in_memory = sweep(bench, values, peer, None, [each for each in examples if not NEEDS_WAL.search(each.text)])
            for example, logged in sweep(bench, values, peer, "never", examples).items():
                pairs, name = (in_memory.get(example), logged), f"`{example.text}`"
                if logged[1] is None:
                    uncompared.append((max(pair[0] for pair in pairs if pair), name))
                elif max(ms for pair in pairs if pair for ms in pair) > FLOOR_MS:
                    ratio = max(ratio_of(*pair) for pair in pairs if pair)
                    rows.append((ratio, [name, values.n, *("%.0f/%.0f" % tuple(pair) if pair else "" for pair in pairs),
                                         f"{ratio:.2f}", *at_most(ratio, target_of(example))]))
    durable.close_disk(bench)
    highest = [row for _, row in sorted(rows, key=lambda each: -each[0])[:ROWS_MAX]]
    n_met = sum(ratio <= TARGET for ratio, _ in rows)
    refused = uncompared and ("Valkey does not support {} cases. LoomCache's longest stall among them is {:.0f} ms, "
                              "for {}.\n\n").format(len(uncompared), *max(uncompared))
    return (f"{refused or ''}Of the {len(rows)} cases that stall a server, {n_met} have a ratio of at most {TARGET}. "
            "These have the highest ratios. The stalls are in ms, as LoomCache/Valkey:\n\n"
            + table(["case", "elements", "in memory", "with a WAL", "higher ratio", "target", "met"], highest))
