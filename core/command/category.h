/* category.h - what the rights of users (rights.h) need to know of a row: the categories that it
 * is in, and what it does to each of its keys.
 *
 * Both follow from the row's group, flags and keys, so a plugin's commands have them too; where
 * Valkey says otherwise of one of ours, category.c has its name.  A script's commands are judged
 * by them on every replica: to change one of them is to change what a log means (epoch.h).
 *
 * Thread: [any-thread].  Cost: a load for a row of the table, a search for a subcommand.
 */
#ifndef CORE_COMMAND_CATEGORY_H
#define CORE_COMMAND_CATEGORY_H

#include "core/command/command.h"

enum category {
    CATEGORY_KEYSPACE,
    CATEGORY_READ,
    CATEGORY_WRITE,
    CATEGORY_SET,
    CATEGORY_SORTEDSET,
    CATEGORY_LIST,
    CATEGORY_HASH,
    CATEGORY_STRING,
    CATEGORY_BITMAP,
    CATEGORY_HYPERLOGLOG,
    CATEGORY_GEO,
    CATEGORY_STREAM,
    CATEGORY_PUBSUB,
    CATEGORY_ADMIN,
    CATEGORY_FAST,
    CATEGORY_SLOW,
    CATEGORY_BLOCKING,
    CATEGORY_DANGEROUS,
    CATEGORY_CONNECTION,
    CATEGORY_TRANSACTION,
    CATEGORY_SCRIPTING,
    CATEGORIES
};
#define CATEGORY_BIT(name) (1u << CATEGORY_##name)

const char *category_name(enum category category); /* with its @ */
enum category category_find(struct slice name);    /* without it, in any case; CATEGORIES: none */
uint32_t category_bits(const struct command *row);

/* Neither: it learns only whether the key exists, or its size; either right will do. */
enum key_need { KEY_READ = 1, KEY_WRITE = 2, KEY_BOTH = 3 };

/* category_refused_key - the first argument that is a key and that allows() refuses; 0: none.  The
 * arguments fit the row's arity. */
uint32_t category_refused_key(const struct command *row, uint32_t argc, const struct slice *argv,
                              bool (*allows)(const void *arg, struct slice key, unsigned needs),
                              const void *arg);
/* category_key_pattern - of SORT: the first BY or GET that reads keys which it does not name;
 * 0: none. */
uint32_t category_key_pattern(const struct command *row, uint32_t argc, const struct slice *argv);

/* What its arguments are beside keys. */
enum category_shape {
    SHAPE_PLAIN,
    SHAPE_SET,      /* with GET it reads */
    SHAPE_BITFIELD, /* without SET and INCRBY it only reads */
    SHAPE_SORT,
    SHAPE_MIGRATE,
    SHAPE_CHANNEL,  /* the first is one */
    SHAPE_CHANNELS, /* all are */
    SHAPE_PATTERNS, /* of channels */
    SHAPE_SELECT,
    SHAPE_SWAPDB,
    SHAPE_MOVE,
    SHAPE_COPY,
    SHAPE_FLUSHALL,
    SHAPE_ONCE, /* a token and a command */
    SHAPE_FULL, /* a script by the name that a full node's log gives it */
    SHAPES
};
enum category_shape category_shape(const struct command *row);

#endif
