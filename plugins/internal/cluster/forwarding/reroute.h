/* These functions move a submit queue to the new routes after a split, without an error for any
 * client and without reordering the commands of a connection.
 *
 * Each request carries the depth at which it was routed. A leader returns a request of a smaller
 * depth as stale, unless its log shows that the request was executed (route.c). A submit queue that
 * learns of a split does this for the group:
 *
 *   1. It closes the group. New requests are still routed as before, but they are held.
 *   2. It waits until every request that is out has returned, with a reply or as stale.
 *   3. It adopts the new routes, and submits the stale and then the held requests in their order.
 *
 * Only the group that first received a request therefore decides whether it was executed. A request
 * that now spans groups is split or refused in the same way as a new command.
 *
 * Thread: the submit queue's thread, with no lock held.
 * Cost: The group's commands wait for about one round trip. Held requests count as in flight, so
 * the limits of the submit queue apply to them. */
#ifndef PLUGINS_INTERNAL_CLUSTER_FORWARDING_REROUTE_H
#define PLUGINS_INTERNAL_CLUSTER_FORWARDING_REROUTE_H

#include "plugins/internal/wal/state/delivery.h"

/* reroute() closes the groups that have been split, and does step 3 where that is possible. */
void reroute(struct submit_queue *queue);
static inline void reroute_close(struct queue_routes *routes, uint32_t group)
{
    routes->n_closed += !group_set_has(&routes->closed, group);
    group_set_add(&routes->closed, group);
}

#endif
