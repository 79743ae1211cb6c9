/* The chain writer appends lines to the files of one hash chain of the audit log (chain.h), and
 * rotates the files.
 *
 * Lines are only appended. A failed write is truncated away and closes the file. The next write
 * then locates the end of the chain, as at startup. The only other data that is ever truncated is
 * an incomplete last line.
 *
 * Thread: the recorder's writer thread. Every call may block on disk I/O. */
#ifndef PLUGINS_AUDIT_TRAIL_H
#define PLUGINS_AUDIT_TRAIL_H

#include "plugins/audit/chain.h"

#define TRAIL_BATCH_BYTES (64u << 10)

struct trail_settings {
    const char *dir, *key;
    uint64_t file_max_bytes;
    uint32_t n_keep; /* Number of files to keep; 0 keeps all. */
};

struct trail {
    const struct trail_settings *settings;
    enum chain chain;
    int fd; /* The current file, or -1 if none is open. */
    uint64_t file_bytes;
    /* The last line in the file, and the last line including the unwritten batch. */
    struct chain_head head, gathered;
    /* True until the new file's directory entry is synced and the oldest files are removed. */
    bool is_new_file;
    bool failed; /* True if the digest of a line in the batch could not be computed. */
    /* A problem with the files that has yet to be recorded in the audit log, or "". */
    char finding[160];
    size_t batch_bytes;
    char batch[TRAIL_BATCH_BYTES];
};

/* chain_writer_begin() starts a batch. It opens or rotates the file if necessary.
 * Errors: LOOM_E_IO or LOOM_E_NOMEM. */
int trail_begin(struct trail *writer, struct error *error);
/* chain_writer_has_space() returns true if one more line fits in the batch and the file.
 * chain_writer_add() appends a line with the given JSON members to the batch. */
bool trail_has_room(const struct trail *writer);
void trail_add(struct trail *writer, uint64_t unix_ms, struct slice body);
/* chain_writer_write() writes the whole batch, and calls fdatasync() if `sync` is true. On failure
 * it returns LOOM_E_IO, and none of the batch counts as written. */
int trail_write(struct trail *writer, bool sync, struct error *error);
void trail_close(struct trail *writer);

#endif
