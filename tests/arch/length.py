#!/usr/bin/env python3
"""Checks that the documentation stays within its word budgets. Words are counted as `wc -w` counts them.

It prints each exceeded budget, and then "N passed, N failed".
"""
import sys

from tree import ROOT, source_files

# {description: (pages, most words)}
BUDGETS = {
    "docs/ outside docs/reference": (set(source_files("docs/*.md")) - set(source_files("docs/reference/*")), 80000),
    "docs/bench.md": (["docs/bench.md"], 3999),
}


def main():
    failed = 0
    for name, (pages, budget) in BUDGETS.items():
        n_words = sum(len((ROOT / page).read_text("utf-8").split()) for page in pages)
        if n_words > budget:
            print(f"{name}: {n_words} words, expected at most {budget}. Remove repetition and detail.")
            failed += 1
    print(f"{len(BUDGETS) - failed} passed, {failed} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
