"""This module runs the cluster of compose.yaml."""
import engine
from scene import COMPOSED, PORTS, SOURCE, http, output
from kit.until import until
from kit.wire import Wire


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

    def __init__(self, directory):
        self.nodes = [Node(i) for i in range(3)]
        self.program, self.environment = engine.compose()
        self.environment["COMPOSE_PROJECT_NAME"] = "loomtest"
        self.directory = SOURCE
        if any(PORTS.at[port] != port for port in PORTS.KNOWN):
            self.directory = directory
            (directory / "compose.yaml").write_text(PORTS.in_words((SOURCE / "compose.yaml").read_text()))

    def run(self, command):
        return output(command.replace("docker-compose", self.program), self.directory, self.environment)

    def ready(self):
        for node in self.nodes:
            node.ready()
