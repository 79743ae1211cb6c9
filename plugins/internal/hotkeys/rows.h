/* Rows carry the figures of keys and prefixes from each node to the node that combines them. The
 * header of an answer is followed by any number of rows:
 *
 *   u8 list | u8 logical database | u16 length | name | u64 long id | u8 length | type name |
 *   u8 number of values | that many f64
 *
 * A reader ignores lists and values that it does not know, so both can be added within one version
 * of the format. */
#ifndef PLUGINS_INTERNAL_HOTKEYS_ROWS_H
#define PLUGINS_INTERNAL_HOTKEYS_ROWS_H

#include "core/base/text.h"
#include "plugins/common/pack.h"
#include "plugins/internal/hotkeys/sketch.h"

struct permissions;

enum row_list {
    LIST_HOT_KEYS,
    LIST_BIG_KEYS,
    LIST_PREFIXES,
    LIST_TOTAL, /* Its single row has no name. */
    LIST_BY_CPU,
    LIST_BY_NET
};
/* The first three values are in the order of enum access_kind. In the lists of HOTKEYS, the only
 * value is the first, in nanoseconds or bytes. */
enum row_value { ROW_HITS, ROW_MISSES, ROW_WRITES, ROW_KEYS, ROW_BYTES, ROW_ELEMENTS, ROW_VALUES };

struct top_row {
    enum row_list list;
    struct short_name name; /* The name and the type are borrowed. */
    struct loom_slice type;
    double values[ROW_VALUES]; /* ROW_ELEMENTS is the number plus one, or 0 if there is none. */
    double rank;               /* The value that rows_rank() has sorted by. */
};

/* row_pack() appends a row to an answer. */
void row_pack(struct text *answer, const struct top_row *row);

/* A struct text serves as the array of rows. */
static inline struct top_row *rows_at(const struct text *rows)
{
    return (struct top_row *)(void *)rows->at;
}
static inline size_t rows_count(const struct text *rows)
{
    return rows->used / sizeof(struct top_row);
}
/* rows_unpack() appends the rows in the rest of an answer, which they borrow. If the answer is
 * malformed, it appends nothing and returns false. */
bool rows_unpack(struct text *rows, struct unpack *u);
/* rows_keep_readable() removes the rows with a name that the user may not read. `permissions` is
 * NULL for a user without restrictions. */
void rows_keep_readable(struct text *rows, const struct permissions *permissions);
/* rows_combine() replaces the rows with the same list, database and name by their sum. A big key
 * that is listed more than once keeps one set of values. */
void rows_combine(struct text *rows);
/* rows_rank() finds the rows of a list for which rank() is positive, sorts them by descending rank,
 * and stores their number in *ret_n. It must follow rows_combine(). */
struct top_row *rows_rank(struct text *rows, enum row_list list,
                          double (*rank)(const struct top_row *row), size_t *ret_n);

#endif
