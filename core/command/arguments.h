/* arguments.h - a call's arguments kept beyond their read: by MULTI's queue, by a request on its
 * way through the log, by a command that must wait.
 *
 *   argc slices | argc blobs, if the call has any | the bytes of what lies in no blob
 */
#ifndef CORE_COMMAND_ARGUMENTS_H
#define CORE_COMMAND_ARGUMENTS_H

#include "core/command/command.h"

struct arguments_size {
    uint64_t bytes;      /* of the copy */
    uint64_t blob_bytes; /* held apart */
    bool has_blobs;
};
struct arguments_size arguments_size(const struct call *call);
/* arguments_copy - to argv, with room for arguments_size().bytes; blobs are held.  The blobs of the
 * copy, NULL: none. */
struct loom_blob **arguments_copy(const struct call *call, struct slice *argv);
/* arguments_drop - let the copy's blobs go. */
void arguments_drop(uint32_t argc, struct loom_blob **blobs);

#endif
