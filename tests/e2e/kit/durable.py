"""This module runs a persistent node that can be restarted on the same data directory."""
from kit.until import until
from kit.wire import Closed, Refused, command

BATCH = 200  # Number of commands that ask_all() pipelines.
SETTINGS = {"server__persistence_enabled": "true", "persistence__sync": "always",
            "persistence__segment_size": "1MiB"}
NO_SYNC = {"persistence__sync": "never"}
NO_WAL = dict.fromkeys([*SETTINGS, "persistence__dir"])  # An option with the value None is left out.


class Durable:
    """Durable manages a persistent node. start() starts a process, and kill() or stop() ends it. The data remains."""

    def __init__(self, scene, directory=None, **options):
        self.scene, self.node = scene, None
        self.directory = directory or scene.directory / "data"
        self.options = {**SETTINGS, "persistence__dir": self.directory, **options}

    def start(self, wait=True, **more):
        self.node = self.scene.node(wait=False, **{**self.options, **more})
        if wait:
            self.serving()
        return self.node

    def serving(self, limit_s=30):
        """Waits until the node serves commands. During recovery it replies with LOADING."""
        until(self.answers, "the node to serve", limit_s)
        return self.node

    def answers(self):
        if self.node.process.poll() is not None:
            raise AssertionError(f"the node ended with {self.node.process.returncode}: "
                                 f"{self.node.log()[-2000:]}")
        try:
            with self.node.wire() as wire:
                return wire.ask("GET", "nothing") is None
        except (Closed, OSError):
            return False

    def kill(self):
        """Kills the node with SIGKILL to simulate a crash, so that it cannot flush anything."""
        self.node.kill()
        self.node.check_log()

    def stop(self):
        self.node.stop()
        self.node.check_log()

    def restart(self, **more):
        self.kill()
        return self.start(**more)

    def segments(self):
        """Returns the WAL segment files, oldest first."""
        return sorted(self.directory.glob("*.dat"))


def ask_all(wire, commands):
    """Returns the replies to many commands, which are pipelined in batches small enough for the socket buffers."""
    replies = []
    for at in range(0, len(commands), BATCH):
        some = commands[at:at + BATCH]
        wire.send(b"".join(command(*words) for words in some))
        replies += [wire.reply() for _ in some]
    return replies


def save(wire):
    """Returns the reply to SAVE. The command is repeated while an automatic snapshot is in progress."""
    return until(lambda: "already in progress" not in (said := wire.ask("SAVE")) and said, "a snapshot to end")


def picture(wire):
    """Returns {key: (value, expiry time in Unix ms or -1)} for the selected database."""
    keys = sorted(wire.ask("KEYS", "*"))
    replies = ask_all(wire, [words for key in keys for words in (("GET", key), ("PEXPIRETIME", key))])
    for reply in replies:
        assert not isinstance(reply, Refused), reply
    return {key: (replies[2 * i], replies[2 * i + 1]) for i, key in enumerate(keys)
            if replies[2 * i] is not None}
