/* An ACL rule may name a command or a category that this node lacks, so that the users of a Redis
 * server load unchanged, and so that disabling a plugin does not invalidate a user. Such a rule is
 * stored like any other, and allows nothing. These functions tell those names from typos.
 *
 * They ignore case. Thread: any. Cost: a linear search of a few kilobytes. */
#ifndef PLUGINS_INTERNAL_ACL_KNOWN_NAMES_H
#define PLUGINS_INTERNAL_ACL_KNOWN_NAMES_H

#include "core/command/command.h"

/* known_command() returns true if this node has the command or subcommand ("config|get"), or if
 * Redis, Valkey, one of their bundled modules or a disabled plugin has it. */
bool known_command(struct loom_slice name);
/* known_container() returns true if the command has subcommands in any of those places. */
bool known_container(struct loom_slice name);
/* known_category() returns true for the name of a category, without the '@', that only Redis,
 * Valkey, their modules or a plugin that can be disabled have. */
bool known_category(struct loom_slice name);

#endif
