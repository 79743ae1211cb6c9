"""This module provides helpers for the tests of source plugins. The source serves the prefix "r:"."""
import subprocess

from kit import where
from kit.wire import Refused


def _ini(scene, options):
    options = {"prefix": "r:", "timeout": "15s", "threads": 1, **options}
    text = "[source.rows]\n" + "".join(f"{key} = {value}\n" for key, value in options.items())
    if "write" in options:
        text += "dead_letter = dead\n"
        text += f"[server]\npersistence_enabled = true\n[persistence]\ndir = wal-{len(scene.nodes)}\n"
    return scene.file(f"source-{len(scene.nodes)}.ini", text)


def connect(scene, **options):
    """Starts a node whose source has these options, and returns a connection to it."""
    wire = scene.node(_ini(scene, options), env={"no_proxy": "*"}).wire()
    scene.cleanups.append(wire.close)
    return wire


def configuration_error(scene, **options):
    done = subprocess.run([where.program(), "--check-config", _ini(scene, options)], cwd=scene.directory,
                          capture_output=True, text=True, check=False)
    assert done.returncode == 2, (options, done)
    return done.stdout + done.stderr


def load_error(wire, key):
    reply = wire.ask("GET", key)
    assert isinstance(reply, Refused), (key, reply)
    return reply


def write(wire, rows):
    """Writes {id: value} with one command, so that the rows can form one batch."""
    assert wire.ask("MSET", *(word for name, value in rows.items() for word in (f"r:{name}", value))) == "OK"


def rejected_ids(wire):
    return {fields[fields.index(b"key") + 1][2:].decode() for _, fields in wire.ask("XRANGE", "dead", "-", "+")}
