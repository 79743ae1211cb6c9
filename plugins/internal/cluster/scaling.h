/* This component keeps the scale (struct loom_scale) of the cluster up to date, by asking the
 * discovery plugin. It also runs the shutdown phase in which a node transfers its leadership, or
 * leaves the cluster if it was scaled away. membership/scale.h describes the effects.
 *
 * Thread: [control]. */
#ifndef PLUGINS_INTERNAL_CLUSTER_SCALING_H
#define PLUGINS_INTERNAL_CLUSTER_SCALING_H

#include <loomcache/discovery.h>

#include "core/server/shutdown.h"
#include "plugins/internal/cluster/node/cluster.h"

/* These are the steps of the shutdown phase. Only a node that was scaled away leaves. Any other
 * node first lets a scale-up from one or two nodes finish copying the data. */
enum scaling_step {
    SCALING_RUNNING,
    SCALING_ASKING,
    SCALING_LEAVING,
    SCALING_COPYING,
    SCALING_TRANSFERRING
};

struct scaling {
    uv_timer_t timer;           /* Its data is NULL until the plugin has reported a scale. */
    struct cluster_scale scale; /* The last report. */
    bool is_reported;           /* True if the current plugin has reported a scale. */
    uint64_t refreshed_ms;      /* The time of the last refresh(). */
    uint64_t unanswered_ms;     /* The time of the first refresh() after the last report, or 0. */
    enum scaling_step step;
    uint64_t stopped_ms, step_until_ms; /* The start of the shutdown phase, and its next limit. */
};

/* scaling_report() takes a report of the discovery plugin. It ignores an invalid one. */
void scaling_report(struct server *server, const struct loom_scale *scale);
/* scaling_publish() passes the last report to the cluster. Call it once the cluster exists. */
void scaling_publish(struct server *server);
/* scaling_forget() discards the last report, because another plugin has taken over. */
void scaling_forget(struct server *server);
void scaling_close(struct server *server);

/* These are the two functions of the shutdown phase. */
uint32_t scaling_begin_stop(struct shutdown *s);
bool scaling_may_stop(struct shutdown *s, bool late);

#endif
