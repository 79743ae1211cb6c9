"""This module locates the directories and programs that the tests use."""
import os
import pathlib
import shutil

SOURCE = pathlib.Path(__file__).resolve().parents[3]
E2E = SOURCE / "tests" / "e2e"
_build = None


def set_build(path):
    global _build
    _build = path


def build():
    return _build


def program():
    return _build / "loomcache"


def has_log():
    """Returns False if LOOMCACHE_TEST_WITHOUT_LOG is set. Every node then has the wal and cluster plugins disabled."""
    return "LOOMCACHE_TEST_WITHOUT_LOG" not in os.environ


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


def traces():
    """Returns the directory of the cache traces, which may not exist."""
    given = os.environ.get("LOOMCACHE_TRACES")
    return pathlib.Path(given) if given else SOURCE.parent / "shared" / "traces"


def sanitized():
    """Returns the sanitizers of the build, or an empty string. Sanitizers make the program several times slower."""
    cache = _build / "CMakeCache.txt"
    for line in cache.read_text().splitlines() if cache.exists() else []:
        if line.startswith("LOOM_SANITIZE:"):
            return line.split("=", 1)[1].replace("OFF", "")
    return ""
