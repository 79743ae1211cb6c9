"""These tests archive a container's data with tar and restore the archive into another container."""
import subprocess
import sys
import tempfile

import pytest

from guide import commands
from scene import PORTS, SOURCE, TIMEOUT, ask, docker, output, ready, shell
from kit.until import until

pytestmark = [TIMEOUT, pytest.mark.long]
WRITER = """
import itertools, sys
sys.path.insert(0, sys.argv[1])
from kit.wire import Wire
with Wire(int(sys.argv[2])) as wire:
    for i in itertools.count():
        wire.ask("SET", f"during:{i}", "y" * 100)
"""


def test_backup_by_tar_and_back(scene):
    """A tar archive taken under write load contains every write that was acknowledged before tar started.

    It also contains a prefix of the WAL: if the writer's n-th key exists, so do all earlier keys.
    """
    backup, *restore = commands("backup-restore.md", "Back up and restore a Docker volume")
    scene.quick_start()
    for i in range(500):
        assert ask("SET", f"before:{i}", "x" * 100) == "OK"
    with tempfile.TemporaryDirectory() as directory:
        writer = subprocess.Popen(
            [sys.executable, "-c", WRITER, str(SOURCE / "tests/e2e"), str(PORTS.at[7654])])
        try:
            until(lambda: ask("EXISTS", "during:10") == 1, "the writer to write")
            code, words = shell(backup, directory)
        finally:
            writer.terminate()
            writer.wait()
        assert code in (0, 1), words  # tar exits with 1 for "file changed as we read it".
        docker("rm", "-fv", "loomcache-node")
        for command in restore:
            output(command, directory)
    ready()
    assert all(ask("EXISTS", f"before:{i}") == 1 for i in range(500))
    n = next(i for i in range(10 ** 6) if ask("EXISTS", f"during:{i}") == 0)
    assert ask("DBSIZE") == 500 + n, (ask("DBSIZE"), n)
    print(f"{n} keys written while tar ran are in the copy, in order")
