/* These are the functions load(), store() and listen() of the source. `self` is a struct
 * pg_options, and `worker` is a struct pg_worker.
 *
 * Thread: [worker]. */
#ifndef PLUGINS_SOURCE_POSTGRES_POSTGRES_H
#define PLUGINS_SOURCE_POSTGRES_POSTGRES_H

#include "connection.h"

#define PG_CHANNEL_MAX_BYTES 63

struct pg_options {
    const char *conninfo, *channel;
    const char *sql[PG_N_STATEMENTS];
    const char *section_name;
};

struct pg_worker {
    struct pg_connection connection;
    bool has_timed_out; /* True if the previous batch of writes has run out of time. */
    /* The beginning of the id of the last write that was too slow for its share of a batch. */
    char slow_id[64];
    bool has_slow_id;
    /* The digest of the triggers in hexadecimal, as the first heartbeat of the session saw them. */
    char triggers_digest[65];
};

void pg_load(void *self, void *worker, struct loom_source_batch *batch);
void pg_store(void *self, void *worker, struct loom_source_batch *batch);
void pg_listen(void *self, void *worker, struct loom_source_changes *changes);

#endif
