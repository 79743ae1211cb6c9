/* These functions route the commands that wait in a group's forwarding sessions. The commands go to
 * the group's leader, which appends them to the log. The caller holds no lock. */
#ifndef PLUGINS_INTERNAL_CLUSTER_FORWARDING_ROUTE_H
#define PLUGINS_INTERNAL_CLUSTER_FORWARDING_ROUTE_H

#include "plugins/internal/cluster/forwarding/forwarding_layer.h"
#include "plugins/internal/cluster/group/member.h"

/* route() queues newly arrived requests of one group in order and routes as many as possible. */
void route(struct submit_queue *queue, struct group *group, struct request_list *list);
/* route_work() routes one batch of waiting requests, and executes them if this node is the leader.
 * It returns false if there was nothing to do. The caller is the group's worker. */
bool route_work(struct submit_queue *queue, struct group *group);
/* route_ticket_done() takes a read ticket that has returned to its queue. It runs the ticket's
 * reads, or routes them. The caller holds no lock. */
void route_ticket_done(struct submit_queue *queue, struct request *ticket);
/* route_poll() retries the waiting requests, fails requests that found no leader in time, and
 * checks the batches in flight. It runs on the cluster thread. It returns the time, by
 * clock_boot_ms(), at which it must be called again. */
uint64_t route_poll(struct cluster *c, struct group *group, uint64_t boot_ms);

#endif
