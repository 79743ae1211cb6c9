"""This module logs in as an ACL user."""

NO_KEY = "NOPERM No permissions to access a key"
WRONG = "WRONGPASS invalid username-password pair or user is disabled."


def login(node, name, password="x"):
    wire = node.wire()
    assert (said := wire.ask("AUTH", name, password)) == "OK", said
    return wire
