"""This module polls for a condition, so that tests never sleep for a fixed time."""
import time

from kit import where

PAUSE_S = 0.005
PAUSE_MAX_S = 0.05  # A long wait polls less often, to leave the processor to the nodes.


def until(condition, what, limit_s=30):
    """Calls condition() until it returns a true value, and returns that value. Fails after limit_s seconds.

    `what` names the condition in the failure. It is a string, or a function that returns one.
    """
    if where.sanitized():
        limit_s *= 3
    elif where.is_emulated():
        limit_s *= 8
    began = time.monotonic()
    while True:
        said = condition()
        if said:
            return said
        waited_s = time.monotonic() - began
        if waited_s > limit_s:
            raise AssertionError(f"waited {limit_s} s in vain for {what() if callable(what) else what}")
        time.sleep(min(max(PAUSE_S, waited_s / 20), PAUSE_MAX_S))
