"""This suite tests TLS between nodes: which peers are accepted, and how a running cluster switches to TLS."""
import contextlib
import re
import socket
import ssl

import pytest

from kit.cluster import Clients, Cluster, status
from kit.pki import Authority, Certificate, replace
from kit.scene import PEER_OFFSET
from kit.until import until
from kit.wire import Refused


def ask(node, *words):
    """Sends a command, and retries while a Raft group has no leader."""
    with node.wire() as wire:
        return until(lambda: [said for said in [wire.ask(*words)] if not isinstance(said, Refused)], words[0])[0]


def has_met(node, name):
    return f"peer connected: {name} (" in node.log()


@pytest.mark.slow
@pytest.mark.elections
@pytest.mark.timeout(120)
def test_only_an_enrolled_node_with_its_own_certificate_is_let_in(scene):
    ca = Authority(scene)
    cluster = Cluster(scene, 3, cluster__expect=2, cluster__replicas=1, cluster__groups=2, cluster__secret="secret",
                      tls__peers="on", tls__peer_names="extra-*.example.org", server__threads=1)
    revoked, second = ca.issue("node-3"), ca.issue("node-2")
    crl = scene.file("crl.pem", ca.crl(revoked))
    cluster.start(0, **ca.issue("node-1").options(), tls__crl_file=crl)
    cluster.start(1, **second.options(), tls__crl_file=crl)
    first = cluster.ready().nodes[0]
    value = bytes(range(256)) * 8000
    for i in range(4):
        assert ask(first, "SET", i, value) == "OK" and ask(cluster.nodes[1], "GET", i) == value

    def knock(why, certificate, **more):
        cluster.start(2, **{**certificate.options(), "tls__ca_file": ca.ca, **more})
        first.wait_log(why)
        cluster.kill(2)
    knock("certificate has expired", ca.issue("node-3", days=-1))
    knock("certificate revoked", revoked)
    knock("self-signed certificate", Certificate(scene, "node-3"))
    knock("matches neither its node name 'node-3'", ca.issue("app"))
    knock("valid only for clients", ca.issue("node-3", uses=["client"]))
    knock("does not use TLS", ca.issue("node-3"), tls__peers="off")
    knock("has a different cluster.secret", ca.issue("node-3"), cluster__secret="wrong")
    for name, host, why in (("app", "app", "'app' is not authorized"),
                            ("extra-1", "*.example.com", "matches neither its node name 'extra-1'")):
        knock(why, ca.issue("x", hosts=[host]), node__id=name, cluster__host=f"{name}.example.com",
              persistence__dir=scene.directory / name)
    assert sorted(cluster.status(0)["nodes"]) == ["node-1", "node-2"]
    assert not [name for name in ("node-3", "app", "extra-1") if has_met(first, name)]
    with socket.create_connection(("127.0.0.1", first.port + PEER_OFFSET), 20) as raw:
        with contextlib.suppress(ssl.SSLError, ConnectionError):
            assert ca.client().wrap_socket(raw, server_hostname="localhost").recv(100) == b"", "a hello for a stranger"
    cluster.start(2, **ca.issue("x", hosts=["*.example.org"]).options(), node__id="extra-2",
                  persistence__dir=scene.directory / "extra-2", tls__peer_names="node-*")
    until(lambda: has_met(first, "extra-2"), "a node of tls.peer_names to be let in")
    cluster.kill(2)
    replace(crl, ca.crl(second))
    until(lambda: re.search(r"peer connection lost: .*: TLS error: certificate revoked", first.log()),
          "the connection to be closed")
    for i in 0, 1:
        cluster.kill(i)


@pytest.mark.timeout(120)
def test_a_running_cluster_moves_to_tls(scene):
    """The documented procedure enables TLS node by node, without a restart, while clients write."""
    ca = Authority(scene)
    cluster = Cluster(scene, cluster__groups=2, server__threads=1, server__enable_protected_configs="local").start_all()
    with Clients(cluster, n=2) as clients:
        for i, node in enumerate(cluster.nodes):
            own = ca.issue(cluster.name(i))
            clients.wait(10)
            assert ask(node, "CONFIG", "SET", "tls.peers", "optional", "tls.clients", "optional",
                       "tls.cert_file", own.crt, "tls.key_file", own.key, "tls.ca_file", own.ca) == "OK"
        for node in cluster.nodes:
            assert ask(node, "CONFIG", "SET", "tls.peers", "on") == "OK"
            clients.wait(10)
        for node in cluster.nodes:
            until(lambda node=node: node.metrics()['loomcache_tls_handshakes_total{port="peers"}'] >= 2, "new links")
        cluster.ready()
        clients.wait(20)
    clients.check()
    for node in cluster.nodes:
        assert ask(node, "CONFIG", "SET", "tls.clients", "on") == "OK"
        with node.wire(tls=ca.client()) as wire:
            assert len(status(wire)["nodes"]) == 3


@pytest.mark.elections
def test_optional_links_with_a_node_that_has_none(scene):
    """The node with TLS initiates the connection, because the other node does not have its address."""
    cluster = Cluster(scene, 2, cluster__expect=1, cluster__replicas=1, cluster__groups=1, server__threads=1)
    plain = cluster.start(0, discovery_DOT_static__nodes=f"node-1=localhost:{cluster.ports[0]}")
    cluster.ready()
    cluster.start(1, cluster__expect=2, tls__peers="optional", **Authority(scene).issue("node-2").options())
    until(lambda: has_met(plain, "node-2"), "a link without TLS")
    for i in 0, 1:
        cluster.kill(i)
