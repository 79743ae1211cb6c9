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

/* pg_connector_abandon() gives up the attempt at shutdown, without waiting for it. It accepts NULL.
 * libpq cannot interrupt an attempt. If this one is still running, the process will therefore exit
 * without the destructors of OpenSSL and Kerberos, which would free what the thread is using. */
void pg_connector_abandon(struct pg_connector *connector);

#endif
