"""This module reads the string keys of all databases of a node, and formats them as readable lines."""
import hashlib
import urllib.parse

from kit.durable import picture

DBS = 16
LONG = 512  # A longer key or value is replaced by its length and hash.


def pictures(wire):
    """Returns {(database, key): (value, expiry time in Unix ms or -1)}, and leaves database 0 selected."""
    found = {}
    for db in range(DBS):
        assert wire.ask("SELECT", db) == "OK"
        found.update({(db, key): kept for key, kept in picture(wire).items()})
    assert wire.ask("SELECT", 0) == "OK"
    return found


def lines_of(found):
    """Returns sorted lines "database key expiry value". Bytes are URL-encoded, so a line has exactly three spaces."""
    def text(part):
        if len(part) > LONG:
            return f"{len(part)}:sha256:{hashlib.sha256(part).hexdigest()}"
        return urllib.parse.quote_from_bytes(part, safe="{}:,/") or "-"
    return [f"{db} {text(key)} {expiry} {text(value)}"
            for (db, key), (value, expiry) in sorted(found.items())]
