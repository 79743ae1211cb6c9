"""This suite tests DELEX, DIGEST and the comparisons of SET on other types and across a restart."""
import pytest

from kit.durable import Durable


@pytest.mark.needs_wal
def test_conditions_are_replayed(scene):
    options = Durable(scene).options
    node = scene.node(**options)
    with node.wire() as wire:
        assert wire.ask("RPUSH", "list", "a") == 1 and wire.ask("DIGEST", "list").startswith("WRONGTYPE")
        assert wire.ask("DELEX", "list", "IFEQ", "a") == "ERR Key should be of string type if conditions are specified"
        assert wire.ask("DELEX", "list") == 1
        assert wire.ask("SET", "k", "old" * 10000, "IFNE", "other") == "OK"
        digest = wire.ask("DIGEST", "k")
        assert wire.ask("SET", "k", "new", "IFDEQ", digest) == "OK" and wire.ask("DELEX", "k", "IFDEQ", digest) == 0
    node.kill()
    with scene.node(**options).wire() as wire:
        assert wire.ask("KEYS", "*") == [b"k"] and wire.ask("GET", "k") == b"new"
