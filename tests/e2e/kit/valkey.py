"""This module starts a real Valkey server for comparisons, and stops it when the test ends."""
import os
import socket
import subprocess

from kit import where
from kit.runner import Skip
from kit.scene import free_port
from kit.until import until


def start(scene):
    """Starts Valkey and returns its port.

    valkey-check-rdb is the server binary under another name, and its package installs no service.
    """
    program = os.environ.get("VALKEY_SERVER") or where.tool("valkey-server") or where.tool("valkey-check-rdb")
    if program is None:
        raise Skip("no valkey-server or valkey-check-rdb: scripts/setup test")
    port, log = free_port(), scene.folder / "valkey.log"
    with open(log, "wb") as out:
        process = subprocess.Popen(["valkey-server", "--port", str(port), "--bind", "127.0.0.1", "--save", ""],
                                   executable=program, cwd=scene.folder, stdin=subprocess.DEVNULL, stdout=out,
                                   stderr=out)
    scene.cleanups += [process.wait, process.kill]

    def listens():
        assert process.poll() is None, f"Valkey has ended: {log.read_text()[-1000:]}"
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0
    until(listens, "Valkey to listen")
    return port
