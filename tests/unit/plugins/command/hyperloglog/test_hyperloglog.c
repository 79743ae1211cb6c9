/* This file tests HyperLogLog counts, the sparse and dense encodings, and invalid values. */
#include "tests/unit/core/command/types_kit.h"

TestSuite(hyperloglog, .init = types_open, .fini = types_close);

#define NOT_ONE "-WRONGTYPE Key is not a valid HyperLogLog string value."
#define DAMAGED "-INVALIDOBJ Corrupted HLL object detected"

/* clang-format off */
Test(hyperloglog, counts)
{
    STEPS({"PFCOUNT k", ":0"}, {"PFADD k", ":1"}, {"PFADD k", ":0"}, {"EXPIRE k 100", ":1"}, {"PFADD k a b c a", ":1"},
          {"PFADD k b", ":0"}, {"PFCOUNT k", ":3"}, {"PFADD other c d", ":1"}, {"PFCOUNT k other none", ":4"},
          {"PFMERGE k other none", "+OK"}, {"PFCOUNT k", ":4"}, {"TTL k", ":100"}, {"TYPE k", "+string"});
    types_repeat("PFADD many ", 5000, "");
    STEPS({"STRLEN many", ":12304"}, {"PFCOUNT many", ":4985"}, {"PFMERGE copy many", "+OK"},
          {"PFCOUNT copy", ":4985"});
}

Test(hyperloglog, other_strings)
{
    STEPS({"SET k \"\"", "+OK"}, {"PFADD k a", NOT_ONE}, {"RPUSH l a", ":1"}, {"PFCOUNT l", WRONG_TYPE},
          {"PFADD p a", ":1"}, {"APPEND p \"\\x7f\"", ":22"}, {"PFCOUNT p", DAMAGED}, {"PFADD p b", DAMAGED},
          {"APPEND p \"\\xff\\xff\"", ":24"}, {"PFMERGE m p", DAMAGED}, {"EXISTS m", ":0"},
          {"SETRANGE p 4 \"\\x00\"", ":24"}, {"PFCOUNT p", NOT_ONE});
}
/* clang-format on */
