/* metrics.h - the facts as exporters get them: one sample of everything that this node counts.
 *
 * Memory is kept from sample to sample; once the set of series has settled, a sample allocates
 * nothing.  If memory is short, series are left out, never wrong.  Thread: [control].
 */
#ifndef PLUGINS_MONITORING_METRICS_H
#define PLUGINS_MONITORING_METRICS_H

#include "core/server/facts.h"

struct metrics {              /* zeroed is empty */
    struct facts reader;      /* first: its callback finds the rest */
    struct loom_metric **all; /* n of this sample, then spare ones up to n_allocated */
    size_t n, n_allocated;
    bool incomplete; /* an allocation has failed in this sample */
};

/* metrics_sample - gather now.  Borrowed: good until the next call or metrics_free().  Series of
 * one name stand next to each other. */
const struct loom_metric *const *metrics_sample(struct metrics *metrics, struct server *server,
                                                size_t *ret_n);
void metrics_free(struct metrics *metrics);

#endif
