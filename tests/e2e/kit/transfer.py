"""This module helps to test imports, exports and the format of DUMP."""
import subprocess

from kit import where
from kit.durable import ask_all
from kit.until import until
from kit.wire import Refused

FAR_MS = 4102444800000


def do(wire, *commands):
    refusals = [reply for reply in ask_all(wire, commands) if isinstance(reply, Refused)]
    assert not refusals, refusals[:3]


def start(scene, port, *args):
    """Starts loomctl in the background. Returns the process and the file that receives its standard error."""
    said = scene.directory / "loomctl.log"
    with open(said, "wb") as errors:
        process = subprocess.Popen([where.build() / "loomctl", "--json", "-p", str(port), *map(str, args)],
                                   stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=errors)
    scene.cleanups += [process.communicate, process.kill]
    return process, said


def follow(scene, target_port, source_port, *more):
    process, said = start(scene, target_port, "import", "--from", f"127.0.0.1:{source_port}", *more)
    until(lambda: "following" in said.read_text() or process.poll() is not None, "the first copy")
    assert process.poll() is None, said.read_text()
    return process, said


def crc_of_byte(crc):
    for _ in range(8):
        crc = crc >> 1 ^ (0x95ac9329ac4bc9b5 if crc & 1 else 0)
    return crc


CRC = [crc_of_byte(byte) for byte in range(256)]


def rdb_payload(body, version):
    """Returns the argument of RESTORE for a value in the RDB format."""
    body, crc = body + version.to_bytes(2, "little"), 0
    for byte in body:
        crc = CRC[(crc ^ byte) & 255] ^ crc >> 8
    return body + crc.to_bytes(8, "little")
