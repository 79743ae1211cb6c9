/* A swap of the discovery plugin succeeds with the new plugin's first list of peers. If the plugin
 * reports a failure first, or stays silent, the swap is undone. This service lets a command wait
 * for that outcome, without naming the cluster plugin in NEEDS.
 *
 * Thread: any. */
#ifndef PLUGINS_INTERNAL_CLUSTER_DISCOVERY_API_H
#define PLUGINS_INTERNAL_CLUSTER_DISCOVERY_API_H

#include "core/server/service.h"

#define DISCOVERY_ZONE_BYTES 64

struct discovery_swap_status {
    uint64_t number; /* The number of swaps that have begun. */
    enum { DISCOVERY_SWAPPED, DISCOVERY_SWAPPING, DISCOVERY_SWAP_FAILED } state;
    char failure[300]; /* The reason for DISCOVERY_SWAP_FAILED. */
};

#define SERVICE_DISCOVERY "discovery"
struct discovery_service {
    void (*last_swap)(const struct server *server, struct discovery_swap_status *ret);
    void (*zone)(const struct server *server, char ret[DISCOVERY_ZONE_BYTES]);
    /* note_trial() must be called after each pre-flight check of any discovery plugin, whatever its
     * result. The trial's fini() may have deregistered this node, so the running instance is
     * restarted, unless a swap replaces it first. */
    void (*note_trial)(void);
};

/* discovery_zone() returns node.zone, which discovery may change, or "". HELLO and INFO need it,
 * and must not wait for the lock of the configuration. */
static inline const char *discovery_zone(const struct server *server,
                                         char ret[DISCOVERY_ZONE_BYTES])
{
    const struct discovery_service *discovery = service_find(SERVICE_DISCOVERY);

    *ret = '\0';
    if (discovery != NULL) discovery->zone(server, ret);
    return ret;
}

#endif
