"""This module starts and fills nodes that have a storage backend."""
import hashlib

from kit import where
from kit.durable import ask_all
from kit.small_disk import MIB

MEMORY = 4 * MIB
BACKENDS = sorted(path.stem.removeprefix("storage_") for path in (where.build() / "plugins").glob("storage_*.so"))


def on_disk(directory, backend="file", **more):
    return {"storage__backend": backend, f"storage_DOT_{backend}__dir": directory, "storage__max_memory": MEMORY,
            "storage__max_stored": "256MiB", **more}


class Moody:
    def __init__(self, scene, **more):
        self.link = scene.directory / "mood"
        self.options = {"plugins__load": where.build() / "tests" / "fixtures" / "moody.so", "storage__backend": "moody",
                        "storage_DOT_moody__mood": self.link, "storage__max_memory": MEMORY, "eviction__policy": "fifo",
                        **more}
        scene.cleanups.append(self.calm)

    def become(self, mood):
        self.calm()
        self.link.symlink_to(mood)

    def calm(self):
        self.link.unlink(missing_ok=True)


def value(i, size=4000):
    return hashlib.shake_128(b"%d" % i).digest(size)


def fill(wire, keys, size=4000):
    assert set(ask_all(wire, [("SET", i, value(i, size)) for i in keys])) == {"OK"}


def present(wire, keys, size=4000):
    """Returns the keys that exist, and asserts that each has the expected value."""
    found = dict(zip(keys, ask_all(wire, [("GET", i) for i in keys])))
    for i, said in found.items():
        assert said is None or said == value(i, size), f"{i}: {said[:100]}"
    return [i for i, said in found.items() if said is not None]
