"""This suite tests loomctl reload, loomctl config set --all, and the warning before a limit is lowered."""
import socket

import pytest

from kit.audit_log import lines, said, wait_for
from kit.cache_cluster import balanced, pipeline
from kit.modes import on, replicated, replicated_in_groups
from kit.pki import Authority
from kit.cluster import Cluster, lead
from kit.loomctl import answering, ctl, declined, rows, tool
from kit.settings import POLICY, Files, ask, lockable_cache, policy, values
from kit.until import until

CLIENTS, MEMORY = "server.max_clients", "storage.max_memory"


def clients(n):
    return f"[server]\nmax_clients = {n}\n"


def results(node, *args, code=0):
    """Returns the result and the joined messages of each member, in the order of their names."""
    found = sorted(rows(node, *args, code=code), key=lambda row: row["node"])
    return [row["result"] for row in found], ["\n".join(row["messages"]) for row in found]


def value(node, name):
    return ask(node, "CONFIG", "GET", name)[1].decode()


def test_a_single_node_reports_what_it_did(scene):
    path = scene.file("node.ini", clients(100))
    node = scene.node(path)
    assert "OK. Every member has reloaded" in ctl(node, "reload")[0]
    for text, result, words, n in (
            (clients(101), "applied", "max_clients = 101 was applied", 101),
            (clients(102) + "backlog = 99\n", "needs a restart", "backlog = 99 cannot be applied", 102),
            (clients(102) + "backlog = 99\n", "needs a restart", "backlog = 99 cannot be applied", 102),
            (clients(103) + "backlgo = 1\n", "refused", "node.ini:3", 102),
            (clients(104) + "[log]\nfile = /missing/a restart\n", "refused", "cannot be applied", 104),
            (clients(105), "applied", "max_clients = 105 was applied", 105)):
        path.write_text(text)
        (found,), (messages,) = results(node, "reload", code=int(result != "applied"))
        assert (found, value(node, CLIENTS)) == (result, str(n)) and words in messages, messages
    path.unlink()
    assert "Nothing was changed" in tool("reload", port=node.port, code=1)
    assert results(node, "config", "set", "--all", "maxclients", 106)[0] == ["applied"]
    assert value(node, CLIENTS) == "106"


def test_an_unusable_certificate_fails_the_reload(scene):
    certificate = Authority(scene).issue()
    node = scene.node(tls__clients="optional", **certificate.options())
    ctl(node, "reload")
    certificate.key.write_text("damaged")
    for _ in range(2):
        assert "previous certificates are still in use" in tool("reload", port=node.port, code=1)


@pytest.mark.slow
@pytest.mark.needs_wal
def test_the_result_waits_for_a_new_discovery_plugin(scene):
    """The DNS server never answers, so the swap fails later than a survey would wait."""
    path = scene.file("node.ini", "")
    node = scene.node(path, discovery_DOT_static__nodes="a:1, b:2", **scene.lone_member())
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as dns:
        dns.bind(("127.0.0.1", 0))
        path.write_text("[discovery]\nplugin = dns\n[discovery.dns]\nname = cache.test\n"
                        f"server = 127.0.0.1:{dns.getsockname()[1]}\n")
        assert "discovery swap failed" in tool("reload", port=node.port, code=1)


@pytest.mark.needs_wal
@on(replicated, lockable_cache, slow=[replicated_in_groups])
def test_each_member_has_its_own_result(scene, mode):
    cluster = mode.cluster(scene)
    files = Files(cluster, *[clients(100)] * 3).start_all()
    first = cluster.nodes[0]
    for i, text in enumerate((clients(101), clients(102) + "backlog = 99\n", clients("many"))):
        files.path(i).write_text(text)
    found, messages = results(cluster.nodes[1], "reload", code=1)
    assert found == ["applied", "needs a restart", "refused"] and "node-3.ini:2" in messages[2], messages
    assert [value(node, CLIENTS) for node in cluster.nodes] == ["101", "102", "100"]
    for i in range(3):
        files.path(i).write_text(clients(103) + policy("allkeys-sieve"))
    assert results(first, "reload")[0] == ["applied"] * 3
    assert values(cluster, CLIENTS) == {"103"} and all("sieve" in name for name in values(cluster, POLICY))

    assert results(first, "config", "set", "--all", CLIENTS, 104)[0] == ["applied"] * 3
    assert values(cluster, CLIENTS) == {"104"}
    found, messages = results(first, "config", "set", "--all", "server.backlog", 99, code=1)
    assert found == ["refused"] * 3 and "restart the node" in messages[2]
    assert "did you mean server.max_clients" in tool("config", "set", "--all", "server.max_client", 1,
                                                     port=first.port, code=1)
    assert "secret is not sent" in tool("config", "set", "--all", "requirepass", "x", port=first.port, code=1)
    assert "all members" in tool("config", "set", "--all", POLICY, "lru", port=first.port)
    assert values(cluster, POLICY) == {"lru"}


@pytest.mark.needs_wal
@pytest.mark.slow
def test_a_cluster_wide_edit_of_one_file_is_not_reported_as_applied(scene):
    cluster = Cluster(scene)
    files = Files(cluster, *[policy("lru")] * 3).start_all()
    files.path(1).write_text(policy("sieve"))
    found, messages = results(cluster.nodes[0], "reload", code=1)
    assert found == ["applied", "waiting", "applied"] and POLICY in messages[1]
    assert values(cluster, POLICY) == {"lru"}
    files.path(1).write_text(policy("seive"))
    found, messages = results(cluster.nodes[0], "reload", code=1)
    assert found[1] == "refused" and "node-2.ini:2: [eviction] policy = seive: cannot find" in messages[1]


@pytest.mark.needs_wal
@pytest.mark.slow
def test_a_member_that_is_silent_or_down_fails_the_command(scene):
    cluster = Cluster(scene).start_all()
    lead(cluster, 0)
    for n, fault in enumerate((cluster.pause, cluster.kill), 100):
        fault(2)
        assert results(cluster.nodes[0], "config", "set", "--all", CLIENTS, n, code=1)[0] == \
            ["applied", "applied", "unreachable"]
        assert value(cluster.nodes[1], CLIENTS) == str(n)
    assert "node-3: unreachable" in tool("reload", port=cluster.ports[1], code=1)


@pytest.mark.needs_wal
def test_a_node_that_knows_no_members_does_not_report_success(scene):
    node = Cluster(scene).start(0)
    node.wait_log("Ready to accept connections")
    assert "has not joined a cluster yet" in tool("reload", port=node.port, code=1)


@pytest.mark.needs_wal
def test_every_member_keeps_its_protections(scene):
    cluster, sockets = Cluster(scene), [scene.directory / f"{i}.sock" for i in range(3)]
    audits = [scene.directory / f"audit-{i}" for i in range(3)]
    for i in range(3):
        cluster.start(i, audit__dir=audits[i], server__admin_socket=sockets[i], server__admin_socket_only=i > 0)
    first, change = cluster.ready().nodes[0], ("config", "set", "--all", CLIENTS)
    for words in ("reload",), (*change, 100):
        assert "allowed only on server.admin_socket" in tool(*words, port=cluster.ports[1], code=1)
        found, messages = results(first, *words, code=1)
        assert found == ["applied", "refused", "refused"] and "but not on node-1" in messages[2]
    assert "100" not in ctl(None, "-h", sockets[2], "config", "get", CLIENTS)[0].split()
    wait_for(audits[2], "*", "config denied loom.apply|set, through node-1")

    for name, rules in ("ops", ()), ("no-set", ("-config|set",)), ("app", ("-@admin",)):
        assert ask(first, "ACL", "SETUSER", name, "on", ">word", "+@all", *rules) == "OK"
    for user, words in ("no-set", (*change, 101)), ("app", (*change, 101)), ("app", ("reload",)):
        assert "NOPERM" in tool("-h", sockets[1], "--user", user, "-a", "word", *words, code=1)
    assert value(first, CLIENTS) == "100"
    for words in (*change, 102), ("reload",):
        ctl(None, "-h", sockets[1], "--user", "ops", "-a", "word", *words)
    wait_for(audits[2], "*", "config accepted loom.apply|reload, through node-2")
    assert f"config done {CLIENTS} = 102" in said(audits[2])
    assert [line["user"] for line in lines(audits[2]) if "through node-2" in line["what"]] == ["ops"] * 2


@pytest.mark.needs_wal
def test_a_lower_limit_at_a_follower_needs_confirmation(scene):
    cluster = Cluster(scene)
    files = Files(cluster, *["[storage]\nmax_memory = 64MiB\n"] * 3).start_all()
    lead(cluster, 0)
    leader, follower = cluster.nodes[:2]
    assert set(pipeline(leader, [("SET", i, "v" * 1000) for i in range(5000)])) == {"OK"}
    done = tool("config", "set", MEMORY, "65MiB", port=follower.port)
    assert "ALL members evict" in done and "keep their values" not in done
    for change in ((MEMORY, "2MiB"), (MEMORY, "64MiB"), ("MaxMemory", "2mb"), ("maxmemory", 2000000),
                   ("storage.max_items", 100), ("server.process_memory_max", "90MiB"),
                   ("database.0.max_memory", "2MiB"), ("--all", MEMORY, "2MiB")):
        assert "ALL members will evict" in tool("config", "set", *change, port=follower.port, code=1), change
    assert "node-2 will lower storage.max_memory from 65MiB to 2MiB" in declined(follower, "config", "set", MEMORY,
                                                                                  "2MiB")
    # Only another member has a higher limit, and only another member's file has a lower one.
    assert "node-2 will lower" in declined(leader, "config", "set", "--all", MEMORY, "64MiB")
    files.path(2).write_text("[storage]\nmax_memory = 2MiB\n")
    assert "ALL members will evict" in tool("reload", port=leader.port, code=1)
    assert "node-3 will lower storage.max_memory from 64MiB to 2MiB" in declined(leader, "reload")
    assert ask(leader, "ACL", "SETUSER", "setter", "on", "nopass", "+config|set") == "OK"
    assert "evicted" in tool("--user", "setter", "-a", "x", "config", "set", MEMORY, "2MiB", port=follower.port, code=1)
    assert [value(node, MEMORY) for node in cluster.nodes] == ["64MiB", "65MiB", "64MiB"]
    assert ask(leader, "DBSIZE") == 5000

    for higher in "128MiB", "auto", 0:
        assert results(follower, "config", "set", "--all", MEMORY, higher)[0] == ["applied"] * 3
    assert "ALL members will evict" in tool("config", "set", MEMORY, "auto", port=follower.port, code=1)
    assert "ALL members will evict" in answering("y", follower, "config", "set", MEMORY, "32MiB")
    assert "ALL members evict" in tool("config", "set", MEMORY, "2MiB", "--yes", port=follower.port)
    until(lambda: ask(leader, "DBSIZE") < 2500, "the evictions that loomctl has warned of")


def test_in_cache_mode_only_the_changed_members_evict(scene):
    cluster = lockable_cache.cluster(scene, storage__max_memory="64MiB").start_all()
    balanced(cluster)
    port = cluster.ports[1]
    assert "other members keep their values" in tool("config", "set", MEMORY, "48MiB", port=port)
    assert "ALL members will evict" in tool("config", "set", "--all", MEMORY, "32MiB", port=port, code=1)
    assert values(cluster, MEMORY) == {"64MiB", "48MiB"}
    tool("config", "set", "--all", MEMORY, "32MiB", "--yes", port=port)
    assert values(cluster, MEMORY) == {"32MiB"}
