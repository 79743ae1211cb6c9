"""This suite tests that the members of a cluster agree on the cluster-wide settings."""
import threading
import time

import pytest

from kit.cache_cluster import balanced, pipeline
from kit.cluster import Cluster, lead, status
from kit.loomctl import ctl, rows, tool
from kit.plugins import fixture
from kit.settings import POLICY, Files, ask, await_value, cached, doctor, policy, setting, settle, sharded, values
from kit.until import until
from kit.wire import Refused

pytestmark = pytest.mark.needs_wal
MODES = pytest.mark.parametrize("make", [Cluster, sharded, cached], ids=["replicated", "sharded", "cache"])


@MODES
def test_config_set_at_any_node_changes_every_node(scene, make):
    cluster = make(scene).start_all()
    for node, name in zip(cluster.nodes, ("lru", "sieve", "volatile-fifo")):
        assert ask(node, "CONFIG", "SET", POLICY, name) == "OK"
        assert values(cluster, POLICY) == {name}
    first = cluster.nodes[0]
    assert ask(first, "CONFIG", "SET", "maxmemory", "64mb", "maxmemory-policy", "allkeys-lfu") == "OK"
    assert values(cluster, POLICY) == {"lfu"} and len(values(cluster, "maxmemory")) == 2
    assert ask(first, "PLUGIN", "SWAP", "eviction", "s3fifo", "move_threshold", 3) == "OK"
    assert values(cluster, "eviction.s3fifo.move_threshold") == {"3"}
    assert ask(first, "CONFIG", "SET", "database.1.max_memory", "2MiB", "database.1.policy", "lru") == "OK"
    assert values(cluster, "database.1.policy") == {"lru"}
    assert ask(first, "CONFIG", "SET", "notify-keyspace-events", "KEA") == "OK"
    assert values(cluster, "notify-keyspace-events") == {"AKE"}
    assert setting(cluster.nodes[2], POLICY)["origin"] == "CONFIG SET at node-1"


@pytest.mark.slow
def test_no_key_is_evicted_after_a_follower_has_turned_eviction_off(scene):
    cluster = Cluster(scene, storage__max_memory="4MiB").start_all()
    lead(cluster, 0)
    follower = cluster.nodes[1]
    assert "applies to all members" in tool("config", "set", "maxmemory-policy", "noeviction", port=follower.port)
    replies = pipeline(follower, [("SET", i, "v" * 1000) for i in range(6000)])
    assert 0 < replies.count("OK") < 6000 and ask(follower, "DBSIZE") >= replies.count("OK")
    assert "other members keep their values" in tool("config", "set", "log.level", "info", port=follower.port)


@pytest.mark.slow
@pytest.mark.elections("1s")
@MODES
def test_a_member_that_was_down_has_the_value_before_it_serves(scene, make):
    cluster = make(scene)
    files = Files(cluster, *[policy("lru")] * 3).start_all()
    if make is cached:
        balanced(cluster)
    cluster.stop(2)
    until(lambda: ask(cluster.nodes[0], "CONFIG", "SET", POLICY, "sieve") == "OK", "the change", 30)
    promise = tool("config", "set", POLICY, "sieve", port=cluster.ports[0])
    assert ("until all of them have stopped" in promise) == (make is cached), promise
    files.start(2)
    cluster.ready()
    assert values(cluster, POLICY) == {"sieve"}
    for i in range(3):
        files.restart(i)
        if make is cached:
            balanced(cluster)
    settle(cluster)
    assert values(cluster, POLICY) == {"sieve"}
    for i in range(3):
        cluster.kill(i)
    files.start_all()
    settle(cluster)
    assert values(cluster, POLICY) == {"lru" if make is cached else "sieve"}


@pytest.mark.slow
@pytest.mark.elections("1s")
@pytest.mark.parametrize("how", ["reload", "restart"])
@pytest.mark.parametrize("make", [Cluster, cached], ids=["replicated", "cache"])
def test_an_edit_takes_effect_on_a_majority(scene, make, how):
    cluster = make(scene)
    files = Files(cluster, *[policy("lru")] * 3).start_all()
    edited = policy("sieve") + "[database.1]\nmax_memory = 2MiB\npolicy = fifo\n"

    def edit(i, text):
        if make is cached:
            balanced(cluster)
        getattr(files, how)(i, text)
    assert ask(cluster.nodes[0], "CONFIG", "SET", POLICY, "clock") == "OK"
    edit(2, edited)
    settle(cluster)
    assert values(cluster, POLICY) == {"clock"} and values(cluster, "database.1.policy") == {""}
    row = setting(cluster.nodes[2], POLICY)
    assert (row["pending"], row["until"]) == ("sieve", "a majority of the files has it")
    until(lambda: "eviction.policy = sieve" in doctor(cluster.nodes[0]), "the doctor's finding")
    out, err = ctl(cluster.nodes[0], "config", "diff", code=1)
    assert "node-1, node-2" in out and "sieve" in out and "settings differ: 3 " in err
    edit(0, edited)
    await_value(cluster, POLICY, "sieve")
    assert values(cluster, "database.1.policy") == {"fifo"}
    edit(1, edited)
    until(lambda: "differ" not in doctor(cluster.nodes[0]), "the finding to end")
    assert "No setting differs" in ctl(cluster.nodes[0], "config", "diff")[0]
    for i in (1, 2):
        edit(i, "")
    await_value(cluster, POLICY, "wtinylfu")
    assert values(cluster, "database.1.max_memory") == {"0"}


def test_two_names_for_one_policy_make_a_majority(scene):
    cluster = Cluster(scene)
    files = Files(cluster, *[policy("lru")] * 3).start_all()
    settle(cluster)
    files.reload(0, policy("noeviction"))
    files.reload(1, policy("none"))
    await_value(cluster, POLICY, "none")
    assert setting(cluster.nodes[0], POLICY)["pending"] == ""


def test_rewritten_files_do_not_undo_a_later_command(scene):
    cluster = Cluster(scene)
    files = Files(cluster, *[policy("lru")] * 3).start_all()
    assert ask(cluster.nodes[0], "CONFIG", "SET", POLICY, "sieve") == "OK"
    assert [ask(node, "CONFIG", "REWRITE") for node in cluster.nodes] == ["OK"] * 3
    assert ask(cluster.nodes[1], "CONFIG", "SET", POLICY, "fifo") == "OK"
    settle(cluster)
    assert values(cluster, POLICY) == {"fifo"} and "policy = sieve" in files.path(2).read_text()


@MODES
def test_members_with_different_files_form_a_cluster_with_one_value(scene, make):
    cluster = make(scene)
    replicas = "" if make is cached else "[cluster]\nreplicas = 1\n"
    Files(cluster, policy("lru") + replicas, policy("sieve"), policy("fifo")).start_all()
    settle(cluster)
    assert len(values(cluster, POLICY)) == 1
    until(lambda: status(cluster.nodes[0].wire())["replicas"] == (1 if make is cached else 3), "the replicas")


@pytest.mark.slow
@pytest.mark.elections("1s")
def test_the_files_change_the_number_of_replicas(scene):
    cluster = sharded(scene)
    files = Files(cluster, *["[cluster]\nreplicas = 1\n"] * 3).start_all()
    assert ask(cluster.nodes[0], "SET", "key", "value") == "OK"
    for i in range(2):
        files.restart(i, "[cluster]\nreplicas = 3\n")
    until(lambda: all(len(voters) == 3 for voters in cluster.status(0)["voters"]), "three voters per group", 60)
    files.restart(2)
    assert values(cluster, "cluster.replicas") == {"3"} and ask(cluster.nodes[2], "GET", "key") == b"value"
    assert "need as many voting nodes" in ask(cluster.nodes[0], "CONFIG", "SET", "cluster.replicas", 5)


def test_a_change_that_one_member_cannot_apply_changes_nothing(scene):
    cluster = Cluster(scene)
    files = Files(cluster, *["[storage]\nmax_memory = 64MiB\n"] * 2, "[storage]\nmax_memory = 8MiB\n").start_all()
    reply = ask(cluster.nodes[0], "CONFIG", "SET", "database.1.max_memory", "16MiB", "maxclients", 99)
    assert isinstance(reply, Refused) and "node-3 cannot apply it" in reply and "add up to" in reply
    assert "did you mean sieve" in ask(cluster.nodes[0], "CONFIG", "SET", POLICY, "siev")
    edited = "[storage]\nmax_memory = 64MiB\n[database.1]\nmax_memory = 16MiB\n"
    for i in range(2):
        files.reload(i, edited)
    until(lambda: "node-3 cannot apply it" in doctor(cluster.nodes[1]), "the doctor to name the node")
    assert values(cluster, "database.1.max_memory") == {"0"} and "99" not in values(cluster, "maxclients")
    files.reload(2, edited)
    await_value(cluster, "database.1.max_memory", "16MiB")


@pytest.mark.slow
@pytest.mark.elections("1s")
def test_a_member_that_lacks_the_policy_does_not_lead(scene):
    plugin = {"plugins__load": fixture("v1.0_scales")}
    cluster = sharded(scene)
    for i in range(3):
        cluster.start(i, **plugin)
    assert ask(cluster.ready().nodes[0], "PLUGIN", "SWAP", "eviction", "scales") == "OK"
    cluster.stop(2)
    cluster.start(2).wait_log("cannot apply the cluster-wide settings")
    until(lambda: "cannot apply" in doctor(cluster.ready().nodes[0]), "the doctor's finding")
    assert setting(cluster.nodes[2], POLICY)["origin"] == "this node only"
    assert "node-3 cannot apply it" in ask(cluster.nodes[0], "CONFIG", "SET", "lua-time-limit", 1000)
    assert "node-3" not in cluster.status(0)["leaders"]
    assert ask(cluster.nodes[0], "CONFIG", "SET", POLICY, "lru") == "OK"
    until(lambda: "node-3" in cluster.status(0)["leaders"], "the node to lead again", 60)


@pytest.mark.slow
@pytest.mark.elections("1s")
def test_a_change_needs_a_majority_and_a_local_one_does_not(scene):
    cluster = Cluster(scene, cluster__wait="1s").start_all()
    assert ask(cluster.nodes[0], "CONFIG", "SET", POLICY, "none") == "OK"
    for i in range(3):
        cluster.kill(i)
    node = cluster.start(0).wait_ready()
    assert values(cluster, POLICY) == {"none"}
    assert until(lambda: "LOADING" not in (said := ask(node, "CONFIG", "SET", POLICY, "lru")) and said,
                 "the node to start").startswith("CLUSTERDOWN")
    assert ask(node, "CONFIG", "SET", "log.level", "info") == "OK" and values(cluster, POLICY) == {"none"}
    assert "incomplete" in ctl(node, "config", "diff", code=1)[1]
    cluster.kill(0)
    stored = cluster.directory_of(0) / "settings"
    stored.write_bytes(stored.read_bytes().replace(b"none", b"fifo"))
    node = cluster.start(0)
    assert node.ended() != 0 and "corrupt settings file" in node.log()


@pytest.mark.slow
@pytest.mark.elections("1s")
@pytest.mark.parametrize("make", [Cluster, cached], ids=["replicated", "cache"])
def test_a_member_that_returns_with_an_unchanged_file_does_not_undo_a_command(scene, make):
    cluster = make(scene)
    files = Files(cluster, *[policy("lru")] * 3).start_all()
    settle(cluster)
    files.path(0).write_text(policy("sieve"))  # No other node sees this edit before the command.
    cluster.kill(0)
    files.reload(1, policy("sieve"))
    until(lambda: ask(cluster.nodes[2], "CONFIG", "SET", POLICY, "clock") == "OK", "the change", 30)
    files.start(0)
    settle(cluster.ready())
    assert values(cluster, POLICY) == {"clock"}
    until(lambda: "since the CONFIG SET at node-3" in doctor(cluster.nodes[0]), "the doctor's finding")
    files.reload(2, policy("sieve"))
    await_value(cluster, POLICY, "sieve")


@pytest.mark.slow
@pytest.mark.elections("1s")
def test_a_change_that_only_a_killed_node_has_stored_does_not_undo_a_later_one(scene):
    cluster = Cluster(scene).start_all()
    settle(cluster)
    before = (cluster.directory_of(0) / "settings").read_bytes()
    # With two commands, the outcome does not depend on the node ids, which break a tie.
    assert [ask(cluster.nodes[2], "CONFIG", "SET", POLICY, name) for name in ("fifo", "lru")] == ["OK"] * 2
    for i in range(3):
        cluster.kill(i)
    for i in range(2):
        (cluster.directory_of(i) / "settings").write_bytes(before)
        cluster.start(i)
    until(lambda: ask(cluster.ready().nodes[0], "CONFIG", "SET", POLICY, "none") == "OK", "the change", 30)
    cluster.start(2)
    settle(cluster.ready())
    assert values(cluster, POLICY) == {"none"}


@pytest.mark.slow
@pytest.mark.elections("1s")
def test_the_waits_of_commands_without_a_majority_do_not_add_up(scene):
    cluster = Cluster(scene, cluster__wait="1s").start_all()
    for i in (1, 2):
        cluster.kill(i)
    until(lambda: not cluster.is_ready(cluster.nodes[0]), "the node to miss its majority")
    wires, began = [cluster.nodes[0].wire(limit_s=40) for _ in range(30)], time.monotonic()
    for wire in wires:
        wire.send(b"CONFIG SET eviction.policy lru\r\n")
    assert all(wire.reply().startswith("CLUSTERDOWN") for wire in wires) and time.monotonic() - began < 15


def test_a_transaction_cannot_change_a_cluster_wide_setting(scene):
    cluster = Cluster(scene).start_all()
    replies = pipeline(cluster.nodes[0], [("MULTI",), ("CONFIG", "SET", POLICY, "lru"), ("PING",), ("EXEC",)])
    assert "outside MULTI" in replies[-1][0] and replies[-1][1] == "PONG"
    replies = pipeline(cluster.nodes[0], [("MULTI",), ("SET", "k", 1), ("CONFIG", "SET", POLICY, "lru"), ("EXEC",)])
    assert "outside MULTI" in replies[-1][1] and values(cluster, POLICY) == {"wtinylfu"}


@pytest.mark.races
def test_concurrent_changes_are_all_kept(scene):
    cluster = Cluster(scene).start_all()
    replies = []

    def change(i):
        for n in range(1, 11):
            replies.append(ask(cluster.nodes[i], "CONFIG", "SET", f"database.{i}.max_memory", f"{n}MiB",
                               "lua-time-limit", 1000 + i))
    threads = [threading.Thread(target=change, args=(i,)) for i in range(3)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert replies == ["OK"] * 30 and len(values(cluster, "lua-time-limit")) == 1
    assert [values(cluster, f"database.{i}.max_memory") for i in range(3)] == [{"10MiB"}] * 3


def test_the_doctor_reports_local_settings_that_should_be_alike(scene):
    cluster = Cluster(scene)
    Files(cluster, "", "", "[storage]\nmax_items = 5000\n").start_all()
    until(lambda: "storage.max_items" in doctor(cluster.nodes[0]), "the doctor's finding")
    assert ask(cluster.nodes[2], "CONFIG", "SET", "storage.max_items", 0) == "OK"
    until(lambda: "storage.max_items" not in doctor(cluster.nodes[0]), "the finding to end")


def test_loomctl_config_shows_origins_and_edits(scene):
    file = scene.directory / "node.ini"
    file.write_text("[server]\nmax_clients = 100\n")
    node = scene.node(file, log__level="info", env={"LOOMCACHE_EVICTION_POLICY": "lru"})
    assert ask(node, "CONFIG", "SET", "maxmemory", "64mb") == "OK"
    assert tool("config", port=node.port).splitlines()[0].split() == ["KEY", "SCOPE", "ORIGIN", "VALUE"]
    assert "did you mean eviction.policy?" in tool("config", "set", "eviction.polcy", "lru", port=node.port, code=1)
    file.write_text("[server]\nmax_clients = 200\nbacklog = 7\n[eviction]\npolicy = fifo\n")
    shown = {row["key"]: (row["origin"], row["pending"], row["until"]) for row in rows(node, "config")}
    assert shown["server.max_clients"] == ("file", "200", "a reload")
    assert shown["server.backlog"] == ("default", "7", "a restart")
    assert shown[POLICY] == ("environment", "", "") and shown["log.level"] == ("command line", "", "")
    assert shown["storage.max_memory"] == ("CONFIG SET", "", "") and "storage.compact" not in shown
    assert [key for key, (_, _, when) in shown.items() if when] == ["server.max_clients", "server.backlog"]
