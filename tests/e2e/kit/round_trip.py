"""This module writes and reads data of every type that Redis and LoomCache share, to compare both."""
from kit.contents import ask, fields_of, key_line, text_of
from kit.transfer import FAR_MS, do

DATABASES = 0, 3, 15


def write_stage(wire, stage, expiring_fields=False):
    """Changes the keys of earlier stages, deletes one, and adds new ones."""
    library = f"#!lua name=library{stage}\nredis.register_function('f{stage}', function() return {stage} end)"
    do(wire, ("FUNCTION", "LOAD", library))
    for db in DATABASES:
        do(wire, ("SELECT", db), ("INCRBY", "counter", db + 1), ("SET", "", b"\0\xff" * stage),
           ("SET", f"string:{stage}", "x" * 70_000, "PXAT", FAR_MS), ("DEL", f"doomed:{stage - 1}"),
           ("SET", f"doomed:{stage}", 1), ("SETRANGE", "large", 1_200_000 + stage, "end"),
           ("PFADD", "hll", stage), ("XADD", "stream", f"{stage + 1}-1", "field", stage),
           ("XGROUP", "CREATE", "stream", f"group{stage}", 0),
           ("XREADGROUP", "GROUP", f"group{stage}", "reader", "STREAMS", "stream", ">"))
        for size in 2, 700:
            items = [f"{stage}:{i}" for i in range(size)]
            do(wire, ("RPUSH", f"list:{size}", *items), ("SADD", f"set:{size}", *items),
               ("HSET", f"hash:{size}", *(word for item in items for word in (item, stage))),
               ("ZADD", f"zset:{size}", *(word for item in items for word in (stage + 0.5, item))),
               ("PEXPIREAT", f"set:{size}", FAR_MS + stage))
            if expiring_fields:
                do(wire, ("HPEXPIREAT", f"hash:{size}", FAR_MS - stage, "FIELDS", 1, items[0]))
        if expiring_fields:
            do(wire, ("HSET", "fields", stage, 1), ("HPEXPIREAT", "fields", FAR_MS + stage, "FIELDS", 1, stage))


def line_of(wire, db, key, expiring_fields):
    if key == b"hll":  # The servers may choose different encodings.
        return f"hll {db} {ask(wire, 'PFCOUNT', key)}"
    if expiring_fields or ask(wire, "TYPE", key) != "hash":
        return key_line(wire, db, key)
    flat = ask(wire, "HGETALL", key)
    return f"hash {db} {key} {text_of(sorted(map(list, zip(flat[::2], flat[1::2]))))}"


def read_all(wire, expiring_fields=False):
    lines = []
    for db in reversed(range(16)):
        ask(wire, "SELECT", db)
        lines += [line_of(wire, db, key, expiring_fields) for key in ask(wire, "KEYS", "*")]
    libraries = ask(wire, "FUNCTION", "LIST", "WITHCODE")
    return sorted(lines + [text_of(fields_of(library, "library_code")) for library in libraries])
