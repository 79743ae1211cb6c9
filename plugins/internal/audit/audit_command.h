/* This header declares the filter that reports administrative commands as audit events.
 *
 * Thread: the client's I/O thread.
 * Cost: a linear search in a table of command names. */
#ifndef PLUGINS_INTERNAL_AUDIT_AUDIT_COMMAND_H
#define PLUGINS_INTERNAL_AUDIT_AUDIT_COMMAND_H

#include "core/command/filter.h"

/* This filter reports a command once before it runs, and again if it ends with an error. If
 * audit.required is set and the command cannot be recorded, the filter refuses it. */
extern const struct command_filter audit_filter;

#endif
