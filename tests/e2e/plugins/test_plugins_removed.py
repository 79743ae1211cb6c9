"""This suite adds a command plugin without a data type to a cluster and removes it again, one node at a time."""
import subprocess

import pytest

from kit import where
from kit.cache_cluster import balanced, pipeline, while_stable
from kit.cluster import Clients, Cluster, lead
from kit.modes import on
from kit.plugins import answer, fixture
from kit.settings import CLUSTERS, ask, doctor
from kit.until import until
from kit.wire import Refused, command

pytestmark = [pytest.mark.needs_wal, pytest.mark.slow]
TEXT = {"plugins__load": fixture("text"), "plugins__commands": "text"}
WITHOUT = {"plugins__load": None, "plugins__commands": None}


def restart(cluster, i, **options):
    cluster.stop(i)
    cluster.start(i, **options)
    return cluster.ready().nodes[i]


def plugin_of_the_readme(scene):
    source = scene.file("getor.c", (where.SOURCE / "README.md").read_text().split('"getor.c"')[1].split("```")[0])
    subprocess.run(["cc", "-shared", "-fPIC", "-I", where.SOURCE / "include", source, "-o", source.with_suffix(".so")],
                   check=True)
    return {"plugins__load": source.with_suffix(".so"), "plugins__commands": "getor"}


@on(*CLUSTERS)
def test_an_upgrade_adds_the_plugin_of_the_readme_and_a_rollback_removes_it(scene, mode):
    """Like a StatefulSet, the test begins with the last node, and continues only when the new process is ready."""
    cluster, getor = mode.cluster(scene).start_all(), plugin_of_the_readme(scene)

    def roll(options):
        for i in 2, 1, 0:
            restart(cluster, i, **options)
            clients.wait(200)
            for node in cluster.nodes:
                reply = ask(node, "GETOR", "missing", "blue")
                assert reply == b"blue" or "unknown command" in reply or reply.startswith("TRYAGAIN"), reply

    with Clients(cluster) as clients:
        for _ in range(2):
            roll(getor)
            assert [answer(node, "GETOR", "missing", "blue") for node in cluster.nodes] == [b"blue"] * 3
            # The user outlives the command that its rules name.
            assert answer(cluster.nodes[0], "ACL", "SETUSER", "app", "on", "nopass", "~*", "+@all", "-getor") == "OK"
            roll({})
            assert all("unknown command" in ask(node, "GETOR", "missing", "blue") for node in cluster.nodes)
    assert clients.problem is None and clients.n_refused == 0 and clients.n_unknown == clients.n_late
    if mode.has_wal:  # A node of a cache loses its keys when it stops.
        clients.check()
    with cluster.nodes[1].wire() as wire:
        assert wire.ask("AUTH", "app", "x") == "OK" and wire.ask("EVAL", "return redis.call('incr', KEYS[1])", 1, "n")
    assert not any("missing command plugin" in node.log() for node in cluster.nodes)


def key_of(cluster, i):
    """Returns a key that node i leads or owns."""
    with cluster.nodes[0].wire() as wire:
        slots = [(first, last) for first, last, owner, *_ in wire.ask("CLUSTER", "SLOTS")
                 if owner[1] == cluster.ports[i]]
        return next(f"k{n}" for n in range(1000) for slot in [wire.ask("CLUSTER", "KEYSLOT", f"k{n}")]
                    if any(first <= slot <= last for first, last in slots))


def check_refusals(cluster):
    """The first node has the plugin, and forwards to the last, which lacks it."""
    node, key = cluster.nodes[0], key_of(cluster, 2)
    call = "redis.call('text.put', KEYS[1], 'lost')"
    for commands in ([("TEXT.PUT", key, "lost")], [("TEXT.PUT", key, "v" * (3 << 20))],
                     [("MULTI",), ("SET", key, "lost"), ("TEXT.PUT", key, "lost"), ("EXEC",)],
                     [("EVAL", f"return {call}", 1, key)]):
        before, *_, reply, after = pipeline(node, [("SET", key, "a"), *commands, ("APPEND", key, "b")])
        assert isinstance(reply, Refused) and reply.startswith("ERR") and "unknown" in reply.lower(), reply
        assert (before, after, ask(node, "GET", key)) == ("OK", 2, b"ab")
    # The permissions of a script's caller travel with it, and name the missing command.
    assert pipeline(node, [("AUTH", "app", "x"), ("EVAL", "return redis.call('get', KEYS[1])", 1, key)])[1] == b"ab"


@on(*CLUSTERS)
def test_a_leader_without_the_plugin_refuses_its_commands(scene, mode):
    cluster = mode.cluster(scene, **TEXT).start_all()
    assert [answer(node, "TEXT.PUT", "written", "v") for node in cluster.nodes] == [b"v"] * 3
    assert ask(cluster.nodes[0], "ACL", "SETUSER", "app", "on", "nopass", "~*", "+@all", "-text.upper") == "OK"
    restart(cluster, 2, **WITHOUT)
    until(lambda: "plugins.commands" in doctor(cluster.nodes[0]), "the doctor to report the difference")
    if not mode.has_wal:
        while_stable(cluster, lambda: check_refusals(cluster))
        balanced(cluster)
    else:
        lead(cluster.calm(), 2)
        check_refusals(cluster)
        assert "unknown command" in ask(cluster.nodes[0], "LOOM.ONCE", "token", "TEXT.UPPER", key_of(cluster, 2), "x")
        # The node without the plugin applies the effects of its commands, and recovers them from its WAL.
        lead(cluster, 0)
        key = key_of(cluster, 0)
        assert answer(cluster.nodes[1], "TEXT.PUT", key, "effect") == b"effect"
        restart(cluster, 2, **WITHOUT)
        lead(cluster, 2)
        assert answer(cluster.nodes[2], "MGET", key) == [b"effect"]
    assert answer(restart(cluster, 2), "TEXT.PUT", "written", "again") == b"again"
    assert not any("quarantin" in node.log() for node in cluster.nodes)


@pytest.mark.elections("1s")
@pytest.mark.parametrize("in_transaction", [False, True])
def test_a_resent_command_is_uncertain_at_a_leader_without_the_plugin(scene, in_transaction):
    """The first leader may have executed the command, so the next one must not reply with a plain refusal."""
    cluster = Cluster(scene, 4, **TEXT)
    for i in range(3):
        cluster.start(i)
    cluster.ready()
    cluster.start(3, node__role="reader")  # It cannot become the next leader.
    assert answer(cluster.ready().nodes[3], "TEXT.PUT", "k", "v") == b"v"
    for i in 1, 2:
        restart(cluster, i, **WITHOUT)
    lead(cluster.calm(), 0)
    commands = [("TEXT.PUT", "k", "w")]
    if in_transaction:
        commands = [("MULTI",), *commands, ("EXEC",)]
    with cluster.nodes[3].wire() as wire:
        assert wire.ask("TEXT.PUT", "k", "v") == b"v"
        cluster.pause(0)
        wire.send(b"".join(command(*words) for words in commands))
        reply = [wire.reply() for _ in commands][-1]
    assert reply.startswith("UNCERTAIN") and "unknown" in reply, reply
    cluster.resume(0)
