/* This file implements load(). A pass sends all unfinished rows and then reads their results, so it
 * takes one round trip. */
#include <stdlib.h>
#include <string.h>

#include "../common/monotonic.h"
#include "batch.h"

/* Under load, the digest that ends one batch also begins the next. */
#define DIGEST_FRESH_MS 1

/* read_fields() returns false if memory is exhausted. The caller must free `decoded`. */
static bool read_fields(const PGresult *result, struct loom_slice *pairs, unsigned char **decoded,
                        size_t *n_fields)
{
    for (int column = 0; column < PQnfields(result); column++) {
        const char *name = PQfname(result, column), *value = PQgetvalue(result, 0, column);
        size_t bytes = (size_t)PQgetlength(result, 0, column);

        if (PQgetisnull(result, 0, column)) continue;
        if (PQftype(result, column) == OID_BYTEA && PQfformat(result, column) == 0) {
            decoded[column] = PQunescapeBytea((const unsigned char *)value, &bytes);
            if ((value = (const char *)decoded[column]) == NULL) return false;
        }
        pairs[2 * *n_fields] = (struct loom_slice){name, strlen(name)};
        pairs[2 * *n_fields + 1] = (struct loom_slice){value, bytes};
        ++*n_fields;
    }
    return true;
}

static void report_fields(struct loom_source_batch *batch, uint32_t i, const PGresult *result)
{
    size_t n_columns = (size_t)PQnfields(result), n_fields = 0;
    struct loom_slice *pairs = calloc(2 * n_columns, sizeof *pairs);
    unsigned char **decoded = calloc(n_columns, sizeof *decoded);

    /* A bytea has two hexadecimal digits for each byte that is decoded. */
    if (pairs != NULL && decoded != NULL &&
        batch->check_memory(batch, PQresultMemorySize(result) / 2) >= 0 &&
        read_fields(result, pairs, decoded, &n_fields))
        batch->found_fields(batch, i, pairs, n_fields, 0);
    else batch->failed(batch, i, LOOM_SOURCE_ROW_BUSY, "out of memory");
    for (size_t column = 0; decoded != NULL && column < n_columns; column++)
        PQfreemem(decoded[column]);
    free(decoded);
    free(pairs);
}

static void report_loaded_row(struct pg_call *call, uint32_t i, const PGresult *result)
{
    struct loom_source_batch *batch = call->batch;

    if (!batch->wants_fields && PQnfields(result) > 1)
        batch->failed(batch, i, LOOM_SOURCE_UNAVAILABLE,
                      "the statement 'load' returns %d columns, but a string has one. Select one "
                      "column, use row_to_json(), or set type = hash",
                      PQnfields(result));
    else if (PQntuples(result) > 1)
        batch->failed(batch, i, LOOM_SOURCE_REJECTED,
                      "the statement 'load' returns %d rows for this id. Select by a unique "
                      "column, or combine the rows with json_agg()",
                      PQntuples(result));
    else if (PQntuples(result) == 1 && batch->wants_fields) report_fields(batch, i, result);
    else if (PQntuples(result) == 0 || PQgetisnull(result, 0, 0)) batch->absent(batch, i);
    else batch->found(batch, i, PQgetvalue(result, 0, 0), (size_t)PQgetlength(result, 0, 0), 0);
    pg_finish_row(call, i);
}

static bool read_loaded_row(struct pg_call *call, uint32_t i)
{
    PGresult *result = pg_next_result(call->connection);
    bool is_usable = result != NULL && pg_check_result(call, i, result);

    call->has_dropped_row = result == NULL && call->lacks_memory;
    if (call->has_dropped_row) pg_fail_row(call, i, LOOM_SOURCE_REJECTED, "out of memory");
    if (is_usable && PQresultStatus(result) == PGRES_FATAL_ERROR) pg_report_error(call, i, result);
    else if (is_usable && PQresultStatus(result) != PGRES_PIPELINE_ABORTED)
        report_loaded_row(call, i, result);
    PQclear(result);
    return is_usable;
}

static bool read_sync(struct pg_connection *connection)
{
    PGresult *result = pg_next_result(connection);
    bool is_sync = result != NULL && (PQresultStatus(result) == PGRES_PIPELINE_SYNC ||
                                      pg_fail(connection, "PostgreSQL failed to commit 'load': %s",
                                              PQresultErrorMessage(result)));

    PQclear(result);
    return is_sync;
}

/* An error ends the session if the digest is required. Otherwise it leaves digest_ms at 0. */
static bool read_digest(struct pg_call *call, bool is_required)
{
    struct pg_connection *connection = call->connection;
    char reason[PG_MESSAGE_BYTES];

    connection->digest_ms = 0;
    for (int i = 0; i < 2; i++) {
        PGresult *result = pg_next_result(connection);

        if (result == NULL) return false;
        if (i == 1 && PQntuples(result) == 1) {
            connection->digest_ms = monotonic_now_ms();
            if (strcmp(PQgetvalue(result, 0, 0), call->worker->schema.proof.digest) != 0)
                call->options->has_unproven_rows = true;
        } else if (is_required && PQresultStatus(result) != PGRES_TUPLES_OK) {
            pg_error_describe(result, reason);
            pg_fail(connection, "cannot read the catalog in PostgreSQL: %s", reason);
        }
        PQclear(result);
        if (connection->is_broken) return false;
    }
    return true;
}

/* With a listener, a digest follows the rows. In the first pass, their tables are then still
 * locked. Another precedes them, because a slow row can delay or prevent that one. */
static bool run_load_pass(struct pg_call *call, bool syncs_each)
{
    struct pg_connection *connection = call->connection;
    const struct pg_proof *proof = &call->worker->schema.proof;
    uint32_t n_rows = call->batch->n_rows, first = pg_next_unfinished(call, 0);
    bool begins_with_digest = call->needs_digest && !syncs_each &&
                              monotonic_now_ms() - connection->digest_ms > DIGEST_FRESH_MS;

    if (first == n_rows && !call->needs_digest) return true;
    /* The server would execute the rows even though no time remains to read the results. */
    if (!pg_check_deadline(connection)) return false;
    if (begins_with_digest && !(pg_send_digest(connection, proof) && pg_send_sync(connection)))
        return false;
    for (uint32_t i = first; i < n_rows; i = pg_next_unfinished(call, i + 1))
        if (!pg_send_row(connection, PG_LOAD, call->batch->rows[i]) ||
            (syncs_each && !pg_send_sync(connection)))
            return false;
    if ((call->needs_digest && !pg_send_digest(connection, proof)) || !pg_send_sync(connection))
        return false;
    if (begins_with_digest && !(read_digest(call, true) && read_sync(connection))) return false;
    for (uint32_t i = first; i < n_rows; i = pg_next_unfinished(call, i + 1))
        if (!read_loaded_row(call, i) || (syncs_each && !read_sync(connection))) return false;
    if (call->needs_digest) {
        call->batch->flush(call->batch);
        if (!read_digest(call, false)) return false;
        call->needs_digest = connection->digest_ms == 0;
    }
    return read_sync(connection);
}

/* An error makes the server skip the remaining rows of the first pass. A transaction for each row
 * avoids that, but costs a system call for each. */
static bool load_rows(struct pg_call *call)
{
    call->needs_digest = call->options->is_subscribed && *call->worker->schema.proof.digest != '\0';
    return (!call->needs_digest || pg_prepare_digest(call->connection)) &&
           run_load_pass(call, false) && run_load_pass(call, true);
}

void pg_load(void *self, void *worker, struct loom_source_batch *batch)
{
    pg_run_batch(self, worker, batch, true, load_rows);
}
