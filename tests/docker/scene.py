"""This module runs Docker commands, documented commands and a node for the tests of the image."""
import json
import pathlib
import re
import socket
import subprocess
import urllib.error
import urllib.request

import pytest

from guide import commands
from kit.until import until
from kit.wire import Wire

SOURCE = pathlib.Path(__file__).resolve().parents[2]
ABOVE_BASE_MAX = 32_000_000  # This includes 8 MB for OpenSSL, which is copied if the base image has an older version.
TIMEOUT = pytest.mark.timeout(3600)  # A test may build two images. Each command and wait has its own limit.
WAL = "/var/lib/loomcache/wal"
# These are the names that the guide uses. The tests touch no other containers (see assert_names_are_free()).
COMPOSED = ["loomcache-node1", "loomcache-node2", "loomcache-node3"]
CONTAINERS = ["loomcache-node", "loomcache-restored", "loomcache-systemd", *COMPOSED]
VOLUMES = ["loomcache-wal", "loomcache-wal-restored", "loomcache-wal-1", "loomcache-wal-2", "loomcache-wal-3"]
CLOSED = ["--user", "7654:7654", "--read-only", "--cap-drop", "ALL", "--security-opt", "no-new-privileges"]


def docker(*words, ok=True, limit_s=60):
    said = subprocess.run(["docker", *map(str, words)], stdout=subprocess.PIPE,
                          stderr=subprocess.PIPE, text=True, check=False, timeout=limit_s)
    assert not ok or said.returncode == 0, f"docker {' '.join(map(str, words))}: {said.stderr}"
    return said if not ok else said.stdout.strip()


def is_free(port):
    try:
        socket.create_server(("0.0.0.0", port)).close()  # Like Docker, this ignores connections in TIME_WAIT.
        return True
    except OSError:
        return False


class Ports:
    """Ports maps the documented ports to ports of this machine. A port is changed only if it is in use."""
    KNOWN = [first + i for first in (7654, 8080, 9090) for i in range(3)]

    def __init__(self):
        self.at, probes = {}, []
        for port in self.KNOWN:
            self.at[port] = port
            if not is_free(port):
                probes.append(socket.create_server(("127.0.0.1", 0)))
                self.at[port] = probes[-1].getsockname()[1]
        for probe in probes:
            probe.close()

    def in_words(self, text):
        """Returns a command line or a Compose file with its published ports and addresses remapped."""
        return re.sub(r'(-p |localhost:|(?<!user: )")(\d+)(?=[:/ ]|$)',
                      lambda m: f"{m[1]}{self.at.get(int(m[2]), m[2])}", text, flags=re.M)

    def published(self):
        return [word for port in (7654, 8080, 9090) for word in ("-p", f"{self.at[port]}:{port}")]


PORTS = Ports()


def http(path, port=8080):
    try:
        url = f"http://127.0.0.1:{PORTS.at[port]}{path}"
        with urllib.request.urlopen(url, timeout=5) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()
    except OSError:
        return 0, ""


def ready():
    until(lambda: http("/readyz")[0] == 200, "/readyz to be 200")


def ask(*words):
    with Wire(PORTS.at[7654]) as wire:
        return wire.ask(*words)


def log_of(name):
    said = docker("logs", name, ok=False)
    return said.stdout + said.stderr


def inspect(name, what):
    return json.loads(docker("inspect", "--format", "{{json " + what + "}}", name))


def shell(command, directory=SOURCE, limit_s=1200):
    """Runs one command of the guide."""
    said = subprocess.run(["sh", "-c", PORTS.in_words(command)], cwd=directory, text=True, check=False,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=limit_s)
    return said.returncode, said.stdout


def output(command, directory=SOURCE, env=None):
    """Runs a command of a guide that must succeed, and returns its standard output."""
    done = subprocess.run(["sh", "-c", PORTS.in_words(command)], cwd=directory, env=env, text=True, check=False,
                          stdin=subprocess.DEVNULL, capture_output=True, timeout=180)
    assert done.returncode == 0, f"{command}: {done.stdout[-3000:]} {done.stderr[-3000:]}"
    return done.stdout


def quick_start_command(begin):
    """Returns the only command of the quick start that starts with `begin`."""
    found = [c for c in commands("docker.md", "Run a single node") if c.startswith(begin)]
    assert len(found) == 1, f"the guide has {len(found)} commands that begin with '{begin}'"
    return found[0]


def exists(kind, name):
    return docker(kind, "inspect", name, ok=False).returncode == 0


def assert_names_are_free():
    """Checks that the tests' names are not in use, because the engine may be shared with other users."""
    taken = [name for name in CONTAINERS if exists("container", name)]
    taken += [name for name in VOLUMES if exists("volume", name)]
    assert not taken, f"these names are in use, and the tests would delete them: {', '.join(taken)}. Remove them first."


class Scene:
    """A Scene builds images, starts a node, and removes the containers and volumes of a test."""

    def __init__(self, engine):
        self.engine = engine

    def build(self, command, limit_s=1800):
        options = " ".join(["docker build", *self.engine.build_options])
        code, words = shell(command.replace("docker build", options), limit_s=limit_s)
        assert code == 0, words[-3000:]

    @staticmethod
    def run(*options, name="loomcache-node", arguments=()):
        """Starts a container of the image without waiting for it. The arguments are for loomcache."""
        docker("run", "-d", "--name", name, *PORTS.published(), *options, "loomcache:1.0", *arguments)

    def start(self, *options, name="loomcache-node"):
        self.run(*options, name=name)
        ready()

    def quick_start(self):
        output(quick_start_command("docker run"))
        ready()

    @staticmethod
    def clean():
        for name in CONTAINERS:
            docker("rm", "-fv", name, ok=False)
        for name in VOLUMES:
            docker("volume", "rm", "-f", name)
        docker("network", "rm", "loomcache_default", ok=False)  # A failed Compose test can leave this network.
