/* These functions describe the command table, for the COMMAND command and for the documentation. */
#ifndef PLUGINS_ADMIN_INTROSPECT_H
#define PLUGINS_ADMIN_INTROSPECT_H

#include <stdio.h>

#include "core/command/command.h"

extern const struct command introspect_commands[]; /* Defines COMMAND. */

/* command_document() writes the command reference as Markdown, with one section per group. */
void command_document(FILE *to);

size_t introspect_n_children(const struct command *command);

/* introspect_reply_command() writes one element of COMMAND's reply, including its subcommands. */
void introspect_reply_command(struct reply *reply, const struct command *command);
/* introspect_reply_access() writes the flags of a command's keys, such as RO, RW and access. */
void introspect_reply_access(struct reply *reply, const struct command *command);
/* introspect_reply_docs() writes a command's name and its map for COMMAND DOCS. */
void introspect_reply_docs(struct reply *reply, const struct command *command);

#endif
