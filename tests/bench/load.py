"""Compiles and runs the load generator (loadgen.c), and adds the server's CPU time to its result."""
import json
import os
import shlex
import subprocess
import sys

import pauses

HERE = os.path.dirname(os.path.abspath(__file__))
# A full memcached refuses some writes if it finds no item that it can evict at that moment.
MEMCACHED_REFUSAL, REFUSED_SHARE_MAX = "SERVER_ERROR out of memory storing object", .05


def progress(*words):
    print(*words, file=sys.stderr, flush=True)


def compile_tool(directory, name, suffix="", *flags):
    """Compiles NAME.c into the directory, and returns the path of the result."""
    cc, path = shlex.split(os.environ.get("CC", "cc")), os.path.join(directory, name + suffix)
    subprocess.run([*cc, "-D_GNU_SOURCE", "-O2", *flags, "-o", path, os.path.join(HERE, name + ".c"), "-lpthread",
                    "-lm"], check=True, timeout=120)
    return path


def compile_tools(directory):
    """Returns the paths of the programs that measurements run, and starts to watch for pauses."""
    pauses.start(compile_tool(directory, "pauses"))
    return [compile_tool(directory, name) for name in ("loadgen", "baseline", "fdatasync", "play", "replay")]


def command_of(bench, server, op, options):
    command = [bench.loadgen, "--protocol", server.protocol, "--port", str(server.port), "--op", op]
    for name, value in options.items():
        if value is True:
            command.append("--" + name.replace("_", "-"))
        elif value is not None:
            command += ["--" + name.replace("_", "-"), str(value)]
    return command


def finish(server, result):
    is_excused = (result["first_error"] == MEMCACHED_REFUSAL and server.name == "memcached"
                  and result["errors"] <= result["ops"] * REFUSED_SHARE_MAX)
    if result["errors"] and not is_excused:
        raise SystemExit(f"bench: {server.name}: {result['errors']} requests failed; the first error: "
                         f"{result['first_error']}")
    if result["ops"] == 0:
        raise SystemExit(f"bench: {server.name}: no reply was received")
    return result


class Started:
    """A running load generator. result() waits for it, and adds the server's CPU µs per operation and the pauses."""

    def __init__(self, bench, server, op, cpus=None, **options):
        self.server, self.command = server, command_of(bench, server, op, options)
        self.cpu, self.ticks, self.span = server.cpu_seconds(), server.user_share(), pauses.Span()
        pin = (lambda: os.sched_setaffinity(0, cpus)) if cpus else None
        self.process = subprocess.Popen(self.command, stdout=subprocess.PIPE, preexec_fn=pin)

    def result(self, timeout=700):
        try:
            out, _ = self.process.communicate(timeout=timeout)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()
            raise
        if self.process.returncode:
            raise SystemExit(f"bench: {self.server.name}: the load generator failed: {' '.join(self.command)}")
        cpu_after, ticks_after = self.server.cpu_seconds(), self.server.user_share()
        result = finish(self.server, json.loads(out))
        user, system = (after - before for after, before in zip(ticks_after, self.ticks))
        result["cpu"] = (cpu_after - self.cpu) * 1e6 / result["ops"]
        result["user"] = result["cpu"] * user / max(user + system, 1)
        result["paused"] = self.span.paused()
        return result


def run(bench, server, op, cpus=None, timeout=700, **options):
    """Runs the load generator to completion and returns its result."""
    return Started(bench, server, op, cpus, **options).result(timeout)


class Held:
    """A context manager that runs a load, and keeps its connections open and idle until the block ends."""

    def __init__(self, bench, server, op, **options):
        command = command_of(bench, server, op, dict(options, hold=True))
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.server = server

    def __enter__(self):
        line = self.process.stdout.readline()
        if not line:
            self.process.wait(10)
            raise SystemExit(f"bench: {self.server.name}: cannot keep the connections open")
        return finish(self.server, json.loads(line))

    def __exit__(self, *_):
        self.process.stdin.close()
        try:
            self.process.wait(30)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()
        self.process.stdout.close()
