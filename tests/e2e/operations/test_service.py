"""This suite tests a node as a systemd service: the notifications that it sends, and the installed unit file."""
import os
import re
import socket
import subprocess

import pytest

from kit import where
from kit.durable import Durable
from kit.until import until

UNIT = where.SOURCE / "deploy" / "systemd" / "loomcache.service.in"


class Manager:
    """A Manager acts as systemd and receives the notifications on NOTIFY_SOCKET."""

    def __init__(self, scene):
        self.path = scene.directory / "notify"
        self.socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.socket.bind(str(self.path))
        self.socket.settimeout(20)
        scene.cleanups.append(self.socket.close)

    def received(self):
        return self.socket.recv(4096).decode().splitlines()

    def silent(self):
        self.socket.setblocking(False)
        try:
            return self.socket.recv(4096) and False
        except BlockingIOError:
            return True
        finally:
            self.socket.settimeout(20)


def test_ready_and_stopping(scene):
    manager = Manager(scene)
    node = scene.node(env={"NOTIFY_SOCKET": str(manager.path)}, wait=False)
    assert "READY=1" in manager.received()
    assert node.listens() and node.http("/readyz")[0] == 200
    node.stop()
    assert "STOPPING=1" in manager.received()
    assert manager.silent()


def test_not_ready_before_the_data_are_there(scene):
    manager = Manager(scene)
    durable = Durable(scene, env={"NOTIFY_SOCKET": str(manager.path)})
    node = durable.start()
    with node.wire() as wire:
        assert wire.ask("SET", "a", "b") == "OK"
    assert "READY=1" in manager.received()
    node.stop()
    assert "STOPPING=1" in manager.received()
    durable.start(wait=False)
    assert "READY=1" in manager.received()
    with durable.node.wire() as wire:
        assert wire.ask("GET", "a") == b"b"


def test_a_manager_that_is_gone_is_no_reason_to_end(scene):
    node = scene.node(env={"NOTIFY_SOCKET": str(scene.directory / "nobody")})
    until(lambda: "the service manager at NOTIFY_SOCKET" in node.log(), "the warning")
    assert node.listens()


@pytest.mark.slow
@pytest.mark.needs_wal
def test_the_unit_is_installed_with_its_paths(scene):
    for prefix, etc in (("/usr", "/etc"), ("/opt/loom", "/opt/loom/etc")):
        out = scene.directory / prefix.strip("/").replace("/", "-")
        done = subprocess.run(["cmake", "--install", where.build(), "--prefix", prefix],
                              env={**os.environ, "DESTDIR": str(out)}, capture_output=True,
                              text=True, check=False, timeout=60)
        assert done.returncode == 0, done.stderr
        unit = (out / prefix[1:] / "lib/systemd/system/loomcache.service").read_text()
        assert f"ExecStart={prefix}/bin/loomcache {etc}/loomcache/loomcache.ini" in unit
        assert not re.search(r"@\w+@", unit), unit
        assert (out / etc[1:] / "loomcache/loomcache.ini").exists()
        assert (out / prefix[1:] / "share/man/man5/loomcache.ini.5").exists()
        assert (out / prefix[1:] / "share/loomcache/rules.yml").exists()


def test_the_unit_closes_doors():
    unit = dict(re.findall(r"^(\w+)=(.*)$", UNIT.read_text(), re.M))
    assert unit["Type"] == "notify" and unit["DynamicUser"] == "yes"
    for door in ("NoNewPrivileges", "ProtectHome", "PrivateTmp", "PrivateDevices", "ProtectClock",
                 "LockPersonality", "MemoryDenyWriteExecute", "RestrictNamespaces"):
        assert unit[door] == "yes", door
    assert unit["ProtectSystem"] == "strict" and unit["CapabilityBoundingSet"] == ""
    assert re.findall(r"^SystemCallFilter=(.*)", UNIT.read_text(), re.M) == ["@system-service seccomp", "~@privileged"]
    # The documented time limits of the shutdown phases are 200 ms, 3, 11, 10, 10 and 10 s.
    assert int(unit["TimeoutStopSec"].rstrip("s")) >= 60
