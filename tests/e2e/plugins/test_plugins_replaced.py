"""This suite tests that a bundled plugin never blocks a third-party plugin, and that they never share data."""
import shutil
import subprocess

import pytest

from kit import where
from kit.cluster import Cluster
from kit.durable import Durable
from kit.modes import cache_mode, on, replicated, sharded
from kit.plugins import answer, fixture
from kit.refusal import EXIT_CONFIG, assert_message, assert_recovery_refused, stored_data
from kit.tier import on_disk
from kit.until import until

SHIPPED = where.build() / "plugins"
BUNDLED = {"plugins__disable": "", "plugins__load": "", "plugins__commands": ""}


def outside_bloom(scene, vendor=b"Outside"):
    """Returns the options for another vendor's command_bloom.so. All vendors have names of one length."""
    path = scene.directory / vendor.decode() / "command_bloom.so"
    path.parent.mkdir()
    path.write_bytes(fixture("namesakes").read_bytes().replace(b"Outside", vendor))
    return {"plugins__disable": "bloom", "plugins__load": path, "plugins__commands": "bloom"}


@pytest.mark.slow
@pytest.mark.elections
@pytest.mark.timeout(120)
@on(replicated, sharded.variant(cluster__groups=4), cache_mode)
def test_a_cluster_uses_an_outside_bloom_filter(scene, mode):
    cluster = mode.cluster(scene, **outside_bloom(scene)).start_all().calm()
    cluster.stop(2)
    for options, why in ((BUNDLED, "data type mismatch: the bundled plugin bloom"),
                         (outside_bloom(scene, b"Another"), "the plugin of the same vendor")):
        cluster.start(2, **options)
        until(lambda why=why: any(why in node.log() for node in cluster.nodes), why, limit_s=60)
        assert "peer connected" not in cluster.nodes[2].log()
        cluster.kill(2)
    cluster.start(2)
    for node in cluster.ready().calm().nodes:
        assert [answer(node, "BF.ADD", key, "item") for key in range(12)] == ["OK"] * 12
    if mode.has_wal:
        answer(cluster.nodes[0], "SAVE")
        cluster.stop_all()
        cluster.start_all()
    for node in cluster.nodes:
        assert [answer(node, "BF.CARD", key) for key in range(12)] == [3] * 12
        assert answer(node, "TYPE", 0) == "bloom" and answer(node, "ACL", "CAT", "bloom") == [b"bf.add", b"bf.card"]
    cluster.stop_all()


@pytest.mark.slow
@pytest.mark.elections
@pytest.mark.timeout(120)
def test_an_existing_cluster_changes_its_bloom_filter(scene):
    cluster, outside = Cluster(scene, cluster__groups=1).start_all(), outside_bloom(scene)
    assert answer(cluster.nodes[0], "SET", "s", 1) == "OK" and answer(cluster.nodes[0], "BF.ADD", "f", "item") == 1
    with cluster.nodes[2].wire() as wire:
        wire.ask("READONLY")
        until(lambda: wire.ask("EXISTS", "f") == 1, "the member to apply the write")
    cluster.kill(2)
    before = stored_data(cluster.directory_of(2))
    assert_message(cluster.start(2, **outside), EXIT_CONFIG, ("type bloom", "replaced by a third-party plugin"))
    assert stored_data(cluster.directory_of(2)) == before
    cluster.start(2)
    answer(cluster.ready().nodes[0], "DEL", "f")
    for node in cluster.nodes:
        answer(node, "SAVE")
    cluster.stop_all()
    cluster.options.update(outside)
    for node in cluster.start_all().nodes:
        assert answer(node, "BF.ADD", "f", "item") == "OK" and answer(node, "GET", "s") == b"1"
    cluster.stop_all()


def test_types_of_the_same_name_never_read_each_other(scene):
    outside, another = outside_bloom(scene), outside_bloom(scene, b"Another")
    for i, (writer, reader, why) in enumerate(((BUNDLED, outside, "replaced by a third-party plugin"),
                                               (outside, BUNDLED, "type bloom@Outside"),
                                               (outside, another, "type bloom@Outside"))):
        life = Durable(scene, scene.directory / f"data-{i}", **writer)
        for command in ("BF.ADD", "f", "item"), ("SAVE",):
            answer(life.start(), *command)
            payload = answer(life.node, "DUMP", "f")
            life.kill()
            assert_recovery_refused(life, why, **reader)
        assert "Bad data format" in scene.node(**reader).wire().ask("RESTORE", "f", 0, payload)


def test_a_name_clash_names_the_plugin_to_disable(scene):
    for plugin, name, owner in (("other_bloom", "command 'bf.add'", "bloom"), ("other_sort", "command 'sort'", "sort"),
                                ("other_list", "data type 'list'", "lists"), ("other_lua", "language 'lua'", "lua")):
        options = {"plugins__load": fixture("namesakes"), "plugins__commands": plugin}
        assert_message(scene.node(wait=False, **options), EXIT_CONFIG, (name, f"Add {owner} to [plugins] disable"))
        if owner != "lua":  # The fixture's language has only a name.
            scene.node(**options, plugins__disable=owner).stop()


def test_an_outside_file_in_the_search_path(scene):
    path = f"{outside_bloom(scene)['plugins__load'].parent}:{SHIPPED}"
    assert_message(scene.node(wait=False, plugins__path=path), EXIT_CONFIG, ("listed in [plugins] commands",))
    assert answer(scene.node(plugins__path=path, plugins__commands="bloom"), "BF.ADD", "f", "item") == "OK"


def test_bundled_commands_share_a_category_but_not_a_type(scene):
    node = scene.node(plugins__load=fixture("namesakes"), plugins__commands="other_list", plugins__disable="lists")
    with node.wire() as wire:
        assert wire.ask("LIST.APPEND", "l", "item") == "OK" and "WRONGTYPE" in wire.ask("SORT", "l")
        assert {b"bf.add", b"list.append"} <= set(wire.ask("ACL", "CAT", "bloom"))


def test_plugins_of_other_kinds_are_replaced(scene):
    (directory := scene.directory / "outside").mkdir()
    files = [shutil.copy(SHIPPED / f"{name}.so", directory)
             for name in ("eviction_wtinylfu", "storage_file", "discovery_static", "exporter_prometheus")]
    for options in {"plugins__load": ",".join(files)}, {"plugins__path": f"{directory}:{SHIPPED}"}:
        node = scene.node(**on_disk(scene.directory / "values", "file"), **options)
        assert all(file in str(answer(node, "PLUGIN", "LIST")) for file in files)
        if "plugins__load" in options:
            assert "[plugins] load" in node.wire().ask("PLUGIN", "LOAD", "eviction_wtinylfu.so")
        node.stop()


def test_sort_names_the_plugin_that_it_lacks(scene):
    with scene.node(plugins__disable="lists").wire() as wire:
        assert wire.ask("SADD", "s", 1) == 1
        assert "needs the bundled plugin lists" in wire.ask("SORT", "s", "STORE", "d")


def test_a_vendor_that_does_not_fit_into_the_stored_data_is_refused(scene):
    fixtures, plugin = where.SOURCE / "tests/abi/fixtures", scene.directory / "long.so"
    source = scene.file("long.c", (fixtures / "namesakes.c").read_text().replace("Outside", "v" * 58))
    subprocess.check_call(["cc", "-shared", "-fPIC", "-I", where.SOURCE / "include", source, "-o", plugin])
    node = scene.node(wait=False, plugins__disable="bloom", plugins__load=plugin, plugins__commands="bloom")
    assert_message(node, EXIT_CONFIG, ("bloom@vvv", "at most 63 bytes"))
