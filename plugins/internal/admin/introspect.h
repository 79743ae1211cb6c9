/* These functions describe the command table, for the COMMAND command and for the documentation. */
#ifndef PLUGINS_INTERNAL_ADMIN_INTROSPECT_H
#define PLUGINS_INTERNAL_ADMIN_INTROSPECT_H

#include <stdio.h>

#include "core/command/command.h"

extern const struct command introspect_commands[]; /* Defines COMMAND. */

/* command_document() writes the command reference as Markdown, with one section per group. */
void command_document(FILE *to);

size_t introspect_n_children(const struct command *command);

/* introspect_reply_command() writes one element of COMMAND's reply, including its subcommands. */
void introspect_reply_command(struct reply *reply, const struct command *command);
/* introspect_reply_words() writes a set of the space-separated words, each with reply_word(). */
void introspect_reply_words(struct reply *reply, struct loom_slice words,
                            void (*reply_word)(struct reply *reply, const char *word));
/* introspect_reply_docs() writes a command's name and its map for COMMAND DOCS. */
void introspect_reply_docs(struct reply *reply, const struct command *command);

/* introspect_key_groups() stores the groups of keys that clients see, and returns their number. It
 * includes the keys of MIGRATE and shard channels, which the executor does not treat as keys. */
size_t introspect_key_groups(const struct command *command,
                             struct loom_key_spec ret[LOOM_KEY_SPECS_MAX]);
static inline int introspect_key_step(const struct command *command)
{
    return command->key_step > 0 ? command->key_step : 1;
}
/* introspect_reply_key_specs() writes the key specifications of a command for COMMAND INFO. */
void introspect_reply_key_specs(struct reply *reply, const struct command *command);
/* introspect_reply_keys() answers COMMAND GETKEYS or COMMAND GETKEYSANDFLAGS. */
void introspect_reply_keys(struct call *call, bool with_flags);

/* introspect_module() returns the name under which MODULE LIST shows the command's plugin, or NULL
 * if the command counts as part of the server. */
const char *introspect_module(const struct command *command);

#endif
