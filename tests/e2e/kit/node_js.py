"""This module locates Node.js and the client programs in node/."""
import subprocess

from kit import programs, where

FOLDER = where.E2E / "node"


def packages(directory=FOLDER):
    """Returns the path of Node.js, or skips the test if the packages are not installed."""
    return programs.node_with_packages(directory)


def node_major(node):
    """Returns the major version of Node.js. The current clients need version 20."""
    version = subprocess.run([node, "--version"], capture_output=True, text=True, check=True).stdout
    return int(version.strip().lstrip("v").split(".")[0])
