"""This fixture provides a Docker engine with both base images. Run the tests that use it with -n0."""
import contextlib
import sys

import pytest

from kit.where import SOURCE

sys.path.append(str(SOURCE / "tests/docker"))

from engine import Engine, NoEngine, base_image  # noqa: E402


@pytest.fixture(scope="session")
def engine():
    try:
        started = Engine()
    except NoEngine as reason:
        pytest.skip(f"no Docker engine: {reason}")
    with contextlib.closing(started):
        base_image("bookworm")
        base_image("trixie")
        yield started
