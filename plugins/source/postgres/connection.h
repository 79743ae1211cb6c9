/* This is one worker's connection to PostgreSQL. It is in pipeline mode, and no function waits
 * beyond deadline_ms. A function that returns false or NULL has set `code` and `message`, and the
 * caller must then call pg_disconnect().
 *
 * Thread: [worker]. */
#ifndef PLUGINS_SOURCE_POSTGRES_CONNECTION_H
#define PLUGINS_SOURCE_POSTGRES_CONNECTION_H

#include <loomcache/source.h>

#include "connector.h"
#include "sqlstate.h"

#define PG_TIMEOUT_MESSAGE "PostgreSQL did not reply within the timeout"

enum pg_statement { PG_LOAD, PG_STORE, PG_DELETE, PG_N_STATEMENTS };
enum pg_timeout { PG_STATEMENT_TIMEOUT, PG_LOCK_TIMEOUT, PG_N_TIMEOUTS };

/* Each name is both the key of an option and the name of the prepared statement. */
extern const char *const pg_statement_names[PG_N_STATEMENTS];

struct pg_prepared {
    bool exists;
    /* These are true for the type bytea. All other types are transferred as text. */
    bool is_id_binary, is_value_binary;
};

/* A zeroed struct is a closed connection. */
struct pg_connection {
    PGconn *conn;
    struct pg_connector *connector; /* The attempt to connect that is in progress, or NULL. */
    struct pg_prepared prepared[PG_N_STATEMENTS];
    uint32_t timeouts_ms[PG_N_TIMEOUTS]; /* The settings of the session, or 0. */
    bool has_timed_out;                  /* True if the previous batch has timed out. */
    uint64_t connected_ms, deadline_ms;  /* These are times of monotonic_now_ms(). */
    int code;                            /* The LOOM_E_* code of the last failure. */
    char message[PG_MESSAGE_BYTES];
};

/* pg_connect() does nothing if the connection is open. */
bool pg_connect(struct pg_connection *connection, const char *conninfo);
/* pg_set_timeout() changes a setting of the session unless it has that value. */
bool pg_set_timeout(struct pg_connection *connection, enum pg_timeout timeout, uint32_t ms);
/* pg_disconnect() does not abandon an attempt to connect. */
void pg_disconnect(struct pg_connection *connection);

/* pg_prepare() prepares a statement unless the session has it. No result may be outstanding. */
bool pg_prepare(struct pg_connection *connection, enum pg_statement statement, const char *sql);

/* pg_send_row() queues one execution of a prepared statement, which produces one result. */
bool pg_send_row(struct pg_connection *connection, enum pg_statement statement,
                 const struct loom_source_row *row);
/* pg_send_sync() queues the end of the transaction. It produces the result PGRES_PIPELINE_SYNC,
 * which follows an additional error if the commit fails. */
bool pg_send_sync(struct pg_connection *connection);

/* pg_next_result() waits for the next result, which the caller must free with PQclear(). */
PGresult *pg_next_result(struct pg_connection *connection);

/* pg_fail() sets `code` and `message`, and returns false. */
bool pg_fail(struct pg_connection *connection, int code, const char *format, ...) LOOM_PRINTF(3, 4);

#endif
