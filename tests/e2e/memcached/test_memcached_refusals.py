"""This suite tests that a refused write never leaves a memcached client with stale data, even with noreply."""
import contextlib
import socket
import struct

import pytest

from kit import where
from kit.durable import NO_SYNC
from kit.memcached import PORT, connect, packet, responses_at, section
from kit.modes import MODES, on, with_a_wal_in_groups

TOO_LARGE, NO_MEMORY = b"SERVER_ERROR object too large for cache", b"SERVER_ERROR out of memory storing object"
# An item of LARGE bytes is allowed, but does not fit.
LIMITS = {"storage__max_memory": "1MiB", "protocol_DOT_memcached__max_item_size": "2MiB"}
LARGE, OVERSIZED = bytes(1_500_000), bytes(2_100_000)


def text(line, data):
    return b"%s\r\n%s\r\n" % (line % len(data), data)


def binary(name, data):
    return packet(name, b"k", struct.pack(">II", 0, 0), data)


@on(*MODES[:2], long=(*MODES[2:], with_a_wal_in_groups), **PORT, **NO_SYNC, **LIMITS)
def test_a_refused_set_removes_the_old_value(start):
    """The read is in the same pipeline, so it must not overtake the removal."""
    node, old = start(), text(b"set k 0 0 %d", b"old")
    for data, error, status in (OVERSIZED, TOO_LARGE, 0x03), (LARGE, NO_MEMORY, 0x82):
        for line, errors in ((b"set k 0 0 %d", [error]), (b"set k 0 0 %d noreply", []), (b"ms k %d q", [error]),
                             (b"ms aw== %d b MR k", [error])):
            assert responses_at(node.memcached_port, old + text(line, data) + b"get k\r\nmg k\r\n").splitlines() == \
                [b"STORED", *errors, b"END", b"EN"], line
        with connect(node) as connection:
            for name in "set", "setq":
                connection.send(binary("setq", b"old") + binary(name, data) + packet("get", b"k"))
                refusal = connection.packet()
                assert (refusal.status, refusal.key, connection.packet().status) == (status, b"", 1), name
            connection.send(binary("setq", b"old") + binary("replaceq", data) + packet("get", b"k"))
            assert (connection.packet().status, connection.packet().value) == (status, b"old")
        assert responses_at(node.memcached_port, text(b"replace k 0 0 %d", data) + b"mg k v\r\n").splitlines() == \
            [error, b"VA 3", b"old"]


@on(*MODES[:2], long=MODES[2:4], **PORT, **NO_SYNC, storage__max_memory="1MiB", eviction__policy="noeviction")
def test_a_full_node_stores_or_removes_each_item_of_a_pipeline(start):
    node, keys = start(), [b"k%d" % i for i in range(40)]
    with connect(node) as connection:
        connection.send(b"".join(text(b"set %s 0 0 %%d noreply" % key, b"old") for key in keys))
        for size in 20_000, 1000:
            connection.send(b"".join(text(b"set %d:%d 0 0 %%d noreply" % (size, i), bytes(size)) for i in range(250)))
        for i, key in enumerate(keys):
            # The second set may fit.
            after = [text(b"set %s 0 0 %%d" % key, b"new")] * (i % 2)
            connection.send(b"".join([text(b"set %s 0 0 %%d noreply" % key, bytes(30_000)), *after,
                                      b"mg %s v\r\n" % key]))
            is_stored = after and connection.line() == b"STORED"
            assert connection.text() == ((b"VA 3", b"new") if is_stored else (b"EN", None)), key
    # The client may leave at once.
    with connect(node) as connection:
        assert connection.request("mg 20000:0").line == b"HD"
    assert responses_at(node.memcached_port, text(b"set 20000:0 0 0 %d noreply", bytes(200_000))) == b""
    assert responses_at(node.memcached_port, b"mg 20000:0\r\n") == b"EN\r\n"


@on(*MODES[:2], long=MODES[2:4], **PORT, **NO_SYNC, storage__max_memory="1MiB", eviction__policy="noeviction")
def test_a_refusal_removes_only_its_own_key_even_if_the_connection_ends(start):
    node, keys = start(), [b"k%d" % i for i in range(200)]

    def sets(names, data):
        return b"".join(text(b"set %s 0 0 %%d noreply" % name, data) for name in names)
    responses_at(node.memcached_port, sets(keys, b"old") + sets([b"f%d" % i for i in range(1100)], bytes(1000)))
    with connect(node) as connection:
        connection.send(sets([b"new%d" % i for i in range(100)], bytes(30_000)) + sets(keys, b"new") + b"mn\r\n")
        assert connection.line() == b"MN"
        # The refused add ends the connection, but only after the later sets have run.
        connection.send(text(b"add other 0 0 %d noreply", bytes(30_000)) + sets(keys[:1], bytes(30_000)) +
                        sets(keys[1:2], b"end"))
        assert connection.is_closed()
    found = responses_at(node.memcached_port, b"".join(b"mg %s v\r\n" % key for key in keys))
    assert found.count(b"new") >= len(keys) - 2 and found.startswith(b"EN") == (b"end" in found)


def test_replies_behind_a_follow_up_do_not_pile_up(scene):
    if where.sanitized():
        pytest.skip("a sanitizer has its own allocator")
    node, size, n = scene.node(**section(), server__process_memory_max="96MiB"), 15_000, 10_000
    responses_at(node.memcached_port, text(b"set b 0 0 %d", bytes(size)) + text(b"set l 0 0 %d", b"v"))
    for first in b"md l I\r\nmg l\r\n", b"lru_crawler metadump all\r\n":
        assert len(responses_at(node.memcached_port, first + b"get" + b" b" * n + b"\r\n")) > n * size


def test_another_error_of_a_noreply_write_closes_the_connection(scene):
    node = scene.node(**section(), **LIMITS, protocol_DOT_memcached__user="app",
                      users__app="on nopass ~k ~n %R~read +@memcached")
    port, set_old = node.memcached_port, text(b"set k 0 0 %d", b"old")
    for request in (text(b"set read 0 0 %d noreply", b"v"), text(b"set read 0 0 %d noreply", OVERSIZED),
                    text(b"replace k 0 0 %d noreply", LARGE), text(b"append k 0 0 %d noreply", OVERSIZED),
                    b"delete read noreply\r\n", b"incr read 1 noreply\r\n", b"touch read 1 noreply\r\n",
                    b"flush_all noreply\r\n", b"flush_all 9 noreply\r\n", b"cache_memlimit 9 noreply\r\n"):
        with connect(node) as connection:
            connection.send(set_old + request + b"mn\r\n")
            assert connection.line() == b"STORED" and connection.is_closed(), request[:40]
    node.wait_log("protocol memcached cannot report an error: NOPERM")
    # These are no failures of the server, and the quiet forms report theirs.
    assert responses_at(port, b"incr k 1 noreply\r\ndelete n noreply\r\n" + text(b"add k 0 0 %d noreply", b"v") +
                        b"mn\r\n") == b"MN\r\n"
    lines = responses_at(port, text(b"ms read %d q", b"v") + text(b"ms read %d q", OVERSIZED) +
                         b"md read q\r\nma read q\r\nmg read T1 q\r\nmn\r\n").splitlines()
    assert [line[:19] for line in lines] == [b"SERVER_ERROR NOPERM"] * 5 + [b"MN"]


def test_a_set_with_huge_numbers_is_not_refused(scene):
    """Applications pass milliseconds as the expiry time by mistake."""
    requests = text(b"set k 4294967303 1800000000000 %d noreply", b"new") + b"get k\r\n"
    assert responses_at(scene.node(**section()).memcached_port, requests) == b"VALUE k 7 3\r\nnew\r\nEND\r\n"


@pytest.mark.parametrize("limit, size", [({"server__bulk_max": "1MiB"}, 2 << 20),
                                         ({"server__query_buffer_max": "1MiB"}, 2 << 20),
                                         ({"server__process_memory_max": "96MiB"}, 90 << 20)],
                         ids=["bulk_max", "query_buffer_max", "process_memory_max"])
def test_a_set_that_cannot_be_received_removes_the_old_value(scene, limit, size):
    node = scene.node(**section(), protocol_DOT_memcached__max_item_size="128MiB", **limit)
    port, data = node.memcached_port, bytes(size)
    for request, is_kept in ((text(b"set k 0 0 %d noreply", data), False), (text(b"ms k %d", data), False),
                             (b"md l I q\r\nmg l\r\n" + text(b"set k 0 0 %d", data), False),
                             (binary("setq", data), False), (text(b"add k 0 0 %d noreply", data), True)):
        responses_at(port, text(b"set k 0 0 %d", b"old") + text(b"set l 0 0 %d", b"leased"))
        with socket.create_connection(("127.0.0.1", port)) as connection, contextlib.suppress(ConnectionError):
            connection.sendall(request)
            while connection.recv(4096):
                pass
        assert responses_at(port, b"mg k\r\n") == (b"HD\r\n" if is_kept else b"EN\r\n"), request[:20]
