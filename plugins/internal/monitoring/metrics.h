/* This header collects all statistics of the node into one sample for the exporter plugins.
 *
 * Memory is reused between samples, so sampling allocates nothing once the set of series is stable.
 * If memory runs out, some series are omitted, but no value is wrong.
 *
 * Thread: [control]. */
#ifndef PLUGINS_INTERNAL_MONITORING_METRICS_H
#define PLUGINS_INTERNAL_MONITORING_METRICS_H

#include "core/server/statistics.h"

struct metrics { /* A zeroed struct is a valid empty sample. */
    /* This member must be first, because the reader's callback casts it to struct metrics. */
    struct statistics_reader reader;
    /* The n series of this sample, followed by spare series up to n_allocated. */
    struct loom_metric **all;
    size_t n, n_allocated;
    bool incomplete; /* True if an allocation failed during this sample. */
};

/* metrics_sample() takes a new sample. The result is valid until the next call or until
 * metrics_free(). Series with the same name are adjacent. */
const struct loom_metric *const *metrics_sample(struct metrics *metrics, struct server *server,
                                                size_t *ret_n);
void metrics_free(struct metrics *metrics);

#endif
