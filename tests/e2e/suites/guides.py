"""Runs the commands that the documentation shows against an installed copy of the build.

Each page with a console block is one test: docs/guides/tls.md is guides.guides_tls.
"""
import os
import re
import subprocess

from kit import transcript, where
from kit.runner import lasting, needs_wal


def install(scene):
    """Installs the build below the test's directory, and returns the prefix."""
    prefix = scene.directory / "prefix"
    subprocess.run(["cmake", "--install", where.build(), "--prefix", prefix], check=True, capture_output=True)
    return prefix


def page_test(page):
    @needs_wal
    @lasting(300)
    def test(scene):
        prefix = install(scene)
        path = f"{prefix}/bin:{os.environ['PATH']}:{where.SOURCE}/build/tools/usr/bin"
        environment = {"PATH": path, "HOME": str(scene.directory), "TERM": "dumb",
                       "LC_ALL": "C.UTF-8", "CMAKE_PREFIX_PATH": str(prefix),
                       "PKG_CONFIG_PATH": str(next(prefix.rglob("loomcache.pc")).parent)}
        (scene.directory / "work").mkdir()
        if page.parent == where.SOURCE:  # The README's commands are typed in the source directory.
            (scene.directory / "work/config").symlink_to(where.SOURCE / "config")
        transcript.run_page(page, scene.directory, environment)
    return test


for _page in [where.SOURCE / "README.md", *sorted(where.SOURCE.glob("docs/**/*.md"))]:
    if "\n```console\n" in _page.read_text():
        _name = str(_page.relative_to(where.SOURCE).with_suffix("")).removeprefix("docs/")
        _test = page_test(_page)
        _test.__qualname__ = "test_" + re.sub(r"\W", "_", _name).lower()  # The runner pickles tests by name.
        globals()[_test.__qualname__] = _test


def test_the_installed_documentation_has_no_dead_links(scene):
    prefix = install(scene)
    pages = sorted(prefix.rglob("*.md"))
    assert prefix / "share/doc/loomcache/README.md" in pages
    dead = [f"{page.relative_to(prefix)}: {target}" for page in pages
            for target in re.findall(r"\]\((?!\w+:)([^)#\s]+)", page.read_text())
            if not (page.parent / target).exists()]
    assert not dead, dead
