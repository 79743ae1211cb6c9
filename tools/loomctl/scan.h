/* scan.h - the frames of a folder's log, one after the other, for people: nothing is judged and
 * nothing is changed.  What is damaged is stepped over, to the next frame that checks out.
 */
#ifndef TOOLS_LOOMCTL_SCAN_H
#define TOOLS_LOOMCTL_SCAN_H

#include "plugins/wal/journal/log.h"

struct scan_frame {
    struct log_frame frame; /* as it was appended; its payload is good until each() returns */
    uint64_t segment, offset, position;
    uint64_t bytes;    /* in the file */
    bool last;         /* of its bundle */
    uint64_t stamp_ms; /* of a command entry: unix; 0: it has none */
};
struct scan_visitor {
    /* Non-zero ends the scan with that code. */
    int (*each)(void *arg, const struct scan_frame *frame, struct error *error);
    /* The good frames of a segment end here.  fault NULL: in order; else there may be more of them
     * behind it, and then another end.  May be NULL. */
    void (*end)(void *arg, uint64_t segment, uint64_t offset, const char *fault);
    void (*progress)(void *arg, uint64_t done, uint64_t all); /* may be NULL */
    void *arg;
    uint64_t from; /* segments that end before this position are not read; 0: all are */
};
/* scan_log - from a place on: segment 0: the first there is.  A place that is not the beginning of
 * a bundle is damage, for what it can tell.  LOOM_E_IO, LOOM_E_NOMEM, or what each() says. */
int scan_log(struct disk *disk, const char *dir, uint64_t segment, uint64_t offset,
             const struct scan_visitor *visitor, struct error *error);
/* scan_position - where a segment begins in the log.  LOOM_E_IO, LOOM_E_CORRUPT. */
int scan_position(struct disk *disk, const char *dir, uint64_t segment, uint64_t *ret,
                  struct error *error);

#endif
