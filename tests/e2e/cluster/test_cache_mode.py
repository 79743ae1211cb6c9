"""This suite tests cluster.mode = cache with real processes. The simulator in tests/sim_cache covers the leases.

A stalled machine can make a node lose its keys at any moment, so a test that needs them repeats its steps.
"""
import hashlib
import subprocess
import time

import pytest

from kit import browser as browsers
from kit import tier, where
from kit.cache_cluster import balanced, cache_cluster, pipeline, while_stable
from kit.cluster import status
from kit.durable import ask_all
from kit.network import Network
from kit.loomctl import declined
from kit.until import until
from kit.wire import Refused, command

KEYS = [f"key:{i}" for i in range(300)]
LIBRARY = "#!lua name=lib\nredis.register_function('name', function(keys) return keys[1] end)"


def loomctl(node, *words):
    return subprocess.run([where.build() / "loomctl", "-p", str(node.port), *words], capture_output=True, text=True,
                          timeout=60, check=False)


def force(node, missing):
    until(lambda: f"waits for {missing}" in doctor(node), "the node to name the missing node", 60)
    assert "will form a new, empty cluster" in declined(node, "cluster", "recover", "--unsafe")
    done = loomctl(node, "cluster", "recover", "--unsafe", "--yes")
    assert done.returncode == 0, done.stderr


def fill(node, value):
    until(lambda: set(pipeline(node, [("SET", key, value) for key in KEYS])) == {"OK"}, "all writes to succeed", 60)


def values(node):
    return pipeline(node, [("GET", key) for key in KEYS])


def use_commands(a, b):
    assert a.ask("FLUSHALL") == "OK"
    assert a.ask("MSET", *(word for key in KEYS for word in (key, key))) == "OK"
    assert b.ask("MGET", *KEYS) == [key.encode() for key in KEYS]
    assert b.ask("DBSIZE") == len(KEYS)
    cursor, found = None, set()
    while cursor != b"0":
        cursor, page = b.ask("SCAN", cursor or 0, "COUNT", 50)
        found.update(page)
    assert found == {key.encode() for key in KEYS}
    for key in KEYS[:12]:  # These keys have several owners.
        assert a.ask("SET", key, "x" * 3_000_000 if key < "key:10" else 1) == "OK"
        assert b.ask("EVAL", "return redis.call('strlen', KEYS[1])", 1, key) == len(b.ask("GET", key))
        for is_changed in (False, True):
            assert [a.ask("WATCH", key), a.ask("MULTI"), a.ask("SET", key, 2)] == ["OK", "OK", "QUEUED"]
            assert not is_changed or b.ask("SET", key, 3) == "OK"
            assert a.ask("EXEC") == (None if is_changed else ["OK"])
        a.send(command("BLPOP", f"{key}:list", 20))
        assert b.ask("RPUSH", f"{key}:list", "item") == 1
        assert a.reply() == [f"{key}:list".encode(), b"item"]
    assert a.ask("MULTI") == "OK" and {a.ask("DEL", key) for key in KEYS} == {"QUEUED"}
    assert a.ask("EXEC") == [1] * len(KEYS)
    assert a.ask("WAIT", 0, 0) == 0


@pytest.mark.slow
@pytest.mark.elections
def test_any_node_accepts_any_command(scene):
    cluster = cache_cluster(scene, cluster__secret="shared", database_DOT_1__sharded="false").start_all()
    first, second, third = cluster.nodes

    def commands():
        with first.wire(limit_s=60) as a, second.wire(limit_s=60) as b:
            use_commands(a, b)

    def notifications():
        with first.wire(limit_s=60) as a, third.wire(limit_s=60) as b:
            assert b.ask("SUBSCRIBE", "news", "__redis__:invalidate") and b.reply()
            assert a.ask("PUBLISH", "news", "hello") >= 0
            assert b.reply() == [b"message", b"news", b"hello"]
            assert a.ask("CLUSTER", "SLOTS")[0][0] == 0
            assert any(str(a.ask("GET", key)).startswith("MOVED ") for key in KEYS)

    def unsharded():
        for node in cluster.nodes:  # A cluster client is not redirected either.
            assert pipeline(node, [
                ("SELECT", 1), ("FLUSHDB",), ("CLUSTER", "SLOTS"), ("MSETNX", "a", 1, "b", 2), ("RENAME", "a", "c"),
                ("EVAL", "return redis.call('mget', 'b', 'c')", 0), *(("EXISTS", key) for key in KEYS)])[3:] \
                == [1, "OK", [b"2", b"1"], *[0] * len(KEYS)]
            assert pipeline(node, [("SELECT", 1), ("EVAL", "return redis.call('flushdb')", 0), ("DBSIZE",)]) \
                == ["OK", "OK", 0]

    def tools():
        text = loomctl(first, "cluster", "status").stdout
        assert "every group has an owner" in text and "leader" not in text, text
        assert "cache mode" in (text := loomctl(first, "backup", scene.directory / "backup").stderr)
        assert "attempt" not in text, text
        assert "list all nodes" in loomctl(first, "cluster", "add").stdout

    while_stable(cluster, commands)
    while_stable(cluster, unsharded)
    while_stable(cluster, tools)
    while_stable(cluster, notifications)
    with first.wire() as wire:
        assert status(wire)["mode"] == "cache"
        for words in (("SAVE",), ("LOOM.CLUSTER", "REMOVE", "node-2"),
                      ("LOOM.CLUSTER", "GROUPS", 128), ("LOOM.CLUSTER", "REPLICAS", 3)):
            assert "cache mode" in wire.ask(*words)
        assert isinstance(wire.ask("CONFIG", "SET", "cluster.replicas", 3), Refused)
        for words in (("INFO", "everything"), ("LOOM.DOCTOR",)):
            assert not isinstance(wire.ask(*words), Refused)
    assert not [path for path in scene.directory.iterdir() if path.is_dir()]
    cluster.stop_all()


@pytest.mark.slow
@pytest.mark.elections
def test_nodes_come_and_go_and_no_older_value_returns(scene):
    cluster = cache_cluster(scene, 4, cluster__cache_lease="800ms")
    for i in range(3):
        cluster.start(i)
    force(cluster.nodes[0], "node-4")
    balanced(cluster)
    first = cluster.nodes[0]
    until(lambda: pipeline(first, [("FUNCTION", "LOAD", "REPLACE", LIBRARY)]) == [b"lib"], "the library to load")
    cluster.start(3).wait_log("of which 4 vote")  # A forced cluster begins with one voter, and gains one per lease.
    balanced(cluster)
    fill(first, "old")
    with cluster.nodes[1].wire(limit_s=60) as waiting:
        cluster.pause(1)
        fill(first, "new")
        waiting.send(b"".join(command("GET", key) for key in KEYS))
        cluster.resume(1)
        assert b"old" not in [waiting.reply() for _ in KEYS]
    balanced(cluster)
    assert b"old" not in values(first)
    for i in (0, 2, 3):
        cluster.kill(i)
    for i in (0, 2, 3):
        cluster.start(i)
    balanced(cluster)
    assert b"old" not in values(cluster.nodes[0])
    until(lambda: pipeline(cluster.nodes[0], [("FCALL", "name", 1, key) for key in KEYS]) == [k.encode() for k in KEYS],
          "every group to have the library")


@pytest.mark.slow
@pytest.mark.elections
def test_the_doctor_reports_a_listed_node_that_is_dead(scene):
    cluster = cache_cluster(scene, 4, cluster__cache_lease="800ms")
    three = ", ".join(f"{cluster.name(i)}=localhost:{cluster.ports[i]}" for i in range(3))
    for i in range(3):
        cluster.start(i, discovery_DOT_static__nodes=three)
    balanced(cluster)
    cluster.start(3)
    balanced(cluster)
    cluster.kill(1)
    balanced(cluster)
    first = cluster.nodes[0]
    until(lambda: "node unreachable: node-2" in loomctl(first, "cluster", "doctor").stdout, "a report", 60)
    cluster.start(1)
    until(lambda: "unreachable" not in loomctl(first, "cluster", "doctor").stdout, "the report to end", 60)


def doctor(node):
    return loomctl(node, "cluster", "doctor").stdout


@pytest.mark.slow
@pytest.mark.elections
def test_a_restarted_node_waits_for_a_silent_voter(scene):
    """Neither the names nor the addresses in the list are those that the nodes announce."""
    cluster = cache_cluster(scene, cluster__cache_lease="800ms", cluster__wait="200ms", server__bind="127.0.0.1")
    cluster.options["discovery_DOT_static__nodes"] = ", ".join(
        f"alias-{i}=127.0.0.1:{port}" for i, port in enumerate(cluster.ports))
    balanced(cluster.start_all())
    fill(cluster.nodes[0], "old")
    cluster.pause(2)
    cluster.kill(1)
    restarted = cluster.start(1)
    restarted.wait_log("too many voters are lost or restarted: this node waits for alias-2")
    assert "CLUSTERDOWN" in pipeline(restarted, [("SET", "key", 1)])[0]
    force(cluster.nodes[0], "alias-2")
    fill(restarted, "new")
    cluster.resume(2)
    balanced(cluster)
    assert b"old" not in values(cluster.nodes[2])


@pytest.mark.slow
@pytest.mark.elections
@pytest.mark.parametrize("end", ["stop", "kill"])
def test_four_nodes_shrink_to_three_in_a_rolling_restart(scene, end):
    cluster = cache_cluster(scene, 4, cluster__cache_lease="800ms").start_all()
    three = ", ".join(f"{cluster.name(i)}=localhost:{cluster.ports[i]}" for i in range(3))
    balanced(cluster)
    getattr(cluster, end)(3)
    for i in range(3):
        cluster.stop(i)
        fill(cluster.nodes[(i + 1) % 3], i)
        cluster.start(i, discovery_DOT_static__nodes=three)
        balanced(cluster)
    until(lambda: "node-4" not in doctor(cluster.nodes[0]), "the fourth node to be forgotten", 60)


@pytest.mark.slow
def test_a_stopping_node_waits_for_the_writes_of_a_slow_node(scene):
    cluster = cache_cluster(scene, cluster__cache_lease="5s").start_all()
    balanced(cluster)
    wire = cluster.nodes[1].wire()
    assert wire.ask("PING") == "PONG"
    cluster.pause(1)
    wire.send(b"".join(command("SET", key, 1) for key in KEYS))
    cluster.nodes[0].process.terminate()
    cluster.nodes[0].wait_log("shutdown 2/8")
    until(lambda: "node-1" not in cluster.status(2)["leaders"], "the stop to be announced")
    assert "shutdown 3/8" not in cluster.nodes[0].log()
    cluster.resume(1)
    assert {wire.reply() for _ in KEYS} == {"OK"} and cluster.nodes[0].ended() == 0
    cluster.nodes[0] = None


@pytest.mark.long
@pytest.mark.elections
def test_a_stopping_voter_waits_for_a_node_that_is_about_to_vote(scene):
    cluster = cache_cluster(scene, 4)

    def start(i, listed):
        return cluster.start(i, discovery_DOT_static__nodes=", ".join(
            f"{cluster.name(k)}=localhost:{cluster.ports[k]}" for k in listed))
    for i in range(3):
        start(i, range(3))
    balanced(cluster)
    start(3, range(4)).wait_log("of which 4 vote")
    balanced(cluster)
    cluster.pause(3)
    until(lambda: "of which 3 vote" in cluster.nodes[0].log().rpartition("of which 4 vote")[2], "three voters", 60)
    cluster.resume(3)
    balanced(cluster)
    cluster.stop(0)
    cluster.stop(1)
    start(1, (1, 2, 3))
    balanced(cluster)


def srv_names(cluster, n):
    """Lists the first n nodes as SRV records do: under names that are not their node ids."""
    return ", ".join(f"{cluster.name(i)}.cache.example=127.0.0.1:{cluster.ports[i]}" for i in range(n))


@pytest.mark.elections
@pytest.mark.long
def test_three_nodes_with_dns_names_survive_the_loss_of_one(scene):
    cluster = cache_cluster(scene)
    for i in range(3):
        cluster.start(i, discovery_DOT_static__nodes=srv_names(cluster, 3))
    balanced(cluster)
    cluster.kill(2)
    balanced(cluster)
    fill(cluster.nodes[0], "new")


@pytest.mark.elections
@pytest.mark.long
def test_the_doctor_reports_dead_nodes_that_are_listed_by_address(scene):
    cluster = cache_cluster(scene, 4, server__bind="127.0.0.1")

    def start(i):
        """Every node lists three nodes, and knows only its own name."""
        cluster.start(i, discovery_DOT_static__nodes=", ".join(
            f"{cluster.name(k) if k == i else f'address-{k}'}=127.0.0.1:{cluster.ports[k]}" for k in (0, 1, max(i, 2))))
    for i in (0, 2):
        start(i)
    force(cluster.nodes[0], "address-1")
    balanced(cluster)
    first = cluster.nodes[0]
    assert "nodes missing: discovery lists 3 nodes, but only 2" in doctor(first)
    for i in (1, 3):
        start(i)
    balanced(cluster)
    cluster.kill(1)
    until(lambda: "node unreachable: node-2" in doctor(first), "a report", 60)
    start(1)
    until(lambda: "unreachable" not in (text := doctor(first)) and "missing" not in text, "the report to end", 60)


def use_libraries(cluster):
    """A change is on every node when its reply arrives, and a cluster client can send it to every node."""
    call_all = [("FCALL", "name", 1, key) for key in KEYS[:30]]
    names = [key.encode() for key in KEYS[:30]]
    for origin in cluster.nodes:
        assert pipeline(origin, [("FUNCTION", "FLUSH"), ("FUNCTION", "LOAD", LIBRARY), *call_all])[2:] == names
        assert "already exists" in pipeline(origin, [("FUNCTION", "LOAD", LIBRARY)])[0]
        assert pipeline(origin, [("FUNCTION", "DELETE", "lib")]) == ["OK"]
        assert all("not found" in reply for node in cluster.nodes for reply in pipeline(node, call_all))
    for words, reply in ((("LOAD", LIBRARY), b"lib"), (("DELETE", "lib"), "OK"), (("LOAD", LIBRARY), b"lib")):
        for node in cluster.nodes:
            assert pipeline(node, [("CLUSTER", "SLOTS"), ("FUNCTION", *words)])[1] == reply
    other_code = [("CLUSTER", "SLOTS"), ("FUNCTION", "LOAD", LIBRARY + " ")]
    assert "already exists" in pipeline(cluster.nodes[0], other_code)[1]


@pytest.mark.slow
@pytest.mark.elections
def test_users_libraries_and_scripts_outlive_their_owner(scene):
    cluster = cache_cluster(scene, cluster__cache_lease="800ms").start_all()
    while_stable(cluster, lambda: use_libraries(cluster))

    def change(*words):
        until(lambda: not isinstance(pipeline(cluster.nodes[1], [words])[0], Refused), f"{words} to succeed", 60)

    def logins(user):
        return [pipeline(node, [("AUTH", user, "secret")])[0] == "OK" for node in cluster.nodes]

    change("SCRIPT", "LOAD", "return 7")
    for user in ("kept", "deleted"):
        change("ACL", "SETUSER", user, "on", ">secret", "~*", "+@all")
    assert logins("deleted") == [True] * 3
    change("ACL", "DELUSER", "deleted")
    assert logins("deleted") == [False] * 3
    change("ACL", "SETUSER", "default", "-set")
    owner = [cluster.name(i) for i in range(3)].index(balanced(cluster)[0])
    cluster.kill(owner)
    restarted = cluster.start(owner)
    restarted.wait_ready()
    assert "NOPERM" in pipeline(restarted, [("SET", "key", 1)])[0]  # Its own configuration would allow this.
    balanced(cluster)
    assert logins("kept") == [True] * 3 and logins("deleted") == [False] * 3
    sha = hashlib.sha1(b"return 7").hexdigest()
    calls = [words for key in KEYS for words in (("EVALSHA", sha, 1, key), ("FCALL", "name", 1, key))]
    until(lambda: pipeline(restarted, calls) == [reply for key in KEYS for reply in (7, key.encode())],
          "every group to have the script and the library")


@pytest.mark.slow
@pytest.mark.parametrize("n_threads", [1, 2])
def test_every_node_replies_busy_and_can_kill_a_script(scene, n_threads):
    cluster = cache_cluster(scene, server__threads=n_threads, server__script_busy_after="100ms").start_all()

    def steps():
        group = pipeline(cluster.nodes[0], [("CLUSTER", "KEYSLOT", "key")])[0] * 64 // 16384
        owner = cluster.nodes[[cluster.name(i) for i in range(3)].index(balanced(cluster)[group])]
        for i, origin in enumerate(cluster.nodes):
            with origin.wire(limit_s=60) as script:
                script.send(command("EVAL", "redis.call('set', KEYS[1], 1) while true do end", 1, "key"))
                try:
                    until(lambda: pipeline(owner, [("PING",)]) != ["PONG"], "the script to run")
                    for node in cluster.nodes * n_threads:
                        assert str(pipeline(node, [("GET", "key")])[0]).startswith("BUSY")
                finally:
                    until(lambda: pipeline(cluster.nodes[i - 1], [("SCRIPT", "KILL")]) == ["OK"], "the kill")
                assert "killed" in script.reply()
            until(lambda: pipeline(origin, [("GET", "key")]) == [None], "the group to serve again")
    while_stable(cluster, steps)


def test_a_write_invalidates_tracked_keys_on_other_nodes(scene):
    cluster = cache_cluster(scene, cluster__cache_lease="800ms").start_all()
    balanced(cluster)
    with cluster.nodes[0].wire(limit_s=60) as reader, cluster.nodes[0].wire(limit_s=60) as listener:
        client = listener.ask("CLIENT", "ID")
        listener.ask("SUBSCRIBE", "__redis__:invalidate")
        assert reader.ask("CLIENT", "TRACKING", "ON", "REDIRECT", client) == "OK"
        for key in KEYS[:12]:
            reader.ask("GET", key)
            until(lambda key=key: pipeline(cluster.nodes[1], [("SET", key, 1)]) == ["OK"], "the write to succeed")
            while listener.reply()[2] not in ([key.encode()], None):  # None invalidates all keys.
                pass


def test_impossible_settings_are_refused(scene):
    for setting, words in (("eviction.policy=none", "policy = none"), ("cluster.replicas=3", "one copy"),
                           ("server.persistence_enabled=true", "in memory only"), ("node.role=reader", "reader")):
        node = scene.bare("--set", "cluster.mode=cache", "--set", setting)
        assert node.ended() == 2 and words in node.log(), node.log()
    cluster = cache_cluster(scene)
    ignoring = cluster.start(0, cluster__groups=16, cluster__scrub_interval="2h")
    ignoring.wait_log("groups is ignored, because cache mode has one group")
    ignoring.wait_log("scrub_interval is ignored, because [cluster] mode is cache")
    cluster.start(1, cluster__mode="replicated", cluster__enabled="true", server__persistence_enabled="true",
                  persistence__dir=cluster.directory_of(1), persistence__segment_size="1MiB")
    for node in cluster.nodes[:2]:
        node.wait_log("cluster.mode mismatch")


@pytest.mark.elections
@pytest.mark.timing
def test_a_lost_node_loses_only_its_share_and_writes_resume_within_5_s(scene):
    cluster = cache_cluster(scene).start_all()
    for lost in range(3):
        before, survivor = balanced(cluster), cluster.nodes[lost - 1]
        fill(survivor, "kept")
        began = time.monotonic()
        cluster.kill(lost)
        n_kept = values(survivor).count(b"kept")
        fill(survivor, "new")
        print(f"writes resumed after {time.monotonic() - began:.1f} s, {n_kept} of {len(KEYS)} keys were kept")
        assert time.monotonic() - began < 5 and len(KEYS) / 2 < n_kept < len(KEYS)
        assert all(old in (new, cluster.name(lost)) for old, new in zip(before, balanced(cluster)))
        cluster.start(lost)


@pytest.mark.elections
@pytest.mark.long
def test_a_node_that_is_cut_off_returns_no_older_value(scene):
    network = Network(scene, 3)
    cluster = cache_cluster(scene, network=network, cluster__wait="500ms").start_all()
    script = "return redis.call('get', KEYS[1])"
    reads = [words for key in KEYS for words in (("GET", key), ("MGET", key, key), ("GETRANGE", key, 0, -1),
                                                 ("DUMP", key), ("EVAL_RO", script, 1, key))]
    for lost in range(3):
        balanced(cluster)
        node, survivor = cluster.nodes[lost], cluster.nodes[lost - 1]
        fill(survivor, "old")
        with node.wire(limit_s=60) as tracking:
            tracking.ask("HELLO", 3)
            assert tracking.ask("CLIENT", "TRACKING", "ON") == "OK"
            tracking.ask("MGET", *KEYS)
            network.cut(lost)
            fill(survivor, "new")
            assert tracking.reply() == [b"invalidate", None]
        assert "old" not in str(pipeline(node, reads[:25]))
        network.heal()
        assert "old" not in str(pipeline(node, reads))
        balanced(cluster)
        assert "old" not in str(pipeline(node, reads))


@pytest.mark.elections
@pytest.mark.long
def test_a_restarted_node_does_not_load_its_saved_keys(scene):
    cluster = cache_cluster(scene, 1, cluster__expect=1, cluster__cache_lease="800ms", storage__save_within="60s",
                            **tier.on_disk(scene.directory / "values")).start_all()
    fill(cluster.nodes[0], "old" * 1000)
    cluster.stop(0)
    node = cluster.start(0)
    node.wait_ready()
    with node.wire() as wire:  # The first lease clears the groups, which would hide a warm start.
        assert b"db0" not in wire.ask("INFO", "keyspace")
    balanced(cluster)
    assert set(values(node)) == {None}


@pytest.mark.elections
@pytest.mark.long
def test_the_console_shows_the_owners(scene):
    browser = browsers.shared(scene)
    cluster = cache_cluster(scene).start_all()
    browser.open(cluster.nodes[0])
    browser.see("[data-card=doctor] li")
    browser.go("cluster")
    browser.see("[data-card=groups] th", "Owner")
    browser.see(".tile", "One copy of each key")
    cluster.kill(2)
    browser.see("[data-node=node-3].bad", "unreachable")
    browser.check()


@pytest.mark.long
@pytest.mark.timeout(120)
def test_owner_fetches_before_a_forwarded_command(scene):
    """The owner reads a value from the storage backend before it takes the lock."""
    cluster = cache_cluster(scene, eviction__policy="fifo")
    for i in range(3):
        cluster.start(i, **tier.on_disk(scene.directory / f"values-{i}", storage__save_within=0))

    def steps():
        with cluster.nodes[0].wire() as wire, cluster.nodes[1].wire() as owner:
            tier.fill(wire, range(5000))
            assert len(tier.present(wire, range(200))) == 200
            for i in range(200, 500):
                assert ask_all(wire, [("MULTI",), ("GET", i), ("EXEC",)])[-1] == [tier.value(i)]
            assert owner.info("all")["storage_locked_reads"] < owner.info("all")["storage_reads"] / 2
    while_stable(cluster, steps)


@pytest.mark.timing
@pytest.mark.timeout(120)
def test_write_backlog_does_not_delay_forwarded_reads(scene):
    """No fetch starts during a backlog. An owner that waited for one would sleep at least 5 ms for each command."""
    cluster = cache_cluster(scene)
    moody = tier.Moody(scene, storage__timeout="60s", storage__save_within=0)
    for i in range(3):
        cluster.start(i, **moody.options)
    balanced(cluster)
    with cluster.nodes[0].wire() as wire, cluster.nodes[1].wire() as owner:
        tier.fill(wire, range(6000))
        moody.become("put_hangs")
        assert owner.ask("CONFIG", "SET", "maxmemory", tier.MEMORY * 3 // 4) == "OK"
        wire.ask("CONFIG", "SET", "maxmemory", 4 * tier.MEMORY)
        with cluster.nodes[2].wire() as third:
            third.ask("CONFIG", "SET", "maxmemory", 4 * tier.MEMORY)
        began = time.monotonic()
        tier.present(wire, range(1500))
        seconds, n_locked = time.monotonic() - began, owner.info("all")["storage_locked_reads"]
        moody.calm()
        assert n_locked > 100 and seconds < n_locked * 0.005, (seconds, n_locked)
