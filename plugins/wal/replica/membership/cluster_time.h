/* cluster_time.h - the nodes' steady clocks agree, whatever their machines' clocks say or said.
 *
 * Keys end by the stamps of whichever node leads.  Were its clock an hour from its predecessor's,
 * they would all lose an hour, or time would stand still for one.  So the leader of the first group
 * tells its time, and the others move theirs to it: forward at once; back only when all that they
 * have heard for a while says so, since a message may be late; never behind a stamp of the log.
 *
 *   LINK_TIME  u64 steady_ms      from protocol 2 on
 *
 * Thread: the cluster's.
 */
#ifndef PLUGINS_WAL_REPLICA_MEMBERSHIP_CLUSTER_TIME_H
#define PLUGINS_WAL_REPLICA_MEMBERSHIP_CLUSTER_TIME_H

#include "core/base/bytes.h"
#include "core/base/error.h"

struct cluster;

struct cluster_time {
    uint64_t next_tell_ms;
    uint64_t since_ms; /* the first message of this window; 0: none yet */
    int64_t offset_ms; /* the leader's time less our boot time: the greatest of this window */
};

/* cluster_time_turn - a few times a second, with both clocks read at one moment.  Returns by how
 * many milliseconds this node's steady clock is to be moved: nearly always 0. */
int64_t cluster_time_turn(struct cluster *c, uint64_t steady_ms, uint64_t boot_ms);
int cluster_time_heard(struct cluster *c, struct slice payload, uint64_t boot_ms,
                       struct error *error);

#endif
