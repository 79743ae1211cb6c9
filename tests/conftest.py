"""This module selects the Python tests by stage, and gives each a time limit. pytest.ini lists the markers."""
import pathlib

import pytest

pytest.register_assert_rewrite("kit")

from kit import where  # noqa: E402

# The default time limit of a test in each stage. A test with several of these markers belongs to the first.
LIMITS_S = {"timing": 300, "long": 600, "slow": 60, "quick": 60}


def pytest_addoption(parser):
    add = parser.getgroup("LoomCache").addoption
    add("--build", default=where.SOURCE / "build/dev", type=pathlib.Path, help="the build directory to test")
    add("--stage", default="quick", help=f"the stages to run, separated by commas: {', '.join(LIMITS_S)}")
    add("--repeat", default=1, type=int, help="run each test this many times; every run must pass")
    add("--shard", default="1/1", metavar="K/N", help="run every N-th selected test, beginning with the K-th")
    add("--stall", action="store_true", help="stop the nodes at random, for up to a second")
    add("--without-wal", action="store_true", help="disable the wal and cluster plugins in every node")


def pytest_configure(config):
    where.set_build(config.option.build.resolve(), with_wal=not config.option.without_wal)
    for stage in config.option.stage.split(","):
        if stage not in LIMITS_S:
            raise pytest.UsageError(f"unknown stage '{stage}': expected {', '.join(LIMITS_S)}")
    where.set_sanitizer_options()


@pytest.fixture(autouse=True)
def repetition():
    """--repeat parametrizes this fixture."""


@pytest.hookimpl(trylast=True)
def pytest_generate_tests(metafunc):
    if metafunc.config.option.repeat > 1:
        metafunc.parametrize("repetition", range(metafunc.config.option.repeat), indirect=True)


def stage_of(item):
    return next((stage for stage in LIMITS_S if item.get_closest_marker(stage)), "quick")


@pytest.fixture
def stage(request):
    return stage_of(request.node)


def is_selected(item):
    return (stage_of(item) in item.config.option.stage.split(",")
            and (where.has_wal() or not item.get_closest_marker("needs_wal"))
            and (where.is_emulated() or not item.get_closest_marker("emulated"))
            and (where.has_pause_points() or not item.get_closest_marker("pause_points")))


def pytest_collection_modifyitems(config, items):
    first, step = map(int, config.option.shard.split("/"))
    selected = list(filter(is_selected, items))[first - 1::step]
    config.hook.pytest_deselected(items=list(set(items) - set(selected)))
    items[:] = selected
    is_very_slow = "thread" in where.sanitized() or where.is_emulated()
    slowdown = 8 if is_very_slow else 4 if where.sanitized() or config.option.stall else 1
    for item in items:
        own = item.get_closest_marker("timeout")
        limit_s = own.args[0] if own else LIMITS_S[stage_of(item)]
        item.add_marker(pytest.mark.timeout(limit_s * slowdown, method="signal"), append=False)
