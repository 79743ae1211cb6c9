"""This module provides a Kubernetes API server on the loopback interface, for the tests of discovery."""
import http.server
import json
import queue
import ssl
import subprocess
import threading
import urllib.error
import urllib.parse
import urllib.request

from kit import programs
from kit.pki import Authority
from kit.scene import free_port
from kit.until import until

SERVICE = "cache-headless"


def endpoint(pod, address, **more):
    return {"addresses": [address], "targetRef": {"kind": "Pod", "name": pod}, "conditions": {"ready": False}, **more}


def endpoint_slice(name, port, *endpoints, service=SERVICE):
    return {"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4",
            "metadata": {"name": name, "labels": {"kubernetes.io/service-name": service}},
            "ports": [{"name": "metrics", "port": 9090}, {"name": "cache", "port": port}], "endpoints": endpoints}


class Endpoint:
    """This class holds the address and the files with which a node reaches an API server."""

    def __init__(self, scene, **certificate):
        self.scene, self.port = scene, free_port()
        self.certificate = Authority(scene).issue("api", **certificate)
        self.token_file = scene.directory / "token"

    def options(self, **more):
        own = {"service": SERVICE, "namespace": "default", "api_server": f"https://127.0.0.1:{self.port}",
               "token_file": self.token_file, "ca_file": self.certificate.ca, "statefulset": "node", **more}
        return {"discovery__plugin": "kubernetes", "discovery_DOT_static__nodes": None,
                **{f"discovery_DOT_kubernetes__{key}": value for key, value in own.items()}}


class ApiServer(Endpoint):
    """An ApiServer is a real kube-apiserver with etcd. It has no controllers, so the tests write the slices."""

    def __init__(self, scene):
        super().__init__(scene, rsa_bits=2048)  # The key also signs the tokens.
        etcd, self.program = (programs.of_group(name, "services") for name in ("etcd", "kube-apiserver"))
        self.etcd_url, peer_url = (f"http://127.0.0.1:{free_port()}" for _ in range(2))
        self.context = ssl.create_default_context(cafile=self.certificate.ca)
        self.spawn(etcd, "--data-dir", scene.directory / "etcd", "--unsafe-no-fsync", "--listen-peer-urls", peer_url,
                   "--listen-client-urls", self.etcd_url, "--advertise-client-urls", self.etcd_url)
        self.start()

    def spawn(self, *words):
        with open(self.scene.directory / "kubernetes.log", "ab") as log:
            process = subprocess.Popen(list(map(str, words)), stdout=log, stderr=log)
        self.scene.cleanups.append(lambda: (process.kill(), process.wait()))
        return process

    def start(self):
        key = self.certificate.key
        self.process = self.spawn(
            self.program, "--etcd-servers", self.etcd_url, "--bind-address=127.0.0.1", f"--secure-port={self.port}",
            "--advertise-address=192.0.2.1", "--endpoint-reconciler-type=none", "--authorization-mode=RBAC",
            "--service-cluster-ip-range=198.51.100.0/24", "--tls-cert-file", self.certificate.crt,
            "--tls-private-key-file", key, "--service-account-issuer=https://kubernetes.default.svc",
            "--service-account-key-file", key, "--service-account-signing-key-file", key,
            "--token-auth-file", self.scene.file("users.csv", "admin,admin,1,system:masters\n"))
        until(self.is_ready, "the API server to be ready", 240)

    def kill(self):
        self.process.kill()
        self.process.wait()

    def is_ready(self):
        assert self.process.poll() is None, (self.scene.directory / "kubernetes.log").read_text()[-3000:]
        try:
            return self.ask("GET", "/readyz") == b"ok" and self.ask("GET", "/api/v1/namespaces/default")
        except OSError:
            return False

    def ask(self, method, path, body=None, kind="application/json"):
        request = urllib.request.Request(
            f"https://127.0.0.1:{self.port}{path}", json.dumps(body).encode() if body else None,
            {"Authorization": "Bearer admin", "Content-Type": kind}, method=method)
        try:
            with urllib.request.urlopen(request, timeout=60, context=self.context) as response:
                return response.read()
        except urllib.error.HTTPError as error:
            raise OSError(f"{method} {path}: {error.read()}") from error

    @staticmethod
    def path_of(resource):
        group = ("api/" if resource["apiVersion"] == "v1" else "apis/") + resource["apiVersion"]
        return f"/{group}/namespaces/default/{resource['kind'].lower()}s/{resource['metadata']['name']}"

    def apply(self, resource):
        self.ask("PATCH", self.path_of(resource) + "?fieldManager=test", resource, "application/apply-patch+yaml")

    def delete(self, resource):
        self.ask("DELETE", self.path_of(resource))

    def new_token(self):
        """Creates the service account `cache` again, which revokes its tokens, and returns a new token."""
        account = {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "cache"}}
        self.apply(account)
        self.delete(account)
        self.apply(account)
        reply = self.ask("POST", self.path_of(account) + "/token", {"spec": {}})
        return json.loads(reply)["status"]["token"].encode()

    def grant(self, *rules):
        """Sets the permissions of the service account `cache`."""
        group = "rbac.authorization.k8s.io"
        common = {"apiVersion": f"{group}/v1", "metadata": {"name": "cache"}}
        self.apply({**common, "kind": "Role", "rules": rules})
        self.apply({**common, "kind": "RoleBinding", "roleRef": {"apiGroup": group, "kind": "Role", "name": "cache"},
                    "subjects": [{"kind": "ServiceAccount", "name": "cache", "namespace": "default"}]})


class ScriptedApiServer(Endpoint):
    """A ScriptedApiServer starts at once, and can send responses that a real server sends rarely or never.

    A list returns `slices`. A watch sends the items of the queue `events`: a dict is an event, bytes are sent as they
    are, and None ends the watch. A request needs `token`. The StatefulSet is the result of the function
    `stateful_set`, or forbidden if that is None.
    """

    def __init__(self, scene):
        super().__init__(scene)
        self.slices, self.events, self.token, self.n_watches = [], queue.Queue(), "first", 0
        self.stateful_set = self.watch_query = None
        self.token_file.write_text("first\n")
        handler = type("Handler", (http.server.BaseHTTPRequestHandler,),
                       {"do_GET": lambda request: self.respond(request), "log_message": lambda *_: None})
        server = http.server.ThreadingHTTPServer(("127.0.0.1", self.port), handler)
        server.handle_error = lambda *_: None  # A node may close its connection at any time.
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(self.certificate.crt, self.certificate.key)
        server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=server.serve_forever, args=(.05,), daemon=True).start()
        scene.cleanups += [server.server_close, server.shutdown]

    def respond(self, request):
        query = urllib.parse.parse_qs(urllib.parse.urlsplit(request.path).query)
        if request.headers["Authorization"] != f"Bearer {self.token}":
            status, body = 401, {}
        elif "/statefulsets/" in request.path and self.stateful_set is not None:
            status, body = 200, self.stateful_set()
        elif query.get("labelSelector") != [f"kubernetes.io/service-name={SERVICE}"]:
            status, body = 403, {"message": "forbidden"}
        else:
            status, body = 200, {"metadata": {"resourceVersion": "7"}, "items": self.slices}
        if status == 200 and "watch" in query:
            self.watch_query = query
            self.watch(request)
            return
        request.send_response(status)
        request.send_header("Content-Length", len(json.dumps(body)))
        request.end_headers()
        request.wfile.write(json.dumps(body).encode())

    def watch(self, request):
        events = self.events = queue.Queue()
        self.n_watches += 1
        request.wfile.write(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
        while (event := events.get()) is not None:
            data = event if isinstance(event, bytes) else json.dumps(event).encode() + b"\n"
            request.wfile.write(b"%x\r\n%s\r\n" % (len(data), data))
        request.wfile.write(b"0\r\n\r\n")
