/* These functions classify and describe the errors that PostgreSQL reports.
 *
 * Thread: [any-thread]. */
#ifndef PLUGINS_SOURCE_POSTGRES_SQLSTATE_H
#define PLUGINS_SOURCE_POSTGRES_SQLSTATE_H

#include <libpq-fe.h>
#include <stdbool.h>

#define PG_MESSAGE_BYTES 256

/* pg_error_is() returns true if the SQLSTATE begins with `prefix`. */
bool pg_error_is(const PGresult *error, const char *prefix);

/* pg_error_rejects_row() returns true if the id or the value caused the error. The host does not
 * retry such a write, so the result is false in case of doubt. */
bool pg_error_rejects_row(const PGresult *error);

/* pg_error_needs_new_session() returns true if the session has ended, or if only a new session can
 * succeed. */
bool pg_error_needs_new_session(const PGresult *error);

/* pg_error_describe() omits the error's detail, which may quote other columns and other rows. */
void pg_error_describe(const PGresult *error, char ret[PG_MESSAGE_BYTES]);

#endif
