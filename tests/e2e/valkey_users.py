#!/usr/bin/env python3
"""Usage: valkey_users.py BUILD VALKEY_CHECKOUT [--port N] [--durable] [UNIT ...]

This script runs Valkey's own ACL tests against LoomCache. Those tests start src/valkey-server themselves, with a
configuration file in Valkey's format. They therefore run in a copy of the checkout's tests, in which this script
replaces that program: it converts the file to settings and executes loomcache. It needs Tcl. The exit code is 0 if at
least 95 % of the tests pass.
"""
import argparse
import os
import pathlib
import re
import shutil
import socket
import subprocess
import sys
import tempfile
import time

SETTINGS = {"port": "server.port", "requirepass": "server.requirepass", "aclfile": "acl.file",
            "acl-pubsub-default": "acl.pubsub_default"}


def be_server(path):
    said = dict(line.strip().partition(" ")[::2] for line in pathlib.Path(path).read_text("utf-8").splitlines())
    sets = [f"{SETTINGS[name]}={value}" for name, value in said.items() if name in SETTINGS]
    sets += ["health.port=0", "exporter.plugins=", "server.threads=2"]
    os.chdir(said["dir"])
    if os.environ["USERS_DURABLE"]:
        sets += ["server.persistence_enabled=true", f"persistence.dir=data.{said['port']}",
                 "persistence.segment_size=1MiB"]
    name, _, rules = said.get("user", "").partition(" ")
    pathlib.Path("loomcache.ini").write_text(f"[users]\n{name} = {rules}\n" if name else "", "utf-8")
    pid = os.getpid()
    if os.fork() == 0:  # The child prints the log lines that Valkey's tests wait for.
        for _ in range(400):
            with socket.socket() as probe:
                if probe.connect_ex(("127.0.0.1", int(said["port"]))) == 0:
                    probe.sendall(b"PING\r\n")
                    if not probe.recv(64).startswith(b"-LOADING"):
                        break
            time.sleep(.05)
        print(f" PID: {pid} Server initialized\nReady to accept connections", flush=True)
        os._exit(0)
    program = os.environ["USERS_PROGRAM"]
    os.execv(program, [program, "loomcache.ini", *(word for each in sets for word in ("--set", each))])


def run_unit(folder, unit, args):
    env = dict(os.environ, USERS_PROGRAM=str(args.build.resolve() / "loomcache"), TERM="dumb",
               USERS_DURABLE="yes" * args.durable)
    done = subprocess.run(["tclsh", "tests/test_helper.tcl", "--single", f"unit/{unit}", "--durable", "--clients", "1",
                           "--baseport", str(args.port), "--portcount", "200", "--timeout", "60"],
                          cwd=folder, env=env, capture_output=True, text=True, errors="replace", check=False)
    said = done.stdout.partition("The End")[0]
    failed = re.findall(r"^\[(?:err|exception|TIMEOUT)\]: (.*\n.*)", said, re.MULTILINE)
    for each in failed:
        print("    " + each.replace("\n", ": ")[:400])
    passed = len(re.findall(r"^\[ok\]", said, re.MULTILINE))
    print(f"{unit}: {passed} passed, {len(failed)} failed")
    return passed, len(failed)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("build", type=pathlib.Path)
    parser.add_argument("checkout", type=pathlib.Path)
    parser.add_argument("units", nargs="*", default=["acl", "acl-v2", "auth"])
    parser.add_argument("--port", type=int, default=21111)
    parser.add_argument("--durable", action="store_true", help="on nodes that keep a log")
    args = parser.parse_intermixed_args()
    with tempfile.TemporaryDirectory() as folder:
        shutil.copytree(args.checkout / "tests", f"{folder}/tests")
        os.mkdir(f"{folder}/src")
        os.symlink(pathlib.Path(__file__).resolve(), f"{folder}/src/valkey-server")
        passed, failed = map(sum, zip(*(run_unit(folder, unit, args) for unit in args.units)))
    print(f"{passed} passed, {failed} failed")
    return 0 if passed >= 19 * failed and passed > 0 else 1


if __name__ == "__main__":
    sys.exit(be_server(sys.argv[1]) if sys.argv[0].endswith("valkey-server") else main())
