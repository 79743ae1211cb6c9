"""This module provides the fixtures of the end-to-end tests, and keeps the logs of the nodes of a failed test."""
import contextlib
import functools
import re

import pytest

from kit import browser, profile, programs, where
from kit.pauses import Pauses
from kit.scene import Scene
from kit.stalls import stalls


@pytest.fixture
def scene(request):
    """Starts nodes with the timers of kit/profile.py, and removes them and their files afterward."""
    elections = request.node.get_closest_marker("elections")
    timers = profile.with_elections(*elections.args) if elections else dict(profile.TIMERS)
    for marker in request.node.iter_markers("defaults"):
        for setting in marker.args:
            del timers[setting]
    result = Scene(timers)
    yield result
    result.kill()


@pytest.fixture
def start(mode, scene):
    """Starts the mode that modes.on() has chosen, and returns the node for a single client."""
    return functools.partial(mode.start, scene)


@pytest.fixture
def start_all(mode, scene):
    """Starts the mode that modes.on() has chosen, and returns all of its nodes."""
    return functools.partial(mode.start_all, scene)


@pytest.fixture
def pauses(request, scene):
    assert request.node.get_closest_marker("pause_points"), "the test needs the marker pause_points"
    return Pauses(scene.directory)


@pytest.fixture(params=[pytest.param(False, id="untimed"), pytest.param(True, id="timed", marks=pytest.mark.timing)])
def is_timed(request):
    """Runs a test in its own stage, and again in the stage `timing`. Only the second run may bound elapsed time."""
    return request.param


@pytest.fixture(autouse=True)
def allowed_programs(stage, monkeypatch):
    monkeypatch.setattr(programs, "is_quick_test", stage == "quick")


@pytest.fixture(autouse=True, scope="module")
def shared_browser():
    yield
    browser.close_shared()


@pytest.hookimpl(hookwrapper=True)
def pytest_pyfunc_call(pyfuncitem):
    is_stalled = pyfuncitem.config.option.stall and "scene" in pyfuncitem.funcargs
    with stalls(pyfuncitem.funcargs["scene"]) if is_stalled else contextlib.nullcontext():
        yield


@pytest.hookimpl(trylast=True)
def pytest_runtest_call(item):
    """A clean shutdown is a part of every test. This hook runs only if the test function has returned."""
    if "scene" in item.funcargs:
        item.funcargs["scene"].close()


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item, call):
    report = (yield).get_result()
    if not report.failed or call.when != "call" or "scene" not in item.funcargs:
        return
    tails = item.funcargs["scene"].log_tails()
    if not where.has_wal() and "which is disabled" in tails + str(call.excinfo.value):
        report.outcome, report.longrepr = "skipped", (str(item.path), 0, "its node cannot start without the WAL")
        return
    directory = where.build() / "failures" / re.sub(r"[^\w.]+", "_", f"{item.path.stem}.{item.name}")
    item.funcargs["scene"].save_logs(directory)
    report.sections.append((f"the complete logs are in {directory}", tails))
