/* This file implements a worker's connection and its prepared statements (connection.h). */
#include "connection.h"

#include <inttypes.h>
#include <poll.h>
#include <stdarg.h>
#include <string.h>

#include "../common/monotonic.h"

/* The ids of built-in types never change, but libpq's headers do not define them. */
#define OID_INFERRED 0
#define OID_BYTEA 17
#define OID_BIGINT 20
#define OID_FIRST_USER_DEFINED 16384

/* poll() does not report input that the TLS library has already buffered. */
#define POLL_MAX_MS 50

const char *const pg_statement_names[PG_N_STATEMENTS] = {"load", "store", "delete"};

static const struct {
    int n;
    Oid types[3];
} parameters[PG_N_STATEMENTS] = {[PG_LOAD] = {1, {OID_INFERRED}},
                                 [PG_STORE] = {3, {OID_INFERRED, OID_INFERRED, OID_BIGINT}},
                                 [PG_DELETE] = {2, {OID_INFERRED, OID_BIGINT}}};

bool pg_fail(struct pg_connection *connection, int code, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    vsnprintf(connection->message, sizeof connection->message, format, args);
    va_end(args);
    connection->message[strcspn(connection->message, "\r\n")] = '\0';
    connection->code = code;
    return false;
}

static bool fail_as_lost(struct pg_connection *connection)
{
    return pg_fail(connection, LOOM_E_IO, "lost the connection to PostgreSQL: %s",
                   PQerrorMessage(connection->conn));
}

/* ---- sending and receiving ------------------------------------------------------------------- */

bool pg_send_row(struct pg_connection *connection, enum pg_statement statement,
                 const struct loom_source_row *row)
{
    const struct pg_prepared *prepared = &connection->prepared[statement];
    bool has_value = statement == PG_STORE;
    char version[24];

    snprintf(version, sizeof version, "%" PRIu64, row->version);
    const char *values[] = {row->id, has_value ? row->value : version, version};
    const int lengths[] = {(int)row->id_bytes, (int)row->value_bytes, 0};
    const int formats[] = {prepared->is_id_binary, has_value && prepared->is_value_binary, 0};

    return PQsendQueryPrepared(connection->conn, pg_statement_names[statement],
                               parameters[statement].n, values, lengths, formats,
                               statement == PG_LOAD && prepared->is_value_binary) ||
           fail_as_lost(connection);
}

bool pg_send_sync(struct pg_connection *connection)
{
    return PQpipelineSync(connection->conn) || fail_as_lost(connection);
}

/* await_result() reads while it writes, because the server stops reading if its output is full. */
static bool await_result(struct pg_connection *connection)
{
    while (PQisBusy(connection->conn)) {
        int unsent = PQflush(connection->conn);
        uint64_t now_ms = monotonic_now_ms();

        if (unsent < 0) return fail_as_lost(connection);
        if (!PQisBusy(connection->conn)) break; /* PQflush() may have read the result. */
        if (now_ms >= connection->deadline_ms)
            return pg_fail(connection, LOOM_E_TIMEOUT, PG_TIMEOUT_MESSAGE);
        uint64_t left_ms = connection->deadline_ms - now_ms;
        struct pollfd watch = {PQsocket(connection->conn), unsent ? POLLIN | POLLOUT : POLLIN, 0};

        poll(&watch, 1, left_ms < POLL_MAX_MS ? (int)left_ms : POLL_MAX_MS);
        if (!PQconsumeInput(connection->conn)) return fail_as_lost(connection);
    }
    return true;
}

PGresult *pg_next_result(struct pg_connection *connection)
{
    /* libpq returns one NULL between the results of two statements. */
    for (int i = 0; i < 2; i++) {
        if (!await_result(connection)) return NULL;
        PGresult *result = PQgetResult(connection->conn);

        if (result != NULL) return result;
    }
    fail_as_lost(connection);
    return NULL;
}

/* finish_setup() waits for the queued requests, and returns the result of the last one. */
static PGresult *finish_setup(struct pg_connection *connection, const char *subject)
{
    PGresult *last = NULL, *result;

    if (!pg_send_sync(connection)) return NULL;
    while ((result = pg_next_result(connection)) != NULL) {
        if (PQresultStatus(result) == PGRES_PIPELINE_SYNC) {
            PQclear(result);
            return last;
        }
        PQclear(last);
        last = result;
        if (PQresultStatus(result) == PGRES_FATAL_ERROR) {
            char reason[PG_MESSAGE_BYTES];

            pg_error_describe(result, reason);
            pg_fail(connection, LOOM_E_IO, "cannot prepare '%s' in PostgreSQL: %s", subject,
                    reason);
            break;
        }
    }
    PQclear(last);
    return NULL;
}

static PGresult *query_with_number(struct pg_connection *connection, const char *subject,
                                   const char *sql, uint32_t number)
{
    char text[16];

    snprintf(text, sizeof text, "%" PRIu32, number);
    if (PQsendQueryParams(connection->conn, sql, 1, NULL, (const char *[]){text}, NULL, NULL, 0))
        return finish_setup(connection, subject);
    fail_as_lost(connection);
    return NULL;
}

/* ---- prepared statements --------------------------------------------------------------------- */

/* detect_bytea() also recognizes a domain over bytea, whose text form would alter backslashes. */
static bool detect_bytea(struct pg_connection *connection, const char *name, Oid type, bool *ret)
{
    *ret = type == OID_BYTEA;
    if (type < OID_FIRST_USER_DEFINED) return true;
    PGresult *result = query_with_number(connection, name,
                                         "SELECT FROM pg_catalog.pg_type WHERE oid = $1 AND "
                                         "typsend = 'pg_catalog.byteasend'::regproc",
                                         type);

    if (result == NULL) return false;
    *ret = PQntuples(result) > 0;
    PQclear(result);
    return true;
}

bool pg_prepare(struct pg_connection *connection, enum pg_statement statement, const char *sql)
{
    struct pg_prepared *prepared = &connection->prepared[statement];
    const char *name = pg_statement_names[statement];

    if (prepared->exists) return true;
    if (!PQsendPrepare(connection->conn, name, sql, parameters[statement].n,
                       parameters[statement].types) ||
        !PQsendDescribePrepared(connection->conn, name))
        return fail_as_lost(connection);
    PGresult *description = finish_setup(connection, name);

    if (description == NULL) return false;
    Oid id_type = PQparamtype(description, 0);
    Oid value_type = statement == PG_LOAD ? PQftype(description, 0) : PQparamtype(description, 1);

    PQclear(description);
    if (value_type == InvalidOid)
        return pg_fail(connection, LOOM_E_CONFIG,
                       "the statement '%s' returns no column: it must select the value", name);
    prepared->exists = detect_bytea(connection, name, id_type, &prepared->is_id_binary) &&
                       detect_bytea(connection, name, value_type, &prepared->is_value_binary);
    return prepared->exists;
}

/* ---- connecting ------------------------------------------------------------------------------ */

/* By default, libpq prints the server's warnings to stderr, where they would corrupt the log. */
static void discard_server_message(void *arg, const char *message) { (void)arg, (void)message; }

bool pg_connect(struct pg_connection *connection, const char *conninfo)
{
    if (connection->conn != NULL) return true;
    if (connection->connector == NULL) connection->connector = pg_connector_start(conninfo);
    if (connection->connector == NULL)
        return pg_fail(connection, LOOM_E_NOMEM, "cannot start a thread to connect to PostgreSQL");
    if (!pg_connector_wait(connection->connector, connection->deadline_ms, &connection->conn))
        return pg_fail(connection, LOOM_E_TIMEOUT,
                       "cannot connect to PostgreSQL within the timeout");
    connection->connector = NULL;
    if (PQstatus(connection->conn) != CONNECTION_OK || PQsetnonblocking(connection->conn, 1) != 0 ||
        !PQenterPipelineMode(connection->conn))
        return pg_fail(connection, LOOM_E_IO, "cannot connect to PostgreSQL: %s",
                       PQerrorMessage(connection->conn));
    PQsetNoticeProcessor(connection->conn, discard_server_message, NULL);
    connection->connected_ms = monotonic_now_ms();
    return true;
}

bool pg_set_timeout(struct pg_connection *connection, enum pg_timeout timeout, uint32_t ms)
{
    const char *name = timeout == PG_LOCK_TIMEOUT ? "lock_timeout" : "statement_timeout";
    char sql[80];

    if (connection->timeouts_ms[timeout] == ms) return true;
    snprintf(sql, sizeof sql, "SELECT pg_catalog.set_config('%s', $1, false)", name);
    PGresult *result = query_with_number(connection, name, sql, ms);

    if (result == NULL) return false;
    PQclear(result);
    connection->timeouts_ms[timeout] = ms;
    return true;
}

void pg_disconnect(struct pg_connection *connection)
{
    PQfinish(connection->conn);
    connection->conn = NULL;
    memset(connection->timeouts_ms, 0, sizeof connection->timeouts_ms);
    memset(connection->prepared, 0, sizeof connection->prepared);
}
