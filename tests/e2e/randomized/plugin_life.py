"""This module installs, swaps, upgrades, crashes and removes a third-party policy (tests/abi/fixtures/life.c)."""
import collections

from kit.cluster import as_map
from kit.life import install_life
from randomized import operation
from randomized.configurations import MAIN, MODELED, evicting_policy
from randomized.deployment import ask, info
from randomized.faults import any_member, restart_nodes

FILE = "eviction_life.so"


def install(run, client, build):
    """The padding makes each installation a new build, which no earlier crash has marked."""
    install_life(run.deployment.plugin_directory, build, FILE, client.rng.randbytes(8))


def swap(run, client, policy, build=None, meanwhile=lambda: None):
    def is_used_by(node):
        return info(node)["eviction_policy"] == policy and (
            build is None or as_map(ask(node, "PLUGIN", "INFO", "eviction.life"))["version"] == f"build-{build}")

    def is_swapped():
        meanwhile()
        ask(client.any_node(), "PLUGIN", "SWAP", "eviction", policy)
        return all(map(is_used_by, run.deployment.nodes()))

    def has_moved_all():
        meanwhile()
        return not any(info(node)["eviction_swap_left"] for node in run.deployment.nodes())
    run.until(is_swapped, f"the swap to {policy}, build {build}")
    run.until(has_moved_all, "the swap to end")


def crash(run, client):
    """Each node that has a data directory may crash once, although the key that causes it is stored."""
    deployment, n_crashes, has_wal = run.deployment, collections.Counter(), run.config.has_wal
    key = f"poison:{client.rng.choice(('trap', 'exit'))}"

    def restart_crashed():
        for i, node in list(deployment.running.items()):
            if node.process.poll() is not None:
                n_crashes[i] += 1
                assert "crashed in a plugin" in node.log(), deployment.exit_message(node)
                assert n_crashes[i] == 1 or not has_wal, f"a policy has crashed a node twice: {node.name}"
                deployment.start(i)

    def has_recovered():
        is_stored = (has_wal or not n_crashes) and client.ask(MAIN, "SET", key, 1) == "OK"
        restart_crashed()
        return n_crashes and (is_stored or not has_wal) and deployment.is_serving()
    with run.disturbing(), deployment.lock, run.model.losing(() if has_wal else MODELED):
        deployment.may_crash = True
        install(run, client, "1")
        swap(run, client, "life", "1")
        run.until(has_recovered, "service after the crashes")
        swap(run, client, evicting_policy(client.rng), meanwhile=restart_crashed)
        install(run, client, "2")
        deployment.may_crash = False
    run.is_empty |= not has_wal
    run.count("checked", "crashes of a policy", n_crashes.total())


@operation(when=lambda config: config.evicts(MAIN))
def plugin_life(run, client):
    for build in "23":
        install(run, client, build)
        swap(run, client, "life", build)
    if not run.counts["checked"]["crashes of a policy"]:  # The stored key would crash a second swap to build 1.
        crash(run, client)
        swap(run, client, "life", "2")
    (run.deployment.plugin_directory / FILE).unlink()
    with run.disturbing(), run.deployment.lock:
        restart_nodes(run, [any_member(run, client)])
        run.until(run.deployment.is_serving, "service without the file of the policy")
    swap(run, client, evicting_policy(client.rng))
