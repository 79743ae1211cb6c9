/* trail.h - the files of one chain (plugins/audit/chain.h), as their writer sees them.
 *
 * Lines are only appended.  A write that fails is taken back and closes the file; the next one
 * finds its place as a start does.  All that is ever cut off is an unfinished last line.
 *
 * Thread: the recorder's.  Every call may wait for the disk.
 */
#ifndef PLUGINS_AUDIT_TRAIL_H
#define PLUGINS_AUDIT_TRAIL_H

#include "plugins/audit/chain.h"

#define TRAIL_BATCH_BYTES (64u << 10)

struct trail_settings {
    const char *dir, *key;
    uint64_t file_max_bytes;
    uint32_t n_keep; /* files; 0: all */
};

struct trail {
    const struct trail_settings *settings;
    enum chain chain;
    int fd; /* -1: not open */
    uint64_t file_bytes;
    struct chain_head head, gathered; /* of the file; with the batch */
    bool is_new_file;                 /* its name is not durable yet, and older ones may go */
    bool failed;                      /* a line of the batch could not be sealed */
    char finding[160];                /* "", or what was wrong with the files, not yet recorded */
    size_t batch_bytes;
    char batch[TRAIL_BATCH_BYTES];
};

/* trail_begin - a batch, in a file that has room.  LOOM_E_IO, LOOM_E_NOMEM. */
int trail_begin(struct trail *trail, struct error *error);
/* trail_has_room - for one more line.  trail_add - into the batch. */
bool trail_has_room(const struct trail *trail);
void trail_add(struct trail *trail, uint64_t unix_ms, struct slice body);
/* trail_write - all of the batch, or LOOM_E_IO and none. */
int trail_write(struct trail *trail, bool sync, struct error *error);
void trail_close(struct trail *trail);

#endif
