"""These tests check the Docker image and run the documented quick start exactly as written."""
import subprocess

import pytest

from engine import base_image
from guide import commands
from libraries import assert_libraries_are_packages, unlisted_libraries
from scene import (ABOVE_BASE_MAX, CLOSED, PORTS, SOURCE, TIMEOUT, WAL, ask, docker, http, inspect, log_of, output,
                   quick_start_command, ready)
from kit import pressure
from kit.until import until
from kit.wire import Wire

pytestmark = TIMEOUT


def size_above(tag, base):
    return inspect(tag, ".Size") - inspect(base, ".Size")


@pytest.mark.slow
def test_builds_on_debian_13(image):
    above = size_above("loomcache:1.0", "debian:trixie-slim")
    print(f"{above / 1e6:.1f} MB above debian:trixie-slim")
    assert 0 < above < ABOVE_BASE_MAX, above


@pytest.mark.slow
def test_every_library_belongs_to_a_package(image):
    assert_libraries_are_packages("loomcache:1.0")
    subprocess.run(["docker", "build", "--network", "none", "-t", "loomcache:copied", "-"], text=True, check=True,
                   input="FROM loomcache:1.0\nRUN cp /usr/lib/*/libuv.so.1 /usr/local/lib/")
    assert unlisted_libraries("loomcache:copied") == ["/usr/local/lib/libuv.so.1"]


@pytest.mark.slow
def test_knows_its_commit(image):
    """A linked worktree keeps its references outside the build context."""
    commit = output("git rev-parse HEAD" if (SOURCE / ".git").exists() else "cat COMMIT")[:12]
    commit = "unknown" if (SOURCE / ".git").is_file() else commit
    assert docker("run", "--rm", "loomcache:1.0", "--version").endswith(f" ({commit})")


@pytest.mark.long
def test_builds_on_debian_12(scene):
    base_image("bookworm")
    scene.build("docker build -t loomcache:1.0-bookworm "
                "--build-arg DEBIAN=debian:bookworm-slim .")
    above = size_above("loomcache:1.0-bookworm", "debian:bookworm-slim")
    print(f"{above / 1e6:.1f} MB above debian:bookworm-slim")
    assert 0 < above < ABOVE_BASE_MAX, above
    assert docker("run", "--rm", "loomcache:1.0-bookworm", "--version").startswith("loomcache 1.")
    assert_libraries_are_packages("loomcache:1.0-bookworm")
    said = docker("run", "--rm", "--entrypoint", "loomctl", "loomcache:1.0-bookworm", "--help")
    assert "backup" in said, said


@pytest.mark.long
def test_builds_with_profile_guided_optimization(scene):
    scene.build("docker build -t loomcache:1.0-pgo --build-arg PGO=on .")
    assert 0 < size_above("loomcache:1.0-pgo", "debian:trixie-slim") < ABOVE_BASE_MAX
    assert docker("run", "--rm", "loomcache:1.0-pgo", "--version").startswith("loomcache 1.")


@pytest.mark.slow
def test_says_what_it_is(image):
    config = inspect("loomcache:1.0", ".Config")
    assert not config.get("User") and config["StopSignal"] == "SIGTERM", config
    assert set(config["ExposedPorts"]) == {"7654/tcp", "8080/tcp", "9090/tcp"}, config
    assert list(config["Volumes"]) == [WAL], config
    assert config["Healthcheck"]["Test"] == ["CMD", "/usr/local/libexec/loomcache-entrypoint", "--healthcheck"]


@pytest.mark.slow
def test_quick_start(scene):
    scene.quick_start()
    asked = [c for c in commands("docker.md", "Run a single node") if c.startswith("curl")]
    assert len(asked) == 2, asked
    for command in asked:
        words = output(command.replace("curl", "curl -sS --fail"))
        assert '"node":"single-node"' in words or "loomcache_uptime_seconds" in words, words
    assert "single-node" in output(quick_start_command("docker exec"))
    assert ask("SET", "greeting", "hello") == "OK" and ask("GET", "greeting") == b"hello"
    assert log_of("loomcache-node").count("WARN") == 1, log_of("loomcache-node")
    assert "no password" in log_of("loomcache-node")
    assert docker("exec", "loomcache-node", "loomcache", "--healthcheck") == ""
    output(quick_start_command("docker stop"))
    assert inspect("loomcache-node", ".State.ExitCode") == 0, log_of("loomcache-node")
    log = log_of("loomcache-node")
    assert all(f"shutdown {n}/8" in log for n in range(1, 9)), log


def assert_healthy_and_serving():
    until(lambda: inspect("loomcache-node", ".State.Health.Status") == "healthy", "healthy")
    assert ask("SET", "a", "b") == "OK" and ask("GET", "a") == b"b"


@pytest.mark.slow
def test_strings_only(scene):
    """The image's variables for the write-ahead log do not stop a node that has disabled it."""
    scene.run("--health-interval=1s", arguments=["/usr/local/share/loomcache/strings-only.ini"])
    assert_healthy_and_serving()
    assert str(ask("HSET", "h", "a", "b")).startswith("ERR")
    mapped = docker("exec", "--user", "7654", "loomcache-node", "cat", "/proc/1/maps")
    assert "command_strings.so" in mapped, mapped
    assert not any(name in mapped for name in ("liblua", "libssl", "/wal.so", "/cluster.so")), mapped


@pytest.mark.slow
def test_healthy_without_monitoring(scene):
    scene.run("--health-interval=1s", "-e", "LOOMCACHE_PLUGINS_DISABLE=monitoring")
    assert_healthy_and_serving()
    assert http("/livez")[0] == 0


@pytest.mark.long
def test_data_outlive_a_kill(scene):
    scene.quick_start()
    for i in range(200):
        assert ask("SET", f"key:{i}", i) == "OK"
    docker("kill", "--signal=KILL", "loomcache-node")
    docker("start", "loomcache-node")
    ready()
    assert all(ask("GET", f"key:{i}") == b"%d" % i for i in range(200))


@pytest.mark.long
def test_needs_no_right_and_no_root_directory(scene):
    scene.start(*CLOSED, "-e", "LOOMCACHE_SERVER_PERSISTENCE_ENABLED=true",
                "-v", f"loomcache-wal:{WAL}")
    assert ask("SET", "a", "b") == "OK" and ask("BGSAVE") is not None
    until(lambda: b"rdb_bgsave_in_progress:0" in ask("INFO", "persistence"), "the snapshot")
    owner = docker("exec", "loomcache-node", "stat", "-c", "%u:%g", f"{WAL}/node")
    assert owner == "7654:7654", owner
    assert docker("exec", "loomcache-node", "touch", "/x", ok=False).returncode != 0
    status = docker("exec", "loomcache-node", "grep", "-E", "^(CapEff|NoNewPrivs|Uid)",
                    "/proc/1/status")
    assert "CapEff:\t0000000000000000" in status and "NoNewPrivs:\t1" in status, status


@pytest.mark.slow
def test_takes_over_a_volume_of_root(scene):
    """A symbolic link in the volume must not give the node a file outside the volume."""
    volume, persistent = ("-v", f"loomcache-wal:{WAL}"), ("-e", "LOOMCACHE_SERVER_PERSISTENCE_ENABLED=true")
    docker("run", "--rm", *volume, "--entrypoint", "sh", "loomcache:1.0", "-c",
           f"cd {WAL} && mkdir lost+found && ln -s /etc/passwd link && chown 0:0 . && chmod 755 .")
    scene.start(*volume, *persistent)
    assert ask("SET", "a", "b") == "OK"
    status = docker("exec", "loomcache-node", "cat", "/proc/1/status")
    for line in "Uid:\t7654\t7654\t7654\t7654", "Groups:\t7654 \n", "CapPrm:\t0000000000000000":
        assert line in status, status
    assert docker("exec", "loomcache-node", "stat", "-c", "%u", WAL, "/etc/passwd").split() == ["7654", "0"]


@pytest.mark.long
def test_starts_as_another_user(scene):
    for options in ("--user", "1234"), ("--cap-drop", "ALL"):
        scene.clean()
        scene.start(*options, "-e", "LOOMCACHE_SERVER_PERSISTENCE_ENABLED=true")
        assert ask("SET", "a", "b") == "OK"
    assert "running as root" in log_of("loomcache-node"), log_of("loomcache-node")


@pytest.mark.long
def test_volatile_and_closed(scene):
    scene.start(*CLOSED)
    assert ask("SET", "a", "b") == "OK"
    docker("stop", "--time=30", "loomcache-node", limit_s=60)
    assert inspect("loomcache-node", ".State.ExitCode") == 0


@pytest.mark.long
def test_a_password_is_asked_for(scene):
    scene.start("-e", "LOOMCACHE_SERVER_REQUIREPASS=let-me-in")
    assert str(ask("GET", "a")).startswith("NOAUTH")
    assert "WARN" not in log_of("loomcache-node"), log_of("loomcache-node")
    # The node applies these restrictions itself, although Docker was given no such options.
    status = docker("exec", "loomcache-node", "cat", "/proc/1/status")
    for line in "CapEff:\t0000000000000000", "NoNewPrivs:\t1", "Seccomp:\t2":
        assert line in status, status
    with Wire(PORTS.at[7654]) as wire:
        assert wire.ask("AUTH", "let-me-in") == "OK"


@pytest.mark.long
def test_a_node_without_clients(scene):
    scene.start("-e", "LOOMCACHE_SERVER_ENABLED=false")
    assert http("/health")[0] == 200
    assert docker("exec", "loomcache-node", "loomcache", "--healthcheck") == ""
    assert docker("exec", "loomcache-node", "loomctl", "ping", ok=False).returncode != 0


@pytest.mark.long
def test_health_sees_a_node_that_is_stuck(scene):
    scene.start("--health-interval=1s", "--health-timeout=1s", "--health-retries=1",
                "--health-start-period=0s")
    until(lambda: inspect("loomcache-node", ".State.Health.Status") == "healthy", "healthy")
    docker("kill", "--signal=STOP", "loomcache-node")
    until(lambda: inspect("loomcache-node", ".State.Health.Status") == "unhealthy",
          "docker to find the node unhealthy")
    docker("kill", "--signal=CONT", "loomcache-node")
    until(lambda: inspect("loomcache-node", ".State.Health.Status") == "healthy", "healthy again")


@pytest.mark.long
def test_a_wrong_value_ends_with_a_sentence(image):
    said = docker("run", "--rm", "-e", "LOOMCACHE_SERVER_PORT=many", "loomcache:1.0", ok=False)
    assert said.returncode == 2 and "LOOMCACHE_SERVER_PORT" in said.stderr, said


@pytest.mark.long
def test_survives_in_256_mib(scene):
    """A container with a memory limit needs no setting to survive writes and clients that never read."""
    scene.start("-m", "256m", "--memory-swap", "256m")
    assert "derived from that limit" in log_of("loomcache-node"), log_of("loomcache-node")
    pressure.press(lambda: Wire(PORTS.at[7654]))
    assert inspect("loomcache-node", ".State.Running") and not inspect("loomcache-node", ".State.OOMKilled")
