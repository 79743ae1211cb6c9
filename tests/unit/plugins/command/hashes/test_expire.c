/* This file tests the expiration of hash fields. */
#include "tests/unit/core/command/types_kit.h"

TestSuite(field_times, .init = types_open, .fini = types_close);

#define MISCOUNTED "-ERR numfields should be greater than 0 and match the provided number of fields"

/* clang-format off */
Test(field_times, are_given_told_and_taken)
{
    STEPS({"HSET k a 1 b 2 c 3", ":3"}, {"HEXPIRE k 10 XX FIELDS 2 a x", "*2 :0 :-2"},
          {"OBJECT ENCODING k", "listpack"}, {"HEXPIRE k 10 NX FIELDS 2 a a", "*2 :1 :0"},
          {"HPEXPIRE k 10500 GT FIELDS 2 a b", "*2 :1 :0"}, {"HEXPIREAT k 1700000020 LT FIELDS 2 a b", "*2 :0 :1"},
          {"HTTL k FIELDS 4 a b c x", "*4 :11 :20 :-1 :-2"}, {"HPTTL k FIELDS 1 a", "*1 :10500"},
          {"HEXPIRETIME k FIELDS 1 b", "*1 :1700000020"}, {"HPEXPIRETIME k FIELDS 1 a", "*1 :1700000010500"},
          {"HINCRBY k a 1", ":2"}, {"HSET k b 5", ":0"}, {"HTTL k FIELDS 2 a b", "*2 :11 :-1"},
          {"HPERSIST k FIELDS 3 a a x", "*3 :1 :-1 :-2"}, {"HPEXPIREAT k 0 FIELDS 2 c c", "*2 :2 :-2"},
          {"HEXPIRE k -1 FIELDS 1 a", "-ERR invalid expire time in 'hexpire' command"},
          {"HEXPIRE k 1 FIELDS 2 a", MISCOUNTED}, {"HGETEX k EX FIELDS 1 a", BAD_SYNTAX},
          {"HGETEX k EX 7 FIELDS 2 a x", "*2 2 $-1"}, {"HSETEX k FXX KEEPTTL FIELDS 1 a 9", ":1"},
          {"HSETEX k FNX FIELDS 2 n 1 a 1", ":0"}, {"HTTL k FIELDS 2 a n", "*2 :7 :-2"},
          {"HGETEX k PX 0 FIELDS 3 a a b", "*3 9 $-1 5"}, {"HSETEX k XX FIELDS 1 a 1", ":0"}, {"EXISTS k", ":0"});
}

Test(field_times, what_has_expired_is_absent)
{
    types_repeat("HSETEX k PX 5 FIELDS 1 f", 300, " 7");
    STEPS({"HSET k a 1", ":1"}, {"HPEXPIRE k 4 FIELDS 1 f1", "*1 :1"});
    f.now_ms += 4;
    STEPS({"HLEN k", ":300"}, {"HMGET k f1 f2", "*2 $-1 7"});
    f.now_ms += 1;
    STEPS({"HLEN k", ":1"}, {"HGETALL k", "*2 a 1"}, {"HSCAN k 0 COUNT 999", "*2 0 *2 a 1"}, {"HEXISTS k f2", ":0"},
          {"HRANDFIELD k", "a"}, {"HRANDFIELD k -2", "*2 a a"}, {"HRANDFIELD k 5", "*1 a"},
          {"HTTL k FIELDS 1 f2", "*1 :-2"}, {"HINCRBY k f99 1", ":1"}, {"HSETNX k f98 1", ":1"},
          {"HSET k f97 1", ":1"}, {"HTTL k FIELDS 3 f97 f98 f99", "*3 :-1 :-1 :-1"}, {"HLEN k", ":4"},
          {"HDEL k f96 f97 f98 f99 a", ":4"}, {"EXISTS k", ":0"});
}

Test(field_times, writes_remove_a_few)
{
    types_repeat("HSETEX k PX 5 FIELDS 1 f", 100, " 7");
    STEPS({"HSET k a 1", ":1"});
    f.now_ms += 5;
    STEPS({"HLEN k", ":1"}, {"HDEL k x", ":0"});
    f.now_ms -= 5; /* shows what is still stored */
    STEPS({"HLEN k", ":82"});
}

Test(field_times, the_key_ends_with_the_last)
{
    STEPS({"HSETEX k PX 5 FIELDS 1 a 1", ":1"}, {"HSETEX k PX 9 FIELDS 1 b 1", ":1"}, {"TTL k", ":-1"},
          {"COPY k set", ":1"}, {"HSET set c 1", ":1"}, {"COPY k kept", ":1"}, {"HPERSIST kept FIELDS 1 a", "*1 :1"},
          {"COPY set cut", ":1"}, {"HDEL cut b c", ":2"});
    f.now_ms += 5;
    STEPS({"EXISTS k", ":1"}, {"EXISTS cut", ":0"});
    f.now_ms += 4;
    STEPS({"EXISTS k", ":0"}, {"HKEYS set", "*1 c"}, {"HKEYS kept", "*1 a"});
}

#define SOON "\x05\x68\xe5\xcf\x8b\x01\0\0" /* FIXTURE_NOW_MS + 5 */

Test(field_times, are_restored)
{
    RESTORES("\x16\3" "\1a\1x" SOON "\1b\1y" "\xff\xff\xff\xff\xff\xff\xff\xff" "\1c\1z" "\1\0\0\0\0\0\0\0");
    STEPS({"HPTTL k FIELDS 3 a b c", "*3 :5 :-1 :-2"});
    RESTORES("\x19" SOON "\x1e" "\x1e\0\0\0\6\0" "\x81" "a\2" "\1\1" "\xf4" SOON "\x09"
             "\x81" "b\2" "\x81x\2" "\0\1\xff");
    STEPS({"HPTTL k FIELDS 2 a b", "*2 :5 :-1"}, {"HMGET k a b", "*2 1 x"});
    REFUSES("\x16\0");
    REFUSES("\x16\2" "\1a\1x" SOON "\1a\1y" SOON);
    RESTORES("\x18" SOON "\2" "\1\1a\1x" "\3\1b\1y");
    STEPS({"HPTTL k FIELDS 2 a b", "*2 :5 :7"});
    f.now_ms += 7;
    STEPS({"EXISTS k", ":0"});
}
/* clang-format on */

Test(field_times, no_memory_loses_nothing)
{
    types_repeat("HSETEX A EX 9 FIELDS 1 f", 600, " 1");
    types_repeat("HSET B f", 100, " 1");
    types_fail_each("HSETEX a EX 20 FIELDS 1 f7 a-value-that-is-longer-by-more-than-a-step-of-the-allocator");
    types_fail_each("HSETEX a EX 5 FIELDS 1 new 1");
    types_fail_each("HGETEX a EX 0 FIELDS 3 f1 f2 f3");
    types_fail_each("HEXPIRE b 5 FIELDS 2 f1 f2");
    STEPS({"HSET A lasting 1", ":1"});
    types_fail_each("HSET a f7 100000");
}

/* An element with such a long name is stored outside its leaf, so even a new time of the same size needs memory. */
Test(field_times, no_memory_keeps_the_time_of_a_long_field)
{
    char line[1300];

    snprintf(line, sizeof line, "HSETEX A EX 9 FIELDS 2 short 1 %01100d 1", 0);
    cr_assert_str_eq(types_say(line), ":1");
    STEPS({"HSET B f 1", ":1"});
    snprintf(line, sizeof line, "HSETEX a EX 20 FIELDS 1 %01100d new", 0);
    types_fail_each(line);
    snprintf(line, sizeof line, "HEXPIRE a 20 FIELDS 1 %01100d", 0);
    for (uint64_t k = 1, n_allocations = 0; k <= n_allocations + 1; k++) {
        STEPS({"COPY A a REPLACE", ":1"}, {"HSET a lasting 1", ":1"});
        mem_fail_at(k);
        bool refused = fixture_refused(&f, line);

        n_allocations = mem_count();
        mem_fail_at(0);
        f.now_ms += 10000; /* HLEN reads HASH_QUEUE, which DUMP does not show. */
        cr_expect_str_eq(types_say("HLEN a"), refused ? ":1" : ":2", "allocation %d", (int)k);
        f.now_ms -= 10000;
    }
}
