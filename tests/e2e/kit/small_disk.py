"""This module provides a small file system for one test, which needs root.

It is ext4 in a file, or a size-limited tmpfs if the machine has no loop devices.
"""
import os
import subprocess

import pytest

from kit import programs

MIB = 1 << 20
DISK_MIB = 48


def quietly(*words):
    return subprocess.run(words, capture_output=True, text=True, timeout=60, check=False)


class SmallDisk:
    """A SmallDisk has `mib` MiB and is unmounted after the test. fill() uses up space, and clear() frees it."""

    def __init__(self, scene, mib=DISK_MIB):
        programs.not_in_quick_tests("root")
        self.at = scene.directory / "disk"
        self.at.mkdir()
        image, said = scene.directory / "image", "mounting needs root"
        with open(image, "wb") as file:
            file.truncate(mib * MIB)
        if os.geteuid() == 0:
            made = quietly("mkfs.ext4", "-q", "-F", "-m", "0", image)
            done = quietly("mount", "-o", "loop", image, self.at) if made.returncode == 0 else made
            if done.returncode != 0:
                done = quietly("mount", "-t", "tmpfs", "-o", f"size={mib}m", "tmpfs", self.at)
            said = done.stderr.strip()
        if not os.path.ismount(self.at):
            pytest.skip(f"no small file system can be mounted here: {said}")
        scene.cleanups.append(lambda: quietly("umount", "-l", self.at))
        self.ballast = self.at / "ballast"

    def free(self):
        found = os.statvfs(self.at)
        return found.f_bavail * found.f_frsize

    def fill(self, leave):
        """Fills the disk until `leave` bytes are free. With 0, it writes until a write fails."""
        with open(self.ballast, "ab", buffering=0) as file:
            try:
                while self.free() > leave or leave == 0:
                    if file.write(b"\1" * max(4096, min(MIB, self.free() - leave))) == 0:
                        break
            except OSError:
                pass  # Running out of space is the goal.
            file.flush()

    def clear(self):
        self.ballast.unlink()
