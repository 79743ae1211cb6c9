/* recover.h - what a folder of segments holds, judged: which frames are good, where the log ends,
 * and whether what lies behind that is a torn write, a folder copied while in use, or damage.
 *
 * Each frame says how much of the log was on disk when it was written.  So a bad frame that a later
 * one knows to have been on disk is damage; one that no frame knows of is a write that was
 * interrupted; README.md has the whole argument.
 *
 * Nothing is changed by looking: recover_settle() does that, once the whole folder was read.
 * Thread: [owner].
 */
#ifndef PLUGINS_WAL_JOURNAL_RECOVER_H
#define PLUGINS_WAL_JOURNAL_RECOVER_H

#include "plugins/wal/journal/reader.h"

/* How the good frames of a segment end. */
enum recover_end {
    END_SEALED, /* with a seal, or all of them are there since the next one goes on with them */
    END_OPEN,   /* with zeros or a close mark: frames may follow */
    END_TORN,   /* with a write that was interrupted */
    END_COPIED, /* where a copy was taken while the log was being written */
    END_DAMAGED
};
struct recover_verdict {
    enum recover_end end;
    uint64_t offset;     /* after the last good bundle */
    uint64_t used_end;   /* after the last byte that is not 0; offset when there is none */
    uint64_t bad_offset; /* damaged: of the first frame that does not check out */
    const char *fault;   /* what is wrong where the good frames end */
    bool closed;         /* in order */
    bool orphans; /* torn or copied: segments that follow do not belong to this log any more */
};

/* recover_judge - the frames of reader's segment are good up to offset, and there bundle is none.
 *   numbers  the segments that follow, n of them. */
int recover_judge(struct reader *reader, uint64_t offset, const struct bundle *bundle,
                  const uint64_t *numbers, size_t n, struct recover_verdict *ret,
                  struct error *error);
/* recover_damaged - LOOM_E_CORRUPT with file, offset, what was expected and what can be done. */
int recover_damaged(const struct reader *reader, uint64_t offset, const char *fault,
                    struct error *error);
/* recover_sentence - the same of any segment of a folder. */
int recover_sentence(const char *dir, uint64_t number, uint64_t offset, const char *fault,
                     struct error *error);
/* recover_step_over - the good frames end at *offset.  If that is before position from, up to which
 * a snapshot holds everything, and a bundle or a mark checks out at from, reading may go on there:
 * *offset is moved, *ret is true.  The checksum of a head is begun with its place, so one that is
 * good proves that a frame begins there. */
int recover_step_over(struct reader *reader, uint64_t from, uint64_t *offset, bool *ret,
                      struct error *error);
/* recover_covered - LOOM_E_CORRUPT: what is said of the damage that was stepped over. */
int recover_covered(const char *dir, uint64_t number, uint64_t offset, const char *fault,
                    struct error *error);
/* recover_short - LOOM_E_CORRUPT: the log, whose last segment is number, ends before the snapshot
 * does that it belongs to. */
int recover_short(const char *dir, uint64_t number, uint64_t end, uint64_t from,
                  struct error *error);

/* What log_open() goes on with. */
struct recovered {
    struct segment *segments; /* ascending, without a gap; mem_free(MEM_BUFFER) */
    size_t n;
    uint64_t end; /* of the log */
    bool begin;   /* begin a new segment: the last one is sealed, a copy, or has
                          * damage in it that was stepped over: its frames are not counted */
    struct recover_verdict last;
    uint64_t *orphans; /* numbers of segments that go to quarantine */
    size_t n_orphans;
};
/* recover_read - read every frame from recovery->from on.  Changes nothing. */
int recover_read(const struct log_settings *settings, const struct log_recovery *recovery,
                 struct recovered *ret, struct log_report *report, struct error *error);
/* recover_settle - move the orphans, cut the tail, sync what may not be on disk yet. */
int recover_settle(const struct log_settings *settings, struct recovered *recovered,
                   struct log_report *report, struct error *error);
void recover_free(struct recovered *recovered);

#endif
