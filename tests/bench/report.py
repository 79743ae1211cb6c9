"""Formats results as Markdown and records them in docs/bench.md."""
import os
import platform
import re
import statistics
import textwrap
import time

import servers

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
PAGE = os.path.join(ROOT, "docs", "bench.md")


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


def conditions(bench, names, repeat):
    """Returns the list above each result: date, machine, versions and the command that repeats the run."""
    memory = int(first_of("/proc/meminfo", r"^MemTotal:\s+(\d+)")) >> 20
    total, stolen = (after - before for after, before in zip(cpu_ticks(), bench.ticks))
    lines = [
        time.strftime("%d %B %Y, %H:%M UTC", time.gmtime()) + f"; load average before {bench.load}"
        f", after {load_average()}; steal time {100 * stolen / max(total, 1):.0f} %",
        f"{first_of('/proc/cpuinfo', '^model name.*: (.*)')}, {os.cpu_count()} CPUs, {memory} GiB, "
        f"Linux {platform.release()}, {first_of('/etc/os-release', 'PRETTY_NAME=.(.*).$')}",
        servers.version([os.path.join(bench.options.build, "loomcache"), "--version"])
        + (", with " + " ".join(bench.options.set) if bench.options.set else ""),
    ]
    for program in sorted({servers.PROGRAMS[n][0] for n in names if n in servers.PROGRAMS}):
        name = next(n for n in names if servers.PROGRAMS.get(n, [None])[0] == program)
        lines.append(servers.version([servers.find(name), "--version"]))
    missing = [name for name in servers.PEERS if name in bench.options.peers and name not in names]
    if missing and len(names) > 1:
        lines.append(f"Not measured: {', '.join(missing)}")
    lines.append(f"Command: `{repeat}`")
    return "".join(f"- {line}\n" for line in lines) + "\n"


def record(name, text):
    """Replaces the text between the markers of this name in docs/bench.md. A new name is appended with a heading."""
    begin, end = f"<!-- {name} begins -->\n", f"<!-- {name} ends -->\n"
    with open(PAGE, encoding="utf8") as f:
        old = f.read()
    section = begin + wrapped(text.rstrip()) + "\n" + end
    if begin in old and end in old:
        before, rest = old.split(begin, 1)
        new = before + section + rest.split(end, 1)[1]
    else:
        new = f"{old.rstrip()}\n\n## {name}\n\n{section}"
    with open(PAGE + ".new", "w", encoding="utf8") as f:
        f.write(new)
    os.replace(PAGE + ".new", PAGE)
