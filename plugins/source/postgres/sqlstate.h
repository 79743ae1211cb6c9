/* These functions classify and describe the errors that PostgreSQL reports.
 *
 * Thread: [any-thread]. */
#ifndef PLUGINS_SOURCE_POSTGRES_SQLSTATE_H
#define PLUGINS_SOURCE_POSTGRES_SQLSTATE_H

#include <libpq-fe.h>
#include <loomcache/source.h>

#define PG_MESSAGE_BYTES 256

/* pg_error_is() returns true if the SQLSTATE begins with `prefix`. */
bool pg_error_is(const PGresult *error, const char *prefix);

/* pg_error_reason() classifies the error of a statement that has been rolled back. The host does
 * not retry a row that is LOOM_SOURCE_REJECTED, so that result requires certainty. */
enum loom_source_failure pg_error_reason(const PGresult *error);

/* pg_error_proves_rollback() returns false if a COMMIT may have succeeded despite this error. */
bool pg_error_proves_rollback(const PGresult *error);

bool pg_error_ends_session(const PGresult *error);

/* pg_error_needs_new_session() returns true if the age of the session may be the cause. */
bool pg_error_needs_new_session(const PGresult *error);

/* pg_error_describe() omits the error's detail, which may quote other columns and other rows. */
void pg_error_describe(const PGresult *error, char ret[PG_MESSAGE_BYTES]);

#endif
