"""With TLS: the server's own CPU clock per operation, beside Redis and Valkey with the same certificate.

The client is valkey-benchmark (or redis-benchmark), with 50 connections whose handshakes are measured apart and
taken off; TLS 1.3.  Rounds are interleaved and rotated.  --scale 0.1 is a short run.
"""
import os
import shutil
import subprocess

from data_types import names_of, scaled
from load import say
from measure import best_peer, ratios, rounds_of
from report import ROOT, median, table, verdict
from servers import UNPACKED, Server, free_port

TARGET = 1
CASES = [  # bytes of a value, pipeline, operations in a round
    (64, 1, 50000), (64, 16, 400000), (1024, 1, 50000), (1024, 16, 200000), (100000, 1, 4000)]


def client():
    for name in "valkey-benchmark", "redis-benchmark":
        found = shutil.which(name) or shutil.which(name, path=UNPACKED)
        if found:
            return found
    raise SystemExit("bench: tls needs valkey-benchmark or redis-benchmark: scripts/setup bench")


def start(bench, name, folder):
    port, crt, key = free_port(), os.path.join(folder, "tls.crt"), os.path.join(folder, "tls.key")
    more = ["--tls-port", port, "--tls-cert-file", crt, "--tls-key-file", key, "--tls-auth-clients", "no"]
    server = Server(bench, name, bench.options.threads, more=more * (name != "loomcache"),
                    settings=[f"tls.port={port}", f"tls.cert_file={crt}", f"tls.key_file={key}"])
    server.tls_port = port
    return server


def cpu_of(server, folder, op, value_bytes, depth, n):
    words = [client(), "--tls", "--cacert", os.path.join(folder, "ca.crt"), "-p", server.tls_port, "-q", "-c", 50,
             "-t", op, "-d", value_bytes, "-P", depth, "-n", n, "-r", 100]
    before = server.cpu_seconds()
    done = subprocess.run(list(map(str, words)), capture_output=True, text=True, timeout=600, check=False)
    if done.returncode != 0 or "requests per second" not in done.stdout:
        raise SystemExit(f"bench: {server.name} by TLS: {done.stderr[-300:]}")
    return server.cpu_seconds() - before


def one_round(server, folder, op, value_bytes, depth, n):
    few = 50 * depth
    cpu = cpu_of(server, folder, op, value_bytes, depth, n + few) - cpu_of(server, folder, op, value_bytes, depth, few)
    return {"cpu": cpu * 1e6 / n}


def tls(bench):
    o, names, rows = bench.options, names_of(bench), []
    subprocess.run([os.path.join(ROOT, "scripts/dev-certificates"), bench.folder, "node"], check=True)
    folder = os.path.join(bench.folder, "node")
    running = [start(bench, name, folder) for name in names]
    for value_bytes, depth, n in CASES:
        for op in "set", "get":
            case = f"{op.upper()} {value_bytes} B, pipeline {depth}"
            say(f"tls: {case}")
            shape = folder, op, value_bytes, depth, scaled(bench, n, 1000)
            got = rounds_of(running, o.rounds, lambda server, _, shape=shape: one_round(server, *shape))
            peer = best_peer({name: got[name] for name in names if name != "redis"}, "cpu")
            each = ratios(got, "loomcache", peer, "cpu") if peer else None
            rows.append([case] + [f"{median([r['cpu'] for r in got[name]]):.2f}" for name in names]
                        + ([f"{median(each):.2f}", f"{min(each):.2f}-{max(each):.2f}"] if peer else ["", ""])
                        + verdict(each and median(each), TARGET))
    for server in running:
        server.kill()
    return (f"CPU microseconds per operation by TLS; {o.threads} threads of loomcache, {o.rounds} rounds:\n\n"
            + table(["case", *names, "x valkey", "rounds", "target", "met"], rows)), names
