"""This module has the clients that run all the time. Each yields the number of seconds until its next step."""
import collections
import importlib
import itertools
import re
import time

from compare_redis import TYPES, Differs

from kit.command_examples import EXAMPLES, Values, with_reply
from kit.oracle import piece
from kit.pressure import MIB, noise
from randomized import workload
from randomized.client import failed, is_transient, is_unknown
from randomized.commands import SESSIONS
from randomized.comparison import compare_with_valkey, drawn
from randomized.configurations import FLUSHED, MAIN, MODELED, OTHER_SCRATCH, QUEUE, SCRATCH
from randomized.model import Document, Register, now

SET_ALL = "for _, key in ipairs(KEYS) do redis.call('SET', key, ARGV[1]) end return {ok = 'OK'}"
SET_UNDECLARED = "for i = 2, #ARGV do redis.call('SET', ARGV[i], ARGV[1]) end return {ok = 'OK'}"


def read_registers(run, client, some):
    """Reads registers of one database, and returns True if the node replied with their values."""
    began, keys = now(), [register.key for register in some]
    reply = client.ask(some[0].db, "MGET" if keys[1:] else "GET", *keys)
    if failed(reply):
        assert is_transient(reply), f"unexpected error: reading {keys}: {reply}"
        return False
    for register, value in zip(some, reply if keys[1:] else [reply], strict=True):
        assert not failed(value), f"an error in the place of a value: reading {keys}: {value}"
        register.read(value, began)
    run.count("checked", "reads", len(some))
    return True


def write_registers(run, client, some, value):
    db, keys, began = some[0].db, [register.key for register in some], now()
    sets, sent = [("SET", key, value) for key in keys], time.monotonic()
    way = client.rng.choice(("SET", "MSET", "EXEC", "EVAL", "EVAL without keys", "DEL"))
    match way:
        case "SET":
            reply = client.pipeline(db, sets)
        case "MSET":
            reply = client.ask(db, "MSET", *(word for key in keys for word in (key, value)))
        case "EXEC":
            reply = client.transaction(db, sets)
        case "EVAL":
            reply = client.ask(db, "EVAL", SET_ALL, len(keys), *keys, value)
        case "EVAL without keys":
            reply = client.ask(db, "EVAL", SET_UNDECLARED, 0, value, *keys)
        case _:
            reply, value = client.ask(db, "DEL", *keys), None
    replies = reply if isinstance(reply, list) else [reply] * len(some)
    run.check_refusals(db, sent, replies)
    for register, one in zip(some, replies, strict=True):
        register.events.append(f"{run.clock()} {way} of {value and value[:12]} at {client.node.name}: {one}")
        if not failed(one):
            assert one == "OK" or way == "DEL", f"unexpected reply: {register.events[-1]}"
            register.wrote(value, began)
            run.count("checked", "writes")
        elif is_unknown(one):
            register.unknown.append(value)
        else:
            assert is_transient(one), f"unexpected error: {register.events[-1]}"


@workload
def registers(run, client):
    """Writes keys in every way and through every node. Some keys rest for long, and so become cold."""
    rng = client.rng
    slots = [[Register(run.model, db, f"kept:{{{tag}}}:{i}") for i in range(3)] for tag in range(30) for db in MODELED]
    for step in itertools.count():
        some = rng.sample(slots[client.size(1, len(slots)) - 1], rng.randint(1, 3))
        if rng.random() < 0.5:
            write_registers(run, client, some, piece(0, step, client.size(1, 30_000)))
        elif not read_registers(run, client, some) or rng.random() < 0.2:
            client.close()
        yield 0.008


def write_bulk(run, client, value_bytes, total_bytes):
    """Writes new keys with the names that the check values_are_intact expects."""
    prefix, value, sent = f"kept:bulk:{client.rng.randrange(10**9)}", noise(value_bytes), time.monotonic()
    n = min(1 + total_bytes // value_bytes, 200)
    writes = [("SET", f"{prefix}:{i}:{value_bytes}", value) for i in range(n)]
    run.check_refusals(MAIN, sent, client.pipeline(MAIN, writes))


@workload(when=lambda config: config.cgroup_mib and config.evicts(MAIN))
def shifting_sizes(run, client):
    """Keeps the nodes full, and changes the size of the values every few seconds."""
    while True:
        value_bytes = client.size(500, 200_000)
        for _ in range(25):
            write_bulk(run, client, value_bytes, MIB)
            yield 0.2
        client.close()


def read_documents(client, some):
    """Is like read_registers(), for documents."""
    began, reply = now(), client.ask(some[0].db, "JSON.MGET", *(document.key for document in some), ".")
    if failed(reply):
        assert is_transient(reply), f"unexpected error: JSON.MGET: {reply}"
        return False
    for document, text in zip(some, reply, strict=True):
        document.read_text(text, began)
    return True


def write_document(run, client, document, value):
    key, began, text = document.key, now(), b'"%s"' % value
    words = client.rng.choice((("JSON.MSET", key, "$.ends.first", text, key, "$.ends.last", text),
                               ("JSON.SET", key, "$", document.text(value))))
    reply = client.ask(document.db, *words)
    document.events.append(f"{run.clock()} {words[0]} of {value} at {client.node.name}: {reply}")
    if reply == "OK":
        document.wrote(value, began)
        run.count("checked", "writes")
    elif is_unknown(reply):
        document.unknown.append(value)
    elif "must be created at the root" in reply:
        document.read(None, began)
    else:
        assert is_transient(reply), f"unexpected error: {document.events[-1]}"


@workload
def documents(run, client):
    """Changes JSON documents, which the log holds as deltas, and reads documents of several slots at once."""
    rng = client.rng
    every = [Document(run.model, MODELED[0], f"kept:document:{i}", rng.randbytes(client.size(1, 20_000)).hex().encode())
             for i in range(12)]
    for step in itertools.count():
        if rng.random() < 0.5:
            write_document(run, client, rng.choice(every), b"%0*d" % (rng.randrange(9), step))
        elif not read_documents(client, rng.sample(every, 3)) or rng.random() < 0.2:
            client.close()
        yield 0.03


def contend(run, client, number):
    """Records a history of keys that several clients share. It omits misses, which the registers check."""
    for step in itertools.count():
        key, value, began = f"shared{client.rng.randrange(3)}", f"{number}.{step}", now()
        if client.rng.random() < 0.4:
            reply = client.ask(QUEUE, "SET", key, value)
            if is_unknown(reply):
                run.model.history.append(f"{number} {key} write {value} ? {began} -")
            elif not failed(reply):
                run.model.history.append(f"{number} {key} write {value} ok {began} {now()}")
        elif isinstance(reply := client.ask(QUEUE, "GET", key), bytes):
            run.model.history.append(f"{number} {key} read {reply.decode()} {began} {now()}")
        if failed(reply) or step % 20 == 0:
            client.close()
        yield 0.025


@workload
def first_contender(run, client):
    return contend(run, client, 1)


@workload
def second_contender(run, client):
    return contend(run, client, 2)


@workload
def data_types(run, client):
    while True:
        db, began = client.rng.choice((QUEUE, *MODELED)), now()
        try:
            run.count("checked", "replies like Valkey's", compare_with_valkey(run, client, db))
        except Differs:
            if not run.model.may_lose(db, began, has_ttl=True):
                raise
            run.count("checked", "differences that a permitted loss may explain")
        yield 0.4


def any_generator(rng):
    """Returns a generator that also draws the commands that are newer than the installed Valkey."""
    return importlib.import_module(f"generators.{rng.choice(TYPES)}").Generator(rng.random(), (9, 1))


@workload
def other_commands(run, client):
    """Sends the commands that have no model."""
    rng = client.rng
    for session in itertools.cycle(rng.sample(SESSIONS, len(SESSIONS))):
        client.pipeline(SCRATCH, drawn(any_generator(rng), 15))
        tag = f"{{{rng.randrange(20)}}}"
        for words in session:
            if is_transient(client.ask(SCRATCH, *(tag + word if word[0] == "@" else word for word in words))):
                break
        client.close()
        yield 0.3


@workload
def examples(run, client):
    """Sends an example of each data command in turn. Its keys may still hold the data of earlier examples."""
    rng, by_name = client.rng, collections.defaultdict(list)
    for example in EXAMPLES:
        # The operations flush all databases and take snapshots, and check the results.
        if not re.search("FLUSHALL|BGSAVE", example.text):
            by_name[example.names[0]].append(example)
    for name in itertools.cycle(rng.sample(sorted(by_name), len(by_name))):
        example, ms = rng.choice(by_name[name]), rng.choice((20, 50, 1000, 100_000))
        values = Values(rng.choice((4, 4, 12)), f"{{{rng.randrange(20)}}}", home=SCRATCH, db=OTHER_SCRATCH, newcas="",
                        ms=ms, seconds=ms // 1000 or 1)
        if rng.random() < 0.8:
            stale = [("DEL", values.prefix + key) for key in ("new", "new2", *example.data)]
            client.pipeline(SCRATCH, stale + [call for key in example.data for call in values.create(key)])
        reply = None
        for call in (call for command in example.commands for call in values.expand(command)):
            if is_transient(reply := client.ask(SCRATCH, *with_reply(call, reply))):
                break
        if len(example.commands) > 1 or name in ("select", "watch") or rng.random() < 0.2:
            client.close()
        yield 0.03


@workload
def frequent_flushes(run, client):
    pause_s = client.rng.choice((0.02, 0.1, 3))
    for step in itertools.count():
        key = f"flushed{step}"
        replies = [client.ask(FLUSHED, *words) for words in
                   (("SET", key, 1), ("FLUSHDB", client.rng.choice(("SYNC", "ASYNC"))), ("EXISTS", key))]
        assert replies != ["OK", "OK", 1], f"a key survived a flush: {key} at {client.node.name}"
        if step % 10 == 0:
            client.close()
        yield pause_s
