"""This suite builds bundled plugins as a third party would, to prove that they need only the installed headers."""
import filecmp
import os
import shutil
import subprocess

import pytest

from kit import programs, where
from kit.json_application import check_redis_py
from kit.memcached import exchange
from kit.redis_client import client


def use_json(scene, path):
    node = scene.node(plugins__disable="json", plugins__load=path, plugins__commands="json")
    check_redis_py(client(node))
    with node.wire() as wire:
        assert wire.ask("RESTORE", "copy", 0, wire.ask("DUMP", "user")) == wire.ask("JSON.MSET", "a", "$", 1) == "OK"
        assert wire.ask("JSON.GET", "copy") == wire.ask("JSON.GET", "user")
    return node


def use_memcached(scene, **options):
    requests = (b"set k 7 0 1\r\n1\r\nappend k 0 0 1\r\n0\r\nincr k 1\r\ngat 9 k\r\nmd k I E5\r\nmg k c\r\n"
                b"delete k\r\nget k\r\n")
    assert exchange(scene, requests, **options) == \
        b"STORED\r\nSTORED\r\n11\r\nVALUE k 7 2\r\n11\r\nEND\r\nHD\r\nHD c5 X W\r\nDELETED\r\nEND\r\n"
    return scene.nodes[-1]


# Each function starts a node with the library in place of the bundled one, tests it, and returns the node.
PLUGINS = {
    "command/json": use_json,
    "command/memcached": lambda scene, path: use_memcached(scene, plugins__disable="memcached", plugins__load=path,
                                                           plugins__commands="memcached"),
    "protocol/memcached": lambda scene, path: use_memcached(scene, plugins__load=path)}


@pytest.mark.slow
@pytest.mark.timeout(180)
@pytest.mark.parametrize("directory", PLUGINS)
def test_a_plugin_builds_and_runs_outside_the_tree(scene, directory):
    programs.required("cc"), programs.required("pkg-config")
    prefix, source, library = scene.directory / "prefix", scene.directory / "source", directory.replace("/", "_")
    subprocess.run(["cmake", "--install", where.build(), "--prefix", prefix], check=True, capture_output=True)
    shutil.copytree(where.SOURCE / "plugins" / directory, source)
    subprocess.run(f"cc -Wall -Werror -shared -fPIC $(pkg-config --cflags loomcache) *.c -o {library}.so",
                   shell=True, check=True, cwd=source,
                   env={"PATH": os.environ["PATH"], "PKG_CONFIG_PATH": str(next(prefix.rglob("loomcache.pc")).parent)})
    node = PLUGINS[directory](scene, path := source / f"{library}.so")
    with open(f"/proc/{node.process.pid}/maps", encoding="utf-8") as maps:
        [copy] = {line.split()[-1] for line in maps if f"{library}.so" in line}
    assert filecmp.cmp(copy, path, shallow=False)
    assert "invalid API use" not in node.log()
