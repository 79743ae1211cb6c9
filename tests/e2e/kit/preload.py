"""This module injects system call failures and clock changes into a node, using native/preload.c."""
import os
import time

from kit import where


def preloaded(**settings):
    """Returns the environment for Durable or Scene.node().

    The settings are sync_fails=path, sync_slow=path, sync_hangs=path, write_hangs=path, read_hangs=path,
    replay_hangs=path, replay_fails=path, open_fails=path, snapshot_hangs=path, transfer_fails=path, unix_ms=number and
    clock_link=path.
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
    return switch, {"env": preloaded(replay_hangs=switch)}


class Clock:
    """A Clock controls the system time seen by the nodes that are started with its environment."""

    def __init__(self, scene, ahead_s):
        self.link = scene.directory / f"clock{ahead_s}"
        self.set(ahead_s)
        self.env = preloaded(clock_link=self.link)

    def set(self, ahead_s):
        self.ahead_s = ahead_s
        new = self.link.with_suffix(".new")
        new.symlink_to(str(ahead_s * 1000))
        new.replace(self.link)

    def now_s(self):
        return int(time.time()) + self.ahead_s
