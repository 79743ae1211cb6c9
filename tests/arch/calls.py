#!/usr/bin/env python3
"""Usage: calls.py BUILD_DIR

This test checks that the replication code of the plugins wal and cluster calls only into its own layer or a lower one.

It reads the symbol tables of the compiled objects. A dependency is a pair of files in which the first uses a function
or variable that the second defines. It points upward if the second file comes later in LAYERS. UPWARD lists the known
upward dependencies inside a directory and may only shrink: a new one fails the test, and so does a listed one that no
longer exists.

Between the directories of the cluster plugin, there is no exception: no file may include a header of a higher layer in
CLUSTER_LAYERS, or use one of its symbols. The test prints each finding, then "N passed, N failed", counted in
dependencies.
"""
import collections
import json
import pathlib
import re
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
    ("cluster/node", "history replicated cluster dispatch messages"),
]
ORDER = [PLUGINS / directory / f"{name}.c" for directory, names in LAYERS for name in names.split()]
# These are the directories of the cluster plugin, from the lowest layer up. "." is the plugin's own directory.
CLUSTER_LAYERS = ["raft", "placement", "base", "transport", "group", "check", "snapshot", "forwarding", "membership",
                  "node", "cache", "bus", ". commands settings"]
CLUSTER = PLUGINS / "cluster"
UPWARD = {  # This maps each caller to its callees.
    "members_codec": "members",
    "group": "write_batch",
    "reads": "follower",
    "follower": "member_advance",
    "split": "member member_advance",
}


def objects_of(build):
    """Returns {source file: object file} for the files and the subdirectories in LAYERS, and for the cluster."""
    objects, subdirectories = {}, {PLUGINS / directory for directory, _ in LAYERS if "/" in directory}
    for entry in json.loads((build / "compile_commands.json").read_text()):
        source, words = pathlib.Path(entry["file"]).resolve(), shlex.split(entry["command"])
        if source in ORDER or source.parent in subdirectories or source.is_relative_to(CLUSTER):
            objects[source] = pathlib.Path(entry["directory"], words[words.index("-o") + 1])
    return objects


def arrows_of(objects):
    """Returns {(caller, callee): symbols} for the given source files."""
    home, uses, arrows = {}, [], collections.defaultdict(list)
    sources = {str(path): source for source, path in objects.items()}
    for line in subprocess.check_output(["nm", "-gPA", *sources], text=True).splitlines():
        path, rest = line.rsplit(": ", 1)
        symbol, kind = rest.split()[:2]
        if kind == "U":
            uses.append((sources[path], symbol))
        else:
            home[symbol] = sources[path]
    for caller, symbol in uses:
        if symbol in home:
            arrows[caller, home[symbol]].append(symbol)
    return arrows


def file_findings(objects, arrows):
    """Yields the violations of LAYERS and UPWARD."""
    directories = {PLUGINS / directory for directory, _ in LAYERS}
    for path in sorted(set(ORDER) ^ {source for source in objects if source.parent in directories}):
        yield f"{path}: LAYERS and the build must both have it"
    height = {path: i for i, path in enumerate(ORDER)}
    upward = {(a.stem, b.stem): symbols for (a, b), symbols in arrows.items()
              if a in height and b in height and height[b] > height[a]}
    listed = {(a, b) for a, callees in UPWARD.items() for b in callees.split()}
    yield from (f"{a}.c calls up to {b}.c: {', '.join(upward[a, b])}" for a, b in sorted(upward.keys() - listed))
    yield from (f"{a}.c no longer calls up to {b}.c: take it out of UPWARD" for a, b in sorted(listed - upward.keys()))
    print(f"{len(upward)} of {len(arrows)} arrows run up")


def cluster_findings(arrows):
    """Yields the violations of CLUSTER_LAYERS."""
    height = {CLUSTER / directory: i for i, layer in enumerate(CLUSTER_LAYERS) for directory in layer.split()}
    uses = {(a, b): ", ".join(symbols) for (a, b), symbols in arrows.items()}
    for path in sorted(CLUSTER.rglob("*.[ch]")):
        if path.parent not in height:
            yield f"{path}: its directory is not in CLUSTER_LAYERS"
        for name in re.findall(r'^#\s*include ["<]([^">]+)', path.read_text(), re.M):
            uses |= {(path, (directory / name).resolve()): "#include" for directory in (PLUGINS.parents[1], path.parent)
                     if (directory / name).is_file()}
    for (a, b), how in sorted(uses.items()):
        if a.parent in height and b.parent in height and height[b.parent] > height[a.parent]:
            yield (f"{a.relative_to(PLUGINS)} uses {b.relative_to(PLUGINS)} of a higher layer: {how}. Move the "
                   "declaration down, or call it through a table such as struct member_hooks")


def main(build):
    objects = objects_of(build)
    arrows = arrows_of(objects)
    failed = [*file_findings(objects, arrows), *cluster_findings(arrows)]
    print(*failed, f"{max(len(arrows) - len(failed), 0)} passed, {len(failed)} failed", sep="\n")
    return bool(failed)


if __name__ == "__main__":
    sys.exit(main(pathlib.Path(sys.argv[1])) if len(sys.argv) == 2 else "usage: calls.py BUILD_DIR")
