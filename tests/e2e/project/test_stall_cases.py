"""This suite checks that the benchmark of stalls has a case for every data command."""
import subprocess
import sys

from kit import where

BENCH = where.SOURCE / "tests" / "bench"


def test_every_data_command_is_covered(scene):
    with scene.node().wire() as wire:
        names = {name.decode() for category in ("read", "write", "keyspace")
                 for name in wire.ask("COMMAND", "LIST", "FILTERBY", "ACLCAT", category)}
    # The benchmarks have module names of their own, so they are imported in another process.
    code = "import stalls, sys; print(*stalls.unswept(sys.argv[1:]))"
    unswept = subprocess.check_output([sys.executable, "-B", "-c", code, *names, "newcommand"], cwd=BENCH, text=True)
    assert "zadd" in names and unswept.split() == ["newcommand"], "extend CASES or BOUNDED in tests/bench/stalls.py"
