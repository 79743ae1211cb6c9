"""This test runs the two commands of the README's quick start in a clone, in a container that has only git and make."""
import re
import subprocess

import pytest

from checkout import clone
from kit.until import until
from scene import docker

pytestmark = [pytest.mark.long, pytest.mark.timeout(2600)]
LIMIT_S = 1200  # This is the limit of each command, with its installation and compilation.
PING = r"exec 3<>/dev/tcp/127.0.0.1/7654 && printf 'PING\r\n' >&3 && head -n 1 <&3"


def check_make_run(container):
    with subprocess.Popen(["docker", "exec", container, "make", "run"], stdin=subprocess.DEVNULL) as make:
        def node_pid():
            assert make.poll() is None, f"make run has exited with {make.returncode}"
            return docker("exec", container, "sh", "-c", "pidof loomcache || sleep 2")
        try:
            until(node_pid, "make run to start a node", LIMIT_S)
            until(lambda: node_pid() and "+PONG" in docker("exec", container, "bash", "-c", PING, ok=False).stdout,
                  "the node to answer")
            docker("exec", container, "sh", "-c", f"kill -TERM {node_pid()}")
            assert make.wait(60) == 0
        finally:
            make.kill()


def check_make_test(container):
    done = subprocess.run(["docker", "exec", container, "make", "test"], stdin=subprocess.DEVNULL, text=True,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=LIMIT_S, check=False)
    assert done.returncode == 0 and re.search(r"^[1-9]\d* passed, 0 failed\n\Z", done.stdout, re.M), done.stdout[-5000:]


def check_quick_start(engine, tree, suite):
    # The container needs the same network as a build, in order to install packages.
    container = docker("run", "--detach", "--init", *engine.build_options, "--workdir", "/src", f"debian:{suite}-slim",
                       "sleep", 3 * LIMIT_S)
    try:
        docker("exec", container, "sh", "-c", "apt-get update && apt-get install -y --no-install-recommends git make "
               "&& rm -r /var/lib/apt/lists/*", limit_s=600)
        docker("cp", f"{tree}/.", f"{container}:/src", limit_s=300)
        check_make_run(container)
        check_make_test(container)
    finally:
        docker("rm", "--force", container)


@pytest.mark.parametrize("suite", ["bookworm", "trixie"])
def test_make_run_and_make_test(engine, tmp_path, suite):
    tree = clone(tmp_path / "tree")
    assert re.search(r"^make run\b.*\nmake test\b", (tree / "README.md").read_text(), re.M)
    check_quick_start(engine, tree, suite)
