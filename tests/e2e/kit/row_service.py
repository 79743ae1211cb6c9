"""This module runs an HTTP service that keeps rows as docs/guides/source-http.md describes, with faults on demand."""
import http.server
import threading
import time
import urllib.parse

from kit.until import until


class _Request(http.server.BaseHTTPRequestHandler):
    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

    def do_GET(self):
        service, name = self.server, urllib.parse.unquote(self.path[1:])
        value = self.rfile.read(int(self.headers["Content-Length"])).decode() if self.command == "PUT" else None
        service.requests.append((self.command, name, value))
        time.sleep(service.latency_s)
        if name in service.held:
            service.held[name].wait(60)
        status, body = service.statuses.get((self.command, name)) or service.statuses.get(self.command), b""
        if status is None and self.command == "GET":
            status, body = (200, service.rows[name].encode()) if service.rows.get(name) is not None else (404, b"")
        elif status is None:
            status = service.store(name, value, int(self.headers["LoomCache-Version"]))
        self.wfile.write(b"HTTP/1.1 %d Status\r\nContent-Length: %d\r\n\r\n%s" % (status, len(body), body))
    do_PUT = do_DELETE = do_GET

    def log_message(self, *_):
        pass


class RowService(http.server.ThreadingHTTPServer):
    """RowService rejects a value that begins with a minus sign, like a constraint on a balance.

    statuses[method] and statuses[method, row] replace the normal handling. The next write of a row in `unanswered` is
    stored, but gets the status 500."""
    request_queue_size = 256
    latency_s = 0  # Each request takes this long.

    def __init__(self, scene, **rows):
        super().__init__(("127.0.0.1", 0), _Request)
        self.rows, self.versions, self.lock = rows, {}, threading.Lock()
        self.requests, self.statuses, self.held, self.unanswered = [], {}, {}, set()
        threading.Thread(target=self.serve_forever, args=(.05,), daemon=True).start()
        scene.cleanups += [self.server_close, self.shutdown, self.release]

    def handle_error(self, *_):
        pass

    def store(self, name, value, version):
        with self.lock:
            if value and value[0] == "-":
                return 422
            if version <= self.versions.get(name, 0):
                return 412
            self.rows[name], self.versions[name] = value, version
            is_unanswered = name in self.unanswered
            self.unanswered.discard(name)
            return 500 if is_unanswered else 204

    def section(self, name="t", **settings):
        """Returns the options of a node for the keys that begin with the name and a colon."""
        settings = {"plugin": "http", "prefix": f"{name}:", "url": f"http://127.0.0.1:{self.server_port}/{{id}}",
                    "timeout": "30s", "threads": 2, **settings}
        return {f"source_DOT_{name}__{key}": value for key, value in settings.items()}

    def hold(self, *names):
        """Makes the requests for these rows wait until release()."""
        self.held.update({name: threading.Event() for name in names})

    def release(self):
        while self.held:
            self.held.popitem()[1].set()

    def await_request(self, method, name, n=1):
        until(lambda: sum(request[:2] == (method, name) for request in self.requests) >= n, f"{method} of {name}")
