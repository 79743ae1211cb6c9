"""The measurement "storage": the storage backends and memcached's extstore, with five times more data than memory."""
import glob
import os

import load
from durable import NO_DISK, close_disk, file_system, open_disk
from measure import rounds_of
from report import median, table
from servers import Server

MEMORY_MB = 128
TIMES = 5
READERS = 4
KEY_BYTES = 16
EAGER = "ext_max_sleep=1000"  # By default, memcached's writer sleeps up to a second, and a fast fill evicts items.
STUB_BYTES = 10


def start_all(bench, memory_mb, labels):
    threads, disk_mb = bench.options.threads, max(memory_mb * TIMES * 6, 1024)  # LMDB has a high space overhead.
    backends = [os.path.basename(path)[len("storage_"):-len(".so")]
                for path in sorted(glob.glob(os.path.join(bench.options.build, "plugins", "storage_*.so")))]
    ways = [("file, direct", "file", ["storage.file.direct=true"])] + [(name, name, []) for name in backends]
    ways = [way for way in ways if not labels or way[0] in labels]
    all_ = [Server(bench, "loomcache", threads, memory_mb, label=label, settings=[
        f"storage.backend={name}", f"storage.{name}.dir={bench.disk}/{i}", f"storage.max_stored={disk_mb}MiB",
        f"storage.readers={READERS}", "storage.save_within=0", *more]) for i, (label, name, more) in enumerate(ways)]
    if "memcached" in bench.peers:
        os.chmod(bench.disk, 0o777)
        all_.append(Server(bench, "memcached", threads, memory_mb, more=[
            "-o", f"ext_path={bench.disk}/extstore:{disk_mb}M,ext_threads={READERS},{EAGER}"]))
    return all_


def measure_size(bench, value_bytes, labels=None):
    """Returns a title, the running servers, and their fills and rounds by name. `labels` selects backends."""
    o = bench.options
    memory_mb = int(MEMORY_MB * o.scale)
    n_keys = (TIMES * memory_mb << 20) // value_bytes
    shape = {"connections": 50, "threads": o.client_threads, "keys": n_keys, "key_bytes": KEY_BYTES,
             "value_bytes": value_bytes}
    all_ = start_all(bench, memory_mb, labels)
    # memcached reassigns slabs to its small extstore headers slowly, and evicts meanwhile. Small values prepare them.
    for server in all_:
        load.run(bench, server, "set", sequential=True, count=n_keys, pipeline=32,
                 **{**shape, "value_bytes": STUB_BYTES})
    fills = {server.name: load.run(bench, server, "set", sequential=True, count=n_keys, **shape) for server in all_}
    for server in all_:
        load.run(bench, server, "get", seconds=o.seconds, seed=99, **shape)
    rounds = rounds_of(all_, o.rounds, lambda server, i: load.run(bench, server, "get", seconds=o.seconds,
                                                                  seed=i + 1, **shape))
    return f"{n_keys} values of {value_bytes} bytes, {memory_mb} MiB of memory", all_, fills, rounds


def hit_ratio(gets):
    return 1 - sum(one["misses"] for one in gets) / sum(one["ops"] for one in gets)


def one_size(bench, value_bytes):
    title, all_, fills, rounds = measure_size(bench, value_bytes)
    rows = []
    for server in all_:
        fill, gets = fills[server.name], rounds[server.name]
        rows.append([server.name, f"{fill['rps']:.0f}", f"{fill['cpu']:.1f}", f"{hit_ratio(gets):.3f}",
                     *(f"{median([one[field] for one in gets]):.{digits}f}"
                       for field, digits in (("rps", 0), ("cpu", 1), ("p99", 0))), server.rss_bytes() >> 20])
        server.stop()
    return f"{title}:\n\n" + table(
        ["backend", "SETs/s", "CPU µs per SET", "hit ratio", "GETs/s", "CPU µs per GET", "p99 µs", "RSS, MiB"], rows)


def storage(bench):
    text = ""
    for value_bytes in (1024, 8192):
        if not open_disk(bench):
            return NO_DISK
        try:
            text += f"On {file_system(bench.disk)}, " + one_size(bench, value_bytes)
        finally:
            close_disk(bench)
    return text
