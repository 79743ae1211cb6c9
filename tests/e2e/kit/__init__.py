"""This package provides the suites' shared helpers: servers, raw connections, polling and the test runner."""
