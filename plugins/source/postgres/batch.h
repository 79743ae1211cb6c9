/* These are the functions load() and store() of the source. `self` is a struct pg_options, and
 * `worker` is a struct pg_connection.
 *
 * Thread: [worker]. */
#ifndef PLUGINS_SOURCE_POSTGRES_BATCH_H
#define PLUGINS_SOURCE_POSTGRES_BATCH_H

#include "connection.h"

struct pg_options {
    const char *conninfo;
    const char *sql[PG_N_STATEMENTS];
};

void pg_load(void *self, void *worker, struct loom_source_batch *batch);
void pg_store(void *self, void *worker, struct loom_source_batch *batch);

#endif
