"""This package is the soak test, which scripts/test-soak runs. It builds on the package `randomized`."""
