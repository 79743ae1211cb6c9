"""This module provides a private network for a test: one network namespace per node, connected by a bridge.

The namespaces are unnamed and held only by this process's file descriptors, so they disappear however it exits. The
module needs root and iproute2, but no packet filter. Each namespace has a complete static neighbor table, and a
partition is an entry that points to an unused MAC address. Packets are therefore lost silently, in one direction only
if desired. Taking a link down disconnects its node from all others.
"""
import contextlib
import ctypes
import os
import subprocess
import threading

import pytest

from kit import programs

CLONE_NEWNET = 0x40000000
NOBODY = "02:00:00:00:00:ff"
_libc = ctypes.CDLL(None, use_errno=True)


def _call(function, *args):
    if getattr(_libc, function)(*args) != 0:
        number = ctypes.get_errno()
        raise OSError(number, f"{function}: {os.strerror(number)}")


def _own():
    return os.open("/proc/thread-self/ns/net", os.O_RDONLY | os.O_CLOEXEC)


class Namespace:
    """Inside `with namespace:`, the calling thread's new sockets and processes belong to this network namespace.

    Any thread may use it, and uses may be nested.
    """

    def __init__(self):
        self.local = threading.local()
        home = _own()
        try:
            _call("unshare", CLONE_NEWNET)
            self.fd = _own()
        finally:
            _call("setns", home, CLONE_NEWNET)
            os.close(home)
        self.path = f"/proc/{os.getpid()}/fd/{self.fd}"

    def __enter__(self):
        outer = self.local.__dict__.setdefault("outer", [])
        outer.append(_own())
        _call("setns", self.fd, CLONE_NEWNET)
        return self

    def __exit__(self, *_):
        home = self.local.outer.pop()
        _call("setns", home, CLONE_NEWNET)
        os.close(home)

    def ip(self, *lines):
        """Runs each line as an `ip` command inside the namespace."""
        with self:
            done = subprocess.run(["ip", "-batch", "-"], input="\n".join(lines), capture_output=True,
                                  text=True, timeout=30, check=False)
        assert done.returncode == 0, f"ip: {done.stderr.strip()}, of {lines}"

    def close(self):
        os.close(self.fd)


class Network:
    """A Network has namespaces for n nodes. host(i) is the address at which the other nodes reach node i."""

    def __init__(self, scene, n):
        programs.not_in_quick_tests("root")
        self.n, self.all = n, []
        scene.cleanups.append(self.close)
        try:
            for _ in range(n + 1):
                self.all.append(Namespace())
            self.hub = self.all.pop()
            self.connect()
        except (OSError, AssertionError) as error:
            pytest.skip(f"no network namespaces can be made here (root and iproute2 are needed): "
                        f"{error}")

    def connect(self):
        self.hub.ip("link add bridge type bridge", "link set bridge up",
                    *(f"link add to{i} type veth peer name eth0 netns {place.path}"
                      for i, place in enumerate(self.all)),
                    *(f"link set to{i} master bridge up" for i in range(self.n)))
        for i, place in enumerate(self.all):
            place.ip("link set lo up", f"link set eth0 address {self.mac(i)} up",
                     f"address add {self.host(i)}/24 dev eth0",
                     *(self.way(k, self.mac(k)) for k in range(self.n) if k != i))

    @staticmethod
    def host(i):
        return f"10.0.0.{i + 1}"

    @staticmethod
    def mac(i):
        return f"02:00:00:00:00:{i + 1:02x}"

    def way(self, to, mac):
        return f"neighbour replace {self.host(to)} lladdr {mac} nud permanent dev eth0"

    def lose(self, of, to):
        """Drops the packets from node `of` to node `to`. The opposite direction is not affected."""
        self.all[of].ip(self.way(to, NOBODY))

    def cut(self, i, others=None):
        """Drops packets in both directions between node i and the given nodes (by default, all others)."""
        for k in range(self.n) if others is None else others:
            if k != i:
                self.lose(i, k)
                self.lose(k, i)

    def heal(self):
        """Removes all partitions."""
        for i, place in enumerate(self.all):
            place.ip(*(self.way(k, self.mac(k)) for k in range(self.n) if k != i))

    def link(self, i, up):
        self.hub.ip(f"link set to{i} {'up' if up else 'down'}")

    def close(self):
        for place in [*self.all, *([self.hub] if hasattr(self, "hub") else [])]:
            with contextlib.suppress(OSError):
                place.close()
        self.all = []
