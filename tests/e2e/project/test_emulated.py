"""These tests run only in make test-arm64. qemu-user can also imitate the address space and pages of other kernels."""
import pytest

from kit import where
from kit.cluster import Clients, Cluster, kill_the_leader
from kit.durable import Durable, ask_all, picture, save

pytestmark = [pytest.mark.emulated, pytest.mark.slow]

ELF_MACHINE_ARM64 = b"\xb7\0"
# With larger pages, any program that loads jemalloc crashes in qemu-user 7.2.
KERNELS = {"39 bits": {"QEMU_RESERVED_VA": "512G"}, "16 KiB pages": {"QEMU_PAGESIZE": "16384"}}
PROCESS_LIMIT = {"server__process_memory_max": "1GiB"}  # The node also measures the memory of the emulator.
SIZES = [10, 300, 3000, 20_000, 300_000]


def write_values(wire, n):
    commands = [("SET", f"\xe9{i}", bytes([128 + i % 128]) * SIZES[i % 4 if i % 50 else 4]) for i in range(n)]
    assert set(ask_all(wire, commands)) == {"OK"}


@pytest.mark.elections("4s")
def test_a_cluster_fails_over_and_restarts(scene):
    assert where.program().read_bytes()[18:20] == ELF_MACHINE_ARM64
    cluster = Cluster(scene).start_all()
    with Clients(cluster) as clients:
        kill_the_leader(cluster, lambda: clients.wait(200))
        clients.wait(200)
    clients.check()
    with cluster.calm().nodes[0].wire() as wire:
        write_values(wire, 100)
        before = picture(wire)
    for i in range(3):
        cluster.kill(i)
    for node in cluster.start_all().calm().nodes:
        with node.wire() as wire:
            assert picture(wire) == before
    cluster.stop_all()


@pytest.mark.parametrize("kernel", KERNELS)
def test_a_node_fills_and_recovers(scene, kernel):
    durable = Durable(scene, env=KERNELS[kernel], storage__max_memory="8MiB", **PROCESS_LIMIT)
    with durable.start().wire() as wire:
        write_values(wire, 2000)
        assert save(wire) == "OK" and 100 < wire.ask("DBSIZE") < 2000
        assert wire.ask("EVAL", "local s = 'x' for i = 1, 21 do s = s .. s end return #s", 0) == 1 << 21
        before = picture(wire)
    with durable.restart().wire() as wire:
        assert picture(wire) == before


def test_39_bits_bound_the_limit(scene):
    node = scene.node(env=KERNELS["39 bits"], storage__partitions=256)
    with node.wire() as wire:
        assert "give the node more address space" in wire.ask("CONFIG", "SET", "maxmemory", "200gb")


def test_direct_files_move_to_a_kernel_with_other_pages(scene):
    """LMDB is not tested, because qemu-user with other pages cannot map a file that grows."""
    durable = Durable(scene, storage__backend="file", storage__max_memory="4MiB", storage__max_stored="256MiB",
                      storage_DOT_file__dir=scene.directory / "values", storage_DOT_file__direct="true",
                      **PROCESS_LIMIT)
    with durable.start(env=KERNELS["16 KiB pages"]).wire() as wire:
        write_values(wire, 600)
        before = picture(wire)
    durable.stop()
    with durable.start().wire() as wire:
        assert len(before) == 600 and picture(wire) == before
    assert " ERROR " not in durable.node.log()
