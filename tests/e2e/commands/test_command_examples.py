"""This suite checks tests/command-examples.txt, and compares the replies to its examples with Valkey's."""
import re

import pytest

from kit import valkey
from kit.command_examples import ALL_EXAMPLES, EXAMPLES, TABLE, Values, large_values, send
from kit.command_table import entries
from kit.durable import Durable
from kit.until import until
from kit.wire import Refused, Wire

pytestmark = pytest.mark.needs_wal

PLACE = f"tests/{TABLE.name}"
# These commands have the category of a data command, but no example can show them.
WITHOUT_EXAMPLES = {
    "lolwut": "It does not work on data.",
    **dict.fromkeys(("script|kill", "function|kill"), "It fails unless a script is running."),
    **dict.fromkeys(("loom.abandon", "loom.adopt", "loom.discard", "loom.queued", "loom.requeue"),
                    "It needs a source."),
    **dict.fromkeys(("loom.users|get", "loom.users|set"), "Only nodes send it."),
}
# These replies depend on the representation of the data or on the time.
UNLIKE_VALKEY = re.compile("MEMORY USAGE|XINFO STREAM|FUNCTION DUMP|HP?TTL")


def errors_in(reply):
    if isinstance(reply, list):
        return [error for item in reply for error in errors_in(item)]
    return [reply] if isinstance(reply, Refused) else []


def run(wire, calls):
    """Sends calls to an empty server, and returns the replies."""
    until(lambda: b"rdb_bgsave_in_progress:1" not in wire.ask("INFO", "persistence"), "the snapshot to end")
    assert [wire.ask(*words.split()) for words in ("SELECT 0", "UNWATCH", "FLUSHALL", "FUNCTION FLUSH")] == ["OK"] * 4
    return send(wire.ask, calls)


def start(scene):
    return Durable(scene, persistence__sync="never", storage__track_access="true").start().wire()


def test_every_data_command_has_an_example(scene):
    names = {name for name, entry in entries(start(scene)).items() if not entry[9] and not name.endswith("|help")
             and ({"@read", "@write", "@keyspace", "@scripting"} & set(entry[6])
                  or name.startswith("loom.") and {"write", "readonly"} & set(entry[2]))}
    missing = sorted(names.difference(WITHOUT_EXAMPLES, *(example.names for example in ALL_EXAMPLES)))
    assert "zadd" in names
    assert not missing, f'{", ".join(missing)}: add an example, such as "HGET @hash field:$i", to {PLACE}'


@pytest.mark.parametrize("size", ["small", pytest.param("large", marks=pytest.mark.slow)])
def test_every_example_succeeds(scene, size):
    """The benchmark of stalls uses the large values."""
    wire, values = start(scene), Values() if size == "small" else large_values(1000)
    failures = [f"{example.text}: {errors[0][:200]}" for example in EXAMPLES
                if (errors := errors_in(run(wire, values.calls(example))))]
    assert not failures, f"an example must succeed. Correct these in {PLACE}:\n" + "\n".join(failures)


def test_every_key_is_marked(scene):
    """The simulator and the randomized test give the keys of an example one hash tag."""
    wire, values = start(scene), Values(prefix="{tag}")
    for example in EXAMPLES:
        keys = wire.ask("COMMAND", "GETKEYS", *values.calls(example)[-1])
        assert isinstance(keys, Refused) or all(key.startswith(b"{tag}") for key in keys), \
            f"{example.text}: write each key with @ in {PLACE}"


def comparable(reply, entry):
    if b"nondeterministic_output" in entry[7]:
        return type(reply)
    return sorted(reply, key=repr) if b"nondeterministic_output_order" in entry[7] else reply


@pytest.mark.slow
@pytest.mark.parametrize("n", [4, 300])
def test_examples_get_the_replies_of_valkey(scene, n):
    ours, theirs, values = start(scene), Wire(valkey.start(scene)), Values(n)
    scene.cleanups.append(theirs.close)
    known, different, n_compared = entries(theirs), [], 0
    for example in EXAMPLES:
        entry = known.get(example.names[1]) or known.get(example.names[0])
        calls = values.calls(example)
        # Valkey refuses the commands and options that it lacks.
        if entry is None or UNLIKE_VALKEY.match(example.commands[-1]) or errors_in(expected := run(theirs, calls)):
            continue
        n_compared += 1
        if comparable(got := run(ours, calls)[-1], entry) != comparable(expected[-1], entry):
            different.append(f"{example.text}: {got!r:.200}, but Valkey has {expected[-1]!r:.200}")
    assert not different, "\n".join(different)
    assert n_compared > 500
