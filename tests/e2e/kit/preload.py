"""This module injects system call failures and clock changes into a node, using native/preload.c."""
import os

from kit import where


def preloaded(**settings):
    """Returns the environment for Durable or Scene.node().

    The settings are sync_fails=path, sync_hangs=path, write_hangs=path, read_hangs=path, replay_hangs=path,
    open_fails=path, snapshot_hangs=path, unix_ms=number and clock_link=path.
    """
    library = where.build() / "tests" / "preload.so"
    assert library.exists(), f"{library} is missing: build the target e2e"
    asan = os.environ.get("ASAN_OPTIONS", "")
    return {"LD_PRELOAD": str(library), "ASAN_OPTIONS": f"{asan}:verify_asan_link_order=0",
            **{f"PRELOAD_{name.upper()}": str(value) for name, value in settings.items()}}


def held_replay(scene):
    """Returns a file and the settings of a node whose recovery waits until that file is removed.

    It waits after the first MiB of a segment, so the WAL must be longer than that after compression.
    """
    switch = scene.file("replay hangs", "")
    return switch, {"env": preloaded(replay_hangs=switch), "persistence__stall_timeout": "60s"}
