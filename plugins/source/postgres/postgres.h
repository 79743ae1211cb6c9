/* These are the functions load(), store() and listen() of the source. `self` is a struct
 * pg_options, and `worker` is a struct pg_worker.
 *
 * Thread: [worker]. */
#ifndef PLUGINS_SOURCE_POSTGRES_POSTGRES_H
#define PLUGINS_SOURCE_POSTGRES_POSTGRES_H

#include <pthread.h>

#include "connection.h"
#include "syntax.h"

#define PG_CHANNEL_MAX_BYTES 63
#define PG_OIDS_BYTES 2048
#define PG_DIGEST_BYTES 65 /* A SHA-256 in hexadecimal. */

/* This is what the listener has learned about `load` when it subscribed. */
struct pg_proof {
    char channel[PG_CHANNEL_MAX_BYTES + 1];
    char filters[PG_FILTERS_BYTES]; /* The result of pg_tree_filters(). */
    /* These are arrays of OIDs. The last has the types as which 'now' may be parsed. */
    char functions[PG_OIDS_BYTES], types[PG_OIDS_BYTES], parsed_types[PG_OIDS_BYTES];
    char digest[PG_DIGEST_BYTES]; /* The expected result of pg_send_digest(). */
};

struct pg_options {
    const char *conninfo, *channel;
    const char *sql[PG_N_STATEMENTS];
    const char *section_name;
    /* The listener writes these members, and the other workers read them. */
    _Atomic uint64_t n_subscriptions;
    _Atomic bool is_subscribed;
    pthread_mutex_t proof_lock;
    struct pg_proof proof;
    /* A worker sets this if it has loaded rows while the proof did not hold. */
    _Atomic bool has_unproven_rows;
};

struct pg_schema {
    struct pg_proof proof;          /* The listener's own, or another worker's copy of it. */
    char digest[PG_DIGEST_BYTES];   /* The whole state of the catalog at the last heartbeat. */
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

/* The heartbeats miss a change that is undone between two of them without a trace in the catalog,
 * so each batch of loads computes a digest of such states. pg_prepare_digest() is like
 * pg_prepare(), and also makes the session keep its present settings. pg_send_digest() queues two
 * statements. The result of the second is the digest. */
bool pg_prepare_digest(struct pg_connection *connection);
bool pg_send_digest(struct pg_connection *connection, const struct pg_proof *proof);

#endif
