"""This module sends a light, steady load to a node, so that the console has something to show."""
import threading

from kit.wire import Closed, command

HOTTEST = "user:0"
CLIENT_NAME = "storefront"


class Traffic:
    """Traffic reads and writes 20 keys, and HOTTEST most often. It ignores errors and reconnects."""

    def __init__(self, node):
        self.node = node
        self.over = threading.Event()
        self.thread = threading.Thread(target=self.run, daemon=True)

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.over.set()
        self.thread.join()

    def run(self):
        batch = [command("CLIENT", "SETNAME", CLIENT_NAME)]
        for i in range(20):
            batch += [command("GET", HOTTEST), command("GET", f"user:{i}"), command("SET", f"user:{i}", "x" * 100)]
        while not self.over.wait(.05):
            try:
                with self.node.wire() as wire:
                    while not self.over.wait(.05):
                        wire.send(b"".join(batch))
                        for _ in batch:
                            wire.reply()
            except (Closed, OSError):
                continue
