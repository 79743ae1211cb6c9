"""This suite sends random requests to the memcached port and to Debian's memcached, and compares the responses' bytes.

memcached gets one request at a time. LoomCache gets the same requests as a pipeline that is split at random positions.
memcached_differences.py lists the accepted differences. The variable MEMCACHED may name another memcached program.
"""
import collections
import concurrent.futures
import contextlib
import random
import re
import time

import pytest
from memcached_differences import DIFFERENCES, NOT_DRAWN, Step, may_be_misread
from memcached_requests import Generator, overwrite

from kit import where
from kit.durable import NO_SYNC
from kit.memcached import PORT, Connection, Packet, connect, packet, start_memcached
from kit.modes import MODES, on
from kit.wire import Closed

END_OPAQUE = 2**32 - 1  # No drawn request has this value.
CAS_IN_LINE = re.compile(rb"(?:VALUE [^ ]+ \d+ \d+ |(?:VA|HD|NS|EX|NF)(?: [^ ]+)*? c)(\d+)")
TTL_IN_LINE = re.compile(rb"(?:VA|HD)(?: [^ ]+)*? t(\d+)")


def take_number(pattern, response):
    """Returns a number of a line, or None, and the response without it."""
    found = pattern.match(response.line)
    if not found:
        return None, response
    return int(found[1]), response._replace(line=response.line[:found.start(1)] + response.line[found.end(1):])


def take_cas(response):
    return (response.cas, response._replace(cas=0)) if isinstance(response, Packet) \
        else take_number(CAS_IN_LINE, response)


def take_ttl(response):
    return (None, response) if isinstance(response, Packet) else take_number(TTL_IN_LINE, response)


def short(thing):
    text = re.sub("k{200,}", lambda found: f"<{len(found[0])} times k>", repr(thing))
    return text if len(text) < 500 else f"{text[:400]}...{text[-80:]}"


class Comparison:
    def __init__(self, nodes, port, seed):
        self.nodes, self.port, self.seed, self.rng = nodes, port, seed, random.Random(seed)
        self.cas_of = collections.defaultdict(dict)  # For each key, this maps memcached's numbers to LoomCache's.
        self.history, self.began = [], time.monotonic()
        self.observer = Connection(port)
        with Connection(port) as control:
            version = tuple(map(int, control.request("version").line.split()[1].split(b".")))
            control.request("set first 0 0 1", b"1")  # No later item has the CAS number 1.
        self.generator = Generator(self.rng, version, lambda key: sorted(self.cas_of[key].items())[-4:])

    @staticmethod
    def ending(is_binary):
        """Returns a request without an effect, whose response shows that all earlier responses have arrived."""
        return packet("noop", opaque=END_OPAQUE) if is_binary else b"mn\r\n"

    @staticmethod
    def responses(connection, is_binary):
        """Returns the responses before that of ending(). The last is None if the server has closed the connection."""
        found = []
        with contextlib.suppress(Closed):
            while True:
                response = connection.packet() if is_binary else connection.text()
                if response.opaque == END_OPAQUE if is_binary else response.line == b"MN":
                    return found
                found.append(response)
        return [*found, None]

    @staticmethod
    def send_in_parts(connection, data, cuts):
        with contextlib.suppress(ConnectionError):
            for begin, end in zip([0, *cuts], [*cuts, len(data)]):
                connection.send(data[begin:end])
                time.sleep(0.0002)  # The node probably reads each part on its own.

    def cuts(self, forms):
        """Returns positions in the pipeline. Most are near the beginning or the end of a request."""
        cuts, at = set(), 0
        for form in forms:
            if self.rng.random() < 0.2:
                near = self.rng.randrange(min(len(form), 40))
                cuts.add(at + self.rng.choice((near, len(form) - 1 - near % 3, self.rng.randrange(len(form)))))
            at += len(form)
        return sorted(cut for cut in cuts if cut > 0)

    def is_same_cas(self, key, theirs, ours):
        """The numbers of a key must change at the same moments, and in the same direction."""
        if not theirs or not ours:
            return theirs == ours
        known = self.cas_of[key]
        if theirs in known:
            return known[theirs] == ours
        is_newer = ours > max(known.values(), default=0)
        known[theirs] = ours
        return is_newer

    def is_same(self, request, theirs, ours):
        if theirs is None or ours is None:
            return theirs is ours
        key = theirs.line.split(b" ")[1] if getattr(theirs, "line", b"").startswith(b"VALUE ") else request.key
        (their_cas, theirs), (our_cas, ours) = take_cas(theirs), take_cas(ours)
        (their_ttl, theirs), (our_ttl, ours) = take_ttl(theirs), take_ttl(ours)
        slack_s = 3 + time.monotonic() - self.began
        return (theirs == ours and self.is_same_cas(key, their_cas, our_cas)
                and abs((their_ttl or 0) - (our_ttl or 0)) <= slack_s)

    def number_of(self, request):
        """Returns the data that memcached holds for the key of an arithmetic request."""
        if not re.match(b"incr|decr|ma$", b"".join(request.words[:1])) or len(request.key) > 250:
            return b""
        self.observer.send(packet("get", request.key))
        response = self.observer.packet()
        return b"" if response.status else response.value

    def ask_memcached(self, control, request, is_binary):
        """Returns the request with the responses that LoomCache must give, and perhaps a set of its key."""
        before = self.number_of(request)
        control.send(request.forms[0] + self.ending(is_binary))
        responses = self.responses(control, is_binary)
        step = Step(request, responses, before, self.number_of(request))
        if may_be_misread(step) and None not in responses:
            return self.ask_memcached(control, overwrite(request.key, is_binary), is_binary)
        has_diverged = [function(step) for function in DIFFERENCES.values()]
        if any(has_diverged) and None not in responses and len(request.key) <= 250:
            return [(request, responses), *self.ask_memcached(control, overwrite(request.key, is_binary), is_binary)]
        return [(request, responses)]

    def compare_pipeline(self, pool, control, connection, draw, is_binary):
        """Returns False if the connections are closed."""
        steps, end = [], self.ending(is_binary)
        for _ in range(self.rng.choice((1, 3, 10, 30))):
            steps += self.ask_memcached(control, draw(), is_binary)
            if None in steps[-1][1]:
                break
        self.history += steps
        forms = [request.forms[1] for request, _ in steps]
        expected = [(request, response) for request, responses in steps for response in responses]
        sender = pool.submit(self.send_in_parts, connection, b"".join(forms) + end, self.cuts(forms))
        found = self.responses(connection, is_binary)
        sender.result()
        for (request, theirs), ours in zip([*expected, (steps[-1][0], "nothing")], [*found, "nothing"]):
            if not (theirs == ours if "nothing" in (theirs, ours) else self.is_same(request, theirs, ours)):
                self.fail(request, theirs, ours)
        return None not in found

    def fail(self, request, theirs, ours):
        at = next(i for i, (one, _) in enumerate(self.history) if one is request)
        earlier = [f"{short(one.forms[0])} -> {short(responses)}"
                   for i, (one, responses) in enumerate(self.history[:at]) if one.key == request.key or i >= at - 2]
        pytest.fail("\n".join([f"seed {self.seed}, after:", *earlier[-8:], f"request:   {short(request.forms[1])}",
                               f"memcached: {short(theirs)}", f"LoomCache: {short(ours)}"]), pytrace=False)

    def run(self, n_requests):
        """Each connection goes to a random node, and uses one protocol or mixes text and meta. All share the items."""
        generator, rng = self.generator, self.rng
        draws = [generator.binary, lambda: generator.text(False), lambda: generator.text(True),
                 lambda: generator.text(rng.random() < 0.5)]
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            while len(self.history) < n_requests:
                draws.append(draw := draws.pop(0))
                is_binary = draw == generator.binary
                with Connection(self.port) as control, connect(rng.choice(self.nodes)) as connection:
                    for one in control, connection:  # The first byte of a connection selects its protocol.
                        one.send(self.ending(is_binary))
                        assert self.responses(one, is_binary) == []
                    all(self.compare_pipeline(pool, control, connection, draw, is_binary) for _ in range(8))


def test_the_guide_states_each_difference():
    guide = " ".join((where.SOURCE / "docs/guides/memcached.md").read_text().split())
    assert [quotation for quotation in (*DIFFERENCES, *NOT_DRAWN) if quotation not in guide] == []


@on(slow=MODES, **PORT, **NO_SYNC)
def test_random_requests(scene, mode, start_all):
    Comparison(start_all(), start_memcached(scene), mode.name).run(1500)


@on(long=MODES, **PORT, **NO_SYNC)
def test_random_requests_at_length(scene, start_all):
    Comparison(start_all(), start_memcached(scene), random.randrange(10**9)).run(30_000)
