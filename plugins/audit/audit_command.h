/* audit_command.h - reports administrative commands as audit events.
 *
 * These functions are the hooks command_admit and command_failed of core/server/module.h.
 * Thread: the I/O thread of the client.  Cost: a linear search in a table of command names.
 */
#ifndef PLUGINS_AUDIT_AUDIT_COMMAND_H
#define PLUGINS_AUDIT_AUDIT_COMMAND_H

#include "core/command/command.h"

/* audit_command_admit - returns false and replies with an error if audit.required is set and the
 * command cannot be recorded. */
bool audit_command_admit(struct call *call, bool again);
void audit_command_failed(const struct call *call, struct slice error);

#endif
