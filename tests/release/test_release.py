"""These tests run `make release` in a clone, and use each of its files as a user would."""
import os
import platform
import subprocess

import pytest
import yaml

from checkout import VERSION, VERSION_COMMANDS, clone, commit_all, git
from kit.until import until
from kit.where import SOURCE
from libraries import assert_libraries_are_packages
from scene import docker, inspect

pytestmark = pytest.mark.timeout(4800)
NAME, SERIES = f"loomcache-{VERSION}", ".".join(VERSION.split(".")[:2])
ARCHITECTURE = {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()]
HELM, REGISTRY = SOURCE / "build/tools/helm/bin/helm", "registry.example/team"
SUFFIXES = ["", "-redis", "-memcached"]
SHOW_VERSIONS = " && ".join(VERSION_COMMANDS)


def output(*command, **options):
    return subprocess.check_output(command, text=True, **options).strip()


def refusal(tree, *arguments):
    done = subprocess.run(["make", "release", *arguments], cwd=tree, capture_output=True, text=True, check=False)
    assert done.returncode != 0 and not (tree / "build/dist").exists()
    return done.stderr


@pytest.mark.slow
@pytest.mark.timeout(60)
def test_refusals(tmp_path):
    tree = clone(tmp_path / "tree")
    subprocess.run([tree / "scripts/release", "--check", "--tag", f"v{VERSION}"], check=True)
    assert f"requires v{VERSION}" in refusal(tree, "TAG=v0.9.0")
    assert "invalid registry" in refusal(tree, "REGISTRY=https://registry.example")
    (tree / "core/new.c").touch()
    assert "?? core/new.c" in refusal(tree)
    commit_all(tree)
    (tree / "VERSION").write_text("1.99.0\n")
    assert "M VERSION" in refusal(tree)
    git(tree, "rm", "-rq", "tests/abi")
    commit_all(tree)
    message = refusal(tree)
    for part in "no heading '## 1.99.0'", "Run tests/fixtures/record", "Run tests/abi/record":
        assert part in message, message


class Release:
    def __init__(self, tree):
        self.commit = git(tree, "rev-parse", "HEAD")
        self.directory = tree / "build/dist" / VERSION

    def assert_versions(self, text):
        lines = text.splitlines()[-len(VERSION_COMMANDS):]
        assert [line.endswith(f"{VERSION} ({self.commit[:12]})") for line in lines] == [True] * len(VERSION_COMMANDS)


@pytest.fixture(scope="module")
def release(engine, tmp_path_factory):
    tree = clone(tmp_path_factory.mktemp("release") / "tree")
    (tree / "build").mkdir()
    (tree / "build/tools").symlink_to(SOURCE / "build/tools")
    subprocess.run(["make", "release", f"REGISTRY={REGISTRY}"], cwd=tree, check=True,
                   env={**os.environ, "LOOMCACHE_DOCKER_BUILD": " ".join(engine.build_options)})
    return Release(tree)


@pytest.fixture(scope="module")
def images(release):
    """Replaces the images that the build has left in the engine with those in the release's file."""
    docker("rmi", *(f"loomcache:{version}{suffix}" for version in (VERSION, SERIES) for suffix in SUFFIXES))
    docker("load", "--input", release.directory / f"{NAME}-images-{ARCHITECTURE}.tar.gz", limit_s=300)


@pytest.mark.long
def test_the_checksums_cover_all_files(release):
    files = [f"{NAME}-debian12-{ARCHITECTURE}.deb", f"{NAME}-debian13-{ARCHITECTURE}.deb",
             f"{NAME}-images-{ARCHITECTURE}.tar.gz", f"{NAME}.tar.gz", f"{NAME}.tgz"]
    assert sorted(path.name for path in release.directory.iterdir()) == ["SHA256SUMS", *files]
    checked = output("sha256sum", "--check", "--strict", "SHA256SUMS", cwd=release.directory, env={"LC_ALL": "C"})
    assert checked.splitlines() == [f"{name}: OK" for name in files]


@pytest.mark.long
def test_the_archive_builds_without_git(release):
    """The packages and the images are built from the archive, so this test looks at that build."""
    archive = release.directory / f"{NAME}.tar.gz"
    assert output("tar", "xzOf", archive, f"{NAME}/COMMIT") == release.commit
    release.assert_versions(docker(
        "run", "--rm", "-v", f"{archive}:/source.tar.gz:ro", "loomcache-build:debian12", "sh", "-ec",
        f"test ! -e .git; test -z \"$(command -v git)\"; tar xzf /source.tar.gz -C /tmp; "
        f"test -z \"$(diff -rq /tmp/{NAME} . | grep -v '^Only in')\"; PATH=build/release; {SHOW_VERSIONS}"))


@pytest.mark.long
@pytest.mark.parametrize("system, suite", [("debian12", "bookworm"), ("debian13", "trixie")], ids=["12", "13"])
def test_the_package_installs_and_runs(engine, release, tmp_path, system, suite):
    package = release.directory / f"{NAME}-{system}-{ARCHITECTURE}.deb"
    version = output("dpkg-deb", "--field", package, "Version")
    assert version == f"{VERSION.replace('-rc.', '~rc')}-1{system}"
    order = "lt" if "-rc." in VERSION else "eq"
    subprocess.run(["dpkg", "--compare-versions", version, order, f"{VERSION.split('-')[0]}-1{system}"], check=True)
    embedded = output("dpkg-deb", "--field", package, "Static-Built-Using")
    assert "lua5.1 (= " in embedded and "chart.js (= " in embedded, embedded
    os.link(package, tmp_path / "loomcache.deb")
    (tmp_path / "Dockerfile").write_text(f"FROM debian:{suite}-slim\nCOPY loomcache.deb /\nRUN apt-get update && "
                                         "apt-get install -y --no-install-recommends /loomcache.deb\n")
    image = docker("build", "--quiet", *engine.build_options, tmp_path, limit_s=900)
    release.assert_versions(docker("run", "--rm", image, "sh", "-c", SHOW_VERSIONS))
    assert "not found" not in docker("run", "--rm", image, "sh", "-c", "ldd /usr/lib/loomcache/plugins/*")
    assert_serves(image, "loomcache", "/etc/loomcache/loomcache.ini")


def assert_serves(image, *command, port=7654):
    container = docker("run", "--detach", "--network", "none", image, *command)
    try:
        until(lambda: VERSION in docker("exec", container, "bash", "-c", f"exec 3<>/dev/tcp/127.0.0.1/{port} && "
                                        f"printf '{'stats' if port == 11211 else 'info'}\\r\\nquit\\r\\n' >&3 && "
                                        "grep loomcache_version <&3", ok=False).stdout,
              "the node to report its version")
    finally:
        docker("rm", "--force", "--volumes", container)


@pytest.mark.long
@pytest.mark.parametrize("suffix, port", zip(SUFFIXES, (7654, 6379, 11211)), ids=["default", "redis", "memcached"])
def test_the_image_runs(release, images, suffix, port):
    image = f"loomcache:{VERSION}{suffix}"
    assert inspect(image, ".Id") == inspect(f"loomcache:{SERIES}{suffix}", ".Id")
    labels = inspect(image, ".Config.Labels")
    assert [labels[f"org.opencontainers.image.{name}"] for name in ("version", "revision")] == [VERSION, release.commit]
    release.assert_versions(docker("run", "--rm", "--entrypoint", "sh", image, "-c", SHOW_VERSIONS))
    assert_libraries_are_packages(image)
    assert_serves(image, port=port)


@pytest.mark.long
def test_the_chart_names_the_image_of_the_release(release):
    chart = release.directory / f"{NAME}.tgz"
    about = yaml.safe_load(output(HELM, "show", "chart", chart))
    assert (about["version"], about["appVersion"]) == (VERSION, VERSION)
    manifests = output(HELM, "template", "loomcache", chart)
    names = {line.split()[-1].strip('"') for line in manifests.splitlines() if line.lstrip(" -").startswith("image:")}
    assert names == {f"{REGISTRY}/loomcache:{VERSION}"}
