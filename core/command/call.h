/* call.h - more helpers for run functions, for those that read and write strings. */
#ifndef CORE_COMMAND_CALL_H
#define CORE_COMMAND_CALL_H

#include "core/command/command.h"

#define CALL_WRONGTYPE LOOM_WRONGTYPE
#define CALL_IOERR "IOERR the storage backend does not give a value back"

static inline bool call_is_string(const loom_entry *e)
{
    return loom_entry_type(e) <= LOOM_TYPE_STRING_LZ4;
}

/* call_unknown - it has no row; or call->command is a container that has none for argument 1. */
bool call_unknown(struct call *call);
/* call_bad_subcommand - its arguments are none that it takes.  command: in upper case. */
void call_bad_subcommand(struct call *call, const char *command);
/* call_blob - the blob that an argument was received in; NULL: it has none. */
static inline struct loom_blob *call_blob(const struct call *call, uint32_t arg)
{
    return call->blobs != NULL ? call->blobs[arg] : NULL;
}
/* call_spare_blob - the blob of a large argument, if its bytes may be destroyed: they are in the
 * log already, and it has no other reference.  Else NULL.  Building a value in it is several times
 * faster than in new pages, and a whole group waits meanwhile. */
struct loom_blob *call_spare_blob(const struct call *call, uint32_t arg);

#endif
