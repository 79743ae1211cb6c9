/* This header defines the records that describe the effects of commands in a log entry. Every
 * record has the same layout, so a reader can skip a record without interpreting it:
 *
 *   u8 kind | u8 db | varint number | varint key_bytes | key | varint body_bytes | body
 *
 * db is a logical database. Integers are little-endian, and varints are LEB128. Values are never
 * compressed, because members may differ in that setting. The parts of a body are:
 *
 *   type   u8 id_bytes | id (types.h) | u8 version
 *   check  u32: a hash of the result, which lets a replica detect that it has diverged
 *   runs   (varint unchanged bytes | varint n | n new bytes) ... */
#ifndef CORE_STORE_EFFECT_RECORD_H
#define CORE_STORE_EFFECT_RECORD_H

#include "core/base/int_encoding.h"

/* The comments give the number and then the body. An expiry time of 0 means none. */
enum effect_kind {
    EFFECT_STRING = 1, /* expiry time; the value */
    EFFECT_PACKED,     /* expiry time; type | the packed value */
    EFFECT_OBJECT,     /* expiry time; type | u64 ends_ms | (u32 bytes | encoded chunk) ... */
    EFFECT_DELTA,      /* expiry time; a delta from the key's present value (see below) */
    EFFECT_SPLICE,     /* the string's new length; check | runs */
    EFFECT_PATCH,      /* 0; one edit for apply_edit() of the object's type */
    EFFECT_PATCH_END,  /* ends_ms; check */
    EFFECT_DELETE,     /* enum effect_reason; empty */
    EFFECT_EXPIRY,     /* expiry time; empty */
    EFFECT_LINK,       /* expiry time; u8 db | the key that holds the same value */
    EFFECT_NAMED,      /* expiry time; varint index of a value that EFFECT_UPLOAD has named */
    EFFECT_SWAP,       /* the other database; empty */
    EFFECT_FLUSH,      /* first slot * 65536 + number of slots; empty. db may be EFFECT_ALL_DBS. */
    EFFECT_METADATA_ADD,    /* a slot of the owning group; the item's snapshot section */
    EFFECT_METADATA_REMOVE, /* a slot of the owning group; that section without its body */
    EFFECT_WAITER_ADD,      /* wait id; u64 queue id | u64 timeout_ms | u8 on_removal | type name */
    EFFECT_WAITER_RETRY,    /* wait id; empty */
    EFFECT_WAITER_REMOVE,   /* wait id; empty */
    EFFECT_UPLOAD_CHUNK,    /* 0; a chunk of a large value that precedes its command */
    EFFECT_UPLOAD,          /* the id of the upload that the following records consume; empty */
    EFFECT_TOKEN, /* the slot of the command's key; its reply. The key is a LOOM.ONCE token. */
    EFFECT_ELEMENTS_EXPIRED, /* the number of expired elements that the key has lost; empty */
    /* The active epoch of a third-party plugin; its type. This record precedes the first record of
     * an entry that stores or changes a value of that type. */
    EFFECT_EPOCH,

    /* The remaining kinds are notes. They change no data, and follow all other records. */
    EFFECT_EVENT = 32, /* the event class; the event's name */
    EFFECT_SESSION,    /* the acknowledged number; u64 id of a forwarding session */
    EFFECT_REPLY       /* a sequence number in that session; the command's reply */
};

/* EFFECT_ABSENT precedes an EFFECT_SPLICE that creates its key, and so needs no earlier value. */
enum effect_reason { EFFECT_DELETED, EFFECT_EXPIRED, EFFECT_EVICTED, EFFECT_ABSENT };

#define EFFECT_ALL_DBS 0x7fu
/* This value of db means that the record has the database and the key of the previous record. */
#define EFFECT_SAME_KEY 0x80u
#define EFFECT_CHECK_BYTES 4u
/* The check of an EFFECT_SPLICE covers this many bytes at the beginning of the string. */
#define EFFECT_SPLICE_CHECKED_BYTES 128u

struct effect_record {
    uint8_t kind, db;
    uint64_t number;
    struct loom_slice key, body;
};

/* effect_check() computes the check of a value. */
uint32_t effect_check(struct loom_slice value);

/* ---- deltas -----------------------------------------------------------------------------------
 *
 * A delta describes a new value as new bytes and as copies from an old value of any length:
 *
 *   check | varint new length | (varint n | n new bytes | varint copied bytes | varint offset) ...
 *
 * It is short if bytes were overwritten, inserted, removed or moved in a few places. */

/* effect_delta_write() writes the delta from `old` to `next`, and returns its end. It returns NULL
 * unless that saves more than VARINT_BYTES. `to` has space for next.len bytes, which is at least
 * 16. Cost: linear time, and 8 KiB of stack. */
char *effect_delta_write(char *to, struct loom_slice old, struct loom_slice next);

/* effect_delta_apply() builds the new value in a MEM_BUFFER allocation that the caller frees.
 * Errors: LOOM_E_CORRUPT if the delta is malformed or was made from another value; LOOM_E_NOMEM. */
int effect_delta_apply(struct loom_slice delta, struct loom_slice old, char **ret_at,
                       size_t *ret_bytes);

/* effect_runs_bound() returns the maximum size of a check and the runs for this many new bytes. */
static inline size_t effect_runs_bound(size_t bytes) { return bytes + bytes / 3 + 64; }

/* effect_runs_write() writes the runs that turn `old` into `next`, and returns their end. Both
 * begin at `offset` in a string. Bytes beyond the end of `old` count as zeros. */
char *effect_runs_write(char *to, uint64_t offset, struct loom_slice old, struct loom_slice next);

#endif
