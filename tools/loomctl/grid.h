/* grid.h - rows and columns, printed as an aligned table or as JSON, one object per row.
 *
 * Cells borrow from the replies that they show: print before freeing those.
 */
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
    GRID_BYTES, /* a number, in units for people */
    GRID_TIME,  /* seconds since 1970; ISO 8601 in UTC for people */
    GRID_WORDS, /* a list of texts */
    GRID_PAIRS  /* a flat list of names and values */
};
struct grid_column {
    const char *name; /* JSON; in capitals it heads the table */
    enum grid_form form;
    const char *field; /* for grid_add_map(), where the node has another name for it */
};
struct grid_cell {
    struct slice text;      /* GRID_TEXT */
    int64_t number;         /* GRID_NUMBER, GRID_BYTES, GRID_TIME */
    const redisReply *list; /* GRID_WORDS, GRID_PAIRS; NULL: empty */
};

struct grid {
    const struct grid_column *columns;
    size_t n_columns;
    struct text cells; /* struct grid_cell, row after row */
    size_t n_rows;
};
#define GRID_OF(all) {.columns = (all), .n_columns = sizeof(all) / sizeof *(all)}

/* grid_add - one more row: a cell for each column, copied.  LOOM_E_NOMEM.
 * grid_add_map - the same, of the fields of a reply that is a map. */
int grid_add(struct grid *grid, const struct grid_cell *row, struct error *error);
int grid_add_map(struct grid *grid, const redisReply *map, struct error *error);
/* grid_end - print it if rc is 0, and free it.  Returns rc. */
int grid_end(struct grid *grid, int rc, bool json);

/* grid_cell_of - a reply (may be NULL); in a column of another type it is an empty text or 0. */
struct grid_cell grid_cell_of(const redisReply *reply);

#endif
