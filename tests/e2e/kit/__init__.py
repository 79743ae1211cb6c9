"""This package provides the suites' shared helpers: servers, raw connections and polling."""
