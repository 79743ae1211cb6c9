"""This module operates one StatefulSet on the test cluster, and provides clients that write through its Service."""
import base64
import collections
import contextlib
import json
import threading
import time

from programs import CHART, attempt, output
from kit.until import until
from kit.wire import Closed, Refused, Wire

PORT = 7654
LIMIT_S = 400  # This exceeds the grace period of a pod.
PAUSE_MAX_S = 20  # A client must get a write acknowledged at least this often, even on a busy machine.


def slowly(condition, description, limit_s=LIMIT_S):
    """Is like until(), but polls less often, because each call of kubectl costs about 0.1 s of CPU time."""
    return until(lambda: condition() or time.sleep(1), description, limit_s)


class Release:
    """A Release is the StatefulSet `name` with its Service and Secret, whether or not Helm installed it."""

    def __init__(self, namespace, name="loomcache"):
        self.namespace, self.name, self.tls = namespace, name, None
        self.password = None  # If this is None, clients use the password in the chart's Secret.

    def kubectl(self, *words, **options):
        return output("kubectl", "-n", self.namespace, *words, **options)

    def get(self, *words):
        """Returns an object or a list of objects, or None if there is none."""
        return json.loads(self.kubectl("get", *words, "--ignore-not-found", "-o", "json") or "null")

    def helm(self, *words, **options):
        return output("helm", "-n", self.namespace, *words, **options)

    def apply(self, **values):
        """Installs or upgrades the chart, and waits for the pods."""
        self.helm("upgrade", "--install", self.name, CHART, "--reuse-values", "--wait", "--timeout", f"{LIMIT_S}s",
                  "-f", "-", stdin=json.dumps(values))

    def refuse(self, *words, **options):
        """Runs a Helm command that must fail without touching the StatefulSet, and returns its output."""
        before = self.get("statefulset", self.name)["metadata"]["generation"], self.uids()
        done = attempt("helm", "-n", self.namespace, *words, **options)
        assert done.returncode != 0, f"{words} {options} was accepted"
        assert (self.get("statefulset", self.name)["metadata"]["generation"], self.uids()) == before
        return done.stdout + done.stderr

    def refuse_upgrade(self, **values):
        return self.refuse("upgrade", self.name, CHART, "--reuse-values", "-f", "-", stdin=json.dumps(values))

    def pods(self):
        return {pod["metadata"]["name"]: pod for pod in (self.get("pods") or {"items": []})["items"]
                if pod["metadata"]["name"].rpartition("-")[0] == self.name and "apps.kubernetes.io/pod-index"
                in pod["metadata"]["labels"]}

    def uids(self):
        return {name: pod["metadata"]["uid"] for name, pod in self.pods().items()}

    def secret(self, key):
        return base64.b64decode(((self.get("secret", self.name) or {}).get("data", {})).get(key, "")).decode()

    def connector(self, pod=None):
        """Returns a function that opens an authenticated connection to the Service, or to one pod."""
        host = self.get("pod", pod)["status"]["podIP"] if pod else self.get("service", self.name)["spec"]["clusterIP"]
        password = self.password or self.secret("password")

        def connect():
            wire = Wire(PORT, host=host, limit_s=10, tls=self.tls, name=self.name)
            if password:
                wire.ask("AUTH", password)  # If this fails, the next command fails too.
            return wire
        return connect

    def ask(self, *words, pod=None):
        """Sends a command until a node replies without an error."""
        connect, replies = self.connector(pod), []

        def succeeds():
            with contextlib.suppress(Closed, OSError), connect() as wire:
                replies.append(wire.ask(*words))
            return replies and not isinstance(replies[-1], Refused)
        try:
            slowly(succeeds, f"a reply to {words[0]}", 120)
        except AssertionError as error:
            raise AssertionError(f"{error}: {replies[-1:]}") from None
        return replies[-1]

    def loomctl(self, *words, pod=None):
        return attempt("kubectl", "-n", self.namespace, "exec", pod or f"{self.name}-0", "--", "loomctl", *words)

    def status(self):
        done = self.loomctl("--json", "cluster", "status")
        return json.loads(done.stdout) if done.returncode == 0 else None

    def doctor(self):
        done = self.loomctl("cluster", "doctor")
        assert done.stdout, done.stderr
        return done.stdout

    def settle(self, n):
        """Waits until exactly n pods exist and are the members of the cluster, and the doctor finds no problem."""
        names = {f"{self.name}-{i}" for i in range(n)}
        slowly(lambda: set(self.pods()) == names, f"exactly {n} pods")
        self.kubectl("rollout", "status", "statefulset", self.name, f"--timeout={LIMIT_S}s")

        def is_settled():
            now = self.status()
            return (now and sorted(node["name"] for node in now["nodes"]) == sorted(names) and not now["progress"]
                    and self.loomctl("cluster", "doctor").returncode == 0)
        slowly(is_settled, f"a healthy cluster of {n} nodes", 180)

    def run_backup(self, job, outcome="Complete"):
        self.kubectl("create", "job", job, "--from", f"cronjob/{self.name}-backup")
        self.kubectl("wait", f"--for=condition={outcome}", f"job/{job}", f"--timeout={LIMIT_S}s")

    def last_backup_ms(self):
        texts = [self.ask("INFO", "persistence", pod=pod).decode() for pod in self.pods()]
        return max(int(text.split("backup_last_success_ms:")[1].split()[0]) for text in texts)

    def has_all(self, written):
        """Asserts that every pod returns all the given keys and values."""
        keys = list(written)
        assert keys
        for pod in self.pods():
            for some in (keys[i:i + 20000] for i in range(0, len(keys), 20000)):
                lost = [key for key, value in zip(some, self.ask("MGET", *some, pod=pod)) if value != written[key]]
                assert not lost, f"{pod} has lost {len(lost)} acknowledged writes, such as {lost[:5]}"


class Writer(threading.Thread):
    """A Writer writes new keys through the Service. It reconnects often, so that it reaches every pod."""

    def __init__(self, release):
        super().__init__(daemon=True)
        self.release, self.connect, self.stopped = release, release.connector(), threading.Event()
        self.acknowledged, self.errors, self.n = {}, collections.Counter(), 0
        self.prefix = f"{release.name}:"  # A restored release also has the keys of another writer.
        self.last_s, self.pause_s = time.monotonic(), 0
        self.start()

    def run(self):
        while not self.stopped.wait(0.05):
            try:
                with self.connect() as wire:
                    self.write_some(wire)
            except (Closed, OSError) as error:
                self.errors[type(error).__name__] += 1

    def write_some(self, wire):
        for _ in range(50):
            self.n += 1
            reply = wire.ask("SET", f"{self.prefix}{self.n}", self.n)
            if reply != "OK":
                self.errors[reply.split()[0]] += 1
                return
            self.acknowledged[f"{self.prefix}{self.n}"] = b"%d" % self.n
            now_s = time.monotonic()
            self.last_s, self.pause_s = now_s, max(self.pause_s, now_s - self.last_s)
            self.stopped.wait(0.005)  # The limited rate leaves the processors to Kubernetes.

    def advance(self):
        enough = len(self.acknowledged) + 100
        until(lambda: len(self.acknowledged) >= enough, lambda: f"writes, with errors {dict(self.errors)}", 120)

    @contextlib.contextmanager
    def during(self, pause_max_s=PAUSE_MAX_S, is_planned=True):
        """Asserts that the block loses no write. In a planned operation, no write may get an error reply either."""
        self.advance()
        self.pause_s, self.errors = 0, collections.Counter()
        yield
        self.advance()
        pause_s, errors = self.pause_s, dict(self.errors)
        self.release.has_all(self.acknowledged.copy())
        print(f"all {len(self.acknowledged)} writes are there; longest pause {pause_s:.1f} s; errors {errors}")
        assert pause_s < pause_max_s, f"no write was acknowledged for {pause_s:.1f} s"
        assert not is_planned or not any(map(str.isupper, errors)), f"error replies: {errors}"
