"""This suite runs the developer commands that CONTRIBUTING.md describes."""
import subprocess

import pytest
import redis

from kit import where
from kit.until import until


def answer(port, *words):
    try:
        return redis.Redis(port=port, socket_timeout=30).execute_command(*words)
    except redis.RedisError:
        return None


@pytest.mark.slow
@pytest.mark.needs_wal
def test_a_cluster_of_three_under_a_tool(scene):
    ports = [scene.port_with_peer() for _ in range(3)]
    tool = f"sh -c 'touch {scene.directory}/{{node}}.wrapped; exec \"$@\"' sh"
    with subprocess.Popen([where.SOURCE / "scripts/cluster", "--build", where.build(), "--dir", scene.directory,
                           "--ports", *map(str, ports), "--health-ports", "0", "0", "0", "--first", tool,
                           "--set", "persistence.segment_size=1MiB"],
                          stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as script:
        try:
            until(lambda: answer(ports[0], "SET", "k", "v"), "the cluster to take a write")
            until(lambda: answer(ports[2], "GET", "k") == b"v", "another node to have it")
        finally:
            script.terminate()
    assert [path.stem for path in scene.directory.glob("*.wrapped")] == ["node-1"]
    assert not any(answer(port, "PING") for port in ports)
