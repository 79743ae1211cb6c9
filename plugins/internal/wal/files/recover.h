/* This header declares WAL recovery. Recovery reads the segments of a directory, finds the end of
 * the valid frames, and classifies the bytes after that end as a torn write, a copy of a directory
 * that was in use, or corruption.
 *
 * Each frame records how much of the WAL was on disk when the frame was written. An invalid frame
 * is corruption if a later frame records it as synced. Otherwise it is an interrupted write.
 * README.md has the full reasoning.
 *
 * Reading changes no file. recover_repair() makes the changes after the whole directory has been
 * read.
 * Thread: only the thread that owns the arguments. */
#ifndef PLUGINS_INTERNAL_WAL_FILES_RECOVER_H
#define PLUGINS_INTERNAL_WAL_FILES_RECOVER_H

#include "plugins/internal/wal/files/reader.h"

/* These values describe how the valid frames of a segment end. */
enum recover_end {
    END_SEALED, /* A seal follows, or the next segment begins at exactly this position. */
    END_OPEN,   /* Zeros or a close mark follow, so more frames can be appended. */
    END_TORN,   /* An interrupted write follows. */
    END_COPIED, /* The file was copied while the WAL was being written at this point. */
    END_DAMAGED
};
struct recover_result {
    enum recover_end end;
    uint64_t offset; /* File offset after the last valid atomic batch. */
    /* File offset after the last non-zero byte. It equals offset if only zeros follow. */
    uint64_t used_end;
    uint64_t bad_offset; /* For END_DAMAGED, the file offset of the first invalid frame. */
    const char *fault;   /* Description of the problem at the end of the valid frames. */
    bool closed;         /* True if a close mark shows a clean shutdown. */
    /* For END_TORN and END_COPIED, true if later segments exist. They are no longer part of the
     * WAL. */
    bool orphans;
};

/* recover_classify_end() determines why the valid frames of reader's segment end at offset. batch
 * is the result of reader_batch() at that offset. numbers lists the n segments that follow. */
int recover_classify_end(struct reader *reader, uint64_t offset, const struct atomic_batch *batch,
                         const uint64_t *numbers, size_t n, struct recover_result *ret,
                         struct error *error);
/* recover_damaged() sets an error with the reader's file, the offset, the fault and the remedy. It
 * returns LOOM_E_CORRUPT. */
int recover_damaged(const struct reader *reader, uint64_t offset, const char *fault,
                    struct error *error);
/* recover_corrupt_segment() is like recover_damaged() for segment number in dir. */
int recover_corrupt_segment(const char *dir, uint64_t number, uint64_t offset, const char *fault,
                            struct error *error);
/* recover_step_over() skips corruption that a snapshot covers. The valid frames end at *offset, and
 * the snapshot holds everything before the position from. If *offset is before from, and a valid
 * batch or mark begins at from, the function moves *offset there and sets *ret to true. A head's
 * checksum is seeded with its location, so a valid head proves that a frame begins there. */
int recover_step_over(struct reader *reader, uint64_t from, uint64_t *offset, bool *ret,
                      struct error *error);
/* recover_covered() sets the message for corruption that recover_step_over() has skipped. It
 * returns LOOM_E_CORRUPT. */
int recover_covered(const char *dir, uint64_t number, uint64_t offset, const char *fault,
                    struct error *error);
/* recover_short() sets the error for a WAL that ends at the position end, before the snapshot's
 * position from. number is the last segment. It returns LOOM_E_CORRUPT. */
int recover_short(const char *dir, uint64_t number, uint64_t end, uint64_t from,
                  struct error *error);

/* This struct is the result of recovery, from which wal_open() continues. */
struct recovered {
    /* Segments in ascending order without gaps, allocated as MEM_LOG. */
    struct segment *segments;
    size_t n;
    uint64_t end; /* Position at which the WAL ends. */
    /* True if appending needs a new segment. That is so if the last segment is sealed, is a copy,
     * or has an unknown frame count because corruption in it was skipped. */
    bool begin;
    struct recover_result last;
    uint64_t *orphans; /* Numbers of the segments that must be moved to quarantine/. */
    size_t n_orphans;
};
/* recover_read() passes every frame from recovery->from on to recovery->each(). It changes no file.
 * After success, free *ret with recover_free(). */
int recover_read(const struct wal_settings *settings, const struct wal_recovery *recovery,
                 struct recovered *ret, struct wal_report *report, struct error *error);
/* recover_repair() moves the orphaned segments to quarantine/, zeroes the torn tail, and syncs all
 * segments and the directory. */
int recover_repair(const struct wal_settings *settings, struct recovered *recovered,
                   struct wal_report *report, struct error *error);
void recover_free(struct recovered *recovered);

#endif
