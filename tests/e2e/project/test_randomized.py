"""This suite tests that the model of the randomized test rejects wrong replies. scripts/test-random runs that test."""
import pytest
from randomized.configurations import MAIN, QUEUE, Config
from randomized.model import REJECTED, FeedRow, Model, Register, Row, now

from kit.oracle import Violation


def written(policy):
    register = Register(Model(Config(1, {"mode": "log", "eviction__policy": policy})), MAIN, "key")
    for value in b"1", b"2":
        register.wrote(value, now())
    return register


def rejects(register, value, problem):
    with pytest.raises(Violation, match=problem):
        register.read(value, now())


def test_a_key_vanishes_only_for_a_reason():
    register = written("none")
    with register.model.losing([QUEUE]):
        rejects(register, None, "is lost")
    with register.model.losing([MAIN]):
        register.read(None, now())
    register.wrote(b"3", now())
    rejects(register, None, "is lost")


def test_an_evicted_value_does_not_return():
    register = written("lru")
    rejects(register, b"1", "overwritten")
    register.read(None, now())
    rejects(register, b"2", "overwritten")


def test_an_uncertain_write_takes_effect_at_most_once():
    register = written("none")
    register.unknown.append(b"3")
    for value in b"2", b"3":
        register.read(value, now())
    register.wrote(b"4", now())
    rejects(register, b"3", "overwritten")


def test_no_key_survives_a_flush():
    register = written("lru")
    with register.model.losing([MAIN]) as loss:
        loss.is_complete = True
        register.read(b"2", now())
    rejects(register, b"2", "survived a flush")


def written_row(write):
    row = Row(Model(Config(1, {"mode": "log", "sources": 1, "source_DOT_rows__write": write})), MAIN, "key")
    for value in b"1", b"2":
        row.acknowledge(value, now())
    return row


def test_a_row_returns_to_an_old_value_only_after_a_rejected_write_behind():
    for write in "through", "behind":
        row = written_row(write)
        with row.model.losing([MAIN]):
            rejects(row, None, "old value")
        row.may_have_written(REJECTED)
        rejects(row, REJECTED if write == "through" else b"3", "refused")
    row.read(b"1", now())


@pytest.mark.parametrize("write, last, history, problem", [
    ("behind", b"3", [b"1"], "old value"), ("behind", b"3", [b"4", b"3"], "a refused write"),
    ("behind", b"3", [b"3", b"3"], "stored twice"), ("through", b"3", [b"1", b"3"], "was not stored"),
    ("behind", REJECTED, [b"2"], "no dead letter")])
def test_the_database_must_have_the_acknowledged_writes(write, last, history, problem):
    row = written_row(write)
    row.acknowledge(last, now())
    with pytest.raises(Violation, match=problem):
        row.check_stored(history[-1], history, 1)


def test_a_changed_row_is_served_for_a_bounded_time():
    row = FeedRow(Config(1, {"sources": 1}), "key")
    row.change(b"1", lambda: True)
    row.change(b"2", lambda: False)
    row.read(None, now() - 1, "")
    for value in b"1", b"2":
        row.read(value, now() + row.late_ns, "")
    with pytest.raises(Violation, match="for too long"):
        row.read(None, now() + row.late_ns, "")
