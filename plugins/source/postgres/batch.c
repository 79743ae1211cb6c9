/* This file executes one batch (batch.h). A pass sends all unfinished rows and then reads their
 * results, so it takes one round trip. A batch without errors needs one pass. */
#include "batch.h"

#include <stdlib.h>
#include <string.h>

#include "../common/monotonic.h"

#define SHARED_PASSES_MAX 3      /* The number of passes in which all rows share one transaction. */
#define ROW_MAX_BYTES 1000000000 /* The server disconnects a client whose message exceeds 1 GiB. */
#define LOCK_WAITS_MAX 10        /* A batch of writes has time to wait for this many locked rows. */
#define LOCK_NOT_AVAILABLE "55P03"
#define TYPES_TRUSTED_MS 1000

struct pg_call {
    const struct pg_options *options;
    struct pg_connection *connection;
    struct loom_source_batch *batch;
    bool is_load;
    bool has_old_session; /* True if an earlier call has started the session. */
    bool *is_finished;    /* For each row, true if its result is final. */
    uint32_t n_unfinished;
};

static enum pg_statement statement_of_row(const struct pg_call *call, uint32_t i)
{
    if (call->is_load) return PG_LOAD;
    return call->batch->rows[i]->value != NULL ? PG_STORE : PG_DELETE;
}

static void mark_row_finished(struct pg_call *call, uint32_t i)
{
    call->n_unfinished -= !call->is_finished[i];
    call->is_finished[i] = true;
}

static uint32_t next_unfinished_row(const struct pg_call *call, uint32_t i)
{
    while (i < call->batch->n_rows && call->is_finished[i]) i++;
    return i;
}

/* libpq would truncate a text parameter at a NUL, and so address a different row. */
static const char *why_unsendable(const struct pg_prepared *prepared,
                                  const struct loom_source_row *row)
{
    if (!prepared->is_id_binary && strlen(row->id) != row->id_bytes)
        return "the id contains a NUL byte, which PostgreSQL accepts only in the type bytea";
    if (row->value == NULL) return NULL;
    if (!prepared->is_value_binary && strlen(row->value) != row->value_bytes)
        return "the value contains a NUL byte, which PostgreSQL accepts only in the type bytea";
    if (row->id_bytes + row->value_bytes > ROW_MAX_BYTES)
        return "the row exceeds PostgreSQL's limit of 1 GB";
    return NULL;
}

static bool prepare_rows(struct pg_call *call)
{
    for (uint32_t i = 0; i < call->batch->n_rows; i++) {
        enum pg_statement statement = statement_of_row(call, i);

        if (call->is_finished[i]) continue;
        if (!pg_prepare(call->connection, statement, call->options->sql[statement])) return false;
        const char *reason =
            why_unsendable(&call->connection->prepared[statement], call->batch->rows[i]);

        if (reason == NULL) continue;
        call->batch->failed(call->batch, i, LOOM_E_INVALID, "%s", reason);
        mark_row_finished(call, i);
    }
    return true;
}

/* ---- results --------------------------------------------------------------------------------- */

/* A parameter remains an integer after its column has become a bigint, so "out of range" may not be
 * the row's fault. The age limits how often a client's ids can cause a new connection. */
static bool may_have_outdated_type(const struct pg_call *call, const PGresult *error)
{
    return call->has_old_session && pg_error_is(error, "22003") &&
           monotonic_now_ms() - call->connection->connected_ms > TYPES_TRUSTED_MS;
}

/* handle_statement_error() fails row i if `is_final`. It returns false to end the session. */
static bool handle_statement_error(struct pg_call *call, const PGresult *error, uint32_t i,
                                   bool is_final)
{
    struct pg_connection *connection = call->connection;
    char reason[PG_MESSAGE_BYTES];

    pg_error_describe(error, reason);
    pg_fail(connection, LOOM_E_IO, "PostgreSQL failed to run '%s': %s",
            pg_statement_names[statement_of_row(call, i)], reason);
    if (pg_error_needs_new_session(error) || may_have_outdated_type(call, error)) return false;
    if (is_final && !call->is_finished[i]) {
        call->batch->failed(call->batch, i,
                            pg_error_rejects_row(error) ? LOOM_E_INVALID : LOOM_E_IO, "%s",
                            connection->message);
        mark_row_finished(call, i);
    }
    return true;
}

static void report_loaded_row(struct pg_call *call, uint32_t i, const PGresult *result)
{
    if (PQntuples(result) > 0 && !PQgetisnull(result, 0, 0))
        call->batch->found(call->batch, i, PQgetvalue(result, 0, 0),
                           (size_t)PQgetlength(result, 0, 0), 0);
    mark_row_finished(call, i);
}

/* read_transaction() reads the results of the unfinished rows from `first` to before `end`. */
static bool read_transaction(struct pg_call *call, uint32_t first, uint32_t end)
{
    bool has_one_row = next_unfinished_row(call, first + 1) >= end, is_committed = true;
    ExecStatusType status = PGRES_COMMAND_OK;

    for (uint32_t i = first; status != PGRES_PIPELINE_SYNC; i = next_unfinished_row(call, i + 1)) {
        PGresult *result = pg_next_result(call->connection);
        bool is_usable = true;

        if (result == NULL) return false;
        status = PQresultStatus(result);
        if (status == PGRES_FATAL_ERROR) {
            /* An error after the last row comes from the commit, and any row may have caused it. */
            bool is_final = has_one_row || (i < end && (pg_error_rejects_row(result) ||
                                                        pg_error_is(result, LOCK_NOT_AVAILABLE)));

            is_usable = handle_statement_error(call, result, i < end ? i : first, is_final);
            is_committed = false;
        } else if (i < end && (status == PGRES_TUPLES_OK || status == PGRES_COMMAND_OK)) {
            if (call->is_load) report_loaded_row(call, i, result);
        } else if (status != (i < end ? PGRES_PIPELINE_ABORTED : PGRES_PIPELINE_SYNC)) {
            is_usable = pg_fail(call->connection, LOOM_E_CONFIG,
                                "unexpected result from PostgreSQL: %s. Check the statements",
                                PQresStatus(status));
        }
        PQclear(result);
        if (!is_usable) return false;
    }
    for (uint32_t i = first; is_committed && i < end; i++) mark_row_finished(call, i);
    return true;
}

/* ---- passes ---------------------------------------------------------------------------------- */

static bool send_unfinished_rows(struct pg_call *call, bool commits_each)
{
    /* The server would execute the rows even though no time remains to read the results. */
    if (monotonic_now_ms() >= call->connection->deadline_ms)
        return pg_fail(call->connection, LOOM_E_TIMEOUT, PG_TIMEOUT_MESSAGE);
    for (uint32_t i = 0; i < call->batch->n_rows; i++) {
        if (call->is_finished[i]) continue;
        if (!pg_send_row(call->connection, statement_of_row(call, i), call->batch->rows[i]))
            return false;
        if (commits_each && !pg_send_sync(call->connection)) return false;
    }
    return commits_each || pg_send_sync(call->connection);
}

static bool run_passes(struct pg_call *call)
{
    uint32_t n_rows = call->batch->n_rows;
    /* A batch that is too slow for one transaction would time out at every attempt. */
    int n_shared = call->connection->has_timed_out ? 0 : SHARED_PASSES_MAX;

    for (int pass = 0; pass < n_shared && call->n_unfinished > 0; pass++) {
        uint32_t n_before = call->n_unfinished;

        if (!send_unfinished_rows(call, false) ||
            !read_transaction(call, next_unfinished_row(call, 0), n_rows))
            return false;
        if (call->n_unfinished == n_before) break;
    }
    if (call->n_unfinished > 0 && !send_unfinished_rows(call, true)) return false;
    for (uint32_t i = 0; i < n_rows; i++)
        if (!call->is_finished[i] && !read_transaction(call, i, i + 1)) return false;
    return true;
}

static bool run_in_session(struct pg_call *call)
{
    struct pg_connection *connection = call->connection;
    uint32_t timeout_ms = call->batch->timeout_ms;

    call->has_old_session = connection->conn != NULL || connection->connector != NULL;
    if (pg_connect(connection, call->options->conninfo) &&
        pg_set_timeout(connection, PG_STATEMENT_TIMEOUT, timeout_ms) &&
        pg_set_timeout(connection, PG_LOCK_TIMEOUT,
                       call->is_load ? 0 : timeout_ms / LOCK_WAITS_MAX + 1) &&
        prepare_rows(call) && run_passes(call))
        return true;
    pg_disconnect(connection);
    return false;
}

static void execute_statements(const struct pg_options *options, struct pg_connection *connection,
                               struct loom_source_batch *batch, bool is_load)
{
    struct pg_call call = {.options = options,
                           .connection = connection,
                           .batch = batch,
                           .is_load = is_load,
                           .is_finished = calloc(batch->n_rows, sizeof(bool)),
                           .n_unfinished = batch->n_rows};

    if (call.is_finished == NULL) {
        batch->failed(batch, LOOM_SOURCE_ALL_ROWS, LOOM_E_NOMEM, "out of memory");
        return;
    }
    connection->deadline_ms = monotonic_now_ms() + batch->timeout_ms;
    /* An old session may have ended while it was idle. The versions make a repeated write safe. */
    if (!run_in_session(&call) && call.has_old_session && connection->code != LOOM_E_TIMEOUT)
        run_in_session(&call);
    for (uint32_t i = 0; i < batch->n_rows; i++)
        if (!call.is_finished[i])
            batch->failed(batch, i, connection->code, "%s", connection->message);
    connection->has_timed_out = monotonic_now_ms() >= connection->deadline_ms;
    free(call.is_finished);
}

void pg_load(void *self, void *worker, struct loom_source_batch *batch)
{
    execute_statements(self, worker, batch, true);
}

void pg_store(void *self, void *worker, struct loom_source_batch *batch)
{
    execute_statements(self, worker, batch, false);
}
