"""These tests check the Dockerfile's target "redis" with services that were written for the official images."""
import shutil
import subprocess

import pytest
import yaml

import engine as engines
from guide import commands
from scene import TIMEOUT, Scene, docker, inspect, log_of
from kit import launcher, round_trip, valkey
from kit.scene import free_port
from kit.until import until
from kit.wire import Closed, Wire

pytestmark = [TIMEOUT, pytest.mark.slow]
IMAGE = "loomcache:1.0-redis"
PING = ["CMD", "redis-cli", "ping"]
GREP = ["CMD-SHELL", "redis-cli ping | grep PONG"]
CONF = "/usr/local/etc/redis/redis.conf"

# The first three services have the command, the health check and the mounts that these applications publish.
SERVICES = {
    "authentik": {"command": "--save 60 1 --loglevel warning", "volumes": ["authentik:/data"], "healthcheck": GREP},
    "sentry": {"command": ["redis-server", CONF], "healthcheck": GREP, "ulimits": {"nofile": 10032},
               "volumes": ["sentry:/data",
                           {"type": "bind", "read_only": True, "source": "./redis.conf", "target": CONF}]},
    "mastodon": {"volumes": ["./mastodon:/data"], "healthcheck": PING},
    "shell": {"command": ["sh", "-c", "redis-server --appendonly yes --requirepass $$REDISCLI_AUTH"],
              "environment": {"REDISCLI_AUTH": "x"}, "volumes": ["./shell:/data"], "healthcheck": GREP},
    "user": {"user": "1234:1234", "read_only": True, "cap_drop": ["ALL"], "command": "valkey-server",
             "environment": {"VALKEY_EXTRA_FLAGS": "--maxmemory 64mb"}, "volumes": ["./user:/data"],
             "healthcheck": ["CMD", "valkey-cli", "ping"]},
    "empty": {"user": "1234", "command": CONF, "environment": {"REDIS_ARGS": "--maxmemory 32mb"},
              "volumes": [f"./redis.conf:{CONF}"], "healthcheck": GREP},
}


@pytest.fixture(scope="module")
def redis_image(engine, image):
    """Builds the image from the cached stage of the default image."""
    Scene(engine).build(next(line for line in commands("docker.md", "Replace a Redis container") if "build" in line))


@pytest.fixture
def compose(redis_image, tmp_path):
    """Returns a function that runs Compose."""
    services = {name: {**service, "image": IMAGE, "healthcheck": {"test": service["healthcheck"], "interval": "1s",
                                                                  "retries": 60}} for name, service in SERVICES.items()}
    volumes = {"authentik": {}, "sentry": {}}
    (tmp_path / "compose.yaml").write_text(yaml.dump({"services": services, "volumes": volumes}))
    (tmp_path / "redis.conf").write_text("maxmemory 0\nmaxmemory-policy volatile-lru\n")
    program, environment = engines.compose()

    def run(*words):
        done = subprocess.run([*program.split(), "-p", "loomredis", *words], cwd=tmp_path, env=environment, text=True,
                              stdin=subprocess.DEVNULL, capture_output=True, check=False, timeout=180)
        assert done.returncode == 0, done.stderr
        return done.stdout.strip()
    yield run
    print(run("logs")[-6000:])  # pytest shows this only for a failed test.
    run("down", "-v")


def test_services_keep_their_data(compose, tmp_path):
    compose("up", "--no-start")
    ids = {inspect(one, ".Config.Labels")["com.docker.compose.service"]: one for one in compose("ps", "-aq").split()}
    with_data = [name for name in SERVICES if name != "empty"]
    for name in with_data:
        old = tmp_path / f"{name}.old"
        old.mkdir()
        launcher.in_redis(old, ["--appendonly", "yes" if name == "shell" else "no"], ("SET", "old", name))
        docker("cp", f"{old}/.", f"{ids[name]}:/data")
    for path in tmp_path / "user", *(tmp_path / "user").iterdir():
        shutil.chown(path, 1234)

    def cli(name, *words):
        return docker("exec", ids[name], "redis-cli", *words)

    def start():
        docker("start", *ids.values())
        for name, one in ids.items():
            until(lambda: inspect(one, ".State.Health.Status") == "healthy", f"{name} to be healthy", 60)
            until(lambda: cli(name, "ping") == "PONG", f"{name} to load its data")  # redis-cli succeeds on -LOADING.
    start()
    assert [cli(name, "getset", "old", "new") for name in with_data] == with_data
    assert "Ready to accept connections" in log_of(ids["mastodon"])
    assert cli("sentry", "config", "get", "maxmemory-policy").split()[1] == "volatile-lru"
    assert [int(cli(name, "config", "get", "maxmemory").split()[1]) >> 20 for name in ("user", "empty")] == [64, 32]
    assert cli("authentik", "-h", "mastodon", "get", "old") == "new"  # Protected mode is off.
    # This file exists only if Lua is linked statically, and therefore orders table keys as in Redis.
    docker("exec", ids["mastodon"], "test", "-f", "/usr/local/share/doc/loomcache/copyright.lua")
    assert (tmp_path / "mastodon/loomcache-data").stat().st_uid == 999

    docker("stop", *ids.values())  # Docker kills a container after 10 s.
    assert [inspect(one, ".State.ExitCode") for one in ids.values()] == [0] * len(ids)
    start()
    assert {cli(name, "get", "old") for name in with_data} == {"new"}
    for path, name in [("/bitnami/redis/data", "Bitnami"), ("/opt/bitnami/redis/mounted-etc", "Bitnami"),
                       ("/redis-stack.conf", "Redis Stack")]:
        refused = docker("run", "--rm", "--tmpfs", path, IMAGE, ok=False)
        assert refused.returncode == 1 and name in refused.stderr


@pytest.mark.parametrize("appendonly", ["no", "yes"])
def test_from_redis_and_back(redis_image, tmp_path, appendonly):
    """Redis and LoomCache take turns on one volume, and each is ended by docker stop. The image only provides the
    system for the real Redis, which is mounted into it."""
    name, port, expected = "loomcache-round-trip", free_port(), []
    redis = ["-v", f"{valkey.recent('redis').parents[1]}:/redis:ro", IMAGE, "/redis/bin/redis-server"]

    def connect():
        try:
            wire = Wire(port)
            return wire if wire.ask("PING") == "PONG" else wire.close()
        except (ConnectionError, Closed):
            return None
    for stage in range(1, 6):
        is_redis = stage % 2 == 1
        docker("run", "-d", "--name", name, "-p", f"127.0.0.1:{port}:6379", "-v", f"{tmp_path}:/data",
               *(redis if is_redis else [IMAGE, "redis-server"]), "--appendonly", appendonly, "--protected-mode", "no")
        try:
            with until(connect, lambda: f"the server to start: {log_of(name)}", 60) as wire:
                assert (b"loomcache" in wire.ask("INFO", "server").lower()) != is_redis
                assert round_trip.read_all(wire, expiring_fields=True) == expected, stage
                round_trip.write_stage(wire, stage, expiring_fields=True)
                expected = round_trip.read_all(wire, expiring_fields=True)
            docker("stop", name)
            assert inspect(name, ".State.ExitCode") == 0, log_of(name)
        finally:
            docker("rm", "-f", name)
