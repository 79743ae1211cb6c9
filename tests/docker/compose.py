"""These tests check that the three nodes of compose.yaml remain one cluster when Docker disrupts their containers."""
import subprocess
import urllib.request

import engine
from guide import commands
from scene import COMPOSED, GUIDE, PORTS, PROJECT, SOURCE, http, inspect, log_of, shell
from kit.cluster import Clients
from kit.until import until
from kit.wire import Wire

FILE = "compose.yaml"


class Node:
    """This class provides the node interface that kit.cluster.Clients needs."""

    def __init__(self, i):
        self.name, self.port, self.health = COMPOSED[i], 7654 + i, 8080 + i

    def wire(self, limit_s=20):
        return Wire(PORTS.at[self.port], limit_s=limit_s)

    def ready(self):
        until(lambda: http("/readyz", self.health)[0] == 200, f"{self.name} to be ready", 60)


class Composed:
    """This is the cluster of compose.yaml. If its ports are in use, it runs from a copy with other ports."""

    def __init__(self, folder):
        self.nodes = [Node(i) for i in range(3)]
        self.program, self.environment = engine.compose()
        self.file = SOURCE / FILE
        if any(PORTS.at[port] != port for port in PORTS.KNOWN):
            self.file = folder / FILE
            self.file.write_text(PORTS.in_words((SOURCE / FILE).read_text()))

    def run(self, *words):
        command = [*self.program, "-p", PROJECT, "--project-directory", str(SOURCE), "-f", str(self.file), *words]
        said = subprocess.run(command, cwd=SOURCE, env=self.environment, text=True, check=False,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=180)
        assert said.returncode == 0, f"{' '.join(command)}: {said.stdout[-3000:]}"
        return said.stdout

    def ready(self):
        for node in self.nodes:
            node.ready()


def test_compose_cluster(scene):
    """When one node is killed, paused or disconnected, the other two keep serving, and the history is linearizable."""
    up, asked, status, _, cut_off, connect = commands(GUIDE, "Compose")
    assert up == "docker compose up -d --build", up
    cluster = Composed(scene.folder)
    cluster.run("--profile", "monitoring", "config", "--quiet")
    cluster.run("up", "-d")  # The image is already built.
    cluster.ready()
    code, words = shell(asked.replace("curl", "curl -sS --fail"))
    assert code == 0 and '"node":"loomcache-node1"' in words, words
    for i in range(3):
        url = f"http://127.0.0.1:{PORTS.at[9090 + i]}/metrics"
        with urllib.request.urlopen(url, timeout=5) as answer:
            assert b"loomcache_uptime_seconds" in answer.read()
    code, words = shell(status)
    assert code == 0 and all(name in words for name in COMPOSED), words
    with Clients(cluster, n=3, limit_s=3) as clients:
        clients.wait(300)
        for node, begin, end in (
                (0, "docker kill loomcache-node1", "docker start loomcache-node1"),
                (1, "docker pause loomcache-node2", "docker unpause loomcache-node2"),
                (2, cut_off, connect)):
            for command in (begin, end):
                code, words = shell(command)
                assert code == 0, words
                if command == end:
                    cluster.nodes[node].ready()
                clients.wait(300)
    clients.check()
    print(f"       {clients.n_done} answers in one order, {clients.n_unknown} unknown")
    until(lambda: inspect(COMPOSED[1], ".State.Health.Status") == "healthy",
          "docker to find a node healthy")
    with cluster.nodes[0].wire() as wire:
        assert wire.ask("SET", "kept", "over the stop") == "OK"
    cluster.run("stop")
    for name in COMPOSED:
        assert inspect(name, ".State.ExitCode") == 0, log_of(name)[-3000:]
    cluster.run("up", "-d")
    cluster.ready()
    with cluster.nodes[2].wire() as wire:
        assert wire.ask("GET", "kept") == b"over the stop"
    cluster.run("down", "-v")
