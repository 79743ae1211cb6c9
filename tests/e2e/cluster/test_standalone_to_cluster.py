"""This suite tests that a standalone node with several groups becomes a cluster, directly or through a backup.

A standalone node logs all writes in group 0, so every other group reaches the new members only as a snapshot.
"""
import pytest

from kit.cluster import Cluster, lead
from kit.contents import ask, contents
from kit.durable import Durable
from kit.loomctl import outputs
from kit.until import until

pytestmark = [pytest.mark.elections("2s"), pytest.mark.slow]

GROUPS, TAGS = 4, range(16)


def write(wire, phase):
    """Changes keys of every group, the functions and the users."""
    ask(wire, "MSET", *(word for tag in TAGS for word in (f"{{{tag}}}{phase}", tag)))
    for tag in TAGS:
        ask(wire, "RPUSH", f"{{{tag}}}list", phase)
    ask(wire, "RENAME", f"{{0}}{phase}", f"{{1}}moved-{phase}")
    ask(wire, "SWAPDB", 0, 1)
    ask(wire, "FUNCTION", "LOAD", f"#!lua name={phase}\nredis.register_function('{phase}', function() return 1 end)")
    ask(wire, "ACL", "SETUSER", phase, "on")


def write_after_snapshot(durable):
    """Kills the node with writes in its WAL that its snapshot lacks. Returns a description of its data."""
    with durable.start().wire() as wire:
        write(wire, "before")
        ask(wire, "SAVE")
        write(wire, "after")
        expected = contents(wire, [], 2)
    durable.kill()
    return expected


def grow(cluster, expected):
    """Starts the cluster on the first node's data, and checks the copy of each node."""
    cluster.start(0)
    cluster.ready().kill(0)  # The conversion must survive a restart.
    cluster.start_all().calm(60)
    lead(cluster, 1)
    cluster.kill(0)
    for node in cluster.ready().nodes[1:]:
        with node.wire(limit_s=60) as wire:
            until(lambda wire=wire: isinstance(wire.ask("DBSIZE"), int), "every group to have a leader", 60)
            assert contents(wire, [], 2) == expected
            for tag in TAGS:
                assert ask(wire, "FCALL", "after", 1, f"{{{tag}}}") == 1
    cluster.stop_all()


@pytest.mark.needs_wal
@pytest.mark.timeout(180)
def test_the_directory_with_an_outdated_snapshot(scene):
    cluster = Cluster(scene)
    standalone = Durable(scene, cluster.directory_of(0), node__id="node-1", cluster__groups=GROUPS)
    grow(cluster, write_after_snapshot(standalone))


@pytest.mark.elections("2s")
@pytest.mark.needs_wal
@pytest.mark.timeout(180)
def test_a_restored_backup_that_has_served_as_a_standalone_node(scene):
    cluster, file = Cluster(scene), scene.directory / "backup"
    source = Durable(scene, cluster__groups=GROUPS)
    write_after_snapshot(source)
    outputs("backup", file, port=source.start().port)
    source.kill()
    outputs("restore", file, cluster.directory_of(0))
    restored = Durable(scene, cluster.directory_of(0), node__id="node-1")
    with restored.start().wire() as wire:
        write(wire, "restored")
        expected = contents(wire, [], 2)
    restored.kill()
    grow(cluster, expected)
