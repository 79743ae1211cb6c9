"""This test runs the commands of deployment-commands.md in their order, and checks the result of each."""
import json
import pathlib
import re
import tarfile

import pytest

from compose import Composed
from guide import commands, commands_in
from scene import COMPOSED, TIMEOUT, ask, docker, exists, http, inspect, log_of, output, ready, shell
from kit.until import until

pytestmark = [TIMEOUT, pytest.mark.slow]
DATA = {f"key:{i}": b"value %d" % i for i in range(500)}


class Guide:
    """A Guide holds the commands that have not run yet."""

    def __init__(self):
        self.remaining = commands_in(pathlib.Path(__file__).with_name("deployment-commands.md").read_text())

    def take(self, part):
        assert part in self.remaining[0]
        return self.remaining.pop(0)


@pytest.fixture
def alpine(scene):
    if exists("image", "alpine"):
        yield
        return
    scene.build("docker build -t alpine - <tests/docker/busybox.Dockerfile")
    yield
    docker("rmi", "alpine")


def write_data():
    for key, value in DATA.items():
        assert ask("SET", key, value) == "OK"


def assert_has_data(send=ask):
    assert send("MGET", *DATA) == list(DATA.values())
    assert send("DBSIZE") == len(DATA)


def assert_healthy(command, name):
    health = json.loads(output(command))
    assert (health["status"], health["node"]) == ("ok", name), health


def check_single_node(guide):
    run = guide.take("docker run")
    output(run)
    ready()
    write_data()
    assert_has_data()
    assert_healthy(guide.take("/health"), "single-node")
    assert re.search(rf"^loomcache_cache_hits_total\S* {len(DATA)}$", output(guide.take("/metrics")), re.M)
    output(guide.take("docker stop"))
    state = inspect("loomcache-node", ".State")
    assert (state["Status"], state["ExitCode"]) == ("exited", 0)
    assert set(re.findall(r"shutdown (\d)/8", log_of("loomcache-node"))) == set("12345678")
    docker("rm", "-v", "loomcache-node")  # Only the named volume remains for the next container.
    output(run)
    ready()
    assert_has_data()
    docker("rm", "-fv", "loomcache-node")


def check_cluster(guide, cluster):
    cluster.run(guide.take(" up"))
    cluster.ready()
    until(lambda: re.match(r"ok +3 nodes", shell("docker exec loomcache-node1 loomctl cluster doctor")[1]),
          "the three nodes to form one cluster", 60)
    listed = cluster.run(guide.take(" ps"))
    assert re.findall(r"^(loomcache-node\d) .* Up\b", listed, re.M) == COMPOSED, listed
    write_data()
    for i, node in enumerate(cluster.nodes):
        assert_healthy(guide.take(f":{node.port}/health"), node.name)
        assert "loomcache_raft_term" in http("/metrics", 9090 + i)[1]
        assert docker("exec", COMPOSED[i - 1], "loomctl", "-h", node.name, "-p", 7654, "ping") == "PONG"
        with node.wire() as wire:
            assert_has_data(wire.ask)


def check_backup(guide, cluster, directory):
    """The cluster and its volumes are deleted before the restore, so the data can come only from the archive."""
    # The other two nodes are a majority, so the last write may reach this node's WAL after its acknowledgment.
    search = f"docker exec loomcache-node1 grep -rqF {list(DATA)[-1]} /var/lib/loomcache/wal"
    until(lambda: shell(search)[0] == 0, "the last write to reach the WAL of the first node")
    output(guide.take("tar czf"), directory)
    with tarfile.open(directory / "wal-backup.tar.gz") as archive:
        assert any(member.size for member in archive), "the archive is empty"
    cluster.run("docker-compose down -v")
    assert not exists("volume", "loomcache-wal-1")
    output(guide.take("volume create"))
    assert exists("volume", "loomcache-wal-restored")
    output(guide.take("tar xzf"), directory)
    start, recover = commands("backup-restore.md", "Back up and restore a Compose volume")[-2:]
    output(start)
    until(lambda: shell(recover)[0] == 0, "the node to accept that the other members are lost", 60)
    ready()
    assert_has_data()
    assert ask("SET", "new", "write") == "OK"


def test_deployment_guide(image, alpine, tmp_path):
    guide, cluster = Guide(), Composed(tmp_path)
    assert set(commands("backup-restore.md", "Back up and restore a Compose volume")[:-2]) <= set(guide.remaining)
    assert guide.take("docker build") == image
    check_single_node(guide)
    check_cluster(guide, cluster)
    check_backup(guide, cluster, tmp_path)
    assert not guide.remaining, "these commands have not run"
