/* This file tests the set commands, the set encodings and allocation failures. */
#include "tests/unit/core/command/types_kit.h"

TestSuite(sets, .init = types_open, .fini = types_close);

/* clang-format off */
Test(sets, numbers_and_names)
{
    STEPS({"SADD k 5 -9223372036854775808 300 5 -1", ":4"}, {"SMEMBERS k", "*4 -9223372036854775808 -1 5 300"},
          {"OBJECT ENCODING k", "intset"}, {"SMISMEMBER k 5 05 x", "*3 :1 :0 :0"}, {"SADD k 05 2", ":2"},
          {"SREM k -9223372036854775808 7", ":1"}, {"SMEMBERS k", "*5 -1 5 300 05 2"},
          {"OBJECT ENCODING k", "listpack"}, {"SSCAN k 0 MATCH *5", "*2 0 *2 5 05"}, {"TYPE k", "+set"});
    types_repeat("SADD k m", 200, "");
    STEPS({"OBJECT ENCODING k", "hashtable"}, {"SADD k 300 05 m7 301", ":1"}, {"SCARD k", ":206"});
    types_repeat("SADD n ", 512, "");
    STEPS({"OBJECT ENCODING n", "intset"}, {"SADD n x", ":1"}, {"OBJECT ENCODING n", "hashtable"},
          {"SINTER n k", "*4 2 5 300 301"});
}

Test(sets, algebra)
{
    STEPS({"SADD a 3 2 1", ":3"}, {"SADD b 4 3 0", ":3"}, {"SET s x", "+OK"}, {"SUNION a b none", "*5 0 1 2 3 4"},
          {"SDIFF a none b", "*2 1 2"}, {"SDIFF a a", "*0"}, {"SINTER a none s", WRONG_TYPE},
          {"SINTERCARD 2 a a LIMIT 2", ":2"}, {"SINTERCARD 1 a LIMIT -1", "-ERR LIMIT can't be negative"},
          {"SINTERCARD 3 a b", "-ERR Number of keys can't be greater than number of args"},
          {"EXPIRE a 100", ":1"}, {"SUNIONSTORE a a b", ":5"}, {"TTL a", ":-1"}, {"SINTERSTORE s a b", ":3"},
          {"SDIFFSTORE s s b", ":0"}, {"EXISTS s", ":0"});
}

Test(sets, moves_and_pops)
{
    STEPS({"SADD a x y", ":2"}, {"SET s x", "+OK"}, {"SMOVE a s x", WRONG_TYPE}, {"SMOVE none s x", ":0"},
          {"SMOVE s a x", WRONG_TYPE}, {"SMOVE a a x", ":1"}, {"SMOVE a b z", ":0"}, {"SMOVE a b x", ":1"},
          {"SRANDMEMBER a -2", "*2 y y"}, {"SRANDMEMBER a 2", "*1 y"}, {"SPOP a 0", "*0"}, {"SPOP a", "y"},
          {"SRANDMEMBER b -9223372036854775807", "-ERR value is out of range"},
          {"SPOP a", "$-1"}, {"SPOP b 5", "*1 x"}, {"EXISTS a b", ":0"}, {"SPOP a 1 2", BAD_SYNTAX});
}

Test(sets, every_encoding_is_restored)
{
    RESTORES("\2\2" "\1a" "\xc0\7");
    STEPS({"SMEMBERS k", "*2 a 7"});
    RESTORES("\x0b\x0c" "\2\0\0\0" "\2\0\0\0" "\xff\xff" "\7\0");
    STEPS({"SMEMBERS k", "*2 -1 7"});
    RESTORES("\x14\x0c" "\x0c\0\0\0" "\2\0" "\x81z\2" "\6\1" "\xff");
    REFUSES("\2\0");
    REFUSES("\2\2" "\1" "7" "\xc0\7");
    REFUSES("\x0b\x0c" "\2\0\0\0" "\2\0\0\0" "\7\0" "\6\0");
    STEPS({"SMEMBERS k", "*2 z 6"});
}
/* clang-format on */

/* Counts the members of the last reply, from a word on: 0 to n - 1, with or without an m before. */
static int tally(char *words, int seen[], int n)
{
    int count = 0;

    for (char *rest, *word = strtok_r(words, " ", &rest); word; word = strtok_r(NULL, " ", &rest)) {
        if (word[0] == '*') continue;
        int member = atoi(word + (word[0] == 'm'));
        cr_assert(member >= 0 && member < n);
        seen[member]++;
        count++;
    }
    return count;
}

Test(sets, pops_take_each_member_once)
{
    int seen[1000] = {0}, left = 2000;

    types_repeat("SADD k ", 1000, "");
    types_repeat("SADD k m", 1000, "");
    for (int i = 0; left > 0; i++) left -= tally((char *)types_say(i % 2 ? "SPOP k 30" : "SPOP k 300"), seen, 1000);
    for (int i = 0; i < 1000; i++) cr_assert_eq(seen[i], 2);
    STEPS({"EXISTS k", ":0"});
}

Test(sets, samples_come_from_everywhere)
{
    int seen[100] = {0};

    types_repeat("SADD k ", 100, "");
    for (int i = 0; i < 3000; i++) tally((char *)types_say(i % 10 ? "SRANDMEMBER k 3" : "SRANDMEMBER k 40"), seen, 100);
    for (int i = 0; i < 100; i++) cr_assert(seen[i] > 100 && seen[i] < 320, "%d: %d times, not about 200", i, seen[i]);
}

/* While others come and go; and a cursor fits into a double. */
Test(sets, a_scan_gives_what_stays_once)
{
    unsigned long long cursor = 0;
    int seen[700] = {0}, round = 0;
    char line[64], *words;

    types_repeat("SADD k ", 700, "");
    types_repeat("SADD k m", 700, "");
    types_repeat("SADD k 92233720368547", 300, "00");
    do {
        types_repeat(round++ % 3 ? "SADD k other" : "SREM k other", 100, "");
        snprintf(line, sizeof line, "SSCAN k %llu COUNT 40 MATCH [0-8m]*", cursor);
        cursor = strtoull(types_say(line) + 3, &words, 10);
        cr_assert_lt(cursor, 1ull << 53);
        tally(words, seen, 700);
    } while (cursor != 0);
    cr_assert_gt(round, 30);
    for (int i = 0; i < 700; i++) cr_assert_eq(seen[i], i == 9 || i / 10 == 9 ? 1 : 2, "%d", i);
}

Test(sets, no_memory_loses_nothing)
{
    static const char *const lines[] = {"SMOVE a b m7", "SMOVE b a 5", "SPOP a 20", "SADD b x", "SUNIONSTORE b b none"};

    types_repeat("SADD A m", 1000, "");
    types_repeat("SADD B ", 128, "");
    for (size_t i = 0; i < sizeof lines / sizeof *lines; i++) types_fail_each(lines[i]);
}
