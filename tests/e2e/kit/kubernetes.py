"""This module runs the manifests of deploy/kubernetes, and provides clients that write to the pods.

kit/statefulset emulates Kubernetes with network namespaces. It provides pod names, DNS records, probes, new addresses,
rolling updates and evictions.
"""
import json
import os
import shutil
import subprocess
import sys
import threading
import time

import pytest
import yaml

from kit import kustomize, where
from kit.node import check_log
from kit.statefulset import sts
from kit.until import until
from kit.wire import Closed, Refused, Wire

FIRST = ("loomcache-0", "loomcache-1", "loomcache-2")
PORT = 7654
PAUSE_MAX_S = 20  # Longest time that a client may go without a successful write, even on a busy machine.


def hurry(manifest):
    """Shortens the waits in a manifest. Readiness is detected sooner, but the time to become unready is unchanged."""
    spec = manifest["spec"]
    box = spec["template"]["spec"]["containers"][0]
    spec["minReadySeconds"] = 1
    box["lifecycle"]["preStop"]["exec"]["command"] = ["sleep", "1"]
    probe = box["readinessProbe"]
    probe["failureThreshold"] *= probe["periodSeconds"]
    probe["periodSeconds"] = 1


class Kubernetes:
    """Kubernetes runs the StatefulSet of an overlay or of a list of manifests.

    It replaces the container's command, and rewrites paths so that nothing is created outside the test's directory. If
    quick is true, it also shortens the waits.
    """

    def __init__(self, scene, overlay, subnet, quick=True):
        if os.geteuid() != 0:
            pytest.skip("network namespaces need root")
        missing = [x for x in ("ip", "unshare", "setpriv") if not shutil.which(x)]
        assert not missing, f"{missing} are not installed: packages iproute2 and util-linux"
        self.scene, self.state = scene, scene.directory / "state"
        scene.directory.chmod(0o755)
        manifest = scene.file("manifest.yaml", self._render(overlay, quick))
        self.log = scene.directory / "sts.log"
        with open(self.log, "wb") as log:
            self.process = subprocess.Popen(
                [sys.executable, sts.__file__, "up", "-f", manifest, "--subnet", subnet,
                 "--state", self.state, "--ttl", "1"],
                stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        scene.cleanups.append(self.down)
        until(self.is_up, "the emulator to come up", 20)

    def is_up(self):
        assert self.process.poll() is None, f"the emulator ended: {self.log.read_text()[-2000:]}"
        try:
            return self.ask("status")
        except OSError:
            return None

    def _render(self, overlay, quick):
        bin_, pod = self.scene.directory / "bin", f"{self.scene.directory}/pod"
        bin_.mkdir()
        for program in ("loomcache", "loomctl"):
            shutil.copy(where.build() / program, bin_)
        shutil.copytree(where.build() / "plugins", bin_ / "plugins")
        text = yaml.safe_dump_all(kustomize.render(where.SOURCE / "deploy/kubernetes/overlays" / overlay)
                                  if isinstance(overlay, str) else overlay)
        for path in ("/var/lib/loomcache", "/etc/loomcache"):
            text = text.replace(path, pod + path)
        all_ = list(yaml.safe_load_all(text))
        for one in all_:
            if one["kind"] == "StatefulSet":
                box = one["spec"]["template"]["spec"]["containers"][0]
                box["command"] = [str(bin_ / "loomcache")]
                if quick:
                    hurry(one)
        return yaml.safe_dump_all(all_)

    def down(self):
        try:
            if self.process.poll() is None:
                sts.call(self.state, "down")
            self.process.wait(90)
        finally:
            self.process.kill()
            self.process.wait()

    def finish(self):
        """Shuts down, and asserts that every terminated pod exited with 0 and logged no sanitizer or assertion failure.
        """
        self.down()
        ends = [line for line in self.lines() if " Deleted " in line]
        assert ends and all(" exit=0 " in line for line in ends), ends
        for log in self.state.glob("loomcache-*.log"):
            check_log(log.read_text(errors="replace"))

    # --- kubectl operations ---

    def ask(self, *words):
        """Sends a command such as delete or scale to the emulator. The docstring of sts.py lists the commands."""
        return sts.call(self.state, *words[:1], words[1:])

    def loomctl(self, *words, pod="loomcache-0"):
        """Runs the equivalent of `kubectl exec POD -- loomctl ...` and returns the output."""
        code, said = self.ask("exec", pod, str(self.scene.directory / "bin" / "loomctl"), *map(str, words))
        assert code == 0, f"loomctl {words}: {said}"
        return said

    def evict(self, pod):
        """Tries to evict the pod, and returns True if the disruption budget allowed it."""
        try:
            return self.ask("evict", pod) == "ok"
        except sts.Refused as error:
            assert "disruption budget" in str(error), error
            return False

    # --- inspection ---

    def pods(self):
        return {pod["name"]: pod for pod in self.ask("status")["pods"]}

    def addresses(self):
        return {name: pod["ip"] for name, pod in self.pods().items()}

    def wire(self, pod):
        return Wire(PORT, host=self.addresses()[pod])

    def ready(self, limit_s=120):
        """Waits until the requested number of pods exist, and all are ready and at the newest revision."""
        def all_ready():
            now = self.ask("status")
            return len(now["pods"]) == now["replicas"] and all(
                pod["ready"] and not pod["terminating"] and pod["rev"] == now["update"]
                for pod in now["pods"])
        try:
            until(all_ready, "all pods to be ready", limit_s)
        except AssertionError as error:
            raise AssertionError(f"{error}: {self.ask('status')} {self.events()[-15:]}") from error

    def settled(self, *names, limit_s=60):
        """Waits until the cluster has exactly these members and no operation is in progress."""
        def is_settled():
            now = json.loads(self.loomctl("--json", "cluster", "status"))
            return sorted(node["name"] for node in now["nodes"]) == sorted(names) and not now["progress"]
        until(is_settled, lambda: f"the cluster to consist of {names}: {self.loomctl('cluster', 'status')}", limit_s)

    def events(self):
        """Returns an (event, pod) pair for every event so far."""
        return [(line.split() + [""])[1:3] for line in self.lines()]

    def lines(self):
        return (self.state / "events.log").read_text().splitlines()

    def flapped(self):
        """Returns the pods that became unready without having been terminated."""
        ended, found = set(), []
        for what, pod in self.events():
            if what == "Terminating":
                ended.add(pod)
            elif what == "create":
                ended.discard(pod)
            elif what == "NotReady" and pod not in ended:
                found.append(pod)
        return found


class Writer(threading.Thread):
    """A Writer writes a sequence of keys through each pod in turn, and records the acknowledged writes.

    When it moves to the next pod, the last acknowledged key must be readable there immediately.
    """

    AT_ONE_POD = 300

    def __init__(self, kubernetes, number):
        super().__init__(daemon=True)
        self.kubernetes, self.number, self.enough = kubernetes, number, threading.Event()
        self.acknowledged, self.n, self.n_pods, self.problem = {}, 0, number, None
        self.answered_s, self.pause_s, self.received, self.worst = time.monotonic(), 0, "", ""

    def run(self):
        while not self.enough.is_set():
            pods = list(self.kubernetes.addresses().items())
            if not pods:
                continue
            pod, address = pods[self.n_pods % len(pods)]
            self.n_pods += 1
            try:
                with Wire(PORT, host=address, limit_s=5) as wire:
                    self.write(pod, wire)
            except (Closed, OSError) as error:
                self.received += f" {pod}: {error!r}"  # The pod is stopping or starting, so try the next one.

    def write(self, pod, wire):
        if self.acknowledged:
            name, value = next(reversed(self.acknowledged.items()))
            said = wire.ask("GET", name)
            if said != value and not isinstance(said, Refused):
                self.problem = f"{name} was answered with OK, and is {said!r} on {pod}"
        for _ in range(self.AT_ONE_POD):
            self.n += 1
            name, value = f"w{self.number}:{self.n}", b"%d" % self.n
            said = wire.ask("SET", name, value)
            if said != "OK" or self.enough.is_set():
                self.received += f" {pod}: {said}"
                return
            self.acknowledged[name] = value
            self.note_pause()

    def note_pause(self):
        """Records the longest time between successful writes, and the errors received during that time."""
        now_s = time.monotonic()
        if now_s - self.answered_s > self.pause_s:
            self.pause_s, self.worst = now_s - self.answered_s, self.received
        self.answered_s, self.received = now_s, ""


class Writers:
    def __init__(self, kubernetes, n=3):
        self.kubernetes, self.all = kubernetes, [Writer(kubernetes, i) for i in range(n)]

    def __enter__(self):
        for writer in self.all:
            writer.start()
        return self

    def __exit__(self, *_):
        for writer in self.all:
            writer.enough.set()
        for writer in self.all:
            writer.join(30)

    def n(self):
        return sum(len(writer.acknowledged) for writer in self.all)

    def wait(self, more=50):
        """Waits until each writer has had `more` additional writes acknowledged."""
        for writer in self.all:
            enough = len(writer.acknowledged) + more
            until(lambda w=writer, e=enough: len(w.acknowledged) >= e, "writes to be answered", 30)

    def check(self):
        """Asserts that every acknowledged write is readable through every pod, and that no pause was too long."""
        names = {}
        for writer in self.all:
            assert not writer.is_alive() and writer.problem is None, writer.problem or "a writer hangs"
            names.update(writer.acknowledged)
        assert names
        for pod in self.kubernetes.addresses():
            has_all(self.kubernetes, pod, names)
        worst = max(self.all, key=lambda writer: writer.pause_s)
        limit_s = PAUSE_MAX_S * (3 if where.sanitized() else 1)
        assert worst.pause_s < limit_s, f"no answer for {worst.pause_s:.1f} s:{worst.worst}"
        print(f"       {len(names)} writes were answered meanwhile, all are there; the longest pause was "
              f"{worst.pause_s:.1f} s{worst.worst[:150]}")


def has_all(kubernetes, pod, names, at_once=500):
    """Asserts that the pod returns all the given keys and values. It retries while a Raft group elects a leader."""
    keys = list(names)
    with kubernetes.wire(pod) as wire:
        for i in range(0, len(keys), at_once):
            some = keys[i:i + at_once]
            said = until(lambda some=some: answered(wire.ask("MGET", *some)), f"{pod} to answer", 30)
            lost = [key for key, value in zip(some, said) if value != names[key]]
            assert not lost, f"{pod} has lost {len(lost)} of {len(some)} answered writes: {lost[:5]}"


def answered(reply):
    return None if isinstance(reply, Refused) else reply


def subnet(first):
    """Returns one of 100 subnets, so that concurrent runs on one machine rarely collide."""
    return f"10.213.{first + os.getpid() % 100}"
