/* This file tests the options of SORT, its ordering of equal elements and allocation failures. */
#include "plugins/internal/sort/sort.h"
#include "tests/unit/core/command/types_kit.h"

static void sort_open(void)
{
    fixture_register();
    command_register(sort_commands); /* before the executor counts by row */
    types_open();
}

TestSuite(sort, .init = sort_open, .fini = types_close);

/* clang-format off */
Test(sort, by_the_elements)
{
    STEPS({"SORT k", "*0"}, {"RPUSH k 10 2 -inf 2.0 1e1", ":5"}, {"SORT k", "*5 -inf 2 2.0 10 1e1"},
          {"SORT_RO k DESC LIMIT 1 2", "*2 10 2.0"}, {"SORT k ALPHA LIMIT -3 -1", "*5 -inf 10 1e1 2 2.0"},
          {"SORT k LIMIT 5 1", "*0"}, {"SORT k BY nosort DESC LIMIT 0 2", "*2 1e1 2.0"}, {"RPUSH k a B", ":7"},
          {"SORT k", "-ERR One or more scores can't be converted into double"},
          {"SORT k ALPHA LIMIT 5 9", "*2 B a"}, {"SORT k LIMIT 1", BAD_SYNTAX}, {"SORT_RO k STORE d", BAD_SYNTAX},
          {"SET s 1", "+OK"}, {"SORT s", WRONG_TYPE});
}

Test(sort, by_other_keys)
{
    STEPS({"SADD k c b a d", ":4"}, {"MSET w_a 2 w_b 10 w_c 2 w_a-> x", "+OK"}, {"HSET h_a f 1", ":1"},
          {"HSETEX h_b PX 5 FIELDS 1 f -1", ":1"}, {"SORT k BY w_*", "*4 d a c b"},
          {"SORT k BY w_* ALPHA DESC", "*4 c a b d"}, {"SORT k BY h_*->f GET h_*->f", "*4 -1 $-1 $-1 1"},
          {"SORT k ALPHA LIMIT 0 1 GET # GET w_* GET h_* GET w_*->f GET w_a GET w_*->", "*6 a 2 $-1 $-1 $-1 x"});
    f.now_ms += 5;
    STEPS({"SORT k BY h_*->f GET h_*->f", "*4 $-1 $-1 $-1 1"});
}

Test(sort, stores_a_list)
{
    STEPS({"SADD k c b a", ":3"}, {"SET d x EX 9", "+OK"}, {"SORT k BY nosort STORE d", ":3"}, {"TTL d", ":-1"},
          {"LRANGE d 0 -1", "*3 a b c"}, {"SORT d ALPHA DESC GET # GET none_* STORE d", ":6"}, {"LINDEX d 2", "b"},
          {"SORT k STORE d", "-ERR One or more scores can't be converted into double"}, {"LLEN d", ":6"},
          {"SORT none STORE d", ":0"}, {"EXISTS d", ":0"});
}
/* clang-format on */

Test(sort, no_memory_loses_nothing)
{
    types_repeat("RPUSH A ", 300, "");
    types_repeat("RPUSH B ", 3, "");
    types_repeat("HSET h", 5, " f 1");
    types_fail_each("SORT a BY h*->f ALPHA GET # STORE b");
}
