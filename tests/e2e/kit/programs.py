"""This module finds the programs and packages that scripts/setup installs. A test never installs anything."""
from kit import where
from kit.runner import Skip


def required(name, group="test"):
    """Returns the program's path, or skips the test. group is the argument of scripts/setup that installs it."""
    path = where.tool(name)
    if path is None:
        raise Skip(f"{name} is not installed. Run: scripts/setup {group}")
    return path


def of_group(name, group):
    """Like required(), for a program that scripts/setup installs into the directory of its group."""
    path = where.SOURCE / "build" / "tools" / group / "bin" / name
    if not path.exists():
        raise Skip(f"{name} is not installed. Run: scripts/setup {group}")
    return path


def node_with_packages(directory):
    """Returns the path of Node.js, or skips the test unless the packages match the directory's lock file."""
    installed = directory / "node_modules" / ".installed-lock.json"
    if not installed.exists() or installed.read_bytes() != (directory / "package-lock.json").read_bytes():
        raise Skip(f"the Node.js packages of {directory.relative_to(where.SOURCE)} are missing or out of date. "
                   "Run: scripts/setup test")
    return required("node")
