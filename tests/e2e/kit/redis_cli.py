"""This module runs redis-cli and similar programs."""
import subprocess

from kit import programs


def run(node, name, *args, stdin=b"", limit_s=50, code=0):
    done = subprocess.run([programs.required(name), "-p", str(node.port), *args], input=stdin, timeout=limit_s,
                          capture_output=True, check=False)
    said = (done.stdout + done.stderr).decode(errors="replace")
    assert done.returncode == code, f"{name} {args}: exit code {done.returncode}: {said[-800:]}"
    return said


def cli(node, *args, **how):
    return run(node, "redis-cli", *args, **how)
