"""This module finds the test functions, runs each with a timeout, and counts the results.

A test is a function named test_*, which fails by raising an exception. Its argument is a Scene, which starts servers
and always stops them when the test ends. `@long` marks a test that runs only with --long.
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
NOTHING_RAN = 77  # ctest reports this exit code as "skipped".
BRIEF = 500  # Maximum length of a failure reason in the final summary.
_suite_cleanups = []


class Skip(Exception):
    """A test raises Skip if an external prerequisite is missing. The reason is printed at the end."""


class TooLong(BaseException):
    """The test timed out. This is not a subclass of Exception, so that a test cannot catch it by accident."""


def long(test):
    test.is_long = True
    return test


def needs_wal(test):
    """Marks a test that is skipped when the wal and cluster plugins are disabled.

    A test whose node refuses to start without them is skipped automatically and needs no mark.
    """
    test.needs_wal = True
    return test


def lasting(seconds):
    """Returns a decorator that gives a test a longer timeout than the default."""
    def mark(test):
        test.limit_s = seconds
        return test
    return mark


def at_suite_end(cleanup):
    """Calls cleanup() after the last test of the running suite, for a resource that its tests share."""
    _suite_cleanups.append(cleanup)


def tests_of(suite, module, only, with_long):
    found = [(f"{suite}.{name[5:]}", test) for name, test in vars(module).items()
             if name.startswith("test_") and callable(test)]
    return [(name, test) for name, test in found
            if (with_long or name in only or not getattr(test, "is_long", False))
            and (not only or suite in only or name in only)]


def _alarm(_number, _frame):
    raise TooLong()


def _reason(error):
    """Returns the error message and the line of the suite that raised the error."""
    for frame in reversed(traceback.extract_tb(error.__traceback__)):
        if "/suites/" in frame.filename:
            place = f"{frame.filename.rsplit('/', 1)[1]}:{frame.lineno}: {frame.line}"
            break
    else:
        place = "outside the suites"
    return f"{type(error).__name__}: {error} [{place}]"


def brief(reason):
    """Shortens a failure reason to one line. It keeps the end, which names the failing line of the suite."""
    line = " ".join(reason.split("\n       |")[0].split())
    return line if len(line) <= BRIEF else f"{line[:BRIEF // 2]} ... {line[-BRIEF // 2:]}"


def run_one(test):
    """Runs a test and returns None or the reason for its failure. Skip is propagated."""
    if getattr(test, "needs_wal", False) and not where.has_wal():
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
        reason = _reason(error) + stage.log_tails()
        if not where.has_wal() and "which is disabled" in reason:
            raise Skip("it needs the log") from error
        return reason
    finally:
        signal.alarm(0)
        stage.kill()


def run_suite(tests):
    """Runs the tests and returns (name, verdict, reason) for each."""
    found = []
    for name, test in tests:
        at, cpu_s = time.monotonic(), sum(os.times()[:4])
        try:
            reason = run_one(test)
        except Skip as skip:
            found.append((name, "SKIPPED", str(skip)))
            continue
        result = "ok" if reason is None else "FAILED"
        said = f"{result:6} {name} ({time.monotonic() - at:.1f} s, {sum(os.times()[:4]) - cpu_s:.1f} s of CPU)\n"
        # A single write keeps the output of parallel workers from interleaving.
        os.write(1, (said if reason is None else f"{said}       {reason}\n").encode())
        found.append((name, result, reason))
    while _suite_cleanups:
        _suite_cleanups.pop()()
    return found


def _work(suites, results):
    """Runs suites from the queue until it is exhausted. This is the main function of a worker process."""
    for tests in iter(suites.get, None):
        results.put((tests[0][0], run_suite(tests)))


def in_parallel(suites, jobs):
    """Runs the suites in parallel worker processes, which is worthwhile because tests mostly wait.

    If a worker dies, the suite that it was running is reported as failed.
    """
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
    # The suites with the longest timeouts start first, so that none of them runs alone at the end.
    order = sorted(suites.values(), reverse=True,
                   key=lambda found: sum(getattr(test, "limit_s", TEST_S) for _, test in found))
    sys.stdout.flush()
    if jobs > 1 and len(order) > 1:
        found = sorted(in_parallel(order, min(jobs, len(order), scene.SHARES)))
    else:
        found = [row for suite in suites.values() for row in run_suite(suite)]
    failures = [f"{name}: {reason}" for name, result, reason in found if result == "FAILED"]
    passed = sum(result == "ok" for _, result, _ in found)
    for name, result, reason in found:
        if result == "SKIPPED":
            print(f"SKIPPED: {name}: {reason}")
    kind = "with the long ones" if with_long else "without the long ones (--long)"
    print(f"{len(tests)} tests, {kind}, in {time.monotonic() - started:.0f} s")
    for line in failures:
        print(f"FAILED: {brief(line)}")
    print(f"{passed} passed, {len(failures)} failed")
    return 1 if failures else 0 if passed else NOTHING_RAN
