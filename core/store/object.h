/* An object is a value that is a data structure with pointers (loomcache/type.h).
 *
 * An entry stores an object as an empty blob. The blob is reference-counted and is charged the size
 * of the object's heap. RENAME, COPY, checkpoints and digests can therefore take a reference in
 * O(1) and read the object without the lock. An object with more than one reference is copied
 * before it is changed.
 *
 * When the last reference is dropped, a small object is freed immediately. A large object is freed
 * in steps by objects_reclaim() and does not count against the memory limit in the meantime. */
#ifndef CORE_STORE_OBJECT_H
#define CORE_STORE_OBJECT_H

#include <loomcache/type.h>

#include "core/store/store.h"

struct object {
    struct blob blob;
    const struct loom_type *type;
    struct loom_heap heap;
    uint64_t heap_bytes; /* Current size of the object's heap. */
    /* An allocation that would exceed this limit fails and sets the limit to 0. The limit is used
     * while a command builds a new object. */
    uint64_t heap_max_bytes;
    /* Size charged to the key, which is heap_bytes as of the last partition_settle(). */
    uint64_t charge;
    /* The generation increases with every command that changes the object. It may differ between
     * replicas. WATCH compares it instead of the whole value. */
    uint64_t generation;
    /* If ends_ms is not 0, the object is empty from that time on, and its key counts as missing
     * (entry_deadline_ms()). The key has no TTL because of this. key_expires_ms is then a copy of
     * the key's own expiry time, for snapshots and digests. Otherwise it is 0. */
    uint64_t ends_ms, key_expires_ms;
    /* Link in the list of objects to reclaim, or in the list of objects that one command is
     * changing. */
    struct object *next;
    /* The object's key while a command or compaction is changing it, or NULL if it is not stored
     * under a key. */
    const struct store_key *key;
    uint64_t data[]; /* The type's own state, of type->object_size bytes. */
};

/* object_new() returns an empty object with one reference, or NULL if memory is exhausted. */
struct object *object_new(const struct loom_type *type, uint64_t now_ms);
/* object_copy_by_chunks() copies `from` into the empty object `to` with the type's encode() and
 * decode(). It returns LOOM_E_NOMEM or the error of decode(). */
int object_copy_by_chunks(const struct object *from, struct object *to);
/* object_copy() returns a copy with one reference. It uses shallow_copy() if the type has it, and
 * has the same errors as object_copy_by_chunks(). */
int object_copy(const struct object *from, struct object **ret);

/* object_check() returns a hash of the fingerprint that the object's type computes. It is the same
 * on every replica. */
uint32_t object_check(const struct object *object);

/* object_of() returns a borrowed pointer to the object of an entry of type ENTRY_TYPE_OBJECT. */
struct object *object_of(loom_entry *e);
/* object_in() returns the object that a blob represents, or NULL if the blob holds plain bytes. */
struct object *object_in(const struct blob *blob);
/* object_fingerprint() returns a hash of the object's generation and of the fingerprint that its
 * type computes, in O(1). */
uint64_t object_fingerprint(const struct object *object);
/* object_due_ms() returns the earliest time at which an element expires or the object ends, or 0 if
 * there is no such time. */
uint64_t object_due_ms(const struct object *object);
/* object_hash_chunk() encodes the chunk at *cursor, adds it to *hash and returns its size in bytes.
 * Any thread may call it. */
size_t object_hash_chunk(const struct object *object, uint64_t *cursor, uint64_t *hash);
/* objects_reclaim() frees about `budget` allocations of unreferenced objects. It returns false if
 * no object is waiting to be freed. Any thread may call it. */
bool objects_reclaim(uint32_t budget);

/* This loom_writer collects bytes in a heap buffer. Initialize it with OBJECT_BUFFER, and free the
 * buffer with mem_free(MEM_BUFFER, at). */
struct object_buffer {
    struct loom_writer writer;
    char *at;
    size_t bytes, capacity;
    bool failed;
};
void object_buffer_write(struct loom_writer *to, const void *at, size_t bytes);
#define OBJECT_BUFFER                                                                              \
    {                                                                                              \
        .writer = { sizeof(struct loom_writer), object_buffer_write }                              \
    }

/* ---- stored objects, with the partition's lock held ------------------------------------------ */

/* partition_change() prepares the object of *e for a write. *ret is that object, or a copy that has
 * replaced it because it was shared. *e may move. The function never evicts. On LOOM_E_NOMEM
 * nothing has changed. */
int partition_change(const struct store_key *key, loom_entry **e, struct object **ret);
/* partition_end_at() sets ends_ms of an object that is being changed. */
void partition_end_at(loom_entry *e, uint64_t ends_ms);
/* partition_settle() charges the new size of a stored object after a write, even if that exceeds
 * the memory limit. The caller calls store_rebalance() afterwards. */
void partition_settle(const struct store_key *key, struct object *object);

/* ---- expiring elements (element_expiry.h), with the partition's lock held -------------------- */

/* object_schedule() sets the timer of e according to its value. Call it after an object has been
 * changed in place. object_set_timer() sets the timer to due_ms, or frees it if due_ms is 0. Both
 * functions charge the timer to the partition, and cannot fail. */
void object_schedule(struct partition *p, loom_entry *e, uint64_t hash);
void object_set_timer(struct partition *p, const loom_entry *e, uint64_t hash, uint64_t due_ms);
/* object_count_expired() returns the number of expired elements that are still stored. */
uint64_t object_count_expired(const struct object *object, uint64_t now_ms);
/* object_report_expired() counts n elements that were removed from e, and publishes the event. */
void object_report_expired(struct partition *p, loom_entry *e, uint64_t n);
/* object_report_end() is called before an expired entry is removed. If the entry ended with its
 * last element, the function counts the elements, publishes the events and returns true. */
bool object_report_end(struct partition *p, loom_entry *e);

#endif
