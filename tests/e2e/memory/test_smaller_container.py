"""This suite restarts nodes in containers that are too small for their data."""
import contextlib
import hashlib
import itertools
import re
import shutil
from concurrent.futures import ThreadPoolExecutor

import pytest

from kit import cgroup, launcher
from kit.cluster import Clients
from kit.containers import MODES, Containers, value_of, write
from kit.durable import ask_all, save
from kit.pressure import MIB
from kit.row_service import RowService
from kit.settle import settle
from kit.tier import on_disk
from kit.until import until
from kit.wire import Refused

pytestmark = [pytest.mark.needs_wal, pytest.mark.long, pytest.mark.timeout(600)]
LARGE, SMALL, DATA = 1024, 256, 300 * MIB
EVICTED = "keys were evicted while they were loaded"
REFUSED = "not enough memory to load the data"
ADOPTED = "did not fit on this node have been evicted"
DROPPED = "continues without its keys"
TIMED_OUT = "not enough memory for replicated data"
WAITS = {"snapshot": "snapshot deferred", "log": DROPPED}
# A new member that applies the evictions of one group before it gets the next would need no help with spread keys.
IN_ONE_GROUP = "{big}"
N = 400


def create(i):
    """Returns the commands that store one key for each kind of later change."""
    text = value_of(i, 3000)
    fields = [word for k in range(200) for word in (k, value_of(i + k, 100))]
    return [*(("SET", f"{kind}:{i}", text) for kind in ("delta", "append", "range", "from", "ttl", "reborn")),
            ("SET", f"onto:{i}", "old"), ("HSET", f"hash:{i}", *fields), ("HSET", f"packed:{i}", *fields[:20]),
            ("RPUSH", f"list:{i}", *fields), *([("SADD", f"chunked:{i}", *range(60_000))] if i % 100 == 0 else [])]


def change(i):
    """Returns commands whose log records need the earlier values. The last two need none."""
    return [("SET", f"delta:{i}", value_of(i, 2999) + b"!"), ("APPEND", f"append:{i}", "tail"),
            ("SETRANGE", f"range:{i}", 2000, "middle"), ("COPY", f"from:{i}", f"copy:{i}"),
            ("RENAME", f"from:{i}", f"onto:{i}"), ("EXPIRE", f"ttl:{i}", 9000), ("HSET", f"hash:{i}", 7, "new"),
            ("HSET", f"packed:{i}", 7, "n" * 100), ("LPOP", f"list:{i}"), ("DEL", f"reborn:{i}"),
            ("SETRANGE", f"reborn:{i}", 500, "again")]


def run(node, commands):
    with node.wire(limit_s=120) as wire:
        assert not [reply for reply in ask_all(wire, list(commands)) if isinstance(reply, Refused)]


def each(commands_of):
    return itertools.chain.from_iterable(map(commands_of, range(N)))


def contents(node, db=0):
    """Returns a digest of the value and the expiry time of each key."""
    def read(key):
        return {b"hash": ("HGETALL", key), b"packed": ("HGETALL", key), b"list": ("LRANGE", key, 0, -1),
                b"chunked": ("SCARD", key)}.get(key.split(b":")[0], ("GET", key))

    def digest(reply):
        assert not isinstance(reply, Refused), reply
        return hashlib.md5(reply if isinstance(reply, bytes) else repr(
            sorted(reply) if isinstance(reply, list) else reply).encode()).digest()

    result = {}
    with node.wire(limit_s=120) as wire:
        wire.ask("SELECT", db)
        keys = wire.ask("KEYS", "*")
        for some in (keys[at:at + 50] for at in range(0, len(keys), 50)):
            replies = ask_all(wire, [words for key in some for words in (read(key), ("PEXPIRETIME", key))])
            result.update((key, (digest(value), ms)) for key, value, ms in zip(some, replies[::2], replies[1::2]))
    return result


def wrong_keys(now, before):
    return [key for key, value in now.items() if before.get(key) != value]


def restart(nodes, mib, i=0, **more):
    nodes.kill(i)
    node = nodes.start(i, mib, **more)
    nodes.ready()
    return node


def assert_refuses(nodes, i=0, **more):
    nodes.kill(i)
    node = nodes.start(i, SMALL, **more)
    assert node.ended(120) == 2 and REFUSED in node.log(), node.log()[-2000:]


# ---- a standalone node ----


@pytest.mark.parametrize("is_saved", [True, False], ids=["snapshot", "wal"])
def test_a_key_is_absent_or_exactly_right(scene, is_saved):
    nodes = Containers(scene, "wal", LARGE, eviction__policy="fifo")
    run(nodes.nodes[0], each(create))
    write(nodes.nodes[0], "k", 30_000, DATA)
    assert not is_saved or save(nodes.nodes[0].wire()) == "OK"
    run(nodes.nodes[0], each(change))
    before = contents(nodes.nodes[0])

    # A crash before the snapshot of the evictions is complete loses nothing.
    nodes.kill(0)
    node = nodes.start(0, SMALL, snapshot__rate="1MiB")
    until(lambda: EVICTED in node.log(), "the evictions", 120)
    assert contents(restart(nodes, LARGE)) == before

    node = restart(nodes, SMALL)
    now = contents(node)
    assert EVICTED in node.log() and not wrong_keys(now, before)
    assert node.info()["used_memory"] > 0.9 * node.info()["maxmemory"]
    assert all(b"reborn:%d" % i in now for i in range(N)) and sum(key.startswith(b"append") for key in now) < N

    # These removals find nothing, so only the snapshot keeps the keys from returning.
    run(node, (("DEL", key) for key in before.keys() - now.keys()))
    assert contents(restart(nodes, SMALL)) == now
    assert contents(restart(nodes, LARGE)) == now


def test_an_older_snapshot_does_not_bring_evicted_keys_back(scene):
    nodes = Containers(scene, "wal", LARGE)
    write(nodes.nodes[0], "k", 30_000, DATA)
    assert save(nodes.nodes[0].wire()) == "OK"
    directory, kept = nodes.durable.directory, scene.directory / "kept"
    shutil.copytree(directory, kept, ignore=shutil.ignore_patterns("*.dat"))
    node = restart(nodes, SMALL, snapshot__rate="40MiB")
    run(node, [("SET", "later", 1)])
    nodes.kill(0)
    for path in directory.glob("snapshot-*"):
        path.unlink()
    for path in kept.glob("snapshot-*"):
        shutil.copy(path, directory)
    node = nodes.start(0, LARGE)
    assert node.ended(120) != 0 and "entries are missing" in node.log(), node.log()[-2000:]


def test_keys_that_may_not_be_evicted_are_kept(scene):
    options = {"eviction__policy": "volatile-lru", "database_DOT_1__max_memory": "16MiB",
               "database_DOT_1__policy": "none"}
    nodes = Containers(scene, "wal", LARGE, **options)
    node = nodes.nodes[0]
    run(node, [*each(create), ("SELECT", 1), *(("SET", i, value_of(i, 9000), "EX", 9000) for i in range(1000))])
    write(node, "k", 30_000, DATA, "EX", 9000)
    run(node, each(change))
    before, other = contents(node), contents(node, 1)
    node = restart(nodes, SMALL)
    now = contents(node)
    assert EVICTED in node.log() and not wrong_keys(now, before) and contents(node, 1) == other
    assert [key for key in before.keys() - now.keys() if before[key][1] == -1] == []


@pytest.mark.parametrize("options, ttl, last", [
    ({"eviction__policy": "none"}, (), ("PING",)),
    ({"eviction__policy": "volatile-lru"}, (), ("PING",)),
    ({"eviction__policy": "volatile-fifo"}, ("EX", 9000), ("PERSIST", "k0")),
    ({"eviction__policy": "fifo", "database_DOT_1__max_memory": "16MiB", "database_DOT_1__policy": "none"}, (),
     ("MOVE", "k0", 1)),
], ids=["none", "without_ttl", "persisted", "moved"])
def test_a_node_that_would_lose_such_a_key_refuses_to_start(scene, options, ttl, last):
    nodes = Containers(scene, "wal", LARGE, **options)
    write(nodes.nodes[0], "k", 30_000, DATA, *ttl)
    run(nodes.nodes[0], [last])
    n_keys = nodes.nodes[0].wire().ask("DBSIZE")
    assert_refuses(nodes)
    assert restart(nodes, LARGE).wire().ask("DBSIZE") == n_keys


def test_the_launcher_evicts_while_it_imports(scene):
    values = {f"k{i}": value_of(i, 15_000).hex() for i in range(DATA // 30_000)}
    scene.file("dump.rdb", launcher.rdb(**values))
    container = cgroup.with_memory(scene, SMALL * MIB)
    node = launcher.start(scene, wait=False, prefix=container)
    assert node.ended(120) == 1 and "OOM" in node.log(), node.log()
    node = launcher.start(scene, "--maxmemory-policy", "allkeys-lru", wait=False, prefix=container)
    until(lambda: node.process.poll() is not None or " ready: " in node.log(), "the import", 120)
    settle(node.wait_ready())
    keys = node.wire().ask("KEYS", "*")
    assert len(keys) > len(values) / 3
    assert ask_all(node.wire(), [("GET", key) for key in keys]) == [values[key.decode()].encode() for key in keys]


def test_a_warm_start_with_more_keys_than_fit(scene):
    nodes = Containers(scene, "memory", LARGE, **on_disk(
        scene.directory / "tier", storage__max_memory=None, storage__max_stored="2GiB", storage__save_within="100s"))
    write(nodes.nodes[0], "k" * 30_000, 1000, DATA // 30)
    nodes.nodes[0].process.terminate()
    assert nodes.nodes[0].ended(150) == 0
    assert_refuses(nodes, eviction__policy="none")
    wire = restart(nodes, SMALL).wire()
    keys = wire.ask("KEYS", "*77")
    assert 1000 < wire.ask("DBSIZE") < DATA // 30_000
    assert all(wire.ask("GET", key) in (None, value_of(int(key[30_000:]), 1000)) for key in keys)


def test_a_storage_tier_takes_what_it_can_during_recovery(scene):
    nodes = Containers(scene, "wal", LARGE, **on_disk(
        scene.directory / "tier", storage__max_memory=None, storage__max_stored="64MiB"))
    write(nodes.nodes[0], "k", 30_000, DATA + 100 * MIB)
    node = restart(nodes, SMALL)
    keys = node.wire().ask("KEYS", "*")
    assert EVICTED in node.log() and len(keys) * 30_000 > node.info()["maxmemory"]
    # A read fetches a value, and may evict another.
    for key, value in zip(keys, ask_all(node.wire(), [("GET", key) for key in keys])):
        assert value in (None, value_of(int(key[1:]), 30_000)), key


# ---- a cluster ----


def filled_cluster(scene, mode, *ttl, **options):
    nodes = Containers(scene, mode, LARGE, **options)
    write(nodes.nodes[0], "big", 30_000, DATA, *ttl)
    settle(*nodes.nodes)
    assert all(save(node.wire(limit_s=120)) == "OK" for node in nodes.nodes)
    return nodes


def assert_identical(nodes):
    """Asserts that a scrub confirms the copy of every member."""
    def n_scrubs(node):
        return sum(n for name, n in node.metrics().items() if re.match(r"loomcache_\w*scrubs_total", name))

    before = [n_scrubs(node) for node in nodes.nodes]
    until(lambda: nodes.nodes[0].wire().ask("LOOM.CLUSTER", "SCRUB") and all(
        n_scrubs(node) > n for node, n in zip(nodes.nodes, before)), "a scrub", 120)
    for node in nodes.nodes:
        assert not re.findall(".*(?:differs(?! from the system clock)|does not match).*", node.log())


@pytest.mark.elections("3s")
@pytest.mark.parametrize("mode", ["replicated", "sharded"])
def test_a_rolling_restart_loses_keys_only_by_eviction(scene, mode):
    nodes = filled_cluster(scene, mode, "EX", 9000, eviction__policy="volatile-lru")
    run(nodes.nodes[0], each(create))
    before = contents(nodes.nodes[0])
    with Clients(nodes.cluster, n=2, limit_s=60) as clients:
        for k, i in enumerate(nodes.by_role()):
            node = restart(nodes, SMALL, i)
            # A later node may have taken a snapshot after the evictions.
            assert "starts without its keys" in node.log() or k > 0
            assert node.log().count("starts without its keys") == node.log().count("consistent again")
            sizes = [int(n) for n in re.findall(r"receiving snapshot: .*, (\d+) bytes", node.log())]
            assert k > 0 or min(sizes) > max(sizes) / 2, "a group was emptied for one without a leader"
            clients.wait(50)
    clients.check()
    assert_identical(nodes)
    now = {key: value for key, value in contents(nodes.nodes[0]).items() if not re.fullmatch(rb"k\d", key)}
    assert not wrong_keys(now, before)
    assert [key for key in before.keys() - now.keys() if before[key][1] == -1] == []
    assert node.info()["used_memory"] > 0.8 * node.info()["maxmemory"]
    write(node, "more", 30_000, 50 * MIB, "EX", 9000)
    assert "starts without its keys" not in restart(nodes, SMALL, i).log()


@pytest.mark.elections("3s")
@pytest.mark.parametrize("mode", ["replicated", "sharded"])
def test_a_member_that_has_missed_the_log_gets_a_snapshot_that_fits(scene, mode):
    nodes = filled_cluster(scene, mode)
    first, second, last = nodes.by_role()
    nodes.kill(last)
    nodes.ready()
    write(nodes.nodes[first], "missed", 30_000, 100 * MIB)
    assert all(save(nodes.nodes[i].wire(limit_s=120)) == "OK" for i in (first, second))
    node = nodes.start(last, SMALL)
    nodes.ready()
    assert "snapshot installed" in node.log()
    assert any("it needs a newer one" in nodes.nodes[i].log() for i in (first, second))
    assert_identical(nodes)


def restart_all(nodes, mib, **more):
    for i in (i for i, node in enumerate(nodes.nodes) if node):
        nodes.kill(i)
    return [nodes.start(i, mib, **more) for i in range(len(nodes.nodes))]


def trimmed_contents(node, db):
    """Returns contents() after the evictions for the last entries of the log, which follow those of the load."""
    def unless_changing():
        now = contents(node, db)
        return now == contents(node, db) and now

    return until(unless_changing, "the evictions to end", 120)


def await_reborn_keys(nodes, db):
    """Waits until each of the keys that were written last has been read at some node."""
    unseen = {f"reborn:{i}" for i in range(N)}

    def all_are_seen():
        for node in nodes.nodes:
            with contextlib.suppress(ConnectionRefusedError), node.wire(limit_s=120) as wire:
                keys = sorted(unseen)
                lengths = ask_all(wire, [("SELECT", db), *(("STRLEN", key) for key in keys)])[1:]
                unseen.difference_update(key for key, n in zip(keys, lengths) if n == 505)
        return not unseen

    until(all_are_seen, lambda: f"{len(unseen)} keys that were written last", 180)


def changed_cluster(scene, mode, **options):
    """Returns a cluster whose WALs change keys that a smaller node has evicted from the snapshot by then."""
    nodes = Containers(scene, mode, LARGE, eviction__policy="fifo", **options)
    run(nodes.nodes[0], each(create))
    write(nodes.nodes[0], "big", 30_000, DATA * len(nodes.nodes) // min(3, len(nodes.nodes)))
    for node in nodes.nodes:
        until(lambda node=node: save(node.wire(limit_s=120)) == "OK", "the member to catch up and save", 120)
    run(nodes.nodes[0], (words for words in each(change) if mode != "sharded" or words[0] not in ("COPY", "RENAME")))
    return nodes


@pytest.mark.elections("3s")
@pytest.mark.parametrize("mode, n", [("replicated", 3), ("sharded", 3), ("sharded", 5), ("replicated", 1)])
def test_members_that_are_all_too_small_keep_the_keys_that_fit(scene, mode, n):
    nodes = changed_cluster(scene, mode, n=n, cluster__expect=n)
    db = 0 if mode == "sharded" else 5
    run(nodes.nodes[0], [("SWAPDB", 0, db)] * (db != 0))
    before = contents(nodes.nodes[0], db)
    restart_all(nodes, SMALL)
    # A later leader trims its own copy, and a snapshot does not tell it which keys are the newest.
    await_reborn_keys(nodes, db)
    nodes.ready()
    nodes.cluster.calm(120)
    assert any(ADOPTED in node.log() for node in nodes.nodes)
    now = trimmed_contents(nodes.nodes[0], db)
    assert not wrong_keys(now, before)
    assert max(node.info()["used_memory"] / node.info()["maxmemory"] for node in nodes.nodes) > 0.8
    if n == 3:
        assert_identical(nodes)
    restart_all(nodes, LARGE)
    nodes.ready()
    assert contents(nodes.nodes[0], db) == now


@pytest.mark.elections("3s")
def test_the_log_has_the_evictions_of_a_member_that_crashes_before_its_snapshot(scene):
    """The members then replay the WAL onto their old snapshots, which have all keys."""
    nodes = changed_cluster(scene, "replicated")
    run(nodes.nodes[0], [("SWAPDB", 0, 5)])
    before = contents(nodes.nodes[0], 5)
    started = restart_all(nodes, SMALL, snapshot__rate="1MiB")
    evictor, = until(lambda: [node for node in started if ADOPTED in node.log()], "the evictions", 120)
    until(lambda: evictor.wire().ask("SET", "written", 1) == "OK", "a write")
    now = trimmed_contents(evictor, 5)
    assert not wrong_keys(now, before) and len(before) > len(now) > len(before) / 8
    restart_all(nodes, LARGE)
    nodes.ready()
    assert not [node for node in nodes.nodes if "snapshot installed" in node.log()]
    assert contents(nodes.nodes[0], 5) == now


def by_id(nodes):
    """Returns the numbers of the nodes, beginning with the one that logs its evictions if all can."""
    view = nodes.cluster.status(0)["nodes"]
    return sorted(range(len(view)), key=lambda i: bytes.fromhex(view[nodes.cluster.name(i)]["id"][:16])[::-1])


@pytest.mark.elections("3s")
@pytest.mark.parametrize("mode, absence", [
    ("replicated", "behind_the_snapshots"), ("sharded", "behind_the_snapshots"), ("replicated", "within_the_log"),
    ("replicated", "with_data_that_fit"), ("sharded", "for_good")])
def test_members_that_are_all_too_small_start_after_one_was_down(scene, mode, absence):
    nodes = Containers(scene, mode, LARGE) if absence == "with_data_that_fit" else filled_cluster(scene, mode)
    nodes.kill(down := by_id(nodes)[0])
    nodes.ready()
    others = [i for i in range(3) if i != down]
    node = nodes.nodes[others[0]]
    write(node, "missed", 30_000, DATA if absence == "with_data_that_fit" else 100 * MIB)
    for _ in range(0 if absence == "within_the_log" else 2):
        run(node, [("SET", "{again}", 1)])
        assert all(save(nodes.nodes[i].wire(limit_s=120)) == "OK" for i in others)
    before = contents(node)
    for i in others:
        nodes.kill(i)
    for i in others if absence == "for_good" else range(3):
        nodes.start(i, SMALL)
    nodes.ready()
    assert not wrong_keys(now := trimmed_contents(nodes.nodes[others[0]], 0), before) and len(now) > len(before) / 8
    if absence == "for_good":
        nodes.start(down, LARGE)
        nodes.ready()
    assert_identical(nodes)


@pytest.mark.elections("3s")
def test_two_members_do_not_wait_for_each_other_s_snapshots(scene):
    """The second node logs the evictions of some groups. The others have a quorum only when the first returns."""
    nodes = changed_cluster(scene, "sharded", n=4)
    first, second, third, fourth = by_id(nodes)
    for i in range(4):
        nodes.kill(i)
    evictor, _ = (nodes.start(i, SMALL) for i in (second, third))
    until(lambda: ADOPTED in evictor.log(), "the evictions", 120)
    for i in first, fourth:
        nodes.start(i, SMALL)
    nodes.ready()
    assert_identical(nodes)


@pytest.mark.elections("3s")
def test_a_source_and_a_read_replica_do_not_keep_small_members_from_starting(scene):
    """The database of a source's state changes its policy after the load. The replica has all keys."""
    nodes = filled_cluster(scene, "replicated", **RowService(scene).section())
    nodes.nodes.append(None)
    nodes.cluster.ports.append(scene.port_with_peer())
    nodes.start(3, LARGE, node__role="reader")
    nodes.ready()
    until(lambda: nodes.nodes[3].info()["used_memory"] > DATA * 0.9, "the replica to have the keys", 120)
    for i in range(3):
        nodes.kill(i)
    started = [nodes.start(i, SMALL, snapshot__rate="1MiB") for i in range(3)]
    evictor, = until(lambda: [i for i, node in enumerate(started) if ADOPTED in node.log()], "the evictions", 120)
    restart(nodes, SMALL, evictor)
    assert_identical(nodes)


@pytest.mark.elections("3s")
@pytest.mark.parametrize("edit", [{}, {"eviction__policy": "none"}], ids=["persisted", "edited"])
def test_members_that_would_all_lose_a_protected_key_lose_nothing(scene, edit):
    nodes = filled_cluster(scene, "replicated", "EX", 9000, eviction__policy="volatile-fifo")
    run(nodes.nodes[0], [("PERSIST", f"big{i}") for i in range(0 if edit else 100)])
    before = contents(nodes.nodes[0])
    started = restart_all(nodes, SMALL, **edit)
    stopped = until(lambda: [node for node in started if node.process.poll() is not None], "a node to stop", 120)[0]
    assert "give it its former memory" in stopped.log(), stopped.log()[-2000:]
    restart_all(nodes, LARGE, **edit)
    nodes.ready()
    assert contents(nodes.nodes[0]) == before
    if edit:
        return

    # This follows the advice of the message.
    for i in range(3):
        nodes.kill(i)
    for i, mib in enumerate((SMALL, LARGE, SMALL)):
        nodes.start(i, mib)
    nodes.ready()
    restart(nodes, SMALL, 1)
    assert_identical(nodes)
    assert not wrong_keys(now := contents(nodes.nodes[0]), before) and len(now) > len(before) / 4
    assert all(b"big%d" % i in now for i in range(100))


@pytest.mark.elections("3s")
def test_an_edited_policy_protects_the_keys_of_a_node_that_starts_long_before_the_others(scene):
    nodes = filled_cluster(scene, "replicated")
    before, (first, *others) = contents(nodes.nodes[0]), by_id(nodes)
    for i in range(3):
        nodes.kill(i)
    node = nodes.start(first, SMALL, eviction__policy="none")
    until(lambda: " ready: " in node.log() and node.info()["uptime_in_seconds"] > 35, "the wait for voters", 120)
    assert "edit waits for the other members" in node.log()
    # Two nodes elect a leader, but the edit takes effect only with the third.
    started = [node, second := nodes.start(others[0], SMALL, eviction__policy="none")]
    until(lambda: " ready: " in second.log() and second.info()["uptime_in_seconds"] > 15, "a leader to settle", 120)
    started.append(nodes.start(others[1], SMALL, eviction__policy="none"))
    until(lambda: [node for node in started if node.process.poll() is not None or ADOPTED in node.log()],
          "a node to stop", 120)
    assert not [node for node in started if ADOPTED in node.log()]
    restart_all(nodes, LARGE, eviction__policy="none")
    nodes.ready()
    assert contents(nodes.nodes[0]) == before


# ---- a smaller node joins ----


def add_small_node(nodes):
    nodes.nodes.append(None)
    nodes.cluster.ports.append(nodes.scene.port_with_peer())
    node = nodes.start(3, SMALL)
    nodes.ready()
    return node


def replace_member(nodes):
    """Replaces node 2 with a small one, which must survive and get its keys."""
    node = add_small_node(nodes)
    nodes.cluster.remove(2, 100)
    nodes.kill(2)
    nodes.ready()
    until(lambda: node.info()["used_memory"] > DATA / 4, "the node to have the keys", 120)
    return node


@contextlib.contextmanager
def writing(node):
    """Writes new keys meanwhile, and asserts that none is refused."""
    def write_until_done():
        for i in itertools.takewhile(lambda _: not is_done, itertools.count()):
            write(node, f"new{i}:", 30_000, 2 * MIB)

    is_done = False
    with ThreadPoolExecutor() as pool:
        writer = pool.submit(write_until_done)
        try:
            yield
        finally:
            is_done = True
        writer.result()


def discard_logs(nodes):
    """Takes two snapshots, after which a new member cannot catch up from the log."""
    for _ in range(2):
        run(nodes.nodes[0], [("SET", f"again{i}", 1) for i in range(50)])
        for node in nodes.nodes:
            until(lambda node=node: save(node.wire(limit_s=120)) == "OK", "a snapshot", 120)


@pytest.mark.elections("3s")
@pytest.mark.parametrize("way", ["snapshot", "log"])
@pytest.mark.parametrize("mode", ["replicated", "sharded"])
def test_a_smaller_node_replaces_a_member(scene, mode, way):
    if way == "snapshot":
        nodes = filled_cluster(scene, mode, "EX", 9000, eviction__policy="volatile-lru")
    else:
        nodes = Containers(scene, mode, LARGE)
        write(nodes.nodes[0], IN_ONE_GROUP, 30_000, DATA)
    before = contents(nodes.nodes[0])
    node = replace_member(nodes)
    assert WAITS[way] in node.log()
    assert not wrong_keys(now := trimmed_contents(node, 0), before) and len(now) > len(before) / 4
    nodes.nodes[2:] = [node]
    assert_identical(nodes)


@pytest.mark.elections("3s")
@pytest.mark.parametrize("way", ["snapshot", "log"])
@pytest.mark.parametrize("mode", ["replicated", "sharded"])
def test_a_smaller_node_replaces_a_member_while_clients_write(scene, mode, way):
    nodes = Containers(scene, mode, LARGE)
    write(nodes.nodes[0], IN_ONE_GROUP if way == "log" else "big", 30_000, 2 * DATA)
    if way == "snapshot":
        discard_logs(nodes)
    with writing(nodes.nodes[0]):
        node = replace_member(nodes)
    assert WAITS[way] in node.log()
    now = trimmed_contents(node, 0)
    values = {key: value_of(int(re.search(rb"\d+$", key)[0]), 30_000) for key in now if not key.startswith(b"again")}
    assert len(values) * 30_000 > DATA / 4
    assert [key for key, value in values.items() if now[key][0] != hashlib.md5(value).digest()] == []
    nodes.nodes[2:] = [node]
    assert_identical(nodes)


@pytest.mark.elections("3s")
def test_a_snapshot_of_tiny_keys_is_deferred_although_its_file_is_small(scene):
    nodes = Containers(scene, "replicated", LARGE)
    for first in range(0, 4_000_000, 100_000):
        run(nodes.nodes[0], [("MSET", *(word for i in range(at, at + 1000) for word in (f"k{i}", i)))
                             for at in range(first, first + 100_000, 1000)])
    for _ in range(6):  # The members retain the end of their logs.
        write(nodes.nodes[0], "log", 30_000, 30 * MIB)
    run(nodes.nodes[0], (("DEL", f"log{i}") for i in range(1100)))
    discard_logs(nodes)
    assert "snapshot deferred" in replace_member(nodes).log()


@pytest.mark.elections("3s")
@pytest.mark.parametrize("way", ["snapshot", "log"])
def test_a_smaller_node_does_not_wait_forever_for_protected_keys_to_fit(scene, way):
    nodes = Containers(scene, "replicated", LARGE, eviction__policy="volatile-lru")
    write(nodes.nodes[0], "ttl", 30_000, 60 * MIB, "EX", 9000)
    write(nodes.nodes[0], "big", 30_000, DATA)
    if way == "snapshot":
        discard_logs(nodes)
    before = contents(nodes.nodes[0])
    node = add_small_node(nodes)
    until(lambda: nodes.nodes[0].wire().ask("LOOM.CLUSTER", "REMOVE", nodes.cluster.name(2)) == "OK", "the removal")
    until(lambda: WAITS[way] in node.log(), "the wait", 120)
    assert node.ended(240) != 0 and REFUSED in node.log()
    until(lambda: sorted(nodes.cluster.status(0)["voters"][0]) == [nodes.cluster.name(i) for i in range(3)],
          "the former voters to be the only ones")
    until(lambda: nodes.nodes[0].wire().ask("SET", "written", 1) == "OK", "a write")

    # With more memory, the node completes the replacement at once, after which node 2 is never ready again.
    nodes.kill(3)
    node = nodes.start(3, LARGE)
    nodes.cluster.remove(2, 100)
    nodes.kill(2)
    nodes.ready()
    now = contents(node)
    assert [key for key in before if key.startswith(b"big") and now.get(key) != before[key]] == []


@pytest.mark.elections("3s")
def test_a_member_that_leads_one_group_gives_up_its_keys_as_soon_as_it_lags_in_another(scene):
    nodes = Containers(scene, "sharded", LARGE)
    nodes.kill(2)
    nodes.ready()
    for _ in range(10):  # The member becomes a leader while it applies these writes, which fit.
        write(nodes.nodes[0], IN_ONE_GROUP, 30_000, DATA // 10)
    write(nodes.nodes[0], IN_ONE_GROUP, 30_000, DATA)
    other = 3 if nodes.nodes[0].wire().ask("CLUSTER", "KEYSLOT", IN_ONE_GROUP) < 8192 else 0
    node, name = nodes.start(2, SMALL), nodes.cluster.name(2)
    until(lambda: nodes.nodes[0].wire().ask("LOOM.CLUSTER", "TRANSFER", other, name) and
          nodes.cluster.status(0)["leaders"][other] == name, "the member to lead")
    assert DROPPED not in node.log()
    until(lambda: DROPPED in node.log(), "the member to give up its keys", 120)
    assert TIMED_OUT not in node.log()
    nodes.ready()
    assert_identical(nodes)


@pytest.mark.elections("3s")
def test_a_member_refuses_to_start_if_no_leader_may_evict(scene):
    nodes = filled_cluster(scene, "replicated", eviction__policy="none")
    assert_refuses(nodes, nodes.by_role()[-1])


# ---- the limit is lowered at run time ----


def lower_limits(nodes):
    for node in nodes.nodes:
        assert node.wire().ask("CONFIG", "SET", "server.process_memory_max", "220MiB") == "OK"


def await_evictions(nodes):
    def is_within_limit(now):
        return now["used_memory"] < 1.1 * now["maxmemory"] and 0 < now["mem_available"] < 220 * MIB - now["used_memory"]

    until(lambda: all(is_within_limit(node.info()) for node in nodes.nodes), "the evictions", 60)


@pytest.mark.elections("3s")
@pytest.mark.parametrize("mode", MODES)
def test_no_write_is_refused_if_all_limits_are_lowered_below_the_data(scene, mode):
    nodes = Containers(scene, mode, LARGE)
    write(nodes.nodes[0], "big", 30_000, DATA * (3 if mode == "cache" else 1))
    with writing(nodes.nodes[0]):
        lower_limits(nodes)
        await_evictions(nodes)
    write(nodes.nodes[0], "more", 30_000, 50 * MIB)
    assert not [node for node in nodes.nodes if DROPPED in node.log() or "limit reached" in node.log()]
    if mode in ("replicated", "sharded"):
        assert_identical(nodes)


@pytest.mark.elections("3s")
def test_a_lowered_limit_waits_for_the_commit_of_the_evictions(scene):
    """Until then, the leader keeps the evicted values for a rollback."""
    nodes = Containers(scene, "replicated", LARGE)
    write(nodes.nodes[0], "big", 30_000, DATA)
    leader, *followers = (nodes.nodes[i] for i in nodes.by_role())
    with leader.wire() as wire:
        for node in followers:
            node.pause()
        assert wire.ask("CONFIG", "SET", "server.process_memory_max", "220MiB") == "OK"
        until(lambda: wire.info("memory")["mem_account_data"] < 100 * MIB, "the evictions")
        assert wire.ask("CONFIG", "SET", "server.idle_timeout", "1h") == "OK"  # This applies the limit again.
        memory = wire.info("memory")
    for node in followers:
        node.resume()
    assert memory["mem_account_writes"] > DATA / 2 and memory["mem_available"] > 0
    until(lambda: 0 < leader.info()["mem_available"] < 100 * MIB, "the new limit")


def test_a_slow_snapshot_does_not_keep_the_memory_of_a_lowered_limit(scene):
    nodes = Containers(scene, "wal", LARGE, snapshot__rate="1MiB")
    write(node := nodes.nodes[0], "big", 30_000, DATA)
    assert node.wire().ask("BGSAVE") == "Background saving started"
    until(lambda: list(nodes.durable.directory.glob("snapshot-*")), "the snapshot to begin")
    lower_limits(nodes)
    await_evictions(nodes)
    write(node, "more", 30_000, 5 * MIB)
    assert node.info()["rdb_bgsave_in_progress"] == 1


def test_a_storage_tier_takes_the_values_for_a_lowered_limit(scene):
    nodes = Containers(scene, "memory", LARGE, **on_disk(
        scene.directory / "tier", storage__max_memory=None, storage__max_stored="2GiB", eviction__policy="none"))
    write(nodes.nodes[0], "big", 30_000, DATA)
    lower_limits(nodes)
    await_evictions(nodes)
    assert "limit reached" not in nodes.nodes[0].log()


@pytest.mark.parametrize("before", [0, "2GiB"])
def test_a_derived_limit_falls_although_the_data_cannot_shrink(scene, before):
    node = scene.node(storage__max_memory=before, eviction__policy="none")
    write(node, "big", 30_000, DATA // 2)
    assert node.wire().ask("CONFIG", "SET", "maxmemory", "50mb") == "OK"
    assert 0 < node.info()["mem_available"] < node.info()["process_memory_max"]


@pytest.mark.elections("3s")
@pytest.mark.parametrize("mode", ["replicated", "sharded"])
def test_members_that_have_no_memory_left_keep_their_keys_when_the_evictions_begin(scene, mode):
    nodes = filled_cluster(scene, mode, eviction__policy="none")
    lower_limits(nodes)
    until(lambda: all("limit reached" in node.log() for node in nodes.nodes), "the limits to take effect")
    assert nodes.nodes[0].wire().ask("CONFIG", "SET", "eviction.policy", "lru") == "OK"
    until(lambda: all("memory is available again" in node.log() for node in nodes.nodes), "the shortage to end", 60)
    await_evictions(nodes)
    write(nodes.nodes[0], "more", 30_000, 50 * MIB)
    assert not [node for node in nodes.nodes if DROPPED in node.log()]
    assert_identical(nodes)


@pytest.mark.elections("3s")
def test_a_lowered_limit_takes_effect_if_the_evictions_cannot_be_committed(scene):
    nodes = filled_cluster(scene, "replicated")
    for i in 1, 2:
        nodes.kill(i)
    assert nodes.nodes[0].wire().ask("CONFIG", "SET", "server.process_memory_max", "300MiB") == "OK"
    until(lambda: "limit reached" in nodes.nodes[0].log(), "the limit to take effect", 30)
