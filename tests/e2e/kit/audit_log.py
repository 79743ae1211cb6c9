"""This module reads a node's audit log."""
import json

from kit.until import until


def files(directory, chain="*"):
    return sorted(directory.glob(f"{chain}-*.jsonl"))


def lines(directory, chain="*"):
    texts = [path.read_text() for path in files(directory, chain)]
    return [json.loads(line) for text in texts for line in text[:text.rfind("\n") + 1].splitlines()]


def said(directory, chain="*"):
    return [f"{line['kind']} {line['outcome']} {line['what']}" for line in lines(directory, chain)]


def wait_for(directory, chain, start):
    until(lambda: any(text.startswith(start) for text in said(directory, chain)), f"'{start}' in {chain}")
