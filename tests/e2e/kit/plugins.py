"""This module loads the test plugins of tests/abi, and queries nodes that run them."""
from kit import where
from kit.until import until
from kit.wire import Refused, command

INTERNAL_PLUGINS = sorted(path.parent.name for path in where.SOURCE.glob("plugins/internal/*/module.c"))
COMMAND_PLUGINS = sorted(path.parent.name for path in where.SOURCE.glob("plugins/command/*/CMakeLists.txt"))
REQUIRED = ["acl", "admin", "disk", "keyspace", "plugin_safety"]
OPTIONAL = [name for name in COMMAND_PLUGINS + INTERNAL_PLUGINS if name not in REQUIRED]
WITHOUT_MONITORING = {"health__port": None, "exporter_DOT_prometheus__port": None}
FIXTURES = where.build() / "tests" / "fixtures"


def stack(build="stack"):
    return {"plugins__load": where.build() / "tests" / "fixtures" / f"{build}.so", "plugins__commands": "stack"}


def answer(node, *words):
    """Repeats a command until the reply is not an error, and returns that reply."""
    with node.wire() as wire:
        return until(lambda: not isinstance(said := wire.ask(*words), Refused) and [said], f"{words} to work")[0]


def wal_bytes(node):
    """Asks INFO, because a node caches its page of metrics while requests arrive in quick succession."""
    return node.info()["wal_bytes"]


def scales(release):
    """Returns the options of a node whose eviction policy sums the sizes of its entries."""
    return {"plugins__load": FIXTURES / f"{release}_scales.so", "eviction__policy": "scales"}


def scales_metric(node, name):
    return sum(value for key, value in node.metrics().items() if key.startswith(f"loomcache_plugin_scales_{name}"))


def fixture(name):
    return where.build() / "tests" / "fixtures" / f"{name}.so"


def fill(wire, n):
    wire.send(b"".join(command("SET", i, "v") for i in range(n)))
    return [wire.reply() for _ in range(n)]
