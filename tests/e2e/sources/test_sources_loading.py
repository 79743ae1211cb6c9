"""This suite tests read-through with a real PostgreSQL, on every kind of node."""
import re
import subprocess

import pytest

from kit import where
from kit.durable import NO_SYNC
from kit.modes import cache_mode, in_memory, on, replicated, sharded_on_four, with_a_wal
from kit.row_service import RowService
from kit.settings import ask
from kit.settle import settle
from kit.source_table import Table, total
from kit.until import until
from kit.wire import Refused, command


def pipeline(wire, *lines):
    wire.send(b"".join(command(*line.split()) for line in lines))
    return [wire.reply() for _ in lines]


def commands_see_the_rows(table, nodes):
    wire = nodes[0].wire()
    for line, expected in {"GET {}": b"41", "EXISTS {}": 1, "STRLEN {}": 2, "TYPE {}": "string", "INCR {}": 42,
                           "APPEND {} x": 3, "SETNX {} x": 0, "SET {} x NX": None, "SET {} x XX": "OK",
                           "SET {} x GET": b"41", "GETDEL {}": b"41", "BITCOUNT {}": 6, "MSETNX {} x": 0,
                           "LOOM.ONCE token INCR {}": 42, "EVAL return(redis.call('incr',KEYS[1])) 1 {}": 42,
                           "EVAL_RO return(redis.call('get',KEYS[1])) 1 {}": b"41"}.items():
        if line.startswith("LOOM.ONCE") and total(nodes, "aof_enabled") == 0:
            continue
        table.put(n=41)
        assert pipeline(wire, "DEL t:n", line.format("t:n"))[1] == expected, line
    for node in nodes:  # A follower runs this script itself.
        assert wire.ask("DEL", "t:n") == 1
        settle(*nodes)
        assert pipeline(node.wire(), "READONLY", "EVAL_RO return(redis.call('get',KEYS[1])) 1 t:n")[1] == b"41"
    settle(*nodes)
    before = table.n_loads()
    assert pipeline(wire, "SET t:a 1", "DEL t:a", "TTL t:a", "EXPIRE t:a 9", "GET a") == ["OK", 1, -2, 0, None]
    assert table.n_loads() == before
    assert (replies := {node.wire().ask("GET", "t:absent") for node in nodes * 2}) == {None}, replies
    assert table.n_loads() == before + 1
    table.put(absent="")
    assert pipeline(wire, "GET t:absent", "DEL t:absent", "GET t:absent") == [None, 0, b""]
    assert 0 < wire.ask("TTL", "t:absent") <= 300 and sorted(wire.ask("KEYS", "*")) == [b"t:absent", b"t:n"]
    assert "is internal" in wire.ask("LOOM.SOURCE", "t:a", "claim", "x", 0, "")
    assert "too long" in wire.ask("GET", "t:" + "x" * 3000)


def order_is_kept(table, nodes):
    wire = nodes[0].wire()
    table.put(p=1, q=2, r=3, s=4)
    assert pipeline(wire, "GET t:p", "GET plain", "GET t:q", "SET t:p 7", "SET plain 1", "INCR t:r", "GET t:r", "PING",
                    "GET t:p") == [b"1", None, b"2", "OK", "OK", 4, b"4", "PONG", b"7"]
    wire.send(command("CLIENT", "REPLY", "SKIP") + command("INCR", "t:s"))
    assert wire.ask("GET", "t:s") == b"5"
    settle(*nodes)  # WATCH would share a load that found the key before DEL.
    assert pipeline(wire, "DEL t:p", "WATCH t:p", "GET t:p", "MULTI", "INCR t:p", "EXEC")[-1] == [2]
    *_, replies, row = pipeline(wire, "DEL t:p", "MULTI", "INCR t:p", "DEL t:p", "GET t:p", "EXEC", "GET t:p")
    assert replies[:2] == [2, 1] and "a key that it has removed" in replies[2] and row == b"1"
    script = "EVAL", "return redis.call('incr', 't:{p}')", 1, "p"
    assert "must declare" in wire.ask(*script)
    until(lambda: wire.ask(*script) == 1, "the background load of the undeclared key")


def a_transaction_runs_once(table, nodes):
    wire, other = nodes[0].wire(), nodes[-1].wire()
    table.put(**{"{x}1": 1, "{x}2": 2})
    assert wire.ask("GET", "t:{x}1") == b"1"
    pipeline(wire, "MULTI", "INCR {x}runs", "GET t:{x}1", "GET t:{x}2")
    with table.delaying("{x}2") as has_begun:
        wire.send(command("EXEC"))
        has_begun()
        other.ask("DEL", "t:{x}1")
    assert wire.reply() == [1, b"1", b"2"]


def misses_share_one_load(table, nodes):
    table.put(hot="h", cold="c", **{f"m{i}": i for i in range(100)})
    before, wires = table.n_loads(), [nodes[i % len(nodes)].wire() for i in range(1000)]
    with table.delaying("hot") as has_begun:
        for wire in wires:
            wire.send(command("GET", "t:hot"))
        until(lambda: total(nodes, "blocked_clients") == len(wires), "all clients to wait")
        has_begun()
        assert [node.wire().ask("GET", "t:cold") for node in nodes] == [b"c"] * len(nodes)
        wires.pop(0).close()
    assert (found := ({wire.reply() for wire in wires}, table.n_loads() - before)) == ({b"h"}, 2), found
    before = total(nodes, "source_t_load_calls")
    assert wires[0].ask("MGET", *(f"t:m{i}" for i in range(101))) == [b"%d" % i for i in range(100)] + [None]
    assert total(nodes, "source_t_load_calls") == before + 1


def a_slow_load_overwrites_nothing(table, nodes):
    reader, writer = nodes[0].wire(), nodes[-1].wire()
    for i, line in enumerate(("SET {} new", "DEL {}", "EXPIRE {} 0", "FLUSHDB", "FLUSHALL")):
        name = f"slow{i}"
        table.put(**{name: "old"})
        with table.delaying(name) as has_begun:
            reader.send(command("GET", f"t:{name}"))
            has_begun()
            table.put(**{name: "new"})
            assert not isinstance(writer.ask(*line.format(f"t:{name}").split()), Refused)
        assert reader.reply() == b"new" == writer.ask("GET", f"t:{name}"), line


def a_transaction_invalidates(table, nodes):
    reader, writer = nodes[0].wire(), nodes[-1].wire()
    table.put(racing="old")
    with table.delaying("racing") as has_begun:
        reader.send(command("GET", "t:racing"))
        has_begun()
        table.put(racing="new")
        pipeline(writer, "MULTI", "EXPIRE t:racing 0", "EXEC")
    assert reader.reply() == b"new" and reader.ask("GET", "t:inserted") is None
    table.put(inserted="i")
    assert pipeline(writer, "MULTI", "EXPIRE t:inserted 0", "EXEC", "GET t:inserted")[-2:] == [[0], b"i"]


def a_removal_ends_with_its_script(table, nodes):
    table.put(**{"{gone}": "row"})
    lines = ["EVAL return(redis.call('del','t:{gone}')) 1 gone", "EVAL return(redis.call('get','t:{gone}')) 1 gone"]
    assert None not in pipeline(nodes[0].wire(), *lines * 10)


def restore_sees_the_row(table, nodes):
    wire = nodes[0].wire()
    table.put(taken="row", replaced="row")
    dump, before = pipeline(wire, "SET dumped d", "DUMP dumped")[1], table.n_loads()
    assert wire.ask("RESTORE", "t:replaced", 0, dump, "REPLACE") == "OK" and table.n_loads() == before
    assert wire.ask("RESTORE", "t:taken", 0, dump).startswith("BUSYKEY")


def a_copied_value_keeps_its_age(table, nodes):
    wire = nodes[0].wire()
    table.put(**{"{copied}": "old"})
    assert pipeline(wire, "COPY r:{copied} copied", "BITOP NOT copied r:{copied}") == [1, 3]
    table.put(**{"{copied}": "new"})
    until(lambda: wire.ask("GET", "r:{copied}") == b"new", "the refresh", 10)


def a_miss_is_tracked_on_request(table, nodes):
    table.put(tracked="old")
    with nodes[0].wire() as wire:
        pipeline(wire, "HELLO 3", "CLIENT TRACKING ON OPTIN", "CLIENT CACHING YES")
        wire.send(command("GET", "t:tracked") + command("GET", "untracked"))
        until(lambda: wire.reply() == b"old", "the reply")
        nodes[-1].wire().ask("SET", "t:tracked", "new")
        until(lambda: wire.reply() == [b"invalidate", [b"t:tracked"]], "the invalidation")


def values_are_refreshed_ahead(table, nodes):
    wire = nodes[0].wire()
    table.put(ahead="old", own="row")
    expiry_ms = (int(wire.ask("TIME")[0]) + 600) * 1000 // 16 * 16 + 13  # A loaded value has this remainder.
    assert pipeline(wire, f"SET r:own mine PXAT {expiry_ms}", "GET r:own", "GET r:ahead") == ["OK", b"mine", b"old"]
    with table.delaying("ahead"):
        table.put(ahead="new")
        until(lambda: wire.ask("GET", "r:ahead") == b"old" and table.is_delaying(), "the refresh to begin")
        assert wire.ask("GET", "r:ahead") == b"old"
    until(lambda: wire.ask("GET", "r:ahead") == b"new", "the refresh to end")
    assert wire.ask("GET", "r:own") == b"mine"


def the_ttl_limits_every_value(table, nodes):
    wire = nodes[0].wire()
    table.put(limited="row")
    for line in ("GET t:limited", "PERSIST t:limited", "EXPIRE t:limited 9999", "SET t:limited own", "INCR t:counted",
                 "SET t:limited own EX 9999", "PERSIST t:limited"):
        assert 0 < pipeline(wire, line, f"TTL {line.split()[1]}")[1] <= 300, line
    assert 100 < pipeline(wire, "SET t:lock 1 EX 10", "EXPIRE t:lock 200", "TTL t:lock")[-1] <= 200
    assert pipeline(wire, "DEL t:limited", "GET t:limited")[1] == b"row"
    table.put(limited="new")
    assert pipeline(wire, "CONFIG SET source.t.ttl 200s", "GET t:limited") == ["OK", b"new"]


def a_miss_counts_once(table, nodes):
    wire = nodes[0].wire()
    table.put(**{f"once{i}": i for i in range(20)})
    assert wire.ask("CONFIG", "RESETSTAT") == "OK"
    for i in range(20):  # The next command must find the key, although the reply has not waited for it to be cached.
        assert wire.ask("GET", f"t:once{i}") == b"%d" % i and wire.ask("TTL", f"t:once{i}") > 0
    info = wire.ask("INFO", "commandstats").decode()
    assert re.search(r"cmdstat_get:calls=20,.*rejected_calls=0,failed_calls=0", info), info


def rows_can_be_hashes(table, nodes):
    wire = nodes[0].wire()
    table.put(h="41", large="x" * 20000)
    for line, expected in {"HGETALL {}": [b"id", b"h", b"value", b"41"], "HGET {} value": b"41", "HLEN {}": 2,
                           "HMGET {} id none": [b"h", None], "HEXISTS {} id": 1, "TYPE {}": "hash", "EXISTS {}": 1,
                           "EVAL_RO return(redis.call('hget',KEYS[1],'id')) 1 {}": b"h"}.items():
        assert pipeline(wire, "DEL h:h", line.format("h:h"))[1] == expected, line
    assert pipeline(wire, "HGETALL h:none", "HSTRLEN h:large value") == [[], 20000] and wire.ask("TTL", "h:large") > 0
    for line in ("HSET h:h f v", "HDEL h:h id", "HINCRBY h:h value 1", "HEXPIRE h:h 1 FIELDS 1 id", "RENAME h:h {h:h}"):
        assert wire.ask(*line.split()).startswith("ERR source h cannot write hashes"), line


def no_type_reports_a_row_as_absent(table, nodes):
    wire = nodes[0].wire()
    for line in ("GET h:h", "MGET h:h", "STRLEN h:h", "SET h:h 1", "LLEN h:h", "HGETALL t:h", "HLEN t:h",
                 "SMEMBERS t:h", "ZCARD t:h", "BLPOP t:h 1", "XINFO STREAM t:h", "XGROUP CREATE t:h g $ MKSTREAM",
                 "SORT t:h", "SORT {t:h} STORE t:h", "PFCOUNT t:h"):
        assert pipeline(wire, "DEL h:h t:h", line)[1].startswith("WRONGTYPE"), line
    create = "XGROUP CREATE t:h g $ MKSTREAM"
    assert "WRONGTYPE" in str(pipeline(wire, "MULTI", create, "EXEC")[2])
    assert "WRONGTYPE" in wire.ask("EVAL", "return redis.call(unpack(ARGV))", 1, "t:h", *create.split())
    assert "cannot load the keys of a source" in wire.ask("SORT", "list", "GET", "t:*")


def a_pattern_leaves_other_keys_alone(table, nodes):
    wire, before = nodes[0].wire(), table.n_loads()
    assert pipeline(wire, "SADD h:h:friends a", "SET h:h:lock 1 NX", "TTL h:h:lock", "GET h:") == [1, "OK", -1, None]
    assert table.n_loads() == before and wire.ask("GET", "h:h:value") == b"41"


def an_outage_is_an_error(table, nodes):
    wire = nodes[0].wire()
    table.put(stale="1", down="d")
    assert wire.ask("GET", "s:stale") == b"1"
    table.put(stale="2")
    table.stop()
    until(lambda: wire.ask("TTL", "s:stale") < 3600, "the value to expire")
    assert wire.ask("GET", "s:stale") == b"1" and total(nodes, "source_s_stale_reads") > 0
    assert wire.ask("INCR", "s:stale").startswith("IOERR source s cannot load")
    assert wire.ask("MGET", "plain", "t:down").startswith("IOERR source t cannot load")
    replies = pipeline(wire, "MULTI", "SET {t:down} 1", "GET t:down", "EXEC", "EXISTS {t:down}")
    assert replies[3].startswith("EXECABORT") and replies[4] == 0
    assert all(wire.ask("GET", "t:down").startswith("IOERR") for _ in range(5))
    assert nodes[0].metrics()['loomcache_source_breaker_open{source="t"}'] == 1
    table.start()
    until(lambda: pipeline(wire, "GET t:down", "GET s:stale") == [b"d", b"2"], "loads to work again")


@pytest.mark.needs_wal
@pytest.mark.slow
@pytest.mark.elections
@pytest.mark.timeout(180)
@on(in_memory, with_a_wal, replicated, long=[sharded_on_four, cache_mode], **NO_SYNC)
def test_reads(scene, start_all):
    """All checks share the servers, because starting them takes most of the time."""
    table = Table(scene)
    nodes = start_all(**table.section(), **table.section("r", ttl="1h", refresh_after="200ms"),
                      **table.section("s", ttl="1s", stale_for="1h"), **table.section("v", prefix="h:{id}:value"),
                      **table.section("h", prefix="h:{id}", type="hash",
                                      load="SELECT id, value, NULL AS empty FROM items WHERE id = $1"))
    for check in (commands_see_the_rows, order_is_kept, a_transaction_runs_once, misses_share_one_load,
                  a_slow_load_overwrites_nothing, a_transaction_invalidates, restore_sees_the_row,
                  a_removal_ends_with_its_script, a_copied_value_keeps_its_age, a_miss_is_tracked_on_request,
                  values_are_refreshed_ahead, the_ttl_limits_every_value, a_miss_counts_once, rows_can_be_hashes,
                  no_type_reports_a_row_as_absent, a_pattern_leaves_other_keys_alone, an_outage_is_an_error):
        check(table, nodes)
        settle(*nodes)
    nodes[0].stop()


@pytest.mark.long
@pytest.mark.timeout(180)
def test_pipelines_and_divided_transactions_on_a_follower(scene):
    table = Table(scene, **{str(i): i for i in range(8)})
    nodes = replicated.start_all(scene, **NO_SYNC, cluster__groups=4, cluster__exec_by_group="true", **table.section())
    wire, other = nodes[0].wire(), nodes[-1].wire()
    for i in range(200):
        pipeline(wire, "MULTI", *(f"GET t:{k}" for k in range(8)))
        other.ask("DEL", f"t:{i % 8}")
        assert wire.ask("EXEC") == [b"%d" % k for k in range(8)]
    assert pipeline(wire, "ACL SETUSER app on nopass ~t:* +@all", "AUTH app any") == ["OK", "OK"]
    before = total(nodes, "source_t_load_calls")
    assert set(pipeline(wire, *(f"GET t:none{i}" for i in range(200)))) == {None}
    assert total(nodes, "source_t_load_calls") < before + 150


@pytest.mark.slow
def test_a_full_cache_still_answers(scene):
    table = Table(scene, **{str(i): "x" * 20000 for i in range(400)})
    node = scene.node(storage__max_memory="4MiB", **table.section())
    wire = node.wire()
    for policy in ("wtinylfu", "lfu", "none"):
        assert wire.ask("CONFIG", "SET", "eviction.policy", policy) == "OK"
        assert {wire.ask("GET", f"t:{i}") for i in range(400)} == {b"x" * 20000}, policy
    assert set(wire.ask("MGET", *(f"t:absent{i}" for i in range(100)))) == {None}


@pytest.mark.slow
def test_large_rows_are_loaded_at_most_twice(scene):
    table = Table(scene)
    table.sql("INSERT INTO items SELECT i, repeat('x', 1000000) FROM generate_series(0, 29) i")
    wire = scene.node(**table.section()).wire()
    assert set(wire.ask("MGET", *(f"t:{i}" for i in range(30)))) == {b"x" * 1000000}
    assert table.n_loads() <= 60


def test_an_idle_client_keeps_no_row(scene):
    node = scene.node(**RowService(scene, big="x" * 500000).section())
    before, wires = total([node], "mem_account_clients"), [node.wire() for _ in range(20)]
    for wire in wires:
        assert ask(node, "DEL", "t:big") in (0, 1) and len(wire.ask("GET", "t:big")) == 500000
    until(lambda: total([node], "mem_account_clients") < before + 2000000, "the rows to be freed", 5)


def test_a_refused_get_leaves_no_row_for_the_next(scene):
    service = RowService(scene, a="old")
    node = scene.node(**service.section())
    wire = node.wire()
    assert pipeline(wire, "ACL SETUSER app on nopass ~* +@all", "AUTH app any") == ["OK", "OK"]
    service.hold("a")
    wire.send(command("GET", "t:a"))
    service.await_request("GET", "a")
    assert ask(node, "ACL", "SETUSER", "app", "-get") == "OK"
    service.release()
    assert wire.reply().startswith("NOPERM") and ask(node, "GET", "t:a") == b"old"
    assert ask(node, "SET", "t:a", "new") == ask(node, "ACL", "SETUSER", "app", "+get") == "OK"
    assert wire.ask("GET", "t:a") == b"new"


@pytest.mark.slow
def test_an_open_breaker_limits_the_loads(scene):
    service = RowService(scene, good="g")
    node = scene.node(**service.section(threads=4))
    wire, probe = node.wire(), node.wire()
    service.statuses["GET"] = 503
    for i in range(5):
        assert wire.ask("GET", f"t:{i}").startswith("IOERR") and wire.ask("GET", "t:..").startswith("IOERR")
    service.statuses.clear()
    service.hold("good")
    probe.send(command("GET", "t:good"))
    service.await_request("GET", "good")
    assert "the circuit breaker is open" in wire.ask("GET", "t:other")
    service.release()
    assert probe.reply() == b"g" and wire.ask("GET", "t:other") is None and total([node], "source_t_breaker_open") == 0


@pytest.mark.slow
def test_a_load_times_out(scene):
    table = Table(scene, k="v")
    node = scene.node(**table.section(timeout="200ms"))
    table.pause()
    assert node.wire().ask("GET", "t:k").startswith("IOERR source t cannot load")
    node.wire().send(command("GET", "t:k"))
    node.stop()


def test_invalid_sections_are_refused(scene):
    head = "[source.u]\nplugin = postgres\nprefix = u:\nload = SELECT $1\n"
    secret = {"LOOMCACHE_SOURCE_U_CONNECTION_FILE": str(scene.file("secret", "host=db\n"))}

    def two(first, second):
        return head.replace("u:", first) + head.replace(".u", ".v").replace("u:", second) + "connection = host=db"

    def check(text):
        return subprocess.run([where.program(), "--check-config", scene.file("a.ini", text)], env=secret,
                              capture_output=True, text=True, check=False)
    assert check(head).returncode == 0
    for text, words in {head + "tttl = 1s": "a.ini:5: [source.u] tttl: unknown key; did you mean ttl?",
                        head + "write = behind": "a.ini:5: [source.u] write = behind: pending writes must survive",
                        head + "refresh_after = 1d": "expected less than ttl",
                        head.replace("u:", "u:*"): "a prefix has no wildcards",
                        head.replace("u:", "u:{id}:{id}"): "one {id}",
                        head + "type = hash\nwrite = through": "hashes cannot be written",
                        **{two(*prefixes): None for prefixes in (("u:", "u{id}:x"), ("u:{id}", "u:{id}:a"),
                                                                 ("u:{id}a", "u:{id}b"), ("u:{id}", "u:1:"))},
                        **{two(*prefixes): "overlaps" for prefixes in (("u:", "u:{id}:x"), ("u:b{id}", "u:{id}a"),
                                                                       ("u:{id}:x", "u:12"), ("u:12:", "u:{id}:x"))},
                        head + "[users]\napp = on nopass ~u:* +@raed": "a.ini:6: [users] app",
                        head + "database = 15": "Change [source] state_database",
                        head + "store = SELECT 1": "a.ini:5: [source.u] store = SELECT 1: expected",
                        head + head.replace(".u", ".v"): "a.ini:7: [source.v] prefix = u:: the prefix overlaps",
                        head + "[database.15]\nmax_memory = 1MiB\npolicy = lru": "holds the pending writes",
                        head + "[plugins]\ndisable = sources": "disable",
                        head.replace("postgres", "postgress"): "a.ini:2: [source.u] plugin = postgress",
                        head.replace("prefix = u:\n", ""): "prefix"}.items():
        done = check(text)
        assert done.returncode == (2 if words else 0) and (words or "") in done.stderr, (text, done.stderr)
