/* This file implements the common part of load() and store() (batch.h). */
#include "batch.h"

#include <stdlib.h>
#include <string.h>

#include "../common/monotonic.h"

#define ROW_MAX_BYTES 1000000000 /* The server disconnects a client whose message exceeds 1 GiB. */
#define TYPES_TRUSTED_MS 1000
#define FLUSH_AFTER_MS 10
#define KEPT_BUFFERS_MAX_BYTES (8 << 20)

enum pg_statement pg_statement_of_row(const struct pg_call *call, uint32_t i)
{
    if (call->is_load) return PG_LOAD;
    return call->batch->rows[i]->value != NULL ? PG_STORE : PG_DELETE;
}

uint32_t pg_next_unfinished(const struct pg_call *call, uint32_t i)
{
    while (i < call->batch->n_rows && call->rows[i].is_finished) i++;
    return i;
}

void pg_finish_row(struct pg_call *call, uint32_t i)
{
    call->n_unfinished -= !call->rows[i].is_finished;
    call->rows[i].is_finished = true;
}

void pg_fail_row(struct pg_call *call, uint32_t i, enum loom_source_failure reason,
                 const char *message)
{
    call->batch->failed(call->batch, i, (int)reason, "%s", message);
    pg_finish_row(call, i);
}

/* ---- results --------------------------------------------------------------------------------- */

/* A parameter remains an integer after its column has become a bigint, so "out of range" may not be
 * the row's fault. The age limits how often a client's ids can cause a new connection. */
static bool may_have_outdated_type(const struct pg_call *call, const PGresult *error)
{
    return pg_error_is(error, "22003") &&
           monotonic_now_ms() - call->connection->connected_ms > TYPES_TRUSTED_MS;
}

static void describe_row_error(struct pg_call *call, uint32_t i, const PGresult *error)
{
    char reason[PG_MESSAGE_BYTES];
    bool was_broken = call->connection->is_broken;

    pg_error_describe(error, reason);
    pg_fail(call->connection, "PostgreSQL failed to run '%s': %s",
            pg_statement_names[pg_statement_of_row(call, i)], reason);
    call->connection->is_broken = was_broken;
}

bool pg_check_result(struct pg_call *call, uint32_t i, const PGresult *result)
{
    ExecStatusType status = PQresultStatus(result);

    if (status == PGRES_FATAL_ERROR) {
        bool may_be_outdated =
            pg_error_needs_new_session(result) || may_have_outdated_type(call, result);

        if (pg_error_ends_session(result) || (call->has_old_session && may_be_outdated)) {
            describe_row_error(call, i, result);
            return false;
        }
    } else if (status != PGRES_TUPLES_OK && status != PGRES_COMMAND_OK &&
               status != PGRES_PIPELINE_ABORTED) {
        return pg_fail(call->connection,
                       "unexpected result from PostgreSQL: %s. Check the statements",
                       PQresStatus(status));
    }
    call->has_progress = true;
    return true;
}

void pg_report_error(struct pg_call *call, uint32_t i, const PGresult *error)
{
    describe_row_error(call, i, error);
    pg_fail_row(call, i, pg_error_reason(error), call->connection->message);
}

/* libpq enlarges its buffer as soon as it knows the size of a row, and copies the complete row into
 * the result. The check therefore comes before most of the memory is written, and asks for as much
 * again. */
static bool check_buffers(struct pg_call *call)
{
    struct loom_source_batch *batch = call->batch;
    int64_t bytes = batch->check_memory(batch, 0);

    call->has_large_buffers |= bytes > KEPT_BUFFERS_MAX_BYTES;
    call->lacks_memory = bytes < 0 || batch->check_memory(batch, (uint64_t)bytes) < 0;
    return !call->lacks_memory || pg_fail(call->connection, "out of memory");
}

static void while_waiting(void *arg)
{
    struct pg_call *call = arg;

    if (!check_buffers(call)) return;
    if (call->n_unfinished == 0 || call->n_unfinished == call->batch->n_rows ||
        monotonic_now_ms() - call->flushed_ms < FLUSH_AFTER_MS)
        return;
    call->batch->flush(call->batch);
    call->flushed_ms = monotonic_now_ms();
}

/* ---- the session ----------------------------------------------------------------------------- */

/* libpq would truncate a text parameter at a NUL, and so address a different row. */
static const char *why_unsendable(const struct pg_prepared *prepared,
                                  const struct loom_source_row *row)
{
    if (prepared->id_type != OID_BYTEA && strlen(row->id) != row->id_bytes)
        return "the id contains a NUL byte, which PostgreSQL accepts only in the type bytea";
    if (row->value != NULL && !prepared->is_value_binary && strlen(row->value) != row->value_bytes)
        return "the value contains a NUL byte, which PostgreSQL accepts only in the type bytea";
    if (row->id_bytes + row->value_bytes > ROW_MAX_BYTES)
        return "the row exceeds PostgreSQL's limit of 1 GB";
    return pg_why_misspelled(prepared->id_type, row->id);
}

/* prepare_rows() fails the rows of one statement that cannot be sent. */
static bool prepare_rows(struct pg_call *call, enum pg_statement statement)
{
    struct pg_connection *connection = call->connection;
    bool is_usable = true;

    for (uint32_t i = 0; i < call->batch->n_rows; i++) {
        if (call->rows[i].is_finished || pg_statement_of_row(call, i) != statement) continue;
        is_usable = is_usable && pg_prepare(connection, statement, call->options->sql[statement]);
        if (connection->is_broken) return false;
        const char *reason =
            is_usable ? why_unsendable(&connection->prepared[statement], call->batch->rows[i])
                      : connection->message;

        if (reason != NULL)
            pg_fail_row(call, i, is_usable ? LOOM_SOURCE_REJECTED : LOOM_SOURCE_UNAVAILABLE,
                        reason);
    }
    return true;
}

/* One connection string can lead to several servers. A standby may still return the old row after
 * the primary has notified the listener of its change. */
static bool check_primary(struct pg_call *call)
{
    return !call->options->is_subscribed || !pg_is_standby(call->connection) ||
           pg_fail(call->connection,
                   "cannot use a standby of PostgreSQL while listening to its "
                   "primary. Add target_session_attrs=read-write to 'connection'");
}

static bool run_in_session(struct pg_call *call, bool (*run)(struct pg_call *call))
{
    struct pg_connection *connection = call->connection;
    uint32_t timeout_ms = call->batch->timeout_ms;

    call->has_old_session = connection->conn != NULL || connection->connector != NULL;
    call->has_progress = call->lacks_memory = call->has_dropped_row = false;
    connection->deadline_ms = call->end_ms;
    /* The server's timeout comes first, so that a slow row can be told from a silent server. */
    if (pg_connect(connection, call->options->conninfo) && check_primary(call) &&
        pg_set_statement_timeout(connection, timeout_ms - timeout_ms / 8) &&
        prepare_rows(call, PG_LOAD) && prepare_rows(call, PG_STORE) &&
        prepare_rows(call, PG_DELETE) && run(call))
        return true;
    pg_disconnect(connection);
    return false;
}

void pg_run_batch(void *self, void *worker, struct loom_source_batch *batch, bool is_load,
                  bool (*run)(struct pg_call *call))
{
    struct pg_connection *connection = &((struct pg_worker *)worker)->connection;
    uint64_t now_ms = monotonic_now_ms();
    bool has_retried = false;
    struct pg_call call = {.options = self,
                           .worker = worker,
                           .connection = connection,
                           .batch = batch,
                           .is_load = is_load,
                           .rows = calloc(batch->n_rows, sizeof(struct pg_row)),
                           .n_unfinished = batch->n_rows,
                           .end_ms = now_ms + batch->timeout_ms,
                           .flushed_ms = now_ms};

    if (call.rows == NULL) {
        batch->failed(batch, LOOM_SOURCE_ALL_ROWS, LOOM_SOURCE_UNAVAILABLE, "out of memory");
        return;
    }
    /* An older session may have another search_path or server than the listener has verified. */
    uint64_t n_subscriptions = call.options->n_subscriptions;

    if (call.worker->n_subscriptions != n_subscriptions) {
        pg_disconnect(connection);
        pthread_mutex_lock(&call.options->proof_lock);
        call.worker->schema.proof = call.options->proof;
        pthread_mutex_unlock(&call.options->proof_lock);
    }
    call.worker->n_subscriptions = n_subscriptions;
    connection->on_wait = while_waiting;
    connection->on_wait_arg = &call;
    /* An old session may have ended while it was idle, or may have outdated statements. A row that
     * does not fit into memory ends the session too, but must not fail the other rows. */
    while (!run_in_session(&call, run) &&
           (call.has_dropped_row || (call.has_old_session && !has_retried)) &&
           call.n_unfinished > 0 && !pg_is_late(connection))
        has_retried = true;
    connection->on_wait = NULL;
    connection->on_wait_arg = NULL;
    call.worker->has_timed_out = pg_is_late(connection) && call.has_progress;
    if (call.n_unfinished > 0)
        batch->failed(batch, LOOM_SOURCE_ALL_ROWS,
                      call.worker->has_timed_out ? LOOM_SOURCE_ROW_BUSY : LOOM_SOURCE_UNAVAILABLE,
                      "%s", connection->message);
    /* libpq never shrinks its buffers, and they are in no account between calls. */
    if (call.has_large_buffers) pg_disconnect(connection);
    free(call.rows);
}
