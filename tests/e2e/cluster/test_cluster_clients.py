"""This suite tests cluster-aware clients against three real nodes, with both routing modes.

The clients are redis-py's RedisCluster, node-redis' createCluster and ioredis' Cluster (two major versions each), and
redis-cli -c. They stay connected while leaders change and while a node is killed.
"""
import contextlib
import io
import logging
import shutil
import subprocess
import threading

import pytest
import redis
from redis.cluster import RedisCluster

from kit.cluster import Cluster, as_map, status
from kit.node_js import FOLDER, packages
from kit.programs import required
from kit.until import until
from kit.wire import Closed, Refused

pytestmark = pytest.mark.slow

N_KEYS = 30  # redis-py reloads the whole slot map for every tenth moved slot.
logging.getLogger("redis").addHandler(logging.NullHandler())


class Program:
    """A Program is a Node.js client that receives events and reports its checks. See node/cluster.mjs."""

    def __init__(self, scene, node, package, routing, ports):
        self.package = package
        self.process = subprocess.Popen(
            [node, FOLDER / "cluster.mjs", package, routing, *map(str, ports)], cwd=FOLDER, text=True,
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        scene.cleanups.append(self.end)

    def end(self):
        self.process.kill()
        self.process.communicate()

    def tell(self, word):
        self.process.stdin.write(word + "\n")
        self.process.stdin.flush()

    def hear(self, word):
        lines = []
        for line in self.process.stdout:
            if line == f"did {word}\n":
                break
            lines.append(line)
        else:
            raise AssertionError(f"{self.package} ended: {''.join(lines)[-1500:]}")
        bad = [line for line in lines if not line.startswith("ok ")]
        assert not bad and lines, f"{self.package}: {''.join(bad)}"


class Python:
    """This class handles the same events as Program, using redis-py."""

    def __init__(self, port):
        self.port, self.client, self.round = port, RedisCluster(host="127.0.0.1", port=port), 0

    def write_and_read(self):
        self.round += 1
        for i in range(N_KEYS):
            assert self.client.set(f"py:{i}", f"{self.round}.{i}")
        pipe = self.client.pipeline()
        for i in range(N_KEYS):
            pipe.get(f"py:{i}")
        assert pipe.execute() == [f"{self.round}.{i}".encode() for i in range(N_KEYS)]

    def begin(self):
        client = self.client
        assert len(client.get_primaries()) == 3, client.get_nodes()
        self.write_and_read()
        assert client.mset({"{py}a": 1, "{py}b": 2})
        assert client.mget("{py}a", "{py}b", "{py}c") == [b"1", b"2", None]
        assert client.mset_nonatomic({"py:x": 1, "py:y": 2, "py:z": 3})
        assert client.mget_nonatomic("py:x", "py:y", "py:z") == [b"1", b"2", b"3"]
        slot = client.cluster_keyslot("{py}a")
        assert client.cluster_countkeysinslot(slot) == 2
        assert sorted(client.cluster_get_keys_in_slot(slot, 10)) == ["{py}a", "{py}b"]
        assert client.cluster_info()["cluster_state"] == "ok"
        assert sum(len(node["slots"]) > 0 for node in client.cluster_nodes().values()) == 3
        assert client.delete("py:x", "py:y", "py:z") == 3

    def goes_on(self):
        try:
            self.write_and_read()
            return True
        except redis.exceptions.RedisError:
            return False
        except redis.exceptions.RedisClusterException:
            # Debian 12's redis-py 4.3 cannot reload a slot map that contains a dead node ("cannot pickle '_thread.lock'
            # object"). An application must create a new client.
            self.client = RedisCluster(host="127.0.0.1", port=self.port)
            return False

    def killed(self):
        with contextlib.redirect_stderr(io.StringIO()):  # redis-py prints the connection errors.
            until(self.goes_on, "redis-py to go on without the lost node")


def cli(node, *args, say=None):
    program = shutil.which("redis-cli") or required("valkey-cli")
    done = subprocess.run([program, "-p", str(node.port), *map(str, args)], input=say, text=True,
                          capture_output=True, timeout=30, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def follow_by_cli(cluster, routing):
    """Checks that redis-cli -c follows redirections, and that its --cluster commands parse the nodes' replies."""
    asked = "".join(f"SET cli:{i} {i}\nGET cli:{i}\n" for i in range(50))
    lines = cli(cluster.nodes[1], "-c", say=asked).splitlines()
    sent = [line for line in lines if line.startswith("-> Redirected to slot")]
    assert bool(sent) == (routing == "redirect"), sent
    said = [line for line in lines if line not in sent]
    assert said == [word for i in range(50) for word in ("OK", str(i))], said
    checked = cli(cluster.nodes[2], "--cluster", "check", f"127.0.0.1:{cluster.nodes[2].port}")
    assert "[OK] All 16384 slots covered" in checked, checked


def forms_agree(cluster):
    """Checks that CLUSTER SLOTS, SHARDS, NODES and MYID show the same three masters and each slot once on all nodes."""
    pictures = set()
    for node in cluster.nodes:
        with node.wire() as wire:
            slots = {(first, last, leader[2]) for first, last, leader, *_ in wire.ask("CLUSTER", "SLOTS")}
            ranges = set()
            for _, numbers, _, (master, *replicas) in wire.ask("CLUSTER", "SHARDS"):
                fields = as_map(master)
                assert fields["role"] == "master" and fields["health"] == "online" and not replicas
                ranges |= {(*numbers[i:i + 2], fields["id"].encode()) for i in range(0, len(numbers), 2)}
            assert ranges == slots, (ranges, slots)
            mine, = [line for line in wire.ask("CLUSTER", "NODES").splitlines() if b"myself" in line]
            assert mine.startswith(wire.ask("CLUSTER", "MYID")) and b"master" in mine, mine
            pictures.add(frozenset(slots))
    assert len(pictures) == 1, pictures
    assert sum(last - first + 1 for first, last, _ in pictures.pop()) == 16384


def forwarded(cluster):
    return sum(value for node in cluster.nodes for name, value in node.metrics().items()
               if name.startswith("loomcache_forwards_total"))


def transfer_all(cluster, leaders):
    """Transfers each Raft group to the node that `leaders` names, and waits until every node knows that."""
    with cluster.nodes[0].wire() as wire:
        for group, name in enumerate(leaders):
            assert wire.ask("LOOM.CLUSTER", "TRANSFER", group, name) == "OK"

        def is_done():
            """Repeats the requests, because a leader abandons a transfer after one election timeout."""
            for group in status(wire)["groups"]:
                if group["leader"] != leaders[group["group"]]:
                    wire.ask("LOOM.CLUSTER", "TRANSFER", group["group"], leaders[group["group"]])
            return all(cluster.status(i)["leaders"] == leaders for i in range(3))
        until(is_done, "the transfers")


class MapWatcher(threading.Thread):
    """This thread polls the slot map of every live node, and checks that it always covers all slots."""

    def __init__(self, cluster):
        super().__init__()
        self.cluster, self.over, self.bad, self.n_asked = cluster, threading.Event(), None, 0

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.over.set()
        self.join()

    def look(self, node):
        try:
            with node.wire() as wire:
                ranges = wire.ask("CLUSTER", "SLOTS")
        except (OSError, Closed):
            return
        if isinstance(ranges, Refused):
            self.bad = ranges
            return
        self.n_asked += 1
        if sum(last - first + 1 for first, last, *_ in ranges) != 16384:
            self.bad = f"{node.port}: {[(first, last) for first, last, *_ in ranges]}"

    def run(self):
        while not self.over.is_set() and self.bad is None:
            for node in filter(None, list(self.cluster.nodes)):
                self.look(node)
            self.over.wait(.002)


def tour(scene, routing):
    node = packages()
    names = ["redis-5", "ioredis-5", "redis", "ioredis"]
    cluster = Cluster(scene, cluster__routing=routing, cluster__groups=16)
    cluster.start_all().calm()
    programs = [Program(scene, node, name, routing, cluster.ports) for name in names]
    python = Python(cluster.nodes[0].port)

    def all_of_them(word, ours):
        for program in programs:
            program.tell(word)
        ours()
        for program in programs:
            program.hear(word)

    forms_agree(cluster)
    before = forwarded(cluster)
    all_of_them("begin", python.begin)
    assert forwarded(cluster) == before, "a client did not go to the leaders by itself"
    if routing == "redirect":  # Each node reports only the groups that it leads, so the client sums the replies.
        keys = list(python.client.scan_iter(count=100))
        sizes = [python.client.dbsize(target_nodes=node) for node in python.client.get_primaries()]
        assert len(keys) == len(set(keys)) == sum(sizes) > 200, (len(keys), sizes)
        assert python.client.dbsize(target_nodes="primaries") == len(keys)
        library = "#!lua name=l\nredis.register_function('one', function() return 1 end)"
        python.client.function_load(library)
        assert [python.client.fcall("one", 1, f"py:{i}") for i in range(N_KEYS)] == [1] * N_KEYS
    follow_by_cli(cluster, routing)
    with MapWatcher(cluster) as watcher:
        successors = {cluster.name(i): cluster.name((i + 1) % 3) for i in range(3)}
        transfer_all(cluster, [successors[name] for name in cluster.status(0)["leaders"]])
        all_of_them("transferred", python.write_and_read)
        transfer_all(cluster, [cluster.name(1)] * 16)
        all_of_them("demoted", python.write_and_read)
        cluster.kill(1)
        all_of_them("killed", python.killed)
    assert watcher.bad is None and watcher.n_asked > 20, (watcher.bad, watcher.n_asked)
    cluster.stop_all()


@pytest.mark.elections("1s")
@pytest.mark.timeout(300)
def test_forward(scene):
    tour(scene, "forward")


@pytest.mark.elections("1s")
@pytest.mark.timeout(300)
def test_redirect(scene):
    tour(scene, "redirect")


@pytest.mark.timeout(120)
def test_subscribers_are_counted_once(scene):
    node = packages()
    cluster = Cluster(scene, cluster__groups=4).start_all().calm()
    wires = [each.wire() for each in cluster.nodes]
    subscriber = cluster.nodes[1].wire()
    assert subscriber.ask("SUBSCRIBE", "news")[2] == 1
    with subprocess.Popen([node, FOLDER / "numsub.mjs", str(cluster.ports[0])], cwd=FOLDER, text=True,
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE) as program:
        scene.cleanups.append(program.kill)
        for wire in wires:
            until(lambda wire=wire: wire.ask("PUBSUB", "NUMSUB", "requests", "news")[1::2] == [2, 1],
                  "an ordinary client to count the subscribers of all nodes", 60)

        def ask_ioredis():
            print("news", file=program.stdin, flush=True)
            return program.stdout.readline()
        until(lambda: ask_ioredis() == "3 2 1\n", "ioredis to count each subscriber once")
    for wire in wires:
        wire.ask("CLUSTER", "SLOTS")
    assert [wire.ask("PUBSUB", "NUMSUB", "news")[1] for wire in wires] == [0, 1, 0]
    assert all(each.log().count("set cluster.routing = redirect") == 1 for each in cluster.nodes)
