/* This file implements the sketch of the heaviest names (see sketch.h). */
#include "plugins/internal/hotkeys/sketch.h"

#include <string.h>

#include "core/base/hash.h"
#include "core/base/mem.h"
#include "plugins/common/array_sort.h"

#define NAME_STEP_BYTES 32u /* Names are allocated in multiples of this size. */

struct short_name short_name_of(struct loom_slice name, uint8_t db, size_t max_bytes)
{
    if (name.len <= max_bytes) return (struct short_name){name, 0, db};
    return (struct short_name){slice_of(name.data, max_bytes),
                               hash_key(name.data, name.len, 0, 0) | 1, db};
}

static uint32_t first_of_set(uint32_t id)
{
    return (id >> 1) % (SKETCH_ROWS / SKETCH_WAYS) * SKETCH_WAYS;
}

struct sketch_row *sketch_increase(struct sketch *sketch, uint32_t id, double weight)
{
    for (uint32_t i = first_of_set(id), end = i + SKETCH_WAYS; i < end; i++) {
        if (sketch->ids[i] != id) continue;
        sketch->weights[i] += weight;
        return &sketch->rows[i];
    }
    return NULL;
}

struct sketch_row *sketch_insert(struct sketch *sketch, uint32_t id, double weight,
                                 struct short_name name)
{
    uint32_t first = first_of_set(id), lightest = first;

    for (uint32_t i = first + 1; i < first + SKETCH_WAYS; i++)
        if (sketch->weights[i] < sketch->weights[lightest]) lightest = i;
    struct sketch_row *row = &sketch->rows[lightest];
    char *at = (char *)(uintptr_t)row->name.start.data;

    if (name.start.len >= row->capacity_bytes) {
        size_t capacity = (name.start.len / NAME_STEP_BYTES + 1) * NAME_STEP_BYTES;

        if ((at = mem_realloc(MEM_METRIC, at, capacity)) == NULL) return NULL;
        row->capacity_bytes = capacity;
    }
    if (name.start.len > 0) memcpy(at, name.start.data, name.start.len);
    row->name = name;
    row->name.start.data = at;
    memset(row->values, 0, sizeof row->values);
    sketch->ids[lightest] = id;
    sketch->weights[lightest] += weight;
    return row;
}

struct ranked_row {
    double sum;
    const struct sketch_row *row;
};

static int compare_ranked_rows(const void *a, const void *b)
{
    const struct ranked_row *x = a, *y = b;

    if (x->sum != y->sum) return x->sum < y->sum ? 1 : -1;
    return (x->row > y->row) - (x->row < y->row);
}

size_t sketch_heaviest(const struct sketch *sketch, uint32_t n_values, size_t n,
                       const struct sketch_row *ret[SKETCH_ROWS])
{
    struct ranked_row all[SKETCH_ROWS];
    size_t n_used = 0;

    for (uint32_t i = 0; i < SKETCH_ROWS; i++) {
        if (sketch->ids[i] == 0) continue;
        all[n_used] = (struct ranked_row){0, &sketch->rows[i]};
        for (uint32_t k = 0; k < n_values; k++) all[n_used].sum += sketch->rows[i].values[k];
        n_used++;
    }
    array_sort(all, n_used, sizeof *all, compare_ranked_rows);
    if (n > n_used) n = n_used;
    for (size_t i = 0; i < n; i++) ret[i] = all[i].row;
    return n;
}

void sketch_remove_all(struct sketch *sketch)
{
    memset(sketch->ids, 0, sizeof sketch->ids);
    memset(sketch->weights, 0, sizeof sketch->weights);
}

void sketch_free(struct sketch *sketch)
{
    for (struct sketch_row *row = sketch->rows; row < sketch->rows + SKETCH_ROWS; row++) {
        if (row->capacity_bytes == 0) continue;
        mem_free(MEM_METRIC, (void *)(uintptr_t)row->name.start.data);
        *row = (struct sketch_row){0};
    }
    sketch_remove_all(sketch);
}
