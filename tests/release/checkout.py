"""This module makes git repositories for the tests of a release."""
import os
import subprocess

from kit.where import SOURCE

VERSION = (SOURCE / "VERSION").read_text().strip()
VERSION_COMMANDS = ["loomcache --version", "loomctl --version", "loomcache-check --version",
                    "loomcache-launcher --version", "loomcache-launcher redis-server --version",
                    "loomcache-launcher memcached --version"]
AUTHOR = {f"GIT_{role}_{field}": "test" for role in ("AUTHOR", "COMMITTER") for field in ("NAME", "EMAIL")}


def git(tree, *arguments):
    return subprocess.check_output(["git", "-C", tree, *arguments], text=True, env={**os.environ, **AUTHOR}).strip()


def commit_all(tree):
    git(tree, "add", "--all")
    git(tree, "commit", "--no-gpg-sign", "-m", "Test")


def clone(tree):
    """Makes `tree` a clean clone of the project, in which the changes to tracked files are committed."""
    commit = git(SOURCE, "stash", "create") or git(SOURCE, "rev-parse", "HEAD")  # This changes no file or reference.
    git(SOURCE, "clone", "--quiet", "--no-checkout", ".", tree)  # A local clone has the unreferenced objects too.
    git(tree, "checkout", "--quiet", "--detach", commit)
    return tree
