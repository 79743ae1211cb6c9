#!/usr/bin/env python3
"""Usage: calls.py BUILD_DIR

This test checks that the replication code of the plugins wal and cluster calls only into its own layer or a lower one.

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

PLUGINS = pathlib.Path(__file__).resolve().parents[2] / "plugins/internal"

LAYERS = [  # Each entry is (directory, files). Both the entries and the files are ordered from the lowest layer up.
    ("wal/state", "group_map dedup dedup_command stage replies node request wakeups delivery request_execute prefetch "
                  "apply write_wait"),
    ("wal/write", "group worker share write_batch housekeeping batch"),
    ("wal/snapshot", "pins retry bound salvage capture prune retention snapshotter"),
    ("wal/write", "submit_queue"),
    ("wal/recovery", "set_aside unusable_snapshots fit regroup identity recover"),
    ("wal", "standalone wal_node"),
    ("cluster/raft", "valid engine_log engine_state engine_replication engine_election engine_membership engine"),
    ("cluster/placement", "ring level plan members_codec members"),
    ("cluster/transport", "message link detector peer_check peer cadence"),
    ("cluster/group", "entry_cache membership_table forward_sessions member_post reads member_ready read_report "
                      "follower member_write split_data split member_apply member_advance member"),
    ("cluster/check", "digest check_voters check_evidence check_quarantine check_memory check_missing check_vote "
                      "check_scrub check_report check"),
    ("cluster/snapshot", "install_frame install_send install_receive install trailing"),
    ("cluster/forwarding", "gather forward slow_command local_reads route pop_in_order upload submit_call "
                           "scatter_classify scatter reach divide reroute script_route forward_in"),
    ("cluster/membership", "refusals agreement unsharded cluster_file view fitness scale rejoin targets addresses "
                           "cluster_time log_loss awaited_keys level_report "
                           "table_changes join bootstrap gossip hello barrier membership_change log_ends "
                           "lost_groups force_new_cluster reconciler admin"),
    ("cluster/node", "history replicated cluster"),
]
ORDER = [PLUGINS / directory / f"{name}.c" for directory, names in LAYERS for name in names.split()]
UPWARD = {  # This maps each caller to its callees.
    "members_codec": "members",
    "group": "write_batch",
    "member_post": "install_send",
    "reads": "follower",
    "follower": "member_advance check",
    "split": "member member_advance check",
    "member_apply": "check",
    "member_advance": "check",
    "member": "check",
    "check_report": "install_send",
}


def objects_of(build):
    """Returns {source file: object file} for the files and the subdirectories in LAYERS."""
    objects, subdirectories = {}, {PLUGINS / directory for directory, _ in LAYERS if "/" in directory}
    for entry in json.loads((build / "compile_commands.json").read_text()):
        source, words = pathlib.Path(entry["file"]).resolve(), shlex.split(entry["command"])
        if source in ORDER or source.parent in subdirectories:
            objects[source] = pathlib.Path(entry["directory"], words[words.index("-o") + 1])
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
    failed = [f"{path}: LAYERS and the build must both have it" for path in sorted(set(ORDER) ^ set(objects))]
    arrows = {}
    if not failed:
        height = {path.stem: i for i, path in enumerate(ORDER)}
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
