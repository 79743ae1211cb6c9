/* These functions copy the arguments of a call so that they outlive the read buffer. The copies are
 * used by the queue of MULTI, by requests that wait for the WAL, and by commands that are
 * postponed. A large argument lies in a reference-counted blob, which is shared instead of copied.
 * The layout of a copy is:
 *
 *   argc slices | argc blob pointers, if the call has any blob | bytes of the other arguments */
#ifndef CORE_COMMAND_ARGUMENTS_H
#define CORE_COMMAND_ARGUMENTS_H

#include "core/command/command.h"

struct arguments_size {
    uint64_t bytes;      /* The size of the copy. */
    uint64_t blob_bytes; /* The total size of the arguments that stay in their blobs. */
    bool has_blobs;
};
struct arguments_size arguments_size(const struct call *call);
/* arguments_copy() copies the arguments to argv, which must have space for arguments_size().bytes
 * bytes. It takes a reference to each blob. It returns the blob array inside the copy, or NULL if
 * no argument has a blob. */
struct blob **arguments_copy(const struct call *call, struct loom_slice *argv);
/* arguments_drop() releases the blob references that arguments_copy() took. `blobs` may be NULL. */
void arguments_drop(uint32_t argc, struct blob **blobs);

#endif
