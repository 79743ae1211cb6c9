"""Tests the source http against an HTTP server that records its requests."""
import http.server
import itertools
import pathlib
import re
import socket
import ssl
import subprocess
import threading
import urllib.parse

import pytest

from kit import source_plugin, where
from kit.pki import Authority
from kit.source_plugin import configuration_error, load_error, rejected_ids, write
from kit.until import until
from kit.wire import command


class Request(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        self.id = self.path.removeprefix("/rows/")
        self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.requests.append({"method": self.command, "id": self.id, "body": self.body, **self.headers})
        self.server.respond(self)
    do_PUT = do_DELETE = do_GET

    def reply(self, status, body=b"", missing_bytes=0):
        self.wfile.write(b"HTTP/1.1 %d Status\r\nLocation: /rows/200\r\nContent-Length: %d\r\n\r\n%s"
                         % (status, len(body) + missing_bytes, body))


class Service(http.server.ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, scene, respond, certificate=None):
        super().__init__(("127.0.0.1", 0), Request)
        self.scene, self.respond, self.requests = scene, respond, []
        self.origin = f"http{'s' if certificate else ''}://localhost:{self.server_port}"
        if certificate:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(certificate.crt, certificate.key)
            self.socket = context.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=self.serve_forever, args=(.05,), daemon=True).start()
        scene.cleanups += [self.server_close, self.shutdown]

    def handle_error(self, *_):
        """The node may close a connection at any time."""

    def connect(self, **options):
        return source_plugin.connect(self.scene, plugin="http", **{"url": self.origin + "/rows/{id}", **options})

    def received(self, method, name):
        return [request for request in self.requests if (request["method"], request["id"]) == (method, name)]


def echo_path(request):
    request.reply(200, request.path.encode())


def test_statuses_of_a_load(scene):
    body = bytes(range(256)) * 400
    service = Service(scene, lambda request: request.reply(int(request.id[:3]), body * (request.id != "204")))
    wire = service.connect()
    assert wire.ask("MGET", "r:200", "r:204", "r:404", "r:410") == [body, b"", None, None]
    for status in (202, 206, 301, 307, 400, 401, 412, 500):
        assert f"status {status}" in load_error(wire, f"r:{status}")
        assert wire.ask("GET", f"r:200-{status}") == body  # A success keeps the circuit breaker closed.
    assert len(service.received("GET", "200")) == 1, "a redirect was followed"


def test_an_id_cannot_leave_the_path(scene):
    service = Service(scene, echo_path)
    in_path, in_query = (service.connect(url=service.origin + rest) for rest in ("/rows/{id}/value", "/?id={id}&a=b"))
    unsafe = [".", "..", ".. ", "..;", "..?", "..#", "../admin", "..\\admin", "%2e%2e", "//b", "a\0", "a\r\nHost: b"]
    for name in ("", *unsafe):
        assert "cannot appear in a URL" in load_error(in_path, f"r:{name}")
    assert "cannot appear in a URL" in load_error(in_query, "r:")
    assert not service.requests
    for name in ("@other:80", "a b+c&d=e", "..a", "{id}", "ü" * 1023, *unsafe):
        encoded = urllib.parse.quote(name, safe="").encode()
        assert in_query.ask("GET", f"r:{name}") == b"/?id=%s&a=b" % encoded
        assert name in unsafe or in_path.ask("GET", f"r:{name}") == b"/rows/%s/value" % encoded


def test_a_batch_runs_concurrently_on_reused_connections(scene):
    barrier, sockets = threading.Barrier(4, timeout=30), set()

    def respond(request):
        sockets.add(request.connection)
        barrier.wait()
        request.reply(200, request.id.encode())
    wire = Service(scene, respond).connect(concurrency=4)

    def load(ids):
        assert wire.ask("MGET", *(f"r:{i}" for i in ids)) == [b"%d" % i for i in ids]
    load(range(12))
    load(range(12, 24))
    assert len(sockets) == 4
    for idle in sockets:
        idle.shutdown(socket.SHUT_RDWR)
    load(range(24, 28))


def test_a_body_is_complete_and_bounded(scene):
    def respond(request):
        request.close_connection = True
        if request.id == "truncated":
            request.reply(200, b"half", missing_bytes=4)
        elif request.id.startswith("endless"):
            request.wfile.write(b"HTTP/1.0 %d Status\r\n\r\n" % int(request.id[-3:]))
            request.wfile.writelines(itertools.repeat(b"x" * 4096))
        else:
            request.reply(200, b"x" * int(request.id))
    wire = Service(scene, respond).connect(value_max="64KiB")
    assert "the HTTP request failed" in load_error(wire, "r:truncated")
    assert wire.ask("GET", "r:65536") == b"x" * 65536
    assert "value_max" in load_error(wire, "r:65537")
    assert "value_max" in load_error(wire, "r:endless200")
    assert "status 500" in load_error(wire, "r:endless500")


def test_large_bodies_of_a_batch_are_received_in_turn(scene):
    def body(name):
        return b"%06d" % int(name) * int(name)

    def respond(request):
        whole = body(request.id)
        chunks = (whole[at:at + 3000] for at in range(0, len(whole) + 3000, 3000))
        request.wfile.write(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"
                            + b"".join(b"%x\r\n%s\r\n" % (len(chunk), chunk) for chunk in chunks))
    wire = Service(scene, respond).connect(value_max=300_000)
    sizes = range(49_976, 50_024, 2)
    wire.ask("EXISTS", *(f"r:{n}" for n in sizes))
    for n in sizes:
        if n <= 50_000:
            assert wire.ask("GET", f"r:{n}") == body(n)
        else:
            assert "value_max" in load_error(wire, f"r:{n}")


def test_queued_loads_take_only_free_memory(scene):
    is_over = threading.Event()
    scene.cleanups.append(is_over.set)
    service = Service(scene, lambda request: is_over.wait() and request.reply(404))
    wire = service.connect(timeout="60s", settings={"server__process_memory_max": "64MiB"})
    with scene.nodes[0].wire() as other:
        other.send(command("EXISTS", *(f"r:{i:02000}" for i in range(13_000))))
        until(lambda: service.requests, "the loads to begin")
    until(lambda: "mem_account" in str(wire.ask("INFO")), "INFO to have memory again")
    assert int(re.search(rb"mem_account_background:(\d+)", wire.ask("INFO"))[1]) < 20 << 20
    is_over.set()
    until(lambda: b"connected_clients:1\r" in wire.ask("INFO", "clients"), "the abandoned command to end", 60)


def test_unfinished_bodies_take_little_memory(scene):
    if where.sanitized():
        pytest.skip("a sanitizer has its own allocator")
    barrier, body = threading.Barrier(64, timeout=30), b"x" * 1_000_000

    def respond(request):
        barrier.wait()
        request.close_connection = True
        request.reply(200, body, missing_bytes=1)

    def peak_kib():
        status = pathlib.Path(f"/proc/{scene.nodes[0].process.pid}/status").read_text()
        return int(re.search(r"VmHWM:\s*(\d+)", status)[1])
    wire = Service(scene, respond).connect(concurrency=64)
    before_kib = peak_kib()
    assert "the HTTP request failed" in wire.ask("EXISTS", *(f"r:{i}" for i in range(64)))
    assert peak_kib() - before_kib < 20_000


def test_a_body_that_does_not_fit_into_memory(scene):
    if where.sanitized():
        pytest.skip("a sanitizer has its own allocator")
    service = Service(scene, lambda request: request.reply(200, b"x" * int(request.id)))
    wire = service.connect(value_max="64MiB", settings={"server__process_memory_max": "64MiB"})
    assert "out of memory" in load_error(wire, "r:66000000")
    assert wire.ask("STRLEN", "r:2000000") == 2_000_000 and source_plugin.peak_mib(scene) < 64


def test_a_silent_server_does_not_hold_a_thread(scene):
    service = Service(scene, lambda request: request.id == "silent" or echo_path(request))
    wire = service.connect(timeout="500ms")
    until(lambda: load_error(wire, "r:silent") and service.requests, "the request")
    until(lambda: wire.ask("GET", "r:a") == b"/rows/a", "the only thread to load another key")


REJECTED, UNCERTAIN = "IOERR source rows has rejected the write", "UNCERTAIN"
NOT_STORED = "IOERR source rows has not stored the write"


def follow_script(request):
    """An id such as 503-400 lists the status of each request for it. The status 0 closes the connection."""
    script = request.id.split("-")
    status = int(script[min(len(request.server.received(request.command, request.id)), len(script)) - 1])
    request.close_connection = status == 0
    if status != 0:
        request.reply(status)


@pytest.mark.needs_wal
def test_statuses_of_a_write(scene):
    """The node retries a write. A rejection of the retry is certain only if the first attempt has stored nothing."""
    service = Service(scene, follow_script)
    wire = service.connect(write="through")
    scripts = {"201": "OK", "204": "OK", "412": NOT_STORED,
               **dict.fromkeys(("400-200", "413-200", "414-200", "422-200"), REJECTED),
               **{f"{status}-400": REJECTED for status in (307, 401, 403, 404, 429, 501)},
               **{f"{status}-400": UNCERTAIN for status in (202, 303, 500)},
               "0-200": "OK", "0-400": UNCERTAIN, "0-403-400": UNCERTAIN, "0-412": UNCERTAIN}
    for script, expected in scripts.items():
        assert wire.ask("SET", "r:200", "value") == "OK"  # libcurl repeats a request only on a reused connection.
        assert (reply := wire.ask("SET", f"r:{script}", "value")).startswith(expected), (script, reply)
    assert len(service.received("PUT", "0-200")) == 2


@pytest.mark.needs_wal
def test_a_write_that_was_not_sent_is_not_uncertain(scene):
    certificate, ca_file = Authority(scene).issue(), pathlib.Path(scene.file("replaced.pem", "no certificate"))
    wire = Service(scene, follow_script, certificate).connect(write="through", ca_file=ca_file)
    wire.send(command("SET", "r:400", "value"))
    until(lambda: "store failed" in scene.nodes[0].log(), "the first attempt")
    ca_file.write_bytes(pathlib.Path(certificate.ca).read_bytes())
    assert wire.reply().startswith(REJECTED)


def test_only_an_outage_opens_the_circuit_breaker(scene):
    wire = Service(scene, follow_script).connect()
    for status in (403, 409, 423, 429, 401):
        assert "circuit breaker opened" not in scene.nodes[0].log()
        for i in range(6):
            assert f"status {status}" in load_error(wire, f"r:{status}-{i}")
    until(lambda: "circuit breaker opened" in scene.nodes[0].log(), "the status 401 to count as an outage")


def test_slow_rows_do_not_delay_their_batch(scene):
    is_over = threading.Event()
    scene.cleanups.append(is_over.set)
    service = Service(scene, lambda request: (request.id.startswith("fast") or is_over.wait()) and echo_path(request))
    wire = service.connect(concurrency=3, timeout="60s")
    keys = ["r:slow1", "r:slow2", *(f"r:fast{i}" for i in range(8))]
    with scene.nodes[0].wire() as other:
        other.send(command("EXISTS", *keys))
        until(lambda: len(service.requests) == len(keys), "the requests")
        assert wire.ask("GET", keys[-1]) == b"/rows/fast7"
        is_over.set()


@pytest.mark.needs_wal
def test_writes_and_deletions(scene):
    def respond(request):
        """Replies to the first request for an id such as 503 with that status."""
        is_first = len(service.received(request.command, request.id)) == 1
        request.reply(int(request.id) if request.id.isdigit() and is_first else 204)
    service = Service(scene, respond)
    wire = service.connect(write="behind")
    accepted, rejected, retried = {"200", "201"}, {"400", "412", "422"}, {"202", "307", "401", "404", "503"}
    write(wire, dict.fromkeys(accepted | rejected | retried | {".."}, "value"))
    until(lambda: all(len(service.received("PUT", name)) == 2 for name in retried), "the retries")
    until(lambda: rejected_ids(wire) == rejected | {".."}, "the dead letters")
    assert all(len(service.received("PUT", name)) == 1 for name in accepted | rejected)

    wire = service.connect(write="through", delete_rows="true", content_type="image/png")
    values = [bytes(range(256)) * 2000, b""]
    for value in values:
        write(wire, {"a": value})
    assert wire.ask("DEL", "r:a") == 1
    puts = service.received("PUT", "a")
    assert [(put["body"], put["Content-Type"]) for put in puts] == [(value, "image/png") for value in values]
    first, second, third = (int(request["LoomCache-Version"]) for request in puts + service.received("DELETE", "a"))
    assert 0 < first < second < third
    write(wire, {"404": "value"})
    assert wire.ask("DEL", "r:404") == 1 and len(service.received("DELETE", "404")) == 1


@pytest.mark.long
def test_a_service_that_follows_the_guide_passes_the_checker(scene):
    rows, lock = {}, threading.Lock()

    def respond(request):
        with lock:
            version, value = rows.get(request.id, (0, None))
            if request.command == "GET":
                request.reply(404 if value is None else 200, value or b"")
            elif (given := int(request.headers["LoomCache-Version"])) > version:
                rows[request.id] = given, request.body if request.command == "PUT" else None
                request.reply(204)
            else:
                request.reply(412)
    done = subprocess.run([where.build() / "loomcache-check", "--write", where.build() / "plugins/source_http.so",
                           f"url={Service(scene, respond).origin}/rows/{{id}}"],
                          env={"no_proxy": "*"}, capture_output=True, text=True, check=False)
    assert done.returncode == 0 and "a large batch: stored" in done.stdout, done.stdout


def test_https_and_secret_headers(scene):
    certificate = Authority(scene).issue()
    service = Service(scene, echo_path, certificate)
    misnamed = Service(scene, echo_path, certificate.issuer.issue(hosts=("other",)))
    assert "certificate" in load_error(service.connect(), "r:a")
    assert "subject name" in load_error(misnamed.connect(ca_file=certificate.ca), "r:a")
    wire = service.connect(ca_file=certificate.ca, headers="Authorization=Bearer hunter2, Accept=a%2Cb")
    assert wire.ask("GET", "r:a") == b"/rows/a"
    assert [(each["Authorization"], each["Accept"]) for each in service.requests] == [("Bearer hunter2", "a,b")]
    assert "hunter2" not in f"{wire.ask('CONFIG', 'GET', '*')} {scene.nodes[-1].log()}"


def test_invalid_options(scene):
    for url in ("http://a/", "http://{id}/", "http://a{id}", "http:///{id}", "http://a/{id}/{id}", "http://a/#{id}",
                "http://a/%2{id}", "file://localhost/{id}", "http://user:password@a/{id}"):
        assert "expected a URL" in configuration_error(scene, plugin="http", url=url), url
    error = configuration_error(scene, plugin="http", url="http://a/{id}", headers="A=hunter2%0D%0AHost: b")
    assert "key=value" in error and "hunter2" not in error, error
    assert "cannot read" in configuration_error(scene, plugin="http", url="http://a/{id}", ca_file="missing")


def test_the_configuration_of_the_guide(scene):
    ini = re.search(r"```ini\n(.*?)```", (where.SOURCE / "docs/guides/source-http.md").read_text(), re.S)[1]
    ini = ini.replace("https://shop.example.com", Service(scene, echo_path).origin)
    node = scene.node(scene.file("guide.ini", ini), source_DOT_products__timeout="15s", env={"no_proxy": "*"})
    with node.wire() as wire:
        assert wire.ask("GET", "product:42") == b"/products/42"
