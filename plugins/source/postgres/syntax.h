/* These functions inspect the text of an SQL statement. They skip comments and quoted text.
 *
 * Thread: [any-thread]. */
#ifndef PLUGINS_SOURCE_POSTGRES_SYNTAX_H
#define PLUGINS_SOURCE_POSTGRES_SYNTAX_H

#include <stdbool.h>

/* pg_sql_has_token() looks for a whole word or parameter, such as "$3", and ignores case. */
bool pg_sql_has_token(const char *sql, const char *token);

/* pg_sql_begins_with() compares the first word, and ignores case. */
bool pg_sql_begins_with(const char *sql, const char *keyword);

/* pg_is_row_command() returns true if a statement or a command tag begins with INSERT, UPDATE,
 * DELETE or MERGE. PostgreSQL reports the number of rows that these commands have changed. */
bool pg_is_row_command(const char *text);

#endif
