"""The measurement "tls": server CPU time per operation over TLS 1.3, compared with Redis and Valkey.

The client is valkey-benchmark or redis-benchmark with 50 connections. The cost of the handshakes is measured
separately and subtracted. Use --scale 0.1 for a short run.
"""
import os
import shutil
import subprocess

from data_types import names_of, scaled
from load import progress
from measure import best_peer, ratios, rounds_of
from report import ROOT, at_most, median, table
from servers import UNPACKED, Server, free_port

TARGET = 1
CASES = [  # Each case is (value bytes, pipeline depth, operations per round).
    (64, 1, 50000), (64, 16, 400000), (1024, 1, 50000), (1024, 16, 200000), (100000, 1, 4000)]


def client():
    for name in "valkey-benchmark", "redis-benchmark":
        found = shutil.which(name) or shutil.which(name, path=UNPACKED)
        if found:
            return found
    raise SystemExit("bench: tls needs valkey-benchmark or redis-benchmark. Run: scripts/setup bench")


def start(bench, name, directory):
    port, crt, key = free_port(), os.path.join(directory, "tls.crt"), os.path.join(directory, "tls.key")
    more = ["--tls-port", port, "--tls-cert-file", crt, "--tls-key-file", key, "--tls-auth-clients", "no"]
    server = Server(bench, name, bench.options.threads, more=more * (name != "loomcache"),
                    settings=[f"tls.port={port}", f"tls.cert_file={crt}", f"tls.key_file={key}"])
    server.tls_port = port
    return server


def cpu_of(server, directory, op, value_bytes, depth, n):
    words = [client(), "--tls", "--cacert", os.path.join(directory, "ca.crt"), "-p", server.tls_port, "-q", "-c", 50,
             "-t", op, "-d", value_bytes, "-P", depth, "-n", n, "-r", 100]
    before = server.cpu_seconds()
    done = subprocess.run(list(map(str, words)), capture_output=True, text=True, timeout=600, check=False)
    if done.returncode != 0 or "requests per second" not in done.stdout:
        raise SystemExit(f"bench: {server.name}: the TLS client failed: {done.stderr[-300:]}")
    return server.cpu_seconds() - before


def one_round(server, directory, op, value_bytes, depth, n):
    few = 50 * depth
    shape = server, directory, op, value_bytes, depth
    cpu = cpu_of(*shape, n + few) - cpu_of(*shape, few)
    return {"cpu": cpu * 1e6 / n}


def tls(bench):
    o, names, rows = bench.options, names_of(bench), []
    subprocess.run([os.path.join(ROOT, "scripts/dev-certificates"), bench.directory, "node"], check=True)
    directory = os.path.join(bench.directory, "node")
    running = [start(bench, name, directory) for name in names]
    for value_bytes, depth, n in CASES:
        for op in "set", "get":
            case = f"{op.upper()} {value_bytes} B, pipeline {depth}"
            progress(f"tls: {case}")
            shape = directory, op, value_bytes, depth, scaled(bench, n, 1000)
            got = rounds_of(running, o.rounds, lambda server, _, shape=shape: one_round(server, *shape))
            peer = best_peer({name: got[name] for name in names if name != "redis"}, "cpu")
            each = ratios(got, "loomcache", peer, "cpu") if peer else None
            rows.append([case] + [f"{median([r['cpu'] for r in got[name]]):.2f}" for name in names]
                        + ([f"{median(each):.2f}", f"{min(each):.2f}-{max(each):.2f}"] if peer else ["", ""])
                        + at_most(each and median(each), TARGET))
    for server in running:
        server.kill()
    return (f"CPU microseconds per operation over TLS; {o.threads} LoomCache threads, {o.rounds} rounds:\n\n"
            + table(["case", *names, "ratio to Valkey", "range over rounds", "target", "met"], rows))
