/* This file tests that Lua scripts are isolated from each other and from the process. */
#include "tests/unit/core/server/script_kit.h"

#define MEMORY "-ERR script aborted: it exceeded the memory limit of 256 MiB"
#define READ_ONLY "Attempt to modify a readonly table"

TestSuite(engine, .init = script_kit_open, .fini = script_kit_close);

Test(engine, nothing_outside_is_reached_and_nothing_stays)
{
    SCRIPT_STEPS(
        {"return io", "nonexistent global variable 'io'"}, {"return debug", "nonexistent"},
        {"return require", "nonexistent"}, {"return dofile", "nonexistent"}, {"return newproxy", "nonexistent"},
        {"local n = '' for k in pairs(os) do n = n .. k end return n", "$5\r\nclock\r\n"},
        {"return ffi", "nonexistent"}, {"return jit", "nonexistent"}, {"return package", "nonexistent"},
        {"return {type(string.dump), type(('').dump), type(table.move)}", "nil\r\n$3\r\nnil\r\n$3\r\nnil"},
        {"return select(2, loadstring('\\27LJ'))", "compiled code is not accepted"},
        {"return select(2, loadstring('#\\n\\27LJ\\2'))", "cannot load"}, {"return 1LL", "malformed number"},
        {"return 1LL", "malformed number"}, {"pcall(loadstring, 'return 1i +') return 1", "malformed number"},
        {"\033Lua", "compiled code is not accepted"}, {"return loadstring('return 7')()", ":7\r\n"},
        {"loadstring('a = 1')()", READ_ONLY}, {"redis = 1", READ_ONLY}, {"string.len = 1", READ_ONLY},
        {"rawset(_G, 'a', 1)", READ_ONLY}, {"setmetatable(_G, {})", READ_ONLY},
        {"getmetatable(_G).__index = {}", READ_ONLY}, {"getmetatable('').__index.x = 1", READ_ONLY},
        {"getmetatable('').__index = {}", READ_ONLY}, {"table.insert(math, 1)", READ_ONLY},
        {"table.sort(_G)", READ_ONLY}, {"getfenv(table.remove).x = 1", READ_ONLY}, {"getfenv(0).x = 1", READ_ONLY});
}

/* This script tries to mark every table that it can reach, and returns the number of marks that it found. */
static const char vandal[] =
    "local seen, n = {}, 0 "
    "local function visit(v) "
    "  if type(v) == 'function' then return visit(getfenv(v)) end "
    "  if type(v) ~= 'table' or seen[v] then return end "
    "  seen[v] = true "
    "  if rawget(v, 'mark') or rawget(v, 1) or select(2, pcall(function() return v.mark end)) == 1 then n = n + 1 end "
    "  local _, state = pairs(v) "
    "  for _, each in pairs(v) do visit(each) end "
    "  visit(getmetatable(v)) "
    "  for _, t in ipairs({v, state}) do "
    "    pcall(function() t.mark = 1 end) pcall(rawset, t, 'mark', 1) pcall(table.insert, t, 1) "
    "    pcall(setmetatable, t, {__index = {mark = 1}}) end "
    "end "
    "visit(_G) visit(getmetatable('')) return n";

Test(engine, no_script_leaves_a_trace_for_the_next)
{
    static const char counter[] = "local was = getfenv(1) == _G setfenv(1, {}) return was";

    cr_expect_str_eq(script_say(vandal), ":0\r\n");
    cr_expect_str_eq(script_say(vandal), ":0\r\n");
    SCRIPT_STEPS({counter, ":1\r\n"}, {counter, ":1\r\n"}, {"setfenv(0, {x = 1}) return 1", ":1\r\n"},
                 {"return x", "nonexistent"}, {"pcall(setfenv, table.remove, {x = 1}) return 1", ":1\r\n"},
                 {"return getfenv(table.remove).x", "nonexistent"}, {"KEYS[1] = 1 return #KEYS", ":1\r\n"},
                 {"return #KEYS", ":0\r\n"}, {"return cjson.encode_max_depth(1)", ":1\r\n"},
                 {"return cjson.encode({{}})", "[{}]"}, {"collectgarbage('stop') return 1", ":1\r\n"},
                 {"for i = 1, 3e5 do local t = {} end return collectgarbage('count') < 8000", ":1\r\n"});
}

Test(engine, a_script_that_runs_out_of_memory_is_aborted)
{
    SCRIPT_STEPS({"local s = 'x' while true do pcall(function() s = s .. s .. s .. s end) end", MEMORY},
                 {"return 1", ":1\r\n"}, {"pcall(string.rep, 'x', 1e9)", MEMORY},
                 {"return #string.rep('', 2^31 - 1)", ":0\r\n"});
}

Test(engine, the_cache_of_compiled_scripts_is_bounded)
{
    for (int i = 0; i < 2500; i++) {
        char script[32], reply[32];

        snprintf(script, sizeof script, "return %d", i % 1200);
        snprintf(reply, sizeof reply, ":%d\r\n", i % 1200);
        cr_assert_str_eq(script_say(script), reply);
    }
}

Test(engine, the_language_is_lua_5_1)
{
    SCRIPT_STEPS(
        {"return '\\.\\x41\\\\z\\65' .. [=[\\.]]]=] -- it's \\.", "\n.x41\\zA\\.]]\r"},
        {"return math.mod(7, 4) .. string.gfind('ab', '.')()", "3a"},
        {"--[[ ' ]] local a = ')'\n\nreturn redis.call('nothing', (')'), #{(a)})", "on @user_script:3."},
        {"return redis.call('echo', (function() return redis.call('ping').ok end)()):lower(), 1", "\npong\r"},
        {"return 'return redis.call()'", "\nreturn redis.call()\r"}, {"return redis.call(", "Error compiling"},
        {"return '\\", "Error compiling"}, {"return [==[", "Error compiling"}, {"", "$-1"},
        {"local t = {3, 1} table.insert(t, 1, 2) table.insert(t, 0) table.sort(t) return table.concat(t)", "0123"});
}

/* This script raises an error when the C stack is nearly at its limit. The handler catches another error in the given
 * way and then fails, so that it is called again. */
#define NESTED_HANDLERS(catcher)                                                                                       \
    "local n = 0 local function handle() n = n + 1 " catcher " error() end "                                           \
    "local function f() if not pcall(f) and n == 0 then xpcall(error, handle) end end f() return n > 0 and n < 100"

Test(engine, error_handlers_respect_the_limit_of_the_stack)
{
    SCRIPT_STEPS({NESTED_HANDLERS("xpcall(error, type)"), ":1\r\n"}, {NESTED_HANDLERS("loadstring('?')"), ":1\r\n"},
                 {"return {xpcall(function() return 2, 3 end, error)}", "*3\r\n:1\r\n:2\r\n:3\r\n"},
                 {"return {xpcall(function() error('a', 0) end, string.upper)}", "*2\r\n$-1\r\n$1\r\nA\r\n"});
}

Test(engine, no_recursion_ends_the_stack)
{
    SCRIPT_STEPS(
        {"local function f() return 1 + f() end f()", "stack overflow"},
        {"local function f() string.gsub('a', 'a', f) end f()", "stack overflow"},
        {"local function f() coroutine.wrap(f)() end f()", "stack overflow"},
        {"local function f() error(select(2, coroutine.resume(coroutine.create(f))), 0) end f()", "stack overflow"},
        {"local function f() table.sort({1, 2}, f) end f()", "stack overflow"},
        {"local function f() error(select(2, pcall(f)), 0) end f()", "stack overflow"},
        {"local function f() xpcall(f, f) end f() return 1", ":1\r\n"},
        {"local t = {} setmetatable(t, {__tostring = function() return ('%s'):format(t) .. '' end}) tostring(t)",
         "stack overflow"},
        {"string.find(string.rep('a', 3e5), string.rep('a?', 3e5))", "pattern too complex"},
        {"cjson.decode_max_depth(1e9) cjson.decode(string.rep('[', 1e5))", "too many nested"},
        {"cjson.encode_max_depth(1e9) local t = {} t[1] = t cjson.encode(t)", "excessive nesting"},
        {"cmsgpack.unpack(string.rep('\\145', 1e5))", "nested too deeply"},
        {"return select(2, loadstring('a=' .. string.rep('(', 1e5)))", "too many syntax levels"},
        {"unpack({}, 0, 2^31 - 1)", "too many results"}, {"unpack({}, -2^31, 2^31 - 1)", "too many results"});
}
