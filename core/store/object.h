/* object.h - a value that is a structure with pointers (loomcache/type.h).
 *
 * To its entry an object is a blob of no bytes: counted by reference, and charged what its
 * heap holds.  So RENAME, COPY, a checkpoint and a digest take a hold in O(1), and read it without
 * the lock; an object with more than one hold is never changed, but copied first.
 *
 * When the last hold goes, a small object is freed at once and a large one by objects_reclaim(), a
 * step at a time.  It is not charged meanwhile.
 */
#ifndef CORE_STORE_OBJECT_H
#define CORE_STORE_OBJECT_H

#include <loomcache/type.h>

#include "core/store/store.h"

struct object {
    struct loom_blob blob;
    const struct loom_type *type;
    struct loom_heap heap;
    uint64_t heap_bytes; /* now */
    /* An allocation beyond this fails, and sets it to 0.  For one that a command is building. */
    uint64_t heap_max_bytes;
    uint64_t charge; /* what its key is charged: heap_bytes, as of partition_settle() */
    /* Rises with every command that changes it, from a start that follows from the log's time:
     * what WATCH and the replicas' checksum compare in place of the whole value. */
    uint64_t generation;
    /* ends_ms not 0: it is empty from then on.  Its entry expires at the sooner of that and the
     * expiry that clients have given the key, which is kept here meanwhile. */
    uint64_t ends_ms, key_expires_ms;
    struct object *next; /* of those that wait to be reclaimed, or that one command has in hand */
    struct partition *partition; /* while a command has it in hand; NULL: under no key */
    uint64_t data[];             /* type->object_size bytes */
};

/* object_new - empty, with one hold.  NULL: no memory. */
struct object *object_new(const struct loom_type *type, uint64_t now_ms);
/* object_copy_by_pieces - through encode() and decode(), into an empty one; their errors. */
int object_copy_by_pieces(const struct object *from, struct object *to);
struct object *object_of(loom_entry *e);                /* of a LOOM_TYPE_OBJECT; borrowed */
struct object *object_in(const struct loom_blob *blob); /* NULL: it is bytes */
/* object_print - O(1): of its generation and fingerprint. */
uint64_t object_print(const struct object *object);
/* object_hash_piece - add the piece at *cursor to *hash; returns its bytes.  [any-thread] */
size_t object_hash_piece(const struct object *object, uint64_t *cursor, uint64_t *hash);
/* objects_reclaim - free about so many allocations.  false: none is waiting.  [any-thread] */
bool objects_reclaim(uint32_t budget);

/* A writer that gathers bytes on the heap.  Begin with OBJECT_BUFFER; mem_free(MEM_BUFFER, at). */
struct object_buffer {
    struct loom_writer writer;
    char *at;
    size_t bytes, room;
    bool failed;
};
void object_buffer_write(struct loom_writer *to, const void *at, size_t bytes);
#define OBJECT_BUFFER                                                                              \
    {                                                                                              \
        .writer = { sizeof(struct loom_writer), object_buffer_write }                              \
    }

/* ---- under a key, with the partition's lock held --------------------------------------------- */

/* partition_change - the object of *e is about to be changed: *ret is it, or a copy that has taken
 * its place; *e may move.  Never evicts.  LOOM_E_NOMEM: nothing has changed. */
int partition_change(const struct store_key *key, loom_entry **e, struct object **ret);
/* partition_end_at - set ends_ms of an object that is being changed; *e may move.  LOOM_E_NOMEM. */
int partition_end_at(const struct store_key *key, loom_entry **e, uint64_t ends_ms);
/* partition_settle - a resident object has been changed: charge what it weighs now, over the limit
 * if need be; store_rebalance() comes after it. */
void partition_settle(struct partition *p, struct object *object);

#endif
