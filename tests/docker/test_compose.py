"""These tests check that the three nodes of compose.yaml remain one cluster when Docker disrupts their containers."""
import pytest

from compose import Composed
from guide import commands
from scene import COMPOSED, TIMEOUT, http, inspect, log_of, output
from kit.cluster import Clients
from kit.until import until

pytestmark = [TIMEOUT, pytest.mark.slow]


def test_compose_cluster(scene, tmp_path):
    """When one node is killed, paused or disconnected, the other two keep serving, and the history is linearizable."""
    up, asked, status, _, cut_off, connect = commands("docker.md", "Run a cluster with Compose")
    assert up == "docker compose up -d --build", up
    cluster = Composed(tmp_path)
    cluster.run("docker-compose --profile monitoring config --quiet")
    cluster.run("docker-compose up -d")  # The image is already built.
    cluster.ready()
    assert '"node":"loomcache-node1"' in output(asked.replace("curl", "curl -sS --fail"))
    for i in range(3):
        assert "loomcache_uptime_seconds" in http("/metrics", 9090 + i)[1]
    words = output(status)
    assert all(name in words for name in COMPOSED), words
    with Clients(cluster, n=3, limit_s=3) as clients:
        clients.wait(300)
        for node, begin, end in (
                (0, "docker kill loomcache-node1", "docker start loomcache-node1"),
                (1, "docker pause loomcache-node2", "docker unpause loomcache-node2"),
                (2, cut_off, connect)):
            for command in (begin, end):
                output(command)
                if command == end:
                    cluster.nodes[node].ready()
                clients.wait(300)
    clients.check()
    print(f"{clients.n_done} answers in one order, {clients.n_unknown} unknown")
    until(lambda: inspect(COMPOSED[1], ".State.Health.Status") == "healthy",
          "docker to find a node healthy")
    with cluster.nodes[0].wire() as wire:
        assert wire.ask("SET", "kept", "over the stop") == "OK"
    cluster.run("docker-compose stop")
    for name in COMPOSED:
        assert inspect(name, ".State.ExitCode") == 0, log_of(name)[-3000:]
    cluster.run("docker-compose up -d")
    cluster.ready()
    with cluster.nodes[2].wire() as wire:
        assert wire.ask("GET", "kept") == b"over the stop"
    cluster.run("docker-compose down -v")
