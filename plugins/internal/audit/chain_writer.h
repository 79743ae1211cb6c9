/* The chain writer appends lines to the files of one hash chain of the audit log (chain.h), and
 * rotates the files.
 *
 * Lines are only appended. A failed write is truncated away and closes the file. The next write
 * then locates the end of the chain, as at startup. The only other data that is ever truncated is
 * an incomplete last line.
 *
 * Thread: the recorder's writer thread. Every call may block on disk I/O. */
#ifndef PLUGINS_INTERNAL_AUDIT_CHAIN_WRITER_H
#define PLUGINS_INTERNAL_AUDIT_CHAIN_WRITER_H

#include "plugins/internal/audit/chain.h"

#define CHAIN_BATCH_BYTES (64u << 10)

struct chain_writer_settings {
    const char *dir, *key;
    uint64_t file_max_bytes;
    uint32_t n_keep; /* Number of files to keep; 0 keeps all. */
};

struct chain_writer {
    const struct chain_writer_settings *settings;
    enum chain chain;
    int fd; /* The current file, or -1 if none is open. */
    uint64_t file_bytes;
    /* The last line in the file, and the last line including the unwritten batch. */
    struct chain_head head, batch_head;
    /* True until the new file's directory entry is synced and the oldest files are removed. */
    bool is_new_file;
    bool failed; /* True if the digest of a line in the batch could not be computed. */
    /* A problem with the files that has yet to be recorded in the audit log, or "". */
    char problem[160];
    size_t batch_bytes;
    char batch[CHAIN_BATCH_BYTES];
};

/* chain_writer_begin() starts a batch. It opens or rotates the file if necessary.
 * Errors: LOOM_E_IO or LOOM_E_NOMEM. */
int chain_writer_begin(struct chain_writer *writer, struct error *error);
/* chain_writer_has_space() returns true if one more line fits in the batch and the file.
 * chain_writer_add() appends a line with the given JSON members to the batch. */
bool chain_writer_has_space(const struct chain_writer *writer);
void chain_writer_add(struct chain_writer *writer, uint64_t unix_ms, struct loom_slice body);
/* chain_writer_write() writes the whole batch, and calls fdatasync() if `sync` is true. On failure
 * it returns LOOM_E_IO, and none of the batch counts as written. */
int chain_writer_write(struct chain_writer *writer, bool sync, struct error *error);
void chain_writer_close(struct chain_writer *writer);

#endif
