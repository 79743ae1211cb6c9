"""This module injects system call failures and clock changes into a node, using native/preload.c."""
import os
import subprocess

from kit import where


def preloaded(**settings):
    """Builds the preload library and returns the environment for Durable or Scene.node().

    The settings are sync_fails=path, sync_hangs=path, write_hangs=path, read_hangs=path, replay_hangs=path,
    open_fails=path, snapshot_hangs=path, unix_ms=number and clock_link=path.
    """
    library = where.work() / "preload.so"
    new = library.with_suffix(f".{os.getpid()}")  # Other suites may load the library during the build.
    built = subprocess.run(
        [os.environ.get("CC", "cc"), "-std=gnu11", "-Wall", "-Wextra", "-O1", "-shared", "-fPIC", "-o",
         new, where.E2E / "native" / "preload.c", "-ldl"],
        capture_output=True, text=True, timeout=60, check=False)
    assert built.returncode == 0, built.stderr
    new.replace(library)
    asan = os.environ.get("ASAN_OPTIONS", "")
    return {"LD_PRELOAD": str(library), "ASAN_OPTIONS": f"{asan}:verify_asan_link_order=0",
            **{f"PRELOAD_{name.upper()}": str(value) for name, value in settings.items()}}


def held_replay(scene):
    """Returns a file and the settings of a node whose recovery waits until that file is removed.

    It waits after the first MiB of a segment, so the WAL must be longer than that after compression.
    """
    switch = scene.file("replay hangs", "")
    return switch, {"env": preloaded(replay_hangs=switch), "persistence__stall_timeout": "60s"}
