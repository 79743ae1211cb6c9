"""This module locates the directories and programs that the tests use."""
import functools
import os
import pathlib
import shutil

SOURCE = pathlib.Path(__file__).resolve().parents[3]
E2E = SOURCE / "tests" / "e2e"
_build = None
_with_wal = True


def set_build(path, with_wal=True):
    global _build, _with_wal
    _build, _with_wal = path, with_wal


def build():
    return _build


def program():
    return _build / "loomcache"


def has_wal():
    """Returns False with --without-wal. Every node then has the wal and cluster plugins disabled."""
    return _with_wal


def work():
    """Returns a directory inside the build directory for files that the tests compile."""
    path = _build / "tests" / "e2e"
    path.mkdir(parents=True, exist_ok=True)
    return path


def tool(name):
    """Returns the path of a program that is on PATH or was unpacked by scripts/setup, or None."""
    unpacked = SOURCE / "build" / "tools" / "usr" / "bin" / name
    found = shutil.which(name)
    return found or (str(unpacked) if unpacked.exists() else None)


@functools.cache
def _cmake_variable(directory, name):
    cache = directory / "CMakeCache.txt"
    lines = cache.read_text().splitlines() if cache.exists() else []
    return next((line.split("=", 1)[1] for line in lines if line.startswith(f"{name}:")), "")


def sanitized():
    """Returns the sanitizers of the build, or an empty string. Sanitizers make the program several times slower."""
    return _cmake_variable(_build, "LOOM_SANITIZE").replace("OFF", "")


def is_emulated():
    """Returns True under scripts/emulate-arm64."""
    return "LOOM_EMULATED" in os.environ


def set_sanitizer_options():
    for line in (SOURCE / "tests/sanitizers.env").read_text().splitlines():
        if not line.startswith("#"):
            os.environ.setdefault(*line.split("=", 1))


def has_pause_points():
    return _cmake_variable(_build, "BUILD_TESTING") == "ON"
