/* A scan visits the frames of a data directory's WAL in order, for diagnosis. It changes nothing.
 * After damage it continues at the next frame with a valid checksum. */
#ifndef TOOLS_LOOMCTL_WAL_SCAN_H
#define TOOLS_LOOMCTL_WAL_SCAN_H

#include "plugins/internal/wal/files/wal.h"

struct scan_frame {
    struct wal_frame frame; /* The payload is valid until each() returns. */
    uint64_t segment, offset, position;
    uint64_t bytes;        /* Size of the frame in the file. */
    bool last;             /* True for the last frame of an atomic batch. */
    bool continues;        /* True if the entry continues the payload of a RAFT_PART. */
    bool has_header;       /* True if a readable payload begins in this entry. */
    uint64_t timestamp_ms; /* Unix time of that payload, or 0. */
};
struct scan_visitor {
    /* each() is called for every frame. A non-zero result ends the scan with that code. */
    int (*each)(void *arg, const struct scan_frame *frame, struct error *error);
    /* end() is called where a run of valid frames ends, and may be NULL. fault is NULL at the
     * normal end of a segment. After a fault, more valid frames and another call of end() may
     * follow. */
    void (*end)(void *arg, uint64_t segment, uint64_t offset, const char *fault);
    void (*progress)(void *arg, uint64_t done, uint64_t all); /* progress may be NULL. */
    void *arg;
    uint64_t from; /* Segments that end before this WAL position are skipped. */
};
/* scan_wal() scans from the given segment and offset. Segment 0 means the oldest one. An offset
 * that is not the start of an atomic batch is reported as damage.
 * Errors: LOOM_E_IO, LOOM_E_NOMEM, or the result of each(). */
int scan_wal(struct disk *disk, const char *dir, uint64_t segment, uint64_t offset,
             const struct scan_visitor *visitor, struct error *error);
/* scan_position() returns the WAL position at which a segment begins.
 * Errors: LOOM_E_IO, LOOM_E_CORRUPT. */
int scan_position(struct disk *disk, const char *dir, uint64_t segment, uint64_t *ret,
                  struct error *error);

#endif
