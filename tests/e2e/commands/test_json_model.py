"""This suite compares JSON writes with overlapping matches, and regular expressions, with models in Python."""
import json
import random
import re

import pytest

from kit.durable import ask_all

ROUNDS = [300, pytest.param(30000, marks=pytest.mark.long)]
SELECTORS = {"*": lambda keys: keys, "'a'": lambda keys: [key for key in keys if key == "a"],
             "0": lambda keys: [key for key in keys if key == 0], "-1": lambda keys: indexes(keys)[-1:],
             "1:": lambda keys: indexes(keys)[1:], "::-2": lambda keys: indexes(keys)[::-2]}
GONE = object()


def indexes(keys):
    return [key for key in keys if isinstance(key, int)]


def children(value):
    return value if isinstance(value, dict) else dict(enumerate(value)) if isinstance(value, list) else {}


def random_value(rng, depth):
    kind = rng.randrange(3) if depth else 0
    items = [random_value(rng, depth - 1) for _ in range(rng.randrange(4) if kind else 0)]
    return [rng.choice([None, True, 3, "s"]), items, dict(zip(rng.sample("abc", 3), items))][kind]


def select(value, place, is_descendant, selectors):
    for selector in selectors:
        yield from ((children(value)[key], (*place, key)) for key in SELECTORS[selector](list(children(value))))
    for key, child in children(value).items() if is_descendant else ():
        yield from select(child, (*place, key), True, selectors)


def merged(target, patch):
    if not isinstance(patch, dict):
        return patch
    old = target if isinstance(target, dict) else {}
    return {name: merged(old.get(name), patch[name]) if name in patch else old[name]
            for name in {**old, **patch} if patch.get(name, 0) is not None}


def rewrite(value, place, places, change):
    """Changes each matched value once, after the values inside it."""
    kept = {key: new for key, child in children(value).items()
            if (new := rewrite(child, (*place, key), places, change)) is not GONE}
    value = kept if isinstance(value, dict) else list(kept.values()) if isinstance(value, list) else value
    return change(value) if place in places else value


def random_write(rng):
    new, patch = random_value(rng, 1), {"a": random_value(rng, 2), "b": random_value(rng, 1)}

    def only(kind, change):
        return lambda value: change(value) if type(value) is kind else value
    return rng.choice([
        ("SET", [json.dumps(new), "XX"], lambda _: new), ("DEL", [], lambda _: GONE),
        ("MERGE", [json.dumps(patch)], lambda value: merged(value, patch)),
        ("CLEAR", [], lambda value: type(value)() if type(value) in (int, list, dict) else value),
        ("NUMINCRBY", [8], only(int, lambda n: n + 8)), ("TOGGLE", [], only(bool, lambda _: False)),
        ("STRAPPEND", ['"t"'], only(str, lambda text: text + "t")),
        ("ARRAPPEND", [json.dumps(new), 1], only(list, lambda items: [*items, new, 1])),
        ("ARRINSERT", [0, json.dumps(new)], only(list, lambda items: [new, *items])),
        ("ARRPOP", [], only(list, lambda items: items[:-1])),
        ("ARRTRIM", [1, 1], only(list, lambda items: items[1:2]))])


@pytest.mark.parametrize("rounds", ROUNDS)
def test_writes_and_patterns(scene, rounds):
    rng = random.Random(rounds)
    with scene.node().wire() as wire:
        for _ in range(rounds):
            check_write(wire, rng)
            check_pattern(wire, rng)


def check_write(wire, rng):
    document, path = [random_value(rng, 4), random_value(rng, 3)], "$"
    matches = [(document, ())]
    for _ in range(rng.randint(1, 2)):
        is_descendant, selectors = rng.random() < 0.6, rng.choices(list(SELECTORS), k=rng.randint(1, 3))
        path += ".." * is_descendant + f"[{','.join(selectors)}]"
        matches = [found for match in matches for found in select(*match, is_descendant, selectors)]
    name, arguments, change = random_write(rng)
    write = (f"JSON.{name}", "k", path, *arguments) if matches else ("PING",)
    _, found, _, after = ask_all(wire, [("JSON.SET", "k", "$", json.dumps(document)), ("JSON.GET", "k", path), write,
                                        ("JSON.GET", "k")])
    expected = rewrite(document, (), {place for _, place in matches}, change)
    assert json.loads(found) == [value for value, _ in matches], (document, path)
    assert after.decode() == json.dumps(expected, separators=(",", ":")), (document, write)


def random_pattern(rng, depth):
    atoms = ["a", "B", ".", r"\d", r"\W", r"\.", "[a-b1]", r"[^a\s]"]
    parts = [rng.choice(["^", "$", r"\b", "|"]) if rng.random() < 0.2 else
             (f"({random_pattern(rng, depth - 1)})" if depth and rng.random() < 0.3 else rng.choice(atoms)) +
             rng.choice(["", "", "", "*", "+?", "?", "{2}", "{0,2}", "{1,}"]) for _ in range(rng.randrange(4))]
    return "".join(parts)


def check_pattern(wire, rng):
    pattern = rng.choice(["", "(?i)"]) + random_pattern(rng, 2)
    texts = ["".join(rng.choices("abAB1. é\n", k=rng.randrange(5))).rstrip("\n") for _ in range(8)]
    function, model = rng.choice([("match", re.fullmatch), ("search", re.search)])
    _, found = ask_all(wire, [("JSON.SET", "k", "$", json.dumps(texts)),
                              ("JSON.GET", "k", f"$[?{function}(@,{json.dumps(pattern)})]")])
    assert json.loads(found) == [text for text in texts if model(pattern, text, re.ASCII)], (function, pattern)
