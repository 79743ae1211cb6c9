/* loomcache/storage.h - keep the values that leave memory: on flash, in a file, in a database.
 * Since ABI 1.2.
 *
 * Keys, the index and what is in use stay in the core's memory.  A backend gets the values that the
 * eviction policy gives up, and hands them back when a client reads them:
 *
 *   put() -> place -> get(), any number of times -> drop()
 *
 * A place is a number of the backend's choice.  A value never changes, and the core has its
 * checksum.  Its label is what the core needs to know it again (key, database, expiry): keep the
 * bytes if you offer recover() or call moved(), and do not look into them.
 *
 * One instance per node.  Functions are plain and may block, and come in batches, so that a backend
 * may have all of them under way at once.  No option is LOOM_LIVE.
 *
 *   [writer]  one thread at a time; it may use the host's alloc(), free() and charge()
 *   [reader]  several threads at once, beside the writer
 */
#ifndef LOOMCACHE_STORAGE_H
#define LOOMCACHE_STORAGE_H

#include <loomcache/plugin.h>

#define LOOM_KIND_STORAGE "loom.storage/1"

#define LOOM_LABEL_MAX (128u << 10)
#define LOOM_STORED_MAX (512u << 20) /* of one value */

/* One value on its way, in either direction.  Borrowed for the call. */
struct loom_io {
    uint32_t struct_size;
    /* put(), get(): comes as 0; yours to set to LOOM_E_IO, LOOM_E_NOMEM, LOOM_E_CORRUPT, or
     * LOOM_E_NOSPACE, after which the core gives up its oldest values and tries again. */
    int32_t result;
    uint64_t place;    /* put(): yours to set; not 0, and none that is in use.  Else: which */
    const char *label; /* put(), found(), moved(); else NULL */
    char *value;       /* put(): read it.  get(): fill it.  Else NULL */
    uint32_t label_bytes, value_bytes; /* always, as they were put; only the latter may be 0 */
    /* --- 1.2 --- */
};

/* Borrowed, valid until fini() returns. */
struct loom_storage_env {
    uint32_t struct_size;
    /* recover() comes next, and sync() last.  false: begin empty; neither is called. */
    bool is_warm;
    /* storage.max_stored.  The core keeps the sum of charge() over its values below it; it does not
     * count those that are still to be dropped.  0: only fini() follows (--describe); name your
     * metrics, and touch no file. */
    uint64_t capacity_bytes;
    /* [writer] Compaction has copied the value at from->place.  0: `to` is in use from now on.
     * LOOM_E_STATE: no key has it any more, `to` is free.  Either way from->place may still be
     * read, and stays in use until drop() names it.  Hold no lock that get() takes.
     * Name no value of a put() that has not returned. */
    int (*moved)(const struct loom_host *host, const struct loom_io *from, uint64_t to);
    /* --- 1.2 --- */
};

struct loom_storage_ops {
    LOOM_OPS_HEAD;
    int (*init)(void *self, const struct loom_host *host, const struct loom_storage_env *env);
    void (*fini)(void *self); /* places may still be in use; no get() runs */

    /* [writer] When it returns, get() finds them.  They need not survive a crash. */
    void (*put)(void *self, struct loom_io *const *all, size_t n);
    void (*get)(void *self, struct loom_io *const *all, size_t n); /* [reader] */
    /* [writer] Each place once; no get() of it runs or follows. */
    void (*drop)(void *self, struct loom_io *const *all, size_t n);

    /* Optional. */
    /* [any-thread] What a value takes of the capacity, with its share of the slack that you need;
     * quick, and always the same for the same lengths.  NULL: their sum. */
    uint64_t (*charge)(const void *self, uint32_t label_bytes, uint32_t value_bytes);
    /* [writer] A bounded piece of housekeeping, ten times a second; true: there is more to do. */
    bool (*tick)(void *self);

    /* For a warm start: both or neither. */
    /* [writer] Make what is in use now, and only that, survive a power cut.  An error says that it
     * may not: a drop() that could not be made to last is one. */
    int (*sync)(void *self);
    /* [writer] Name each place that was in use at the last sync(), oldest first if you can; all are
     * in use again.  If puts or drops have come after it, name whatever is easiest, or nothing: the
     * core keeps a value of its own by which it knows.  Stop when found() is not 0, and return
     * that.  After an error the instance is ended, and another begins empty. */
    int (*recover)(void *self, int (*found)(void *to, const struct loom_io *io), void *to);
    /* --- 1.2 --- */
};
#define LOOM_OFFER_STORAGE(name, about, ops) LOOM_OFFER(LOOM_KIND_STORAGE, name, about, ops)

#endif
