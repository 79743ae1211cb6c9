"""This suite tests nodes configured with only their name and LOOMCACHE_NODES, like the pods of a plain StatefulSet."""
import json

import pytest

from kit.cluster import Cluster
from kit.until import until


def start_in_order(scene, cluster):
    """Starts each node only after the previous one is healthy."""
    listed = ",".join(f"localhost:{port}" for port in cluster.ports)
    for i, port in enumerate(cluster.ports):
        node = cluster.nodes[i] = scene.node(
            server__port=port, persistence__dir=cluster.directory_of(i), persistence__segment_size="1MiB",
            env={"LOOMCACHE_NODE_ID": cluster.name(i), "LOOMCACHE_NODES": listed})
        until(lambda node=node: node.http("/health")[0] == 200, "the node to be healthy", 30)
        if i == 0:
            assert json.loads(node.http("/health")[1])["status"] == "waiting"
            assert node.http("/readyz")[0] == 503
    cluster.ready()


def answers(node, want, *words):
    """Repeats a command until it returns `want`, because leadership may still be moving."""
    with node.wire(limit_s=30) as wire:
        until(lambda: wire.ask(*words) == want, f"{words} to answer {want}", 60)


@pytest.mark.slow
def test_they_form_one_persistent_cluster(scene):
    cluster = Cluster(scene)
    start_in_order(scene, cluster)
    answers(cluster.nodes[0], "OK", "SET", "kept", "over the restart")
    for i in range(3):
        cluster.kill(i)
    start_in_order(scene, cluster)
    for node in cluster.nodes:
        answers(node, b"over the restart", "GET", "kept")


def test_a_pod_gives_the_host_under_which_it_is_listed(scene):
    port = scene.port_with_peer()
    node = scene.node(server__port=port, wait=False, env={
        "LOOMCACHE_NODE_ID": "pod-1", "LOOMCACHE_NODES": f"pod-10.localhost:{port},pod-1.localhost:{port}"})
    node.wait_log("node pod-1 at pod-1.localhost, peer port")
    node.kill()  # A graceful shutdown would wait for the DNS resolver.


def test_a_contradiction_is_refused(scene):
    for key, words in (("cluster.enabled", "LOOMCACHE_NODES lists cluster members"),
                       ("server.persistence_enabled", "needs [server] persistence_enabled = true")):
        node = scene.bare("--set", f"{key}=false", env={"LOOMCACHE_NODES": "a,b,c"})
        assert node.ended() == 2 and words in node.log(), node.log()
