"""runner.py - finds test functions, runs them with a deadline each, counts.

A test is a function test_*; it fails by raising. It takes a `Scene`, which starts servers and
stops them when the test ends, however it ends. `@long` marks what only the long run does.
"""
import multiprocessing
import os
import queue as queues
import signal
import sys
import time
import traceback

from kit import scene, where
from kit.scene import Scene

TEST_S = 60
LONG_TEST_S = 600
NOTHING_RAN = 77  # the exit code that ctest reports as "skipped"
BRIEF = 500  # characters of a reason in the list at the end


class Skip(Exception):
    """Something outside the project is absent; the reason is printed at the end."""


class TooLong(BaseException):
    """The test's own deadline; not an Exception, so that no test swallows it."""


def long(test):
    test.is_long = True
    return test


def of_full_program(test):
    """Not for a run without log and cluster.  A test whose node refuses to start there needs no mark."""
    test.of_full_program = True
    return test


def lasting(seconds):
    """A test that is known to need more than the usual deadline."""
    def mark(test):
        test.limit_s = seconds
        return test
    return mark


def tests_of(suite, module, only, with_long):
    found = [(f"{suite}.{name[5:]}", test) for name, test in vars(module).items()
             if name.startswith("test_") and callable(test)]
    return [(name, test) for name, test in found
            if (with_long or name in only or not getattr(test, "is_long", False))
            and (not only or suite in only or name in only)]


def _alarm(_number, _frame):
    raise TooLong()


def _reason(error):
    """The sentence, and the line of the suite at which it was raised."""
    for frame in reversed(traceback.extract_tb(error.__traceback__)):
        if "/suites/" in frame.filename:
            place = f"{frame.filename.rsplit('/', 1)[1]}:{frame.lineno}: {frame.line}"
            break
    else:
        place = "outside the suites"
    return f"{type(error).__name__}: {error} [{place}]"


def brief(reason):
    """One line of it: the end of the sentence is the line of the suite, which is worth most."""
    line = " ".join(reason.split("\n       |")[0].split())
    return line if len(line) <= BRIEF else f"{line[:BRIEF // 2]} ... {line[-BRIEF // 2:]}"


def run_one(test):
    """None, or what went wrong. Skip passes through."""
    if getattr(test, "of_full_program", False) and not where.has_log():
        raise Skip("it is about the full program")
    limit_s = getattr(test, "limit_s", LONG_TEST_S if getattr(test, "is_long", False) else TEST_S)
    if where.sanitized():
        limit_s *= 8 if "thread" in where.sanitized() else 4
    stage = Scene()
    signal.signal(signal.SIGALRM, _alarm)
    signal.alarm(limit_s)
    try:
        test(stage)
        stage.close()
        return None
    except Skip:
        raise
    except TooLong as error:
        return f"not finished after {limit_s} s {_reason(error)}"
    except Exception as error:  # pylint: disable=broad-except
        reason = _reason(error) + stage.last_words()
        if not where.has_log() and "which is disabled" in reason:
            raise Skip("it needs the log") from error
        return reason
    finally:
        signal.alarm(0)
        stage.kill()


def run_suite(tests):
    """What became of each test: (name, verdict, reason)."""
    found = []
    for name, test in tests:
        at, cpu_s = time.monotonic(), sum(os.times()[:4])
        try:
            reason = run_one(test)
        except Skip as skip:
            found.append((name, "SKIPPED", str(skip)))
            continue
        verdict = "ok" if reason is None else "FAILED"
        said = f"{verdict:6} {name} ({time.monotonic() - at:.1f} s, {sum(os.times()[:4]) - cpu_s:.1f} s of CPU)\n"
        # In one piece: others write, too.
        os.write(1, (said if reason is None else f"{said}       {reason}\n").encode())
        found.append((name, verdict, reason))
    return found


def _work(suites, results):
    """One of several processes that take the next suite until there is none."""
    for tests in iter(suites.get, None):
        results.put((tests[0][0], run_suite(tests)))


def in_parallel(suites, jobs):
    """Most of what a test does is to wait, so that several suites can share the machine. A process
    that dies has the suite that it was at as its failure."""
    queue, results = multiprocessing.SimpleQueue(), multiprocessing.Queue()
    for tests in suites + [None] * jobs:
        queue.put(tests)
    workers = [multiprocessing.Process(target=_work, args=(queue, results)) for _ in range(jobs)]
    for worker in workers:
        worker.start()
    left, found = {tests[0][0] for tests in suites}, []
    while left:
        try:
            name, rows = results.get(timeout=1)
        except queues.Empty:
            if any(worker.is_alive() for worker in workers) or not results.empty():
                continue
            found += [(name, "FAILED", "the process that ran it has died") for name in left]
            break
        left.discard(name)
        found += rows
    for worker in workers:
        worker.join()
    return found


def run_all(tests, with_long, jobs=1):
    started, suites = time.monotonic(), {}
    for name, test in tests:
        suites.setdefault(name.split(".")[0], []).append((name, test))
    # Those with the longest deadlines first, so that none of them is alone in the end.
    order = sorted(suites.values(), reverse=True,
                   key=lambda found: sum(getattr(test, "limit_s", TEST_S) for _, test in found))
    sys.stdout.flush()
    if jobs > 1 and len(order) > 1:
        found = sorted(in_parallel(order, min(jobs, len(order), scene.SHARES)))
    else:
        found = [row for suite in suites.values() for row in run_suite(suite)]
    failures = [f"{name}: {reason}" for name, verdict, reason in found if verdict == "FAILED"]
    passed = sum(verdict == "ok" for _, verdict, _ in found)
    for name, verdict, reason in found:
        if verdict == "SKIPPED":
            print(f"SKIPPED: {name}: {reason}")
    kind = "with the long ones" if with_long else "without the long ones (--long)"
    print(f"{len(tests)} tests, {kind}, in {time.monotonic() - started:.0f} s")
    for line in failures:
        print(f"FAILED: {brief(line)}")
    print(f"{passed} passed, {len(failures)} failed")
    return 1 if failures else 0 if passed else NOTHING_RAN
