"""This module has the final checks. Deployment.check_processes() checks the memory and the exits all the time."""
import re
import time

from compare_redis import Differs

from kit.cluster import check_history
from kit.pressure import MIB, noise
from randomized import check, memcached, sources
from randomized.comparison import compare_with_valkey
from randomized.configurations import FLUSHED, MAIN, MODELED
from randomized.deployment import Unavailable, info, view
from randomized.workloads import read_documents, read_registers, write_bulk


@check
def every_node_returns_the_model(run, client):
    for node in run.deployment.nodes():
        for db in MODELED:
            some = [register for register in run.model.registers if register.db == db]
            run.until(lambda: client.connect(db, node) and read_registers(run, client, some), f"a read at {node.name}")
        if some := run.model.documents:
            run.until(lambda: client.connect(some[0].db, node) and read_documents(client, some), "a read of documents")


@check
def every_node_returns_the_items(run, client):
    memcached.check_items(run, client)


@check(when=sources.writes_rows)
def the_database_has_the_acknowledged_writes(run, client):
    sources.check_rows(run, client)


@check(when=sources.has_sources)
def every_node_follows_the_database(run, client):
    sources.check_feed(run, client)


@check
def values_are_intact(run, client):
    for db in MODELED:
        keys = client.insist(db, "KEYS", "kept:bulk:*")
        for key in client.rng.sample(keys, min(len(keys), 50)):
            value = client.insist(db, "GET", key)
            assert value in (None, noise(int(key.rpartition(b":")[2]))), f"a value is damaged: {key}: {value[:40]}"


@check
def history_is_linearizable(run, client):
    check_history(run.model.history)
    run.count("checked", "linearizable operations", len(run.model.history))


@check(when=lambda config: config.cgroup_mib and config.evicts(MAIN))
def full_nodes_take_other_sizes(run, client):
    run.until(lambda: time.monotonic() >= run.undisturbed_from, "the end of the last disturbance")
    for value_bytes in (client.size(5000, 12_000), client.size(20_000, 200_000)):
        for _ in range(run.max_memory // 4 // MIB):
            write_bulk(run, client, value_bytes, MIB)


@check(when=lambda config: config.evicts(MAIN))
def data_is_within_its_limit(run, client):
    """Without eviction, a script may leave more data, as in Redis. Restored keys may exceed the limit by 1/16."""
    factor = 1.07 if run.counts["operations"]["backup_and_restore"] else 1.01
    # In a container, a restart with another number of threads changes the limit.
    run.until(lambda: all(now["used_memory"] <= now["maxmemory"] * factor for now in map(info, run.deployment.nodes())),
              "used_memory to be within maxmemory")


@check(when=lambda config: config.has_wal)
def snapshots_end(run, client):
    run.until(lambda: not any(info(node)["rdb_bgsave_in_progress"] for node in run.deployment.nodes()), "the snapshots")


@check(when=lambda config: config.mode == "cluster")
def replicas_agree(run, client):
    """Compares each key on the voters of its group. Only a damaged node may have repaired a difference."""
    def differences(db):
        groups, keys = view(client.any_node())["groups"], client.insist(db, "KEYS", "*")
        copies = []
        for node in run.deployment.nodes():
            client.connect(db, node)
            copies.append(client.insist(db, "DEBUG", "DIGEST-VALUE", "absent", *keys)[1:])
        for key, *digests in zip(keys, *copies):
            present = [digest for digest in digests if int(digest, 16)]
            if len(set(present)) != 1 or len(present) != len(groups[0]["voters"]):
                raise Unavailable(f"{key[:80]} in database {db} has the digests {digests}")
        run.count("checked", "keys with equal replicas", len(keys))
    for db in range(FLUSHED + 1):
        run.until(lambda: not differences(db), "the replicas to agree")
    run.until(lambda: sum(info(node)["items"] for node in run.deployment.nodes())
              == 3 * sum(client.insist(db, "DBSIZE") for db in range(FLUSHED + 1)), "three copies of each key")
    for node in run.scene.nodes:
        found = re.search(r".*(quarantined|disputed).*", node.log())
        assert not found or node.name.split()[0] in run.damaged, f"replicas diverged: {node.name}: {found[0]}"


@check
def empty_nodes_work(run, client):
    """After a flush, nothing explains a refusal or an eviction, so replies must equal Valkey's in every mode."""
    def has_compared():
        generations = run.deployment.generations()
        try:
            counts.append(compare_with_valkey(run, client, MAIN))
        except Differs:
            if generations == run.retry(run.deployment.generations):
                raise
        return sum(counts) > 500
    counts = []
    client.insist(MAIN, "FLUSHALL", "SYNC")
    client.insist(MAIN, "SET", "last", noise(100_000))
    run.settle()
    run.until(has_compared, "a comparison with Valkey")
    run.count("checked", "replies like Valkey's", sum(counts))


@check
def the_doctor_finds_nothing(run, client):
    """This is the last check, because the flush before it has emptied the databases that were full."""
    if run.config.has_peers:  # After swap_policy, the doctor rightly notes that the files name another policy.
        client.insist(MAIN, "CONFIG", "RESET", "eviction.policy")
    run.until(run.deployment.is_healthy, "the findings to end")
