"""This suite tests the advisor and traces, on one node and on a cluster.

Most tests read 600 keys in a loop from a cache of 500. LRU then always misses, LIRS misses about a fifth of the reads,
and twice the memory holds all keys. These differences are far larger than any error of the estimates."""
import contextlib
import itertools
import json
import pathlib
import random
import signal
import struct
import subprocess

import pytest

from kit import where
from kit.cache_cluster import cache_cluster
from kit.cluster import Cluster, lead
from kit.durable import Durable, ask_all
from kit.until import until

# The full CPU budget keeps a slow build from pausing the simulations.
SMALL = {"storage__max_items": 500, "storage__partitions": 4, "eviction__policy": "lru", "advisor__cpu_percent": 100}
KEYS = [f"secret-name-{i}" for i in range(600)]
FIXTURES = where.build() / "tests" / "fixtures"


def read_loop(reader, writer=None, keys=KEYS, value="secret-value"):
    """Reads each key once and writes the missing ones. A cluster may refuse some commands for a moment."""
    for at in range(0, len(keys), 50):
        batch = keys[at:at + 50]
        values = ask_all(reader, [("GET", key) for key in batch])
        missing = [key for key, found in zip(batch, values) if found is None]
        ask_all(writer or reader, [("SET", key, value) for key in missing])
        if writer and missing:  # A follower that lags would find keys that the leader has evicted.
            until(lambda key=missing[-1]: reader.ask("TYPE", key) == "string", "the reader to catch up")


def report(wire, *words):
    return json.loads(wire.ask("LOOM.ADVISOR", "REPORT", *words))


def ratios(advice):
    return {policy["name"]: policy["miss_ratio"] for policy in advice["policies"]}


def shows_the_loop(advice):
    curve = [point["miss_ratio"] for point in advice["curve"]]
    return (advice["state"] == "ready" and advice["miss_ratio"] > .8 and ratios(advice)["lirs"] < .5
            and len(curve) == 5 and curve[0] > .8 and curve[3] < .3)


def read_until(condition, what, reader, writer=None):
    until(lambda: read_loop(reader, writer, KEYS * 3) or condition(), what, 120)


def loomctl(node, *words):
    return subprocess.run([where.build() / "loomctl", "-p", str(node.port), *map(str, words)], text=True,
                          capture_output=True, timeout=120)


def check(*words):
    return subprocess.run([where.build() / "loomcache-check", *map(str, words)], text=True, capture_output=True,
                          timeout=120)


def has_advisor_thread(node):
    for path in pathlib.Path(f"/proc/{node.process.pid}/task").glob("*/comm"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # Other threads end during startup.
            if path.read_text() == "advisor\n":
                return True
    return False


# ---- advice ----------------------------------------------------------------------------------------------------------


def check_advice(node):
    wire = node.wire()
    assert "not enough traffic" in loomctl(node, "advise").stdout
    assert report(wire)["recommendation"] is None and not has_advisor_thread(node)
    plugins = wire.ask("PLUGIN", "LIST")
    read_until(lambda: shows_the_loop(report(wire)), "the estimates", wire)
    advice, text = report(wire), loomctl(node, "advise").stdout
    bundled = {path.stem.removeprefix("eviction_") for path in (where.build() / "plugins").glob("eviction_*.so")}
    assert set(ratios(advice)) == bundled - {"none"}
    assert [point["max_items"] for point in advice["curve"]] == [125, 250, 500, 1000, 2000]
    assert "1000 keys" in text and "in use  ####" in text and "run: loomctl plugin swap eviction" in text, text
    assert json.loads(loomctl(node, "advise", "--json").stdout)["scope"] == "node"
    assert node.metrics()['loomcache_advisor_miss_ratio{policy="lru",scale="2"}'] < .4
    assert 0 < wire.info()["advisor_memory"] < 16 << 20 and wire.ask("PLUGIN", "LIST") == plugins
    assert wire.ask(*advice["recommendation"]["command"].split()) == "OK"
    assert report(wire)["policy"] == advice["recommendation"]["policy"] != "lru"
    assert report(wire)["state"] == "collecting"
    read_until(lambda: report(wire)["state"] != "collecting", "the estimates for the new policy", wire)
    assert wire.ask("CONFIG", "RESETSTAT") == "OK"
    until(lambda: report(wire)["state"] == "collecting", "the reset")


def test_advice_in_memory(scene):
    check_advice(scene.node(**SMALL))


def test_advice_with_a_wal(scene):
    check_advice(Durable(scene, persistence__sync="never", **SMALL).start())


def test_a_database_with_its_own_limit_does_not_change_the_advice(scene):
    """Most reads of the node are hits in that database."""
    node = scene.node(**SMALL, storage__max_memory="64MiB", database_DOT_1__max_memory="16MiB")
    wire, own = node.wire(), node.wire()
    assert own.ask("SELECT", 1) == "OK"
    read_until(lambda: read_loop(own, keys=KEYS * 2) or shows_the_loop(report(wire)), "the estimates", wire)
    assert report(wire)["curve"][2]["max_memory"] == 48 << 20


def test_keys_without_a_ttl_take_up_space_under_a_volatile_policy(scene):
    wire = scene.node(**{**SMALL, "eviction__policy": "volatile-lru"}, advisor__enabled="false").wire()
    ask_all(wire, [("SET", f"kept:{i}", "v") for i in range(400)])
    assert wire.ask("CONFIG", "SET", "advisor.enabled", "true") == "OK"

    def needs_more_memory():
        for key in KEYS[:300]:
            if wire.ask("GET", key) is None:
                wire.ask("SET", key, "v", "EX", 3600)
        curve = [point["miss_ratio"] for point in report(wire)["curve"]]
        return curve and curve[2] > .8 and curve[3] < .3
    until(needs_more_memory, "estimates for the 100 keys that can be evicted", 60)


def test_a_recommended_limit_includes_the_limits_of_databases(scene):
    """The reads are uniformly random, so no policy is better than another."""
    wire = scene.node(storage__max_memory="64MiB", database_DOT_1__max_memory="63MiB", eviction__policy="lru",
                      advisor__cpu_percent=100).wire()

    def recommended():
        read_loop(wire, keys=random.choices(KEYS, k=2000), value="v" * 2500)
        advice = report(wire)["recommendation"] or {}
        return advice.get("action") == "memory" and advice["command"]
    assert until(recommended, "a recommendation", 60) in [f"CONFIG SET storage.max_memory {n << 20}" for n in (65, 67)]
    assert "leaves out the databases" in report(wire)["message"]


def test_each_reason_for_no_advice_frees_the_memory(scene):
    wire = scene.node(**SMALL, storage__max_memory=0).wire()
    for key, value, usual, state, words in [("advisor.enabled", "false", "true", "disabled", "advisor.enabled"),
                                            ("eviction.policy", "none", "lru", "disabled", "never evicts"),
                                            ("storage.max_items", 0, 500, "no_limit", "no memory limit")]:
        read_until(lambda: wire.info()["advisor_memory"] != 0, "the simulations", wire)
        assert wire.ask("CONFIG", "SET", key, value) == "OK"
        assert report(wire)["state"] == state and words in report(wire)["message"]
        until(lambda: wire.info()["advisor_memory"] == 0, "the simulations to end")
        assert wire.ask("CONFIG", "SET", key, usual) == "OK"


def test_another_policy_is_simulated_only_if_it_is_listed_and_passes_its_check(scene):
    wire = scene.node(**SMALL, plugins__load=f"{FIXTURES / 'wrong.so'}, {FIXTURES / 'v1.0_random.so'}").wire()
    assert "siev" in wire.ask("CONFIG", "SET", "advisor.policies", "siev")
    assert "never evicts" in wire.ask("CONFIG", "SET", "advisor.policies", "none")
    assert wire.ask("CONFIG", "SET", "eviction.wrong.how", "nonsense") == "OK"
    assert "pre-flight check failed" in wire.ask("CONFIG", "SET", "advisor.policies", "wrong")
    read_until(lambda: report(wire)["state"] == "ready", "the estimates", wire)
    assert not {"wrong", "random_c"} & set(ratios(report(wire)))
    assert wire.ask("CONFIG", "SET", "advisor.policies", "random_c") == "OK"
    read_until(lambda: "random_c" in ratios(report(wire)), "the listed policy", wire)


def test_the_policy_auto_is_refused_with_a_pointer_to_the_advisor(scene):
    wire = scene.node().wire()
    for words in [("CONFIG", "SET", "eviction.policy", "auto"), ("CONFIG", "SET", "maxmemory-policy", "volatile-auto"),
                  ("PLUGIN", "SWAP", "eviction", "auto")]:
        assert "loomctl advise" in wire.ask(*words)
    assert wire.info()["eviction_policy"] == "wtinylfu"
    node = scene.node(wait=False, eviction__policy="auto")
    assert node.ended() == 2 and "loomctl advise" in node.log(), node.log()


# ---- evidence --------------------------------------------------------------------------------------------------------


def check_no_early_advice(wire):
    """Reads all keys of a full cache in a loop. LRU with half of the limit misses each of these reads."""
    states = []

    def advice():
        read_loop(wire, keys=KEYS[:480])
        said = report(wire)
        states.append(said["state"])
        assert (said["recommendation"] is None) == (said["state"] != "ready"), said
        return said["recommendation"] and said
    said = until(advice, "advice", 120)
    assert len(states) * 480 >= 12_000 and said["recommendation"]["action"] == "keep", (states, said)
    assert said["curve"][1]["miss_ratio"] > .97, said


def test_no_early_advice_after_a_restart(scene):
    durable = Durable(scene, **SMALL)
    read_loop(durable.start().wire(), keys=KEYS[:480])
    check_no_early_advice(durable.restart().wire())


def test_provisional_figures_are_marked_in_every_output(scene):
    """The advisor is enabled on a full node. It later sees a flush."""
    node = scene.node(**SMALL, advisor__enabled="false")
    wire = node.wire()

    def check_marks():
        advice, text, metrics = report(wire), loomctl(node, "advise").stdout, node.metrics()
        assert advice["state"] == wire.info()["advisor_state"] == "provisional" and advice["recommendation"] is None
        assert advice["policies"] and advice["curve"] and "provisional" in advice["message"]
        assert text.startswith("PROVISIONAL") and "To apply" not in text, text
        assert metrics["loomcache_advisor_provisional"] == 1

    read_loop(wire, keys=KEYS[:480])
    assert wire.ask("CONFIG", "SET", "advisor.enabled", "true") == "OK"
    until(lambda: wire.info()["advisor_memory"] != 0, "the simulations")
    read_loop(wire, keys=KEYS[:480] * 6)
    until(lambda: report(wire)["state"] != "collecting", "the first figures")
    check_marks()
    read_until(lambda: report(wire)["state"] == "ready", "advice", wire)
    assert node.metrics()["loomcache_advisor_provisional"] == 0 and "PROVISIONAL" not in loomctl(node, "advise").stdout
    assert wire.ask("FLUSHALL") == "OK"
    check_marks()


def test_advice_to_halve_the_limit_predicts_its_cost(scene):
    """A tenth of the reads are for new keys, and the others for 45 hot keys."""
    wire, new = scene.node(**SMALL, storage__max_memory=0).wire(), itertools.count()

    def miss_ratio():
        before = wire.info()["keyspace_misses"]
        read_loop(wire, keys=[key for _ in range(20) for key in [*KEYS[:45], *itertools.islice(new, 5)]])
        return (wire.info()["keyspace_misses"] - before) / 1000

    def halving():
        miss_ratio()
        advice = report(wire)["recommendation"] or {}
        return advice.get("scale") == .5 and advice
    advice = until(halving, "advice to halve the limit", 120)
    assert wire.ask(*advice["command"].split()) == "OK" and report(wire)["recommendation"] is None
    assert abs(miss_ratio() - advice["miss_ratio"]) < .03


# ---- traces ----------------------------------------------------------------------------------------------------------


def record(node, path, reader, writer=None):
    """Records at least 6000 events with loomctl."""
    part = path.with_name(path.name + ".part")
    with subprocess.Popen([where.build() / "loomctl", "-p", str(node.port), "trace", path, "--duration=10min"],
                          text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as process:
        try:
            read_until(lambda: process.poll() is not None or part.exists() and part.stat().st_size > 30 * 12_000,
                       "the trace", reader, writer)
        finally:
            process.send_signal(signal.SIGTERM)
        output = process.communicate(timeout=60)[0]
    assert process.returncode == 0 and "loomcache-check --trace" in output, output


def replayed(*words, flags=()):
    done = check(*flags, "--trace", *words)
    assert done.returncode == 0, done.stderr
    rows = [line.split() for line in done.stdout.split("POLICY")[1].splitlines()[1:]]
    return {row[0]: [float(word) for word in row[1:6]] for row in rows}


def hashes_of(block):
    return {struct.unpack_from("<Q", block, at)[0] for at in range(60, len(block) - 4, 30)}


def test_a_trace_is_recorded_and_replayed(scene):
    node, path = scene.node(**SMALL), scene.directory / "trace"
    record(node, path, node.wire())
    data = path.read_bytes()
    assert data.startswith(b"LOOMTRAC\2\0\0\0") and b"secret" not in data
    table = replayed(path, FIXTURES / "wrong.so", "how=refuse")
    assert table["lru"][2] > .8 and table["lirs"][2] < .5 and table["lru"][3] < .3 and "wrong" in table, table
    limits = ",".join(f"{SMALL['storage__max_items'] * k // 4}keys" for k in (1, 2, 4, 8, 16))
    at_limits = replayed(path, flags=["--limits", limits, "--svg", scene.directory / "curves.svg"])
    assert at_limits["lru"] == table["lru"] and "lirs" in (scene.directory / "curves.svg").read_text()
    assert "limits in percent" in check("--trace", path, "--limits", "5%").stderr
    assert "invalid eviction victim" in check("--trace", path, FIXTURES / "wrong.so", "how=nonsense").stderr
    assert loomctl(node, "trace", path, "--duration", "1s").returncode == 1 and path.read_bytes() == data
    for damaged, words in [(data[:-1], "expected"), (data[:8] + b"\1" + data[9:], "version 1"),
                           (data[:70] + bytes([data[70] ^ 1]) + data[71:], "checksum"), (b"text", "loomctl trace")]:
        path.write_bytes(damaged)
        done = check("--trace", path)
        assert done.returncode == 1 and "invalid trace" in done.stderr and words in done.stderr, done.stderr


def test_each_trace_has_its_own_hashes_and_ends_with_its_connection(scene):
    node, seen = scene.node(**SMALL), []
    for _ in range(2):
        with node.wire() as wire, node.wire() as other:
            until(lambda: wire.ask("LOOM.ADVISOR", "TRACESTART", 1) == "OK", "the previous trace to end", 20)
            assert "already recording" in other.ask("LOOM.ADVISOR", "TRACESTART")
            assert "records no trace" in other.ask("LOOM.ADVISOR", "TRACEREAD")
            read_loop(other)
            seen.append(hashes_of(wire.ask("LOOM.ADVISOR", "TRACEREAD")))
    assert len(seen[0]) == len(seen[1]) == len(KEYS) and not seen[0] & seen[1]


# ---- clusters --------------------------------------------------------------------------------------------------------


def started(scene, **options):
    cluster = Cluster(scene, 3, persistence__sync="never", **SMALL, **options)
    cluster.start_all()
    cluster.ready()
    return cluster, [node.wire(limit_s=60) for node in cluster.nodes]


@pytest.mark.slow
def test_a_cluster_counts_readonly_reads(scene):
    cluster, wires = started(scene, cluster__groups=1)
    leader = int(cluster.calm().status(0)["leaders"][0][-1]) - 1
    reader = cluster.nodes[leader - 1].wire(limit_s=60)
    assert reader.ask("READONLY") == "OK"
    read_until(lambda: all(shows_the_loop(report(wire)) for wire in wires), "estimates on all nodes", reader,
               wires[leader])
    until(lambda: "following" in [report(wire, "LOCAL")["nodes"][0]["state"] for wire in wires], "a follower's state")


@pytest.mark.slow
def test_no_early_advice_from_a_new_leader(scene):
    cluster, wires = started(scene, cluster__groups=1)
    lead(cluster, 0)
    read_loop(wires[0], keys=KEYS[:480])
    lead(cluster, 1)
    check_no_early_advice(wires[2])


@pytest.mark.slow
def test_advice_in_cache_mode_waits_for_every_owner(scene):
    cluster = cache_cluster(scene, **SMALL)
    cluster.start_all()
    cluster.ready()
    wire = cluster.nodes[0].wire(limit_s=60)

    def states_behind_advice():
        read_loop(wire, keys=KEYS * 3)
        advice = report(wire)
        return advice["recommendation"] and [node["state"] for node in advice["nodes"]]
    assert until(states_behind_advice, "advice", 120) == ["ready"] * 3


@pytest.mark.slow
@pytest.mark.elections
def test_a_cluster_combines_the_groups_of_all_leaders(scene):
    cluster, wires = started(scene, cluster__groups=4)

    def is_combined():
        advice = report(wires[1])
        return shows_the_loop(advice) and sum(node["state"] == "ready" for node in advice["nodes"]) > 1

    def spread():
        for group in range(3):
            wires[0].ask("LOOM.CLUSTER", "TRANSFER", group, cluster.name(group))
        return len(set(cluster.status(0)["leaders"])) > 1

    until(spread, "several leaders", 60)
    read_until(is_combined, "the estimates of several leaders", wires[0])
    record(cluster.nodes[2], scene.directory / "trace", wires[0])
    table = replayed(scene.directory / "trace")
    assert table["lru"][1] > .8 and table["lru"][4] < .4, table


def test_the_report_mentions_databases_with_their_own_limit(scene):
    with scene.node(storage__max_memory="32MiB").wire() as wire:
        assert "own limit" not in report(wire)["message"]
        assert wire.ask("CONFIG", "SET", "database.1.max_memory", "8MiB") == "OK"
        assert report(wire)["message"].count("the databases that have their own limit.") == 1
