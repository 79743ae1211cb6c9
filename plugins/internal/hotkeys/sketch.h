/* A sketch finds the heaviest names in a stream of weighted names, in a fixed number of rows.
 *
 * It uses the Space-Saving algorithm (Metwally, Agrawal and El Abbadi, 2005) within sets of eight
 * rows. A new name replaces the lightest row of its set and inherits that row's weight, which
 * decides only what is replaced next. The values of a row start at zero. They are therefore exact
 * for a name that was never replaced, and too low otherwise.
 *
 * Thread: one at a time. Cost: constant time, plus copying the name of a new row. */
#ifndef PLUGINS_INTERNAL_HOTKEYS_SKETCH_H
#define PLUGINS_INTERNAL_HOTKEYS_SKETCH_H

#include "core/base/bytes.h"

#define SKETCH_ROWS 1024u
#define SKETCH_WAYS 8u
#define SKETCH_VALUES 6u

/* A key or a prefix, of which only the beginning may be kept. */
struct short_name {
    struct loom_slice start;
    /* 0 if `start` is the whole name. Otherwise a hash of the whole name, equal on all nodes. */
    uint64_t long_id;
    uint8_t db;
};
/* short_name_of() borrows the name, and keeps at most max_bytes of it. */
struct short_name short_name_of(struct loom_slice name, uint8_t db, size_t max_bytes);

struct sketch_row {
    double values[SKETCH_VALUES]; /* The sketch's owner defines their meaning. */
    struct short_name name;       /* The row owns the bytes. */
    size_t capacity_bytes;
};

struct sketch {                /* A zeroed sketch is empty. */
    uint32_t ids[SKETCH_ROWS]; /* 0 marks an unused row. */
    double weights[SKETCH_ROWS];
    struct sketch_row rows[SKETCH_ROWS];
};

/* sketch_id() derives the identity of a name, which is never 0, from a seeded hash. */
static inline uint32_t sketch_id(uint64_t hash) { return (uint32_t)(hash >> 32) | 1; }

/* sketch_increase() adds to the weight of a name and returns its row, or NULL if it has no row. */
struct sketch_row *sketch_increase(struct sketch *sketch, uint32_t id, double weight);
/* sketch_insert() creates a row for a name that has none, and copies the name. It returns NULL if
 * memory is exhausted. */
struct sketch_row *sketch_insert(struct sketch *sketch, uint32_t id, double weight,
                                 struct short_name name);
/* sketch_heaviest() stores the at most n rows with the largest sum of their first n_values values
 * in ret, in descending order, and returns their number. */
size_t sketch_heaviest(const struct sketch *sketch, uint32_t n_values, size_t n,
                       const struct sketch_row *ret[SKETCH_ROWS]);
/* sketch_remove_all() empties the sketch. sketch_free() also frees the memory of its names. */
void sketch_remove_all(struct sketch *sketch);
void sketch_free(struct sketch *sketch);

#endif
