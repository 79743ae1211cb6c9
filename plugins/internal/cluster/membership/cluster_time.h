/* These functions keep the steady clocks of all nodes aligned, even if the system clocks of their
 * machines differ or jump.
 *
 * Keys expire according to the timestamps of the current leader. If its clock differed from its
 * predecessor's by an hour, all keys would expire an hour early or late. The leader of the first
 * group therefore broadcasts its time, and the other nodes adjust their clocks to it. A clock is
 * moved forward immediately. It is moved back only if all messages of a time window agree, because
 * a single message may have been delayed. It is never moved back past a timestamp in the Raft log.
 *
 *   LINK_TIME  u64 steady_ms
 *
 * Thread: The cluster thread. */
#ifndef PLUGINS_INTERNAL_CLUSTER_MEMBERSHIP_CLUSTER_TIME_H
#define PLUGINS_INTERNAL_CLUSTER_MEMBERSHIP_CLUSTER_TIME_H

#include "core/base/error.h"

struct cluster;

struct cluster_time {
    uint64_t next_send_ms;
    uint64_t since_ms; /* Arrival time of the first message of the current window, or 0. */
    /* Largest value in this window of the leader's time minus our boot clock. */
    int64_t offset_ms;
};

/* cluster_time_tick() returns the number of milliseconds to add to this node's steady clock, which
 * is almost always 0. Call it a few times per second, with both clocks read at the same moment. */
int64_t cluster_time_tick(struct cluster *c, uint64_t steady_ms, uint64_t boot_ms);
/* cluster_time_receive() handles a LINK_TIME message. It returns LOOM_E_INVALID if it is
 * malformed. */
int cluster_time_receive(struct cluster *c, struct loom_slice payload, uint64_t boot_ms,
                         struct error *error);

#endif
