/* A table collects rows of cells, and prints them as aligned text or as one JSON object per row.
 *
 * Cells borrow from the replies that they show, so print the table before freeing those replies. */
#ifndef TOOLS_LOOMCTL_CLI_TEXT_TABLE_H
#define TOOLS_LOOMCTL_CLI_TEXT_TABLE_H

#include <hiredis/hiredis.h>

#include "core/base/error.h"
#include "core/base/text.h"

#define TEXT_TABLE_COLUMNS_MAX 16

enum column_type {
    COLUMN_TEXT,
    COLUMN_KEY, /* A text that may be binary, which JSON also shows with \xNN. */
    COLUMN_NUMBER,
    COLUMN_BYTES, /* A size, shown with a unit such as MiB. */
    COLUMN_TIME,  /* A Unix time in seconds, shown as ISO 8601 in UTC. */
    COLUMN_WORDS, /* A list of strings. */
    COLUMN_PAIRS  /* A flat list of names and values. */
};
struct text_table_column {
    const char *name; /* The JSON key. In uppercase it is the column's heading. */
    enum column_type form;
    const char *field; /* The field that text_table_add_map() reads, or NULL to use name. */
};
struct text_table_cell {
    struct loom_slice text; /* For COLUMN_TEXT and COLUMN_KEY. */
    int64_t number;         /* For COLUMN_NUMBER, COLUMN_BYTES and COLUMN_TIME. */
    const redisReply *list; /* For COLUMN_WORDS and COLUMN_PAIRS. NULL means an empty list. */
};

struct text_table {
    const struct text_table_column *columns;
    size_t n_columns;
    struct text cells; /* An array of struct text_table_cell in row order. */
    size_t n_rows;
};
#define TEXT_TABLE_OF(all) {.columns = (all), .n_columns = sizeof(all) / sizeof *(all)}

/* text_table_add() appends a row, and copies one cell for each column. text_table_add_map() appends
 * a row from the fields of a map reply. Both can fail with LOOM_E_NOMEM. */
int text_table_add(struct text_table *table, const struct text_table_cell *row,
                   struct error *error);
int text_table_add_map(struct text_table *table, const redisReply *map, struct error *error);
/* text_table_end() prints the table if rc is 0, frees it, and returns rc. */
int text_table_end(struct text_table *table, int rc, bool json);

/* text_table_cell_of() converts a reply, which may be NULL, to a cell. In a column of another type
 * the cell is an empty string or 0. */
struct text_table_cell text_table_cell_of(const redisReply *reply);

#endif
