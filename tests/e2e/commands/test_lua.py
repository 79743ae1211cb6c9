"""This suite tests that every kind of slow Lua code can be interrupted, and that its time and memory are bounded."""

import pytest

from kit import where
from kit.durable import ask_all
from kit.until import until
from kit.wire import command

LONG = "local a = string.rep('1', 8e6) local b = a .. '2' "
DEEP = "local t = {} for i = 1, 60 do t = {t, t} end "
# The length of this table is 2^29, although it has 30 elements.
SPARSE = "local t = {" + ", ".join(f"[{2 ** i}] = 1" for i in range(30)) + "} assert(#t == 2^29) "
# Each of these scripts would run for minutes or longer.
SLOW = [
    "while true do end",
    "local function f() while true do end end while true do pcall(xpcall, f, f) end",
    "while true do coroutine.resume(coroutine.create(function() while true do end end)) end",
    "coroutine.wrap(function() coroutine.wrap(function() while true do end end)() end)()",
    LONG + "coroutine.wrap(function() while a < b do end end)()",
    LONG + "coroutine.wrap(function() local t = {} for i = 1, 1e5 do t[i] = a end table.sort(t, string.find) end)()",
    "local function f() while true do end end while true do xpcall(error, f) end",
    "while true do string.rep('', 2^31 - 1) end",
    SPARSE + "while true do table.remove(t, 1) end",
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
# The garbage collector reads `mode` once for each of these tables, as soon as it is their __mode.
TABLES = "local mode, meta, t = ('x'):rep(8e6), {}, {} for i = 1, 1e5 do t[i] = setmetatable({}, meta) end "
# These scripts spend their time in one call of Lua's own C code, which neither allocates nor runs a hook.
SLOW_IN_LUA = [
    "local s, t = ('0'):rep(4e6), {} for i = 1, 7000 do t[i] = s end %s math.max(unpack(t))",
    # Without the first collection, an incremental step would come first. It is slow too, but a poll follows it.
    TABLES + "collectgarbage() %s meta.__mode = mode coroutine.wrap(function() collectgarbage() end)()",
]


@pytest.mark.slow
def test_slow_code_stops_within_a_second_of_cpu_time(scene):
    node = scene.node(server__threads=1, server__script_busy_after="1ms")
    runner, other = node.wire(), node.wire()
    assert runner.ask("PING") == other.ask("PING") == "PONG"
    for script in SLOW:
        start_s = node.cpu_s()
        runner.send(command("EVAL", script, 0))
        until(lambda start_s=start_s: node.cpu_s() > start_s + 0.15, "the script to reach its slow part")
        start_s = node.cpu_s()
        assert other.ask("SCRIPT", "KILL") == "OK", script
        assert "killed" in runner.reply(), script
        assert node.cpu_s() < start_s + 1, script
    assert runner.ask("EVAL", "return 1", 0) == 1


@pytest.mark.slow
def test_slow_c_code_of_lua_itself_is_stopped(scene):
    if "thread" in where.sanitized():
        pytest.skip("the thread sanitizer does not let a signal handler abort a script")
    node = scene.node(server__threads=1, server__script_busy_after="1ms", server__command_timeout="2s")
    runner, other = node.wire(), node.wire()
    assert runner.ask("PING") == other.ask("PING") == "PONG"
    for i, script in enumerate(SLOW_IN_LUA):
        runner.send(command("EVAL", script % f"redis.call('set', 'k', 1) redis.log(3, 'slow part {i}')", 0))
        node.wait_log(f"slow part {i}")
        start_s = node.cpu_s()
        until(lambda start_s=start_s: node.cpu_s() > start_s + 0.1 or runner.is_over(), "its slow part")
        other.send(command("PING"))
        assert "command_timeout" in runner.reply() and node.cpu_s() < start_s + 3, script
        assert other.reply() == "PONG", "a signal handler has replied -BUSY"
        assert runner.ask("EXISTS", "k") == 0
    assert runner.ask("CONFIG", "SET", "server.command_timeout", "30s") == "OK"
    # The first collection with this __mode comes after the function has returned.
    function = f"function() {TABLES} collectgarbage() kept, meta.__mode = t, mode end"
    assert runner.ask("FUNCTION", "LOAD", f"#!lua name=l\nlocal kept redis.register_function('f', {function})") == b"l"
    assert runner.ask("FCALL", "f", 0) is None and script_mib(runner) < 2


def cost_s(node, wire, requests):
    start_s = node.cpu_s()
    wire.send(b"".join(requests))
    return [wire.reply() for _ in requests][-1], node.cpu_s() - start_s


@pytest.mark.slow
def test_similar_long_strings_take_linear_time(scene):
    """With the hash of Lua 5.1.5, all these strings would collide and take many seconds."""
    node = scene.node()
    script = "local t, s = {}, ('x'):rep(790) for i = 1, 4e4 do t[i] = s .. ('%06d'):format(i) .. 'tail' end return #t"
    reply, spent_s = cost_s(node, node.wire(), [command("EVAL", script, 0)])
    assert reply == 40000 and spent_s < 2


@pytest.mark.slow
def test_the_cost_of_fcall_does_not_depend_on_the_size_of_the_library(scene):
    node, costs_s = scene.node(), []
    wire = node.wire()
    for name, n, padding in ("small", 1, ""), ("large", 1000, "--" + "x" * 3000):
        body = "".join(f"redis.register_function('{name}{i}', function() return 1 end) {padding}\n" for i in range(n))
        assert wire.ask("FUNCTION", "LOAD", f"#!lua name={name}\n{body}") == name.encode()
        assert wire.ask("FCALL", f"{name}0", 0) == 1
        costs_s.append(cost_s(node, wire, [command("FCALL", f"{name}0", 0)] * 5000)[1])
    assert costs_s[1] < 2 * costs_s[0] + 0.1  # Merely comparing the text of the library would take 0.5 s.


def counter(name, top=""):
    return f"#!lua name={name}\nlocal n = 0 {top} redis.register_function('{name}', function() n = n + 1 return n end)"


def script_mib(wire):
    return int(wire.ask("INFO", "memory").split(b"mem_account_scripts:")[1].split()[0]) >> 20


def test_a_library_stays_loaded_until_it_is_removed(scene):
    wire = scene.node(server__threads=1, server__process_memory_max="80MiB").wire()
    large = counter("f", "local s = ('x'):rep(5e6) redis.register_function('g', function() return s end)")
    for _ in range(4):
        assert wire.ask("FUNCTION", "LOAD", "REPLACE", large) == b"f"
        assert [wire.ask("FCALL", "f", 0) for _ in "ab"] == [1, 2] and script_mib(wire) < 12
    ask_all(wire, [("EVAL", f"return {i}", 0) for i in range(800)])  # They overflow the cache of compiled code.
    assert wire.ask("FCALL", "f", 0) == 3
    assert wire.ask("FUNCTION", "FLUSH") == "OK" and wire.ask("EVAL", "return 1", 0) == 1 and script_mib(wire) < 2
    assert wire.ask("FUNCTION", "LOAD", counter("f", "local s = ('x'):rep(1e6)")) == b"f"
    for i in range(1, 8):  # These texts must not make the memory look scarce.
        assert wire.ask("FCALL", "f", 0) == i and len(wire.ask("SCRIPT", "LOAD", f"--{i:01000000}")) == 40
    assert wire.ask("FCALL", "f", 0) == 8


def test_an_idle_thread_returns_its_memory_when_that_is_scarce(scene):
    wire = scene.node().wire()
    assert wire.ask("FUNCTION", "LOAD", counter("f", "local s = ('x'):rep(3e7) local function g() return s end "
                                                     "redis.register_function('g', g)")) == b"f"
    assert wire.ask("FCALL", "f", 0) == 1 and script_mib(wire) > 28
    assert wire.ask("CONFIG", "SET", "server.process_memory_max", "96MiB") == "OK"
    until(lambda: script_mib(wire) < 2, "the library to be dropped")


def test_a_function_that_is_stopped_in_a_command_loses_only_its_own_state(scene):
    wire = scene.node(server__threads=1, server__transaction_max="1MiB").wire()
    grow = "redis.call('set', 'k', ('x'):rep(3e5)) for i = 1, 9 do redis.call('copy', 'k', i) end"
    for name in "a", "b":
        wire.ask("FUNCTION", "LOAD", f"#!lua name={name}\nlocal n = 0 redis.register_function('{name}', "
                                     f"function(_, grows) n = n + 1 if grows[1] then {grow} end return n end)")
    assert [wire.ask("FCALL", name, 0) for name in "abab"] == [1, 1, 2, 2]
    assert "rolled back" in wire.ask("FCALL", "a", 0, "grow")
    assert [wire.ask("FCALL", name, 0) for name in "ab"] == [1, 3]
    for catch in "pcall(f)", "xpcall(f, f)", "coroutine.resume(coroutine.create(f))":
        assert "rolled back" in wire.ask("EVAL", f"local function f() {grow} end while true do {catch} end", 0)
    assert wire.ask("DBSIZE") == 0 and wire.ask("EVAL", "return 1", 0) == 1


def test_deep_recursion_does_not_depend_on_the_stack_limit_of_the_process(scene):
    wire = scene.node(prefix=("prlimit", "--stack=1048576")).wire()
    assert "stack overflow" in wire.ask("EVAL", "local function f() string.gsub('a', 'a', f) end f()", 0)


def test_a_library_that_loads_for_ever_is_refused(scene):
    wire = scene.node().wire()
    assert "FUNCTION LOAD timeout" in wire.ask("FUNCTION", "LOAD", "#!lua name=a\nwhile true do end")


def test_the_memory_of_a_script_follows_the_limit_of_the_node(scene):
    wire = scene.node(server__process_memory_max="80MiB").wire()
    script = "return #string.rep('x', 48e6)"
    assert "enlarge the container" in wire.ask("EVAL", script, 0)
    assert "enlarge the container" in wire.ask("EVAL", DEEP + "return cjson.encode(t)", 0)
    assert wire.ask("CONFIG", "SET", "server.process_memory_max", "512MiB") == "OK"
    assert wire.ask("EVAL", script, 0) == 48_000_000
