/* A table collects rows of cells, and prints them as aligned text or as one JSON object per row.
 *
 * Cells borrow from the replies that they show, so print the table before freeing those replies. */
#ifndef TOOLS_LOOMCTL_GRID_H
#define TOOLS_LOOMCTL_GRID_H

#include <hiredis/hiredis.h>
#include <stdbool.h>

#include "core/base/bytes.h"
#include "core/base/error.h"
#include "core/base/text.h"

#define GRID_COLUMNS_MAX 16

enum grid_form {
    GRID_TEXT,
    GRID_NUMBER,
    GRID_BYTES, /* A size, shown with a unit such as MiB. */
    GRID_TIME,  /* A Unix time in seconds, shown as ISO 8601 in UTC. */
    GRID_WORDS, /* A list of strings. */
    GRID_PAIRS  /* A flat list of names and values. */
};
struct grid_column {
    const char *name; /* The JSON key. In uppercase it is the column's heading. */
    enum grid_form form;
    const char *field; /* The field that grid_add_map() reads, or NULL to use name. */
};
struct grid_cell {
    struct slice text;      /* For GRID_TEXT. */
    int64_t number;         /* For GRID_NUMBER, GRID_BYTES and GRID_TIME. */
    const redisReply *list; /* For GRID_WORDS and GRID_PAIRS. NULL means an empty list. */
};

struct grid {
    const struct grid_column *columns;
    size_t n_columns;
    struct text cells; /* An array of struct grid_cell in row order. */
    size_t n_rows;
};
#define GRID_OF(all) {.columns = (all), .n_columns = sizeof(all) / sizeof *(all)}

/* grid_add() appends a row, and copies one cell for each column. grid_add_map() appends a row from
 * the fields of a map reply. Both can fail with LOOM_E_NOMEM. */
int grid_add(struct grid *table, const struct grid_cell *row, struct error *error);
int grid_add_map(struct grid *table, const redisReply *map, struct error *error);
/* grid_end() prints the table if rc is 0, frees it, and returns rc. */
int grid_end(struct grid *table, int rc, bool json);

/* grid_cell_of() converts a reply, which may be NULL, to a cell. In a column of another type the
 * cell is an empty string or 0. */
struct grid_cell grid_cell_of(const redisReply *reply);

#endif
