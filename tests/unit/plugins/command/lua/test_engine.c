/* This file tests that Lua scripts are isolated from each other and from the process. */
#include "plugins/command/lua/library.h"
#include "tests/unit/core/server/script_kit.h"

#define MEMORY "-ERR script aborted: it exceeded the memory limit of 256 MiB"
#define READ_ONLY "Attempt to modify a readonly table"

TestSuite(engine, .init = script_kit_open, .fini = script_kit_close);

Test(engine, nothing_outside_is_reached_and_nothing_stays)
{
    SCRIPT_STEPS({"return io", "nonexistent global variable 'io'"}, {"return debug", "nonexistent"},
                 {"return require", "nonexistent"}, {"return dofile", "nonexistent"},
                 {"local n = '' for k in pairs(os) do n = n .. k end return n", "$5\r\nclock\r\n"},
                 {"return package", "nonexistent"},
                 {"return select(2, loadstring('#\\n\\27Lua'))", "unexpected symbol"},
                 {"return select(2, loadstring(string.dump(function() end)))", "compiled code is not accepted"},
                 {"\033Lua", "compiled code is not accepted"}, {"return loadstring('return 7')()", ":7\r\n"},
                 {"loadstring('a = 1')()", READ_ONLY}, {"redis = 1", READ_ONLY}, {"string.len = 1", READ_ONLY},
                 {"rawset(_G, 'a', 1)", READ_ONLY}, {"setmetatable(_G, {})", READ_ONLY},
                 {"getmetatable(_G).__index = {}", READ_ONLY}, {"getmetatable('').__index.x = 1", READ_ONLY},
                 {"getmetatable('').__index = {}", READ_ONLY}, {"table.insert(math, 1)", READ_ONLY},
                 {"table.sort(_G)", READ_ONLY}, {"rawget(_G, 'math').pi = 3", READ_ONLY});
}

/* This script tries to mark every table that it can reach, and returns the number of marks that it found. */
static const char vandal[] =
    "local seen, n = {}, 0 "
    "local function visit(v) "
    "  if type(v) ~= 'table' or seen[v] then return end "
    "  seen[v] = true "
    "  if rawget(v, 'mark') or rawget(v, 1) or select(2, pcall(function() return v.mark end)) == 1 then n = n + 1 end "
    "  local _, state = pairs(v) "
    "  for key, each in pairs(v) do visit(each) visit(rawget(v, key)) visit(select(2, next(v, key))) end "
    "  visit(getmetatable(v)) "
    "  for _, t in ipairs({v, state}) do "
    "    pcall(function() t.mark = 1 end) pcall(rawset, t, 'mark', 1) pcall(table.insert, t, 1) "
    "    pcall(setmetatable, t, {__index = {mark = 1}}) end "
    "end "
    "visit(_G) visit(getmetatable('')) return n";

Test(engine, no_script_leaves_a_trace_for_the_next)
{
    cr_expect_str_eq(script_say(vandal), ":0\r\n");
    cr_expect_str_eq(script_say(vandal), ":0\r\n");
    SCRIPT_STEPS({"KEYS[1] = 1 return #KEYS", ":1\r\n"}, {"return #KEYS", ":0\r\n"},
                 {"return cjson.encode_max_depth(1)", ":1\r\n"}, {"return cjson.encode({{}})", "[{}]"},
                 {"collectgarbage('stop') return 1", ":1\r\n"},
                 {"for i = 1, 3e5 do local t = {} end return collectgarbage('count') < 8000", ":1\r\n"});
}

Test(engine, a_script_that_runs_out_of_memory_is_aborted)
{
    SCRIPT_STEPS({"local s = 'x' while true do pcall(function() s = s .. s .. s .. s end) end", MEMORY},
                 {"return 1", ":1\r\n"}, {"pcall(string.rep, 'x', 1e9)", MEMORY},
                 {"return #string.rep('', 2^31 - 1)", ":0\r\n"});
}

/* The compiled functions make a cycle of the incremental collector take hundreds of allocations. */
Test(engine, SLOW_garbage_does_not_use_up_the_memory)
{
    SCRIPT_STEPS({"local kept, s = {}, ('x'):rep(2e6) for i = 1, 2e4 do kept[i] = {} end "
                  "for i = 1, 150 do local garbage = s .. i end return #kept",
                  ":20000\r\n"});
}

/* A collection becomes due in string.rep(), and runs while the caller uses little of its large frame. */
/* Each run holds 180 MiB in blocks of another size class, whose addresses no other class can reuse. */
Test(engine, SLOW_earlier_scripts_do_not_use_up_the_addresses)
{
    for (int i = 0; i < 13; i++) {
        char script[256];

        snprintf(script, sizeof script,
                 "local n = 2^(20 + %d) * (1 + %d / 4) + 1000 local s, t = ('x'):rep(n), {} "
                 "for i = 1, 180 * 2^20 / n / 1.25 do t[i] = s:sub(i) end s, t = nil collectgarbage() return 1",
                 i / 4, i % 4);
        cr_assert_str_eq(script_say(script), ":1\r\n", "run %d", i);
    }
}

Test(engine, a_collection_keeps_the_frame_of_the_running_function)
{
    SCRIPT_STEPS({"local names, values = 'v0', '0' "
                  "for i = 1, 190 do names, values = names .. ',v' .. i, values .. ',' .. i end "
                  "return loadstring('select(1, (\"x\"):rep(3e6)) local ' .. names .. '=' .. values .. "
                  "' return tonumber(v190) + v180')()",
                  ":370\r\n"});
}

Test(engine, a_seed_lasts_for_one_run)
{
    char first[32];

    script_say("math.randomseed(1)");
    snprintf(first, sizeof first, "%s", script_say("return math.random() * 2^53"));
    script_say("math.randomseed(1)");
    cr_expect_str_neq(script_say("return math.random() * 2^53"), first);
}

/* Redis has fixed these faults in its copy of Lua 5.1.5 and of the libraries. */
Test(engine, known_faults_cannot_be_reached)
{
    SCRIPT_STEPS(
        /* CVE-2025-46817 */
        {"unpack({1, 2, 3}, 0, 2^31 - 1)", "too many results"},
        {"unpack({1, 2, 3}, -2^31, 2^31 - 1)", "too many results"},
        {"unpack({1, 2, 3}, -2, 2^31 - 1)", "too many results"}, {"unpack({}, -2^31, 0)", "too many results"},
        {"unpack({}, 2^32, 2^32 + 2^31 - 1)", "too many results"},
        {"return #{unpack({1}, -2^31, -2^31 + 1)}", ":0\r\n"},
        /* CVE-2025-49844 */
        {"return load", "nonexistent"},
        /* CVE-2024-46981 */
        {"return newproxy", "nonexistent"}, {"setmetatable(cjson.null, {__gc = error})", "table expected"},
        /* CVE-2025-46818 */
        {"return setfenv", "nonexistent"}, {"return getfenv", "nonexistent"},
        {"return getmetatable(nil) or getmetatable(1) or getmetatable(true) or getmetatable(type) or "
         "getmetatable(cjson.null) or getmetatable(coroutine.create(function() end))",
         "$-1"},
        /* CVE-2014-5461 */
        {"local f = loadstring('return function(' .. ('p,'):rep(190) .. '...) local a, b, c return arg end')() "
         "for i = 1, 100 do assert(coroutine.wrap(function() return f() end)().n == 0) end return 'called'",
         "called"},
        /* CVE-2024-31449 */
        {"return bit.tohex(65535, -2^31)", "\n0000FFFF\r"},
        /* CVE-2015-8080, CVE-2020-14147 and CVE-2018-11219 */
        {"struct.pack('>I2147483648', 1)", "overflow"}, {"struct.pack('c4294967297', 'a')", "overflow"},
        {"struct.unpack('b', 'a', -1)", "offset must be"}, {"struct.unpack('b', 'a', 2^63 - 1024)", "too short"},
        {"struct.unpack(('b'):rep(9000), ('a'):rep(9000))", "too many results"},
        /* CVE-2018-11218 */
        {"return #cmsgpack.pack(unpack({}, 1, 7000))", ":7000\r\n"},
        {"cmsgpack.unpack(('\\1'):rep(9000))", "too many return values"},
        /* CVE-2022-24834 */
        {"cmsgpack.unpack('\\219\\255\\255\\255\\255')", "Missing bytes"},
        {"cmsgpack.unpack_limit('a', 2^31, 2^31)", "greater than input"}, {"cjson.encode({[2^31 - 1] = 1})", "sparse"});
}

#define CHUNK_NAME "=the name of the chunk"

static lua_State *collecting;
static bool was_name_freed;

/* This allocator collects garbage when the lexer makes its buffer, which comes right after the name. */
static void *allocate_and_collect(void *engine, void *at, size_t old_bytes, size_t bytes)
{
    (void)engine;
    if (collecting != NULL && at == NULL && bytes == 32) {
        lua_State *lua = collecting;

        collecting = NULL;
        lua_gc(lua, LUA_GCCOLLECT, 0);
    }
    if (bytes > 0) return realloc(at, bytes);
    was_name_freed |= at != NULL && memmem(at, old_bytes, CHUNK_NAME, sizeof CHUNK_NAME) != NULL;
    free(at);
    return NULL;
}

/* CVE-2025-49844 needs a collection before the parser has stored the name. Without load(), no script can cause one. */
Test(engine, the_name_of_a_chunk_survives_a_collection)
{
    static struct engine idle;
    lua_State *lua = lua_newstate(allocate_and_collect, &idle);

    collecting = lua;
    cr_assert_eq(compile_text(lua, loom_slice_of("return", 6), CHUNK_NAME), 0);
    cr_assert(collecting == NULL && !was_name_freed);
    lua_close(lua);
}

/* CVE-2025-46819 needs 2 GiB of text, and CVE-2022-24834 needs a result of that size. */
Test(engine, SLOW_huge_texts_are_refused)
{
    SCRIPT_STEPS({"return select(2, loadstring(('='):rep(2^26 + 1)))", "longer than 64 MiB"},
                 {"local s, t = ('x'):rep(2^24), {} for i = 1, 200 do t[i] = s end pcall(cmsgpack.pack, t)", MEMORY});
}

/* This fails if the build has fallen back to the shared library, whose hash skips most of these bytes. The expected
 * order is that of Redis. */
Test(engine, long_strings_are_hashed_as_in_redis)
{
    SCRIPT_STEPS({"local t, order = {}, '' for i = 0, 9 do t[('x'):rep(41) .. i .. ('y'):rep(61)] = i end "
                  "for _, i in pairs(t) do order = order .. i end return order",
                  "\n4539821670\r"});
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

Test(engine, large_scripts_do_not_pile_up_in_the_cache)
{
    static char script[300000];

    for (int i = 0; i < 40; i++) {
        memset(script, 'x', sizeof script - 1);
        script[snprintf(script, sizeof script, "return 1 -- %d", i)] = ' ';
        cr_assert_str_eq(script_say(script), ":1\r\n");
        cr_assert_leq(languages_cached_bytes(), 2u << 20);
        cr_assert_geq(languages_cached_bytes(), sizeof script - 1);
    }
}

Test(engine, the_language_is_lua_5_1)
{
    SCRIPT_STEPS(
        {"return '\\.\\x41\\\\z\\65'", "\n.x41\\zA\r"}, {"return math.mod(7, 4) .. string.gfind('ab', '.')()", "3a"},
        {"return (function(...) return arg.n end)(1, nil)", ":2\r\n"},
        {"return tostring(cjson.null)", "userdata: (nil)"}, {"\n\nreturn redis.call('nothing')", "on @user_script:3."},
        {"return redis.call(", "Error compiling"}, {"", "$-1"},
        {"math.randomseed(1) return math.random(1e6)", ":41631\r\n"},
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

/* The handler fails in the same way, so each call of it adds the frames of another deep recursion. */
#define FAILING_HANDLER(argument, call)                                                                                \
    {"local x = " argument " local function f() " call " end return select(2, xpcall(f, f))", "error handling"}

Test(engine, error_handlers_do_not_stack_the_recursions_of_libraries)
{
    SCRIPT_STEPS(FAILING_HANDLER("('a?'):rep(2000)", "('a'):rep(2000):find(x)"),
                 FAILING_HANDLER("('['):rep(2000)", "cjson.decode(x)"),
                 FAILING_HANDLER("{} x[1] = x", "cjson.encode(x)"),
                 FAILING_HANDLER("('\\145'):rep(2000)", "cmsgpack.unpack(x)"));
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
        {"local t = {} setmetatable(t, {__tostring = function() return tostring(t) .. '' end}) tostring(t)",
         "stack overflow"},
        {"string.find(string.rep('a', 3e5), string.rep('a?', 3e5))", "pattern too complex"},
        {"cjson.decode_max_depth(1e9) cjson.decode(string.rep('[', 1e5))", "too many nested"},
        {"cjson.encode_max_depth(1e9) local t = {} t[1] = t cjson.encode(t)", "excessive nesting"},
        {"cmsgpack.unpack(string.rep('\\145', 1e5))", "nested too deeply"},
        {"return select(2, loadstring('a=' .. string.rep('(', 1e5)))", "too many syntax levels"});
}
