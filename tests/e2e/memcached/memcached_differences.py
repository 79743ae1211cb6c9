"""This module lists all differences from memcached that test_memcached_comparison.py accepts.

Each function changes memcached's responses to a request into those that LoomCache must give. It returns True if the two
servers may now hold different items, and the comparison then overwrites both. Its decorator quotes the guide.
"""
import collections
import re

from kit.memcached import Text

# For an arithmetic request, `before` and `after` are the data of memcached's item. Otherwise they are empty.
Step = collections.namedtuple("Step", "request responses before after")
DIFFERENCES = {}

# The comparison draws no request that would show these differences.
NOT_DRAWN = [
    "The limit counts only the data, without the key and the header.",
    "Flags beyond 32 bits are refused instead of truncated, and expiry times may lie beyond 2038.",
    "A negative number is never a counter.",
    "The key is returned in the encoding of the request.",
    "The counters of commands cover the memcached clients of this node",
    "A response omits `h` and `l`",
    "`flush_all` with a delay; the flag `u` of `mg`; `me`;",
    "`version` returns 1.6.18. The newer meta flags also work",
]


def may_be_misread(step):
    """Returns True if the comparison must drop a request because of a fault in memcached's parser of large numbers.

    That parser wraps a number below -2^63 around. For one above 2^63, it looks for a minus sign beyond the item's end.
    """
    found = re.match(rb"\s*([-+]?)\d{19}", step.before)
    return found and (found[1] == b"-" or step.after == step.before)


def difference(quotation):
    return lambda function: DIFFERENCES.setdefault(quotation, function)


def change_line(responses, pattern, replacement):
    """Returns True if the line of the first response has changed."""
    if not responses or not isinstance(responses[0], Text):
        return False
    line, n = re.subn(pattern, replacement, responses[0].line)
    responses[0] = responses[0]._replace(line=line)
    return n > 0


@difference("A refused storage command keeps the old value")
def oversized_item(step):
    """memcached deletes the old item, but bad input changes nothing in LoomCache."""
    return len(step.request.forms[0]) > 2**20


@difference("its data are never taken for a command")
def data_of_a_malformed_line(step):
    """memcached executes the data, which would let the value of an invalid key inject a command."""
    words, lines = step.request.words, [getattr(one, "line", None) for one in step.responses]
    length = words[2:3] if words[:1] == [b"ms"] else words[4:5]
    if length == [b"3"] and step.request.forms[0].endswith(b"\nvvv\r\n") \
            and lines in ([b"ERROR"], [b"CLIENT_ERROR bad command line format", b"ERROR"]):
        step.responses.pop()
    return False


@difference("An opaque token that is too long refuses the whole request")
def long_opaque(step):
    """memcached checks the length only after it has changed the item."""
    if [len(word) > 32 for word in step.request.words[2:] if word[:1] == b"O"] != [True]:
        return False
    step.responses[:] = [Text(b"CLIENT_ERROR opaque token too long", None)]
    return True


@difference("`decr` does not pad a value with spaces. `incr` and `decr` always keep an item stale.")
def length_of_a_number(step):
    """memcached pads a shorter number and forgets the state of a longer one, unless another client is reading it."""
    return step.after.endswith(b" ") or 0 < len(step.before) != len(step.after)


@difference("Any other `mg` is read-only, and with `v` it misses a stale item that has no lease.")
def lease_for_a_read(step):
    """Otherwise every mg would be a write, and no replica could answer it."""
    words = step.request.words
    if words[:1] != [b"mg"] or any(word[:1] in b"NRTc" for word in words[2:]) \
            or not change_line(step.responses, rb" W$", b""):
        return False
    if step.responses[0].data is not None:
        kept = [word for word in step.responses[0].line.split(b" ")[2:] if word[:1] in b"kOb"]
        is_quiet = any(word[:1] == b"q" for word in words[2:])
        step.responses[:1] = [] if is_quiet else [Text(b" ".join([b"EN", *kept]), None)]
    return True


@difference("`t` is 0 for an item that the same request expires")
def ttl_in_the_past(step):
    """memcached returns a negative number as an unsigned one."""
    change_line(step.responses, rb" t429\d{7}\b", b" t0")
    return False


@difference("`md` with `x` always changes the CAS number")
def cas_of_an_emptied_item(step):
    """memcached keeps the number unless the item also becomes stale, so a cas would not notice the change."""
    words = step.request.words
    return words[:1] == [b"md"] and b"x" in words[2:] and b"I" not in words[2:]
