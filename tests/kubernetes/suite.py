"""This module has the parts that check-chart and run share: the paths, the programs and the test loop."""
import os
import pathlib
import subprocess
import sys
import time
import traceback

HERE = pathlib.Path(__file__).resolve().parent
SOURCE = HERE.parents[1]
CHART, TOOLS = SOURCE / "deploy/helm/loomcache", SOURCE / "build/tools"
MACHINE = "10.216.0.254"  # This is the machine's address in the network of the cluster.

sys.path += [str(SOURCE / "tests/docker"), str(SOURCE / "tests/e2e")]
os.environ["PATH"] = f"{TOOLS}/helm/bin:{TOOLS}/kubernetes/bin:{os.environ['PATH']}:{TOOLS}/usr/bin"


def attempt(*command, stdin="", limit_s=900, **options):
    return subprocess.run(list(map(str, command)), input=stdin, capture_output=True, text=True, timeout=limit_s,
                          check=False, **options)


def output(*command, **options):
    """Returns the standard output of a command that must succeed."""
    done = attempt(*command, **options)
    assert done.returncode == 0, f"{' '.join(map(str, command))}: {done.stdout[-2000:]} {done.stderr[-2000:]}"
    return done.stdout


def tests_of(names):
    return {name[5:]: test for name, test in names.items() if name.startswith("test_")}


def run_all(tests, run_one):
    """Calls run_one(name, test) for each test, prints the results, and returns the exit code."""
    failures = []
    for name, test in tests.items():
        began = time.monotonic()
        try:
            run_one(name, test)
            print(f"ok     {name} ({time.monotonic() - began:.1f} s)", flush=True)
        except Exception as error:  # pylint: disable=broad-except
            failures.append(f"FAILED: {name}: {' '.join(str(error).split())[:500]}")
            print(f"FAILED {name}\n{traceback.format_exc()}", flush=True)
    print(*failures, f"{len(tests) - len(failures)} passed, {len(failures)} failed", sep="\n")
    return 1 if failures else 0
