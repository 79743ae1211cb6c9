"""This module creates a real cgroup below the test's own, in which a node has the limits of a container."""
import os
import pathlib

import pytest

from kit import programs, where
from kit.until import until

ROOT = pathlib.Path("/sys/fs/cgroup")


def _own(controller):
    """Returns the directory of this process's cgroup for a controller, and True if it is cgroup v2."""
    lines = [line.split(":", 2) for line in pathlib.Path("/proc/self/cgroup").read_text().splitlines()]
    for _, controllers, path in lines:
        if controller in controllers.split(","):
            return ROOT / controller / path.lstrip("/"), False
    return ROOT / lines[-1][2].lstrip("/"), True


def _remove(directory):
    def is_removed():
        try:
            directory.rmdir()
            return True
        except OSError:
            return False
    until(is_removed, f"{directory} to be empty")


def _limited(scene, controller, name, v1, v2):
    """Creates a cgroup with these files, and returns the process list of a child without limits of its own."""
    programs.not_in_quick_tests("root")
    own, is_v2 = _own(controller)
    parent = own / f"{scene.directory.name}-{name}"
    try:
        for directory in (parent, parent / "node"):
            directory.mkdir()
            scene.cleanups.append(lambda directory=directory: _remove(directory))
        for file, value in (v2 if is_v2 else v1).items():
            if "sw" not in file or (parent / file).exists():  # The kernel may not account for swap.
                (parent / file).write_text(str(value))
    except OSError as error:
        pytest.skip(f"cannot create a cgroup with a {controller} limit in {own}: {error}. Run as root")
    return parent / "node" / "cgroup.procs"


def _entering(procs):
    return ["/bin/sh", "-c", f'echo $$ > {procs} && exec "$@"', "sh"]


def with_memory(scene, n_bytes, name="memory"):
    """Returns a command prefix that runs a program with this much memory and no swap."""
    if where.sanitized() and n_bytes < 1 << 30:
        pytest.skip("a sanitizer needs more memory than the container has")
    return _entering(_limited(scene, "memory", name,
                              {"memory.limit_in_bytes": n_bytes, "memory.memsw.limit_in_bytes": n_bytes},
                              {"memory.max": n_bytes, "memory.swap.max": 0}))


def with_one_cpu(scene):
    """Returns a command prefix that runs a program with a CPU quota of a little less than one processor."""
    if len(os.sched_getaffinity(0)) < 2:
        pytest.skip("a CPU quota of one processor has no effect on a machine with one processor")
    return _entering(_limited(scene, "cpu", "cpu", {"cpu.cfs_period_us": 100000, "cpu.cfs_quota_us": 90000},
                              {"cpu.max": "90000 100000"}))
