"""This module provides the one way to wait for the background work of nodes."""
import contextlib
import re

from kit.cluster import status
from kit.until import until
from kit.wire import Wire

BUSY = re.compile(r"^(?:loading|rdb_bgsave_in_progress|source_\w+_(?:loading|backlog)_keys):[1-9]\d*", re.MULTILINE)


def _is_member(view, group):
    return any(node["state"] == "this node" and node["name"] in group["voters"] + group["learners"]
               for node in view["nodes"])


def _unfinished(wires):
    """Returns a description of each piece of work that is in progress."""
    infos = [wire.ask("INFO", "everything").decode() for wire in wires]
    work = [field for info in infos for field in BUSY.findall(info)]
    views = [status(wire) for wire, info in zip(wires, infos) if "\nloom_cluster_" in info]
    for replicas in zip(*(view["groups"] for view in views)):
        members = [replica for replica, view in zip(replicas, views) if _is_member(view, replica)]
        commit = max(replica["commit"] for replica in replicas)
        work += [f"group {replica['group']} has applied {replica['applied']} of {commit}" for replica in members
                 if replica["applied"] < commit]
    return work


def settle(*nodes, limit_s=60):
    """Waits until the nodes have no recovery, snapshot, load, write backlog or unapplied log entry.

    The nodes belong to one cluster. Each is a Node, an open connection, or None for a node that is not running.
    """
    with contextlib.ExitStack() as stack:
        wires = [node if isinstance(node, Wire) else stack.enter_context(node.wire()) for node in nodes if node]
        until(lambda: not _unfinished(wires), lambda: f"the end of {_unfinished(wires)}", limit_s)
