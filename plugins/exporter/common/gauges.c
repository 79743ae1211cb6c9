/* This file implements the table of gauges that gauges.h describes. */
#include "gauges.h"

#include <string.h>

#include "series.h"

struct gauge {
    uint64_t key;
    size_t bytes; /* The size of the allocation. */
    uint32_t n_repeats;
    bool is_noted;
    char text[]; /* The name and the labels, each with its NUL. */
};

/* gauge_position() returns the position of the first gauge whose key is not less than `key`. */
static size_t gauge_position(const struct gauges *gauges, uint64_t key)
{
    size_t low = 0, high = gauges->n;

    while (low < high) {
        size_t middle = (low + high) / 2;

        if (gauges->all[middle]->key < key) low = middle + 1;
        else high = middle;
    }
    return low;
}

static bool gauges_grow(struct gauges *gauges, const struct loom_host *host)
{
    size_t capacity = gauges->capacity != 0 ? 2 * gauges->capacity : 256;
    struct gauge **all = capacity <= GAUGES_MAX ? host->alloc(host, capacity * sizeof *all) : NULL;

    if (all == NULL) return false;
    if (gauges->all != NULL) {
        memcpy(all, gauges->all, gauges->n * sizeof *all);
        host->free(host, gauges->all, gauges->capacity * sizeof *all);
    }
    gauges->all = all;
    gauges->capacity = capacity;
    return true;
}

void gauges_note(struct gauges *gauges, const struct loom_host *host, const char *name,
                 const char *labels)
{
    if (labels == NULL) labels = "";
    uint64_t key = series_key(name, labels, 0);
    size_t at = gauge_position(gauges, key);

    if (at == gauges->n || gauges->all[at]->key != key) {
        size_t bytes = sizeof(struct gauge) + strlen(name) + strlen(labels) + 2;
        bool has_room = gauges->n < gauges->capacity || gauges_grow(gauges, host);
        struct gauge *gauge = has_room ? host->alloc(host, bytes) : NULL;

        if (gauge == NULL) return;
        *gauge = (struct gauge){.key = key, .bytes = bytes};
        strcpy(stpcpy(gauge->text, name) + 1, labels);
        memmove(&gauges->all[at + 1], &gauges->all[at], (gauges->n++ - at) * sizeof *gauges->all);
        gauges->all[at] = gauge;
    }
    gauges->all[at]->is_noted = true;
    gauges->all[at]->n_repeats = 0;
}

void gauges_sweep(struct gauges *gauges, const struct loom_host *host, bool is_failing,
                  gauge_ended_fn *ended, void *arg)
{
    size_t n_kept = 0;

    for (size_t i = 0; i < gauges->n; i++) {
        struct gauge *gauge = gauges->all[i];

        if (!gauge->is_noted) {
            ended(arg, gauge->text, gauge->text + strlen(gauge->text) + 1);
            gauge->n_repeats += !is_failing;
        }
        gauge->is_noted = false;
        if (gauge->n_repeats < GAUGES_REPEATS) gauges->all[n_kept++] = gauge;
        else host->free(host, gauge, gauge->bytes);
    }
    gauges->n = n_kept;
}

void gauges_free(struct gauges *gauges, const struct loom_host *host)
{
    for (size_t i = 0; i < gauges->n; i++) host->free(host, gauges->all[i], gauges->all[i]->bytes);
    if (gauges->all != NULL) host->free(host, gauges->all, gauges->capacity * sizeof *gauges->all);
    *gauges = (struct gauges){};
}
