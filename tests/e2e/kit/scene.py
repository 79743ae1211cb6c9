"""scene.py - the servers and files of one test, gone when the test is."""
import errno
import functools
import pathlib
import random
import shutil
import socket
import tempfile

from kit.node import Node


PORTS = 10_000  # how many are chosen from
SHARES = 8  # of them: so many processes can run tests side by side
_given = set()
_random = random.Random()  # not the one that a suite may seed


def _first_port():
    """Ports that the kernel gives to nobody by itself: neither to a client, which would have it before
    its user has, nor to one that asks for this very port, and so is connected with itself."""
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
    """Which ports are this process' own.  It holds them by an abstract socket, whose name is free again
    when the process ends.  Where all are held, two processes take the small risk of sharing."""
    holder = socket.socket(socket.AF_UNIX)
    for number in range(SHARES):
        try:
            holder.bind(f"\0loomcache-e2e-ports-{number}")
        except OSError:
            continue
        holder.detach()
        return number
    return _random.randrange(SHARES)


def free_port():
    """A TCP port that nobody has on either loopback; taken by its user soon after. Never the same
    twice, so that the three of a node differ."""
    first = _first_port()
    for i in range(2 * PORTS):
        if i == PORTS:  # a long run has had them all: those of its first tests are free again
            _given.clear()
        port = _random.randrange(first + _share(), min(first + PORTS, 65536), SHARES)
        if port not in _given and _is_free(port):
            _given.add(port)
            return port
    raise AssertionError(f"no free port from {first} on")


PEER_OFFSET = 10_000  # a node's port for its peers, less its port for clients


class Scene:
    def __init__(self):
        self.folder = pathlib.Path(tempfile.mkdtemp(prefix="loomcache-e2e-"))
        self.nodes = []
        self.cleanups = []  # called when the test has ended, last one first

    def node(self, *args, wait=True, **options):
        """Starts a server. Options are written as storage__max_items=5; ports are chosen."""
        for section in ("server", "health", "exporter.prometheus"):
            options.setdefault(section.replace(".", "_DOT_") + "__port", free_port())
        options.setdefault("server__threads", 2)
        node = Node(self, args, options)
        self.nodes.append(node)
        if wait:
            node.wait_ready()
        return node

    @staticmethod
    def port_with_peer():
        """A port whose partner, for the other nodes of a cluster, is free as well, and is given to nobody."""
        while True:
            port = free_port() - PEER_OFFSET
            if port >= 1024 and port not in _given and _is_free(port):
                _given.add(port)
                return port

    def bare(self, *args, **how):
        """Starts the program with exactly these arguments."""
        node = Node(self, args, {}, **how)
        self.nodes.append(node)
        return node

    def file(self, name, text):
        path = self.folder / name
        if isinstance(text, bytes):
            path.write_bytes(text)
        else:
            path.write_text(text)
        return path

    def close(self):
        """The orderly end: every server that still runs must stop with exit code 0."""
        for node in self.nodes:
            if node.process.poll() is None:
                node.stop()
            node.check_log()

    def kill(self):
        for node in self.nodes:
            node.kill()
        while self.cleanups:
            self.cleanups.pop()()
        shutil.rmtree(self.folder, ignore_errors=True)

    def last_words(self):
        """The end of the last servers' logs, for a failure's reason."""
        said = ""
        for node in self.nodes[-3:]:
            lines = node.log().splitlines()[-4:]
            said += "".join(f"\n       | {line[:300]}" for line in lines)
        return said
