"""cluster.py - several nodes on this machine that are one cluster, and clients whose history is checked."""
import contextlib
import itertools
import random
import signal
import subprocess
import threading
import time

from kit import where
from kit.until import until
from kit.wire import Closed, Refused

# Not done, and said so.  Anything else that is no answer may have been done.
NOT_DONE = ("CLUSTERDOWN", "TRYAGAIN", "MISCONF", "MOVED")


class Cluster:
    """n nodes, on loopback or on a network (kit/network.py) of their own; their data in folder."""

    def __init__(self, scene, n=3, folder=None, network=None, **options):
        self.scene, self.options, self.nodes = scene, options, [None] * n
        self.folder, self.network = folder or scene.folder, network
        if network is not None:
            self.options = {"server__bind": "*", "server__allow_open": "true", **options}
        self.place()

    def place(self):
        """Ports for every node, other ones each time; peers' ports are the clients' and 10000."""
        self.ports = [self.scene.port_with_peer() for _ in self.nodes]

    def name(self, i):
        return f"node-{i + 1}"

    def host(self, i):
        return self.network.host(i) if self.network is not None else "localhost"

    def folder_of(self, i):
        return self.folder / self.name(i)

    def start(self, i, **more):
        peers = ", ".join(f"{self.name(k)}={self.host(k)}:{port}" for k, port in enumerate(self.ports))
        place = self.network.all[i] if self.network is not None else contextlib.nullcontext()
        with place:
            node = self.scene.node(
                wait=False, **{"server__persistence_enabled": "true", "node__id": self.name(i),
                               "persistence__dir": self.folder_of(i),
                               "persistence__segment_size": "1MiB", "cluster__enabled": "true",
                               "cluster__expect": 3, "cluster__host": self.host(i),
                               "discovery__plugin": "static",
                               "discovery_DOT_static__nodes": peers, **self.options, **more,
                               "server__port": self.ports[i]})
        node.place = place
        self.nodes[i] = node
        return node

    def start_all(self):
        for i in range(len(self.nodes)):
            self.start(i)
        return self.ready()

    def ready(self, limit_s=60):
        """Until every node that runs says so: it belongs, and every group has a leader."""
        for i, node in enumerate(self.nodes):
            if node is not None:
                until(lambda node=node: self.is_ready(node), f"{self.name(i)} to be ready", limit_s)
        return self

    def calm(self, limit_s=30):
        """Until nothing is under way: every leader is at home, nobody joins or leaves."""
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
            return node.http("/readyz")[0] == 200
        except OSError:
            return False

    def status(self, i):
        """What node i says of the groups: their leaders, terms and voters; and the nodes by name."""
        with self.nodes[i].wire(limit_s=30) as wire:
            said = status(wire)
        return {"leaders": [group["leader"] for group in said["groups"]],
                "terms": [group["term"] for group in said["groups"]],
                "voters": [sorted(group["voters"]) for group in said["groups"]],
                "nodes": {node["name"]: node for node in said["nodes"]},
                "progress": said["progress"]}

    def remove(self, i, limit_s=60):
        """Until the first node knows it no more. OK means proposed, and an election loses proposals:
        so it is asked again every few seconds."""
        again = time.monotonic()

        def is_gone():
            nonlocal again
            if time.monotonic() >= again:
                with self.nodes[0].wire(limit_s=30) as wire:
                    wire.ask("LOOM.CLUSTER", "REMOVE", self.name(i))
                again = time.monotonic() + 5
            return self.name(i) not in self.status(0)["nodes"]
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
        self.nodes[i].process.send_signal(signal.SIGSTOP)

    def go_on(self, i):
        self.nodes[i].process.send_signal(signal.SIGCONT)

    def stop_all(self):
        for i, node in enumerate(self.nodes):
            if node is not None:
                self.stop(i)


def lead(cluster, i):
    """Until node i leads the first group."""
    def leads():
        with cluster.nodes[0].wire() as wire:
            wire.ask("LOOM.CLUSTER", "TRANSFER", 0, cluster.name(i))
        return cluster.status(0)["leaders"][0] == cluster.name(i)
    until(leads, f"{cluster.name(i)} to lead", 60)


def kill_the_leader(cluster, go_on):
    """The third node is made the leader, killed and started again; go_on() is called before and after its death."""
    lead(cluster, 2)
    go_on()
    cluster.kill(2)
    go_on()
    cluster.start(2)
    cluster.ready()


def as_map(flat):
    """A flat list of names and values, as RESP2 has them; texts are text."""
    def text(value):
        if isinstance(value, list):
            return [text(item) for item in value]
        return value.decode() if isinstance(value, bytes) else value
    return {flat[i].decode(): text(flat[i + 1]) for i in range(0, len(flat), 2)}


def status(wire):
    """What LOOM.CLUSTER STATUS says: nodes, groups and what is under way."""
    flat = wire.ask("LOOM.CLUSTER", "STATUS")
    maps = {name: [as_map(item) for item in flat[flat.index(name.encode()) + 1]]
            for name in ("nodes", "groups")}
    return {**as_map(flat), **maps}


class Clients:
    """Threads that read and write a few keys by whichever node answers, and note what they saw.

    They follow the protocol: they see whether a connection has ended before they ask, as every pool
    does, and go to another node from one that refuses or is still loading. `moves`: how likely they
    do so anyway, after any operation.
    """

    def __init__(self, cluster, n=4, n_keys=6, limit_s=8, moves=.002):
        self.cluster, self.n_keys, self.limit_s, self.moves = cluster, n_keys, limit_s, moves
        self.lines, self.lock, self.over = [], threading.Lock(), threading.Event()
        self.values = itertools.count(1)
        self.n_done = self.n_unknown = self.n_refused = 0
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
        """Until so many more operations were answered."""
        enough = self.n_done + more
        until(lambda: self.n_done >= enough or self.problem, "clients to be answered", limit_s)
        assert self.problem is None, self.problem

    def pass_by(self, seconds):
        """Time for them to suffer from what there is: a fault lasts, whether they are answered or not."""
        self.over.wait(seconds)

    def run(self, client):
        dice, wire, at = random.Random(client), None, client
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
            elif not self.once(client, dice, wire) or dice.random() < self.moves:
                wire.close()
                wire, at = None, at + 1

    def once(self, client, dice, wire):
        """false: better somewhere else."""
        key, value = f"k{dice.randrange(self.n_keys)}", str(next(self.values))
        op, words = dice.choice((("read", ("GET", key)), ("read", ("GET", key)),
                                 (f"write {value}", ("SET", key, value)),
                                 (f"write {value}", ("SET", key, value)),
                                 ("delete", ("DEL", key)), (f"setnx {value}", ("SETNX", key, value))))
        began = time.monotonic_ns()
        try:
            reply = wire.ask(*words)
        except (Closed, OSError):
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
        """No write that was answered is lost, no read is stale: there is one order that explains all."""
        assert self.problem is None, self.problem
        checker = where.build() / "tests" / "lincheck"
        done = subprocess.run([checker], input="\n".join(self.lines), capture_output=True, text=True,
                              timeout=120, check=False)
        assert done.returncode == 0, done.stdout[-4000:] + done.stderr
