"""This suite tests the exporter `otlp`. The long tests use the OpenTelemetry Collector and the schema of OTLP."""
import contextlib
import http.server
import json
import os
import pathlib
import pty
import queue
import re
import socket
import ssl
import subprocess
import threading

import pytest

from kit import programs, where
from kit.pki import Authority
from kit.scene import free_port
from kit.until import until


def exporting_node(scene, endpoint, name="first", **options):
    own = {"endpoint": endpoint, "interval": "100ms", **options}
    return scene.node(node__id=name, exporter__plugins="prometheus,otlp", env={"no_proxy": "*"},
                      server__enable_protected_configs="local",
                      **{f"exporter_DOT_otlp__{key}": value for key, value in own.items()})


def counter(node, name):
    return next(n for key, n in node.metrics().items() if key.startswith(f"loomcache_plugin_otlp_{name}_total"))


def miss(node, n):
    with node.wire() as wire:
        for _ in range(n):
            assert wire.ask("GET", "missing") is None


def attributes(owner):
    return {pair["key"]: pair["value"]["stringValue"] for pair in owner["attributes"]}


def recorder(scene, certificate, reply):
    """Starts an HTTPS server that replies with the list [status, body]. Returns its URL and a queue of requests."""
    requests = queue.Queue()

    def respond(request):
        body = request.rfile.read(int(request.headers["Content-Length"]))
        requests.put((request.headers, json.loads(body)))
        status, text = reply
        request.wfile.write(b"HTTP/1.0 %d Status\r\nContent-Length: %d\r\n\r\n%s" % (status, len(text), text))
    server = http.server.ThreadingHTTPServer(
        ("127.0.0.1", 0), type("Handler", (http.server.BaseHTTPRequestHandler,), {"do_POST": respond}))
    server.handle_error = lambda *_: None  # The node may close its connection at any time.
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate.crt, certificate.key)
    server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
    threading.Thread(target=server.serve_forever, args=(.05,), daemon=True).start()
    scene.cleanups += [server.server_close, server.shutdown]
    return f"https://localhost:{server.server_port}/v1/metrics", requests


def test_it_passes_the_conformance_checks(scene):
    done = subprocess.run([where.build() / "loomcache-check", where.build() / "plugins/exporter_otlp.so"],
                          capture_output=True, text=True, timeout=120, check=False, cwd=scene.directory)
    assert done.returncode == 0, done.stdout + done.stderr


def test_requests_and_responses(scene):
    certificate, reply = Authority(scene).issue("receiver"), [200, b'{"partialSuccess":{}}']
    url, requests = recorder(scene, certificate, reply)
    node = exporting_node(scene, url, headers="Authorization=Bearer a%2Cb=, X-Tenant = 7",
                          attributes="service.name=shop")
    node.wait_log("cannot send metrics with OTLP")
    assert requests.empty(), "the certificate is not trusted"
    miss(node, 7)
    with node.wire() as wire:
        assert wire.ask("CONFIG", "SET", "exporter.otlp.ca_file", str(certificate.ca)) == "OK"
    headers, body = requests.get(timeout=30)
    assert (headers["Authorization"], headers["X-Tenant"]) == ("Bearer a,b=", "7")
    resource, = body["resourceMetrics"]
    assert attributes(resource["resource"]).items() >= {"service.name": "shop", "service.instance.id": "first"}.items()
    metrics = {metric["name"]: metric for metric in resource["scopeMetrics"][0]["metrics"]}
    misses = metrics["loomcache_cache_misses_total"]["sum"]
    point, = misses["dataPoints"]
    assert (misses["isMonotonic"], misses["aggregationTemporality"], point["asDouble"]) == (True, 2, 7)
    assert 0 <= int(point["timeUnixNano"]) - int(point["startTimeUnixNano"]) < 600e9
    assert attributes(metrics["loomcache_info"]["gauge"]["dataPoints"][0])["node"] == "first"
    points = [point for metric in metrics.values() for point in metric.get("histogram", {}).get("dataPoints", [])]
    assert any(point["count"] != "0" for point in points)
    for point in points:
        assert len(point["bucketCounts"]) == len(point["explicitBounds"]) + 1
        assert sum(map(int, point["bucketCounts"])) == int(point["count"])

    node.wait_log("sending metrics with OTLP resumed")
    for reply[:], words in (((200, b'{"partialSuccess":{"rejectedDataPoints":"2"}}'), "rejectedDataPoints"),
                            ((429, b"slow\n down"), "status 429: slow down"),
                            ((200, b"x" * 100_000), "the response is too large")):
        node.wait_log(words)
    assert "a,b=" not in node.log() and counter(node, "series_omitted") == 0


def test_a_gauge_that_ends_is_marked(scene):
    certificate = Authority(scene).issue("receiver")
    url, requests = recorder(scene, certificate, [200, b"{}"])
    node = exporting_node(scene, url, ca_file=certificate.ca)

    def flags():
        metrics = requests.get(timeout=30)[1]["resourceMetrics"][0]["scopeMetrics"][0]["metrics"]
        info, = (metric for metric in metrics if metric["name"] == "loomcache_info")
        return {attributes(point)["policy"]: point.get("flags", 0) for point in info["gauge"]["dataPoints"]}
    policy, = flags()
    with node.wire() as wire:
        assert wire.ask("CONFIG", "SET", "eviction.policy", "fifo") == "OK"
    for _ in range(2):  # The mark is repeated, in case that an export fails.
        until(lambda: flags() == {policy: 1, "fifo": 0}, "the flag NO_RECORDED_VALUE")
    until(lambda: flags() == {"fifo": 0}, "the ended series to be forgotten")


def test_unnamed_nodes_of_one_machine_are_different_instances(scene):
    certificate = Authority(scene).issue("receiver")
    url, requests = recorder(scene, certificate, [200, b"{}"])
    nodes, seen = [exporting_node(scene, url, name=None, ca_file=certificate.ca) for _ in range(2)], set()

    def has_both():
        seen.add(attributes(requests.get(timeout=30)[1]["resourceMetrics"][0]["resource"])["service.instance.id"])
        return seen == {f"{socket.gethostname()}:{node.port}" for node in nodes}
    until(has_both, lambda: f"two instances in {seen}")


def inheritable_sockets(pid):
    """Returns the TCP sockets that would stay open if the node restarted itself."""
    process, found = pathlib.Path(f"/proc/{pid}"), []
    sockets = {f"socket:[{line.split()[9]}]" for line in (process / "net/tcp").read_text().splitlines()[1:]}
    for link in (process / "fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            flags = re.search(r"flags:\s*(\d+)", (process / "fdinfo" / link.name).read_text())[1]
            if os.readlink(link) in sockets and not int(flags, 8) & os.O_CLOEXEC:
                found.append(link.name)
    return found


def test_a_silent_receiver_gets_one_request_at_a_time(scene):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        node = exporting_node(scene, f"http://127.0.0.1:{listener.getsockname()[1]}/", timeout="10min")
        until(lambda: counter(node, "exports_skipped") >= 3, "exports to be skipped")
        miss(node, 100)
        assert not inheritable_sockets(node.process.pid)
        listener.setblocking(False)
        with listener.accept()[0]:
            try:
                listener.accept()
                raise AssertionError("the node opened a second connection")
            except BlockingIOError:
                node.stop()


def test_invalid_options_are_refused(scene):
    for key, value in (("endpoint", "file:///etc/passwd"), ("endpoint", "http://user:word@localhost/"),
                       ("headers", "Name=secret%0D%0AOther: b"), ("attributes", "key"), ("attributes", "key=%ff")):
        node = scene.bare("--set", "exporter.plugins=otlp", "--set", f"exporter.otlp.{key}={value}")
        assert node.ended() == 2 and key in node.log() and "secret" not in node.log(), node.log()


# A receiver ignores unknown fields, but this parser refuses them. It prints the number of data points.
PARSE_STRICTLY = """
import sys
from google.protobuf.json_format import Parse
from opentelemetry.proto.collector.metrics.v1.metrics_service_pb2 import ExportMetricsServiceRequest
metrics = Parse(sys.stdin.read(), ExportMetricsServiceRequest()).resource_metrics[0].scope_metrics[0].metrics
print(sum(len(getattr(metric, metric.WhichOneof("data")).data_points) for metric in metrics))
"""


@pytest.mark.long
def test_a_request_follows_the_schema_and_has_every_series(scene):
    python, certificate = programs.of_group("python", "services"), Authority(scene).issue("receiver")
    url, requests = recorder(scene, certificate, [200, b"{}"])
    node = exporting_node(scene, url, ca_file=certificate.ca, interval="1s")
    miss(node, 7)

    def counts_agree():
        done = subprocess.run([python, "-c", PARSE_STRICTLY], input=json.dumps(requests.get(timeout=30)[1]), text=True,
                              capture_output=True, timeout=120, check=False)
        assert done.returncode == 0, done.stderr
        scraped = node.metrics()
        n_histograms = sum('le="+Inf"' in key for key in scraped)
        return int(done.stdout) == sum('le="' not in key for key in scraped) - n_histograms  # Each has _sum and _count.
    until(counts_agree, "a request to have as many series as the Prometheus page", 60)


def start_collector(scene, port):
    """Starts the OpenTelemetry Collector that otel-tui contains. Returns the process, and its terminal's output."""
    program, shown = programs.of_group("otel-tui", "services"), bytearray()
    terminal, device = pty.openpty()
    process = subprocess.Popen(
        ["setsid", "--ctty", program, "--host=127.0.0.1", f"--http={port}", f"--grpc={free_port()}",
         "--disable-internal-metrics"], stdin=device, stdout=device, stderr=device,
        env={**os.environ, "AUTH_TOKEN": "token", "TERM": "xterm", "COLUMNS": "300", "LINES": "50"})
    os.close(device)

    def read():
        with contextlib.suppress(OSError):  # Reading fails when the process has ended.
            while data := os.read(terminal, 65536):
                if not shown:
                    os.write(terminal, b"\t")  # The second page shows the metrics.
                shown.extend(data)
        os.close(terminal)
    threading.Thread(target=read, daemon=True).start()
    scene.cleanups.append(lambda: (process.kill(), process.wait()))
    return process, shown


@pytest.mark.long
def test_a_real_collector_receives_the_metrics_after_each_outage(scene):
    port = free_port()
    node = exporting_node(scene, f"http://127.0.0.1:{port}/v1/metrics", interval="500ms",
                          headers="Authorization=Bearer token")
    for _ in range(2):
        n_failed = counter(node, "exports_failed")
        miss(node, 7)
        until(lambda n=n_failed: counter(node, "exports_failed") >= n + 2, "exports to fail")
        n_sent = counter(node, "exports_sent")
        collector, shown = start_collector(scene, port)
        until(lambda n=n_sent: counter(node, "exports_sent") > n, "an export to be accepted", 90)
        until(lambda shown=shown: re.search(rb"loomcache_\w+_total", bytes(shown)), "the metrics to be shown", 60)
        collector.kill()
