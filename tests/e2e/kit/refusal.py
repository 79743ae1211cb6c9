"""This module checks that a node refuses to start, and leaves its data untouched."""
import hashlib

EXIT_START, EXIT_CONFIG = 1, 2


def fingerprint(directory, ignored=()):
    """Returns {path: (size, modification time, content hash)} for a directory and everything in it."""
    return {path: (path.stat().st_size, path.stat().st_mtime_ns,
                   hashlib.sha256(path.read_bytes()).digest() if path.is_file() else None)
            for path in (directory, *directory.rglob("*")) if path.name not in ignored}


def assert_message(node, code, words):
    assert node.ended() == code, node.log()
    node.check_log()
    messages = [line for line in node.log().splitlines() if line.startswith("loomcache: ")]
    assert len(messages) == 1, node.log()
    for word in words:
        assert str(word) in messages[0], f"{word!r} is not in: {messages[0]}"


def assert_refused(life, *words, **options):
    before = fingerprint(life.directory)
    assert_message(life.start(wait=False, **options), EXIT_CONFIG, (life.directory, *words))
    assert fingerprint(life.directory) == before


def stored_data(directory):
    """Returns the fingerprint of the WAL and the snapshots. A start writes the files `lock` and `node` before them."""
    return {path: state for path, state in fingerprint(directory, ("lock", "node")).items() if path != directory}


def assert_recovery_refused(life, *words, **options):
    before = stored_data(life.directory)
    assert_message(life.start(wait=False, **options), EXIT_CONFIG, (life.directory, *words))
    assert stored_data(life.directory) == before
