/* category.h - what the rights of users (rights.h) need to know of a row: the categories that it
 * is in, and what it does to each of its keys.
 *
 * A table entry declares both (struct loom_acl).  The defaults follow from its group, flags and
 * keys.  Every replica authorizes a script's commands by these values, so changing one changes the
 * meaning of a log (epoch.h).  tests/fixtures/acl-permissions.txt records them.
 *
 * Thread: [any-thread].  Cost: a load for a command, a search of the groups for a subcommand.
 */
#ifndef PLUGINS_ACL_CATEGORY_H
#define PLUGINS_ACL_CATEGORY_H

#include "core/command/command.h"

/* A category's number is the position of its bit in enum loom_category. */
enum category { CATEGORIES = 21 };
LOOM_STATIC_ASSERT(LOOM_CATEGORY_SCRIPTING == 1 << (CATEGORIES - 1), "each category has a name");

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

#endif
