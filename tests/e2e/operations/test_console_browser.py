"""These tests use the web console in headless Chromium, against real nodes."""
import json
import urllib.parse

import pytest

from kit import browser as browsers
from kit.browser import END, ENTER, ESCAPE, PHONE, TAB
from kit.cluster import Cluster
from kit.loomctl import tool
from kit.traffic import CLIENT_NAME, HOTTEST, Traffic
from kit.until import until

pytestmark = [pytest.mark.xdist_group("browser"), pytest.mark.slow]

# Each page has an element and a text that it shows only when its data has arrived.
PAGES = {
    "overview": ("[data-card=doctor] li", ""),
    "history": ("[data-card=history] td", "the node started"),
    "cluster": ("[data-card=groups] td", "Membership"),
    "eviction": ("[data-card=policies] td", "sieve"),
    "keys/hot": ("[data-card=hot] td", HOTTEST),
    "keys/big": (".tile", "Keys"),
    "keys/prefixes": ("[data-card=prefixes] td", "user:"),
    "keys/browser": ("[data-card=keys] td", "string"),
    "plugins": ("[data-card=plugins] td", "lru"),
    "plugins?name=eviction.lru": ("[data-card=plugin] dd", "eviction"),
    "plugins/settings": ("[data-card=settings] td", "storage.max_memory"),
    "slowlog": ("[data-card=slowlog] td", ""),
    "clients": ("[data-card=clients] td", CLIENT_NAME),
}
NO_REPLY = ("net::ERR_CONNECTION_", "net::ERR_EMPTY_RESPONSE", "net::ERR_CONTENT_LENGTH_MISMATCH",
            "net::ERR_SOCKET_NOT_CONNECTED")


def setting(node, name):
    with node.wire() as wire:
        return wire.ask("CONFIG", "GET", name)[1].decode()


def log_in(browser, user, password):
    browser.wait(lambda: browser.has_focus("input[name=user]"), "the login form")
    browser.type(user + TAB + password + ENTER)


def color_of(browser, selector):
    """Returns the red, green and blue parts of an SVG element's color."""
    fill = browser.run("return getComputedStyle(document.querySelector(arguments[0])).fill", selector)
    return [int(part) for part in fill.removeprefix("rgb(").removesuffix(")").split(",")]


def open_every_page(browser):
    for page, (selector, text) in PAGES.items():
        browser.go(page)
        browser.see(selector, text)
        assert browser.run("return document.documentElement.scrollWidth <= innerWidth"), f"{page} is too wide"


def swap_the_policy(browser, nodes):
    """The swap must reach every node, and keep the prefix that protects the keys without a TTL."""
    browser.go("eviction")
    browser.see("[data-card=curve] canvas, [data-card=curve] .progress")
    browser.tab_to("[data-policy=sieve]")
    browser.type(ENTER)
    browser.see("dialog[open]", "Swap the eviction policy to volatile-sieve?")
    assert setting(nodes[0], "eviction.policy") == "volatile-lru", "the policy changed before the confirmation"
    browser.click("dialog [type=submit]", until_seen="body:not(:has(dialog))")
    browser.see("[data-card=policies] tr.selected", "sieve")
    assert [setting(node, "eviction.policy") for node in nodes] == ["volatile-sieve"] * len(nodes)


@pytest.mark.elections
@pytest.mark.needs_wal
@pytest.mark.timeout(240)
def test_cluster_under_load(scene):
    """Every page shows its data, the button swaps the policy, and a killed node turns red and comes back."""
    browser = browsers.shared(scene)
    cluster = Cluster(scene, cluster__groups=4, eviction__policy="volatile-lru", server__slowlog_threshold=0,
                      console__history="720s").start_all()
    with Traffic(cluster.nodes[0]):
        browser.emulate(PHONE, "dark")
        browser.open(cluster.nodes[0])
        open_every_page(browser)
        browser.emulate()
        browser.go("overview")
        browser.wait(lambda: browser.run("""
            const charts = [...document.querySelectorAll("canvas")].map((canvas) => Chart.getChart(canvas));
            return charts.length === 12 && charts[0].data.datasets[0].data.some((point) => point.y > 0);"""),
                     "the chart of the requests to have a point")
        browser.tab_to("select[name=node]")
        browser.see("select[name=node] option", "node-3")
        browser.type(END)
        browser.see("[data-card=nodes] tr.selected", "node-3")
        assert browser.has_focus("select")
        swap_the_policy(browser, cluster.nodes)

        browser.go("cluster")
        browser.see("[data-node=node-3].ok")
        assert browser.run("return Object.keys(Chart.instances).length") == 0, "a chart outlived its page"
        cluster.kill(2)
        browser.see("[data-node=node-3].bad", "unreachable")
        red, green, _ = color_of(browser, "[data-node=node-3] .status")
        assert red > 2 * green, (red, green)
        browser.go("overview")
        browser.see(".banner", "they cover 2 of 3 nodes")
        browser.see(".tile", "partial")
        with cluster.nodes[0].wire() as first, cluster.nodes[1].wire() as second:
            for wire in first, second:
                assert wire.ask("CONFIG", "SET", "server.max_clients", 1) == "OK"
            browser.see("[data-card=doctor] li", "(on node-1, node-2)")
            for wire in first, second:
                assert wire.ask("CONFIG", "SET", "server.max_clients", 100) == "OK"
        assert set(browser.texts("[data-card=nodes] tr:has(.badge.bad) td.number")) == {"–"}
        browser.go("overview?node=node-3")
        browser.see("[data-state=silent]", "node-3")
        browser.go("cluster")
        cluster.start(2)
        browser.see("[data-node=node-3].ok", "up")
    browser.check()


@pytest.mark.elections
@pytest.mark.long
@pytest.mark.needs_wal
@pytest.mark.timeout(240)
def test_zones_readers_and_a_split(scene):
    """The split stays in progress, because the only voter of one group is paused."""
    browser = browsers.shared(scene)
    cluster = Cluster(scene, 4, cluster__expect=4, cluster__groups=2, cluster__replicas=1)
    for i in range(4):
        cluster.start(i, node__zone=f"zone-{i % 3}", node__role="reader" if i == 3 else "voter")
    paused = int(cluster.ready().calm(60).status(3)["leaders"][1].removeprefix("node-")) - 1
    cluster.pause(paused)

    def is_splitting():
        with cluster.nodes[3].wire() as wire:
            wire.ask("LOOM.CLUSTER", "GROUPS", 4)
        said = tool("cluster", "status", port=cluster.ports[3])
        return "splitting: 3 of 4 groups exist" in said and said
    assert ["reader", "zone-0"] in [line.split()[-2:] for line in until(is_splitting, "the split", 60).splitlines()]
    browser.open(cluster.nodes[3])
    browser.go("cluster")
    browser.see("[data-card=nodes] td", "zone-2")
    browser.see("[data-card=nodes] td", "Read replica")
    browser.see("[data-card=progress] li", "Splitting: 3 of 4 groups exist")
    cluster.resume(paused)
    browser.see("[data-card=progress] li", "no group is moving")
    browser.check()


@pytest.mark.timeout(240)
def test_advice(scene):
    """A loop over 600 keys in a cache of 500 always misses with LRU, so the advisor recommends another policy."""
    browser = browsers.shared(scene)
    node = scene.node(storage__max_items=500, storage__partitions=4, eviction__policy="lru", advisor__cpu_percent=100)

    def is_recommended(wire):
        for key in range(600):
            if wire.ask("GET", key) is None:
                wire.ask("SET", key, "value")
        report = json.loads(wire.ask("LOOM.ADVISOR", "REPORT"))
        return report["state"] == "ready" and report["recommendation"]["action"] == "policy"

    with node.wire() as wire:
        until(lambda: is_recommended(wire), "a recommendation", 120)
    browser.open(node, "eviction")
    browser.see("[data-card=curve] canvas")
    assert browser.run("return Chart.getChart(document.querySelector('canvas')).data.datasets[0].data.length") == 5
    browser.click(".banner button", until_seen="dialog[open]")
    policy = browser.texts("dialog code")[0]
    browser.click("dialog [type=submit]", until_seen="body:not(:has(dialog))")
    assert setting(node, "eviction.policy") == policy != "lru"
    with node.wire() as wire:
        until(lambda: is_recommended(wire) or json.loads(wire.ask("LOOM.ADVISOR", "REPORT"))["curve"], "new figures")
        assert wire.ask("FLUSHALL") == "OK"
    browser.see(".banner", "The estimates are provisional")
    browser.see("[data-card=curve] h2", "(provisional)")
    browser.see("[data-card=policies] th", "(provisional)")
    browser.check()


@pytest.mark.timeout(240)
def test_keyboard(scene):
    """The keyboard alone logs in and changes a setting. A refresh keeps the focus and the typed text."""
    browser = browsers.shared(scene)
    node = scene.node(server__requirepass="correct horse")
    browser.open(node)
    log_in(browser, "", "wrong")
    browser.see(".login [role=alert]")
    browser.type("correct horse" + ENTER)  # The wrong password is selected, so typing replaces it.
    browser.tab_to("nav a[href='#/clients']")
    with node.wire() as first, node.wire() as second:
        assert first.ask("AUTH", "correct horse") == second.ask("AUTH", "correct horse") == "OK"
        assert first.ask("CLIENT", "SETNAME", "worker-1") == "OK"
        browser.type(ENTER)
        browser.see("[data-card=clients] td", "worker-1")
        assert browser.has_focus("h1")
        browser.type("/work")
        assert second.ask("CLIENT", "SETNAME", "worker-2") == "OK"
        browser.see("[data-card=clients] td", "worker-2")
        browser.type("er-2")
        assert browser.run("return document.activeElement.value") == "worker-2"
        assert len(browser.texts("[data-card=clients] tbody tr")) == 1

        browser.tab_to("td button")
        browser.type(ENTER)
        browser.see("dialog[open]", "Disconnect")
        browser.type(ESCAPE)
        browser.see_no("dialog")
        assert browser.has_focus("td button") and second.ask("PING") == "PONG"
        browser.type(ENTER)
        browser.tab_to("dialog [type=submit]")
        browser.type(ENTER)
        until(second.is_over, "the client to be disconnected")

        browser.go("plugins/settings")
        browser.see("[data-card=settings]")
        browser.type("/server.slowlog_len")
        browser.tab_to("td button[aria-label='Change server.slowlog_len']")
        browser.type(ENTER)
        browser.see("dialog[open] input")
        browser.type("many" + ENTER)
        browser.see("dialog [role=alert]", "slowlog_len")
        browser.run("document.activeElement.select()")
        browser.type("77" + ENTER)
        browser.see("[data-card=settings] td code", "77")
        assert first.ask("CONFIG", "GET", "server.slowlog_len")[1] == b"77"
    browser.tab_to("[aria-label='Use the dark theme']")
    browser.type(ENTER)
    browser.see("html[data-theme=dark]")
    browser.type(TAB + ENTER)
    browser.see(".login")
    browser.check("status of 401", "status of 400")


@pytest.mark.timeout(240)
def test_hostile_data_is_only_text(scene):
    """Markup in names, values and arguments is shown as it is. No element is created, and nothing runs or loads."""
    markup = "\"'><img/src=//evil.example/x/onerror=window.hacked=1><script>window.hacked=1</script><hostile>"
    binary, escaped = b"\xff\x00\\%41&key=#\xe2\x80\xae", "\\xff\\x00\\x5c%41&key=#\\xe2\\x80\\xae"
    writes = {"string": ("SET", markup), "hash": ("HSET", markup, markup), "list": ("RPUSH", markup),
              "set": ("SADD", markup), "zset": ("ZADD", 1, markup), "stream": ("XADD", "*", markup, markup)}
    browser = browsers.shared(scene)
    node = scene.node(server__slowlog_threshold=0, server__slowlog_len=100)

    def shows(selector, text):
        browser.see(selector, text)
        assert not browser.texts("hostile, body script, main img") and browser.run("return window.hacked") is None

    with node.wire() as wire:
        assert wire.ask("CLIENT", "SETNAME", markup) == "OK"
        for kind, (name, *arguments) in writes.items():
            assert wire.ask(name, f"{markup}:{kind}", *arguments)
        assert wire.ask("SET", binary, binary + b"!") == "OK"
        assert wire.ask("SET", "<hostile>:1", "A prefix has at most 64 bytes.") == "OK"
        browser.open(node, "slowlog")
        shows("[data-card=slowlog] .clamped", markup)
        browser.go("clients")
        shows("[data-card=clients] td", markup)
        browser.go("keys/browser")
        for kind in writes:
            browser.click(f"[data-card=keys] a[title$=':{kind}']", until_seen=f"tr.selected a[title$=':{kind}']")
            shows("[data-card=value] h2", f"{markup}:{kind}")
            shows("[data-card=value] :is(td, pre)", markup)
        browser.click("[data-card=keys] a:has(.escape)", until_seen="tr.selected .escape")
        shows("[data-card=value] pre", f"{escaped}!")
        browser.go("keys/big")
        shows("[data-card=big] td", markup)
        browser.go("keys/prefixes")
        shows("[data-card=prefixes] td", "<hostile>:")
        browser.go("keys/hot")
        browser.wait(lambda: [wire.ask("GET", f"{markup}:string") for _ in range(20)]
                     and browser.texts("[data-card=hot] td"), "a hot key")
        shows("[data-card=hot] td", markup)
    browser.check()


@pytest.mark.timeout(240)
def test_key_browser_pages(scene):
    browser = browsers.shared(scene)
    node = scene.node()
    with node.wire() as wire:
        assert wire.ask("SELECT", 2) == "OK"
        assert wire.ask("RPUSH", "queue", *(f"job {i}." for i in range(70))) == 70
        assert wire.ask("SET", "greeting", "grüß dich") == "OK"
    browser.open(node, "keys/browser")
    browser.see("[data-state=empty]", "This database is empty")
    browser.go("keys/browser?db=2&key=greeting")
    browser.see("[data-card=value] pre", "grüß dich")
    browser.type("/qu*" + ENTER)
    browser.wait(lambda: browser.texts("[data-card=keys] td a") == ["queue"], "the search")
    browser.click("[data-card=keys] td a", until_seen="[data-card=value]")
    browser.see("[data-card=value] td", "job 0.")
    browser.click("[data-card=value] footer a[href*=from]", until_seen="[data-card=value] footer a:not([href*=from])")
    browser.see("[data-card=value] td", "job 69.")
    browser.check()


@pytest.mark.timeout(240)
def test_values_are_readable_and_complete(scene):
    long = json.dumps([f"item {i}" for i in range(3000)])
    values = {
        '{"n":12345678901234567890.10,"2":[],"2":{"q":"a\\"b,{"}}':
            '{\n  "n": 12345678901234567890.10,\n  "2": [],\n  "2": {\n    "q": "a\\"b,{"\n  }\n}',
        long: json.dumps(json.loads(long), indent=2),
        '{"not": json}': '{"not": json}',
        "\ufeff山\u200b\u00a0\r\n\\x41 C:\\a": "\\xef\\xbb\\xbf山\\xe2\\x80\\x8b\\xc2\\xa0\\x0d\n\\x5cx41 C:\\a"}
    browser = browsers.shared(scene)
    node = scene.node()
    browser.open(node)
    with node.wire() as wire:
        for i, (value, shown) in enumerate(values.items()):
            assert wire.ask("SET", f"größe[{i}]".encode(), value.encode()) == "OK"
            browser.go("keys/browser?" + urllib.parse.urlencode({"match": f"größe[{i}]", "key": f"größe[{i}]"}))
            browser.see("[data-card=keys] td a", f"größe[{i}]")
            browser.wait(lambda shown=shown: browser.texts("[data-card=value] pre") == [shown], f"value {i}")
        assert wire.ask("JSON.MSET", "document", "$", long, "large", "$", json.dumps("x" * (3 << 20))) == "OK"
        browser.go("keys/browser?key=large")
        browser.see("[data-card=value]", "too large for the console")
        browser.go("keys/browser?type=ReJSON-RL&key=document")
        browser.see("[data-card=keys] td a", "document")
        browser.wait(lambda: browser.texts("[data-card=value] pre") == [values[long]], "the document")
        browser.go("keys/browser?" + urllib.parse.urlencode({"key": f"größe[{i}]"}))
        browser.see("[data-card=value] pre", "山")
    browser.click(".segments button:last-child", until_seen=".segments [aria-pressed=true]:last-child")
    browser.see("[data-card=value] pre", "\\xe5\\xb1\\xb1")
    browser.check()


@pytest.mark.timeout(240)
def test_changing_a_key(scene):
    browser = browsers.shared(scene)
    node = scene.node()
    with node.wire() as wire:
        assert wire.ask("SELECT", 2) == wire.ask("MSET", "a", 1, "b", 2) == "OK"
        browser.open(node, "keys/browser?db=2&key=a")
        browser.click("[data-change=expire]", until_seen="dialog[open]")
        browser.type("2" + TAB + "h" + TAB + TAB + ENTER)
        browser.see(".toast", "expires in 2 h")
        assert 7000 < wire.ask("TTL", "a") <= 7200
        browser.click("[data-change=persist]", until_seen="dialog[open]")
        browser.click("dialog [type=submit]", until_seen="body:not(:has(dialog))")
        assert wire.ask("TTL", "a") == -1

        browser.click("[data-change=delete]", until_seen="dialog[open]")
        assert wire.ask("EXISTS", "a") == 1, "the key was deleted before the confirmation"
        browser.click("dialog [type=submit]", until_seen="body:not(:has(dialog))")
        browser.wait(lambda: browser.texts("[data-card=keys] td a") == ["b"], "the list to lose the key")
        assert wire.ask("EXISTS", "a") == 0

        browser.go("keys/browser?db=2&key=b")
        browser.click("[data-change=delete]", until_seen="dialog[open]")
        assert wire.ask("ACL", "SETUSER", "default", "-del") == "OK"
        browser.click("dialog [type=submit]", until_seen="dialog [role=alert]")
        browser.see("dialog [role=alert]", "NOPERM")
        browser.see_no("[data-change=delete]")
    browser.check("status of 403", "status of 404")


@pytest.mark.timeout(240)
def test_restricted_users(scene):
    """The pages explain why they are empty, both in figures-only mode and for a user with few permissions."""
    browser = browsers.shared(scene)
    node = scene.node()
    browser.add_headers({"X-Forwarded-For": "192.0.2.1"})
    browser.open(node)
    browser.see(".tile", "Hit ratio")
    browser.go("eviction")
    browser.see("[data-card=policies] td", "sieve")
    assert not browser.texts("[data-policy]")
    for page in "keys/hot", "keys/browser", "plugins/settings", "history", "slowlog", "clients":
        browser.go(page)
        browser.see("[data-state=figures_only]", "console.allow_open")

    with node.wire() as wire:
        assert wire.ask("MSET", "public:1", "a", "private:1", "b") == "OK"
        assert wire.ask("ACL", "SETUSER", "reader", "on", ">secret", "~public:*", "+@read", "+@connection",
                        "-@dangerous") == "OK"
        browser.go("login")
        browser.tab_to("input[name=user]")
        log_in(browser, "reader", "secret")
        browser.see(".account", "reader")
        browser.go("clients")
        browser.see("[data-state=not_permitted]", "reader")
        browser.go("keys/browser?key=private:1")
        browser.see("[data-card=value] [data-state=forbidden]")
        browser.see("[data-card=keys] td", "public:1")
        assert browser.texts("[data-card=keys] td a") == ["public:1"]
    browser.check("status of 403")


@pytest.mark.timeout(240)
@pytest.mark.long
def test_hidden_tab_and_unreachable_node(scene):
    browser = browsers.shared(scene)
    node = scene.node()
    browser.open(node, "cluster")
    browser.see("[data-state=empty]", "not part of a cluster")

    # A page requests its data at once when it is opened, unless the tab is hidden.
    browser.run("""
        const original = fetch;
        Object.defineProperty(document, "hidden", { value: true, configurable: true });
        window.requests = 0;
        window.fetch = (...all) => { window.requests++; return original(...all); };""")
    browser.go("plugins")
    assert browser.texts("[data-state=loading]") and browser.run("return requests") == 0
    browser.run("delete document.hidden; document.dispatchEvent(new Event('visibilitychange'))")
    browser.see("[data-card=plugins] td", "strings")

    node.kill()
    browser.go("overview")
    browser.see(".connection", "Unreachable")
    browser.see("[role=alert]", "cannot be reached")
    scene.node(health__port=node.health_port)
    browser.see(".connection", "Live")
    browser.see(".tile", "Hit ratio")
    browser.see_no(".stale")
    browser.check(*NO_REPLY)
