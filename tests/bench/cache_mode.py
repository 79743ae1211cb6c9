"""The measurement "cache": cache mode, a Valkey cluster and memcached, each on three nodes with one thread.

Every node gets its own load generator, with keys that the node owns, as from a client that shards by itself. For the
two clusters, a hash tag in the key selects the node. One more row sends plain keys to one node, which forwards them.
"""
import itertools

import cluster
import load
import servers
from report import median, table
from servers import Server

ITEMS = 100000  # Items per node.
SHAPE = {"keys": ITEMS, "key_bytes": 16, "value_bytes": 64, "threads": 1}


def loomcache(bench):
    ports = cluster.port_pairs(3)
    peers = ", ".join(f"node-{k + 1}=127.0.0.1:{port}" for k, port in enumerate(ports))
    group = cluster.Group("loomcache, cache mode", [
        Server(bench, "loomcache", 1, 1024, port=port, label=f"loomcache, node {i + 1}",
               settings=[f"node.id=node-{i + 1}", "cluster.mode=cache", "cluster.host=127.0.0.1",
                         "discovery.plugin=static", f"discovery.static.nodes={peers}"])
        for i, port in enumerate(ports)])
    cluster.await_leaders(group)
    return group


def valkey(bench):
    members = [Server(bench, "valkey-1t", 1, 1024, port=port, more=["--cluster-enabled", "yes"])
               for port in cluster.port_pairs(3)]
    for i, member in enumerate(members):
        servers.ask(member.port, "CLUSTER", "ADDSLOTSRANGE", 16384 * i // 3, 16384 * (i + 1) // 3 - 1)
        servers.ask(member.port, "CLUSTER", "MEET", "127.0.0.1", members[0].port)
    cluster.until("the Valkey cluster to form",
                  lambda: all("cluster_state:ok" in servers.ask(m.port, "CLUSTER", "INFO") for m in members))
    return cluster.Group("valkey cluster", members)


def prefix_of(member):
    """Returns a key prefix of four bytes with a hash tag that belongs to this node."""
    if member.protocol != "resp":
        return "key:"
    ranges = cluster.leaders(member.port)[member.port]
    for number in itertools.count():
        slot = int(servers.ask(member.port, "CLUSTER", "KEYSLOT", f"{{{number:02}}}"))
        if any(first <= slot <= last for first, last in ranges):
            return f"{{{number:02}}}"


def cpu_per_operation(bench, group, targets, op, **options):
    """Runs one load for each (node, prefix), and returns the CPU microseconds of all nodes per operation."""
    before = group.cpu_seconds()
    loads = [load.Started(bench, member, op, key_prefix=prefix, connections=16, **SHAPE, **options)
             for member, prefix in targets]
    n_operations = sum(each.result()["ops"] for each in loads)
    return (group.cpu_seconds() - before) * 1e6 / n_operations


def row_of(bench, name, group, targets):
    o = bench.options
    empty = sum(member.rss_bytes() for member in group.members)
    cpu_per_operation(bench, group, targets, "set", pipeline=32, sequential=True, count=ITEMS)
    item_bytes = (sum(member.rss_bytes() for member in group.members) - empty) / ITEMS / len(targets)
    costs = [median([cpu_per_operation(bench, group, targets, op, pipeline=pipeline, seconds=o.seconds, seed=i + 1)
                     for i in range(o.rounds)]) for pipeline in (1, 16) for op in ("get", "set")]
    return [name, *(f"{cost:.2f}" for cost in costs), f"{item_bytes:.0f}" if len(targets) > 1 else ""]


def cache_mode(bench):
    starts = {"loomcache": loomcache, "valkey-1t": valkey,
              "memcached": lambda b: cluster.Group("memcached", [Server(b, "memcached", 1, 1024) for _ in range(3)])}
    names, rows = [name for name in starts if name == "loomcache" or name in bench.peers], []
    for name in names:
        load.progress(f"cache mode: {name}")
        group = starts[name](bench)
        rows.append(row_of(bench, group.name, group, [(member, prefix_of(member)) for member in group.members]))
        if name == "loomcache":
            rows.append(row_of(bench, "loomcache, through one node", group, [(group.members[0], "key:")]))
        for member in group.members:
            member.stop()
    return (f"Three nodes with {ITEMS:,} items each, 16-byte keys and 64-byte values. The CPU time is that of all "
            "nodes, in µs per operation. The bytes are the growth of the resident set, including key and value.\n\n"
            + table(["server", "GET", "SET", "GET, pipeline 16", "SET, pipeline 16", "bytes per item"], rows))
