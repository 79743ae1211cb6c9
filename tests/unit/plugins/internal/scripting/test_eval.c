/* This file tests the EVAL family of commands and the commands that scripts may call. */
#include "core/base/mem.h"
#include "tests/unit/core/server/script_kit.h"

#define SHA "e0e1f9fabfc9d4800c877a703b823ac0578ff8db" /* of "return 1" */
#define UNKNOWN "-" SCRIPT_UNKNOWN "\r\n"

TestSuite(eval, .init = script_kit_open, .fini = script_kit_close);

Test(eval, arguments)
{
    CMD_STEPS(
        &kit, {"EVAL 'return {KEYS[2], ARGV[1], #KEYS}' 2 a b c", "*3\r\n$1\r\nb\r\n$1\r\nc\r\n:2\r\n"},
        {"EVAL x -1", "-ERR Number of keys can't be negative\r\n"},
        {"EVAL x 2 a", "-ERR Number of keys can't be greater than number of args\r\n"},
        {"EVAL x y", "-ERR value is not an integer or out of range\r\n"},
        {"EVAL x 0", "-ERR Error compiling script (new function): user_script:1: '=' expected near '<eof>'\r\n"},
        {"EVAL '' 0", "$-1\r\n"}, {"COMMAND GETKEYS EVAL x 1 a b", "*1\r\n$1\r\na\r\n"}, {"MULTI", OK},
        {"EVAL \"return redis.call('incr', 'n')\" 0", "+QUEUED\r\n"}, {"GET n", "+QUEUED\r\n"},
        {"EXEC", "*2\r\n:1\r\n$1\r\n1\r\n"},
        {"EVAL_RO \"return redis.pcall('del', 'n')\" 0",
         "-ERR Write commands are not allowed from read-only scripts.\r\n"},
        {"EVAL_RO \"#!lua\\nreturn 1\" 0", "-ERR Can not execute a script with write flag using *_ro command.\r\n"});
    SCRIPT_STEPS({"#!lua flags=no-writes,allow-stale\nredis.call('del', 'n')", "read-only scripts. script: "},
                 {"#!lua\n\nerror('x')", "-ERR user_script:3: x script: "}, {"#!lua", "Invalid script shebang"},
                 {"#!js\n", "engine in script shebang: #!js"}, {"#!lua a=b\n", "shebang option: a=b"},
                 {"#!lua flags=x\n", "flag in script shebang: x"});
}

Test(eval, known_scripts)
{
    CMD_STEPS(&kit, {"EVALSHA " SHA " 0", UNKNOWN}, {"EVALSHA 'return 1' 0", UNKNOWN},
              {"SCRIPT LOAD 'return 1'", "$40\r\n" SHA "\r\n"}, {"EVALSHA_RO " SHA " 0", ":1\r\n"},
              {"SCRIPT EXISTS x E0E1F9FABFC9D4800C877A703B823AC0578FF8DB", "*2\r\n:0\r\n:1\r\n"},
              {"SCRIPT SHOW " SHA, "$8\r\nreturn 1\r\n"}, {"SCRIPT FLUSH ASYNC", OK}, {"EVALSHA " SHA " 0", UNKNOWN},
              {"EVAL 'return 1' 0", ":1\r\n"}, {"EVALSHA " SHA " 0", ":1\r\n"});
    cr_expect_eq(busy_receive(slice_of("K123", 4)), LOOM_E_INVALID);
    cr_expect_eq(busy_receive(slice_of("", 0)), LOOM_E_INVALID);
    cmd_say(&kit, "SCRIPT LOAD 'return 1'");
    for (unsigned i = 2; i < METADATA_EVALS_MAX + 10; i++) {
        char script[32];

        snprintf(script, sizeof script, "return %u", i);
        if (atoi(script_say(script) + 1) != (int)i) cr_assert_fail("%s", script);
    }
    cr_expect_eq(script_cache_totals(kit.server.store).n[METADATA_EVAL], METADATA_EVALS_MAX);
    CMD_STEPS(&kit, {"EVALSHA " SHA " 0", ":1\r\n"});
}

Test(eval, values_and_replies)
{
    SCRIPT_STEPS({"return {1.9, 'a', true, false, {ok='x\\ny'}, {err='E z'}, nil, 7}",
                  "*6\r\n:1\r\n$1\r\na\r\n:1\r\n$-1\r\n+x y\r\n-E z\r\n"},
                 {"return {{map={a=1}}, {set={a=1}}, {double=0.5}}",
                  "*3\r\n*2\r\n$1\r\na\r\n:1\r\n*1\r\n$1\r\na\r\n$3\r\n0.5\r\n"},
                 {"local t = {} t[1] = t return t", "*1\r\n-ERR reached lua stack limit\r\n"},
                 {"return redis.call('set', 'k', 0.1).ok .. redis.call('get', 'k')", "OK0.1\r\n"},
                 {"return redis.call('echo', 2^53 - 1)", "9007199254740991\r\n"},
                 {"return type(redis.call('get', 'none'))", "boolean"},
                 {"redis.setresp(3) return type(redis.call('get', 'none'))", "nil"},
                 {"local v = string.rep('ab', 50000) redis.call('set', 'v', v) "
                  "return redis.call('mget', 'v', 'k', 'v')[3] == v",
                  ":1\r\n"},
                 {"return redis.call('time')[2] == redis.call('time')[2]", ":1\r\n"},
                 {"redis.call('mset', 'c', 1, 'a', 1, 'b', 1) return #redis.call('keys', '*')", ":5\r\n"},
                 {"return redis.call('select', 1) and redis.call('exists', 'k')", ":0\r\n"},
                 {"return server.call('exists', 'k')", ":1\r\n"}, {"return redis.error_reply('oh')", "-ERR oh\r\n"},
                 {"return redis.sha1hex('return 1')", SHA},
                 {"\nredis.call('incr', 'k')", "-ERR value is not an integer or out of range script: "},
                 {"\nredis.call('incr', 'k')", ", on @user_script:2.\r\n"},
                 {"return select(2, pcall(redis.call, 'nosuch'))", "$38\r\nERR Unknown command called from script"},
                 {"error({})", "-ERR unknown error"}, {"redis.call('get')", "Wrong number of args"},
                 {"redis.call('get', {})", "must be strings or integers"}, {"redis.call()", "at least one argument"},
                 {"redis.call('multi')", "not allowed"}, {"redis.call('eval', '', 0)", "not allowed"},
                 {"redis.call('subscribe', 'a')", "not allowed"}, {"redis.call('config', 'get', 'x')", "not allowed"},
                 {"redis.call('watch', 'k')", "not allowed"}, {"redis.call('client', 'list')", "not allowed"},
                 {"redis.call('get', string.rep('k', 70000))", "key is too long"});
    cmd_say(&kit, "HELLO 3");
    SCRIPT_STEPS({"redis.setresp(3) return {{map={a=1}}, {set={a=1}}, {double=0.5}, false, {big_number='1'}, "
                  "{verbatim_string={format='txt', string='a'}}}",
                  "*6\r\n%1\r\n$1\r\na\r\n:1\r\n~1\r\n$1\r\na\r\n,0.5\r\n#f\r\n(1\r\n=5\r\ntxt:a\r\n"});
}

Test(eval, a_script_that_is_too_large_is_rolled_back)
{
    unit_limits.max_bytes = 10000;
    SCRIPT_STEPS(
        {"redis.call('set', 'k', 1)", "$-1"},
        {"redis.call('incr', 'k') redis.pcall('setrange', 'large', 20000, 'x')", "-OOM the command was rolled"},
        {"return redis.call('get', 'k') .. redis.call('dbsize')", "$2\r\n11\r\n"},
        {"redis.call('flushall') return redis.call('setrange', 'large', 20000, 'x')", "-OOM the command was rolled"},
        {"return redis.call('get', 'k') .. redis.call('dbsize')", "$2\r\n11\r\n"});
    unit_limits.max_bytes = 0;
}

Test(eval, a_failed_allocation_stops_the_script_or_is_harmless)
{
    static const char script[] = "redis.pcall('set', 'k', cjson.encode({1})) return redis.pcall('get', 'k')";

    script_say(script);
    for (uint64_t k = 1, n = 1; k <= n; k++) {
        uint64_t n_nomem = kit.loop.executor.n_nomem;

        cmd_say(&kit, "FLUSHALL");
        cmd_say(&kit, "SCRIPT FLUSH");
        languages_drop_caches();
        mem_fail_at(k);
        const char *reply = script_say(script);

        n = mem_count();
        mem_fail_at(0);
        if (kit.loop.executor.n_nomem == n_nomem) cr_expect_str_eq(reply, "$3\r\n[1]\r\n", "allocation %d", (int)k);
        else cr_expect(strncmp(reply, "-OOM", 4) == 0, "allocation %d: %s", (int)k, reply);
    }
}
