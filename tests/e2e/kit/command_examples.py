"""This module reads tests/command-examples.txt, which describes the format, and makes calls of its examples.

    for example in EXAMPLES:
        assert wire.ask("FLUSHALL") == "OK"
        *preparation, call = Values().calls(example)  # Each call is a list of bytes.
        replies = send(wire.ask, preparation) or [None]
        wire.ask(*with_reply(call, replies[-1]))

Values(n=1000, member="$long$i", count=2**62) gives other sizes and arguments.
"""
import dataclasses
import itertools
import random
import re

from kit import where

TABLE = where.SOURCE / "tests" / "command-examples.txt"
KEY = re.compile(r"@([a-z]+2?)?")
PLACEHOLDER = re.compile(r"\$([a-z]+)")
REPETITION = re.compile(r"(.*?)(?:(?:^| )(<<?)([^ ].*?)>>?(?: |$)(.*))?")
WORD = re.compile(r""""([^"]*)"|'([^']*)'|([^ ]+)""")
INDEXES = {"i": "\0", "j": "\1"}  # These characters stand for $i and $j while a command is expanded.
REPEATS_MAX = 300000  # A command has at most 1,048,576 arguments.
FILL_STEP = 1000  # Data of one command are created in parts of this many elements.
_tokens = itertools.count()


@dataclasses.dataclass(frozen=True)
class Example:
    text: str
    is_internal: bool = False

    @property
    def commands(self):
        return [command for command in self.text.split("; ") if command[0] != "@"]

    @property
    def names(self):
        """Returns the name of the last command, such as "xgroup", and its name as a subcommand, "xgroup|create"."""
        words = self.commands[-1].lower().split()
        return words[0], "|".join(words[:2])

    @property
    def data(self):
        """Returns the keys that must be created, without their @."""
        return tuple(sorted(set(KEY.findall(self.text)) - {"new", "new2"}))


def _read():
    data, defaults, examples = {}, {}, []
    for line in re.sub(r"\n +", " ", TABLE.read_text()).splitlines():
        if definition := re.fullmatch(r"([@$])([a-z]+) = (.*)", line):
            (data if definition[1] == "@" else defaults)[definition[2]] = definition[3]
        elif line and line[0] not in "#[":
            for text in line.split(" | "):
                plain = re.sub(r" \((no effect|random|internal)\)$", "", text)
                examples += [Example(plain.replace("@any", f"@{kind}"), text.endswith(" (internal)"))
                             for kind in (data["any"].split() if "@any" in text else [""])]
    return data, defaults, examples


DATA, DEFAULTS, ALL_EXAMPLES = _read()
EXAMPLES = [example for example in ALL_EXAMPLES if not example.is_internal]  # A client may send these.


class Values:
    """Values turns examples into calls. Its data have n elements, and the names of its keys begin with `prefix`.

    A keyword argument replaces a placeholder. Text may have several words and other placeholders. Bytes are one whole
    argument, and so is the result of a function, which gets the name of the key that is being created.
    """

    def __init__(self, n=4, prefix="", **placeholders):
        self.n, self.prefix = n, prefix
        self.placeholders = DEFAULTS | {"long": "7" * 5000, "token": lambda _: b"t%d" % next(_tokens)} | placeholders
        # All numbers have the same length, so that they sort alike as text. They also serve as bit offsets.
        self.number = f"{{:0{8 if n >= 1000 else len(str(n))}}}".format
        self.shuffled = random.Random(1).sample(range(n), n)

    def _text(self, text, values):
        def replace(found):
            value = values.get(found[1])
            if found[1] not in values and found[1] not in ("reply", "cursor"):
                raise ValueError(f"{TABLE.name} does not define {found[0]}, which it uses in: {text}")
            return self._text(str(value), values) if isinstance(value, (str, int)) else found[0]
        return PLACEHOLDER.sub(replace, text)

    def _words(self, text, key, values):
        text = self._text(KEY.sub(lambda found: self.prefix + (found[1] or key), text), values)
        words = [(double.replace("\\n", "\n") or single or plain) for double, single, plain in WORD.findall(text)]
        words = [values.get(word[1:], word) if word[:1] == "$" else word for word in words]
        return [word(key) if callable(word) else word for word in words]

    def expand(self, command, key="", indexes=None):
        """Returns the calls of one command of the table. There are several if the whole command is repeated."""
        def numbered(words, i, j):
            return [word if isinstance(word, bytes) else word.replace("\0", i).replace("\1", j).encode()
                    for word in words]

        def single(words):
            return [word if isinstance(word, bytes) else re.sub("[\0\1]", lambda _: next(unused), word).encode()
                    for word in words]

        head, bracket, inside, tail = REPETITION.fullmatch(command).groups("")
        indexes = range(int(self.placeholders["few"])) if bracket == "<<" else \
            indexes or range(min(self.n // 2, REPEATS_MAX))
        values, unused = self.placeholders | INDEXES | {"many": len(indexes)}, map(self.number, range(self.n))
        head, inside, tail = (self._words(part, key, values) for part in (head, inside, tail))
        repeats = [numbered(inside, self.number(self.shuffled[i]), self.number(i)) for i in indexes] if inside else []
        return [single(head) + [word for words in repeats for word in words] + single(tail)] if head else repeats

    def create(self, key, rewrite=lambda command: command):
        """Returns the calls that create the data of a key, such as "hash" or "hash2"."""
        if key.rstrip("2") not in DATA:
            raise ValueError(f"{TABLE.name} uses the key @{key}, but does not define its data")
        commands = list(map(rewrite, DATA[key.rstrip("2")].split("; ")))
        step = FILL_STEP if len(commands) == 1 and "<" in commands[0] else self.n
        calls = [call for command in commands for start in range(0, self.n, step)
                 for call in self.expand(command, key, range(start, min(start + step, self.n)))]
        return calls + (self.expand("EXPIRE @ 5000", key) if key.endswith("2") else [])

    def calls(self, example):
        """Returns the calls that create the example's data, and then the example's own calls."""
        return [*(call for key in example.data for call in self.create(key)),
                *(call for command in example.commands for call in self.expand(command))]


def with_reply(call, reply):
    """Replaces $reply and $cursor in a call."""
    parts = reply if isinstance(reply, list) and reply else [reply]
    return [{b"$reply": parts[-1], b"$cursor": parts[0]}.get(word, word) if len(word) < 8 else word for word in call]


def send(ask, calls):
    """Sends each call with ask(*words), and returns the replies."""
    replies = [None]
    for call in calls:
        replies.append(ask(*with_reply(call, replies[-1])))
    return replies[1:]


def large_values(n):
    """Returns the values for collections of n elements, where n is at least 1,000. A string has about 128 n bytes."""
    rng, n_bytes = random.Random(1), 128 * n
    big = rng.randbytes(min(n_bytes, 1 << 20)) * (n_bytes >> 20 or 1)
    document = b",".join(b'{"id":%d,"name":"member:%08d"}' % (i, i) for i in rng.sample(range(n), n))
    return Values(n, value="value:$i", member="member:$i", string=big,
                  text=lambda key: bytes(random.Random(key).choices(b"ACGT", k=int((20 * n) ** .5))),
                  document=b"[%s]" % document, count=n // 2, most=n * 9 // 10, few=n // 100,
                  middle=f"(member:{n // 2:08}", bits=8 * n_bytes - 8, capacity=n_bytes // 2, newcas="")
