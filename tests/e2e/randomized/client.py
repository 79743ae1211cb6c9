"""This module has the client that all parts of the test use. It survives faults, and counts its commands."""
import collections
import random
import re

from kit import cluster
from kit.wire import Closed, Refused, command
from randomized.deployment import Unavailable

REPLY_S = 10
# These errors guarantee that the command had no effect.
NOT_DONE = re.compile("|".join((*cluster.NOT_DONE, "LOADING", "BUSY ", "OOM", "IOERR", "EXECABORT", "UNSENT",
                                "ERR command timed out", "ERR script aborted", "ERR Script killed")))
UNKNOWN = re.compile("UNCERTAIN|ERR the command was executed but")


def failed(reply):
    return isinstance(reply, Refused)


def is_unknown(reply):
    return failed(reply) and bool(UNKNOWN.match(reply))


def lacks_memory(reply):
    return failed(reply) and ("OOM" in reply or "server.process_memory_max" in reply)


def is_transient(reply):
    """Returns True for an error that a fault or a limit can cause in a valid command."""
    return failed(reply) and bool(NOT_DONE.match(reply) or UNKNOWN.match(reply))


class Client:
    """A Client belongs to one thread. It reports a lost connection as UNCERTAIN, and a refused one as UNSENT."""

    def __init__(self, run, name):
        self.run, self.name = run, name
        self.rng = random.Random(f"{run.seed} {name}")
        self.routes = random.Random(f"{run.seed} {name} routes")  # The number of connections depends on timing.
        self.wire = self.db = self.node = None
        self.succeeded, self.errors = collections.Counter(), collections.Counter()

    def size(self, least, most):
        """Returns a number whose logarithm is uniformly distributed, or else one of the two extremes."""
        return int(least * (most / least) ** min(max(self.rng.uniform(-0.1, 1.2), 0), 1))

    def any_node(self):
        return self.routes.choice(self.run.deployment.nodes() or [self.run.deployment.latest])

    def close(self):
        """Closes the connection, so that the next command goes to a random node."""
        if self.wire:
            self.wire.close()
        self.wire = None

    def connect(self, db, node=None):
        try:
            if node or not self.wire:
                self.close()
                self.node, self.db = node or self.any_node(), None
                self.wire = self.node.wire(limit_s=REPLY_S)
            if self.db == db or self.wire.ask("SELECT", db) == "OK":
                self.db = db
                return True
        except (Closed, OSError):
            pass
        self.close()
        return False

    def count(self, words, reply):
        if failed(reply):
            self.errors[reply.partition(" ")[0]] += 1
        elif reply != "QUEUED":
            self.succeeded[(words[0].decode() if isinstance(words[0], bytes) else words[0]).lower()] += 1

    def pipeline(self, db, commands):
        if not self.connect(db):
            return [Refused("UNSENT")] * len(commands)
        replies = []
        try:
            self.wire.send(b"".join(command(*words) for words in commands))
            for _ in commands:
                replies.append(self.wire.reply())
        except (Closed, OSError) as error:
            replies += [Refused(f"UNCERTAIN {error!r}")] * (len(commands) - len(replies))
            self.close()
        for words, reply in zip(commands, replies):
            self.count(words, reply)
        return replies

    def ask(self, db, *words):
        return self.pipeline(db, [words])[0]

    def transaction(self, db, commands):
        """Returns the reply to EXEC. If MULTI is refused, the commands are not sent, because they would run."""
        if failed(self.ask(db, "MULTI")):
            return Refused("UNSENT")
        reply = self.pipeline(db, [*commands, ("EXEC",)])[-1]
        if failed(reply):
            self.close()
        return reply

    def insist(self, db, *words):
        """Repeats a command until it succeeds."""
        def attempt():
            reply = self.ask(db, *words)
            if is_transient(reply):
                self.close()
                raise Unavailable(reply)
            assert not failed(reply), f"unexpected error: {words[:3]}: {reply}"
            return [reply]
        return self.run.until(attempt, f"{words[0]} to succeed")[0]
