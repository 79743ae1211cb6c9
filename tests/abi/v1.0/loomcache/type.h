/* This header defines how a plugin adds a data type. A type is registered together with the
 * commands that work on it (command.h).
 *
 * A value has one of two representations, and a command may replace one with the other:
 *
 *   packed   A byte string that is stored like a string value, without an allocation of its own.
 *            It is read with loom_value_get() and replaced as a whole with loom_value_set(). This
 *            is sufficient for most types.
 *   object   A data structure with pointers, for values that are too large to copy on every
 *            write. The host allocates object_size bytes for its root and provides a heap. The
 *            memory that is allocated from the heap counts as the memory usage of the key.
 *
 * The representation is part of the data: snapshots preserve it, and replicas compare it. The
 * functions of a type must be deterministic and depend only on their arguments, because every
 * replica must arrive at the same data. Serialize numbers in little-endian byte order.
 *
 * Logging. The host logs a packed value or a new object by its content. It logs a change to an
 * existing object as the edits that the type records, if the type has apply_edit(). Otherwise it
 * logs the whole object at every change, and keeps a copy of the old object until the change
 * commits.
 *
 * Threads. An object is never modified while a checkpoint, a digest computation or a second key
 * refers to it. The command receives a copy instead (see shallow_copy()). encode() and release() of
 * one copy may therefore run on any thread while a command modifies the other copy. No function
 * here may block, because a partition lock may be held. */
#ifndef LOOMCACHE_TYPE_H
#define LOOMCACHE_TYPE_H

#include <loomcache/plugin.h>

enum loom_edit { LOOM_EDIT_REDO, LOOM_EDIT_UNDO };

/* A heap accounts an allocation with the size of its size class, plus this many bytes for the page
 * that the allocator adds to a large one. */
#define LOOM_HEAP_PADDING_BYTES(size) ((size) >= 16384 ? 4096u : 0u)

/* A heap allocates the memory of one object and accounts it to the object's key. Pass the heap
 * itself as the first argument. The host owns it. Use it only during the call that received it. */
struct loom_heap {
    uint32_t struct_size;

    /* alloc() allocates `size` bytes of uninitialized memory, aligned to 8 bytes.
     * Returns: NULL if no memory is available. A command must then leave the object in a consistent
     * state and call loom_reply_nomem(). */
    void *(*alloc)(struct loom_heap *heap, size_t size);

    /* free() releases an allocation. `size` must be the size that was passed to alloc(). `data` may
     * be NULL. */
    void (*free)(struct loom_heap *heap, void *data, size_t size);

    /* unaccount() stops accounting an allocation of `size` bytes to this object, without freeing
     * it. Call it when the object drops an allocation that a copy still uses (see
     * shallow_copy()). */
    void (*unaccount)(struct loom_heap *heap, size_t size);

    /* relocate() may be called only from compact(). It moves an allocation if that reduces
     * fragmentation, and cannot fail. `size` must be the size that was passed to alloc(). The
     * allocation must not be shared with a copy. It subtracts its cost from *budget.
     * Returns: the address of the allocation, which is `data` if it has not moved. */
    void *(*relocate)(struct loom_heap *heap, void *data, size_t size, int64_t *budget);

    /* record_edit() is for types with apply_edit(), and is NULL while the host needs no edits.
     * Otherwise the type must record every change that it makes to the object, in order: as an edit
     * that repeats the change (LOOM_EDIT_REDO), and as one that takes it back (LOOM_EDIT_UNDO). The
     * host applies inverse edits in reverse order. If a recorded change fails, record the opposite
     * change too.
     * Returns: space for one edit of `size` bytes, which the caller must fill in before it calls
     * any other host function, or NULL if the edit is not needed. */
    char *(*record_edit)(struct loom_heap *heap, enum loom_edit direction, size_t size);

    /* save_for_undo() may be called while record_edit is not NULL, before a change that would have
     * a large inverse. The host copies the object, with shallow_copy() if the type has it. Unless
     * that fails, it needs no further inverse edits from this command. */
    void (*save_for_undo)(struct loom_heap *heap);
    /* --- 1.0 --- */
};

/* An object is serialized as a sequence of chunks. encode() ends a chunk after the element that
 * takes its size beyond LOOM_CHUNK_BYTES bytes. */
#define LOOM_CHUNK_BYTES 32768u

struct loom_call;

/* This struct defines a data type. It must be static. */
struct loom_type {
    uint32_t struct_size;

    /* The format version of packed values and encoded chunks, at most 255. The host refuses a
     * snapshot that has a newer version. For a log entry, the plugin's epoch decides instead. */
    uint32_t version;

    /* The name that TYPE returns: 1 to 31 characters of [A-Za-z0-9._-]. SCAN ignores its case, so
     * it must differ in more than case from "string", "none" and the names of other types. Stored
     * values identify their type as "name@vendor" (see struct loom_plugin), so the name must never
     * change. */
    const char *name;

    /* [any-thread] validate() is optional. It validates a packed value from a snapshot, a log entry
     * or RESTORE, and returns true if the type's commands can safely use these bytes. */
    bool (*validate)(struct loom_slice packed);

    /* The size of an object's root in bytes. A zeroed root must be a valid empty object. If the
     * size is not 0, encode(), decode() and release() are required. A type that is always packed
     * leaves this field and the next five functions 0. */
    uint32_t object_size;

    /* [any-thread] encode() writes one chunk of the object to `out`. *cursor is 0 for the first
     * chunk. The function sets it to the position of the next chunk, or to 0 after the last chunk.
     * Equal data must produce equal chunks, regardless of the order of the writes that created
     * them. */
    void (*encode)(const void *object, uint64_t *cursor, struct loom_writer *out);

    /* [any-thread] decode() adds the next chunk from encode() to the object, which is zeroed before
     * the first chunk. It allocates from `heap`. The chunk is borrowed, and must be validated
     * because it comes from a disk, from another node or from RESTORE. Any chunk may be the last.
     * Returns: 0, LOOM_E_CORRUPT or LOOM_E_NOMEM. After an error, the host calls release(), so the
     * object must stay consistent. */
    int (*decode)(void *object, struct loom_heap *heap, struct loom_slice chunk);

    /* [any-thread] release() frees about `budget` of the object's allocations through `heap`. The
     * host frees the root itself.
     * Returns: true when all allocations are freed. After false, the host calls it again, possibly
     * later and on another thread. */
    bool (*release)(void *object, struct loom_heap *heap, uint32_t budget);

    /* [locked] shallow_copy() is optional. It makes the zeroed root `copy` equal to `object` in
     * bounded time, and cannot fail. The two roots share all other memory, and the type must copy a
     * shared part before modifying it (copy-on-write). If shallow_copy() is NULL, the host copies
     * the object with encode() and decode() while it holds the partition's lock. */
    void (*shallow_copy)(const void *object, void *copy);

    /* [locked] fingerprint() is optional and must take O(1) time. It returns a number that depends
     * only on the data, such as the number of elements. Replicas compare it after each write to
     * detect divergence. */
    uint64_t (*fingerprint)(const void *object);

    /* The next three functions are optional. Each is a [locked] function that is called like a
     * command, with the value concerned as key 0 of `call`. They must not write a reply, except for
     * the error that a failed host function writes. */
    /* encoding() returns a static string, which is the reply of OBJECT ENCODING. If the function is
     * NULL, the reply is the type's name. */
    const char *(*encoding)(struct loom_call *call);

    /* dump() implements DUMP. It writes the value to `out` in the RDB format of Redis, starting
     * with the type byte. The host appends the RDB version and the checksum. If the function is
     * NULL, the host implements DUMP and RESTORE itself: with encode() and decode() for an object,
     * and with validate() for a packed value. Only LoomCache can read that format.
     * For an RDB file, the host calls dump() on another thread without a lock, as it does encode().
     * call->argv[2] then names the server that should load the file, "redis" or "valkey".
     * Returns: the oldest RDB version that supports the encoding, or a negative LOOM_E_* code. */
    int (*dump)(struct loom_call *call, struct loom_writer *out);

    /* restore() implements RESTORE. It parses `rdb`, which has the format that dump() writes, and
     * replaces the key's value with the result, without an expiry. `rdb` is borrowed and comes from
     * a client, so it must be validated.
     * Returns: 0; LOOM_E_UNSUPPORTED if the type byte belongs to another type; LOOM_E_CORRUPT for
     * invalid data; or the error of a host function. The key must be unchanged after any error. */
    int (*restore)(struct loom_call *call, struct loom_slice rdb);

    /* The next five fields are for objects with elements that expire individually, such as the
     * fields of a hash. The host removes expired elements in the background, in bounded steps that
     * are logged like writes. Until then, the type's commands must treat them as missing. While all
     * elements have an expiry time, commands must pass the latest to loom_object_set_last_expiry(),
     * so that the host deletes the key instead of emptying it.
     *
     * Set all three functions and expiry_event, or none of them. They are [locked] functions. The
     * first two should take O(log n) time, and must accept an object that is partly decoded. An
     * element has expired if its expiry time is not after now_ms. */
    /* next_expiry_ms() returns the earliest expiry time of any stored element, as a Unix time in
     * milliseconds, or 0 if no element has one. */
    uint64_t (*next_expiry_ms)(const void *object);

    /* count_expired() returns the number of expired elements that are still stored. */
    uint64_t (*count_expired)(const void *object, uint64_t now_ms);

    /* remove_expired() removes the `limit` expired elements with the earliest times, or all expired
     * elements if there are fewer. A type that has this function should also have apply_edit(),
     * because the host otherwise logs the whole object after each call.
     * Returns: 0 or LOOM_E_NOMEM. The object must be consistent in both cases. */
    int (*remove_expired)(void *object, struct loom_heap *heap, uint64_t now_ms, uint32_t limit);

    /* The keyspace event that the host publishes after it has removed expired elements, such as
     * "hexpired", and its class (enum loom_event). "del" follows if the key has been deleted. */
    const char *expiry_event;
    uint32_t expiry_event_class;

    /* [locked] compact() is optional, and lets the host defragment the memory of an object. It
     * passes each allocation that is not shared with a copy to heap->relocate(), and stores the
     * address that is returned. It must not change the data. *cursor is 0 at first. When *budget is
     * no longer positive, the function sets *cursor to the position where it will continue, and at
     * the end it sets *cursor to 0. Commands may modify the object between two calls, so any cursor
     * must be accepted. The host also moves the root of a type that has this function, so nothing
     * may point to the root. */
    void (*compact)(void *object, struct loom_heap *heap, uint64_t *cursor, int64_t *budget);

    /* [locked] apply_edit() is optional, and applies one edit that the type has recorded through
     * heap->record_edit(). With it, a change to a large object is logged as its edits. Edits come
     * from disks and from other nodes, so the function must validate them.
     * Returns: 0, LOOM_E_CORRUPT if the edit is malformed or does not fit the object, or
     * LOOM_E_NOMEM. The object must be consistent in every case. */
    int (*apply_edit)(void *object, struct loom_heap *heap, struct loom_slice edit);

    /* The first epoch of the plugin (command.h) that has apply_edit(), or 0 if the type has always
     * had it. While an older epoch is active, the host logs changes as if the type had no
     * apply_edit(). */
    uint32_t apply_edit_epoch;

    /* [locked] count_elements() is optional, and returns the number of elements of a value, for the
     * list of the longest keys. The value is `object`, or `packed` if `object` is NULL. The number
     * includes expired elements that are still stored. The host calls the function for every key
     * in the background, so it should take O(log n) time. */
    uint64_t (*count_elements)(const void *object, struct loom_slice packed);

    /* If true, every value is an object, and the host refuses packed values of this type. Adding or
     * removing such a type does not affect a warm start from a storage backend (storage.h). */
    bool never_packed;
    /* --- 1.0 --- */
};

#endif
