"""The measurement "storage": the storage backends and memcached's extstore, with five times more data than memory."""
import contextlib
import errno
import glob
import os
import pathlib
import socket
import time

import load
import pauses
from durable import NO_DISK, close_disk, file_system, open_disk
from measure import paced_rounds, rounds_of
from report import median, table
from servers import Server

MEMORY_MB = 128
TIMES = 5
READERS = 4
KEY_BYTES = 16
EAGER = "ext_max_sleep=1000"  # By default, memcached's writer sleeps up to a second, and a fast fill evicts items.
STUB_BYTES = 10
HIT_RATIO_MIN = .99
REFILL_PASSES, REFILL_BATCH_BYTES, REFILL_SLEEP_S = 10, 1 << 20, .01
DIRECT = "file-direct"


def start_all(bench, memory_mb, labels):
    threads, disk_mb = bench.options.threads, max(memory_mb * TIMES * 6, 1024)  # LMDB has a high space overhead.
    backends = [os.path.basename(path)[len("storage_"):-len(".so")]
                for path in sorted(glob.glob(os.path.join(bench.options.build, "plugins", "storage_*.so")))]
    ways = [(DIRECT, "file", ["storage.file.direct=true"])] + [(name, name, []) for name in backends]
    ways = [way for way in ways if not labels or way[0] in labels]
    all_ = [Server(bench, "loomcache", threads, memory_mb, label=label, settings=[
        f"storage.backend={name}", f"storage.{name}.dir={bench.disk}/{label}", f"storage.max_stored={disk_mb}MiB",
        f"storage.readers={READERS}", "storage.save_within=0", *more]) for label, name, more in ways]
    if "memcached" in bench.peers:
        os.mkdir(f"{bench.disk}/memcached")
        for directory in bench.disk, f"{bench.disk}/memcached":
            os.chmod(directory, 0o777)
        all_.append(Server(bench, "memcached", threads, memory_mb, more=[
            "-o", f"ext_path={bench.disk}/memcached/extstore:{disk_mb}M,ext_threads={READERS},{EAGER}"]))
    return all_


def refill(server, n_keys, value_bytes):
    """Sets the keys again that memcached evicted because the fill outran its writer, and does so slowly."""
    keys, value = [b"key:%0*d" % (KEY_BYTES - 4, i) for i in range(n_keys)], b"v" * value_bytes
    with socket.create_connection(("127.0.0.1", server.port), 60) as client, client.makefile("rb") as replies:
        def ask(requests):
            client.sendall(b"".join(requests))
            return [replies.readline() for _ in requests]
        for _ in range(REFILL_PASSES):
            # The flag u keeps the probe from counting as an access.
            found = [reply for i in range(0, n_keys, 2000) for reply in ask([b"mg %s u\r\n" % key
                                                                             for key in keys[i:i + 2000]])]
            missing = [key for key, reply in zip(keys, found) if reply.startswith(b"EN")]
            if len(missing) <= n_keys // 1000:
                return
            step = REFILL_BATCH_BYTES // value_bytes
            for i in range(0, len(missing), step):
                ask([b"ms %s %d\r\n%s\r\n" % (key, value_bytes, value) for key in missing[i:i + step]])
                time.sleep(REFILL_SLEEP_S)


def read_into_page_cache(fd):
    """Skips the holes, because memcached and LMDB create their files with the full size."""
    with open(os.devnull, "wb") as sink:
        try:
            at = 0
            while True:
                at = os.lseek(fd, at, os.SEEK_DATA)
                end = os.lseek(fd, at, os.SEEK_HOLE)
                while at < end:
                    at += os.sendfile(sink.fileno(), fd, at, end - at) or end
        except OSError as error:
            if error.errno != errno.ENXIO:  # No data follows.
                raise


def drop_from_page_cache(fd):
    os.fdatasync(fd)
    os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_DONTNEED)


class Tiers:
    """The running servers, each filled with the same values. `labels` selects backends."""

    def __init__(self, bench, value_bytes, labels=None):
        memory_mb = int(MEMORY_MB * bench.options.scale)
        n_keys = (TIMES * memory_mb << 20) // value_bytes
        self.bench, self.servers, self.fills = bench, start_all(bench, memory_mb, labels), {}
        self.title = f"{n_keys} values of {value_bytes} bytes, {memory_mb} MiB of memory"
        self.shape = {"connections": 50, "threads": bench.options.client_threads, "keys": n_keys,
                      "key_bytes": KEY_BYTES, "value_bytes": value_bytes}
        self.first_seed = 1
        for server in self.servers:
            # memcached reassigns slabs to its small extstore headers slowly, and evicts meanwhile. Small values
            # prepare them.
            load.run(bench, server, "set", sequential=True, count=n_keys, pipeline=32,
                     **{**self.shape, "value_bytes": STUB_BYTES})
            self.fills[server.name] = load.run(bench, server, "set", sequential=True, count=n_keys, **self.shape)
            if server.name == "memcached":
                refill(server, n_keys, value_bytes)
            # The first reads displace the values that were never written, and would therefore measure writes too.
            self.round(server, True, count=n_keys // 4, pipeline=8, seed=0)

    def round(self, server, is_cached, **options):
        """Sets the state of the page cache, because some machines reclaim idle pages even if memory is free."""
        for path in pathlib.Path(self.bench.disk, server.name).rglob("*") if server.name != DIRECT else ():
            with contextlib.suppress(FileNotFoundError, IsADirectoryError), open(path, "rb") as file:
                (read_into_page_cache if is_cached else drop_from_page_cache)(file.fileno())
        result = load.run(self.bench, server, "get", seconds=self.bench.options.seconds, **options, **self.shape)
        if (hit_ratio := 1 - result["misses"] / result["ops"]) < HIT_RATIO_MIN:
            raise SystemExit(f"bench: '{server.name}' has a hit ratio of {hit_ratio:.3f}, expected at least "
                             f"{HIT_RATIO_MIN}. Its rate would be too high. Check the free space in {self.bench.disk}.")
        return result

    def gets(self, servers, is_cached):
        """Returns the rounds at the highest rate, those at a common rate, and the title of that rate."""
        n_rounds, first_seed = self.bench.options.rounds, self.first_seed
        self.first_seed += 2 * n_rounds  # A repeated seed would draw keys whose values are now in memory.

        def one(server, i, rate=None):
            return self.round(server, is_cached, seed=first_seed + i, rate=rate)
        saturated = rounds_of(servers, n_rounds, one)
        return saturated, *paced_rounds(servers, saturated, one)


def one_size(bench, value_bytes):
    tiers, rows = Tiers(bench, value_bytes), []
    saturated, paced, rate = tiers.gets(tiers.servers, is_cached=True)
    for server in tiers.servers:
        fill, gets, timed = (results[server.name] for results in (tiers.fills, saturated, paced))
        rows.append([pauses.marked(server.name, [fill], gets, timed), f"{fill['rps']:.0f}", f"{fill['cpu']:.1f}",
                     f"{median([r['rps'] for r in gets]):.0f}", f"{median([r['cpu'] for r in gets]):.1f}",
                     f"{median([r['p99'] for r in timed]):.0f}", server.rss_bytes() >> 20])
        server.stop()
    return f"{tiers.title}; only {DIRECT} bypasses the page cache:\n\n" + table(
        ["backend", "SETs/s", "CPU µs per SET", "GETs/s", "CPU µs per GET", f"p99 µs at {rate}", "RSS, MiB"], rows)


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
