/* These functions inspect an SQL statement, as text or as the parse tree of PostgreSQL. In text,
 * they skip comments and quotes.
 *
 * Thread: [any-thread]. */
#ifndef PLUGINS_SOURCE_POSTGRES_SYNTAX_H
#define PLUGINS_SOURCE_POSTGRES_SYNTAX_H

#include <stdbool.h>

#define PG_FILTERS_BYTES 4096 /* This is enough for more than 40 tables. */

/* pg_sql_has_token() looks for a whole word or parameter, such as "$3", and ignores case. */
bool pg_sql_has_token(const char *sql, const char *token);

/* pg_sql_begins_with() compares the first word, and ignores case. */
bool pg_sql_begins_with(const char *sql, const char *keyword);

/* pg_sql_blank_tokens() overwrites all words and parameters with spaces. Literals remain, as do
 * comments and quoted names. */
void pg_sql_blank_tokens(char *sql);

/* pg_is_row_command() returns true if a statement or a command tag begins with INSERT, UPDATE,
 * DELETE or MERGE. PostgreSQL reports the number of rows that these commands have changed. */
bool pg_is_row_command(const char *text);

/* pg_tree_filters() describes each use of a relation in the text of a pg_node_tree, as an object in
 * a JSON array. "rel" is the relation. If a WHERE or ON clause of the same query drops its rows
 * unless `column OPERATOR $1`, then "attno" is the column, "op" the function of the operator,
 * "coll" its collation, and "param" the type of $1. The result is false if `ret` is too small. */
bool pg_tree_filters(const char *tree, char ret[PG_FILTERS_BYTES]);

#endif
