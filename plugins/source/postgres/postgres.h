/* These are the functions load(), store() and listen() of the source. `self` is a struct
 * pg_options, and `worker` is a struct pg_worker.
 *
 * Thread: [worker]. */
#ifndef PLUGINS_SOURCE_POSTGRES_POSTGRES_H
#define PLUGINS_SOURCE_POSTGRES_POSTGRES_H

#include "connection.h"
#include "syntax.h"

#define PG_CHANNEL_MAX_BYTES 63

struct pg_options {
    const char *conninfo, *channel;
    const char *sql[PG_N_STATEMENTS];
    const char *section_name;
    /* The listener writes these members, and the other workers read them. */
    _Atomic uint64_t n_subscriptions;
    _Atomic bool is_subscribed;
};

/* This is what the listener has learned about `load` when it subscribed. */
struct pg_schema {
    char filters[PG_FILTERS_BYTES]; /* The result of pg_tree_filters(). */
    PGresult *analysis;             /* The parse tree, and its functions and types. */
    char digest[65];                /* The state of the catalog, as a SHA-256 in hexadecimal. */
    char refusal[PG_MESSAGE_BYTES]; /* The message that is repeated until retry_ms. */
    uint64_t retry_ms;              /* This is a time of monotonic_now_ms(). */
    uint32_t pause_ms;              /* The duration of the last refusal, or 0 after a success. */
};

struct pg_worker {
    struct pg_connection connection;
    bool has_timed_out; /* True if the previous batch of writes has run out of time. */
    /* The beginning of the id of the last write that was too slow for its share of a batch. */
    char slow_id[64];
    bool has_slow_id;
    uint64_t n_subscriptions; /* The value in struct pg_options at the previous batch. */
    struct pg_schema schema;
};

void pg_load(void *self, void *worker, struct loom_source_batch *batch);
void pg_store(void *self, void *worker, struct loom_source_batch *batch);
void pg_listen(void *self, void *worker, struct loom_source_changes *changes);

#endif
