/* This header declares the preallocation of the next WAL segment. The file is created in advance at
 * its full size and filled with zeros. Later writes to it cannot run out of space and change no
 * metadata, which makes fdatasync cheaper (measured: 7,000 instead of 5,000 per second).
 *
 * The WAL thread fills the file in small chunks between writes. A writer that needs the file
 * earlier finishes it.
 *
 * fallocate() without filling is slower even when nothing is synced. Small writes to pages that are
 * not in the page cache cost the I/O threads more than the filling costs the WAL thread (measured:
 * 0.99 instead of 0.86 us of CPU per pipelined SET).
 *
 * Thread: any. One mutex protects the state, and is held during disk operations. Only
 * prepare_short() does not need it. */
#ifndef PLUGINS_INTERNAL_WAL_FILES_PREPARE_H
#define PLUGINS_INTERNAL_WAL_FILES_PREPARE_H

#include <pthread.h>

#include "plugins/internal/wal/files/segment.h"

#define PREPARE_CHUNK_BYTES (256u << 10)

struct prepare {
    struct disk *disk;
    const char *dir;
    uint64_t reserve_bytes;
    pthread_mutex_t lock;
    int fd; /* Descriptor of the preallocated file, or -1 if none exists. */
    uint64_t bytes, filled;
    bool ready;
    pthread_mutex_t why_lock; /* Protects is_short and why. No other lock is taken under it. */
    bool is_short;    /* True if the last attempt found no disk space or no file descriptor. */
    struct error why; /* The error of the last attempt that set is_short. */
};

void prepare_open(struct prepare *prepare, struct disk *disk, const char *dir,
                  uint64_t reserve_bytes);
/* prepare_close() closes and deletes the preallocated file. */
void prepare_close(struct prepare *prepare);
/* prepare_step() fills the next chunk_bytes (at least PREPARE_CHUNK_BYTES) of the file. If no file
 * exists, it first creates one of size bytes.
 * Returns: 1 if more remains to be filled, or 0 if the file is ready.
 * Errors: LOOM_E_NOSPACE if disk space or a file descriptor is lacking for now; LOOM_E_IO. */
int prepare_step(struct prepare *prepare, uint64_t bytes, uint64_t chunk_bytes,
                 struct error *error);
/* prepare_hold() completes a file of size bytes or more and returns with the mutex held, until
 * prepare_name() or prepare_release(). It may use the reserved disk space.
 * Errors: LOOM_E_NOSPACE, LOOM_E_IO. The mutex is not held after an error. */
int prepare_hold(struct prepare *prepare, uint64_t bytes, struct error *error);
void prepare_release(struct prepare *prepare);
/* prepare_name() turns the held file into *segment and releases the mutex. The caller must have set
 * number, first, synced and node_uuid. The function writes the header, syncs it and renames the
 * file. The caller must sync the directory and owns *ret_fd.
 * Errors: LOOM_E_NOSPACE if the directory has no space for the new name, in which case the file is
 * kept; LOOM_E_IO. */
int prepare_name(struct prepare *prepare, struct segment *segment, int *ret_fd,
                 struct error *error);
/* prepare_filled() returns the number of bytes filled so far, or UINT64_MAX if the file is
 * ready. */
uint64_t prepare_filled(struct prepare *prepare);
/* prepare_ready_bytes() returns the size of the file if it is ready, and otherwise 0. */
uint64_t prepare_ready_bytes(struct prepare *prepare);
/* prepare_short() returns true if the last attempt failed for lack of disk space or of a file
 * descriptor. why may be NULL. It receives the most recent error of that kind, with code 0 if none
 * has occurred. */
bool prepare_short(struct prepare *prepare, struct error *why);

#endif
