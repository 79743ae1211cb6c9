"""This suite tests that nodes whose data fill their containers do all their work, and refuse no ordinary write."""
import concurrent.futures
import contextlib
import subprocess
import threading

import pytest

from kit import where
from kit.containers import NOISE, Containers, figures, write
from kit.durable import save
from kit.pressure import MIB
from kit.settle import settle
from kit.until import until

pytestmark = [pytest.mark.needs_wal, pytest.mark.long, pytest.mark.timeout(900),
              pytest.mark.defaults("snapshot.entries")]
LOGGED = ("wal", "replicated", "sharded")


def full(scene, mode, mib, **options):
    nodes = Containers(scene, mode, mib, **options)
    write(nodes.nodes[0], "k", 3000, mib * MIB * (3 if mode == "cache" else 1), touches=True)
    assert all(figures(node)["evicted_keys"] > 0 for node in nodes.nodes)
    return nodes


@contextlib.contextmanager
def snapshots(nodes):
    """Takes one snapshot after another on every running node."""
    over = threading.Event()

    def repeat(node):
        with node.wire(limit_s=120) as wire:
            while not over.is_set():
                said = save(wire)
                assert said == "OK" or "may lack acknowledged writes" in said, said

    with concurrent.futures.ThreadPoolExecutor() as threads:
        running = [threads.submit(repeat, node) for node in nodes.nodes if node and nodes.mode in LOGGED]
        try:
            yield
        finally:
            over.set()
        for each in running:
            each.result()


def write_through_all(nodes, value_bytes, mib):
    """Writes with several clients of each running node at once."""
    running = [node for node in nodes.nodes if node]
    with concurrent.futures.ThreadPoolExecutor(8) as threads:
        for each in [threads.submit(write, running[i % len(running)], f"{value_bytes}-{i}-", value_bytes,
                                    mib * MIB // 4, pipeline_bytes=4 * MIB) for i in range(4)]:
            each.result()


@pytest.mark.elections("3s")
@pytest.mark.parametrize("mode", [*LOGGED, "cache"])
def test_writes_wait_during_snapshots_with_a_member_down(scene, mode):
    nodes = full(scene, mode, 256)
    if nodes.cluster:
        nodes.kill(nodes.by_role()[-1])
        nodes.ready()
    with snapshots(nodes):
        for value_bytes, mib in ((30_000, 200), (MIB, 200), (100, 8), (300_000, 100)):
            write_through_all(nodes, value_bytes, mib)
            # The pre-images stop at a sixteenth of the data, plus those of the running batches.
            assert all(figures(node).get("rdb_last_cow_size", 0) < 20 * MIB for node in nodes.nodes if node)


def beside(nodes, i, *args):
    """Runs loomctl in the container of node i."""
    done = subprocess.run([*nodes.prefixes[i], where.build() / "loomctl", "-p", str(nodes.nodes[i].port), *args],
                          capture_output=True, text=True, timeout=300, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def do_everything(nodes, mib, name):
    large = NOISE[:mib * MIB // 64]
    for i, node in enumerate(nodes.nodes):
        with node.wire(limit_s=120) as wire:
            assert wire.ask("SET", f"large{i}", large) == "OK"
            assert wire.ask("GET", f"large{i}") == large
    with nodes.nodes[0].wire(limit_s=120) as wire:
        beside(nodes, 0, "status")
        assert wire.ask("PLUGIN", "SWAP", "eviction", "random_c") == "OK"
        assert wire.ask("PLUGIN", "SWAP", "eviction", "wtinylfu") == "OK"
        if nodes.mode in LOGGED:
            assert save(wire) == "OK"
            beside(nodes, 0, "backup", nodes.scene.directory / name)
            (nodes.scene.directory / name).unlink()


@pytest.mark.elections("3s")
@pytest.mark.parametrize("mode, mib", [*((mode, 256) for mode in ("memory", *LOGGED, "cache")),
                                       ("wal", 1024), ("replicated", 1024)])
def test_a_full_node_does_all_its_work_while_the_sizes_shift(scene, mode, mib):
    nodes = full(scene, mode, mib, plugins__load=where.build() / "tests" / "fixtures" / "v1.0_random.so")
    do_everything(nodes, mib, "first")
    write(nodes.nodes[0], "medium", 30_000, mib * MIB * (2 if mode == "cache" else 1), touches=True)
    do_everything(nodes, mib, "second")
    write(nodes.nodes[0], "small", 100, 50 * MIB, touches=True)
    do_everything(nodes, mib, "third")
    if mode not in LOGGED:
        return
    last = nodes.by_role()[-1]
    settle(*nodes.nodes)
    n_keys = nodes.nodes[last].wire().ask("DBSIZE")
    nodes.kill(last)
    nodes.start(last, mib)
    nodes.ready()
    assert nodes.nodes[last].wire().ask("DBSIZE") > 0.98 * n_keys and "do not fit" not in nodes.nodes[last].log()
    if nodes.cluster:
        nodes.kill(last)
        nodes.ready()
        other = next(node for node in nodes.nodes if node)
        with snapshots(nodes):
            write(other, "missed", 30_000, mib * MIB // 2)
        nodes.start(last, mib)
        until(lambda: write(other, "meanwhile", 3000, 4 * MIB) or "snapshot installed" in nodes.nodes[last].log(),
              "the snapshot to be installed", 300)
        nodes.ready()
        settle(*nodes.nodes)
    do_everything(nodes, mib, "fourth")
