"""This module installs builds of tests/abi/fixtures/life.c, whose plugins fail only in production."""
from kit import where


def install_life(directory, build="1", name="life.so", padding=b""):
    """Replaces the file as a package manager would, and returns its path."""
    code, part = (where.build() / "tests/fixtures/life.so").read_bytes(), directory / "life.part"
    part.write_bytes(code.replace(b"build-1", f"build-{build}".encode()) + padding)
    return part.rename(directory / name)
