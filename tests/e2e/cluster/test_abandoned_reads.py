"""This suite tests that the nodes do not transfer the large replies of a client that has gone."""
import random
import re
import socket
import struct
import subprocess

import pytest

from kit.modes import cache_mode, on, sharded
from kit.pressure import MIB
from kit.until import until
from kit.wire import command

N_READS = 300
KEYS = [f"key:{i}" for i in range(6)]  # Each node has some of them.


def received_bytes(node):
    """Returns the bytes that have arrived on the node's open connections."""
    sockets = subprocess.check_output(["ss", "-tinpOH"], text=True).splitlines()
    return sum(int(n) for line in sockets if f"pid={node.process.pid}," in line
               for n in re.findall(r"bytes_received:(\d+)", line))


# A reply of 1 MiB is sent whole, and a larger one in chunks. MGET is divided among the groups.
@pytest.mark.parametrize("n_keys, value_mib", [(1, 1), (1, 4), (2, 2)])
@on(slow=(sharded, cache_mode), storage__max_memory="1GiB", server__threads=1)
def test_the_replies_for_a_client_that_has_gone_are_not_transferred(start_all, n_keys, value_mib):
    node, *others = start_all()
    value = random.randbytes(value_mib * MIB)
    reads = [("GET", key) for key in KEYS] if n_keys == 1 else [("MGET", *pair) for pair in zip(KEYS, KEYS[1:])]
    with node.wire() as wire, node.wire() as staying:
        assert all(wire.ask("SET", key, value) == "OK" for key in KEYS)
        received_before, idle_bytes = received_bytes(node), wire.info()["memory_connections"] + 100 * N_READS
        for other in others:
            other.pause()
        with node.wire() as gone:
            assert gone.ask("PING") == "PONG"
            node.pause()  # The reads of both clients then share their batches.
            gone.send(b"".join(command(*reads[i % len(reads)]) for i in range(N_READS)))
            staying.send(b"".join(command("GET", key) for key in KEYS))
            node.resume()
            until(lambda: wire.info()["memory_connections"] > idle_bytes, "the reads to begin")
            gone.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        until(lambda: wire.info()["connected_clients"] == 2, "the client to be gone")
        for other in others:
            other.resume()
        assert all(staying.reply() == value for _ in KEYS)
        until(lambda: wire.info()["memory_connections"] < idle_bytes, "the reads to end")
        assert all(wire.ask("GET", key) == value for key in KEYS)
        assert received_bytes(node) - received_before < N_READS * len(value) // 4
