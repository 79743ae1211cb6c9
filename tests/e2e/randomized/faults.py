"""This module injects faults, one at a time. The caller holds the lock of the deployment."""
import contextlib
import os
import time

from randomized import fault
from randomized.client import failed
from randomized.configurations import MAIN, MODELED
from randomized.deployment import NODES_MAX, Unavailable, ask, findings
from randomized.model import Loss, now

NAMED_WITHIN_S = 15
LOST = "node_unreachable", "node_suspected", "node_silent"


def last(run, client, seconds, checks, culprits, witnesses=None):
    """Lets a fault last for some seconds or, half of the time, until a witness names a culprit with one of the checks.

    The witnesses are the other members by default, except those that may not have joined yet. A node without peers has
    none for its own end.
    """
    deployment, began, seen = run.deployment, time.monotonic(), []
    witnesses = witnesses or [i for i in deployment.members if i not in culprits and i not in deployment.joining]
    if not witnesses or client.rng.random() < 0.5 or deployment.joining.intersection(culprits):
        return run.sleep(seconds)
    names = [deployment.cluster.name(i) for i in culprits]

    def is_named(one):
        return one["check"] in checks and (one["node"] in names or not run.config.has_peers)
    while not any(map(is_named, seen)):
        run.sleep(0.2)
        assert time.monotonic() < began + NAMED_WITHIN_S, f"the doctor does not name {names} in {checks}: {seen}"
        # As the remedy says, a lost node that still runs is asked itself.
        lost = [i for i in witnesses for one in seen
                if i in culprits and one["check"] in LOST and one["node"] == deployment.cluster.name(i)]
        with contextlib.suppress(Unavailable):
            seen = findings(deployment.running[client.rng.choice(lost or witnesses)])
    run.note(f"the doctor has named {names} after {time.monotonic() - began:.1f} s")
    return run.count("checked", "faults named by the doctor")


def restart_nodes(run, numbers, is_graceful=False, meanwhile=lambda: None):
    with run.model.losing(() if run.config.has_wal else MODELED):
        for i in numbers:
            run.deployment.stop(i, is_graceful)
        if run.config.has_peers:
            meanwhile()
        for i in numbers:
            run.deployment.start(i)
    if not run.config.has_wal:
        run.is_empty = True


def any_member(run, client):
    return client.rng.choice(run.deployment.members)


@fault
def kill(run, client):
    killed = [any_member(run, client)]
    restart_nodes(run, killed, meanwhile=lambda: last(run, client, client.rng.uniform(0, 2), LOST, killed))


@fault
def restart(run, client):
    restart_nodes(run, [any_member(run, client)], is_graceful=True)


@fault(when=lambda config: config.has_peers)
def kill_several(run, client):
    members = run.deployment.members
    killed = client.rng.sample(members, client.rng.randint(2, len(members)))
    restart_nodes(run, killed, meanwhile=lambda: last(run, client, 0, LOST, killed))


@fault
def pause(run, client):
    member = any_member(run, client)
    node = run.deployment.running[member]
    run.note(f"pausing {node.name}")
    node.pause()
    last(run, client, client.rng.uniform(0.1, 3 if run.config.has_peers else 1), LOST, [member])
    node.resume()


@contextlib.contextmanager
def cut_off(run, side):
    run.note(f"cutting off {[run.deployment.cluster.name(i) for i in side]}")
    for i in side:
        run.deployment.network.cut(i, set(range(NODES_MAX)) - set(side))
    yield
    run.deployment.network.heal()


@fault(when=lambda config: config.has_peers)
def partition(run, client):
    side = client.rng.sample(run.deployment.members, client.rng.randint(1, 2))
    with cut_off(run, side):
        last(run, client, client.rng.uniform(1, 3), LOST, side)


@fault(when=lambda config: config.has_peers)
def one_way_partition(run, client):
    pair = client.rng.sample(run.deployment.members, 2)
    run.deployment.network.lose(*pair)
    last(run, client, client.rng.uniform(1, 3), LOST, pair, run.deployment.members)
    run.deployment.network.heal()


@fault(when=lambda config: config.mode == "cache")
def growth_during_partition(run, client):
    """The nodes on one side start with a longer discovery list than the other side knows."""
    members = client.rng.sample(run.deployment.members, len(run.deployment.members))
    with cut_off(run, members[1:]):
        run.deployment.add(2)
        restart_nodes(run, members[:1])
        run.sleep(6)


@fault(when=lambda config: config.has_wal)
def disk_stall(run, client):
    member = any_member(run, client)
    switch = run.deployment.path(member, ".stall")
    run.note(switch.name)
    # A node that stalls while it opens its data directory has no port yet, and may be unknown to the others.
    has_started = "Ready to accept connections" in run.deployment.running[member].log()
    switch.touch()
    if has_started:
        last(run, client, client.rng.uniform(0.5, 4), ["disk_stalled"], [member], run.deployment.members)
    else:
        run.sleep(client.rng.uniform(0.5, 4))
    switch.unlink()


@fault(when=lambda config: config.storage__backend == "file")
def damaged_tier(run, client):
    """Without a WAL, the node drops a damaged value when it reads it, which can be at any later time.

    With a WAL it loses nothing. A snapshot or a restart repairs the values that no command has read, before the next
    fault.
    """
    if not run.config.has_wal:
        run.model.losses.append(Loss(MODELED, now()))
    member, n_damaged = any_member(run, client), 0
    run.damaged.add(run.deployment.cluster.name(member))
    for path in run.deployment.path(member, ".tier").glob("*"):  # A starting node has no directory yet.
        with contextlib.suppress(FileNotFoundError), open(path, "r+b") as file:
            if (n_bytes := path.stat().st_size) > 100_000:
                n_damaged += os.pwrite(file.fileno(), b"!", client.rng.randrange(50_000, n_bytes))
    if run.config.has_wal:
        run.sleep(client.rng.uniform(1, 4))
        if client.rng.random() < 0.3:
            restart_nodes(run, [member])
        else:
            run.until(lambda: client.connect(MAIN, run.deployment.running[member]) and client.ask(MAIN, "SAVE") == "OK",
                      "a snapshot after damage to the tier")
    if run.config.mode == "cluster":
        run.until(lambda: all(ask(node, "LOOM.CLUSTER", "CHECK")[0].startswith(b"ok")
                              for node in run.deployment.nodes()), "the repair of the damaged values")
    return n_damaged > 0


@fault
def disconnect_clients(run, client):
    return not failed(client.ask(MAIN, "CLIENT", "KILL", "TYPE", "normal"))
