"""These fixtures provide a Docker engine and the image. The tests share names and ports, so run them with -n0."""
import contextlib

import pytest

from engine import Engine, NoEngine, base_image
from scene import CONTAINERS, Scene, assert_names_are_free, exists, log_of, quick_start_command


@pytest.fixture(scope="session")
def engine():
    try:
        started = Engine()
    except NoEngine as reason:
        pytest.skip(f"no Docker engine: {reason}")
    with contextlib.closing(started):
        assert_names_are_free()
        yield started


@pytest.fixture(scope="session")
def image(engine):
    """Builds loomcache:1.0, and returns the command that built it."""
    command = quick_start_command("docker build")
    base_image("trixie")
    Scene(engine).build(command)
    return command


@pytest.fixture
def scene(engine, image):
    yield Scene(engine)
    for name in CONTAINERS:
        if exists("container", name):
            print(f"--- {name}\n{log_of(name)[-3000:]}")  # pytest shows this only for a failed test.
    Scene.clean()
