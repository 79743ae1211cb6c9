"""This module provides a raw RESP connection, which can also send malformed input.

Replies are returned as str (simple strings), bytes (bulk strings), int, None, list or dict (RESP3). An error reply is
returned as Refused and is not raised, so that tests can inspect its text.
"""
import os
import re
import select
import socket
import struct


class Refused(str):
    """Refused is the text of an error reply, without the leading minus sign."""


class Closed(Exception):
    """The server closed the connection."""


def command(*words):
    out = [b"*%d\r\n" % len(words)]
    for word in words:
        word = word if isinstance(word, bytes) else str(word).encode()
        out.append(b"$%d\r\n%s\r\n" % (len(word), word))
    return b"".join(out)


def parse_info(reply):
    """Returns {field: value} for a reply of INFO. An integer becomes an int, and any other value stays a str."""
    fields = (line.split(":", 1) for line in reply.decode(errors="replace").split("\r\n") if ":" in line)
    return {name: int(value) if re.fullmatch(r"-?\d+", value) else value for name, value in fields}


class Wire:
    def __init__(self, port, host="127.0.0.1", limit_s=60, receive_bytes=None, tls=None, name="localhost"):
        """Connects to a TCP port, or to a Unix socket if `port` is a path."""
        is_unix = isinstance(port, os.PathLike)
        family = socket.AF_UNIX if is_unix else socket.AF_INET6 if ":" in host else socket.AF_INET
        self.socket = socket.socket(family, socket.SOCK_STREAM)
        if receive_bytes:
            self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, receive_bytes)
        self.socket.settimeout(limit_s)
        self.socket.connect(os.fspath(port) if is_unix else (host, port))
        if not is_unix:
            self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls is not None:
            self.socket = tls.wrap_socket(self.socket, server_hostname=name)
        self.file = self.socket.makefile("rb", 1 << 16)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def close(self):
        self.file.close()
        self.socket.close()

    def send(self, data):
        self.socket.sendall(data)

    def line(self):
        try:
            line = self.file.readline()
        except ConnectionResetError as error:
            raise Closed() from error
        if not line.endswith(b"\r\n"):
            raise Closed()
        return line[:-2]

    def _bulk(self, n):
        body = self.file.read(n + 2)
        if len(body) != n + 2:
            raise Closed()
        return body[:-2]

    def reply(self):
        line = self.line()
        kind, rest = line[:1], line[1:]
        if kind == b"+":
            return rest.decode()
        if kind == b"-":
            return Refused(rest.decode(errors="replace"))  # The error may quote a binary argument.
        if kind == b":":
            return int(rest)
        if kind == b"$":
            return None if rest == b"-1" else self._bulk(int(rest))
        if kind == b"=":
            return self._bulk(int(rest))[4:]
        if kind in (b"*", b">", b"~"):
            return None if rest == b"-1" else [self.reply() for _ in range(int(rest))]
        if kind == b"%":
            return {self.reply(): self.reply() for _ in range(int(rest))}
        if kind == b"_":
            return None
        if kind == b"#":
            return rest == b"t"
        if kind == b",":
            return float(rest)
        raise AssertionError(f"not a reply: {line[:80]!r}")

    def ask(self, *words):
        self.send(command(*words))
        return self.reply()

    def info(self, *sections):
        """Returns the fields of INFO, as parse_info() does."""
        reply = self.ask("INFO", *sections)
        assert not isinstance(reply, Refused), reply
        return parse_info(reply)

    def is_over(self):
        """Returns True if the server has closed the connection. Call it only when no reply is outstanding."""
        return bool(select.select([self.socket], [], [], 0)[0])

    def quiet_s(self):
        """Returns the time since the kernel last received data, which may be long before the test read them."""
        info = self.socket.getsockopt(socket.SOL_TCP, socket.TCP_INFO, 56)
        return struct.unpack_from("I", info, 52)[0] / 1000  # This is tcpi_last_data_recv.

    def is_closed(self, limit_s=20):
        """Discards all input. Returns True if the server closes the connection before the socket times out."""
        self.socket.settimeout(min(self.socket.gettimeout(), limit_s))  # Later, an unrelated timeout may close it.
        try:
            while self.file.read(1 << 16):
                pass
            return True
        except ConnectionResetError:
            return True
        except TimeoutError:
            return False


def on_each_thread(node, n_threads=3):
    """Returns one connection for each I/O thread of a node."""
    by_thread, spare = {}, []
    while len(by_thread) < n_threads:
        spare.append(wire := node.wire())
        by_thread.setdefault(wire.ask("CLIENT", "INFO").split(b"io-thread=")[1].split()[0], wire)
    return list(by_thread.values())
