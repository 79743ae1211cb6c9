/* A struct slice_watch reports the pods of a Service whenever they change. It lists the
 * EndpointSlices, and watches them from the version of that list. When the watch ends for any
 * reason, it lists them again.
 *
 * Thread: [control]. */
#ifndef PLUGINS_DISCOVERY_KUBERNETES_SLICE_WATCH_H
#define PLUGINS_DISCOVERY_KUBERNETES_SLICE_WATCH_H

#include "endpoints.h"

struct slice_watch {
    struct api_client api;
    const struct loom_discovery_sink *sink;
    struct endpoints endpoints;
    uint64_t began_ms; /* The time at which the current watch began. */
    enum { WATCH_RUNNING, WATCH_EXPIRED, WATCH_FAILED } state;
    bool has_ended_early; /* True if the previous watch was refused or ended at once. */
    uint64_t *n_lists, *n_failed;
    char subject[API_NAME_BYTES + 32];
};

/* slice_watch_start() borrows its arguments. It returns 0 or LOOM_E_NOMEM. Call slice_watch_stop()
 * in both cases. */
int slice_watch_start(struct slice_watch *watch, const struct api_options *options,
                      const struct loom_host *host, const struct loom_loop *loop,
                      const struct loom_discovery_sink *sink);
void slice_watch_stop(struct slice_watch *watch);

#endif
