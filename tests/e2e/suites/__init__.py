"""This package has one module per test suite. Every function named test_* in a module is a test."""
