"""This module provides clients for the tests of TLS."""
import contextlib
import ssl
import subprocess

from kit.wire import Closed


def run(*words, given=b"", **how):
    done = subprocess.run(list(map(str, words)), input=given, capture_output=True, timeout=60, check=False, **how)
    return done.returncode, (done.stdout + done.stderr).decode(errors="replace")


def is_served(node, tls, **how):
    try:
        with node.wire(tls=tls, **how) as wire:
            return wire.ask("PING") == "PONG"
    except (ssl.SSLError, ConnectionError, Closed):
        return False


def client_hello(context):
    out = ssl.MemoryBIO()
    with contextlib.suppress(ssl.SSLWantReadError):
        context.wrap_bio(ssl.MemoryBIO(), out, server_hostname="localhost").do_handshake()
    return out.read()
