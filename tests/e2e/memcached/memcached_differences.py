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
    "Expiry times may lie beyond 2038.",
    "A negative number is never a counter.",
    "The key is returned in the encoding of the request.",
    "The counters of commands cover the memcached clients of this node",
    "`h` and `l` are approximate",
    "A delay is refused with persistence",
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


@difference("Any other server error closes the connection")
def oversized_item(step):
    """memcached hides that it has refused the item, and keeps the old one."""
    words = step.request.words
    if len(step.request.forms[0]) > 2**20 and len(words) > 5 and words[0] != b"set" and words[-1] == b"noreply":
        step.responses[:] = [None]
    return False


@difference("The data of a refused storage command are never taken for a command.")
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
