/* prepare.h - the next segment's file, made ahead of need: of its full size and filled with zeros.
 * So writing to it later cannot run out of space, and changes no metadata: fdatasync is cheaper
 * then (measured: 7,000 against 5,000 a second).
 *
 * It is filled in small pieces, between batches, by the log's thread; a writer that needs it
 * earlier finishes it.  One lock; [any-thread].
 *
 * Blocks that are only allocated (fallocate) are no bargain where nothing is synced either: small
 * writes to pages that the kernel does not hold yet cost the clients' threads more than the filling
 * costs this one (measured: 0.99 against 0.86 us of CPU per pipelined SET).
 */
#ifndef PLUGINS_WAL_JOURNAL_PREPARE_H
#define PLUGINS_WAL_JOURNAL_PREPARE_H

#include <pthread.h>

#include "plugins/wal/journal/segment.h"

#define PREPARE_PIECE_BYTES (256u << 10)

struct prepare {
    struct disk *disk;
    const char *dir;
    uint64_t reserve_bytes;
    pthread_mutex_t lock;
    int fd; /* -1: there is none */
    uint64_t bytes, filled;
    bool ready;
    bool is_short;    /* the last attempt found no space, or no descriptor */
    struct error why; /* then */
};

void prepare_open(struct prepare *prepare, struct disk *disk, const char *dir,
                  uint64_t reserve_bytes);
/* prepare_close - and remove the file. */
void prepare_close(struct prepare *prepare);
/* prepare_step - so much more (at least PREPARE_PIECE_BYTES) of a file of so many bytes.  1: there
 * is more to do; 0: ready; LOOM_E_NOSPACE: not now, for want of space or of a file descriptor;
 * LOOM_E_IO. */
int prepare_step(struct prepare *prepare, uint64_t bytes, uint64_t piece_bytes,
                 struct error *error);
/* prepare_hold - have a whole file of at least so many bytes, and keep other threads away from it
 * until prepare_name() or prepare_let_go().  May use the reserve.  LOOM_E_NOSPACE, LOOM_E_IO:
 * nothing is held. */
int prepare_hold(struct prepare *prepare, uint64_t bytes, struct error *error);
void prepare_let_go(struct prepare *prepare);
/* prepare_name - the file that is held becomes *segment (number, first, synced and node_uuid are
 * set): header, its sync, then the name, whose sync is the caller's.  Lets go.  LOOM_E_NOSPACE: the
 * folder has no room for the name, and the file is kept; LOOM_E_IO. */
int prepare_name(struct prepare *prepare, struct segment *segment, int *ret_fd,
                 struct error *error);
/* prepare_filled - so much of it is done; UINT64_MAX: all. */
uint64_t prepare_filled(struct prepare *prepare);
uint64_t prepare_ready_bytes(struct prepare *prepare);
/* prepare_short - the last attempt came to nothing for now; *why (may be NULL) says what for,
 * or what an earlier one lacked; its code is 0 if none ever did. */
bool prepare_short(struct prepare *prepare, struct error *why);

#endif
