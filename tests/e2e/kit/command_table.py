"""This module reads the command table of a server, and makes up calls of its commands."""
from kit.wire import command

# In these calls, the key positions depend on keywords or counts.
SHAPES = [
    "SET r v GET", "SET w v GET", "SET w v", "BITFIELD r GET u8 0", "BITFIELD r SET u8 0 1",
    "BITFIELD w INCRBY u8 0 1", "BITOP OR w r r", "BITOP OR r w", "SORT r STORE w", "SORT r STORE r",
    "SORT r LIMIT 0 1 STORE rw STORE r", "SORT w", "EVAL s 1 r", "EVAL s 1 rw", "EVAL_RO s 2 r w", "FCALL f 1 w",
    "ZUNIONSTORE w 2 r rw", "ZUNIONSTORE r 1 r", "ZINTERSTORE w 2 r w", "ZDIFFSTORE r 1 r", "ZINTERCARD 1 w",
    "SINTERCARD 2 r r", "LMPOP 2 rw r LEFT", "BLMPOP 1 1 rw LEFT", "ZMPOP 1 w MIN", "BZMPOP 1 1 r MIN",
    "XREAD STREAMS r w 0 0", "XREAD STREAMS r w", "XREADGROUP GROUP g c STREAMS w 0", "GEORADIUS r 1 1 1 m STORE w",
    "GEORADIUS r 1 1 1 m STOREDIST r", "PFMERGE rw r", "PFMERGE w r", "GEORADIUSBYMEMBER r m 1 m STORE r",
    "MSET w r w r", "MSET w w r w", "MIGRATE h 1 w 0 1", "MIGRATE h 1 rw 0 1", "BLPOP rw r 1", "SELECT 0", "SELECT 1",
    "SWAPDB 0 1", "SUBSCRIBE r w", "PSUBSCRIBE r* r", "PSUBSCRIBE r?"]


def text(value):
    return value.decode() if isinstance(value, bytes) else value


def pairs(flat):
    return dict(zip(map(text, flat[::2]), flat[1::2]))


def entries(wire):
    """Returns the entry in the reply to COMMAND of each command and subcommand, by name."""
    found, rest = {}, wire.ask("COMMAND")
    while rest:
        entry = rest.pop()
        found[entry[0].decode()] = entry
        rest += entry[9]
    return found


def calls_of(name, arity):
    words = name.split("|")
    n = abs(arity) - len(words)
    fillers = {tuple([first] + [rest] * (n - 1))[:n] for first, rest in
               (("r", "r"), ("w", "w"), ("rw", "w"), ("rw", "r"), ("r", "w"), ("w", "r"), ("x", "x"))}
    return [words + list(filler) for filler in sorted(fillers)]


def ask_all(wire, calls):
    said = []
    for i in range(0, len(calls), 500):
        wire.send(b"".join(command(*words) for words in calls[i:i + 500]))
        said += [wire.reply() for _ in calls[i:i + 500]]
    return said
