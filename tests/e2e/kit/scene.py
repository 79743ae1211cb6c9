"""This module provides Scene, the fixture that owns the servers and files of one test and removes them afterward."""
import errno
import functools
import itertools
import os
import pathlib
import random
import shutil
import socket
import tempfile

from kit import profile, where
from kit.node import Node

PORTS = 10_000  # Size of the port range that tests use.
SHARES = 24  # Number of disjoint subsets of that range, and so of test processes that can run in parallel.
_random = random.Random()  # This is separate from the global generator, which a suite may seed.


def _first_port():
    """Returns the start of a port range outside the kernel's ephemeral ports.

    An ephemeral port could be taken by a client before the server binds it. A client that connects to such a port could
    also get it as its source port and connect to itself.
    """
    try:
        with open("/proc/sys/net/ipv4/ip_local_port_range", encoding="ascii") as file:
            low, high = map(int, file.read().split())
    except OSError:
        low, high = 32768, 60999
    return max(low - PORTS, 1024) if low > PORTS // 2 else min(high + 1, 65536 - PORTS)


def _is_free(port):
    for family, host in ((socket.AF_INET, "127.0.0.1"), (socket.AF_INET6, "::1")):
        try:
            with socket.socket(family, socket.SOCK_STREAM) as taken:
                taken.bind((host, port))
        except OSError as error:
            if error.errno == errno.EADDRINUSE:
                return False
    return True


@functools.cache
def _share():
    """Returns the number of the port subset that this process owns.

    The process reserves it with an abstract socket, whose name is released when the process exits. If all subsets are
    reserved, it shares a random one and accepts the small risk of a collision.
    """
    holder = socket.socket(socket.AF_UNIX)
    for number in range(SHARES):
        try:
            holder.bind(f"\0loomcache-e2e-ports-{number}")
        except OSError:
            continue
        holder.detach()
        return number
    return _random.randrange(SHARES)


@functools.cache
def _own_ports():
    ports = range(_first_port() + _share(), min(_first_port() + PORTS, 65536), SHARES)
    return itertools.cycle(_random.sample(ports, len(ports)))


def free_port():
    """Returns a TCP port that is free on both loopback addresses.

    A port is returned again only after all other ports of this process, so a node that starts late still finds its own.
    """
    for port in itertools.islice(_own_ports(), PORTS // SHARES):
        if _is_free(port):
            return port
    raise AssertionError(f"no free port from {_first_port()} on")


PEER_OFFSET = 10_000  # A node's peer port is its client port plus this offset.


def _configuration_text(args, env):
    lines = [pathlib.Path(arg).read_text(errors="replace") if os.path.isfile(arg) else arg for arg in map(str, args)]
    return "\n".join(lines + [f"{name}={value}" for name, value in env.items()])


class Scene:
    def __init__(self, timers=None):
        self.timers = timers or {}  # See kit/profile.py.
        self.directory = pathlib.Path(tempfile.mkdtemp(prefix="loomcache-e2e-"))
        self.nodes = []
        self.cleanups = []  # These functions are called in reverse order when the test ends.

    def node(self, *args, wait=True, **options):
        """Starts a server on free ports. A setting is passed as section__key=value, such as storage__max_items=5.

        If a value is a function, such as free_port, each node calls it for a value of its own.
        """
        options = {name: value() if callable(value) else value for name, value in options.items()}
        for section in ("server", "health", "exporter.prometheus"):
            options.setdefault(section.replace(".", "_DOT_") + "__port", free_port())
        options.setdefault("server__threads", 8 if "thread" in where.sanitized() else 2)
        if "thread" in where.sanitized() and (options["server__threads"] or 0) > 8:
            # Some commands lock all partitions, and the deadlock detector follows at most 64 locks of a thread.
            options["env"] = {"TSAN_OPTIONS": f"{os.environ['TSAN_OPTIONS']}:detect_deadlocks=0",
                              **(options.get("env") or {})}
        timers = profile.options_for(self.timers, options, _configuration_text(args, options.get("env") or {}))
        node = Node(self, args, {**timers, **options})
        self.nodes.append(node)
        if wait:
            node.wait_ready()
        return node

    @staticmethod
    def port_with_peer():
        """Returns a free client port whose corresponding peer port is also free, and reserves both."""
        while True:
            port = free_port() - PEER_OFFSET
            if port >= 1024 and _is_free(port):
                return port

    def lone_member(self):
        """Returns the options of a cluster of one node, because a standalone node runs no discovery plugin."""
        return {"cluster__enabled": "true", "cluster__expect": 1, "cluster__replicas": 1, "cluster__port": free_port(),
                "server__persistence_enabled": "true", "persistence__dir": self.directory / "data"}

    def bare(self, *args, **how):
        """Starts the program with exactly these arguments."""
        node = Node(self, args, {}, **how)
        self.nodes.append(node)
        return node

    def file(self, name, text):
        path = self.directory / name
        if isinstance(text, bytes):
            path.write_bytes(text)
        else:
            path.write_text(text)
        return path

    def close(self):
        """Stops every server that is still running, asserts exit code 0, and checks all logs."""
        for node in self.nodes:
            if node.process.poll() is None:
                node.stop()
            node.check_log()

    def kill(self):
        for node in self.nodes:
            node.kill()
        while self.cleanups:
            self.cleanups.pop()()
        shutil.rmtree(self.directory, ignore_errors=True)

    def log_tails(self):
        """Returns the last log lines of the most recent servers, for a failure report."""
        return "\n".join(f"{node.err_path.name}: {line[:300]}"
                         for node in self.nodes[-3:] for line in node.log().splitlines()[-4:])

    def save_logs(self, directory):
        shutil.rmtree(directory, ignore_errors=True)
        directory.mkdir(parents=True)
        for node in self.nodes:
            shutil.copy(node.err_path, directory)
        for log in self.directory.glob("state/*.log"):  # These are the logs of the pods in kit/kubernetes.py.
            shutil.copy(log, directory)
