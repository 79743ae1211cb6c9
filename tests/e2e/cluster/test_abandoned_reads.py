"""This suite tests that the nodes do not transfer the large replies of a client that has gone."""
import concurrent.futures
import random
import re
import socket
import struct
import subprocess
import threading

import pytest

from kit.modes import cache_mode, sharded
from kit.network import Network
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


def remote_slots(node):
    with node.wire() as wire:
        return {slot for first, last, (_, port, *_), *_ in wire.ask("CLUSTER", "SLOTS") if port != node.port
                for slot in range(first, last + 1)}


# A reply of 1 MiB is sent whole, and a larger one in chunks. MGET is divided among the groups, and GETEX is a write.
@pytest.mark.slow
@pytest.mark.parametrize("mode, name, value_mib", [
    pytest.param(mode, name, value_mib, id=f"{mode.name}-{name}-{value_mib}") for mode, name, value_mib in (
        (sharded, "GET", 1), (sharded, "GET", 4), (sharded, "MGET", 2), (sharded, "GETEX", 1), (cache_mode, "GET", 4),
        (cache_mode, "MGET", 2))])
def test_the_replies_for_a_client_that_has_gone_are_not_transferred(start_all, name, value_mib):
    node, *others = start_all(storage__max_memory="1GiB", server__threads=1)
    value = random.randbytes(value_mib * MIB)
    reads = [(name, *pair[:1 + (name == "MGET")]) for pair in zip(KEYS, KEYS[1:])]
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
        assert b"errorstat" not in wire.ask("INFO", "errorstats")


@pytest.mark.long
@pytest.mark.parametrize("value_mib", [1, 3])
def test_other_replies_do_not_starve_a_long_pipeline(scene, value_mib):
    """The links are so slow that the replies to single reads keep their queues long."""
    def read_until_done(other):
        while not done.is_set():
            assert other.ask("GET", f"{{{key}}}small") == value[:MIB]
            served.add(other)
    value, place = random.randbytes(value_mib * MIB), Network(scene, 1).all[0]
    done, served, readers = threading.Event(), set(), []
    with place:
        nodes = sharded.start_all(scene, storage__max_memory="1GiB", server__threads=1)
        # A batch that gets no reply for 10 s is sent again.
        wire, others = nodes[0].wire(limit_s=9), [nodes[0].wire() for _ in range(24)]
        key = next(key for key in KEYS if wire.ask("CLUSTER", "KEYSLOT", key) in remote_slots(nodes[0]))
        assert wire.ask("SET", key, value) == wire.ask("SET", f"{{{key}}}small", value[:MIB]) == "OK"
        lines = ["qdisc add dev lo root handle 1: htb", "class add dev lo parent 1: classid 1:1 htb rate 400mbit",
                 *(f"filter add dev lo parent 1: protocol ip u32 match ip {end} {port + 10000} 0xffff flowid 1:1"
                   for port in nodes.cluster.ports for end in ("sport", "dport"))]
        subprocess.run(["tc", "-batch", "-"], input="\n".join(lines), text=True, check=True)
    with concurrent.futures.ThreadPoolExecutor(len(others)) as pool:
        try:
            for other in others:  # Readers that began together would share one batch.
                readers.append(pool.submit(read_until_done, other))
                until(lambda: len(served) == len(readers), "the first reply to a reader")
            wire.send(command("GET", key) * (90 // value_mib))
            assert all(wire.reply() == value for _ in range(90 // value_mib))
        finally:
            done.set()
    assert not any(reader.exception() for reader in readers)
