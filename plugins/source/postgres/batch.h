/* These functions are the common part of load() and store(): the session, the checks of each row,
 * and the record of which rows have a result.
 *
 * Thread: [worker]. */
#ifndef PLUGINS_SOURCE_POSTGRES_BATCH_H
#define PLUGINS_SOURCE_POSTGRES_BATCH_H

#include "postgres.h"

struct pg_row {
    bool is_finished; /* True if the host has the result. */
    /* These members describe a write in the open transaction. */
    bool is_applied;
    PGresult *error;
};

struct pg_call {
    struct pg_options *options;
    struct pg_worker *worker;
    struct pg_connection *connection;
    struct loom_source_batch *batch;
    bool is_load;
    bool has_old_session; /* True if an earlier call has started the session. */
    bool has_progress;    /* True if the server has run a statement for a row. */
    bool lacks_memory;    /* True if the host has refused the memory of libpq's buffers. */
    bool has_dropped_row; /* True if a row has failed for that reason, and has ended the session. */
    bool has_large_buffers;
    bool needs_digest; /* True if the schema must still be compared with the listener's proof. */
    struct pg_row *rows;
    uint32_t n_unfinished;
    uint64_t end_ms, flushed_ms; /* These are times of monotonic_now_ms(). */
};

/* pg_run_batch() connects, prepares the statements and calls run(), which reports the unfinished
 * rows or returns false to end the session. Before it returns false, run() must finish every row
 * that may have been committed, because the others are repeated or reported as not written. */
void pg_run_batch(void *self, void *worker, struct loom_source_batch *batch, bool is_load,
                  bool (*run)(struct pg_call *call));

enum pg_statement pg_statement_of_row(const struct pg_call *call, uint32_t i);
/* pg_next_unfinished() returns the first unfinished row from i on, or a number beyond the batch. */
uint32_t pg_next_unfinished(const struct pg_call *call, uint32_t i);
void pg_finish_row(struct pg_call *call, uint32_t i);
void pg_fail_row(struct pg_call *call, uint32_t i, enum loom_source_failure reason,
                 const char *message);

/* pg_check_result() returns false if the result of row i ends the session. Otherwise the result is
 * a success, an error for pg_report_error(), or PGRES_PIPELINE_ABORTED. */
bool pg_check_result(struct pg_call *call, uint32_t i, const PGresult *result);
void pg_report_error(struct pg_call *call, uint32_t i, const PGresult *error);

#endif
