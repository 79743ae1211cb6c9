/* stage.h - the values of large commands, as far as they have come through a group's log.
 *
 *   log:  chunk  SET a  chunk  DEL b  chunk  [upload 7] SET big ""
 *           '-------------'-------------'---> staged ----------^      adopted, not copied
 *
 *   chunk:  u64 upload | u64 bytes of all its values | u64 how many of them came before | piece ...
 *   piece:  u32 argument | u32 bytes of that value | u32 bytes | bytes
 *
 * Arguments are numbered from 0; in a transaction through all commands that write.  Who sends
 * chunks: upload.h.
 *
 * The stage is part of the group's state, and depends on the entries and their stamps alone: every
 * member takes or refuses the same chunks, and forgets an abandoned upload at the same entry.  So
 * a command finds its values on all members, or is refused on all.
 *
 * Chunks and sections are borrowed, and copied.  Thread: the one that holds the group's lock, or
 * recovers it; a copy is its owner's.
 */
#ifndef PLUGINS_WAL_REPLICA_STATE_STAGE_H
#define PLUGINS_WAL_REPLICA_STATE_STAGE_H

#include "core/command/command.h"

#define STAGE_BYTES_MAX (UINT64_C(1) << 30) /* announced, of all uploads of a group */
#define STAGE_UPLOADS_MAX 1024u
#define STAGE_IDLE_MS 60000u  /* an upload without a chunk for so long is abandoned */
#define STAGE_HEADS_BYTES 36u /* of a chunk of one piece */

struct checkpoint_records;
struct queued;
struct transaction;

/* ---- the values of one command --------------------------------------------------------------- */

struct staged_value {
    uint32_t argument;
    struct slice bytes;
    struct loom_blob *blob; /* held; NULL: the bytes lie in the request that is uploaded */
};
struct staged_cursor { /* zeroed is the beginning */
    uint32_t value;
    uint64_t within, offset; /* that value; all of them */
};
struct staged {
    struct staged *next;
    uint64_t id, bytes, stamp_ms;
    struct staged_cursor end; /* of what is there */
    uint32_t n, room;
    struct staged_value *values;
};

/* staged_add - one more value; takes a hold of its own.  LOOM_E_NOMEM. */
int staged_add(struct staged *staged, const struct staged_value *value);
void staged_clear(struct staged *staged);
/* staged_chunk - the chunk that begins at the cursor, which moves to its end.  room: more than
 * STAGE_HEADS_BYTES.  Returns its length. */
size_t staged_chunk(const struct staged *staged, struct staged_cursor *cursor, char *at,
                    size_t room);

/* stage_takes - may this argument go ahead?  Not a key, nor what stands before the first one: those
 * decide where the command goes and what it locks. */
bool stage_takes(const struct command *command, uint32_t argc, uint32_t i);
/* stage_next_write - this command of a transaction or the next one that writes; NULL: none. */
struct queued *stage_next_write(struct queued *q);

/* ---- a group's ------------------------------------------------------------------------------- */

struct stage { /* zeroed is empty */
    struct staged *first;
    uint64_t n, bytes;
    uint32_t argc; /* of the call that stage_fill() has lent these to */
    struct slice *argv;
    struct loom_blob **blobs;
};
void stage_clear(struct stage *stage);
/* stage_expire - before each entry is applied. */
void stage_expire(struct stage *stage, uint64_t stamp_ms);
/* stage_put - a chunk; one that has come before changes nothing.  LOOM_E_LIMIT: the stage is full;
 * LOOM_E_INVALID: it does not fit what is there; LOOM_E_NOMEM. */
int stage_put(struct stage *stage, struct slice chunk, uint64_t stamp_ms);
/* stage_fill - the values of an upload leave the stage for their places in the transaction, or
 * without one in the call, whose arguments are good until stage_release().  LOOM_E_INVALID: they
 * are not all there; LOOM_E_NOMEM. */
int stage_fill(struct stage *stage, uint64_t id, struct call *call, struct transaction *t);
void stage_release(struct stage *stage);

/* For a look at a command before it is proposed; its values stay on the stage. */
struct stage_filling {
    const struct staged *staged; /* NULL: they are not all there */
    uint32_t value;              /* the next one */
    uint64_t first;              /* the number of the next call's first argument */
};
struct stage_filling stage_look(struct stage *stage, uint64_t id);
/* stage_lend - the next call that writes has its values, until stage_release().  LOOM_E_NOMEM. */
int stage_lend(struct stage *stage, struct stage_filling *f, struct call *call);

/* ---- for snapshots ----------------------------------------------------------------------------
 *
 *   section:  u8 STAGE_TAG | u8 version (1) | u64 stamp_ms | chunk
 */
#define STAGE_TAG 'S'
/* stage_copy - into an empty one; blobs are held, not copied.  LOOM_E_NOMEM: clear it. */
int stage_copy(const struct stage *stage, struct stage *ret);
/* stage_save - append the next section of a copy, which is used up when first is NULL.
 * LOOM_E_NOMEM. */
int stage_save(struct stage *copy, struct staged_cursor *cursor,
               struct checkpoint_records *records);
/* stage_load - sections, in their order.  LOOM_E_CORRUPT, LOOM_E_NOMEM. */
int stage_load(struct stage *stage, struct slice section, struct error *error);

#endif
