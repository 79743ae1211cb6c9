/* The segment reader reads the frames of one WAL segment file. It uses large reads and does not
 * copy each frame.
 *
 * Thread: only the thread that owns the reader. */
#ifndef PLUGINS_INTERNAL_WAL_FILES_READER_H
#define PLUGINS_INTERNAL_WAL_FILES_READER_H

#include "plugins/internal/wal/files/segment.h"

struct reader {
    struct disk *disk;
    const char *dir;
    /* The segment's header. The caller fills in end, n_frames and sealed. */
    struct segment segment;
    int fd;
    char *at; /* Buffer with the bytes [from, from + n) of the file. */
    size_t n, capacity;
    uint64_t from;
    uint64_t read_bytes; /* Bytes read so far, for progress reports. */
    char *unpacked;      /* Buffer with the last decompressed payload. */
    size_t unpacked_capacity;
};

/* reader_open() opens segment number in dir and checks its header.
 * Errors: LOOM_E_IO, LOOM_E_CORRUPT. Both set error. */
int reader_open(struct reader *reader, struct disk *disk, const char *dir, uint64_t number,
                enum disk_open_mode how, struct error *error);
void reader_close(struct reader *reader);

/* This struct describes one atomic batch (the frames of one append), or the reason why no valid
 * batch was found. */
struct atomic_batch {
    uint64_t bytes; /* Total size of the frames, or 0 if no valid batch was found. */
    uint64_t n_frames;
    /* File offset after the batch or, if bytes is 0, of the first invalid frame. */
    uint64_t end_offset;
    /* True if a valid seal or close mark, copied to head, was found instead of a batch. */
    bool mark;
    struct frame_head head;
    const char *fault; /* Description of the problem if bytes is 0. */
};
/* reader_batch() validates the atomic batch that begins at the file offset offset. An invalid batch
 * is not an error: it is described in *ret.
 * Errors: LOOM_E_IO, LOOM_E_NOMEM. */
int reader_batch(struct reader *reader, uint64_t offset, struct atomic_batch *ret,
                 struct error *error);
/* reader_frame() decodes the frame at *offset and advances *offset past it. The frame must belong
 * to the batch that reader_batch() has just validated. The payload is valid until the next call.
 * Errors: LOOM_E_CORRUPT if decompression fails; LOOM_E_NOMEM. */
int reader_frame(struct reader *reader, uint64_t *offset, struct wal_frame *ret);

/* This struct describes the tail of a segment, which is everything after the point where the
 * sequence of valid frames ends. */
struct segment_tail {
    uint64_t n_frames; /* Number of valid frames in the tail. */
    uint64_t synced;   /* Highest position that a frame in the tail records as synced. */
    /* File offset of the first frame that records a part of the tail as synced. */
    uint64_t synced_offset;
    uint64_t used_end; /* File offset after the last non-zero byte. */
    bool sealed;       /* True if the tail contains a seal. */
    bool closed;       /* True if the tail contains a close mark that is not at its very start. */
};
/* reader_scan_tail() searches for valid frames at every eighth byte from offset to the end of the
 * file. */
int reader_scan_tail(struct reader *reader, uint64_t offset, struct segment_tail *ret,
                     struct error *error);
/* reader_unwritten() sets *ret to true if the invalid frame at offset looks as if the file had been
 * copied just before the frame was written. The sign of this is a run of zeros that reaches a
 * 512-byte boundary. */
int reader_unwritten(struct reader *reader, uint64_t offset, bool *ret, struct error *error);

#endif
