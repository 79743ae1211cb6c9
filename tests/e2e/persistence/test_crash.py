"""This suite kills a node at random moments. No acknowledged write may be lost, no value torn, no deleted key restored.

SIGKILL interrupts writers that use every kind of command (kit/writer.py). The node restarts on the same data directory,
all keys are verified (kit/oracle.py), and the writers continue. WAL segments are small, and every second cycle takes
snapshots continuously, so that both kinds of file change all the time. LOOMCACHE_CRASH_CYCLES sets the number of cycles
(default 60). LOOMCACHE_CRASH_SEED reproduces a run as far as the scheduler allows.
"""
import os
import random

import pytest

from kit import where
from kit.durable import Durable
from kit.oracle import Tally, Violation
from kit.until import until
from kit.writer import Saver, Writer, check_all

N_WRITERS = 6
LONG_CYCLES, LONG_S = 500, 3000
SYNCS = ("always", "always", "interval", "always", "never")  # kill -9 loses no data in any sync mode.


def wanted(cycles):
    given = os.environ.get("LOOMCACHE_CRASH_CYCLES")
    return int(given) if given else cycles // 4 if where.sanitized() else cycles


def seed_of_run():
    return int(os.environ.get("LOOMCACHE_CRASH_SEED", "0")) or random.SystemRandom().randrange(1, 1 << 30)


class Crashes:
    def __init__(self, scene, seed, **options):
        self.random = random.Random(seed)
        self.tallies = [(database, Tally()) for database in range(3)]
        self.writers = [Writer(n, seed, depth=(1, 8, 1, 16)[n % 4], tally=self.tallies[n % 3][1])
                        for n in range(N_WRITERS)]
        self.saver = Saver()
        self.durable = Durable(scene, snapshot__entries=400, cluster__groups=16, **options)

    def n_acknowledged(self):
        return sum(writer.n_acknowledged for writer in self.writers)

    def check(self):
        with self.durable.node.wire(limit_s=60) as wire:
            check_all(wire, self.writers, self.tallies)

    def cycle(self, number):
        node = self.durable.start(persistence__sync=SYNCS[number % len(SYNCS)])
        self.check()
        enough = self.n_acknowledged() + self.random.randint(1, 900)
        for writer in self.writers:
            writer.start(node.port)
        if number % 2:
            self.saver.start(node.port)
        until(lambda: self.n_acknowledged() >= enough or any(w.problem for w in self.writers),
              "the writers to get on")
        self.durable.kill()
        for writer in self.writers:
            writer.join()
        if number % 2:
            self.saver.join()
        if number % 6 == 5:  # Kill the node once more during recovery.
            node = self.durable.start(wait=False)
            said = self.random.choice(("serving", "loaded", "recovered"))
            until(lambda: said in node.log() or "ready:" in node.log(), "the recovery to get on")
            self.durable.kill()

    def run(self, n_cycles):
        for number in range(n_cycles):
            self.cycle(number)
        assert self.n_acknowledged() > 20 * n_cycles, f"only {self.n_acknowledged()} writes"
        assert self.saver.n > n_cycles // 8, f"only {self.saver.n} snapshots were begun"
        self.durable.start()
        self.check()
        self.durable.stop()
        self.durable.start()  # A graceful shutdown must preserve everything too.
        self.check()
        self.durable.stop()


def crash(scene, n_cycles, **options):
    seed = seed_of_run()
    crashes = Crashes(scene, seed, **options)
    try:
        crashes.run(n_cycles)
    except AssertionError as error:
        raise type(error)(f"{error} (LOOMCACHE_CRASH_SEED={seed})") from error


@pytest.mark.slow
@pytest.mark.timeout(240)
def test_kill(scene):
    crash(scene, wanted(60))


@pytest.mark.long
@pytest.mark.timeout(LONG_S)
def test_kill_long(scene):
    crash(scene, wanted(LONG_CYCLES))


def test_the_test_can_fail(scene):
    """A node without persistence must fail the crash test."""
    crashes = Crashes(scene, 1, server__persistence_enabled="false")
    try:
        crashes.run(2)
    except Violation as violation:
        assert "lost" in str(violation) or "shared counter" in str(violation), violation
        return
    raise AssertionError("a volatile node passes the crash test")
