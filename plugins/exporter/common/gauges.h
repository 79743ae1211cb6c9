/* This table lets a push exporter notice that the series of a gauge has ended. A receiver keeps the
 * last value of a gauge, so the exporter must report the end.
 *
 * Thread: the caller's thread. */
#ifndef PLUGINS_EXPORTER_COMMON_GAUGES_H
#define PLUGINS_EXPORTER_COMMON_GAUGES_H

#include <loomcache/exporter.h>

#define GAUGES_MAX 16384  /* Maximum number of gauges in a table. */
#define GAUGES_REPEATS 30 /* An end is reported in this many samples, because some may be lost. */

struct gauges {         /* A zeroed struct is an empty table. */
    struct gauge **all; /* The gauges in the order of their keys. */
    size_t n, capacity;
};

typedef void gauge_ended_fn(void *arg, const char *name, const char *labels);

/* gauges_note() records that the current sample has a gauge, and copies the strings. labels may be
 * NULL. If memory or the table is exhausted, the gauge is not recorded until a later call. */
void gauges_note(struct gauges *gauges, const struct loom_host *host, const char *name,
                 const char *labels);
/* gauges_sweep() ends a sample. It calls ended() for each gauge that has not been noted since the
 * previous sweep. While is_failing is true, these calls do not count toward GAUGES_REPEATS. */
void gauges_sweep(struct gauges *gauges, const struct loom_host *host, bool is_failing,
                  gauge_ended_fn *ended, void *arg);
void gauges_free(struct gauges *gauges, const struct loom_host *host);

#endif
