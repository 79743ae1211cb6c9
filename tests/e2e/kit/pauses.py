"""This module holds the threads of a program at the pause points of core/base/pause_point.h."""
import contextlib

from kit.until import until


class Pauses:
    """Pauses controls the programs that are started with the environment `env`."""

    def __init__(self, directory):
        self.directory, self.env = directory, {"LOOM_PAUSE_DIR": str(directory)}

    @contextlib.contextmanager
    def at(self, name):
        """Holds every thread that reaches the point, until the block ends."""
        (self.directory / name).touch()
        try:
            yield
        finally:
            (self.directory / name).unlink()

    def wait(self, name):
        until(lambda: (self.directory / name).stat().st_size, f"a thread to reach {name}")
