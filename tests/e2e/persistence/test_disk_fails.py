"""This suite tests disk failures.

The first failed fdatasync stops the node. Nothing is acknowledged after it, and all earlier acknowledged writes survive
a restart. A node that has no free file descriptor only waits.
"""
import os

from kit.durable import Durable, ask_all
from kit.preload import preloaded
from kit.until import until
from kit.wire import Closed, Refused


def written_until_it_ends(wire, trigger):
    """Writes until the node exits, and returns the acknowledged keys. The disk fails after 500 writes.

    The node may refuse writes just before it exits.
    """
    kept, refused = [], None
    try:
        for i in range(100_000):
            said = wire.ask("SET", f"k{i}", i)
            if said != "OK":
                assert i > 500 and str(said).startswith("MISCONF "), (i, said)
                refused = said
                continue
            assert refused is None, f"done after it was refused: {refused}"
            kept.append(f"k{i}")
            if i == 500:
                trigger.write_text("")
    except (Closed, ConnectionError):
        return kept
    raise AssertionError("a disk that fails is not noticed")


def ends_and_comes_back(scene, name, **options):
    trigger = scene.directory / f"{name} fails"
    durable = Durable(scene, directory=scene.directory / name, env=preloaded(sync_fails=trigger), **options)
    node = durable.start()
    with node.wire() as wire, node.wire() as other:
        assert other.ask("PING") == "PONG"
        kept = written_until_it_ends(wire, trigger)
        assert other.is_closed(), "somebody is still served"
    assert node.ended() == 3, node.process.returncode
    # The failing file is either the current WAL segment or the next one, which is being preallocated.
    assert ": Input/output error. The node exits immediately" in node.log(), node.log()
    said = [line for line in node.log().splitlines() if "Input/output error" in line and "snapshot" not in line]
    assert len(said) == 2, "once in the log, once for whoever started it"
    trigger.unlink()
    with durable.start().wire() as wire:
        assert ask_all(wire, [("GET", key) for key in kept]) == [key[1:].encode() for key in kept]
        durable.stop()
    return kept


def test_sync_always(scene):
    """No write is acknowledged after the failure, because it might not be on disk."""
    assert len(ends_and_comes_back(scene, "always")) == 501


def test_sync_interval(scene):
    """Writes are acknowledged until the next fdatasync, which fails and stops the node."""
    assert len(ends_and_comes_back(scene, "interval", persistence__sync="interval",
                                   persistence__interval="50ms")) >= 501


def prepared(durable):
    """Returns True if the next WAL segment is preallocated. After one more write, it is also known to be synced."""
    file = durable.directory / "prepared.tmp"
    return file.exists() and file.stat().st_blocks * 512 >= 1 << 20


def test_while_nobody_writes(scene):
    """If syncing the files of a snapshot fails, the snapshot fails but the node keeps running."""
    trigger = scene.directory / "fails"
    durable = Durable(scene, env=preloaded(sync_fails=trigger))
    with durable.start().wire() as wire:
        until(lambda: prepared(durable), "the next segment")
        assert wire.ask("SET", "k", "v") == "OK"
        trigger.write_text("")
        assert "the snapshot failed" in str(wire.ask("SAVE"))
        assert wire.ask("GET", "k") == b"v"
        trigger.unlink()
        assert wire.ask("SAVE") == "OK" and wire.ask("SET", "k", "w") == "OK"
    durable.stop()


def test_no_descriptor_for_the_log(scene):
    """Writes are refused before the WAL needs a new file, and resume automatically. No data is lost."""
    trigger, kept = scene.directory / "fails", {}
    durable = Durable(scene, env=preloaded(open_fails=trigger))
    with durable.start().wire() as wire:
        trigger.write_text("")
        for i in range(200):  # Each value has 64 KiB, and a segment has 1 MiB.
            kept[f"k{i}"] = os.urandom(1 << 16)
            said = wire.ask("SET", f"k{i}", kept[f"k{i}"])
            if isinstance(said, Refused):
                break
        del kept[f"k{i}"]
        assert said.startswith("MISCONF cannot append to the WAL ("), said
        until(lambda: "no file descriptor" in str(wire.ask("SET", "refused", "1")), "the reason")
        assert i > 8 and wire.ask("GET", "k0") == kept["k0"]
        trigger.unlink()
        until(lambda: wire.ask("SET", "again", "1") == "OK", "changes to be accepted")
        assert all(wire.ask("SET", f"new{i}", os.urandom(1 << 16)) == "OK" for i in range(40))
    with durable.restart().wire() as wire:
        assert all(wire.ask("GET", key) == value for key, value in kept.items())
        assert wire.ask("DBSIZE") == len(kept) + 41
    durable.stop()
