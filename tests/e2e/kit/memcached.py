"""This module starts nodes with a memcached port and Debian's memcached, and has a raw connection to either."""
import collections
import os
import socket
import struct
import subprocess

from kit import programs
from kit.scene import free_port
from kit.until import until
from kit.wire import Closed, Wire

DATABASE = 1
PORT = {"protocol_DOT_memcached__port": free_port, "protocol_DOT_memcached__database": DATABASE}  # For any mode.
REFUSAL = b"ERROR Too many open connections"
HEADER = struct.Struct(">BBHBBHIIQ")
REQUEST_MAGIC, RESPONSE_MAGIC = 0x80, 0x81
OPCODES = {name: code for code, name in enumerate(
    "get set add replace delete incr decr quit flush getq noop version getk getkq append prepend stat setq addq "
    "replaceq deleteq incrq decrq quitq flushq appendq prependq verbosity touch gat gatq".split())}
OPCODES |= {"gatk": 0x23, "gatkq": 0x24}

# A Text is one line of a response, without its end. `data` is None unless the line announces a data block.
Text = collections.namedtuple("Text", "line data")
Packet = collections.namedtuple("Packet", "opcode data_type status opaque cas extras key value")
Item = collections.namedtuple("Item", "data flags cas")


def packet(name, key=b"", extras=b"", value=b"", cas=0, opaque=0):
    """Returns a request of the binary protocol. `name` is a key of OPCODES, or a number."""
    return HEADER.pack(REQUEST_MAGIC, OPCODES.get(name, name), len(key), len(extras), 0, 0,
                       len(extras) + len(key) + len(value), opaque, cas) + extras + key + value


class ServerError(Exception):
    """The response was SERVER_ERROR."""


class Connection(Wire):
    def _bytes(self, n):
        try:
            data = self.file.read(n)
        except ConnectionResetError as error:
            raise Closed() from error
        if len(data) != n:
            raise Closed()
        return data

    def text(self):
        line = self.line()
        words = line.split(b" ")
        if words[0] not in (b"VALUE", b"VA"):
            return Text(line, None)
        data = self._bytes(int(words[3 if words[0] == b"VALUE" else 1]) + 2)
        assert data.endswith(b"\r\n"), f"the data of {line} ends with {data[-20:]}"
        return Text(line, data[:-2])

    def packet(self):
        head = self._bytes(HEADER.size)
        if REFUSAL.startswith(head):  # The server cannot know the protocol of a connection that it refuses.
            raise ServerError(REFUSAL.decode())
        magic, opcode, n_key, n_extras, data_type, status, n_body, opaque, cas = HEADER.unpack(head)
        assert magic == RESPONSE_MAGIC and n_extras + n_key <= n_body, (magic, n_extras, n_key, n_body)
        body = self._bytes(n_body)
        return Packet(opcode, data_type, status, opaque, cas, body[:n_extras], body[n_extras:n_extras + n_key],
                      body[n_extras + n_key:])

    def request(self, line, data=None):
        """Sends a request of the text protocol, and returns the first Text of its response."""
        self.send(line.encode() + b"\r\n" + (b"" if data is None else data + b"\r\n"))
        response = self.text()
        if response.line == REFUSAL:
            raise ServerError(REFUSAL.decode())
        if response.line.startswith(b"SERVER_ERROR "):
            raise ServerError(response.line.decode().partition(" ")[2])
        return response

    def gets(self, key):
        """Returns an Item, or None for a miss."""
        line, data = self.request(f"gets {key}")
        if line == b"END":
            return None
        assert line.startswith(f"VALUE {key} ".encode()) and self.line() == b"END", line
        return Item(data, int(line.split()[2]), int(line.split()[4]))


def connect(node, **how):
    with node.place:
        return Connection(node.memcached_port, **how)


def start_memcached(scene):
    """Starts Debian's memcached, and returns its port. Its background threads are off, because they hold items."""
    port = free_port()
    process = subprocess.Popen([os.environ.get("MEMCACHED") or programs.required("memcached"), "-l", "127.0.0.1", "-p",
                                str(port), "-t", "1", "-m", "512", "-u", "root", "-o",
                                "no_lru_maintainer,no_lru_crawler"], stdin=subprocess.DEVNULL)
    scene.cleanups += [process.wait, process.kill]

    def listens():
        assert process.poll() is None, "memcached has ended"
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0
    until(listens, "memcached to listen")
    return port


def section():
    """Returns the options that open a memcached port of one node."""
    return {**PORT, "protocol_DOT_memcached__port": free_port()}


def leader_of(cluster):
    """Returns the index of the node that leads the first Raft group."""
    names = [cluster.name(i) for i in range(3)]
    some = next(i for i, node in enumerate(cluster.nodes) if node)
    return names.index(until(lambda: cluster.status(some)["leaders"][0], "a leader"))


def exchange(scene, requests, **options):
    """Starts a node with a memcached port, and returns all responses to the requests."""
    port = free_port()
    scene.node(protocol_DOT_memcached__port=port, protocol_DOT_memcached__database=0, **options)
    return responses_at(port, requests)


def responses_at(port, requests):
    with socket.create_connection(("127.0.0.1", port)) as connection, connection.makefile("rb") as responses:
        connection.sendall(requests + b"quit\r\n")
        return responses.read()
