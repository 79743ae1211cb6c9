"""Changes rows directly in PostgreSQL, and checks that no reader sees an old value beyond max_staleness."""
import collections
import contextlib
import itertools
import math
import os
import pathlib
import signal
import statistics
import threading
import time

import pytest

from kit import doctor
from kit.cluster import lead
from kit.durable import NO_SYNC
from kit.loomctl import ctl
from kit.modes import cache_mode, in_memory, on, replicated, sharded_on_four, with_a_wal
from kit.source_table import Table, total
from kit.until import until
from kit.wire import Closed, Refused, command

MAX_STALENESS_S = .4
IDS = "a", "b", "c"
# The source s has each row as a string, and the source h as a hash.
READS = [(name, words) for name in IDS for words in (("GET", f"s:{name}"), ("HGET", f"h:{name}", "value"))]
LISTENERS = "FROM pg_stat_activity WHERE application_name = 'loomcache' AND query LIKE 'PREPARE heartbeat%%'"
# The listener refuses load_row(), but trusts these declarations. count() delays their calls until the row is read.
DISGUISES = """
CREATE FUNCTION count_load(oid) RETURNS bigint IMMUTABLE LANGUAGE internal AS 'nextval_oid';
CREATE FUNCTION await_lock(bigint) RETURNS void IMMUTABLE LANGUAGE internal AS 'pg_advisory_xact_lock_shared_int8';
SELECT 'loads'::regclass::oid"""
LOAD = ("SELECT min(value) FROM items WHERE id = $1 "
        "HAVING count_load({} + 0 * count(*)) || await_lock(hashtext($1) + 0 * count(*))::text <> ''")
NO_ANSWER = "IOERR source", "TRYAGAIN", "CLUSTERDOWN", "LOADING", "UNCERTAIN"
Change = collections.namedtuple("Change", "value began committed")
Read = collections.namedtuple("Read", "node words value began ended")


class Site:
    """Site is a table, the nodes that cache it, and the history of its rows."""

    def __init__(self, scene, start_all, timeout, **strings):
        self.table, self.serial = Table(scene), itertools.count()
        self.triggers = "".join(ctl(None, "source", "trigger", name, "items", "id")[0] for name in "sh")
        self.table.sql(self.triggers)
        strings["load"] = LOAD.format(self.table.sql(DISGUISES)[0][0])
        both = {"listen": "true", "max_staleness": f"{MAX_STALENESS_S * 1000:.0f}ms", "ttl": "1h", "absent_ttl": "1h",
                "timeout": timeout}
        started = start_all(server__threads=1, **self.table.section("s", **both, **strings), **self.table.section(
            "h", **both, type="hash", load="SELECT value, version FROM items WHERE id = $1"))
        self.cluster = started.cluster
        self.nodes = self.cluster.nodes if self.cluster else started
        self.changes = {name: [Change(None, 0, 0)] for name in IDS}
        self.reads, self.errors, self.problems = collections.defaultdict(list), [], []
        self.rounds = [(0, None)] * len(self.nodes)  # The start and the replies of each reader's last round.
        self.await_subscriptions()

    def running(self):
        return [i for i, node in enumerate(self.nodes) if node is not None and not node.is_paused]

    def await_subscriptions(self):
        if self.cluster:
            self.cluster.ready()
        until(lambda: all(total(self.nodes, f"source_{name}_listening") == len(self.running()) for name in "sh"),
              "all nodes to listen")

    def await_heartbeats(self, n):
        for _ in range(n):
            [(now,)] = self.table.sql("SELECT now()")
            until(lambda now=now: self.table.sql(f"SELECT count(*) {LISTENERS} AND query_start > %s", now)
                  == [(2 * len(self.running()),)], "a heartbeat of each source and node")

    def execute(self, statement, **values):
        """Runs a statement that gives these values to rows."""
        began = time.monotonic()
        self.table.sql(statement)
        for name, value in values.items():
            self.changes[name].append(Change(value and value.encode(), began, time.monotonic()))

    def change(self, *names):
        """Inserts or updates rows, or all rows if none is named."""
        values = {name: f"v{next(self.serial)}" for name in names or IDS}
        self.execute(f"INSERT INTO items VALUES {', '.join(map(str, values.items()))} "
                     "ON CONFLICT (id) DO UPDATE SET value = excluded.value", **values)

    def converge(self):
        """Waits until each running node has returned the present values of all rows, or has violated the bound."""
        now, values = time.monotonic(), [self.changes[name][-1].value for name, _ in READS]

        def has_ended(began, replies):
            is_late = began > now + MAX_STALENESS_S and not any(isinstance(reply, Refused) for reply in replies)
            return began > now and (replies == values or is_late)
        until(lambda: self.problems or all(has_ended(*self.rounds[i]) for i in self.running()),
              lambda: f"{values} in {self.rounds}", 60)
        self.check()

    def check(self):
        assert not self.problems, self.problems
        for name, changes in self.changes.items():
            ends = [*(change.committed + MAX_STALENESS_S for change in changes[1:]), math.inf]
            reads = self.reads[name]
            while reads:
                read = reads.pop()
                assert any(change.value == read.value and change.began <= read.ended and read.began <= end
                           for change, end in zip(changes, ends)), (read, changes[-3:])

    def _read(self, i, wire):
        start, replies = time.monotonic(), []
        for name, words in READS:
            began = time.monotonic()
            replies.append(reply := wire.ask(*words))
            if not isinstance(reply, Refused):
                self.reads[name].append(Read(i, words, reply, began, time.monotonic()))
            else:
                (self.errors if reply.startswith(NO_ANSWER) else self.problems).append(reply)
        self.rounds[i] = start, replies

    @contextlib.contextmanager
    def reading(self):
        """Runs a reader on each node."""
        def run(i):
            while not over.wait(.02):
                if (node := self.nodes[i]) is not None:
                    with contextlib.suppress(Closed, OSError), node.wire() as wire:
                        while not over.wait(.02):
                            self._read(i, wire)
        over = threading.Event()
        threads = [threading.Thread(target=run, args=(i,), daemon=True) for i in range(len(self.nodes))]
        for thread in threads:
            thread.start()
        try:
            self.converge()
            yield
        finally:
            over.set()
        for thread in threads:
            thread.join()
        self.check()

    def leader(self):
        """Returns the index of the node that leads the most groups."""
        name = until(lambda: collections.Counter(self.cluster.status(0)["leaders"]).most_common(1)[0][0], "a leader")
        return int(name.removeprefix("node-")) - 1

    @contextlib.contextmanager
    def tracking(self, key):
        """Checks that the block invalidates the key in a client-side cache on each node."""
        with contextlib.ExitStack() as stack:
            wires = [stack.enter_context(self.nodes[i].wire(limit_s=30)) for i in self.running()]
            for wire in wires:
                wire.ask("HELLO", 3)
                assert wire.ask("CLIENT", "TRACKING", "ON") == "OK"
                reply = wire.ask("GET", key)
                while isinstance(reply, list):  # An invalidation has preceded the reply.
                    reply = wire.reply()
                assert not isinstance(reply, Refused), reply
            yield
            for wire in wires:
                assert wire.reply() in ([b"invalidate", [key.encode()]], [b"invalidate", None])


def delay_of_change(site, wire, words):
    site.change("a")
    last = site.changes["a"][-1]
    until(lambda: wire.ask(*words) == last.value, "the new value")
    return time.monotonic() - last.committed


def delay_of_change_during_load(site, first, second, name):
    """The first client's load has read the old row. The second client arrives after the notification."""
    with site.table.delaying(name) as await_load:
        first.send(command("GET", f"s:{name}"))
        await_load()
        n_before = total(site.nodes, "source_s_invalidations")
        site.table.put(**{name: "new"})
        committed = time.monotonic()
        until(lambda: total(site.nodes, "source_s_invalidations") > n_before, "the notification")
        second.send(command("GET", f"s:{name}"))
    assert second.reply() == b"new"
    delay_s = time.monotonic() - committed
    assert first.reply() in (None, b"new") and first.ask("GET", f"s:{name}") == b"new"
    return delay_s


@on(slow=(in_memory,), long=(with_a_wal, replicated, sharded_on_four, cache_mode), **NO_SYNC)
def test_every_kind_of_change_is_seen(scene, start_all, is_timed):
    site = Site(scene, start_all, "30s")
    with site.nodes[0].wire() as first, site.nodes[-1].wire() as second:
        delays = [[delay_of_change_during_load(site, first, second, f"slow{i}") for i in range(5)],
                  *([delay_of_change(site, wire, words) for wire in 3 * (first, second)] for _, words in READS[:2])]
    assert not is_timed or max(map(statistics.median, delays)) < .1, delays
    with site.reading():
        for statement, values in (
                ("INSERT INTO items VALUES ('b', 'inserted')", {"b": "inserted"}),
                ("UPDATE items SET id = 'c' WHERE id = 'b'", {"b": None, "c": "inserted"}),
                ("BEGIN; UPDATE items SET value = 'rolled back'; ROLLBACK", {}),
                ("DELETE FROM items WHERE id = 'a'", {"a": None}),
                ("INSERT INTO items SELECT generate_series(1, 600)::text UNION ALL VALUES ('a'), ('b');"
                 "UPDATE items SET value = 'bulk'", dict.fromkeys(IDS, "bulk")),
                ("TRUNCATE items", dict.fromkeys(IDS))):
            site.execute(statement, **values)
            site.converge()
        for _ in "an absent row", "a value":
            with site.tracking("s:a"):
                site.change("a")
            site.converge()
    assert not site.errors


# ---- gaps in the notifications: each function yields while its gap lasts ----

def terminate_listeners(site):
    site.table.sql(f"SELECT pg_terminate_backend(pid) {LISTENERS}")
    yield


def stop_backend(site, pid):
    """Returns True if the backend has stopped while it was idle. At other times, it may hold a global lock."""
    def state():
        return pathlib.Path(f"/proc/{pid}/stat").read_text(encoding="ascii").rsplit(")", 1)[1].split()[0]
    if state() != "S":
        return False
    os.kill(pid, signal.SIGSTOP)
    until(lambda: state() == "T", "the backend to stop")
    if site.table.sql("SELECT state, wait_event FROM pg_stat_activity WHERE pid = %s", pid) == [("idle", "ClientRead")]:
        return True
    os.kill(pid, signal.SIGCONT)
    return False


def stop_listeners(site):
    """The connections stay open, and only the missing heartbeats reveal the loss."""
    pids = [pid for pid, in site.table.sql(f"SELECT pid {LISTENERS}")]
    try:
        for pid in pids:
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                until(lambda pid=pid: stop_backend(site, pid), "an idle backend")
        yield
    finally:
        for pid in pids:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGCONT)


def disable_triggers(site):
    site.table.sql("ALTER TABLE items DISABLE TRIGGER USER")
    yield
    site.table.sql(site.triggers)


def restart_database(site):
    site.table.stop(crash=True)
    site.table.start()
    yield


def kill_leader(site):
    site.cluster.kill(i := site.leader())
    yield
    site.cluster.start(i)


def pause_leader(site):
    site.cluster.pause(i := site.leader())
    yield
    site.cluster.resume(i)


def transfer_leadership(site):
    with site.nodes[0].wire() as wire:
        wire.ask("LOOM.CLUSTER", "TRANSFER", 0, site.cluster.name((site.leader() + 1) % 3))
    yield


def restart_nodes(site):
    """The rows change while no node runs, and the WAL has their old values."""
    for i in site.running():
        site.cluster.kill(i)
    site.change()
    site.cluster.start_all()
    site.converge()
    yield


def run_gaps(site, gaps):
    with site.reading():
        for gap in gaps:
            print(gap.__name__)
            with contextlib.contextmanager(gap)(site):
                site.change()
                site.converge()  # Misses are served during the gap.
                site.change()  # The values that the gap has cached must not outlive it.
            site.await_subscriptions()
            site.converge()


@on(slow=(replicated,), long=(in_memory, with_a_wal, sharded_on_four, cache_mode), **NO_SYNC)
@pytest.mark.elections("500ms")
def test_rows_change_during_gaps(scene, start_all):
    site = Site(scene, start_all, "1s")
    run_gaps(site, [terminate_listeners, stop_listeners, disable_triggers, restart_database,
                    *([kill_leader] if site.cluster else [])])


@on(long=(replicated, sharded_on_four, cache_mode), **NO_SYNC)
@pytest.mark.elections("500ms")
@pytest.mark.timeout(600)
def test_rows_change_while_nodes_fail(scene, start_all):
    run_gaps(Site(scene, start_all, "1s"), 3 * [pause_leader, transfer_leadership, kill_leader, stop_listeners,
                                                pause_leader, restart_nodes])


@on(slow=(in_memory,), long=(with_a_wal, replicated, sharded_on_four, cache_mode), **NO_SYNC)
def test_without_notifications(scene, start_all):
    site = Site(scene, start_all, "30s", stale_for="1h")
    site.change()
    with site.reading(), contextlib.contextmanager(stop_listeners)(site), site.tracking("s:a"):
        pass  # A client-side cache has no bound of its own, so the loss itself invalidates it.
    with site.nodes[0].wire() as wire:
        value = site.changes["a"][-1].value
        site.await_heartbeats(2)
        assert wire.ask("GET", "s:a") == wire.ask("HGET", "h:a", "value") == value
        site.table.stop()
        doctor.finding(site.nodes[0], "source_failing", "source s fails to listen")
        until(lambda: wire.ask("GET", "s:a") == value and total(site.nodes, "source_s_stale_reads"), "a stale read")
        until(lambda: str(wire.ask("HGET", "h:a", "value")).startswith("IOERR"), "the source without stale_for to fail")
        assert wire.ask("GET", "s:a") == value and wire.ask("GET", "s:other").startswith("IOERR")
        site.table.start()
        site.change()
        until(lambda: wire.ask("GET", "s:a") == site.changes["a"][-1].value, "the new value")
        site.await_subscriptions()
        until(lambda: "fails to listen" not in doctor.report(site.nodes[0]), "the finding to end")


@on(long=(replicated,), **NO_SYNC)
def test_a_quiet_transfer_and_the_restart_of_a_follower_keep_the_rows(scene, start_all):
    site = Site(scene, start_all, "30s")
    site.change()

    def n_loads_after(step):
        site.await_heartbeats(5)  # Each follower learns from the leader that it has missed nothing.
        with site.nodes[site.leader()].wire() as wire:
            wire.ask("MGET", "s:a", "s:absent")
        n_before = site.table.n_loads()
        step((site.leader() + 1) % 3)
        site.await_subscriptions()
        site.await_heartbeats(2)
        for node in site.nodes:
            with node.wire() as wire:
                assert wire.ask("MGET", "s:a", "s:absent") == [site.changes["a"][-1].value, None]
        return site.table.n_loads() - n_before

    def restart(i):
        site.cluster.kill(i)
        site.cluster.start(i)
    # A stall of the machine can let the heartbeats expire, after which the nodes rightly load again.
    for step in restart, lambda i: lead(site.cluster, i):
        until(lambda step=step: n_loads_after(step) == 0, "the rows to stay cached")
