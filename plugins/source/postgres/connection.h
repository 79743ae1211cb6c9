/* This is one worker's connection to PostgreSQL. It is in pipeline mode, and no function waits
 * beyond deadline_ms. A function that returns false or NULL has set `message`. If it has also set
 * is_broken, the caller must call pg_disconnect().
 *
 * Thread: [worker]. */
#ifndef PLUGINS_SOURCE_POSTGRES_CONNECTION_H
#define PLUGINS_SOURCE_POSTGRES_CONNECTION_H

#include <loomcache/source.h>

#include "connector.h"
#include "sqlstate.h"
#include "types.h"

enum pg_statement { PG_LOAD, PG_STORE, PG_DELETE, PG_N_STATEMENTS };

/* Each name is both the key of an option and the name of the prepared statement. */
extern const char *const pg_statement_names[PG_N_STATEMENTS];

struct pg_prepared {
    bool exists;
    Oid id_type; /* For a domain, this is the base type. */
    /* True for one value of the type bytea. All other values are transferred as text. */
    bool is_value_binary;
};

/* A zeroed struct is a closed connection. */
struct pg_connection {
    PGconn *conn;
    struct pg_connector *connector; /* The attempt to connect that is in progress, or NULL. */
    struct pg_prepared prepared[PG_N_STATEMENTS];
    bool has_digest;                               /* True after pg_prepare_digest(). */
    uint32_t statement_timeout_ms;                 /* The setting of the session, or 0. */
    uint64_t connected_ms, deadline_ms, digest_ms; /* These are times of monotonic_now_ms(). */
    /* Unless it is NULL, on_wait(on_wait_arg) is called before each wait for a result, and at least
     * every 10 ms. It may move the deadline, or end the wait with pg_fail(). */
    void (*on_wait)(void *arg);
    void *on_wait_arg;
    bool is_broken;
    char message[PG_MESSAGE_BYTES];
};

/* pg_connect() does nothing if the connection is open. */
bool pg_connect(struct pg_connection *connection, const char *conninfo);
/* pg_disconnect() does not abandon an attempt to connect. */
void pg_disconnect(struct pg_connection *connection);
/* pg_is_standby() needs an open connection. It returns false before PostgreSQL 14. */
bool pg_is_standby(const struct pg_connection *connection);

/* No result may be outstanding when these four functions are called. */
/* pg_set_statement_timeout() changes the setting of the session unless it has that value. */
bool pg_set_statement_timeout(struct pg_connection *connection, uint32_t ms);
/* pg_prepare() prepares a statement unless the session has it. It refuses a `store` or `delete`
 * whose result would not show whether it has changed a row. */
bool pg_prepare(struct pg_connection *connection, enum pg_statement statement, const char *sql);
/* pg_query() runs a statement, and returns its result, which the caller must free with PQclear().
 * `parameters` is NULL or ends with NULL. `action` follows the word "cannot" in the message. */
PGresult *pg_query(struct pg_connection *connection, const char *action, const char *sql,
                   const char *const *parameters);
/* pg_finish_queries() is the rest of pg_query() after pg_send(). It returns the last result. */
PGresult *pg_finish_queries(struct pg_connection *connection, const char *action);

/* pg_send() queues a statement, with parameters as for pg_query(). It produces one result. */
bool pg_send(struct pg_connection *connection, const char *sql, const char *const *parameters);
/* pg_send_prepared() is pg_send() for a statement that the SQL command PREPARE has named. */
bool pg_send_prepared(struct pg_connection *connection, const char *name, int n_parameters,
                      const char *const *parameters);
/* pg_send_row() queues one execution of a prepared statement, which produces one result. The server
 * sends that result without waiting for the next statement. */
bool pg_send_row(struct pg_connection *connection, enum pg_statement statement,
                 const struct loom_source_row *row);
/* pg_send_sync() queues the point up to which the server skips statements after an error. It
 * produces the result PGRES_PIPELINE_SYNC. Without BEGIN, it also commits, and an additional error
 * comes first if that fails. */
bool pg_send_sync(struct pg_connection *connection);

/* pg_next_result() waits for the next result, which the caller must free with PQclear(). */
PGresult *pg_next_result(struct pg_connection *connection);
/* pg_receive() waits for input for a few milliseconds, and reads a bounded amount of it. */
bool pg_receive(struct pg_connection *connection);
bool pg_is_late(const struct pg_connection *connection);
/* pg_check_deadline() fails if the deadline has passed. */
bool pg_check_deadline(struct pg_connection *connection);

/* pg_fail() sets `message` and is_broken, and returns false. */
bool pg_fail(struct pg_connection *connection, const char *format, ...) LOOM_PRINTF(2, 3);

#endif
