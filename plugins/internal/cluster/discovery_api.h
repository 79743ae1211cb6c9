/* A new discovery plugin takes over with its first list of peers. If it reports a failure first, or
 * stays silent, the swap is undone. This service lets a command wait for that outcome, without
 * naming the cluster plugin in NEEDS.
 *
 * Thread: any. */
#ifndef PLUGINS_INTERNAL_CLUSTER_DISCOVERY_API_H
#define PLUGINS_INTERNAL_CLUSTER_DISCOVERY_API_H

#include "core/server/server.h"

#define DISCOVERY_SWAP_WAIT_MS 5000u

struct discovery_swap_status {
    uint64_t number; /* The number of swaps that have begun. */
    enum { DISCOVERY_SWAPPED, DISCOVERY_SWAPPING, DISCOVERY_SWAP_FAILED } state;
    char failure[300]; /* The reason for DISCOVERY_SWAP_FAILED. */
};

#define SERVICE_DISCOVERY "discovery"
struct discovery_service {
    void (*last_swap)(const struct server *server, struct discovery_swap_status *ret);
};

#endif
