"""This suite tests that the members of a cluster agree on the cluster-wide settings."""
import signal
import threading
import time

import pytest

from kit.cache_cluster import balanced, pipeline
from kit.cluster import Cluster, lead, status
from kit.loomctl import ctl, rows, run, tool
from kit.modes import on, replicated, replicated_in_groups
from kit.plugins import fixture
from kit.settings import (CLUSTERS, POLICY, Files, ask, await_value, doctor, lockable_cache, policy, setting, settle,
                          values)
from kit.source_table import Table
from kit.until import until
from kit.wire import Refused

pytestmark = pytest.mark.needs_wal


@on(*CLUSTERS)
def test_config_set_at_any_node_changes_every_node(scene, mode):
    cluster = mode.cluster(scene).start_all()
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
@on(*CLUSTERS)
def test_a_change_needs_every_member_unless_it_is_forced(scene, mode):
    cluster = mode.cluster(scene, cluster__wait="1s")
    files = Files(cluster, *[policy("lru")] * 3).start_all()
    first = cluster.nodes[0]
    if not mode.has_wal:
        balanced(cluster)
    promise = tool("config", "set", POLICY, "fifo", port=first.port)
    assert ("until all of them have stopped" in promise) == (not mode.has_wal), promise
    cluster.stop(2)
    until(lambda: ask(first, "CONFIG", "SET", POLICY, "fifo") == "OK", "a value that all members have", 30)
    for words in ("SET", POLICY, "sieve"), ("RESET",):
        assert ask(first, "CONFIG", *words).startswith("CLUSTERDOWN cannot change a cluster-wide setting: node-3 is")
    assert "--force" in tool("config", "set", POLICY, "sieve", port=first.port, code=1)
    assert values(cluster, POLICY) == {"fifo"}
    assert "UNCERTAIN" in tool("config", "set", POLICY, "sieve", "--force", port=first.port, code=1)
    assert values(cluster, POLICY) == {"sieve"}
    assert ask(first, "CONFIG", "SET", POLICY, "sieve").startswith("CLUSTERDOWN")
    files.start(2)
    await_value(cluster.ready(), POLICY, "sieve")
    for i in range(3):
        files.restart(i)
        if not mode.has_wal:
            balanced(cluster)
        assert values(cluster, POLICY) == {"sieve"}
    for i in range(3):
        cluster.kill(i)
    files.start_all()
    assert values(cluster, POLICY) == {"lru" if not mode.has_wal else "sieve"}


@pytest.mark.slow
@pytest.mark.elections("1s")
def test_write_through_is_not_acknowledged_while_a_group_is_cut_off(scene):
    table = Table(scene)
    cluster = Cluster(scene, 5, cluster__groups=8, cluster__wait="1s", **table.section(write="none")).start_all()
    change = ("CONFIG", "SET", "source.t.write", "through")
    for node in cluster.nodes[3:]:
        node.process.send_signal(signal.SIGSTOP)
    reply = ask(cluster.nodes[0], *change)
    for node in cluster.nodes[3:]:
        node.process.send_signal(signal.SIGCONT)
    assert isinstance(reply, Refused) and not reply.startswith("UNCERTAIN")
    assert values(cluster, "source.t.write") == {"none"}
    until(lambda: ask(cluster.nodes[0], *change) == "OK", "the change", 30)
    written = {f"{i}-{k}" for i, node in enumerate(cluster.nodes) for k in range(10)
               if ask(node, "SET", f"t:{i}-{k}", "v") == "OK"}
    assert written and written <= set(table.rows())


@pytest.mark.slow
@on(*CLUSTERS)
def test_one_of_two_changes_that_exclude_each_other_fails(scene, mode):
    cluster = mode.cluster(scene, **Table(scene, a="row").section(write="none")).start_all()
    wires = [node.wire(limit_s=40) for node in cluster.nodes[:2]]
    for _ in range(3):
        wires[0].send(b"CONFIG SET source.t.ttl 1min\r\n")
        wires[1].send(b"CONFIG SET source.t.refresh_after 2min\r\n")
        assert [wire.reply() for wire in wires].count("OK") == 1
        assert [ask(node, "GET", "t:a") for node in cluster.nodes] == [b"row"] * 3
        assert ask(cluster.nodes[2], "CONFIG", "RESET") == "OK"


@pytest.mark.slow
@pytest.mark.elections("1s")
@pytest.mark.parametrize("how", ["reload", "restart"])
@on(replicated, lockable_cache)
def test_an_edit_takes_effect_when_all_members_have_it(scene, mode, how):
    cluster = mode.cluster(scene)
    files = Files(cluster, *[policy("lru")] * 3).start_all()
    edited = policy("sieve") + "[database.1]\nmax_memory = 2MiB\npolicy = fifo\n"

    def edit(i, text):
        if not mode.has_wal:
            balanced(cluster)
        getattr(files, how)(i, text)
    assert ask(cluster.nodes[0], "CONFIG", "SET", POLICY, "clock") == "OK"
    for i in (2, 0):
        edit(i, edited)
    settle(cluster)
    assert values(cluster, POLICY) == {"clock"} and values(cluster, "database.1.policy") == {""}
    row = setting(cluster.nodes[2], POLICY)
    assert (row["pending"], row["until"]) == ("sieve", "all files have it")
    until(lambda: "but node-2 has read other values" in doctor(cluster.nodes[0]), "the doctor's finding")
    out, err = ctl(cluster.nodes[0], "config", "diff", code=1)
    assert "node-1, node-3" in out and "sieve" in out and "settings differ: 3 " in err
    edit(1, edited)
    await_value(cluster, POLICY, "sieve")
    assert values(cluster, "database.1.policy") == {"fifo"}
    until(lambda: not any(word in doctor(cluster.nodes[0]) for word in ("differ", "overridden")), "the findings to end")
    until(lambda: not any(setting(node, POLICY).get("pending") for node in cluster.nodes), "the edit to be adopted")
    assert "No setting differs" in ctl(cluster.nodes[0], "config", "diff")[0]
    for i in range(3):
        edit(i, "")
    await_value(cluster, POLICY, "wtinylfu")
    assert values(cluster, "database.1.max_memory") == {"0"}


@pytest.mark.slow
@pytest.mark.elections("1s")
def test_the_doctor_names_a_dead_member_that_blocks_an_edit(scene):
    cluster = Cluster(scene)
    files = Files(cluster, *[policy("lru")] * 3).start_all()
    cluster.kill(2)
    for i in range(2):
        files.reload(i, policy("sieve"))
    until(lambda: "but node-3 is unreachable" in doctor(cluster.nodes[0]), "the doctor's finding")
    assert values(cluster, POLICY) == {"lru"}
    until(lambda: ask(cluster.nodes[0], "LOOM.CLUSTER", "REMOVE", "node-3") == "OK", "the removal")
    await_value(cluster, POLICY, "sieve")


def test_an_edit_that_states_the_default_ends_an_override(scene):
    cluster = Cluster(scene, persistence__sync=None)
    files = Files(cluster, "", "", "").start_all()
    assert ask(cluster.nodes[0], "CONFIG", "SET", "appendfsync", "no", "lua-time-limit", 1000) == "OK"
    assert "CONFIG SET at node-1 has set persistence.sync = never" in doctor(cluster.nodes[1])
    for i in range(3):
        files.reload(i, "[persistence]\nsync = always\n")
    await_value(cluster, "persistence.sync", "always")
    assert values(cluster, "lua-time-limit") == {"1000"} and "persistence.sync = " not in doctor(cluster.nodes[1])


def test_an_edit_that_contradicts_an_override_waits_for_its_reset(scene):
    cluster = Cluster(scene)
    files = Files(cluster, *["[database.1]\nmax_memory = 2MiB\n"] * 3).start_all()
    assert ask(cluster.nodes[0], "CONFIG", "SET", "database.1.policy", "lru") == "OK"
    for i in range(3):
        files.reload(i, policy("sieve"))
    until(lambda: "needs a limit of its own" in doctor(cluster.nodes[0]), "the doctor's finding")
    assert values(cluster, POLICY) == {"wtinylfu"} and values(cluster, "database.1.max_memory") == {"2MiB"}
    ctl(cluster.nodes[1], "config", "reset", "database.1.policy", "--yes")
    await_value(cluster, POLICY, "sieve")


@on(*CLUSTERS)
def test_a_reset_returns_to_the_files(scene, mode):
    cluster = mode.cluster(scene)
    Files(cluster, *[policy("lru")] * 3).start_all()
    first = cluster.nodes[0]
    assert ask(first, "CONFIG", "SET", POLICY, "sieve", "notify-keyspace-events", "KEA", "maxclients", 99) == "OK"
    assert ask(first, "CONFIG", "SET", "cluster.exec_by_group", "no" if not mode.has_wal else "yes") == "OK"
    for names in (POLICY, "maxclients"), ("maxclients", POLICY):
        assert "Use two commands" in ask(first, "CONFIG", "RESET", *names)
    assert "unknown setting" in ask(first, "CONFIG", "RESET", "absent")
    assert ask(cluster.nodes[1], "CONFIG", "RESET", "maxmemory-policy") == "OK"
    assert values(cluster, POLICY) == {"lru"} and values(cluster, "notify-keyspace-events") == {"AKE"}
    assert setting(first, POLICY)["origin"] == "the members' files"
    assert "server.keyspace_events" in tool("config", "reset", "--dry-run", port=first.port)
    tool("config", "reset", "--yes", port=first.port)
    assert values(cluster, "notify-keyspace-events") == {""} and "overridden" not in doctor(first)
    assert values(cluster, "cluster.exec_by_group") == {"true" if not mode.has_wal else "false"}
    assert "99" in values(cluster, "maxclients")
    tool("config", "reset", "maxclients", "--yes", port=first.port)
    assert len(values(cluster, "maxclients")) == 1 and setting(first, "server.max_clients")["origin"] != "CONFIG SET"


def test_a_single_node_resets_all_its_settings(scene):
    node = scene.node(scene.file("node.ini", policy("lru")))
    assert ask(node, "CONFIG", "SET", POLICY, "sieve", "maxclients", 99) == "OK"
    assert ask(node, "CONFIG", "SET", "database.1.max_memory", "2MiB", "database.1.policy", "fifo") == "OK"
    assert pipeline(node, [("SELECT", 1), ("CONFIG", "RESET", "maxmemory-policy")]) == ["OK", "OK"]
    assert [setting(node, name)["value"] for name in (POLICY, "database.1.policy")] == ["sieve", ""]
    assert ask(node, "ACL", "SETUSER", "u", "on", "nopass", "+@all", "-config|set") == "OK"
    replies = pipeline(node, [("AUTH", "u", "x"), ("CONFIG", "RESET"), ("CONFIG", "FORCE", "SET", POLICY, "fifo")])
    assert [reply.split()[0] for reply in replies] == ["OK", "NOPERM", "NOPERM"]
    assert ask(node, "CONFIG", "RESET") == "OK"
    row = setting(node, POLICY)
    assert (row["value"], row["origin"]) == ("lru", "file") and ask(node, "CONFIG", "GET", "maxclients")[1] != b"99"
    replies = pipeline(node, [("CONFIG", "SET", "requirepass", "x"), ("CONFIG", "RESET")])
    assert replies == ["OK", "OK"] and ask(node, "PING").startswith("NOAUTH")


def test_a_reset_that_lowers_a_limit_needs_confirmation(scene):
    cluster = Cluster(scene, storage__max_memory="64MiB").start_all()
    for value, code in ("32MiB", 0), ("128MiB", 1):
        assert ask(cluster.nodes[1], "CONFIG", "SET", "storage.max_memory", value) == "OK"
        assert ("ALL members" in tool("config", "reset", "maxmemory", port=cluster.ports[1], code=code)) == bool(code)


def test_two_names_for_one_policy_do_not_differ(scene):
    cluster = Cluster(scene)
    files = Files(cluster, *[policy("lru")] * 3).start_all()
    for i, name in enumerate(("noeviction", "none", "none")):
        files.reload(i, policy(name))
    await_value(cluster, POLICY, "none")
    until(lambda: setting(cluster.nodes[0], POLICY)["pending"] == "", "the edit to end")


@on(replicated, lockable_cache)
def test_a_rewrite_omits_the_cluster_wide_settings(scene, mode):
    cluster = mode.cluster(scene)
    files = Files(cluster, *[policy("lru")] * 3).start_all()
    assert ask(cluster.nodes[0], "CONFIG", "SET", POLICY, "sieve", "maxclients", 99) == "OK"
    reply = ask(cluster.nodes[0], "CONFIG", "REWRITE")
    assert "written without the cluster-wide setting eviction.policy" in reply if not mode.has_wal else reply == "OK"
    assert "policy = lru" in files.path(0).read_text() and "max_clients = 99" in files.path(0).read_text()


def test_cache_mode_refuses_the_policy_none_for_a_database(scene):
    cluster = lockable_cache.cluster(scene, **{"database_DOT_1__max_memory": "8MiB"}).start_all()
    replies = pipeline(cluster.nodes[0], [("SELECT", 1), ("CONFIG", "SET", "maxmemory-policy", "noeviction")])
    assert "[database.1] policy = none, because any key may be lost" in replies[1]


@on(*CLUSTERS)
def test_members_with_different_files_form_a_cluster_with_one_value(scene, mode):
    cluster = mode.cluster(scene)
    replicas = "" if not mode.has_wal else "[cluster]\nreplicas = 1\n"
    Files(cluster, policy("lru") + replicas, policy("sieve"), policy("fifo")).start_all()
    settle(cluster)
    assert len(values(cluster, POLICY)) == 1 and values(cluster, "cluster.replicas") == {"1"}
    assert status(cluster.nodes[0].wire())["replicas"] == 1 and "edit waits" in doctor(cluster.nodes[0])


@pytest.mark.slow
@pytest.mark.elections("1s")
def test_the_files_change_the_number_of_replicas(scene):
    cluster = replicated_in_groups.cluster(scene)
    files = Files(cluster, *["[cluster]\nreplicas = 1\n"] * 3).start_all()
    assert ask(cluster.nodes[0], "SET", "key", "value") == "OK"
    for i in range(3):
        files.restart(i, "[cluster]\nreplicas = 3\n")
    until(lambda: all(len(voters) == 3 for voters in cluster.status(0)["voters"]), "three voters per group", 60)
    files.restart(2)
    assert values(cluster, "cluster.replicas") == {"3"} and ask(cluster.nodes[2], "GET", "key") == b"value"
    assert "need as many voting nodes" in ask(cluster.nodes[0], "CONFIG", "SET", "cluster.replicas", 5)


def test_only_an_edit_that_starts_replication_does_not_wait_for_the_last_member(scene):
    cluster = replicated_in_groups.cluster(scene)
    files = Files(cluster, *["[cluster]\nreplicas = 1\n" + policy("none")] * 3).start_all()
    for i in (1, 2):
        files.reload(i, policy("lru"))
    until(lambda: "but node-1 has read other values" in doctor(cluster.nodes[1]), "the edit to wait")
    assert values(cluster, "cluster.replicas") == {"1"}
    for i in (1, 2):
        files.reload(i, policy("none"))
    await_value(cluster, "cluster.replicas", "3")


@pytest.mark.slow
def test_a_cluster_of_one_node_grows_to_three_replicas(scene):
    cluster = Cluster(scene, cluster__replicas=1, cluster__expect=1)
    first = cluster.start(0, discovery_DOT_static__nodes=f"node-1=localhost:{cluster.ports[0]}")
    assert ask(cluster.ready().nodes[0], "SET", "key", "value") == "OK"
    for i in (1, 2):
        cluster.start(i)
    cluster.ready().calm()
    ctl(first, "cluster", "replicas", 3)
    until(lambda: len(cluster.status(0)["voters"][0]) == 3, "three voters", 60)
    cluster.calm().kill(0)
    until(lambda: ask(cluster.nodes[1], "GET", "key") == b"value", "the other nodes to serve the key", 60)


def test_a_withdrawn_edit_does_not_help_to_start_replication(scene):
    cluster = replicated_in_groups.cluster(scene)
    files = Files(cluster, *["[cluster]\nreplicas = 1\n"] * 3).start_all()
    files.reload(1, "[cluster]\nreplicas = 3\n")
    until(lambda: "edit waits" in doctor(cluster.nodes[1]), "the edit")
    assert ask(cluster.nodes[0], "CONFIG", "SET", POLICY, "sieve") == "OK"  # The first node learns of the edit.
    files.reload(1, "[cluster]\nreplicas = 1\n")
    until(lambda: "edit waits" not in doctor(cluster.nodes[1]), "its withdrawal")
    files.reload(0, "[cluster]\nreplicas = 3\n")
    until(lambda: "has read other values" in doctor(cluster.nodes[0]), "the edit to wait")
    assert ask(cluster.nodes[0], "CONFIG", "SET", POLICY, "lru") == "OK"  # It would follow an agreed edit.
    assert values(cluster, "cluster.replicas") == {"1"}


@pytest.mark.slow
@pytest.mark.elections("1s")
def test_a_recovery_without_the_file_members_keeps_the_overrides(scene):
    cluster = Cluster(scene).start_all()
    assert ask(cluster.nodes[0], "CONFIG", "SET", POLICY, "none") == "OK"
    for i in range(3):
        cluster.kill(i)
    (cluster.directory_of(0) / "members").unlink()
    node = cluster.start(0).wait_ready()
    until(lambda: run("cluster", "recover", "--unsafe", "--yes", port=node.port).returncode == 0, "the recovery", 60)
    node.ended()
    cluster.start(0)
    assert values(cluster.ready(), POLICY) == {"none"}


@pytest.mark.slow
def test_a_cache_node_that_cannot_apply_the_settings_gets_no_groups(scene):
    cluster = lockable_cache.cluster(scene).start_all()
    first = cluster.nodes[0]
    balanced(cluster)
    assert ask(first, "CONFIG", "SET", "database.15.max_memory", "2MiB", "database.15.policy", "lru") == "OK"
    cluster.stop(2)
    until(lambda: "no fault tolerance" in doctor(first), "the stop")
    third = cluster.start(2, **Table(scene).section(write="none"))
    third.wait_log("cannot apply the cluster-wide settings")
    until(lambda: "no fault tolerance" not in doctor(first), "the node to vote")
    assert "node-3 cannot apply it" in ask(first, "CONFIG", "SET", "lua-time-limit", 1000)
    assert set(pipeline(first, [("SET", i, 1) for i in range(500)])) == {"OK"}
    assert not cluster.is_ready(third)
    until(lambda: ask(first, "CONFIG", "RESET") == "OK", "the reset")
    balanced(cluster.ready())


def test_a_change_that_one_member_cannot_apply_changes_nothing(scene):
    cluster = Cluster(scene)
    Files(cluster, *["[storage]\nmax_memory = 64MiB\n"] * 2, "[storage]\nmax_memory = 8MiB\n").start_all()
    reply = ask(cluster.nodes[0], "CONFIG", "SET", "database.1.max_memory", "16MiB", "maxclients", 99)
    assert isinstance(reply, Refused) and "node-3 cannot apply it" in reply and "add up to" in reply
    assert "did you mean sieve" in ask(cluster.nodes[0], "CONFIG", "SET", POLICY, "siev")
    assert values(cluster, "database.1.max_memory") == {"0"} and "99" not in values(cluster, "maxclients")


@pytest.mark.slow
@pytest.mark.elections("1s")
@pytest.mark.parametrize("name, substitute", [("scales", "lru"), ("volatile-scales", "volatile-lru")])
def test_a_member_that_lacks_the_policy_protects_the_same_keys(scene, name, substitute):
    plugin = {"plugins__load": fixture("v1.0_scales")}
    cluster = replicated_in_groups.cluster(scene)
    for i in range(3):
        cluster.start(i, **plugin)
    first = cluster.ready().nodes[0]
    assert ask(first, "PLUGIN", "SWAP", "eviction", name) == "OK"
    cluster.stop(2)
    cluster.start(2).wait_log("cluster-wide setting not applied")
    until(lambda: f"This node uses {substitute}" in doctor(cluster.ready().nodes[0]), "the doctor's finding")
    row = setting(cluster.nodes[2], POLICY)
    assert (row["value"], row["origin"]) == (substitute, "this node only")
    assert ask(first, "CONFIG", "SET", "lua-time-limit", 1000) == "OK"
    for words in ("CONFIG", "SET", POLICY, name), ("CONFIG", "SET", "database.1.max_memory", "2MiB",
                                                       "database.1.policy", name):
        assert "node-3 cannot apply it" in ask(first, *words)
    assert ask(first, "CONFIG", "SET", POLICY, "sieve") == "OK"
    assert values(cluster, POLICY) == {"sieve"} and "cannot apply" not in doctor(first)


@pytest.mark.slow
@pytest.mark.elections("1s")
def test_the_option_of_an_uninstalled_plugin_voids_no_other_setting(scene):
    cluster = Cluster(scene, storage__max_items=100)
    files = Files(cluster, *[f"[plugins]\nload = {fixture('toy')}\n"] * 3).start_all()
    assert ask(cluster.nodes[0], "PLUGIN", "SWAP", "eviction", "toy", "n", 2) == "OK"
    assert ask(cluster.nodes[0], "PLUGIN", "SWAP", "eviction", "none") == "OK"
    for i in range(3):
        files.restart(i, "")
    first = cluster.nodes[0]
    written = [i for i, reply in enumerate(pipeline(first, [("SET", i, 1) for i in range(300)])) if reply == "OK"]
    assert 0 < len(written) < 300 and ask(first, "EXISTS", *written) == len(written)
    assert "eviction.toy.n = 2: the setting is unknown" in doctor(first)
    assert ask(first, "CONFIG", "SET", POLICY, "lru") == "OK"
    assert ask(first, "CONFIG", "RESET", "eviction.toy.n") == "OK" and "toy" not in doctor(first)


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
    stored = cluster.directory_of(0) / "members"
    stored.write_bytes(stored.read_bytes().replace(b"none", b"fifo"))
    node = cluster.start(0).wait_ready()
    assert f"corrupt state file {stored}" in node.log()
    reply = until(lambda: "LOADING" not in (said := ask(node, "GET", "key")) and said, "the start")
    assert reply.startswith("CLUSTERDOWN")
    cluster.start(1)
    until(lambda: ask(node, "SET", "key", 1) == "OK", "the node to serve", 30)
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
