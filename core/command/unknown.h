/* unknown.h - the errors for a command that has no row, in Valkey's words. */
#ifndef CORE_COMMAND_UNKNOWN_H
#define CORE_COMMAND_UNKNOWN_H

#include "core/command/command.h"

void unknown_reply_command(struct call *call);
/* unknown_reply_child - call->command is the container. */
void unknown_reply_child(struct call *call);

#endif
