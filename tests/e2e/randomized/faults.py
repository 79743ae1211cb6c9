"""This module injects faults, one at a time. The caller holds the lock of the deployment."""
import contextlib
import os

from randomized import fault
from randomized.client import failed
from randomized.configurations import MAIN, MODELED
from randomized.deployment import NODES_MAX, ask
from randomized.model import Loss, now


def restart_nodes(run, numbers, is_graceful=False, down_s=0):
    with run.model.losing(() if run.config.has_wal else MODELED):
        for i in numbers:
            run.deployment.stop(i, is_graceful)
        run.sleep(down_s if run.config.has_peers else 0)
        for i in numbers:
            run.deployment.start(i)
    if not run.config.has_wal:
        run.is_empty = True


def any_member(run, client):
    return client.rng.choice(run.deployment.members)


@fault
def kill(run, client):
    restart_nodes(run, [any_member(run, client)], down_s=client.rng.uniform(0, 2))


@fault
def restart(run, client):
    restart_nodes(run, [any_member(run, client)], is_graceful=True)


@fault(when=lambda config: config.has_peers)
def kill_several(run, client):
    members = run.deployment.members
    restart_nodes(run, client.rng.sample(members, client.rng.randint(2, len(members))))


@fault
def pause(run, client):
    node = run.deployment.running[any_member(run, client)]
    run.note(f"pausing {node.name}")
    node.pause()
    run.sleep(client.rng.uniform(0.1, 3 if run.config.has_peers else 1))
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
    with cut_off(run, client.rng.sample(run.deployment.members, client.rng.randint(1, 2))):
        run.sleep(client.rng.uniform(1, 3))


@fault(when=lambda config: config.has_peers)
def one_way_partition(run, client):
    run.deployment.network.lose(*client.rng.sample(run.deployment.members, 2))
    run.sleep(client.rng.uniform(1, 3))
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
    switch = run.deployment.path(any_member(run, client), ".stall")
    run.note(switch.name)
    switch.touch()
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
    for path in run.deployment.path(member, ".tier").iterdir():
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
