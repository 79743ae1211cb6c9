"""Detects pauses of the machine with pauses.c, and marks the rows whose latencies or rates they have affected.

A virtual machine can stand still for milliseconds, above all while its disk is busy. Every request in progress waits,
so a percentile of the latency then describes the machine. The results of load.run() have the field "paused", and other
code uses a Span. Other processes that compete for the CPUs are not detected.
"""
import statistics
import subprocess
import time

MARK = "†"
LEGEND = f"{MARK} The machine stood still for this share of the time, so the figures also describe the machine.\n\n"
# A figure is affected if the pauses took a larger share of the time than the share of the requests that it ignores.
P99, P999, MAXIMUM = .01, .001, 0

_watcher = None
why_unmeasured = "the watcher was not started"  # This is None while the watcher runs.


def start(program):
    """Starts the compiled pauses.c, which ends with this process."""
    global _watcher, why_unmeasured
    process = subprocess.Popen([program], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1)
    reply = process.stdout.readline().strip()
    if reply == "ready":
        _watcher, why_unmeasured = process, None
    else:
        process.communicate()
        _watcher, why_unmeasured = None, reply or "the watcher failed"


def lost_seconds():
    """Returns the time that each CPU has lost so far."""
    if _watcher is None:
        return []
    _watcher.stdin.write("\n")
    return [int(word) / 1e9 for word in _watcher.stdout.readline().split()]


class Span:
    """The time since the creation of this object."""

    def __init__(self):
        self.began, self.lost = time.monotonic(), lost_seconds()

    def paused(self):
        """Returns the share of the time that the worst CPU has lost, or None if pauses are not measured."""
        lost = [after - before for after, before in zip(lost_seconds(), self.lost)]
        return max(lost) / (time.monotonic() - self.began) if lost else None

    def marked(self, label, limit=P99):
        """Returns the label of a figure that was measured in this span, as marked() does."""
        return marked(label, [{"paused": self.paused()}], limit=limit)


def percent(share):
    return f"{100 * share:.{1 if share >= .001 else 2}f}%"


def marked(label, *series, limit=P99):
    """Returns the label of a row, with the mark and the share of the time if pauses have affected the row.

    Each of `series` holds the results of the rounds of one server that the row shows. A row shows their median, so
    pauses in a minority of the rounds do not affect it.
    """
    shares = [[result["paused"] for result in results] for results in series]
    worst = max((statistics.median(each) for each in shares if None not in each), default=0)
    return f"{label} {MARK}{percent(worst)}" if worst > limit else label
