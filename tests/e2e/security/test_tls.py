"""This suite tests TLS on the client, health and metrics ports.

It covers real clients, invalid certificates, downgrades, certificate reloads and unauthenticated connections.
"""
import contextlib
import json
import os
import random
import resource
import select
import signal
import socket
import ssl
import subprocess
import time

import pytest
import redis

from kit import alerting, node_js, where
from kit.durable import Durable
from kit.pki import Authority, Certificate, replace
from kit.scene import free_port
from kit.tls_client import client_hello, is_served, run
from kit.until import until
from kit.wire import Refused, Wire, command

VERSIONS = ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3
CLIENTS_REFUSED = 'loomcache_tls_refused_total{port="clients"}'


def shown(node):
    """Returns the serial number of the certificate that a new connection receives."""
    with node.wire() as wire:
        return int(wire.socket.getpeercert()["serialNumber"], 16)


# --- clients ---

@pytest.mark.slow
def test_openssl_and_redis_cli(scene):
    ca = Authority(scene)
    node, own = ca.node(tls__auth_clients="yes"), ca.issue("app", uses=["client"])
    for version in "1_2", "1_3":
        code, said = run("openssl", "s_client", "-connect", f"localhost:{node.port}", f"-tls{version}", "-brief",
                         "-ign_eof", "-CAfile", ca.ca, "-verify_return_error", "-verify_hostname", "localhost",
                         "-cert", own.crt, "-key", own.key, given=b"PING\r\nQUIT\r\n")
        assert code == 0 and "+PONG" in said and f"TLSv{version.replace('_', '.')}" in said, said
        assert "unexpected eof" not in said, said
    cli = "redis-cli", "-p", node.port, "--tls", "--cacert", ca.ca
    assert run(*cli, "--cert", own.crt, "--key", own.key, "PING") == (0, "PONG\n")
    assert "PONG" not in run(*cli, "PING")[1]


def test_redis_py(scene):
    ca = Authority(scene)
    node, own = ca.node(server__requirepass="secret"), ca.issue("app", uses=["client"])
    client = redis.Redis("localhost", node.port, password="secret", ssl=True, ssl_ca_certs=str(ca.ca),
                         ssl_check_hostname=True, ssl_certfile=str(own.crt), ssl_keyfile=str(own.key))
    pipeline = client.pipeline()
    for _ in range(2000):
        pipeline.incr("n")
    assert pipeline.execute() == list(range(1, 2001))


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_node_redis(scene):
    ca = Authority(scene)
    node, own = ca.node(tls__auth_clients="yes"), ca.issue("app", uses=["client"])
    code, said = run(node_js.packages(), "tls.mjs", "redis-5", node.port, own.directory, cwd=node_js.FOLDER)
    assert code == 0 and said.endswith("ran 2\n"), said


def test_every_size_arrives_whole(scene):
    """Values near the sizes of a TLS record, a read and an encrypted chunk reach a slow reader intact, with a WAL."""
    ca, rng = Authority(scene), random.Random(1)
    sizes = [0, 1, 900, 1024, 16383, 16384, 16385, 48128, 65535, 65536, 65537, 300_000, 5_000_000]
    values = [rng.randbytes(size) for size in sizes]
    durable = Durable(scene, tls__clients="optional", **ca.issue().options()).start()
    for node, version in zip((ca.node(), durable), VERSIONS):
        with node.wire(tls=ca.client(version=version), receive_bytes=16384) as wire:
            wire.send(b"".join(command("SET", i, value) for i, value in enumerate(values)))
            assert [wire.reply() for _ in values] == ["OK"] * len(values)
            wire.send(b"".join(command("GET", i) + command("PING") for i in range(len(values))) * 2 + command("QUIT"))
            for value in values * 2:
                assert wire.reply() == value and wire.reply() == "PONG", len(value)
            assert wire.reply() == "OK" and wire.is_closed()


def test_records_cut_anywhere(scene):
    """The last handshake messages, the commands and the close arrive as one stream, split into chunks of any size."""
    ca, rng = Authority(scene), random.Random(2)
    node = ca.node()
    for most in 1, 7, 3000, 1 << 20:
        into, out = ssl.MemoryBIO(), ssl.MemoryBIO()
        session = ca.client().wrap_bio(into, out, server_hostname="localhost")
        with node.wire(tls=None) as wire:
            def pump(step):
                while True:
                    try:
                        return step()
                    except ssl.SSLWantReadError:
                        data = out.read()
                        while data:
                            n = rng.randint(1, most)
                            wire.send(data[:n])
                            data = data[n:]
                        into.write(wire.socket.recv(65536) or b"the node has closed")
            pump(session.do_handshake)
            value, n = b"v" * min(most * 20, 40_000), 5
            for _ in range(n):
                session.write(command("ECHO", value))
            want, got = b"$%d\r\n%s\r\n" % (len(value), value) * n, b""
            while len(got) < len(want):
                got += pump(lambda: session.read(65536))
            assert got == want
            pump(session.unwrap)


def test_what_is_pushed_is_encrypted_too(scene):
    ca = Authority(scene)
    node = ca.node()
    listeners = [node.wire() for _ in range(2)]  # Each thread gets one subscriber.
    with node.wire() as writer, node.wire() as tracked, node.wire() as blocked:
        for wire in listeners:
            wire.ask("SUBSCRIBE", "news")
        for i in range(20):
            assert writer.ask("PUBLISH", "news", i) == 2
            assert [wire.reply()[2] for wire in listeners] == [b"%d" % i] * 2
        tracked.ask("HELLO", 3)
        assert tracked.ask("CLIENT", "TRACKING", "ON") == "OK" and tracked.ask("GET", "k") is None
        blocked.send(command("BLPOP", "list", 0))
        assert writer.ask("SET", "k", 1) == "OK" and writer.ask("RPUSH", "list", "x") == 1
        assert tracked.reply() == [b"invalidate", [b"k"]] and blocked.reply() == [b"list", b"x"]
        writer.send(b"GET /livez HTTP/1.1\r\n\r\n")
        assert writer.line().startswith(b"HTTP/1.1 200")


def test_a_script_that_keeps_the_thread_can_be_killed(scene):
    node = Authority(scene).node(server__threads=1)
    with node.wire() as runner, node.wire() as killer:
        assert killer.ask("CONFIG", "SET", "busy-reply-threshold", 10) == "OK"

        def is_killed():
            """Returns True if the script was killed."""
            runner.send(command("EVAL", "while true do end", 0))
            while not select.select([runner.socket], [], [], 0.002)[0] and not killer.ask("PING").startswith("BUSY"):
                pass
            # The event loop must read the rest of this command.
            killer.send(command("SCRIPT", "KILL") + b"*2\r\n$4\r\nECHO\r\n$4\r\nha")
            said = killer.reply()
            assert isinstance(runner.reply(), Refused)
            killer.send(b"lf\r\n")
            assert killer.reply() == b"half" and killer.ask("PING") == "PONG"
            return said == "OK"
        until(is_killed, "a script to be killed")


def test_a_new_connection_can_kill_a_script(scene):
    ca = Authority(scene)
    node = ca.node(server__threads=1, server__script_busy_after="1ms", tls__clients="optional")
    runner = node.wire()
    for i, tls in enumerate((ca.client(), None)):
        runner.send(command("EVAL", f"redis.log(redis.LOG_WARNING, 'spinning ' .. {i}) while true do end", 0))
        node.wait_log(f"spinning {i}")
        with node.wire(tls=tls) as killer:
            assert killer.ask("SCRIPT", "KILL") == "OK" and "killed by user" in runner.reply()
            assert killer.ask("ECHO", "after") == b"after"


def test_the_refusal_of_one_too_many_is_encrypted(scene):
    ca = Authority(scene)
    node = ca.node(server__max_clients=1, server__threads=1, tls__clients="optional")
    with node.wire() as first:
        assert first.ask("PING") == "PONG"
        for tls in ca.client(), None:
            with node.wire(tls=tls) as wire:
                assert (wire.reply() if tls else wire.ask("PING")) == "ERR max number of clients reached"


def test_ports_take_what_they_are_told(scene):
    ca, own_port = Authority(scene), free_port()
    node = ca.node(tls__clients="off", tls__port=own_port)
    with Wire(own_port, tls=ca.client()) as operator:
        for mode, plain, tls in ("off", True, False), ("optional", True, True), ("on", False, True), \
                ("closed", False, False):
            assert operator.ask("CONFIG", "SET", "tls.clients", mode) == "OK"
            assert is_served(node, None) == plain, mode
            with contextlib.suppress(*[TimeoutError] * (not tls)):  # A plaintext port may wait for the end of the line.
                assert is_served(node, ca.client(), limit_s=20 if tls else .2) == tls, mode
    with Wire(own_port) as plain:
        plain.send(command("PING"))
        assert plain.socket.recv(100) == b""


def test_the_keys_passphrase_is_not_told(scene):
    ca = Authority(scene)
    with ca.node(tls__key_password="hush-hush").wire() as wire:
        assert "hush" not in str(wire.ask("CONFIG", "GET", "*"))


def test_redis_names(scene):
    ca = Authority(scene)
    node = ca.node()
    port = node.port
    with node.wire() as wire:
        def ports():
            return [int(wire.ask("CONFIG", "GET", name)[1]) for name in ("port", "tls-port")]
        assert ports() == [0, port]
        for name, value, now in ("tls-port", 0, [0, 0]), ("port", port, [port, 0]), ("tls-port", port, [port, port]), \
                ("port", 0, [0, port]):
            assert wire.ask("CONFIG", "SET", name, value) == "OK" and ports() == now
        assert isinstance(wire.ask("CONFIG", "SET", "tls-port", port + 1), Refused)
        assert wire.ask("CONFIG", "SET", "tls-protocols", "TLSv1.3") == "OK"
        assert [is_served(node, ca.client(version=version)) for version in VERSIONS] == [False, True]
        assert "are insecure" in wire.ask("CONFIG", "SET", "tls-protocols", "TLSv1.1 TLSv1.2")
        assert "Unable to update TLS" in wire.ask("CONFIG", "SET", "tls-ciphers", "NOSUCH")


# --- certificates ---

def test_bad_certificates_of_clients(scene):
    ca = Authority(scene)
    below, fallen = Authority(scene, ca), Authority(scene, ca)
    good, revoked, later = (ca.issue("app", uses=["client"]) for _ in range(3))
    crl = scene.file("crl.pem", ca.crl(revoked, fallen) + below.crl() + fallen.crl())
    node = ca.node(tls__auth_clients="yes", tls__crl_file=crl, server__enable_protected_configs="local")
    bad = [("certificate has expired", ca.issue(days=-1)), ("certificate is not yet valid", ca.issue(from_days=1)),
           ("certificate revoked", revoked), ("certificate revoked", fallen.issue()),
           ("self-signed certificate", Certificate(scene, "app")), ("local issuer", Authority(scene).issue()),
           ("certificate purpose", ca.issue(uses=["server"])), ("did not return a certificate", None)]
    for version in VERSIONS:
        assert is_served(node, ca.client(good, version)) and is_served(node, ca.client(below.issue(), version))
        for why, certificate in bad:
            assert not is_served(node, ca.client(certificate, version)), why
    until(lambda: node.metrics()[CLIENTS_REFUSED] == 2 * len(bad), "each to be counted")
    node.wait_log(bad[0][0])
    with node.wire(tls=ca.client(good)) as stays, node.wire(tls=ca.client(later)) as goes:
        assert goes.ask("CONFIG", "SET", "tls-auth-clients", "optional") == "OK"
        assert is_served(node, ca.client()) and not is_served(node, ca.client(revoked))
        replace(crl, ca.crl(later))
        assert goes.is_closed() and stays.ask("PING") == "PONG"
        assert stays.ask("CONFIG", "SET", "tls.crl_file", scene.file("old.pem", ca.crl(days=-1))) == "OK"
        assert not is_served(node, ca.client(good)) and "crl_file has expired" in node.http("/health")[1]


def test_loomctl_believes_only_a_good_node(scene):
    ca = Authority(scene)
    own, loomctl = ca.issue("app", uses=["client"]), where.build() / "loomctl"
    node = ca.node(tls__auth_clients="yes")
    files = "--cacert", ca.ca, "--cert", own.crt, "--key", own.key
    assert run(loomctl, "-p", node.port, *files, "status")[0] == 0
    variables = {**os.environ, "LOOMCTL_CACERT": str(ca.ca), "LOOMCTL_CERT": str(own.crt), "LOOMCTL_KEY": str(own.key)}
    for words, why in (((), "use --tls"), (files[:2], "certificate required"), (("--tls",), "local issuer"),
                       ((*files, "--sni", "other"), "hostname mismatch")):
        code, said = run(loomctl, "-p", node.port, *words, "status")
        assert code == 1 and why in said, said
    value = random.Random(3).randbytes(3_000_000)
    with node.wire(tls=ca.client(own)) as wire:
        assert wire.ask("SET", "large", value) == "OK"
    target = ca.node()
    assert run(loomctl, "-p", node.port, "copy", f"localhost:{target.port}", env=variables)[0] == 0
    with target.wire() as wire:
        assert wire.ask("GET", "large") == value
    for why, certificate in (("has expired", ca.issue(days=-1)), ("mismatch", ca.issue(hosts=["other"])),
                             ("self-signed", Certificate(scene, "node"))):
        code, said = run(loomctl, "-p", ca.node(certificate).port, *files, "status")
        assert code == 1 and why in said, said


def test_migrate(scene):
    ca = Authority(scene)
    node, target, value = ca.node(), ca.node(ca.issue(hosts=["other"])), random.Random(5).randbytes(1_000_000)
    with node.wire() as wire:
        def migrate(to):
            return wire.ask("MIGRATE", "localhost", to.port, "k", 0, 20000)
        assert wire.ask("SET", "k", value) == wire.ask("CONFIG", "SET", "tls.migrate", "true") == "OK"
        assert "hostname mismatch" in migrate(target)
        own = ca.issue()
        target = ca.node(own, tls__auth_clients="yes")
        assert migrate(target) == "OK" and wire.ask("GET", "k") is None
    with target.wire(tls=ca.client(own)) as wire:
        assert wire.ask("GET", "k") == value


def test_a_certificate_is_the_login(scene):
    ca = Authority(scene)
    node = ca.node(server__requirepass="secret")
    with node.wire(tls=ca.client(ca.issue("default"))) as wire:
        assert wire.ask("PING").startswith("NOAUTH"), "not unless it is asked for"
        assert wire.ask("AUTH", "secret") == wire.ask("CONFIG", "SET", "tls-auth-clients-user", "CN") == "OK"
    for name, answer in ("default", "PONG"), ("unknown", "NOAUTH"), ("default\0x", "NOAUTH"), (None, "NOAUTH"):
        with node.wire(tls=ca.client(name and ca.issue(name))) as wire:
            assert wire.ask("PING").startswith(answer), name
    with node.wire(tls=ca.client(ca.issue("default"))) as operator:
        assert operator.ask("ACL", "SETUSER", "app", "on", "~app:*", "+get", "+acl|whoami") == "OK"
        app = ca.client(ca.issue("app", uses=["client"]))
        with node.wire(tls=app) as wire:
            assert wire.ask("ACL", "WHOAMI") == b"app" and wire.ask("GET", "app:1") is None
            assert wire.ask("GET", "other").startswith("NOPERM")
        assert operator.ask("ACL", "SETUSER", "app", "off") == "OK"
        with node.wire(tls=app) as wire:
            assert wire.ask("GET", "app:1").startswith("NOAUTH")
    assert not is_served(node, ca.client(Certificate(scene, "default")))
    with node.wire(tls=ca.client(ca.issue("default"))) as admin:
        for switch, answer in ("on", "NOPERM User app"), ("off", "NOAUTH"):
            assert admin.ask("ACL", "SETUSER", "app", switch) == "OK"
            with node.wire(tls=ca.client(ca.issue("app"))) as wire:
                assert wire.ask("PING").startswith(answer), switch


@pytest.mark.slow
def test_no_downgrade(scene):
    ca = Authority(scene)
    node = ca.node(ca.issue(rsa_bits=2048))
    s_client = "openssl", "s_client", "-connect", f"localhost:{node.port}", "-CAfile", ca.ca
    weak = "ALL:eNULL:@SECLEVEL=0"
    for words, why in ((("-tls1", "-cipher", weak), "protocol version"),
                       (("-tls1_1", "-cipher", weak), "protocol version"),
                       (("-tls1_2", "-cipher", "kRSA:CBC:SHA1:eNULL:aNULL:@SECLEVEL=0"), "handshake failure"),
                       (("-tls1_3", "-groups", "ffdhe8192:P-521"), "handshake failure"),
                       (("-tls1_2", "-fallback_scsv"), "inappropriate fallback")):
        code, said = run(*s_client, *words)
        assert code != 0 and why in said, (words, said)
    with subprocess.Popen([*s_client, "-tls1_2", "-brief"], stdin=subprocess.PIPE, stdout=subprocess.DEVNULL,
                          stderr=subprocess.PIPE) as client:
        client.stdin.write(b"R\n")
        client.stdin.flush()
        assert b"no renegotiation" in client.stderr.read()


def test_what_does_not_fit_is_refused_at_the_start(scene):
    ca = Authority(scene)
    good = ca.issue()
    cases = [({"tls__key_file": ca.issue().key}, "is not the key of"), ({"tls__key_file": ""}, "set together"),
             ({"tls__cert_file": scene.directory / "none"}, "cannot open"),
             ({"tls__ca_file": good.key}, "PEM certificates"),
             ({"tls__key_file": scene.file("locked", good.key_bytes(b"pw"))}, "correct password"),
             ({"tls__ca_file": "", "tls__auth_clients": "yes"}, "needs ca_file"),
             (ca.issue(rsa_bits=1024).options(), "sufficiently strong")]
    for options, why in cases:
        node = scene.node(wait=False, tls__clients="on", **{**good.options(), **options})
        assert node.ended() == 2 and why in node.log(), node.log()
    assert is_served(ca.node(good, **cases[4][0], tls__key_password="pw"), ca.client())
    code, said = run(where.program(), "--check-config", scene.file("t.ini", "[tls]\ncert_file = no\nkey_file = no\n"))
    assert code == 2 and "cannot open" in said, said


# --- reload and expiry ---

def test_reload(scene):
    ca = Authority(scene)
    first, second, third = ca.issue(), ca.issue(), ca.issue()
    link = scene.directory / "current"  # Kubernetes updates a Secret by swapping a symbolic link.
    link.symlink_to(first.directory)

    def configure(directory):
        return scene.file("t.ini",
                          f"[tls]\nclients = on\ncert_file = {directory}/tls.crt\nkey_file = {directory}/tls.key\n")
    node = scene.node(configure(link), server__enable_protected_configs="local")
    node.tls = ca.client()
    with node.wire() as early:
        link.with_name("next").symlink_to(second.directory)
        link.with_name("next").replace(link)
        until(lambda: shown(node) == second.x509.serial_number, "the changed files to be in use")
        replace(second.crt, third.chain)
        node.wait_log("is not the key of")
        assert shown(node) == second.x509.serial_number and node.metrics()["loomcache_tls_files_refused"] == 1
        assert node.http("/readyz")[0] == 200 and "cannot be loaded" in node.http("/health")[1]
        replace(second.key, third.key_bytes())
        assert early.ask("CONFIG", "SET", "tls-cert-file", link / "tls.crt") == "OK"
        assert shown(node) == third.x509.serial_number and node.metrics()["loomcache_tls_files_refused"] == 0
        old = ca.issue(days=-1)
        assert "has expired" in early.ask("CONFIG", "SET", "tls-cert-file", old.crt, "tls-key-file", old.key)
        assert shown(node) == third.x509.serial_number
        configure(first.directory)
        node.process.send_signal(signal.SIGHUP)
        until(lambda: shown(node) == first.x509.serial_number, "both new names to be applied together")
        assert early.ask("PING") == "PONG"


def test_expiry_is_a_metric_and_a_warning(scene):
    ca = Authority(scene)
    node = ca.node(ca.issue(days=31, from_days=-365), server__enable_protected_configs="local")
    assert "expires" not in node.log() + node.http("/health")[1]
    with node.wire() as wire:
        for days, words in (29, "within 30 days"), (6, "within 7 days"):
            new = ca.issue(days=days, from_days=-365)
            assert wire.ask("CONFIG", "SET", "tls-cert-file", new.crt, "tls-key-file", new.key) == "OK"
            left_s = node.metrics()['loomcache_tls_expiry_timestamp_seconds{file="cert_file"}'] - time.time()
            assert abs(left_s - days * 86400) < 600
            status, page = node.http("/health")
            assert status == 200 and words in page, page
        node.wait_log(words)


# --- health and metrics ---

@pytest.mark.timeout(120)
def test_the_health_check_on_a_client_port_with_tls(scene):
    own, port = Authority(scene).issue(), free_port()
    common = "--set=plugins.disable=monitoring", f"--set=tls.cert_file={own.crt}", f"--set=tls.key_file={own.key}"
    for settings in (f"server.port={port}", "tls.clients=on"), ("server.port=0", f"tls.port={port}"):
        words = *common, *(f"--set={setting}" for setting in settings)
        node = scene.bare(*words).wait_ready()
        assert run(where.program(), "--healthcheck", *words) == (0, "")
        node.stop()


@pytest.mark.slow
def test_prometheus_and_the_health_check_by_https(scene):
    ca = Authority(scene)
    own = ca.issue()
    node = ca.node(own, tls__http="on", tls__auth_clients="yes")
    prometheus = alerting.Prometheus(scene, alerting.at(node), scheme="https", tls_config={"ca_file": str(ca.ca)})
    assert json.loads(node.http("/health")[1]) and node.http("/none")[0] == 404
    with contextlib.closing(socket.create_connection(("127.0.0.1", node.health_port), 20)) as plain:
        plain.sendall(b"GET /livez HTTP/1.1\r\n\r\n")
        with contextlib.suppress(ConnectionResetError):
            assert plain.recv(100) == b""
    check = [where.program(), "--healthcheck", f"--set=health.port={node.health_port}"]
    assert run(*check)[0] == 1
    files = f"--set=tls.cert_file={own.crt}", f"--set=tls.key_file={own.key}"
    assert run(*check, "--set=tls.http=on", *files) == (0, "")
    until(lambda: prometheus.query("loomcache_tls_expiry_timestamp_seconds"), "a scrape", 60)
    known = set(prometheus.ask("label/__name__/values"))
    assert "loomcache_tls_files_refused" in known
    with node.wire(tls=ca.client(own)) as wire:
        assert wire.ask("CONFIG", "SET", "tls.http", "optional") == "OK"
    assert node.http("/livez")[0] == 200 and run(*check)[0] == 0


@pytest.mark.slow
def test_one_command_to_try_it(scene):
    port, directory = free_port(), scene.directory / "tls"
    node = scene.node(directory, program=where.program(), prefix=[where.SOURCE / "scripts" / "run-tls"],
                      server__port=port)
    context = ssl.create_default_context(cafile=directory / "ca.crt")
    context.load_cert_chain(directory / "client" / "tls.crt", directory / "client" / "tls.key")
    node.https = context
    assert is_served(node, context) and not is_served(node, None) and node.http("/livez")[0] == 200
    assert directory.stat().st_mode & 0o077 == 0


# --- unauthenticated connections ---

def flood(scene, n, every):
    """Opens n unfinished or malformed handshakes, and checks that a legitimate client is still served.

    One in `every` connections sends a complete ClientHello, which is expensive to process.
    """
    ca = Authority(scene)
    node = ca.node(server__threads=1, server__requirepass="secret", server__backlog=4096)
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    hello, rng, outsiders, worst_s = client_hello(ca.client()), random.Random(4), [], 0
    endless = b"\x16\x03\x01\x00\x04\x01\x02\x00\x00"  # This announces a ClientHello of 128 KiB.
    with node.wire() as known:
        assert known.ask("AUTH", "secret") == "OK"
        for i in range(n):
            outsiders.append(socket.create_connection(("127.0.0.1", node.port), 20))
            with contextlib.suppress(ConnectionError):
                outsiders[-1].sendall(endless if i == 0 else hello[:5] + rng.randbytes(600) if i % 16 == 1 else
                                      hello if i % every == 0 else hello[:50])
            if i % 20 == 0:
                began_s = time.monotonic()
                assert known.ask("PING") == "PONG"
                worst_s = max(worst_s, time.monotonic() - began_s)
        with node.wire(limit_s=50) as newcomer:
            assert newcomer.ask("AUTH", "secret") == "OK"
    node.wait_log("handshake exceeded the size limit")
    print(f"       {n} strangers: a known client waited {worst_s * 1000:.0f} ms at most")
    return node, outsiders


def test_a_second_client_hello_is_bounded_too(scene):
    """A ClientHello without a key share causes a HelloRetryRequest. The second ClientHello's size is limited too."""
    def sized(n, data):
        return len(data).to_bytes(n, "big") + data
    extensions = (43, b"\x02\x03\x04"), (10, b"\x00\x02\x00\x17"), (13, b"\x00\x02\x04\x03"), (51, b"\x00\x00")
    hello = b"\x03\x03" + bytes(33) + b"\x00\x02\x13\x01\x01\x00" + sized(
        2, b"".join(number.to_bytes(2, "big") + sized(2, data) for number, data in extensions))
    node = Authority(scene).node()
    with node.wire(tls=None) as wire:
        wire.send(b"\x16\x03\x01" + sized(2, b"\x01" + sized(3, hello)))
        assert wire.socket.recv(1000)[0] == 0x16
        wire.send(b"\x16\x03\x03\x00\x04\x01\x02\x00\x00")
        node.wait_log("handshake exceeded the size limit")


def test_strangers_are_bounded(scene):
    node, outsiders = flood(scene, 1200, 16)
    n_refused = until(lambda: [n for n in [node.metrics()[CLIENTS_REFUSED]] if n >= 1200 - 1024], "room to be made")
    assert n_refused[0] < 1000 or "too many unauthenticated TLS" in node.log(), "only their time has ended them"
    for outsider in outsiders:
        outsider.close()


@pytest.mark.long
def test_ten_thousand_strangers_are_gone_in_time(scene):
    node, outsiders = flood(scene, 9900, 2)
    outsiders.append(socket.create_connection(("127.0.0.1", node.port), 20))  # This connection sends nothing.
    for outsider in outsiders:
        with outsider, contextlib.suppress(ConnectionResetError):
            while outsider.recv(65536):
                pass
