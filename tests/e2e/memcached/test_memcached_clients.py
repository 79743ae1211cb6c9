"""This suite runs memcached's own conformance test and real client libraries against the memcached port, in every mode.

The programs in libraries/ also pass with memcached itself. The long tests need `scripts/setup libraries`.
"""
import importlib.util
import subprocess
import sys

import pytest

from kit import node_js, programs, where
from kit.durable import NO_SYNC
from kit.memcached import PORT
from kit.modes import MODES, on
from kit.until import until

pytestmark = pytest.mark.slow

FOLDER = where.E2E / "libraries"


def output_of(*words):
    done = subprocess.run(list(map(str, words)), capture_output=True, text=True, timeout=200, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def require_login(node):
    """Gives the default user a password, and returns the name and the password of another user."""
    with node.wire() as wire:
        assert wire.ask("ACL", "SETUSER", "app", "on", ">secret", "~*", "+@all") == "OK"
        assert wire.ask("ACL", "SETUSER", "default", ">other") == "OK"

    def is_required():
        with node.wire() as wire:
            return wire.ask("PING").startswith("NOAUTH")
    until(is_required, "the password to apply")
    return "app", "secret"


def check_without_and_with_sasl(node, *program):
    assert output_of(*program, node.memcached_port) == "done\n"
    assert output_of(*program, node.memcached_port, *require_login(node)) == "done\n"


@on(*MODES, **PORT, **NO_SYNC)
@pytest.mark.timeout(120)
def test_memccapable_and_memjs(start):
    memccapable, node_program = programs.required("memccapable"), node_js.packages(FOLDER)
    node = start()
    output = output_of(memccapable, "-h", "127.0.0.1", "-p", node.memcached_port, "-t", 60, "-v")
    assert output.count("[pass]") == 54 and output.endswith("All tests passed\n"), output
    check_without_and_with_sasl(node, node_program, FOLDER / "memcached.mjs")


@on(long=MODES, **PORT, **NO_SYNC)
def test_php(start):
    check_without_and_with_sasl(start(), programs.required("php", "libraries"), FOLDER / "memcached.php")


@on(long=MODES, **PORT, **NO_SYNC)
def test_dalli(start):
    """Debian 12 has Dalli 3.0, which uses only the binary protocol. Debian 13 has 3.2, which adds the meta commands."""
    check_without_and_with_sasl(start(), programs.required("ruby", "libraries"), FOLDER / "memcached.rb")


@on(long=MODES, **PORT, **NO_SYNC)
def test_django(start):
    if not all(map(importlib.util.find_spec, ("django", "pymemcache"))):
        pytest.skip("Django or pymemcache is not installed. Run: scripts/setup libraries")
    assert output_of(sys.executable, FOLDER / "memcached_django.py", start().memcached_port) == "done\n"
