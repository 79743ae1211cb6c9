/* The stage collects large values that arrive in chunks through a group's log, ahead of the command
 * that uses them.
 *
 *   log:  chunk  SET a  chunk  DEL b  chunk  [upload 7] SET big ""
 *           '-------------'-------------'---> staged ----------^      adopted, not copied
 *
 *   chunk:     u64 upload id | u64 total bytes of its values | u64 offset | fragment ...
 *   fragment:  u32 argument | u32 bytes of that value | u32 bytes | bytes
 *
 * Arguments are numbered from 0. In a transaction, the numbering continues through all write
 * commands. upload.h describes the sending side.
 *
 * The leader logs the chunks that it accepts, and decides whether a command finds its values. A
 * follower keeps an abandoned upload for twice as long as the leader, so its stage may exceed the
 * limits. It must never refuse a chunk that the leader has accepted.
 *
 * Ownership: The functions copy the chunks and sections that they are given.
 * Thread: The caller is the group's worker or is recovering the group. A copy belongs to the
 * thread that owns it. */
#ifndef PLUGINS_INTERNAL_WAL_STATE_STAGE_H
#define PLUGINS_INTERNAL_WAL_STATE_STAGE_H

#include "core/command/command.h"

/* The leader's limits on the total announced size and the number of a group's uploads. */
#define STAGE_BYTES_MAX (UINT64_C(1) << 30)
#define STAGE_UPLOADS_MAX 1024u
#define STAGE_IDLE_MS 60000u  /* An upload that receives no chunk for this long is discarded. */
#define STAGE_HEADS_BYTES 36u /* Header size of a chunk with one fragment. */
#define STAGE_FULL "too many large values are being written at the same time"

struct checkpoint_records;
struct queued;
struct transaction;

/* ---- the values of one command --------------------------------------------------------------- */

struct staged_value {
    uint32_t argument;
    struct loom_slice bytes;
    /* Reference to the blob with the bytes, or NULL if they are in the request being uploaded. */
    struct blob *blob;
};
/* A position in the values of an upload. A zeroed cursor is the beginning. */
struct staged_cursor {
    uint32_t value;
    uint64_t within, offset; /* Byte offsets within the current value and within all values. */
};
struct staged {
    struct staged *next;
    uint64_t id, bytes, timestamp_ms;
    struct staged_cursor end; /* End of the data that is present. */
    uint32_t n, capacity;
    struct staged_value *values;
    struct blob **named; /* The result of staged_name(), or NULL. */
};

/* staged_add() appends a value and takes its own reference to the blob. It can fail with
 * LOOM_E_NOMEM. */
int staged_add(struct staged *staged, const struct staged_value *value);
/* staged_chunk() encodes the chunk that begins at the cursor and advances the cursor to its end.
 * capacity must exceed STAGE_HEADS_BYTES. The function returns the chunk's length in bytes. */
size_t staged_chunk(const struct staged *staged, struct staged_cursor *cursor, char *at,
                    size_t capacity);

/* stage_takes() returns true if argument i may be uploaded ahead of its command. Keys and the
 * arguments before the first key may not, because they determine how the command is routed and
 * locked. */
bool stage_takes(const struct command *command, uint32_t argc, uint32_t i);
/* stage_next_write() returns the first write command of a transaction at or after q, or NULL. */
struct queued *stage_next_write(struct queued *q);

/* ---- the stage of a group -------------------------------------------------------------------- */

/* A zeroed stage is empty. */
struct stage {
    struct staged *first;
    uint64_t n, bytes;
    uint32_t argc; /* Temporary arguments of the call that stage_fill() has filled. */
    struct loom_slice *argv;
    struct blob **blobs;
};
void stage_clear(struct stage *stage);
/* stage_expire() discards abandoned uploads. Call it before each batch or entry. */
void stage_expire(struct stage *stage, uint64_t timestamp_ms);
/* stage_put() stores a chunk. A duplicate chunk changes nothing.
 * Errors: LOOM_E_LIMIT if the stage is full, LOOM_E_INVALID if the chunk does not continue the
 * staged data, and LOOM_E_NOMEM, which leaves the staged data unchanged. */
int stage_put(struct stage *stage, struct loom_slice chunk, uint64_t timestamp_ms);
/* stage_apply() is like stage_put(), for a chunk from the log or a snapshot. It fails with
 * LOOM_E_LIMIT only if this upload alone exceeds STAGE_BYTES_MAX. */
int stage_apply(struct stage *stage, struct loom_slice chunk, uint64_t timestamp_ms);
/* stage_take() removes an upload from the stage and returns it, or NULL if it is missing. The
 * caller frees a list of such uploads with staged_free_all(), or returns it with
 * stage_put_back(). */
struct staged *stage_take(struct stage *stage, uint64_t id);
void stage_put_back(struct stage *stage, struct staged *list);
void staged_free_all(struct staged *list);

/* staged_name() lists the blobs of a complete upload, for EFFECT_NAMED. The list belongs to the
 * upload, and is empty if the upload is NULL or incomplete. It can fail with LOOM_E_NOMEM. */
int staged_name(struct staged *staged, struct blob *const **ret, uint32_t *ret_n);

/* stage_fill() inserts the values of an upload into the arguments of transaction t, or of call if t
 * is NULL. The call's arguments are then valid until stage_release().
 * Errors: LOOM_E_INVALID if the upload is NULL or incomplete, and LOOM_E_NOMEM. */
int stage_fill(struct stage *stage, const struct staged *staged, struct call *call,
               struct transaction *t);
void stage_release(struct stage *stage);

/* ---- for snapshots ----------------------------------------------------------------------------
 *
 *   section:  u8 STAGE_TAG | u8 version (1) | u64 stamp_ms | chunk
 */
#define STAGE_TAG 'S'
/* stage_copy() copies a stage into an empty stage. It references the blobs instead of copying them.
 * After LOOM_E_NOMEM the caller must clear *ret. */
int stage_copy(const struct stage *stage, struct stage *ret);
/* stage_save() appends the next section of a copy to records. The copy is exhausted when
 * copy->first is NULL. The function can fail with LOOM_E_NOMEM. */
int stage_save(struct stage *copy, struct staged_cursor *cursor,
               struct checkpoint_records *records);
/* stage_load() loads one section. The sections must be loaded in order. It can fail with
 * LOOM_E_CORRUPT or LOOM_E_NOMEM. */
int stage_load(struct stage *stage, struct loom_slice section, struct error *error);

#endif
