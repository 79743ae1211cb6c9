"""until.py - waiting for a condition, never for a time."""
import time

from kit import where

PAUSE_S = 0.005
PAUSE_MAX_S = 0.05  # a long wait asks less often: the nodes need the processor


def until(condition, what, limit_s=30):
    """Asks `condition` until it says something true, and returns that; fails after limit_s."""
    if where.sanitized():
        limit_s *= 3
    began = time.monotonic()
    while True:
        said = condition()
        if said:
            return said
        waited_s = time.monotonic() - began
        if waited_s > limit_s:
            raise AssertionError(f"waited {limit_s} s in vain for {what}")
        time.sleep(min(max(PAUSE_S, waited_s / 20), PAUSE_MAX_S))
