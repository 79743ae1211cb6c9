"""This suite tests that a third-party command deletes the row of a source only if it declares that, and succeeds."""
import pytest

from kit.durable import NO_SYNC
from kit.modes import on, replicated, with_a_wal
from kit.plugins import answer, fixture
from kit.row_service import RowService
from kit.until import until

ROWS = {"plugins__load": fixture("rows"), "plugins__commands": "rows"}


@on(with_a_wal, slow=[replicated], **ROWS, **NO_SYNC)
@pytest.mark.parametrize("write", ["through", "behind"])
def test_only_a_declared_and_successful_deletion_reaches_the_database(scene, start, write):
    refusals = {"ROW.DEL t:a bogus": "ERR syntax error", "LOOM.ONCE token ROW.DEL t:b bogus": "ERR syntax error",
                "ROW.PAIRS t:{c} 1 t:{c}2": "ERR wrong number of arguments", "ROW.BLOCKING t:d": "WRONGTYPE",
                "ROW.UNDECLARED t:e": "would remove the key", "ROW.BLINDTAKE t:f": "LOOM_CMD_NO_LOAD",
                "ROW.BLINDADD t:g 2": "LOOM_CMD_NO_LOAD"}
    kept = dict.fromkeys(["a", "b", "{c}", "{c}2", "d", "e", "f", "g"], "1")
    service = RowService(scene, **kept, taken="1", deleted="1")
    node = start(**service.section(write=write, delete_rows="true"))
    answer(node, "ROW.DEL", "ready")
    wire = node.wire()
    for line, error in refusals.items():
        assert error in wire.ask(*line.split()), line
    assert wire.ask("ROW.TAKE", "t:taken") == b"1" and wire.ask("ROW.DEL", "t:deleted") == 0
    until(lambda: service.rows["taken"] is service.rows["deleted"] is None, "the deletions")
    assert [wire.ask("GET", f"t:{name}") for name in kept] == [b"1"] * len(kept)
    assert service.rows == {**kept, "taken": None, "deleted": None}


def test_a_denial_covers_the_plugin_and_a_misspelled_name_is_reported(scene):
    node = scene.node(**ROWS)
    wire = node.wire()
    for rules, is_allowed in ("+@all", True), ("+@all -getdel", False), ("+getdel", False):
        assert wire.ask("ACL", "SETUSER", "u", "reset", "~*", *rules.split()) == "OK"
        assert (wire.ask("ACL", "DRYRUN", "u", "ROW.TAKE", "k") == "OK") == is_allowed, rules
    until(lambda: "unknown Redis command in a plugin: row.take names 'getdle'" in node.log(), "the warning")
