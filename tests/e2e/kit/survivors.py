"""This module provides clients that must see no error during a failover."""
import itertools
import random
import time

from kit.cluster import Clients
from kit.durable import ask_all
from kit.wire import Refused

ADD = "return redis.call('INCRBY', KEYS[1], 1)"
LOOK = "return redis.call('GET', KEYS[1])"


def ask_well(wire, *commands):
    replies = ask_all(wire, commands)
    for reply in replies:
        assert not any(isinstance(part, Refused) for part in (reply if isinstance(reply, list) else [reply])), \
            (commands, replies)
    return replies


class Survivors(Clients):
    """Each thread of Survivors stays on the first or second node, and calls its function until it is stopped."""

    def __init__(self, cluster, works):
        super().__init__(cluster, n=len(works))
        self.works = works

    def run(self, client):
        rng = random.Random(client)
        try:
            with self.cluster.nodes[client % 2].wire(limit_s=60) as wire:
                while not self.over.is_set():
                    self.works[client](self, client, rng, wire)
        except (AssertionError, OSError) as error:
            self.problem = repr(error)


def some_operation(clients, rng):
    """Returns a random operation: its key, its name in the history, its commands, and the result to record."""
    key, counter, value = f"k{rng.randrange(8)}", f"c{rng.randrange(8)}", next(clients.values)

    def seen(reply):
        return "nil" if reply is None else reply.decode()
    return rng.choice((
        (key, "read", [("GET", key)], seen),
        (counter, "read", [("GET", counter)], seen),
        (key, f"write {value}", [("SET", key, value)], lambda _: "ok"),
        (key, f"setnx {value}", [("SETNX", key, value)], int),
        (key, "delete", [("DEL", key)], int),
        (counter, "incr 1", [("INCR", counter)], int),
        (counter, "incr 1", [("EVAL", ADD, 1, counter)], int),
        (counter, "incr 1", [("MULTI",), ("INCR", counter), ("GET", counter), ("EXEC",)], lambda both: int(both[1])),
        (counter, "incr 1", [("MULTI",), ("INCR", counter), ("EVAL_RO", LOOK, 1, counter), ("KEYS", "c*"), ("EXEC",)],
         lambda three: int(three[1]))))


def pipeline(clients, client, rng, wire):
    """Pipelines random operations between two reads of a counter that only this client increments."""
    own = f"own{client}"
    operations = [some_operation(clients, rng) for _ in range(rng.choice((1, 1, 4)))]
    began = time.monotonic_ns()
    before, *replies, counted, after = ask_well(
        wire, ("GET", own), *(words for each in operations for words in each[2]), ("INCR", own), ("GET", own))
    ended = time.monotonic_ns()
    assert int(before or 0) + 1 == counted == int(after), (before, counted, after)
    for (key, op, _, result), end in zip(operations, itertools.accumulate(len(each[2]) for each in operations)):
        clients.note(client, key, op, result(replies[end - 1]), began, ended)
