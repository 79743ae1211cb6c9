"""This module decides whether a quantity stays flat, and shows the result. It uses no server.

The first quarter of a run is the warm-up. A quantity is flat if its value in the last quarter exceeds its value in the
second quarter by no more than its tolerance. The value is a quantile of the samples. For memory and disk use, it is the
90th percentile, because both drop for a while after a snapshot.
"""
import collections
import runpy

from kit import where

Quantity = collections.namedtuple("Quantity", "samples quantile relative absolute", defaults=[0, 0])
Result = collections.namedtuple("Result", "name node early last limit")
# The overhead is the allocated memory without the data and the cached log. In a run of an hour, its tolerance is less
# than one byte per command. A relative tolerance must be far below 1, or even growth from zero would pass.
QUANTITIES = {
    "Resident memory, MiB": Quantity("resident", 0.9, relative=0.05),
    "Allocated memory, MiB": Quantity("allocated", 0.9, relative=0.03),
    "Memory overhead, MiB": Quantity("overhead", 0.9, absolute=0.5),
    "Descriptors": Quantity("descriptors", 0.5, absolute=3),
    "Threads": Quantity("threads", 0.5),
    "Disk use, MiB": Quantity("disk", 0.9, relative=0.2),
    "GET p50, ms": Quantity("GET", 0.5, relative=0.3),
    "GET p99, ms": Quantity("GET", 0.99, relative=0.5),
    "SET p50, ms": Quantity("SET", 0.5, relative=0.3),
    "SET p99, ms": Quantity("SET", 0.99, relative=0.5),
}
SAMPLES_MIN = 10  # A quarter with fewer samples proves nothing.


def parts(samples, seconds, n):
    """Divides the pairs (time, value) of a run into n equal periods, and returns the sorted values of each."""
    values = [[] for _ in range(n)]
    for at_s, value in samples:
        values[min(int(n * at_s / seconds), n - 1)].append(value)
    return list(map(sorted, values))


def value_of(values, quantity):
    return values[int(quantity.quantile * len(values))]


def compare(series, seconds):
    """Yields a Result for each quantity and node. `series` is {kind of sample: {node: [(time, value)]}}."""
    for name, quantity in QUANTITIES.items():
        assert series[quantity.samples], f"no samples: {name}"
        for node, samples in series[quantity.samples].items():
            windows = parts(samples, seconds, 4)[1::2]
            assert min(map(len, windows)) >= SAMPLES_MIN, f"too few samples: {name}: {node}"
            early, last = (value_of(values, quantity) for values in windows)
            yield Result(name, node, early, last, early * (1 + quantity.relative) + quantity.absolute)


def table(results):
    """Returns Markdown that has, for each quantity, the node that came closest to its limit."""
    rows = [max((one for one in results if one.name == name), key=lambda one: one.last / one.limit)
            for name in QUANTITIES]
    return "| Worst node | Second quarter | Last quarter | Limit |\n|---|---:|---:|---:|\n" + "".join(
        f"| {one.name} | {one.early:.3g} | {one.last:.3g} | {one.limit:.3g} |\n" for one in rows)


def polyline(points, color):
    text = " ".join(f"{x:.1f},{y:.1f}" for x, y in points)
    return f'<polyline points="{text}" fill="none" stroke="{color}" stroke-width="1.5"/>'


def chart(series, seconds, caption):
    """Returns an SVG document with a panel for each quantity."""
    drawing = runpy.run_path(str(where.SOURCE / "tests/bench/chart"))
    label, box, ink, muted = (drawing[name] for name in ("label", "box", "INK", "MUTED"))
    colors = {"node-1": drawing["WIN"], "node-2": drawing["LOSS"], "node-3": muted}
    shapes = [label(690 + 64 * i, 36, node, 13, color) for i, (node, color) in enumerate(colors.items())]
    width, height, n_points = 124, 80, 24
    for i, (name, quantity) in enumerate(QUANTITIES.items()):
        left, bottom = 56 + i % 5 * 173, 160 + i // 5 * 130
        lines = {node: [(left + (k + 0.5) / n_points * width, value_of(values, quantity))
                        for k, values in enumerate(parts(samples, seconds, n_points)) if values]
                 for node, samples in series[quantity.samples].items()}
        top = float(f"{1.2 * max(y for line in lines.values() for _, y in line):.2g}")
        shapes += [label(left - 32, bottom - height - 12, name), box(left, bottom, width, 1, muted),
                   label(left - 32, bottom - height + 8, f"{top:g}", 11, muted),
                   label(left - 32, bottom, "0", 11, muted),
                   label(left + width - 34, bottom + 14, f"{seconds / 60:.0f} min", 11, muted),
                   *(box(left + k * width / 4, bottom - height, width / 4, height, "#eef1f4") for k in (1, 3)),
                   *(polyline([(x, bottom - y / top * height) for x, y in line], colors.get(node, ink))
                     for node, line in lines.items())]
    return drawing["image"]("Three nodes under mixed load and faults", shapes, 330,
                            [caption, "The shaded quarters are compared. Only node-3 is restarted."])
