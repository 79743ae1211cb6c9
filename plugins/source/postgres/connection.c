/* This file implements a worker's connection and its prepared statements (connection.h). */
#include "connection.h"

#include <inttypes.h>
#include <poll.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include "../common/monotonic.h"
#include "syntax.h"

/* on_wait() needs this limit, and poll() does not report input that TLS has already buffered. */
#define POLL_MAX_MS 10

const char *const pg_statement_names[PG_N_STATEMENTS] = {"load", "store", "delete"};

static const struct {
    int n;
    Oid types[3];
} signatures[PG_N_STATEMENTS] = {[PG_LOAD] = {1, {OID_INFERRED}},
                                 [PG_STORE] = {3, {OID_INFERRED, OID_INFERRED, OID_BIGINT}},
                                 [PG_DELETE] = {2, {OID_INFERRED, OID_BIGINT}}};

bool pg_fail(struct pg_connection *connection, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    vsnprintf(connection->message, sizeof connection->message, format, args);
    va_end(args);
    connection->message[strcspn(connection->message, "\r\n")] = '\0';
    connection->is_broken = true;
    return false;
}

static bool fail_as_lost(struct pg_connection *connection)
{
    return pg_fail(connection, "lost the connection to PostgreSQL: %s",
                   PQerrorMessage(connection->conn));
}

bool pg_is_late(const struct pg_connection *connection)
{
    return monotonic_now_ms() >= connection->deadline_ms;
}

bool pg_check_deadline(struct pg_connection *connection)
{
    return !pg_is_late(connection) ||
           pg_fail(connection, "PostgreSQL did not reply within the timeout");
}

/* ---- sending and receiving ------------------------------------------------------------------- */

bool pg_send(struct pg_connection *connection, const char *sql, const char *const *parameters)
{
    int n = 0;

    while (parameters != NULL && parameters[n] != NULL) n++;
    return PQsendQueryParams(connection->conn, sql, n, NULL, parameters, NULL, NULL, 0) ||
           fail_as_lost(connection);
}

bool pg_send_prepared(struct pg_connection *connection, const char *name, int n_parameters,
                      const char *const *parameters)
{
    return PQsendQueryPrepared(connection->conn, name, n_parameters, parameters, NULL, NULL, 0) ||
           fail_as_lost(connection);
}

bool pg_send_row(struct pg_connection *connection, enum pg_statement statement,
                 const struct loom_source_row *row)
{
    const struct pg_prepared *prepared = &connection->prepared[statement];
    bool has_value = statement == PG_STORE;
    char version[24];

    snprintf(version, sizeof version, "%" PRIu64, row->version);
    const char *values[] = {row->id, has_value ? row->value : version, version};
    const int lengths[] = {(int)row->id_bytes, (int)row->value_bytes, 0};
    const int formats[] = {prepared->id_type == OID_BYTEA, has_value && prepared->is_value_binary,
                           0};

    return (PQsendQueryPrepared(connection->conn, pg_statement_names[statement],
                                signatures[statement].n, values, lengths, formats,
                                statement == PG_LOAD && prepared->is_value_binary) &&
            PQsendFlushRequest(connection->conn)) ||
           fail_as_lost(connection);
}

bool pg_send_sync(struct pg_connection *connection)
{
    return PQpipelineSync(connection->conn) || fail_as_lost(connection);
}

/* await_input() reads while it writes, because the server stops reading if its output is full. */
static bool await_input(struct pg_connection *connection, bool has_unsent)
{
    uint64_t now_ms = monotonic_now_ms();
    uint64_t left_ms = connection->deadline_ms > now_ms ? connection->deadline_ms - now_ms : 0;
    struct pollfd watch = {PQsocket(connection->conn), has_unsent ? POLLIN | POLLOUT : POLLIN, 0};

    poll(&watch, 1, left_ms < POLL_MAX_MS ? (int)left_ms : POLL_MAX_MS);
    return PQconsumeInput(connection->conn) || fail_as_lost(connection);
}

bool pg_receive(struct pg_connection *connection) { return await_input(connection, false); }

static bool await_result(struct pg_connection *connection)
{
    while (PQisBusy(connection->conn)) {
        int unsent = PQflush(connection->conn);

        if (unsent < 0) return fail_as_lost(connection);
        if (connection->on_wait != NULL) connection->on_wait(connection->on_wait_arg);
        if (connection->is_broken) return false;
        if (!PQisBusy(connection->conn)) break; /* PQflush() may have read the result. */
        /* A result that has arrived while this thread was delayed still counts. */
        bool was_late = pg_is_late(connection);

        if (!await_input(connection, unsent != 0)) return false;
        if (was_late && PQisBusy(connection->conn)) return pg_check_deadline(connection);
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

/* pg_finish_queries() waits for the queued requests, and returns the result of the last one. */
PGresult *pg_finish_queries(struct pg_connection *connection, const char *action)
{
    PGresult *last = NULL, *result;
    bool has_failed = false;

    if (!pg_send_sync(connection)) return NULL;
    while (!connection->is_broken && (result = pg_next_result(connection)) != NULL) {
        if (PQresultStatus(result) == PGRES_PIPELINE_SYNC) {
            PQclear(result);
            if (!has_failed) return last;
            break;
        }
        PQclear(last);
        last = result;
        if (PQresultStatus(result) == PGRES_FATAL_ERROR) {
            char reason[PG_MESSAGE_BYTES];

            pg_error_describe(result, reason);
            pg_fail(connection, "cannot %s in PostgreSQL: %s", action, reason);
            connection->is_broken = pg_error_ends_session(result);
            has_failed = true;
        }
    }
    PQclear(last);
    return NULL;
}

PGresult *pg_query(struct pg_connection *connection, const char *action, const char *sql,
                   const char *const *parameters)
{
    return pg_send(connection, sql, parameters) ? pg_finish_queries(connection, action) : NULL;
}

static PGresult *query_with_number(struct pg_connection *connection, const char *action,
                                   const char *sql, uint32_t number)
{
    char text[16];

    snprintf(text, sizeof text, "%" PRIu32, number);
    return pg_query(connection, action, sql, (const char *[]){text, NULL});
}

/* ---- prepared statements --------------------------------------------------------------------- */

/* resolve_domain() replaces a domain with its base type, whose output function it shares. */
static bool resolve_domain(struct pg_connection *connection, const char *action, Oid *type)
{
    if (*type < OID_FIRST_USER_DEFINED) return true;
    PGresult *result = query_with_number(
        connection, action,
        "SELECT base.oid FROM pg_catalog.pg_type own JOIN pg_catalog.pg_type base USING "
        "(typoutput) WHERE own.oid = $1 AND base.typtype = 'b'",
        *type);

    if (result == NULL) return false;
    if (PQntuples(result) == 1) *type = (Oid)strtoul(PQgetvalue(result, 0, 0), NULL, 10);
    PQclear(result);
    return true;
}

/* A number is refused because 0 could be a count of rows as well as a column of a changed row. */
static bool reports_change(const char *sql, const PGresult *description)
{
    if (pg_is_row_command(sql)) return true;
    if (PQnfields(description) == 0) return pg_sql_begins_with(sql, "WITH");
    Oid type = PQftype(description, 0);

    return type != OID_VOID && type != OID_SMALLINT && type != OID_INTEGER && type != OID_BIGINT &&
           type != OID_NUMERIC;
}

static bool adopt_description(struct pg_connection *connection, enum pg_statement statement,
                              const char *sql, const PGresult *description, const char *action)
{
    struct pg_prepared *prepared = &connection->prepared[statement];
    int n_columns = PQnfields(description);
    Oid value_type = statement == PG_STORE ? PQparamtype(description, 1) : InvalidOid;

    if (statement == PG_LOAD ? n_columns == 0 : !reports_change(sql, description)) {
        snprintf(connection->message, sizeof connection->message, "the statement '%s' %s",
                 pg_statement_names[statement],
                 statement == PG_LOAD
                     ? "returns no column: it must select the value"
                     : "cannot report whether it has changed a row. Use INSERT, UPDATE, DELETE or "
                       "MERGE, or a function or procedure that returns a boolean");
        return false;
    }
    if (statement == PG_LOAD && n_columns == 1) value_type = PQftype(description, 0);
    prepared->id_type = PQparamtype(description, 0);
    if (!resolve_domain(connection, action, &prepared->id_type) ||
        !resolve_domain(connection, action, &value_type))
        return false;
    prepared->is_value_binary = value_type == OID_BYTEA;
    return true;
}

bool pg_prepare(struct pg_connection *connection, enum pg_statement statement, const char *sql)
{
    struct pg_prepared *prepared = &connection->prepared[statement];
    const char *name = pg_statement_names[statement];
    char action[32], removal[32];

    if (prepared->exists) return true;
    snprintf(action, sizeof action, "prepare '%s'", name);
    if (!PQsendPrepare(connection->conn, name, sql, signatures[statement].n,
                       signatures[statement].types) ||
        !PQsendDescribePrepared(connection->conn, name))
        return fail_as_lost(connection);
    PGresult *description = pg_finish_queries(connection, action);

    if (description == NULL) return false;
    prepared->exists = adopt_description(connection, statement, sql, description, action);
    PQclear(description);
    if (prepared->exists || connection->is_broken) return prepared->exists;
    snprintf(removal, sizeof removal, "DEALLOCATE \"%s\"", name);
    PGresult *removed = pg_query(connection, action, removal, NULL);

    connection->is_broken = removed == NULL;
    PQclear(removed);
    return false;
}

/* ---- connecting ------------------------------------------------------------------------------ */

/* By default, libpq prints the server's warnings to stderr, where they would corrupt the log. */
static void discard_server_message(void *arg, const char *message) { (void)arg, (void)message; }

bool pg_connect(struct pg_connection *connection, const char *conninfo)
{
    if (connection->conn != NULL) return true;
    if (connection->connector == NULL) connection->connector = pg_connector_start(conninfo);
    if (connection->connector == NULL)
        return pg_fail(connection, "cannot start a thread to connect to PostgreSQL");
    if (!pg_connector_wait(connection->connector, connection->deadline_ms, &connection->conn))
        return pg_fail(connection, "cannot connect to PostgreSQL within the timeout");
    connection->connector = NULL;
    if (PQstatus(connection->conn) != CONNECTION_OK || PQsetnonblocking(connection->conn, 1) != 0 ||
        !PQenterPipelineMode(connection->conn))
        return pg_fail(connection, "cannot connect to PostgreSQL: %s",
                       PQerrorMessage(connection->conn));
    PQsetNoticeProcessor(connection->conn, discard_server_message, NULL);
    connection->connected_ms = monotonic_now_ms();
    return true;
}

bool pg_is_standby(const struct pg_connection *connection)
{
    const char *status = PQparameterStatus(connection->conn, "in_hot_standby");

    return status != NULL && strcmp(status, "on") == 0;
}

bool pg_set_statement_timeout(struct pg_connection *connection, uint32_t ms)
{
    if (connection->statement_timeout_ms == ms) return true;
    PGresult *result =
        query_with_number(connection, "set statement_timeout",
                          "SELECT pg_catalog.set_config('statement_timeout', $1, false)", ms);

    if (result == NULL) return false;
    PQclear(result);
    connection->statement_timeout_ms = ms;
    return true;
}

void pg_disconnect(struct pg_connection *connection)
{
    PQfinish(connection->conn);
    connection->conn = NULL;
    connection->is_broken = connection->has_digest = false;
    connection->digest_ms = connection->statement_timeout_ms = 0;
    memset(connection->prepared, 0, sizeof connection->prepared);
}
