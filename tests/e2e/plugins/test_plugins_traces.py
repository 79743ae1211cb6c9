"""This suite tests loomcache-check --trace with key,size lines. test_advisor.py has the recordings of loomctl trace."""
import os
import random
import subprocess
import xml.etree.ElementTree

import pytest

from kit import where
from kit.plugins import fixture

LOOP = "".join(f"key:{i % 1000},1\n" for i in range(4000))


def replay(trace, *words, **variables):
    """Replays the trace from a pipe."""
    done = subprocess.run([where.build() / "loomcache-check", "--trace", "-", *words], capture_output=True, timeout=900,
                          input=trace if isinstance(trace, bytes) else trace.encode(), env=os.environ | variables)
    return done.returncode, (done.stdout + done.stderr).decode()


def table_of(trace, *words):
    """Returns the limits, the miss ratios of each policy, and the whole output."""
    code, output = replay(trace, *words)
    assert code == 0, output
    limits, *rows = (line.split() for line in output.split("POLICY")[1].splitlines() if not line.startswith("Re"))
    return limits, {row[0]: [float(word) for word in row[1:1 + len(limits)]] for row in rows}, output


def test_a_policy_is_compared_with_the_bundled_ones(scene):
    picture = scene.directory / "curves.svg"
    limits, table, output = table_of(LOOP, "--limits", "2000keys,500keys", "--svg", picture, fixture("faulty_eviction"))
    assert limits == ["500", "2000"] and len(table) == 16 and "4000 reads of 1000 keys" in output, output
    assert table["faulty"] == table["fifo"] and table["fifo"][0] > .95 and table["fifo"][1] == .25, output
    assert table["lirs"][0] < .9 and list(table).index("lirs") < list(table).index("fifo"), output
    curves = {group[0].text: group for group in xml.etree.ElementTree.parse(picture).findall("{*}g")}
    assert curves.keys() == table.keys() and curves["faulty"].find("{*}text").text == "faulty (tested)"
    heights = {name: [float(point.get("cy")) for point in curve.findall("{*}circle")] for name, curve in curves.items()}
    assert heights["fifo"][0] < heights["lirs"][0] < heights["lirs"][1] == heights["fifo"][1]


def test_the_default_limits_follow_the_data():
    assert table_of(LOOP)[0] == ["10", "20", "50", "100", "200", "500"]
    sized = "".join(f"{i:04},{1044 * 1024 * (i % 2 * 2)}\n" for i in range(100))
    assert table_of(sized, "--limits", "1%,50%")[0] == ["1040KiB", "51MiB"]


def test_the_forms_of_a_text():
    _, table, output = table_of('\ufeffkey,size\r\na,1\r\n\r\n"b,c", 20 \r\n"a",0\r\nb,3', "--limits", "1GiB")
    assert table["lru"] == [.75] and "4 reads of 3 keys" in output, output


def test_invalid_input_is_named(scene):
    for trace, message in (("a,1\n\nhush\n", "line 3: expected key,size"),
                           ("a,1\nhush,-1\n", "line 2: expected a size"),
                           ("a,1\nkey,size\n", "line 2: expected a size"), ("time,key\n", "line 1: expected a size"),
                           ("a,536870913", "line 1: expected a size"), ("7,hush,1", "only the two fields"),
                           (",1", "the key is empty"), ("a" * 65536 + ",1", "too long"), ("a" * 99999, "too long"),
                           ("", "no reads"), ("key,size\n", "no reads"), (b"\x1f\x8b\x08", "zcat"),
                           ("LOOMTRAC\2", "cannot come from a pipe")):
        code, output = replay(trace)
        assert code == 1 and message in output and "hush" not in output, output
    for limits, message in (("1000", "invalid limit 1000"), ("0keys", "invalid limit"), ("1.5keys", "invalid limit"),
                            ("0%", "invalid limit"), ("1MiB,5keys", "only sizes"), (",", "empty"),
                            (",".join(f"{i}%" for i in range(1, 18)), "at most 16")):
        code, output = replay(LOOP, "--limits", limits)
        assert code == 2 and message in output, output
    for words, message in ((["--svg", scene.directory / "no/curves.svg"], "cannot write the picture"),
                           ([fixture("wrong"), "hw=crash"], "did you mean how?"),
                           ([fixture("wrong"), "how=well"], "expected crash, abort"),
                           ([fixture("wrong"), "how=abort"], "policy wrong failed: killed by SIGABRT"),
                           ([fixture("wrong"), "how=nonsense"], "invalid eviction victim")):
        code, output = replay(LOOP, *words)
        assert code == 1 and message in output and "POLICY" not in output, output
    assert "Set TMPDIR" in replay(LOOP, TMPDIR=str(scene.directory / "no"))[1]
    assert "so the host chose" in replay(LOOP, "--limits", "10%", fixture("wrong"), "how=nothing")[1]


@pytest.mark.slow
def test_the_miss_ratio_is_that_of_a_node(scene):
    draw = random.Random(1)
    reads = [(f"key:{n}", 100 + n * 7919 % 3000) for n in (int(20_000 ** draw.random()) for _ in range(15_000))]
    _, table, _ = table_of("".join(f"{key},{size}\n" for key, size in reads), "--limits", "2MiB")
    n_misses = 0
    with scene.node(eviction__policy="lru", storage__max_memory="2MiB").wire() as wire:
        for key, size in reads:
            if wire.ask("GET", key) is None:
                n_misses += wire.ask("SET", key, "v" * size) == "OK"
    assert abs(table["lru"][0] - n_misses / len(reads)) < .005, (table, n_misses)


@pytest.mark.slow
def test_a_large_trace_is_sampled():
    """The values of the 40,000 keys take 2.4 GiB. Each key is read twice, with 2,000 other keys in between."""
    trace = "".join(f"{block + i % 2000},65000\n" for block in range(0, 40_000, 2000) for i in range(4000))
    _, table, output = table_of(trace, "--limits", "1000keys,4000keys")
    assert "estimates from one in 2 of the keys" in output, output
    assert table["fifo"] == pytest.approx([1, .5], abs=.02), output
