/* This header declares additional helpers for command functions, mainly for commands that read and
 * write strings. The basic helpers are in command.h. */
#ifndef CORE_COMMAND_CALL_H
#define CORE_COMMAND_CALL_H

#include "core/command/command.h"

#define CALL_WRONGTYPE LOOM_WRONGTYPE
#define CALL_IOERR "IOERR cannot read the value from the storage backend"

static inline bool call_is_string(const loom_entry *e)
{
    return entry_type(e) <= ENTRY_TYPE_STRING_LZ4;
}

/* call_unknown() writes the error for an unknown command if call->command is NULL. Otherwise, it
 * writes the error for an unknown subcommand in argument 1. It always returns false. */
bool call_unknown(struct call *call);
/* call_bad_subcommand() writes the error for a subcommand with invalid arguments. `command` is the
 * name of the parent command in uppercase. */
void call_bad_subcommand(struct call *call, const char *command);
/* call_blob() returns the blob (reference-counted buffer) in which the argument was received, or
 * NULL if it has none. */
static inline struct blob *call_blob(const struct call *call, uint32_t arg)
{
    return call->blobs != NULL ? call->blobs[arg] : NULL;
}
/* call_may_run_again() returns true if nothing is left of the call after a lack of memory. */
bool call_may_run_again(const struct call *call);

#endif
