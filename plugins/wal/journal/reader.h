/* reader.h - the frames of one segment file, in big reads and without a copy per frame.
 *
 * Thread: [owner].
 */
#ifndef PLUGINS_WAL_JOURNAL_READER_H
#define PLUGINS_WAL_JOURNAL_READER_H

#include "plugins/wal/journal/segment.h"

struct reader {
    struct disk *disk;
    const char *dir;
    struct segment segment; /* as opened; end, n_frames and sealed are the caller's to fill in */
    int fd;
    char *at; /* bytes [from, from + n) of the file */
    size_t n, room;
    uint64_t from;
    uint64_t read_bytes; /* so far, for progress */
    char *unpacked;      /* the last payload that was compressed */
    size_t unpacked_room;
};

/* reader_open - LOOM_E_IO, LOOM_E_CORRUPT, with a sentence. */
int reader_open(struct reader *reader, struct disk *disk, const char *dir, uint64_t number,
                enum disk_how how, struct error *error);
void reader_close(struct reader *reader);

/* One bundle, or the reason why there is none. */
struct bundle {
    uint64_t bytes; /* of its frames; 0: there is none */
    uint64_t n_frames;
    uint64_t end_offset; /* none: where the first frame that does not check out begins */
    bool mark;           /* none, since a seal or a close mark that checks out lies there */
    struct frame_head head;
    const char *fault; /* otherwise: what is wrong there */
};
/* reader_bundle - the bundle that begins at offset.  LOOM_E_IO, LOOM_E_NOMEM; a bundle that does
 * not check out is no error. */
int reader_bundle(struct reader *reader, uint64_t offset, struct bundle *ret, struct error *error);
/* reader_frame - the frame at *offset, which moves behind it, of a bundle that reader_bundle() has
 * just found; good until the next call.  LOOM_E_CORRUPT: it does not unpack; LOOM_E_NOMEM. */
int reader_frame(struct reader *reader, uint64_t *offset, struct log_frame *ret);

/* What lies behind the last good frame. */
struct rest {
    uint64_t n_frames;      /* that check out */
    uint64_t synced;        /* at least so much was on disk when the newest of them was written */
    uint64_t synced_offset; /* the first frame that knows of more than lies before the rest */
    uint64_t used_end;      /* offset after the last byte that is not 0 */
    bool sealed;            /* a seal is among them */
    bool closed;            /* a close mark that is not the first thing in the rest is */
};
/* reader_rest - look at everything from offset to the end of the file, at every eighth byte. */
int reader_rest(struct reader *reader, uint64_t offset, struct rest *ret, struct error *error);
/* reader_unwritten - does the bad frame at offset look as if the file had been copied there just
 * before it was written: nothing but zeros up to a border of 512 bytes? */
int reader_unwritten(struct reader *reader, uint64_t offset, bool *ret, struct error *error);

#endif
