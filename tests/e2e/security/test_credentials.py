"""This suite tests that passwords and the cluster secret belong to each node's files, and rotate without an error."""
import re
import signal
import threading

import pytest

from kit.cache_cluster import cache_cluster
from kit.cluster import Cluster, as_map
from kit.console import Console
from kit.login import WRONG, login
from kit.loomctl import tool
from kit.until import until
from kit.wire import Closed, Refused

KINDS = {"replicated": Cluster, "sharded": lambda scene: Cluster(scene, cluster__groups=4), "cache": cache_cluster}


class Files:
    """Files starts the nodes of a cluster from INI files, which name a file for each password and secret."""

    def __init__(self, scene, cluster):
        self.scene, self.cluster, self.n_edits = scene, cluster, 0
        start = scene.node
        scene.node = lambda **options: start(scene.directory / f"{options['node__id']}.ini", **options)

    def write(self, i, passwords, secrets):
        self.n_edits += 1
        text = f"[acl]\nlog_max = {1000 + self.n_edits}\n"
        for section, keys, values in (("server", ("requirepass", "second_password"), passwords),
                                      ("cluster", ("secret", "second_secret"), secrets)):
            text += f"[{section}]\n"
            for key, value in zip(keys, values):
                text += f"{key}_file = {self.scene.file(f'{key}.{i}', value)}\n"
        if passwords:
            text += f"[users]\napp = on {' '.join('>app-' + password for password in passwords)} ~* +@all\n"
        self.scene.file(f"{self.cluster.name(i)}.ini", text)

    def start(self, passwords, secrets):
        for i in range(3):
            self.write(i, passwords, secrets)
        return self.cluster.start_all()

    def reload(self, i, passwords, secrets):
        self.write(i, passwords, secrets)
        node = self.cluster.nodes[i]
        node.process.send_signal(signal.SIGHUP)
        node.wait_log(f"log_max = {1000 + self.n_edits} was applied")
        for password in passwords:
            until(lambda password=password: node.wire().ask("AUTH", "app", "app-" + password) == "OK", "the new users")

    def restart(self, i, passwords, secrets):
        self.write(i, passwords, secrets)
        self.cluster.stop(i)
        self.cluster.start(i)
        self.cluster.ready()


class Load:
    """Load logs in to each node again and again, and uses keys of all groups. Holding locks[i] spares node i."""

    def __init__(self, cluster, password):
        self.cluster, self.password = cluster, password
        self.errors, self.n_rounds, self.over = [], [0] * 3, threading.Event()
        self.locks = [threading.Lock() for _ in range(3)]
        self.threads = [threading.Thread(target=self.run, args=(i,)) for i in range(3)]

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.over.set()
        for thread in self.threads:
            thread.join()

    def run(self, i):
        while not self.over.is_set() and not self.errors:
            with self.locks[i]:
                try:
                    self.once(self.cluster.nodes[i], self.password)
                except (Closed, OSError) as error:
                    self.errors.append(repr(error))
                self.n_rounds[i] += 1
            self.over.wait(.002)  # This lets the test take the lock.

    def once(self, node, password):
        with node.wire() as wire:
            for words in (("AUTH", password), *(("SET", key, 1) for key in "abcd"),
                          ("HELLO", 2, "AUTH", "app", "app-" + password), *(("GET", key) for key in "abcd")):
                if isinstance(reply := wire.ask(*words), Refused):
                    self.errors.append((words, reply))

    def wait(self):
        enough = [n + 3 for n in self.n_rounds]
        until(lambda: self.errors or all(n >= least for n, least in zip(self.n_rounds, enough)), "more requests", 60)
        assert not self.errors


def rotate(files, apply, between=lambda: None):
    """Follows the procedure of docs/guides/acl.md for the password, a user and the secret at once."""
    cluster = files.cluster
    with Load(cluster, "old") as load:
        for passwords, secrets in ((("old", "new"), ("s-old", "s-new")), (("new",), ("s-new",))):
            for i in range(3):
                load.wait()
                apply(load, i, passwords, secrets)
                tool("-a", load.password, "cluster", "members", port=cluster.ports[i])
            if load.password == "old":
                between()
            load.password = "new"
        load.wait()
    for node in cluster.nodes:
        assert node.wire().ask("AUTH", "old") == node.wire().ask("AUTH", "app", "app-old") == WRONG
        assert "has a different cluster.secret" not in node.log()


@pytest.mark.parametrize("kind", ["sharded", pytest.param("cache", marks=pytest.mark.slow)])
def test_rotation_by_reload(scene, kind):
    files = Files(scene, KINDS[kind](scene))
    cluster = files.start(["old"], ["s-old"])
    kept, early, late = login(cluster.nodes[0], "default", "old"), Console(cluster.nodes[0]), Console(cluster.nodes[0])
    early.login("default", "old")
    before = [node.log().count("peer disconnected") for node in cluster.nodes]

    def between():
        early.get("overview")
        late.login("default", "new")
    rotate(files, lambda load, *change: files.reload(*change), between)
    assert [node.log().count("peer disconnected") for node in cluster.nodes] == before
    assert kept.ask("SET", "a", 2) == "OK" and late.get("keys")
    assert early.error("GET", "overview") == "login_required"


@pytest.mark.slow
@pytest.mark.timeout(180)
@pytest.mark.elections("2s")
@pytest.mark.parametrize("kind", ["sharded", "cache"])
def test_rotation_by_rolling_restart(scene, kind):
    files = Files(scene, KINDS[kind](scene))
    files.start(["old"], ["s-old"])

    def restart(load, i, *credentials):
        with load.locks[i]:
            files.restart(i, *credentials)
    rotate(files, restart)


def test_a_password_that_moves_to_the_other_setting_is_never_refused(scene):
    ini = scene.file("node.ini", "[server]\nrequirepass = kept\n")
    node = scene.node(ini, acl__login_delay=0, server__enable_protected_configs="local")
    with node.wire() as wire:
        for i in range(20):
            first, second = ("kept", f"p{i}") if i % 2 else (f"p{i}", "kept")
            ini.write_text(f"[server]\nrequirepass = {first}\nsecond_password = {second}\n")
            node.process.send_signal(signal.SIGHUP)
            while wire.ask("AUTH", f"p{i}") != "OK":
                wire.send(b"AUTH kept\r\n" * 100)
                assert {wire.reply() for _ in range(100)} == {"OK"}
        assert wire.ask("AUTH", "p18") == WRONG
        assert wire.ask("CONFIG", "GET", "server.second_password")[1] == b"******"
        assert "SIGHUP" in wire.ask("CONFIG", "SET", "server.second_password", "other")


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["replicated", "cache"])
def test_a_reload_disconnects_the_holders_of_a_removed_secret(scene, kind):
    files = Files(scene, KINDS[kind](scene, server__enable_protected_configs="local"))
    cluster = files.start([], ["s-old"])
    cluster.pause(2)  # This node does not cooperate.
    for i in (0, 1):
        files.reload(i, [], ["s-old", "s-new"])
    for i in (0, 1):
        files.reload(i, [], ["s-new"])
        cluster.nodes[i].wait_log("'node-3' has a different cluster.secret")
    cluster.resume(2)
    files.reload(2, [], [])
    cluster.nodes[2].wait_log("cannot add or remove it")
    for name, value in (("cluster.secret", "s-old"), ("cluster.secret", "s-new"), ("cluster.second_secret", "s-new")):
        assert "SIGHUP" in cluster.nodes[2].wire().ask("CONFIG", "SET", name, value)
    n_connections = cluster.nodes[0].log().count("peer connected: node-3")
    files.reload(2, [], ["s-new"])
    until(lambda: cluster.nodes[0].log().count("peer connected: node-3") > n_connections, "the node to return")


@pytest.mark.parametrize("kind", KINDS)
def test_no_command_leaves_two_of_three_nodes_without_a_password(scene, kind):
    files = Files(scene, KINDS[kind](scene))
    cluster = files.start([], [])
    admin = cluster.nodes[0].wire()
    for words in (("requirepass", "x"), ("server.requirepass", "x"), ("maxclients", 77, "requirepass", "x"),
                  ("requirepass", "")):
        assert "on this member only" in admin.ask("CONFIG", "SET", *words)
    tool("config", "set", "server.requirepass", "x", port=cluster.ports[1], code=1)
    assert admin.ask("CONFIG", "GET", "maxclients")[1] != b"77"
    assert [node.wire().ask("PING") for node in cluster.nodes] == ["PONG"] * 3

    # Both remedies in the error reach all members, and the files have the last word.
    assert admin.ask("ACL", "SETUSER", "default", ">by-command") == "OK"
    for i, node in enumerate(cluster.nodes):
        assert node.wire().ask("PING").startswith("NOAUTH") and login(node, "default", "by-command")
        files.reload(i, ["by-file"], [])
        assert node.wire().ask("AUTH", "by-command") == WRONG
    admin = login(cluster.nodes[0], "default", "by-file")
    assert "on this member only" in admin.ask("CONFIG", "SET", "requirepass", "by-file")
    assert "defined by server.requirepass" in admin.ask("ACL", "SETUSER", "default", "off")
    assert admin.ask("ACL", "SETUSER", "other", "on") == "OK" and admin.ask("SET", "k", 1) == "OK"


@pytest.mark.parametrize("kind", ["replicated", "cache"])
def test_the_doctor_reports_credentials_that_differ(scene, kind):
    files = Files(scene, KINDS[kind](scene))
    admin = files.start([], ["s"]).nodes[0].wire()
    assert admin.ask("PING") == "PONG"

    def findings():
        found = [as_map(finding) for finding in admin.ask("LOOM.DOCTOR")]
        found = {finding["check"]: finding["text"] for finding in found
                 if finding["check"].startswith(("password", "users", "rotation"))}
        assert not re.search("[0-9a-f]{8}", str(found)), found
        return found
    assert not findings()
    files.reload(0, ["old"], ["s"])
    assert "required on node-1; not required on node-" in findings()["password_missing"]
    files.reload(1, ["old"], ["s"])
    files.reload(2, ["new"], ["s"])
    assert set(found := findings()) == {"passwords_differ", "users_differ"}
    assert all("node-3" in text and "node-2" not in text for text in found.values()), found
    files.reload(2, ["new", "old"], ["s"])
    assert set(found := findings()) == {"users_differ", "rotation_unfinished"}
    assert "server.second_password" in found["rotation_unfinished"]
    files.reload(2, ["old"], ["s", "t"])
    assert "cluster.second_secret" in findings()["rotation_unfinished"]
    files.reload(2, ["old"], ["s"])
    until(lambda: not findings(), "the findings to end")
