/* This header is the API for storage backends, which keep values that are evicted from memory, for
 * example on flash, in a file or in a database.
 *
 * The keys, the key index and the record of which values are in use stay in the host's memory. A
 * backend receives the values that the eviction policy selects, and returns them when a client
 * reads them:
 *
 *   put() -> location -> get(), any number of times -> remove()
 *
 * A "location" is a 64-bit id that the backend chooses for a stored value, such as a file offset. A
 * stored value never changes, and the host keeps its checksum. Each value comes with metadata,
 * which the host needs to identify it (key, database and expiry). The metadata is opaque. Store it
 * only if the backend implements recover() or calls moved().
 *
 * A node has one instance. The functions are synchronous and may block. They receive batches, so
 * that a backend can process all values of a batch concurrently. No option of a backend can be
 * LOOM_OPTION_LIVE.
 *
 * Threads. In addition to the tags in plugin.h, this header uses:
 *   [writer]  On one thread at a time. It may call the host's alloc(), free() and account_memory().
 *   [reader]  On several threads concurrently, and concurrently with the writer. */
#ifndef LOOMCACHE_STORAGE_H
#define LOOMCACHE_STORAGE_H

#include <loomcache/plugin.h>

/* LOOM_KIND_STORAGE is the kind id of storage backends. */
#define LOOM_KIND_STORAGE "loom.storage/1"

/* These are the maximum sizes of a value's metadata and of the value, in bytes. */
#define LOOM_STORAGE_META_MAX (128u << 10)
#define LOOM_STORAGE_VALUE_MAX (512u << 20)

/* This struct describes one value in a call between the host and the backend. The struct and its
 * buffers belong to the caller, and are valid only during the call. */
struct loom_storage_io {
    uint32_t struct_size;

    /* The result of put() or get() for this value. It is 0 on entry. On failure, the backend sets
     * it to LOOM_E_IO, LOOM_E_NOMEM, LOOM_E_CORRUPT or LOOM_E_NOSPACE. After LOOM_E_NOSPACE, the
     * host removes its oldest stored values and tries again. */
    int32_t result;

    /* The id of the stored value. put() must set it to a number that is neither 0 nor in use. In
     * all other calls, the caller sets it. */
    uint64_t location;
    const char *meta; /* The metadata in put(), found() and moved(). It is NULL in other calls. */
    /* The bytes to store in put(), or the buffer to fill in get(). It is NULL in other calls. */
    char *value;

    /* The lengths of the metadata and the value as they were passed to put(). Both are set in every
     * call. Only value_bytes may be 0. */
    uint32_t meta_bytes, value_bytes;
    /* --- 1.0 --- */
};

/* This struct gives a backend its configuration and a callback of the host.
 * Ownership: the host owns it, and it is valid until fini() returns. */
struct loom_storage_env {
    uint32_t struct_size;

    /* True for a warm start, which keeps stored values across a restart. The host then calls
     * recover() after init(), and sync() before fini(). If it is false, the backend must start
     * empty, and neither function is called. */
    bool is_warm;

    /* The setting storage.max_stored, in bytes. The host keeps the sum of stored_size() over its
     * stored values below this limit. The sum excludes values that are waiting for remove().
     *
     * If the capacity is 0, the host is only collecting metric names (--describe), and calls fini()
     * next. init() must then register its metrics without accessing any file. */
    uint64_t capacity_bytes;

    /* [writer] moved() reports that compaction has copied the value at from->location to the
     * location `to`. `from` must contain the value's metadata and lengths. Do not hold a lock that
     * get() takes, and do not report a value of a put() that has not returned yet.
     * Returns: 0 if `to` is now in use. LOOM_E_STATE means that no key refers to the value any
     * more, so `to` is free. In both cases, from->location may still be read, and stays in use
     * until it is passed to remove(). */
    int (*moved)(const struct loom_host *host, const struct loom_storage_io *from, uint64_t to);
    /* --- 1.0 --- */
};

/* This is the function table of a storage backend. `self` is the instance (see LOOM_OPS_HEAD).
 * `ios` is a batch of n values. */
struct loom_storage_ops {
    LOOM_OPS_HEAD;

    /* [init] init() opens the storage. `host` and `env` are valid until fini() returns.
     * Returns: 0, or a negative LOOM_E_* code (see host->set_error()). fini() is not called after a
     * failure, so init() must undo its own work. */
    int (*init)(void *self, const struct loom_host *host, const struct loom_storage_env *env);

    /* [init] fini() is optional. It closes the storage. Locations may still be in use, but no get()
     * is running. */
    void (*fini)(void *self);

    /* [writer] put() stores each value and sets its `location`. If one value fails, put() sets its
     * `result` and continues with the batch. The values must be readable by get() when put()
     * returns. They do not have to survive a crash. */
    void (*put)(void *self, struct loom_storage_io *const *ios, size_t n);

    /* [reader] get() reads the value at each `location` into the buffer `value`, which has
     * value_bytes bytes. If one value fails, get() sets its `result` and continues with the
     * batch. */
    void (*get)(void *self, struct loom_storage_io *const *ios, size_t n);

    /* [writer] remove() frees each `location`, and cannot fail. The host removes a location only
     * once, and never calls get() for it during or after the removal. */
    void (*remove)(void *self, struct loom_storage_io *const *ios, size_t n);

    /* The remaining functions are optional. */
    /* [any-thread] stored_size() returns the bytes of capacity that a value with these lengths
     * occupies, including its share of the backend's overhead and spare space. It must be fast, and
     * must always return the same result for the same lengths. If it is NULL, the host uses the sum
     * of the lengths. */
    uint64_t (*stored_size)(const void *self, uint32_t metadata_bytes, uint32_t value_bytes);

    /* [writer] tick() performs a bounded amount of maintenance, such as compaction. The host calls
     * it ten times per second. It returns true if more work remains. */
    bool (*tick)(void *self);

    /* The next two functions implement warm starts. Set both or neither. */
    /* [writer] sync() makes the current set of used locations durable, so that recover() reports
     * exactly this set, even after a power failure.
     * Returns: 0, or a negative LOOM_E_* code if that cannot be guaranteed. A remove() that could
     * not be made durable is such an error. */
    int (*sync)(void *self);

    /* [writer] recover() calls found(ctx, io) for each location that was in use at the last sync(),
     * oldest first if possible. `io` must contain the location, the metadata and both lengths. All
     * reported locations are in use again. If put() or remove() was called after that sync(),
     * recover() may report any locations or none, because the host detects this case with a marker
     * value that it stores itself.
     * Returns: 0, or a negative LOOM_E_* code. If found() returns a value other than 0, stop and
     * return that value. After an error, the host destroys the instance and creates a new, empty
     * one. */
    int (*recover)(void *self, int (*found)(void *ctx, const struct loom_storage_io *io),
                   void *ctx);

    /* [any-thread] parallel_reads() returns how many values of one batch get() reads in parallel.
     * The host then prefers one batch of up to that size to smaller batches on several threads. It
     * must be fast, and must not call the host. If it is NULL, the host assumes 1. */
    size_t (*parallel_reads)(const void *self);

    /* [reader] try_get() is like get() for one value, but must not wait for a device or a network.
     * The host calls it on a thread that serves clients, to save the hand-off to another thread.
     * Returns: true if it has filled io->value. Otherwise the host calls get() later, so try_get()
     * reports no errors. */
    bool (*try_get)(void *self, const struct loom_storage_io *io);
    /* --- 1.0 --- */
};

/* LOOM_PROVIDES_STORAGE() is an argument of LOOM_PLUGIN(). `ops` points to a static struct
 * loom_storage_ops. */
#define LOOM_PROVIDES_STORAGE(name, description, ops)                                              \
    LOOM_PROVIDES(LOOM_KIND_STORAGE, name, description, ops)

#endif
