"""These tests check the Dockerfile's target "sdk", and the Dockerfile that `loomctl plugin new` writes."""
import os

import pytest

from scene import CLOSED, TIMEOUT, Scene, docker, shell

pytestmark = [TIMEOUT, pytest.mark.long]
SDK, DERIVED = "loomcache:1.0-sdk", "loomcache-derived"
# The policy calls a library of Debian, and one of its own that in turn needs another of Debian.
OWN_LIBRARY = r"""RUN apt-get update && apt-get install -y --no-install-recommends libyaml-dev libdeflate-dev
RUN echo '#include <libdeflate.h>\nunsigned own(void) { return libdeflate_crc32(0, "a", 1); }' | \
    cc -shared -fPIC -xc - -ldeflate -Wl,-soname,libown.so.1 -o /usr/local/lib/libown.so.1.0 && \
    ldconfig && ln -s libown.so.1 /usr/local/lib/libown.so
COPY . ."""
CALLS = "unsigned own(void); char *yaml_get_version_string(void); if (!own() || !yaml_get_version_string()) return -1;"


@pytest.fixture(scope="module")
def sdk(engine, image):
    Scene(engine).build(f"docker build --target sdk -t {SDK} .")
    yield
    docker("rmi", DERIVED, ok=False)


def create(kind, parent):
    docker("run", "--rm", "-u", f"{os.getuid()}:{os.getgid()}", "-v", f"{parent}:/plugin", SDK,
           "loomctl", "plugin", "new", kind, "mine")
    return parent / f"{kind}_mine"


def edit(path, old, new):
    assert old in path.read_text()
    path.write_text(path.read_text().replace(old, new))


@pytest.mark.parametrize("kind", ["command", "storage", "discovery", "exporter", "source", "protocol"])
def test_the_dockerfile_of_a_new_plugin(engine, sdk, kind, tmp_path):
    Scene(engine).build(f"docker build -t {DERIVED} {create(kind, tmp_path)}")
    docker("run", "--rm", *CLOSED, DERIVED, "--check-config", "/dev/null", "--set", f"plugins.load={kind}_mine.so")


def test_the_image_gets_the_libraries_of_the_plugin(engine, sdk, tmp_path):
    plugin = create("eviction", tmp_path)
    edit(plugin / "Dockerfile", "COPY . .", OWN_LIBRARY)
    edit(plugin / "CMakeLists.txt", "mine.c)", "mine.c LIBS own yaml)")
    edit(plugin / "mine.c", "policy->host = host;", f"policy->host = host; {CALLS}")
    Scene(engine).build(f"docker build -t {DERIVED} {plugin}")
    assert "eviction mine" in docker("run", "--rm", *CLOSED, DERIVED, "--check-config", "/dev/null",
                                     "--set", "eviction.policy=mine")
    listing = "dpkg -s libyaml-0-2 libdeflate0 >/dev/null && ls /usr/local/lib/*.so*"
    assert docker("run", "--rm", "--entrypoint", "sh", DERIVED, "-c", listing) == "/usr/local/lib/libown.so.1"


def test_a_plugin_that_fails_the_check_gets_no_image(engine, sdk, tmp_path):
    plugin = create("eviction", tmp_path)
    edit(plugin / "mine.c", "policy->host = host;", "policy->host = host; host->alloc(host, 64);")  # This leaks.
    code, words = shell(f"docker build {' '.join(engine.build_options)} {plugin}")
    assert code != 0 and "not ok" in words, words[-2000:]
