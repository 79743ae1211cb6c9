"""This module runs a real PostgreSQL server for one test."""
import contextlib
import fcntl
import os
import pathlib
import shutil
import signal
import subprocess
import tempfile

import pytest

from kit import programs, where
from kit.scene import free_port
from kit.until import until

SYSTEM = pathlib.Path("/")
NOBODY = 65534
# PostgreSQL refuses to run as root.
ACCOUNT = {"user": NOBODY, "group": NOBODY, "extra_groups": []} if os.geteuid() == 0 else {}
# Without fsync, a commit still survives the end of the server's processes.
SETTINGS = {"listen_addresses": "127.0.0.1", "unix_socket_directories": "", "fsync": "off", "autovacuum": "off",
            "jit": "off", "shared_buffers": "16MB", "dynamic_shared_memory_type": "mmap"}


def _installation():
    """Returns the root directory and the version of the server that is installed, or that scripts/setup unpacked."""
    for root in (SYSTEM, where.SOURCE / "build" / "tools"):
        versions = [path.parents[1].name for path in root.glob("usr/lib/postgresql/*/bin/postgres")]
        if versions:
            return root, max(versions, key=float)
    return pytest.skip("PostgreSQL is not installed. Run: scripts/setup ci")


class Postgres:
    """Postgres is a running server with an empty database. Keyword arguments are settings of the server."""

    def __init__(self, scene, **settings):
        programs.not_in_quick_tests("PostgreSQL")
        self._driver = pytest.importorskip("psycopg2", reason="psycopg2 is not installed. Run: scripts/setup ci")
        # The server's account cannot enter the directory of the scene.
        self.directory = pathlib.Path(tempfile.mkdtemp(prefix="loomcache-postgres-"))
        self.data = self.directory / "data"
        self.port = free_port()
        self.conninfo = f"host=127.0.0.1 port={self.port} user=postgres dbname=postgres"
        self.settings = {**SETTINGS, "port": self.port, **settings}
        self.process = self._session = None
        self._paused = []
        scene.cleanups += [lambda: shutil.rmtree(self.directory, ignore_errors=True), lambda: self.stop(crash=True)]
        root, version = _installation()
        if ACCOUNT and root != SYSTEM:  # The account may be unable to enter the source tree, too.
            for part in (f"usr/lib/postgresql/{version}", f"usr/share/postgresql/{version}"):
                shutil.copytree(root / part, self.directory / part, symlinks=True,
                                ignore=shutil.ignore_patterns("bitcode", "man", "*_and_*.so"))
            root = self.directory
        self._programs = root / f"usr/lib/postgresql/{version}/bin"
        self._create_data(where.work() / f"postgres-{version}")
        self.start()

    def _hand_over_files(self):
        if ACCOUNT:
            subprocess.run(["chown", "-R", f"{NOBODY}:{NOBODY}", self.directory], check=True)

    def _create_data(self, template):
        """Runs initdb only once per build directory, because it takes seconds."""
        with open(f"{template}.lock", "wb") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            if template.exists():
                subprocess.run(["cp", "-r", template, self.data], check=True)
                return
            self._hand_over_files()
            done = subprocess.run([self._programs / "initdb", "--no-sync", "--auth=trust", "--username=postgres",
                                   "--encoding=UTF8", "--locale=C", "--wal-segsize=1", self.data],
                                  cwd=self.directory, env={"TZ": "UTC"}, capture_output=True, text=True, **ACCOUNT)
            assert done.returncode == 0, done.stderr
            os.rename(shutil.copytree(self.data, f"{template}.part", dirs_exist_ok=True), template)

    def start(self):
        """Starts the server with the same port and data, and waits until it accepts queries."""
        self._hand_over_files()
        with open(self.directory / "log", "ab") as out:
            self.process = subprocess.Popen(
                [self._programs / "postgres", "-D", self.data, *(f"--{k}={v}" for k, v in self.settings.items())],
                cwd=self.directory, env={}, stdin=subprocess.DEVNULL, stdout=out, stderr=out, **ACCOUNT)

        def session():
            assert self.process.poll() is None, f"PostgreSQL has ended: {self.log()[-1000:]}"
            with contextlib.suppress(self._driver.OperationalError):
                return self.connect()
        self._session = until(session, "PostgreSQL to accept connections", limit_s=60)

    def stop(self, crash=False):
        """Ends all sessions and the server. After a crash, the next start recovers from the server's WAL."""
        self.resume()
        if self._session:
            self._session.close()
        if self.process:
            self.process.send_signal(signal.SIGQUIT if crash else signal.SIGINT)
            self.process.wait(60)

    def pause(self):
        """Stops every process of the server with SIGSTOP. Connections stay open, and sql() must not be called."""
        self.process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WNOWAIT)  # It can now create no further child.
        for entry in pathlib.Path("/proc").glob("[0-9]*"):  # Each child has its own process group.
            with contextlib.suppress(OSError):
                if int((entry / "stat").read_bytes().rsplit(b")", 1)[1].split()[1]) == self.process.pid:
                    os.kill(int(entry.name), signal.SIGSTOP)
                    self._paused.append(int(entry.name))
        self._paused.append(self.process.pid)

    def resume(self):
        while self._paused:
            os.kill(self._paused.pop(0), signal.SIGCONT)

    def connect(self):
        """Returns a new psycopg2 connection in autocommit mode."""
        session = self._driver.connect(self.conninfo, connect_timeout=30)
        session.autocommit = True
        return session

    def sql(self, text, *parameters):
        """Runs statements, always in the same session, and returns the rows of the last one as a list of tuples.

        Each %s stands for one parameter. Columns have Python's types: str for text, bytes for bytea, None for NULL.
        """
        with self._session.cursor() as cursor:
            cursor.execute(text, parameters or None)
            rows = cursor.fetchall() if cursor.description else []
        return [tuple(bytes(column) if isinstance(column, memoryview) else column for column in row) for row in rows]

    def log(self):
        return (self.directory / "log").read_text(errors="replace")
