"""This suite tests large items: how they are received, and the memory that they take."""
import pathlib
import random
import re
import struct

import pytest

from kit import where
from kit.durable import NO_SYNC
from kit.memcached import DATABASE, PORT, connect, packet, section
from kit.modes import cache_mode, in_memory, on, replicated, sharded, with_a_wal
from kit.until import until

MIB, LARGE_ITEMS = 1 << 20, {"protocol_DOT_memcached__max_item_size": "64MiB"}
DATA = random.Random(1).randbytes(MIB)


def requests_of(key, data):
    """Returns a request in each form. The header of the item overwrites the key in the last two."""
    return [b"set %s 70000 0 %d\r\n%s\r\n" % (key, len(data), data),
            b"ms %s %d F70000\r\n%s\r\n" % (key, len(data), data),
            packet("set", key, struct.pack(">II", 70000, 0), data)]


@on(in_memory, slow=(with_a_wal, replicated, sharded, cache_mode), **PORT, **NO_SYNC)
def test_pipelined_items_arrive_intact(start_all):
    node = start_all()[0]
    sizes = 100_000, 32_700, 10, 32_768, 131_050, 20_000, 70_000, 900_000
    for form in range(3):
        items = {f"{form}:{size}": DATA[form:form + size] for size in sizes}
        with connect(node) as connection:
            connection.send(b"".join(requests_of(key.encode(), data)[form] for key, data in items.items()))
            for _ in items:
                assert connection.packet().status == 0 if form == 2 else connection.line() in (b"STORED", b"HD")
        with connect(node) as connection:
            assert {key: connection.gets(key)[:2] for key in items} == {key: (items[key], 70000) for key in items}
    with connect(node) as connection:
        for line in "append 0:100000 0 0 50000", "prepend 0:100000 0 0 50000":
            assert connection.request(line, DATA[-50_000:]).line == b"STORED"
        connection.send(b"set 0:100000 0 0 200000\r\n" + DATA[:200_000] + b"xx")
        assert connection.line() == b"CLIENT_ERROR bad data chunk"
        assert connection.gets("0:100000").data == DATA[-50_000:] + DATA[:100_000] + DATA[-50_000:]


def test_an_item_is_received_into_its_final_memory(scene):
    if where.sanitized():
        pytest.skip("a sanitizer has its own allocator")
    node, data = scene.node(**section(), **LARGE_ITEMS), DATA * 32

    def peak_bytes():
        return int(re.search(r"VmHWM:\s*(\d+)", pathlib.Path(f"/proc/{node.process.pid}/status").read_text())[1]) << 10
    before = peak_bytes()
    with connect(node) as connection:
        assert connection.request(f"set k 0 0 {len(data)}", data).line == b"STORED"
    assert peak_bytes() - before < 1.5 * len(data)


def test_the_overhead_is_below_a_page_or_a_seventh(scene):
    node = scene.node(**section())
    with connect(node) as connection, node.wire() as wire:
        assert wire.ask("SELECT", DATABASE) == "OK"
        for size, most in (20_000, 1000), (32_000, 1000), (50_000, 4200), (100_000, 4200), (500_000, 30_000):
            assert connection.request(f"set k 0 0 {size}", DATA[:size]).line == b"STORED"
            assert 0 < wire.ask("MEMORY", "USAGE", "k") - size < most, size


def test_an_announced_item_gets_memory_only_as_it_arrives(scene):
    node = scene.node(**section(), **LARGE_ITEMS)
    with connect(node) as connection, node.wire() as wire:
        def held_bytes():
            return max(map(int, re.findall(rb"qbuf=(\d+)", wire.ask("CLIENT", "LIST"))))
        connection.send(b"set k 0 0 60000000\r\n")
        assert until(held_bytes, "the line to arrive") < 4096
        connection.send(DATA[:100_000])
        until(lambda: held_bytes() > 100_000, "the data to arrive")
        assert held_bytes() < 2 * MIB


def test_items_that_have_hardly_begun_leave_the_memory_to_one_that_goes_on(scene):
    node, begun = scene.node(**section(), **LARGE_ITEMS), b"set k 0 0 3000000\r\n" + DATA[:5000]
    with connect(node) as connection, node.wire() as wire:
        connection.send(begun)
        until(lambda: b"tot-net-in=%d " % len(begun) in wire.ask("CLIENT", "LIST"), "the beginning to be read")
        assert max(map(int, re.findall(rb"tot-mem=(\d+)", wire.ask("CLIENT", "LIST")))) < 32 * len(begun)
