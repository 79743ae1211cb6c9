"""This module has the clients and the checks of the sources `rows` and `feed`, which database.py describes."""
import collections
import contextlib
import itertools

from kit.cluster import as_map
from kit.oracle import piece
from kit.wire import Closed, command
from randomized import greedy, operation, workload
from randomized.client import failed, is_transient, is_unknown
from randomized.configurations import SCRATCH, STATE
from randomized.database import N_BULK_ROWS, NAME_BYTES, has_sources
from randomized.deployment import control, info
from randomized.greedy_clients import ABORTS, crowd
from randomized.model import REJECTED, Row, is_rejected, now
from randomized.workloads import SET_ALL, read_registers

LETTERS = "loom:dead-letter"
# Each of these commands must fail, in the database that it begins with.
INTRUSIONS = [
    *((STATE, *line.split()) for line in (
        "KEYS *", "SCAN 0", "RANDOMKEY", "FLUSHDB", "SET a 1", f"DEL {LETTERS}", f"XADD {LETTERS} * a 1",
        f"XTRIM {LETTERS} MAXLEN 0", f"DUMP {LETTERS}", f"MOVE {LETTERS} {SCRATCH}", "LOOM.ONCE token SET a 1",
        "LOOM.SOURCE a remove 0 0 a", "BLPOP a 0.01")),
    (STATE, "EVAL", "return redis.call('KEYS', '*')", 0),
    (SCRATCH, "EVAL", f"redis.call('SELECT', {STATE}) return redis.call('SET', KEYS[1], 1)", 1, "a"),
    (SCRATCH, "SWAPDB", SCRATCH, STATE), (SCRATCH, "MOVE", "a", STATE), (SCRATCH, "COPY", "a", "a", "DB", STATE)]
_steps = itertools.count()


def writes_rows(config):
    return config.source_DOT_rows__write


def writes_behind(config):
    return config.source_DOT_rows__write == "behind"


# --- the rows that the cache writes ---

def write_rows(run, client, some, value, way):
    config, db, keys, began = run.config, some[0].db, [row.key for row in some], now()
    match way:
        case "SET" | "GETSET":
            replies = client.pipeline(db, [(way, key, value) for key in keys])
        case "MSET":
            replies = client.ask(db, "MSET", *(word for key in keys for word in (key, value)))
        case "EXEC":
            replies = client.transaction(db, [("SET", key, value) for key in keys])
        case "EVAL":
            replies = client.ask(db, "EVAL", SET_ALL, len(keys), *keys, value)
        case _:
            replies, value = client.pipeline(db, [(way, key) for key in keys]), None
    is_several = len(some) > 1 and way in ("MSET", "EXEC", "EVAL")
    for row, reply in zip(some, replies if isinstance(replies, list) else [replies] * len(some), strict=True):
        row.events.append(f"{run.clock()} {way} of {value and value[:12]} at {client.node.name}: {str(reply)[:150]}")
        if failed(reply):
            assert is_transient(reply) or is_several and "must use no other key" in reply, \
                f"unexpected error: {row.events[-1]}"
        elif way.startswith("GET"):
            row.read(reply, began)
        if value is None and config.source_DOT_rows__delete_rows != "true":
            continue  # Only the cached copy is gone.
        if is_unknown(reply):
            row.may_have_written(value)
        elif not failed(reply):
            assert writes_behind(config) or not (is_several or is_rejected(value)), \
                f"a write-through of several rows or of a rejected value has succeeded: {row.events[-1]}"
            row.acknowledge(value, began)
            run.count("checked", "writes of rows")


def read_rows(run, client, some):
    is_read = read_registers(run, client, some)
    run.count("checked", "reads of rows", is_read * len(some))
    return is_read


@workload(when=writes_rows)
def rows(run, client):
    """Only the last row of each hash tag gets values that the database rejects, because they weaken its model."""
    rng, db = client.rng, run.config.source_DOT_rows__database
    slots = [[Row(run.model, db, f"rows:{{{tag}}}{i}") for i in range(3)] for tag in range(15)]
    while True:
        slot = slots[client.size(1, len(slots)) - 1]
        some, way = rng.sample(slot, rng.choice((1, 1, 1, 2, 3))), rng.choice(("SET", "GETSET", "MSET", "EXEC", "EVAL"))
        action = rng.random()
        if action < 0.3:
            write_rows(run, client, some, piece(0, next(_steps), client.size(10, 30_000)), way)
        elif action < 0.34:
            write_rows(run, client, slot[-1:], REJECTED + piece(0, next(_steps)), way)
        elif action < 0.45:
            write_rows(run, client, some, None, rng.choice(("DEL", "UNLINK", "GETDEL")))
        elif action < 0.5:
            client.ask(db, "PEXPIRE", some[0].key, 0)  # This has the effect of an eviction.
        elif action < 0.52:
            reply = client.ask(db, "SET", some[0].key, "lock", "PX", 50)
            assert failed(reply), f"a row got an expiry: {some[0].key}"
        elif not read_rows(run, client, some) or rng.random() < 0.2:
            client.close()
        yield 0.01


def collect_letters(run, client):
    """Notes and discards the dead letters, and returns them."""
    reply = client.ask(STATE, "XRANGE", LETTERS, "-", "+")
    assert not failed(reply) or is_transient(reply), f"unexpected error: reading the dead letters: {reply}"
    letters = {} if failed(reply) else {name: dict(zip(flat[::2], flat[1::2])) for name, flat in reply}
    for letter in letters.values():
        assert is_rejected(letter.get(b"value")), f"a valid write is a dead letter: {str(letter)[:600]}"
        run.model.dead_values.add(letter[b"value"])
    if letters:
        run.count("checked", "dead letters", len(letters))
        client.ask(STATE, "LOOM.DISCARD", LETTERS, *letters)
    return list(letters.values())


@workload(when=writes_behind)
def dead_letters(run, client):
    """A letter that is tried again must neither replace a later write nor become visible."""
    while True:
        for letter in collect_letters(run, client)[:2]:
            client.ask(STATE, "LOOM.REQUEUE", letter[b"record"], letter[b"version"], letter[b"value"])
            client.ask(STATE, "LOOM.QUEUED", letter[b"record"])
        client.close()
        yield 2


@contextlib.contextmanager
def delaying_writes(run, client):
    """Leaves some writes pending inside run.quiet(). The value is a function that lets the database take them."""
    with contextlib.ExitStack() as stack:
        if writes_behind(run.config):
            stack.enter_context(run.deployment.database.cursor()).execute("BEGIN; LOCK items IN SHARE MODE")
            for row in client.rng.sample(run.model.rows, 10):
                write_rows(run, client, [row], piece(0, next(_steps)), "SET")
        yield stack.close


def configure(run, client, name, key, value):
    run.until(lambda: [control(client.any_node(), "config", "set", f"source.{name}.{key}", value)],
              f"source.{name}.{key} to be '{value}'")


@contextlib.contextmanager
def sources_off(run, client):
    for name in run.config.source_names:
        configure(run, client, name, "prefix", "")
    yield
    for name in run.config.source_names:
        configure(run, client, name, "prefix", run.config.of_source(name, "prefix"))


@operation(when=writes_rows)
def reconfigure_rows(run, client):
    """The model of write-behind also holds for write-through, but not the reverse."""
    changes = [("listen", "false" if run.config.source_DOT_rows__listen == "true" else "true"), ("write", "through")]
    key, value = changes[client.rng.randrange(2) if writes_behind(run.config) else 0]
    for _ in range(client.rng.randint(1, 4)):
        for one in value, run.config.of_source("rows", key):
            configure(run, client, "rows", key, one)
            run.sleep(client.rng.uniform(0, 1))


# --- the rows that another program writes ---

def read_feed(run, client, some):
    """Returns the values, or None after an error."""
    db, keys, began = run.config.source_DOT_feed__database, [row.key for row in some], now()
    is_hash = run.config.source_DOT_feed__type == "hash"
    if is_hash:
        replies = client.pipeline(db, [("HGETALL", key) for key in keys])
    elif isinstance(replies := client.ask(db, "MGET" if keys[1:] else "GET", *keys), (bytes, str, type(None))):
        replies = [replies]
    for error in filter(failed, replies):
        assert is_transient(error), f"unexpected error: reading {keys}: {error}"
        return None
    values = [as_map(reply)["value"].encode() if reply else None for reply in replies] if is_hash else replies
    for row, value in zip(some, values, strict=True):
        row.read(value, began, f"{run.clock()} at {client.node.name}")
    run.count("checked", "reads of the feed", len(some))
    return values


@workload(when=has_sources)
def feed_writer(run, client):
    write = run.deployment.database.outside_writer()
    while True:
        row = client.rng.choice(run.model.feed)
        value = piece(1, next(_steps), client.size(10, 30_000)) if client.rng.random() < 0.8 else None
        row.change(value, lambda: write(row.key.removeprefix("feed:"), value))
        yield 0.2


@workload(when=has_sources)
def feed_reader(run, client):
    while True:
        some = client.rng.sample(run.model.feed, client.rng.choice((1, 1, 4)))
        if read_feed(run, client, some) is None or client.rng.random() < 0.1:
            client.close()
        yield 0.02


@operation(when=lambda config: config.source_DOT_feed__listen == "true")
def track_changed_row(run, client):
    """A client-side cache must learn of a change in the database, or lose its connection."""
    name, write = f"bulk-tracked{next(_steps)}", run.deployment.database.outside_writer()
    read = ("HGETALL" if run.config.source_DOT_feed__type == "hash" else "GET", f"feed:{name}")
    if client.rng.random() < 0.7:
        run.until(lambda: write(name, b"old"), "a write to the database")
    with contextlib.suppress(Closed, ConnectionError), client.any_node().wire(limit_s=60) as wire:
        for words in ("SELECT", run.config.source_DOT_feed__database), ("HELLO", 3), ("CLIENT", "TRACKING", "ON"), read:
            if failed(reply := wire.ask(*words)) or "invalidate" in str(reply):
                return False
        run.until(lambda: write(name, b"new"), "a write to the database")
        try:
            assert "invalidate" in str(reply := wire.reply()), f"unexpected reply: {reply}"
        except TimeoutError:
            raise AssertionError(f"a client-side cache keeps the changed row {name}") from None
    return True


# --- hostile clients ---

@workload(when=has_sources)
def intruder(run, client):
    for db, *words in itertools.cycle(INTRUSIONS):
        reply = client.ask(db, *words)
        assert failed(reply), f"a client has reached the state database: {words} at {client.node.name}: {reply}"
        client.close()
        yield 0.1


@operation(when=has_sources)
def forbidden_rows(run, client):
    """The models would notice a write of a user who has no right to the keys."""
    if failed(client.ask(SCRATCH, "ACL", "SETUSER", "outsider", "on", "nopass", "~other:*", "+@all")):
        return False
    for row in client.rng.sample([*run.model.rows, *run.model.feed], 5):
        if client.connect(row.db) and client.ask(row.db, "AUTH", "outsider", "any") == "OK" and client.wire:
            replies = client.pipeline(row.db, [("GET", row.key), ("SET", row.key, "forged"), ("DEL", row.key),
                                               ("EVAL", "return redis.call('SET', ARGV[1], 'forged')", 0, row.key)])
            assert all(map(failed, replies)), f"a user has reached a forbidden row: {row.key}: {replies}"
    return True


@greedy(when=has_sources)
def many_misses(run, client):
    """Requests far more rows than fit in the memory, and as many that do not exist."""
    rng = client.rng
    keys = [f"feed:bulk{rng.randrange(2 * N_BULK_ROWS)}" for _ in range(client.size(10, 1000))]
    reads = rng.choice(([("EXISTS", *keys)], [("TTL", key) for key in keys], [("DUMP", key) for key in keys],
                        [("MULTI",), *(("TYPE", key) for key in keys), ("EXEC",)]))
    crowd(run, client, client.size(1, 300),
          b"".join(command(*words) for words in [("SELECT", run.config.source_DOT_feed__database), *reads]))


@greedy(when=writes_rows)
def many_row_writers(run, client):
    """Fills the backlog, or makes many clients wait for the same rows."""
    n, value = client.size(2, 200), "x" * client.size(100, 300_000)
    writes = [("SET", f"rows:bulk{i}", value) for i in range(min(1 + run.max_memory // 2 // n // len(value), 200))]
    crowd(run, client, n,
          b"".join(command(*words) for words in [("SELECT", run.config.source_DOT_rows__database), *writes]))


@greedy(when=writes_rows)
def aborted_write_of_row(run, client):
    row = client.rng.choice(run.model.rows)
    script = f"redis.pcall('SET', KEYS[1], 'aborted') {client.rng.choice(ABORTS)}"
    assert failed(reply := client.ask(row.db, "EVAL", script, 1, row.key)), f"unexpected reply: {script}: {reply}"


# --- the final checks ---

def check_rows(run, client):
    run.until(lambda: not collect_letters(run, client) and run.deployment.has_stored_all()
              and not any(info(node)["source_dead_letters_exist"] for node in run.deployment.nodes()),
              "the dead letters to be discarded")
    stored = collections.defaultdict(list)
    with run.deployment.database.cursor() as cursor:
        cursor.execute("SELECT 'rows:' || id, value FROM items WHERE value IS NOT NULL AND id NOT LIKE 'bulk%'")
        values = {key: value.encode() for key, value in cursor}
        cursor.execute("SELECT 'rows:' || id, name FROM audit")
        for key, name in cursor:
            stored[key].append(name.encode())
    for row in run.model.rows:
        row.events.append("The last value is that of the database.")
        row.check_stored(values.get(row.key), stored[row.key], NAME_BYTES)
        run.count("checked", "stored writes", len(stored[row.key]))
    for node, row in itertools.product(run.deployment.nodes(), run.model.rows):
        run.until(lambda: (client.node is node or client.connect(row.db, node)) and read_rows(run, client, [row]),
                  f"a row at {node.name}")


def check_feed(run, client):
    for node in run.deployment.nodes():
        run.until(lambda: client.connect(run.config.source_DOT_feed__database, node), f"a connection to {node.name}")
        for row in run.model.feed:
            run.until(lambda: (values := read_feed(run, client, [row])) and row.is_current(values[0]),
                      f"the current value of {row.key} at {node.name}")
