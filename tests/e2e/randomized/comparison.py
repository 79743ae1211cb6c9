"""This module uses Valkey as the model of the commands in generators/."""
import contextlib
import itertools

from compare_redis import TYPES, Comparison, as_bytes, text_of

from kit.wire import Refused
from randomized.client import REPLY_S, is_transient

BLOCKING = {b"BLPOP": -1, b"BRPOP": -1, b"BLMOVE": -1, b"BRPOPLPUSH": -1, b"BLMPOP": 1}  # The timeout's position.
_rounds = itertools.count()


def drawn(generator, n):
    """Returns at least n commands. None blocks for long, even if its key has been evicted."""
    commands = [as_bytes(words) for some in (generator.command() for _ in range(n))
                for words in (some if isinstance(some, tuple) else [some])]
    for words in commands:
        if words[0] in BLOCKING:
            words[BLOCKING[words[0]]] = b"0.01"
    return commands


def errors_in(reply):
    if isinstance(reply, bytes):
        return [Refused(reply[1:].decode(errors="replace"))] if reply[:1] == b"-" else []
    return [error for item in reply[1] for error in errors_in(item)]


class Interrupted(Exception):
    """A fault or a limit has made a command fail, so the two servers no longer have the same data."""


class Round(Comparison):
    """A Round has a hash tag of its own, so its keys are in one group, and late writes of other rounds miss them."""

    def __init__(self, run, client):
        rng, node = client.rng, client.any_node()
        self.client, self.tag, self.keys = client, b"{%d}" % next(_rounds), set()
        super().__init__(node.port, run.valkey_port, rng.choice(TYPES), rng.randrange(10**9), rng.choice((2, 3)),
                         node.place)
        self.ours.socket.settimeout(REPLY_S)

    def tagged(self, commands):
        self.theirs.send([[b"COMMAND", b"GETKEYS", *words] for words in commands])
        for words in commands:
            reply = self.theirs.reply()
            keys = set() if isinstance(reply, bytes) else set(map(text_of, reply[1]))
            if words[0].startswith(b"SORT"):
                keys |= {word for word in words if b"*" in word or word == b"w1"}
            self.keys |= {self.tag + key for key in keys}
            if keys or len(words) == 1:
                yield [self.tag + word if word in keys else word for word in words]

    def both(self, commands):
        super().both(list(self.tagged(list(map(as_bytes, commands)))))

    def compare(self, command, ours, theirs):
        errors = errors_in(ours)
        self.client.count(command, errors[0] if errors else ours)
        if ours != theirs and any(map(is_transient, errors)):
            raise Interrupted
        super().compare(command, ours, theirs)


def compare_with_valkey(run, client, db):
    """Returns the number of equal replies, or raises Differs."""
    with contextlib.suppress(OSError, EOFError), Round(run, client) as one:
        if errors_in(one.ours.ask("HELLO", one.resp)) or errors_in(one.ours.ask("SELECT", db)):
            return 0
        try:
            with contextlib.suppress(Interrupted):
                for _ in range(6):
                    one.both(drawn(one.words, client.size(3, 50)))
                one.compare_contents()
            return len(one.history)
        finally:
            client.ask(db, "DEL", one.tag, *one.keys)
            one.theirs.ask("DEL", one.tag, *one.keys)
    return 0
