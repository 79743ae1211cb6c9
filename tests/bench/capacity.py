"""The measurement capacity: the items that each server holds in a container, after it has been written past full.

The container is a real memory cgroup, so the kernel kills a server that exceeds it.
"""
import contextlib
import json
import os
import pathlib
import re
import socket
import subprocess

import load
from report import first_of, table
from servers import Server, ask

CONTAINER_BYTES, KEY_BYTES, VALUE_BYTES, N_WRITES = 1 << 30, 16, 1000, 1500000
# name: (the limit in MiB that an operator would give it in this container, its description)
SETTINGS = {"loomcache": (None, "default"), "valkey-1t": (768, "`maxmemory 768mb`, `allkeys-lru`"),
            "memcached": (900, "`-m 900`")}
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
        raise SystemExit(f"bench: cannot record capacity: {error}") from error


def items_held(server):
    if server.protocol == "resp":
        return int(ask(server.port, "DBSIZE"))
    with socket.create_connection(("127.0.0.1", server.port), 60) as client, client.makefile("rb") as replies:
        client.sendall(b"stats\r\nquit\r\n")
        return int(re.search(rb"STAT curr_items (\d+)", replies.read())[1])


def write_past_full(bench, server):
    """Returns (items held, writes refused). load.run() would end the whole run at the first refusal."""
    command = load.command_of(bench, server, "set", dict(
        connections=4, threads=1, pipeline=32, keys=N_WRITES, count=N_WRITES, sequential=True, key_bytes=KEY_BYTES,
        value_bytes=VALUE_BYTES))
    result = json.loads(subprocess.run(command, stdout=subprocess.PIPE, check=True, timeout=700).stdout)
    return items_held(server), result["errors"]


def capacity_row(bench, name):
    memory_mb, description = SETTINGS[name]
    with container() as (cgroup, events):
        load.progress(f"capacity: {name}")
        threads, connections = (None, None) if name == "loomcache" else (bench.options.threads, 1024)
        server = Server(bench, name, threads, memory_mb, connections, cgroup=cgroup, wait=False)
        try:
            server.await_answer(20)
            figures = write_past_full(bench, server)
        except (subprocess.CalledProcessError, OSError):
            figures = None
        finally:
            server.kill()
        if first_of(events, r"^oom_kill (\d+)") not in ("0", "unknown"):
            return [name, description, 0, "unknown", "yes"]
    if figures is None:
        raise SystemExit(f"bench: {name} or the load generator failed, although the kernel killed no process")
    return [name, description, *figures, "no"]


def capacity(bench):
    try:
        rows = [capacity_row(bench, name) if name in ("loomcache", *bench.peers)
                else [name, description, "not measured", "", ""] for name, (_, description) in SETTINGS.items()]
    except NoContainer as error:
        return f"Not measured: {error}.\n\n"
    return (f"{CONTAINER_BYTES >> 30} GiB without swap; {N_WRITES} writes of {KEY_BYTES}-byte keys and "
            f"{VALUE_BYTES}-byte values.\n\n"
            + table(["server", "memory settings", "items held", "writes refused", "killed by the kernel"], rows))
