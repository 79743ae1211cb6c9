"""This module sets the timers of every test node so that a busy machine cannot make one fire.

A test that examines a timer passes its own value to the node, or has the marker `defaults` or `elections`.
"""
import re

TIMERS = {
    "server.script_busy_after": "60s",
    "storage.timeout": "60s",
    "persistence.stall_timeout": "60s",
    "snapshot.entries": 0,
    "cluster.election_timeout": "10s",
    "cluster.wait": "30s",
    "cluster.max_staleness": "60s",
    "tracking.lease": "30s",
}


def with_elections(timeout=None):
    """Returns the timers for a test in which nodes fail. Such a test must tolerate an election at any time."""
    return {**TIMERS, "cluster.election_timeout": timeout, "tracking.lease": None}


def options_for(timers, options, other_text):
    """Returns the timers as options of Scene.node(). other_text is the node's INI file, arguments and environment.

    A timer is left out if the test sets it, or if the node would refuse it or warn that it has no effect.
    """
    text = "".join(f"{name}={value}\n" for name, value in options.items() if value is not None) + other_text

    def has(pattern):
        return re.search(pattern, text, re.IGNORECASE)

    is_durable = has(r"persistence_enabled *= *true") and not has(r"disable *=.*wal")
    is_clustered = has(r"cluster_+(enabled=true|mode=cache)")
    applies = {"server": not has(r"disable *=.*scripting"),
               "storage": has(r"backend *= *(?!memory)\S") and not has(r"disable *=.*tiering"),
               "persistence": is_durable, "snapshot": is_durable, "cluster": is_clustered,
               "tracking": is_clustered and not has(r"disable *=.*tracking")}
    result = {}
    for setting, value in timers.items():
        section, key = setting.split(".")
        if applies[section] and not has(rf"({section}[._]+|\n){key} *="):
            result[f"{section}__{key}"] = value
    return result
