"""This module runs the soak test. The load never stops, and each fault is followed by a calm period with samples."""
import collections
import multiprocessing
import pathlib
import signal
import time

from kit.pressure import MIB
from kit.wire import Refused
from randomized import checks, choice, faults, memcached, operations, workloads
from randomized.client import failed, is_transient
from randomized.configurations import CACHE, QUEUE
from randomized.deployment import ask, info, view
from randomized.run import Run
from soak.workloads import cache_traffic, fill_cache, listeners, observers

# The model's keys are in databases 0 and 1, which do not evict. Small WAL files make for many snapshots in an hour.
CONFIG = {**dict.fromkeys(choice), "mode": "cluster", "nodes": 3, "server__threads": 2, "cluster__groups": 4,
          "storage__max_memory": "32MiB", "eviction__policy": "wtinylfu", "protocol_DOT_memcached__database": QUEUE,
          **{f"database_DOT_{db}__{key}": value for db in (0, 1)
             for key, value in (("max_memory", "8MiB"), ("policy", "none"))},
          "persistence__segment_size": "2MiB", "snapshot__wal_size": "16MiB", "cluster__election_timeout": "1s",
          "server__tcp_keepalive": "3s"}
MINUTES_MIN = 10  # A shorter run checks only the replies and the data.
RESTARTED = 2  # A restart would hide a leak, so the other two nodes run from the beginning to the end.
# Each workload has a factor for its pauses.
WORKLOADS = {cache_traffic: 1, listeners: 1, observers: 1, workloads.registers: 3, workloads.documents: 3,
             workloads.data_types: 4, workloads.other_commands: 2, workloads.examples: 2, memcached.memcached_items: 3}
CHECKS = (checks.every_node_returns_the_model, checks.every_node_returns_the_items, checks.values_are_intact,
          checks.replicas_agree, checks.empty_nodes_work, checks.the_doctor_finds_nothing)
_probed = []


def kill(run, client):
    faults.restart_nodes(run, [RESTARTED], meanwhile=lambda: run.sleep(client.rng.uniform(0, 2)))


def restart(run, client):
    faults.restart_nodes(run, [RESTARTED], is_graceful=True)


def fall_behind(run, client):
    """Cuts a node off until the others have dropped the log entries that it needs."""
    def n_installed():
        return node.log().count("snapshot installed")
    member = faults.any_member(run, client)
    node, others = run.deployment.running[member], [one for i, one in run.deployment.running.items() if i != member]
    n_before, written = n_installed(), run.retry(info, others[0])["wal_bytes"]

    def has_written():
        if client.connect(CACHE, others[0]):
            client.pipeline(CACHE, [("SET", f"burst:{i % 9}", client.routes.randbytes(100_000)) for i in range(50)])
        # For 30 s after it has sent a snapshot, a leader retains up to four times snapshot.wal_size.
        return info(others[0])["wal_bytes"] > written + (4 * 16 + 8) * MIB
    with faults.cut_off(run, [member]):
        run.until(has_written, "the WAL to grow")
        for other in others:
            run.retry(ask, other, "SAVE")
    run.until(lambda: n_installed() > n_before, f"{node.name} to install a snapshot")


FAULTS = [kill, restart, fall_behind, operations.move_leaders, operations.backup]
LENGTHY_FAULTS = [faults.pause, faults.partition]  # A run of less than a minute has no time for these.


def start_prober(nodes):
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    _probed.extend(nodes)


def probe(i):
    """Returns (command, milliseconds, reply) for each request. In the load's process, it would time Python's lock."""
    results = []
    with _probed[i].wire() as wire:
        for k in range(32):
            for words in ("SET", f"probe:{k}", "v" * 100), ("GET", f"probe:{k}"):
                time.sleep(0.003)
                began, reply = time.perf_counter(), wire.ask(*words)
                results.append((words[0], 1000 * (time.perf_counter() - began), reply))
    return results


class Soak(Run):
    def __init__(self, seed, seconds):
        super().__init__(seed, seconds, CONFIG, ())
        self.decks["faults"], self.is_long = FAULTS + LENGTHY_FAULTS * (seconds >= 60), seconds >= 60 * MINUTES_MIN
        self.series = collections.defaultdict(lambda: collections.defaultdict(list))
        self.calm_since = self.loaded = self.prober = self.duration_s = None
        self.calm_errors, self.passed, self.leading = collections.Counter(), [], collections.Counter()

    def elapsed_s(self):
        return time.monotonic() - self.loaded

    def run_workload(self, function):
        steps = function(self, client := self.client(function.__name__))
        while True:
            calm_since, before = self.calm_since, client.errors.copy()
            with self.active():
                pause_s = next(steps)
            if function is workloads.other_commands:
                del client.errors["MOVED"]  # One of its sessions asks for redirections.
                del client.errors["EXECABORT"]  # Its transactions may contain a command with too few arguments.
            if function is workloads.examples:
                del client.errors["IOERR"]  # MIGRATE names a closed port, and an earlier example may have left its key.
            if calm_since and calm_since == self.calm_since:
                for error in filter(is_transient, map(Refused, client.errors - before)):
                    self.note(f"{error} without a fault")
                    self.calm_errors[f"{error} in {client.name}"] += 1
            self.sleep(pause_s * WORKLOADS[function])

    def sample(self, i, node):
        name, process = self.deployment.cluster.name(i), pathlib.Path(f"/proc/{node.process.pid}")
        figures = self.retry(info, node)
        values = {"descriptors": len(list((process / "fd").iterdir())),
                  "threads": len(list((process / "task").iterdir())), "disk": disk_bytes(self.deployment.path(i)) / MIB}
        self.leading[name] += any(group["leader"] == name for group in self.retry(view, node)["groups"])
        if i != RESTARTED:
            values.update(resident=figures["used_memory_rss"] / MIB, allocated=figures["allocator_allocated"] / MIB,
                          overhead=(figures["used_memory_overhead"] - figures["mem_account_writes"]) / MIB)
            for kind, ms, reply in self.prober.apply(probe, [i]):
                self.series[kind]["node-1 and node-2"].append((self.elapsed_s(), ms))
                self.calm_errors.update([f"{reply} in probe"] * failed(reply))
        for kind, value in values.items():
            self.series[kind][name].append((self.elapsed_s(), value))

    def observe(self):
        self.until(self.deployment.is_calm, "the nodes to recover")
        self.calm_since = time.monotonic()
        while time.monotonic() < self.calm_since + min(self.seconds / 60, 15):
            for i in self.deployment.members:
                self.sample(i, self.deployment.running[i])
        self.calm_since = None

    def show_progress(self):
        print(f"{self.elapsed_s() / 60:.1f} of {self.seconds / 60:g} min, {self.counts['faults'].total()} faults:",
              ", ".join(f"{kind} {by_node['node-1'][-1][1]:.3g}" for kind, by_node in self.series.items()
                        if kind.islower()), flush=True)

    def direct(self):
        client = self.client("checks")
        self.start_nodes()
        self.prober = multiprocessing.get_context("fork").Pool(1, start_prober, [self.deployment.nodes()])
        self.scene.cleanups.append(self.prober.terminate)
        fill_cache(client, self.seconds)
        for function in WORKLOADS:
            self.spawn(function.__name__, self.run_workload, function)
        self.loaded, dealt = time.monotonic(), self.deal("faults")
        while self.elapsed_s() < self.seconds or self.counts["faults"].total() < len(self.decks["faults"]):
            self.perform("faults", *next(dealt))
            self.observe()
            self.show_progress()
        self.duration_s = self.elapsed_s()
        self.suspend()
        for function in (*CHECKS, *[Soak.the_load_was_complete, Soak.only_faults_cause_errors] * self.is_long):
            function(self, client)
            self.passed.append(function.__name__)
        for i in self.deployment.members:
            self.deployment.stop(i, is_graceful=True)
        self.ended.set()

    def the_load_was_complete(self, _client):
        """A run in which a part of the load was refused or had no effect proves nothing."""
        figures = self.retry(info, self.deployment.running[0])
        counts = {**{one.name: one.succeeded.total() for one in self.clients
                     if one.name in ("cache_traffic", "listeners", "observers")},
                  **{name: self.counts["checked"][name] for name in ("reads", "writes", "writes of items")},
                  **{name: figures[name] for name in ("evicted_keys", "expired_keys")},
                  "samples in which node-1 or node-2 led": self.leading["node-1"] + self.leading["node-2"]}
        assert min(counts.values()) > self.seconds / 20, f"a part of the load is missing: {counts}"

    def only_faults_cause_errors(self, _client):
        assert not self.calm_errors, f"errors between the faults: {dict(self.calm_errors)}"


def disk_bytes(directory):
    total = 0
    for path in directory.rglob("*"):
        try:
            total += 512 * path.stat().st_blocks
        except FileNotFoundError:  # The node has just deleted the file.
            pass
    return total
