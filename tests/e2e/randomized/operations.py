"""This module has the work of an operator. Clients and faults continue meanwhile, except inside run.quiet()."""
import contextlib

from kit.cluster import Cluster
from kit.pressure import MIB
from kit.wire import Closed
from randomized import operation
from randomized.client import failed, is_transient
from randomized.configurations import CACHE, FLUSHED, MAIN, MODELED, evicting_policy
from randomized.deployment import Unavailable, ask, control, info, view
from randomized.faults import restart_nodes
from randomized.greedy_clients import ABORTS, DAMAGES, delete, fill, lua
from randomized.model import now
from randomized.sources import delaying_writes, sources_off


def is_replicated(config):
    return config.mode == "cluster"


def kept_keys(client, dbs=MODELED):
    """Returns the keys that have no TTL, and that only the model's clients and fill() write."""
    return {(db, key) for db in dbs for key in client.insist(db, "KEYS", "kept:*")}


def populate(run, client, dbs=MODELED):
    """Fills the memory and the tier. A database that cannot evict keeps some free space."""
    config = run.config
    stored_bytes = int((config.storage__max_stored or "0").removesuffix("MiB")) * MIB
    for db, n_bytes in ((CACHE, 8 * MIB), (MAIN, run.max_memory * 5 // 4 + stored_bytes * 3 // 4)):
        if db in dbs:
            keys = fill(client, db, n_bytes, client.size(n_bytes // 6000, n_bytes // 500))
            if not config.evicts(db):
                delete(client, db, keys[::2])


@contextlib.contextmanager
def keeping_keys(run, client, action):
    """Checks that a block inside run.quiet() loses no key and adds none, whatever the eviction policy is."""
    began, generations = now(), run.retry(run.deployment.generations)
    before = kept_keys(client)
    run.note(f"used_memory is {[run.retry(info, node)['used_memory'] for node in run.deployment.nodes()]}")
    yield
    after = kept_keys(client)
    assert after <= before, f"keys appeared after {action}: {sorted(after - before)[:5]}"
    if generations == run.retry(run.deployment.generations):
        lost = sorted(key for key in before - after if not run.model.was_disturbed(key[0], began))
        assert not lost, f"keys vanished after {action}: {len(lost)} of {len(before)}, such as {lost[:3]}"
        run.count("checked", "keys kept", len(before))


@operation
def aborted_command(run, client):
    """An aborted command must leave no change of a key or a setting, no eviction and no message."""
    rng = client.rng
    growth = [("SETRANGE", f"{{0}}aborted{i}", run.max_memory // 40, "x") for i in range(rng.randint(12, 36))]
    effects = [("PUBLISH", "aborted", "message"), ("CONFIG", "SET", "slowlog-max-len", 7)]
    with run.quiet(), client.any_node().wire() as listener:
        listener.ask("PSUBSCRIBE", "*aborted*")
        # A policy's tables can grow beyond the limit, and the next write to the partition then evicts, as in Redis.
        for db in MODELED:
            delete(client, db, fill(client, db, 60_000, 150))
        client.insist(MAIN, "DEL", "{0}watched")
        replies = client.pipeline(MAIN, [("WATCH", "{0}watched"), ("SET", "{0}watched", 1)])
        run.settle()
        with keeping_keys(run, run.client("observer"), "an aborted command"):
            if replies == ["OK", "OK"]:
                reply = client.transaction(MAIN, effects + growth)
                assert reply is None or is_transient(reply), f"EXEC ignored WATCH: {reply}"
            client.close()
            if run.config.server__transaction_max == "4MiB" and not run.config.storage__compress:
                reply = client.transaction(MAIN, effects + growth)
                run.note(f"EXEC: {reply}")
                if not failed(reply):  # The memory limit has refused single commands, and the others have run.
                    client.insist(MAIN, "CONFIG", "SET", "slowlog-max-len", 128)
                    client.insist(MAIN, "DEL", *(words[1] for words in growth))
                    return False
            script = f"{lua(effects[:1])} {rng.choice((lua(growth), *DAMAGES))} {rng.choice(ABORTS)}"
            run.note(f"{script[-200:]}: {client.ask(MAIN, 'EVAL', script, 1, '{0}')}")
        assert not client.insist(MAIN, "KEYS", "*aborted*"), "an aborted command left keys"
        for node in run.deployment.nodes():
            assert run.retry(ask, node, "CONFIG", "GET", "slowlog-max-len")[1] != b"7", "an aborted EXEC ran CONFIG SET"
        with contextlib.suppress(Closed, OSError):
            reply = listener.ask("PING")
            assert reply[0] != b"pmessage", f"an aborted command sent a message: {reply}"
    return True


def flush_like_a_cluster_client(run, client, words):
    """Sends the command to one node after the other while leaders move. Returns the replies."""
    replies = []
    with run.deployment.lock:
        for node in run.deployment.nodes():
            client.connect(MAIN, node)
            replies.append(client.pipeline(MAIN, [("CLUSTER", "SLOTS"), words])[1] if client.wire else None)
            client.close()
            if is_replicated(run.config):
                move_leaders(run, client)
    return replies


@operation
def flush(run, client):
    rng = client.rng
    dbs = rng.choice((MODELED, MODELED, (rng.choice(MODELED),)))
    words = ("FLUSHALL" if dbs[1:] else "FLUSHDB", rng.choice(("SYNC", "ASYNC")))
    markers = [f"marker:{rng.random()}" for _ in range(100)]
    markers = [key for key, reply in zip(markers, client.pipeline(dbs[0], [("SET", key, 1) for key in markers]))
               if reply == "OK"]
    with run.model.losing(dbs) as loss:
        if run.config.has_peers and dbs[1:] and rng.random() < 0.7:
            replies = flush_like_a_cluster_client(run, client, words)
        else:
            replies = [client.ask(dbs[0], *words)]
        run.note(f"{words} of {dbs}: {replies}")
        if set(replies) != {"OK"}:
            with run.quiet():  # A flush whose outcome is unknown must not take effect after this period.
                client.insist(dbs[0], *words)
        loss.is_complete = True
    n_left = client.insist(dbs[0], "EXISTS", "absent", *markers)
    assert n_left == 0, f"keys survived a flush: {n_left} of {len(markers)}, after {words}: {replies}"
    populate(run, client, dbs)


@operation(when=lambda config: config.evicts(MAIN))
def swap_policy(run, client):
    policy = evicting_policy(client.rng)

    def is_swapped():
        if all(info(node)["eviction_policy"] == policy for node in run.deployment.nodes()):
            return True
        ask(client.any_node(), "PLUGIN", "SWAP", "eviction", policy)  # One node is enough, also in a cluster.
        return False
    run.until(is_swapped, f"the swap to {policy}")
    run.until(lambda: not any(info(node)["eviction_swap_left"] for node in run.deployment.nodes()), "the swap to end")


@operation(when=lambda config: not config.has_peers and not config.database_limits)
def swap_databases(run, client):
    """Swaps databases of the model. The workload examples swaps two others in every configuration."""
    if {run.config.of_source(name, "database") for name in run.config.source_names} & {MAIN, CACHE}:
        assert failed(client.ask(MAIN, "SWAPDB", MAIN, CACHE)), "the database of a source was swapped"
        return
    with run.quiet(), keeping_keys(run, client, "two swaps"):
        before = {key for _, key in kept_keys(client, [MAIN])}
        client.insist(MAIN, "SWAPDB", MAIN, CACHE)
        assert {key for _, key in kept_keys(client, [CACHE])} == before, "SWAPDB did not move all keys"
        client.insist(MAIN, "SWAPDB", MAIN, CACHE)


@operation
def compact_after_mass_deletion(run, client):
    fill(client, MAIN, run.max_memory, client.size(1000, 12_000))
    delete(client, MAIN, [key for i, key in enumerate(client.insist(MAIN, "KEYS", "kept:bulk:*")) if i % 10])

    def is_compact(figures):
        return figures["arena_fragmented_bytes"] < figures["used_memory_dataset"] // 2 + 16 * MIB
    run.sleep(1)
    run.until(lambda: all(is_compact(info(node)) for node in run.deployment.nodes()), "compaction")
    populate(run, client, [MAIN])


@operation(when=lambda config: config.has_wal)
def snapshot(run, client):
    """A snapshot must finish under any workload. Only the end of its process may abort it."""
    node, name = client.any_node(), client.rng.choice(("BGSAVE", "BGREWRITEAOF", "SAVE"))
    n_before = node.log().count("snapshot complete")

    def has_ended():
        if node not in run.deployment.nodes() or node.log().count("snapshot complete") > n_before:
            return True
        if not info(node)["rdb_bgsave_in_progress"] and client.connect(MAIN, node):
            client.ask(MAIN, name)
        assert node.log().count("snapshot aborted") < n_aborted + 10, f"snapshots do not finish: {node.name}"
        return False
    n_aborted = node.log().count("snapshot aborted")
    run.until(has_ended, f"a snapshot of {node.name}")
    return node in run.deployment.nodes()


@operation(when=lambda config: config.has_wal)
def snapshot_during_flushes(run, client):
    """Flushes follow each other so closely that even a short snapshot overlaps with one.

    Only a member that discards its copy of a group may cancel a snapshot.
    """
    node = client.any_node()

    def counts():
        log = node.log()
        return log.count("snapshot complete"), log.count("snapshot aborted: the data was cleared")

    def has_ended():
        if client.connect(FLUSHED, node):
            client.ask(FLUSHED, "BGSAVE")
            client.pipeline(FLUSHED, [("SET", "flushed", 1), ("FLUSHDB", client.routes.choice(("SYNC", "ASYNC")))])
            for _ in range(30):
                if not client.wire or failed(client.ask(FLUSHED, "FLUSHDB", "ASYNC")):
                    break
                run.sleep(0.003)
        n_complete, n_canceled = (n - n_before for n, n_before in zip(counts(), before))
        assert n_canceled < (10 if run.config.has_peers else 1), f"snapshots do not finish: {node.name}"
        return n_complete >= 3 or node not in run.deployment.nodes()
    before = counts()
    run.until(has_ended, f"snapshots of {node.name} during flushes")
    return node in run.deployment.nodes()


def attempt_backup(run, client):
    file = run.scene.directory / "backup"
    file.unlink(missing_ok=True)
    control(client.any_node(), "backup", file)
    return file


def take_backup(run, client):
    return run.until(lambda: attempt_backup(run, client), "a backup")


@operation(when=lambda config: config.has_wal)
def backup(run, client):
    """loomctl verifies the file. Faults may interrupt two attempts, but they can come faster than a backup ends."""
    for _ in range(2):
        with contextlib.suppress(Unavailable):
            return attempt_backup(run, client)
    with run.deployment.lock:
        return take_backup(run, client)


@operation(when=lambda config: config.has_wal)
def backup_and_restore(run, client):
    deployment = run.deployment
    with run.quiet(), delaying_writes(run, client) as end_delay, keeping_keys(run, client, "a restore"):
        file = take_backup(run, client)
        for i in deployment.members:
            deployment.stop(i)
            deployment.erase(i)
        end_delay()
        # With up to three nodes, each holds all keys, so one of them can start from the backup.
        from_directory = len(deployment.members) <= 3 and client.rng.random() < 0.5
        if from_directory:
            control(client.any_node(), "restore", file, deployment.path(deployment.members[0]))
            deployment.start(deployment.members[0], keeps_limit=True)
            run.until(deployment.is_serving, "the restored node")
        for i in deployment.members[from_directory:]:
            deployment.start(i, keeps_limit=True)
        run.settle()
        if not from_directory:
            with sources_off(run, client):
                run.note(control(node := client.any_node(), "restore", file))
                # Only loomctl sends this command, so no client of the test can count it.
                if b"cmdstat_loom.adopt:" in run.retry(ask, node, "INFO", "commandstats"):
                    client.succeeded["loom.adopt"] += 1


@operation(when=is_replicated)
def split(run, client):
    n = 2 * len(run.until(lambda: view(client.any_node())["groups"], "the groups"))
    if n > 16:
        return False
    run.until(lambda: len(view(node := client.any_node())["groups"]) >= n
              or not ask(node, "LOOM.CLUSTER", "GROUPS", n), f"the split into {n} groups")
    run.deployment.changed_settings["cluster__groups"] = n  # A restore needs a new cluster of this shape.
    return True


@operation(when=is_replicated)
def move_leaders(run, client):
    n_moved = 0
    with contextlib.suppress(Unavailable):
        for group in view(client.any_node())["groups"]:
            target = client.routes.choice(group["voters"] or [""])
            n_moved += client.ask(MAIN, "LOOM.CLUSTER", "TRANSFER", group["group"], target) == "OK"
    run.sleep(0.2)
    return n_moved > 0


@operation(when=lambda config: config.has_peers)
def add_node(run, client):
    """The groups must finish moving under the workload. Faults go on at first."""
    with run.deployment.lock:
        run.deployment.joining = set(run.deployment.add(1))
        if not run.deployment.joining:
            return False
    run.sleep(1)
    with run.deployment.lock:
        run.deployment.joining = set()
        run.until(run.deployment.is_calm, "the groups to move to a new node")
    return True


def shorten_discovery_lists(run):
    """Restarts the nodes of a cache cluster, as its guide prescribes after one node has stopped permanently."""
    deployment = run.deployment
    run.until(deployment.is_serving, "service without the stopped node")
    for i in deployment.members:
        restart_nodes(run, [i], is_graceful=True)
        run.until(lambda: Cluster.is_ready(deployment.running[i]), "a node with a shorter list to be ready")
        run.until(deployment.is_serving, "service after a restart with a shorter list")


@operation(when=lambda config: config.has_peers)
def remove_node(run, client):
    deployment = run.deployment
    if len(deployment.members) == 3:
        add_node(run, client)
    with deployment.lock:
        run.until(deployment.is_calm, "the groups to stop moving")
        i = client.rng.choice(deployment.members)
        deployment.members = [k for k in deployment.members if k != i]
        name, other = deployment.cluster.name(i), deployment.running[deployment.members[0]]
        if is_replicated(run.config):
            run.until(lambda: name not in [peer["name"] for peer in view(other)["nodes"]]
                      or not ask(other, "LOOM.CLUSTER", "REMOVE", name), f"the removal of {name}")
        deployment.stop(i, is_graceful=True)
        deployment.erase(i)
        if not is_replicated(run.config):
            shorten_discovery_lists(run)
        run.until(deployment.is_calm, f"the groups to move away from {name}")
