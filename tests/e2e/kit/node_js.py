"""This module locates Node.js and the client programs in node/."""
from kit import programs, where

FOLDER = where.E2E / "node"


def packages(directory=FOLDER):
    """Returns the path of Node.js, or skips the test if the packages are not installed."""
    return programs.node_with_packages(directory)
