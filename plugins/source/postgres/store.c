/* This file implements store(). A transaction takes two round trips: the first runs the statements,
 * and the second commits. Only a failure of the second can leave a write uncertain. */
#include <inttypes.h>
#include <string.h>

#include "batch.h"
#include "syntax.h"

/* With more than 64 subtransactions, a transaction slows down the other sessions of the server. */
#define SAVEPOINTS_MAX 32
#define QUERY_CANCELED "57014"
#define SHARED_LOCK_TIMEOUT_MS 2
#define SINGLE_LOCK_TIMEOUT_MS 50

/* The last setting releases the locks of a node that stops between the two round trips. */
#define SET_TIMEOUTS                                                                               \
    "SELECT pg_catalog.set_config('lock_timeout', $1, true), "                                     \
    "pg_catalog.set_config('statement_timeout', $2, true), "                                       \
    "pg_catalog.set_config('idle_in_transaction_session_timeout', $3, true)"
/* This statement comes last, because a function or a reload can change the setting at any time. */
#define SET_DURABILITY                                                                             \
    "SELECT pg_catalog.set_config('synchronous_commit', "                                          \
    "pg_catalog.replace(pg_catalog.current_setting('synchronous_commit'), 'off', 'on'), true)"

/* A transaction writes the unfinished rows from `first` to before `end`. */
struct pg_transaction {
    struct pg_call *call;
    uint32_t first, end, n_rows;
    bool has_savepoints; /* True if an error rolls back only its own row. */
    bool is_slow;        /* True if the only row may take half of the timeout. */
    uint32_t n_errors;
};

#define ROWS_EACH(transaction, i)                                                                  \
    for (uint32_t i = pg_next_unfinished((transaction)->call, (transaction)->first);               \
         i < (transaction)->end; i = pg_next_unfinished((transaction)->call, i + 1))

/* skip_results() reads the results of n statements of this file, which must not fail. */
static bool skip_results(struct pg_connection *connection, int n)
{
    for (PGresult *result; n > 0 && (result = pg_next_result(connection)) != NULL; n--) {
        if (PQresultStatus(result) == PGRES_FATAL_ERROR) {
            char reason[PG_MESSAGE_BYTES];

            pg_error_describe(result, reason);
            pg_fail(connection, "the transaction has failed in PostgreSQL: %s", reason);
        }
        PQclear(result);
        if (connection->is_broken) break;
    }
    return n == 0;
}

/* ---- the statements -------------------------------------------------------------------------- */

static bool send_begin(const struct pg_transaction *transaction)
{
    const struct pg_call *call = transaction->call;
    uint32_t timeout_ms = call->batch->timeout_ms;
    bool is_single = call->batch->n_rows == 1;
    uint32_t n_eighths = is_single ? 6 : transaction->is_slow ? 4 : 1;
    const uint32_t times_ms[] = {is_single ? SINGLE_LOCK_TIMEOUT_MS : SHARED_LOCK_TIMEOUT_MS,
                                 timeout_ms / 8 * n_eighths + 1, timeout_ms};
    char texts[3][16];

    for (int i = 0; i < 3; i++) snprintf(texts[i], sizeof texts[i], "%" PRIu32, times_ms[i]);
    return pg_send(call->connection, "BEGIN", NULL) &&
           pg_send(call->connection, SET_TIMEOUTS,
                   (const char *[]){texts[0], texts[1], texts[2], NULL}) &&
           (!transaction->has_savepoints || pg_send(call->connection, "SAVEPOINT loom", NULL));
}

/* After an error, the server skips to the sync, so the rollback undoes the row. After a success,
 * the savepoint has moved behind the row, so the rollback does nothing. */
static bool send_savepoint(struct pg_connection *connection)
{
    return pg_send(connection, "RELEASE loom", NULL) &&
           pg_send(connection, "SAVEPOINT loom", NULL) && pg_send_sync(connection) &&
           pg_send(connection, "ROLLBACK TO loom", NULL);
}

static bool has_changed_row(PGresult *result)
{
    if (pg_is_row_command(PQcmdStatus(result))) return strcmp(PQcmdTuples(result), "0") != 0;
    if (PQntuples(result) == 0 || PQnfields(result) == 0) return PQntuples(result) > 0;
    return !PQgetisnull(result, 0, 0) &&
           (PQftype(result, 0) != OID_BOOLEAN || *PQgetvalue(result, 0, 0) == 't');
}

static bool read_written_row(struct pg_transaction *transaction, uint32_t i)
{
    struct pg_call *call = transaction->call;
    PGresult *result = pg_next_result(call->connection);
    bool is_usable = result != NULL && pg_check_result(call, i, result);

    if (is_usable && PQresultStatus(result) == PGRES_FATAL_ERROR) {
        transaction->n_errors++;
        if (pg_error_is(result, QUERY_CANCELED) && !transaction->is_slow) {
            snprintf(call->worker->slow_id, sizeof call->worker->slow_id, "%s",
                     call->batch->rows[i]->id);
            call->worker->has_slow_id = true;
        }
        /* Another row may have caused a rejection, so it counts only once that row is committed. */
        if (pg_error_reason(result) == LOOM_SOURCE_REJECTED && transaction->n_rows > 1) {
            call->rows[i].error = result;
            return true;
        }
        pg_report_error(call, i, result);
    } else if (is_usable && PQresultStatus(result) != PGRES_PIPELINE_ABORTED) {
        call->rows[i].is_applied = has_changed_row(result);
    }
    PQclear(result);
    return is_usable;
}

static bool run_statements(struct pg_transaction *transaction)
{
    struct pg_call *call = transaction->call;
    struct pg_connection *connection = call->connection;
    bool has_savepoints = transaction->has_savepoints;

    /* A commit that has no time left would make its rows uncertain. */
    connection->deadline_ms = call->end_ms - call->batch->timeout_ms / 8;
    if (!pg_check_deadline(connection) || !send_begin(transaction)) return false;
    ROWS_EACH (transaction, i)
        if (!pg_send_row(connection, pg_statement_of_row(call, i), call->batch->rows[i]) ||
            (has_savepoints && !send_savepoint(connection)))
            return false;
    if (!pg_send_sync(connection) || !skip_results(connection, has_savepoints ? 3 : 2))
        return false;
    ROWS_EACH (transaction, i)
        if (!read_written_row(transaction, i) || (has_savepoints && !skip_results(connection, 4)))
            return false;
    if (!skip_results(connection, 1) || !pg_check_deadline(connection)) return false;
    connection->deadline_ms = call->end_ms;
    return true;
}

/* ---- the commit ------------------------------------------------------------------------------ */

static void report_committed_rows(const struct pg_transaction *transaction)
{
    struct pg_call *call = transaction->call;

    ROWS_EACH (transaction, i) {
        if (call->rows[i].error != NULL) pg_report_error(call, i, call->rows[i].error);
        else if (call->rows[i].is_applied) call->batch->stored(call->batch, i);
        else call->batch->not_applied(call->batch, i);
        pg_finish_row(call, i);
    }
}

/* commit_transaction() leaves the rows unfinished only if it knows that they are not stored. */
static bool commit_transaction(const struct pg_transaction *transaction)
{
    struct pg_call *call = transaction->call;
    struct pg_connection *connection = call->connection;
    bool is_sent = pg_send(connection, SET_DURABILITY, NULL) &&
                   pg_send(connection, "COMMIT", NULL) && pg_send_sync(connection);
    PGresult *result = is_sent && skip_results(connection, 1) ? pg_next_result(connection) : NULL;
    bool is_known = result != NULL;

    if (is_known && strcmp(PQcmdStatus(result), "COMMIT") == 0) {
        report_committed_rows(transaction);
    } else if (is_known && pg_error_proves_rollback(result)) {
        if (transaction->n_rows == 1)
            pg_report_error(call, pg_next_unfinished(call, transaction->first), result);
    } else if (is_known) {
        char reason[PG_MESSAGE_BYTES];

        pg_error_describe(result, reason);
        is_known = pg_fail(connection, "PostgreSQL has not confirmed the commit: %s", reason);
    }
    PQclear(result);
    if (is_known) return skip_results(connection, 1);
    ROWS_EACH (transaction, i)
        if (call->rows[i].error == NULL)
            pg_fail_row(call, i, LOOM_SOURCE_UNKNOWN, connection->message);
    return false;
}

static bool roll_back(struct pg_connection *connection)
{
    return pg_send(connection, "ROLLBACK", NULL) && pg_send_sync(connection) &&
           skip_results(connection, 2);
}

/* ---- dividing a batch ------------------------------------------------------------------------ */

static bool store_in_groups(struct pg_call *call, uint32_t first, uint32_t end, uint32_t group_size,
                            bool has_savepoints);

/* store_group() tries one transaction, and then smaller ones for the rows that remain. */
static bool store_group(struct pg_transaction transaction)
{
    struct pg_call *call = transaction.call;
    uint32_t first = transaction.first, end = transaction.end;

    ROWS_EACH (&transaction, i) transaction.n_rows++;
    if (transaction.n_rows == 0) return true;
    bool is_usable = run_statements(&transaction);
    bool is_aborted = transaction.n_errors > 0 && !transaction.has_savepoints;

    if (is_usable)
        is_usable = is_aborted || pg_next_unfinished(call, first) >= end
                        ? roll_back(call->connection)
                        : commit_transaction(&transaction);
    for (uint32_t i = first; i < end; i++) {
        PQclear(call->rows[i].error);
        call->rows[i].error = NULL;
    }
    if (!is_usable || pg_next_unfinished(call, first) >= end) return is_usable;
    if (is_aborted) return store_in_groups(call, first, end, SAVEPOINTS_MAX, true);
    /* The commit has failed, and any row may have caused that. */
    return store_in_groups(call, first, end, (end - first + 1) / 2, transaction.has_savepoints);
}

static bool store_in_groups(struct pg_call *call, uint32_t first, uint32_t end, uint32_t group_size,
                            bool has_savepoints)
{
    for (; first < end; first += group_size)
        if (!store_group(
                (struct pg_transaction){.call = call,
                                        .first = first,
                                        .end = end - first > group_size ? first + group_size : end,
                                        .has_savepoints = has_savepoints}))
            return false;
    return true;
}

/* Slow rows that are retried together would never finish, so each retry gives one of them time. */
static bool store_slow_row(struct pg_call *call)
{
    struct pg_worker *worker = call->worker;

    for (uint32_t i = 0; worker->has_slow_id && i < call->batch->n_rows; i++) {
        if (strncmp(call->batch->rows[i]->id, worker->slow_id, sizeof worker->slow_id - 1) != 0)
            continue;
        worker->has_slow_id = false;
        return store_group(
            (struct pg_transaction){.call = call, .first = i, .end = i + 1, .is_slow = true});
    }
    return true;
}

/* A batch that is too slow for one transaction would time out at every attempt. */
static bool store_rows(struct pg_call *call)
{
    uint32_t n_rows = call->batch->n_rows;

    return store_slow_row(call) &&
           store_in_groups(call, 0, n_rows, call->worker->has_timed_out ? 1 : n_rows, false);
}

void pg_store(void *self, void *worker, struct loom_source_batch *batch)
{
    pg_run_batch(self, worker, batch, false, store_rows);
}
