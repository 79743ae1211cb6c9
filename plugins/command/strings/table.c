/* This file holds the definitions of the string commands. */
#include "plugins/command/strings/strings.h"

#define SLOW LOOM_CMD_STRINGS
#define FAST (LOOM_CMD_STRINGS | LOOM_CMD_FAST)
#define GROWS LOOM_CMD_GROWS
#define EXPANDS (LOOM_CMD_GROWS | LOOM_CMD_EXPANDS)
#define REPLACES (LOOM_CMD_GROWS | LOOM_CMD_NO_VALUE_READ)
#define PAIRS (REPLACES | LOOM_CMD_KEY_VALUE_PAIRS)
#define AT LOOM_CMD_UNIXTIME_OPTION

/* clang-format off */
#define READ {LOOM_KEY(LOOM_KEY_READ, 1)}
#define UPDATE {LOOM_KEY(LOOM_KEY_UPDATE, 1)}
#define OVERWRITE {LOOM_KEY(LOOM_KEY_OVERWRITE, 1)}
#define OVERWRITE_ALL {LOOM_KEYS(LOOM_KEY_OVERWRITE, 1, -1)}

static const struct loom_command definitions[] = {
    {"get", string_get, 2, FAST, READ, "1.0.0", "key",
     "Returns the string that is stored under a key.", LOOM_ACL_DEFAULT},
    /* With GET or a comparison, SET reads the value that it overwrites. The core infers that from
     * the flags PAIRS | AT. */
    {"set", string_set, -3, FAST | PAIRS | AT, OVERWRITE, "1.0.0",
     "key value [NX | XX | IFEQ comparison-value | IFNE comparison-value | IFDEQ digest | "
     "IFDNE digest] [GET] [EX seconds | PX milliseconds | "
     "EXAT unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL]",
     "Stores a string under a key, optionally with a condition and a time to live.",
     LOOM_PERMS(LOOM_PERM_WRITE), .acl.read_write_options = "get",
     .acl.categories = LOOM_CATEGORY_SLOW},
    {"append", string_append, 3, FAST | EXPANDS, UPDATE, "2.0.0", "key value",
     "Adds bytes to the end of a string, creating the key if it is missing.",
     LOOM_PERMS(LOOM_PERM_WRITE)},
    {"delifeq", string_delifeq, 3, FAST, UPDATE, "9.0.0", "key value",
     "Deletes a key if its string value equals the given value.", LOOM_PERMS(LOOM_PERM_WRITE)},
    {"delex", string_delex, -2, FAST, UPDATE, "8.4.0",
     "key [IFEQ comparison-value | IFNE comparison-value | IFDEQ digest | IFDNE digest]",
     "Deletes a key, optionally only if its string value or digest meets a condition.",
     LOOM_PERMS(LOOM_PERM_WRITE)},
    {"digest", string_digest, 2, FAST, READ, "8.4.0", "key",
     "Returns the XXH3 hash of a string in hexadecimal.", LOOM_ACL_DEFAULT},
    {"getdel", string_getdel, 2, FAST, UPDATE, "6.2.0", "key",
     "Deletes a key and returns the string that it held.", LOOM_ACL_DEFAULT},
    {"getex", string_getex, -2, FAST | AT, UPDATE, "6.2.0",
     "key [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | "
     "PERSIST]",
     "Returns the string under a key, and can set or remove its time to live.", LOOM_ACL_DEFAULT},
    {"getrange", string_getrange, 4, SLOW, READ, "2.4.0", "key start end",
     "Returns a byte range of a string; negative offsets count from the end.", LOOM_ACL_DEFAULT},
    {"getset", string_getset, 3, FAST | GROWS, UPDATE, "1.0.0", "key value",
     "Stores a string under a key and returns the previous value.", LOOM_ACL_DEFAULT},
    {"lcs", string_lcs, -3, SLOW, {LOOM_KEYS(LOOM_KEY_READ, 1, 2)}, "7.0.0",
     "key1 key2 [LEN] [IDX] [MINMATCHLEN min-match-len] [WITHMATCHLEN]",
     "Computes the longest common subsequence of the strings under two keys.", LOOM_ACL_DEFAULT},
    {"mget", string_mget, -2, FAST, {LOOM_KEYS(LOOM_KEY_READ, 1, -1)}, "1.0.0", "key [key ...]",
     "Returns the strings under several keys in one atomic read.", LOOM_ACL_DEFAULT},
    {"mset", string_mset, -3, SLOW | PAIRS, OVERWRITE_ALL, "1.0.1", "key value [key value ...]",
     "Stores strings under several keys in one atomic write.", LOOM_PERMS(LOOM_PERM_WRITE)},
    {"msetex", string_msetex, -4, SLOW | PAIRS | AT,
     {LOOM_KEYS_COUNTED(LOOM_KEY_OVERWRITE, 1)}, "9.1.0",
     "numkeys key value [key value ...] [NX | XX] [EX seconds | PX milliseconds | "
     "EXAT unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL]",
     "Stores several strings atomically, with an optional condition and time to live.",
     LOOM_PERMS(LOOM_PERM_WRITE)},
    {"msetnx", string_msetnx, -3, SLOW | PAIRS, OVERWRITE_ALL, "1.0.1", "key value [key value ...]",
     "Stores strings under several keys atomically, unless any of the keys exists.",
     LOOM_PERMS(LOOM_PERM_WRITE)},
    {"psetex", string_psetex, 4, FAST | REPLACES, OVERWRITE, "2.6.0", "key milliseconds value",
     "Stores a string under a key with a time to live in milliseconds.",
     LOOM_PERMS(LOOM_PERM_WRITE), .acl.categories = LOOM_CATEGORY_SLOW},
    {"setex", string_setex, 4, FAST | REPLACES, OVERWRITE, "2.0.0", "key seconds value",
     "Stores a string under a key with a time to live in seconds.", LOOM_PERMS(LOOM_PERM_WRITE),
     .acl.categories = LOOM_CATEGORY_SLOW},
    {"setnx", string_setnx, 3, FAST | REPLACES, OVERWRITE, "1.0.0", "key value",
     "Stores a string under a key unless the key already exists.", LOOM_PERMS(LOOM_PERM_WRITE)},
    {"setrange", string_setrange, 4, SLOW | EXPANDS, UPDATE, "2.2.0", "key offset value",
     "Overwrites part of a string, padding a short or missing string with zero bytes.",
     LOOM_PERMS(LOOM_PERM_WRITE)},
    {"strlen", string_strlen, 2, FAST | LOOM_CMD_NO_VALUE_READ, READ, "2.2.0", "key",
     "Returns the length of a string in bytes, or 0 if the key is missing.",
     LOOM_PERMS(LOOM_PERM_METADATA)},
    {"substr", string_getrange, 4, SLOW, READ, "1.0.0", "key start end",
     "Returns a byte range of a string; this is the old name of GETRANGE.", LOOM_ACL_DEFAULT},
    {"decr", string_decr, 2, FAST | GROWS, UPDATE, "1.0.0", "key",
     "Subtracts one from the integer value of a key; a missing key counts as 0.", LOOM_ACL_DEFAULT},
    {"decrby", string_decrby, 3, FAST | GROWS, UPDATE, "1.0.0", "key decrement",
     "Subtracts a number from the integer value of a key; a missing key counts as 0.",
     LOOM_ACL_DEFAULT},
    {"incr", string_incr, 2, FAST | GROWS, UPDATE, "1.0.0", "key",
     "Adds one to the integer value of a key; a missing key counts as 0.", LOOM_ACL_DEFAULT},
    {"incrby", string_incrby, 3, FAST | GROWS, UPDATE, "1.0.0", "key increment",
     "Adds a number to the integer value of a key; a missing key counts as 0.", LOOM_ACL_DEFAULT},
    {"incrbyfloat", string_incrbyfloat, 3, FAST | GROWS, UPDATE, "2.6.0", "key increment",
     "Adds a floating-point number to the value of a key; a missing key counts as 0.",
     LOOM_ACL_DEFAULT},
    {0},
};
/* clang-format on */

static const struct loom_command *const tables[] = {definitions, NULL};

const struct loom_command_ops strings_commands = {
    .struct_size = sizeof strings_commands, LOOM_COMMANDS(tables), .group = "string"};
