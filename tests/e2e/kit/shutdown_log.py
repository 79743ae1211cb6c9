"""This module checks the shutdown phases in a node's log."""
import re

from kit import where

PHASES = ("stop accepting", "drain in-flight requests", "transfer leadership",
          "flush pending log entries", "close client connections", "stop Raft replication",
          "close peer connections", "final cleanup")
OF_THE_CORE = (1, 2, 5, 8)  # Only these phases exist without the wal and cluster plugins.
LINE = re.compile(r"shutdown (\d)/([48]) ([^:]+): (\d+) ms(?:, (.*))?$")


def said(node):
    """Returns (number, total, name, ms, outcome) for each shutdown phase in the log."""
    found = [LINE.search(line) for line in node.log().splitlines() if "shutdown " in line]
    return [(int(m[1]), int(m[2]), m[3], int(m[4]), m[5] or "") for m in found if m]


def check_phases(node):
    """Checks the order of the logged phases, and returns {phase number from 1 to 8: (ms, outcome)}."""
    lines, numbers = said(node), range(1, 9) if where.has_wal() else OF_THE_CORE
    assert [line[:3] for line in lines] == [(i, len(numbers), PHASES[n - 1]) for i, n in enumerate(numbers, 1)], lines
    return {n: line[3:] for n, line in zip(numbers, lines)}
