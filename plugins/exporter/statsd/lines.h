/* These functions format metrics as StatsD lines.
 *
 * - A counter becomes name:DELTA|c, where DELTA is the increase since the previous sample. No line
 *   is written if it is 0.
 * - A gauge becomes name:VALUE|g. In plain StatsD a signed value means a relative change, so a
 *   negative value is preceded by name:0|g.
 * - A histogram becomes name.count:DELTA|c, name.sum:DELTA|c, name.p50:Q|g and name.p99:Q|g. The
 *   quantiles cover the observations since the previous sample. They are interpolated linearly
 *   within a bucket, as in Prometheus' histogram_quantile. No lines are written without new
 *   observations.
 * - A gauge or quantile that is no longer written becomes name:0|g (see ../common/gauges.h).
 * - With dogstatsd, the node and the labels become |#node:name,key:value. Otherwise the node
 *   follows the prefix, and the values of the labels are appended to the name as .value.value.
 *
 * The configured prefix replaces "loomcache_" at the start of a name. NaN and infinite values are
 * omitted. The functions do no I/O: they pass each line to emit(), without a trailing newline. */
#ifndef PLUGINS_EXPORTER_STATSD_LINES_H
#define PLUGINS_EXPORTER_STATSD_LINES_H

#include "../common/gauges.h"
#include "../common/series.h"

#define LINE_MAX_BYTES 2048 /* Longer lines are dropped and counted in n_cut. */

struct lines {
    const struct loom_host *host;
    const char *prefix;
    bool dogstatsd;
    char node[SERIES_NODE_MAX];
    /* The name of each gauge here is the line that sets it to 0, so a new prefix also ends it. */
    struct gauges gauges;
    struct series last, now; /* Values of the previous sample and of the current sample. */
    uint64_t n_cut;
    /* emit() receives one line, or two lines that must stay in the same datagram. */
    void (*emit)(void *arg, const char *at, size_t bytes);
    void *arg;
};

/* lines_begin() starts a sample of the n metrics in all. If it returns LOOM_E_NOMEM or
 * LOOM_E_LIMIT, the caller must skip this sample. The next deltas then cover both intervals. */
int lines_begin(struct lines *lines, const struct loom_metric *const *all, size_t n);
/* lines_write() emits the lines for one metric of the current sample. */
void lines_write(struct lines *lines, const struct loom_metric *m);
/* lines_end() makes the current sample the base for the next deltas. */
void lines_end(struct lines *lines);
/* lines_clear() sets the gauges to 0 that have not been written since its previous call. is_failing
 * means that the lines are unlikely to arrive. */
void lines_clear(struct lines *lines, bool is_failing);
void lines_free(struct lines *lines);

#endif
