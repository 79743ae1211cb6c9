#!/usr/bin/env python3
"""smaller.py BUILD_DIR - a node without log and cluster is linked without them, refuses them, and works.

BUILD_DIR/volatile and BUILD_DIR/least are linked from the objects of the full program, by the
functions that LOOM_WITHOUT uses (tests/CMakeLists.txt).  Prints the lines of source in each: of the
files that its debug information names as compiled, and with every header that those include.
Then "N passed, N failed".
"""
import os
import pathlib
import re
import subprocess
import sys
import tempfile

ROOT = pathlib.Path(__file__).resolve().parents[2]
LOG_AND_CLUSTER = ("core/journal/", "core/replica/", "modules/durable/", "modules/cluster/")
REFUSED = [  # program, a setting or a variable, the module that it needs
    ("volatile", "server.persistence_enabled=true", "durable"),
    ("volatile", "persistence.dir=data", "durable"),
    ("volatile", "LOOMCACHE_SNAPSHOT_ENTRIES=1", "durable"),
    ("volatile", "cluster.enabled=true", "cluster"),
    ("volatile", "LOOMCACHE_CLUSTER_ENABLED=true", "cluster"),
    ("volatile", "LOOMCACHE_NODES=a=localhost:7001", "cluster"),
    ("least", "storage.backend=file", "tiering"),
    ("least", "LOOMCACHE_AUDIT_DIR=audit", "audit"),
]
TESTS = {  # a quick one of each module; all that need no log: tests/e2e/run BUILD_DIR/volatile
    "volatile": """bad_input redis_py.strings redis_py.keys redis_py.pipelines redis_py.watch_retry redis_py.admin
        stopping.eight_lines stopping.nothing_answered_is_lost health_metrics.health_paths health_metrics.counters
        blocking.a_wait_is_not_idleness pubsub.across_threads scripting.a_volatile_node migrate.to_valkey_volatile
        tracking.the_invalidation_is_there_before_the_ok users.the_acl_file_and_the_ini sessions.monitor
        audit.every_edit_is_found storage.unreadable_value_is_a_miss""",
    "least": "redis_py.expiry redis_py.pipelines redis_py.password_in_client stopping.eight_lines",
}


def run(*command, **how):
    return subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False, **how)


def compiled(program):
    said = run("readelf", "--debug-dump=info", "--dwarf-depth=1", program).stdout
    names = re.findall(r"DW_AT_name .*[ /]((?:core|modules)/\S+\.c)$", said, re.MULTILINE)
    return {name for name in names if (ROOT / name).exists()}


def with_headers(files):
    found, left = set(), list(files)
    while left:
        name = left.pop()
        if name not in found:
            found.add(name)
            left += re.findall(r'^#include "(.+)"', (ROOT / name).read_text(), re.MULTILINE)
    return found


def lines(files):
    return sum((ROOT / name).read_text().count("\n") for name in files)


def check_linked(build):
    full = compiled(build / "loomcache")
    yield "the full program is seen to have the log", any(name.startswith(LOG_AND_CLUSTER) for name in full), ""
    for folder in (".", "volatile", "least"):
        files = compiled(build / folder / "loomcache")
        whole = with_headers(files)
        print(f"{folder + '/loomcache':18} {lines(files):6} lines in .c files ({lines(files) / lines(full):4.0%}),"
              f" {lines(whole):6} with headers ({lines(whole) / lines(with_headers(full)):4.0%})")
        if folder != ".":
            found = sorted(name for name in whole if name.startswith(LOG_AND_CLUSTER))
            yield f"{folder} has nothing of log and cluster", files and not found, found


def check_option(build):
    """The option itself, without compiling: it would compile what was linked here."""
    with tempfile.TemporaryDirectory() as folder:
        said = run("cmake", "-G", "Ninja", "-S", ROOT, "-B", folder, "-DLOOM_WITHOUT=durable")
        yield "LOOM_WITHOUT=durable is configured", said.returncode == 0, said.stdout
        if said.returncode == 0:
            plan = run("ninja", "-C", folder, "-t", "commands", "loomcache").stdout
            found = re.findall(r"core/replica/|modules/(?:durable|cluster)/", plan)
            found += [name for name in compiled(build / "volatile/loomcache") if name not in plan]
            yield "LOOM_WITHOUT=durable builds that program", not found, sorted(set(found))


def check_refusals(build):
    clean = {name: value for name, value in os.environ.items() if not name.startswith("LOOMCACHE_")}
    for folder, setting, module in REFUSED:
        is_variable = setting.startswith("LOOMCACHE_")
        said = run(build / folder / "loomcache", "--check-config", ROOT / "config/minimal.ini",
                   *([] if is_variable else ["--set", setting]),
                   env=clean | dict([setting.split("=", 1)] if is_variable else []))
        yield (f"{folder} refuses {setting}",
               said.returncode == 2 and f"built without the module {module}" in said.stdout, said.stdout)


def check_tests(build):
    for folder, tests in TESTS.items():
        said = run(ROOT / "tests/e2e/run", build / folder, *tests.split())
        print(f"{folder}: {said.stdout.splitlines()[-1]}")
        yield f"{folder} passes its tests", said.returncode == 0, re.findall("^FAILED: .*", said.stdout, re.MULTILINE)


def main(build):
    results = [row for check in (check_linked, check_option, check_refusals, check_tests) for row in check(build)]
    failed = [f"FAILED: {what}: {why}" for what, holds, why in results if not holds]
    print(*failed, f"{len(results) - len(failed)} passed, {len(failed)} failed", sep="\n")
    return bool(failed)


if __name__ == "__main__":
    sys.exit(main(pathlib.Path(sys.argv[1]).resolve()) if len(sys.argv) == 2 else "usage: smaller.py BUILD_DIR")
