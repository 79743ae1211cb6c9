"""This suite tests node-redis and ioredis. Each has a program in node/, whose checks are reported here one by one.

The previous major versions are tested too, because the Node.js of Debian 12 is too old for the current ones.
"""
import subprocess

import pytest

from kit.node_js import FOLDER, packages

pytestmark = pytest.mark.slow

PASSWORD = "a password"


def run_program(scene, name, package):
    node = packages()
    open_server, locked = scene.node(), scene.node(server__requirepass=PASSWORD)
    done = subprocess.run(
        [node, FOLDER / name, package, str(open_server.port), str(locked.port), PASSWORD],
        cwd=FOLDER, capture_output=True, text=True, timeout=90, check=False)
    lines = done.stdout.splitlines()
    bad = [line for line in lines if line.startswith("not ok")]
    assert not bad and done.returncode == 0, "; ".join(bad) or done.stdout + done.stderr
    assert lines and lines[-1] == f"ran {len(lines) - 1}", f"the program ended early: {lines[-3:]}"


@pytest.mark.timeout(300)
def test_node_redis(scene):
    run_program(scene, "node_redis.mjs", "redis")


@pytest.mark.timeout(300)
def test_node_redis_5(scene):
    run_program(scene, "node_redis.mjs", "redis-5")


@pytest.mark.timeout(300)
def test_ioredis(scene):
    run_program(scene, "ioredis.mjs", "ioredis")


@pytest.mark.timeout(300)
def test_ioredis_5(scene):
    run_program(scene, "ioredis.mjs", "ioredis-5")
