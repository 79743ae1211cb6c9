"""The measurement capacity: the items that each server holds in a container, after it has been written past full.

The container is a real memory cgroup, so the kernel kills a server that exceeds it.
"""
import contextlib
import json
import os
import pathlib
import re
import socket
import statistics
import subprocess

import documents
import load
from report import first_of, table
from servers import Server, ask

CONTAINER_BYTES, KEY_BYTES, VALUE_BYTES = 1 << 30, 16, 1000
N_WRITES, N_DOCUMENT_WRITES = 1500000, 1000000
# name: (the limit in MiB that an operator would give it in this container, its description)
SETTINGS = {"loomcache": (None, "default"), "valkey-1t": (768, "`maxmemory 768mb`"),
            "memcached": (900, "`-m 900`")}
N_DOCUMENTS = 4096  # Each value is compressed alone, so it does not matter that several keys share a document.
# These are the files of cgroup v1 and v2: (memory limit, swap limit, value that allows no swap, count of kills).
V1 = "memory.limit_in_bytes", "memory.memsw.limit_in_bytes", "{}", "memory.oom_control"
V2 = "memory.max", "memory.swap.max", "0", "memory.events"


class NoContainer(Exception):
    pass


def own_cgroup():
    """Returns the directory of this process's memory cgroup, and V1 or V2."""
    root = pathlib.Path("/sys/fs/cgroup")
    lines = [line.split(":", 2) for line in pathlib.Path("/proc/self/cgroup").read_text("utf8").splitlines()]
    for _, controllers, path in lines:
        if "memory" in controllers.split(","):
            return root / "memory" / path.lstrip("/"), V1
    return root / lines[-1][2].lstrip("/"), V2


@contextlib.contextmanager
def container(size_bytes=CONTAINER_BYTES):
    """Yields the directory of a new cgroup and its file that counts kills, or raises NoContainer."""
    with contextlib.ExitStack() as cleanup:
        try:
            own, (limit, swap_limit, no_swap, events) = own_cgroup()
            directory = own / f"loomcache-bench-{os.getpid()}"
            directory.mkdir()
            cleanup.callback(directory.rmdir)
            # "r+" creates no file, so an ordinary directory cannot pass for a cgroup.
            with open(directory / limit, "r+", encoding="utf8") as file:
                file.write(str(size_bytes))
            if first_of("/proc/meminfo", r"^SwapTotal:\s+(\d+)") != "0":
                (directory / swap_limit).write_text(no_swap.format(size_bytes))
        except OSError as error:
            raise NoContainer(f"cannot create a memory cgroup without swap: {error}. Run as root, and with cgroup v2 "
                              "in a cgroup that passes the memory controller on to its children") from error
        yield directory, directory / events


def require_container():
    try:
        with container():
            pass
    except NoContainer as error:
        raise SystemExit(f"bench: cannot record the results in a container: {error}") from error


def items_held(server):
    if server.protocol == "resp":
        return int(ask(server.port, "DBSIZE"))
    with socket.create_connection(("127.0.0.1", server.port), 60) as client, client.makefile("rb") as replies:
        client.sendall(b"stats\r\nquit\r\n")
        return int(re.search(rb"STAT curr_items (\d+)", replies.read())[1])


def write_past_full(bench, server, values):
    """Returns (items held, writes refused). load.run() would end the whole run at the first refusal."""
    command = load.command_of(bench, server, "set", dict(
        connections=4, threads=1, pipeline=32, keys=values["count"], sequential=True, key_bytes=KEY_BYTES, **values))
    result = json.loads(subprocess.run(command, stdout=subprocess.PIPE, check=True, timeout=700).stdout)
    return items_held(server), result["errors"]


def held_in_container(bench, name, values, settings=()):
    """Returns the number of items that a server holds, and the cell that reports it and any failure."""
    with container() as (cgroup, events):
        load.progress(f"capacity: {name}", *settings)
        threads, connections = (None, None) if name == "loomcache" else (bench.options.threads, 1024)
        server = Server(bench, name, threads, SETTINGS[name][0], connections, settings=settings, cgroup=cgroup,
                        wait=False)
        try:
            server.await_answer(20)
            n_items, n_refused = write_past_full(bench, server, values)
        except (subprocess.CalledProcessError, OSError):
            n_items = None
        finally:
            server.kill()
        if first_of(events, r"^oom_kill (\d+)") not in ("0", "unknown"):
            return 0, "killed by the kernel"
    if n_items is None:
        raise SystemExit(f"bench: {name} or the load generator failed, although the kernel killed no process")
    if n_items == values["count"]:
        raise SystemExit(f"bench: {name} holds all {n_items} items, so its capacity is unknown. Write more of them")
    return n_items, f"{n_items}" + f" ({n_refused} writes refused)" * (n_refused > 0)


def rows_of(bench, values, cases):
    """Returns a row for each of {case: LoomCache's settings}. `values` holds options of the load generator."""
    peers = {name: held_in_container(bench, name, values) for name in SETTINGS if name in bench.peers}
    best, rows = max(peers, key=peers.get, default="none"), []
    for case, settings in cases.items():
        n_items, cell = held_in_container(bench, "loomcache", values, settings)
        ratio = f"{n_items / peers[best][0]:.2f}" if peers and peers[best][0] else "not measured"
        rows.append([case, cell, *(peers[name][1] if name in peers else "not measured" for name in list(SETTINGS)[1:]),
                     best, ratio])
    return rows


def capacity(bench):
    orders, path = documents.orders(N_DOCUMENTS), pathlib.Path(bench.directory, "orders")
    path.write_text("\n".join(orders), "utf8")
    try:
        rows = rows_of(bench, {"value_bytes": VALUE_BYTES, "count": N_WRITES},
                       {f"{VALUE_BYTES} B of random letters": ()})
        rows += rows_of(bench, {"values": path, "count": N_DOCUMENT_WRITES},
                        {"JSON": (), "JSON, `compress = lz4`": ["storage.compress=lz4"]})
    except NoContainer as error:
        return f"Not measured: {error}.\n\n"
    sizes = list(map(len, orders))
    limits = ", and ".join(f"{name} has {text}" for name, (limit, text) in SETTINGS.items() if limit)
    return (f"Items held in {CONTAINER_BYTES >> 30} GiB after many more were written; {limits}. The JSON documents "
            f"have {min(sizes)} to {max(sizes)} bytes, and {statistics.mean(sizes):.0f} on average.\n\n"
            + table(["values", *SETTINGS, "peer", "ratio"], rows))
