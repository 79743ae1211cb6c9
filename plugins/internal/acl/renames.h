/* These functions implement Redis' rename-command, which the launcher passes to its node.
 *
 * A name is translated where a client or a script supplies it. The command table, the WAL, ACL
 * rules, statistics and logs therefore have only the original names, and the node's own uses of a
 * command are not affected.
 *
 * A command of LoomCache that does the work of a renamed command (loom_acl.redis_commands) is
 * disabled too, unless a directive names it. ACL rules deny it in the same way.
 *
 * Thread: any, except for renames_load(). */
#ifndef PLUGINS_INTERNAL_ACL_RENAMES_H
#define PLUGINS_INTERNAL_ACL_RENAMES_H

#include "core/command/command.h"
#include "core/protocol/scratch.h"

extern bool renames_exist;

/* renames_load() applies the words of `list` in order. Each is "name=new-name", or "name=" to
 * disable the command. Call it when all commands are registered, before the I/O threads start.
 * renames_check() only validates the list.
 * Errors: LOOM_E_CONFIG. The message has no name, because any of them may be a secret. */
int renames_load(const char *list, struct error *error);
int renames_check(const char *list, struct error *error);

/* renames_find() is command_find() for a name that a client has supplied. */
const struct command *renames_find(struct loom_slice name);
/* renames_disable() returns true if no name selects the command or its parent. */
bool renames_disable(const struct command *def);
/* renames_translate() replaces the names in a client's command with the original ones. A name that
 * was removed becomes a copy in `scratch` that selects no command. */
void renames_translate(uint32_t argc, struct loom_slice *argv, struct scratch *scratch);

#endif
