/* A struct endpoints holds the endpoints of all EndpointSlices of a Service.
 *
 * Thread: [control]. */
#ifndef PLUGINS_DISCOVERY_KUBERNETES_ENDPOINTS_H
#define PLUGINS_DISCOVERY_KUBERNETES_ENDPOINTS_H

#include <loomcache/discovery.h>

#include "api.h"

struct endpoints {
    const struct loom_host *host;
    struct endpoint *all;
    size_t n, capacity;
};

/* endpoints_remove_slice() removes the endpoints that came from the EndpointSlice `slice`. */
void endpoints_remove_slice(struct endpoints *endpoints, const json_t *slice);
/* endpoints_add_slice() adds the endpoints of an EndpointSlice. On failure it returns false and
 * sets api->message. The set is then incomplete, and must not be reported. */
bool endpoints_add_slice(struct endpoints *endpoints, const json_t *slice, struct api_client *api);
/* endpoints_report() passes one peer for each pod to sink->set_peers(). The set must not be empty.
 * It returns false if memory is exhausted. */
bool endpoints_report(struct endpoints *endpoints, const struct loom_discovery_sink *sink);
/* endpoints_free() frees the memory and leaves the set empty. */
void endpoints_free(struct endpoints *endpoints);

#endif
