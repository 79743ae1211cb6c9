"""The measurement "log-bytes": the bytes that small edits add to the WAL, compared with Valkey's append-only file."""
import os
import re
import statistics
import sys

import durable
from load import HERE, progress
from report import at_most, table
from servers import Server

sys.path.append(os.path.join(HERE, "..", "e2e"))
from kit.small_edits import EDITS, KEY, LIMIT_BYTES, Edit, filled, logged_bytes, member, run  # noqa: E402
from kit.wire import Wire  # noqa: E402

ROUNDS = 40
SORTED = filled("ZADD", 50000, lambda i: [i, member(i)])
LARGE = {  # These changes are not small, and have no target.
    "ZREMRANGEBYSCORE of 1,000": Edit(SORTED, lambda i: [("ZREMRANGEBYSCORE", KEY, 0, 1000 * i + 999)]),
    "ZRANGESTORE of 1,000": Edit(SORTED, lambda i: [("ZRANGESTORE", "result", KEY, i, i + 999)])}


def measure_server(server, field):
    """Returns {name: the bytes of each round}. An edit that the server lacks is left out."""
    found = {}
    with Wire(server.port) as wire:
        def log_size():
            return int(re.search(rf"^{field}:(\d+)", wire.ask("INFO", "persistence").decode(), re.M)[1])

        for i, (name, edit) in enumerate({**EDITS, **LARGE}.items()):
            try:
                run(wire, f"k{i}", edit.setup)
                found[name] = logged_bytes(wire, f"k{i}", edit, ROUNDS, log_size)
            except ValueError as error:
                if server.name == "loomcache" or "unknown command" not in str(error):
                    raise SystemExit(f"bench: {server.name}: {name}: {error}") from error
    server.kill()
    return found


def log_bytes(bench):
    durable.require_disk(bench)
    peers = [name for name in ("valkey-1t", "valkey") if name in bench.peers][:1]
    progress("log-bytes")
    ours = measure_server(Server(bench, "loomcache", 1, sync="never"), "wal_bytes")
    theirs = [measure_server(Server(bench, name, 1, sync="never"), "aof_current_size") for name in peers]
    rows = [[name, round(statistics.mean(sizes)), max(sizes),
             *(round(statistics.mean(each[name])) if name in each else "" for each in theirs),
             *at_most(statistics.mean(sizes), LIMIT_BYTES if name in EDITS else None)] for name, sizes in ours.items()]
    return (f"Logged bytes per round; {ROUNDS} rounds:\n\n"
            + table(["edit", "loomcache", "largest round", *peers, "target", "met"], rows))
