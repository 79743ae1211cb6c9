/* string.c - the table of the string commands.  What they do is in string_set.c (GET, SET and
 * what belongs to them), string_many.c (MGET, MSET, LCS) and string_range.c; numbers are in
 * counter.c, bits in bitmap.c. */
#include "core/command/string.h"

#define READ COMMAND_READ
#define WRITE COMMAND_WRITE
#define GROWS (COMMAND_WRITE | COMMAND_GROWS)
#define EXPANDS (GROWS | COMMAND_EXPANDS)
#define FAST COMMAND_FAST

static const struct loom_keys msetex_keys[LOOM_KEY_GROUPS] = {
    LOOM_KEYS_COUNTED(LOOM_KEY_OVERWRITE, 1)};

const struct command command_rows_string[] = {
    {"get", string_get, 2, READ | FAST, 1, 1, 1, "string", "1.0.0", "key",
     "Returns the value of a key.", .children = NULL},
    {"set", string_set, -3, COMMAND_BLIND | GROWS | FAST | COMMAND_NORMALIZED, 1, 1, 1, "string",
     "1.0.0",
     "key value [NX | XX | IFEQ comparison-value] [GET] [EX seconds | PX milliseconds | "
     "EXAT unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL]",
     "Sets the value of a key, whatever it held; on conditions and with a time to live if asked.",
     .children = NULL},
    {"append", string_append, 3, EXPANDS | FAST, 1, 1, 1, "string", "2.0.0", "key value",
     "Adds bytes to the end of a value; creates an absent key.", .children = NULL},
    {"delifeq", string_delifeq, 3, WRITE | FAST | COMMAND_PROTOCOL_3, 1, 1, 1, "string", "9.0.0",
     "key value", "Deletes a key if it has this value.", .children = NULL},
    {"getdel", string_getdel, 2, WRITE | FAST, 1, 1, 1, "string", "6.2.0", "key",
     "Returns the value of a key and deletes it.", .children = NULL},
    {"getex", string_getex, -2, WRITE | FAST | COMMAND_NORMALIZED, 1, 1, 1, "string", "6.2.0",
     "key [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | "
     "PERSIST]",
     "Returns the value of a key and sets or removes its time to live.", .children = NULL},
    {"getrange", string_getrange, 4, READ, 1, 1, 1, "string", "2.4.0", "key start end",
     "Returns a part of a value; negative positions count from its end.", .children = NULL},
    {"getset", string_getset, 3, GROWS | FAST, 1, 1, 1, "string", "1.0.0", "key value",
     "Sets the value of a key and returns the one it had.", .children = NULL},
    {"lcs", string_lcs, -3, READ, 1, 2, 1, "string", "7.0.0",
     "key1 key2 [LEN] [IDX] [MINMATCHLEN min-match-len] [WITHMATCHLEN]",
     "Finds the longest common subsequence of two values.", .children = NULL},
    {"mget", string_mget, -2, READ | FAST, 1, -1, 1, "string", "1.0.0", "key [key ...]",
     "Returns the values of several keys at one moment.", .children = NULL},
    {"mset", string_mset, -3, COMMAND_BLIND | GROWS, 1, -1, 2, "string", "1.0.1",
     "key value [key value ...]", "Sets several keys at one moment.", .children = NULL},
    {"msetex", string_msetex, -4, COMMAND_BLIND | GROWS | COMMAND_NORMALIZED | COMMAND_PROTOCOL_3,
     1, -1, 2, "string", "9.1.0",
     "numkeys key value [key value ...] [NX | XX] [EX seconds | PX milliseconds | "
     "EXAT unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL]",
     "Sets several keys at one moment, with one time to live; on a condition if asked.",
     .key_groups = msetex_keys},
    {"msetnx", string_msetnx, -3, COMMAND_BLIND | GROWS, 1, -1, 2, "string", "1.0.1",
     "key value [key value ...]", "Sets several keys at one moment, unless one of them exists.",
     .children = NULL},
    {"psetex", string_psetex, 4, COMMAND_BLIND | GROWS | FAST, 1, 1, 1, "string", "2.6.0",
     "key milliseconds value", "Sets the value of a key and its time to live in milliseconds.",
     .children = NULL},
    {"setex", string_setex, 4, COMMAND_BLIND | GROWS | FAST, 1, 1, 1, "string", "2.0.0",
     "key seconds value", "Sets the value of a key and its time to live in seconds.",
     .children = NULL},
    {"setnx", string_setnx, 3, COMMAND_BLIND | GROWS | FAST, 1, 1, 1, "string", "1.0.0",
     "key value", "Sets the value of a key that is absent.", .children = NULL},
    {"setrange", string_setrange, 4, EXPANDS, 1, 1, 1, "string", "2.2.0", "key offset value",
     "Writes over a part of a value, with zero bytes in a gap; creates an absent key.",
     .children = NULL},
    {"strlen", string_strlen, 2, COMMAND_BLIND | READ | FAST, 1, 1, 1, "string", "2.2.0", "key",
     "Returns the length of a value in bytes; 0 for an absent key.", .children = NULL},
    {"substr", string_getrange, 4, READ, 1, 1, 1, "string", "1.0.0", "key start end",
     "Returns a part of a value: the old name of GETRANGE.", .children = NULL},
    {0},
};
