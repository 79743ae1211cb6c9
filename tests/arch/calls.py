#!/usr/bin/env python3
"""Usage: calls.py BUILD_DIR

This test checks that the files of plugins/*/replica call only into their own layer or a lower one.

It reads the symbol tables of the compiled objects. A dependency is a pair of files in which the first uses a function
or variable that the second defines. It points upward if the second file comes later in LAYERS. UPWARD lists the known
upward dependencies and may only shrink: a new one fails the test, and so does a listed one that no longer exists. The
test prints each finding, then "N passed, N failed", counted in dependencies.
"""
import collections
import json
import pathlib
import shlex
import subprocess
import sys

PLUGINS = pathlib.Path(__file__).resolve().parents[2] / "plugins"
ROOTS = PLUGINS / "wal/replica", PLUGINS / "cluster/replica"

LAYERS = [  # Each entry is (directory, files). Both the entries and the files are ordered from the lowest layer up.
    ("raft", "raft_config boot valid engine_log engine_state engine_replication engine_election "
             "engine_membership engine"),
    ("codec", "message"),
    ("placement", "ring level plan members_codec members"),
    ("state", "group_map dedup dedup_command stage replies node request wakeups delivery request_execute prefetch "
              "apply"),
    ("transport", "link link_in detector breaker peer_check peer"),
    ("group", "cache membership_table group worker share write_batch housekeeping forward_sessions member_post "
              "reads member_ready read_report follower member_reload member_write split_data split "
              "member_apply "
              "member_advance member"),
    ("check", "check_voters check_evidence check_quarantine check_vote check_scrub check_report check"),
    ("snapshot", "pins retry bound capture prune retention snapshotter install_frame install_send install_receive "
                 "install_load install trailing"),
    ("forwarding", "gather forward slow_command route batch pop_in_order "
                   "upload submit_call scatter_classify scatter reach divide "
                   "reroute forward_in submit_queue"),
    ("recovery", "set_aside"),
    ("membership", "agreement unsharded cluster_file view scale addresses rejoin targets cluster_time log_loss "
                   "level_report table_changes join bootstrap gossip hello "
                   "barrier membership_change log_ends lost_groups force_new_cluster reconciler admin"),
    ("recovery", "unusable_snapshots regroup identity history recover"),
    ("sequencer", "standalone replicated"),
    (".", "replica cluster"),
]
UPWARD = {  # This maps each caller to its callees.
    "members_codec": "members",
    "group": "write_batch",
    "member_post": "install_send",
    "reads": "follower",
    "follower": "member_advance check",
    "member_reload": "member_apply",
    "split": "member member_advance check",
    "member_apply": "check",
    "member_advance": "check",
    "member": "check",
    "check_report": "install_send",
    "join": "identity",
}


def objects_of(build):
    """Returns {source file: object file} for ROOTS. The source is relative to its root."""
    objects = {}
    for entry in json.loads((build / "compile_commands.json").read_text()):
        source, words = pathlib.Path(entry["file"]).resolve(), shlex.split(entry["command"])
        for root in filter(source.is_relative_to, ROOTS):
            objects[source.relative_to(root)] = pathlib.Path(entry["directory"], words[words.index("-o") + 1])
    return objects


def arrows_of(objects):
    """Returns {(caller, callee): symbols}. Files are identified by their stems."""
    home, uses, arrows = {}, [], collections.defaultdict(list)
    stems = {str(path): source.stem for source, path in objects.items()}
    for line in subprocess.check_output(["nm", "-gPA", *stems], text=True).splitlines():
        path, rest = line.rsplit(": ", 1)
        symbol, kind = rest.split()[:2]
        if kind == "U":
            uses.append((stems[path], symbol))
        else:
            home[symbol] = stems[path]
    for caller, symbol in uses:
        if symbol in home:
            arrows[caller, home[symbol]].append(symbol)
    return arrows


def main(build):
    objects = objects_of(build)
    order = [pathlib.Path(room, f"{name}.c") for room, names in LAYERS for name in names.split()]
    failed = [f"{path}: LAYERS and the build must both have it" for path in sorted(set(order) ^ set(objects))]
    arrows = {}
    if not failed:
        height = {path.stem: i for i, path in enumerate(order)}
        arrows = arrows_of(objects)
        upward = {(a, b) for a, b in arrows if height[b] > height[a]}
        listed = {(a, b) for a, callees in UPWARD.items() for b in callees.split()}
        failed += [f"{a}.c calls up to {b}.c: {', '.join(arrows[a, b])}" for a, b in sorted(upward - listed)]
        failed += [f"{a}.c no longer calls up to {b}.c: take it out of UPWARD" for a, b in sorted(listed - upward)]
        print(f"{len(upward)} of {len(arrows)} arrows run up")
    print(*failed, f"{max(len(arrows) - len(failed), 0)} passed, {len(failed)} failed", sep="\n")
    return bool(failed)


if __name__ == "__main__":
    sys.exit(main(pathlib.Path(sys.argv[1])) if len(sys.argv) == 2 else "usage: calls.py BUILD_DIR")
