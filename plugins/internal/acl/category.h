/* This header provides the properties of a command that permission checks (permissions.h) need: its
 * ACL categories and the kind of access that it makes to each of its keys.
 *
 * A command definition declares both (struct loom_acl). The defaults follow from its group, flags
 * and keys. Changing one changes what existing ACL rules allow.
 * tests/fixtures/acl-permissions.txt records the values.
 *
 * Thread: any.
 * Cost: one memory load for a command, and a search of the groups and categories for a
 * subcommand. */
#ifndef PLUGINS_INTERNAL_ACL_CATEGORY_H
#define PLUGINS_INTERNAL_ACL_CATEGORY_H

#include "core/command/command.h"

/* A category's number is the position of its bit in enum loom_category. The categories that
 * plugins declare follow in load order, so their numbers must not leave the process. */
enum category { CATEGORIES_BUILT_IN = 21, CATEGORIES = 63 };
LOOM_STATIC_ASSERT(LOOM_CATEGORY_SCRIPTING == 1 << (CATEGORIES_BUILT_IN - 1),
                   "each category has a name");

/* category_name() returns the name of a category, without the '@', or NULL past the last one. */
const char *category_name(enum category category);
/* category_find() looks up a name without the '@', ignoring case. It returns CATEGORIES if the name
 * is unknown. */
enum category category_find(struct loom_slice name);
/* category_bits() returns the command's categories as a mask, with one bit for each number. */
uint64_t category_bits(const struct command *def);
/* category_denying_bits() returns the categories whose denial also denies the command. These are
 * its own, those that it has lost by being in @admin, and those of its equivalents in Redis. */
uint64_t category_denying_bits(const struct command *def);
/* No command in @admin is in one of these categories. */
#define CATEGORIES_OF_DATA (LOOM_CATEGORY_KEYSPACE | LOOM_CATEGORY_READ | LOOM_CATEGORY_WRITE)

/* The permissions that a command needs on a key. The value 0 means that the command reveals only
 * the existence or size of the key, so either permission is sufficient. */
enum key_need { KEY_READ = 1, KEY_WRITE = 2, KEY_BOTH = 3 };

/* category_refused_key() calls allows() for each key of a command, with the enum key_need bits for
 * that key. It returns the index in argv of the first refused key, or 0 if all keys are allowed.
 * The arguments must match the command's arity. */
uint32_t
category_refused_key(const struct command *def, uint32_t argc, const struct loom_slice *argv,
                     bool (*allows)(const void *arg, struct loom_slice key, unsigned needs),
                     const void *arg);
/* category_key_pattern() returns the index in argv of the first BY or GET option of SORT that reads
 * keys through a pattern. It returns 0 if no such option exists or the command is not like SORT. */
uint32_t category_key_pattern(const struct command *def, uint32_t argc,
                              const struct loom_slice *argv);
/* category_keys_option() returns the index of the argument after the KEYS option of MIGRATE, or 0
 * if the command does not have that option. */
uint32_t category_keys_option(const struct command *def, uint32_t argc,
                              const struct loom_slice *argv);
/* category_reveals_value() returns true for a read whose reply depends on the value of its key,
 * and needs the read permission. GET and HGET are such reads, but TTL and HLEN are not. */
bool category_reveals_value(const struct command *def);

#endif
