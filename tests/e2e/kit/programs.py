"""This module finds the programs and packages that scripts/setup installs. A test never installs anything."""
import pytest

from kit import where

is_quick_test = False


def not_in_quick_tests(what):
    """make test must pass without root and without other programs, so this fails even if they are available."""
    assert not is_quick_test, f"a test that needs {what} must have the marker slow"


def required(name, group="ci"):
    """Returns the program's path, or skips the test. group is the argument of scripts/setup that installs it."""
    not_in_quick_tests(name)
    path = where.tool(name)
    if path is None:
        pytest.skip(f"{name} is not installed. Run: scripts/setup {group}")
    return path


def of_group(name, group):
    """Like required(), for a program that scripts/setup installs into the directory of its group."""
    not_in_quick_tests(name)
    path = where.SOURCE / "build" / "tools" / group / "bin" / name
    if not path.exists():
        pytest.skip(f"{name} is not installed. Run: scripts/setup {group}")
    return path


def node_with_packages(directory, group="ci"):
    """Returns the path of Node.js, or skips the test unless the packages match the directory's lock file."""
    installed = directory / "node_modules" / ".installed-lock.json"
    if not installed.exists() or installed.read_bytes() != (directory / "package-lock.json").read_bytes():
        pytest.skip(f"the Node.js packages of {directory.relative_to(where.SOURCE)} are missing or out of date. "
                    f"Run: scripts/setup {group}")
    return required("node")
