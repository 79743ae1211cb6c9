#!/usr/bin/env python3
"""Usage: valkey_suite.py BUILD VALKEY_CHECKOUT [--port N] [UNIT ...]

This script runs the units of Valkey's own test suite that apply to an external server, each against a new in-memory
node with the default settings. It needs Tcl, and takes about five minutes. The exit code is 0 if
docs/development/valkey-suite.md gives a reason for every test that fails.
"""
import argparse
import pathlib
import re
import socket
import subprocess
import sys
import tempfile
import time

REASONS = pathlib.Path(__file__).resolve().parents[2] / "docs" / "development" / "valkey-suite.md"
UNITS = """type/string type/incr type/list type/list-2 type/list-3 type/hash type/set type/zset type/stream
    type/stream-cgroups keyspace scan expire dump protocol multi pubsub info-command introspection introspection-2
    tracking bitops bitfield hyperloglog geo sort scripting functions other quit slowlog latency-monitor lazyfree pause
    querybuf violations""".split()
# The tests with these tags depend on Valkey's internals, its replication or its files.
SKIPPED = "debug repl pfdebug save reset config-maxmemory config-resetstat".split()
OPTIONS = ["--singledb", "--ignore-encoding", "--ignore-digest", "--no-latency", "--durable", "--timeout", "600",
           "--tags", " ".join(f"-needs:{tag}" for tag in SKIPPED)]


def is_in_use(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def wait_for(node, port):
    while not is_in_use(port):
        if node.poll() is not None:
            sys.exit(f"the node did not start. Run this command to see the reason: {node.args[0]} --port {port}")
        time.sleep(.05)


def run_unit(unit, args):
    """Returns the number of tests that passed, and the names of the tests that failed."""
    with tempfile.TemporaryDirectory() as directory, subprocess.Popen(
            [args.build.resolve() / "loomcache", "--port", str(args.port), "--set", "health.port=0", "--set",
             "exporter.plugins="], cwd=directory, stderr=subprocess.DEVNULL) as node:
        try:
            wait_for(node, args.port)
            output = subprocess.run(
                ["tclsh", "tests/test_helper.tcl", "--host", "127.0.0.1", "--port", str(args.port), "--baseport",
                 str(args.port + 100), "--portcount", "100", "--single", f"unit/{unit}", *OPTIONS], cwd=args.checkout,
                env={"PATH": "/usr/bin:/bin", "TERM": "dumb"}, capture_output=True, text=True, errors="replace",
                check=False).stdout.partition("The End")[0]
        finally:
            node.kill()
    failed = re.findall(r"^\[(?:err|exception|TIMEOUT)\]: (.*?)(?: in tests/\S+)?$", output, re.MULTILINE)
    passed = len(re.findall(r"^\[ok\]", output, re.MULTILINE))
    return passed, failed if passed or failed else [f"{unit} did not run"]


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("build", type=pathlib.Path)
    parser.add_argument("checkout", type=pathlib.Path)
    parser.add_argument("units", nargs="*", default=UNITS)
    parser.add_argument("--port", type=int, default=21111)
    args = parser.parse_intermixed_args()
    if is_in_use(args.port):  # The suite flushes the server that it finds.
        sys.exit(f"port {args.port} is in use. Choose another with --port")
    reasons, n_passed, all_failed = REASONS.read_text("utf-8"), 0, []
    for unit in args.units:
        passed, failed = run_unit(unit, args)
        print(f"{unit}: {passed} passed, {len(failed)} failed", *failed, sep="\n    ", flush=True)
        n_passed += passed
        all_failed += failed
    unexplained = [name for name in all_failed if f'"{name}"' not in reasons]
    print(*(f"FAILED without a documented reason: {name}" for name in unexplained),
          f"{n_passed} passed, {len(all_failed)} failed", sep="\n")
    return bool(unexplained)


if __name__ == "__main__":
    sys.exit(main())
