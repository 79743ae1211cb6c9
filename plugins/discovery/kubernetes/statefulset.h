/* A struct statefulset reads the replica count of the pod's StatefulSet, and passes it to
 * sink->set_scale(). It reads the count at startup and on request, and retries until it succeeds.
 *
 * Thread: [control]. */
#ifndef PLUGINS_DISCOVERY_KUBERNETES_STATEFULSET_H
#define PLUGINS_DISCOVERY_KUBERNETES_STATEFULSET_H

#include <loomcache/discovery.h>

#include "api.h"

struct statefulset {
    struct api_client api;
    const struct loom_discovery_sink *sink;
    char name[API_NAME_BYTES]; /* Empty if the count is not read. */
    char subject[API_NAME_BYTES + 40], rule[API_NAME_BYTES + 100];
};

/* statefulset_start() borrows its arguments. It does nothing if the pod belongs to no StatefulSet.
 * It returns 0 or LOOM_E_NOMEM. Call statefulset_stop() in both cases. */
int statefulset_start(struct statefulset *set, const struct api_options *options,
                      const struct loom_host *host, const struct loom_loop *loop,
                      const struct loom_discovery_sink *sink);
/* statefulset_refresh() reads the count again. It cancels a request in progress, whose response
 * could be older than this call. */
void statefulset_refresh(struct statefulset *set);
void statefulset_stop(struct statefulset *set);

#endif
