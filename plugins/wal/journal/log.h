/* log.h - the write-ahead log of a node: one sequence of frames, shared by all its Raft groups.
 *
 *   append (any thread, into memory) -> write -> fdatasync -> durable(position)
 *
 * What is appended while an fdatasync is under way goes out with the next one: group commit, over
 * all connections and groups.  A position counts the bytes of frames since the log began; it rises
 * for ever, through all segments.  Files and their bytes are drawn in README.md.
 *
 * sync = always     the log's thread writes and syncs as soon as there is something, then calls
 *                   durable(); an entry counts as persisted from then on.
 * sync = interval   log_write() (the caller's thread, at the end of its turn) hands everything to
 *                   the kernel; the log's thread syncs every so many ms.  Survives kill -9, not the
 *                   last interval before a power cut.
 * sync = never      the same, and the kernel decides when.
 *
 * The log's thread also prepares the next segment ahead of need (filled with zeros, so that
 * overwriting needs no metadata), seals full ones, and deletes those released.
 *
 * A frame's CRC covers its head and payload and is seeded with the segment's number: what an
 * earlier use of the blocks left behind is never taken for a frame.
 *
 * Errors.  A failed write or fdatasync is never tried again (what the kernel kept of it is
 * unknown): fatal() is called once with a sentence, from then on the log refuses everything.  No
 * space for the next segment is no failure: log_accepts() says no until there is, and there is room
 * set aside for what has been accepted; should that not suffice, log_write() says so.
 *
 * Loans (base/loan.h).  A frame's payload is copied when it is taken.  What is read back (a frame,
 * a snapshot's block) is good until the callback returns, or the next read.
 */
#ifndef PLUGINS_WAL_JOURNAL_LOG_H
#define PLUGINS_WAL_JOURNAL_LOG_H

#include "core/base/bytes.h"
#include "core/base/disk.h"
#include "core/base/error.h"
#include "core/base/metric.h"

#define LOG_GROUPS_MAX 257u        /* data groups and the one for metadata */
#define LOG_PAYLOAD_MAX (1u << 30) /* of one frame */
#define LOG_SEGMENT_BYTES_MIN (1ull << 20)

enum log_sync { LOG_SYNC_ALWAYS, LOG_SYNC_INTERVAL, LOG_SYNC_NEVER };

enum log_kind {
    LOG_ENTRY = 1, /* one Raft entry: (group, index, term, type), payload.  Voids every earlier
                    * entry of this group at this index or above */
    LOG_META = 2,  /* index: the vote, term: the current term of group; no payload */
    LOG_RESET = 3, /* a snapshot was installed: the group's log starts after (index, term) */
    LOG_COMMIT = 4 /* a hint: everything up to index is known to be committed in group */
};

struct log_frame {
    uint8_t kind; /* enum log_kind */
    uint8_t type; /* of an entry: the engine's, 1 command, 2 barrier, 3 configuration */
    uint16_t group;
    uint64_t index, term;
    struct slice payload;
    uint64_t position; /* where it begins: filled in when it is appended or read */
};

struct log_settings {
    struct disk *disk;
    const char *dir; /* exists, and is locked by the caller */
    enum log_sync sync;
    uint32_t interval_ms;
    bool inline_only; /* no thread: nothing happens but in log_sync_here(), log_flush()
                       * and log_close(), on the caller's thread.  For simulations */
    uint64_t segment_bytes;
    uint64_t reserve_bytes; /* free space to leave on the disk: below it nothing is accepted */
    uint64_t retain_ms;     /* a released segment is deleted so much later: a backup may be copying
                             * the folder; earlier when retain_bytes of them wait, or space is
                             * short */
    uint64_t retain_bytes;
    uint8_t node_uuid[16]; /* of this log; a segment with another one does not belong here */
    /* [log thread] everything below position is on disk.  sync = always; also once what waited for
     * space with interval or never (log_write() said LOOM_E_NOSPACE) does not wait any more. */
    void (*durable)(void *arg, uint64_t position);
    /* [log thread, or the caller of log_write()] once: see Errors. */
    void (*fatal)(void *arg, const struct error *error);
    /* [log thread] accepting again after no space, or no longer.  May be NULL. */
    void (*space)(void *arg, bool accepts, const struct error *why);
    void *arg;
};

/* What log_open() found. */
struct log_report {
    uint64_t n_segments;
    uint64_t torn_bytes;    /* cut from the tail: a write that power or kill interrupted */
    uint32_t n_quarantined; /* files of a folder copied while in use, moved to quarantine/ */
    char note[400];         /* a sentence for the log when anything above is not 0; or "" */
    struct error covered;   /* damage before the position asked for, which costs nothing; code 0:
                             * there is none in the way */
};

struct log_stats {          /* read with METRIC_READ */
    uint64_t frames, bytes; /* appended */
    uint64_t writes, syncs;
    uint64_t sync_max_ns;
    uint64_t segments, segments_deleted;
    uint64_t disk_bytes;           /* of all segment files */
    struct histogram sync_ns;      /* of each fdatasync */
    struct histogram batch_frames; /* frames per fdatasync (as if they were ns) */
};

struct log;

/* log_open - read every frame from position from on, in order, then be ready to append.
 *   each      [caller's thread] one frame, and the position after it; payload is good until it
 *             returns; non-zero ends the opening with that code and its sentence in error.  Frames
 *             of a bundle come together and only if all of them are there: last is set on the last
 *             one (and on any frame that stands alone).
 *   progress  every 50 ms or so: bytes read of bytes there are.  May be NULL.
 * Damage before from, in the segment that holds it, is stepped over if a frame begins at from.
 * An empty folder is a new log that begins at from (with a note, unless that is 0).  A torn tail of
 * the last segment is cut (and counted).  A segment that is not sealed but has a successor belongs
 * to a folder that was copied while in use: the log ends there, later segments go to quarantine/.
 * Anything else that does not check out is LOOM_E_CORRUPT with file, offset, what was expected, and
 * what can be done (loomctl wal verify, loomctl wal repair --truncate-at); nothing has been changed
 * then.  from before the oldest segment: LOOM_E_CORRUPT (a segment is missing); so is from after
 * the end of the log: a caller that keeps a position elsewhere makes it durable first (log_flush).
 */
struct log_recovery {
    uint64_t from;
    int (*each)(void *arg, const struct log_frame *frame, uint64_t position, bool last,
                struct error *error);
    void (*progress)(void *arg, uint64_t done_bytes, uint64_t all_bytes);
    void *arg;
};
int log_open(const struct log_settings *settings, const struct log_recovery *recovery,
             struct log **ret, struct log_report *ret_report, struct error *error);
/* log_close - writes and syncs what is left, ends the thread. */
void log_close(struct log *log);

/* log_append - n frames that are recovered together or not at all.  They are copied, and each is
 * told its position.  Returns the position after them (0: the log has failed, or does now for want
 * of memory, and nothing follows; or a frame is too large: assertion).  Wakes the log's thread in
 * sync = always.  [any-thread]; about a copy and a CRC. */
uint64_t log_append(struct log *log, struct log_frame *frames, size_t n);
/* log_gather - the same, and no thread is woken: more comes in this turn, and then log_write(). */
uint64_t log_gather(struct log *log, struct log_frame *frames, size_t n);
/* log_write - at the end of a turn: sync = interval or never: hand everything appended to the
 * kernel; always: wake the log's thread, if it sleeps, to write and sync (0; durable() follows).
 * 0; LOOM_E_IO; LOOM_E_NOSPACE, interval and never only: something that was appended before this
 * call, by any thread, is in memory alone, since the disk is full.  Then the caller keeps its
 * answers back, and calls again: each call tries, though not more often than every 250 ms; or waits
 * for durable(), since the log's thread tries as often. */
int log_write(struct log *log);
/* log_sync_here - sync = always: write and sync on the caller's thread, which saves two switches
 * between threads where no other client waits for the caller.  The caller then sees to those who
 * wait for durable().  LOOM_E_BUSY: the log's thread is at it (woken, if need be): as after
 * log_write().
 */
int log_sync_here(struct log *log);
/* log_sync_soon - whatever sync says: the log's thread writes and syncs what has been appended so
 * far as soon as it can, and then calls durable().  For promises that must not be made before. */
void log_sync_soon(struct log *log);
/* log_flush - return when everything appended so far is on disk, whatever sync says.  LOOM_E_IO;
 * LOOM_E_TIMEOUT.  Not on a loop's thread. */
int log_flush(struct log *log, uint64_t timeout_ms);

uint64_t log_position(const struct log *log);         /* after what was appended last */
uint64_t log_durable_position(const struct log *log); /* one acquire load */
/* log_accepts - is there room on the disk for more?  One relaxed load.  What was accepted before
 * it said no has room. */
bool log_accepts(const struct log *log);
/* log_refusal - why it did not, just now; space() is told later.  [any-thread] */
void log_refusal(struct log *log, struct error *why);
/* log_release - nothing before position is needed any more. */
void log_release(struct log *log, uint64_t position);
/* log_oldest - where the oldest segment begins. */
uint64_t log_oldest(const struct log *log);
void log_set_sync(struct log *log, enum log_sync sync, uint32_t interval_ms);
const struct log_stats *log_stats(const struct log *log);

/* ---- reading back ---------------------------------------------------------------------------- */

/* What log_read() needs from call to call: a file that is open, and what was read ahead.  Zeroed is
 * empty.  Thread: [owner]. */
struct log_reading {
    struct log_frame frame; /* the one read last; its payload is good until the next call */
    struct disk *disk;
    uint64_t segment, first; /* of the open file: its number, its first position */
    uint32_t seed;
    int fd;
    bool open;
    char *at; /* [from, from + n) of the file */
    size_t n, room;
    uint64_t from;
    char *unpacked;
    size_t unpacked_room;
};
void log_reading_free(struct log_reading *reading);
/* log_read - the frame that begins at position, which it once was told: out of memory, where it has
 * not been written yet, or out of its file; one after the other is cheap.  0; LOOM_E_INVALID: it
 * was released; LOOM_E_CORRUPT, LOOM_E_IO, LOOM_E_NOMEM, with a sentence.  [any-thread] */
int log_read(struct log *log, uint64_t position, struct log_reading *reading, struct error *error);

/* ---- offline: for loomctl ------------------------------------------------------------------ */

/* log_verify - read every segment of a folder without changing anything; each() gets one line per
 * segment and per fault: "00000003.dat: 1204 frames, sealed", "00000004.dat: offset 8192: CRC ...".
 * from: where a start would begin to read, since the newest sound snapshot holds what is before.
 * ret_end, which may be NULL: the position after the last frame that a start would take; not set
 * when it would refuse the log.
 * 0; LOOM_E_CORRUPT, also for damage that a start steps over: then ret_end is set; LOOM_E_IO. */
int log_verify(struct disk *disk, const char *dir, uint64_t from,
               void (*each)(void *arg, const char *line),
               void (*progress)(void *arg, uint64_t done, uint64_t all), void *arg,
               uint64_t *ret_end, struct error *error);
/* log_cut - drop everything from (segment number, offset) on: later segments are moved to
 * quarantine/, the rest of this one is zeroed (a copy of it is put into quarantine/ first). */
int log_cut(struct disk *disk, const char *dir, uint64_t segment, uint64_t offset,
            struct error *error);

#endif
