"""This module runs loomctl."""
import json
import os
import pty
import subprocess

from kit import where

SECRET = "correct-horse-battery"


def ctl(node, *args, code=0, env=None):
    """Runs loomctl and returns (standard output, standard error). node is a node, a port or None."""
    at = [] if node is None else ["-p", str(node if isinstance(node, int) else node.port)]
    kept = {k: v for k, v in os.environ.items() if not k.startswith("LOOMC")}
    done = subprocess.run([str(where.build() / "loomctl"), *at, *map(str, args)],
                          env={**kept, **(env or {})}, stdin=subprocess.DEVNULL, timeout=240 if where.sanitized()
                          else 30,
                          capture_output=True, check=False)
    out, err = done.stdout.decode(), done.stderr.decode()
    assert done.returncode == code, f"loomctl {args}: exit code {done.returncode}: {out}{err}"
    assert SECRET not in out + err, f"the password is printed: {out}{err}"
    assert code == 0 or (err.startswith("loomctl: ") and err.count("\n") == 1), err
    return out, err


def rows(node, *args, **how):
    """Runs loomctl --json and returns the parsed values, one per line of output."""
    return [json.loads(line) for line in ctl(node, "--json", *args, **how)[0].splitlines()]


def run(*args, port=None):
    kept = {k: v for k, v in os.environ.items() if not k.startswith("LOOMC")}
    at = [] if port is None else ["-p", str(port)]
    return subprocess.run([str(where.build() / "loomctl"), *at, *map(str, args)], env=kept, text=True,
                          stdin=subprocess.DEVNULL, timeout=50, capture_output=True, check=False)


def tool(*args, port=None, code=0):
    """Runs loomctl and returns its standard output and standard error together."""
    done = run(*args, port=port)
    assert done.returncode == code, f"loomctl {args}: exit code {done.returncode}: {done.stdout}{done.stderr}"
    return done.stdout + done.stderr


def outputs(*args, code=0, port=None, **how):
    """Runs loomctl and returns (standard output, standard error)."""
    kept = {k: v for k, v in os.environ.items() if not k.startswith("LOOMC")}
    host = [] if port is None else ["-p", str(port)]
    done = subprocess.run([str(where.build() / "loomctl"), *host, *map(str, args)], env=kept,
                          stdin=subprocess.DEVNULL, timeout=50, capture_output=True, check=False, **how)
    out, err = done.stdout.decode(), done.stderr.decode()
    assert done.returncode == code, f"loomctl {args}: exit code {done.returncode}: {out}{err}"
    return out, err


def answering(answer, node, *args, code=0):
    """Runs loomctl with a terminal as standard input, on which `answer` has been typed. Returns all output."""
    master, slave = pty.openpty()
    with open(master, "wb", buffering=0) as keyboard, open(slave, "rb", buffering=0) as terminal:
        keyboard.write(f"{answer}\n".encode())
        at = [] if node is None else ["-p", str(node.port)]
        done = subprocess.run([where.build() / "loomctl", *at, *map(str, args)], stdin=terminal, text=True, timeout=120,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)
    assert done.returncode == code, f"loomctl {args}: exit code {done.returncode}: {done.stdout}"
    return done.stdout


def declined(node, *args):
    """Checks that loomctl asks on a terminal, and that its question has the effects of the dry run. Returns these."""
    effects, = rows(node, *args, "--dry-run")
    question = answering("no", node, *args, code=1)
    assert "cannot be undone" in question and "cancelled; nothing was changed" in question, question
    assert effects["dry_run"] and effects["effects"][0] in question, (effects, question)
    return "\n".join(effects["effects"])
