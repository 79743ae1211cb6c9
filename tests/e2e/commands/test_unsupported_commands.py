"""This suite tests that the list of unsupported commands in the command reference is exact."""
import re
import subprocess

import pytest
from compare_redis import Client, text_of

from kit import valkey, where


def known_and_listed():
    """Returns the implemented and the documented missing commands, named as in COMMAND LIST (such as "acl|log")."""
    said = subprocess.run([where.build() / "loomcache", "--commands"], capture_output=True, text=True, check=True,
                          timeout=60).stdout
    rows, missing = said.replace("\\", "").lower().split("\n## unsupported commands\n")
    known = {name.replace(" ", "|") for name in re.findall(r"^\| \*\*(.*?)\*\*", rows, re.MULTILINE)}
    cells = re.findall(r"^\| (.*?) \|", missing, re.MULTILINE)[1:]
    listed = {name.replace(" ", "|") for cell in cells for name in cell.split(", ")}
    assert "get" in known and listed
    return known | {name.split("|")[0] for name in known}, listed


def test_what_is_listed_is_unknown(scene):
    del scene
    known, listed = known_and_listed()
    assert not known & listed, f"take {sorted(known & listed)} off the list in plugins/internal/admin/introspect_docs.c"


@pytest.mark.slow
@pytest.mark.needs_wal
def test_what_is_unknown_is_listed(scene):
    known, listed = known_and_listed()
    peer = Client(valkey.start(scene), 2)
    scene.cleanups.append(peer.close)
    theirs = {text_of(name).decode() for name in peer.ask("COMMAND", "LIST")[1]}
    neither = sorted(name for name in theirs - known - listed if name.split("|")[0] not in listed)
    assert "get" in theirs and not neither, f"add {neither} to the list in plugins/internal/admin/introspect_docs.c"
