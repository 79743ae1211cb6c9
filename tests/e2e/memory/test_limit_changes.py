"""This suite tests that a change of limits and policies evicts no key that the old and the new settings both keep."""
import contextlib
import signal
import threading

import pytest

from kit.cache_cluster import pipeline
from kit.cluster import Cluster, lead
from kit.loomctl import ctl
from kit.modes import replicated, replicated_in_groups
from kit.settings import POLICY, Files, ask, await_value, doctor, policy, reload, settle, values
from kit.until import until
from kit.wire import Refused

N_KEYS = 400  # They need 4 MiB.
PROTECTIVE = pytest.mark.parametrize("name", ["none", "volatile-lru"])


def limits(node_mib, database_mib=0, items=0):
    return f"[storage]\nmax_memory = {node_mib}MiB\nmax_items = {items}\n[database.1]\nmax_memory = {database_mib}MiB\n"


def fill(node, db=0):
    assert set(pipeline(node, [("SELECT", db)] + [("SET", i, "v" * 10000) for i in range(N_KEYS)])) == {"OK"}


def n_kept(node, db=0):
    return pipeline(node, [("SELECT", db), ("EXISTS", *range(N_KEYS))])[1]


@contextlib.contextmanager
def writing(node, db=0):
    """Tries to add a key again and again, so that even a short moment with wrong settings evicts."""
    is_over = threading.Event()

    def write():
        with node.wire() as wire:
            wire.ask("SELECT", db)
            while not is_over.is_set():
                wire.send(b"SET w 0123456789\r\nDEL w\r\n" * 20)
                for _ in range(40):
                    wire.reply()
    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield
    finally:
        is_over.set()
        thread.join()


# --- one command or reload ---

def memory_changes(name):
    return 0, ("maxmemory", "2mb", POLICY, name), (POLICY, "lru", "maxmemory", "64mb")


def database_changes(name):
    return (1, ("database.1.max_memory", "2mb", "database.1.policy", name),
            ("database.1.policy", "lru", "database.1.max_memory", "16mb"))


def item_changes(name):
    return (0, ("database.1.max_memory", "2mb", "storage.max_items", 100, POLICY, name),
            ("database.1.max_memory", "3mb", POLICY, "lru", "storage.max_items", 0))


CLUSTERED = [pytest.mark.slow, pytest.mark.needs_wal]


@pytest.mark.races
@pytest.mark.parametrize("where", ["alone", pytest.param("follower", marks=CLUSTERED),
                                   pytest.param("sharded", marks=CLUSTERED)])
def test_one_command_changes_limits_and_policies_at_once(scene, where):
    if where == "alone":
        node = scene.node()
    else:
        cluster = (replicated_in_groups if where == "sharded" else replicated).cluster(scene).start_all()
        lead(cluster, 0)
        node = cluster.nodes[1]
    for changes in (memory_changes, database_changes, item_changes):
        for db, small, large in map(changes, ("none", "volatile-lru")):
            assert ask(node, "CONFIG", "SET", *large) == "OK" and ask(node, "FLUSHALL") == "OK"
            until(lambda db=db: pipeline(node, [("SELECT", db), ("SET", 0, "v" * 3_000_000)])[1] == "OK", "space")
            fill(node, db)
            with writing(node, db):
                for pairs in (small, large) * 4:
                    assert ask(node, "CONFIG", "SET", *pairs) == "OK"
                    assert n_kept(node, db) == N_KEYS, pairs


@PROTECTIVE
@pytest.mark.parametrize("database_mib", [0, 1])
def test_one_reload_changes_limits_and_policies_at_once(scene, name, database_mib):
    file = scene.file("node.ini", limits(24))
    node = scene.node(file)
    fill(node)
    for text, limit in [(limits(2, database_mib) + policy(name), b"2MiB"), (limits(24), b"24MiB")] * 5:
        reload(node, file, text)
        assert ask(node, "CONFIG", "GET", "storage.max_memory")[1] == limit and n_kept(node) == N_KEYS


def process_limit(process_mib, name):
    return f"[server]\nprocess_memory_max = {process_mib}MiB\n" + policy(name)


@pytest.mark.slow
def test_a_limit_that_follows_the_process_limit_changes_with_the_policy(scene):
    large, small = process_limit(400, "lru"), process_limit(160, "none")
    path = scene.file("node.ini", large)
    node = scene.node(path)
    assert set(pipeline(node, [("SET", i, "v" * 150_000) for i in range(N_KEYS)])) == {"OK"}
    with writing(node):
        for edited, name in [(small, b"none"), (large, b"lru")] * 4:
            reload(node, path, edited)
            assert ask(node, "CONFIG", "GET", POLICY)[1] == name and n_kept(node) == N_KEYS


def test_a_refused_command_evicts_nothing(scene):
    node = scene.node()
    fill(node)
    with writing(node):
        for invalid in [("log.file", "/nonexistent/file"), ("maxclients", 1_000_000), (POLICY, "absent"),
                        ("database.1.max_memory", "1mb", "database.1.policy", "absent")] * 10:
            assert isinstance(ask(node, "CONFIG", "SET", "maxmemory", "2mb", *invalid), Refused)
            assert n_kept(node) == N_KEYS, invalid


@pytest.mark.slow
@PROTECTIVE
def test_a_policy_protects_its_keys_while_it_waits_for_an_earlier_swap(scene, name):
    node, n = scene.node(), 300_000
    for first in range(0, n, 1000):
        assert ask(node, "MSET", *(word for i in range(first, first + 1000) for word in (i, "v"))) == "OK"
    with writing(node):
        replies = pipeline(node, [("CONFIG", "SET", POLICY, "sieve"),
                                  ("CONFIG", "SET", POLICY, name, "maxmemory", "2mb")])
        assert replies == ["OK", "OK"] and ask(node, "SET", "more", "v").startswith("OOM")
    assert ask(node, "DBSIZE") == n


# --- an edit that spreads through a cluster ---

def filled(scene, text=limits(24, 16), mode=replicated):
    cluster = mode.cluster(scene)
    files = Files(cluster, *[text] * 3).start_all()
    fill(cluster.nodes[0])
    settle(cluster)
    return cluster, files


def refused_reload(files, i, text):
    """Returns the reason for which the node refuses the file."""
    node, phrase = files.cluster.nodes[i], "configuration reload failed: "
    n_before = node.log().count(phrase)
    files.path(i).write_text(text)
    node.process.send_signal(signal.SIGHUP)
    until(lambda: node.log().count(phrase) > n_before, "the refusal")
    return node.log().split(phrase)[-1]


@pytest.mark.needs_wal
@pytest.mark.parametrize("before, first_step, after, name, agreed", [
    (limits(24, 16), limits(24, 2), limits(12, 2), "storage.max_memory", "database.1.max_memory"),
    (limits(24), limits(24) + policy("none"), limits(2) + policy("none"), "storage.max_memory", POLICY),
    (limits(24), limits(24) + policy("none"), limits(24, items=100) + policy("none"), "storage.max_items", POLICY),
    (process_limit(400, "lru"), process_limit(400, "none"), process_limit(300, "none"), "server.process_memory_max",
     POLICY)], ids=["database", "policy", "items", "process"])
def test_a_lower_limit_needs_a_second_step(scene, before, first_step, after, name, agreed):
    cluster, files = filled(scene, before)
    old = values(cluster, name), values(cluster, agreed)
    steps = f"first change {agreed} on all members, and then lower {name}"
    assert steps in refused_reload(files, 0, after)
    files.reload(0, first_step)
    assert steps in refused_reload(files, 0, after)
    assert (values(cluster, name), values(cluster, agreed)) == old
    for i in range(3):
        files.reload(i, first_step)
    settle(cluster)
    with writing(cluster.nodes[0]):
        for i in range(3):
            files.reload(i, after)
    assert len(values(cluster, name) | old[0]) == 2 and n_kept(cluster.nodes[0]) == N_KEYS


@pytest.mark.needs_wal
def test_an_override_of_the_policy_can_be_the_first_step(scene):
    cluster, files = filled(scene, limits(24))
    assert "did you mean lru" in refused_reload(files, 0, limits(24) + policy("lruu"))
    assert ask(cluster.nodes[0], "CONFIG", "SET", POLICY, "none") == "OK"
    files.reload(0, limits(2) + policy("none"))
    assert "keys may be evicted" in ctl(cluster.nodes[0], "config", "reset", code=1)[1]
    assert "2MiB" in values(cluster, "storage.max_memory") and n_kept(cluster.nodes[0]) == N_KEYS


@pytest.mark.slow
@pytest.mark.needs_wal
@pytest.mark.elections("1s")
def test_a_restart_with_both_steps_warns(scene):
    cluster, files = filled(scene, limits(24))
    files.restart(0, limits(12) + policy("none"))
    assert "keys may be evicted meanwhile" in cluster.nodes[0].log()


@pytest.mark.slow
@pytest.mark.needs_wal
@pytest.mark.elections("1s")
@pytest.mark.parametrize("before, after", [("none", "volatile-lru"), ("volatile-lru", "none")])
def test_a_rolling_restart_evicts_no_key_that_both_policies_keep(scene, before, after):
    cluster, files = filled(scene, limits(24, 16) + policy(before))
    for i in range(3):
        files.restart(i, limits(6, 2) + policy(after))
        lead(cluster, i)
        pipeline(cluster.nodes[i], [("SET", f"more{k}", "v" * 10000) for k in range(50)])
        assert n_kept(cluster.nodes[i]) == N_KEYS
    await_value(cluster, POLICY, after)
    assert values(cluster, "database.1.max_memory") == {"2MiB"}


@pytest.mark.needs_wal
@pytest.mark.parametrize("before, after, name, value", [
    (limits(24, 16), limits(40, 22), "database.1.max_memory", "22MiB"),
    (limits(5) + policy("none"), limits(64) + policy("lru"), POLICY, "lru"),
    (limits(64, items=N_KEYS) + policy("volatile-lru"), limits(64) + policy("lru"), POLICY, "lru")],
    ids=["database", "policy", "items"])
def test_an_edit_waits_for_the_higher_limit_that_belongs_to_it(scene, before, after, name, value):
    cluster, files = filled(scene, before)
    for i in (0, 1):
        files.reload(i, after)
    until(lambda: "node-3 has read other values" in doctor(cluster.nodes[0]), "the doctor's finding")
    pipeline(cluster.nodes[0], [("SET", f"more{i}", "v" * 10000) for i in range(200)])
    files.reload(2, after)
    await_value(cluster, name, value)
    assert n_kept(cluster.nodes[0]) == N_KEYS


@pytest.mark.needs_wal
def test_commands_that_have_lowered_the_limits_do_not_make_the_file_invalid(scene):
    cluster = Cluster(scene)
    files = Files(cluster, *[limits(24, 16)] * 3).start_all()
    assert ask(cluster.nodes[0], "CONFIG", "SET", "database.1.max_memory", "2MiB", "maxmemory", "12mb") == "OK"
    files.reload(0, limits(24, 16) + policy("lru"))
    assert values(cluster, "storage.max_memory") == {"12MiB", "24MiB"}
    assert values(cluster, "database.1.max_memory") == {"2MiB"}


@pytest.mark.slow
@pytest.mark.needs_wal
@pytest.mark.elections("1s")
def test_a_member_scales_the_database_limits_that_exceed_its_own(scene):
    cluster, files = filled(scene, limits(32, 8))
    first = cluster.nodes[0]
    assert ask(first, "CONFIG", "SET", "database.1.max_memory", "20MiB") == "OK"
    files.restart(1, limits(16, 8))
    until(lambda: "database.1.max_memory = 20MiB: the limits of the databases add up" in doctor(first), "the cause")
    assert values(cluster, "database.1.max_memory") == {"20MiB", "8MiB"}
    assert "node-2 has not applied" in ctl(first, "config", "diff", code=1)[1]
    assert "node-2 cannot apply it" in ask(first, "CONFIG", "SET", "database.1.max_memory", "18MiB")
    assert ask(first, "CONFIG", "SET", POLICY, "lru") == "OK"
    files.reload(1, limits(32, 8))
    await_value(cluster, "database.1.max_memory", "20MiB")
    until(lambda: "cannot apply" not in doctor(first), "the finding to end")
    assert n_kept(first) == N_KEYS
