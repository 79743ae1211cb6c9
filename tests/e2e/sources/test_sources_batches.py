"""This suite tests that a healthy database is not blamed for a batch that is too large for the timeout."""
import itertools

import pytest

from kit.durable import NO_SYNC
from kit.modes import on, replicated, with_a_wal
from kit.row_service import RowService
from kit.settings import ask
from kit.source_table import Table, total
from kit.until import until
from kit.wire import command

pytestmark = pytest.mark.needs_wal
N_ROWS = 60  # One after the other, the rows take 3 s, which is longer than the timeout.
NAMES = [str(i) for i in range(N_ROWS)]
SETTINGS = {"timeout": "1s", "threads": 4}


def slow_http(scene, **settings):
    service = RowService(scene, **dict.fromkeys(NAMES, "old"))
    service.latency_s = 0.05
    return service.section(concurrency=1, **{**SETTINGS, **settings}), lambda: service.rows


def slow_postgres(scene, **settings):
    table = Table(scene, **dict.fromkeys(NAMES, "old"))
    section = table.section(**{**SETTINGS, **settings})
    for name in "load", "store":
        key = f"source_DOT_t__{name}"
        section[key] = section[key].replace("$1", "(SELECT $1::text FROM pg_sleep(0.05))", 1)
    return section, table.rows


PLUGINS = pytest.mark.parametrize("plugin", [slow_http, pytest.param(slow_postgres, marks=pytest.mark.slow)])


def assert_not_blamed(node):
    """A write may meet the row locks of the transaction that has timed out, until PostgreSQL has ended that."""
    failures = [line for line in node.log().splitlines() if "failed: source t" in line]
    assert all("canceling statement due to lock timeout" in line for line in failures), failures
    assert total([node], "source_t_load_errors") == 0 and (failures or total([node], "source_t_store_errors") == 0)


@PLUGINS
def test_a_large_command_loads_all_of_its_rows(scene, plugin):
    node = with_a_wal.start(scene, **NO_SYNC, **plugin(scene)[0])
    assert ask(node, "MGET", *(f"t:{name}" for name in NAMES)) == [b"old"] * N_ROWS
    assert_not_blamed(node)


@pytest.mark.slow
def test_the_rows_of_one_command_wait_for_each_other(scene):
    """The last row waits longer than a load of another client would."""
    node = with_a_wal.start(scene, **NO_SYNC, **slow_http(scene, threads=1, batch_max=4)[0])
    assert ask(node, "MGET", *(f"t:{i}" for i in range(80))) == [b"old"] * N_ROWS + [None] * 20
    assert_not_blamed(node)


@PLUGINS
def test_a_large_backlog_is_stored(scene, plugin):
    section, rows = plugin(scene, write="behind", threads=1, timeout="2s")
    node = with_a_wal.start(scene, **NO_SYNC, **section)
    assert ask(node, "MSET", *(word for name in NAMES for word in (f"t:{name}", "new"))) == "OK"
    until(lambda: set(rows().values()) == {"new"}, "all rows to be stored")
    assert_not_blamed(node)


def test_one_thread_does_not_take_all_waiting_write_throughs(scene):
    service = RowService(scene)
    node = with_a_wal.start(scene, **NO_SYNC, **service.section(write="through", threads=2, concurrency=128))
    names, wires = [str(i) for i in range(82)], [node.wire() for _ in range(82)]
    service.hold(*names)
    for i, wire in enumerate(wires):
        wire.send(command("SET", f"t:{i}", 1))
        if i < 2:
            service.await_request("PUT", names[i])
    until(lambda: total([node], "source_t_backlog_keys") == 82, "all writes to be pending")
    service.held.pop("0").set()
    until(lambda: len(service.requests) > 2, "the next batch")
    service.held.pop("1").set()
    until(lambda: len(service.requests) == 82, "all requests")
    assert total([node], "source_t_store_calls") == 2 and ask(node, "PING") == "PONG"
    service.release()
    assert [wire.reply() for wire in wires] == ["OK"] * 82
    until(lambda: total([node], "source_t_store_calls") == 4, "two more calls")


@pytest.mark.slow
@pytest.mark.parametrize("latency_s", [0.3, 0.55])
def test_batches_grow_again_after_a_hanging_row(scene, latency_s):
    service = RowService(scene)
    service.latency_s = 0.6
    node = with_a_wal.start(scene, **NO_SYNC, **service.section(timeout="1s", threads=1))
    service.hold("hanging")
    assert "cannot load" in ask(node, "MGET", "t:hanging", "t:late")
    service.latency_s, ids = latency_s, itertools.count()

    def shares_a_call():
        before = total([node], "source_t_load_calls")
        assert ask(node, "MGET", *(f"t:{next(ids)}" for _ in range(4))) == [None] * 4
        return total([node], "source_t_load_calls") - before <= 2
    until(shares_a_call, "the rows of a command to share a call", 30)


@pytest.mark.slow
def test_clients_wait_behind_a_large_command(scene):
    """The large command takes 4.5 s, and a load may wait for 3 s while the database is silent."""
    node = with_a_wal.start(scene, **NO_SYNC, **slow_http(scene, threads=1, batch_max=4)[0])
    with node.wire() as wire:
        wire.send(command("MGET", *(f"t:absent{i}" for i in range(90))))
        until(lambda: total([node], "source_t_load_calls") > 0, "the first load")
        assert ask(node, "GET", "t:0") == b"old" and wire.reply() == [None] * 90
    assert_not_blamed(node)


@on(with_a_wal, slow=[replicated], **NO_SYNC)
def test_write_throughs_wait_behind_each_other(scene, start_all):
    """Each write takes less than a third of the timeout, and all together take twice the timeout."""
    service = RowService(scene)
    service.latency_s = 0.3
    nodes = start_all(**service.section(write="through", timeout="1s", threads=2, batch_max=1))
    wires = [nodes[i % len(nodes)].wire() for i in range(14)]
    for i, wire in enumerate(wires):
        wire.send(command("SET", f"t:{i}", 1))
    assert [wire.reply() for wire in wires] == ["OK"] * 14 and len(service.requests) == 14


def test_the_threads_share_the_write_throughs_of_a_slow_database(scene):
    """One thread would need longer than the timeout for the writes that arrive while all threads are busy."""
    service = RowService(scene)
    service.latency_s = 0.25
    section = service.section(write="through", timeout="2s", threads=8, concurrency=1)
    node = with_a_wal.start(scene, **NO_SYNC, **section)
    wires = [node.wire() for _ in range(24)]
    for i, wire in enumerate(wires):
        wire.send(command("SET", f"t:{i}", 1))
    assert [wire.reply() for wire in wires] == ["OK"] * 24 and len(service.requests) == 24
