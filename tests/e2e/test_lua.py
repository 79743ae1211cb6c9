"""This suite tests that every kind of slow Lua code can be interrupted, and that Lua's memory follows the node's."""
import os
import pathlib

import pytest

from kit.until import until
from kit.wire import command

LONG = "local a = string.rep('1', 8e6) local b = a .. '2' "
DEEP = "local t = {} for i = 1, 60 do t = {t, t} end "
# Each of these scripts would run for minutes or longer.
SLOW = [
    "while true do end",
    "local function f() while true do end end while true do pcall(xpcall, f, f) end",
    "while true do coroutine.resume(coroutine.create(function() while true do end end)) end",
    LONG + "while a < b do end",
    LONG + "while tonumber(a) do end",
    LONG + "local t = {} for i = 1, 1e5 do t[i] = i % 2 == 0 and a or b end table.sort(t)",
    LONG + "local t = {} for i = 1, 1e5 do t[i] = a end table.sort(t, string.find)",
    "local t = {} for i = 1, 1e5 do t[i] = i / 7 end while true do table.concat(t) string.rep('ab', 1e6) end",
    "while true do table.insert({}, -2^31, 1) end",
    "string.find(string.rep('a', 1000), string.rep('.-', 30) .. 'b')",
    "while true do loadstring('local a return ' .. string.rep('a and ', 3e5) .. 'a') end",
    "local s = '[' .. string.rep('1.5,', 1e5) .. '1]' while true do cjson.encode(cjson.decode(s)) end",
]


def cpu_s(node):
    fields = pathlib.Path(f"/proc/{node.process.pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


@pytest.mark.slow
def test_slow_code_stops_within_a_second_of_cpu_time(scene):
    node = scene.node(server__threads=1, server__script_busy_after="1ms")
    runner, other = node.wire(), node.wire()
    assert runner.ask("PING") == other.ask("PING") == "PONG"
    for script in SLOW:
        start_s = cpu_s(node)
        runner.send(command("EVAL", script, 0))
        until(lambda start_s=start_s: cpu_s(node) > start_s + 0.15, "the script to reach its slow part")
        start_s = cpu_s(node)
        assert other.ask("SCRIPT", "KILL") == "OK", script
        assert "killed" in runner.reply(), script
        assert cpu_s(node) < start_s + 1, script
    assert runner.ask("EVAL", "return 1", 0) == 1


def test_a_library_that_loads_for_ever_is_refused(scene):
    wire = scene.node().wire()
    assert "FUNCTION LOAD timeout" in wire.ask("FUNCTION", "LOAD", "#!lua name=a\nwhile true do end")


def test_the_memory_of_a_script_follows_the_limit_of_the_node(scene):
    wire = scene.node(server__process_memory_max="80MiB").wire()
    script = "return #string.rep('x', 48e6)"
    assert "raise server.process_memory_max" in wire.ask("EVAL", script, 0)
    assert "raise server.process_memory_max" in wire.ask("EVAL", DEEP + "return cjson.encode(t)", 0)
    assert wire.ask("CONFIG", "SET", "server.process_memory_max", "512MiB") == "OK"
    assert wire.ask("EVAL", script, 0) == 48_000_000
