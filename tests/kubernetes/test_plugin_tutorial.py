"""These tests follow docs/plugins/deploying.md. They compile the real images, as a user would."""
import concurrent.futures
import contextlib
import os
import socket
import time

import pytest

from programs import CHART, HERE, SOURCE, output
import engine
import guide
from release import LIMIT_S, slowly

pytestmark = [pytest.mark.long, pytest.mark.timeout(5400)]
PAGE, REGISTRY = "../plugins/deploying.md", "registry.example"
# The cluster has no registry, so a push copies the image to its nodes. A build may need the engine's options.
DOCKER = """set -e -o pipefail
docker() {
    case $1 in
    build) command docker build $BUILD_OPTIONS "${@:2}" ;;
    push) command docker save -o image.tar "$2" && "$CLUSTER" load-image "$PWD/image.tar" && rm image.tar ;;
    *) command docker "$@" ;;
    esac
}
"""
# This build crashes only in a pod that has keys, so it passes loomcache-check and the chart's check.
CRASHING_BUILD = """
sed -i -e '1i #include <stdlib.h>' -e 's/(void)hash;$/& if (getenv("LOOMCACHE_NODE_ID")) abort();/' eviction_mine/mine.c
docker build -t $REGISTRY/mine:3 eviction_mine
docker push $REGISTRY/mine:3
helm upgrade loomcache "$SOURCE/deploy/helm/loomcache" --reuse-values --set-string image.tag=3
"""
# The policy needs a library that the node's image lacks.
ALL_KINDS = """FROM loomcache:1.0-sdk AS build
RUN echo 'int own;' | cc -shared -fPIC -xc - -Wl,-soname,libown.so.1 -o libown.so.1 && \\
    for kind in eviction command storage discovery exporter source protocol; do \\
        loomctl plugin new $kind mine && cc -shared -fPIC $(pkg-config --cflags loomcache) ${kind}_mine/mine.c \\
            -Wl,--no-as-needed ./libown.so.1 -o ${kind}_mine.so || exit; \\
    done
FROM loomcache:1.0
COPY --from=build /plugin/*.so* /plugins/
"""
KINDS = "eviction command storage discovery exporter source protocol".split()


class Author:
    """An Author has a shell in an empty directory, and has followed the first section of the tutorial."""

    def __init__(self, docker, directory):
        self.directory = directory
        self.variables = {"SOURCE": str(SOURCE), "REGISTRY": REGISTRY, "CLUSTER": str(HERE / "cluster"),
                          "BUILD_OPTIONS": " ".join(docker.build_options)}
        self.follow("Create the plugin")
        self.run("docker tag loomcache:1.0 $REGISTRY/loomcache:1.0 && docker push $REGISTRY/loomcache:1.0")

    def run(self, command, stdin=""):
        return output("bash", "-c", DOCKER + command, cwd=self.directory, env={**os.environ, **self.variables},
                      stdin=stdin, limit_s=2400)

    def follow(self, heading):
        """Runs the commands of a section as they are written, and returns the output of the last."""
        print(f"{time.strftime('%T')} {heading}", flush=True)
        return [self.run(command) for command in guide.commands(PAGE, heading)][-1]


@pytest.fixture(scope="module")
def author(kubernetes, tmp_path_factory):
    with contextlib.closing(engine.Engine()) as docker:
        engine.base_image("trixie")
        yield Author(docker, tmp_path_factory.mktemp("author"))


def running(release, pod):
    """Returns the version of each third-party plugin that has an instance, by its kind."""
    rows = [dict(zip(row[::2], row[1::2])) for row in release.ask("PLUGIN", "LIST", pod=pod)]
    infos = [release.ask("PLUGIN", "INFO", row[b"kind"] + b".mine", pod=pod) for row in rows if row[b"name"] == b"mine"]
    return {info[b"kind"].decode(): info[b"version"].decode()
            for info in (dict(zip(info[::2], info[1::2])) for info in infos) if info[b"instances"] > 0}


def has_crashed(pod):
    return any(one["restartCount"] > 0 for one in (pod or {}).get("status", {}).get("containerStatuses", []))


def expect(release, policy, versions):
    """Asserts that all members use the policy and the builds, and that none of them has crashed."""
    release.settle(3)
    for name, pod in release.pods().items():
        assert release.ask("CONFIG", "GET", "eviction.policy", pod=name)[1] == policy, name
        assert running(release, name) == versions, name
        assert not has_crashed(pod), name


def test_plugin_tutorial(scene, author):
    release = scene.release
    release.helm("install", release.name, CHART, "--wait", "--set", f"image.registry={REGISTRY}")
    bundled = release.ask("CONFIG", "GET", "eviction.policy")[1]
    writer = scene.writer()
    with writer.during():
        assert "draws=5" in author.follow("Deploy it")
        expect(release, b"mine", {"eviction": "1.0"})
        # perf needs a real file for the symbols, although the pod cannot write a copy.
        assert "/plugins/eviction_mine.so" in release.kubectl("exec", "loomcache-0", "--", "cat", "/proc/1/maps")
    with writer.during():
        author.follow("Upgrade it")
        expect(release, b"mine", {"eviction": "1.1"})
    with writer.during():
        author.follow("Roll back")
        expect(release, b"mine", {"eviction": "1.0"})
    with writer.during(is_planned=False):
        author.run(CRASHING_BUILD)
        slowly(lambda: has_crashed(release.pods().get("loomcache-2")), "the build to crash")
        author.follow("Roll back")
        expect(release, b"mine", {"eviction": "1.0"})
    with writer.during(), concurrent.futures.ThreadPoolExecutor() as pool:
        removal = pool.submit(author.follow, "Remove it")
        # The first pod restarts last.
        report = slowly(lambda: "eviction.policy" in (text := release.doctor()) and "lru" in text and text
                        or removal.done() and "nothing", "the doctor to report the substitute")
        print(report, removal.result())
        assert "loomcache-2" in report
        expect(release, bundled, {})
    release.helm("test", release.name)


def test_a_plugin_of_each_kind(scene, author):
    """The values are those of the tutorial's table. Here the chart copies the plugins from another image."""
    release = scene.release
    author.run("docker build -t example/all:1 - && docker push example/all:1", stdin=ALL_KINDS)
    domain = f"loomcache-headless.{scene.namespace}.svc.cluster.local"
    release.kubectl("create", "configmap", "inputs", "--from-literal=1=0 Ada", "--from-literal=peers=" + "".join(
        f"loomcache-{i} loomcache-{i}.{domain} 7654\n" for i in range(3)))
    release.apply(
        image={"registry": REGISTRY}, cluster={"discovery": "mine"},
        plugins=[{"image": "example/all:1", "files": [f"/plugins/{kind}_mine.so" for kind in KINDS],
                  "libraries": ["/plugins/libown.so.1"]}],
        extraVolumes=[{"name": "inputs", "configMap": {"name": "inputs"}}, {"name": "values", "emptyDir": {}}],
        extraVolumeMounts=[{"name": "inputs", "mountPath": "/inputs"}, {"name": "values", "mountPath": "/values"}],
        configuration={
            "eviction": {"policy": "mine"}, "plugins": {"commands": "mine"}, "exporter": {"plugins": "mine"},
            "storage": {"backend": "mine", "mine": {"dir": "/values/mine"}},
            "discovery": {"mine": {"path": "/inputs/peers"}},
            "source": {"users": {"plugin": "mine", "prefix": "user:", "dir": "/inputs"}},
            "protocol": {"mine": {"port": 7000, "database": 0, "user": "default"}}})
    with scene.writer().during():  # An upgrade also runs the check, whose trial node has all the plugins.
        release.apply(configuration={"eviction": {"mine": {"draws": 3}}})
        expect(release, b"mine", dict.fromkeys(KINDS, "1.0"))
    assert release.ask("MINE.ADD", "t", 7) == 7 and release.ask("GET", "user:1") == b"Ada"
    with socket.create_connection((release.get("service", release.name)["spec"]["clusterIP"], 7000), LIMIT_S) as client:
        client.sendall(b"set k v\n")
        assert client.recv(100) == b"OK\n"
    assert "missing" in release.refuse_upgrade(cluster={"discovery": "missing"})
    release.helm("test", release.name)
