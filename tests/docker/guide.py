"""This module extracts the shell commands from a document, so that tests can run them exactly as written."""
import re


def commands(text, heading):
    """Returns the commands (indented lines) between the given heading and the next one.

    A trailing backslash continues a line. Trailing comments are left for the shell to ignore.
    """
    part = re.search(rf"^#+ {re.escape(heading)}$\n(.*?)(?=^#+ |\Z)", text, re.M | re.S)
    if part is None:
        raise AssertionError(f"the document has no heading '{heading}'")
    found, pending = [], ""
    for line in part.group(1).splitlines():
        if not line.startswith("    "):
            pending = ""
            continue
        pending += line.strip()
        if pending.endswith("\\"):
            pending = pending[:-1]
        else:
            found.append(pending)
            pending = ""
    return found
