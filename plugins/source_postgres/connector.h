/* A connector makes one attempt to connect to PostgreSQL on a thread of its own, so that the caller
 * can stop waiting at any time.
 *
 * Thread: [worker]. */
#ifndef PLUGINS_SOURCE_POSTGRES_CONNECTOR_H
#define PLUGINS_SOURCE_POSTGRES_CONNECTOR_H

#include <libpq-fe.h>
#include <stdbool.h>
#include <stdint.h>

struct pg_connector;

/* pg_connector_start() copies `conninfo`. It returns NULL if it cannot create the thread. */
struct pg_connector *pg_connector_start(const char *conninfo);

/* pg_connector_wait() returns false if the attempt has not ended at deadline_ms (CLOCK_MONOTONIC).
 * Otherwise it frees the connector, and the caller owns *ret, which may be NULL or a failed
 * connection. */
bool pg_connector_wait(struct pg_connector *connector, uint64_t deadline_ms, PGconn **ret);

/* pg_connector_release() abandons the attempt without waiting for it. It accepts NULL. */
void pg_connector_release(struct pg_connector *connector);

#endif
