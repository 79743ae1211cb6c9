"""This module runs a cluster of local nodes, and clients whose history is checked for linearizability."""
import contextlib
import itertools
import random
import subprocess
import threading
import time

from kit import where
from kit.until import until
from kit.wire import Closed, Refused, command

# These errors guarantee that the command was not executed. After any other failure, the outcome is unknown.
NOT_DONE = ("CLUSTERDOWN", "TRYAGAIN", "MISCONF", "MOVED")
LOW_OVERHEAD = {"persistence__sync": "never", "server__threads": 1}  # For clusters with many nodes or groups.
LATE_S = 0.09  # This is slightly less than the time that a stopping node allows for one more request.


class Cluster:
    """A Cluster has n nodes, on loopback or on a private network (kit/network.py). Their data is stored under folder.
    """

    def __init__(self, scene, n=3, directory=None, network=None, **options):
        self.scene, self.options, self.nodes = scene, options, [None] * n
        self.directory, self.network = directory or scene.directory, network
        if network is not None:
            self.options = {"server__bind": "*", "server__allow_open": "true", **options}
        self.place()

    def place(self):
        """Chooses new ports for all nodes. A node's peer port is its client port plus 10000."""
        self.ports = [self.scene.port_with_peer() for _ in self.nodes]

    def name(self, i):
        return f"node-{i + 1}"

    def host(self, i):
        return self.network.host(i) if self.network is not None else "localhost"

    def directory_of(self, i):
        return self.directory / self.name(i)

    def start(self, i, *args, **more):
        peers = ", ".join(f"{self.name(k)}={self.host(k)}:{port}" for k, port in enumerate(self.ports))
        place = self.network.all[i] if self.network is not None else contextlib.nullcontext()
        with place:
            node = self.scene.node(
                *args, wait=False,
                **{"server__persistence_enabled": "true", "node__id": self.name(i),
                   "persistence__dir": self.directory_of(i), "persistence__segment_size": "1MiB",
                   "cluster__enabled": "true", "cluster__expect": 3, "cluster__host": self.host(i),
                   "discovery__plugin": "static", "discovery_DOT_static__nodes": peers, **self.options, **more,
                   "server__port": self.ports[i]})
        node.place = place
        self.nodes[i] = node
        return node

    def start_all(self):
        for i in range(len(self.nodes)):
            self.start(i)
        return self.ready()

    def ready(self, limit_s=60):
        """Waits until every running node is ready, which means that it is a member and every Raft group has a leader.
        """
        for i, node in enumerate(self.nodes):
            if node is not None:
                until(lambda node=node: self.is_ready(node), f"{self.name(i)} to be ready", limit_s)
        return self

    def calm(self, limit_s=30):
        """Waits until every Raft group has its preferred leader and no node is joining or leaving."""
        for i, node in enumerate(self.nodes):
            if node is not None:
                with node.wire() as wire:
                    until(lambda wire=wire: not status(wire)["progress"], f"{self.name(i)} to be calm",
                          limit_s)
        return self

    @staticmethod
    def is_ready(node):
        if node.process.poll() is not None:
            node.check_log()
            raise AssertionError(f"a node ended with {node.process.returncode}: {node.log()[-2000:]}")
        try:
            code, body = node.http("/readyz")
            return code == 200 and "no reachable leader" not in body
        except OSError:
            return False

    def status(self, i):
        """Returns node i's view of the cluster: the leader, term and voters of each Raft group, and the nodes by name.
        """
        with self.nodes[i].wire(limit_s=30) as wire:
            said = status(wire)
        return {"leaders": [group["leader"] for group in said["groups"]],
                "terms": [group["term"] for group in said["groups"]],
                "voters": [sorted(group["voters"]) for group in said["groups"]],
                "nodes": {node["name"]: node for node in said["nodes"]},
                "progress": said["progress"]}

    def remove(self, i, limit_s=60):
        """Removes node i and waits until the first node no longer lists it."""
        def is_gone():
            return self.name(i) not in self.status(0)["nodes"]

        with self.nodes[0].wire(limit_s=30) as wire:
            until(lambda: wire.ask("LOOM.CLUSTER", "REMOVE", self.name(i)) == "OK" or is_gone(),
                  "the removal to be committed", limit_s)
        until(is_gone, f"{self.name(i)} to be removed", limit_s)

    def kill(self, i):
        self.nodes[i].kill()
        self.nodes[i].check_log()
        self.nodes[i] = None

    def stop(self, i):
        self.nodes[i].stop()
        self.nodes[i].check_log()
        self.nodes[i] = None

    def pause(self, i):
        self.nodes[i].pause()

    def resume(self, i):
        self.nodes[i].resume()

    def stop_all(self):
        for i, node in enumerate(self.nodes):
            if node is not None:
                self.stop(i)


def lead(cluster, i):
    """Transfers leadership of the first Raft group to node i, and waits until every running node knows it."""
    def leads():
        with cluster.nodes[0].wire() as wire:
            wire.ask("LOOM.CLUSTER", "TRANSFER", 0, cluster.name(i))
        return all(cluster.status(k)["leaders"][0] == cluster.name(i)
                   for k, node in enumerate(cluster.nodes) if node is not None)
    until(leads, f"{cluster.name(i)} to lead", 60)


def kill_the_leader(cluster, resume):
    """Makes the third node the leader, kills it and restarts it. go_on() is called before and after the kill."""
    lead(cluster, 2)
    resume()
    cluster.kill(2)
    resume()
    cluster.start(2)
    cluster.ready()


def as_map(flat):
    """Converts a flat RESP2 list of names and values to a dict, and decodes bytes to str."""
    def text(value):
        if isinstance(value, list):
            return [text(item) for item in value]
        return value.decode() if isinstance(value, bytes) else value
    return {flat[i].decode(): text(flat[i + 1]) for i in range(0, len(flat), 2)}


def status(wire):
    """Returns the reply of LOOM.CLUSTER STATUS as a dict with the nodes, groups and operations in progress."""
    return parse_status(wire.ask("LOOM.CLUSTER", "STATUS"))


def parse_status(flat):
    maps = {name: [as_map(item) for item in flat[flat.index(name.encode()) + 1]]
            for name in ("nodes", "groups")}
    return {**as_map(flat), **maps}


class Clients:
    """Clients runs threads that read and write a few keys through any available node, and records their history.

    Like a connection pool, each thread checks that its connection is open before it sends a command. It moves to
    another node if its node returns an error or is still loading. `moves` is the probability that it also moves after a
    successful operation.

    n_late counts the operations among n_unknown that were sent more than LATE_S after the previous reply arrived.
    """

    def __init__(self, cluster, n=4, n_keys=6, limit_s=8, moves=.002):
        self.cluster, self.n_keys, self.limit_s, self.moves = cluster, n_keys, limit_s, moves
        self.lines, self.lock, self.over = [], threading.Lock(), threading.Event()
        self.values = itertools.count(1)
        self.n_done = self.n_unknown = self.n_refused = self.n_late = 0
        self.problem = None
        self.threads = [threading.Thread(target=self.run, args=(i,)) for i in range(n)]

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.over.set()
        for thread in self.threads:
            thread.join()

    def note(self, client, key, op, result, began, ended):
        with self.lock:
            self.lines.append(f"{client} {key} {op} {result} {began} {ended}")
            self.n_done += result not in ("?", "fail")
            self.n_unknown += result == "?"
            self.n_refused += result == "fail"

    def wait(self, more, limit_s=60):
        """Waits until `more` additional operations have completed."""
        enough = self.n_done + more
        until(lambda: self.n_done >= enough or self.problem, "clients to be answered", limit_s)
        assert self.problem is None, self.problem

    def pass_by(self, seconds):
        """Lets the clients run for a fixed time, so that a fault persists whether or not they get replies."""
        self.over.wait(seconds)

    def run(self, client):
        rng, wire, at = random.Random(client), None, client
        while not self.over.is_set() and self.problem is None:
            node = self.cluster.nodes[at % len(self.cluster.nodes)]
            if wire is not None and wire.is_over():
                wire.close()
                wire, at = None, at + 1
            elif wire is None:
                try:
                    wire = node.wire(limit_s=self.limit_s) if node is not None else None
                except OSError:
                    wire = None
                if wire is None:
                    at += 1
                    self.over.wait(.02)
            elif not self.once(client, rng, wire) or rng.random() < self.moves:
                wire.close()
                wire, at = None, at + 1

    def once(self, client, rng, wire):
        """Runs and records one random operation. Returns False if the client should move to another node."""
        key, value = f"k{rng.randrange(self.n_keys)}", str(next(self.values))
        op, words = rng.choice((("read", ("GET", key)), ("read", ("GET", key)),
                                 (f"write {value}", ("SET", key, value)),
                                 (f"write {value}", ("SET", key, value)),
                                 ("delete", ("DEL", key)), (f"setnx {value}", ("SETNX", key, value))))
        began, is_late = time.monotonic_ns(), False
        try:
            wire.send(command(*words))
            is_late = wire.quiet_s() > LATE_S
            reply = wire.reply()
        except (Closed, OSError):
            with self.lock:
                self.n_late += is_late
            self.note(client, key, op, "?", began, "-")
            return False
        ended = time.monotonic_ns()
        if isinstance(reply, Refused) and reply.startswith("LOADING"):
            return False
        if isinstance(reply, Refused):
            done = not str(reply).startswith(NOT_DONE)
            if done and not str(reply).startswith("UNCERTAIN"):
                self.problem = f"{words}: {reply}"
            self.note(client, key, op, "?" if done else "fail", began, "-" if done else ended)
            return False
        if op == "read":
            result = "nil" if reply is None else reply.decode() if isinstance(reply, bytes) else reply
        else:
            result = "ok" if op.startswith("write") else reply
        self.note(client, key, op, result, began, ended)
        return True

    def check(self):
        """Asserts that the history is linearizable, so that no acknowledged write was lost and no read was stale."""
        assert self.problem is None, self.problem
        check_history(self.lines)


def check_history(lines):
    """Asserts that a history in the format of tests/tools/lincheck.c is linearizable."""
    done = subprocess.run([where.build() / "tests" / "lincheck"], input="\n".join(lines), capture_output=True,
                          text=True, timeout=120, check=False)
    assert done.returncode == 0, done.stdout[-4000:] + done.stderr


def three(scene, **options):
    """Returns a cluster and a connection to each node, the leader's first."""
    cluster = Cluster(scene, **options).start_all().calm()
    leader, = cluster.status(0)["leaders"]
    order = sorted(range(3), key=lambda i: cluster.name(i) != leader)
    return cluster, [cluster.nodes[i].wire(limit_s=60) for i in order]
