"""This module starts the launcher under the name redis-server, and writes small files in the formats of Redis."""
import contextlib
import subprocess

from kit import programs, where
from kit.node import Node
from kit.scene import free_port
from kit.until import until
from kit.wire import Refused, Wire

SMALL_FILES = {"LOOMCACHE_PERSISTENCE_SEGMENT_SIZE": "1MiB"}  # The node fills each segment with zeros.


def program(name="redis-server"):
    return where.build() / "launcher" / name


def bare(scene, *args, **how):
    """Like Scene.bare(), for the launcher."""
    scene.nodes.append(Node(scene, args, {"program": program()}, **how))
    return scene.nodes[-1]


def start(scene, *args, wait=True, env=None, prefix=()):
    """Starts a node in the scene's directory. Node.log() has both of its output streams."""
    port = free_port()
    node = bare(scene, *args, "--port", port, prefix=(*prefix, "sh", "-c", 'exec "$0" "$@" >&2'),
                env={**SMALL_FILES, **(env or {})})
    node.port = port
    return node.wait_ready() if wait else node


def refusal(scene, *args, **how):
    """Returns the messages of a start that must fail."""
    node = start(scene, *args, wait=False, **how)
    until(lambda: node.process.poll() is not None or " ready: " in node.log(), "the launcher to exit")
    assert node.process.poll() == 1, node.log()
    return node.log()


def run(scene, *args, given="", env=None):
    return subprocess.run([program(), *map(str, args)], cwd=scene.directory, input=given, env=env or {}, text=True,
                          capture_output=True, check=False, timeout=60)


def rdb(**strings):
    """Returns an RDB file without a checksum."""
    def string(text):
        return b"\x80" + len(text).to_bytes(4, "big") + text.encode()
    return b"REDIS0009\xfe\0" + b"".join(b"\0" + string(k) + string(v) for k, v in strings.items()) + b"\xff" + bytes(8)


@contextlib.contextmanager
def real_redis(directory, args, server=None):
    """Runs a real Redis in the directory, and yields a connection to it."""
    port = free_port()

    def connect():
        try:
            wire = Wire(port)
        except ConnectionRefusedError:
            return None
        return wire if wire.ask("PING") == "PONG" else wire.close()
    with subprocess.Popen([server or programs.required("redis-server"), *map(str, args), "--port", str(port)],
                          cwd=directory, stdout=subprocess.DEVNULL) as process:
        try:
            with until(connect, "Redis to start") as wire:
                yield wire
        finally:
            process.terminate()


def in_redis(directory, args, *commands, server=None):
    """Sends the commands to a real Redis in the directory, and shuts it down. Returns the replies."""
    with real_redis(directory, args, server) as wire:
        replies = [wire.ask(*words) for words in commands]
    assert not any(isinstance(reply, Refused) for reply in replies), replies
    return replies
