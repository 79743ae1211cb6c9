"""This module asks the doctor for its findings."""
from kit.cluster import as_map
from kit.until import until

# These checks measure time, so a busy test machine makes them true.
SLOW_MACHINE = "slow_replies", "disk_slow", "node_suspected", "node_silent"


def complete_findings(ask):
    """Returns a dict with the level, check, node and text of each finding, once the checks have ended.

    ask(*words) sends LOOM.DOCTOR with these further words.
    """
    def attempt(*words):
        reply = ask(*words)
        assert isinstance(reply, list), reply
        found = [as_map(flat) for flat in reply]
        return not any((one["level"], one["check"]) == ("note", "restart_unchecked") for one in found) and [found]

    return (attempt() or until(lambda: attempt("LAST"), "the checks of the files to end", 60))[0]


def findings(node, *words):
    with node.wire(limit_s=30) as wire:
        return complete_findings(lambda *last: wire.ask("LOOM.DOCTOR", *words, *last))


def report(node):
    """Returns one line with the level and the text for each finding."""
    return "\n".join(f"{one['level']} {one['text']}" for one in findings(node))


def finding(node, check, *parts, limit_s=60):
    """Waits for a finding of the check whose text has all parts, and returns it."""
    return until(lambda: next((one for one in findings(node)
                               if one["check"] == check and all(part in one["text"] for part in parts)), None),
                 lambda: f"{check} with {parts} in: {report(node)}", limit_s)


def healthy(node, limit_s=60):
    until(lambda: not findings(node), lambda: f"the end of: {report(node)}", limit_s)
