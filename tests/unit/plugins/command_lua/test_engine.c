/* This file tests that Lua scripts are sandboxed and deterministic. */
#include "tests/unit/core/server/script_kit.h"

#define STEPS "-ERR script step limit exceeded: stopped after 100000000 steps"
#define MEMORY "-ERR script aborted: it exceeded the memory limit of 256 MiB"
#define READ_ONLY "Attempt to modify a readonly table"
/* Spends all but a million steps at once. */
#define LATE "pcall(string.rep, nil, 99e6) "

TestSuite(engine, .init = script_kit_open, .fini = script_kit_close);

Test(engine, nothing_outside_is_reached_and_nothing_stays)
{
    SCRIPT_STEPS({"return io", "nonexistent global variable 'io'"}, {"return debug", "nonexistent"},
                 {"return require", "nonexistent"}, {"return dofile", "nonexistent"},
                 {"return newproxy", "nonexistent"},
                 {"local n = '' for k in pairs(os) do n = n .. k end return n", "$5\r\nclock\r\n"},
                 {"return select(2, loadstring(string.dump(function() end)))", "compiled code is not accepted"},
                 {"\033Lua", "compiled code is not accepted"}, {"return loadstring('return 7')()", ":7\r\n"},
                 {"loadstring('a = 1')()", READ_ONLY}, {"redis = 1", READ_ONLY}, {"string.len = 1", READ_ONLY},
                 {"rawset(_G, 'a', 1)", READ_ONLY}, {"setmetatable(_G, {})", READ_ONLY},
                 {"getmetatable(_G).__index = {}", READ_ONLY},
                 {"local was = ('').x getmetatable('').__index.x = 1 return was or 'clean'", "clean"},
                 {"local was = ('').x getmetatable('').__index.x = 1 return was or 'clean'", "clean"});
}

Test(engine, every_loop_ends)
{
    SCRIPT_STEPS(
        {LATE "redis.call('set', 'k', 'stays') while true do end", STEPS}, {"return redis.call('get', 'k')", "stays"},
        {LATE "local function f() while true do end end while true do pcall(xpcall, f, f) end", STEPS},
        {LATE "while true do coroutine.resume(coroutine.create(function() while true do end end)) end", STEPS},
        {LATE "while true do redis.pcall('ping') end", STEPS},
        {LATE "string.find(string.rep('a', 1000), string.rep('.-', 30) .. 'b')", STEPS},
        {LATE "local t = {} for i = 1, 60 do t = {t, t} end return t", STEPS},
        {LATE "local t = {} for i = 1, 60 do t = {t, t} end return cjson.encode(t)", STEPS},
        {LATE "for i = 1, 1e9 do redis.call('setrange', i, 1e6, 'x') end", STEPS},
        {"return redis.call('dbsize') < 10", ":1\r\n"}, {"string.rep('', 2^31 - 1)", STEPS},
        {"table.insert({}, -2^31, 1)", STEPS},
        {"local s = 'x' while true do pcall(function() s = s .. s .. s .. s end) end", MEMORY}, {"return 1", ":1\r\n"});
}

Test(engine, no_recursion_ends_the_stack)
{
    SCRIPT_STEPS({"local function f() return 1 + f() end f()", "stack overflow"},
                 {"local function f() string.gsub('a', 'a', f) end f()", "stack overflow"},
                 {"string.find(string.rep('a', 3e5), string.rep('a?', 3e5))", "pattern too complex"},
                 {"cjson.decode_max_depth(1e9) cjson.decode(string.rep('[', 1e5))", "too many nested"},
                 {"cjson.encode_max_depth(1e9) local t = {} t[1] = t cjson.encode(t)", "excessive nesting"},
                 {"cmsgpack.unpack(string.rep('\\145', 1e5))", "nested too deeply"},
                 {"return select(2, loadstring('a=' .. string.rep('(', 1e5)))", "too many syntax levels"},
                 {"unpack({}, 0, 2^31 - 1)", "too many results"}, {"unpack({}, -2^31, 2^31 - 1)", "too many results"});
}

/* All that a script can see of addresses, of the collector and of the count of steps. */
static const char probe[] =
    "local t, order = {}, {} "
    "for i = 1, 20000 do local key = {} if i % 500 == 0 then t[key] = i end end "
    "t[redis.call], t[tostring({})] = 1, 2 "
    "redis.call('set', 'k', cjson.encode(cmsgpack.unpack(cmsgpack.pack({string.gsub('abc', 'b', '%0%0')})))) "
    "for _, i in pairs(t) do order[#order + 1] = i end "
    "return redis.sha1hex(table.concat(order, ' ') .. tostring(t) .. collectgarbage('count') .. os.clock())";

Test(engine, a_run_is_the_same_after_any_other_and_in_any_release)
{
    char first[64];

    snprintf(first, sizeof first, "%s", script_say(probe));
    cr_expect_str_eq(script_say(probe), first, "from its image");
    languages_drop_caches();
    script_say("local t = {} for i = 1, 1e5 do t[i] = {} end");
    cr_expect_str_eq(script_say(probe), first, "in another engine");
    cr_expect_str_eq(first, "$40\r\n3a8a44685fe716ae098a11478620877d1e14b44f\r\n",
                     "%s: members of different releases, and old logs, would not agree with this one", first);
}

Test(engine, so_is_one_with_refusals_and_keys)
{
    SCRIPT_STEPS(
        {"for i = 1, 500 do redis.call('set', i, i) end "
         "local o = setmetatable({}, {__index = function() collectgarbage() return collectgarbage('count') end}) "
         "local t = redis.call('keys', '*') local n = o.x "
         "redis.pcall() redis.pcall('get', {}) redis.pcall('nothing') math.randomseed(5) "
         "return redis.sha1hex(t[2] .. n .. math.random(1e9) .. tostring({}) .. os.clock())",
         "b98ce2afe275649fb8886c091db0ac9f8722a7ac"});
}

#define BYTES "-ERR script data limit exceeded: stopped at 64 MiB of new data"
#define FILL(command, key)                                                                                             \
    "for i = 1, 20 do local t = {} for k = 1, 1000 do t[k] = i * 1000 + k end redis.call('" command "', '" key         \
    "', unpack(t)) end "
#define ROUNDS(...) LATE "while true do redis.call(" __VA_ARGS__ ") redis.call('incr', 'n') end"
#define COUNT "return tonumber(redis.call('getdel', 'n'))"

/* How often each comes round is part of what a log means. */
Test(engine, the_work_of_commands_is_counted)
{
    SCRIPT_STEPS(
        {FILL("rpush", "l") FILL("sadd", "s") "redis.call('setbit', 'b', 8e6, 1)", "$-1"},
        {ROUNDS("'lrem', 'l', 0, 'x'"), STEPS}, {COUNT, ":24\r\n"}, {ROUNDS("'sintercard', 1, 's'"), STEPS},
        {COUNT, ":1\r\n"}, {ROUNDS("'sscan', 's', 0, 'match', 'x', 'count', 1e9"), STEPS}, {COUNT, ":6\r\n"},
        {ROUNDS("'bitcount', 'b'"), STEPS}, {COUNT, ":31\r\n"}, {"redis.call('lcs', 'b', 'b', 'len')", STEPS},
        {LATE "redis.call('srandmember', 's', -1e6)", STEPS},
        {"redis.call('sadd', 'few', 1) for i = 1, 1e3 do redis.call('sinter', 's', 'few') end return 1", ":1\r\n"});
}

Test(engine, what_is_added_to_the_data_is_counted)
{
    SCRIPT_STEPS(
        {"redis.call('setrange', 'k', 1e8, 'x')", BYTES}, {"redis.call('setbit', 'k', 1e9, 1)", BYTES},
        {"redis.call('bitfield', 'k', 'set', 'u8', '#100000000', 1)", BYTES}, {"return redis.call('dbsize')", ":0\r\n"},
        {"local v = string.rep('x', 1e6) for i = 1, 80 do redis.call('set', 'v', v) end return 1", ":1\r\n"},
        {"for i = 1, 1e9 do redis.call('copy', 'v', i) end", BYTES}, {"return redis.call('dbsize')", ":69\r\n"},
        {"redis.call('flushall') local v = string.rep('x', 1e6) while true do redis.call('rpush', 'l', v) end", BYTES},
        {"return redis.call('llen', 'l')", ":67\r\n"}, {"for i = 1, 1e9 do redis.call('copy', 'l', i) end", BYTES},
        {"return redis.call('dbsize')", ":3\r\n"});
}

Test(engine, the_key_that_is_written_is_the_one_that_is_weighed)
{
    SCRIPT_STEPS(
        {"redis.call('setrange', 'big', 1e7, 'x') return redis.call('rpush', 'l', 'g')", ":1\r\n"},
        {"for i = 1, 10 do redis.call('copy', 'big', i, 'db', 1) end", BYTES},
        {"for i = 1, 10 do redis.call('sort', 'l', 'by', 'nosort', 'get', 'bi*', 'store', 'x', 'store', i) end",
         BYTES});
}
