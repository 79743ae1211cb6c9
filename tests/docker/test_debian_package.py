"""These tests build the Debian package, then install, run, upgrade, remove and purge it."""
import tempfile

import pytest

from scene import TIMEOUT, docker
from kit.until import until

pytestmark = [TIMEOUT, pytest.mark.long]


@pytest.fixture
def package(scene):
    """Runs make package, then installs, removes and purges the package without systemd (package.Dockerfile)."""
    scene.build("docker build --target build -t loomcache-build .")
    with tempfile.TemporaryDirectory() as directory:
        docker("run", "--rm", *scene.engine.build_options, "-v", f"{directory}:/out",
               "loomcache-build", "sh", "-c",
               "cd build/release && cpack --config CPackConfig.cmake && "
               "cp package/*.deb /out/loomcache.deb", limit_s=900)
        scene.build(f"docker build -t loomcache-systemd -f tests/docker/package.Dockerfile {directory}")


def test_the_package_under_systemd(package):
    """The service starts on installation, signals READY=1, reloads, restarts on upgrade, and stops."""
    docker("run", "-d", "--name", "loomcache-systemd", "--cap-add", "SYS_ADMIN", "--security-opt",
           "seccomp=unconfined", "--cgroupns=private", "--tmpfs", "/run", "--tmpfs", "/tmp",
           "loomcache-systemd")

    def inside(*words, ok=True):
        return docker("exec", "loomcache-systemd", *words, ok=ok)

    until(lambda: inside("systemctl", "is-system-running", ok=False).stdout.strip() in
          ("running", "degraded"), "systemd to run in a container")
    # This is the only restriction of the unit that an unprivileged container cannot apply.
    inside("sh", "-c", "mkdir -p /run/systemd/system/loomcache.service.d && printf '[Service]\\n"
           "PrivateUsers=no\\n' >/run/systemd/system/loomcache.service.d/container.conf")
    inside("dpkg", "-i", "/loomcache.deb")
    assert inside("systemctl", "is-active", "loomcache") == "active"
    assert inside("systemctl", "is-enabled", "loomcache") == "enabled"
    assert inside("systemctl", "show", "-P", "StatusText", "loomcache") == "serving"
    assert inside("loomctl", "ping") == "PONG"
    inside("systemctl", "reload", "loomcache")
    pid = inside("systemctl", "show", "-P", "MainPID", "loomcache")
    inside("dpkg", "-i", "/loomcache.deb")  # Reinstalling acts as an upgrade.
    assert inside("systemctl", "show", "-P", "MainPID", "loomcache") not in (pid, "0")
    assert inside("loomctl", "ping") == "PONG"
    inside("systemctl", "stop", "loomcache")
    assert inside("systemctl", "show", "-P", "Result", "loomcache") == "success"
    inside("systemctl", "start", "loomcache")
    inside("dpkg", "--remove", "loomcache")
    assert inside("systemctl", "is-active", "loomcache", ok=False).returncode != 0
    inside("test", "-f", "/etc/loomcache/loomcache.ini")
    inside("dpkg", "--purge", "loomcache")
    left = inside("find", "/etc", "/usr", "/var/lib", "-name", "*loomcache*", "!", "-path",
                  "/var/lib/dpkg/*")
    assert left == "", left
