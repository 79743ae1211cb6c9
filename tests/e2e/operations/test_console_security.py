"""This suite tests that the console gives no more access than the client port, and that it resists hostile clients."""
import contextlib
import json
import resource
import select
import socket
import ssl

import pytest

from kit import audit_log
from kit.cluster import Cluster
from kit.console import API, Console, escaped, run
from kit.durable import ask_all
from kit.network import Network
from kit.pki import Authority
from kit.scene import free_port
from kit.until import until
from kit.wire import command

FIGURES = "overview", "doctor", "policies", "plugins"
SENSITIVE = [("GET", "history", {}),
             ("GET", "keys", {}), ("GET", "key", {"key": "k"}), ("GET", "top", {}), ("GET", "slowlog", {}),
             ("GET", "clients", {}), ("GET", "settings", {}), ("GET", "plugin", {"name": "sieve"}),
             ("POST", "policy", {"name": "lru"}), ("POST", "kill", {"id": 1}),
             ("POST", "delete", {"key": "k"}), ("POST", "ttl", {"key": "k", "ttl_ms": 1}),
             ("POST", "setting", {"name": "server.max_clients", "value": 50})]
PROXIED = {"X-Forwarded-For": "192.0.2.1"}


def set_user(node, name, rules):
    run(node, ("ACL", "SETUSER", name, *rules.split()))


def errors_of(console):
    return {console.error(method, endpoint, **parameters) for method, endpoint, parameters in SENSITIVE}


def open_request(stack, node, text):
    client = stack.enter_context(socket.create_connection(("127.0.0.1", node.health_port), 60))
    client.sendall(text.encode())
    return client


def n_login_waits(node):
    return node.metrics()["loomcache_acl_login_waits_total"]


def guess_until_delayed(stack, node):
    """Sends wrong passwords until the node delays a login, which stays in progress."""
    for _ in range(200):
        client = open_request(stack, node, f"POST {API}login HTTP/1.1\r\nHost: localhost\r\nX-Loom-Console: 1\r\n\r\n")
        until(lambda client=client: select.select([client], [], [], .01)[0] or n_login_waits(node), "the login")
        if n_login_waits(node):
            return
    raise AssertionError("no login was delayed")


# --- logins and permissions ---

def test_a_password_is_required(scene):
    node = scene.node(server__requirepass="secret", console__allow_open="true")
    console = Console(node)
    session = console.get("session")
    assert (session["access"], session["user"]) == ("none", None) and not any(session["can"].values())
    assert errors_of(console) | {console.error("GET", name) for name in FIGURES} == {"login_required"}
    assert console.error("POST", "login", password="wrong") == console.error("POST", "login") == "wrong_password"
    for token in "", "0" * 64, "x" * 500:
        assert Console(node, {"Authorization": "Bearer " + token}).error("GET", "keys") == "login_required"
    assert console.login("default", "secret").get("session")["access"] == "full"
    assert Console(node, PROXIED).login("default", "secret").keys() == {}
    console.post("logout")
    assert console.error("GET", "keys") == "login_required"


def test_sessions_follow_the_user(scene):
    node = scene.node()
    for change in [("ACL", "DELUSER", "ann")], [("ACL", "SETUSER", "ann", "off")], \
            [("ACL", "SETUSER", "ann", "resetpass", ">other")], \
            [("ACL", "SETUSER", "ann", "off"), ("ACL", "SETUSER", "ann", "on")], \
            [("ACL", "SETUSER", "ann", "resetpass"), ("ACL", "SETUSER", "ann", ">pw")], \
            [("ACL", "DELUSER", "ann"), ("ACL", "SETUSER", "ann", "on", ">pw", "~*", "+@all")]:
        set_user(node, "ann", "reset on >pw ~* +@all")
        console = Console(node).login("ann", "pw")
        console.get("keys")
        run(node, *change)
        # The default user is open, but a session that has ended must not fall back to it.
        assert console.error("GET", "keys") == "login_required", change
    console = Console(node).login("ann", "pw")
    set_user(node, "ann", "-@all")
    assert errors_of(console) - {"not_available"} == {"forbidden"}
    assert {console.error("GET", name) for name in FIGURES} == {"forbidden"}
    set_user(node, "ann", "+loom.doctor +loom.figures")
    assert {name for name, can in console.get("session")["can"].items() if can} == {"overview", "doctor"}
    assert console.get("overview") and console.get("doctor")


def test_sessions_are_bounded(scene):
    node = scene.node()
    set_user(node, "ann", "on >pw ~* +@all")
    other = Console(node).login("default", "")
    consoles = [Console(node).login("ann", "pw") for _ in range(33)]
    assert [one.error("GET", "keys") for one in consoles] == ["login_required"] + [None] * 32
    assert other.get("session")["logged_in"]
    brief = Console(scene.node(console__session_timeout="1ms")).login("default", "")
    until(lambda: brief.error("GET", "keys") == "login_required", "the session to end")


def check_hidden_keys(node, console_node):
    run(node, ("SET", "app:1", "mine"), ("SET", "hush:1", "hush-value"), ("SET", "drop:hush", "hush-value"),
        ("SELECT", 1), ("SET", "app:hush", "hush-value"))
    set_user(node, "ann", "on >pw ~app:* %W~drop:* db=0 +@all")
    set_user(node, "bob", "on >pw ~* +@all -@read +scan +type +get|key")
    set_user(node, "eve", "on >pw %R~* +@all")
    ann, bob, eve = (Console(console_node).login(name, "pw") for name in ("ann", "bob", "eve"))
    with console_node.wire() as wire:
        ask_all(wire, [("CLIENT", "SETNAME", "hush-queue"), ("ECHO", "hush:1"), ("GET", "hush:1")])
        for name in "slowlog", "clients":
            assert "hush" in json.dumps(eve.get(name)), name
            assert "hush" not in json.dumps([ann.get(name), bob.get(name)]), name
    assert set(ann.keys()) == {"app:1"} and ann.keys(match="hush*") == {} and bob.keys() == {}
    assert len(eve.keys()) == 3 and ann.items("app:1") == [{"value": "mine"}]
    # The error does not reveal whether the key exists.
    for key in "hush:1", "hush:missing", "drop:hush", "drop:missing":
        assert ann.error("GET", "key", key=key) == bob.error("GET", "key", key=key) == "forbidden", key
        assert ann.keys(match=key) == bob.keys(match=key) == {}, key
    assert ann.error("GET", "keys", db=1) == ann.error("GET", "key", db=1, key="app:hush") == "forbidden"
    return ann


def test_unreadable_keys_are_hidden(scene):
    node = scene.node(server__slowlog_threshold="0us")
    check_hidden_keys(node, node)


def test_long_keys_and_many_patterns(scene):
    """Checking one of these keys takes longer than a step may, so the request continues in many steps."""
    node = scene.node()
    set_user(node, "ann", "on >pw +@all " + " ".join(f"~*:tenant{i}:*" for i in range(20)))
    run(node, *(("SET", f"{i}:{'x' * 60000}:tenant{19 + i % 2}:", "v") for i in range(10)))
    keys = Console(node).login("ann", "pw").keys()
    assert {name[0]: key["type"] for name, key in keys.items()} == dict.fromkeys("02468", "string")


@pytest.mark.needs_wal
def test_users_of_a_cluster(scene):
    cluster = Cluster(scene, server__slowlog_threshold="0us").start_all()
    cluster.calm()
    ann = check_hidden_keys(cluster.nodes[0], cluster.nodes[1])
    run(cluster.nodes[2], ("ACL", "DELUSER", "ann"))
    until(lambda: ann.error("GET", "key", key="app:1") == "login_required", "the session to end on another node")


def test_logins_are_throttled_and_changes_are_audited(scene):
    directory = scene.directory / "audit"
    node = scene.node(audit__dir=directory, acl__login_delay="10s")
    run(node, ("ACL", "SETUSER", "ann", "on", ">hush", "~*", "+@all"), ("CONFIG", "SET", "requirepass", "hush"))
    Console(node, source="127.0.0.7").login("ann", "hush").post("policy", name="lru")
    (line,) = until(lambda: [one for one in audit_log.lines(directory) if "plugin|swap" in one["what"]], "the record")
    assert line["user"] == "ann" and line["from"].startswith("127.0.0.7:"), line

    # The failures count for the address of each HTTP peer.
    for i in range(10, 40):
        assert Console(node, source=f"127.0.0.{i}").error("POST", "login", password="hush-guess") == "wrong_password"
    assert n_login_waits(node) == 0
    with contextlib.ExitStack() as stack:
        guess_until_delayed(stack, node)
    assert "hush" not in json.dumps(audit_log.lines(directory)) + node.log()


@pytest.mark.slow
@pytest.mark.elections
@pytest.mark.needs_wal
def test_a_swap_changes_every_node(scene):
    """Each node audits the swap under the user's name. The error names the nodes that refuse or cannot be reached."""
    cluster = Cluster(scene, eviction__policy="lru", cluster__wait="3s")
    directories = [scene.directory / f"audit-{i}" for i in range(3)]
    for i, directory in enumerate(directories):
        cluster.start(i, audit__dir=directory)
    cluster.ready()
    node = cluster.nodes[0]
    set_user(node, "ann", "on >pw +@all")
    set_user(node, "bob", "on >pw +@all -plugin|swap")
    ann, bob = (Console(node, source="127.0.0.7").login(name, "pw") for name in ("ann", "bob"))

    def policies(n=3):
        return [Console(one).get("policies")["current"] for one in cluster.nodes[:n]]

    assert bob.error("POST", "policy", name="arc") == "forbidden"
    assert ann.error("POST", "policy", name="absent") == "refused" and policies() == ["lru"] * 3
    until(lambda: ann.error("POST", "policy", name="volatile-arc") is None, "all nodes to confirm the swap", 60)
    assert policies() == ["volatile-arc"] * 3
    for directory in directories[1:]:
        line = until(lambda directory=directory: [
            one for one in audit_log.lines(directory)
            if one["what"] == "config|set eviction.policy volatile-arc, through node-1"], "the record")[0]
        assert line["user"] == "ann" and line["from"].startswith("127.0.0.7:"), line

    cluster.kill(2)
    assert "node-3 is unreachable" in ann.call_once("POST", "policy", name="sieve")["error"]["message"]
    cluster.start(2, server__admin_socket=scene.directory / "admin.sock", server__admin_socket_only="true")
    cluster.ready()
    refusal = ann.call("POST", "policy", name="fifo")["error"]["message"]
    assert "node-3 cannot apply it: server.admin_socket_only" in refusal
    assert policies(2) + [Console(cluster.nodes[2]).get("overview")["policy"]] == ["volatile-arc"] * 3


def test_changes_of_keys_need_the_permission_and_are_audited(scene):
    directory = scene.directory / "audit"
    node = scene.node(audit__dir=directory)
    run(node, ("MSET", "app:1", 0, b"app:\0", 0, "log:1", 0), ("SELECT", 1), ("SET", "app:1", 1))
    set_user(node, "ann", "on >pw ~app:* %R~log:* +@all -select -persist")
    ann = Console(node, source="127.0.0.7").login("ann", "pw")
    assert ann.get("key", key="app:1")["can"] == {"delete": True, "expire": True, "persist": False}
    assert not any(ann.get("key", key="log:1")["can"].values())
    assert ann.error("POST", "delete", key="log:1") == ann.error("POST", "ttl", key="log:1", ttl_ms=1) == "forbidden"
    assert ann.error("POST", "ttl", key="app:1", ttl_ms=-1) == "forbidden"
    # SELECT fails, and the key of the same name in database 0 must survive that.
    assert ann.error("POST", "delete", key="app:1", db=1) == "forbidden"
    assert ann.error("GET", "delete", key="app:1") == "bad_request"
    assert run(node, ("DBSIZE",)) == 3 and run(node, ("SELECT", 1), ("DBSIZE",)) == 1
    ann.post("ttl", key="app:1", ttl_ms=900_000)
    ann.post("delete", key="app:\\x00")
    assert ann.error("POST", "delete", key="app:2") == "not_found"
    node.stop()
    lines = [line for line in audit_log.lines(directory, "clients") if "console: " in line["what"]]
    assert all(line["user"] == "ann" and line["from"].startswith("127.0.0.7:") for line in lines), lines
    assert {f"{line['outcome']} {line['what']}" for line in lines} == {
        "accepted console: del, database 1, key app:1", "failed NOPERM: console: del, database 1, key app:1",
        "accepted console: pexpire 900000, database 0, key app:1", "accepted console: del, database 0, key app:\\x00",
        "accepted console: del, database 0, key app:2", "failed no effect: console: del, database 0, key app:2"}
    assert any(line["outcome"] == "denied" and "log:1" in line["what"] for line in audit_log.lines(directory))


def test_no_key_is_changed_without_a_required_audit_record(scene):
    node = scene.node(audit__dir=scene.directory / "audit", audit__required="true",
                      prefix=("env", "--ignore-signal=XFSZ"))
    run(node, ("SET", "k", "v"))
    resource.prlimit(node.process.pid, resource.RLIMIT_FSIZE, (100, resource.RLIM_INFINITY))
    assert Console(node).call_once("POST", "delete", key="k")["error"]["message"].startswith("NOAUDIT")
    resource.prlimit(node.process.pid, resource.RLIMIT_FSIZE, (resource.RLIM_INFINITY,) * 2)
    assert run(node, ("GET", "k")) == b"v"


def test_the_admin_socket_is_not_bypassed(scene):
    node = scene.node(server__admin_socket=scene.directory / "admin.sock", server__admin_socket_only="true")
    console = Console(node)
    assert console.error("POST", "policy", name="lru") == console.error("GET", "settings") == "forbidden"
    assert not console.get("session")["can"]["swap_policy"] and console.keys() == {}


# --- nodes without a password ---

def check_figures_only(console):
    assert console.get("session")["access"] == "figures" and errors_of(console) == {"figures_only"}
    assert "hush" not in json.dumps([console.get(name) for name in FIGURES])
    files = {plugin["file"] for plugin in console.get("plugins")["plugins"]}
    assert "console.so" in files and "/" not in "".join(files)


def test_an_open_node_shows_only_figures_through_a_proxy(scene):
    node = scene.node(console__hosts="cache.example")
    run(node, ("SET", "hush", "hush"))
    for headers in PROXIED, {"Forwarded": "for=192.0.2.1"}, {"Host": "cache.example"}, {"Host": "192.0.2.9:80"}:
        check_figures_only(Console(node, headers))
    # A user without a password accepts any password.
    assert Console(node, PROXIED).error("POST", "login", user="default", password="x") == "figures_only"
    check_figures_only(Console(node, {**Console(node).login("default", "").headers, **PROXIED}))
    set_user(node, "ann", "on >pw ~* +@all")
    assert set(Console(node, PROXIED).login("ann", "pw").keys()) == set(Console(node).keys()) == {"hush"}
    assert Console(scene.node(console__allow_open="true"), PROXIED).keys() == {}
    check_figures_only(Console(scene.node(server__enabled="false")))


def test_anonymous_peers_reach_only_the_audit_files_of_the_unauthenticated(scene):
    directory = scene.directory / "audit"
    node = scene.node(audit__dir=directory)
    set_user(node, "ann", "on >pw ~* +@all")
    set_user(node, "default", "-plugin")
    console = Console(node, PROXIED, source="127.0.0.7")
    for name in *FIGURES, "cluster", "advisor":
        console.call("GET", name)
    assert console.error("GET", "plugins") == "forbidden" and console.error("POST", "login") == "figures_only"
    assert console.error("POST", "login", user="ann", password="guess") == "wrong_password"
    audit_log.wait_for(directory, "unauthenticated", "login denied")
    node.stop()
    assert "127.0.0.7:" not in json.dumps(audit_log.lines(directory, "changes") + audit_log.lines(directory, "clients"))


@pytest.mark.slow
def test_an_open_node_shows_only_figures_to_another_machine(scene):
    network = Network(scene, 2)
    with network.all[0]:
        node = scene.node(health__bind="*", server__allow_open="true")
        assert Console(node).get("session")["access"] == "full"
    with network.all[1]:
        check_figures_only(Console(node, {"Host": "localhost"}, host=network.host(0)))


# --- TLS ---

def test_tls_is_required_like_on_the_client_port(scene):
    ca = Authority(scene)
    node = ca.node(tls__auth_clients="no")
    plain, secure = Console(node), Console(node, tls=ca.client(), host="localhost")
    assert plain.error("POST", "login") == plain.error("GET", "session") == "tls_required"
    assert plain.request("GET", "/ui/chart.js")[0] == 403 and secure.request("GET", "/ui/chart.js")[0] == 200
    assert secure.login("default", "").keys() == {}
    assert [node.http(path)[0] for path in ("/livez", "/readyz", "/health")] == [200] * 3
    secure.post("setting", name="tls.clients", value="optional")
    assert plain.keys() == secure.keys() == {}

    only_tls_port = ca.node(tls__clients="off", tls__auth_clients="no", server__port=0, tls__port=free_port())
    assert Console(only_tls_port).error("GET", "keys") == "tls_required"
    assert Console(only_tls_port, tls=ca.client(), host="localhost").keys() == {}


def test_client_certificates_are_required_like_on_the_client_port(scene):
    ca = Authority(scene)
    own, revoked = ca.issue("app", uses=["client"]), ca.issue("old", uses=["client"])
    foreign = Authority(scene).issue("intruder", uses=["client"])
    node = ca.node(tls__auth_clients="yes", tls__http="optional", tls__crl_file=scene.file("crl.pem", ca.crl(revoked)))
    anonymous = Console(node, tls=ca.client(), host="localhost")
    assert errors_of(anonymous) == {"certificate_required"} and errors_of(Console(node)) == {"tls_required"}
    assert anonymous.request("GET", "/livez")[0] == node.http("/livez")[0] == 200
    assert Console(node, tls=ca.client(own), host="localhost").keys() == {}
    for certificate in foreign, revoked:
        try:
            assert not Console(node, tls=ca.client(certificate), host="localhost").request("GET", API + "keys")
        except (ssl.SSLError, ConnectionError):
            pass


def test_a_certificate_logs_its_user_in(scene):
    ca = Authority(scene)
    users = scene.file("node.ini", "[users]\napp = on ~app:* +@all -slowlog\nold = off ~* +@all\n")
    node = scene.node(users, **ca.issue().options(), tls__clients="on", tls__auth_clients="yes",
                      tls__auth_clients_user="CN", server__requirepass="secret")
    app, old, unknown = (Console(node, PROXIED, tls=ca.client(ca.issue(name, uses=["client"])), host="localhost")
                         for name in ("app", "old", "unknown"))
    assert errors_of(old) == errors_of(unknown) == {"login_required"}
    assert app.get("session")["user"] == "app" and app.get("clients")
    assert "User app has no permissions" in app.call("GET", "slowlog")["error"]["message"]
    assert (app.error("GET", "key", key="app:1"), app.error("GET", "key", key="other")) == ("not_found", "forbidden")
    assert app.login("default", "secret").error("GET", "key", key="other") == "not_found"


# --- attacks through the operator's browser ---

def test_script_injection(scene):
    node = scene.node()
    console = Console(node)
    hostile = b'</script><img src=x onerror=alert(1)>"\'\\\r\nSet-Cookie: a=b\r\n\r\n\xe2\x80\xa8\x00\xff'
    run(node, ("HSET", hostile, hostile, hostile))
    assert set(console.keys()) == {escaped(hostile)}
    assert console.items(escaped(hostile)) == [{"field": escaped(hostile), "value": escaped(hostile)}]
    assert console.error("POST", "setting", name=hostile, value="1") == "refused"  # The error quotes the name.
    # A parameter cannot add a command either.
    assert console.keys(match="x\r\nFLUSHALL\r\n") == {} and run(node, ("DBSIZE",)) == 1
    for path in "/ui", "/ui/chart.js", "/ui/<script>", API + "keys", API + "<script>", API + "key?key=<script>":
        _, headers, body = console.request("GET", path)
        policy = headers["Content-Security-Policy"]
        assert "default-src 'none'" in policy and "script-src 'self';" in policy and "unsafe" not in policy, path
        assert "frame-ancestors 'none'" in policy and headers["X-Content-Type-Options"] == "nosniff", path
        assert "html" not in headers["Content-Type"] and "Set-Cookie" not in headers and b"<script>" not in body, path


def test_cross_site_requests(scene):
    node = scene.node()
    own = f"http://127.0.0.1:{node.health_port}"
    for headers in ({"Origin": "http://evil.example"}, {"Origin": "null"}, {"Origin": "http://127.0.0.1:1"},
                    {"Origin": own + ".evil.example"}, {"Sec-Fetch-Site": "cross-site"},
                    {"Sec-Fetch-Site": "same-site", "Origin": own}):
        assert errors_of(Console(node, headers)) == {"cross_site"}, headers
    # A form of another site can send neither the header nor, in an old browser, an Origin.
    assert Console(node, {"X-Loom-Console": None}).error("POST", "policy", name="lru") == "cross_site"
    assert Console(node).error("GET", "policy", name="lru") == "bad_request"
    status, headers, _ = Console(node).request("OPTIONS", API + "policy", headers={"Origin": "http://evil.example"})
    assert status == 405 and "Access-Control-Allow-Origin" not in headers
    console = Console(node, {"Origin": own, "Sec-Fetch-Site": "same-origin"})
    assert console.get("policies")["current"] != "lru" and console.post("policy", name="lru")


def test_dns_rebinding(scene):
    node = scene.node(console__hosts="cache.example, other.example", console__allow_open="true")
    for host in "evil.example", "localhost.evil.example", "127.0.0.1.evil.example", "cache.example.evil", "":
        console = Console(node, {"Host": f"{host}:{node.health_port}", "Origin": f"http://{host}:{node.health_port}"})
        assert errors_of(console) | {console.error("POST", "login")} == {"wrong_host"}, host
        assert console.request("GET", "/ui/chart.js")[0] == 403 and console.request("GET", "/livez")[0] == 200
    for host in "localhost:1", "[::1]:8080", "10.1.2.3", "Other.Example:443", socket.gethostname():
        assert Console(node, {"Host": host}).keys() == {}, host


# --- slow and numerous clients ---

def test_livez_waits_for_no_client(scene):
    node = scene.node(server__threads=1, server__script_busy_after="10ms", server__command_timeout=0)
    whole = "GET {} HTTP/1.1\r\nHost: localhost\r\n\r\n".format
    with node.wire() as looping, node.wire() as killer, contextlib.ExitStack() as stack:
        killer.ask("PING")
        looping.send(command("EVAL", "while true do end", 0))
        until(lambda: str(killer.ask("GET", "k")).startswith("BUSY"), "the script to block the I/O thread")
        waiting = []

        def is_refused():
            waiting.append(open_request(stack, node, whole(API + "keys")))
            for client in select.select(waiting, [], [], 0)[0]:
                waiting.remove(client)
                with contextlib.suppress(ConnectionError):
                    if b"too many console requests" in client.makefile("rb").read():
                        return True
            assert len(waiting) <= 200 and node.http("/livez")[0] == 200
            return False

        until(is_refused, "the limit on requests in progress")
        # None of these clients can finish: they do not send the rest of the request, or they do not read the
        # response. Each kind alone exceeds the limit on clients.
        for text in ("GET /ui/ HTTP/1.1\r\nHost: loc", whole("/ui/chart.js"),
                     f"POST {API}login HTTP/1.1\r\nContent-Length: 100\r\n\r\nuser="):
            for i in range(100):
                open_request(stack, node, text)
                if i % 20 == 0:
                    assert node.http("/livez")[0] == 200
        # The abandoned requests still hold their connections to the I/O thread, whose number is limited.
        assert "too many console requests" in Console(node).call_once("GET", "keys")["error"]["message"]
        assert node.http("/livez")[0] == 200 and not select.select([looping.socket], [], [], 0)[0]
        assert killer.ask("SCRIPT", "KILL") == "OK"
    until(lambda: Console(node).get("clients")["total"] == 0, "the connections to be closed")


def test_shutdown_with_requests_in_progress(scene):
    node = scene.node(acl__login_delay="10s", server__requirepass="secret")
    with contextlib.ExitStack() as stack:
        guess_until_delayed(stack, node)
        node.stop()
