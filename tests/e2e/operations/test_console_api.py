"""This suite tests the endpoints of the console's JSON API. console_security.py tests who may use them."""
import json
import signal
import subprocess
import types

import pytest

from kit import where
from kit.cache_cluster import cache_cluster
from kit.cluster import Cluster
from kit.console import API, Console, escaped, run
from kit.durable import Durable, ask_all
from kit.scene import free_port
from kit.until import until
from kit.wire import Closed

N = 300  # The number of elements of each collection, which is more than one page and than a compact encoding.
BINARY = bytes(range(256)) + b"\\x41"


def fill(node):
    commands = [("FLUSHALL",), ("SET", "string", BINARY * 200), ("SET", BINARY, "v", "EX", 10_000), ("SET", "", ""),
                ("RPUSH", "list", *range(N)), ("SADD", "set", *(f"m{i}" for i in range(N))),
                ("HSET", "hash", *(word for i in range(N) for word in (f"f{i}", i))),
                ("ZADD", "zset", *(word for i in range(N) for word in (i + .5, f"m{i}"))),
                ("HSET", "long", "f" * 2000, "v" * 3000), ("XADD", "wide", "1-1", *range(200)),
                *(("XADD", "stream", f"{i + 1}-0", "n", i) for i in range(20)),
                *(("SET", f"user:{i}", i) for i in range(N)), ("SELECT", 3), ("SET", "other", "db")]
    run(node, *commands)


def check_browser(console):
    keys = console.keys(count=40)
    assert len(keys) == N + 10 and keys["list"]["type"] == "list" and keys["list"]["ttl_ms"] == -1
    assert keys["string"]["bytes"] > 0 and 0 < keys[escaped(BINARY)]["ttl_ms"] <= 10_000_000
    assert set(console.keys(match="user:29?")) == {f"user:29{i}" for i in range(10)}
    assert set(console.keys(match="\\x00*")) == {escaped(BINARY)}
    assert set(console.keys(type="hash")) == {"hash", "long"} and set(console.keys(db=3)) == {"other"}

    parts = [item["value"] for item in console.items("string")]
    assert len(parts) == 4 and "".join(parts) == escaped(BINARY * 200)
    assert console.items(escaped(BINARY)) == [{"value": "v"}] and console.items("") == [{"value": ""}]
    assert console.items("other", db=3) == [{"value": "db"}]
    assert console.items("list", count=100) == [{"index": i, "value": str(i)} for i in range(N)]
    assert console.items("zset", count=70) == [{"value": f"m{i}", "score": f"{i}.5"} for i in range(N)]
    assert {item["value"] for item in console.items("set")} == {f"m{i}" for i in range(N)}
    assert {item["field"]: item["value"] for item in console.items("hash")} == {f"f{i}": str(i) for i in range(N)}
    assert console.items("stream", count=7) == [
        {"id": f"{i + 1}-0", "fields": [{"field": "n", "value": str(i)}]} for i in range(20)]
    page = console.get("key", key="list", count=100)
    assert (page["type"], page["length"], len(page["items"]), page["cursor"]) == ("list", N, 100, "100")
    assert console.items("long") == [
        {"field": "f" * 1024, "field_bytes": 2000, "value": "v" * 1024, "value_bytes": 3000}]
    (entry,) = console.items("wide")
    assert entry["length"] == 100 and len(entry["fields"]) == 64
    assert console.error("GET", "key", key="missing") == "not_found"
    check_exact_names(console)
    check_changes(console)


def check_exact_names(console):
    """With count=1, a scan would need many pages to find these keys."""
    names = [b"a[1]", b"a*b", b"a?", b"a\\b", b"[", "grüß".encode(), b"\xff\0*", b"n" * 1500]
    run(console.node, ("SELECT", 5), *(("SET", name, "v") for name in [*names, *range(2000)]))
    for name in *names, b"77":
        first = console.get("keys", db=5, match=escaped(name), count=1)["keys"][0]
        assert (first["key"], first["exact"], first["type"]) == (escaped(name), True, "string"), name
    for match, found in ("77", ["77"]), ("a\\[1\\]", ["a[1]"]), ("missing", []):
        page = console.get("keys", db=5, match=match, count=1)
        assert ([key["key"] for key in page["keys"]], page["cursor"]) == (found, "0"), match
    assert console.keys(db=5, match="77", type="hash") == console.keys(match="77") == {}
    pages = console.pages("keys", db=5, match="a*b", count=200)
    assert [key["key"] for page in pages for key in page["keys"]] == ["a*b", "a\\x5cb"]


def check_changes(console):
    def ttl_ms():
        return console.get("key", db=3, key="other")["ttl_ms"]

    console.post("ttl", db=3, key="other", ttl_ms=900_000)
    for wrong in 0, -2, "", "1.5", 10 ** 18:
        assert console.error("POST", "ttl", db=3, key="other", ttl_ms=wrong) == "bad_request", wrong
    assert 0 < ttl_ms() <= 900_000
    console.post("ttl", db=3, key="other", ttl_ms=-1)
    assert ttl_ms() == -1
    console.post("delete", key=escaped(BINARY))
    assert run(console.node, ("EXISTS", BINARY)) == 0
    assert {console.error("POST", "delete", key="other"), console.error("POST", "ttl", key="other", ttl_ms=5),
            console.error("POST", "ttl", key="other", ttl_ms=-1)} == {"not_found"}


def test_files(scene):
    console = Console(scene.node())
    status, headers, _ = console.request("GET", "/ui")
    assert (status, headers["Location"]) == (308, "ui/")
    status, headers, _ = console.request("GET", "/")
    assert (status, headers["Location"]) == (307, "ui/")
    status, headers, body = console.request("GET", "/ui/chart.js")
    assert status == 200 and headers["Content-Type"].startswith("text/javascript")
    assert b"Chart.js v" in body[:200], "the build found no Chart.js: run scripts/setup"
    assert console.request("HEAD", "/ui/chart.js")[2] == b""
    for path in (where.SOURCE / "plugins/internal/console/ui").glob("*.*"):
        if path.suffix != ".md":
            assert console.request("GET", f"/ui/{path.name}".removesuffix("index.html"))[2] == path.read_bytes(), path
    for path in "/ui/../../etc/passwd", "/ui/%2e%2e/chart.js", "/uix", "/x", "/ui/api/v2/session", API + "nothing":
        assert console.request("GET", path)[0] == 404, path
    assert console.request("POST", "/livez", "a=b")[0] == 405


def test_browser_in_memory(scene):
    node = scene.node()
    fill(node)
    check_browser(Console(node))


@pytest.mark.needs_wal
def test_browser_with_a_wal(scene):
    node = Durable(scene).start()
    fill(node)
    check_browser(Console(node))


@pytest.mark.elections
@pytest.mark.needs_wal
def test_cluster(scene):
    cluster = Cluster(scene, cluster__groups=4).start_all()
    cluster.calm()
    fill(cluster.nodes[0])
    console = Console(cluster.nodes[1])
    check_browser(console)
    assert console.get("session")["can"]["cluster"]

    def states():
        return {node["name"]: node["state"] for node in console.get("cluster")["nodes"]}

    until(lambda: states() == {"node-1": "up", "node-2": "this node", "node-3": "up"}, "three nodes")
    assert len(console.get("cluster")["groups"]) == 4
    cluster.kill(2)
    until(lambda: states()["node-3"] == "unreachable", "the killed node to be unreachable")
    until(lambda: any((one["level"], one["check"]) == ("bad", "node_unreachable") and "node-3" in one["text"]
                      for one in console.get("doctor")["findings"]), "the doctor to report the killed node")


def test_history(scene):
    node = scene.node(console__history="72s", storage__max_items=100, storage__partitions=1)
    console = Console(node)
    with node.wire() as wire:
        def has_figures():
            ask_all(wire, [words for i in range(200) for words in (("SET", i, i), ("GET", i), ("GET", "missing"))])
            history = console.get("overview")["history"]
            return any(all(values) and 0 < values[0] < 1 for values in zip(
                *(history[name] for name in ("hit_ratio", "requests", "latency_p99_us", "memory_bytes", "evictions"))))

        until(has_figures, "a point with all figures")
    overview = console.get("overview")
    times = overview["history"]["time_ms"]
    assert overview["interval_ms"] == 100 and overview["now"]["misses"] >= 200 and 0 < overview["now"]["keys"] <= 100
    assert {len(column) for column in overview["history"].values()} == {len(times)}
    later = until(lambda: console.get("overview", since=times[-1])["history"]["time_ms"], "a later point")
    assert min(later) > times[-1]
    until(lambda: console.get("overview")["history"]["hit_ratio"][-1] is None, "a point without reads")


def test_doctor_on_a_standalone_node(scene):
    node = scene.node(storage__max_items=5, storage__partitions=1, eviction__policy="none")
    console = Console(node)
    assert not [one for one in console.get("doctor")["findings"] if one["level"] not in ("ok", "note")]
    assert console.error("GET", "cluster") == "not_available" and not console.get("session")["can"]["cluster"]
    with node.wire() as wire:
        assert ask_all(wire, [("SET", i, i) for i in range(10)])[-1].startswith("OOM")
    assert any(one["check"] == "database_full" for one in console.get("doctor")["findings"])


def test_policies_plugins_and_settings(scene):
    node = scene.node(server__requirepass="hush")
    console = Console(node).login("", "hush")
    assert {"lru", "s3fifo", "sieve"} <= set(console.get("policies")["policies"])
    console.post("policy", name="arc")
    assert console.get("policies")["current"] == console.get("overview")["policy"] == "arc"
    assert console.error("POST", "policy", name="../x") == "refused"
    assert {"console", "arc"} <= {plugin["name"] for plugin in console.get("plugins")["plugins"]}
    assert console.get("plugin", name="eviction.arc")["kind"] == "eviction"

    console.post("setting", name="server.max_clients", value=77)
    settings = {one["name"]: one for one in console.get("settings")["settings"]}
    assert settings["server.max_clients"]["value"] == "77" and settings["server.max_clients"]["live"]
    assert settings["health.port"]["help"] and not settings["health.port"]["live"]
    assert settings["eviction.policy"]["cluster_wide"] and settings["storage.max_memory"]["cluster_wide"] is False
    assert "debug" in settings["log.level"]["choices"] and "hush" not in json.dumps(settings)
    assert console.error("POST", "setting", name="server.max_clients", value="many") == "refused"


def test_slow_log_and_clients(scene):
    node = scene.node(server__slowlog_threshold="0us")
    console = Console(node)
    with node.wire() as wire:
        ask_all(wire, [("CLIENT", "SETNAME", "worker"), ("SET", b"k\xff", "v")])
        (entry,) = [one for one in console.get("slowlog")["entries"] if one["args"][0] == "SET"]
        assert (entry["args"], entry["name"], entry["hidden"]) == (["SET", "k\\xff", "v"], "worker", False)
        (client,) = [one for one in console.get("clients")["clients"] if one["name"] == "worker"]
        assert client["addr"] == entry["client"] and client["id"] == wire.ask("CLIENT", "ID")
        assert console.post("kill", id=client["id"])["killed"] == 1
        try:
            assert not wire.reply(), "the client was not killed"
        except Closed:
            pass


def test_the_clients_omit_only_the_request_itself(scene):
    node = scene.node()
    console = Console(node, source="127.0.0.7")
    with node.wire() as wire:
        assert wire.ask("CLIENT", "SETINFO", "LIB-NAME", "console") == "OK"
        only = [wire.ask("CLIENT", "ID")]
        # The node may not have closed an earlier connection yet.
        until(lambda: [one["id"] for one in console.get("clients")["clients"]] == only, "only the real client")
        until(lambda: console.get("clients")["total"] == 1, "the total to be 1")
        until(lambda: console.get("overview")["now"]["clients"] == 1, "the overview to count one client")


def test_limits_of_requests_and_replies(scene):
    node = scene.node()
    console = Console(node)
    for parameters in {"count": 0}, {"count": 201}, {"db": 16}, {"cursor": "x"}, {"cursor": "1" * 60}:
        assert console.error("GET", "keys", **parameters) == "bad_request", parameters
    assert console.error("GET", "key") == console.error("GET", "logout") == "bad_request"
    assert console.request("GET", API + "keys?a=%zz")[0] == console.request("GET", API + "keys?db=0&db=1")[0] == 400
    assert console.request("POST", API + "login", "password=" + "x" * 9000)[0] == 413
    with node.wire() as wire:
        wire.ask("RPUSH", "list", *[b"x" * (1 << 20)] * 5)
    assert console.error("GET", "key", key="list") == "too_large"
    assert len(console.items("list", count=1)) == 5


def test_the_console_can_be_disabled(scene):
    assert scene.node(plugins__disable="console").http("/ui/chart.js")[0] == 404


@pytest.mark.slow
@pytest.mark.needs_wal
@pytest.mark.timeout(400)
def test_demo(scene):
    ports, health_ports = [scene.port_with_peer() for _ in range(3)], [free_port() for _ in range(3)]
    out = scene.directory / "demo.out"
    with open(out, "wb") as file:
        demo = subprocess.Popen([where.SOURCE / "scripts/demo", "--build", where.program().parent, "--memory", "2",
                                 "--ports", *map(str, ports), "--health-ports", *map(str, health_ports),
                                 "--rate", "20000", "--parent", scene.directory], stdout=file, stderr=file)
    try:
        def has_started():
            assert demo.poll() is None, out.read_text()
            return f"http://localhost:{health_ports[0]}/ui/" in out.read_text()

        until(has_started, "the address of the console", 90)
        consoles = [Console(types.SimpleNamespace(health_port=port)) for port in health_ports]
        until(lambda: sum(one.get("overview")["now"]["evictions"] for one in consoles), "evictions", 90)
        for kind in "string", "hash", "list", "set", "zset", "stream":
            until(lambda kind=kind: consoles[0].keys(type=kind, count=200), f"a {kind}")
        # Under a sanitizer, the nodes cannot keep up with this rate, and the doctor rightly says so.
        until(lambda: all(finding["level"] == "ok" or (where.sanitized() and finding["check"] == "slow_replies")
                          for one in consoles for finding in one.get("doctor")["findings"]),
              lambda: f"the end of {consoles[0].get('doctor')}", 90)
    finally:
        demo.send_signal(signal.SIGINT)
        code = demo.wait(120)
    assert code == 0 and not list(scene.directory.glob("loomcache-demo-*")), out.read_text()
    for port in health_ports:
        try:
            assert not Console(types.SimpleNamespace(health_port=port)).request("GET", "/livez"), "a node still runs"
        except ConnectionRefusedError:
            pass


@pytest.mark.needs_wal
@pytest.mark.parametrize("make", [Cluster, cache_cluster], ids=["replicated", "cache"])
def test_keys_of_other_nodes_are_shown_although_clients_are_redirected(scene, make):
    cluster = make(scene, cluster__routing="redirect").start_all()
    until(lambda: "OK" in [node.wire().ask("SET", "remote", "v") for node in cluster.nodes], "the write")
    for node in cluster.nodes:
        assert list(Console(node).keys(match="remote")) == ["remote"]
