"""This suite tests the requests of tools and frameworks: lists of keys, metadata, statistics and delayed flushes."""
import base64
import re
import socket
import time
import urllib.parse

import pytest

from kit.durable import NO_SYNC, Durable, ask_all
from kit.memcached import DATABASE, PORT, connect, packet, responses_at, section
from kit.modes import MODES, on
from kit.until import until

ODD_KEYS = [b"a b\r\n", b"\0", b"%\xc3\xa4", b"k" * 250]


def lines_of(node, *requests):
    return responses_at(node.memcached_port, "".join(f"{one}\r\n" for one in requests).encode()).splitlines()


def stats_of(node, group=""):
    *lines, end = lines_of(node, f"stats {group}")
    assert end == b"END"
    return dict(line.decode().split(" ")[1:] for line in lines)


def store(node, keys):
    with connect(node) as connection:
        connection.send(b"".join(packet("setq", key, bytes(8), b"value") for key in keys) + packet("noop"))
        assert connection.packet().status == 0


@on(*MODES[:2], long=MODES[2:], **PORT, **NO_SYNC)
def test_keys_are_listed(start):
    node, keys = start(), {*ODD_KEYS, *(b"key:%d" % i for i in range(1000))}
    assert stats_of(node, "items") == {} and lines_of(node, "lru_crawler metadump all") == [b"END"]
    store(node, keys)
    assert lines_of(node, "touch key:0 1000") == [b"TOUCHED"]

    *lines, end = lines_of(node, "lru_crawler metadump all")
    found = [re.fullmatch(rb"key=([\w.~%-]+) exp=(-1|\d+) la=(\d+) cas=\d+ fetch=(?:yes|no) cls=1 size=\d+", line)
             for line in lines]
    assert end == b"END" and {urllib.parse.unquote_to_bytes(one[1]) for one in found} == keys
    assert [(one[1], abs(int(one[2]) - time.time() - 1000) < 100) for one in found if one[2] != b"-1"] == \
        [(b"key%3A0", True)]
    assert all(abs(int(one[3]) - time.time()) < 100 for one in found)

    *lines, end = lines_of(node, "lru_crawler mgdump 3,1")
    assert end == b"EN"
    assert {base64.b64decode(line[3:-2]) if line.endswith(b" b") else line[3:] for line in lines} == keys

    assert stats_of(node, "items")["items:1:number"] == stats_of(node, "slabs")["1:used_chunks"] == str(len(keys))
    lines = lines_of(node, "stats cachedump 1 200", "stats cachedump 2 0", "stats cachedump 1 1")
    assert [line[:4] for line in lines] \
        == [b"ITEM"] * 200 + [b"END", b"END", b"ITEM", b"END"]
    # A later write of the same pipeline does not change the list.
    *lines, end, flushed = lines_of(node, "stats cachedump 1 0", "flush_all")
    assert (end, flushed) == (b"END", b"OK")
    assert {re.fullmatch(rb"ITEM (.*) \[5 b; \d+ s\]", line)[1] for line in lines} == keys - {*ODD_KEYS[:2]}


def test_a_list_has_only_the_items_that_the_user_may_read(scene):
    node = scene.node(**section(), protocol_DOT_memcached__user="app")
    with node.wire() as wire:
        assert wire.ask("ACL", "SETUSER", "app", "on", "nopass", "~app:*", "+@memcached", "+scan") == "OK"
        ask_all(wire, [("SELECT", DATABASE), ("MC.SET", "app:item", 1, 0, 0), ("MC.SET", "secret", 1, 0, 0),
                       ("SET", "app:string", 1), ("LPUSH", "app:list", 1), ("SET", "app:" + "k" * 300, 1)])
        assert sorted(lines_of(node, "lru_crawler mgdump all")) == [b"EN", b"mg app:item", b"mg app:string"]
        assert wire.ask("ACL", "SETUSER", "app", "-scan") == "OK"
    assert [line[:19] for line in lines_of(node, "lru_crawler mgdump all", "me secret", "mn")] == \
        [b"SERVER_ERROR NOPERM"] * 2 + [b"MN"]


@pytest.mark.long
def test_a_list_waits_for_its_reader(scene):
    node = scene.node(**section(), server__client_memory_max="1GiB")  # No shortage of memory slows the list down.
    store(node, keys := [b"\xff" * 240 + b"%d" % i for i in range(20_000)])  # The list has 16 MB.
    with connect(node, receive_bytes=4096) as connection, node.wire() as wire:
        connection.send(b"lru_crawler metadump all\r\nmn\r\n")
        connection.socket.shutdown(socket.SHUT_WR)
        until(lambda: re.search(rb"omem=[1-9]", wire.ask("CLIENT", "LIST")), "the socket to be full")
        assert len(lines_of(node, "lru_crawler metadump all")) > len(keys)  # The first list could now be complete too.
        assert max(map(int, re.findall(rb"omem=(\d+)", wire.ask("CLIENT", "LIST")))) < 6 << 20
        *lines, end, last = connection.file.read().splitlines()
    assert (len({line.split()[0] for line in lines}), end, last) == (len(keys), b"END", b"MN")


def test_metadata_and_reads_that_do_not_count(scene):
    node = scene.node(**section())
    store(node, [b"k"])
    lines_of(node, "lru_crawler metadump all")
    assert lines_of(node, "mg k u h", "mg k u T9 h", "me absent", "mg k h", "mg k h", "mg absent h l") == \
        [b"HD h0", b"HD h0", b"EN", b"HD h0", b"HD h1", b"EN"]
    assert re.fullmatch(rb"ME aw== exp=\d la=\d cas=\d+ fetch=yes cls=1 size=5", lines_of(node, "me aw== b")[0])
    # A CAS number has the time of the write. The node reads its clock once per loop iteration, so it may lag a little.
    written = int(time.time() * 1000 - 500_500) << 14
    assert re.fullmatch(rb"HD l50\d", lines_of(node, f"ms k 1 E{written} q\r\nv", "mg k l")[0])
    tracking = scene.node(**section(), storage__track_access="true")
    assert re.fullmatch(rb"HD l\d", lines_of(tracking, f"ms k 1 E{written} q\r\nv", "mg k l")[0])


def test_a_read_that_changes_the_ttl_is_a_hit_or_a_miss(scene):
    node = scene.node(**section())
    store(node, [b"k"])
    lines_of(node, "gat 9 k absent", "mg k T9", "get k", "touch k 9", "touch absent 9", "mg k u")
    assert (node.info()["keyspace_hits"], node.info()["keyspace_misses"]) == (3, 1)


def test_statistics_are_reset_and_the_memory_limit_changes(scene):
    node = scene.node(**section())
    lines_of(node, *["get k"] * 100)
    before = stats_of(node)
    assert lines_of(node, "stats reset", "cache_memlimit 20", "cache_memlimit 7", "shutdown") == \
        [b"RESET", b"OK", b"MEMLIMIT_TOO_SMALL cannot set maxbytes to less than 8m", b"ERROR: shutdown not enabled"]
    after = stats_of(node)
    assert (before["get_misses"], after["get_misses"], after["limit_maxbytes"]) == ("100", "0", str(20 << 20))
    assert int(after["bytes_read"]) < 700 < int(before["bytes_read"]) <= node.info()["total_net_input_bytes"]


def test_a_delayed_flush(scene):
    node, later = scene.node(**section()), scene.node(**section())
    assert lines_of(later, "flush_all 1", "flush_all", "ms k 1\r\nv") == [b"OK", b"OK", b"HD"]
    with node.wire() as wire:
        assert wire.ask("SET", "k", "redis") == "OK" and "only a protocol" in wire.ask("LOOM.FLUSHLATER", 1)
        began = time.monotonic()
        assert lines_of(node, "ms before 1\r\nv", "flush_all 2", "ms after 1\r\nv") == [b"HD", b"OK", b"HD"]
        until(lambda: lines_of(node, "mg before", "mg after") == [b"EN", b"EN"], "the flush")
        assert time.monotonic() - began > 1 and wire.ask("GET", "k") == b"redis"
    assert lines_of(later, "mg k") == [b"HD"]


def test_a_flush_that_a_restart_would_cancel_is_refused(scene):
    node = Durable(scene, **section(), **NO_SYNC).start()
    refusal, flushed = lines_of(node, "flush_all 1", "flush_all 0")
    assert refusal.startswith(b"SERVER_ERROR ERR a flush cannot be delayed") and flushed == b"OK"
