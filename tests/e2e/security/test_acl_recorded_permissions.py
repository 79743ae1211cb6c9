"""This suite tests that the ACL categories and required permissions of every command match the recorded values.

Replicas authorize the commands of a script by these values, so they are part of the meaning of a log entry.
scripts/generate records the lines of a new command, and never changes a recorded line.
"""
import difflib

import pytest

from kit.permissions import RECORD, lines_of, read_record


@pytest.mark.needs_wal
@pytest.mark.slow
@pytest.mark.timeout(120)
def test_every_command_is_as_recorded(scene):
    recorded = read_record()[1]
    with scene.node().wire() as wire:
        found = lines_of(wire)
    difference = difflib.unified_diff(recorded, found, RECORD.name, "the node", lineterm="", n=0)
    assert found == recorded, "\n".join(difference)
