/* route.h - the commands that wait in a group's streams go to its leader, and there into the log.
 * No lock is held. */
#ifndef PLUGINS_WAL_REPLICA_STREAM_ROUTE_H
#define PLUGINS_WAL_REPLICA_STREAM_ROUTE_H

#include "plugins/wal/replica/group/member.h"

/* route - requests of one group that have just come, in their order. */
void route(struct submit_queue *queue, struct group *group, struct request *requests,
           uint64_t now_ms);
/* route_turn - those that wait get another try, or are told that there is no leader; those that
 * are out are looked after.  The cluster's thread.  Returns when to come again, by boot time. */
uint64_t route_turn(struct cluster *c, struct group *group, uint64_t boot_ms);

#endif
