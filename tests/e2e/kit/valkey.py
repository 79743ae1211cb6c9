"""This module starts a real Valkey server for comparisons, and stops it when the test ends."""
import os
import socket
import subprocess

import pytest

from kit import programs, where
from kit.scene import free_port
from kit.until import until


def recent(name):
    """Returns the path of Redis 8.8 or Valkey 9.1, for the long stage. name is "redis" or "valkey"."""
    path = where.SOURCE / "build" / "tools" / f"bench-{name}-server" / "bin" / f"{name}-server"
    if not path.exists():
        pytest.skip(f"the newest {name}-server is not installed. Run: scripts/setup services")
    return path


def start(scene, *options, program=None):
    """Starts Valkey and returns its port.

    valkey-check-rdb is the server binary under another name, and its package installs no service.
    """
    programs.not_in_quick_tests("Valkey")
    program = program or os.environ.get("VALKEY_SERVER")
    program = program or where.tool("valkey-server") or where.tool("valkey-check-rdb")
    if program is None:
        pytest.skip("no valkey-server or valkey-check-rdb: scripts/setup ci")
    port, log = free_port(), scene.directory / "valkey.log"
    with open(log, "wb") as out:
        process = subprocess.Popen(["valkey-server", "--port", str(port), "--bind", "127.0.0.1", "--save", "",
                                    *map(str, options)],
                                   executable=program, cwd=scene.directory, stdin=subprocess.DEVNULL, stdout=out,
                                   stderr=out)
    scene.cleanups += [process.wait, process.kill]

    def listens():
        assert process.poll() is None, f"Valkey has ended: {log.read_text()[-1000:]}"
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0
    until(listens, "Valkey to listen")
    return port
