/* This file tests the hash commands, the hash encodings and allocation failures. */
#include "tests/unit/core/command/types_kit.h"

TestSuite(hashes, .init = types_open, .fini = types_close);

/* clang-format off */
Test(hashes, small_ones_keep_their_order)
{
    STEPS({"HSET k z 1 a 2 z 3", ":2"}, {"HSETNX k m 4", ":1"}, {"HSETNX k m 5", ":0"}, {"HMSET k a long", "+OK"},
          {"HGETALL k", "*6 z 3 a long m 4"}, {"HKEYS k", "*3 z a m"}, {"HVALS k", "*3 3 long 4"}, {"HLEN k", ":3"},
          {"HMGET k m x", "*2 4 $-1"}, {"HSTRLEN k a", ":4"}, {"HEXISTS k x", ":0"}, {"TYPE k", "+hash"},
          {"HSCAN k 7 COUNT 1", "*2 0 *6 z 3 a long m 4"}, {"HSCAN k 0 MATCH [az] NOVALUES", "*2 0 *2 z a"},
          {"HSCAN k x", "-ERR invalid cursor"}, {"HSCAN k 0 COUNT 0", BAD_SYNTAX},
          {"HSET k a 1 b", "-ERR wrong number of arguments for 'hset' command"}, {"GET k", WRONG_TYPE},
          {"HGETDEL k FIELDS 3 z x z", "*3 3 $-1 $-1"}, {"HGETDEL k FELDS 1 a", BAD_SYNTAX},
          {"HDEL k a m x", ":2"}, {"EXISTS k", ":0"}, {"HGETALL k", "*0"}, {"HSCAN k 0", "*2 0 *0"});
}

Test(hashes, numbers)
{
    STEPS({"HINCRBY k n 9223372036854775807", ":9223372036854775807"},
          {"HINCRBY k n 1", "-ERR increment or decrement would overflow"}, {"HINCRBYFLOAT k x 1.5e1", "15"},
          {"HINCRBYFLOAT k x -14.75", "0.25"}, {"HINCRBY k x 1", "-ERR hash value is not an integer"},
          {"HINCRBYFLOAT none x inf", "-ERR value is NaN or Infinity"}, {"EXISTS none", ":0"},
          {"HSET k t text", ":1"}, {"HINCRBYFLOAT k t 1", "-ERR hash value is not a float"});
}

Test(hashes, at_random)
{
    STEPS({"HRANDFIELD k", "$-1"}, {"HRANDFIELD k -5", "*0"}, {"HSET k a 1", ":1"}, {"HRANDFIELD k", "a"},
          {"HRANDFIELD k 5 WITHVALUES", "*2 a 1"}, {"HRANDFIELD k -3", "*3 a a a"},
          {"HRANDFIELD k -4611686018427387904 WITHVALUES", "-ERR value is out of range"});
    f.session.proto = 3;
    STEPS({"HRANDFIELD k -2 WITHVALUES", "*2 *2 a 1 *2 a 1"}, {"HGETALL k", "%1 a 1"});
}

Test(hashes, grow_into_a_tree)
{
    types_repeat("HSET k f", 128, " v");
    STEPS({"EXPIRE k 100", ":1"}, {"HSET k f5 other", ":0"}, {"OBJECT ENCODING k", "listpack"}, {"HSET k x y", ":1"},
          {"OBJECT ENCODING k", "hashtable"}, {"HMGET k f5 f127 x f128", "*4 other v y $-1"}, {"TTL k", ":100"});
    types_repeat("HDEL k f", 128, "");
    STEPS({"HGETALL k", "*2 x y"}, {"HDEL k x", ":1"}, {"EXISTS k", ":0"});
}

Test(hashes, every_encoding_is_restored)
{
    RESTORES("\4\2" "\1a\xc0\7" "\xc1\0\1\1b");
    STEPS({"HGETALL k", "*4 a 7 256 b"});
    RESTORES("\x09\x09" "\1" "\1a" "\2\1bcX" "\xff");
    STEPS({"HGETALL k", "*2 a bc"});
    RESTORES("\x0d\x11" "\x11\0\0\0" "\x0e\0\0\0" "\2\0" "\0\2ab" "\4\xf3" "\xff");
    STEPS({"HGETALL k", "*2 ab 2"});
    RESTORES("\x10\x0b" "\x0b\0\0\0" "\2\0" "\5\1" "\6\1" "\xff");
    REFUSES("\4\0");
    REFUSES("\4\2" "\1a\1b" "\1a\1c");
    REFUSES("\x10\x09" "\x09\0\0\0" "\1\0" "\5\1" "\xff"); /* a field without a value */
    STEPS({"HGETALL k", "*2 5 6"});
}
/* clang-format on */

Test(hashes, no_memory_loses_nothing)
{
    types_repeat("HSET A f", 1000, " 1");
    types_repeat("HSET B f", 128, " 1");
    types_fail_each("HGETDEL a FIELDS 4 f1 f2 f3 f4");
    types_fail_each("HINCRBY a f7 100000");
    types_fail_each("HSET b f1 2 new 3");
}
