"""This module has the clients of the memcached port. Their items are registers that also have flags and CAS numbers."""
import contextlib
import itertools
import struct
import zlib

from kit import memcached
from kit.oracle import Violation, piece, show
from kit.pressure import noise
from kit.wire import Closed, Refused
from randomized import greedy, workload
from randomized.client import REPLY_S, is_transient, is_unknown
from randomized.greedy_clients import crowd
from randomized.model import Register, now

FAILURES = (Closed, OSError, memcached.ServerError)


class Item(Register):
    """An Item's flags are the checksum of its value. A value keeps its CAS number through every fault and operation."""

    def __init__(self, model, key):
        super().__init__(model, model.config.protocol_DOT_memcached__database, key)
        model.items.append(model.registers.pop())
        self.cas = self.value_of_cas = self.outdated_cas = None

    def read_item(self, item, began):
        self.read(item and item.data, began)
        if item is None:
            return
        is_new = item.data != self.value_of_cas
        if item.flags != zlib.crc32(item.data) or is_new == (item.cas == self.cas):
            raise Violation("\n".join([f"an item has wrong flags or a wrong CAS number: {self.key}: {show(item.data)}, "
                                       f"{item.flags}, {item.cas} after {self.cas}", *self.events]))
        if is_new:
            self.outdated_cas, self.cas, self.value_of_cas = self.cas, item.cas, item.data


def as_reply(error):
    """Returns the error that a Redis client would have got."""
    if not isinstance(error, memcached.ServerError):
        return Refused(f"UNCERTAIN {error!r}")
    if str(error) == memcached.REFUSAL.decode():
        return Refused(f"UNSENT {error}")
    return Refused("OOM" if "out of memory" in str(error).lower() else error)


def get_with_meta(connection, key):
    line, data = connection.request(f"mg {key} f c v")
    return None if line == b"EN" else memcached.Item(data, *(int(word[1:]) for word in line.split()[2:]))


def ask_binary(connection, request):
    connection.send(request)
    response = connection.packet()
    if response.status > 1:
        raise memcached.ServerError(response.value.decode())
    return response


def get_with_binary(connection, key):
    response = ask_binary(connection, memcached.packet("get", key.encode()))
    return None if response.status else memcached.Item(response.value, *struct.unpack(">I", response.extras),
                                                       response.cas)


def read(run, connection, item, get):
    began = now()
    item.read_item(get(connection, item.key), began)
    run.count("checked", "reads of items")


def send_write(connection, item, way, value):
    """Returns the response in the words of the text protocol."""
    key, flags = item.key, zlib.crc32(value)
    if way == "binary":
        request = memcached.packet("set", key.encode(), struct.pack(">II", flags, 0), value)
        return b"STORED" if ask_binary(connection, request).status == 0 else None
    return connection.request(*{
        "set": (f"set {key} {flags} 0 {len(value)}", value), "ms": (f"ms {key} {len(value)} F{flags}", value),
        "cas": (f"cas {key} {flags} 0 {len(value)} {item.cas}", value), "delete": (f"delete {key}",),
        "outdated cas": (f"cas {key} {flags} 0 {len(value)} {item.outdated_cas or 1}", value)}[way]).line


def write(run, connection, item, way, value):
    """A cas that follows a read must succeed, unless another write or a loss may have come between."""
    began, result = now(), None if way == "delete" else value
    try:
        line = send_write(connection, item, way, value)
    except FAILURES as error:
        item.events.append(f"{run.clock()} {way} of {value[:12]}: {error!r}")
        if is_unknown(as_reply(error)) and way != "outdated cas":
            item.unknown.append(result)
        raise
    item.events.append(f"{run.clock()} {way} of {value[:12]}: {line}")
    if line in (b"STORED", b"HD", b"DELETED") and way != "outdated cas":
        item.wrote(result, began)
        run.count("checked", "writes of items")
    elif line == b"NOT_FOUND":
        item.read(None, began)
    else:
        assert line == b"EXISTS" and (way != "cas" or item.unknown or item.value != item.value_of_cas), \
            "\n".join([f"unexpected reply: {item.key}", *item.events])


@contextlib.contextmanager
def connected(client, node):
    """Yields a connection or None. An error that a fault or a limit can cause ends the block."""
    try:
        connection = memcached.connect(node, limit_s=REPLY_S)
    except OSError:
        connection = None
    with connection or contextlib.nullcontext():
        try:
            yield connection
        except FAILURES as error:
            assert is_transient(as_reply(error)), f"unexpected error at the memcached port of {node.name}: {error}"
            client.count(None, as_reply(error))


@workload
def memcached_items(run, client):
    """Each connection goes to a random node, and lasts for a few requests in one protocol."""
    rng, steps = client.rng, itertools.count()
    items = [Item(run.model, f"kept:item:{i}") for i in range(100)]
    while True:
        get, ways = rng.choice(((memcached.Connection.gets, ("set", "cas", "cas", "outdated cas", "delete")),
                                (get_with_meta, ("ms",)), (get_with_binary, ("binary",))))
        with connected(client, client.any_node()) as connection:
            for _ in range(8 if connection else 0):
                item, way = items[client.size(1, len(items)) - 1], rng.choice(ways)
                if way == "cas" or rng.random() < 0.7:
                    read(run, connection, item, get)
                if rng.random() < 0.5 and (item.cas or way != "cas"):
                    write(run, connection, item, way, piece(0, next(steps), client.size(1, 30_000)))
                yield 0.015
        yield 0.015


@greedy
def greedy_memcached_clients(run, client):
    """The clients request a large item without reading, or send writes that are large or never finished."""
    n, value = client.size(4, 500), noise(client.size(4000, 1_000_000))
    store = b"set large 0 0 %d\r\n%s\r\n" % (len(value), value)
    n_gets = 1 + 3 * run.deployment.limit_bytes // n // len(value)
    with connected(client, client.any_node()) as connection:
        if connection:
            connection.request(f"set large 0 0 {len(value)}", value)
    crowd(run, client, n, client.rng.choice((
        b"get" + b" large" * n_gets + b"\r\n", b"mg large v\r\n" * n_gets, memcached.packet("getq", b"large") * n_gets,
        store[:-9], store * (1 + run.max_memory // n // len(store)))), port_of=lambda node: node.memcached_port)
    client.ask(run.config.protocol_DOT_memcached__database, "DEL", "large")


def check_items(run, client):
    def has_read_all(node):
        with connected(client, node) as connection:
            for item in run.model.items if connection else ():
                read(run, connection, item, memcached.Connection.gets)
            return connection
        return False
    for node in run.deployment.nodes():
        run.until(lambda node=node: has_read_all(node), f"the items at {node.name}")
