"""This module renders deploy/kubernetes like `kubectl kustomize`, so that the tests need neither program.

It supports only the features that those files use: resources, components, JSON patches with a target,
configMapGenerator with files, and labels that do not affect selectors. It rejects all others. The order of the objects
differs from kustomize's.
"""
import copy
import hashlib
import json

import yaml

KNOWN = {"apiVersion", "kind", "resources", "components", "patches", "configMapGenerator", "labels"}
LETTERS = str.maketrans("013ae", "ghkmt")  # kustomize replaces these so that a hash cannot spell a word.


class Unknown(Exception):
    """A kustomization uses a feature that this renderer does not support."""


def know(place, found, known):
    more = set(found) - set(known)
    if more:
        raise Unknown(f"{place}: kit/kustomize.py does not know {sorted(more)}: teach it, or leave them out")


def hash_of(data):
    """Returns the hash suffix of a generated ConfigMap's name. The hash is computed with an empty name."""
    text = json.dumps({"data": data, "kind": "ConfigMap", "name": ""}, sort_keys=True,
                      separators=(",", ":"), ensure_ascii=False)
    for char in "&<>\u2028\u2029":  # Go's JSON encoder escapes these characters.
        text = text.replace(char, f"\\u{ord(char):04x}")
    return hashlib.sha256(text.encode()).hexdigest()[:10].translate(LETTERS)


def patch(place, target, changes):
    """Applies a JSON patch (RFC 6902). The operations move, copy and test are not supported."""
    for change in changes:
        know(place, change, ("op", "path", "value"))
        *way, last = [step.replace("~1", "/").replace("~0", "~") for step in change["path"][1:].split("/")]
        at = target
        try:
            for step in way:
                at = at[int(step) if isinstance(at, list) else step]
            if isinstance(at, list):
                last = len(at) if last == "-" else int(last)
            if change["op"] != "add":
                at[last]  # pylint: disable=pointless-statement
        except (KeyError, IndexError, ValueError) as error:
            raise Unknown(f"{place}: there is no {change['path']} to {change['op']}") from error
        if change["op"] == "remove":
            del at[last]
        elif change["op"] == "add" and isinstance(at, list):
            at.insert(last, copy.deepcopy(change["value"]))
        elif change["op"] in ("add", "replace"):
            at[last] = copy.deepcopy(change["value"])
        else:
            raise Unknown(f"{place}: the operation {change['op']}")


def config_maps(place, generators):
    for one in generators:
        know(place, one, ("name", "files"))
        data = {name: (place.parent / name).read_text() for name in one["files"]}
        yield {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": one["name"]}, "data": data,
               "generated": True}


def build(folder, found):
    """Adds the objects of a directory to `found`, and applies the directory's kustomization to all of them."""
    place = folder / "kustomization.yaml"
    rules = yaml.safe_load(place.read_text())
    know(place, rules, KNOWN)
    for name in rules.get("resources", []):
        path = folder / name
        if path.is_dir():
            found += build(path, [])
        else:
            found += [one for one in yaml.safe_load_all(path.read_text()) if one]
    found += config_maps(place, rules.get("configMapGenerator", []))
    for name in rules.get("components", []):
        build(folder / name, found)
    for rule in rules.get("patches", []):
        know(place, rule, ("target", "patch"))
        know(place, rule["target"], ("kind", "name"))
        hit = [one for one in found if one["kind"] == rule["target"]["kind"]
               and one["metadata"]["name"] == rule["target"]["name"]]
        changes = yaml.safe_load(rule["patch"])
        if not hit or not isinstance(changes, list):
            raise Unknown(f"{place}: a patch of {rule['target']}, which is not there or no JSON patch")
        for one in hit:
            patch(place, one, changes)
    for rule in rules.get("labels", []):
        know(place, rule, ("pairs",))
        for one in found:
            one["metadata"].setdefault("labels", {}).update(rule["pairs"])
    return found


def rename(at, names):
    """Updates the volumes that refer to a renamed ConfigMap."""
    if isinstance(at, dict):
        for key, value in at.items():
            if key == "configMap" and value.get("name") in names:
                value["name"] = names[value["name"]]
            rename(value, names)
    elif isinstance(at, list):
        for value in at:
            rename(value, names)


def render(folder):
    """Returns the objects that `kubectl apply -k folder` would create."""
    found, names = build(folder, []), {}
    for one in found:
        if one.pop("generated", False):
            name = one["metadata"]["name"]
            names[name] = one["metadata"]["name"] = f"{name}-{hash_of(one['data'])}"
    rename(found, names)
    return found
