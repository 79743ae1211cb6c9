"""This suite tests the rule of the soak test, and that scripts/test-soak still runs."""
import random
import subprocess
import xml.etree.ElementTree as ElementTree

import pytest
from soak import flatness

from kit import valkey, where
from kit.network import Network

HOUR_S = 3600
# Each kind of sample has a typical value, and the amplitude of its noise.
TYPICAL = {"resident": (90, 5), "allocated": (70, 2), "overhead": (50, 1), "descriptors": (50, 2), "threads": (16, 0),
           "disk": (45, 10), "GET": (0.3, 0.1), "SET": (2, 1)}


def growing(kind="disk", added=lambda at_s: 0, end_s=HOUR_S):
    """Returns the quantities that are not flat if added(time) is added to the samples of one kind on one node."""
    rng = random.Random(1)
    series = {name: {node: [(at_s, value + rng.uniform(-noise, noise)) for at_s in range(0, end_s, 3)]
                     for node in (1, 2)} for name, (value, noise) in TYPICAL.items()}
    series[kind][2] = [(at_s, value + added(at_s)) for at_s, value in series[kind][2]]
    return [one.name for one in flatness.compare(series, HOUR_S) if one.last > one.limit]


def test_noise_a_warm_up_and_short_peaks_are_flat():
    assert not growing()
    assert not growing("resident", lambda at_s: -max(HOUR_S / 4 - at_s, 0) / 20)
    assert not growing("disk", lambda at_s: 200 * (at_s > HOUR_S - 60))


@pytest.mark.parametrize("kind, per_hour, names", [
    ("resident", 12, ["Resident memory, MiB"]), ("allocated", 6, ["Allocated memory, MiB"]),
    ("overhead", 1.5, ["Memory overhead, MiB"]), ("descriptors", 8, ["Descriptors"]), ("threads", 1, ["Threads"]),
    ("disk", 35, ["Disk use, MiB"]), ("GET", 0.3, ["GET p50, ms"]), ("SET", 10, ["SET p50, ms", "SET p99, ms"])])
def test_steady_growth_on_one_node_is_not_flat(kind, per_hour, names):
    assert growing(kind, lambda at_s: per_hour * at_s / HOUR_S) == names


def test_a_growing_tail_of_the_latency_is_not_flat():
    assert growing("GET", lambda at_s: at_s / 100 * (at_s % 50 == 0)) == ["GET p99, ms"]


def test_missing_samples_are_not_flat():
    with pytest.raises(AssertionError, match="too few samples"):
        growing(end_s=HOUR_S * 3 // 4)


@pytest.mark.long
@pytest.mark.needs_wal
@pytest.mark.timeout(180)
def test_a_short_run_passes_and_draws_a_chart(scene, tmp_path):
    Network(scene, 1), valkey.start(scene)  # These skip the test on a machine that cannot run the script.
    with subprocess.Popen([where.SOURCE / "scripts/test-soak", where.build(), "0.1", "--output", tmp_path], text=True,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as process:
        try:
            output = process.stdout.read()
        except BaseException:
            process.terminate()  # After a timeout, the script must stop its nodes.
            raise
    assert process.returncode == 0 and output.endswith(" passed, 0 failed\n"), output
    assert len(ElementTree.parse(tmp_path / "soak.svg").findall("{*}polyline")) >= len(flatness.QUANTITIES)
