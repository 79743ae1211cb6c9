"""This module generates the traffic of a web application's cache, so that the console has something to show."""
import itertools
import math
import random
import threading

from kit.wire import Closed, command

KINDS = (("user:{}:profile", 300), ("product:{}", 900), ("session:{}", 150), ("page:/article/{}", 2000))
HOTTEST = "user:0:profile"
KEYS = 40_000


class Traffic:
    """Traffic reads keys with a Zipf distribution, and writes each key that it misses. It ignores errors."""

    def __init__(self, node, batch=200, pause_s=.05):
        self.node, self.batch, self.pause_s = node, batch, pause_s
        self.over = threading.Event()
        self.thread = threading.Thread(target=self.run, daemon=True)

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.over.set()
        self.thread.join()

    def run(self):
        while not self.over.wait(.05):
            try:
                with self.node.wire() as wire:
                    wire.ask("CLIENT", "SETNAME", "storefront")
                    self.serve(wire)
            except (Closed, OSError):
                continue

    def serve(self, wire):
        rng = random.Random(1)
        weights = list(itertools.accumulate(1 / (rank + 1) ** .95 for rank in range(KEYS)))
        for step in itertools.count():
            ranks = rng.choices(range(KEYS), cum_weights=weights, k=int(self.batch * (1 + .2 * math.sin(step / 60))))
            keys = [(KINDS[rank % 4][0].format(rank // 4), KINDS[rank % 4][1]) for rank in ranks]
            wire.send(b"".join(command("GET", key) for key, _ in keys))
            missed = [entry for entry in keys if wire.reply() is None]
            wire.send(b"".join(command("SET", key, "x" * size) for key, size in missed))
            for _ in missed:
                wire.reply()
            if self.over.wait(self.pause_s):
                return
