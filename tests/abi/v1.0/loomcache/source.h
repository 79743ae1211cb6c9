/* This header is the API for sources, which connect the keys with one prefix to a database.
 *
 * A source only reads and writes rows, and reports the rows that other programs have changed. The
 * host decides when to call it. It combines concurrent misses, forms batches, retries, and keeps
 * the writes that the database has not accepted yet. In a cluster, one node at a time loads a key,
 * and the leader of the key's Raft group stores it.
 *
 * Each section [source.NAME] of the INI file creates one instance, and contains the options of that
 * instance. No option can be LOOM_OPTION_LIVE. These keys belong to the host, so an option cannot
 * use them: plugin, prefix, database, type, ttl, refresh_after, absent_ttl, stale_for, listen,
 * max_staleness, timeout, threads, batch_max, value_max, write, delete_rows and backlog_max.
 *
 * Threads. In addition to the tags in plugin.h, this header uses:
 *   [worker]  On one of several threads of the host, which run concurrently and hold no lock. The
 *             function may block. It may call the host's log(), but not alloc(), free() or
 *             account_memory(). A thread that calls listen() calls neither load() nor store(). */
#ifndef LOOMCACHE_SOURCE_H
#define LOOMCACHE_SOURCE_H

#include <loomcache/plugin.h>

/* LOOM_KIND_SOURCE is the kind id of sources. */
#define LOOM_KIND_SOURCE "loom.source/1"

/* This struct describes one row of a batch. The host owns it, and it is valid during the call. */
struct loom_source_row {
    uint32_t struct_size;

    /* The id is the part of the key that the section's prefix leaves open. It comes from a client,
     * so it may be empty and may contain any bytes, including NUL. A NUL that id_bytes does not
     * count follows it. */
    uint32_t id_bytes;
    const char *id;

    /* In store(), this is the new value, followed by a NUL that value_bytes does not count, or NULL
     * if the row must be deleted. In load(), it is NULL. */
    const char *value;
    uint64_t value_bytes;

    /* In store(), the version orders the writes of one key: a later write has a greater version,
     * also after a restart or a failover. It is between 1 and INT64_MAX, and is normally above
     * 2^60, so a double cannot hold it. In load(), it is 0. */
    uint64_t version;
    /* --- 1.0 --- */
};

/* These are the reasons for which a row can fail. The first three promise that this call has not
 * written the row and never will, and the host passes that promise on to its client. In case of
 * doubt, use LOOM_SOURCE_UNKNOWN. The host treats any other number in the same way. */
enum loom_source_failure {
    /* The fault lies in the id or the value, so a retry cannot succeed. */
    LOOM_SOURCE_REJECTED = 1,
    /* The database works, but cannot serve this row now, for example because it is locked. */
    LOOM_SOURCE_ROW_BUSY,
    /* The database cannot be reached, refuses all rows, or is configured incorrectly. */
    LOOM_SOURCE_UNAVAILABLE,
    /* The request may have reached the database, but its result is unknown, as after a timeout. */
    LOOM_SOURCE_UNKNOWN
};

/* This struct describes one call of load() or store(). The host owns it, and it is valid during the
 * call. Its functions must be called on the thread of that call.
 *
 * The plugin reports one result for each row, by its index in `rows`. It must not report a second
 * one. A row without a result fails with LOOM_SOURCE_UNKNOWN. */
struct loom_source_batch {
    uint32_t struct_size;
    uint32_t n_rows; /* This is between 1 and 4,096. No id occurs twice. */
    const struct loom_source_row *const *rows;

    /* The call must return within this time, including the time to connect. The host cannot
     * interrupt it. After this time, waiting clients receive an error, and the thread is not
     * available until the call returns. If the database was still answering, the host repeats the
     * rows that fail at the end of this time, in smaller batches. */
    uint32_t timeout_ms;

    /* True if load() must use found_fields() instead of found(), because the section has
     * type = hash. It is true only for a plugin that sets loads_fields. */
    bool wants_fields;

    /* [worker] found() reports the value of a row in load(), and copies it. ttl_ms is the time to
     * live of the key, up to the section's `ttl`, or 0 for that. If the value is larger than
     * value_max_bytes or memory is exhausted, the host fails the row. */
    void (*found)(struct loom_source_batch *batch, uint32_t index, const void *value, size_t len,
                  uint64_t ttl_ms);

    /* [worker] found_fields() is found() for a hash. `pairs` has 2 * n_fields elements: the name of
     * a field, its value, and so on. Leave out the columns that are NULL. A row without fields is
     * absent. The host fails a row in which a name occurs twice. */
    void (*found_fields)(struct loom_source_batch *batch, uint32_t index,
                         const struct loom_slice *pairs, size_t n_fields, uint64_t ttl_ms);

    /* [worker] absent() reports in load() that the database has no such row. */
    void (*absent)(struct loom_source_batch *batch, uint32_t index);

    /* [worker] stored() reports in store() that this call has written or deleted the row, and that
     * the change is durable. */
    void (*stored)(struct loom_source_batch *batch, uint32_t index);

    /* [worker] not_applied() reports in store() that the database has ignored the write, because
     * the row has the same or a greater version. */
    void (*not_applied)(struct loom_source_batch *batch, uint32_t index);

    /* [worker] failed() reports that a row could not be loaded or stored. `reason` is a value of
     * enum loom_source_failure. The index LOOM_SOURCE_ALL_ROWS fails every row without a result.
     *
     * The message is formatted as by printf(). Its first 200 bytes appear in the log and in error
     * replies, so it must not contain a secret. */
    void (*failed)(struct loom_source_batch *batch, uint32_t index, int reason, const char *format,
                   ...) LOOM_PRINTF(4, 5);

    /* [worker] flush() lets the host act on the results so far, which it otherwise does when the
     * call returns. Call it when some rows have a result, and the others have kept the plugin
     * waiting for about 10 ms. A slow row then does not delay its batch. The function takes as long
     * as a commit of the cache, or no time if there is no new result. */
    void (*flush)(struct loom_source_batch *batch);

    /* [worker] check_memory() measures by how much the plugin and its libraries have grown the heap
     * on this thread during the call. The host counts that amount, and the `more_bytes` that the
     * plugin expects to allocate next, until the next check or the end of the call. Call it before
     * a buffer grows with the size of a row. Only a host with jemalloc can measure.
     * Returns: the measured bytes, or LOOM_E_NOMEM if the node cannot spare the sum. Free the row's
     * memory then, and fail it with LOOM_SOURCE_REJECTED. The check never fails in store(). */
    int64_t (*check_memory)(struct loom_source_batch *batch, uint64_t more_bytes);
    /* --- 1.0 --- */
};

/* LOOM_SOURCE_ALL_ROWS is an index for failed(). */
#define LOOM_SOURCE_ALL_ROWS UINT32_MAX

/* This struct describes one call of listen(). The host owns it, and it is valid during the call.
 * Its functions must be called on the thread of that call. */
struct loom_source_changes {
    uint32_t struct_size;
    uint32_t timeout_ms; /* The call must return within this time, not counting changed(). */

    /* If this is true, the call must subscribe unless it has a subscription, and must then prove
     * with a round trip that it has reported every change that the database committed between the
     * subscription and the start of this call. It fails if it cannot do so in time.
     *
     * Otherwise the call waits for changes. It returns when it has reported those that have
     * arrived, or without a failure at the timeout. It must not subscribe. */
    bool is_heartbeat;

    /* [worker] changed() reports that a row was inserted, updated or deleted, after that change was
     * committed. The id must be spelled as in the key, and is copied. NULL means that any row may
     * have changed. The function may block for as long as a commit of the cache takes. */
    void (*changed)(struct loom_source_changes *changes, const char *id, size_t id_bytes);

    /* [worker] failed() reports that there is no subscription, or that it may have lost a change.
     * The plugin must drop it. The host then distrusts all cached rows, and its next call is a
     * heartbeat. The message is like that of a failed row. */
    void (*failed)(struct loom_source_changes *changes, const char *format, ...) LOOM_PRINTF(2, 3);
    /* --- 1.0 --- */
};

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

    /* [worker] load() reads the rows, and calls found(), found_fields(), absent() or failed() for
     * each. Connect here if `worker` has no connection. */
    void (*load)(void *self, void *worker, struct loom_source_batch *batch);

    /* The remaining members are optional. */
    /* [worker] store() writes or deletes the rows, and calls stored(), not_applied() or failed()
     * for each. The batch need not be atomic.
     *
     * A write may be delivered twice, and a former leader may deliver an old write late. The
     * database must therefore keep the version of each row, and ignore a write unless its version
     * is greater. If the plugin or its library repeats a request whose result was unknown, the only
     * valid results of that row are stored() and LOOM_SOURCE_UNKNOWN. */
    void (*store)(void *self, void *worker, struct loom_source_batch *batch);

    /* [worker] listen() reports the rows that have changed. With listen = true, one thread of each
     * node calls it again and again, beginning with a heartbeat. */
    void (*listen)(void *self, void *worker, struct loom_source_changes *changes);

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

    bool loads_fields; /* True if load() supports wants_fields. */
    /* --- 1.0 --- */
};

/* LOOM_PROVIDES_SOURCE() is an argument of LOOM_PLUGIN(). `ops` points to a static struct
 * loom_source_ops. */
#define LOOM_PROVIDES_SOURCE(name, description, ops)                                               \
    LOOM_PROVIDES(LOOM_KIND_SOURCE, name, description, ops)

#endif
