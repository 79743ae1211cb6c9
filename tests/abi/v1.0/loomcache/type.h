/* loomcache/type.h - a type of value.  It comes with the commands that work on it (command.h).
 *
 * A value has one of two forms, and a command may put one in the place of the other:
 *
 *   packed   bytes behind the key, as a string's are.  No allocation of its own; read with
 *            loom_look(), replaced as a whole with loom_write().  Enough for most types.
 *   object   a structure with pointers, for values too large to be copied by every change.  The
 *            core keeps object_size bytes and lends a heap; what is taken from it is what the key
 *            is charged.
 *
 * The form is part of the data: snapshots keep it, replicas compare it.  Functions depend on their
 * arguments alone, since every replica must come to the same data.  Bytes are little-endian.
 *
 * Threads.  An object that a checkpoint, a digest or a second key still needs is never changed: the
 * command gets a copy (share()).  So encode() and release() of one copy may run on any thread while
 * a command changes the other.
 */
#ifndef LOOMCACHE_TYPE_H
#define LOOMCACHE_TYPE_H

#include <loomcache/plugin.h>

/* Borrowed bytes, not terminated. */
struct __attribute__((may_alias)) loom_span {
    const char *at;
    size_t bytes;
};

/* The memory of one object: 8-byte aligned, not zeroed. */
struct loom_heap {
    uint32_t struct_size;
    /* NULL: there is none.  Leave the object sound, and say loom_reply_nomem(). */
    void *(*alloc)(struct loom_heap *heap, size_t bytes);
    void (*free)(struct loom_heap *heap, void *at, size_t bytes);
    /* This object lets go of an allocation that a copy still uses: it is not charged any more. */
    void (*disown)(struct loom_heap *heap, size_t bytes);
    /* --- 1.0 --- */
};

/* Where encode() and dump() write.  It remembers a failure by itself. */
struct loom_writer {
    uint32_t struct_size;
    void (*write)(struct loom_writer *to, const void *at, size_t bytes);
    /* --- 1.0 --- */
};

#define LOOM_PIECE_BYTES 32768u /* encode() ends a piece with the element that passes this */

struct loom_call;
struct loom_type {
    uint32_t struct_size;
    uint32_t version; /* of packed bytes and pieces; snapshots of a newer one are refused */
    const char *name; /* what TYPE says and snapshots carry, for ever: 1 to 31 of [a-z0-9_] */

    /* Optional.  Are these packed bytes, out of a snapshot, safe for the type's commands? */
    bool (*check)(struct loom_span packed);

    /* Objects; all 0 for a type that is always packed.  A zeroed object is an empty one. */
    uint32_t object_size;
    /* One piece, from *cursor on (0 at first); sets it for the next one, to 0 after the last.  The
     * same data give the same pieces, in whatever order they came to be. */
    void (*encode)(const void *object, uint64_t *cursor, struct loom_writer *to);
    /* Add the next piece.  It comes from a disk or another node: check it.  LOOM_E_CORRUPT,
     * LOOM_E_NOMEM; release() follows either. */
    int (*decode)(void *object, struct loom_heap *heap, struct loom_span piece);
    /* Free about so many allocations; false: there are more, call again. */
    bool (*release)(void *object, struct loom_heap *heap, uint32_t budget);
    /* Optional.  Make the zeroed copy equal to object in bounded time: share what is below the
     * root, and copy it when it is changed.  NULL: through encode() and decode(), under a lock. */
    void (*share)(const void *object, void *copy);
    /* Optional, O(1).  A number that follows from the data, such as how many elements there are.
     * Replicas compare it after each change. */
    uint64_t (*fingerprint)(const void *object);

    /* Optional; each is called like a command, whose key 0 is the value in question. */
    const char *(*encoding)(struct loom_call *call); /* OBJECT ENCODING; NULL: the type's name */
    /* DUMP: the value as in Redis' RDB, from its type byte on; the core adds version and checksum.
     * Returns the oldest RDB version that has this encoding, or LOOM_E_*. */
    int (*dump)(struct loom_call *call, struct loom_writer *to);
    /* RESTORE: make such bytes the key's value, whatever it was, without expiry.
     * LOOM_E_UNSUPPORTED: the type byte is another type's; LOOM_E_CORRUPT.  The key is as it was
     * after any error.  Neither writes a reply, unless a function of the call has failed. */
    int (*restore)(struct loom_call *call, struct loom_span rdb);
    /* --- 1.0 --- */
};

#endif
