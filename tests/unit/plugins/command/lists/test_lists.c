/* This file tests the list commands, the list encodings and allocation failures. */
#include "tests/unit/core/command/types_kit.h"

TestSuite(lists, .init = types_open, .fini = types_close);

/* clang-format off */
Test(lists, ends)
{
    STEPS({"LPUSHX k a", ":0"}, {"LPUSH k b a", ":2"}, {"RPUSH k c d", ":4"}, {"RPUSHX k e", ":5"},
          {"LRANGE k 0 -1", "*5 a b c d e"}, {"TYPE k", "+list"}, {"OBJECT ENCODING k", "listpack"},
          {"LPOP k", "a"}, {"RPOP k 2", "*2 e d"}, {"LPOP k 0", "*0"},
          {"LPOP k -1", "-ERR value is out of range, must be positive"},
          {"LMPOP 2 none k RIGHT COUNT 9", "*2 k *2 c b"}, {"EXISTS k", ":0"},
          {"LPOP k", "$-1"}, {"LPOP k 1", "*-1"}, {"LMPOP 1 k LEFT", "*-1"}, {"LMPOP 2 k LEFT", BAD_SYNTAX},
          {"LMPOP 0 k LEFT", "-ERR numkeys should be greater than 0"},
          {"SET s x", "+OK"}, {"LPUSH s a", WRONG_TYPE}, {"BLPOP k s 0", WRONG_TYPE},
          {"RPUSH k a b c", ":3"}, {"BRPOP none k s 0", "*2 k c"}, {"BLMPOP 0 1 k LEFT", "*2 k *1 a"},
          {"BLPOP k -1", "-ERR timeout is negative"},
          {"MULTI", "+OK"}, {"BLPOP none 0", "+QUEUED"}, {"EXEC", "*1 *-1"});
}

Test(lists, moves)
{
    STEPS({"RPUSH k a b c", ":3"}, {"EXPIRE k 100", ":1"}, {"RPOPLPUSH k k", "c"}, {"LMOVE k k LEFT LEFT", "c"},
          {"LRANGE k 0 -1", "*3 c a b"}, {"SET s x", "+OK"}, {"LMOVE k s LEFT LEFT", WRONG_TYPE},
          {"LMOVE none s LEFT LEFT", "$-1"}, {"LMOVE k d LEFT RIGHT", "c"}, {"BLMOVE k d LEFT RIGHT 0", "a"},
          {"BRPOPLPUSH k k 0", "b"}, {"TTL k", ":100"}, {"RPOPLPUSH k d", "b"}, {"EXISTS k", ":0"},
          {"LRANGE d 0 -1", "*3 b c a"}, {"TTL d", ":-1"});
}

Test(lists, inside)
{
    STEPS({"RPUSH k a b a c a", ":5"}, {"LINDEX k -2", "c"}, {"LINDEX k -6", "$-1"}, {"LINDEX none x", "$-1"},
          {"LPOS k a RANK -2", ":2"}, {"LPOS k a COUNT 0 MAXLEN 4", "*2 :0 :2"}, {"LPOS k z", "$-1"},
          {"LSET k 5 x", "-ERR index out of range"}, {"LSET none 0 x", "-ERR no such key"},
          {"LSET k 4294967296 x", "-ERR index out of range"}, {"LSET k 1 long", "+OK"},
          {"LINSERT k AFTER c d", ":6"}, {"LINSERT k BEFORE z d", ":-1"}, {"LINSERT none BEFORE z d", ":0"},
          {"LREM k -2 a", ":2"}, {"LRANGE k -100 100", "*4 a long c d"}, {"LTRIM k 1 -2", "+OK"},
          {"LRANGE k 0 -1", "*2 long c"}, {"LTRIM k 1 0", "+OK"}, {"EXISTS k", ":0"});
}

Test(lists, long_ones)
{
    types_repeat("RPUSH k ", 20000, "");
    STEPS({"OBJECT ENCODING k", "quicklist"}, {"EXPIRE k 100", ":1"}, {"LINDEX k 12345", "12345"},
          {"LTRIM k 1000 -1001", "+OK"}, {"LRANGE k -2 -1", "*2 18998 18999"}, {"LTRIM k 9000 9001", "+OK"},
          {"LRANGE k 0 -1", "*2 10000 10001"}, {"OBJECT ENCODING k", "listpack"}, {"TTL k", ":100"});
}

#define ZIPLIST "\x1a" "\x1a\0\0\0" "\x14\0\0\0" "\4\0" "\0\2ab" "\4\xf3" "\2\xc0\1\2" "\4\xf0\xff\xff\xff" "\xff"
#define LISTPACK "\x10" "\x10\0\0\0" "\3\0" "\5\1" "\x82" "ab\3" "\xdf\xff\2" "\xff"

Test(lists, every_encoding_is_restored)
{
    RESTORES("\1\3" "\1a" "\xc0\xfe" "\xc3\5\x0a\0x\xe0\0\0");
    STEPS({"LRANGE k 0 -1", "*3 a -2 xxxxxxxxxx"});
    RESTORES("\x0a" ZIPLIST);
    STEPS({"LRANGE k 0 -1", "*4 ab 2 513 -1"});
    RESTORES("\x0e\2" ZIPLIST ZIPLIST);
    STEPS({"LRANGE k 3 4", "*2 -1 ab"});
    RESTORES("\x12\2" "\2" LISTPACK "\1\5plain");
    REFUSES("\1\0");
    REFUSES("\1\1\1a!");
    REFUSES("\x12\1\3\1a");
    REFUSES("\x12\1\2\x09" "\x09\0\0\0" "\2\0" "\5\1\xff"); /* an item less than it says */
    STEPS({"LRANGE k 0 -1", "*4 5 ab -1 plain"});
}
/* clang-format on */

Test(lists, no_memory_loses_nothing)
{
    static const char *const lines[] = {"LMOVE a b LEFT RIGHT", "LMOVE b a LEFT LEFT", "RPOPLPUSH a a", "LPOP a 700",
                                        "LPUSH a x y z",        "RPUSH b x y z",       "LSET a 400 x"};

    types_repeat("RPUSH A ", 1020, "");
    types_repeat("RPUSH B ", 127, "");
    for (size_t i = 0; i < sizeof lines / sizeof *lines; i++) types_fail_each(lines[i]);
}
