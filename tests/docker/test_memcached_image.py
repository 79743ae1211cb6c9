"""These tests check the Dockerfile's target "memcached" with commands that were written for the official image."""
import contextlib
import socket

import pytest

from guide import commands
from scene import CLOSED, TIMEOUT, Scene, docker, inspect
from kit.until import until

pytestmark = [TIMEOUT, pytest.mark.slow]
IMAGE = "loomcache:1.0-memcached"
LARGE = b"set k 0 0 1500000\r\n" + bytes(1500000) + b"\r\n"
LOGIN = "echo app:secret >~/users && memcached -Y ~/users"
# Each row has the words after "docker run", a request, and the beginning of its response.
CASES = [
    ([IMAGE], LARGE, b"SERVER_ERROR"), ([*CLOSED, IMAGE, "memcached", "-m", "64", "-I", "2m"], LARGE, b"STORED"),
    ([IMAGE, "-m 64", "-I 2m"], LARGE, b"STORED"), (["--entrypoint", "memcached", IMAGE, "-I", "2m"], LARGE, b"STORED"),
    ([IMAGE, "sh", "-c", LOGIN], b"set login 0 0 10\r\napp secret\r\n", b"STORED"),
]


def response(port, request):
    """Returns None while only Docker's proxy listens."""
    with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port), 20) as client:
        client.sendall(request)
        return client.makefile("rb").readline()
    return None


def test_commands_of_the_official_image(engine, image):
    build, = commands("docker.md", "Replace a memcached container")
    Scene(engine).build(build)
    for words, request, expected in CASES:
        name = docker("run", "-d", "-p", "127.0.0.1::11211", *words)
        try:
            port = int(docker("port", name, "11211").rpartition(":")[2])
            assert until(lambda: response(port, request), f"a response from {words}").startswith(expected)
            assert docker("exec", name, "id", "-u") != "0"
            stats = docker("exec", name, "sh", "-c", "echo stats | timeout 20 nc 127.0.0.1 11211")
            assert ("CLIENT_ERROR unauthenticated" if "-Y" in " ".join(words) else "STAT pid") in stats
            assert docker("exec", name, "sh", "-c", "nc -z 127.0.0.1 11211 && ! nc -z 127.0.0.1 1 && echo ok") == "ok"
            docker("stop", name)  # Docker kills a container after 10 s.
            assert inspect(name, ".State.ExitCode") == 0
        finally:
            docker("rm", "-f", name)
