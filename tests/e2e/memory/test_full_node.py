"""This suite tests that nodes whose data fill their containers do all their work, and refuse no ordinary write."""
import concurrent.futures
import contextlib
import subprocess
import threading

import pytest

from kit import where
from kit.containers import NOISE, Containers, write
from kit.durable import save
from kit.pressure import MIB
from kit.settle import settle
from kit.source_plugin import peak_mib
from kit.until import until

pytestmark = [pytest.mark.needs_wal, pytest.mark.long, pytest.mark.timeout(900),
              pytest.mark.defaults("snapshot.entries")]
LOGGED = ("wal", "replicated", "sharded")


def full(scene, mode, mib, **options):
    nodes = Containers(scene, mode, mib, **options)
    write(nodes.nodes[0], "k", 3000, mib * MIB * (3 if mode == "cache" else 1), touches=True)
    assert all(node.info()["evicted_keys"] > 0 for node in nodes.nodes)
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
            assert all(node.info().get("rdb_last_cow_size", 0) < 20 * MIB for node in nodes.nodes if node)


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


def put_large(wire, kind, mib):
    """Returns true if the node takes a string or an element of about this size, and false if it says why not."""
    n_bytes = mib * MIB - 10_000
    said = (wire.ask("SETRANGE", "large", n_bytes, "x") if kind == "string" else
            wire.ask("HSET", "large", "field", (NOISE * (mib // 17 + 1))[:n_bytes]))
    assert isinstance(said, int) or said.startswith("OOM") and "maxmemory" in said, said
    return isinstance(said, int)


def fill_until_refused(node):
    with pytest.raises(AssertionError, match="were refused: OOM"):
        write(node, "filler", 10_000, 256 * MIB)


@pytest.mark.elections("3s")
@pytest.mark.parametrize("kind", ["string", "element"])
@pytest.mark.parametrize("mode", ["wal", "replicated"])
def test_the_largest_value_that_a_node_takes_is_saved_and_loaded_when_it_is_full(scene, mode, kind):
    nodes = Containers(scene, mode, 256, eviction__policy="none")
    first, last = nodes.by_role()[0], nodes.by_role()[-1]
    sizes_mib = (128, 96, 80, 64, 56, 48, 32, 24, 16)
    assert any(put_large(nodes.nodes[first].wire(limit_s=60), kind, mib) for mib in sizes_mib)
    fill_until_refused(nodes.nodes[first])
    settle(*nodes.nodes)
    digest = nodes.nodes[last].wire().ask("DEBUG", "DIGEST-VALUE", "large")
    assert all(save(node.wire(limit_s=60)) == "OK" for node in nodes.nodes)
    nodes.kill(last)
    nodes.start(last, 256)
    nodes.ready()
    assert isinstance(digest, list) and nodes.nodes[last].wire().ask("DEBUG", "DIGEST-VALUE", "large") == digest


def test_a_string_grows_up_to_the_largest_size(scene):
    with Containers(scene, "wal", 256).nodes[0].wire(limit_s=60) as wire:
        assert all(put_large(wire, "string", mib) for mib in (40, 55)) and not put_large(wire, "string", 60)


def test_a_snapshot_does_not_copy_a_large_string(scene):
    node = Containers(scene, "wal", 256, eviction__policy="none").nodes[0]
    with node.wire(limit_s=60) as wire:
        assert wire.ask("CONFIG", "SET", "maxmemory", "100mb") == "OK" and put_large(wire, "string", 96)
        assert wire.ask("CONFIG", "SET", "maxmemory", "150mb") == "OK"
        fill_until_refused(node)
        assert save(wire) == "OK" and peak_mib(scene) < 200


def test_a_snapshot_fails_if_a_lowered_limit_has_no_space_for_a_copy(scene):
    node = Containers(scene, "wal", 256, eviction__policy="none").nodes[0]
    with node.wire(limit_s=60) as wire:
        assert put_large(wire, "element", 40) and save(wire) == "OK"
        assert wire.ask("CONFIG", "SET", "server.process_memory_max", "96MiB") == "OK"
        assert save(wire) != "OK" and "snapshot failed: not enough free memory to copy a value" in node.log()
        assert wire.ask("DEL", "large") == 1 and save(wire) == "OK"
