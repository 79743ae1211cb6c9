#!/usr/bin/env python3
"""This script sends the same random commands to LoomCache and Valkey and checks that the replies are identical.

    compare_redis.py PORT VALKEY_PORT [--types lists,sets] [--commands N] [--seed S] [--resp 2|3]

Both servers are flushed first. The commands come from generators/<type>.py, which also defines the replies whose order
is unspecified. Periodically, each server restores the other's DUMP payloads, and scans are iterated to completion. At
the first difference, the script prints the preceding commands and exits with code 1.
"""
import argparse
import contextlib
import importlib
import pathlib
import random
import re
import socket
import sys

TYPES = sorted(path.stem for path in (pathlib.Path(__file__).parent / "generators").glob("[a-z]*.py"))
BATCH = 100
BATCHES_BETWEEN_DUMPS = 5


class Differs(AssertionError):
    pass


def as_bytes(command):
    return [arg if isinstance(arg, bytes) else str(arg).encode() for arg in command]


def text_of(bulk):
    return bulk[bulk.index(b"\n") + 1:-2]


def show(command):
    words = [repr(arg)[1:] if len(arg) < 60 else "<%d bytes>" % len(arg) for arg in command[:16]]
    return " ".join(words) + (" and %d more" % (len(command) - 16) if len(command) > 16 else "")


class Client:
    """A Client uses a blocking socket. generators/__init__.py describes how replies are represented."""

    def __init__(self, port, resp):
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=60)
        self.file = self.socket.makefile("rb")
        self.ask("HELLO", resp)

    def close(self):
        self.file.close()
        self.socket.close()

    def send(self, commands):
        self.socket.sendall(b"".join(
            b"*%d\r\n" % len(command) + b"".join([b"$%d\r\n%s\r\n" % (len(arg), arg) for arg in command])
            for command in commands))

    def reply(self):
        line = self.file.readline()
        if not line.endswith(b"\r\n"):
            raise EOFError("the connection was closed")
        if line[0] not in b"$=*~%" or line[1:2] == b"-":
            return line
        n = int(line[1:-2])
        if line[0] in b"$=":
            body = self.file.read(n + 2)
            if len(body) < n + 2:
                raise EOFError("the connection was closed")
            return line + body
        return line, [self.reply() for _ in range(2 * n if line[:1] == b"%" else n)]

    def ask(self, *command):
        self.send([as_bytes(command)])
        return self.reply()


class Comparison:
    """A Comparison covers one data type in one protocol version. Its methods raise Differs."""

    def __init__(self, port, peer_port, name, seed, resp=2, place=contextlib.nullcontext()):
        with place:  # This is the node's network namespace.
            self.ours = Client(port, resp)
        self.theirs = Client(peer_port, resp)
        said = re.search(rb"(?:valkey_version:|redis_version:(?!.*valkey_version))(\d+)\.(\d+)",
                         self.theirs.ask("INFO", "server"), re.DOTALL)
        self.words = importlib.import_module(f"generators.{name}").Generator(seed, tuple(map(int, said.groups())))
        self.title, self.history, self.resp = f"{name}, RESP{resp}, seed {seed}", [], resp

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.ours.close()
        self.theirs.close()

    def go_on_at(self, port):
        self.ours.close()
        self.ours = Client(port, self.resp)

    def expect_same(self, what, ours, theirs):
        if ours == theirs:
            return
        ours, theirs = repr(ours), repr(theirs)
        at = max(next((i for i, (a, b) in enumerate(zip(ours, theirs)) if a != b), 0) - 150, 0)
        raise Differs("\n".join([f"{self.title}: {what}, after {len(self.history)} commands",
                                 *("    " + show(command) for command in self.history[-10:]),
                                 f"LoomCache: {ours[at:at + 400]}", f"Valkey:    {theirs[at:at + 400]}"]))

    def both(self, commands):
        commands = [as_bytes(command) for command in commands]
        self.ours.send(commands)
        self.theirs.send(commands)
        for command in commands:
            self.history.append(command)
            self.compare(command, self.ours.reply(), self.theirs.reply())

    def compare(self, command, ours, theirs):
        if ours != theirs and not self.words.is_mended_since(theirs):
            self.expect_same("the replies differ", self.words.canonical(command, ours),
                             self.words.canonical(command, theirs))

    def compare_contents(self):
        self.both([self.words.contents(key) for key in self.words.KEYS])

    def cross_dumps(self):
        for key in self.words.KEYS:
            ours, theirs = self.ours.ask("DUMP", key), self.theirs.ask("DUMP", key)
            if theirs in (b"$-1\r\n", b"_\r\n"):
                self.expect_same(f"DUMP {key}", ours, theirs)
                continue
            for client, payload in ((self.ours, theirs), (self.theirs, ours)):
                said = client.ask("RESTORE", "restored", 0, text_of(payload), "REPLACE")
                self.expect_same(f"RESTORE of {key} by {'us' if client is self.ours else 'Valkey'}", said, b"+OK\r\n")
            self.both([self.words.contents("restored"), ["DEL", "restored"]])

    def scan(self, client, key):
        """Scans a key to completion. Duplicates are ignored, because a scan may return an element twice."""
        (name, per), cursor, found = self.words.SCAN, b"0", set()
        while True:
            reply = client.ask(name, key, cursor, "COUNT", 100)
            if isinstance(reply, bytes):
                return reply
            cursor, items = text_of(reply[1][0]), reply[1][1][1]
            found |= {self.words.element(*items[i:i + per]) for i in range(0, len(items), per)}
            if cursor == b"0":
                return sorted(found)

    def run(self, n):
        self.both([["FLUSHALL"]])
        for left in reversed(range(max(n // BATCH, 1))):
            drawn = [self.words.command() for _ in range(BATCH)]
            self.both([one for some in drawn for one in (some if isinstance(some, tuple) else [some])])
            if left % BATCHES_BETWEEN_DUMPS == 0:
                self.compare_contents()
                self.cross_dumps()
                for key in self.words.KEYS if self.words.SCAN else []:
                    self.expect_same(f"the scan of {key}", self.scan(self.ours, key), self.scan(self.theirs, key))


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("ports", type=int, nargs=2)
    parser.add_argument("--types", default=",".join(TYPES))
    parser.add_argument("--commands", type=int, default=20000)
    parser.add_argument("--seed", type=int, default=random.randrange(10**6))
    parser.add_argument("--resp", type=int, choices=(2, 3))
    args, failed = parser.parse_args(), 0
    for name in args.types.split(","):
        for resp in [args.resp] if args.resp else (2, 3):
            with Comparison(*args.ports, name, args.seed + (0 if args.resp else resp), resp) as comparison:
                try:
                    comparison.run(args.commands)
                    print(f"{comparison.title}: {len(comparison.history)} commands, the same replies")
                except Differs as difference:
                    print(difference)
                    failed = 1
    return failed


if __name__ == "__main__":
    sys.exit(main())
