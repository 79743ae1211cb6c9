"""Usage: memcached_django.py PORT

This program tests Django's cache and its sessions with pymemcache, which uses the text protocol.
"""
import os
import sys

import django
import pytest
from django.conf import settings
from django.contrib.sessions.backends.cache import SessionStore
from django.core.cache import cache
from pymemcache import Client, MemcacheServerError

ADDRESS = f"127.0.0.1:{sys.argv[1]}"
settings.configure(SECRET_KEY="test", USE_TZ=True, CACHES={"default": {
    "BACKEND": "django.core.cache.backends.memcached.PyMemcacheCache", "LOCATION": ADDRESS,
    "OPTIONS": {"no_delay": True}}})
django.setup()

cache.clear()
values = {"text": "grüß", "bytes": b"\0\r\n", "int": 41, "none": None, "dict": {"a": [1.5]},
          "large": os.urandom(500_000)}
assert cache.set_many(values) == [] and cache.get_many([*values, "absent"]) == values
assert [cache.add("int", 1), cache.add("new", 1), cache.get("absent", "default")] == [False, True, "default"]
assert [cache.incr("int"), cache.decr("int", 40), cache.get("int")] == [42, 2, 2]
with pytest.raises(ValueError):
    cache.incr("absent")
assert [cache.get_or_set("computed", lambda: 1), cache.get_or_set("computed", 2)] == [1, 1]
assert [cache.incr_version("dict"), cache.get("dict"), cache.get("dict", version=2)] == [2, None, values["dict"]]
assert [cache.delete("new"), cache.delete("new"), cache.has_key("new")] == [True, False, False]

# Django sends a timeout of 0 as -1, and one of over 30 days as a Unix time.
for timeout, expected in (0, None), (None, 1), (40 * 86400, 1):
    cache.set("timed", 1, timeout)
    assert cache.get("timed") == expected, timeout
assert [cache.touch("timed", 0), cache.get("timed"), cache.touch("timed")] == [True, None, False]

with pytest.raises(MemcacheServerError, match="too large"):
    cache.set("large", os.urandom(2 << 20))
assert cache.get("text") == values["text"]

session = SessionStore()
session["user"] = 7
session.save()
first_key = session.session_key
session.cycle_key()
assert SessionStore(session.session_key)["user"] == 7 and not session.exists(first_key)

client = Client(ADDRESS, no_delay=True)  # Without Django, it sends most writes with noreply.
client.set_many({f"key{i}": i for i in range(200)})
client.append("key1", "x")
assert len(client.get_many([f"key{i}" for i in range(300)])) == 200
value, cas = client.gets("key1")
assert [value, client.cas("key1", "a", cas), client.cas("key1", "b", cas), client.cas("absent", "c", cas)] \
    == [b"1x", True, False, None]
assert client.version().startswith(b"1.") and client.stats()[b"pid"] > 0
print("done")
