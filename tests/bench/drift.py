"""The measurement drift: resident memory while the value sizes change, and after a mass deletion.

One key in twenty stays in use, so that a few old values remain in every page.
"""
import socket
import time

from load import progress
from report import at_most, first_of, table
from servers import Server, ask

MIB = 1 << 20
SIZES = (400, 900, 1700, 3000)
HOT_ONE_IN, KEPT_ONE_IN, BATCH = 20, 8, 200
# By default Valkey tolerates 100 MiB of fragmentation and spends as little as 1 % of its time on it.
DEFRAG = ("activedefrag", "yes", "active-defrag-ignore-bytes", "8mb", "active-defrag-cycle-min", 25,
          "active-defrag-cycle-max", 50)


def resp(*words):
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words)


REQUESTS = {  # Each request has a reply of one line.
    "resp": {"set": lambda key, value: resp(b"SET", key, value), "touch": lambda key: resp(b"TOUCH", key),
             "delete": lambda key: resp(b"DEL", key)},
    "meta": {"set": lambda key, value: b"ms %s %d\r\n%s\r\n" % (key, len(value), value),
             "touch": lambda key: b"mg %s\r\n" % key, "delete": lambda key: b"md %s\r\n" % key}}


def send(server, operation, keys, *more):
    """Sends one request for each key. Returns the keys that were stored, found or deleted."""
    request, done = REQUESTS[server.protocol][operation], []
    with socket.create_connection(("127.0.0.1", server.port), 60) as client, client.makefile("rb") as replies:
        for first in range(0, len(keys), BATCH):
            batch = keys[first:first + BATCH]
            client.sendall(b"".join(request(key, *more) for key in batch))
            done += [key for key in batch if replies.readline() in (b"+OK\r\n", b":1\r\n", b"HD\r\n")]
    return done


def data_mib(keys):
    return sum(len(key) + int(key.split(b":")[0]) for key in keys) / MIB


def write_phases(server, limit_mib):
    """Writes the size of the limit in each value size. Returns all keys, and the keys that stay in use."""
    written, hot = [], []
    for size in SIZES:
        n_keys = limit_mib * MIB // 4 // (size + 60)
        for first in range(0, 4 * n_keys, n_keys):
            keys = [b"%d:%d" % (size, i) for i in range(first, first + n_keys)]
            send(server, "set", keys, b"v" * size)
            written += keys
            hot += keys[::HOT_ONE_IN]
            send(server, "touch", hot * 2)
    return written, hot


def label_of(server):
    """Enables active defragmentation in Valkey. A build with the system's jemalloc refuses it."""
    if not server.name.startswith("valkey"):
        return server.name
    return f"valkey {'with' if ask(server.port, 'CONFIG', 'SET', *DEFRAG) == 'OK' else 'without'} activedefrag"


def drift_row(bench, name):
    limit_mib, wait_s = bench.options.drift_mb, bench.options.drift_wait
    server = Server(bench, name, bench.options.threads, limit_mib)
    label = label_of(server)
    written, hot = write_phases(server, limit_mib)
    cpu_s = server.cpu_seconds()
    peak_mib = int(first_of(f"/proc/{server.process.pid}/status", r"^VmHWM:\s+(\d+)")) / 1024
    present = send(server, "touch", written)
    kept = present[::KEPT_ONE_IN]
    send(server, "delete", [key for i, key in enumerate(present) if i % KEPT_ONE_IN])
    time.sleep(wait_s)
    after_mib = server.rss_bytes() / MIB
    server.stop()
    return [label, f"{data_mib(present):.0f}", f"{len(set(hot) & set(present)) / len(hot):.0%}", f"{cpu_s:.1f}",
            f"{data_mib(kept):.0f}", f"{after_mib:.0f}", f"{peak_mib:.0f}"] \
        + at_most(peak_mib, 1.25 * limit_mib + 32 if name == "loomcache" else None)


def drift(bench):
    o, rows = bench.options, []
    valkeys = [name for name in bench.peers if name.startswith("valkey")]
    names = ["loomcache"] + valkeys[-1:] + [name for name in bench.peers if name == "memcached"]
    for name in names:
        progress(f"drift: {o.drift_mb} MiB in {name}")
        rows.append(drift_row(bench, name))
    text = (f"Limit {o.drift_mb} MiB; values of {', '.join(map(str, SIZES))} bytes. The RSS after the deletion is "
            f"read {o.drift_wait:g} s later. Sizes are in MiB.\n\n")
    return text + table(["server", "data", "keys in use that remain", "CPU s", "data after deletion",
                         "RSS after deletion", "peak RSS", "target (peak)", "met"], rows)
