/* This header declares the write-ahead log (WAL) of a node: one sequence of frames that all its
 * Raft groups share.
 *
 *   append (any thread, into memory) -> write -> fdatasync -> durable(position)
 *
 * Frames that are appended during an fdatasync are synced by the next one. This is group commit
 * across all connections and groups. A position is the number of bytes of frames since the WAL
 * began. It only increases, across all segment files. docs/reference/file-formats.md shows the file
 * format.
 *
 * There are three sync policies:
 * - always: The WAL thread writes and syncs frames as soon as they are appended, and then calls
 *   durable(). An entry counts as persisted from then on.
 * - interval: The writer thread passes all frames to the kernel when wal_write_soon() is called,
 *   and then calls written(). The WAL thread syncs every interval_ms. The data survives kill -9,
 *   but a power failure can lose the last interval.
 * - never: Frames are written as with interval, and the kernel decides when they reach the disk.
 *
 * The WAL thread also preallocates the next segment, seals full segments, and deletes released
 * segments. The preallocated file is filled with zeros, so writing frames to it changes no file
 * metadata.
 *
 * A frame's CRC covers its head and payload and is seeded with the segment's number. Stale data
 * from an earlier use of the disk blocks is therefore never mistaken for a frame.
 *
 * Errors: A failed write or fdatasync is never retried, because the state of the kernel's cache is
 * then unknown. fatal() is called once with a message, and the WAL rejects all later operations. A
 * lack of space for the next segment is not fatal: wal_accepts() returns false until space is
 * available. Space is set aside for frames that were already accepted. If it is not enough,
 * wal_write() returns LOOM_E_NOSPACE.
 *
 * Ownership: Appending copies a frame's payload. Data that is read back (a frame or a snapshot
 * block) is a borrowed buffer (base/buffer_poison.h). It is valid until the callback returns or
 * until the next read. */
#ifndef PLUGINS_INTERNAL_WAL_FILES_WAL_H
#define PLUGINS_INTERNAL_WAL_FILES_WAL_H

#include "core/base/bytes.h"
#include "core/base/error.h"
#include "core/base/metric.h"
#include "plugins/internal/common/disk.h"

#define WAL_GROUPS_MAX 257u        /* Up to 256 data groups plus the membership group. */
#define WAL_PAYLOAD_MAX (1u << 30) /* Largest payload of one frame, in bytes. */
#define WAL_SEGMENT_BYTES_MIN (1ull << 20)

enum wal_sync { WAL_SYNC_ALWAYS, WAL_SYNC_INTERVAL, WAL_SYNC_NEVER };

enum wal_kind {
    /* One Raft entry, with group, index, term, type and payload. It replaces all earlier entries of
     * the group at this index or above. */
    WAL_ENTRY = 1,
    /* A group's Raft state: index is the vote and term is the current term. It has no payload. */
    WAL_META = 2,
    /* A snapshot was installed. The group's Raft log continues after (index, term). */
    WAL_RESET = 3,
    /* A hint that the group's entries up to index are committed. If term is not 0, the frame
     * instead records that a group without a replica on this node was halved to the depth term. */
    WAL_COMMIT = 4
};

struct wal_frame {
    uint8_t kind; /* An enum wal_kind value. */
    uint8_t type; /* Type of a Raft entry: 1 command, 2 barrier, 3 configuration. */
    uint16_t group;
    uint64_t index, term;
    struct loom_slice payload;
    uint64_t position; /* WAL position of the frame. Appending or reading sets it. */
};

struct wal_settings {
    struct disk *disk;
    const char *dir; /* Data directory. It must exist, and the caller must hold its lock. */
    enum wal_sync sync;
    uint32_t interval_ms;
    /* If true, no WAL thread is started. Its work then happens only in wal_work_inline(),
     * wal_flush() and wal_close(), on the caller's thread. Simulations use this. */
    bool inline_only;
    uint64_t segment_bytes;
    /* The WAL accepts no writes while the disk has less free space than this. */
    uint64_t reserve_bytes;
    /* A released segment is deleted after this delay, because a backup may be copying the
     * directory. It is deleted earlier if released segments exceed retain_bytes or disk space is
     * low. */
    uint64_t retain_ms;
    uint64_t retain_bytes;
    uint8_t node_uuid[16]; /* UUID of this node. A segment with another UUID is rejected. */
    /* durable() reports that everything before position is on disk. With sync = always it follows
     * every sync. With interval or never it is called when frames that waited for disk space
     * (wal_write() returned LOOM_E_NOSPACE) have been written.
     * Thread: the WAL thread. */
    void (*durable)(void *arg, uint64_t position);
    /* written() reports that wal_stored_position() may have advanced, with sync = interval or
     * never. It may be NULL.
     * Thread: the writer thread or the WAL thread. */
    void (*written)(void *arg);
    /* fatal() is called once when the WAL fails; see "Errors" above.
     * Thread: the WAL thread, or the caller of wal_write(). */
    void (*fatal)(void *arg, const struct error *error);
    /* space() is called when the result of wal_accepts() changes. It may be NULL.
     * Thread: the WAL thread. */
    void (*space)(void *arg, bool accepts, const struct error *why);
    void *arg;
};

/* wal_open() describes the result of recovery in this struct. */
struct wal_report {
    uint64_t n_segments;
    /* Bytes cut from the tail because a crash or power failure interrupted a write. */
    uint64_t torn_bytes;
    /* Files moved to quarantine/, for example because the directory was copied while in use. */
    uint32_t n_quarantined;
    /* Message for the diagnostic log if recovery repaired something, otherwise "". */
    char note[400];
    /* Corruption before the start position, which loses no data. Its code is 0 if recovery met
     * none. */
    struct error covered;
};

struct wal_stats {          /* Read these fields with LOAD_RELAXED. */
    uint64_t frames, bytes; /* Number and total size of appended frames. */
    uint64_t writes, syncs;
    uint64_t sync_max_ns;
    uint64_t segments, segments_deleted;
    uint64_t disk_bytes;           /* Total size of all segment files. */
    struct histogram sync_ns;      /* Duration of each fdatasync. */
    struct histogram batch_frames; /* Frames per fdatasync, recorded in place of nanoseconds. */
};

struct wal;

/* wal_open() reads every frame from the position recovery->from on, in order, and then opens the
 * WAL for appending.
 *
 * each() runs on the caller's thread and receives one frame and the position after it. The payload
 * is valid until each() returns. If each() sets error and returns a non-zero code, wal_open() fails
 * with that code. The frames of an atomic batch are delivered only if the batch is complete. last
 * is true for the last frame of a batch, and so also for a frame that was appended alone.
 *
 * progress() receives the bytes read and the total bytes about every 50 ms. It may be NULL.
 *
 * These conditions are handled without an error:
 * - Corruption before from, in the segment that contains from, is skipped if a frame begins at
 *   from.
 * - An empty directory becomes a new WAL that begins at from. The report has a note unless from is
 *   0.
 * - A torn write at the end of the last segment is truncated and counted.
 * - An unsealed segment that has a successor means that the directory was copied while in use. The
 *   WAL ends there, and later segments are moved to quarantine/.
 *
 * Errors: Any other invalid data gives LOOM_E_CORRUPT, and no file is changed. The message has the
 * file, the offset, the fault and the remedy (loomctl wal verify, loomctl wal repair
 * --truncate-at). LOOM_E_CORRUPT is also returned if from is before the oldest segment or after the
 * end of the WAL. So a caller that stores a position elsewhere must call wal_flush() first. */
struct wal_recovery {
    uint64_t from;
    int (*each)(void *arg, const struct wal_frame *frame, uint64_t position, bool last,
                struct error *error);
    void (*progress)(void *arg, uint64_t done_bytes, uint64_t all_bytes);
    void *arg;
};
int wal_open(const struct wal_settings *settings, const struct wal_recovery *recovery,
             struct wal **ret, struct wal_report *ret_report, struct error *error);
/* wal_close() writes and syncs the remaining frames, stops the WAL thread and frees wal. */
void wal_close(struct wal *wal);

/* wal_append() appends n frames as an atomic batch: recovery delivers all of them or none. It
 * copies the frames and sets the position of each. With sync = always it wakes the WAL thread. A
 * payload above WAL_PAYLOAD_MAX fails an assertion.
 * Returns: the position after the frames, or 0 if the WAL has failed or now fails for lack of
 * memory. No later frame is accepted in that case.
 * Thread: any.
 * Cost: about one copy and one CRC of the payloads. */
uint64_t wal_append(struct wal *wal, struct wal_frame *frames, size_t n);
/* wal_append_deferred() is like wal_append() but does not wake the WAL thread. The caller may
 * append more in this event-loop iteration and must then call wal_write_soon(). */
uint64_t wal_append_deferred(struct wal *wal, struct wal_frame *frames, size_t n);
/* wal_write_soon() is called at the end of an event-loop iteration. It wakes the thread that stores
 * the appended frames, returns 0 and never waits for the disk. durable() or written() follows. With
 * inline_only there is no such thread, so the function is the same as wal_write(). */
int wal_write_soon(struct wal *wal);
/* wal_write() may block, so no event loop may call it. With sync = interval or never it
 * passes all appended frames to the kernel. With sync = always it only wakes the WAL thread and
 * returns 0; durable() follows after the sync.
 * Errors: LOOM_E_IO if the WAL has failed. LOOM_E_NOSPACE (interval and never only) if the disk is
 * full and a frame that any thread appended before this call is still only in memory. The caller
 * must then hold back its replies. It can call again, which retries the write at most every 250 ms.
 * Or it can wait for durable(), because the WAL thread retries at the same rate. */
int wal_write(struct wal *wal);
/* wal_work_inline() does the WAL thread's pending work on the caller's thread. It requires
 * inline_only. */
int wal_work_inline(struct wal *wal);
/* wal_probe_soon() makes the WAL thread check the free space and, unless it has synced recently,
 * sync a small write. A full or stalled disk is then noticed even without clients. The thread also
 * calls wal_check_files(). */
void wal_probe_soon(struct wal *wal, uint64_t recovery_from);

/* A deleted file can still be written and synced, so no I/O error reports these losses. */
enum wal_loss {
    WAL_LOST_NOTHING,
    WAL_LOST_SEGMENT,  /* A segment that recovery needs is missing, replaced or truncated. */
    WAL_LOST_DIRECTORY /* The path no longer names the directory that the WAL has opened. */
};
/* wal_check_files() checks that a recovery from the position recovery_from would find its files.
 * While it would not, wal_accepts() returns false. wal_loss() returns the last result.
 * Thread: any but an event-loop thread, and any for wal_loss().
 * Cost: a stat() of the directory, of the current segment and of up to 17 others in turn. */
enum wal_loss wal_check_files(struct wal *wal, uint64_t recovery_from);
enum wal_loss wal_loss(const struct wal *wal);
/* wal_has_directory() returns false for WAL_LOST_DIRECTORY, as of now. The path may then lead to
 * the files of another node, so ask before you create or delete one. */
bool wal_has_directory(struct wal *wal);
/* wal_sync_soon() makes the WAL thread write and sync all appended frames as soon as possible and
 * then call durable(), under any sync policy. It is for state that must be on disk before the node
 * acts on it. */
void wal_sync_soon(struct wal *wal);
/* wal_flush() blocks until all appended frames are on disk, under any sync policy.
 * Errors: LOOM_E_IO, LOOM_E_TIMEOUT.
 * Thread: any but an event-loop thread. */
int wal_flush(struct wal *wal, uint64_t timeout_ms);

/* wal_position() returns the position after the last appended frame. */
uint64_t wal_position(const struct wal *wal);
/* wal_durable_position() returns the position up to which the WAL is on disk. It costs one acquire
 * load. */
uint64_t wal_durable_position(const struct wal *wal);
/* wal_stored_position() returns the position up to which frames may be acknowledged under the sync
 * policy: they are synced with always, and otherwise written. With inline_only, interval and never
 * give UINT64_MAX, and the caller must hold its replies until wal_write_soon() returns 0. */
uint64_t wal_stored_position(const struct wal *wal);
/* wal_accepts() returns true if the disk has space for more frames, and no file is lost. Space is
 * set aside for frames that were accepted before it began to return false. It costs one relaxed
 * load. */
bool wal_accepts(const struct wal *wal);
/* wal_is_behind() returns true if the unwritten frames use so much of the available memory that
 * further entries should wait. [any-thread] */
bool wal_is_behind(const struct wal *wal);
/* wal_refusal() sets *why to the reason why wal_accepts() has just returned false. The space()
 * callback receives the same reason later.
 * Thread: any. */
void wal_refusal(struct wal *wal, struct error *why);
/* wal_release() allows the segments that end at or before position to be deleted. */
void wal_release(struct wal *wal, uint64_t position);
/* wal_released() returns the highest position that was passed to wal_release(). */
uint64_t wal_released(const struct wal *wal);
/* wal_set_retention() limits the released segments further than retain_bytes does. They are deleted
 * early while all segments together exceed total_bytes. The segments that are kept for a copy count
 * towards that total, but are deleted only if they exceed copy_bytes. Initially there are no
 * limits. */
void wal_set_retention(struct wal *wal, uint64_t total_bytes, uint64_t copy_bytes);
/* wal_keep_for_copy(true) keeps the segments that are not released yet beyond their release,
 * because a copy of the directory has begun. Later segments are deleted as usual. This leaves a
 * gap, which is harmless because recovery starts after it. The next call ends the protection, and
 * so does a lack of space. */
void wal_keep_for_copy(struct wal *wal, bool keep);
/* wal_space_bytes() returns the free disk space plus the size of the WAL's files, as of the last
 * check. It returns UINT64_MAX if the free space is unknown. It does no I/O. */
uint64_t wal_space_bytes(const struct wal *wal);
/* wal_oldest() returns the first position of the oldest segment. */
uint64_t wal_oldest(const struct wal *wal);
/* wal_set_sync() changes the sync policy of a running WAL. */
void wal_set_sync(struct wal *wal, enum wal_sync sync, uint32_t interval_ms);
const struct wal_stats *wal_stats(const struct wal *wal);

/* ---- reading back ---------------------------------------------------------------------------- */

/* This struct is the state that wal_read() keeps between calls: an open segment file and a
 * read-ahead buffer. Initialize it with zeros.
 * Thread: only the thread that owns the struct. */
struct wal_cursor {
    struct wal_frame frame; /* The last frame read. Its payload is valid until the next call. */
    uint64_t next;          /* The position after that frame. */
    struct disk *disk;
    uint64_t segment, first; /* Number and first position of the open segment. */
    uint32_t seed;
    int fd;
    bool open;
    uint32_t wait_max_ms; /* The longest wait for a slow write, or 0 for no limit. */
    char *at;             /* Read-ahead buffer with the bytes [from, from + n) of the file. */
    size_t n, capacity;
    uint64_t from;
    char *unpacked;
    size_t unpacked_capacity;
};
void wal_cursor_free(struct wal_cursor *reading);
/* wal_read() reads the frame at position into reading->frame. The position must come from an
 * earlier append or from recovery. The frame is copied from memory if it has not been written yet,
 * and otherwise from its segment. Reading consecutive frames is cheap.
 * Errors: LOOM_E_INVALID if the position was released; LOOM_E_CORRUPT, LOOM_E_IO, LOOM_E_NOMEM.
 * Each sets error. LOOM_E_BUSY if the disk keeps the WAL busy beyond reading->wait_max_ms.
 * Thread: any. */
int wal_read(struct wal *wal, uint64_t position, struct wal_cursor *reading, struct error *error);

/* wal_scrub() verifies the checksums of the written frames from *position to `until` in their
 * files. It moves *position past the intact frames. It needs 128 KiB, whatever their size.
 * Errors: those of wal_read(), but LOOM_E_BUSY if a file cannot be opened, which proves no damage.
 * Thread: any but an event-loop thread. */
int wal_scrub(struct wal *wal, uint64_t *position, uint64_t until, struct error *error);

/* ---- offline: for loomctl ------------------------------------------------------------------ */

/* wal_verify() checks every segment in dir and changes nothing. each() receives one line per
 * segment and per fault, such as "00000003.dat: 1204 frames, sealed". from is the position of the
 * newest valid snapshot, where recovery would begin to read. ret_end may be NULL. It receives the
 * position after the last frame that recovery would accept, and is not set if recovery would reject
 * the WAL.
 * Errors: LOOM_E_IO; LOOM_E_CORRUPT, even for corruption that recovery would skip. In that case
 * *ret_end is set. */
int wal_verify(struct disk *disk, const char *dir, uint64_t from,
               void (*each)(void *arg, const char *line),
               void (*progress)(void *arg, uint64_t done, uint64_t all), void *arg,
               uint64_t *ret_end, struct error *error);
/* wal_truncate() discards everything from offset in the given segment onward. Later segments are
 * moved to quarantine/. The given segment is first copied to quarantine/ and then zeroed from
 * offset on. */
int wal_truncate(struct disk *disk, const char *dir, uint64_t segment, uint64_t offset,
                 struct error *error);

#endif
