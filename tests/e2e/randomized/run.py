"""This module runs one seed. The main thread watches the processes, and each part of the test has a thread."""
import collections
import contextlib
import datetime
import os
import random
import threading
import time
import traceback

from kit import valkey
from kit.scene import Scene
from kit.until import until
from randomized import check, checks, fault, faults, greedy, operation, operations, outage, plugin_life, workload
from randomized.client import Client, lacks_memory
from randomized.configurations import MAIN, STATE, Config
from randomized.deployment import Deployment, Unavailable, ask, info
from randomized.model import Model

WAIT_S = 90  # The limit of every wait for a condition.
OVERTIME_S = 600
AFTERMATH_S = 1  # A node may work this long for a greedy client that has gone.
CPU_SHARE = 0.45  # Greedy clients wait while the run has used more of a processor, so that seeds can run in parallel.
REGISTERED = checks, faults, plugin_life  # Importing a module is enough, because decorators collect its functions.
DECKS = {"greedy clients": greedy, "operations": operation, "faults": fault, "outages": outage}


class Ended(Exception):
    """The run is over, so the thread must end."""


class Run:
    def __init__(self, seed, seconds, forced, selected):
        self.seed, self.seconds, self.config = seed, seconds, Config(seed, forced)
        self.scene, self.model = Scene(), Model(self.config)
        self.decks = {kind: [function for function in self.applicable(registry) if function.__name__ in selected]
                      for kind, registry in DECKS.items()}
        self.counts = {kind: collections.Counter() for kind in (*DECKS, "checked")}
        self.clients, self.commands, self.events, self.failure = [], [], [], None
        self.began, self.ended = time.monotonic(), threading.Event()
        self.turn, self.is_quiet, self.n_active = threading.Condition(), False, 0
        self.deployment = self.valkey_port = self.max_memory = None
        self.n_disturbances, self.undisturbed_from = 0, 0  # Faults, outages and greedy clients are disturbances.
        self.is_interrupted = False
        self.is_empty = False  # A node without a WAL has restarted.
        self.damaged = set()  # The names of the nodes whose storage tier was damaged.

    # --- for the parts of the test ---

    @staticmethod
    def clock():
        return datetime.datetime.now(datetime.timezone.utc).strftime("%H:%M:%S.%f")[:-3]

    def note(self, text):
        self.events.append(f"{self.clock()} {threading.current_thread().name}: {str(text)[:400]}")

    def count(self, kind, name, n=1):
        with self.turn:
            self.counts[kind][name] += n

    def client(self, name):
        self.clients.append(client := Client(self, name))
        return client

    def sleep(self, seconds):
        if self.ended.wait(seconds):
            raise Ended

    def until(self, condition, description):
        """Waits until condition() returns a true value instead of a false one or Unavailable."""
        reason = ""

        def attempt():
            nonlocal reason
            try:
                result = condition()
            except Unavailable as error:
                result, reason = None, f": {error}"
            return result or self.sleep(0.1)
        return until(attempt, lambda: description + reason, WAIT_S)

    def retry(self, function, *arguments):
        return self.until(lambda: [function(*arguments)], "a reply")[0]

    def settle(self):
        """Waits until no group moves, and the nodes have finished the commands of clients that are gone."""
        def figures():
            # The state of sources goes on expiring for many seconds.
            names = [f"db{db}" for db in range(STATE)] if self.config.sources else ["items"]
            return [[str(one.get(name)).partition(",")[0] for name in (*names, "evicted_keys", "connected_clients")]
                    for one in map(info, self.deployment.nodes())]

        def is_still():
            before = figures()
            self.sleep(0.3)
            return self.deployment.is_calm() and self.deployment.has_stored_all() and figures() == before
        self.until(is_still, "the nodes to settle")

    @contextlib.contextmanager
    def quiet(self):
        """Suspends the workloads, the greedy clients and the faults. Only an operation may call this."""
        self.suspend()
        yield
        with self.turn:
            self.is_quiet = False
            self.turn.notify_all()

    def check_refusals(self, db, began, replies):
        """Fails if ordinary writes that were sent at the monotonic time `began` lacked memory without a reason."""
        if self.config.evicts(db) and self.n_disturbances == 0 and began >= self.undisturbed_from:
            refused = [reply for reply in replies if lacks_memory(reply)]
            assert not refused, f"an ordinary write was refused: database {db}: {refused[0]}"
            self.count("checked", "undisturbed writes", len(replies))
            self.count("checked", "undisturbed batches")

    # --- the threads ---

    @contextlib.contextmanager
    def disturbing(self):
        with self.active():
            with self.turn:
                self.n_disturbances += 1
            yield
            with self.turn:
                self.undisturbed_from = time.monotonic() + AFTERMATH_S
                self.n_disturbances -= 1

    def suspend(self):
        with self.turn:
            self.is_quiet = True
            self.turn.wait_for(lambda: self.n_active == 0)
        self.settle()
        self.note("the nodes are quiet")

    @contextlib.contextmanager
    def active(self):
        with self.turn:
            self.turn.wait_for(lambda: not self.is_quiet)
            self.n_active += 1
        yield
        with self.turn:
            self.n_active -= 1
            if self.is_quiet:
                self.turn.notify_all()

    def applicable(self, registry):
        return [function for function in registry.values() if function.applies_to(self.config)]

    def cpu_s(self):
        return time.process_time() + sum(self.deployment.cpu_ticks.copy().values()) / os.sysconf("SC_CLK_TCK")

    def deal(self, kind):
        """Yields the functions of one kind forever. Each has its turn before any is repeated."""
        rng, client, deck = random.Random(f"{self.seed} {kind}"), self.client(kind), self.decks[kind]
        while deck:
            for function in rng.sample(deck, len(deck)):
                client.rng.seed(rng.random())  # The outcome of one call does not change the arguments of the next.
                yield function, client

    def perform(self, kind, function, client):
        self.note(f"{function.__name__} begins")
        if function(self, client) is not False:
            self.count(kind, function.__name__)
        client.close()
        self.note(f"{function.__name__} ends")

    def run_workload(self, function):
        steps = function(self, self.client(function.__name__))
        while True:
            with self.active():
                pause_s = next(steps)
            self.sleep(pause_s)

    def run_greedy_clients(self):
        for function, client in self.deal("greedy clients"):
            with self.disturbing():
                self.perform("greedy clients", function, client)
            self.sleep(min(max(self.cpu_s() / CPU_SHARE - (time.monotonic() - self.began), 0.1), 2))

    def run_faults(self):
        for function, client in self.deal("faults"):
            self.sleep(client.rng.uniform(2, 5))
            with self.disturbing(), self.deployment.lock:
                self.perform("faults", function, client)
                self.until(self.deployment.is_serving, f"service after the fault {function.__name__}")
                if self.is_empty:
                    self.is_empty = False
                    operations.populate(self, client)

    def run_outages(self):
        """A run that needs more time for its counts has no further outages."""
        end = time.monotonic() + self.seconds
        for function, client in self.deal("outages"):
            self.sleep(client.rng.uniform(2, 6))
            if time.monotonic() > end and not self.lacks("outages"):
                return
            with self.disturbing():
                self.perform("outages", function, client)

    def start_nodes(self):
        for i in self.deployment.members:
            self.deployment.start(i)
        self.until(self.deployment.is_calm, "the nodes to start")
        self.until(self.deployment.is_healthy, "the new nodes to have no finding")
        figures = self.retry(info, self.deployment.nodes()[0])
        self.max_memory = figures["maxmemory"]
        self.commands = [name.decode() for name in self.retry(ask, self.deployment.nodes()[0], "COMMAND", "LIST")]
        self.deployment.limit_bytes = figures["process_memory_max"]

    def lacks(self, kind):
        return self.decks[kind] and self.counts[kind].total() < max(self.seconds // 15, 1)

    def is_enough(self):
        """A run in which nearly everything was refused proves nothing."""
        of_sources = {"feed": ["reads of the feed"], "rows": ["reads of rows", "writes of rows"]}
        return (min(self.counts["checked"][name] for name in ("reads", "writes")) >= 5 * self.seconds
                and self.counts["checked"]["writes of items"] >= self.seconds // 2
                and all(self.counts["checked"][name] >= self.seconds // 2
                        for source in self.config.source_names for name in of_sources[source])
                and not any(map(self.lacks, DECKS)))

    def direct(self):
        client = self.client("checks")
        self.start_nodes()
        operations.populate(self, client)
        for function in self.applicable(workload):
            self.spawn(function.__name__, self.run_workload, function)
        if self.config.evicts(MAIN):  # Greedy clients leave few gaps in which a refusal counts.
            self.until(lambda: self.counts["checked"]["undisturbed batches"] >= 5 * self.seconds, "undisturbed writes")
        self.spawn("greedy", self.run_greedy_clients)
        self.spawn("faults", self.run_faults)
        self.spawn("outages", self.run_outages)
        end, dealt = time.monotonic() + self.seconds, self.deal("operations")
        while time.monotonic() < end or self.lacks("operations"):
            self.sleep(client.rng.uniform(1, 3))
            if self.lacks("operations") or self.decks["operations"] and time.monotonic() < end:
                self.perform("operations", *next(dealt))
        self.until(self.is_enough, "enough successful commands, operations and faults")
        self.suspend()
        for function in self.applicable(check):
            self.note(function.__name__)
            function(self, client)
        for i in self.deployment.members:
            self.deployment.stop(i, is_graceful=not self.config.has_peers)
        self.ended.set()

    @contextlib.contextmanager
    def reporting(self):
        try:
            yield
        except BaseException as error:  # The kit reports a missing program with an exception of pytest.
            if not self.ended.is_set():
                self.failure = str(error) if isinstance(error, AssertionError) else repr(error)
                self.events.append(f"{self.clock()} {traceback.format_exc()}")
                self.ended.set()

    def spawn(self, name, function, *arguments):
        threading.Thread(name=name, target=self.reporting()(function), args=arguments, daemon=True).start()

    def execute(self, log_directory):
        """Runs the seed, and sets `failure` if it fails. The process must exit afterward, to end the threads."""
        with self.reporting():
            self.deployment = Deployment(self.scene, self.config, self.seed, self.note)
            self.valkey_port = valkey.start(self.scene)
            self.spawn("operations", self.direct)
            while not self.ended.wait(0.1):
                self.deployment.check_processes()
                assert not self.is_interrupted, "the run was interrupted"
                assert time.monotonic() < self.began + self.seconds + OVERTIME_S, "the run does not end"
        if self.failure is not None:
            self.scene.save_logs(log_directory)
            (log_directory / "events").write_text("\n".join([str(self.config), *self.events]))
            for node in self.deployment.nodes() if self.deployment else ():
                with contextlib.suppress(Exception), node.wire(limit_s=5) as wire:
                    (log_directory / f"info{node.err_path.suffix}").write_bytes(wire.ask("INFO"))
        if self.deployment:
            self.deployment.starting.acquire()  # No other thread may start a node from now on.
        self.scene.kill()
