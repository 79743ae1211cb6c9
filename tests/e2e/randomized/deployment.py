"""This module starts, stops and observes the nodes of a run, in the same way for every mode."""
import collections
import contextlib
import pathlib
import random
import re
import shutil
import threading

from kit import cgroup, loomctl, where
from kit.cluster import Cluster, parse_status
from kit.doctor import complete_findings
from kit.network import Network
from kit.preload import preloaded
from kit.pressure import MIB
from kit.scene import free_port
from kit.wire import Closed, Refused, parse_info
from randomized.database import Database

NODES_MAX = 5
ASK_S = 20


class Unavailable(Exception):
    """A node did not give the expected reply. Run.until() tries again."""


def ask(node, *words):
    """Sends one command on a new connection, and raises Unavailable for any failure."""
    try:
        with node.wire(limit_s=ASK_S) as wire:
            reply = wire.ask(*words)
    except (Closed, OSError) as error:
        reply = Refused(repr(error))
    if isinstance(reply, Refused):
        raise Unavailable(f"{node.name}: {words}: {reply}")
    return reply


def info(node):
    return parse_info(ask(node, "INFO"))


def view(node):
    return parse_status(ask(node, "LOOM.CLUSTER", "STATUS"))


def findings(node):
    return complete_findings(lambda *words: ask(node, "LOOM.DOCTOR", *words))


def control(node, *words):
    """Runs loomctl, and raises Unavailable if it fails."""
    with node.place:
        done = loomctl.run(*words, port=node.port)
    if done.returncode != 0:
        raise Unavailable(f"loomctl {words}: {done.stdout}{done.stderr}")
    return done.stdout


class Deployment:
    """Nodes have the numbers from 0 to NODES_MAX - 1. A thread holds `lock` while it starts or stops any of them."""

    def __init__(self, scene, config, seed, note):
        self.scene, self.config, self.note = scene, config, note
        self.machines = {}
        self.machine_rngs = [random.Random(f"{seed} machine {i}") for i in range(NODES_MAX)]
        self.network = Network(scene, NODES_MAX) if config.has_peers else None
        self.cluster = Cluster(scene, NODES_MAX, network=self.network)
        self.database = Database(scene, config) if config.sources else None
        self.members = list(range(config.nodes))
        self.joining = set()  # These members have been started, but the others may not have heard of them.
        self.running = {}  # These nodes must not exit.
        self.may_crash = False  # While this is True, the operation that has set it restarts the nodes.
        self.latest = None
        self.n_starts = collections.Counter()  # By the name of the node.
        self.plugin_directory = scene.directory / "plugins"
        self.plugin_directory.mkdir()
        self.changed_settings = {}  # These override the configuration when a node starts.
        self.lock, self.starting = threading.RLock(), threading.Lock()
        self.limit_bytes, self.peak_bytes, self.cpu_ticks = None, 0, {}
        self.own_limits = {}  # The limit of each process, by the name of its node.

    def nodes(self):
        return [node for _, node in sorted(self.running.copy().items())]

    def path(self, i, suffix=""):
        return self.cluster.directory_of(i).with_suffix(suffix)

    def discovery_list(self):
        return ",".join(f"{self.cluster.name(i)}={self.cluster.host(i)}:{self.cluster.ports[i]}" for i in self.members)

    def start(self, i, keeps_limit=False):
        """In a container, more threads leave less memory for the data. With keeps_limit, their number stays."""
        if not (keeps_limit and self.config.cgroup_mib):
            self.machines[i] = self.config.machine(self.machine_rngs[i])
        machine = self.machines[i]
        with self.starting:
            node = self.launch(i, machine)
        node.name = f"{self.cluster.name(i)} ({node.err_path.name})"
        self.note(f"started {node.name} with {machine}")
        self.n_starts[self.cluster.name(i)] += 1
        self.running[i] = self.latest = node

    def launch(self, i, machine):
        config = self.config
        options = {**config.settings(), **machine, **self.changed_settings, "protocol_DOT_memcached__port": free_port(),
                   **(self.database.options() if self.database else {}),
                   "plugins__path": f"{self.plugin_directory}:{where.build() / 'plugins'}",
                   "server__persistence_enabled": "true" if config.has_wal else None,
                   "persistence__dir": self.path(i) if config.has_wal else None,
                   "env": preloaded(sync_hangs=self.path(i, ".stall"), write_hangs=self.path(i, ".stall"))}
        if config.storage__backend:
            options[f"storage_DOT_{config.storage__backend}__dir"] = self.path(i, ".tier")
        if config.cgroup_mib:
            options["prefix"] = cgroup.with_memory(self.scene, config.cgroup_mib * MIB, len(self.scene.nodes))
        if config.has_peers:
            return self.cluster.start(i, **options, discovery_DOT_static__nodes=self.discovery_list(),
                                      cluster__mode="cache" if config.mode == "cache" else None)
        return self.scene.node(wait=False, **options, server__port=self.cluster.ports[i])

    def stop(self, i, is_graceful=False):
        node = self.running.pop(i)
        self.note(f"{'stopping' if is_graceful else 'killing'} {node.name}")
        self.check_memory(node)
        assert node.process.poll() is None, self.exit_message(node)
        if is_graceful:
            node.process.terminate()
            code = node.ended(90)
            # The signal can arrive before the program has begun, and thus before it has logged anything.
            assert code == 0 or (code < 0 and not node.log()), self.exit_message(node)
        node.kill()
        node.check_log()

    def erase(self, i):
        for suffix in ("", ".tier"):
            shutil.rmtree(self.path(i, suffix), ignore_errors=True)

    def add(self, n):
        """Starts up to n empty nodes, and returns their numbers."""
        added = [i for i in range(NODES_MAX) if i not in self.members][:n]
        self.members = self.members + added
        for i in added:
            self.start(i)
        return added

    @staticmethod
    def exit_message(node):
        last_line = node.log().rstrip().rpartition("\n")[2]
        return f"a node exited: {node.name}, with status {node.process.returncode}: {last_line}"

    def check_memory(self, node):
        # The kernel can reclaim the pages of the file that LMDB maps, but it counts them in the peak.
        field = "RssAnon" if self.config.storage__backend == "lmdb" else "VmHWM"
        with contextlib.suppress(OSError):
            process = pathlib.Path(f"/proc/{node.process.pid}")
            self.cpu_ticks[node.name] = sum(map(int, (process / "stat").read_text().rpartition(")")[2].split()[11:13]))
            for kib in re.findall(rf"{field}:\s*(\d+)", (process / "status").read_text()):
                self.peak_bytes = max(self.peak_bytes, int(kib) << 10)
                limit_bytes = not where.sanitized() and self.own_limits.get(node.name)  # A sanitizer needs its own.
                assert not limit_bytes or int(kib) << 10 <= limit_bytes, \
                    f"memory limit exceeded: {node.name} had {int(kib) >> 10} of {limit_bytes // MIB} MiB"

    def check_processes(self):
        for node in self.nodes():
            self.check_memory(node)
            assert node.process.poll() is None or self.may_crash or node not in self.nodes(), self.exit_message(node)

    def is_serving(self):
        """Also notes the memory limit of each new process, which depends on its partitions."""
        for node in self.nodes():
            if node.name not in self.own_limits:
                self.own_limits[node.name] = info(node)["process_memory_max"]
        return all(ask(node, "DBSIZE") >= 0 for node in self.nodes())

    def is_calm(self):
        """Returns True if all members serve and no group is moving. Raises Unavailable with the reason otherwise."""
        for node in self.nodes() if self.config.has_peers else ():
            seen = view(node)
            states = [peer["state"] for peer in seen["nodes"]]
            if "preferred leader" in seen["progress"] and self.config.mode == "cluster":
                ask(node, "LOOM.CLUSTER", "REBALANCE")  # A transfer by an operator lasts until this command.
            if seen["progress"] or states.count("up") != len(self.members) - 1:
                raise Unavailable(f"{node.name}: {seen['progress']} {states}")
        return self.is_serving()

    def has_stored_all(self):
        """Returns True if no write to a source is pending. Raises Unavailable with their number otherwise."""
        for node in self.nodes() if self.config.source_DOT_rows__write else ():
            if n := info(node)["source_rows_backlog_keys"]:
                raise Unavailable(f"{node.name} has {n} pending writes")
        return True

    def is_healthy(self):
        """Returns True if no member has a finding. Raises Unavailable with the findings otherwise.

        Three restarts of a node are rightly reported for ten minutes.
        """
        n_starts = self.n_starts if self.config.has_peers else collections.defaultdict(self.n_starts.total)
        for node in self.nodes():
            if found := [one for one in findings(node)
                         if one["check"] != "repeated_crashes" or n_starts[one["node"]] <= 3]:
                raise Unavailable(f"{node.name}: {found}")
        return True

    def generations(self):
        """Returns a value that changes whenever a group starts empty in cache mode."""
        return [[(group["leader"], group["term"]) for group in view(node)["groups"]]
                for node in self.nodes() if self.config.mode == "cache"]
