"""This module checks the placement of replicas in zones."""
from kit.cluster import as_map, status
from kit.doctor import report

READER = {"node__role": "reader"}


def ask(cluster, i, *words):
    with cluster.nodes[i].wire(limit_s=30) as wire:
        return wire.ask(*words)


def view(cluster, i=0):
    with cluster.nodes[i].wire(limit_s=30) as wire:
        said = status(wire)
        flat = wire.ask("LOOM.CLUSTER", "STATUS")
    return {**said, "registry": as_map(flat[flat.index(b"registry") + 1][0])}


def doctor(cluster, i=0):
    return report(cluster.nodes[i])


def zone_of(name):
    return "abc"[(int(name.removeprefix("node-")) - 1) % 3]


def is_spread(cluster):
    said = view(cluster)
    groups = [*said["groups"], said["registry"]]
    return all(sorted(map(zone_of, group["voters"])) == ["a", "b", "c"] for group in groups)
