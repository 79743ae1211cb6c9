"""This suite tests that the crash test checker (kit/oracle.py) detects every kind of damage, with no false positives.
"""
from kit import oracle
from kit.oracle import ABSENT, History, Seen, State, Tally, Violation, piece

NOW = 1_700_000_000_000


def history(*steps, n_acknowledged=None):
    """Builds a History from steps of the form {key: value or State}. By default, all steps are acknowledged."""
    made = History(7)
    for effects in steps:
        step = made.new_step()
        for key, state in effects.items():
            made.change(step, key, state if isinstance(state, State) else State(state))
        made.sent(step)
    for _ in steps[:n_acknowledged]:
        made.acknowledged()
    return made


def check(made, **seen):
    made.check({key: one if isinstance(one, Seen) else Seen(one) for key, one in seen.items()},
               NOW, NOW + 5)


def violates(words, made, **seen):
    try:
        check(made, **seen)
    except Violation as violation:
        assert words in str(violation), f"expected '{words}' in '{violation}'"
        return
    raise AssertionError(f"not noticed: {words}")


def test_lost_write(scene):
    del scene
    one, two, three = (piece(7, i) for i in (1, 2, 3))
    check(history({"k": one}, {"k": two}), k=two)
    violates("lost", history({"k": one}, {"k": two}), k=one)
    violates("lost", history({"k": one}, {"k": two}), k=None)
    violates("lost", history({"k": b"4"}, {"k": b"5"}), k=b"4")
    for seen in (one, two, three):  # An unacknowledged write may or may not be present.
        check(history({"k": one}, {"k": two}, {"k": three}, n_acknowledged=1), k=seen)
    violates("lost", history({"k": one}, {"k": two}, n_acknowledged=1), k=None)
    violates("never written", history({"k": one}), k=two)


def test_deleted_is_back(scene):
    del scene
    one = piece(7, 1)
    check(history({"k": one}, {"k": ABSENT}), k=None)
    violates("deleted key is back", history({"k": one}, {"k": ABSENT}), k=one)
    check(history({"k": one}, {"k": ABSENT}, n_acknowledged=1), k=one)
    check(history({"k": one}, {"k": ABSENT}, n_acknowledged=1), k=None)
    violates("lost", history({"k": ABSENT}, {"k": one}), k=None)


def test_torn(scene):
    del scene
    value = piece(7, 1, 300)
    for damaged in (value[:-1], value[:100] + value[101:], value[:50] + b"!" + value[51:], b"", b"[7.1",
                    value[:150] + b"\0" * (len(value) - 150), value + b"\0"):
        if damaged:
            assert oracle.pieces_of(damaged) is None, damaged
            violates("torn", history({"k": value}), k=damaged)
    assert oracle.pieces_of(value + piece(7, 9)) == [(7, 1), (7, 9)]
    violates("lost", history({"k": value}, {"k": value + piece(7, 2)}), k=value)
    check(history({"k": value}, {"k": value + piece(7, 2)}, n_acknowledged=1), k=value)


def test_half_a_step(scene):
    del scene
    a, b, c = (piece(7, i) for i in (1, 2, 3))
    both = {"p": a, "q": a}
    for n, seen in ((1, (a, a)), (1, (b, b)), (2, (b, b))):
        check(history(both, {"p": b, "q": b}, n_acknowledged=n), p=seen[0], q=seen[1])
    for seen in ((a, b), (b, a)):
        violates("part of a step", history(both, {"p": b, "q": b}, n_acknowledged=1), p=seen[0], q=seen[1])
        violates("lost", history(both, {"p": b, "q": b}), p=seen[0], q=seen[1])
    # A later step on one key hides the earlier step only on that key.
    steps = (both, {"p": b, "q": b}, {"p": c})
    check(history(*steps, n_acknowledged=1), p=c, q=b)
    violates("part of a step", history(*steps, n_acknowledged=1), p=c, q=a)
    # A step cannot be applied if an earlier step on another of its keys is missing.
    steps = (both, {"q": b}, {"p": c, "q": c})
    violates("part of a step", history(*steps, n_acknowledged=1), p=c, q=b)
    # If the same value is written twice, either step explains it.
    steps = (both, {"p": a}, {"p": b, "q": b})
    check(history(*steps, n_acknowledged=1), p=a, q=a)


def test_expiry(scene):
    del scene
    value, soon, late = piece(7, 1), NOW + 60_000, NOW + 90_000
    kept = {"k": State(value, (soon, late))}
    check(history(kept), k=Seen(value, soon + 5))
    violates("expiry is wrong", history(kept), k=Seen(value))
    violates("expiry is wrong", history(kept), k=Seen(value, late + 1))
    violates("lost", history(kept), k=None)
    violates("expiry is wrong", history({"k": value}), k=Seen(value, soon))
    gone = {"k": State(value, (NOW - 5000, NOW - 4000))}
    check(history(gone), k=None)
    violates("expiry is wrong", history(gone), k=Seen(value, NOW - 4500))
    check(history(kept, {"k": value}, n_acknowledged=1), k=value)


def test_what_is_found_is_settled(scene):
    """After a crash, the state that was found becomes the baseline. A later crash must not undo it."""
    del scene
    made = history({"k": piece(7, 1)}, {"k": piece(7, 2)}, n_acknowledged=1)
    check(made, k=piece(7, 2))
    violates("lost", made, k=piece(7, 1))
    made = history({"k": piece(7, 1)}, {"k": piece(7, 2)}, n_acknowledged=1)
    check(made, k=piece(7, 1))
    violates("never written", made, k=piece(7, 2))


def test_shared_counter(scene):
    del scene

    def tally():
        made = Tally()
        made.base, made.sent, made.answered, made.highest = 100, {1: 5, 2: 4}, {1: 5, 2: 3}, 108
        return made
    for value, fine in ((107, False), (108, True), (109, True), (110, False)):
        try:
            tally().check(value)
            found = True
        except Violation:
            found = False
        assert found == fine, value
