"""This module provides helpers for the tests of source plugins. The source serves the prefix "r:"."""
import pathlib
import re
import subprocess

from kit import where
from kit.wire import Refused


def _ini(scene, options):
    options = {"prefix": "r:", "timeout": "15s", "threads": 1, **options}
    text = "[source.rows]\n" + "".join(f"{key} = {value}\n" for key, value in options.items())
    if "write" in options:
        text += f"[server]\npersistence_enabled = true\n[persistence]\ndir = wal-{len(scene.nodes)}\n"
    return scene.file(f"source-{len(scene.nodes)}.ini", text)


def connect(scene, settings=None, **options):
    """Starts a node whose source has these options, and returns a connection to it."""
    wire = scene.node(_ini(scene, options), env={"no_proxy": "*"}, **(settings or {})).wire()
    scene.cleanups.append(wire.close)
    return wire


def configuration_error(scene, **options):
    done = subprocess.run([where.program(), "--check-config", _ini(scene, options)], cwd=scene.directory,
                          capture_output=True, text=True, check=False)
    assert done.returncode == 2, (options, done)
    return done.stdout + done.stderr


def peak_mib(scene):
    """Returns the highest resident memory of the node, without its code."""
    status = pathlib.Path(f"/proc/{scene.nodes[0].process.pid}/status").read_text()
    kib = {name: int(n) for name, n in re.findall(r"(\w+):\s*(\d+) kB", status)}
    return (kib["VmHWM"] - kib["RssFile"]) >> 10


def load_error(wire, key):
    reply = wire.ask("GET", key)
    assert isinstance(reply, Refused), (key, reply)
    return reply


def write(wire, rows):
    """Writes {id: value} with one command, so that the rows can form one batch."""
    assert wire.ask("MSET", *(word for name, value in rows.items() for word in (f"r:{name}", value))) == "OK"


def dead_letters(wire):
    """Returns the fields of each dead letter as a dict of bytes. The connection must be in database 0."""
    replies = [wire.ask(*words) for words in (("SELECT", 15), ("XRANGE", "loom:dead-letter", "-", "+"), ("SELECT", 0))]
    return [{name.decode(): value for name, value in zip(fields[::2], fields[1::2])} for _, fields in replies[1]]


def rejected_ids(wire):
    return {letter["key"][2:].decode() for letter in dead_letters(wire)}
