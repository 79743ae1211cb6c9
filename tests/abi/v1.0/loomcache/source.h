/* This header is the API for sources, which connect the keys with one prefix to a database.
 *
 * A source only reads and writes rows. The host decides when to do so. It combines concurrent
 * misses, forms batches, retries, and keeps the writes that the database has not accepted yet. In a
 * cluster, one node at a time loads a key, and the leader of the key's Raft group stores it.
 *
 * Each section [source.NAME] of the INI file creates one instance, and contains the options of that
 * instance. No option can be LOOM_OPTION_LIVE. These keys belong to the host, so an option cannot
 * use them: plugin, prefix, database, ttl, refresh_after, absent_ttl, stale_for, timeout, threads,
 * batch_max, value_max, write, delete_rows, backlog_max and dead_letter.
 *
 * Threads. In addition to the tags in plugin.h, this header uses:
 *   [worker]  On one of several threads of the host, which run concurrently and hold no lock. The
 *             function may block. It may call the host's log(), but not alloc(), free() or
 *             account_memory(). */
#ifndef LOOMCACHE_SOURCE_H
#define LOOMCACHE_SOURCE_H

#include <loomcache/plugin.h>

/* LOOM_KIND_SOURCE is the kind id of sources. */
#define LOOM_KIND_SOURCE "loom.source/1"

/* This struct describes one row of a batch. The host owns it, and it is valid during the call. */
struct loom_source_row {
    uint32_t struct_size;

    /* The id is the key without the section's prefix. It comes from a client, so it may be empty
     * and may contain any bytes, including NUL. A NUL that id_bytes does not count follows it. */
    uint32_t id_bytes;
    const char *id;

    /* In store(), this is the new value, followed by a NUL that value_bytes does not count, or NULL
     * if the row must be deleted. In load(), it is NULL. */
    const char *value;
    uint64_t value_bytes;

    /* In store(), the version orders the writes of one key: a later write has a greater version,
     * also after a restart or a failover. It is between 1 and INT64_MAX. In load(), it is 0. */
    uint64_t version;
    /* --- 1.0 --- */
};

/* This struct describes one call of load() or store(). The host owns it, and it is valid during the
 * call. */
struct loom_source_batch {
    uint32_t struct_size;
    uint32_t n_rows; /* This is at least 1. No id occurs twice. */
    const struct loom_source_row *const *rows;

    /* The call must return within this time, including the time to connect. The host cannot
     * interrupt it. After this time, waiting clients receive an error, and the thread is not
     * available until the call returns. */
    uint32_t timeout_ms;

    /* [worker] found() reports the value of rows[index] in load(), and copies it. ttl_ms is the
     * time to live of the key, or 0 for the section's `ttl`. If the value is larger than
     * value_max_bytes or memory is exhausted, the host fails the row. */
    void (*found)(struct loom_source_batch *batch, uint32_t index, const void *value, size_t len,
                  uint64_t ttl_ms);

    /* [worker] failed() reports that rows[index] could not be loaded or stored. The index
     * LOOM_SOURCE_ALL_ROWS fails every row that has not been passed to found() or failed().
     *
     * Use the code LOOM_E_INVALID only if the fault lies in this row, so that a retry cannot
     * succeed. The host then moves a write to the dead-letter stream. Any other code, such as
     * LOOM_E_IO or LOOM_E_TIMEOUT, means that the database is unavailable or is configured
     * incorrectly. The host then retries a write, and counts the failure for the circuit breaker.
     *
     * The message is formatted as by printf(). Its first 200 bytes appear in the log and in error
     * replies, so it must not contain a secret. */
    void (*failed)(struct loom_source_batch *batch, uint32_t index, int code, const char *format,
                   ...) LOOM_PRINTF(4, 5);
    /* --- 1.0 --- */
};

/* LOOM_SOURCE_ALL_ROWS is an index for failed(). */
#define LOOM_SOURCE_ALL_ROWS UINT32_MAX

/* This struct contains the host's settings of the section.
 * The write mode can change at run time, so the host first offers `stores` and `deletes`, whatever
 * the mode is. If init() fails, it tries a new instance with less, down to what the section needs.
 * Ownership: the host owns it, and it is valid until fini() returns. */
struct loom_source_env {
    uint32_t struct_size;
    bool stores;              /* True if store() may be called. */
    bool deletes;             /* True if store() may receive rows whose value is NULL. */
    const char *name;         /* The NAME of the section [source.NAME]. */
    uint64_t value_max_bytes; /* The largest value that found() accepts. */
    /* --- 1.0 --- */
};

/* This is the function table of a source. `self` is the instance (see LOOM_OPS_HEAD), which all
 * worker threads share. `worker` is the state of the calling thread, such as its connection. */
struct loom_source_ops {
    LOOM_OPS_HEAD;

    /* The size of `worker` in bytes, at most 16 MiB. The host allocates it zeroed. */
    uint64_t worker_size;

    /* [worker] load() reads the rows, and calls found() or failed() for them. A row for which it
     * calls neither does not exist in the database. Connect here if `worker` has no connection. */
    void (*load)(void *self, void *worker, struct loom_source_batch *batch);

    /* The remaining functions are optional. */
    /* [worker] store() writes or deletes the rows. Unless it calls failed() for a row, that row
     * must be durable when store() returns. The batch need not be atomic.
     *
     * A write may be delivered twice, and a former leader may deliver an old write late. The
     * database must therefore keep the version of each row, and ignore a write unless its version
     * is greater. Ignoring a write for this reason is a success. */
    void (*store)(void *self, void *worker, struct loom_source_batch *batch);

    /* [worker] close() releases the resources of `worker`, which may still be zeroed. It is the
     * last call on each thread. */
    void (*close)(void *self, void *worker);

    /* [init] init() prepares the instance. It must not connect, because a node must be able to
     * start while the database is down, and because --check-config also calls it.
     * Returns: 0, or a negative LOOM_E_* code (see host->set_error()). fini() is not called after a
     * failure. */
    int (*init)(void *self, const struct loom_host *host, const struct loom_source_env *env);

    /* [init] fini() releases the instance after all worker threads have ended. */
    void (*fini)(void *self);
    /* --- 1.0 --- */
};

/* LOOM_PROVIDES_SOURCE() is an argument of LOOM_PLUGIN(). `ops` points to a static struct
 * loom_source_ops. */
#define LOOM_PROVIDES_SOURCE(name, description, ops)                                               \
    LOOM_PROVIDES(LOOM_KIND_SOURCE, name, description, ops)

#endif
