/* This header declares the hooks that report administrative commands as audit events. They are the
 * hooks command_audit and command_failed of core/server/module.h.
 *
 * Thread: the client's I/O thread.
 * Cost: a linear search in a table of command names. */
#ifndef PLUGINS_INTERNAL_AUDIT_AUDIT_COMMAND_H
#define PLUGINS_INTERNAL_AUDIT_AUDIT_COMMAND_H

#include "core/command/command.h"

/* audit_command_admit() reports a command before it runs. is_retry is true if the call is a retry,
 * which is not reported a second time. If audit.required is set and the command cannot be recorded,
 * it replies with an error and returns false. */
bool audit_command_admit(struct call *call, bool is_retry);
/* audit_command_failed() reports that a command ended with the given error reply. */
void audit_command_failed(const struct call *call, struct slice error);

#endif
