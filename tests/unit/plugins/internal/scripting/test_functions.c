/* This file tests FUNCTION and FCALL. */
#include "core/base/mem.h"
#include "plugins/common/rdb.h"
#include "tests/unit/core/server/script_kit.h"

#define LIBRARY(name, code) "\"#!lua name=" name "\\n" code "\""
#define RETURNS(function, what) "redis.register_function('" function "', function(k, a) return " what " end) "
#define REGISTERING "-ERR Error registering functions: ERR "

TestSuite(functions, .init = script_kit_open, .fini = script_kit_close);

Test(functions, are_loaded_called_and_removed)
{
    CMD_STEPS(
        &kit, {"FUNCTION LOAD " LIBRARY("a", RETURNS("Fn", "{k[1], a[1], math.floor(2.5)}")), "$1\r\na\r\n"},
        {"FCALL fN 1 k v", "*3\r\n$1\r\nk\r\n$1\r\nv\r\n:2\r\n"}, {"FCALL g 0", "-ERR Function not found\r\n"},
        {"FCALL fn x", "-ERR Bad number of keys provided\r\n"},
        {"FCALL_RO fn 0", "-ERR Can not execute a script with write flag using *_ro command.\r\n"},
        {"FUNCTION LOAD " LIBRARY("a", RETURNS("g", "1")), "-ERR Library 'a' already exists\r\n"},
        {"FUNCTION LOAD " LIBRARY("b", RETURNS("g", "1") RETURNS("FN", "1")), "-ERR Function FN already exists\r\n"},
        {"FCALL g 0", "-ERR Function not found\r\n"},
        {"FUNCTION LOAD REPLACE " LIBRARY("a",
                                          "local n = 0 redis.register_function{function_name='g', description='d', "
                                          "flags={'no-writes'}, callback=function() n = n + 1 return n end}"),
         "$1\r\na\r\n"},
        {"FCALL_RO g 0", ":1\r\n"}, {"FCALL g 0", ":2\r\n"}, {"FCALL fn 0", "-ERR Function not found\r\n"},
        {"FLUSHALL", OK}, {"SCRIPT FLUSH", OK}, {"DBSIZE", ":0\r\n"}, {"FUNCTION LIST LIBRARYNAME b*", "*0\r\n"},
        {"FUNCTION LIST",
         "*1\r\n*6\r\n$12\r\nlibrary_name\r\n$1\r\na\r\n$6\r\nengine\r\n$3\r\nLUA\r\n$9\r\nfunctions\r\n"
         "*1\r\n*6\r\n$4\r\nname\r\n$1\r\ng\r\n$11\r\ndescription\r\n$1\r\nd\r\n$5\r\nflags\r\n"
         "*1\r\n+no-writes\r\n"},
        {"FUNCTION DELETE A", "-ERR Library not found\r\n"}, {"FUNCTION DELETE a", OK}, {"FUNCTION LIST", "*0\r\n"});
}

Test(functions, a_library_is_loaded_without_data_time_or_chance)
{
    CMD_STEPS(
        &kit, {"FUNCTION LOAD x", "-ERR Missing library metadata\r\n"},
        {"FUNCTION LOAD " LIBRARY("a", "return 1"), "-ERR No functions registered\r\n"},
        {"FUNCTION LOAD " LIBRARY("a", "while true do end"), REGISTERING "FUNCTION LOAD timeout\r\n"},
        {"FUNCTION LOAD " LIBRARY("a", "redis.call('ping')"),
         REGISTERING "user_function:2: Script attempted to access nonexistent global variable 'call'\r\n"},
        {"FUNCTION LOAD " LIBRARY("a", "math.random()"),
         REGISTERING "user_function:2: Script attempted to access nonexistent global variable 'math'\r\n"},
        {"FUNCTION LOAD " LIBRARY("a", "local r = redis " RETURNS("f", "(r.register_function())")), "$1\r\na\r\n"},
        {"FCALL f 0", "-ERR server.register_function can only be called on FUNCTION LOAD command script: f, on "
                      "@user_function:2.\r\n"});
}

/* The library initializes itself at its first call, counts its calls, and can exceed the memory limit. */
#define LAZY                                                                                                           \
    LIBRARY("a", "local n redis.register_function('f', function(k, a) "                                                \
                 "if not n then n = 0 cjson.encode_number_precision(2) end "                                           \
                 "n = n + 1 if a[1] then local s = ('x'):rep(a[1]) end return cjson.encode(n + 1 / 3) end)")
#define CALLED(n) {"FCALL f 0", "$3\r\n" #n ".3\r\n"}

Test(functions, a_library_keeps_its_state_until_it_is_replaced_or_aborted)
{
    CMD_STEPS(&kit, {"FUNCTION LOAD " LAZY, "$1\r\na\r\n"}, CALLED(1), CALLED(2),
              {"EVAL \"return cjson.encode(0.125)\" 0", "$5\r\n0.125\r\n"}, {"FCALL f 0 5e6", "$3\r\n3.3\r\n"},
              CALLED(4), {"FUNCTION LOAD REPLACE " LAZY, "$1\r\na\r\n"}, CALLED(1), CALLED(2), {"FUNCTION FLUSH", OK},
              {"FUNCTION LOAD " LAZY, "$1\r\na\r\n"}, CALLED(1),
              {"FCALL f 0 1e9", "-ERR script aborted: it exceeded the memory limit of 256 MiB\r\n"}, CALLED(1));
}

Test(functions, a_library_that_holds_much_memory_is_loaded_once)
{
    CMD_STEPS(
        &kit,
        {"FUNCTION LOAD " LIBRARY("a", "local t = {} for i = 1, 3e5 do t[i] = i end "
                                       "redis.register_function('f', function() t[1] = t[1] + 1 return t[1] end)"),
         "$1\r\na\r\n"},
        {"FCALL f 0", ":2\r\n"}, {"FCALL f 0", ":3\r\n"}, {"FCALL f 0", ":4\r\n"});
}

static struct reply restored;

static const char *restore(struct loom_slice payload, const char *policy)
{
    const struct loom_slice argv[] = {{"function", 8}, {"restore", 7}, payload, {policy, strlen(policy)}};

    reply_begin(&restored, 2, 0);
    execute_batch(&kit.loop.executor, &kit.conn.session, &restored, &(struct execute_item){4, argv, NULL}, 1,
                  kit.now_ms);
    reply_raw(&restored, "", 1);
    return restored.failed == REPLY_NO_FAILURE ? restored.at : "-OOM";
}

/* dump_two - libraries a and b, of which a new b alone is left. */
static size_t dump_two(char payload[256])
{
    static const char *const codes[] = {"#!lua name=a\n" RETURNS("f", "1"), "#!lua name=b\n" RETURNS("g", "2")};
    size_t bytes = 0;

    for (size_t i = 0; i < 2; i++) {
        char *record = payload + bytes;

        bytes += rdb_dump(record, slice_of(codes[i], strlen(codes[i]))) - RDB_TAIL_BYTES;
        *record = (char)RDB_TYPE_LIBRARY;
    }
    cmd_say(&kit, "FUNCTION LOAD " LIBRARY("b", RETURNS("g", "3")));
    return rdb_seal(payload, bytes, RDB_VERSION_LIBRARY);
}

Test(functions, are_restored_all_or_not_at_all)
{
    char payload[256], spoilt[256];
    size_t bytes = dump_two(payload);

    cr_expect_str_eq(restore(slice_of(payload, bytes), "append"), "-ERR Library b already exists\r\n");
    for (size_t cut = 1; cut < bytes - RDB_TAIL_BYTES; cut++) {
        memcpy(spoilt, payload, cut);
        if ((unsigned char)payload[cut] == RDB_TYPE_LIBRARY) continue;
        cr_expect_eq(*restore(slice_of(spoilt, rdb_seal(spoilt, cut, 0)), "flush"), '-', "cut at %zu", cut);
    }
    for (uint64_t k = 1;; k++) {
        CMD_STEPS(&kit, {"FCALL g 0", ":3\r\n"}, {"FCALL f 0", "-ERR Function not found\r\n"});
        mem_fail_at(k);
        bool failed = *restore(slice_of(payload, bytes), "replace") == '-';

        mem_fail_at(0);
        if (!failed) break;
    }
    CMD_STEPS(&kit, {"FCALL g 0", ":2\r\n"}, {"FCALL f 0", ":1\r\n"});
    reply_free(&restored);
}
