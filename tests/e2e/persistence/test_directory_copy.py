"""This suite tests that a data directory copied with tar under write load starts normally on another node.

The copy must contain a past state of the original (a prefix of its WAL) that is not older than the start of the copy.
Writer threads use four patterns that reveal any other state:

chain    Consecutive numbers are written, each after the reply to the previous one, to many keys in different
         slots over several connections. The numbers directly below the highest one must all exist.
pairs    One transaction or MSET writes keys in different slots. Their values must be equal.
counter  A counter is incremented and then copied to another key. The counter must not be less than its copy.
tokens   A new token is created before the old one is deleted. One or two tokens must exist.
"""
import os
import subprocess
import threading

import pytest

from kit import where
from kit.durable import Durable, picture
from kit.until import until
from kit.wire import Closed, Wire, command
from kit.writer import Saver

N_COPIES, N_CHAIN = 200, 64


def text(n):
    """Returns a medium-sized value that encodes the number n."""
    return (b"%d " % n) * 40


def number(value):
    value = value or b"0"
    n = int(value.split()[0])
    assert value in (text(n), b"%d" % n), f"a torn value: {value[:80]!r}"
    return n


class Scribe(threading.Thread):
    """A Scribe writes numbered values until it is stopped. n is the last number that was fully acknowledged."""

    n_wires = 1

    def __init__(self, port):
        super().__init__(daemon=True)
        self.port, self.n, self.halt, self.problem = port, 0, threading.Event(), None

    def run(self):
        wires = []
        try:
            wires = [Wire(self.port) for _ in range(self.n_wires)]
            while not self.halt.is_set():
                n = self.n + 1
                for words in self.commands(n):
                    self.write(wires[n % self.n_wires], words)
                self.n = n
        except (AssertionError, Closed, OSError) as error:
            self.problem = f"{type(self).__name__}: {type(error).__name__}: {error}"
        for wire in wires:
            wire.close()

    @staticmethod
    def write(wire, words):
        wire.send(command(*words))
        reply = wire.reply()
        if isinstance(reply, str) and reply not in ("OK", "QUEUED"):
            raise AssertionError(f"{words[0]}: {reply}")

    def commands(self, n):
        raise NotImplementedError

    def last(self, values):
        """Returns the last number in {key: value}, and asserts that all values belong to one prefix of the WAL."""
        raise NotImplementedError


class Chain(Scribe):
    n_wires = 4

    def commands(self, n):
        return [("SET", f"chain:{n % N_CHAIN}", text(n))]

    def last(self, values):
        found = {i: number(values.get(b"chain:%d" % i)) for i in range(N_CHAIN)}
        m = max(found.values())
        for i, n in found.items():
            expected = max(0, m - (m - i) % N_CHAIN)
            assert n == expected, f"chain:{i} is {n}, not {expected}, where the last one is {m}"
        return m


class Pairs(Scribe):
    def commands(self, n):
        a, b = (f"pair:{n % 5}:{x}" for x in "ab")
        return [("MULTI",), ("SET", a, text(n)), ("INCR", "pair:count"), ("SET", b, text(n)), ("EXEC",),
                ("MSET", "mset:a", text(n), "mset:b", text(n), "mset:c", text(n))]

    def last(self, values):
        last = 0
        for i in range(5):
            a, b = (number(values.get(b"pair:%d:%s" % (i, x))) for x in (b"a", b"b"))
            assert a == b, f"half a transaction: pair:{i}:a is {a}, pair:{i}:b is {b}"
            last = max(last, a)
        assert last == number(values.get(b"pair:count")), (last, values.get(b"pair:count"))
        three = {number(values.get(key)) for key in (b"mset:a", b"mset:b", b"mset:c")}
        assert len(three) == 1 and three <= {last, last - 1}, (three, last)
        return min(three)


class Counter(Scribe):
    def commands(self, n):
        return [("INCR", "counter"), ("SET", "written", text(n))]

    def last(self, values):
        counter, written = number(values.get(b"counter")), number(values.get(b"written"))
        assert 0 <= counter - written <= 1, f"the counter is {counter}, and {written} was written"
        return written


class Tokens(Scribe):
    def commands(self, n):
        return [("SET", f"token:{n}", text(n)), ("DEL", f"token:{n - 1}")]

    def last(self, values):
        found = sorted(int(key[6:]) for key in values if key.startswith(b"token:"))
        assert not found or found in ([found[-1]], [found[-1] - 1, found[-1]]), f"tokens: {found[-9:]}"
        assert all(number(values[b"token:%d" % n]) == n for n in found)
        return found[0] if found else 0


def copy(durable, to):
    """Archives the live data directory with tar and unpacks it at `to`."""
    archive = to.with_suffix(".tar.gz")
    # tar exits with 1 if a file changed or was removed during the copy, which is expected here.
    done = subprocess.run(["tar", "-I", "gzip -1", "-cf", archive, "-C", durable.directory, "."], capture_output=True,
                          text=True, timeout=60, check=False)
    assert done.returncode in (0, 1), done.stderr
    to.mkdir()
    subprocess.run(["tar", "xzf", archive, "-C", to], timeout=60, check=True)
    archive.unlink()


def inspect(node, scribes, least, what):
    with node.wire() as wire:
        values = {key: value for key, (value, _) in picture(wire).items()}
    for scribe, at_least in zip(scribes, least):
        at = scribe.last(values)
        assert at_least <= at <= scribe.n + 1, \
            f"{what}, {type(scribe).__name__}: at {at}; {at_least} when the copy began, {scribe.n} now"


def copies(scene, n_copies):
    durable = Durable(scene, snapshot__entries=2000, persistence__retain_size="16MiB")
    node = durable.start()
    scribes = [kind(node.port) for kind in (Chain, Pairs, Counter, Tokens)]
    for scribe in scribes:
        scribe.start()
    saver = Saver()
    for i in range(n_copies):
        goal = [scribe.n + 20 for scribe in scribes]
        until(lambda: all(s.n >= g or s.problem for s, g in zip(scribes, goal)), "the scribes to write")
        least = [scribe.n for scribe in scribes]
        if i % 2:
            saver.start(node.port)
        other = Durable(scene, directory=scene.directory / f"copy{i}")
        copy(durable, other.directory)
        if i % 2:
            saver.join()
        inspect(other.start(), scribes, least, f"copy {i}")
        with other.node.wire() as wire:
            assert wire.ask("SET", "chain:new", "1") == "OK"
        other.restart()
        inspect(other.node, scribes, least, f"copy {i}, started again")
        with other.node.wire() as wire:
            assert wire.ask("GET", "chain:new") == b"1"
        other.kill()
        subprocess.run(["rm", "-r", other.directory], timeout=60, check=True)
        problems = [scribe.problem for scribe in scribes if scribe.problem]
        assert not problems, problems
    for scribe in scribes:
        scribe.halt.set()
        scribe.join(20)
    inspect(node, scribes, [scribe.n for scribe in scribes], "the original")


def wanted(n_copies):
    given = os.environ.get("LOOMCACHE_COPIES")
    return int(given) if given else n_copies // 4 if where.sanitized() else n_copies


@pytest.mark.long
@pytest.mark.timeout(1200)
def test_tar(scene):
    copies(scene, wanted(N_COPIES))


def test_no_prefix_is_noticed(scene):
    """The checks of the writer threads must reject states that no prefix of a WAL can produce."""
    del scene
    good = {Chain: {b"chain:%d" % (i % N_CHAIN): text(i) for i in range(37, 101)},
            Pairs: {b"pair:%d:%s" % (i % 5, x): text(i) for i in range(6, 11) for x in (b"a", b"b")},
            Counter: {b"counter": b"8", b"written": text(7)},
            Tokens: {b"token:8": text(8), b"token:9": text(9)}}
    good[Pairs].update({b"pair:count": b"10", **{b"mset:" + x: text(10) for x in (b"a", b"b", b"c")}})
    assert [kind(0).last(values) for kind, values in good.items()] == [100, 10, 7, 8]
    bad = [(Chain, {b"chain:3": text(3)}), (Chain, {b"chain:3": None}), (Chain, {b"chain:50": text(50)[:-3]}),
           (Pairs, {b"pair:2:a": text(12)}), (Pairs, {b"pair:count": b"11"}), (Pairs, {b"mset:b": text(9)}),
           (Counter, {b"written": text(9)}), (Counter, {b"counter": b"9"}), (Counter, {b"counter": None}),
           (Tokens, {b"token:7": text(7)}), (Tokens, {b"token:3": text(3)}), (Tokens, {b"token:8": text(7)})]
    for kind, change in bad:
        values = {k: v for k, v in {**good[kind], **change}.items() if v is not None}
        try:
            kind(0).last(values)
        except (AssertionError, ValueError):
            continue
        raise AssertionError(f"not noticed: {kind.__name__} with {change}")
