"""This suite tests that the model of the randomized test rejects wrong replies. scripts/test-random runs that test."""
import pytest
from randomized.configurations import MAIN, QUEUE, Config
from randomized.model import Model, Register, now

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
