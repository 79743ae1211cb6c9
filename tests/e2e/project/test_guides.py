"""Runs the commands that the documentation shows against an installed copy of the build.

Each page with a console block is one test.
"""
import os
import re
import subprocess

import pytest

from kit import transcript, where
from kit.cluster import Cluster
from kit.durable import ask_all
from kit.until import until

pytestmark = pytest.mark.slow


def install(scene):
    """Installs the build below the test's directory, and returns the prefix."""
    prefix = scene.directory / "prefix"
    subprocess.run(["cmake", "--install", where.build(), "--prefix", prefix], check=True, capture_output=True)
    return prefix


def user_environment(scene):
    """Installs the build, creates the directory "work", and returns the environment of a user's shell."""
    prefix = install(scene)
    path = f"{prefix}/bin:{os.environ['PATH']}:{where.SOURCE}/build/tools/usr/bin"
    (scene.directory / "work").mkdir()
    return {"PATH": path, "HOME": str(scene.directory), "TERM": "dumb", "LC_ALL": "C.UTF-8",
            "TSAN_OPTIONS": "detect_deadlocks=0",  # On a large machine, a node holds more locks than it can follow.
            "CMAKE_PREFIX_PATH": str(prefix), "PKG_CONFIG_PATH": str(next(prefix.rglob("loomcache.pc")).parent)}


def pages_with_commands():
    pages = [where.SOURCE / "README.md", *sorted(where.SOURCE.glob("docs/**/*.md"))]
    return [page for page in pages if "\n```console\n" in page.read_text()]


@pytest.mark.needs_wal
@pytest.mark.timeout(300)
@pytest.mark.parametrize("page", pages_with_commands(), ids=lambda page: str(page.relative_to(where.SOURCE)))
def test_page(scene, page):
    environment = user_environment(scene)
    if page.parent == where.SOURCE:  # The README's commands are typed in the source directory.
        (scene.directory / "work/config").symlink_to(where.SOURCE / "config")
    transcript.run_page(page, scene.directory, environment)


@pytest.mark.needs_wal
def test_the_plugin_of_the_readme(scene):
    source = (where.SOURCE / "README.md").read_text().split('title="getor.c"')[1].split("```")[0]
    library = scene.directory / "getor.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-I", where.SOURCE / "include", scene.file("getor.c", source),
                    "-o", library], check=True)
    cluster = Cluster(scene, plugins__load=library, plugins__commands="getor").start_all()
    for node in cluster.nodes:
        with node.wire() as wire:
            assert wire.ask("SET", "color", "red") == "OK"
            until(lambda wire=wire: wire.ask("GETOR", "color", "blue") == b"red", "the members to enable the plugin")
            transaction = [("MULTI",), ("DEL", "color"), ("GETOR", "color", "blue"), ("EXEC",)]
            assert ask_all(wire, transaction)[-1] == [1, b"blue"]
            assert wire.ask("EVAL", "return redis.call('GETOR', KEYS[1], 'green')", 1, "color") == b"green"


def test_the_names_of_the_launcher_hide_no_real_server(scene):
    prefix = install(scene)
    for name in "redis-server", "valkey-server", "memcached":
        path, = prefix.rglob(name)
        assert path.parent.match("loomcache/launcher") and path.resolve() == prefix / "bin/loomcache-launcher"


def test_the_installed_documentation_has_no_dead_links(scene):
    prefix = install(scene)
    pages = sorted(prefix.rglob("*.md"))
    assert prefix / "share/doc/loomcache/README.md" in pages
    dead = [f"{page.relative_to(prefix)}: {target}" for page in pages
            for target in re.findall(r"\]\((?!\w+:)([^)#\s]+)", page.read_text())
            if not (page.parent / target).exists()]
    assert not dead, dead


@pytest.mark.needs_wal
@pytest.mark.timeout(600)
def test_the_commands_that_each_skeleton_prints(scene):
    cli = "redis-cli -p 7654"
    proofs = {"eviction": f"{cli} --raw config get eviction.policy\n...\nmine",
              "command": f"{cli} mine.add t 7\n(integer) 7",
              "discovery": "grep -c 'peer discovered: node-1' node.log\n1",
              "exporter": f"{cli} --raw plugin info mine\n...\ninstances\n1\n...",
              "storage": f"{cli} --raw plugin info mine\n...\ninstances\n1\n...",
              "source": f'{cli} get user:1\n"Ada"',
              "protocol": r"printf 'set k a b\nget k\nget x\nquit\n' | curl -s telnet://localhost:7000"
                          "\nOK\nVALUE 3\na b\nMISS"}
    environment = user_environment(scene)

    def plugin_new(kind):
        return subprocess.run(["loomctl", "plugin", "new", kind, "mine"], cwd=scene.directory / "work", env=environment,
                              capture_output=True, text=True, check=False)

    assert re.split(", | or ", plugin_new("other").stderr.split("expected ")[1].strip()) == list(proofs)
    steps = ['loomcache-check() { command loomcache-check --steps 2000 "$@"; }']  # The default takes much longer.
    for kind, proof in proofs.items():
        *commands, node = re.findall(r"^    (.*)", plugin_new(kind).stdout, re.M)
        steps += [f"{command} && echo succeeded\n...\nsucceeded" for command in commands]
        steps += [f"{node} 2>node.log &", f"{cli} set k v\nOK", proof, "kill $! && wait $! && cd .."]
    page = scene.file("skeletons.md", "```console\n" + "".join(f"$ {step}\n" for step in steps) + "```\n")
    transcript.run_page(page, scene.directory, environment)
