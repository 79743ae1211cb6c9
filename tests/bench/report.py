"""Formats results as Markdown and records them in the documentation."""
import os
import pathlib
import platform
import re
import statistics
import textwrap
import time

import pauses
import servers

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
PAGE = pathlib.Path(ROOT, "docs", "bench.md")
PAGES = PAGE, pathlib.Path(ROOT, "docs", "reference", "eviction-policies.md")
# The name of a section has no hyphen, which leaves the markers of scripts/policy-table alone.
SECTION = re.compile(r"<!-- ([\w ]+) begins -->\n.*?(<!-- \1 ends -->)", re.S)


def median(values):
    return statistics.median(values)


def at_most(value, target):
    """Returns the cells of the columns "target" and "met" for an upper limit."""
    if target is None:
        return ["", ""]
    if value is None:
        return [f"<= {target:g}", "not measured"]
    return [f"<= {target:g}", "yes" if value <= target else "no"]


def at_least(value, target):
    """Returns the cells of the columns "target" and "met" for a lower limit."""
    if value is None:
        return [f">= {target:g}", "not measured"]
    return [f">= {target:g}", "yes" if value >= target else "no"]


def table(head, rows):
    rows = [[str(cell) for cell in row] for row in rows]
    align = ["---"] + ["---:"] * (len(head) - 1)
    return "\n".join("| " + " | ".join(row) + " |" for row in [head, align] + rows) + "\n\n"


def first_of(path, pattern):
    with open(path, encoding="utf8") as f:
        found = re.search(pattern, f.read(), re.M)
    return found[1].strip() if found else "unknown"


def wrapped(text):
    """Wraps the prose of a result at 120 columns."""
    return "\n".join(line if line.startswith(("|", "- ")) else textwrap.fill(line, 120, break_on_hyphens=False)
                     for line in text.split("\n"))


def load_average():
    return " ".join(f"{x:.1f}" for x in os.getloadavg())


def cpu_ticks():
    """Returns the machine's clock ticks: all of them, and those that the hypervisor gave to other machines."""
    ticks = [int(word) for word in first_of("/proc/stat", "^cpu (.*)").split()[:8]]
    return sum(ticks), ticks[7]


def steal_percent(ticks_before):
    total, stolen = (after - before for after, before in zip(cpu_ticks(), ticks_before))
    return 100 * stolen / max(total, 1)


def conditions(bench, repeat):
    """Returns the list that describes a run: its date, machine, commit, peers and command."""
    memory = int(first_of("/proc/meminfo", r"^MemTotal:\s+(\d+)")) >> 20
    lines = [
        time.strftime("%d %B %Y, %H:%M UTC", time.gmtime()) + f"; load average {load_average()} at the start",
        f"{first_of('/proc/cpuinfo', '^model name.*: (.*)')}, {os.cpu_count()} CPUs, {memory} GiB, "
        f"Linux {platform.release()}, {first_of('/etc/os-release', 'PRETTY_NAME=.(.*).$')}",
        servers.version([os.path.join(bench.options.build, "loomcache"), "--version"]),
        *(servers.version([program, "--version"]).split(" sha=")[0]
          for program in dict.fromkeys(map(servers.find, bench.peers))),
    ]
    if missing := [name for name in servers.PEERS if name not in bench.peers]:
        lines.append(f"Not measured: {', '.join(missing)}")
    if pauses.why_unmeasured:
        lines.append(f"Pauses of the machine were not measured, so no row is marked: {pauses.why_unmeasured}")
    return "".join(f"- {line}\n" for line in [*lines, f"Command: `{repeat}`"])


def new_conditions(text):
    """Returns the lines of a run's conditions that differ from those of the whole page."""
    known = next(found[0] for found in SECTION.finditer(PAGE.read_text("utf-8")) if found[1] == "conditions")
    return "".join(line for line in text.splitlines(keepends=True) if line not in known)


def without_targets(text):
    """Removes the columns with the project's goals from all tables. They matter only to its developers."""
    def shorten(found):
        head, _, *rows = ([cell.strip() for cell in line[1:-1].split("|")] for line in found[0].splitlines())
        kept = [i for i, title in enumerate(head) if title not in ("target", "met")]
        return table([head[i] for i in kept], [[row[i] for i in kept] for row in rows])[:-1]
    return re.sub(r"(?:^\|.*\n)+", shorten, text, flags=re.M)


def recorded_sections():
    """Returns the names in the markers of the pages. Each is a measurement, and may be followed by its part."""
    return [found[1] for page in PAGES for found in SECTION.finditer(page.read_text("utf-8"))
            if found[1] != "conditions"]


def record(results):
    """Replaces the text between each pair of markers in the pages with results[its name], if that exists."""
    def replace(found):
        if found[1] not in results:
            return found[0]
        return f"<!-- {found[1]} begins -->\n{wrapped(without_targets(results[found[1]]).rstrip())}\n\n{found[2]}"
    for page in PAGES:
        page.write_text(SECTION.sub(replace, page.read_text("utf-8")), "utf-8")
