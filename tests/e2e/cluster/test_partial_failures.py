"""This suite tests that leadership and readiness follow what a node can do, that a peer's circuit breaker opens, and
that a graceful stop causes no error at the other nodes."""
import concurrent.futures
import itertools
import threading
import time

import pytest

from kit.cache_cluster import balanced, cache_cluster, partitions_for_tsan, pipeline
from kit.cluster import Cluster, lead
from kit.doctor import finding, findings
from kit.loomctl import ctl
from kit.modes import cache_mode, on, replicated, sharded_on_four
from kit.network import Network
from kit.row_service import RowService
from kit.until import until
from kit.wire import Refused, command

pytestmark = [pytest.mark.slow, pytest.mark.timeout(180)]

WRITES = [("SET", f"k{i}", 1) for i in range(100)]


def is_ready(node):
    return node.http("/readyz")[0] == 200


def serves_all_keys(node):
    return Cluster.is_ready(node) and pipeline(node, WRITES) == ["OK"] * len(WRITES)


def ask(node, *words):
    return pipeline(node, [words])[0]


def heal_limit_s(is_timed):
    return 20 if is_timed else 60


# ---- broken links ----

@pytest.mark.elections
@pytest.mark.parametrize("n", [3, pytest.param(5, marks=pytest.mark.long)])
def test_leaders_leave_a_broken_link(scene, is_timed, n):
    network = Network(scene, n)
    cluster = Cluster(scene, n, network=network, cluster__groups=8, cluster__expect=n)
    for i in range(n):
        cluster.start(i, node__zone="abc"[i % 3])
    cluster.ready().calm()
    network.cut(0, [1])
    until(lambda: not {"", "node-1", "node-2"} & set(cluster.status(2)["leaders"]), "the leaders to move",
          heal_limit_s(is_timed))
    for node in cluster.nodes:
        until(lambda node=node: serves_all_keys(node), "each node to serve")
    finding(cluster.nodes[2], "node_impaired", "node-1", "link broken: this node cannot reach node-2")
    group = next(i for i, voters in enumerate(cluster.status(2)["voters"]) if "node-1" in voters)
    assert "reaches fewer members" in ask(cluster.nodes[2], "LOOM.CLUSTER", "TRANSFER", group, "node-1")
    network.heal()
    until(lambda: not findings(cluster.nodes[2]), "the findings to end", 60)
    assert ask(cluster.nodes[2], "LOOM.CLUSTER", "REBALANCE") == "OK"
    cluster.calm()


@pytest.mark.elections
def test_without_its_users_a_node_withdraws(scene, is_timed):
    """A group with one replica cannot move. The node still reaches the leaders of other groups than the first."""
    network = Network(scene, 3)
    cluster = Cluster(scene, network=network, cluster__groups=8, cluster__replicas=1).start_all().calm()
    owner = int(cluster.status(0)["leaders"][0][-1]) - 1
    cut, third = (owner + 1) % 3, (owner + 2) % 3
    until(lambda: ask(cluster.nodes[0], "ACL", "SETUSER", "ada", "on", ">x") == "OK", "a user to be added")
    network.cut(cut, [owner])
    until(lambda: "this node cannot confirm its ACL users" in cluster.nodes[cut].http("/readyz")[1],
          "the node to withdraw", heal_limit_s(is_timed))
    assert not is_ready(cluster.nodes[cut]) and serves_all_keys(cluster.nodes[third])


@pytest.mark.elections
def test_cache_nodes_withdraw_until_they_are_needed(scene, is_timed):
    network = Network(scene, 3)
    cluster = cache_cluster(scene, network=network).start_all()
    balanced(cluster)
    ends, third = cluster.nodes[:2], cluster.nodes[2]
    network.cut(0, [1])
    until(lambda: not any(map(is_ready, ends)), "both ends of the link to withdraw", heal_limit_s(is_timed))
    until(lambda: serves_all_keys(third), "the third node to serve")
    assert all(node.http(path)[0] == 200 for node in ends for path in ("/health", "/livez"))
    finding(third, "node_impaired", "link broken: this node cannot reach node-2")
    finding(third, "not_serving", "readiness withdrawn")
    network.heal()
    cluster.stop(2)
    until(lambda: all(map(is_ready, ends)), "the other nodes to take over", 10 if is_timed else 60)


# ---- databases ----

def start_with_database_each(scene, cluster, **settings):
    """Gives each node a service of its own for the same rows, so that the database can fail for one node."""
    services = [RowService(scene) for _ in cluster.nodes]
    for i, service in enumerate(services):
        service.rows = services[0].rows
        cluster.start(i, **service.section(**settings))
    cluster.ready()
    return services


def set_outage(service, is_down):
    service.statuses = {"GET": 503, "PUT": 503} if is_down else {}


@pytest.mark.parametrize("write", ["through", "behind"])
def test_leader_without_its_database_yields(scene, is_timed, write):
    cluster = Cluster(scene)
    services = start_with_database_each(scene, cluster, write=write, timeout="2s")
    cluster.calm()
    leader = int(cluster.status(0)["leaders"][0][-1]) - 1
    other = cluster.nodes[leader - 1]
    set_outage(services[leader], True)
    ask(other, "SET", "t:first", 1)
    until(lambda: cluster.status(0)["leaders"][0] not in ("", cluster.name(leader)), "the leader to yield",
          heal_limit_s(is_timed))
    assert ask(other, "SET", "t:second", 2) == "OK"
    until(lambda: services[0].rows.get("second") == "2", "the row")
    finding(other, "node_impaired", cluster.name(leader), "source unusable")
    set_outage(services[leader], False)
    until(lambda: "source unusable" not in str(findings(other)), "a probe to find the database")


def test_leader_whose_database_is_read_only_yields(scene, is_timed):
    cluster = Cluster(scene)
    services = start_with_database_each(scene, cluster, write="behind")
    leader = int(cluster.calm().status(0)["leaders"][0][-1]) - 1
    other = cluster.nodes[leader - 1]
    services[leader].statuses["PUT"] = 503
    assert ask(other, "MSET", "t:a", 1, "t:b", 1) == "OK"
    until(lambda: "a" in services[0].rows, "another leader to store the first row", heal_limit_s(is_timed))
    finding(other, "node_impaired", cluster.name(leader), "source unusable")
    services[leader].statuses.clear()
    ctl(other, "cluster", "rebalance")
    until(lambda: cluster.status(0)["leaders"][0] == cluster.name(leader), "the leadership to return at once", 30)


def count_requests(service, method):
    return sum(request[0] == method for request in service.requests)


def test_rows_that_always_fail_do_not_drive_off_the_next_leader(scene):
    cluster = Cluster(scene)
    services = start_with_database_each(scene, cluster, write="behind")
    term = cluster.calm().status(0)["terms"][0]
    for service in services:
        service.statuses.update({("PUT", "a"): 500, ("PUT", "b"): 500})
    assert ask(cluster.nodes[0], "MSET", "t:a", 1, "t:b", 1) == "OK"
    until(lambda: cluster.status(0)["terms"][0] > term, "the first leader to yield", 60)
    second = services[int(cluster.ready().status(0)["leaders"][0][-1]) - 1]
    until(lambda: count_requests(second, "GET") > 12, "the next to try for longer than it takes to yield", 120)
    assert cluster.status(0)["terms"][0] == term + 1


@pytest.mark.long
@pytest.mark.timeout(420)
def test_a_database_that_is_read_only_for_all_moves_the_leader_twice(scene):
    cluster = Cluster(scene)
    services = start_with_database_each(scene, cluster, write="behind")
    before = cluster.calm().status(0)
    for service in services:
        service.statuses["PUT"] = 503
    ids, end_s = itertools.count(), time.monotonic() + 100  # The first leader's pause would be over by then.

    def has_written_long_enough():
        ask(cluster.nodes[0], "SET", f"t:{next(ids) % 100}", 1)
        return time.monotonic() > end_s
    until(has_written_long_enough, "the end of the outage", 120)
    assert cluster.status(0)["terms"][0] == before["terms"][0] + 2
    for service in services:
        service.statuses.clear()
    until(lambda: cluster.status(0)["leaders"] == before["leaders"], "the leadership to return by itself", 200)


def test_a_row_that_always_fails_is_no_outage(scene):
    """It is the only row that the nodes have ever used."""
    cluster = Cluster(scene)
    services = start_with_database_each(scene, cluster, write="behind")
    before = cluster.calm().status(0)["terms"]
    for service in services:
        service.statuses.update({("GET", "bad"): 500, ("PUT", "bad"): 500})
    leader = int(cluster.status(0)["leaders"][0][-1]) - 1
    assert ask(cluster.nodes[leader], "GET", "t:bad").startswith("IOERR")
    assert ask(cluster.nodes[leader], "SET", "t:bad", 1) == "OK"
    until(lambda: count_requests(services[leader], "GET") > 12,
          "the leader to try for longer than it takes to yield", 120)
    assert cluster.status(0)["terms"] == before and "node_impaired" not in str(findings(cluster.nodes[0]))


def test_a_database_that_is_down_for_all_moves_the_leader_twice(scene):
    cluster = Cluster(scene)
    services = start_with_database_each(scene, cluster, write="behind")
    term = cluster.calm().status(0)["terms"][0]
    for service in services:
        set_outage(service, True)
    assert ask(cluster.nodes[0], "SET", "t:a", 1) == "OK"
    until(lambda: min(count_requests(service, "GET") for service in services) > 12,
          "each node to try for longer than it takes to yield", 90)
    assert cluster.status(0)["terms"][0] == term + 2
    assert not any("readiness withdrawn" in node.log() for node in cluster.nodes)


def test_a_member_without_a_source_does_not_lead(scene):
    cluster, service = Cluster(scene), RowService(scene, a="row")
    for i in range(3):
        cluster.start(i, **service.section())
    preferred = int(cluster.ready().calm().status(0)["leaders"][0][-1]) - 1
    other = cluster.nodes[preferred - 1]
    cluster.stop(preferred)
    cluster.start(preferred)
    until(lambda: "TRYAGAIN this node" in str(cluster.is_ready(cluster.nodes[preferred])
                                              and ask(cluster.nodes[preferred], "GET", "t:a")), "the node to refuse")
    finding(other, "node_impaired", cluster.name(preferred), "source unusable")
    assert cluster.status(0)["leaders"][0] != cluster.name(preferred) and ask(other, "GET", "t:a") == b"row"
    assert is_ready(cluster.nodes[preferred])


def test_cache_node_without_its_database_withdraws(scene, is_timed):
    """A single row that fails is no reason to withdraw."""
    cluster = cache_cluster(scene, **partitions_for_tsan())
    services = start_with_database_each(scene, cluster)
    balanced(cluster)
    services[1].statuses["GET", "bad"] = 500
    assert ask(cluster.nodes[1], "GET", "t:good") is None and ask(cluster.nodes[1], "GET", "t:bad").startswith("IOERR")
    set_outage(services[0], True)
    assert ask(cluster.nodes[0], "GET", "t:a").startswith("IOERR")
    until(lambda: "cannot reach the database" in cluster.nodes[0].http("/readyz")[1], "the node to withdraw",
          heal_limit_s(is_timed))
    assert [is_ready(node) for node in cluster.nodes] == [False, True, True]
    set_outage(services[0], False)
    until(lambda: is_ready(cluster.nodes[0]), "the node to return without any client", 60)


# ---- circuit breakers ----

@on(replicated, cache_mode)
def test_breaker_of_an_idle_peer(scene, mode):
    """The connection to a paused peer stays open, as at the beginning of a partition."""
    cluster = mode.cluster(scene).start_all()

    def await_breaker(state, name):
        until(lambda: cluster.nodes[0].metrics().get('loomcache_circuit_breaker_state{peer="node-3"}') == state
              and cluster.status(0)["nodes"]["node-3"]["breaker"] == name, f"the breaker to be {name}")
    await_breaker(0, "closed")
    cluster.pause(2)
    await_breaker(1, "open")
    cluster.resume(2)
    await_breaker(0, "closed")
    cluster.kill(2)
    await_breaker(1, "open")


# ---- graceful stops ----

LIBRARY = "#!lua name=l\nredis.register_function('f', function() return 1 end)"
# Each of these lists has a client of its own, so that a command that waits does not hide the others.
WORKLOADS = [
    [("CLIENT", "LIST")],
    [("CLIENT", "KILL", "ID", 1), ("CLIENT", "UNBLOCK", 1), ("CLIENT", "KILL", "ADDR", "192.0.2.1:1")],
    [("LOOM.DOCTOR",), ("LOOM.CONFIG",), ("HOTKEYS", "GET"), ("CLUSTER", "SHARDS"), ("INFO",)],
    [("PUBLISH", "c", "m"), ("SPUBLISH", "c", "m"), ("PUBSUB", "NUMSUB", "c"), ("PUBSUB", "CHANNELS")],
    [("SCRIPT", "LOAD", "return 1"), ("SCRIPT", "EXISTS", "a" * 40), ("SCRIPT", "FLUSH"),
     ("FUNCTION", "LOAD", "REPLACE", LIBRARY), ("FCALL", "f", 1, "k"), ("FUNCTION", "LIST")],
    [("ACL", "SETUSER", "ada", "on"), ("ACL", "SETUSER", "ada", "off"), ("ACL", "LIST")],
    [("DBSIZE",), ("KEYS", "*"), ("SCAN", 0), ("RANDOMKEY",), ("MGET", *"abcdefgh"), ("FLUSHALL",)],
    [("CLUSTER", "SLOTS"), ("DBSIZE",), ("SCAN", 0), ("RANDOMKEY",)],
    [("CLUSTER", "SLOTS"), ("MULTI",), ("DBSIZE",), ("EXEC",)],
    [words for key in "abcdefgh" for words in (("INCR", key), ("GET", key), ("EVAL", "return 1", 1, key))],
    [("BLPOP", f"list{i}", .02) for i in range(8)],
]


def errors_until(is_over, node, workload):
    errors = []
    with node.wire(limit_s=60) as wire:
        while not is_over.is_set():
            errors += [(words[:2], reply) for words in workload if isinstance(reply := wire.ask(*words), Refused)]
    return errors


@on(replicated, cache_mode, sharded_on_four)
def test_a_graceful_restart_causes_no_error_elsewhere(scene, mode):
    cluster = mode.cluster(scene).start_all()
    until(lambda: ask(cluster.nodes[0], "ACL", "SETUSER", "ada", "on") == "OK", "the first user")
    for i in range(3):
        settle = Cluster.calm if mode.has_wal else balanced
        settle(cluster)
        is_over = threading.Event()
        with cluster.nodes[i].wire() as idle, concurrent.futures.ThreadPoolExecutor(len(WORKLOADS)) as pool:
            assert idle.ask("PING") == "PONG"  # This client prolongs the drain.
            jobs = [pool.submit(errors_until, is_over, cluster.nodes[i - 1], workload) for workload in WORKLOADS]
            try:
                cluster.stop(i)
                cluster.start(i)
                cluster.ready()
            finally:
                is_over.set()
            assert [error for job in jobs for error in job.result()] == []


@pytest.mark.timing
def test_a_lost_connection_ends_the_wait_for_an_answer(scene):
    """The node may have executed CLIENT KILL before it crashed."""
    cluster = Cluster(scene).start_all()
    lead(cluster, 0)
    with cluster.nodes[0].wire() as listing, cluster.nodes[0].wire() as killing:
        cluster.pause(2)
        listing.send(command("CLIENT", "LIST"))
        killing.send(command("CLIENT", "KILL", "ID", 1))
        until(lambda: all(name in ask(cluster.nodes[0], "CLIENT", "LIST", "LOCAL")
                          for name in (b"cmd=client|kill", b"cmd=client|list")), "the questions to be sent")
        cluster.kill(2)
        assert b"cmd=client|list" in listing.reply() and killing.reply().startswith("UNCERTAIN")
