"""This module locates the chart, and runs the programs that scripts/setup has unpacked."""
import os
import pathlib
import subprocess
import sys

HERE = pathlib.Path(__file__).resolve().parent
SOURCE = HERE.parents[1]
CHART, TOOLS = SOURCE / "deploy/helm/loomcache", SOURCE / "build/tools"
MACHINE = "10.216.0.254"  # This is the machine's address in the network of the cluster.

sys.path.append(str(SOURCE / "tests/docker"))
os.environ["PATH"] = f"{TOOLS}/helm/bin:{TOOLS}/kubernetes/bin:{os.environ['PATH']}:{TOOLS}/usr/bin"


def attempt(*command, stdin="", limit_s=900, **options):
    return subprocess.run(list(map(str, command)), input=stdin, capture_output=True, text=True, timeout=limit_s,
                          check=False, **options)


def output(*command, **options):
    """Returns the standard output of a command that must succeed."""
    done = attempt(*command, **options)
    assert done.returncode == 0, f"{' '.join(map(str, command))}: {done.stdout[-2000:]} {done.stderr[-2000:]}"
    return done.stdout
