"""This module imitates an overloaded machine for make test-stress, by stopping nodes at random."""
import contextlib
import random
import signal
import threading

STALL_MAX_S = 1


def _stall(scene, over):
    rng = random.Random()
    gap_s = 0.05  # The gaps start small, so that a short test is stalled too.
    while not over.wait(rng.uniform(0, gap_s)):
        running = [node for node in scene.nodes if node.process.poll() is None]
        if running:
            node, gap_s = rng.choice(running), min(2 * gap_s, 2)
            with node.pause_lock:
                if not node.is_paused:
                    node.process.send_signal(signal.SIGSTOP)
                    over.wait(rng.uniform(0, STALL_MAX_S))
                    node.process.send_signal(signal.SIGCONT)


@contextlib.contextmanager
def stalls(scene):
    over = threading.Event()
    thread = threading.Thread(target=_stall, args=(scene, over))
    thread.start()
    try:
        yield
    finally:
        over.set()
        thread.join()
