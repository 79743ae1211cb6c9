"""This suite builds bundled plugins as a third party would, to prove that they need only the installed headers."""
import os
import shutil
import subprocess
import typing

import pytest

from kit import programs, where
from kit.redis_client import client
from test_json import check_redis_py


class Outside(typing.NamedTuple):
    library: str  # The file name without ".so".
    use: typing.Callable  # use(scene, path) starts a node with the library in place of the bundled one, and tests it.


def use_json(scene, path):
    node = scene.node(plugins__disable="json", plugins__load=path, plugins__commands="json")
    check_redis_py(client(node))
    with node.wire() as wire:
        assert wire.ask("RESTORE", "copy", 0, wire.ask("DUMP", "user")) == wire.ask("JSON.MSET", "a", "$", 1) == "OK"
        assert wire.ask("JSON.GET", "copy") == wire.ask("JSON.GET", "user")
    return node


PLUGINS = {"command/json": Outside("command_json", use_json)}


@pytest.mark.slow
@pytest.mark.timeout(180)
@pytest.mark.parametrize("directory", PLUGINS)
def test_a_plugin_builds_and_runs_outside_the_tree(scene, directory):
    programs.required("cc"), programs.required("pkg-config")
    prefix, source, plugin = scene.directory / "prefix", scene.directory / "source", PLUGINS[directory]
    subprocess.run(["cmake", "--install", where.build(), "--prefix", prefix], check=True, capture_output=True)
    shutil.copytree(where.SOURCE / "plugins" / directory, source)
    subprocess.run(f"cc -Wall -Werror -shared -fPIC $(pkg-config --cflags loomcache) *.c -o {plugin.library}.so",
                   shell=True, check=True, cwd=source,
                   env={"PATH": os.environ["PATH"], "PKG_CONFIG_PATH": str(next(prefix.rglob("loomcache.pc")).parent)})
    node = plugin.use(scene, path := source / f"{plugin.library}.so")
    with open(f"/proc/{node.process.pid}/maps", encoding="utf-8") as maps:
        assert {line.split()[-1] for line in maps if f"/{plugin.library}.so" in line} == {str(path)}
    assert "invalid API use" not in node.log()
