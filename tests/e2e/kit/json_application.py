"""This module uses the JSON commands of redis-py as an application does."""
from kit.redis_client import raises

USER = {"name": "Zoë", "tags": ["a"], "visits": 1, "active": True, "address": {"city": "Graz"}}


def check_redis_py(r):
    j = r.json()
    assert j.set("user", "$", USER) and j.set("user", "$", {}, nx=True) is None and j.get("user") == USER
    assert r.type("user") == b"ReJSON-RL" and r.expire("user", 1000)
    assert j.arrappend("user", "$.tags", "b", "c") == [3] and j.arrinsert("user", ".tags", 0, "z") == 4
    assert j.arrindex("user", ".tags", "b") == 2 and j.arrpop("user", ".tags") == "c"
    assert j.arrtrim("user", "$.tags", 1, 2) == j.arrlen("user", "$.tags") == [2]
    assert j.numincrby("user", "$.visits", 2) == [3] and j.toggle("user", ".active") is False
    assert j.strappend("user", "!", ".name") == j.strlen("user", ".name") == 5
    assert j.objkeys("user", ".address") == ["city"] and j.objlen("user") == 5 and j.clear("user", "$.address") == 1
    assert j.delete("user", "$.tags[?(@ == 'a')]") == 1 and r.ttl("user") > 0
    assert j.get("user") == {"name": "Zoë!", "tags": ["b"], "visits": 3, "active": False, "address": {}}
    raises("WRONGTYPE", r.get, "user")
    with j.pipeline() as both:
        assert both.set("{user}:copy", "$", [1]).get("user", "$.visits").execute() == [True, [3]]
    keys = [f"item:{i}" for i in range(20)]
    assert all([j.set(key, "$", {"n": i}) for i, key in enumerate(keys)])
    assert j.mget([*keys, "absent"], ".n") == [*range(20), None]
    assert {key.decode() for key in r.scan_iter("item:*", count=1000, _type="ReJSON-RL")} == set(keys)
