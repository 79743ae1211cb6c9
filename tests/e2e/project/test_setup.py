"""These tests run `make run` and scripts/setup as on other systems, with a PATH that has neither apt nor dpkg."""
import os
import pathlib
import re
import shutil
import subprocess

import pytest

from kit import where

PROGRAMS = "sh make dirname id sed uname getconf cc cmake ninja pkg-config".split()


def system(directory, without=()):
    """Returns the environment of a system that lacks these programs and pkg-config modules."""
    for name in "bin", "modules":
        (directory / name).mkdir()
    for name in set(PROGRAMS) - set(without):
        (directory / "bin" / name).symlink_to(shutil.which(name))
    paths = subprocess.check_output(["pkg-config", "--variable=pc_path", "pkg-config"], text=True).strip().split(":")
    modules = {file.name: file for path in paths for file in pathlib.Path(path).glob("*.pc")}
    for name, file in modules.items():
        if file.stem not in without:
            (directory / "modules" / name).symlink_to(file)
    return {"PATH": str(directory / "bin"), "PKG_CONFIG_LIBDIR": str(directory / "modules")}


def run(env, *words):
    return subprocess.run(words, cwd=where.SOURCE, env=env, capture_output=True, text=True, timeout=50, check=False)


def test_present_libraries_are_enough(tmp_path):
    done = run(system(tmp_path), "scripts/setup", "build")
    assert (done.returncode, done.stderr) == (0, "")


def test_optional_libraries_are_named_but_not_needed(tmp_path):
    done = run(system(tmp_path, ["libpq"]), "scripts/setup", "build")
    assert done.returncode == 0 and "plugins are skipped for lack of libraries: libpq\n" in done.stderr


@pytest.mark.parametrize(("without", "message"), [
    (["libuv", "inih", "libcares", "lua5.1", "lua-5.1"], "libraries are missing: libuv inih libcares lua5.1\n"),
    (["ninja"], "programs are missing: ninja\n"),
    (["pkg-config"], "programs are missing: pkg-config\n")])
def test_make_run_names_what_is_missing(tmp_path, without, message):
    done = run(system(tmp_path, without), "make", "run")
    assert done.returncode != 0 and message in done.stderr
    assert done.stderr.count("missing") == 1 and done.stdout == ""


@pytest.mark.parametrize(("program", "script", "wanted"), [
    ("cc", "exit 1", "GCC 16 or Clang 22"), ("cmake", "echo cmake version 4.3.9", "CMake 4.4")])
def test_an_old_toolchain_is_named(tmp_path, program, script, wanted):
    env, old = system(tmp_path, [program]), tmp_path / "bin" / program
    old.write_text(f"#!/bin/sh\n{script}\n")
    old.chmod(0o755)
    shutil.copytree(where.SOURCE / "scripts", tmp_path / "scripts", ignore=shutil.ignore_patterns("site"))
    done = run(env, tmp_path / "scripts/setup", "build")  # The copy has no toolchain in build/tools.
    assert done.returncode != 0 and f"{program} is missing or too old. Install {wanted}" in done.stderr


@pytest.mark.parametrize("target", ["run", "test", "demo", "cluster"])
def test_without_glibc_make_points_to_docker(tmp_path, target):
    """On macOS, getconf fails for the version of glibc. Nothing that is missing there may be needed before."""
    env = system(tmp_path, ["getconf", "cc", "cmake", "ninja", "pkg-config"])
    os.symlink(shutil.which("false"), tmp_path / "bin" / "getconf")
    done = run(env, "make", target)
    assert done.returncode != 0 and done.stderr.startswith("setup: LoomCache needs Linux")
    assert "docker build" in done.stderr and "docker run" in done.stderr


def test_the_makefile_suits_the_make_of_macos():
    """macOS has GNU Make 3.81."""
    newer = r"^[\w.]+ *(!=|::=)|&:|\$\((file|let|intcmp) |\.(ONESHELL|RECIPEPREFIX|SHELLFLAGS|WAIT)|^undefine|: private"
    assert not re.search(newer, (where.SOURCE / "Makefile").read_text(), re.M)
