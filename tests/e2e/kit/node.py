"""This module controls one loomcache process: it starts it, connects to it, stops it and reads its output."""
import contextlib
import os
import pathlib
import signal
import subprocess
import threading
import urllib.error
import urllib.request

from kit import where
from kit.until import until
from kit.wire import Wire


def _clean_environment(extra):
    """Returns the environment for a node, without the caller's LOOMCACHE_ variables, which would affect the test."""
    kept = {k: v for k, v in os.environ.items() if not k.startswith("LOOMCACHE_")}
    if not where.has_wal():
        kept["LOOMCACHE_PLUGINS_DISABLE"] = "wal, cluster"
    kept.update(extra or {})
    return kept


def check_log(log):
    """Asserts that a node's log contains no sanitizer report and no failed assertion."""
    for word in ("ERROR: AddressSanitizer", "runtime error:", "ERROR: LeakSanitizer",
                 "WARNING: ThreadSanitizer", "assertion"):
        assert word not in log, log[max(0, log.find(word) - 200):][:4000]


class Node:
    n_started = 0

    def __init__(self, scene, args, options, env=None, prefix=()):
        env = options.pop("env", env)
        prefix = options.pop("prefix", prefix)
        program = options.pop("program", where.program())
        sets = []
        for name, value in options.items():
            section, key = name.replace("_DOT_", ".").split("__")
            if value is not None:
                sets += ["--set", f"{section}.{key}={value}"]
        self.port = options.get("server__port")
        self.health_port = options.get("health__port")
        self.metrics_port = options.get("exporter_DOT_prometheus__port")
        self.memcached_port = options.get("protocol_DOT_memcached__port")
        Node.n_started += 1
        self.out_path = scene.directory / f"out.{Node.n_started}"
        self.err_path = scene.directory / f"err.{Node.n_started}"
        self.code = None
        self.is_paused, self.pause_lock = False, threading.Lock()  # kit/stalls.py must not resume a paused node.
        self.tls = self.https = None  # The SSL contexts that wire() and http() use.
        self.place = contextlib.nullcontext()  # The node's network namespace, if it has its own.
        with open(self.out_path, "wb") as out, open(self.err_path, "wb") as err:
            self.process = subprocess.Popen(
                [*prefix, str(program), *map(str, args), *sets], stdin=subprocess.DEVNULL,
                stdout=out, stderr=err, env=_clean_environment(env), cwd=scene.directory)

    # --- waiting ---

    def wait_ready(self):
        until(self._ready, "the server to become ready", limit_s=20)
        return self

    def _ready(self):
        if self.process.poll() is not None:
            raise AssertionError(f"the server ended with {self.process.returncode}: {self.log()}")
        return " ready: " in self.log() or '"ready: ' in self.log()

    def wait_log(self, words):
        until(lambda: words in self.log(), f"the log to say '{words}'")

    def ended(self, limit_s=20):
        """Waits for the process to exit and returns its exit code."""
        return self.process.wait(limit_s)

    # --- stopping ---

    def stop(self, expect=0):
        self.process.send_signal(signal.SIGTERM)
        code = self.ended()
        assert code == expect, f"exit code {code} after SIGTERM: {self.log()[-2000:]}"

    def kill(self):
        if self.process.poll() is None:
            self.process.kill()
            self.process.wait(10)

    def pause(self):
        """Stops the node and waits for that, because its other threads run on until one has received the signal."""
        with self.pause_lock:
            self.is_paused = True
        self.process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def resume(self):
        self.process.send_signal(signal.SIGCONT)
        self.is_paused = False

    def check_log(self):
        check_log(self.log())

    # --- output and connections ---

    def cpu_s(self, with_kernel=True):
        """Returns the CPU time that the process has used."""
        fields = pathlib.Path(f"/proc/{self.process.pid}/stat").read_text().rpartition(")")[2].split()
        return (int(fields[11]) + with_kernel * int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def log(self):
        return self.err_path.read_text(errors="replace")

    def out(self):
        return self.out_path.read_text(errors="replace")

    def wire(self, **how):
        with self.place:
            return Wire(self.port, **{"tls": self.tls, **how})

    def info(self, *sections):
        """Calls Wire.info() on a new connection."""
        with self.wire() as wire:
            return wire.info(*sections)

    def http(self, path, port=None):
        """Sends an HTTP GET request and returns (status, body)."""
        url = f"http{'s' if self.https else ''}://127.0.0.1:{port or self.health_port}{path}"
        try:
            with self.place, urllib.request.urlopen(url, timeout=10, context=self.https) as answer:
                return answer.status, answer.read().decode()
        except urllib.error.HTTPError as error:
            return error.code, error.read().decode()

    def metrics(self):
        """Returns the metrics page as {'name{labels}': value}."""
        _, page = self.http("/metrics", self.metrics_port)
        lines = [line for line in page.splitlines() if line and not line.startswith("#")]
        return {line.rsplit(" ", 1)[0]: float(line.rsplit(" ", 1)[1]) for line in lines}

    def listens(self, path=None):
        """Tries the client port, or the Unix socket at `path`, whose file exists before it accepts connections."""
        try:
            Wire(path or self.port, limit_s=5).close()
            return True
        except (ConnectionRefusedError, FileNotFoundError):
            return False
