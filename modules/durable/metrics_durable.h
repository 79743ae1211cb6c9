/* metrics_durable.h - what a node with a log says of it: the log, snapshots, recovery, Raft groups.
 * Private to metrics.c.  Thread: [control]. */
#ifndef MODULES_DURABLE_METRICS_DURABLE_H
#define MODULES_DURABLE_METRICS_DURABLE_H

#include "core/server/server.h"
#include "modules/observe/metrics_table.h"

struct metrics;
struct metrics_durable;

/* metrics_durable_open - NULL in *ret when nothing is kept on disk.  LOOM_E_NOMEM. */
int metrics_durable_open(const struct server *server, struct metrics_durable **ret);
void metrics_durable_free(struct metrics_durable *durable);
/* metrics_durable_series - how many there are at most. */
size_t metrics_durable_series(const struct metrics_durable *durable);
/* metrics_durable_put - the series as they are now; NULL: none. */
void metrics_durable_put(struct metrics_durable *durable, struct metrics *metrics);

/* metrics_push - metrics.c: one more series of the sample; NULL: no room. */
struct loom_metric *metrics_push(struct metrics *metrics, enum metrics_id id, const char *labels,
                                 double value);

#endif
