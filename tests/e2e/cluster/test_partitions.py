"""This suite tests real nodes under one-way and two-way network partitions, and with a flapping link.

Every node has clients, including the isolated node, which must not return stale data.
"""
import os
import random

import pytest

from kit.cluster import Clients, Cluster
from kit.network import Network
from kit.until import until

pytestmark = [pytest.mark.slow, pytest.mark.defaults("snapshot.entries")]

ENOUGH = 100  # Number of client operations between two fault events.
GROUPS = 16
LEADERLESS_S = 15  # No Raft group may be without a leader for longer, even on a busy machine.


def start(scene, **options):
    network = Network(scene, 3)
    return network, Cluster(scene, network=network, cluster__groups=GROUPS, **options).start_all()


def key_of_each_group(wire):
    keys = {}
    for i in range(1000):
        keys.setdefault(wire.ask("CLUSTER", "KEYSLOT", f"g{i}") * GROUPS // 16384, f"g{i}")
        if len(keys) == GROUPS:
            return [keys[group] for group in range(GROUPS)]
    raise AssertionError(f"of 1000 keys none is in some of the groups: {keys}")


def every_group_is_led(cluster, by, without=None):
    """Waits until node `by` sees a leader other than node `without` for every group, then writes to each group."""
    until(lambda: not {cluster.name(without) if without is not None else "", ""}
          & set(cluster.status(by)["leaders"]), "every group to have a leader", LEADERLESS_S)
    with cluster.nodes[by].wire(limit_s=30) as wire:
        for key in key_of_each_group(wire):
            until(lambda key=key: wire.ask("SET", key, "x") == "OK", f"{key} to be written",
                  LEADERLESS_S)


def lead_everything(cluster, i):
    """Makes node i the leader of every Raft group, by draining the other nodes."""
    with cluster.nodes[i].wire(limit_s=30) as wire:
        for k in range(len(cluster.nodes)):
            words = ("LOOM.CLUSTER", "DRAIN", cluster.name(k), "OFF" if k == i else "ON")
            until(lambda words=words: wire.ask(*words) == "OK", "it to be a member")
        until(lambda: cluster.status(i)["leaders"] == [cluster.name(i)] * GROUPS,
              f"{cluster.name(i)} to lead every group", 30)


@pytest.mark.elections
def test_leader_cut_off(scene):
    """If the leader of all groups is isolated, the others elect new leaders, and the old one serves no requests."""
    network, cluster = start(scene)
    with Clients(cluster) as clients:
        for i in range(2):
            lead_everything(cluster, i)
            clients.wait(ENOUGH)
            network.cut(i)
            every_group_is_led(cluster, by=2, without=i)
            clients.wait(ENOUGH)
            network.heal()
            cluster.ready()
            clients.wait(ENOUGH)
    clients.check()
    cluster.stop_all()


@pytest.mark.elections("2s")
@pytest.mark.timeout(120)
def test_follower_cut_off(scene):
    """Isolating and reconnecting a node that leads no group does not cause an election."""
    network, cluster = start(scene)
    cluster.calm()
    with Clients(cluster) as clients:
        lead_everything(cluster, 0)
        terms = cluster.status(0)["terms"]
        network.cut(1)
        clients.wait(ENOUGH)
        until(lambda: cluster.nodes[1].http("/readyz")[0] == 503, "it to notice")
        network.heal()
        cluster.ready()
        clients.wait(ENOUGH)
        assert cluster.status(0)["terms"] == terms, (cluster.status(0), terms)
    clients.check()
    cluster.stop_all()


@pytest.mark.elections
def test_one_direction(scene):
    """The test drops a leader's outgoing packets, then its incoming packets, then packets between just two nodes."""
    network, cluster = start(scene)
    with Clients(cluster) as clients:
        for leader, lost in ((0, ((0, 1), (0, 2))), (1, ((0, 1), (2, 1))), (2, ((2, 0),))):
            lead_everything(cluster, leader)
            clients.wait(ENOUGH)
            for of, to in lost:
                network.lose(of, to)
            every_group_is_led(cluster, by=(leader + 2) % 3, without=leader if len(lost) > 1 else None)
            clients.wait(ENOUGH)
            network.heal()
            cluster.ready()
            clients.wait(ENOUGH)
    clients.check()
    cluster.stop_all()


@pytest.mark.elections
def test_flapping_link(scene):
    network, cluster = start(scene)
    with Clients(cluster) as clients:
        for i in range(3):
            for _ in range(4):
                network.link(i, up=False)
                clients.wait(ENOUGH // 4)
                network.link(i, up=True)
                clients.wait(ENOUGH // 4)
            every_group_is_led(cluster, by=(i + 1) % 3)
        cluster.ready()
    clients.check()
    cluster.stop_all()


class Storm:
    """A Storm injects a sequence of faults into one or several nodes. A seed determines the sequence."""

    def __init__(self, network, cluster, seed):
        self.network, self.cluster, self.rng = network, cluster, random.Random(seed)
        self.done = []

    def isolate(self, i):
        self.network.cut(i)

    def part(self, i):
        self.network.cut(i, [(i + 1) % 3])

    def mute(self, i):
        for k in range(3):
            if k != i:
                self.network.lose(i, k)

    def deafen(self, i):
        for k in range(3):
            if k != i:
                self.network.lose(k, i)

    def flap(self, i):
        for up in (False, True, False, True):
            self.network.link(i, up)

    def kill(self, i):
        if self.cluster.nodes[i] is not None:
            self.cluster.kill(i)

    def pause(self, i):
        if self.cluster.nodes[i] is not None:
            self.cluster.pause(i)

    def strike(self):
        """Injects one to three faults together. A new fault may start before the previous one has ended."""
        for _ in range(self.rng.choice((1, 1, 2, 3))):
            what = self.rng.choice(("isolate", "part", "mute", "deafen", "flap", "kill", "pause"))
            i = self.rng.randrange(3)
            self.done.append(f"{what} {i}")
            getattr(self, what)(i)

    def calm(self):
        self.done.append("calm")
        self.network.heal()
        for i, node in enumerate(self.cluster.nodes):
            if node is None:
                self.cluster.start(i)
            else:
                self.cluster.resume(i)
        self.cluster.ready()


@pytest.mark.elections
@pytest.mark.long
def test_storm(scene):
    """After any sequence of faults the cluster recovers, and the history is linearizable."""
    seed = int(os.environ.get("LOOMCACHE_TEST_SEED", "0")) or random.randrange(1, 1 << 30)
    network, cluster = start(scene)
    storm = Storm(network, cluster, seed)
    try:
        with Clients(cluster, n=6, n_keys=12, moves=.01) as clients:
            for _ in range(25):
                storm.strike()
                clients.pass_by(storm.rng.randrange(3000) / 1000)
                if storm.rng.random() < .6:
                    storm.calm()
                    clients.wait(ENOUGH)
            storm.calm()
            clients.wait(ENOUGH)
        clients.check()
    except AssertionError as error:
        raise AssertionError(f"seed {seed}, after {', '.join(storm.done)}: {error}") from error
    cluster.stop_all()
