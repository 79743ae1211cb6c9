"""This module helps to corrupt the files and the memory of a node."""
import os
import re

from kit.until import until
from kit.wire import Refused

VALUE = b"a value that nobody touches"


def crc32c(data):
    crc = 0xffffffff
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = (crc >> 1) ^ (0x82f63b78 if crc & 1 else 0)
    return crc ^ 0xffffffff


def flip_value(node, offset=0):
    """Flips a bit in the memory of a live node, where the key victim has VALUE."""
    with node.wire() as wire:
        until(lambda: not isinstance(wire.ask("DEBUG", "OBJECT", "victim"), Refused), "the key to arrive")
        entry = int(re.search(r"at:(\w+)", wire.ask("DEBUG", "OBJECT", "victim"))[1], 16)
    with open(f"/proc/{node.process.pid}/mem", "r+b", buffering=0) as memory:
        at = entry + os.pread(memory.fileno(), 64, entry).index(VALUE) + offset
        os.pwrite(memory.fileno(), bytes([VALUE[offset] ^ 1]), at)
